// check: long -- HistoryDamageTest.A*OfAnyPage*
#include "common/base/random.h"
#include "common/query/query.h"
#include "common/series/warnings/read_set.h"
#include "common/storage/repair/backup.h"
#include "common/storage/repair/repair.h"
#include "gateway/history/scrubber.h"
#include "gateway/server/setup/backup_folder.h"
#include "tests/support/compaction.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::gateway::history {
namespace {

// A lone gateway with long and short chunks, deleted chunks in free pages, a gap, and a head.
class HistoryDamageTest : public testing::Test {
 protected:
  using Readings = std::map<std::int64_t, std::int64_t>;  // by time
  using PageFile = storage::PageFile;
  static constexpr std::size_t kPage = 1024, kSector = 512;
  static constexpr Duration kRunning = std::chrono::hours(1000);

  HistoryDamageTest() {
    open();
    storage::fleet::Origin origin(*store_, 5);
    self_ = origin.log().node;
    for (std::uint64_t id = 1; id <= 3; ++id)
      origin.define(id, 1, {"s" + std::to_string(id), {{"v", FieldType::decimal, "", 0}}});
    EXPECT_TRUE(store_->pass(kRunning, {}).ok());
    for (const int count : {3900, 3000, 2100, 700, 100, 30, 20}) {
      write(origin, 1, count);
      write(origin, 2, 20);
      write(origin, 3, 50);
      EXPECT_TRUE(test::compact_all(*store_, {.merges = false}).ok());
    }
    Changes truncated;
    for (const auto old = store_->oldest(origin.log(), 1 << 30); const OldSegment& each : *old)
      truncated.releases.push_back(each.release);
    for (const int count : {5, 600, 5}) write(origin, 2, count);
    EXPECT_TRUE(store_->commit(truncated).ok());
    const auto expire = [&](storage::Connection& db) -> Result<void> {
      History history(db);
      for (const auto all = history.series_of(self_); const SeriesInfo& series : *all) {
        for (const auto chunks = history.chunks(series); const ChunkInfo& chunk : *chunks) {
          if (series.key.stream == "s3") DUNLIN_TRY(history.remove(chunk));
        }
      }
      return history.add(Gap{.series = {self_, "s3", ""}, .times = {1, 2}, .readings = 350});
    };
    EXPECT_TRUE(store_->change_history(expire).ok());
    store_.reset();
    std::ifstream file(path_, std::ios::binary);
    sound_.assign(std::istreambuf_iterator<char>(file), {});
    sound_.resize(PageFile::open(path_, PageFile::Mode::read)->pages() * kPage);
  }

  void write(storage::fleet::Origin& origin, std::uint64_t stream, int count) {
    std::vector<storage::fleet::IntegerRow> rows;
    while (count-- > 0) {
      rows.push_back({time_ += 1'000'000, {static_cast<std::int64_t>(random_.below(1ULL << 52))}});
      if (stream != 3) written_[time_] = rows.back().values[0];
      if (count % 1000 == 0)
        origin.append({storage::fleet::integers(stream, std::exchange(rows, {}))});
    }
    origin.flush();
  }

  // Returns whether the file needed a salvage.
  bool open() {
    store_.reset();
    std::optional<storage::Salvage> salvage;
    store_ = storage::LogStore::open({.path = path_, .fresh_epoch = Epoch{9}, .history = true},
                                     self_, *verifier_, &salvage)
                 .value();
    return salvage.has_value();
  }
  void start_again() {
    store_.reset();
    for (const std::string& file : storage::evidence_of_damage(path_))
      std::filesystem::remove(file);
    std::ofstream(path_, std::ios::binary) << sound_;
  }
  static void overwrite(const std::string& path, std::size_t at, const std::string& bytes) {
    std::fstream(path, std::ios::in | std::ios::out | std::ios::binary)
            .seekp(static_cast<std::streamoff>(at))
        << bytes;
  }
  std::vector<Problem> scrub() {
    Compactor compactor = test::open_compactor(*store_).value();
    Scrubber scrubber(path_, [this](const auto& task) { return task(*store_); });
    EXPECT_TRUE(scrubber.scrub_all(compactor, utc_now()).ok());
    EXPECT_FALSE(scrubber.needs_salvage());
    return scrubber.problems(utc_now());
  }

