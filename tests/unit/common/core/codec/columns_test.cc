// check: long -- */ColumnsWithAFlippedBit.* Seeds/*/?? Seeds/*/[2-9]
#include "common/core/codec/columns.h"

#include <gtest/gtest.h>

#include <bit>
#include <limits>
#include <map>
#include <string>

#include "common/base/random.h"
#include "common/base/row_parts.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/text_dictionary.h"
#include "common/core/codec/varint.h"
#include "common/core/log/limits.h"

namespace dunlin {
namespace {

constexpr std::int64_t kIntMin = std::numeric_limits<std::int64_t>::min();
constexpr std::int64_t kIntMax = std::numeric_limits<std::int64_t>::max();
constexpr std::int64_t kStart = 1'760'000'000'000'000;

using Entries = std::vector<Entry>;

Result<Entries> decoded(const Entries& entries, ByteView payload) {
  return decode_columns(payload, entries.front().seq, entries.back().seq);
}

void expect_round_trip(const Entries& entries) {
  const Bytes payload = encode_columns(entries).bytes;
  EXPECT_EQ(payload, encode_columns(entries).bytes);
  const auto back = decoded(entries, payload);
  ASSERT_TRUE(back.ok()) << back.error().message();
  ASSERT_EQ(back->size(), entries.size());
  for (std::size_t i = 0; i < entries.size(); ++i) {
    EXPECT_EQ((*back)[i], entries[i]) << "entry " << i;
    EXPECT_EQ(encode_entry((*back)[i]), encode_entry(entries[i])) << "entry " << i;
  }
}

double real_with(std::uint64_t bits) {
  return std::bit_cast<double>(bits);
}

double random_real(Random& random) {
  static constexpr std::uint64_t kSpecial[] = {
      0,                   // 0.0
      1ULL << 63,          // -0.0
      0x7ff8000000000000,  // NaN
      0x7ff0000000000000,
      0xfff0000000000000,  // infinities
      1,
      0x800fffffffffffff,
      0x0010000000000000,  // around the smallest normal number
      0x7fefffffffffffff,  // the largest double
  };
  switch (random.below(4)) {
    case 0:
      return real_with(kSpecial[random.below(std::size(kSpecial))]);
    case 1:
      return static_cast<double>(random.below(100)) / 10;
    case 2:
      return 20 + random.unit();
    default: {
      const std::uint64_t bits = random.next();
      const bool finite = (bits >> 52 & 0x7ff) != 0x7ff;
      return real_with(finite ? bits : bits & ~(1ULL << 62));
    }
  }
}

void add_random_cell(Random& random, std::uint64_t kind, Rows& rows) {
  static const std::string kTexts[] = {
      "", "ok", "gr\u00fcn", "\u6e29\u5ea6", "\U0001f426", std::string(300, 'x')};
  if (kind == 6) kind = random.below(6);  // a column with all kinds of values
  switch (kind) {
    case 0:
      return rows.add_missing();
    case 1:
      return rows.add_integer(static_cast<std::int64_t>(random.next() >> random.below(64)));
    case 2:
      return rows.add_real(random_real(random));
    case 3:
      return rows.add_boolean(random.below(2) == 0);
    case 4:
      return rows.add_text(kTexts[random.below(std::size(kTexts))]);
    default: {
      static constexpr std::int64_t kEdges[] = {kIntMin, kIntMax, 0, -1, 1, kIntMin + 1};
      return rows.add_integer(kEdges[random.below(std::size(kEdges))]);
    }
  }
}

Samples random_samples(Random& random) {
  const std::uint64_t stream = random.below(4);
  const std::size_t fields = 1 + stream * 2;
  Samples op{stream, {}, kStart, Rows(fields)};
  if (random.below(4) == 0) op.boot = random.next() >> random.below(64);
  // Unsigned, because adding to the timestamp may overflow.
  std::uint64_t time = random.below(30) == 0 ? 1ULL << 63 : kStart + random.below(1000);
  const std::size_t rows = random.below(5) == 0 ? 0 : random.below(12);
  for (std::size_t row = 0; row < rows; ++row) {
    op.rows.begin_row(static_cast<std::int64_t>(time));
    for (std::size_t field = 0; field < fields; ++field) {
      add_random_cell(random, (stream + field) % 7, op.rows);
    }
    switch (random.below(6)) {
      case 0:
        break;  // a repeated timestamp
      case 1:
        time -= 5000;
        break;  // a late reading
      default:
        time += 1000;
        break;
    }
  }
  const bool first_time = !op.rows.empty() && random.below(3) > 0;
  op.base = first_time ? op.rows.time(0) : static_cast<std::int64_t>(random.next());
  return op;
}

Op random_op(Random& random) {
  switch (random.below(12)) {
    case 0:
      return Open{Bytes(91, 7), "greenhouse-7"};
    case 1:
      return Seal{{random.next()}, {1}, random.next() >> 2, Hash{1, 2, 3}};
    case 2: {
      StreamSchema schema{"greenhouse", {{"temperature", FieldType::decimal, "Cel", 2}}};
      return Define{random.below(9), 1 + random.below(3), schema};
    }
    case 3:
      return Lost{{77}, {1}, {{3, 9, Hash{1}, Hash{2}, 70}, {20, 20, Hash{3}, Hash{4}, 1}}};
    case 4:
      return TimeAnchor{3, "boot", -5, kStart, 1000};
    case 5:
      return UnknownOp{99, {0x83, 0x18, 0x63, 0x0a, 0xf6}};
    default:
      return random_samples(random);
  }
}

Entries random_entries(std::uint64_t seed) {
  Random random(seed);
  Entries entries(1 + random.below(12));
  const Seq first = random.below(2) == 0 ? 1 : random.next() >> 1;
  std::uint64_t millis = kStart / 1000;
  for (std::size_t i = 0; i < entries.size(); ++i) {
    entries[i].seq = first + i;
    millis = random.below(20) == 0 ? random.next() >> 16 : millis + random.below(50);
    if (millis >> 48 != 0) millis = 0;
    const bool odd = random.below(4) == 0;
    entries[i].hlc = Hlc::of(millis, static_cast<std::uint16_t>(odd ? random.next() : 0));
    const std::size_t ops = random.below(8) == 0 ? 0 : 1 + random.below(4);
    for (std::size_t k = 0; k < ops; ++k) entries[i].ops.push_back(random_op(random));
  }
  return entries;
}

// Simulates a greenhouse: a reading a second with 2 ms of jitter, and four decimal channels that
// vary slowly.
Entries greenhouse(std::size_t entries, std::size_t rows_each) {
  Random random(42);
  const auto wander = [&random](std::int64_t& value, std::uint64_t step) {
    value +=
        static_cast<std::int64_t>(random.below(2 * step + 1)) - static_cast<std::int64_t>(step);
    return value;
  };
  std::int64_t temperature = 2150, humidity = 605, light = 3120, battery = 3300;
  std::int64_t second = kStart;
  Entries result(entries);
  for (std::size_t i = 0; i < entries; ++i) {
    Samples op{1, {}, 0, Rows(4)};
    for (std::size_t row = 0; row < rows_each; ++row, second += 1'000'000) {
      op.rows.begin_row(second + (static_cast<std::int64_t>(random.below(5)) - 2) * 1000);
      op.rows.add_integer(wander(temperature, 3));
      op.rows.add_integer(wander(humidity, 2));
      op.rows.add_integer(wander(light, 20));
      op.rows.add_integer(wander(battery, 2));
    }
    op.base = op.rows.time(0);
    const std::int64_t now =
        op.rows.times().back() / 1000 + static_cast<std::int64_t>(random.below(3));
    result[i] = {1 + i, Hlc::of(static_cast<std::uint64_t>(now), 0), {std::move(op)}};
  }
  return result;
}

// A log entry that holds one batch of readings with one field. payload() encodes the entry.
struct Small {
  Entries entries{{1, Hlc::of(5, 0), {}}};
  explicit Small(Rows rows) { entries[0].ops.push_back(Samples{1, {}, 0, std::move(rows)}); }
  Bytes payload() const { return encode_columns(entries).bytes; }
};

// Joins the parts of a payload that was written by hand.
struct Pieces {
  Bytes bytes;
  Pieces& hex(std::string text) {
    std::erase(text, ' ');
    const auto more = from_hex(text);
    EXPECT_TRUE(more.ok());
    bytes.insert(bytes.end(), more->begin(), more->end());
    return *this;
  }
  Pieces& constant(std::int64_t value) {
    bytes.push_back(0);
    return number(zigzag(value));
  }
  Pieces& number(std::uint64_t value) {
    append_varint(bytes, value);
    return *this;
  }
};

Errc code_of(const Result<Entries>& result) {
  EXPECT_FALSE(result.ok());
  return result.ok() ? Errc::closed : result.error().code;
}

TEST(Columns, WritesTheDocumentedBytes) {
  Entries entries{{7, Hlc::of(1000, 3), {}}, {8, Hlc::of(2000, 3), {}}};
  for (std::size_t i = 0; i < 2; ++i) {
    Samples op{5, {}, 0, Rows(2)};
    for (std::int64_t row = 0; row < 2; ++row) {
      op.base = static_cast<std::int64_t>(i + 1) * 1'000'000;
      op.rows.begin_row(op.base + row * 1000);
      op.rows.add_integer(40 + row);
      op.rows.add_boolean(true);
    }
    entries[i].ops.push_back(std::move(op));
  }
  entries[1].ops.push_back(UnknownOp{99, {0x81, 0x18, 0x63}});
  const Bytes expected = Pieces()
                             .hex("01 05 00 02")  // one row layout: stream 5, two fields
                             .hex("01 02 04")     // the entries have 1 and 2 operations
                             // The first two operations are readings; the third is plain CBOR.
                             .hex("01 02 02 00")
                             .hex("00 06 811863")  // the three bytes of the CBOR operation
                             .hex("00 04")         // two rows in each batch of readings
                             // Timestamps: the first row is at 1 s, then steps of 1, 999 and 1 ms.
                             .hex("02 e807 80897a 02 ce0f 02")
                             .hex("00 00")  // each batch's base time is that of its first row
                             .hex("00 02 01 50 52 50 52")  // the first field is 40, 41, 40, 41
                             .hex("00 08")                 // the second field is always true
                             // Each entry's hybrid logical clock is 1 ms before its last row's
                             // time, and the clock's counter is 3.
                             .hex("01 00 01 00 06")
                             .bytes;
  EXPECT_EQ(to_hex(encode_columns(entries).bytes), to_hex(expected));
}

TEST(Columns, RoundTripsRandomEntries) {
  for (std::uint64_t seed = 1; seed <= 1000; ++seed) {
    SCOPED_TRACE(seed);
    expect_round_trip(random_entries(seed));
    if (HasFailure()) return;
  }
}

TEST(Columns, RoundTripsLargeBatches) {
  expect_round_trip(greenhouse(1, 1000));
  expect_round_trip(greenhouse(1000, 1));
  expect_round_trip(greenhouse(40, 25));
  expect_round_trip(greenhouse(7, 1000));
}

// Returns texts of each size up to 40 that differ in one byte at any place, in a random order.
std::vector<std::string> similar_texts(std::uint64_t seed, std::size_t count) {
  Random random(seed);
  std::vector<std::string> texts(count);
  for (std::string& text : texts) {
    text.resize(random.below(41));
    if (!text.empty()) text[random.below(text.size())] = static_cast<char>(random.below(3));
  }
  return texts;
}

TEST(Columns, TheDictionaryNumbersDistinctTextsByTheirFirstUse) {
  TextDictionary dictionary;
  for (const std::size_t count : {1U, 5000U, 2U, 40U, 300U}) {
    const std::vector<std::string> texts = similar_texts(count, count);
    std::map<std::string, std::size_t> expected;
    dictionary.clear(count);
    for (const std::string& text : texts)
      ASSERT_EQ(dictionary.index_of(text), expected.emplace(text, expected.size()).first->second);
    EXPECT_EQ(dictionary.items().size(), expected.size());
  }
}

TEST(Columns, DecodedCellsShareTextsUnlessTheDictionaryIsLargerThanTheirBatch) {
  Entries entries{{1, Hlc::of(5, 0), {}}};
  std::vector<std::size_t> text_bytes;
  for (const std::size_t count : {3000U, 0U, 1U, 200U}) {
    Rows rows(1);
    for (const std::string& text : similar_texts(count, count)) {
      rows.begin_row(kStart);
      rows.add_text(text);
    }
    text_bytes.push_back(RowParts::text(rows).size());
    entries[0].ops.emplace_back(Samples{1, {}, kStart, std::move(rows)});
  }
  expect_round_trip(entries);
  const Entries back = decoded(entries, encode_columns(entries).bytes).value();
  const auto decoded_bytes = [&](std::size_t op) {
    return RowParts::text(std::get<Samples>(back[0].ops[op]).rows).size();
  };
  EXPECT_LT(decoded_bytes(0), text_bytes[0]);
  for (std::size_t op = 1; op < text_bytes.size(); ++op)
    EXPECT_EQ(decoded_bytes(op), text_bytes[op]);
}

TEST(Columns, KeepsTheShapeOfEmptyOperations) {
  Entries entries{{1, {}, {Samples{1, {}, 77, Rows(3)}, Samples{1, 4, kIntMin, Rows(0)}}},
                  {2, {}, {}}};
  expect_round_trip(entries);
}

TEST(Columns, RoundTripsRealColumnsWithFewAndWithManyValues) {
  for (const std::uint64_t distinct : {1u, 2u, 50u, 500u}) {
    Random random(distinct);
    std::vector<double> values(distinct);
    for (double& value : values) value = random_real(random);
    Rows rows(1);
    for (std::int64_t i = 0; i < 600; ++i) {
      rows.begin_row(i);
      rows.add_real(values[random.below(distinct)]);
    }
    expect_round_trip(Small(std::move(rows)).entries);
  }
}

TEST(Columns, WritesEveryNanAsTheCanonicalOne) {
  Rows given(1), kept(1);
  for (const std::uint64_t bits :
       {0x7ff8000000000000ULL, 0xfff8000000000000ULL, 0x7ff0000000000001ULL}) {
    given.begin_row(0);
    given.add_real(real_with(bits));
    kept.begin_row(0);
    kept.add_real(real_with(0x7ff8000000000000ULL));
  }
  const Small small(std::move(given));
  const auto back = decoded(small.entries, small.payload());
  ASSERT_TRUE(back.ok()) << back.error().message();
  EXPECT_EQ(std::get<Samples>((*back)[0].ops[0]).rows, kept);
  EXPECT_EQ(encode_entry((*back)[0]), encode_entry(small.entries[0]));
}

TEST(Columns, RefusesEveryTruncation) {
  for (std::uint64_t seed = 1; seed <= 30; ++seed) {
    const Entries entries = random_entries(seed);
    const Bytes payload = encode_columns(entries).bytes;
    for (std::size_t size = 0; size < payload.size(); ++size) {
      const Bytes cut(payload.begin(), payload.begin() + static_cast<std::ptrdiff_t>(size));
      ASSERT_FALSE(decoded(entries, cut).ok()) << "seed " << seed << ", " << size << " bytes";
    }
    Bytes more = payload;
    more.push_back(0);
    EXPECT_EQ(code_of(decoded(entries, more)), Errc::malformed);
  }
}

// Each seed is a separate test, so that several processes can share the work.
class ColumnsWithAFlippedBit : public testing::TestWithParam<std::uint64_t> {};

TEST_P(ColumnsWithAFlippedBit, GiveAnErrorOrEntriesThatRoundTrip) {
  const std::uint64_t seed = GetParam();
  const Entries entries = random_entries(seed);
  Bytes payload = encode_columns(entries).bytes;
  for (std::size_t bit = 0; bit < payload.size() * 8; ++bit) {
    const auto mask = static_cast<std::uint8_t>(1 << bit % 8);
    payload[bit / 8] ^= mask;
    const auto back = decoded(entries, payload);
    if (back.ok() && bit % 8 == seed % 8) {
      const auto again = decoded(entries, encode_columns(*back).bytes);
      ASSERT_TRUE(again.ok()) << again.error().message();
      ASSERT_EQ(*again, *back) << "seed " << seed << ", bit " << bit;
    }
    payload[bit / 8] ^= mask;
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, ColumnsWithAFlippedBit, testing::Range<std::uint64_t>(1, 16));

TEST(Columns, RandomBytesNeverCrash) {
  Random random(1);
  for (int i = 0; i < 20'000; ++i) {
    Bytes payload(random.below(60));
    for (std::uint8_t& byte : payload) {
      byte = static_cast<std::uint8_t>(random.below(3) == 0 ? random.next() : random.below(3));
    }
    const auto back = decode_columns(payload, 1, 1 + random.below(4));
    if (!back.ok()) continue;
    EXPECT_TRUE(decoded(*back, encode_columns(*back).bytes).ok());
  }
}

TEST(Columns, RefusesImpossibleRanges) {
  const Bytes payload = Small(Rows(1)).payload();
  EXPECT_EQ(code_of(decode_columns(payload, 2, 1)), Errc::malformed);
  EXPECT_EQ(code_of(decode_columns(payload, 0, ~0ULL)), Errc::malformed);
  EXPECT_EQ(code_of(decode_columns(payload, 1, kSegmentEntriesMax + 1)), Errc::malformed);
}

// Builds the start of a payload: one entry with one batch of readings of stream 1, with `fields`
// fields. The caller appends the row count next.
Pieces one_op(std::uint64_t fields) {
  Pieces p;
  p.number(1).number(1).hex("00").number(fields).constant(1).constant(1);
  return p;
}

TEST(Columns, HostileConstantsAreTooLarge) {
  // A constant column takes two bytes for any number of values.
  EXPECT_EQ(code_of(decode_columns(one_op(256).constant(5000).bytes, 1, 1)), Errc::too_large);
  EXPECT_EQ(code_of(decode_columns(one_op(1).constant(1'000'000).bytes, 1, 1)), Errc::too_large);
  EXPECT_EQ(code_of(decode_columns(one_op(1).constant(kIntMax).bytes, 1, 1)), Errc::malformed);

  Pieces ops;
  ops.number(1).number(1).hex("00").number(1).constant(1000).constant(1);
  EXPECT_EQ(code_of(decode_columns(ops.bytes, 1, 4000)), Errc::too_large);

  // 150,000 rows of 0.0 exceed the limit on decoded size, because each counts as at least nine
  // bytes.
  Pieces reals = one_op(1).constant(150'000).constant(0).constant(0).constant(2);
  EXPECT_EQ(code_of(decode_columns(reals.bytes, 1, 1)), Errc::too_large);

  // 2000 values refer to the same 1000-byte string, which exceeds the limit on decoded size.
  Pieces texts =
      one_op(1).constant(2000).constant(0).constant(0).constant(5).number(1).constant(1000);
  texts.bytes.insert(texts.bytes.end(), 1000, 'x');
  EXPECT_EQ(code_of(decode_columns(texts.constant(0).bytes, 1, 1)), Errc::too_large);
}

TEST(Columns, RefusesMalformedPayloads) {
  const auto tail = [](Pieces p) { return p.hex("00").constant(5).constant(0).bytes; };
  const auto code = [&](Pieces p) { return code_of(decode_columns(tail(std::move(p)), 1, 1)); };
  // Builds the start of a payload: `count` rows of one field. The caller adds types and values.
  const auto rows = [](std::int64_t count) {
    return one_op(1).constant(count).constant(0).constant(0);
  };
  ASSERT_TRUE(decode_columns(tail(rows(2).constant(1).constant(9)), 1, 1).ok());

  // The row layout has an invalid flag.
  EXPECT_EQ(code(Pieces().number(1).number(1).hex("02").number(1)), Errc::malformed);
  // The stream has too many fields.
  EXPECT_EQ(code(Pieces().number(1).number(1).hex("00").number(257)), Errc::malformed);
  // The payload announces 900 row layouts but contains none.
  EXPECT_EQ(code(Pieces().number(900)), Errc::truncated);
  // The rows have no fields.
  EXPECT_EQ(code(one_op(0).constant(1).constant(0).constant(0)), Errc::malformed);
  EXPECT_EQ(code(one_op(1).constant(-1)), Errc::malformed);  // negative row count
  EXPECT_EQ(code(rows(2).constant(6)), Errc::malformed);     // unknown type tag
  // An operation refers to a row layout that does not exist.
  EXPECT_EQ(code(Pieces().number(0).constant(1).constant(1)), Errc::malformed);
  // The number of operations is negative.
  EXPECT_EQ(code(Pieces().number(0).constant(-1)), Errc::malformed);
  // The decoder refuses a declared row layout that no operation uses. It also refuses layouts that
  // are not listed in the order of their first use.
  EXPECT_EQ(code(Pieces().number(1).hex("010001").constant(0)), Errc::malformed);
  EXPECT_EQ(code(Pieces().number(2).hex("010001020001").constant(2).hex("010402")),
            Errc::malformed);
  // The decoder refuses readings in plain CBOR, because they must be encoded as columns.
  EXPECT_EQ(code(Pieces().number(0).constant(1).constant(0).constant(5).hex("8403010080")),
            Errc::malformed);
  // The decoder refuses floating-point columns with a bad mode or control byte, needless bytes, a
  // non-canonical NaN, or a dictionary with misordered or unused values.
  EXPECT_EQ(code(rows(1).constant(2).hex("02")), Errc::malformed);
  EXPECT_EQ(code(rows(1).constant(2).hex("0000")), Errc::malformed);
  EXPECT_EQ(code(rows(1).constant(2).hex("0072ffff")), Errc::malformed);
  EXPECT_EQ(code(rows(1).constant(2).hex("00024000")), Errc::malformed);
  EXPECT_EQ(code(rows(1).constant(2).hex("00027ff9")), Errc::malformed);
  EXPECT_EQ(code(rows(1).constant(2).hex("0002fff8")), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(2).hex("01 02 010200 010002")), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(2).hex("01 02 010002 0000")), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(2).hex("01 02 0000 010002")), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(2).hex("0103")), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(2).hex("0100")), Errc::malformed);
  // Malformed text columns: invalid UTF-8, and misordered, unused or missing dictionary entries.
  EXPECT_EQ(code(rows(1).constant(5).number(1).constant(1).hex("ff0000")), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(5).number(2).constant(1).hex("6162").hex("010200")),
            Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(5).number(2).constant(1).hex("6162").constant(0)),
            Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(5).number(3)), Errc::malformed);
  EXPECT_EQ(code(rows(2).constant(5).number(0).constant(0)), Errc::malformed);
}

