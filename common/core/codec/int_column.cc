#include "common/core/codec/int_column.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <limits>
#include <numeric>
#include <utility>

#include "common/base/check.h"
#include "common/core/codec/small_arrays.h"
#include "common/core/codec/wrapping.h"

namespace dunlin {

namespace {

using Values = std::span<const std::int64_t>;

// Packed columns have a bit width for each block of this many values, so that an outlier affects
// only its block.
constexpr std::size_t kBlock = 32;
// The maximum bits per value in a packed column; wider values use varints. The limit ensures that a
// value fits into one 8-byte word at any bit offset.
constexpr unsigned kWidthMax = 56;
// Four values of up to this many bits are read or written as one word.
constexpr unsigned kQuadWidthMax = kWidthMax / 4;
constexpr std::uint64_t kScaleMax = 1ULL << 63;
constexpr std::size_t kUnavailable = std::numeric_limits<std::size_t>::max();  // a mode's size

bool has_second_order(IntMode mode) {
  return mode == IntMode::delta2 || mode == IntMode::packed_delta2;
}
std::uint64_t magnitude(std::int64_t value) {
  return value < 0 ? 0 - to_unsigned(value) : to_unsigned(value);
}
std::size_t packed_bytes(std::size_t count, unsigned width) {
  return (count * width + 7) / 8;
}

// Divides multiples of a fixed divisor quickly, with a shift and a multiplication by the modular
// inverse (Granlund and Montgomery 1994, section 9). divides() tests whether a number is a
// multiple.
class ExactDivisor {
 public:
  explicit ExactDivisor(std::uint64_t divisor)
      : shift_(std::countr_zero(divisor)), inverse_(divisor >> shift_) {
    if (divisor == 1) return;
    limit_ = ~0ULL / divisor;
    // Compute the inverse by Newton's method. An odd number is its own inverse in the lowest 3
    // bits, and each iteration doubles the number of correct bits.
    const std::uint64_t odd = inverse_;
    for (int i = 0; i < 5; ++i) inverse_ *= 2 - odd * inverse_;
  }
  bool is_one() const { return limit_ == ~0ULL; }
  bool divides(std::uint64_t value) const { return std::rotr(value * inverse_, shift_) <= limit_; }
  // Returns the quotient. The argument must be a multiple of the divisor.
  std::int64_t quotient(std::int64_t multiple) const {
    return to_signed(to_unsigned(multiple >> shift_) * inverse_);
  }

 private:
  int shift_;
  std::uint64_t inverse_;
  std::uint64_t limit_ = ~0ULL;
};

// Returns the greatest common divisor of the deltas between adjacent values. The values must not
// all be equal.
std::uint64_t common_scale(Values values) {
  std::uint64_t scale = 0;
  ExactDivisor divisor(1);
  for (std::size_t i = 1; i < values.size() && scale != 1; ++i) {
    const std::uint64_t step = magnitude(wrapping_sub(values[i], values[i - 1]));
    if (scale != 0 && divisor.divides(step)) continue;
    scale = std::gcd(scale, step);
    if (scale > 1) divisor = ExactDivisor(scale);
  }
  return scale;
}

// ---- Each encoding stores a residual, such as a difference, in place of each value ----

// The residuals of one block, followed by zeros. Loops over a whole block have a fixed length,
// which lets compilers use vector instructions at -O2.
template <typename Word>
struct Residuals {
  std::array<Word, kBlock> values;
  std::size_t size = 0;
  unsigned width = 0;  // bits of the largest value
};

// The values from the start of a block on, as their distances from the minimum divided by the
// scale. A Word of 32 bits is faster, and suits distances below kNarrowDistanceEnd.
template <typename Word>
class Window {
 public:
  Window(Values rest, const ExactDivisor& scale, std::int64_t minimum) : left_(rest.size()) {
    const auto distance = [&](std::size_t k) { return wrapping_sub(rest[k], minimum); };
    if (scale.is_one() && left_ >= kSize) {
      for (std::size_t k = 0; k < kSize; ++k) at_[k] = static_cast<Word>(distance(k));
      return;
    }
    // Add up the steps, because only they are multiples of the scale if the distances overflow.
    at_ = {};
    std::int64_t sum = scale.quotient(distance(0));
    at_[0] = static_cast<Word>(sum);
    for (std::size_t k = 1, end = std::min(left_, kSize); k < end; ++k) {
      sum = wrapping_add(sum, scale.quotient(wrapping_sub(rest[k], rest[k - 1])));
      at_[k] = static_cast<Word>(sum);
    }
  }

