#pragma once

#include "gateway/feature.h"
#include "gateway/manage/controller.h"

namespace dunlin::gateway {

// Explains why a device has not confirmed its desired state.
std::string why_waiting(const FleetView& view, const fleet::Device& device);

// Lists the devices of a rollout with their states, the time that each took, and the reasons.
SqlResult rollout_report(const FleetView& view, const fleet::Plan::Rollout& rollout,
                         const Moment& now);

// Adds /v1/settings, /v1/results and /v1/rollouts (docs/internals/management.md, "HTTP"). The
// controller must outlive the routes.
void add_device_endpoints(Context& context, Controller& controller);

}  // namespace dunlin::gateway
