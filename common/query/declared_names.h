#pragma once

#include <map>
#include <string>

#include "common/query/query.h"
#include "common/series/metadata.h"

namespace dunlin::query {

// The names that sources give their sensors in the field `friendly_name`. A key has no field. A
// label that a person has set wins over such a name.
using DeclaredNames = std::map<Metadata::Key, std::string>;

// Returns the latest name of each series that has one, or none if that query fails. Errors: those
// of Reader::scan().
Result<DeclaredNames> read_declared_names(Reader& reader);

// Returns the rows of inspect_metadata(), and the declared names as further labels.
Result<Table> metadata_with_names(Reader& reader);

}  // namespace dunlin::query
