#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin::agent {

// Cuts a byte stream into lines of bounded length. Memory is bounded by `line_bytes_max`.
class LineSplitter {
 public:
  explicit LineSplitter(std::size_t line_bytes_max) : line_bytes_max_(line_bytes_max) {}

  // Receives each line without its line feed, and its number from 1. For a line that is too long,
  // it receives the error `too_large`, and the line is discarded.
  using OnLine = std::function<void(std::uint64_t number, Result<std::string_view> line)>;
  void feed(std::string_view bytes, const OnLine& on_line);
  // Call it at the end of the input. Emits the last line if it was unterminated.
  void finish(const OnLine& on_line);
  // Returns the position in the input after the latest line that `on_line` received.
  std::uint64_t offset() const { return offset_; }

 private:
  void emit(std::string_view line, const OnLine& on_line);

  std::size_t line_bytes_max_;
  std::string partial_;
  bool discarding_ = false;
  std::uint64_t number_ = 0;
  std::uint64_t offset_ = 0;
};

}  // namespace dunlin::agent
