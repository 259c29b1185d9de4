#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "common/series/segment_rows.h"

namespace dunlin::query {

// One value in 16 bytes. It does not own its text. Decimals are reals.
struct Datum {
  enum class Kind : std::uint8_t { null, boolean, text, integer, real };

  Kind kind = Kind::null;
  std::uint32_t size = 0;  // of the text
  union {
    std::int64_t integer = 0;  // also a boolean, as 0 or 1
    double real;
    const char* data;
  };

  static Datum of_boolean(bool value) { return {Kind::boolean, 0, {value ? 1 : 0}}; }
  static Datum of_integer(std::int64_t value) { return {Kind::integer, 0, {value}}; }
  static Datum of_real(double value) { return {Kind::real, 0, {.real = value}}; }
  static Datum of_text(std::string_view value) {
    return {Kind::text, static_cast<std::uint32_t>(value.size()), {.data = value.data()}};
  }

  bool is_null() const { return kind == Kind::null; }
  bool is_number() const { return kind >= Kind::integer; }
  // Converts a number or a boolean.
  double number() const { return kind == Kind::real ? real : static_cast<double>(integer); }
  std::string_view text() const { return {data, size}; }
};

// The position of a series in an answer. Series with equal labels have the same `group`.
struct SeriesRank {
  std::uint32_t group = 0, series = 0;
};

// Holds copies of readings, and sorts them by group and time. Call add() and trim() in any order,
// then sort(), and then read.
class ReadingBuffer {
 public:
  // Readings sort by their key. It is the time in microseconds, or ~time for the newest first.
  struct Keys {
    std::int64_t low = 0, high = 0;  // both are included
  };
  struct Reading {
    std::int64_t key;
    const SeriesRank* rank;
    std::uint32_t number;  // counts the readings in the order of add()
    std::uint32_t nanos;
  };
  // `columns` are those of the stream to keep.
  ReadingBuffer(std::vector<std::size_t> columns, bool newest_first)
      : columns_(std::move(columns)), newest_first_(newest_first) {}

  void clear();
  // Adds those of the readings [begin, end) of a batch that are within `keys` and have a value.
  // `rank` must outlive them, and may change until trim() or sort() runs.
  void add(const SegmentRows::Part& part, std::size_t begin, std::size_t end, Keys keys,
           const SeriesRank& rank);
  std::size_t bytes() const;
  // Drops about the later half of the readings, but never parts readings of one group and key.
  // Returns the last reading that stays. The buffer must not be empty.
  Reading trim();
  std::size_t trimmed_bytes() const { return trimmed_bytes_; }  // what the last trim() has left
  // Sorts the readings, together with some of another sorted buffer. That buffer must not change
  // while this one is read.
  void sort(const ReadingBuffer* other = nullptr, std::span<const Reading> of_other = {});

  const std::vector<Reading>& readings() const { return readings_; }
  // Returns one value for each column.
  const Datum* values(const Reading& reading) const {
    return values_.data() + reading.number * columns_.size();
  }
  // Converts a time to its key, or back.
  std::int64_t flip(std::int64_t time) const { return newest_first_ ? ~time : time; }

 private:
  Datum copy(const FieldColumn& column, const Field& declared, std::size_t row);

  const std::vector<std::size_t> columns_;
  const bool newest_first_;
  std::vector<Reading> readings_;
  std::vector<Datum> values_;  // until sort(), a text has its offset in `texts_` as `integer`
  std::string texts_;
  std::size_t trimmed_bytes_ = 0;
  const Catalog::Shape* shape_ = nullptr;
  std::vector<std::size_t> fields_;  // the field of `shape_` for each column; large if it has none
};

}  // namespace dunlin::query
