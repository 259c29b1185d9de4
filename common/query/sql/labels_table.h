#pragma once

#include "common/query/series_names.h"
#include "common/series/snapshot.h"

namespace dunlin::query {

// Registers the table device_labels(device, node, label), with a row for each label that a device
// of the catalog has now.
Result<void> register_device_labels(Snapshot& context);

}  // namespace dunlin::query
