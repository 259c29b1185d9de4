#pragma once

#include <cstdint>
#include <cstring>
#include <span>
#include <string_view>
#include <vector>

namespace dunlin {

// Numbers the distinct texts of a column in the order of their first use. The texts must outlive
// the dictionary, or the next clear().
class TextDictionary {
 public:
  struct Item {
    std::string_view text;
    // The first and the last bytes. With the size, they identify a text of up to 16 bytes.
    std::uint64_t head = 0, tail = 0;
  };

  // Forgets all texts, and keeps the memory. At most `lookups` calls of index_of() may follow.
  void clear(std::size_t lookups);
  std::span<const Item> items() const { return items_; }

  // Returns the number of a text, and adds the text if it is new.
  [[gnu::always_inline]] std::uint32_t index_of(std::string_view text) {
    const Item wanted = item_of(text);
    std::size_t slot = slot_of(wanted);
    for (; slots_[slot] != 0; slot = (slot + 1) & (slots_.size() - 1)) {
      if (equal(items_[slots_[slot] - 1], wanted)) return slots_[slot] - 1;
    }
    return add(text, wanted.head, wanted.tail, slot);
  }

 private:
  template <typename Word>
  static std::uint64_t load(const char* from) {
    Word word = 0;
    std::memcpy(&word, from, sizeof word);
    return word;
  }

  static Item item_of(std::string_view text) {
    const char* const at = text.data();
    const std::size_t size = text.size();
    if (size >= 8) return {text, load<std::uint64_t>(at), load<std::uint64_t>(at + size - 8)};
    if (size >= 4) return {text, load<std::uint32_t>(at), load<std::uint32_t>(at + size - 4)};
    if (size >= 2) return {text, load<std::uint16_t>(at), load<std::uint16_t>(at + size - 2)};
    return {text, size == 1 ? load<std::uint8_t>(at) : 0, 0};
  }

  static bool equal(const Item& a, const Item& b) {
    const std::size_t size = b.text.size();
    std::uint64_t differ = (a.head ^ b.head) | (a.tail ^ b.tail) | (a.text.size() ^ size);
    for (std::size_t i = 8; differ == 0 && i + 8 < size; i += 8)
      differ = load<std::uint64_t>(&a.text[i]) ^ load<std::uint64_t>(&b.text[i]);
    return differ == 0;
  }

  std::size_t slot_of(const Item& item) const {
    const auto mix = [](std::uint64_t hash, std::uint64_t word) {
      return (hash ^ hash >> 32 ^ word) * 0x9e3779b97f4a7c15ULL;
    };
    std::uint64_t hash = mix(mix(0, item.head) + item.text.size(), item.tail);
    for (std::size_t i = 8; i + 8 < item.text.size(); i += 8)
      hash = mix(hash, load<std::uint64_t>(&item.text[i]));
    return static_cast<std::size_t>(hash >> shift_);
  }

  std::uint32_t add(std::string_view text, std::uint64_t head, std::uint64_t tail,
                    std::size_t slot);
  void resize(std::size_t slots);

  std::vector<Item> items_;
  // A hash table with linear probing. A slot holds an index into `items_` plus 1, or 0 if empty.
  std::vector<std::uint32_t> slots_;
  std::size_t slots_max_ = 0;
  int shift_ = 0;  // turns a hash into a slot
};

}  // namespace dunlin
