#pragma once

#include "common/api/read/result_stream.h"
#include "common/query/query.h"

namespace dunlin::api {

// Answers GET /v1/series (docs/reference/http.md, "Series"). The caller finishes `out`. An answer
// with more than `rows_in_memory` rows is computed in parts.
Result<void> send_series(const http::Request& request, query::Reader& reader,

                         ResultStream& out, std::size_t rows_in_memory = 100'000);

// Returns the conditions of a request's parameters tag.KEY=VALUE, one for each key.
std::vector<series::TagCondition> tag_conditions_of(const http::Request& request);

}  // namespace dunlin::api