  // Returns the distances (order 0), their zigzagged differences (1), or the zigzagged differences
  // of those (2). The window must have more than kOrder values.
  template <std::size_t kOrder>
  Residuals<Word> residuals() const {
    Residuals<Word> out;
    for (std::size_t k = 0; k < kBlock; ++k) {
      if constexpr (kOrder == 0) out.values[k] = at_[k];
      if constexpr (kOrder == 1) out.values[k] = fold(at_[k + 1] - at_[k]);
      if constexpr (kOrder == 2) out.values[k] = fold(at_[k + 2] - 2 * at_[k + 1] + at_[k]);
    }
    out.size = std::min(left_ - kOrder, kBlock);
    if (out.size < kBlock) {
      const Word* const mask = kMasks.data() + kBlock - out.size;
      for (std::size_t k = 0; k < kBlock; ++k) out.values[k] &= mask[k];
    }
    Word bits = 0;
    for (const Word value : out.values) bits |= value;
    out.width = static_cast<unsigned>(std::bit_width(bits));
    return out;
  }

 private:
  // Second differences need two more values than a block has, and vectors a multiple of four.
  static constexpr std::size_t kSize = kBlock + 4;

  // A block of ones and a block of zeros.
  static constexpr std::array<Word, 2 * kBlock> kMasks = [] {
    std::array<Word, 2 * kBlock> masks{};
    std::fill_n(masks.begin(), kBlock, ~Word{0});
    return masks;
  }();

  // zigzag() for a Word.
  static Word fold(Word value) { return value << 1 ^ (0 - (value >> (8 * sizeof(Word) - 1))); }

