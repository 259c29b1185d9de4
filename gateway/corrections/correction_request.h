#pragma once

#include <chrono>
#include <map>
#include <string>
#include <utility>

#include "common/query/query.h"
#include "common/series/corrections/correction.h"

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

// The time for finding a request's names, and for counting what it selects.
inline constexpr std::chrono::seconds kCountTimeMax{20};

// Returns the error for a request that cannot become a correction. `why` is for the user.
inline Error refusal(std::string why) {
  return {Errc::invalid_argument, std::move(why)};
}

}  // namespace dunlin::corrections
