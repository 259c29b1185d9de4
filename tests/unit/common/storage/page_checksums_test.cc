#include "common/storage/page_checksums.h"

#include <gtest/gtest.h>

#include <filesystem>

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

}  // namespace
}  // namespace dunlin::storage
