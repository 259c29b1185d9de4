#pragma once

#include "common/api/auth/guard.h"
#include "common/api/read/queries.h"
#include "common/feature/context.h"

namespace dunlin::api {

// Adds the endpoints that change settings, labels, rules, commands, rollouts, names and
// replacements, and those that list commands (docs/reference/http.md, "Management"). They are not a
// feature of the gateway, because the operator's agent writes the plan, too. `context` must have
// tables, and outlive the routes.
void add_plan_endpoints(std::vector<feature::Route>& routes, const feature::Context& context,
                        Guard& guard, const std::shared_ptr<Queries>& queries);

// Returns a new id for a command, rollout or correction. Later ids sort after earlier ones.
std::string new_id(UtcMicros now);
// Returns the response to an error of a write to the tables fleet_*.
http::Response plan_problem(Error error);

}  // namespace dunlin::api
