#pragma once

#include "gateway/feature.h"
#include "gateway/manage/controller.h"

namespace dunlin::gateway {

// Serves the devices' configurations at /v1/configuration (docs/internals/management.md,
// "Configurations"). The controller must outlive the route.
void add_configuration_endpoint(Context& context, Controller& controller);

}  // namespace dunlin::gateway