  // Returns the readings that the answer lacks, or nothing if the query fails.
  std::optional<Readings> ask() {
    Result<query::Reader> reader = query::Reader::open(path_);
    if (!reader.ok()) return std::nullopt;
    const auto table = reader->query("SELECT time, CAST(value AS INTEGER) FROM samples", {},
                                     {.rows_max = 100'000, .time_max = std::chrono::minutes(10)});
    if (!table.ok()) return std::nullopt;
    Readings lost = written_;
    std::size_t wrong = 0;
    for (const auto& row : table->rows) {
      const auto known = lost.extract(std::get<std::int64_t>(row[0]));
      if (known.empty() || known.mapped() != std::get<std::int64_t>(row[1])) ++wrong;
    }
    EXPECT_EQ(wrong, 0U);
    EXPECT_TRUE(lost.empty() || reader->read_set().gaps.contains({Gap::Reason::damaged, false}));
    return lost;
  }

  // Returns the number of lost readings, which the gaps must name exactly.
  std::size_t expect_repaired() {
    std::optional<Readings> lost = ask();
    EXPECT_TRUE(lost);
    if (!lost) return 0;
    const std::size_t count = lost->size();
    storage::Connection db = storage::Connection::open(path_, SQLITE_OPEN_READONLY).value();
    EXPECT_EQ(db.query_text("PRAGMA integrity_check").value(), "ok");
    std::uint64_t named = 0, expired = 0;
    for (const auto gaps = History(db).gaps(); const Gap& gap : *gaps) {
      (gap.is_retention() ? expired : named) += gap.readings;
      EXPECT_GT(gap.times.first, 0);
      lost->erase(lost->lower_bound(gap.times.first), lost->upper_bound(gap.times.last));
    }
    EXPECT_EQ(lost->size(), 0U);
    EXPECT_EQ(named, count);
    EXPECT_EQ(expired, 350U);
    EXPECT_LE(count * 52 / 8, 64U * 1024);
    EXPECT_EQ(store_->arrivals().running(), kRunning);
    return count;
  }

  // Returns the offsets of all b-tree pages, and of some overflow pages and free pages.
  std::vector<std::size_t> pages() {
    PageFile file = PageFile::open(path_, PageFile::Mode::read).value();
    std::vector<std::size_t> found;
    for (storage::PageNumber page = 1; page <= file.pages(); ++page) {
      const auto kind = file.use_of(page).kind;
      if ((kind != PageFile::Use::free && kind != PageFile::Use::later_overflow) || page % 8 == 0 ||
          page == file.read(1).number(32))
        found.push_back((page - 1) * kPage);
    }
    return found;
  }
  std::vector<std::size_t> leaves_of(const std::string& table) {
    PageFile file = PageFile::open(path_, PageFile::Mode::read).value();
    std::vector<std::size_t> found;
    file.walk(file.roots()[table], [&](storage::PageNumber number, const PageFile::Page& page) {
      if (!page.is_interior()) found.push_back((number - 1) * kPage);
    });
    return found;
  }

  test::TempDir folder_;
  const std::string path_ = folder_.file("log.db");
  const std::unique_ptr<Verifier> verifier_ = security::make_mbedtls_verifier();
  NodeId self_;
  std::optional<storage::LogStore> store_;
  Random random_{3};
  std::int64_t time_ = 1'700'000'000'000'000;
  Readings written_;
  std::string sound_;
};

TEST_F(HistoryDamageTest, ASectorOfAnyPageCostsLittleAndTheLossIsNamed) {
  for (const std::size_t page : pages()) {
    for (const std::size_t at :
         {page, page + static_cast<std::size_t>(1 + random_.below(3)) * kSector}) {
      if (sound_.substr(at, kSector) == std::string(kSector, '\0')) continue;
      SCOPED_TRACE("page " + std::to_string(page / kPage + 1) + ", offset " + std::to_string(at));
      start_again();
      overwrite(path_, at, std::string(kSector, '\0'));
      ask();
      open();
      EXPECT_FALSE(scrub().empty());
      expect_repaired();
    }
  }
}

TEST_F(HistoryDamageTest, ShrinkingRepairsAPageThatTheScrubHasNotReached) {
  open();
  // The store must read the page from the file, not from its WAL or its cache.
  ASSERT_TRUE(storage::Connection::open(path_, SQLITE_OPEN_READWRITE)
                  ->query_integer("PRAGMA wal_checkpoint(TRUNCATE)")
                  .ok());
  const auto forget = [](storage::Connection& db) { return db.execute("PRAGMA shrink_memory"); };
  ASSERT_TRUE(store_->change_history(forget).ok());
  const std::size_t trunk = PageFile::open(path_, PageFile::Mode::read)->read(1).number(32);
  ASSERT_GT(trunk, 0U);
  Compactor compactor = test::open_compactor(*store_).value();
  const std::size_t at = (trunk - 1) * kPage + kSector;
  overwrite(path_, at, std::string(1, static_cast<char>(sound_[at] ^ 4)));
  const Result<void> done = compactor.tick(steady_now(), utc_now());
  EXPECT_TRUE(done.ok()) << done.error().message();
  EXPECT_FALSE(storage::evidence_of_damage(path_).empty());
  EXPECT_EQ(expect_repaired(), 0U);
}

TEST_F(HistoryDamageTest, ASectorOfFourPagesCostsLittle) {
  std::set<std::size_t> sectors;
  for (const std::size_t page : pages()) sectors.insert(page - page % (4 * kPage));
  for (const std::size_t at : sectors) {
    SCOPED_TRACE("page " + std::to_string(at / kPage + 1));
    start_again();
    overwrite(path_, at, std::string(4 * kPage, '\0'));
    open();
    scrub();
    EXPECT_LE(ask().value_or(written_).size() * 52 / 8, 64U * 1024);
  }
}

TEST_F(HistoryDamageTest, NoPageHoldsTheBeginningsOfMoreThan32KiB) {
  open();
  std::map<std::uint64_t, std::size_t> sizes;  // by row id
  const auto fill = [&](storage::Connection& db) -> Result<void> {
    ChunkRecord chunk{{.times = {1, 2}, .entries = {1, 1}}, "s4", "{}"};
    for (std::size_t size = kChunkBytesMax; size > 100; size -= 97) {
      chunk.body.resize(size);
      DUNLIN_ASSIGN(const ChunkInfo added, History(db).add(chunk));
      sizes[static_cast<std::uint64_t>(added.id)] = size;
    }
    return {};
  };
  ASSERT_TRUE(store_->change_history(fill).ok());
  store_.reset();
  PageFile file = PageFile::open(path_, PageFile::Mode::read).value();
  std::size_t most = 0;
  file.walk(file.roots()["history_chunks"], [&](storage::PageNumber, const PageFile::Page& page) {
    std::size_t bytes = 0;
    for (std::size_t cell = 0; !page.is_interior() && cell < page.number(3, 2); ++cell) {
      std::size_t at = page.cell_at(cell);
      page.varint(at);  // the size precedes the id
      bytes += sizes[page.varint(at)];
    }
    most = std::max(most, bytes);
  });
  EXPECT_EQ(most, 32U * 1024);
}

TEST_F(HistoryDamageTest, ABitOfAnyPageCostsNothing) {
  std::vector<std::size_t> bits{16 * 8 + 3, 20 * 8 + 4, 63 * 8, 63 * 8 + 1, 70 * 8};  // the header
  for (const std::size_t page : pages())
    bits.push_back(8 * page + static_cast<std::size_t>(random_.below(8 * (kPage - 8))));
  for (const std::size_t bit : bits) {
    SCOPED_TRACE(bit);
    start_again();
    overwrite(path_, bit / 8, {static_cast<char>(sound_[bit / 8] ^ (1 << bit % 8))});
    ask();
    EXPECT_FALSE(open());
    EXPECT_EQ(scrub().size(), 1U);
    EXPECT_EQ(expect_repaired(), 0U);
  }
}

TEST_F(HistoryDamageTest, ARunningGatewayRepairsThePageThatAQueryHasMet) {
  for (const std::size_t page : leaves_of("history_chunks")) {
    start_again();
    open();
    Compactor compactor = test::open_compactor(*store_).value();
    Scrubber scrubber(path_, [this](const auto& task) { return task(*store_); });
    const auto tick = [&](int second) {
      EXPECT_TRUE(
          scrubber.tick(compactor, Instant() + std::chrono::seconds(second), utc_now()).ok());
    };
    for (int second = 0; second < 10; ++second) tick(second);
    EXPECT_TRUE(scrubber.problems(utc_now()).empty());
    overwrite(path_, page, std::string(kPage, 'x'));
    ask();
    tick(10);
    EXPECT_GT(expect_repaired(), 0U);
    EXPECT_FALSE(open());
    EXPECT_EQ(scrub().size(), 2U);
  }
}

TEST_F(HistoryDamageTest, NoDeletedChunkReturnsWithoutFreelistAndPointerMap) {
  overwrite(path_, 0, std::string(2 * kPage, '\0'));
  EXPECT_TRUE(open());
  EXPECT_EQ(expect_repaired(), 0U);
}

TEST_F(HistoryDamageTest, AnswersWarnIfChunksAreLostTogetherWithTheirIndex) {
  for (const char* table : {"history_chunks", "history_index"}) {
    for (const std::size_t page : leaves_of(table))
      overwrite(path_, page, std::string(kPage, '\0'));
  }
  EXPECT_TRUE(open());
  EXPECT_FALSE(ask().value().empty());
}

TEST_F(HistoryDamageTest, TheScrubIndexesChunksAgain) {
  open();
  ASSERT_TRUE(store_
                  ->change_history(
                      [](auto& db) { return db.execute("DELETE FROM history_index WHERE id % 2"); })
                  .ok());
  scrub();
  EXPECT_EQ(expect_repaired(), 0U);
}

// SQLite's recovery must accept frames to which we have added a checksum.
TEST_F(HistoryDamageTest, AnotherProgramCanRecoverTheWal) {
  open();
  storage::fleet::Origin origin(*store_, 6);
  origin.define(1, 1, {"s1", {{"v", FieldType::decimal, "", 0}}});
  write(origin, 1, 2000);
  for (const char* end : {"", "-wal"}) std::filesystem::copy_file(path_ + end, path_ + "2" + end);
  store_.reset();
  for (const char* end : {"", "-wal"}) std::filesystem::rename(path_ + "2" + end, path_ + end);
  sqlite3* db = nullptr;
  sqlite3_open(path_.c_str(), &db);
  EXPECT_EQ(
      sqlite3_exec(db, "SELECT * FROM logs; PRAGMA wal_checkpoint", nullptr, nullptr, nullptr),
      SQLITE_OK);
  sqlite3_close(db);
  EXPECT_FALSE(open());
  EXPECT_TRUE(scrub().empty());
  EXPECT_EQ(expect_repaired(), 0U);
}

TEST_F(HistoryDamageTest, AFileThatAnotherProgramHasCopiedOrEditedLosesNothing) {
  const std::string copy = path_ + "2";
  for (const std::string& sql : std::vector<std::string>{"", "VACUUM", "VACUUM INTO '" + copy + "'",
                                                         "INSERT INTO meta VALUES('a', 'b')"}) {
    SCOPED_TRACE(sql);
    start_again();
    sqlite3 *db = nullptr, *other = nullptr;
    sqlite3_open(path_.c_str(), &db);
    EXPECT_EQ(sqlite3_exec(db, sql.c_str(), nullptr, nullptr, nullptr), SQLITE_OK);
    if (sql.empty()) {
      sqlite3_open(copy.c_str(), &other);
      sqlite3_backup* const backup = sqlite3_backup_init(other, "main", db, "main");
      EXPECT_EQ(sqlite3_backup_step(backup, -1), SQLITE_DONE);
      sqlite3_backup_finish(backup);
    }
    for (sqlite3* const each : {db, other}) sqlite3_close(each);
    if (std::filesystem::exists(copy)) std::filesystem::rename(copy, path_);
    EXPECT_EQ(open(), sql.starts_with("INSERT"));
    EXPECT_EQ(scrub().empty(), !sql.starts_with("INSERT"));
    EXPECT_EQ(expect_repaired(), 0U);
  }
}

server::BackupFolder two_days_of(const std::string& data_dir, const std::string& folder) {
  return {data_dir, folder, "b-", 2, [=](const std::filesystem::path& to) -> Result<std::uint64_t> {
            DUNLIN_ASSIGN(const storage::KnownLosses lost, storage::save_snapshot(data_dir, to));
            return lost.places;
          }};
}

TEST_F(HistoryDamageTest, ManyBackupsOfOneDayTakeNoPlaceOfOtherDays) {
  const test::TempDir target;
  std::uint64_t losses = 0;
  const server::BackupFolder backups{folder_.file(""), target.file(""), "b-", 3,
                                     [&](const auto&) -> Result<std::uint64_t> { return losses; }};
  for (const char* date : {"2027-01-01", "2027-01-02"}) EXPECT_TRUE(backups.save(date).ok());
  for (; losses < 9; ++losses) EXPECT_TRUE(backups.save("2027-01-03", true).ok());
  EXPECT_EQ(backups.list().back().filename(), "b-2027-01-01");
  EXPECT_EQ(backups.list().size(), 5U) << "the newest, one with fewer losses, and one without";
}

TEST_F(HistoryDamageTest, BackupsOfAWrongClockTakeNoPlaceOfTheOthers) {
  const test::TempDir target;
  const server::BackupFolder backups = two_days_of(folder_.file(""), target.file(""));
  for (const char* date : {"2035-01-01", "2027-01-01", "2027-01-02", "2027-01-03"})
    EXPECT_TRUE(backups.save(date).ok());
  EXPECT_EQ(backups.list().size(), 3U);
  EXPECT_EQ(backups.list().back().filename(), "b-2027-01-02");
}

TEST_F(HistoryDamageTest, BackupsRefuseDamageAndKeepTheLastOneWithoutLosses) {
  const test::TempDir target;
  const server::BackupFolder backups = two_days_of(folder_.file(""), target.file(""));
  const auto names = [&] {
    std::string text;
    for (const auto& each : backups.list()) text += each.filename().string().substr(10) + " ";
    return text;
  };
  for (const char* date : {"2027-01-01", "2027-01-02", "2027-01-03", "2027-01-03"})
    EXPECT_TRUE(backups.save(date).ok());
  overwrite(path_, leaves_of("history_chunks").back(), std::string(kSector, '\0'));
  EXPECT_FALSE(backups.save("2027-01-04").ok());
  EXPECT_EQ(names(), "03 02 ");
  open();
  scrub();
  for (const char* date : {"2027-01-05", "2027-01-06", "2027-01-07"})
    EXPECT_TRUE(backups.save(date).ok());
  storage::Connection db = storage::Connection::open(path_, SQLITE_OPEN_READONLY).value();
  const std::string losses = "-losses-" + std::to_string(History(db).gaps()->size() - 1);
  db = {};
  EXPECT_EQ(names(), "07" + losses + " 06" + losses + " 03 ");

  for (const bool sound : {true, false}) {
    store_.reset();
    std::filesystem::remove_all(backups.data_dir);
    if (!sound) overwrite(backups.list().back() / "log.db", 0, std::string(kSector, '\0'));
    EXPECT_EQ(storage::restore_snapshot(backups.list().back(), backups.data_dir).value(), sound);
    EXPECT_NE(open(), sound);
    EXPECT_EQ(expect_repaired(), 0U);
  }
}

}  // namespace
}  // namespace dunlin::gateway::history
