#pragma once

#include <cstdint>
#include <string>

namespace dunlin::page {

// These functions format numbers for people.
std::string count_text(double value);      // for example "12,345"
std::string measured_text(double value);   // for example "21.53", "-4.5" or "101325"
std::string bytes_text(double bytes);      // for example "68 kB" or "4.2 MB"
std::string seconds_text(double seconds);  // for example "12 ms", "74 s" or "24 h"
std::string rate_text(double bits);        // takes bits per second; for example "4.2 kbit/s"
std::string percent_text(double share);    // for example "5 %" or "99.97 %"

}  // namespace dunlin::page
