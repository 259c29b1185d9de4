#include "cli/import/point_line.h"

#include <algorithm>

#include "common/base/text/utf8.h"
#include "common/core/log/points.h"
#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/formats/text.h"

namespace dunlin::cli {

namespace {

std::string_view first_line_of(std::string_view text) {
  text = text.substr(0, text.find('\n'));
  if (text.ends_with('\r')) text.remove_suffix(1);
  return text;
}

std::string_view without_blanks(std::string_view text) {
  while (text.starts_with(' ') || text.starts_with('\t')) text.remove_prefix(1);
  return text;
}

// Returns the size of the quoted text at the start of `text`, with its quotes.
Result<std::size_t> quoted_size(std::string_view text) {
  for (std::size_t at = 1; at < text.size(); at += text[at] == '\\' ? 2U : 1U) {
    if (text[at] != '"') continue;
    if (is_utf8(text.substr(0, at))) return at + 1;
    return {Errc::malformed, "a text is not UTF-8"};
  }
  return {Errc::malformed, "a quote is not closed"};
}

// Returns the size of the number or boolean at the start of `line`.
Result<std::size_t> bare_size(std::string_view line) {
  std::size_t size = 0;
  while (size < line.size() && line[size] != ',' && line[size] != ' ') ++size;
  const std::string_view value = line.substr(0, size);
  const bool integer = value.ends_with('i') || (value.ends_with('u') && !value.starts_with('-'));
  if (integer ? formats::parse_integer(value.substr(0, size - 1)).has_value()
              : formats::parse_real(value).has_value() || formats::parse_boolean(value).ok())
    return size;
  return {Errc::malformed, formats::excerpt(value) +
                               " is no finite number, signed 64-bit integer, boolean or text in "
                               "quotes"};
}

}  // namespace

std::size_t find_unescaped(std::string_view text, char delimiter) {
  std::size_t at = text.find(delimiter);
  while (at != text.npos && at > 0 && text[at - 1] == '\\') at = text.find(delimiter, at + 1);
  return std::min(at, text.size());
}

Result<std::size_t> split_point_line(std::string_view text, PointLine& out) {
  const auto from = [text](const char* place) {
    return text.substr(static_cast<std::size_t>(place - text.data()));
  };
  std::string_view line = without_blanks(first_line_of(text));  // the rest of the present line
  out.series = line.substr(0, find_unescaped(line, ' '));
  out.fields.clear();
  out.time.reset();
  line = without_blanks(line.substr(out.series.size()));
  while (true) {
    const std::string_view key = line.substr(0, find_unescaped(line, '='));
    if (key.size() == line.size() || find_unescaped(key, ' ') < key.size() ||
        find_unescaped(key, ',') < key.size())
      return {Errc::malformed, "a field such as value=1 is missing"};
    DUNLIN_TRY(formats::check_field_name(key));
    line.remove_prefix(key.size() + 1);
    const bool quoted = line.starts_with('"');
    const std::string_view rest = from(line.data());
    DUNLIN_ASSIGN(const std::size_t size, quoted ? quoted_size(rest) : bare_size(line));
    out.fields.emplace_back(key.data(), key.size() + 1 + size);
    line = size <= line.size() ? line.substr(size) : first_line_of(rest.substr(size));
    if (!line.starts_with(',')) break;
    line.remove_prefix(1);
  }
  if (!line.empty() && line[0] != ' ') return {Errc::malformed, "text follows a closing quote"};
  const std::string_view behind = from(line.data() + line.size());
  line = without_blanks(line);
  while (line.ends_with(' ')) line.remove_suffix(1);
  if (!line.empty()) out.time = formats::parse_integer(line);
  if (!line.empty() && !out.time)
    return {Errc::malformed, formats::excerpt(line) + " is not a timestamp"};
  const std::size_t end = behind.find('\n');
  return end == behind.npos ? text.size() : text.size() - behind.size() + end + 1;
}

Result<SortedSeries> sort_series(std::string_view series) {
  SortedSeries sorted{std::string(series.substr(0, find_unescaped(series, ','))), ""};
  if (sorted.text.empty()) return {Errc::malformed, "the measurement is missing"};
  std::vector<std::string_view> tags;
  for (series.remove_prefix(sorted.text.size()); !series.empty();) {
    series.remove_prefix(1);
    const std::string_view tag = series.substr(0, find_unescaped(series, ','));
    series.remove_prefix(tag.size());
    const std::size_t equals = find_unescaped(tag, '=');
    if (equals == 0 || equals + 1 >= tag.size())
      return {Errc::malformed, formats::excerpt(tag) + " is not a tag such as room=hall"};
    if (tag.substr(0, equals) != kDatabaseTag) {
      tags.push_back(tag);
      continue;
    }
    sorted.database.clear();
    for (const char c : tag.substr(equals + 1)) {
      if ((c == ',' || c == '=' || c == ' ') && sorted.database.ends_with('\\'))
        sorted.database.pop_back();
      sorted.database += c;
    }
  }
  std::ranges::sort(tags);
  for (const std::string_view tag : tags) sorted.text.append(",").append(tag);
  return sorted;
}

}  // namespace dunlin::cli
