#include "common/expression/spelling.h"

#include <algorithm>
#include <cstdlib>
#include <utility>

#include "common/base/text/text.h"
#include "common/base/text/units.h"

namespace dunlin::expression {

namespace {

constexpr std::pair<std::string_view, std::string_view> kUnitsInWords[] = {
    {"second", "s"},  {"seconds", "s"}, {"sec", "s"},  {"secs", "s"},  {"minute", "m"},
    {"minutes", "m"}, {"mins", "m"},    {"hour", "h"}, {"hours", "h"}, {"hr", "h"},
    {"hrs", "h"},     {"day", "d"},     {"days", "d"}, {"week", "w"},  {"weeks", "w"},
    {"month", "mo"},  {"months", "mo"}, {"year", "y"}, {"years", "y"}};

}  // namespace

std::optional<DurationInWords> duration_in_words(std::string_view text) {
  const std::size_t digits = text.find_first_not_of("0123456789.");
  const std::size_t begin = text.find_first_not_of(' ', digits);
  if (digits == 0 || begin == std::string_view::npos) return std::nullopt;
  const std::size_t end = std::min(text.find_first_of(" \t\r\n)", begin), text.size());
  const std::string number(text.substr(0, digits)), word(text.substr(begin, end - begin));
  for (const auto& [name, unit] : kUnitsInWords) {
    if (name == lower(word)) return DurationInWords{end, number + std::string(unit)};
  }
  if (begin > digits && !word.empty() && parse_duration(number + word).ok())
    return DurationInWords{end, number + word};
  return std::nullopt;
}

std::optional<Error> misspelt_number(std::string_view text) {
  if (text.starts_with("−") || text.starts_with("–"))
    return refusal("write the minus as a plain \"-\"");
  std::string_view number = text.substr(0, text.find_first_not_of("-0123456789.,"));
  number = number.substr(0, number.find_last_of("0123456789") + 1);
  const std::size_t comma = number.find(',');
  if (comma == std::string_view::npos) return std::nullopt;
  const std::string quoted = '"' + std::string(number.substr(0, 32)) + '"';
  const std::string whole(number.substr(0, comma)), rest(number.substr(comma + 1));
  const int size = std::abs(number_from<std::int16_t>(whole).value_or(0));
  if (size > 0 && size < 1000 && rest.size() == 3 && number_from<unsigned>(rest))
    return refusal(quoted + " can mean " + whole + rest + " or " + whole + "." + rest +
                   "; write one of these");
  return refusal(quoted + " has a comma; write a number here like 21.5 or 1840");
}

}  // namespace dunlin::expression
