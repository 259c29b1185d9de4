#pragma once

#include <gtest/gtest.h>

#include "tests/support/eventually.h"
#include "tests/support/fleet.h"

namespace dunlin::test {

// The operator's view of a fleet, through a gateway that may manage devices.
class Desk {
 public:
  using Words = std::vector<std::string>;

  explicit Desk(Fleet& fleet, Words cells = {})
      : gateway(fleet.add_gateway({.gateway = true, .manages = true, .cells = std::move(cells)})) {}

  // Runs `dunlin` until it succeeds, because the gateway may not have heard the device yet.
  testing::AssertionResult does(const Words& words) const {
    Member::Printed printed;
    if (eventually([&] { return (printed = gateway.dunlin(words)).code == 0; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << printed.text << gateway.log();
  }
  // Runs `dunlin` until its CSV output has `part`.
  testing::AssertionResult sees(Words words, const std::string& part) const {
    words.insert(words.end(), {"-o", "csv"});
    std::string text;
    if (after_replication(
            [&] { return (text = gateway.dunlin(words).text).find(part) != text.npos; }))
      return testing::AssertionSuccess();
    return testing::AssertionFailure() << "no " << part << " in\n" << text << gateway.log();
  }
  // Asks for a command without waiting for its result, and returns its id.
  std::string asks(Words words) const {
    words.insert(words.begin(), {"command", "run", "--timeout", "0"});
    std::string text;
    eventually([&] { return (text = gateway.dunlin(words).text).starts_with("command "); });
    return text.substr(8, 14);
  }

  Member& gateway;
};

}  // namespace dunlin::test
