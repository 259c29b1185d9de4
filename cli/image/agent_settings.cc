#include "cli/image/agent_settings.h"

#include <algorithm>
#include <array>
#include <cctype>
#include <filesystem>
#include <set>

#include "cli/image/files.h"
#include "common/base/text.h"
#include "common/config/tree.h"

namespace dunlin::image {

namespace {

// Inputs that find their sensors without settings.
constexpr std::array kNeedNoSettings = {"hwmon", "iio", "thermal", "w1"};

}  // namespace

std::string agent_settings(const Profile& profile) {
  std::string text = "[node]\ndata_dir = \"/data/agent\"\n\n[storage]\nmax_bytes = " +
                     std::to_string(profile.agent.max_bytes) +
                     "\nmin_free_bytes = " + std::to_string(profile.agent.min_free_bytes) +
                     "\n\n[[track]]\nname = \"samples\"\nflush_interval = \"" +
                     std::to_string(profile.agent.flush_interval.count()) + "us\"\n";
  text += "\n[manage]\nclass = \"" + profile.name + "\"\n";
  text += "\n[[input]]\ntype = \"host\"\ninterval = \"10s\"\ndisk_path = \"/data\"\n";
  const auto& sensors = profile.sensors;
  const auto has = [&](const char* type) {
    return std::find(sensors.begin(), sensors.end(), type) != sensors.end();
  };
  for (const char* type : kNeedNoSettings) {
    if (!has(type)) continue;
    text += "\n[[input]]\ntype = \"" + std::string(type) + "\"\n";
    // By default the thermal input also reads hwmon sensors. Avoid recording them twice.
    if (std::string_view(type) == "thermal" && has("hwmon")) text += "hwmon = false\n";
  }
  return text;
}

Result<void> check_settings(const std::vector<std::string>& files) {
  std::set<std::string> names;
  for (const std::string& file : files) {
    std::string name = std::filesystem::path(file).filename().string();
    if (name.starts_with('.') || !name.ends_with(".toml"))
      return {Errc::invalid_argument,
              file + ": rename this file to NAME.toml, because the agent ignores others"};
    if (!names.insert(lower(name)).second)
      return {Errc::invalid_argument, file + ": another settings file has the same name"};
    DUNLIN_ASSIGN(const std::string text, read_file(file));
    DUNLIN_TRY(config::parse_toml(text, file));
  }
  return {};
}

}  // namespace dunlin::image
