#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

// Recognises dates as people spell them, such as "14.03.2026 10:00" or "Mar 14, 2026 1:05 PM".
namespace dunlin::formats {

enum class DateOrder : std::uint8_t { dmy, mdy, ymd };

// Returns the pattern of TimeParser for a date with an optional time of day, or "" if the text
// cannot have this order. Looks only at the form of the text, and not at the sizes of its numbers.
std::string date_pattern(std::string_view text, DateOrder order);
// Returns whether a text has the form of a date in any order.
bool looks_like_date(std::string_view text);
// Returns whether a text has the form of a time of day, such as "9:05" or "1:05:00 PM".
bool looks_like_clock(std::string_view text);

// Returns a cell without a leading day of the week, and without the end of a period such as
// "10:00 - 10:15".
std::string_view moment_in(std::string_view cell);

// Finds the order of day, month and year from the dates of a column.
class DateOrderGuess {
 public:
  // Some loggers name the column after its format, such as "dd/MM/yyyy", which settles a doubt.
  explicit DateOrderGuess(std::string_view column);

  void add(std::string_view text);
  // Returns the orders that fit the most dates: none if no text was a date, several in doubt.
  std::vector<DateOrder> orders() const;
  // Returns a date that fits the first of orders().
  const std::string& example() const;

 private:
  std::string column_;
  std::array<std::size_t, 3> counts_{};  // by DateOrder
  std::array<std::string, 3> examples_;
};

}  // namespace dunlin::formats
