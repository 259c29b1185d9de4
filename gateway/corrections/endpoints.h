#pragma once

#include <functional>

#include "common/base/shared_tables.h"
#include "common/node/node_view.h"
#include "gateway/corrections/preview.h"
#include "gateway/renames/unfollowed.h"

namespace dunlin::gateway {

// Who makes a correction, and where.
struct CorrectionWriter {
  SharedTables& tables;
  std::string user;                // the caller has checked that this user may write
  node::NodeView* node = nullptr;  // tells which devices have slow clocks
  // Tells what a rename, or its undo, would do to alerts.
  std::function<Result<Unfollowed>(query::Reader&, series::Correction)> check_rename = {};
};

// Returns "", or a warning of the devices whose clocks are wrong.
std::string clocks_warning(std::span<const corrections::Preview> previews);

struct MadeCorrection {
  corrections::Preview preview;  // its correction has no id after a dry run
  SharedTables::Written written = {};
};
// Checks a request, counts what it selects, and records it unless `dry_run` is set. Call it on a
// thread of the QueryPool. Errors: those of corrections::preview_correction() and of
// SharedTables::write(), which is `untrusted` unless this node may manage the fleet.
Result<MadeCorrection> make_correction(query::Reader& reader, const CorrectionWriter& writer,
                                       corrections::CorrectionRequest request, bool dry_run);

}  // namespace dunlin::gateway
