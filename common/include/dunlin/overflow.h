#pragma once

#include <cstdint>
#include <string_view>

namespace dunlin {

// What an agent does when a log reaches its storage limit before enough gateways have acknowledged
// the oldest readings. The agent reports any readings it drops as lost.
enum class Overflow : std::uint8_t {
  drop_oldest,
  refuse_new,      // appends fail with storage_full
  drop_alternate,  // thins out old data by dropping every other range in the log's older half
};
std::string_view to_string(Overflow overflow);

}  // namespace dunlin
