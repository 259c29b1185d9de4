#include "common/web/api/auth/recent_writers.h"

#include <algorithm>

#include "common/base/problem_table.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"

namespace dunlin::api {

namespace {

// Returns a text such as `192.168.1.7 ("Telegraf/1.30")`.
std::string writer_text(const http::Request& request) {
  const std::string from = address_text(request);
  const std::string program = request.header("user-agent");
  return program.empty() ? from : from + " (" + foreign_text(program) + ")";
}

}  // namespace

void RecentWriters::add(const http::Request& request, const std::string& why, UtcMicros now) {
  const std::string name = writer_text(request);
  const std::lock_guard lock(mutex_);
  if (clients_.size() == kClientsMax && !clients_.contains(name)) {
    clients_.erase(std::ranges::min_element(
        clients_, {}, [](const auto& each) { return each.second.writes.last(); }));
  }
  Client& client = clients_[name];
  client.writes.add(Duration(now));
  client.why = why;
}

void RecentWriters::forget(const http::Request& request) {
  const std::lock_guard lock(mutex_);
  if (!clients_.empty()) clients_.erase(writer_text(request));
}

std::vector<std::string> RecentWriters::names_since(UtcMicros time) const {
  std::vector<std::string> names;
  const std::lock_guard lock(mutex_);
  for (const auto& [name, client] : clients_) {
    if (client.writes.last().count() >= time) names.push_back(name);
  }
  return names;
}

std::vector<Problem> RecentWriters::problems(UtcMicros now) const {
  std::vector<Problem> problems;
  const std::lock_guard lock(mutex_);
  for (const auto& [name, client] : clients_) {
    const Recurrence& writes = client.writes;
    if (!writes.is_recent(Duration(now))) continue;
    const std::string cause = "The device refused " + count_of(writes.count(), "write") + " from " +
                              name + ", the last at " + utc_second_text(writes.last().count()) +
                              ": " + client.why + ".";
    problems.push_back(
        notice_unless(writes.goes_on(Duration(now)),
                      make_problem("writes_refused", cause, {.since = writes.first().count()})));
  }
  return problems;
}

}  // namespace dunlin::api
