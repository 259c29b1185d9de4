#pragma once

#include "common/node/node_view.h"
#include "common/series/corrections/replacements.h"

namespace dunlin::api {

// Reads the replacements for the log at `database`. If that fails, logs it and returns none.
series::Replacements replacements_of(const std::string& database);

// Gives each board that replaces another the name of the device. Leaves out replaced boards unless
// they are connected, because nobody has to look after them any more.
node::NodeReport in_service(node::NodeReport report, const std::string& database);

}  // namespace dunlin::api
