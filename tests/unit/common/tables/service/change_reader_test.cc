#include "common/tables/service/change_reader.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/tables/service/sql_json.h"
#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using fixture::kNow;
using fixture::Replica;
using nlohmann::json;

// Tests a program that watches the changes of a node's table.
class ChangeReaderTest : public testing::Test {
 protected:
  ChangeReaderTest() {
    open(1);
    EXPECT_TRUE(here_.tables().list_changes(1, kNow).ok());
    here_.define("CREATE TABLE stock(item TEXT PRIMARY KEY, amount INTEGER COUNTER, place TEXT)");
    cursor_ = read("").cursor;
  }
  void open(std::uint32_t mark) {
    here_.open();
    EXPECT_TRUE(here_.tables().list_changes(mark, kNow + mark).ok());
  }
  RowEvents read(const std::string& cursor, const std::string& table = "stock") {
    const Result<RowEvents> events = reader_.read(table, cursor);
    EXPECT_TRUE(events.ok()) << events.error().message();
    return events.ok() ? *events : RowEvents{};
  }
  // Returns the kinds and rows of new events.
  std::string news() {
    const RowEvents read = this->read(cursor_);
    cursor_ = read.cursor;
    std::string text;
    for (const RowEvent& event : read.events) {
      const json told = json::parse(event_json(event));
      EXPECT_EQ(told["id"], event.cursor);
      EXPECT_EQ(told["kind"] == "reset", event.kind == RowEvent::Kind::reset);
      text += told["kind"].get<std::string>();
      if (event.kind != RowEvent::Kind::reset)
        text += " " + told["before"].dump() + " " + told["after"].dump();
      text += "\n";
    }
    return text;
  }

  Replica here_{1}, there_{2};
  ChangeReader reader_{std::filesystem::path(here_.path()).parent_path()};
  std::string cursor_;
};

constexpr const char* kNut = R"({"amount":5,"item":"nut","place":null})";
constexpr const char* kMoreNuts = R"({"amount":8,"item":"nut","place":"hall"})";

TEST_F(ChangeReaderTest, TellsEachRowOnceForATransaction) {
  here_.write("INSERT INTO stock(item, amount) VALUES('nut', 5)");
  EXPECT_EQ(news(), std::string("insert null ") + kNut + "\n");
  EXPECT_EQ(news(), "");
  here_.write(
      "UPDATE stock SET amount = 6; UPDATE stock SET amount = 8; UPDATE stock SET place = 'hall'");
  EXPECT_EQ(news(), std::string("update ") + kNut + " " + kMoreNuts + "\n");
  here_.write("DELETE FROM stock; INSERT INTO stock VALUES('nut', 5, NULL)");
  EXPECT_EQ(news(), std::string("update ") + kMoreNuts + " " + kNut + "\n");
  here_.write("INSERT INTO stock(item) VALUES('bolt'); DELETE FROM stock");
  EXPECT_EQ(news(), std::string("delete ") + kNut + " null\n");
}

TEST_F(ChangeReaderTest, TellsWhatAnotherNodeChanged) {
  there_.pull(here_);
  there_.write("INSERT INTO stock(item, amount) VALUES('nut', 5)", kNow + 10);
  there_.write("UPDATE stock SET amount = 8, place = 'hall'", kNow + 20);
  here_.pull(there_);
  const RowEvents events = read(cursor_);
  EXPECT_EQ(news(),
            std::string("insert null ") + kNut + "\nupdate " + kNut + " " + kMoreNuts + "\n");
  const json told = json::parse(event_json(events.events.at(1)));
  EXPECT_EQ(told["node"], there_.node());
  EXPECT_EQ(told["time"], kNow + 20);
  here_.pull(there_);
  EXPECT_EQ(news(), "") << "the rows are the same";
  EXPECT_EQ(read(events.events.at(0).cursor).events.size(), 1U);
}

