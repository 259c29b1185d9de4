// Tests what only C++ has. tests/system/library tests the rest through Python.
#include "dunlin/database.h"

#include <gmock/gmock.h>

#include <atomic>
#include <filesystem>
#include <future>

#include "tests/support/assert_ok.h"
#include "tests/support/eventually.h"
#include "tests/support/temp_dir.h"

namespace dunlin {
namespace {

using namespace std::chrono_literals;

TEST(Handle, BothKindsStoreTheSameBulkOfReadings) {
  const test::TempDir folder;
  auto opened = Database::open({.data_dir = folder.path()});
  auto connected = Database::connect(folder.path());
  ASSERT_TRUE(connected.ok()) << connected.error().message();
  Rows rows(3);
  for (std::int64_t n = 0; n < 2500; ++n) {
    rows.begin_row(1'700'000'000'000'000 + n);
    rows.add_integer(2000 + n);
    rows.add_text(n % 2 == 0 ? "hall" : "attic");
    rows.add_text(std::string(1500, 'x'));  // 1,000 of these do not fit one request
  }
  StreamSchema schema{
      "a",
      {{"t", FieldType::decimal, "Cel", 2}, {"room", FieldType::tag}, {"note", FieldType::text}}};
  DUNLIN_ASSERT_OK(opened->append(schema, rows));
  schema.name = "b";
  DUNLIN_ASSERT_OK(connected->append(schema, rows));
  const SqlResult first = *opened->query("SELECT time, t, room, note FROM a ORDER BY time");
  EXPECT_EQ(first.rows.size(), 2500U);
  EXPECT_TRUE(first.rows ==
              connected->query("SELECT time, t, room, note FROM b ORDER BY time")->rows);

  schema.fields[0].label = "Temperature";
  EXPECT_EQ(connected->append(schema, rows).error().code, Errc::unsupported);
  EXPECT_EQ(connected->append_new(schema, rows).error().code, Errc::unsupported);
  EXPECT_EQ(*opened->append_new(schema, rows), 0U);
}

TEST(Handle, ACallbackGetsEarlierEventsAndCannotCloseItsHandle) {
  auto database = Database::temporary();
  DUNLIN_ASSERT_OK(database->put("valve", "open"));
  std::promise<std::pair<std::string, Errc>> seen;
  bool is_first = true;
  DUNLIN_ASSERT_OK(database->on_event([&](const Event& event) {
    // A later event may come while the handle closes.
    if (!is_first || event.kind != Event::Kind::change || event.subject != "kv" ||
        !*database->get("valve"))
      return;
    is_first = false;
    seen.set_value({**database->get("valve"), database->close().error().code});
  }));
  EXPECT_EQ(seen.get_future().get(), std::pair(std::string("open"), Errc::invalid_argument));
  DUNLIN_ASSERT_OK(database->close());
}

TEST(Handle, ANewThreadDoesNotInheritAnAbandonedTransaction) {
  auto database = Database::temporary();
  std::jthread([&] { EXPECT_TRUE(database->begin().ok()); }).join();
  std::jthread([&] { EXPECT_FALSE(database->commit().ok()); }).join();
}

TEST(Handle, SaysWhyReadingsCannotBeDeleted) {
  auto database = Database::temporary();
  DUNLIN_ASSERT_OK(database->append("air", {{"t", 1.0}}));
  EXPECT_THAT(database->execute("DELETE FROM air").error().context, testing::HasSubstr("gateway"));
}

TEST(Handle, ATransactionRollsBackAfterAnErrorOrAnException) {
  auto database = Database::temporary();
  const auto put_and = [&](const std::function<Result<void>()>& end) {
    return database->transaction(
        [&] { return database->put("a", 1).ok() ? end() : Result<void>(); });
  };
  EXPECT_EQ(put_and([] { return Error{Errc::stale, ""}; }).error().code, Errc::stale);
  EXPECT_THROW((void)put_and([]() -> Result<void> { throw std::runtime_error(""); }),
               std::runtime_error);
  EXPECT_EQ(*database->get("a"), std::nullopt);
  DUNLIN_ASSERT_OK(put_and([] { return Result<void>(); }));
  EXPECT_EQ(*database->get("a"), "1");
}

TEST(Handle, AMoveClosesWhatItReplaces) {
  const test::TempDir folder;
  Database database = *Database::open({.data_dir = folder.path()});
  DUNLIN_ASSERT_OK(database.append("air", {{"t", 21.5}}));
  EXPECT_EQ(Database::open({.data_dir = folder.path()}).error().code, Errc::exists);
  Database other = *Database::temporary();
  database = std::move(other);
  EXPECT_EQ(other.flush().error().code, Errc::closed);  // NOLINT: the use after a move is the test
  EXPECT_EQ(Database::open({.data_dir = folder.path()})->query("SELECT t FROM air")->rows,
            std::vector<SqlValues>{{21.5}});
}

TEST(Handle, ExitStoresTheAppendedReadings) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");  // the child must be no mere fork
  const test::TempDir folder;
  ::setenv("DUNLIN_TEST_FOLDER", folder.path().c_str(), /*overwrite=*/0);
  const DatabaseOptions options{.data_dir = std::getenv("DUNLIN_TEST_FOLDER")};
  const auto run = [&] {
    std::filesystem::remove(folder.path());  // the child's own, which exit() would leave behind
    auto database = Database::open(options);
    std::exit(database->append("air", {{"t", 21.5}}).ok() ? 7 : 1);
  };
  EXPECT_EXIT(run(), testing::ExitedWithCode(7), "");
  ::unsetenv("DUNLIN_TEST_FOLDER");
  EXPECT_EQ(Database::open(options)->query("SELECT t FROM air")->rows.size(), 1U);
}

}  // namespace
}  // namespace dunlin
