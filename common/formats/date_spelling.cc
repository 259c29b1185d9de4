#include "common/formats/date_spelling.h"

#include <algorithm>
#include <optional>

#include "common/base/text/text.h"
#include "common/base/time/time_parser.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

constexpr DateOrder kDateOrders[] = {DateOrder::dmy, DateOrder::mdy, DateOrder::ymd};
constexpr std::string_view kDateDigits = "0123456789";
constexpr std::string_view kDateLetters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

// Removes and returns the leading characters of `text` that are in `set`.
std::string_view take_any(std::string_view& text, std::string_view set) {
  const std::string_view taken = text.substr(0, text.find_first_not_of(set));
  text.remove_prefix(taken.size());
  return taken;
}

// Removes and returns the first of `words` with which `text` begins, or "".
std::string_view take_word(std::string_view& text, std::initializer_list<std::string_view> words) {
  for (const std::string_view word : words) {
    if (!text.starts_with(word)) continue;
    text.remove_prefix(word.size());
    return word;
  }
  return {};
}

// Returns whether a list such as " jan feb " has the first three letters of `word`.
bool is_listed(std::string_view list, std::string_view word) {
  return list.find(" " + lower(word.substr(0, 3)) + " ") != list.npos;
}

// Removes the date from `text`, and returns its pattern or "".
std::string take_date(std::string_view& text, DateOrder order) {
  std::array<std::string_view, 3> parts;
  std::array<std::string, 3> gaps;
  bool has_name = false;
  const std::string_view fields = order == DateOrder::dmy   ? "dmy"
                                  : order == DateOrder::mdy ? "mdy"
                                                            : "ymd";
  std::string pattern;
  for (std::size_t i = 0; i < parts.size(); ++i) {
    parts[i] = take_any(text, kDateDigits);
    const std::size_t digits = parts[i].size();
    if (i == 0 && digits == 8 && order == DateOrder::ymd && !text.empty()) return "%Y%m%d";
    if (fields[i] == 'm' && digits == 0) {
      has_name = is_listed(" jan feb mar apr may jun jul aug sep oct nov dec ",
                           take_any(text, kDateLetters));
      if (!has_name) return "";
      pattern += "%b";
    } else if (fields[i] == 'y' ? digits == 2 || digits == 4 : digits == 1 || digits == 2) {
      pattern += {'%', digits == 4 ? 'Y' : fields[i]};
    } else {
      return "";
    }
    gaps[i] = take_word(text, {"年", "月", "日", "년", "월", "일"});
    if (i < 2) gaps[i] += take_any(text, " ./-,");
    if (i < 2 && gaps[i].empty() && !has_name && text.find_first_of(kDateLetters) != 0) return "";
    pattern += gaps[i];
  }
  const bool short_year = parts[fields.find('y')].size() == 2;
  if (has_name) return short_year && order == DateOrder::ymd ? "" : pattern;
  // Refuse versions such as 1.2.10, and lists of numbers.
  const bool padded = std::ranges::all_of(parts, [](auto part) { return part.size() > 1; });
  if (short_year && !padded && (order == DateOrder::ymd || (gaps[0] != "/" && text.empty())))
    return "";
  const bool is_list = gaps[0] == "," || (gaps[0] == " " && parts[0].size() != 4);
  return is_list ? "" : pattern;
}

// Returns the pattern of a time of day with an optional offset, or "".
std::string clock_pattern(std::string_view text) {
  const std::size_t digits = take_any(text, kDateDigits).size();
  std::string pattern;  // of what follows the hour
  if (digits == 4 || digits == 6) {
    pattern = digits == 4 ? "%M" : "%M%S";
  } else if (digits == 0 || digits > 2) {
    return "";
  } else if (const std::string_view gap = take_word(text, {":", ".", "-"}); !gap.empty()) {
    const std::size_t minute_digits = take_any(text, kDateDigits).size();
    pattern.append(gap).append("%M");
    if (!take_word(text, {gap}).empty()) {
      if (take_any(text, kDateDigits).empty()) return "";
      pattern.append(gap).append("%S");
    } else if (minute_digits != 2) {
      return "";
    }
  }
  if (pattern.ends_with('S') && !take_word(text, {".", ","}).empty()) take_any(text, kDateDigits);
  const bool has_minutes = !pattern.empty();
  pattern.append(take_any(text, " ")).append(take_word(text, {"\u202f", "\u00a0"}));
  const bool has_half = !take_word(text, {"AM", "PM", "am", "pm", "Am", "Pm"}).empty();
  if (!has_half && !has_minutes) return "";
  pattern.insert(0, has_half ? "%I" : "%H");
  if (has_half) pattern.append("%p").append(take_any(text, " "));
  if (text.empty() || text == "Uhr") return pattern.append(text);
  if (text == "Z" || text == "UTC" || text == "GMT") return pattern + "%z";
  pattern += take_word(text, {"UTC", "GMT"});
  if (take_word(text, {"+", "-"}).empty() || take_any(text, "0123456789:").empty()) return "";
  return text.empty() ? pattern + "%z" : "";
}

}  // namespace

