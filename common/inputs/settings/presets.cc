#include "common/inputs/settings/presets.h"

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
  const auto add = [&](std::string_view name) {
    for (const PresetFile& file : kPresetFiles) {
      if (file.name == name) table.add_defaults(file.toml, "preset " + std::string(name));
    }
  };
  add(preset);
  // A preset FAMILY_VARIANT includes FAMILY. It ignores the keys that its own type lacks.
  if (const std::size_t end = preset.find('_'); end != preset.npos) {
    add(preset.substr(0, end));
    for (const std::string& key : table.keys()) {
      if (table.is_default(key)) (void)table.has(key);
    }
  }
  add(kSharedPresetFile);
  return preset;
}

std::string preset_sensor(config::Table& table, const std::string& address) {
  return table.has("preset") ? table.text("id", address) : "";
}

}  // namespace dunlin::inputs
