#pragma once

#include "gateway/sinks/sink.h"

namespace dunlin::gateway {

// Compares the readings that the gateway stores for the time since `from` with the rows of a sink's
// output. Returns one row for each device, with the columns of GET /v1/sinks/check
// (docs/reference/http.md). Decodes all these readings and waits for the output, so it may take
// many seconds.
Result<SqlResult> check_sink(const Sink& sink, const std::string& log_path, UtcMicros from,
                             const std::stop_token& stop);

}  // namespace dunlin::gateway
