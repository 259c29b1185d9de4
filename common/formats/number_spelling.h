#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin::formats {

// Rewrites a number as people spell it into the form of number.h: "1 234,5" becomes "1234.5". Knows
// separators of thousands, typographic signs, and negative numbers such as "(3.25)" and "3.25-".
// Returns nothing if the text is no number with the decimal sign `decimal`.
std::optional<std::string> plain_number(std::string_view text, char decimal);
// Returns whether a text is such a number with either decimal sign.
bool is_spelled_number(std::string_view text);

// A number with its unit, such as "1.20 kW", which is `number` * 10^`exponent` W.
struct Quantity {
  std::string_view number, unit;
  int exponent = 0;
};
// Returns nothing unless a well-known unit follows the number. `number` points into `text`.
std::optional<Quantity> split_quantity(std::string_view text);

// Learns from the numbers of a file whether 1.021 and 1,021 are fractions or thousands.
class NumberSpelling {
 public:
  NumberSpelling() = default;
  // `decimal_comma` is what the user has said.
  NumberSpelling(char delimiter, std::optional<bool> decimal_comma)
      : delimiter_(delimiter), decimal_comma_(decimal_comma) {}

  void note(std::string_view text);
  // Returns `config` if a noted number is ambiguous, or if plain() turns out to have misread one.
  Result<void> check() const;
  // Returns a noted number such as 1.021 if no other one shows a decimal sign, else "".
  std::string unconfirmed() const { return saw_point_ || saw_comma_ ? "" : point_.example; }
  // Returns a noted number in the form of number.h, and any other text as it is. The view is valid
  // until the next call.
  std::string_view plain(std::string_view text);

 private:
  struct Doubt {
    std::string example;  // such as 1.021
    char read_with = 0;   // the decimal sign that plain() has assumed
  };
  char decimal_sign_of(char sign) const;

  char delimiter_ = ',';
  std::optional<bool> decimal_comma_;
  bool saw_point_ = false, saw_comma_ = false;  // as decimal signs
  bool saw_thousands_ = false;                  // such as 1.021,5 or 1.021.000
  Doubt point_, comma_;
  std::string plain_;
};

}  // namespace dunlin::formats
