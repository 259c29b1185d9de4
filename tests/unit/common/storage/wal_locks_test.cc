#include <gtest/gtest.h>

#include "common/storage/sqlite.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

// Two connections to a database whose WAL is checkpointed, so that the next commit may reset it.
class WalReset : public testing::Test {
 protected:
  void SetUp() override {
    ASSERT_TRUE(writer_.execute("PRAGMA journal_mode = WAL; CREATE TABLE t(x)").ok());
    const auto note_frames = [](void* frames, sqlite3*, const char*, int count) {
      *static_cast<int*>(frames) = count;
      return SQLITE_OK;
    };
    sqlite3_wal_hook(writer_.raw(), note_frames, &frames_);
    for (int commit = 0; commit < 10; ++commit) insert();
    ASSERT_EQ(other_.query_integer("SELECT count(*) FROM t").value(), 10);
    ASSERT_EQ(other_.query_integer("PRAGMA wal_checkpoint(PASSIVE)").value(), 0);
  }

  Connection open() {
    return Connection::open(folder_.file("db"), SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).value();
  }
  // Commits a row, and returns the number of frames in the WAL.
  int insert() {
    EXPECT_TRUE(writer_.execute("INSERT INTO t VALUES(1)").ok());
    return frames_;
  }
  // Takes or releases the lock that a checkpoint of the other connection holds while it runs.
  int change_checkpoint_lock(int action) {
    sqlite3_file* file = nullptr;
    sqlite3_file_control(other_.raw(), "main", SQLITE_FCNTL_FILE_POINTER,
                         static_cast<void*>(&file));
    return file->pMethods->xShmLock(file, 1, 1, action | SQLITE_SHM_EXCLUSIVE);
  }

  test::TempDir folder_;
  int frames_ = 0;
  Connection writer_ = open();
  Connection other_ = open();
};

TEST_F(WalReset, WaitsForTheEndOfAnotherConnectionsCheckpoint) {
  const int before = frames_;
  ASSERT_EQ(change_checkpoint_lock(SQLITE_SHM_LOCK), SQLITE_OK);
  EXPECT_GT(insert(), before);
  ASSERT_EQ(change_checkpoint_lock(SQLITE_SHM_UNLOCK), SQLITE_OK);

  ASSERT_EQ(other_.query_integer("PRAGMA wal_checkpoint(PASSIVE)").value(), 0);
  EXPECT_LT(insert(), before);
  EXPECT_EQ(other_.query_integer("SELECT count(*) FROM t").value(), 12);
}

TEST_F(WalReset, LeavesTheCheckpointLockFree) {
  const int before = frames_;
  EXPECT_LT(insert(), before);
  EXPECT_EQ(other_.query_integer("PRAGMA wal_checkpoint(TRUNCATE)").value(), 0);
  insert();
  EXPECT_EQ(writer_.query_integer("PRAGMA wal_checkpoint(TRUNCATE)").value(), 0);
}

TEST_F(WalReset, LeavesTheCheckpointLockFreeIfAReaderPreventsIt) {
  const int before = insert();
  ASSERT_TRUE(other_.execute("BEGIN; SELECT count(*) FROM t").ok());
  ASSERT_EQ(writer_.query_integer("PRAGMA wal_checkpoint(PASSIVE)").value(), 0);
  EXPECT_GT(insert(), before);
  ASSERT_TRUE(other_.execute("COMMIT").ok());
  EXPECT_EQ(other_.query_integer("PRAGMA wal_checkpoint(TRUNCATE)").value(), 0);
}

}  // namespace
}  // namespace dunlin::storage
