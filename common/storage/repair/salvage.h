#pragma once

#include <string>

#include "common/storage/logs/log_store.h"

namespace dunlin::storage {

// Copies all segments and records of history that still verify from the damaged database of `node`
// at `path` into `fresh`, and counts the segments in `report`. Preserves epochs, acknowledgements,
// the running time and the record of deleted ranges. Writes gaps for what a gateway has lost.
// With a `signer` in the options of `fresh`, appends an empty entry to each own log of readings
// whose end is destroyed.
//
// Never modifies the damaged file. Finding nothing is not an error, but a failed write is. If an
// agent's disk fills up, returns a partial result and explains it in `report.reason`.
Result<void> salvage(const std::string& path, const NodeId& node, LogStore& fresh,
                     Verifier& verifier, LogStore::Salvage& report);

}  // namespace dunlin::storage
