#pragma once

#include "common/rules/stored_samples.h"
#include "gateway/rules/limit_tables.h"

namespace dunlin::gateway {

struct PastEpisode {
  // `ended` is 0 if the episode lasts until the end of the range. `began` is 0 if this is no
  // episode, but a series for which a table has no limit.
  UtcMicros began = 0, fired = 0, ended = 0;
  std::string value = {};  // the value at `fired`
  // The readings pause unusually long before or within the episode, so some may be yet to come.
  bool has_gap = false;
  rules::FieldValues last = {};  // the newest values of the series, unless the episode has ended
};
using VisitEpisode =
    std::function<void(const rules::SeriesId&, const std::string& device, const PastEpisode&)>;

// Runs an Engine over the stored readings of a range, beginning with the last values before it.
// Returns whether it has tested any series. Reader::read_set() then has the warnings of the range.
Result<bool> backtest(query::Reader& reader, const rules::Selection& selection,
                      const LimitTables& limits, const VisitEpisode& visit);

}  // namespace dunlin::gateway
