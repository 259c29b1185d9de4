#pragma once

#include <algorithm>
#include <string>
#include <string_view>

#include "dunlin/stream.h"

// Readings that clients of InfluxDB write are points (docs/decisions/0011). A point is an ordinary
// reading with the tag `_db`. It replaces earlier points of its series and time, field by field.
// Its stream has the exact name of its measurement, such as "%", which inputs would turn into "_".
namespace dunlin {

// The tag that names a point's database.
inline constexpr std::string_view kDatabaseTag = "_db";
// The field with the nanoseconds that a point's time has beyond its microseconds, 1 to 999. It is
// missing if there are none. It is a part of the time, and not a measured value.
//
// The value 0 makes a reading a point without a database. Inputs store forecasts that way, because
// a tag would move them to another series.
inline constexpr std::string_view kNanosField = "_ns";

// A schema has each name once. So a field gets this suffix in a point that has a tag of its name.
inline constexpr std::string_view kFieldSuffix = "::field";
inline std::string_view written_field_name(std::string_view stored) {
  if (stored.size() > kFieldSuffix.size() && stored.ends_with(kFieldSuffix))
    stored.remove_suffix(kFieldSuffix.size());
  return stored;
}

// A stream with more tags and fields may become sparse (replication/sparse_stream.h).
inline constexpr std::size_t kNarrowFieldsMax = 64;

// Returns whether readings of this schema can be points. Their summaries are none.
inline bool defines_points(const StreamSchema& schema) {
  return !schema.name.starts_with('@') && std::ranges::any_of(schema.fields, [](const Field& each) {
    return each.type == FieldType::tag && each.name == kDatabaseTag;
  });
}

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
