#include "cli/image/profile.h"

#include <algorithm>
#include <filesystem>
#include <set>

#include "common/base/config/nearest.h"
#include "common/base/config/table.h"
#include "common/inputs/input.h"

namespace dunlin::image {

namespace {

using config::Table;
namespace fs = std::filesystem;

constexpr std::uint64_t kMiB = 1 << 20;
// Minimum RAM for the agent, a Debian kernel and its modules.
constexpr std::uint64_t kRamMin = 64 * kMiB;
// Room for partition tables at both ends of the flash.
constexpr std::uint64_t kTables = 2 * kMiB;
// Bytes that one flush writes to the database, its WAL and the file system's journal.
// `dunlin-bench firmware` measured 4 KB for one reading, and 11 KB for 60 readings.
constexpr std::uint64_t kBytesPerFlush = 11 << 10;
constexpr std::chrono::microseconds kDay = std::chrono::hours(24);

// Returns `config` with all errors of a document that has been read.
Result<void> errors_of(config::Document& document) {
  std::string all;
  for (const std::string& error : document.errors()) all += (all.empty() ? "" : "\n") + error;
  if (all.empty()) return {};
  return {Errc::config, all};
}

std::string shown(std::uint64_t bytes) {
  if (bytes % kMiB == 0) return std::to_string(bytes / kMiB) + "MiB";
  return std::to_string(bytes) + " bytes";
}

bool missing(Table& table, std::string_view key) {
  if (table.has(key)) return false;
  table.add_error(key, "missing");
  return true;
}

// Reads a word that needs no quoting on a command line or in a configuration.
std::string word(Table& table, std::string_view key) {
  const std::string text = table.required_text(key);
  const bool plain = std::ranges::all_of(text, [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
           std::string_view("-_.,+=").find(c) != std::string_view::npos;
  });
  if (!plain) table.add_error(key, "should be letters, digits and -_.,+=");
  return text;
}

std::uint64_t size(Table& table, std::string_view key, std::uint64_t min) {
  if (missing(table, key)) return 0;
  const std::uint64_t bytes = table.size(key, min);
  if (bytes < min)
    table.add_error(key, "should be at least " + shown(min) + ", not " + shown(bytes));
  return bytes;
}

std::uint64_t partition(Table& table, std::string_view key) {
  const std::uint64_t bytes = size(table, key, kMiB);
  if (bytes % kMiB != 0) table.add_error(key, "should be whole MiB, not " + shown(bytes));
  return bytes;
}

std::vector<std::string> sensors(Table& table) {
  if (missing(table, "sensors")) return {};
  std::vector<std::string> types = table.texts("sensors");
  std::set<std::string> seen;
  const std::vector<std::string> known = inputs::input_types();
  for (const std::string& type : types) {
    if (std::ranges::find(known, type) == known.end()) {
      table.add_error("sensors",
                      "no input has the type \"" + type + "\"" + config::did_you_mean(type, known));
    } else if (!seen.insert(type).second) {
      table.add_error("sensors", "\"" + type + "\" is listed twice");
    }
  }
  return types;
}

Profile::Partitions partitions(Table table, Table& root, std::uint64_t flash) {
  Profile::Partitions out{partition(table, "boot"), partition(table, "root"),
                          partition(table, "data")};
  // Each size is below 2^53, so this sum cannot overflow.
  const std::uint64_t all = out.boot + 2 * out.root + out.data + kTables;
  if (flash != 0 && all > flash) {
    root.add_error("flash",
                   "the partitions need " + shown(all) + ", but the flash has " + shown(flash));
  }
  return out;
}

Profile::Limits limits(Table table, const Profile& profile) {
  Profile::Limits out{size(table, "max_bytes", kMiB), size(table, "min_free_bytes", 0), {}};
  // Reserve a tenth of the data partition for the file system's overhead.
  const std::uint64_t room = profile.partitions.data - profile.partitions.data / 10;
  if (room != 0 && out.max_bytes + out.min_free_bytes > room) {
    table.add_error("max_bytes", "together with min_free_bytes, needs " +
                                     shown(out.max_bytes + out.min_free_bytes) +
                                     ", but the data partition has room for " + shown(room));
  }
  if (missing(table, "flush_interval")) return out;
  out.flush_interval = table.duration("flush_interval", {});
  if (out.flush_interval <= std::chrono::microseconds(0)) {
    table.add_error("flush_interval", "should be more than 0");
    return out;
  }
  const auto flushes = static_cast<std::uint64_t>(kDay / out.flush_interval);
  if (profile.wear_per_day != 0 && flushes * kBytesPerFlush > profile.wear_per_day) {
    table.add_error("flush_interval", "writes up to " + shown(flushes * kBytesPerFlush) +
                                          " a day, but wear_per_day allows " +
                                          shown(profile.wear_per_day));
  }
  return out;
}

Profile read(Table& root) {
  Profile out;
  out.description = root.required_text("description");
  if (!missing(root, "architecture")) {
    out.architecture = root.choice("architecture", "", {"amd64", "arm64", "armhf"});
  }
  out.ram = size(root, "ram", kRamMin);
  out.flash = size(root, "flash", kMiB);
  out.wear_per_day = size(root, "wear_per_day", kMiB);
  out.console = word(root, "console");
  out.sensors = sensors(root);
  out.partitions = partitions(root.table("partitions"), root, out.flash);
  out.agent = limits(root.table("agent"), out);
  if (root.has("qemu")) {
    Table qemu = root.table("qemu");
    out.qemu = Profile::Qemu{word(qemu, "machine"), word(qemu, "cpu")};
  }
  return out;
}

using Texts = std::vector<std::string>;

void add(Texts& to, const Texts& more) {
  to.insert(to.end(), more.begin(), more.end());
}

// Reads the keys that are allowed both in base/image.toml and in a profile's own image.toml.
void read_shared(config::Table& table, Recipe& recipe) {
  add(recipe.components, table.texts("components"));
  add(recipe.packages, table.texts("packages"));
  add(recipe.programs, table.texts("programs"));
  add(recipe.files, table.texts("files"));
  add(recipe.applets, table.texts("applets"));
  add(recipe.early_modules, table.texts("early_modules"));
  add(recipe.modules, table.texts("modules"));
  add(recipe.arguments, table.texts("arguments"));
}

Result<void> read_recipe(const std::string& path, Recipe& recipe, bool of_class) {
  DUNLIN_ASSIGN(config::Document document, config::Document::load({path, {}}));
  config::Table& root = document.root();
  read_shared(root, recipe);
  if (of_class) {
    recipe.kernel = root.required_text("kernel");
    recipe.boot = root.choice("boot", "u-boot", {"u-boot", "uefi", "raspberrypi"});
    if (recipe.boot == "raspberrypi" && !missing(root, "device_trees"))
      recipe.device_trees = root.texts("device_trees");
    config::Table qemu = root.table("qemu");
    recipe.firmware = qemu.text("firmware");
    recipe.variables = qemu.texts("variables");
  }
  return errors_of(document);
}

}  // namespace

std::vector<std::string> profile_names(const std::string& profiles) {
  std::vector<std::string> names;
  std::error_code error;
  for (const auto& entry : fs::directory_iterator(profiles, error)) {
    if (fs::is_regular_file(entry.path() / "profile.toml", error)) {
      names.push_back(entry.path().filename());
    }
  }
  std::ranges::sort(names);
  return names;
}

Result<Profile> load_profile(const std::string& profiles, const std::string& name) {
  const std::vector<std::string> names = profile_names(profiles);
  if (std::ranges::find(names, name) == names.end()) {
    std::string all;
    for (const std::string& each : names) all += (all.empty() ? "" : " ") + each;
    return {Errc::not_found,
            profiles + ": there is no profile \"" + name + "\"" +
                config::did_you_mean(name, names) +
                (all.empty() ? "; the folder has no profiles" : "; the profiles are " + all)};
  }
  DUNLIN_ASSIGN(config::Document document,
                config::Document::load({profiles + "/" + name + "/profile.toml", {}}));
  Profile profile = read(document.root());
  profile.name = name;
  DUNLIN_TRY(errors_of(document));
  return profile;
}

Result<Recipe> load_recipe(const std::string& profiles, const std::string& name) {
  Recipe recipe;
  DUNLIN_TRY(read_recipe(profiles + "/base/image.toml", recipe, false));
  DUNLIN_TRY(read_recipe(profiles + "/" + name + "/image.toml", recipe, true));
  recipe.packages.push_back(recipe.kernel);
  return recipe;
}

}  // namespace dunlin::image
