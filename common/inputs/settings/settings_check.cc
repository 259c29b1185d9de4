#include "common/inputs/settings/settings_check.h"

#include <algorithm>

#include "common/base/config/nearest.h"
#include "common/base/config/tree.h"
#include "common/daemon/node_config.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/input_states.h"
#include "common/formats/parser.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

using config::Mistake;

namespace {

// Reads the sections that settings can change, as an agent does. The errors include those of the
// other sections, of hidden values and of missing files.
std::vector<Mistake> parser_errors(const std::string& outline, const fleet::Settings& settings) {
  Result<config::Document> document = config::Document::from_outline(outline, settings);
  if (!document.ok()) return {};
  (void)read_inputs(document->root());
  (void)daemon::read_node_config(document->root(), Role::agent);
  return document->mistakes();
}

// Returns the configurations that together make the parser ask for every key of these inputs.
std::vector<std::string> sample_configurations(const std::vector<std::string>& types) {
  std::vector<std::string> all;
  for (const std::string& type : types) {
    for (const std::string& format : DataFormat::names()) {
      for (const char* const source : {"socket = 'a'", "url = 'a'\nlisten = 'a'"}) {
        all.push_back("[[input]]\nid = 'samples'\ntype = '" + type + "'\nformat = '" + format +
                      "'\n" + source + (type == "modbus" ? "\nregister = [{field = 'a'}]" : ""));
      }
    }
  }
  return all;
}

// Returns the types that the input `id` may have, or why the device has no such input.
Result<std::vector<std::string>> possible_types(const std::string& id, const KnownDevice& device,
                                                const fleet::Settings& settings) {
  std::string type = id;
  if (const auto set = settings.find("input." + id + ".type"); set != settings.end()) {
    type = set->second;
  } else if (settings.contains("input." + id + ".preset")) {
    return input_types();
  } else if (const auto announced = fleet::inputs_announced(device.inputs)) {
    std::vector<std::string> ids;
    for (const fleet::InputState& each : *announced) {
      ids.push_back(each.id);
      if (each.id == id) type = each.type;
    }
    if (std::ranges::count(ids, id) == 0)
      return {Errc::config, "no [[input]] is called " + id + config::did_you_mean(id, ids)};
  }
  std::vector<std::string> types = input_types();
  if (std::ranges::count(types, type) > 0) types = {type};
  return types;
}

// Returns the mistake that one setting is whatever the other keys say.
std::optional<Mistake> mistake_in_sample(const std::string& toml, const std::string& key,
                                         const std::string& value) {
  Result<config::Document> sample = config::Document::parse(toml, "sample", {});
  for (const Mistake& each : parser_errors(sample->root().outline(), {{key, value}})) {
    // The sample has a key that rules this one out, so it is the wrong sample.
    if (each.kind == Mistake::Kind::excluded)
      return Mistake{"", "unknown key", Mistake::Kind::unknown_key};
    const bool is_unknown =
        each.kind == Mistake::Kind::unknown_key || each.kind == Mistake::Kind::misspelt_key;
    if (is_unknown && each.key == "register") return each;
    if (each.setting() == key && (is_unknown || each.kind == Mistake::Kind::invalid)) return each;
  }
  return std::nullopt;
}

// Returns "" if some configuration accepts the setting `key`, or else the most helpful error.
std::string error_everywhere(const std::string& key, const KnownDevice& device,
                             const fleet::Settings& settings) {
  std::vector<std::string> path = config::split_key(key), samples{""};
  if (path.size() > 2 && path[0] == "input") {
    const Result<std::vector<std::string>> types = possible_types(path[1], device, settings);
    if (!types.ok()) return types.error().context;
    samples = sample_configurations(*types);
  }
  if (path.size() > 2 && (path[0] == "input" || path[0] == "track")) path[1] = "samples";
  if (path.size() > 4 && path[2] == "register") path[3] = "a";
  const auto rank = [](const Mistake& mistake) {
    if (mistake.kind == Mistake::Kind::unknown_key) return 1;
    return mistake.kind == Mistake::Kind::misspelt_key ? 2 : 3;
  };
  std::optional<Mistake> best;
  for (const std::string& sample : samples) {
    const auto mistake = mistake_in_sample(sample, config::join_key(path), settings.at(key));
    if (!mistake) return "";
    if (!best || rank(*mistake) > rank(*best)) best = mistake;
  }
  return best ? best->detail() : "";
}

// Returns for how long a device is unreachable between two sends. With a budget it sends no
// keep-alives, so a NAT cuts it off. `disconnects` is the guess for a device without an outline.
Duration unreachable_time(const KnownDevice& device, const fleet::Settings& settings,
                          bool disconnects) {
  Result<config::Document> document = config::Document::from_outline(device.outline, settings);
  if (!document.ok()) return {};
  config::Table link = document->root().table("link");
  const bool unknown = device.outline.empty();
  if (!link.boolean("disconnect", unknown && disconnects) && !link.has("budget")) return {};
  const bool is_own = unknown && !device.settings.contains("link.send_interval");
  return link.duration("send_interval", is_own ? device.send_interval : Duration());
}

}  // namespace

