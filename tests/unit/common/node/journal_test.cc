#include "common/node/journal.h"

#include <gtest/gtest.h>

#include <filesystem>

#include "common/node/journal_records.h"
#include "tests/support/intervals.h"
#include "tests/support/temp_dir.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::node {
namespace {

using replication::Append;

Append counted_rows(std::int64_t first, std::int64_t last) {
  Append append{{"counts", {{"n", FieldType::int64}}}, Rows(1)};
  for (std::int64_t n = first; n <= last; ++n) {
    append.rows.begin_row(n);
    append.rows.add_integer(n);
  }
  return append;
}

// Each start() stands for a kill and a restart. The database has the state `disk_`.
class JournalTest : public testing::Test {
 protected:
  using Numbers = std::vector<std::int64_t>;

  Numbers start(JournalOptions options = {}) {
    journal_.reset();
    contents_ = {.epoch = Epoch{7}};
    LogState::Parts parts{.head = disk_};
    parts.head_hash.fill(disk_);
    contents_.logs.push_back(LogState::from_parts(log_, parts));
    replay_.clear();
    journal_ = Journal::open(path_, options, log_.node, contents_, replay_).value();
    Numbers numbers;
    for (const Append& each : replay_)
      numbers.insert(numbers.end(), each.rows.times().begin(), each.rows.times().end());
    return numbers;
  }
  bool add(Append append, std::uint64_t boot = 1) {
    append.first_row = journal_->next_row();
    return journal_->add(append, boot);
  }
  // Announces the commit that leads to the state `next`.
  void begin_commit(std::uint8_t next, IntervalSet rows) {
    replication::Write write;
    SegmentInfo& info = write.segments.emplace_back().info;
    info.log = log_;
    info.after.fill(next);
    write.token = next;
    write.rows = std::move(rows);
    journal_->on_write(write);
  }
  void finish_commit(std::uint8_t next) {
    disk_ = next;
    journal_->on_write_finished({next, std::vector<WriteOutcome>(1)});
  }

