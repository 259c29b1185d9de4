#pragma once

#include "gateway/feature.h"
#include "gateway/manage/controller.h"

namespace dunlin::gateway {

// Serves the devices' configurations at /v1/configuration, and checks new settings against them
// (docs/internals/management.md, "Configurations"). The controller must outlive the routes.
void attach_configurations(Context& context, Controller& controller);

}  // namespace dunlin::gateway
