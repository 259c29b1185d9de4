#pragma once

#include <map>
#include <string>

#include "common/query/query.h"
#include "common/series/metadata.h"

namespace dunlin::gateway {

// The names that sources give their sensors in the field `friendly_name`. A key has no field. A
// label that a person has set wins over such a name.
using DeclaredNames = std::map<series::Metadata::Key, std::string>;

// Returns the latest name of each series that has one, or none if that query fails. Errors: those
// of Reader::scan().
Result<DeclaredNames> read_declared_names(query::Reader& reader);

// Returns the rows of query::inspect_metadata(), and the declared names as further labels.
Result<query::Table> metadata_with_names(query::Reader& reader);

}  // namespace dunlin::gateway