  test::TempDir folder_;
  const std::string path_ = folder_.file("log.db.pending");
  const LogId log_{NodeId{{1}}, Epoch{7}, kSamplesTrack};
  std::uint8_t disk_ = 1;
  storage::Contents contents_;
  std::vector<Append> replay_;
  std::unique_ptr<Journal> journal_;
};

TEST_F(JournalTest, ReplaysWhatTheLogsLackWhetherOrNotTheCommitCameThrough) {
  start();
  const std::uint64_t id = journal_->id();
  ASSERT_TRUE(add(counted_rows(1, 5)));
  begin_commit(2, test::set_of({{1, 2}, {4, 4}}));
  ASSERT_TRUE(add(counted_rows(6, 6)));
  EXPECT_EQ(start(), (Numbers{1, 2, 3, 4, 5, 6}));
  begin_commit(3, test::set_of({{1, 2}, {4, 4}}));
  disk_ = 3;
  EXPECT_EQ(start(), (Numbers{3, 5, 6}));
  begin_commit(4, test::set_of({{3, 3}, {5, 5}}));
  ASSERT_TRUE(add(counted_rows(7, 7)));
  finish_commit(4);
  EXPECT_EQ(start(), (Numbers{6, 7}));
  EXPECT_EQ(journal_->id(), id);
}

TEST_F(JournalTest, AJournalThatAPowerCutHasLeftBehindReplaysNothing) {
  start();
  const std::uint64_t id = journal_->id();
  ASSERT_TRUE(add(counted_rows(1, 5)));
  disk_ = 2;
  EXPECT_EQ(start(), Numbers{});
  EXPECT_NE(journal_->id(), id);
}

TEST_F(JournalTest, OnlyALoneNodeReplaysACopy) {
  for (const bool alone : {false, true}) {
    start();
    ASSERT_TRUE(add(counted_rows(1, 1)));
    std::filesystem::copy_file(path_, folder_.file("copy"));
    std::filesystem::rename(folder_.file("copy"), path_);
    EXPECT_EQ(start({.replays_copies = alone}).size(), alone ? 1u : 0u);
  }
}

TEST_F(JournalTest, KeepsRefusedRowsForTheNextStartOnlyIfRoomWasLacking) {
  start();
  ASSERT_TRUE(add(counted_rows(1, 1)));
  start();
  journal_->refused(replay_.at(0), {Errc::storage_full, ""});
  journal_->close();
  EXPECT_EQ(start(), Numbers{1});
  const std::uint64_t id = journal_->id();
  journal_->refused(replay_.at(0), {Errc::too_large, ""});
  EXPECT_EQ(start(), Numbers{});
  EXPECT_NE(journal_->id(), id);
}

TEST_F(JournalTest, ProvisionalTimesKeepTheirBoot) {
  start();
  Append append = counted_rows(10, 12);
  append.provisional = true;
  ASSERT_TRUE(add(append, 4));
  start();
  EXPECT_EQ(replay_.at(0).boot, 4u);
  EXPECT_EQ(contents_.unanchored, (std::vector<UnanchoredBoot>{{4, {10, 12}}}));
}

// Linux writes each changed page to the card.
TEST_F(JournalTest, ASteadyTrickleChangesOnlyTheFirstPage) {
  start();
  for (std::uint8_t commit = 2; commit < 200; ++commit) {
    const Seq first = journal_->next_row();
    for (int n = 0; n < 20; ++n) ASSERT_TRUE(add(counted_rows(n, n)));
    begin_commit(commit, test::set_of({{1, first + 18}}));
    finish_commit(commit);
  }
  std::ifstream file(path_);
  const std::string bytes(std::istreambuf_iterator<char>(file), {});
  EXPECT_LT(bytes.find_last_not_of('\0'), 4096u);
  EXPECT_EQ(start(), Numbers{19});
}

TEST_F(JournalTest, RefusesRowsBeyondItsLimitAndKeepsTheOthers) {
  start({.bytes_max = 32 * 1024});
  ASSERT_TRUE(add(counted_rows(1, 1)));
  EXPECT_FALSE(add(counted_rows(2, 20'000)));
  ASSERT_TRUE(add(counted_rows(-1, -1)));
  EXPECT_EQ(start(), (Numbers{1, -1}));
}

TEST(JournalRecords, MatchTheGoldenBytesAndRefuseEachTruncation) {
  using namespace journal;
  const Checkpoint checkpoint{1, 2, 3, 301, test::set_of({{5, 7}, {300, 300}})};
  Append append{{"air",
                 {{"t", FieldType::decimal, "Cel", 2, FieldKind::measurement, "Inside"},
                  {"open", FieldType::boolean, "", 0, FieldKind::state, "", {{"true", "Open"}}},
                  {"room", FieldType::tag}}},
                Rows(3)};
  append.provisional = true;
  append.import = 9;
  append.token = "telegraf";
  append.rows.begin_row(1'700'000'000'000'000);
  append.rows.add_decimal(-21534, 1);
  append.rows.add_boolean(true);
  append.rows.add_text("hall");
  append.rows.begin_row(1'699'999'999'000'000);
  append.rows.add_real(0.5);
  append.rows.add_missing();
  append.rows.add_integer(7);
  Bytes source, rows;
  put_source_head(source, 2);
  put_source_body(source, append, 4);
  put_rows(rows, {2, {300, 301}}, append.rows);
  test::expect_golden(
      "journal.txt", "The records of the journal (log_format.md).",
      {{"checkpoint", "the rows 5-7, 300 and from 301 on are missing", encode(checkpoint)},
       {"source", "source 2, with provisional times of boot 4", source},
       {"rows", "the rows 300 and 301 of source 2", rows}});

  EXPECT_EQ(decode_checkpoint(encode(checkpoint)).value(), checkpoint);
  const Append decoded = decode_source(source).value();
  EXPECT_EQ(std::tie(decoded.schema, decoded.token, decoded.import, decoded.provisional),
            std::tie(append.schema, append.token, append.import, append.provisional));
  EXPECT_EQ(decoded.boot, 4u);
  EXPECT_EQ(decode_rows(rows, 3).value(), append.rows);
  const auto refuses_each_part = [](const Bytes& whole, const auto& decode) {
    for (std::size_t size = 0; size < whole.size(); ++size)
      EXPECT_FALSE(decode(ByteView(whole).first(size)).ok()) << size;
  };
  refuses_each_part(encode(checkpoint), decode_checkpoint);
  refuses_each_part(source, decode_source);
  refuses_each_part(rows, [](ByteView part) { return decode_rows(part, 3); });
}

}  // namespace
}  // namespace dunlin::node
