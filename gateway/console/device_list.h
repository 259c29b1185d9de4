#pragma once

#include "common/feature/context.h"

namespace dunlin::gateway {

// Answers GET /v1/devices (docs/reference/http.md, "Devices").
http::Response list_devices(const feature::Context& context, const http::Request& request);

}  // namespace dunlin::gateway
