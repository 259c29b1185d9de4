#include "cli/client/contexts.h"

#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/base/files.h"
#include "common/config/nearest.h"
#include "common/http/json_text.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

std::filesystem::path contexts_file() {
  const char *const config = std::getenv("XDG_CONFIG_HOME"), *const home = std::getenv("HOME");
  if (config != nullptr && *config != 0) return std::string(config) + "/dunlin/contexts.json";
  return std::string(home != nullptr ? home : "") + "/.config/dunlin/contexts.json";
}

}  // namespace

Result<Contexts> Contexts::load() {
  Contexts contexts;
  std::error_code hidden;
  if (!std::filesystem::exists(contexts_file(), hidden)) return contexts;
  DUNLIN_ASSIGN(const std::string text, read_small_file(contexts_file()));
  const auto stored = nlohmann::json::parse(text, nullptr, false);
  const Error damaged{
      Errc::config,
      contexts_file().string() + " is damaged; delete it, and run `dunlin context add` again"};
  if (!stored.contains("contexts")) return damaged;
  contexts.current = text_of(stored, "current");
  for (const auto& [name, each] : stored["contexts"].items()) {
    if (!checked_url(text_of(each, "url")).ok()) return damaged;
    contexts.all[name] = {text_of(each, "url"), text_of(each, "credentials")};
  }
  return contexts;
}

Result<void> Contexts::save() const {
  nlohmann::json stored{{"current", current}, {"contexts", nlohmann::json::object()}};
  for (const auto& [name, each] : all)
    stored["contexts"][name] = {{"url", each.url}, {"credentials", each.credentials}};
  std::error_code ignored;  // if this fails, writing the file reports the error
  std::filesystem::create_directories(contexts_file().parent_path(), ignored);
  return security::write_private_file(contexts_file(), stored.dump(2) + "\n");
}

Result<Target> Contexts::find(const std::string& name) const {
  if (all.contains(name)) return all.at(name);
  std::vector<std::string> names;
  for (const auto& each : all) names.push_back(each.first);
  return {Errc::invalid_argument,
          "`dunlin context list` has no context " + name + config::did_you_mean(name, names)};
}

}  // namespace dunlin::cli
