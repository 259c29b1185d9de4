#pragma once

#include "common/series/catalog.h"
#include "common/series/catalog/definition_reader.h"
#include "common/series/catalog/log_list.h"

namespace dunlin::series {

// Gives the logs their definitions and boots, and removes the logs that have no definitions yet.
// Then builds the indexes by device and by stream. They point into Data::logs, so no log may move
// afterwards.
void index_logs(const RevokedNodes& revoked, const Declarations& declarations,
                Catalog::Data& catalog);

}  // namespace dunlin::series
