#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "common/formats/csv_layout.h"

namespace dunlin::formats {

// The first rows of a CSV file, which show its delimiter and its header.
struct CsvSample {
  // `missing` is a word such as "n/a". A `number` may have a unit.
  enum class Kind : std::uint8_t { empty, missing, word, number, date, clock };
  struct Row {
    std::int64_t index = 0;    // among all rows of the file, from 0
    bool follows_gap = false;  // an empty row precedes it
    std::vector<std::string> cells = {};
    std::vector<Kind> kinds = {};

    Kind kind(std::size_t cell) const { return cell < kinds.size() ? kinds[cell] : Kind::empty; }
    std::size_t count(Kind wanted) const;
    bool has_values() const {
      return count(Kind::number) + count(Kind::date) + count(Kind::clock) > 0;
    }
  };

  // Obeys `skip_rows` and `delimiter` of the format.
  static CsvSample of(const FileRows& file, const CsvFormat& format);

  // These functions return the position of the header in `rows`. Rows above it are titles.
  //
  // Judges by the cells that rows fill, and by words above numbers. `rows` must not be empty.
  std::size_t header_of_table() const;
  // Also judges by the first row with a date. Returns nothing if no row above that one is a header.
  std::optional<std::size_t> header_of_readings() const;

  char delimiter = ',';
  std::vector<Row> rows;             // without empty and malformed ones
  std::vector<std::string> skipped;  // the first lines that `skip_rows` leaves out
  bool starts_where_told = false;    // the user has set `skip_rows`
};

// Returns 2 for the name "time" or "timestamp", 1 for a name with a word such as "date", else 0.
// Names only decide what the values leave open.
int time_hint_in(std::string_view name);

}  // namespace dunlin::formats
