#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/wall_clock.h"
#include "common/core/codec/checksum.h"

namespace dunlin::gateway::history {

// Numbers distinct strings from 0, in an open-addressed table. The caller keeps their total size
// below 4 GiB.
class Numbering {
 public:
  // Returns the number of a string. A new one gets the number size().
  std::uint32_t add(std::string_view text) {
    // Most writers repeat their series in one order. Then no hash is needed, and no cache is
    // missed.
    const std::uint32_t number = next_ < size() && at(next_) == text ? next_ : look_up(text);
    next_ = number + 1;
    return number;
  }
  // The view is valid until the next add().
  std::string_view at(std::uint32_t number) const {
    return {bytes_.data() + bounds_[number], bounds_[number + 1] - bounds_[number]};
  }
  std::uint32_t size() const { return static_cast<std::uint32_t>(bounds_.size() - 1); }
  std::size_t memory() const {
    return bytes_.size() + bounds_.size() * sizeof(std::uint32_t) + slots_.size() * sizeof(Slot);
  }

 private:
  static constexpr std::uint32_t kFree = UINT32_MAX;
  struct Slot {
    std::uint32_t hash = 0, number = kFree;
  };

  std::uint32_t look_up(std::string_view text) {
    const auto hash = static_cast<std::uint32_t>(xxh64(as_bytes(text), seed_));
    const std::size_t mask = slots_.size() - 1;
    std::size_t place = hash & mask;
    for (; slots_[place].number != kFree; place = (place + 1) & mask) {
      if (slots_[place].hash == hash && at(slots_[place].number) == text)
        return slots_[place].number;
    }
    const std::uint32_t number = size();
    slots_[place] = {hash, number};
    bytes_ += text;
    bounds_.push_back(static_cast<std::uint32_t>(bytes_.size()));
    if (2 * bounds_.size() > slots_.size()) grow();
    return number;
  }

  void grow() {
    std::vector<Slot> wider(2 * slots_.size());
    const std::size_t mask = wider.size() - 1;
    for (const Slot& slot : slots_) {
      if (slot.number == kFree) continue;
      std::size_t place = slot.hash & mask;
      while (wider[place].number != kFree) place = (place + 1) & mask;
      wider[place] = slot;
    }
    slots_ = std::move(wider);
  }

  // Writers do not know the seed, so they cannot choose tags that collide.
  std::uint64_t seed_ = static_cast<std::uint64_t>(steady_now().time_since_epoch().count());
  std::vector<Slot> slots_ = std::vector<Slot>(16);
  std::string bytes_;
  std::vector<std::uint32_t> bounds_ = {0};
  std::uint32_t next_ = 0;
};

}  // namespace dunlin::gateway::history
