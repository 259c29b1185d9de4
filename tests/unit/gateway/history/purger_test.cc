#include "gateway/history/purger.h"

#include <gmock/gmock.h>

#include <filesystem>

#include "common/base/wall_clock.h"
#include "common/query/query.h"
#include "common/series/rollup_codec.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::blocks {
namespace {

using query::Correction;

class PurgerTest : public storage::fleet::FleetTest {
 protected:
  PurgerTest() : origin_(*store_, 7) {
    open_as_gateway();
    origin_.define(1, 1, {"air", {{"t", FieldType::int64}, {"room", FieldType::tag}}});
    tables_ = *storage::Connection::open(std::filesystem::path(path_).replace_filename("tables.db"),
                                         SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE);
    EXPECT_TRUE(tables_
                    .execute("CREATE TABLE fleet_corrections(id, time, action, streams, details,"
                             " reason, readings, requested_by)")
                    .ok());
    restart();
  }

  void restart() {
    const auto retire = [this](std::vector<OldSegment> segments) -> Result<void> {
      Changes changes;
      for (const OldSegment& old : segments) changes.releases.push_back(old.release);
      DUNLIN_TRY(store_->commit(changes));
      return {};
    };
    packer_.emplace(*Packer::open(
        path_, {}, [this](const Packer::Task& task, bool) { return task(*store_); }, retire));
  }
  // Stores a segment with an entry for each room, and makes a block of it unless it stays
  // `in_head`.
  void write(const std::vector<std::string>& rooms, bool in_head = false) {
    for (const std::string& room : rooms) {
      Samples samples{.stream = 1, .boot = {}, .base = ++time_, .rows = Rows(2)};
      samples.rows.begin_row(time_);
      samples.rows.add_integer(time_);
      samples.rows.add_text(room);
      origin_.append({samples});
    }
    origin_.flush();
    ASSERT_TRUE(in_head || test::compact_all(*store_).ok());
  }
  void add_row(const std::string& id, std::string_view action, const std::string& details) {
    ASSERT_TRUE(
        tables_
            .run("INSERT INTO fleet_corrections VALUES(?1, ?2, ?3, '[\"air\"]', ?4, '', 0, '')", id,
                 ++time_, action, details)
            .ok());
  }
  void add(Correction correction, bool purges) {
    const std::string id = "c" + std::to_string(time_);
    correction.written_before = kLatestUtc;
    add_row(id, correction.action_name(), correction.details());
    if (purges) add_row("p" + id, "purge", id);
  }
  // Runs the packer without letting time pass, and returns the entries that stay.
  std::string held() {
    // The purger works for a second at a time, and a slow machine may need several.
    for (int i = 0; i < 20; ++i) EXPECT_TRUE(packer_->tick({}).ok());
    std::string text;
    const IntervalSet entries = state().held();
    for (const Interval& range : entries.intervals())
      text += std::to_string(range.first) + "-" + std::to_string(range.last) + " ";
    return text;
  }
  const LogState& state() const {
    return *store_->state(*std::ranges::find(logs_ = store_->logs(), kSamplesTrack, &LogId::track));
  }
  std::string notice() const {
    std::string text;
    for (const Problem& problem : packer_->problems()) text += problem.cause;
    return text;
  }
  std::int64_t number(const std::string& sql) {
    return *storage::Connection::open(path_, SQLITE_OPEN_READONLY)->query_integer(sql);
  }

  storage::fleet::Origin origin_;
  storage::Connection tables_;
  std::optional<Packer> packer_;
  std::int64_t time_ = 0;
  mutable std::vector<LogId> logs_;
};

TEST_F(PurgerTest, CutsDeadSegmentsOutOfABlock) {
  write({"hall", "hall"});
  write({"junk", "junk"});
  write({"junk", "hall"});
  write({"other", "other"});
  write({"hall", "hall"});
  ASSERT_EQ(number("SELECT count(*) FROM log_blocks WHERE state = 0"), 1);
  const LogId log = state().id();
  const std::vector<StoredSegment> before = *store_->read(log, {1, 10}, 1 << 20);
  add({.tags = {{"room", {"junk", "other"}}}}, true);
  EXPECT_EQ(held(), "1-2 5-6 9-10 ");
  EXPECT_THAT(notice(), testing::ContainsRegex("freed 4 readings.* 1 deleted reading stays"));
  EXPECT_EQ(number("SELECT sum(readings) FROM log_chunks"), 6);
  EXPECT_EQ(number("SELECT count(*) FROM log_blocks WHERE state <> 0"), 0);
  EXPECT_EQ(number("SELECT count(*) FROM series_index"), 2);
  EXPECT_EQ(
      number("SELECT sum(bytes) FROM logs WHERE track = 1"),
      number("SELECT sum(bytes) + (SELECT sum(length(body)) FROM segments WHERE streams = x'')"
             " FROM log_blocks"));
  const std::vector<StoredSegment> after = *store_->read(log, {1, 10}, 1 << 20);
  ASSERT_EQ(after.size(), 3U);
  for (std::size_t i = 0; i < after.size(); ++i) EXPECT_EQ(after[i].bytes, before[2 * i].bytes);
  EXPECT_TRUE(state().missing().empty());
  EXPECT_TRUE(store_->overtaken()->empty());
  EXPECT_TRUE(store_->scrub(1 << 20).ok());

  restart();
  write({"junk"}, true);  // arrives late
  EXPECT_EQ(held(), "1-2 5-6 9-10 ");
  EXPECT_THAT(notice(), testing::ContainsRegex("freed 5 readings.* 1 deleted reading stays"));
}

TEST_F(PurgerTest, KeepsWhatAnUndoCouldBringBack) {
  const std::vector<Correction::Column> columns{
      {"t", Correction::Column::Kind::field, "t", "INTEGER"}};
  for (const char* const room : {"hall", "deleted", "updated", "junk", "hall"}) write({room}, true);
  add({.tags = {{"room", {"deleted", "junk"}}}}, false);
  add({.action = Correction::Action::update,
       .tags = {{"room", {"updated"}}},
       .set = {{"t", "4"}},
       .columns = columns},
      false);
  EXPECT_EQ(held(), "1-5 ");
  add({.condition = "t = 4", .columns = columns}, true);
  EXPECT_EQ(held(), "1-3 5-5 ");
}

TEST_F(PurgerTest, KeepsTheHashChainOfARevokedNode) {
  for (const char* const room : {"junk", "hall", "junk", "hall", "junk"}) write({room}, true);
  const Revoke revoke{origin_.log().node, {{origin_.log().epoch, kSamplesTrack, 5, {}}}};
  ASSERT_TRUE(store_->commit({.revocations = {{Hlc::of(1, 0), revoke}}}).ok());
  add({.tags = {{"room", {"junk"}}}}, true);
  EXPECT_EQ(held(), "2-5 ");
}

TEST_F(PurgerTest, MakesOnlySoManyHoles) {
  for (std::size_t i = 0; i < Purger::kHolesMax + 2; ++i) {
    write({"junk"}, true);
    write({"hall"}, true);
  }
  add({.tags = {{"room", {"junk"}}}}, true);
  held();
  EXPECT_EQ(state().released().intervals().size(), Purger::kHolesMax);
  EXPECT_THAT(notice(), testing::HasSubstr("2 deleted readings stay"));
}

}  // namespace
}  // namespace dunlin::gateway::blocks