KeyError key_error(const Mistake& mistake) {
  if (mistake.section.empty()) return {"", mistake.text()};
  // The values of a definition have the keys of settings as their source, such as input.ID.url.
  std::vector<std::string> path = config::split_key(mistake.setting());
  path.erase(path.begin(), path.size() > 2 && path[0] == "input" ? path.begin() + 2 : path.end());
  if (path.empty() || path.back() != mistake.key) path.push_back(mistake.key);
  return {config::join_key(path), mistake.what};
}

fleet::Settings with_changes(fleet::Settings settings, const fleet::PlanWriter::Changes& changes) {
  for (const auto& [key, value] : changes) {
    if (const auto name = config::defined_input(key); name && value) {
      std::erase_if(settings, [&](const auto& each) {
        return fleet::is_key_of_input(each.first, *name) && !fleet::input_of_password(each.first);
      });
    }
    if (value) settings[key] = *value;
    if (!value) settings.erase(key);
  }
  return settings;
}

std::vector<Mistake> added_errors(const KnownDevice& device,
                                  const fleet::PlanWriter::Changes& changes) {
  std::vector<Mistake> errors =
      parser_errors(device.outline, with_changes(device.settings, changes));
  if (errors.empty()) return errors;
  // Errors of the old definition still count if the new one has them, too.
  fleet::PlanWriter::Changes removals;
  for (const auto& [key, value] : changes) {
    if (config::defined_input(key)) removals[key] = std::nullopt;
  }
  for (const Mistake& old : parser_errors(device.outline, with_changes(device.settings, removals)))
    std::erase(errors, old);
  return errors;
}

std::vector<std::pair<std::string, config::Tree>> definitions_of(const KnownDevice& device) {
  std::vector<std::pair<std::string, config::Tree>> all;
  auto document = config::Document::from_outline(device.outline, device.settings);
  if (!document.ok()) return all;
  (void)read_inputs(document->root());
  for (const config::Table& table : document->root().tables("input")) {
    config::Tree definition = config::definition_of(*table.tree());
    if (config::Tree* const password = definition.find("password"))
      password->text = config::kHidden;
    all.emplace_back(config::name_of_table("input", *table.tree()), std::move(definition));
  }
  return all;
}

Result<void> check_reachable(const KnownDevice& device, const fleet::PlanWriter::Changes& changes) {
  if (!changes.contains("link.send_interval") && !changes.contains("link.disconnect") &&
      !changes.contains("link.budget"))
    return {};
  const Duration after = unreachable_time(device, with_changes(device.settings, changes), true);
  if (after <= std::max(kUnreachableMax, unreachable_time(device, device.settings, false)))
    return {};
  const auto hours = std::chrono::ceil<std::chrono::hours>(after).count();
  return Error{Errc::invalid_argument,
               "this change can make devices unreachable for " +
                   (hours % 24 == 0 ? std::to_string(hours / 24) + " days"
                                    : std::to_string(hours) + " hours") +
                   " at a time, and taking it back can take as long",
               kNeedsConfirmation};
}

std::optional<SettingsError> error_of_settings(const KnownDevice& device,
                                               const fleet::PlanWriter::Changes& changes) {
  const fleet::Settings after = with_changes(device.settings, changes);
  for (const auto& [key, value] : changes) {
    if (!value) continue;
    const std::vector<std::string> path = config::split_key(key);
    const bool is_defined = path.size() > 1 && after.contains(path[0] + "." + path[1]);
    if (!device.outline.empty() || (is_defined && path[0] == "input")) {
      const std::vector<Mistake> errors = added_errors(device, changes);
      if (errors.empty()) return std::nullopt;
      SettingsError all{"", key_error(errors.front()).key};
      for (const Mistake& each : errors) all.text += (all.text.empty() ? "" : "; ") + each.text();
      return all;
    }
    if (fleet::input_of_password(key)) continue;
    const std::string error = error_everywhere(key, device, after);
    if (!error.empty())
      return SettingsError{Mistake{std::string(config::kSettingSource) + key, error}.text()};
  }
  return std::nullopt;
}

}  // namespace dunlin::inputs
