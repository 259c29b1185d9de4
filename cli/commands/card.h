#pragma once

#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::cli {

// Runs `dunlin __card VERB` for the scripts of an image, and returns the exit code. `read`,
// `forget-token` and `wipe PARTITION` call cli/card/card.h. `status` prints the content of
// status.txt, and returns 0 if the device has settled.
Result<int> run_card_command(const std::vector<std::string>& words);

}  // namespace dunlin::cli
