#pragma once

#include "common/api/http_api.h"

namespace dunlin::agent {

// Starts the HTTP API of an agent, which the context owns. Asked for something that only a gateway
// does, the API says where to find one.
Result<api::HttpApi*> start_http_api(feature::Context& context);

}  // namespace dunlin::agent
