#include "tests/bench/beside.h"

#include <thread>

#include "tests/bench/fleet.h"
#include "tests/bench/live.h"
#include "tests/support/eventually.h"
#include "tests/support/http_client.h"

namespace dunlin::bench {

namespace {

constexpr std::size_t kLiveAgents = 10;
constexpr std::uint64_t kLivePerSecond = 10;
constexpr std::uint64_t kHistory = 2'000'000;
constexpr std::uint64_t kPrepareSeconds = 60;  // time limit for start-up and loading old readings
constexpr const char* kLiveStream = "greenhouse_model";

double clock_seconds() {
  return std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count();
}

std::string model(const std::string& keys) {
  return "[[input]]\ntype = \"model\"\n" + keys;
}

std::unique_ptr<test::Fleet> add_members(std::unique_ptr<test::Fleet> fleet,
                                         std::uint64_t seconds) {
  fleet->add_gateway({.name = "gateway", .environment = {"DUNLIN_LOG__LEVEL=debug"}});
  fleet->add_agent("history", {.more = model("stream = \"history\"\nspeed = 0\nreadings = " +
                                             std::to_string(kHistory) + "\n")});
  const std::uint64_t readings = (kPrepareSeconds + 2 * seconds) * kLivePerSecond;
  for (std::size_t i = 0; i < kLiveAgents; ++i)
    fleet->add_agent("agent-" + std::to_string(i),
                     {.track_keys = "flush_readings = 1\n",
                      .more = model("period = \"100ms\"\nseed = " + std::to_string(i) +
                                    "\nreadings = " + std::to_string(readings) + "\n")});
  return fleet;
}

// Queries the gateway until `end` (seconds since 1970). Returns the number of answers.
Result<std::uint64_t> ask_until(double end, std::uint16_t port) {
  std::uint64_t answers = 0;
  while (clock_seconds() < end) {
    for (const auto& reply :
         {test::http_get(port, "/v1/series?stream=history&bucket=10m"),
          test::http_post(port, "/v1/sql",
                          R"({"sql": "SELECT count(*), avg(temperature) FROM stream_history"})")}) {
      if (!reply.ok()) return reply.error();
      if (reply->status != 200) return Error{Errc::io, "the gateway answered " + reply->body};
      answers += 1;
    }
  }
  return answers;
}

}  // namespace

Result<Figures> run_beside_queries(std::uint64_t seconds) {
  DUNLIN_ASSIGN(std::unique_ptr<test::Fleet> fleet, start_fleet(false));
  fleet = add_members(std::move(fleet), seconds);
  DUNLIN_TRY(fleet->start());
  const test::Member& gateway = *fleet->gateways().front();
  const bool stored = test::eventually(
      [&] {
        return gateway.sql_integer("SELECT count(*) FROM stream_history") ==
               static_cast<std::int64_t>(kHistory);
      },
      std::chrono::seconds(kPrepareSeconds));
  if (!stored) return {Errc::timeout, "the gateway did not receive the history"};

  const double calm = clock_seconds(), length = static_cast<double>(seconds);
  std::this_thread::sleep_for(std::chrono::seconds(seconds));
  const double busy = clock_seconds();
  DUNLIN_ASSIGN(const std::uint64_t answers, ask_until(busy + length, gateway.http_port()));

  DUNLIN_ASSIGN(const std::vector<Arrival> all, arrivals(*fleet, kLiveStream));
  std::vector<double> before, beside;
  for (const Arrival& arrival : all) {
    if (arrival.appended >= calm && arrival.appended < calm + length)
      before.push_back(arrival.milliseconds());
    if (arrival.appended >= busy && arrival.appended < busy + length)
      beside.push_back(arrival.milliseconds());
  }
  if (before.empty() || beside.empty()) return {Errc::not_found, "too few live readings"};
  Figures out;
  for (const int share : {50, 99}) {
    const std::string name = "live_latency_p" + std::to_string(share);
    const double usual = percentile(before, share), now = percentile(beside, share);
    out.push_back({.figure = name, .value = usual, .unit = "ms", .system = "dunlin"});
    out.push_back(
        {.figure = name + "_beside_queries", .value = now, .unit = "ms", .system = "dunlin"});
    out.push_back({.figure = name + "_ratio",
                   .value = now / usual,
                   .unit = "1",
                   .system = "dunlin",
                   .bound = share == 50 ? std::optional(1.2) : std::nullopt});
  }
  out.push_back({.figure = "answers_per_second",
                 .value = static_cast<double>(answers) / length,
                 .unit = "1/s",
                 .system = "dunlin"});
  return out;
}

}  // namespace dunlin::bench
