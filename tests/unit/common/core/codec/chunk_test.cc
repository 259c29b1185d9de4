#include "common/core/codec/chunk.h"

#include <gtest/gtest.h>

#include <numeric>

#include "common/base/random.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/column_writer.h"
#include "common/storage/history/history_records.h"
#include "tests/support/vectors/golden.h"
#include "tests/support/vectors/samples.h"

namespace dunlin {
namespace {

// Returns readings with a tag, a decimal, a double with few digits, and values of several types.
Rows mixed_readings() {
  Rows rows(4);
  for (std::int64_t i = 0; i < 3; ++i) {
    rows.begin_row(1'700'000'000'000'000 + i * 10'000'000);
    rows.add_text("kitchen");
    rows.add_integer(2153 + i);
    rows.add_real(45.5 + static_cast<double>(i) / 4);
    if (i == 0) rows.add_missing();
    if (i == 1) rows.add_boolean(true);
    if (i == 2) rows.add_real(-0.0);
  }
  return rows;
}

CellColumn column_of(const Rows& rows, const Cell& cell) {
  switch (cell.kind) {
    case Cell::Kind::integer:
      return {.only = CellTag::integer, .integers = {cell.integer}};
    case Cell::Kind::real:
      return {.only = CellTag::real, .reals = {std::bit_cast<std::int64_t>(cell.real)}};
    case Cell::Kind::boolean:
      return {.only = cell.boolean ? CellTag::yes : CellTag::no};
    case Cell::Kind::text:
      return {.only = CellTag::text, .texts = {0}, .dictionary = {rows.text(cell)}};
    case Cell::Kind::missing:
      break;
  }
  return {.only = CellTag::missing};
}

Bytes chunk_of(const Rows& rows) {
  ChunkRows all({.stream = 1, .boot = {}, .fields = rows.fields()});
  for (std::size_t row = 0; row < rows.size(); ++row) {
    all.times.push_back(rows.time(row));
    all.entries.push_back(1);
    all.ranks.push_back(std::ssize(all.ranks));
    for (std::size_t field = 0; field < rows.fields(); ++field)
      all.add_cells(field, column_of(rows, rows.cell(row, field)), 1);
  }
  std::vector<std::uint32_t> order(rows.size());
  std::iota(order.begin(), order.end(), 0U);
  return all.encode(order);
}

TEST(Chunk, GoldenBytesGiveTheReadingsAgain) {
  using namespace storage;
  const Rows written = mixed_readings();
  const Bytes chunk = chunk_of(written);
  ChunkRows changed = *ChunkRows::decode(chunk);
  changed.columns[1].values[0] = 7;
  const Bytes corrected = changed.encode(std::array{0U, 1U, 2U});
  const LogId log = test::test_log(kSamplesTrack);
  const TimeSpan times{written.time(0), written.time(2)};
  const ChunkRecord record{
      {log, 1, {}, times, {1, 1}, 3}, "air", R"({"room":"kitchen"})", false, chunk};
  const EntryClocks clocks{{1, Hlc::of(1'700'000'020'000, 2)}};
  const auto stored = test::expect_golden(
      "chunks.txt", "The records of a gateway's history (log_format.md).",
      {{"chunk", "three readings with a tag, integers, scaled doubles and mixed values", chunk},
       {"patch", "a correction has set the first integer to 7", *make_patch(chunk, corrected)},
       {"record", "that chunk with its series and its checksum", encode_record(record)},
       {"range", "its entry",
        encode_record(EntryRange{log, {1, 1}, times, 3, Duration(5), times.last})},
       {"clocks", "the clock of that entry", encode_record(clocks)},
       {"gap", "retention has left only rollups of it",
        encode_record(Gap{0, record.key(), times, Gap::Reason::age, true, 3, times.last})}});
  const ChunkRows decoded =
      *ChunkRows::decode(decode_record<ChunkRecord>(stored.at("record"))->body);
  Rows again(4);
  for (std::size_t row = 0; row < 3; ++row) decoded.copy_row(row, again);
  EXPECT_TRUE(again == written);
  EXPECT_EQ(decoded.ranks, (IntColumn{0, 1, 2}));
  EXPECT_EQ(*apply_patch(stored.at("chunk"), stored.at("patch")), corrected);
  EXPECT_EQ(*decode_record<EntryClocks>(stored.at("clocks")), clocks);
  EXPECT_EQ(decode_record<EntryRange>(stored.at("range"))->times, times);
  EXPECT_EQ(decode_record<Gap>(stored.at("gap"))->series, record.key());
  EXPECT_FALSE(decode_record<Gap>(stored.at("range")).ok());
}

// The values are those of xxHash's own library.
TEST(Chunk, TheChecksumIsXxh64) {
  EXPECT_EQ(xxh64({}), 0xef46db3751d8e999);
  EXPECT_EQ(xxh64(as_bytes("The quick brown fox jumps over the lazy dog, twice over"), 7),
            0x5b15b787bd37473U);
}

TEST(Chunk, DoublesWithFewDigitsTakeAsLittleRoomAsDecimals) {
  Rows doubles(1), decimals(1);
  for (std::int64_t i = 0; i < 1000; ++i) {
    const std::int64_t hundredths = 2000 + i * i % 977;
    doubles.begin_row(i);
    doubles.add_real(static_cast<double>(hundredths) / 100);
    decimals.begin_row(i);
    decimals.add_integer(hundredths);
  }
  EXPECT_EQ(chunk_of(doubles).size(), chunk_of(decimals).size() + 1);
}

// Makes readings whose first field depends only on the row modulo 3. Each other field has one type,
// or all types.
Rows random_readings(Random& random, std::size_t count) {
  Rows rows(4);
  const std::uint64_t kinds[] = {random.below(7), random.below(7), random.below(7)};
  for (std::size_t row = 0; row < count; ++row) {
    rows.begin_row(static_cast<std::int64_t>(row));
    rows.add_text(std::string(row % 3, 'g'));
    for (const std::uint64_t of_field : kinds) {
      const std::uint64_t kind = of_field == 6 ? random.below(6) : of_field;
      const std::int64_t number = unzigzag(random.below(300));
      if (kind == 0) rows.add_missing();
      if (kind == 1) rows.add_integer(number);
      if (kind == 2) rows.add_real(static_cast<double>(number) / (row < 5 ? 1 : 100));
      if (kind == 3) rows.add_real(static_cast<double>(number) / 3);
      if (kind == 4) rows.add_boolean(number < 0);
      if (kind == 5) rows.add_text(std::to_string(number / 100));
    }
  }
  return rows;
}

TEST(Chunk, TheBytesDependOnlyOnTheSelectedReadings) {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    Random random(seed);
    const Rows rows = random_readings(random, 3 + random.below(120));
    ChunkRows all = ChunkRows::decode(chunk_of(rows)).value();
    Rows selected(rows.fields());
    std::vector<std::uint32_t> order;
    for (std::size_t row = random.below(3); row < rows.size(); row += 1 + seed % 3) {
      all.ranks[row] = std::ssize(order);
      order.push_back(static_cast<std::uint32_t>(row));
      selected.add_row(rows, row);
    }
    const Bytes chunk = all.encode(order);
    ASSERT_EQ(chunk, chunk_of(selected)) << seed;

    ChunkRows twice = ChunkRows::decode(chunk).value();
    ASSERT_TRUE(twice.add_chunk(ChunkReader::open(chunk).value()).ok());
    for (const std::size_t first : {std::size_t{0}, order.size()}) {
      Rows again(rows.fields());
      for (std::size_t row = 0; row < order.size(); ++row) twice.copy_row(first + row, again);
      ASSERT_TRUE(again == selected) << seed;
    }
  }
}

TEST(Chunk, MantissasOfAnySizeAreDividedExactly) {
  for (int bits = 0; bits < 63; ++bits) {
    CellColumn cells;
    cells.only = CellTag::integer;
    for (std::int64_t i = 0; i < 19; ++i)
      cells.integers.push_back(((std::int64_t{1} << bits) + i - 9) * (i % 2 == 0 ? 1 : -1));
    const auto tag = static_cast<std::int64_t>(CellTag::integer);
    EncodedColumns encoded;
    ColumnWriter(encoded).field({.tags = {&tag, 1}, .integers = cells.integers});
    const Bytes& column = encoded.bytes;
    Bytes chunk = {1, 0, 1, 19};
    append_varint(chunk, (column.size() + 1) * 4 + 2);  // a scaled column
    chunk.push_back(2);                                 // its decimals
    chunk.insert(chunk.end(), column.begin(), column.end());
    CellColumn read;
    Bytes buffer;
    ASSERT_TRUE(ChunkReader::open(chunk)->field(read, buffer).ok());
    for (std::size_t i = 0; i < 19; ++i)
      ASSERT_EQ(std::bit_cast<double>(read.reals[i]), static_cast<double>(cells.integers[i]) / 100);
  }
}

TEST(Chunk, EveryTruncationIsRefusedAndNoFlippedBitOverflows) {
  const Bytes sound = chunk_of(mixed_readings());
  const auto read = [](ByteView bytes) -> Result<std::size_t> {
    DUNLIN_ASSIGN(const ChunkReader reader, ChunkReader::open(bytes));
    ChunkRows rows(reader.shape());
    DUNLIN_TRY(rows.add_chunk(reader));
    return rows.times.size();
  };
  for (std::size_t size = 0; size < sound.size(); ++size)
    EXPECT_FALSE(read(ByteView(sound).first(size)).ok()) << size;
  for (std::size_t bit = 0; bit < 8 * sound.size(); ++bit) {
    Bytes flipped = sound;
    flipped[bit / 8] ^= static_cast<std::uint8_t>(1U << bit % 8);
    const Result<std::size_t> rows = read(flipped);
    EXPECT_TRUE(!rows.ok() || *rows <= kChunkRowsMax) << bit;
  }
}

}  // namespace
}  // namespace dunlin
