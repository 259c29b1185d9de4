#include "common/formats/lines.h"

#include <algorithm>
#include <utility>

#include "common/formats/csv_layout.h"

namespace dunlin::formats {

namespace {

std::string_view without_return(std::string_view line) {
  if (line.ends_with('\r')) line.remove_suffix(1);
  return line;
}

}  // namespace

LineSplitter::Quote LineSplitter::quote_after(std::string_view line) const {
  if (!csv_) return Quote::closed;
  const bool continues = holds_lines();
  if (held_.size() + line.size() > line_bytes_max_) return Quote::stray;
  if (line.find('"') == std::string_view::npos) return continues ? Quote::open : Quote::closed;
  if (fed_ == line.size() + 1 && line.starts_with("\xef\xbb\xbf")) line.remove_prefix(3);
  std::string text(continues ? "\"" : "");
  text += without_return(line);
  const std::optional<char> delimiter = csv_(text, continues);
  CsvRow row;
  if (!delimiter || row.split(text, *delimiter).ok()) return Quote::closed;
  return row.unclosed() ? Quote::open : Quote::stray;
}

void LineSplitter::emit(std::string_view line, const OnLine& on_line) {
  if (discarding_) {
    discarding_ = false;  // the overlong line was already reported
    return;
  }
  Quote quote = quote_after(line);
  if (quote == Quote::stray && holds_lines()) {
    release(on_line);
    quote = quote_after(line);
  }
  if (quote == Quote::open) {
    if (!holds_lines()) offset_ = fed_ - line.size() - 1;
    held_.append(line).push_back('\n');
    return;
  }
  offset_ = fed_;
  if (!holds_lines()) return on_line(++number_, without_return(line));
  const std::string row = std::exchange(held_, {}).append(line);
  held_since_.reset();
  on_line(++number_, without_return(row));
  number_ += static_cast<std::uint64_t>(std::ranges::count(row, '\n'));
}

void LineSplitter::release(const OnLine& on_line) {
  const std::string held = std::exchange(held_, {});
  held_since_.reset();
  for (std::string_view rest = held; !rest.empty();) {
    const std::string_view line = rest.substr(0, rest.find('\n'));
    rest.remove_prefix(line.size() + 1);
    offset_ += line.size() + 1;
    on_line(++number_, without_return(line));
  }
}

void LineSplitter::release_overdue(Instant now, Duration timeout, const OnLine& on_line) {
  if (!holds_lines()) return;
  if (!held_since_) held_since_ = now;
  if (partial_.empty() && now >= *held_since_ + timeout) release(on_line);
}

void LineSplitter::feed(std::string_view bytes, const OnLine& on_line) {
  while (!bytes.empty()) {
    const std::size_t end = bytes.find('\n');
    const std::string_view piece = bytes.substr(0, end);
    if (!discarding_ && partial_.size() + piece.size() > line_bytes_max_) {
      partial_.clear();
      discarding_ = true;
      release(on_line);
      offset_ = fed_;
      on_line(++number_, Error{Errc::too_large, "the line is longer than " +
                                                    std::to_string(line_bytes_max_) + " bytes"});
    }
    fed_ += piece.size();
    if (end == std::string_view::npos) {
      if (!discarding_) partial_.append(piece);
      return;
    }
    ++fed_;
    if (partial_.empty()) {
      emit(piece, on_line);
    } else {
      partial_.append(piece);
      emit(partial_, on_line);
      partial_.clear();
    }
    bytes.remove_prefix(end + 1);
  }
}

void LineSplitter::finish(const OnLine& on_line) {
  if (!partial_.empty()) ++fed_;
  if (!partial_.empty()) emit(partial_, on_line);
  partial_.clear();
  release(on_line);
}

}  // namespace dunlin::formats
