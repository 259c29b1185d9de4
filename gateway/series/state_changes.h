#pragma once

#include "common/query/query.h"
#include "common/query/request.h"

namespace dunlin::gateway {

// Sends the newest changes of the selected fields within the request's range of time, the newest
// first (docs/reference/http.md, "Changes of states"). Errors: those of SeriesCursor and of `out`.
Result<void> send_changes(query::Reader& reader, const query::SeriesRequest& question,
                          query::RowSink& out);

}  // namespace dunlin::gateway