TEST_F(ChangeReaderTest, KeepsSilentAboutWritesThatChangeNothingHere) {
  here_.write("INSERT INTO stock(item, place) VALUES('nut', 'hall')");
  there_.pull(here_);
  there_.write("UPDATE stock SET place = 'roof'", kNow + 10);
  here_.write("UPDATE stock SET place = 'attic'", kNow + 20);
  news();
  here_.pull(there_);
  EXPECT_EQ(here_.query("SELECT lost FROM conflicts"), "roof\n");
  EXPECT_EQ(news(), "");
}

TEST_F(ChangeReaderTest, ResetsTheWatcherForChangesOlderThanTheFile) {
  there_.pull(here_);
  for (const char* const item : {"nut", "bolt", "screw"})
    there_.write(std::string("INSERT INTO stock(item) VALUES('") + item + "')", kNow - 10);
  here_.pull(there_);
  EXPECT_EQ(news(), "reset\n");
  there_.write("DELETE FROM stock WHERE item <> 'nut'", kNow - 5);
  here_.pull(there_);
  EXPECT_EQ(news(), "reset\n") << "the watcher has read the table since";
}

TEST_F(ChangeReaderTest, CursorsSurviveARestart) {
  here_.write("INSERT INTO stock(item, amount) VALUES('nut', 5)");
  open(2);
  here_.write("UPDATE stock SET amount = 8, place = 'hall'");
  EXPECT_EQ(news(),
            std::string("insert null ") + kNut + "\nupdate " + kNut + " " + kMoreNuts + "\n");
}

TEST_F(ChangeReaderTest, RefusesACursorOfAFormerFile) {
  here_.write("INSERT INTO stock(item) VALUES('nut')");
  for (const char* const end : {"", "-wal", "-shm"}) std::filesystem::remove(here_.path() + end);
  open(2);
  here_.apply(here_.self(), here_.log());
  EXPECT_EQ(reader_.read("stock", cursor_).error().code, Errc::compacted);
  const RowEvents now = read("");
  ASSERT_EQ(now.events.size(), 1U);
  EXPECT_TRUE(now.events[0].kind == RowEvent::Kind::reset);
  EXPECT_EQ(now.events[0].cursor, now.cursor);
}

TEST_F(ChangeReaderTest, ForgetsOldChanges) {
  here_.write("INSERT INTO stock(item) VALUES('nut')");
  const std::string large(20'000, 'x');
  std::string middle;
  for (int i = 0; i < 500; ++i) {
    here_.write("UPDATE stock SET place = '" + std::to_string(i) + large + "'");
    if (i == 400) middle = read("").cursor;
  }
  EXPECT_EQ(reader_.read("stock", cursor_).error().code, Errc::compacted);
  std::size_t count = 0;
  for (RowEvents next = read(middle); !next.events.empty(); next = read(next.cursor))
    count += next.events.size();
  EXPECT_EQ(count, 99U);
  EXPECT_LT(std::filesystem::file_size(here_.path()), 24U << 20);
}

TEST_F(ChangeReaderTest, ALargeRowIsAReset) {
  for (const char* const column : {"a", "b"})
    here_.define(std::string("ALTER TABLE stock ADD COLUMN ") + column + " TEXT");
  here_.write("INSERT INTO stock(item) VALUES('nut')");
  here_.write("UPDATE stock SET a = '" + std::string(40'000, 'x') + "'");
  news();
  here_.write("UPDATE stock SET b = 'more'");
  EXPECT_EQ(news(), "reset\n");
}

TEST_F(ChangeReaderTest, KnowsTheTables) {
  here_.write("INSERT INTO kv VALUES('a', 1)");
  EXPECT_EQ(news(), "");
  EXPECT_EQ(read("", "STOCK").events.size(), 1U);
  for (const char* const unknown : {"stocks", "conflicts", "dunlin_rows", ""})
    EXPECT_EQ(reader_.read(unknown, "").error().code, Errc::not_found) << unknown;
  for (const char* const wrong : {"0-0", "x", "1-1-1", "99999999999999999999"})
    EXPECT_EQ(reader_.read("stock", wrong).error().code, Errc::compacted) << wrong;
}

}  // namespace
}  // namespace dunlin::tables
