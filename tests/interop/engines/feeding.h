#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <atomic>
#include <random>
#include <thread>

#include "tests/support/engine_server.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

// Starts an EngineServer, or skips the test if the engine is not installed.
#define DUNLIN_START_ENGINE(server)                                         \
  do {                                                                      \
    const auto started = (server).start();                                  \
    if (!started.ok() && started.error().code == ::dunlin::Errc::not_found) \
      GTEST_SKIP() << started.error().message();                            \
    ASSERT_TRUE(started.ok()) << started.error().message();                 \
  } while (false)

namespace dunlin::test {

// Returns a [[sink]] for a server. `more` has further keys.
inline std::string sink_section(const EngineServer& server, const std::string& more = "",
                                const std::string& name = "store") {
  return "[[sink]]\nname = \"" + name + "\"\n" + server.sink_keys() + more + "\n";
}

inline double sink_metric(const Member& gateway, const std::string& metric,
                          const std::string& name = "store") {
  return gateway.metric("dunlin_sink_" + metric + "{sink=\"" + name + "\"}");
}

// Returns the warnings in an answer of the HTTP API as JSON, or "" if it has none.
inline std::string warnings_in(nlohmann::json answer) {
  const nlohmann::json& warnings = answer["completeness"]["warnings"];
  return warnings.empty() ? "" : warnings.dump();
}

// Waits until the engine has each number from 0 to count - 1 once. Returns "", or what is wrong.
inline std::string await_numbers(EngineServer& server, std::int64_t count) {
  std::string wrong;
  const auto right = [&] {
    const auto numbers = server.numbers();
    if (!numbers.ok()) {
      wrong = numbers.error().message();
      return false;
    }
    std::vector<int> times(static_cast<std::size_t>(count));
    for (const std::int64_t n : *numbers)
      if (n >= 0 && n < count) times[static_cast<std::size_t>(n)] += 1;
    const auto once = std::ranges::count(times, 1), never = std::ranges::count(times, 0);
    wrong = "of " + std::to_string(count) + " readings, " + std::to_string(never) +
            " are missing and " + std::to_string(count - once - never) + " doubled, in " +
            std::to_string(numbers->size()) + " rows";
    return once == count && std::ssize(*numbers) == count;
  };
  return eventually(right, std::chrono::seconds(90)) ? "" : wrong;
}

// Makes all agents of a fleet take readings of the stream `air`, whose field `n` counts from 0.
class Counting {
 public:
  explicit Counting(Fleet& fleet)
      : thread_([this, &fleet](const std::stop_token& stop) { run(fleet, stop); }) {}
  // Waits until the agents have taken this many further readings.
  bool await_more(std::int64_t readings) const {
    return eventually([&, until = count_ + readings] { return count_ >= until; },
                      std::chrono::seconds(60));
  }
  // Stops, and returns the number of readings.
  std::int64_t stop() {
    thread_ = {};
    return count_;
  }

 private:
  void run(Fleet& fleet, const std::stop_token& stop) {
    using namespace std::chrono;
    // No two readings share a millisecond, because some engines keep only one value for each.
    std::int64_t millis = 0;
    while (!stop.stop_requested()) {
      for (const auto& agent : fleet.agents()) {
        // The pause sets the rate of readings.
        std::this_thread::sleep_for(milliseconds(10));
        const auto now = duration_cast<milliseconds>(system_clock::now().time_since_epoch());
        millis = std::max<std::int64_t>(millis, now.count() - 5);
        std::string lines;
        for (int i = 0; i < 5; ++i)
          lines += "air n=" + std::to_string(count_++) + "i,temperature=21.5 " +
                   std::to_string(++millis) + "000\n";
        EXPECT_TRUE(agent->say(lines));
      }
    }
  }

  std::atomic<std::int64_t> count_ = 0;
  std::jthread thread_;
};

// Lets gateways feed a running server while readings come in. Kills the server and the gateways at
// random moments, and restores the server from a backup. Expects each reading once in the end.
// DUNLIN_SEED repeats the choices of a run.
inline void expect_exactly_once(EngineServer& server, int rounds = 3, std::size_t gateways = 2) {
  const char* const given = std::getenv("DUNLIN_SEED");
  const std::uint64_t seed = given ? std::strtoull(given, nullptr, 10) : std::random_device()();
  SCOPED_TRACE("DUNLIN_SEED=" + std::to_string(seed));
  std::mt19937_64 random(seed);
  DUNLIN_OPEN_FLEET(fleet);
  for (std::size_t i = 0; i < gateways; ++i)
    fleet.add_gateway({.name = "gate-" + std::to_string(i), .more = sink_section(server)});
  for (int i = 0; i < 4; ++i) fleet.add_agent("device-" + std::to_string(i));
  DUNLIN_ASSERT_OK(fleet.start());
  Counting counting(fleet);
  const auto go_on = [&] {
    return counting.await_more(static_cast<std::int64_t>(50 + random() % 400));
  };
  // Waits until the engine has taken further readings, so that each fault has something to destroy.
  const auto delivers = [&] {
    const auto rows = [&] {
      const auto numbers = server.numbers();
      return numbers.ok() ? numbers->size() : 0;
    };
    return eventually([&, before = rows()] { return rows() > before; }, std::chrono::seconds(90)) &&
           go_on();
  };
  for (int round = 0; round < rounds; ++round) {
    const bool restores = round % 3 == 1;
    ASSERT_TRUE(delivers()) << fleet.gateway().log();
    if (restores) DUNLIN_ASSERT_OK(server.backup());
    ASSERT_TRUE(delivers()) << fleet.gateway().log();
    Member& gateway = *fleet.gateways()[random() % gateways];
    if (round % 3 == 2) gateway.kill();
    ASSERT_TRUE(go_on());
    server.kill(random());
    ASSERT_TRUE(go_on());
    DUNLIN_ASSERT_OK(restores ? server.restore() : server.start());
    DUNLIN_ASSERT_OK(fleet.start());
  }
  const std::int64_t count = counting.stop();
  ASSERT_EQ(fleet.converge(), "");
  ASSERT_EQ(await_numbers(server, count), "") << fleet.gateway().log();
  // No gateway may send anything again later.
  for (const auto& gateway : fleet.gateways()) {
    const auto settled = [&] {
      const nlohmann::json answer = gateway->get_json("/v1/sinks/check?name=store");
      return answer.contains("rows") &&
             std::ranges::all_of(answer["rows"],
                                 [](const nlohmann::json& row) { return row[2] == 0; });
    };
    EXPECT_TRUE(eventually(settled, std::chrono::seconds(60)))
        << gateway->dunlin({"sink", "check"}).text;
    EXPECT_EQ(gateway->dunlin({"sink", "check"}).code, 0)
        << gateway->dunlin({"sink", "check"}).text;
  }
  EXPECT_EQ(await_numbers(server, count), "");
}

}  // namespace dunlin::test
