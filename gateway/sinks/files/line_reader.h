#pragma once

#include <cstdint>
#include <set>
#include <string>
#include <string_view>
#include <vector>

namespace dunlin::gateway {

// What a line of a daily file says, as hashes that do not depend on the file's columns.
struct PointLine {
  std::uint64_t series = 0;  // the device, the tags and the nanoseconds of CSV
  std::int64_t time = 0;     // grows with the line's time within a day, but has no unit
  std::vector<std::pair<std::uint64_t, std::uint64_t>> fields = {};  // names and values
  std::size_t number = 0;                                            // free for the caller
};

// Reads back the lines that query::ExportFormat has written. It accepts any bytes.
class LineReader {
 public:
  // `header` begins with the header of CSV, or is empty for line protocol. `tags` names the columns
  // that are tags.
  LineReader(std::string_view header, const std::set<std::string>& tags);

  // Removes the first line from `text`.
  PointLine take(std::string_view& text) const;

 private:
  struct Column {
    std::uint64_t name;
    enum class Kind : std::uint8_t { key, nanos, field } kind;
  };
  PointLine take_csv(std::string_view& text) const;

  std::vector<Column> columns_;  // after the time
};

}  // namespace dunlin::gateway
