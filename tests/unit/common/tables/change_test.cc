#include "common/tables/change.h"

#include <gtest/gtest.h>

#include "common/core/codec/entry_codec.h"
#include "common/tables/operator_mark.h"
#include "tests/support/vectors/golden.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

constexpr UtcMicros kTime = 1'700'000'000'000'000;

// Example changes: a `CREATE TABLE`, a write with an insert and an update, and a snapshot that
// replaces both.
struct Examples {
  Examples() {
    const auto stock = fixture::definitions_of(
        "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER, place TEXT)");
    const DefinitionId table = id_of(stock[0]), amount = id_of(stock[1]), place = id_of(stock[2]);
    for (const Definition& each : stock) definitions.definitions.push_back({each, kTime});
    write.parts = {{.table = table, .columns = {amount, place}}};
    write.parts[0].rows = {{.key = {"nut"}, .seen = kTime - 60'000'000, .cells = {{1, Value()}}},
                           {.key = {"bolt"}, .cells = {{0, 5, 0, 5}, {1, "shelf"}}},
                           {.generation = 2, .key = {"washer"}, .seen = kTime - 60'000'000}};
    snapshot.snapshot_of = LogId{NodeId{{9}}, Epoch{3}, Track{2}};
    snapshot.parts = {{.table = table, .columns = {amount}}};
    snapshot.parts[0].rows = {{.key = {"bolt"}, .cells = {{0, 5, kTime}}},
                              {.generation = 2, .key = {"washer"}, .time = kTime}};
  }
  Change definitions{.time = kTime}, write{.time = kTime}, snapshot;
};

TEST(Change, AlterationsComeBackFromTheirBytes) {
  const TableDefinition again{.name = "stock", .key = {{"item", Type::text}}, .incarnation = 1};
  const DefinitionId id = id_of(again);
  Change change{.time = kTime};
  change.definitions = {
      {again, kTime},
      {Alteration{Alteration::Kind::rename, id, {key_id(id, 0)}, "part"}, kTime + 1},
      {Alteration{Alteration::Kind::drop, id, {id}, "", "", kTime}, kTime + 2}};
  const Bytes bytes = encode_change(change).cbor;
  Change marked{.time = kTime};
  marked.definitions = {
      {with_operator_mark({Alteration::Kind::view, 0, {}, "one", "AS SELECT 1"}), kTime}};
  const Bytes marked_bytes = encode_change(marked).cbor;
  test::expect_golden(
      "alterations.txt", "Changes of a schema (docs/internals/tables.md).",
      {{"alterations", "a second table stock, a rename of its key, its drop", bytes},
       {"marked", "the operator's CREATE VIEW one AS SELECT 1", marked_bytes}});
  EXPECT_EQ(decode_change(marked_bytes).value(), marked);
  EXPECT_EQ(decode_change(bytes).value(), change);
}

TEST(Change, ComesBackFromItsBytes) {
  const Change of_agent{.time = kTime, .as_agent = true};
  const Examples all;
  test::expect_golden(
      "changes.txt", "Changes of tables (docs/internals/tables.md).",
      {{"definitions",
        "CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER"
        " COUNTER, place TEXT)",
        encode_change(all.definitions).cbor},
       {"write", "the update of a nut, the insert of a bolt, the end of a washer",
        encode_change(all.write).cbor},
       {"restatement", "what the log of that write still decides",
        encode_change(all.snapshot).cbor},
       {"restated", "the end of a snapshot that began with entry 300", snapshot_end_op(300).cbor},
       {"replaces", "that snapshot also replaces entries 1 to 40 of epoch 3",
        replaces_op(300, {{{{NodeId{{1}}, Epoch{3}, kTablesTrack}, 40}}}).cbor},
       {"moved", "the write above, moved out of epoch 3",
        moved_op(Epoch{3}, encode_change(all.write)).cbor},
       {"as_agent", "an empty change of an agent in an open fleet", encode_change(of_agent).cbor}});
  for (const Change& change : {all.definitions, all.write, all.snapshot, of_agent}) {
    const Result<Change> back = decode_change(encode_change(change).cbor);
    ASSERT_TRUE(back.ok()) << back.error().message();
    EXPECT_EQ(*back, change);
  }
}

