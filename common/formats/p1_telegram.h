#pragma once

#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin::formats {

// Joins the lines from the P1 port of a smart meter (DSMR 2.2 to 5, eMUCs) into telegrams. A
// telegram begins with "/" and ends with "!". From DSMR 4 on, a CRC follows.
class P1Telegram {
 public:
  // Takes a line without its end. Returns the telegram that this line completes, with CR LF after
  // each line, or else "". It stays valid until the next call. Skips lines between telegrams.
  // Returns an error for a telegram that is cut off, too long, or has a wrong CRC.
  Result<std::string_view> add(std::string_view line);

 private:
  std::string text_;
  bool open_ = false;
};

}  // namespace dunlin::formats
