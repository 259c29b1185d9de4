#pragma once

#include <string>

#include "common/storage/log_store.h"

namespace dunlin::storage {

// Copies all segments that still verify from the damaged database at `path` into `fresh`, and
// counts them in `report`. Preserves epochs, acknowledgements and the record of deleted ranges.
// Never modifies the damaged file. Finding nothing is not an error, but a failed write is. If the
// disk fills up, returns a partial result and explains it in `report.reason`.
Result<void> salvage(const std::string& path, LogStore& fresh, Verifier& verifier,
                     LogStore::Salvage& report);

}  // namespace dunlin::storage
