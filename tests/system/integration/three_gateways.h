#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"
#include "tests/support/talker.h"

namespace dunlin::test {

// Two cells with three agents each, and three gateways: one for each cell, and one for both.
class ThreeGateways {
 public:
  explicit ThreeGateways(Fleet& fleet, const std::string& broker_keys = {})
      : fleet_(fleet),
        north(add("gate-north", {"north"}, broker_keys)),
        both(add("gate-both", {"north", "south"}, broker_keys)),
        south(add("gate-south", {"south"}, broker_keys)) {
    for (const std::string cell : {"north", "south"}) {
      for (int n = 1; n <= 3; ++n) {
        fleet_.add_agent(cell + "-" + std::to_string(n),
                         {.cells = {cell}, .broker_keys = broker_keys});
      }
    }
  }

  Member& add(const std::string& name, const std::vector<std::string>& cells,
              const std::string& broker_keys = {}) {
    return fleet_.add_gateway({.name = name, .cells = cells, .broker_keys = broker_keys});
  }

  // Starts all members and waits until every agent has sent this many readings.
  testing::AssertionResult begin(std::int64_t readings) {
    const Result<void> started = fleet_.start();
    if (!started.ok()) return testing::AssertionFailure() << started.error().message();
    talk();
    return says_more(readings);
  }
  // Makes every agent send some hundred readings a second from now on.
  void talk() {
    for (const auto& agent : fleet_.agents())
      talkers_.push_back(std::make_unique<Talker>(*agent, std::chrono::milliseconds(50)));
  }
  void hush() { talkers_.clear(); }
  // Waits until each agent has sent this many more readings. Fails if an agent stalls, but demands
  // no rate, because agents in an emulator are slow.
  testing::AssertionResult says_more(std::int64_t readings) const {
    std::vector<std::int64_t> wanted;
    for (const auto& agent : fleet_.agents()) wanted.push_back(agent->readings() + readings);
    for (std::size_t i = 0; i < wanted.size(); ++i) {
      const Member& agent = *fleet_.agents()[i];
      for (std::int64_t stored = 0; (stored = agent.readings()) < wanted[i];) {
        if (!eventually([&] { return agent.readings() > stored; })) {
          return testing::AssertionFailure()
                 << agent.name() << " stalled at " << stored << " readings\n"
                 << agent.log();
        }
      }
    }
    return testing::AssertionSuccess();
  }

  // Makes each agent in `cell` append one marker reading to the new stream `name`.
  bool mark(const std::string& name, const std::string& cell) const {
    bool said = true;
    for (const auto& agent : fleet_.agents()) {
      if (agent->cells().front() == cell) said = agent->say(name + " n=1i\n") && said;
    }
    return said;
  }
  // Waits until the gateway has all three marker readings that mark() appended to the stream
  // `name`.
  static bool sees(const Member& gateway, const std::string& name) {
    return eventually(
        [&] { return gateway.sql_integer("SELECT count(*) FROM stream_" + name) == 3; },
        std::chrono::seconds(60));
  }

  // Returns "" if every running gateway has each reading of all agents once.
  std::string each_once() {
    std::string wrong = fleet_.converge();
    for (const auto& gateway : fleet_.gateways()) {
      if (!wrong.empty() || !gateway->process().running()) continue;
      const std::string numbers = "SELECT count(*) - count(DISTINCT node || n) FROM stream_numbers";
      const std::int64_t doubled = gateway->sql_integer(numbers);
      if (doubled != 0) wrong = gateway->name() + " has " + std::to_string(doubled) + " twice";
    }
    return wrong;
  }

 private:
  Fleet& fleet_;
  std::vector<std::unique_ptr<Talker>> talkers_;

 public:
  Member &north, &both, &south;
};

}  // namespace dunlin::test
