#pragma once

#include "common/series/corrections/correction.h"
#include "gateway/influxql/influxql.h"

namespace dunlin::influxql {

// What a DELETE or DROP stands for. It deletes only points, because the readings of inputs belong
// to no database.
struct Deletion {
  std::vector<series::Correction> corrections;  // they have only their action and their selection
  std::string warning;                          // may be empty
};

// Translates a statement that deletes(), on a snapshot (query::Reader::scan()). Returns
// `invalid_argument` for a condition on a field, and if the statement could match only readings of
// inputs.
Result<Deletion> plan_deletion(const Statement& statement, const Request& request,
                               series::Snapshot& context);

}  // namespace dunlin::influxql
