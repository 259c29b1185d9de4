#pragma once

#include <functional>

#include "common/api/http_api.h"
#include "common/base/config/table.h"
#include "common/feature/context.h"
#include "common/series/corrections/rewrite.h"
#include "common/tables/service/agreement.h"

namespace dunlin::gateway {

using feature::Context;
using feature::Permission;

// What a feature may change before the gateway opens its database.
struct Setup {
  LogDatabaseOptions& database;
  tables::StartAgreement agreement = {};  // writes the agreed tables; may be empty
  // A feature after `history` may set this function. Compaction calls it on its own thread.
  series::OnRewrite* on_rewrite = nullptr;
};

// A part of the gateway that attaches to the running node (CONTRIBUTING.md, "Add an endpoint").
//
// The folder gateway/NAME defines `Feature NAME_feature(config::Table& root)`. That function reads
// the feature's sections of the configuration, and does nothing else, because `dunlin-gateway
// check` calls it, too. The features start in the order of their list in gateway/CMakeLists.txt.
struct Feature {
  std::function<void(Setup&)> prepare = {};  // may be empty
  // An error ends the gateway. Give threads to Context::keep(), so that they stop in time.
  std::function<Result<void>(Context&)> start;
  // Runs once the HTTP API has started. Parts that it keeps may call Context::status(), because
  // they end before all other parts. May be empty.
  std::function<void(Context&)> serve = {};
};

// Returns the HTTP API, whose guard and queries all features share. Call it while a feature starts.
inline api::HttpApi& api_of(const Context& context) {
  return *context.find<api::HttpApi>();
}

// Returns the rows as JSON, or the error as a problem.
http::Response respond(const Result<SqlResult>& table);
// Returns the response to an error of a write to the tables fleet_*.
http::Response plan_problem(Error error);
// Returns a new id for a command, rollout or correction. Later ids sort after earlier ones.
std::string new_id(UtcMicros now);

}  // namespace dunlin::gateway
