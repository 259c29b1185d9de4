#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "common/storage/sqlite.h"

namespace dunlin::bench {

struct Reading {
  std::int64_t time_us = 0;
  std::array<double, 4> values{};  // temperature, humidity, light, battery
  std::int64_t clock_us = 0;       // time of the append (CLOCK_MONOTONIC); 0 = unknown
};

// A SQLite database with one row per reading, numbered from 1. It also stores a cursor: the id of
// the last confirmed reading. The baseline's sender and receiver each use one, with WAL and
// synchronous = FULL. Use each object on one thread; several objects may open the same file.
class ReadingTable {
 public:
  static Result<ReadingTable> open(const std::string& path);

  // Start and end a transaction around insert() and move_cursor(). commit() returns when the data
  // is on disk.
  Result<void> begin();
  // Inserts readings with ids from `first` on. Skips readings whose ids exist already.
  Result<void> insert(std::int64_t first, std::span<const Reading> readings);
  Result<void> move_cursor(std::int64_t id);
  Result<void> commit();
  // Moves the cursor without an fsync. If the change is lost, the source only sends some readings
  // again.
  Result<void> move_cursor_lazily(std::int64_t id);

  // Reads up to `n` readings after `id` in order. Replaces `out`.
  Result<void> read(std::int64_t id, std::size_t n, std::vector<Reading>& out);
  Result<std::int64_t> last_id();
  Result<std::int64_t> cursor();
  std::int64_t rows_changed() const { return sqlite3_total_changes64(db_.raw()); }

  // Moves the write-ahead log into the database, and returns the size of all its files. No other
  // connection may be open.
  Result<std::uint64_t> checkpoint();

 private:
  std::string path_;
  storage::Connection db_;
  storage::Statement begin_, insert_one_, insert_many_, move_cursor_, commit_, read_;
};

}  // namespace dunlin::bench
