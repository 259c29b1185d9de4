#pragma once

#include <optional>
#include <string>
#include <string_view>

namespace dunlin::formats {

// The zone that a file states for its times.
struct StatedZone {
  std::string name;
  // Whether TimeZone::from(name) is the zone. "Time (CET)" may or may not include summer time.
  bool is_exact = false;
};

// Returns the zone in a title or a column's name, such as "Date Time, GMT -07:00" or "time_utc".
std::optional<StatedZone> zone_named_in(std::string_view text);
// Returns the zone in a cell that belongs to one time, such as "Europe/Berlin", "+01:00" or "EDT".
std::optional<StatedZone> zone_of_cell(std::string_view cell);
// Removes an abbreviation such as "CET" from the end of a time, and returns its zone.
std::optional<StatedZone> take_zone_suffix(std::string& time);

}  // namespace dunlin::formats
