#pragma once

#include <chrono>
#include <string>
#include <thread>

#include "tests/support/fleet.h"

namespace dunlin::test {

// Sends numbered readings to an agent, ten at a time, until it is stopped. Continues while the
// agent is down. By default sends some thousand readings a second.
class Talker {
 public:
  explicit Talker(const Member& agent,
                  std::chrono::milliseconds turn = std::chrono::milliseconds(5))
      : thread_([&agent, turn](std::stop_token stop) {
          for (std::int64_t n = 0; !stop.stop_requested();) {
            std::string lines;
            for (int i = 0; i < 10; ++i) {
              const std::string number = std::to_string(++n);
              lines += "numbers n=" + number + "i,half=" + number + ".5\n";
            }
            agent.say(lines, std::chrono::seconds(0));
            std::this_thread::sleep_for(turn);  // this sleep only limits the rate of readings
          }
        }) {}

 private:
  std::jthread thread_;
};

}  // namespace dunlin::test
