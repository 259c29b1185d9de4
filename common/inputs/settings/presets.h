#pragma once

#include <string>

#include "common/base/config/table.h"

namespace dunlin::inputs {

// Reads the key `preset` of an [[input]], and adds the keys of that file in common/inputs/presets
// as defaults. Returns the preset's name, or "" if the key is absent or invalid.
std::string apply_preset(config::Table& table);

// Returns the tag `sensor` for an input that reads one device: its `id`, or else `address`. The
// devices of a preset need it, because they share a stream. Returns "" without a preset.
std::string preset_sensor(config::Table& table, const std::string& address);

}  // namespace dunlin::inputs
