#pragma once

#include <string>
#include <vector>

#include "common/daemon/node_config.h"

namespace dunlin::agent {

inline constexpr const char* kImportHelp =
    "Import a CSV file: FILE [--stream NAME] [--dry-run] [--yes] "
    "[--column \"NAME=FIELD:TYPE:UNIT\"]. The keys of a csv input are options, too: --time, "
    "--time-format, --timezone, --delimiter, --decimal, --header, --skip-rows. Asks before it "
    "stores anything, unless --yes is given, and stores no reading twice";

// Runs the command `import` and returns the exit code. The agent must be stopped first.
int import_file(const daemon::NodeConfig& config, const std::vector<std::string>& arguments);

// Stores the readings of a batch that the database lacks, and returns their number. `copies` gives,
// for each row, the number of identical rows in earlier batches.
using StoreNew = std::function<Result<std::size_t>(const StreamSchema& schema, Rows rows,
                                                   const std::vector<std::uint32_t>& copies)>;
// Like the command `import`, but passes the file's readings to `store` instead of opening the
// database.
Result<void> import_through(const StoreNew& store, const std::vector<std::string>& arguments);

}  // namespace dunlin::agent
