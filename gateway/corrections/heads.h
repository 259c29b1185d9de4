#pragma once

#include "gateway/corrections/dry_run.h"
#include "gateway/corrections/preview.h"

namespace dunlin::corrections {

// Makes the correction cover all that this node has, even from devices whose clocks are wrong. Sets
// its `written_before`, `lags` and `heads`, and the preview's `writers` and `wrong_clocks`. `run`
// must try `preview.correction`.
Result<void> find_heads(const DryRun& run, Preview& preview);

}  // namespace dunlin::corrections
