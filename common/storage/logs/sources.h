#pragma once

#include <string>
#include <vector>

#include "common/core/log/stored.h"
#include "common/storage/sqlite.h"

namespace dunlin::storage {

// Records the read position of each input source, such as a file, in the table `meta`. Keeps the
// thousand most recently read sources.
Result<void> keep_sources(Connection& db, const std::vector<ReadSource>& sources);

// Returns how far a source was read; the beginning for an unknown source. Another connection may
// write the database meanwhile.
Result<SourcePosition> read_source(const std::string& path, const std::string& source);

}  // namespace dunlin::storage