TEST(Columns, RefusesInvalidClocks) {
  const auto with = [](const std::string& clock) {
    return decode_columns(one_op(1).constant(0).constant(0).hex(clock).bytes, 1, 1);
  };
  ASSERT_TRUE(with("0000000000").ok());
  // The entry's timestamp uses an unknown encoding.
  EXPECT_EQ(code_of(with("0200000000")), Errc::malformed);
  // The timestamp is negative (-1 ms).
  EXPECT_EQ(code_of(with("0000010000")), Errc::malformed);
  // The timestamp's milliseconds do not fit into their 48 bits.
  EXPECT_EQ(code_of(with("000080808080808080010000")), Errc::malformed);
  // The counter that orders entries within one millisecond does not fit into its 16 bits.
  EXPECT_EQ(code_of(with("00000000808008")), Errc::malformed);
}

TEST(Columns, GreenhouseReadingsStaySmall) {
  const auto bytes_per_reading = [](std::size_t entries, std::size_t rows_each) {
    const std::size_t size = encode_columns(greenhouse(entries, rows_each)).bytes.size();
    return static_cast<double>(size) / static_cast<double>(entries * rows_each);
  };
  const double hundred = bytes_per_reading(1, 100);
  const double thousand = bytes_per_reading(1, 1000);
  const double single = bytes_per_reading(1000, 1);
  RecordProperty("batch_100", std::to_string(hundred));
  RecordProperty("batch_1000", std::to_string(thousand));
  RecordProperty("merged_singles_1000", std::to_string(single));
  EXPECT_LE(hundred, 4.5);
  EXPECT_LE(thousand, 3.5);
  EXPECT_LE(single, thousand * 1.2);
}

}  // namespace
}  // namespace dunlin
