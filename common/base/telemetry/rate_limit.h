#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/time/time.h"

namespace dunlin {

// Keeps frequent events from filling the journal: each key passes once per interval. Thread-safe.
//
//   if (auto silent = limit.pass(peer, now)) telemetry::warn("refused", {{"repeated", *silent}});
//
// Remembers at most `keys_max` keys. Beyond that limit, new keys share one entry, so that untrusted
// input cannot grow the memory or the log.
class RateLimit {
 public:
  explicit RateLimit(Duration interval = std::chrono::minutes(1), std::size_t keys_max = 1024)
      : interval_(interval), keys_max_(keys_max) {}

  // Returns how many events of this key were suppressed since the last one that passed; nothing if
  // this event must not be logged. `now` must not run backwards.
  std::optional<std::uint64_t> pass(std::string_view key, Instant now);

 private:
  struct Entry {
    std::optional<Instant> passed;
    std::uint64_t swallowed = 0;
  };
  Entry& entry_of(std::string_view key, Instant now);

  const Duration interval_;
  const std::size_t keys_max_;
  std::mutex mutex_;
  std::map<std::string, Entry, std::less<>> entries_;
  Entry catch_all_;
  std::optional<Instant> swept_;
};

}  // namespace dunlin
