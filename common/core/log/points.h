#pragma once

#include <string>
#include <string_view>

// Readings that clients of InfluxDB write are points (docs/decisions/0011). A point is an ordinary
// reading with the tag `_db`. It replaces earlier points of its series and time, field by field.
// Its stream has the exact name of its measurement, such as "%", which inputs would turn into "_".
namespace dunlin {

// The tag that names a point's database.
inline constexpr std::string_view kDatabaseTag = "_db";
// The field with the nanoseconds that a point's time has beyond its microseconds, 1 to 999. It is
// missing if there are none. It is a part of the time, and not a measured value.
inline constexpr std::string_view kNanosField = "_ns";

// Returns the value of the tag `_db`: "home" for the default retention policy, else "home/policy".
// A bucket of InfluxDB 2 has this form already, so pass it without a policy.
inline std::string database_name(std::string_view database, std::string_view policy = {}) {
  std::string name(database);
  if (!policy.empty()) name.append("/").append(policy);
  for (const std::string_view usual : {"/autogen", "/default", "/"}) {
    if (name.ends_with(usual)) return name.substr(0, name.size() - usual.size());
  }
  return name;
}

}  // namespace dunlin
