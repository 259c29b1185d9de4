#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <utility>
#include <vector>

namespace dunlin::inputs {

// Maps hashes, such as the keys of series, to values. The entries lie side by side in the order of
// their arrival. Most sources repeat their series in that order, so a lookup first tries the entry
// after the last one found, which the processor has fetched already. For one thread.
template <typename Value>
class KeyMap {
 public:
  using Entry = std::pair<std::uint64_t, Value>;

  std::size_t size() const { return entries_.size(); }
  auto begin() const { return entries_.begin(); }
  auto end() const { return entries_.end(); }

  // Returns null if the key is unknown. A value stays at its address until the map changes.
  Value* find(std::uint64_t key) {
    if (next_ >= entries_.size() || entries_[next_].first != key) {
      const std::uint32_t slot = slots_.empty() ? 0 : slot_of(key);
      if (slot == 0) return nullptr;
      next_ = slot - 1;
    }
    return &entries_[next_++].second;
  }
  // Adds a default value if the key is unknown.
  Value& operator[](std::uint64_t key) {
    if (Value* const known = find(key)) return *known;
    entries_.emplace_back(key, Value());
    if (2 * entries_.size() > slots_.size()) {
      index();
    } else {
      slot_of(key) = static_cast<std::uint32_t>(entries_.size());
    }
    return entries_.back().second;
  }
  void erase_if(const auto& chosen) {
    if (std::erase_if(entries_, chosen) > 0) index();
  }
  void clear() {
    entries_.clear();
    slots_.clear();
  }

 private:
  std::uint32_t& slot_of(std::uint64_t key) {
    for (auto at = static_cast<std::size_t>(key);; ++at) {
      std::uint32_t& slot = slots_[at & (slots_.size() - 1)];
      if (slot == 0 || entries_[slot - 1].first == key) return slot;
    }
  }
  void index() {
    slots_.assign(std::bit_ceil(2 * entries_.size() + 1), 0);
    std::uint32_t number = 0;
    for (const Entry& entry : entries_) slot_of(entry.first) = ++number;
  }

  std::vector<Entry> entries_;
  std::vector<std::uint32_t> slots_;  // numbers of entries, from 1; at most half are taken
  std::size_t next_ = 0;
};

}  // namespace dunlin::inputs
