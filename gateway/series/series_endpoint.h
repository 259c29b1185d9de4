#pragma once

#include "common/api/read/queries.h"
#include "common/api/read/result_stream.h"
#include "common/query/query.h"

namespace dunlin::gateway {

// Answers GET /v1/series (docs/reference/http.md, "Series") with a deferred response.
http::Response answer_series(api::Queries& queries, const http::Request& request);

// Writes the rows of that answer. The caller finishes `out`. An answer with more than
// `rows_in_memory` rows is computed in parts.
Result<void> send_series(const http::Request& request, query::Reader& reader,
                         api::ResultStream& out, std::size_t rows_in_memory = 100'000);

}  // namespace dunlin::gateway
