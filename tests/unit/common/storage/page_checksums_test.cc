#include "common/storage/page_checksums.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>

#include "common/storage/repair/page_file.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

// The disk has the start of the WAL's last frame, and zeros in place of its trailer. The frame is
// a commit that was under way, or the padding that SQLite completes after its sync.
TEST(PageChecksums, RecoveryDropsAFrameWhoseTrailerAPowerCutHasLost) {
  namespace fs = std::filesystem;
  const dunlin::test::TempDir folder;
  const std::string path = folder.file("log.db"), cut = folder.file("cut.db");
  Connection db = Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).value();
  ASSERT_TRUE(db.execute("PRAGMA page_size = 1024").ok());
  enable_page_checksums(db);
  ASSERT_TRUE(db.execute("PRAGMA journal_mode = WAL; CREATE TABLE t(n)").ok());
  std::int64_t rows = 0;
  for (const bool synced : {true, true, true, true, false}) {
    ASSERT_TRUE(db.execute(synced ? "PRAGMA synchronous = FULL" : "PRAGMA synchronous = OFF").ok());
    ASSERT_TRUE(db.execute("INSERT INTO t VALUES(1)").ok());
    rows += synced;
    for (const char* file : {"", "-wal"})
      fs::copy_file(path + file, cut + file, fs::copy_options::overwrite_existing);
    const std::uintmax_t bytes = fs::file_size(cut + "-wal");
    fs::resize_file(cut + "-wal", bytes - kPageTrailerBytes);
    fs::resize_file(cut + "-wal", bytes);

    // A salvage reads the WAL without SQLite.
    EXPECT_TRUE(PageFile::open(cut, PageFile::Mode::read).value().read(2).is_right());
    Connection after = Connection::open(cut, SQLITE_OPEN_READWRITE).value();
    const Result<std::int64_t> found = after.query_integer("SELECT count(*) FROM t");
    ASSERT_TRUE(found.ok()) << found.error().message();
    EXPECT_EQ(*found, rows);
  }
}

// Returns how many system calls of this thread have written.
std::int64_t writes_so_far() {
  std::ifstream file("/proc/thread-self/io");
  std::string key;
  std::int64_t count = 0;
  while (file >> key >> count && key != "syscw:") {
  }
  return count;
}

TEST(PageChecksums, ACommitWithRoomJoinsItsFramesAndGrowsTheFile) {
  const dunlin::test::TempDir folder;
  const std::string path = folder.file("log.db");
  Connection db = Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).value();
  ASSERT_TRUE(db.execute("PRAGMA page_size = 1024").ok());
  enable_page_checksums(db);
  ASSERT_TRUE(
      db.execute("PRAGMA journal_mode = WAL; CREATE TABLE t(b); PRAGMA cache_size = 50").ok());
  int chunk_bytes = 4096;
  sqlite3_file_control(db.raw(), "main", SQLITE_FCNTL_CHUNK_SIZE, &chunk_bytes);
  Connection reader = Connection::open(path, SQLITE_OPEN_READONLY).value();
  std::int64_t total = 0;
  for (const char* const mode : {"PRAGMA synchronous = FULL", "PRAGMA synchronous = OFF"}) {
    ASSERT_TRUE(db.execute(mode).ok());
    // The last size spills pages before the commit. Then the WAL starts over.
    for (const std::int64_t bytes : {10'000, 10, 300'000}) {
      Transaction transaction = Transaction::begin(db).value();
      ASSERT_TRUE(db.run("INSERT INTO t VALUES(randomblob(?1))", bytes).ok());
      ASSERT_TRUE(
          db.execute("UPDATE t SET b = randomblob(length(b)) WHERE length(b) > 99999").ok());
      const std::int64_t before = writes_so_far();
      ASSERT_TRUE(commit_with_room(db, transaction, 1024).ok());
      total += bytes;
      if (total < 300'000) {
        // SQLite may also write a byte into each new block of the database file.
        EXPECT_LE(writes_so_far() - before, 6);
      }
      EXPECT_EQ(reader.query_integer("SELECT sum(length(b)) FROM t").value(), total);
      EXPECT_EQ(reader.query_text("PRAGMA integrity_check").value(), "ok");
      EXPECT_GE(std::filesystem::file_size(path), static_cast<std::uintmax_t>(total));
    }
    ASSERT_TRUE(db.query_integer("PRAGMA wal_checkpoint(PASSIVE)").ok());
  }
}

}  // namespace
}  // namespace dunlin::storage
