// Statements give the same answers in replicated tables as in plain SQLite. The statements come
// from files in the format of SQLite's sqllogictest. DUNLIN_SQLLOGICTEST may name a folder with
// more of them (*.test or *.test.xz).
#include <gtest/gtest.h>

#include <algorithm>
#include <cctype>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <set>
#include <sstream>

#include "tests/unit/common/tables/replica.h"

namespace dunlin::tables {
namespace {

using storage::Connection;
using storage::Statement;

// Returns the rows of a query, each as text with the types of its values, or nothing after an
// error.
std::optional<std::vector<std::string>> rows_of(Connection& db, const std::string& sql) {
  Result<Statement> select = db.prepare(sql);
  if (!select.ok()) return std::nullopt;
  std::vector<std::string> rows;
  while (true) {
    const Result<bool> more = select->step();
    if (!more.ok()) return std::nullopt;
    if (!*more) break;
    std::string& row = rows.emplace_back();
    for (int i = 0; i < sqlite3_column_count(select->raw()); ++i) {
      row += std::to_string(sqlite3_column_type(select->raw(), i)) + ':' +
             std::string(select->text(i)) + '|';
    }
  }
  if (sql.find("ORDER BY") == std::string::npos) std::sort(rows.begin(), rows.end());
  return rows;
}

// Runs each statement in plain SQLite and in a node's replicated tables. A second node applies the
// first node's changes.
class Comparison {
 public:
  Comparison() : plain_(open(":memory:", SQLITE_OPEN_READWRITE)) {
    for (const fixture::Replica* node : {&writer_, &reader_})
      files_.push_back(open(node->path(), SQLITE_OPEN_READONLY));
  }

  void run(std::istream& file) {
    std::vector<std::string> record;
    for (std::string line; !halted_ && std::getline(file, line);) {
      if (line.ends_with('\r')) line.pop_back();
      if (line.empty()) run(std::exchange(record, {}));
      if (!line.empty() && line[0] != '#') record.push_back(line);
    }
    run(record);
  }

  std::size_t compared() const { return compared_; }
  const std::map<std::string, std::size_t>& left_out() const { return left_out_; }

 private:
  static Connection open(const std::string& path, int flags) {
    return std::move(Connection::open(path, flags)).value();
  }

  // Runs one sqllogictest record: optional conditions, a type line, the SQL, and the expected
  // result after "----".
  void run(const std::vector<std::string>& record) {
    std::string kind, sql;
    for (const std::string& line : record) {
      std::istringstream words(line);
      std::string first, second;
      words >> first >> second;
      if (kind.empty() && (first == "onlyif" || first == "skipif")) {
        if ((first == "onlyif") != (second == "sqlite")) return;
      } else if (kind.empty()) {
        kind = first;
      } else if (line == "----") {
        break;
      } else {
        sql += line + '\n';
      }
    }
    halted_ = kind == "halt";
    if (kind == "query") ask(sql);
    if (kind == "statement") change(sql);
  }

  static std::vector<std::string> words_of(const std::string& sql) {
    std::vector<std::string> words(1);
    for (const char c : sql) {
      if (std::isalnum(static_cast<unsigned char>(c)) || c == '_') {
        words.back() += c;
      } else if (!words.back().empty()) {
        words.emplace_back();
      }
    }
    return words;
  }

  // Returns whether the SQL names a table that Dunlin has refused.
  bool is_left_out(const std::string& sql) {
    const std::vector<std::string> words = words_of(sql);
    if (std::none_of(words.begin(), words.end(),
                     [&](const std::string& word) { return refused_.contains(word); }))
      return false;
    ++left_out_["uses a table that was refused"];
    return true;
  }

  void ask(const std::string& sql) {
    if (is_left_out(sql)) return;
    const auto expected = rows_of(plain_, sql);
    for (Connection& file : files_) EXPECT_EQ(rows_of(file, sql), expected) << sql;
    ++compared_;
  }

  void change(const std::string& sql) {
    const std::vector<std::string> words = words_of(sql);
    if (words[0] == "DROP" && words[1] == "TABLE") return drop(words[2]);
    if (is_left_out(sql)) return;
    const bool defines = words[0] == "CREATE" || words[0] == "DROP" || words[0] == "ALTER";
    const Result<Written> written = defines ? writer_.tables().define(sql, fixture::kNow)
                                            : writer_.tables().write(Sql{sql}, fixture::kNow);
    if (defines && !written.ok()) {
      ++left_out_[written.error().message()];
      refused_.insert(words[2]);
      return;
    }
    const Result<void> expected = plain_.execute(sql.c_str());
    EXPECT_EQ(written.ok(), expected.ok())
        << sql << (written.ok() ? expected.error() : written.error()).message();
    if (written.ok()) keep(written);
    ++compared_;
  }

  // Drops the plain table and empties the replicated one, which cannot be dropped.
  void drop(const std::string& table) {
    if (refused_.erase(table) > 0) return;
    EXPECT_TRUE(plain_.execute(("DROP TABLE " + table).c_str()).ok());
    keep(writer_.tables().write(Sql{"DELETE FROM " + table}, fixture::kNow));
  }

  void keep(const Result<Written>& written) {
    writer_.keep(written);
    reader_.apply(writer_.self(), std::exchange(writer_.log(), {}));
  }

  Connection plain_;
  fixture::Replica writer_{1}, reader_{2};
  std::vector<Connection> files_;
  std::set<std::string> refused_;  // names of the tables and other objects that Dunlin refused
  std::size_t compared_ = 0;
  std::map<std::string, std::size_t> left_out_;  // skipped statements, counted by reason
  bool halted_ = false;
};

TEST(Statements, AnswerAsInPlainSqlite) {
  Comparison comparison;
  std::ifstream file(DUNLIN_SOURCE_DIR "/tests/support/vectors/statements.test");
  comparison.run(file);
  EXPECT_GT(comparison.compared(), 50U);
  EXPECT_TRUE(comparison.left_out().empty()) << comparison.left_out().begin()->first;
}

TEST(Statements, SqllogictestFilesAnswerAsInPlainSqlite) {
  const char* const folder = std::getenv("DUNLIN_SQLLOGICTEST");
  if (folder == nullptr)
    GTEST_SKIP() << "DUNLIN_SQLLOGICTEST names no folder with files of SQLite's sqllogictest";
  for (const auto& entry : std::filesystem::directory_iterator(folder)) {
    const std::string path = entry.path().string();
    const std::unique_ptr<std::FILE, int (*)(std::FILE*)> pipe(
        ::popen(("xz --decompress --force --stdout '" + path + "'").c_str(), "r"), ::pclose);
    ASSERT_NE(pipe, nullptr);
    std::stringstream text;
    char buffer[4096];
    while (const std::size_t size = std::fread(buffer, 1, sizeof buffer, pipe.get()))
      text.write(buffer, static_cast<std::streamsize>(size));
    Comparison comparison;
    comparison.run(text);
    std::printf("%s: compared %zu\n", path.c_str(), comparison.compared());
    for (const auto& [why, times] : comparison.left_out())
      std::printf("  left out %zu: %s\n", times, why.c_str());
  }
}

}  // namespace
}  // namespace dunlin::tables
