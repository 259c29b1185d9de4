#include "common/inputs/presets.h"

namespace dunlin::inputs {

namespace {

struct PresetFile {
  std::string_view name, toml;
};
constexpr PresetFile kPresetFiles[] = {
#include "common/inputs/presets.inc"
};
constexpr std::string_view kSharedPresetFile = "quantities";  // is a part of every preset

}  // namespace

std::string apply_preset(config::Table& table) {
  std::vector<std::string> names;
  for (const PresetFile& file : kPresetFiles) {
    if (file.name != kSharedPresetFile) names.emplace_back(file.name);
  }
  std::string preset = table.choice("preset", "", names);
  if (preset.empty()) return preset;
  for (const std::string_view name : {std::string_view(preset), kSharedPresetFile}) {
    for (const PresetFile& file : kPresetFiles) {
      if (file.name == name) table.add_defaults(file.toml, "preset " + std::string(name));
    }
  }
  return preset;
}

}  // namespace dunlin::inputs
