#pragma once

#include <map>

#include "gateway/remote_server.h"

namespace dunlin::gateway::remote_write {

// A series that gateways write for their own bookkeeping. Its values are positive whole numbers.
struct NotedSeries {
  std::map<std::string, std::string> labels;
  std::map<std::int64_t, std::int64_t> values;  // by their time in milliseconds
};
// Parses an answer of Prometheus's /api/v1/query, or returns `malformed`.
Result<std::vector<NotedSeries>> parse_answer(std::string_view answer);

// Evaluates PromQL at a time in seconds since 1970.
Result<std::vector<NotedSeries>> run_query(RemoteServer& server, std::string_view promql,
                                           std::int64_t time, const std::stop_token& stop);

}  // namespace dunlin::gateway::remote_write
