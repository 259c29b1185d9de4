#pragma once

#include "common/query/query.h"
#include "common/series/corrections/correction.h"
#include "gateway/renames/unfollowed.h"

namespace dunlin::gateway {

class Alerts;

// Returns the rules, tables and silences whose alerts a rename may change. `change` is a correction
// that is yet to be recorded, or a recorded one with `undone` set, for its undo. Other corrections
// than renames give none. Has the errors of Reader::query().
Result<Unfollowed> check_rename(query::Reader& reader, Alerts& alerts, const std::string& data_dir,
                                series::Correction change);

}  // namespace dunlin::gateway
