#pragma once

#include <nlohmann/json_fwd.hpp>

#include "common/base/time/time.h"
#include "common/feature/appender.h"

// The form of POST /v1/readings with "stream", "columns" and "rows".
namespace dunlin::api {

struct PostedColumns {
  feature::PostedReadings readings;
  bool timed = false;  // false: the client sent no timestamps
};
// Returns `invalid_argument` with the first error.
Result<PostedColumns> parse_posted_columns(const std::string& body);
Result<PostedColumns> posted_columns_in(const nlohmann::json& body);
// Returns whether a body is meant to have this form, and not plain objects.
bool is_posted_columns(const std::string& body);

// Returns `invalid_argument` for a name that an input would change.
Result<void> check_stream_name(const std::string& name);

}  // namespace dunlin::api
