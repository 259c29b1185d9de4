#pragma once

#include <nlohmann/json.hpp>

#include "common/base/config/definition.h"

// Converts the definition of an input between its parsed form and JSON. Members keep their order.
namespace dunlin::gateway {

nlohmann::ordered_json definition_json(const config::Tree& definition);
// Leaves out members that are null. Returns `invalid_argument` if `value` nests too deeply.
Result<config::Tree> definition_from(const nlohmann::ordered_json& value);

}  // namespace dunlin::gateway
