#include "common/base/config/typed_text.h"

#include <algorithm>
#include <initializer_list>
#include <utility>

#include "common/base/text/encoding.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"

namespace dunlin::config {

namespace {

std::string with_each_replaced(std::string text, std::initializer_list<std::string_view> all,
                               std::string_view by) {
  for (const std::string_view each : all) {
    std::string out;
    std::size_t from = 0;
    for (std::size_t at = 0; (at = text.find(each, from)) != text.npos; from = at + each.size())
      out.append(text, from, at - from).append(by);
    if (from > 0) text = std::move(out.append(text, from));
  }
  return text;
}

// What a line of TOML has outside its strings and its comment.
struct LineScan {
  std::string bare;
  std::string_view open;  // the quotes of a string that has not ended

  bool is_plain() const {
    return open.size() != 1 && std::ranges::all_of(bare, [](char c) { return (c & 0x80) == 0; });
  }
};

// Takes over a multi-line string that is open after the line `before`.
LineScan scan_line(std::string_view line, const LineScan& before) {
  constexpr std::string_view kQuotes[] = {R"(""")", "'''", "\"", "'"};
  LineScan scan{{}, before.open.size() > 1 ? before.open : ""};
  while (!line.empty() && (!scan.open.empty() || line.front() != '#')) {
    std::size_t size = 1;
    if (scan.open.empty()) {
      const auto* const quotes = std::ranges::find_if(
          kQuotes, [&](std::string_view each) { return line.starts_with(each); });
      if (quotes == std::end(kQuotes)) {
        scan.bare += line.front();
      } else {
        scan.open = *quotes;
        size = quotes->size();
      }
    } else if (line.starts_with(scan.open)) {
      // The text of a multi-line string may end with quotes.
      if (scan.open.size() > 1) size = line.find_first_not_of(line.front());
      scan.open = {};
    } else if (line.front() == '\\' && scan.open.front() == '"') {
      size = 2;
    }
    line.remove_prefix(std::min(size, line.size()));
  }
  return scan;
}

// Corrects the capitals in a line of an [[input]], whose keys and choices have none.
void correct_capitals(std::string& line, const std::string& bare) {
  const std::size_t equals = line.find('=');
  const std::size_t key_end = line.find_first_of(".=\"'{[#");
  if (equals == line.npos || (line[key_end] != '.' && key_end != equals)) return;
  const std::string words = lower(bare);
  const bool is_boolean = words.ends_with("=true") || words.ends_with("=false");
  const bool is_choice = words == "type=" || words == "preset=" || words == "format=";
  line.replace(0, key_end, lower(line.substr(0, key_end)));
  const bool has_bare_key = equals < line.find_first_of("\"'");
  if (has_bare_key && (is_boolean || (is_choice && !line.contains("${"))))
    line.replace(equals, line.npos, lower(line.substr(equals)));
}

void correct_lines(std::vector<std::string>& lines) {
  LineScan scan;
  bool in_input = false;
  for (std::string& line : lines) {
    const bool began_in_text = scan.open.size() > 1;
    if (!began_in_text && is_code_fence(line)) line.clear();
    if (!scan_line(line, scan).is_plain()) line = plain_spaces(std::move(line));
    if (!scan_line(line, scan).is_plain()) line = straight_quotes(std::move(line));
    scan = scan_line(line, scan);
    if (began_in_text) continue;
    std::erase_if(scan.bare, [](char c) { return c == ' ' || c == '\t'; });
    if (scan.bare.starts_with('[')) {
      const std::string header = lower(scan.bare);
      in_input = header == "[[input]]" || header == "[input]";
      if (in_input) line = "[[input]]";
    } else if (in_input) {
      correct_capitals(line, scan.bare);
    }
  }
}

// Returns whether a line fails because of its value, which has no quotes or brackets.
bool has_wrong_bare_value(const std::string& line) {
  const std::size_t equals = line.find('=');
  return equals != line.npos && line.find_first_of("\"'[{") == line.npos &&
         !parse_toml(line, "").ok() && parse_toml(line.substr(0, equals) + "=0", "").ok();
}

}  // namespace

Result<Tree> parse_typed_toml(std::string_view bytes, const std::string& name,
                              Mistake* syntax_error) {
  Mistake ignored;
  Mistake& mistake = syntax_error != nullptr ? *syntax_error : ignored;
  const auto refuse = [&](std::size_t line, const char* what) {
    mistake = {name, what, Mistake::Kind::other, static_cast<std::uint32_t>(line)};
    return Error{Errc::config, mistake.text()};
  };
  std::vector<std::string> lines = split_lines(decode_leniently(bytes));
  for (std::size_t i = 0; i < lines.size(); ++i) {
    if (!is_utf8(lines[i]) || lines[i].contains('\0'))
      return refuse(i + 1, "this is not UTF-8; save the file with the encoding UTF-8");
  }
  correct_lines(lines);
  std::string toml;
  for (const std::string& line : lines) toml.append(line).push_back('\n');
  Result<Tree> tree = parse_toml(toml, name, &mistake);
  if (!tree.ok() && mistake.line > 0 && mistake.line <= lines.size() &&
      has_wrong_bare_value(lines[mistake.line - 1]))
    return refuse(
        mistake.line,
        R"(write a text in quotes, as in type = "bh1750", and a number as in 0.1 or 0x76)");
  return tree;
}

std::vector<std::string> split_lines(std::string_view text) {
  std::vector<std::string> lines;
  while (!text.empty()) {
    lines.emplace_back(text.substr(0, text.find_first_of("\r\n")));
    text.remove_prefix(lines.back().size());
    if (text.starts_with('\r')) text.remove_prefix(1);
    if (text.starts_with('\n')) text.remove_prefix(1);
  }
  return lines;
}

std::string straight_quotes(std::string text) {
  text = with_each_replaced(std::move(text), {"“", "”", "„"}, "\"");
  return with_each_replaced(std::move(text), {"‘", "’", "‚"}, "'");
}

std::string plain_spaces(std::string text) {
  text = with_each_replaced(std::move(text), {"\u00a0", "\u202f"}, " ");
  return with_each_replaced(std::move(text), {"\ufeff", "\u200b"}, "");
}

bool is_code_fence(std::string_view line) {
  return line.substr(std::min(line.find_first_not_of(" \t"), line.size())).starts_with("```");
}

}  // namespace dunlin::config
