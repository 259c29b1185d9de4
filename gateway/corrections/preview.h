#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>

#include "gateway/corrections/correction_request.h"

namespace dunlin::corrections {

struct Preview {
  Correction correction;
  std::uint64_t readings = 0;  // how many stored readings it selects
  // How many hours of a series it selects of which only summaries remain.
  std::uint64_t summarised_hours = 0;
  bool counted_all = true;  // false if counting took too long, so that there may be more
  // The selected devices whose clocks are wrong. The correction may miss what they have not sent.
  std::set<std::string> wrong_clocks = {};
  // The names of the selected nodes, if their clocks decide what the correction covers.
  std::map<NodeId, std::string> writers = {};
};
// Checks and completes a request, whose `time` is the present, and counts what it selects. Moves
// the parts of its condition that test tags, devices and the time into their own members. Errors:
// `invalid_argument` with a message for the user, and those of the reader.
Result<Preview> preview_correction(Reader& reader, CorrectionRequest request);

}  // namespace dunlin::corrections
