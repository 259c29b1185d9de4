#pragma once

#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::cli {

// Runs `dunlin __card VERB` for the scripts of an image, and returns the exit code. `read`,
// `forget-token` and `wipe PARTITION` call cli/card/card.h. `status` prints the content of
// status.txt. It returns 0 if the device has settled, and 3 if the agent does not run. `well`
// prints the status that this device has when all is well.
//
// `join NAME DATA_DIR` runs as the agent's user, and uses $DUNLIN_TOKEN. If that fails, it prints
// card::join_failure_text(). It then returns 10 if only a new key can join, and otherwise 1.
Result<int> run_card_command(const std::vector<std::string>& words);

// Does what `dunlin join --name NAME --data-dir DATA_DIR --timeout 0s` does (join.cc).
Result<void> join_once(const std::string& name, const std::string& data_dir);

}  // namespace dunlin::cli
