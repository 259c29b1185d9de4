#include "common/web/api/auth/recent_writers.h"

#include <algorithm>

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
    clients_.erase(
        std::ranges::min_element(clients_, {}, [](const auto& each) { return each.second.last; }));
  }
  Client& client = clients_[name];
  if (client.writes == 0 || now - client.last > kRemembered.count()) client = {.first = now};
  client.last = now;
  client.writes += 1;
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
    if (client.last >= time) names.push_back(name);
  }
  return names;
}

std::vector<Problem> RecentWriters::problems(UtcMicros now) const {
  std::vector<Problem> problems;
  const std::lock_guard lock(mutex_);
  for (const auto& [name, client] : clients_) {
    if (now - client.last > kRemembered.count()) continue;
    problems.push_back({Problem::Severity::warning, "writes_refused",
                        "The node refused " + count_of(client.writes, "write") + " from " + name +
                            ", the last at " + utc_second_text(client.last) + ": " + client.why +
                            ".",
                        "If the client is yours, give it a token from `dunlin token add NAME "
                        "--write` as its password. If you cannot change the client, add "
                        "--ask-password or --from ADDRESS.",
                        client.first});
  }
  return problems;
}

}  // namespace dunlin::api
