#include "common/base/shared_tables.h"

#include <gtest/gtest.h>

#include <thread>

#include "tests/support/table_node.h"

namespace dunlin::tables {
namespace {

using Names = std::vector<std::string>;

class KeyValuesTest : public testing::Test, protected test::TableNode {
 protected:
  void SetUp() override {
    start();
    ASSERT_TRUE(tables_->del("").ok());  // waits until the tables are open
  }
  // Returns "none" for a missing key.
  std::string get(const std::string& key) {
    const auto value = tables_->get(key);
    return value.ok() ? value->value_or("none") : value.error().message();
  }
  void put(const std::string& key, const std::string& value) {
    const auto done = tables_->put(key, value);
    EXPECT_TRUE(done.ok()) << done.error().message();
  }
};

TEST_F(KeyValuesTest, KeepsTextsAndBytes) {
  EXPECT_EQ(get("config/interval"), "none");
  const std::string bytes("\0\xff'", 3);
  for (const std::string& value : {std::string("10s"), std::string("Käse\n"), std::string(), bytes,
                                   std::string(47'000, 'x')}) {
    put("config/interval", value);
    EXPECT_EQ(get("config/interval"), value);
  }
  EXPECT_EQ(tables_->put("a", std::string(49'000, 'x')).error().code, Errc::too_large);
  EXPECT_EQ(tables_->put("a", std::string(200'000, 'x')).error().code, Errc::too_large);
  EXPECT_TRUE(tables_->write("INSERT INTO kv VALUES('count', 5), ('null', NULL)", {}).ok());
  EXPECT_EQ(get("count"), "5");
  EXPECT_EQ(get("null"), "none");
  EXPECT_TRUE(tables_->del("config/interval").ok());
  EXPECT_TRUE(tables_->del("config/interval").ok());
  EXPECT_EQ(get("config/interval"), "none");
}

TEST_F(KeyValuesTest, ListsKeysByPrefix) {
  for (const char* key :
       {"b", "config/z", "config/", "config/a/b", "config", "config/é", "config0"})
    (void)tables_->put(key, "1");
  EXPECT_EQ(tables_->keys("config/").value(), (Names{"config/a/b", "config/z", "config/é"}));
  EXPECT_EQ(tables_->keys("config/", "config/a/b").value(), (Names{"config/z", "config/é"}));
  EXPECT_EQ(tables_->keys("").value().size(), 6U);
  EXPECT_EQ(tables_->keys("d").value(), Names());
}

TEST_F(KeyValuesTest, RefusesKeysThatAreNoPaths) {
  for (const std::string& key : {std::string(), std::string("a/"), std::string("a\nb"),
                                 std::string("a\0b", 3), std::string("\xff")}) {
    EXPECT_EQ(tables_->put(key, "1").error().code, Errc::invalid_argument) << key;
  }
}

TEST_F(KeyValuesTest, PutIfWritesOnlyWhenItsConditionHolds) {
  const auto absent = [](const auto& present) { return !present; };
  const auto any = [](const auto& present) { return present.has_value(); };
  EXPECT_FALSE(tables_->put_if("a", "1", any).value());
  EXPECT_TRUE(tables_->put_if("a", "1", absent).value());
  EXPECT_FALSE(tables_->put_if("a", "2", absent).value());
  EXPECT_TRUE(tables_->put_if("a", "1", any).value());
  EXPECT_TRUE(tables_->put_if("a", "", any).value());
  EXPECT_TRUE(tables_->put_if("a", "2", any).value()) << "an empty value is a value";
  EXPECT_EQ(get("a"), "2");
  EXPECT_TRUE(tables_->put_if("a", {}, any).value());
  EXPECT_FALSE(tables_->put_if("a", {}, any).value());
  EXPECT_EQ(get("a"), "none");
}

TEST_F(KeyValuesTest, LosesNoWriteBetweenReadAndWrite) {
  put("log", "");
  constexpr std::size_t kWrites = 25;
  const auto add = [&](char name) {
    for (std::size_t done = 0; done < kWrites;) {
      const std::string seen = get("log");
      const auto is_seen = [&](const auto& present) { return present == seen; };
      done += tables_->put_if("log", seen + name, is_seen).value() ? 1U : 0U;
    }
  };
  {
    std::vector<std::jthread> threads;
    for (const char name : {'a', 'b', 'c', 'd'}) threads.emplace_back(add, name);
  }
  EXPECT_EQ(get("log").size(), 4 * kWrites);
}

TEST_F(KeyValuesTest, SaysThatTheNodeKeepsNoTables) {
  stop();
  for (const char* const end : {"", "-wal", "-shm"})
    std::filesystem::remove(folder_.file("tables.db") + end);
  EXPECT_EQ(SharedTables::connect(folder_.path())->get("a").error().code, Errc::closed);
}

}  // namespace
}  // namespace dunlin::tables
