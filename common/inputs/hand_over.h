#pragma once

#include <string>

#include "common/inputs/input.h"

namespace dunlin::inputs {

// Cleans and appends one batch. If the sink refuses, reports the error at `where` and drops the
// batch. The only error returned is `closed`.
Result<void> hand_over(InputSink& sink, const StreamSchema& schema, Rows rows, bool provisional,
                       const std::string& where);

}  // namespace dunlin::inputs
