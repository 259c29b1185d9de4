#pragma once

#include <nlohmann/json_fwd.hpp>

#include "common/http/message.h"
#include "gateway/corrections/endpoints.h"

namespace dunlin::gateway {

// Answers POST /v1/exchanges, which marks a step of a counter or removes marks
// (docs/reference/http.md, "Exchanges of meters"). Call it on a thread of the QueryPool. Returns
// `not_found` if the request selects no step or no mark.
Result<nlohmann::json> post_exchange(query::Reader& reader, const CorrectionWriter& writer,
                                     const http::Request& request);

}  // namespace dunlin::gateway
