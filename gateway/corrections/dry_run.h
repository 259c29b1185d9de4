#pragma once

#include "common/base/time/time.h"
#include "common/series/corrections/corrector.h"
#include "gateway/corrections/correction_request.h"

namespace dunlin::corrections {

// A correction that is tried on one snapshot before it is saved.
struct DryRun {
  const Correction& correction;
  Reader& reader;
  Snapshot& context;
  Corrector& corrector;  // has the correction's compiled SQL
  Instant check_until;

  // Restarts the query's time limit, up to `check_until`. Validation calls it; counting does not.
  void extend_time() const;
  // Returns the places of the correction's names in a schema.
  Catalog::Step step_for(const Catalog::Shape& shape) const;
};

}  // namespace dunlin::corrections
