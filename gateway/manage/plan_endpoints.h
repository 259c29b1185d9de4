#pragma once

#include <nlohmann/json_fwd.hpp>

#include "common/fleet/fleet_tables.h"
#include "gateway/feature.h"
#include "gateway/manage/settings_writer.h"

namespace dunlin::gateway {

// Adds the endpoints that change settings, labels, metadata, commands, rollouts, names and
// replacements, and those that list commands (docs/reference/http.md, "Management"). `settings`
// must outlive the routes.
void add_plan_endpoints(Context& context, const SettingsWriter& settings);

// Adds a route that changes the plan in the name of its client, and answers with JSON.
using ChangePlan =
    std::function<Result<nlohmann::json>(const fleet::PlanWriter&, const http::Request&)>;
void add_plan_route(Context& context, const char* method, const char* path, ChangePlan change,
                    Permission needed = Permission::write);

// Returns NAME of a path such as /v1/rules/NAME.
std::string name_in_path(const http::Request& request);
// Refuses scopes that name only microcontrollers, which lack the `wanted` thing. A wider scope may
// gain other devices later.
Result<void> check_supported(const Context& context, const std::vector<std::string>& scopes,
                             const std::string& wanted);

}  // namespace dunlin::gateway