TEST(Change, TravelsAsAnOperationThatNodesWithoutTablesPassOn) {
  const Entry entry{1, Hlc::of(5, 0), {encode_change(Examples().write)}};
  const Result<Entry> back = decode_entry(encode_entry(entry));
  ASSERT_TRUE(back.ok()) << back.error().message();
  EXPECT_EQ(*back, entry);
}

TEST(Change, RefusesDamage) {
  const Examples all;
  for (const Change& change : {all.definitions, all.write, all.snapshot}) {
    const Bytes good = encode_change(change).cbor;
    for (std::size_t size = 0; size < good.size(); ++size) {
      EXPECT_FALSE(decode_change(ByteView(good).first(size)).ok()) << size;
    }
    test::for_each_flip(good, [](const Bytes& bad, std::size_t bit) {
      // If the damaged bytes still decode, the change must encode to the same bytes.
      const Result<Change> decoded = decode_change(bad);
      if (decoded.ok()) {
        EXPECT_EQ(encode_change(*decoded).cbor, bad) << bit;
      }
    });
  }
}

TEST(Change, RefusesHostileSizes) {
  Change change{.time = kTime, .parts = {{.table = 1}}};
  for (int i = 0; i < 1001; ++i) change.parts[0].rows.push_back({.key = {Value(i)}});
  EXPECT_EQ(decode_change(encode_change(change).cbor).error().code, Errc::too_large);
  EXPECT_EQ(decode_change(Bytes(50'000, 0)).error().code, Errc::too_large);
  // An array that claims 2^32 - 1 rows.
  EXPECT_FALSE(decode_change(*from_hex("850401f6809affffffff")).ok());
}

TEST(Change, NamesEachTableAndRowOnce) {
  const auto accepts = [](std::vector<Value> keys, std::vector<DefinitionId> tables) {
    Change change{.time = kTime};
    for (const DefinitionId table : tables) {
      change.parts.push_back({.table = table});
      for (const Value& key : keys) change.parts.back().rows.push_back({.key = {key}});
    }
    return decode_change(encode_change(change).cbor).ok();
  };
  EXPECT_TRUE(accepts({1, 2, "a", "b", "aa"}, {8, 7}));
  EXPECT_FALSE(accepts({1, 1}, {7}));
  EXPECT_FALSE(accepts({2, 1}, {7}));
  EXPECT_FALSE(accepts({1}, {7, 8, 7}));
}

TEST(Change, ALaterVersionIsNoError) {
  EXPECT_EQ(decode_change(*from_hex("860401f6808000")).error().code, Errc::unsupported);
}

TEST(Change, TakesFewBytesForARow) {
  Change change{.time = kTime, .parts = {{.table = 1ULL << 63, .columns = {1ULL << 62}}}};
  for (std::int64_t i = 0; i < 100; ++i) {
    change.parts[0].rows.push_back({.key = {Value((std::int64_t{1} << 62) + i)},
                                    .seen = kTime - 86'400'000'000 - i,
                                    .cells = {{0, Value((std::int64_t{1} << 40) + i)}}});
  }
  const std::size_t bytes = encode_change(change).cbor.size();
  RecordProperty("bytes", static_cast<int>(bytes));
  EXPECT_LE(bytes, 100 * 32);
}

TEST(Change, ASnapshotCannotBeginAfterItsEnd) {
  const auto ended = [](Seq first) {
    return snapshot_ended_by({9, Hlc{}, {snapshot_end_op(first)}});
  };
  EXPECT_EQ(ended(5), (Interval{5, 9}));
  EXPECT_EQ(ended(9), (Interval{9, 9}));
  EXPECT_EQ(ended(10), std::nullopt);
  EXPECT_EQ(ended(0), std::nullopt);
}

}  // namespace
}  // namespace dunlin::tables
