#include "common/core/codec/column_writer.h"

#include <algorithm>
#include <array>
#include <bit>
#include <limits>

#include "common/base/big_endian.h"
#include "common/core/codec/small_arrays.h"
#include "common/core/codec/wrapping.h"

namespace dunlin {

namespace {

// Columns below this size share a zstd block, because each block has about 25 bytes of overhead.
constexpr std::size_t kBlockBytesMin = 1024;

// The weights of the nodes of a Huffman tree. One more element ends the list.
using Weights = std::array<std::uint32_t, 257>;

// Fills `out` with how often each byte value occurs, in ascending order and without zeros. Returns
// the number of these counts.
std::size_t count_bytes(ByteView bytes, Weights& out) {
  // With four tables, a run of equal bytes need not wait for one counter.
  std::array<std::array<std::uint32_t, 256>, 4> counts{};
  std::size_t i = 0;
  for (; i + 4 <= bytes.size(); i += 4) {
    ++counts[0][bytes[i]];
    ++counts[1][bytes[i + 1]];
    ++counts[2][bytes[i + 2]];
    ++counts[3][bytes[i + 3]];
  }
  for (; i < bytes.size(); ++i) ++counts[0][bytes[i]];
  // A counting sort orders the small counts. Few are large, and these share the last bucket.
  constexpr std::uint32_t kLarge = 255;
  std::array<std::uint32_t, 256> sums;
  std::array<std::uint16_t, kLarge + 1> places{};
  std::size_t size = 0;
  for (std::size_t byte = 0; byte < 256; ++byte) {
    sums[size] = counts[0][byte] + counts[1][byte] + counts[2][byte] + counts[3][byte];
    size += sums[size] > 0 ? 1U : 0U;
  }
  for (std::size_t k = 0; k < size; ++k) ++places[std::min(sums[k], kLarge)];
  for (std::uint16_t before = 0; std::uint16_t& place : places)
    before = static_cast<std::uint16_t>(before + std::exchange(place, before));
  const std::size_t small = places[kLarge];
  for (std::size_t k = 0; k < size; ++k) out[places[std::min(sums[k], kLarge)]++] = sums[k];
  std::sort(out.data() + small, out.data() + size);
  return size;
}

// Returns the size of `bytes` after Huffman coding, excluding the code table.
std::size_t huffman_size(ByteView bytes) {
  constexpr std::uint32_t kNone = std::numeric_limits<std::uint32_t>::max();
  Weights leaves, joined;
  const std::size_t size = count_bytes(bytes, leaves);
  leaves[size] = kNone;
  // Joining two nodes of the Huffman tree adds one bit to the code of every byte below them. The
  // joined nodes come in ascending order, so the lightest node is at the front of either array.
  std::size_t bits = 0, leaf = 0, begin = 0;
  const auto lightest = [&] {
    const std::uint32_t a = leaves[leaf], b = joined[begin];
    leaf += a <= b ? 1U : 0U;
    begin += a <= b ? 0U : 1U;
    return std::min(a, b);
  };
  for (std::size_t end = 0; end + 1 < size; ++end) {
    joined[end] = kNone;
    const std::uint32_t first = lightest();
    const std::uint32_t weight = first + lightest();
    joined[end] = weight;
    bits += weight;
  }
  return bits / 8;
}

// Dictionary encoding of a column of reals: the distinct values in order of appearance, and one
// index per cell. `distinct` stays empty if more than half of the values are distinct.
struct RealIndex {
  IntColumn distinct, indices;

  explicit RealIndex(std::span<const std::int64_t> bits) : indices(bits.size()) {
    const std::size_t slots = std::bit_ceil(bits.size() * 2);
    const int shift = 64 - std::countr_zero(slots);
    // This hash table finds a value in `distinct` by linear probing. A slot holds the value's index
    // plus 1, so that 0 can mean "empty".
    std::vector<std::uint32_t> table(slots);
    distinct.reserve(bits.size() / 2 + 1);
    for (std::int64_t* index = indices.data(); const std::int64_t value : bits) {
      auto slot = static_cast<std::size_t>(to_unsigned(value) * 0x9e3779b97f4a7c15ULL >> shift);
      while (table[slot] != 0 && distinct[table[slot] - 1] != value)
        slot = (slot + 1) & (slots - 1);
      if (table[slot] == 0) {
        distinct.push_back(value);
        table[slot] = static_cast<std::uint32_t>(distinct.size());
        if (distinct.size() * 2 > bits.size()) {
          distinct.clear();
          return;
        }
      }
      *index++ = table[slot] - 1;
    }
  }

