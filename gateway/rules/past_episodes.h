#pragma once

#include "common/web/api/read/query_pool.h"
#include "gateway/manage/controller.h"

namespace dunlin::gateway {

// Answers GET /v1/episodes: when a condition would have fired, by the stored readings
// (docs/internals/rules.md, "Testing a rule"). Thread-safe.
class PastEpisodes {
 public:
  // `controller` must outlive this object. `stop` ends all running requests.
  PastEpisodes(std::string log_path, std::string data_dir, Controller& controller,
               std::stop_token stop);

  // Returns a deferred response at once.
  http::Response answer(const http::Request& request);

 private:
  Result<SqlResult> find(query::Reader& reader, const http::Request& request) const;

  const std::string data_dir_;
  Controller& controller_;
  api::QueryPool pool_;  // comes last, because its threads use the other members
};

}  // namespace dunlin::gateway
