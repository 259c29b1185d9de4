#pragma once

#include <mutex>

#include "common/rules/stored_samples.h"

namespace dunlin::rules {

// Says which readings an engine had not tested when a new one replaced it.
struct Untested {
  static Untested of(const Engine& engine);

  struct Times {
    UtcMicros readings = kLatestUtc;  // the readings from this time on are untested
    UtcMicros episodes = kLatestUtc;  // they may belong to an episode that began this early
  };
  std::map<std::string, Times> series = {};
  Times others = {};
};

struct CatchUp {
  struct Device {
    Engine* engine = nullptr;
    Duration skew{};  // the device's clock minus the host's
    // The engine is current, and only has to expect the series of a stream that is new to it.
    bool inherits = false;
    Untested untested = {};  // a new engine tests these readings, and keeps their episodes
  };
  std::map<std::string, Device> devices;  // by id in hex; all engines have the same condition
  UtcMicros now = 0;
  UtcMicros oldest = kLatestUtc;  // a new engine gets the last values at least back to this time
  // The host's clock has gone back from this time, so readings up to it are no forecasts.
  UtcMicros clock_was = 0;
  std::chrono::milliseconds time_max{10'000};  // for each scan
  std::size_t series_max = 100'000;
  std::mutex* mutex = nullptr;  // guards the engines if other threads use them
};

// Gives engines the stored readings that they lack. A new engine gets the last values, and enough
// readings to know how long they have met the condition. A restored engine gets the readings since
// it was saved, which its next Engine::evaluate() tests. Both get the readings of the future.
//
// After an error, the engines go on with what they have, and Engine::problem() says so.
Result<void> catch_up(query::Reader& reader, const CatchUp& request);

}  // namespace dunlin::rules
