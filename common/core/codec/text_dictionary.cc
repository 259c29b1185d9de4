#include "common/core/codec/text_dictionary.h"

#include <algorithm>
#include <bit>

namespace dunlin {

void TextDictionary::clear(std::size_t lookups) {
  constexpr std::size_t kFirstSlots = 512;
  slots_max_ = std::bit_ceil(2 * lookups + 2);
  items_.clear();
  resize(std::min(slots_max_, kFirstSlots));
}

// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
std::uint32_t TextDictionary::add(std::string_view text, std::uint64_t head, std::uint64_t tail,
                                  std::size_t slot) {
  if (items_.empty()) items_.reserve(slots_.size() / 2);
  items_.push_back({text, head, tail});
  const auto count = static_cast<std::uint32_t>(items_.size());
  slots_[slot] = count;
  // A collision costs a mispredicted branch, so the table stays sparse.
  if (count > slots_.size() / 4 && slots_.size() < slots_max_)
    resize(std::min(slots_max_, slots_.size() * 8));
  return count - 1;
}

void TextDictionary::resize(std::size_t slots) {
  slots_.assign(slots, 0);
  shift_ = 64 - std::countr_zero(slots);
  for (std::uint32_t count = 0; const Item& item : items_) {
    std::size_t slot = slot_of(item);
    while (slots_[slot] != 0) slot = (slot + 1) & (slots - 1);
    slots_[slot] = ++count;
  }
}

}  // namespace dunlin
