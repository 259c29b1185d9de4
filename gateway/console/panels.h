#pragma once

#include "common/query/query.h"
#include "common/series/corrections/correction.h"

namespace dunlin::gateway {

// Gives the parameters of a page of Explore, such as `stream=air&field=t&tag.room=hall`, the names
// that renames have left. Returns them as they are if no name changes, or if they are malformed.
std::string present_parameters(const std::string& query, const series::Corrections& corrections);

// Answers GET /v1/panels. Has the errors of Reader::query().
Result<query::Table> list_panels(query::Reader& reader);

}  // namespace dunlin::gateway
