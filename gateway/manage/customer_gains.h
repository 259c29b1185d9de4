#pragma once

#include <string>
#include <vector>

#include "common/api/auth/guard.h"
#include "common/series/device_labels.h"
#include "gateway/feature.h"

// Finds the changes that would show a customer earlier readings (docs/reference/http.md,
// "Customers"). Both functions return a warning for the user, or "" if the change needs none.
namespace dunlin::gateway {

// Describes what happens if `new_node` replaces `old_node`.
Result<std::string> gains_by_replacement(const Context& context, api::Guard& guard,
                                         const NodeId& old_node, const NodeId& new_node);

// Describes what happens if these rows are added to fleet_labels. The first labels of a device need
// no warning, because its readings have belonged to no customer.
Result<std::string> gains_by_labels(const Context& context, api::Guard& guard,
                                    const std::vector<series::Label>& changed);

}  // namespace dunlin::gateway