std::string date_pattern(std::string_view text, DateOrder order) {
  constexpr std::size_t kBytesMin = 6, kBytesMax = 64;
  if (text.size() < kBytesMin || text.size() > kBytesMax) return "";
  std::string pattern = take_date(text, order);
  if (pattern.empty() || text.empty()) return pattern;
  const std::size_t before = text.size();
  if (text.starts_with(". ")) pattern += take_word(text, {"."});
  pattern += take_any(text, " ,_-Tt");
  pattern += take_word(text, {"at ", "um "});
  const std::string clock = text.size() < before ? clock_pattern(text) : "";
  return clock.empty() ? "" : pattern + clock;
}

bool looks_like_date(std::string_view text) {
  return std::ranges::any_of(kDateOrders,
                             [&](DateOrder order) { return !date_pattern(text, order).empty(); });
}

bool looks_like_clock(std::string_view text) {
  const std::string pattern = clock_pattern(text);
  return pattern.starts_with("%I") || pattern.starts_with("%H:") || pattern.starts_with("%H.%M.");
}

std::string_view moment_in(std::string_view cell) {
  std::string_view rest = cell;
  const std::string_view word = take_any(rest, kDateLetters);
  if (!word.empty() && is_listed(" mon tue wed thu fri sat sun mo di mi do fr sa so ", word) &&
      !take_any(rest, "., ").empty())
    cell = rest;
  const std::size_t colon = cell.find(':');
  if (colon == cell.npos) return cell;
  if (const std::size_t end = std::min(cell.find(" - ", colon), cell.find("\u2013", colon));
      end != cell.npos)
    return without_blanks(cell.substr(0, end));
  // In a cell of its own, 10:00-10:15 is a period, and no time with an offset.
  const bool is_period = colon <= 2 && cell.size() > colon + 3 && cell[colon + 3] == '-';
  return is_period ? cell.substr(0, colon + 3) : cell;
}

DateOrderGuess::DateOrderGuess(std::string_view column) : column_(lower(column)) {}

void DateOrderGuess::add(std::string_view text) {
  for (const DateOrder order : kDateOrders) {
    const std::optional<TimeParser> parser = TimeParser::with_pattern(date_pattern(text, order));
    const auto index = static_cast<std::size_t>(order);
    if (parser && parser->parse(text) && ++counts_[index] == 1) examples_[index] = text;
  }
}

std::vector<DateOrder> DateOrderGuess::orders() const {
  const std::size_t most = std::ranges::max(counts_);
  std::vector<DateOrder> best;
  for (const DateOrder order : kDateOrders) {
    if (most > 0 && counts_[static_cast<std::size_t>(order)] == most) best.push_back(order);
  }
  if (best.size() < 2) return best;
  const std::size_t day = std::min(column_.find("dd"), column_.find("tt")),
                    month = column_.find("mm"),
                    year = std::min(column_.find("yy"), column_.find("jj"));
  if (std::max({day, month, year}) != column_.npos) {
    const DateOrder named = year < day    ? DateOrder::ymd
                            : day < month ? DateOrder::dmy
                                          : DateOrder::mdy;
    if (std::ranges::count(best, named) > 0) return {named};
  }
  // With points, the day comes before the month in all usual locales.
  if (best[0] == DateOrder::dmy && date_pattern(examples_[0], DateOrder::dmy).starts_with("%d."))
    std::erase(best, DateOrder::mdy);
  return best;
}

const std::string& DateOrderGuess::example() const {
  const std::vector<DateOrder> best = orders();
  return examples_[best.empty() ? 0 : static_cast<std::size_t>(best[0])];
}

}  // namespace dunlin::formats
