#include "common/api/auth/recent_writers.h"

#include <algorithm>
#include <tuple>

#include "common/api/auth/tokens.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::api {

namespace {

// Without a request, only persistence tells a writer from a port scanner.
constexpr UtcMicros kWriterRoundMicros = 5'000'000;
constexpr int kWriterRoundsMin = 5;

// The advice of the problem's code holds for the other reasons.
constexpr std::pair<std::string_view, std::string_view> kWriterAdvice[] = {
    {http::kNoRoute, "If the client is yours, correct its URL."},
    {http::kNeedsTls, "If the client is yours, begin its URL with https://."},
    {http::kHasNoTls,
     "If the client is yours, begin its URL with http://, or use the port of [https]."},
    {http::kServerCertificate,
     "If the client is yours, let it trust this server's certificate, and use a host name that "
     "the certificate has."},
    {http::kClientCertificate, "If the client is yours, give it a valid certificate or a token."},
    {http::kTlsVersion, "If the client is yours, update it to TLS 1.2 or later."},
    {kRemoteWrite,
     "Remove this address from remote_write. Telegraf can scrape the same targets, and write "
     "here."},
    {kBadRequest, "If the client is yours, correct what it sends."},
    {kMayRetry, "The client may try again. If it stays refused, check its link and this device."},
};

std::string advice_for_writer(const std::string& reason) {
  for (const auto& [each, advice] : kWriterAdvice) {
    if (each == reason) return std::string(advice);
  }
  return "";
}

}  // namespace

WritingClient::WritingClient(const http::Request& request)
    : address(request.client_user ? "this machine" : address_text(request)),
      program(request.header("user-agent")),
      sent_request(!request.method.empty()) {
  if (!program.empty()) program = foreign_text(program);
}

std::string WritingClient::text() const {
  return program.empty() ? address : address + " (" + program + ")";
}

bool RecentWriters::is_shown(const Clients::value_type& client, UtcMicros now) {
  return !client.second.ended && client.second.writes.is_recent(Duration(now));
}

bool RecentWriters::is_problem(const Clients::value_type& client, UtcMicros now) {
  return is_shown(client, now) && client.second.writes.goes_on(Duration(now)) &&
         (client.first.sent_request || client.second.rounds >= kWriterRoundsMin);
}

void RecentWriters::evict_one(UtcMicros now) {
  const auto is_writer = [now](const auto& each) {
    return is_shown(each, now) && each.first.sent_request;
  };
  const auto evicted = std::ranges::min_element(clients_, {}, [&](const auto& each) {
    const auto of_address = std::ranges::count(
        clients_, each.first.address, [](const auto& other) { return other.first.address; });
    return std::tuple(is_writer(each) || is_problem(each, now), -of_address, is_problem(each, now),
                      each.second.writes.last());
  });
  if (is_writer(*evicted) && evicted->second.refusal.reason != kMayRetry) {
    evictions_.add(Duration(now));
    last_evicted_ = evicted->first.text() + ": " + evicted->second.refusal.why;
  }
  clients_.erase(evicted);
}

void RecentWriters::add(const WritingClient& writer, const Refusal& refusal, UtcMicros now) {
  const std::lock_guard lock(mutex_);
  if (clients_.size() == kClientsMax && !clients_.contains(writer)) evict_one(now);
  Client& client = clients_[writer];
  const bool same = client.refusal.reason == refusal.reason;
  // A writer whose retry has worked has lost nothing.
  if (!client.writes.is_recent(Duration(now)) ||
      (client.ended && (!same || refusal.reason == kMayRetry)))
    client = {};
  client.came_back = same && (client.came_back || client.ended);
  client.ended = false;
  client.writes.add(Duration(now));
  client.refusal = refusal;
  // The cause may quote a parameter, into which a mistyped URL has put its token or password.
  std::string& why = client.refusal.why;
  if (const std::size_t secret = std::min(why.find('?'), why.find(kTokenPrefix));
      secret != why.npos)
    why.replace(secret, why.npos, "...");
  if (client.rounds > 0 && now - client.round_began < kWriterRoundMicros) return;
  client.rounds = std::min(client.rounds + 1, kWriterRoundsMin);
  client.round_began = now;
}

void RecentWriters::note_success(const WritingClient& writer) {
  const std::lock_guard lock(mutex_);
  for (auto& [each, client] : clients_) {
    if (each == writer || (!each.sent_request && each.address == writer.address))
      client.ended = !client.came_back;
  }
}

void RecentWriters::note_browser(const WritingClient& browser) {
  const std::lock_guard lock(mutex_);
  std::erase_if(clients_, [&](const auto& each) {
    return each.first.address == browser.address &&
           each.second.refusal.reason == http::kServerCertificate;
  });
}

std::vector<std::string> RecentWriters::names_since(UtcMicros time) const {
  std::vector<std::string> names;
  const std::lock_guard lock(mutex_);
  for (const auto& [writer, client] : clients_) {
    if (client.writes.last().count() >= time) names.push_back(writer.text());
  }
  return names;
}

std::vector<Problem> RecentWriters::problems(UtcMicros now) const {
  std::vector<Problem> problems;
  const std::lock_guard lock(mutex_);
  for (const auto& each : clients_) {
    if (!is_shown(each, now)) continue;
    const auto& [writer, client] = each;
    const Recurrence& writes = client.writes;
    const std::string cause =
        "The device refused " +
        count_of(writes.count(), writer.sent_request ? "write" : "connection") + " from " +
        writer.text() + ", the last at " + utc_second_text(writes.last().count()) + ": " +
        client.refusal.why + ".";
    problems.push_back(notice_unless(
        is_problem(each, now), make_problem("writes_refused", cause,
                                            {.since = writes.first().count(),
                                             .advice = advice_for_writer(client.refusal.reason)})));
  }
  if (evictions_.is_recent(Duration(now)))
    problems.push_back(notice_unless(
        evictions_.goes_on(Duration(now)),
        make_problem(
            "writes_refused",
            "The device refuses more writers than it can list, such as " + last_evicted_ + ".",
            {.since = evictions_.first().count()})));
  return problems;
}

}  // namespace dunlin::api
