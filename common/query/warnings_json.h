#pragma once

#include <nlohmann/json_fwd.hpp>

#include "common/series/warnings/read_set.h"
#include "dunlin/sql.h"

namespace dunlin::query {

nlohmann::json coded_warnings_json(const std::vector<series::ReadSet::Note>& notes);
nlohmann::json warning_texts_json(const Warnings& warnings);

// Reads the warnings of a `completeness`, or of an export's head. Takes any JSON. A warning without
// a known code, as from another version, counts as `incomplete`.
Warnings warnings_in(const nlohmann::json& object);

}  // namespace dunlin::query
