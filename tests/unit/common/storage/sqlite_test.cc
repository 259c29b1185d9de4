#include "common/storage/sqlite.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <filesystem>

#include "common/base/os/file_descriptor.h"
#include "tests/support/temp_dir.h"

namespace dunlin::storage {
namespace {

Connection create_with_wal(const std::string& path) {
  Connection db = Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).value();
  EXPECT_TRUE(db.execute("PRAGMA journal_mode = WAL; CREATE TABLE t(x)").ok());
  return db;
}

TEST(Sqlite, RunRefusesASecondStatementAndRunsNeither) {
  const test::TempDir folder;
  Connection db = create_with_wal(folder.file("db"));
  EXPECT_TRUE(db.run("INSERT INTO t VALUES(';'); -- a comment").ok());
  EXPECT_FALSE(db.run("INSERT INTO t VALUES($p(')); DROP TABLE t; --'))").ok());
  EXPECT_EQ(db.query_integer("SELECT count(*) FROM t").value(), 1);
}

TEST(Sqlite, AStatementDoesNotRunWhileItLacksARefusedValue) {
  const test::TempDir folder;
  Connection db = create_with_wal(folder.file("db"));
  sqlite3_limit(db.raw(), SQLITE_LIMIT_LENGTH, 100);
  Statement insert = db.prepare("INSERT INTO t VALUES(ifnull(?1, ?2))").value();
  const std::string large(101, 'x');
  EXPECT_EQ(insert.run(large, 1).error().message(),
            "too_large: a value has 101 bytes; the limit is 100 bytes");
  EXPECT_FALSE(insert.bind(2, std::int64_t{2}).run().ok());
  EXPECT_FALSE(insert.run(as_bytes(large), 1).ok());
  EXPECT_TRUE(insert.run("small", 1).ok());
  EXPECT_EQ(db.query_text("SELECT group_concat(x) FROM t").value(), "small");
}

TEST(Sqlite, BindingToARunningStatementBeginsItAgain) {
  Connection db = Connection::open(":memory:", SQLITE_OPEN_READWRITE).value();
  Statement select = db.prepare("SELECT ?1 UNION ALL SELECT ?1").value();
  ASSERT_TRUE(select.with(1).step().value());
  ASSERT_TRUE(select.with(2).step().value());
  EXPECT_EQ(select.integer(0), 2);
}

TEST(Sqlite, ARowFailsIfItsBlobFindsNoMemory) {
  Connection db = Connection::open(":memory:", SQLITE_OPEN_READWRITE).value();
  Statement select = db.prepare("SELECT zeroblob(?1)").value();
  const std::int64_t soft = sqlite3_soft_heap_limit64(-1);
  const std::int64_t hard = sqlite3_hard_heap_limit64(sqlite3_memory_used() + (1 << 20));
  const Result<bool> row = select.with(8 << 20).step();
  sqlite3_hard_heap_limit64(hard);
  sqlite3_soft_heap_limit64(soft);
  EXPECT_FALSE(row.ok());
}

// If the writer loses its lock on the -shm file, another process truncates that file, and the
// writer gets SIGBUS.
TEST(Sqlite, AReaderOfADeletedDatabaseLeavesTheLockOfTheNewOne) {
  const test::TempDir folder;
  const std::string path = folder.file("tables.db");
  create_with_wal(path);
  std::optional reader = Connection::open(path, SQLITE_OPEN_READONLY).value();
  ASSERT_TRUE(delete_database(path).ok());
  const Connection writer = create_with_wal(path);
  EXPECT_TRUE(reader->query_integer("SELECT count(*) FROM t").ok());
  reader.reset();

  const FileDescriptor index(::open((path + "-shm").c_str(), O_RDWR | O_CLOEXEC));
  struct flock64 lock{};
  lock.l_type = F_WRLCK;
  ASSERT_EQ(::fcntl64(index.get(), F_OFD_GETLK, &lock), 0);
  EXPECT_EQ(lock.l_type, F_RDLCK);
}

TEST(SqliteFiles, RootFollowsNoLinkInTheDirectoryOfAnotherUser) {
  if (::geteuid() != 0) GTEST_SKIP() << "only root can give a directory to another user";
  const test::TempDir own, foreign;
  const auto opens = [](const std::string& path) {
    return Connection::open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE).ok();
  };
  ASSERT_TRUE(opens(own.file("victim.db")));
  std::filesystem::create_symlink(own.file("victim.db"), foreign.file("log.db"));
  std::filesystem::create_symlink(foreign.file(""), own.file("link"));
  EXPECT_TRUE(opens(foreign.file("log.db")));
  ASSERT_EQ(::chown(foreign.file("").c_str(), 1, 1), 0);
  EXPECT_FALSE(opens(foreign.file("log.db")));
  EXPECT_TRUE(opens(own.file("link/plain.db")));
}

}  // namespace
}  // namespace dunlin::storage
