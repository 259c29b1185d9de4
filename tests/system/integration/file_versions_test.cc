// Every program refuses the files of another version, names the way out, and touches nothing.
#include "common/node/log_database.h"
#include "common/storage/file_version.h"
#include "common/storage/page_checksums.h"
#include "tests/system/integration/shell.h"

namespace dunlin {
namespace {

// The parameter says whether the files are newer than the programs, or else older.
class FileVersions : public testing::TestWithParam<bool> {
 protected:
  FileVersions() {
    folder_.write("node.toml", "[node]\ndata_dir = 'old'\n[http]\nlisten = '127.0.0.1:0'\n");
  }

  // Makes the folder `old` with one file of another version. A crash leaves commits in its WAL.
  void make(const std::string& name, const storage::FileFormat& format, bool crashed) {
    run_shell(folder_, "rm -rf old; mkdir -p old/sinks/a");
    auto db = storage::Connection::open(folder_.file("old/" + name),
                                        SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE)
                  .value();
    if (GetParam() && &format == &storage::kLogFormat) storage::enable_page_checksums(db);
    const std::int64_t version = GetParam() ? format.newest + 1 : format.oldest - 1;
    ASSERT_TRUE(storage::write_version(db, format, version).ok());
    if (&format == &storage::kSegmentsFormat) return;
    ASSERT_TRUE(db.execute("PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 1").ok());
    sqlite3_db_config(db.raw(), SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, crashed ? 1 : 0, nullptr);
  }

  std::string listing() {
    return run_shell(folder_, "find old -printf '%p %T@\\n' -type f -exec sha256sum {} + | sort");
  }

  void expect_refusal(const std::string& command) {
    const std::string before = listing();
    EXPECT_THAT(run_shell(folder_, command),
                testing::ContainsRegex(GetParam() ? "newer.*use that version.*exit [12]"
                                                  : "older.*cannot read.*empty folder.*exit [12]"))
        << command;
    EXPECT_EQ(listing(), before) << command;
  }

  const test::TempDir folder_;
};

TEST_P(FileVersions, ALogIsRefusedAlsoAfterACrash) {
  for (const bool crashed : {false, true}) {
    make("log.db", storage::kLogFormat, crashed);
    for (const std::string command :
         {"dunlin-agent run", "dunlin-gateway run", "dunlin-gateway check", "dunlin-agent inspect",
          "dunlin sql 'SELECT 1'", "dunlin reading export air", "dunlin status", "dunlin doctor",
          "dunlin node quarantine list", "dunlin snapshot save copy", "dunlin node export copy"})
      expect_refusal(command + " --config node.toml");
    expect_refusal("dunlin snapshot restore old --data-dir .");
    expect_refusal("dunlin node renew --data-dir old");
    expect_refusal("dunlin device add pond --cell north --dir old");
    expect_refusal("dunlin fleet init farm --broker localhost --dir old");
    const std::string before = listing();
    EXPECT_EQ(LogDatabase::open({{.name = "pond", .data_dir = folder_.file("old")}}).error().code,
              Errc::unsupported);
    EXPECT_EQ(listing(), before);
  }
}

TEST_P(FileVersions, OtherDatabasesAreRefusedWithoutTheirLog) {
  make("tables.db", storage::kTablesFormat, true);
  expect_refusal("dunlin-gateway run --config node.toml");
  make("sinks/a/progress.db", storage::kProgressFormat, true);
  expect_refusal("dunlin-gateway run --config node.toml");
  make("segments", storage::kSegmentsFormat, false);
  expect_refusal("dunlin node import old/segments --data-dir .");
}

INSTANTIATE_TEST_SUITE_P(IsNewer, FileVersions, testing::Bool());

}  // namespace
}  // namespace dunlin
