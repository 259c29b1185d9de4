#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::formats {

// Cuts a byte stream into lines of bounded length. Memory is bounded by `line_bytes_max`.
//
// In CSV, a quoted cell may have line breaks. The splitter then holds the lines back, and emits the
// whole row as one line. It takes the quote for a stray one, and emits the lines one by one, if
// text follows the closing quote, if the row gets too long, or if the input ends.
class LineSplitter {
 public:
  // Returns the delimiter of a line of CSV, or nothing if the line is no CSV. If the line
  // `continues` a quoted cell, the splitter puts a quote in front of it.
  using CsvDelimiter = std::function<std::optional<char>(std::string_view line, bool continues)>;
  explicit LineSplitter(std::size_t line_bytes_max, CsvDelimiter csv = {})
      : line_bytes_max_(line_bytes_max), csv_(std::move(csv)) {}

  // Receives each line without its line feed, and its number from 1. For a line that is too long,
  // it receives the error `too_large`, and the line is discarded.
  using OnLine = std::function<void(std::uint64_t number, Result<std::string_view> line)>;
  void feed(std::string_view bytes, const OnLine& on_line);
  // Call it at the end of the input. Emits the last line if it was unterminated.
  void finish(const OnLine& on_line);
  bool holds_lines() const { return !held_.empty(); }
  // Takes an open quote for a stray one, and emits the lines that it holds back.
  void release(const OnLine& on_line);
  // Calls release() if a quote was already open at a call `timeout` ago. Waits on while a line is
  // incomplete, because a writer with a buffer may pause anywhere in a row.
  void release_overdue(Instant now, Duration timeout, const OnLine& on_line);
  // Returns the position in the input after the latest line that `on_line` received.
  std::uint64_t offset() const { return offset_; }

 private:
  enum class Quote { closed, open, stray };
  Quote quote_after(std::string_view line) const;
  void emit(std::string_view line, const OnLine& on_line);

  std::size_t line_bytes_max_;
  CsvDelimiter csv_;
  std::string held_;  // the lines since a quote opened, with their line ends
  std::optional<Instant> held_since_;
  std::string partial_;
  bool discarding_ = false;
  std::uint64_t number_ = 0;
  std::uint64_t offset_ = 0;
  std::uint64_t fed_ = 0;  // the position in the input up to which feed() has come
};

}  // namespace dunlin::formats