  std::array<Word, kSize> at_;
  std::size_t left_;
};

// The zigzagged second differences of smaller distances have at most 31 bits.
constexpr std::int64_t kNarrowDistanceEnd = 1 << 29;

std::size_t varint_bytes(const Residuals<std::uint32_t>& block) {
  auto bytes = static_cast<std::int32_t>(block.size);
  for (unsigned bits = 7; bits < block.width; bits += 7) {
    for (const std::uint32_t value : block.values)
      bytes += static_cast<std::int32_t>(value) >= (1 << bits) ? 1 : 0;
  }
  return static_cast<std::size_t>(bytes);
}
std::size_t varint_bytes(const Residuals<std::uint64_t>& block) {
  std::size_t bytes = 0;
  for (std::size_t k = 0; k < block.size; ++k) bytes += varint_size(block.values[k]);
  return bytes;
}

struct Cost {
  std::size_t varints = 0;
  std::size_t packed = 0;
  bool packable = true;
};

// Returns the bytes that the residuals of each order take. Order 0 has no varints.
template <typename Word>
std::array<Cost, 3> costs_of(Values values, const ExactDivisor& scale, std::int64_t minimum) {
  std::array<Cost, 3> costs;
  const auto add = [&costs](std::size_t order, const Residuals<Word>& block) {
    Cost& cost = costs[order];
    if (order > 0) cost.varints += varint_bytes(block);
    cost.packed += 1 + packed_bytes(block.size, block.width);
    cost.packable = cost.packable && block.width <= kWidthMax;
  };
  for (std::size_t i = 0; i < values.size(); i += kBlock) {
    const Window<Word> window(values.subspan(i), scale, minimum);
    add(0, window.template residuals<0>());
    if (i + 1 < values.size()) add(1, window.template residuals<1>());
    if (i + 2 < values.size()) add(2, window.template residuals<2>());
  }
  return costs;
}

struct Range {
  std::int64_t low = 0, high = 0;
};

Range range_of(Values values) {
  // With two ranges, a comparison need not wait for the one before it.
  Range a{values.back(), values.back()}, b = a;
  for (std::size_t i = 0; i + 1 < values.size(); i += 2) {
    a = {std::min(a.low, values[i]), std::max(a.high, values[i])};
    b = {std::min(b.low, values[i + 1]), std::max(b.high, values[i + 1])};
  }
  return {std::min(a.low, b.low), std::max(a.high, b.high)};
}

// Returns the size in the mode `plain`, or kUnavailable as soon as it exceeds `limit`.
std::size_t plain_size(Values values, Range range, std::size_t limit) {
  const std::size_t shortest =
      varint_size(zigzag(std::clamp<std::int64_t>(0, range.low, range.high)));
  const std::size_t longest = varint_size(std::max(zigzag(range.low), zigzag(range.high)));
  std::size_t size = 1 + values.size() * shortest;
  for (std::size_t bytes = shortest; bytes < longest && size <= limit; ++bytes) {
    const std::uint64_t half = 1ULL << (7 * bytes - 1);  // [-half, half) fits into these bytes
    for (const std::int64_t value : values) size += to_unsigned(value) + half >= 2 * half ? 1U : 0U;
  }
  return size <= limit ? size : kUnavailable;
}

// The writers of blocks may overwrite this many bytes after the pointer that they return.
constexpr std::size_t kSlack = kBlock;

std::uint8_t* put_varints(std::uint8_t* to, const Residuals<std::uint64_t>& block) {
  if (block.width > 28) {
    for (std::size_t k = 0; k < block.size; ++k) to = put_varint(to, block.values[k]);
    return to;
  }
  if (block.width <= 7) {
    std::array<std::uint8_t, kBlock> bytes;
    for (std::size_t k = 0; k < kBlock; ++k) bytes[k] = static_cast<std::uint8_t>(block.values[k]);
    std::memcpy(to, bytes.data(), kBlock);
    return to + block.size;
  }
  // Noisy values have lengths that no processor predicts, so these loops have no branches.
  std::array<std::int32_t, kBlock> words, sizes;
  for (std::size_t k = 0; k < kBlock; ++k) {
    const auto value = static_cast<std::int32_t>(block.values[k]);
    const std::int32_t second = value >= 1 << 7 ? -1 : 0, third = value >= 1 << 14 ? -1 : 0,
                       fourth = value >= 1 << 21 ? -1 : 0;
    words[k] = (value & 0x7f) | (value & 0x3f80) << 1 | (value & 0x1fc000) << 2 |
               (value & 0xfe00000) << 3 | (second & 0x80) | (third & 0x8000) | (fourth & 0x800000);
    sizes[k] = 1 - second - third - fourth;
  }
  for (std::size_t k = 0, size = block.size; k < size; ++k) {
    store_le64(to, static_cast<std::uint32_t>(words[k]));
    to += sizes[k];
  }
  return to;
}

std::uint8_t* put_packed(std::uint8_t* to, const Residuals<std::uint64_t>& block) {
  const unsigned width = block.width;
  const std::size_t size = block.size;
  *to++ = static_cast<std::uint8_t>(width);
  std::uint8_t* const end = to + packed_bytes(size, width);
  std::uint64_t pending = 0;
  unsigned pending_bits = 0;  // bits of an incomplete byte
  const auto put = [&](std::uint64_t word, unsigned bits) {
    pending |= word << pending_bits;
    pending_bits += bits;
    store_le64(to, pending);
    to += pending_bits / 8;
    pending >>= pending_bits & ~7U;
    pending_bits %= 8;
  };
  const std::uint64_t* const from = block.values.data();
  if (width > kQuadWidthMax) {
    for (std::size_t k = 0; k < size; ++k) put(from[k], width);
  } else if (width > 0) {
    for (std::size_t k = 0; k < size; k += 4) {
      put(((from[k + 3] << width | from[k + 2]) << width | from[k + 1]) << width | from[k],
          4 * width);
    }
  }
  return end;
}

// Writes the residuals of a mode from `delta` on.
std::uint8_t* put_residuals(std::uint8_t* to, Values values, const IntPlan& plan,
                            const ExactDivisor& scale) {
  const std::size_t order = plan.mode == IntMode::packed ? 0 : has_second_order(plan.mode) ? 2 : 1;
  for (std::size_t i = 0; i + order < values.size(); i += kBlock) {
    const Window<std::uint64_t> window(values.subspan(i), scale, plan.minimum);
    const Residuals<std::uint64_t> block = order == 0   ? window.residuals<0>()
                                           : order == 1 ? window.residuals<1>()
                                                        : window.residuals<2>();
    to = plan.mode >= IntMode::packed ? put_packed(to, block) : put_varints(to, block);
  }
  return to;
}

// Returns the residual that the header of a second-order mode holds.
std::uint64_t first_step(Values values, const ExactDivisor& scale) {
  return zigzag(scale.quotient(wrapping_sub(values[1], values[0])));
}

// ---- Reading: a function `restore` turns each residual into the next value ----

// Reads one varint; ten bytes must be readable. Returns null if the varint is invalid.
const std::uint8_t* get_varint(const std::uint8_t* at, std::uint64_t& value) {
  std::uint64_t bits = *at & 0x7f;
  for (unsigned shift = 7; *at++ >= 0x80; shift += 7) {
    if (shift == 63 && *at > 1) return nullptr;
    if (*at == 0) return nullptr;
    bits |= static_cast<std::uint64_t>(*at & 0x7f) << shift;
  }
  value = bits;
  return at;
}

Result<void> read_varints(PayloadReader& in, std::span<std::int64_t> out, auto restore) {
  constexpr std::uint64_t kContinues = 0x8080808080808080ULL;
  const ByteView rest = in.rest();
  const std::uint8_t* at = rest.data();
  const std::uint8_t* const end = at + rest.size();
  std::size_t i = 0;
  while (i < out.size() && end - at >= static_cast<std::ptrdiff_t>(kVarintBytesMax)) {
    const std::uint64_t word = load_le64(at);
    if ((word & kContinues) == 0 && out.size() - i >= 8) {  // common case: eight one-byte varints
#pragma GCC unroll 8
      for (unsigned k = 0; k < 8; ++k) out[i + k] = restore(word >> (8 * k) & 0x7f);
      i += 8;
      at += 8;
      continue;
    }
    std::uint64_t value = 0;
    const std::uint8_t* const next = get_varint(at, value);
    if (next == nullptr) break;
    at = next;
    out[i++] = restore(value);
  }
  in.skip(static_cast<std::size_t>(at - rest.data()));
  for (; i < out.size(); ++i) {  // slow path for the last bytes and for invalid input
    DUNLIN_ASSIGN(const std::uint64_t value, in.varint());
    out[i] = restore(value);
  }
  return {};
}

Result<void> read_packed(PayloadReader& in, std::span<std::int64_t> out, auto restore) {
  std::array<std::uint8_t, kBlock * kWidthMax / 8 + 8> copy;
  for (std::size_t i = 0; i < out.size(); i += kBlock) {
    const std::size_t size = std::min(out.size() - i, kBlock);
    DUNLIN_ASSIGN(const unsigned width, in.byte());
    if (width > kWidthMax) return in.error(Errc::malformed, "packed values too wide");
    const std::size_t readable = in.left();
    DUNLIN_ASSIGN(const ByteView block, in.bytes(packed_bytes(size, width)));
    const std::size_t bits = size * width;
    if (bits % 8 != 0 && block.back() >> (bits % 8) != 0) {
      return in.error(Errc::malformed, "padding that is not zero");
    }
    const std::uint8_t* from = block.data();
    if (readable < block.size() + 8) {  // we load eight bytes at a time
      store_le64(std::ranges::copy(block, copy.data()).out, 0);
      from = copy.data();
    }
    const std::uint64_t mask = (1ULL << width) - 1;
    std::int64_t* const to = out.data() + i;
    std::size_t k = 0, bit = 0;
    for (; width <= kQuadWidthMax && k + 4 <= size; k += 4, bit += std::size_t{4} * width) {
      std::uint64_t word = load_le64(from + bit / 8) >> (bit % 8);
#pragma GCC unroll 4
      for (std::size_t j = 0; j < 4; ++j, word >>= width) to[k + j] = restore(word & mask);
    }
    for (; k < size; ++k, bit += width)
      to[k] = restore(load_le64(from + bit / 8) >> (bit % 8) & mask);
  }
  return {};
}

Result<void> read_residuals(PayloadReader& in, IntMode mode, std::span<std::int64_t> out,
                            auto restore) {
  return mode >= IntMode::packed ? read_packed(in, out, restore) : read_varints(in, out, restore);
}

}  // namespace

IntPlan plan_ints(Values values) {
  IntPlan plan;
  if (values.empty()) return plan;
  const auto size_of = [&plan](IntMode mode) -> std::size_t& {
    return plan.sizes[static_cast<std::size_t>(mode)];
  };
  plan.minimum = values[0];
  plan.sizes.fill(kUnavailable);
  if (all_equal(values)) {
    size_of(IntMode::constant) = 1 + varint_size(zigzag(values[0]));
    return plan;
  }

  const Range range = range_of(values);
  plan.minimum = range.low;
  plan.scale = common_scale(values);
  const ExactDivisor scale(plan.scale);
  // Bit packing divides the distances by the common divisor of the differences. If the values span
  // a huge range, the differences may overflow and give a wrong divisor, so skip this encoding.
  const std::int64_t span = wrapping_sub(range.high, range.low);
  const bool has_distances = span > 0;
  const auto [distances, steps, steps2] = has_distances && scale.quotient(span) < kNarrowDistanceEnd
                                              ? costs_of<std::uint32_t>(values, scale, range.low)
                                              : costs_of<std::uint64_t>(values, scale, range.low);
  const std::size_t head = 1 + varint_size(plan.scale);
  const std::size_t head1 = head + varint_size(zigzag(values[0]));
  const std::size_t head2 = head1 + varint_size(first_step(values, scale));
  size_of(IntMode::delta) = head1 + steps.varints;
  size_of(IntMode::delta2) = head2 + steps2.varints;
  if (has_distances && distances.packable)
    size_of(IntMode::packed) = head + varint_size(zigzag(range.low)) + distances.packed;
  if (steps.packable) size_of(IntMode::packed_delta) = head1 + steps.packed;
  if (steps2.packable) size_of(IntMode::packed_delta2) = head2 + steps2.packed;
  size_of(IntMode::plain) = plain_size(values, range, std::ranges::min(plan.sizes));
  const auto smallest = std::min_element(plan.sizes.begin(), plan.sizes.end());
  plan.mode = static_cast<IntMode>(smallest - plan.sizes.begin());
  return plan;
}

std::size_t append_ints(Values values, const IntPlan& plan, Bytes& out) {
  if (values.empty()) return out.size();
  if (plan.mode == IntMode::constant) {
    out.push_back(static_cast<std::uint8_t>(plan.mode));
    if (zigzag(values[0]) < 0x80) {  // the common case needs no call
      out.push_back(static_cast<std::uint8_t>(zigzag(values[0])));
    } else {
      append_varint(out, zigzag(values[0]));
    }
    return out.size();
  }
  const std::size_t start = out.size();
  out.resize(start + plan.size() + kSlack);
  std::uint8_t* to = out.data() + start;
  *to++ = static_cast<std::uint8_t>(plan.mode);
  std::size_t numbers = start + 1;
  if (plan.mode == IntMode::plain) {
    for (const std::int64_t value : values) to = put_varint(to, zigzag(value));
  } else {
    const ExactDivisor scale(plan.scale);
    to = put_varint(to, plan.scale);
    to = put_varint(to, zigzag(plan.mode == IntMode::packed ? plan.minimum : values[0]));
    if (has_second_order(plan.mode)) to = put_varint(to, first_step(values, scale));
    numbers = static_cast<std::size_t>(to - out.data());
    to = put_residuals(to, values, plan, scale);
  }
  DUNLIN_CHECK(to == out.data() + start + plan.size());
  out.resize(start + plan.size());
  return numbers;
}

Result<void> read_ints(PayloadReader& in, std::span<std::int64_t> out) {
  if (out.empty()) return {};
  DUNLIN_ASSIGN(const std::uint8_t code, in.byte());
  if (code > static_cast<std::uint8_t>(IntMode::packed_delta2)) {
    return in.error(Errc::malformed, "unknown integer mode");
  }
  const auto mode = static_cast<IntMode>(code);
  std::uint64_t scale = 1;
  if (mode >= IntMode::delta) {
    DUNLIN_ASSIGN(scale, in.varint());
    if (scale == 0 || scale > kScaleMax) return in.error(Errc::malformed, "scale out of range");
  }
  if (mode == IntMode::plain)
    return read_varints(in, out, [](std::uint64_t folded) { return unzigzag(folded); });
  DUNLIN_ASSIGN(const std::uint64_t start, in.varint());
  const std::int64_t first = unzigzag(start);
  if (mode == IntMode::constant) {
    std::fill(out.begin(), out.end(), first);
    return {};
  }
  if (mode == IntMode::packed) {
    return read_packed(in, out, [first, scale](std::uint64_t distance) {
      return to_signed(to_unsigned(first) + distance * scale);
    });
  }
  out[0] = first;
  if (out.size() == 1) return {};
  if (!has_second_order(mode)) {
    return read_residuals(in, mode, out.subspan(1),
                          [value = to_unsigned(first), scale](std::uint64_t step) mutable {
                            value += to_unsigned(unzigzag(step)) * scale;
                            return to_signed(value);
                          });
  }
  DUNLIN_ASSIGN(const std::uint64_t folded, in.varint());
  std::uint64_t step = to_unsigned(unzigzag(folded));
  out[1] = to_signed(to_unsigned(first) + step * scale);
  return read_residuals(in, mode, out.subspan(2),
                        [value = to_unsigned(out[1]), step, scale](std::uint64_t change) mutable {
                          step += to_unsigned(unzigzag(change));
                          value += step * scale;
                          return to_signed(value);
                        });
}

Result<std::optional<std::int64_t>> read_constant(PayloadReader& in) {
  if (in.at_end()) return in.truncated();
  if (in.rest().front() != static_cast<std::uint8_t>(IntMode::constant)) return {std::nullopt};
  in.skip(1);
  DUNLIN_ASSIGN(const std::uint64_t value, in.varint());
  return {unzigzag(value)};
}

Result<void> skip_ints(PayloadReader& in, std::size_t count) {
  if (count == 0) return {};
  DUNLIN_ASSIGN(const std::uint8_t code, in.byte());
  const auto mode = static_cast<IntMode>(code);
  std::size_t heads = 0;  // number of leading values that the column's header stores
  // Count the varints to skip. The delta and packed encodings have an extra one for their divisor.
  std::size_t varints = mode >= IntMode::delta ? 1 : 0;
  switch (mode) {
    case IntMode::constant:
      heads = count;
      varints += 1;
      break;
    case IntMode::plain:
      break;
    case IntMode::packed:
      varints += 1;
      break;
    case IntMode::delta:
    case IntMode::packed_delta:
      heads = 1;
      varints += heads;
      break;
    case IntMode::delta2:
    case IntMode::packed_delta2:
      heads = std::min<std::size_t>(count, 2);
      varints += heads;
      break;
  }
  std::size_t residuals = count - heads;
  if (mode < IntMode::packed) varints += std::exchange(residuals, 0);
  const ByteView rest = in.rest();
  std::size_t at = 0;
  while (varints > 0 && at + 8 <= rest.size()) {  // each varint ends with a byte below 0x80
    const std::uint64_t ends = ~load_le64(rest.data() + at) & 0x8080808080808080ULL;
    const auto found = static_cast<std::size_t>(std::popcount(ends));
    if (found >= varints) break;
    varints -= found;
    at += 8;
  }
  for (; varints > 0; ++at) {
    if (at == rest.size()) return in.truncated();
    varints -= rest[at] < 0x80;
  }
  in.skip(at);
  for (std::size_t i = 0; i < residuals; i += kBlock) {
    DUNLIN_ASSIGN(const unsigned width, in.byte());
    DUNLIN_TRY(in.bytes(packed_bytes(std::min(residuals - i, kBlock), width)));
  }
  return {};
}

}  // namespace dunlin
