#pragma once

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/tables/parse_definitions.h"
#include "common/tables/tables.h"
#include "tests/support/temp_dir.h"

namespace dunlin::tables::fixture {

inline constexpr UtcMicros kNow = 1'700'000'000'000'000;

// Returns the definitions of a statement on a node that has none yet.
inline std::vector<Definition> definitions_of(std::string_view sql) {
  storage::Connection unused;
  return parse_definitions(sql, Schema(unused)).value();
}

// A test node with replicated tables and an in-memory log. Its methods fail the test on error.
class Replica {
 public:
  explicit Replica(std::uint8_t number, Role role = Role::agent, std::int64_t quota = 1LL << 40,
                   bool as_agent = false) {
    self_.as_agent = as_agent;
    self_.quota = quota;
    self_.log = {NodeId{{number}}, Epoch{7}, Track{2}};
    self_.role = role;
    open();
  }

  void open() {
    tables_.reset();
    // On a slow machine, a write would hit the default timeout before the limit that a test checks.
    Result<std::unique_ptr<Tables>> opened =
        Tables::open(path(), self_,
                     {.seed = ++opens_ << 8 | self_.log.node.bytes[0],
                      .write_time_max = std::chrono::minutes(3)});
    EXPECT_TRUE(opened.ok()) << opened.error().message();
    tables_ = *std::move(opened);
  }

  Tables& tables() { return *tables_; }
  const Author& self() const { return self_; }
  std::string path() const { return folder_.file("tables.db"); }
  std::string node() const { return self_.log.node.to_string(); }
  std::vector<Entry>& log() { return log_; }
  std::int64_t clock = 0;  // how far the node's clock is wrong

  // Appends the result of a write to the log, then commits it to the tables.
  void keep(const Result<Written>& written) {
    ASSERT_TRUE(written.ok()) << written.error().message();
    if (!written->op) return;
    append(*written->op);
    const Result<void> done = tables_->commit(log_.back().seq);
    ASSERT_TRUE(done.ok()) << done.error().message();
  }
  void append(TableOp op) { log_.push_back({++last_, Hlc{}, {std::move(op)}}); }
  void define(const std::string& sql, UtcMicros now = kNow) {
    keep(tables_->define(sql, now + clock));
  }
  void write(const Sql& sql, UtcMicros now = kNow) { keep(tables_->write(sql, now + clock)); }
  void write(const std::string& sql, UtcMicros now = kNow) { write(Sql{sql}, now); }
  // Returns the error of a write that must fail.
  std::string refusal(const std::string& sql) {
    const Result<Written> written = tables_->write({sql}, kNow + clock);
    if (written.ok()) {
      tables_->roll_back();
      return "(no error)";
    }
    return written.error().message();
  }

  Applied apply(const Author& author, const std::vector<Entry>& entries) {
    const Result<Applied> applied = tables_->apply(author, 0, entries);
    EXPECT_TRUE(applied.ok()) << applied.error().message();
    return applied.ok() ? *applied : Applied{};
  }
  Applied pull(Replica& other) { return apply(other.self_, other.log_); }

  // Replaces the log with a snapshot of this node's changes.
  void compact() {
    log_.clear();
    do {
      keep(tables_->compact({.bytes_min = 0, .times = 0}));
    } while (tables_->compacting());
    log_.pop_back();  // drop the snapshot's end marker, which only a real store needs
  }

  // Returns the rows of a query as "a|b", each with a line break.
  std::string query(const std::string& sql) const {
    Result<storage::Connection> db = storage::Connection::open(path(), SQLITE_OPEN_READONLY);
    EXPECT_TRUE(db.ok());
    Result<storage::Statement> select = db->prepare(sql);
    EXPECT_TRUE(select.ok()) << select.error().message();
    if (!select.ok()) return select.error().message();
    std::string out;
    while (*select->step()) {
      for (int i = 0; i < sqlite3_column_count(select->raw()); ++i) {
        out += (i == 0 ? "" : "|") + std::string(select->text(i));
      }
      out += '\n';
    }
    return out;
  }

 private:
  dunlin::test::TempDir folder_;
  Author self_;
  std::unique_ptr<Tables> tables_;
  std::vector<Entry> log_;
  Seq last_ = 0;
  std::uint64_t opens_ = 0;
};

// Lets every replica read all logs.
inline void exchange(const std::vector<Replica*>& replicas) {
  // Read twice, because a change may need a table definition from a log that is read later.
  for (int round = 0; round < 2; ++round) {
    for (Replica* reader : replicas) {
      for (Replica* writer : replicas) reader->pull(*writer);
    }
  }
}

}  // namespace dunlin::tables::fixture
