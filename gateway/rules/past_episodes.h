#pragma once

#include "common/api/read/queries.h"
#include "common/feature/context.h"
#include "gateway/manage/controller.h"

namespace dunlin::gateway {

// Answers GET /v1/episodes: when a condition would have fired, by the stored readings
// (docs/internals/rules.md, "Testing a rule"). Thread-safe.
class PastEpisodes {
 public:
  // `context` must have the Controller, and outlive this object.
  explicit PastEpisodes(feature::Context& context);

  // Returns a deferred response at once.
  http::Response answer(const http::Request& request);

 private:
  // Sets `is_query` if the rows are those that a query returns now.
  Result<SqlResult> find(query::Reader& reader, const http::Request& request, bool& is_query) const;

  const std::string data_dir_;
  const bool alone_;  // the gateway has no broker
  Controller& controller_;
  api::Queries queries_;  // comes last, because its threads use the other members
};

}  // namespace dunlin::gateway