  // Sorts the distinct values, so that similar readings get similar indices.
  void sort() {
    std::vector<std::size_t> order(distinct.size());
    for (std::size_t i = 0; i < order.size(); ++i) order[i] = i;
    std::sort(order.begin(), order.end(),
              [this](std::size_t a, std::size_t b) { return distinct[a] < distinct[b]; });
    IntColumn sorted(order.size()), rank(order.size());
    for (std::size_t i = 0; i < order.size(); ++i) {
      sorted[i] = distinct[order[i]];
      rank[order[i]] = to_signed(i);
    }
    distinct = std::move(sorted);
    for (std::int64_t& index : indices) index = rank[static_cast<std::size_t>(index)];
  }
};

}  // namespace

// For a large bit-packed column, also tries varints, because they may be smaller after zstd's
// Huffman coding.
void ColumnWriter::ints(std::span<const std::int64_t> values, IntPlan plan) {
  const std::size_t start = out_.size();
  std::size_t begin = append_ints(values, plan, out_);
  const std::size_t end = out_.size(), planned = end - begin;
  if (planned < kBlockBytesMin) return;
  std::size_t coded = huffman_size(ByteView(out_).subspan(begin));
  if (plan.mode >= IntMode::packed) {
    plan.mode = plan.mode == IntMode::packed_delta2 ? IntMode::delta2 : IntMode::delta;
    const std::size_t varints = append_ints(values, plan, out_);
    const std::size_t size = huffman_size(ByteView(out_).subspan(varints));
    if (size < coded) {
      coded = size;
      begin = start + (varints - end);
      out_.erase(out_.begin() + static_cast<std::ptrdiff_t>(start),
                 out_.begin() + static_cast<std::ptrdiff_t>(end));
    } else {
      out_.resize(end);
    }
  }
  if (coded < planned) blocks_.push_back({begin, out_.size()});
}

void ColumnWriter::field(const FieldCells& cells) {
  ints(cells.tags);
  ints(cells.integers);
  if (!cells.reals.empty()) reals(cells.reals);
  if (!cells.texts.empty()) texts(cells);
}

void ColumnWriter::reals(std::span<const std::int64_t> bits) {
  const std::size_t start = out_.size();
  xored(bits);
  if (bits.size() == 1) return;
  RealIndex index(bits);
  if (index.distinct.empty()) return;
  index.sort();
  const IntPlan values = plan_ints(index.distinct);
  const IntPlan indices = plan_ints(index.indices);
  const std::size_t size = 1 + varint_size(index.distinct.size()) + values.size() + indices.size();
  if (size >= out_.size() - start) return;
  out_.resize(start);
  out_.push_back(static_cast<std::uint8_t>(RealMode::dictionary));
  append_varint(out_, index.distinct.size());
  ints(index.distinct, values);
  ints(index.indices, indices);
}

void ColumnWriter::xored(std::span<const std::int64_t> bits) {
  const std::size_t start = out_.size();
  out_.resize(start + 1 + bits.size() * 9);
  std::uint8_t* to = out_.data() + start;
  *to++ = static_cast<std::uint8_t>(RealMode::xored);
  std::uint64_t previous = 0;
  for (const std::int64_t value : bits) {
    const std::uint64_t changed = to_unsigned(value) ^ previous;
    previous = to_unsigned(value);
    const unsigned zeros = static_cast<unsigned>(std::countl_zero(changed)) / 8;
    const unsigned tail = changed == 0 ? 0 : static_cast<unsigned>(std::countr_zero(changed)) / 8;
    const unsigned significant = 8 - zeros - tail;
    *to = static_cast<std::uint8_t>(zeros << 4 | significant);
    put_be64(to + 1, changed << (8 * zeros % 64));
    to += 1 + significant;
  }
  out_.resize(static_cast<std::size_t>(to - out_.data()));
}

void ColumnWriter::texts(const FieldCells& cells) {
  const std::span<std::int64_t> sizes = text_sizes_.take(cells.dictionary.size());
  std::size_t bytes = 0;
  for (std::size_t i = 0; i < sizes.size(); ++i) {
    sizes[i] = std::ssize(cells.dictionary[i].text);
    bytes += cells.dictionary[i].text.size();
  }
  append_varint(out_, sizes.size());
  ints(sizes);
  out_.resize(out_.size() + bytes);
  std::uint8_t* to = out_.data() + out_.size() - bytes;
  for (const TextDictionary::Item& item : cells.dictionary) {
    copy_bytes(to, item.text.data(), item.text.size());
    to += item.text.size();
  }
  ints(cells.texts);
}

}  // namespace dunlin
