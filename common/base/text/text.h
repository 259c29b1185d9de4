#pragma once

#include <charconv>
#include <concepts>
#include <optional>
#include <string>
#include <string_view>

namespace dunlin {

// Converts ASCII letters to lower case, whatever the locale.
std::string lower(std::string_view text);

// Returns whether `text` means a missing value: empty, NA, NaN, Inf, null and the like, in any
// case.
bool is_missing(std::string_view text);

// Puts a text in double quotes and doubles those within it, as SQL names and CSV cells need.
std::string double_quoted(std::string_view text);

// Puts an apostrophe before a text that a spreadsheet would run as a formula, such as =1+2. Texts
// that already have apostrophes there get another one, so that unescape_formula() restores every
// text. Numbers such as -1.5 stay as they are.
std::string escape_formula(std::string_view text);
std::string_view unescape_formula(std::string_view cell);

// Returns a text such as "1 device" or "3 devices". Pass `plural` unless it just adds an "s".
template <std::integral Number>
std::string count_of(Number number, const std::string& thing, const std::string& plural = "") {
  return std::to_string(number) + " " +
         (number == 1      ? thing
          : plural.empty() ? thing + "s"
                           : plural);
}

// Parses a number. Returns nothing if the text has anything else, or if the number does not fit.
// An integer may have a base other than 10.
template <typename Number>
std::optional<Number> number_from(std::string_view text, auto... base) {
  Number value{};
  const char* const end = text.data() + text.size();
  const auto [rest, error] = std::from_chars(text.data(), end, value, base...);
  if (error != std::errc() || rest != end) return std::nullopt;
  return value;
}

// Returns a text as a literal of SQL.
inline std::string single_quoted(std::string_view text) {
  std::string quoted = "'";
  for (const char c : text) quoted.append(c == '\'' ? 2 : 1, c);
  return quoted + "'";
}

// Returns the texts of a container, with `between` between each two.
template <typename Texts>
std::string joined(const Texts& texts, std::string_view between = ", ") {
  std::string all;
  for (bool first = true; const auto& text : texts) {
    if (!first) all += between;
    all += text;
    first = false;
  }
  return all;
}

}  // namespace dunlin
