#pragma once

#include "common/node/node_view.h"
#include "common/series/corrections/replacements.h"

namespace dunlin::api {

// Reads the replacements for the log at `database`. If that fails, logs it and returns none.
series::Replacements replacements_of(const std::string& database);

// Gives each node the name by which people know it. Leaves out what nobody has to look after any
// more: replaced boards unless they are connected, and the silence of retired sensors.
node::NodeReport in_service(node::NodeReport report, const std::string& database);

}  // namespace dunlin::api
