#pragma once

#include <functional>
#include <nlohmann/json_fwd.hpp>
#include <vector>

#include "common/api/auth/guard.h"
#include "gateway/users/password_queue.h"

namespace dunlin::api {

// Returns the routes for signing in and out, and for managing accounts and tokens. `add_addresses`
// adds the addresses of the console to an administrator's /v1/session. The other arguments must
// outlive the routes.
std::vector<feature::Route> access_routes(const feature::Context& context, Guard& guard,
                                          PasswordQueue& queue,
                                          std::function<void(nlohmann::json&)> add_addresses);

}  // namespace dunlin::api
