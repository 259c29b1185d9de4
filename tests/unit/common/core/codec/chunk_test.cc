#include "common/core/codec/chunk.h"

#include <gtest/gtest.h>

#include <numeric>

#include "common/core/codec/skeleton.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "tests/vectors/golden.h"
#include "tests/vectors/samples.h"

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

Bytes chunk_of(const Rows& rows) {
  ChunkRows all({.stream = 1, .boot = {}, .fields = rows.fields()});
  for (std::size_t row = 0; row < rows.size(); ++row) {
    all.times.push_back(rows.time(row));
    all.entries.push_back(1);
    for (std::size_t field = 0; field < rows.fields(); ++field)
      all.add_cell(field, rows, rows.cell(row, field));
  }
  std::vector<std::uint32_t> order(rows.size());
  std::iota(order.begin(), order.end(), 0U);
  return all.encode(order);
}

TEST(Chunk, GoldenBytesGiveTheEntryAgain) {
  const Rows sorted = mixed_readings();
  Samples samples{.stream = 1, .boot = {}, .base = sorted.time(0), .rows = Rows(4)};
  for (const std::size_t row : {0U, 2U, 1U}) samples.rows.add_row(sorted, row);
  const Entry entry{1, Hlc::of(1'700'000'020'000, 0), {samples}};
  Entry stripped = entry;
  strip_readings(std::get<Samples>(stripped.ops[0]), std::array<std::int64_t, 3>{0, 1, -1});
  const LogId log = test::test_log(kSamplesTrack);
  const SegmentHeader header{.log = log, .before = chain_start(log), .needs = 2, .payload = {}};
  const auto stored = test::expect_golden(
      "chunks.txt", "The parts of a block, without checksums (log_format.md).",
      {{"chunk", "three readings with a tag, integers, scaled doubles and mixed values",
        chunk_of(sorted)},
       {"skeleton", "one entry in which the last two of these readings have changed places",
        *encode_like(header, std::span(&stripped, 1))}});
  Rebuilder rebuilder;
  ASSERT_TRUE(rebuilder.add_skeleton(stored.at("skeleton")).ok());
  ASSERT_TRUE(rebuilder.add_chunk(stored.at("chunk")).ok());
  EXPECT_TRUE(*rebuilder.take(1) == std::vector<Entry>{entry});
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

TEST(Chunk, EveryTruncationIsRefusedAndNoFlippedBitOverflows) {
  const Bytes sound = chunk_of(mixed_readings());
  const auto read = [](ByteView bytes) -> Result<std::size_t> {
    DUNLIN_ASSIGN(const ChunkReader reader, ChunkReader::open(bytes));
    ChunkRows rows(reader.shape());
    DUNLIN_TRY(rows.add_chunk(reader, {0, kSeqMax}));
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
