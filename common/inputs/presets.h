#pragma once

#include <string>

#include "common/base/config/table.h"

namespace dunlin::inputs {

// Reads the key `preset` of an [[input]], and adds the keys of that file in common/inputs/presets
// as defaults. Returns the preset's name, or "" if the key is absent or invalid.
std::string apply_preset(config::Table& table);

}  // namespace dunlin::inputs
