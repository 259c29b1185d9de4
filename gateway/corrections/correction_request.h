#pragma once

#include <optional>
#include <set>

#include "common/query/query.h"
#include "common/series/corrections/correction.h"

// Turns what a user asks for into a Correction that every node can apply alone.
namespace dunlin::corrections {

using namespace query;

// What a user asks for. In `correction`, `streams` may have wildcards, `nodes` may have names of
// devices, and `set` has expressions of SQL also for tags. `columns` and `heads` are empty, and
// `lags` is negative for a clock that is ahead.
struct CorrectionRequest {
  Correction correction;
  bool prefixed = false;  // the SQL has the column names of the table stream_<name>
  // The fields that an update may add to the stream, each with the field whose type it takes.
  std::map<std::string, std::string> new_fields = {};
};

// Translates a statement, with its parameters. Returns nothing unless it changes the table of a
// stream. Errors: `invalid_argument`, and those of the reader.
Result<std::optional<CorrectionRequest>> correction_in_sql(Reader& reader, const std::string& sql,
                                                           std::span<const Value> parameters);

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

// Returns a later correction that selects by a name that `correction` has given, or null.
const Correction* dependent_of(const Correction& correction, const Corrections& all);

// Returns `invalid_argument` with the reason "retention" if a correction has changed readings of
// which only rollups remain, so that an undo cannot bring them back.
Result<void> check_undo(Reader& reader, const std::string& id);

}  // namespace dunlin::corrections
