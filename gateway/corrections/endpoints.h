#pragma once

#include "common/api/read/queries.h"
#include "common/feature/context.h"
#include "gateway/corrections/correction_request.h"
#include "common/tables/service/table_endpoints.h"

namespace dunlin::api {

// Who makes a correction, and where.
struct CorrectionWriter {
  SharedTables& tables;
  std::string user;                // the caller has checked that this user may write
  node::NodeView* node = nullptr;  // tells which devices have slow clocks
};

// Returns "", or a warning of the devices whose clocks are wrong.
std::string clocks_warning(std::span<const query::Preview> previews);

struct MadeCorrection {
  query::Preview preview;  // its correction has no id after a dry run
  SharedTables::Written written = {};
};
// Checks a request, counts what it selects, and records it unless `dry_run` is set. Call it on a
// thread of the QueryPool. Errors: those of query::preview_correction() and of
// SharedTables::write(), which is `untrusted` unless this node may manage the fleet.
Result<MadeCorrection> make_correction(query::Reader& reader, const CorrectionWriter& writer,
                                       query::CorrectionRequest request, bool dry_run);

// Answers a write that the shared tables have `refused`. If the statement names a stream, makes a
// correction of it.
http::Response correct_by_sql(Queries& queries, CorrectionWriter writer, tables::SqlRequest write,
                              http::Response refused);

// Adds the routes below /v1/corrections, and /v1/sensors/attach (docs/reference/http.md,
// "Corrections").
void add_correction_endpoints(std::vector<feature::Route>& routes,
                              const std::shared_ptr<Queries>& queries, SharedTables* tables,
                              node::NodeView& node);

}  // namespace dunlin::api
