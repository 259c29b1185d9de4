#include "gateway/manage/settings_writer.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/input_settings.h"
#include "common/fleet/micro_devices.h"
#include "common/query/output/format_table.h"
#include "gateway/manage/questions.h"

namespace dunlin::gateway {

namespace {

using Changes = SettingsWriter::Changes;

constexpr std::string_view kDevice = "device:";
constexpr std::size_t kPasswordsPerWrite = 50;  // a transaction has at most 47 KiB

std::string refusal_text(const std::string& name, const std::string& what,
                         const std::string& error) {
  constexpr std::size_t kShownErrorBytesMax = 600;
  return (name.empty() ? "every device" : foreign_text(name)) + " would refuse " + what + ": " +
         query::printable(fitted_utf8(error, kShownErrorBytesMax));
}

// Moves the password of each definition into a setting of its own, and leaves *** in its place. A
// definition without a password, and the deletion of a definition, remove the stored one.
Changes with_separate_passwords(const Changes& changes) {
  Changes separate = changes;
  for (const auto& [key, value] : changes) {
    if (!config::defined_input(key)) continue;
    Result<config::Tree> definition = config::parse_definition(value.value_or(""));
    config::Tree* const password = definition.ok() ? definition->find("password") : nullptr;
    if (password == nullptr) separate.try_emplace(key + ".password");
    if (password == nullptr || password->text == config::kHidden) continue;
    separate[key + ".password"] = config::scalar_text(*password);
    password->kind = config::Tree::Kind::text;
    password->text = config::kHidden;
    separate[key] = config::inline_toml(*definition);
  }
  return separate;
}

// Returns the address of an input's `url`, or "" if the gateway cannot see it.
std::string address_of_input(const inputs::KnownDevice& device, const std::string& name) {
  for (auto& [id, definition] : inputs::definitions_of(device)) {
    const std::string server = id == name ? config::server_of(definition) : "";
    if (!server.empty() && server.find(config::kHidden) == server.npos) return server;
  }
  return "";
}

// Returns the rows of a scope. Saving or deleting a definition removes the scope's other keys of
// that input.
Changes rows_of_scope(Changes changes, const fleet::Settings& saved) {
  for (const auto& [key, value] : saved) {
    if (changes.contains("input." + config::split_key(key).at(1))) changes.try_emplace(key);
  }
  std::erase_if(changes, [](const auto& each) { return fleet::input_of_password(each.first); });
  return changes;
}

bool is_overridden(const std::set<std::string>& overridden, const Changes& changes) {
  return std::ranges::any_of(
      overridden, [&](const std::string& input) { return changes.contains("input." + input); });
}

std::string overridden_text(const std::string& input,
                            const std::map<NodeId, std::string>& devices) {
  const std::string& first = devices.begin()->second;
  return "this leaves out " + foreign_text(first) +
         (devices.size() > 1 ? " and " + count_of(devices.size() - 1, "other device") : "") +
         ", for which " + input +
         " was changed or removed apart; `dunlin setting set DEVICE input." + input +
         "=` ends that";
}

// A device reports all its settings at once. The margin is for passwords.
bool is_too_large(const fleet::Settings& before, const Changes& changes) {
  const std::size_t after = fleet::settings_text(inputs::with_changes(before, changes)).size();
  return after > fleet::kDataBytesMax - 2048 && after > fleet::settings_text(before).size();
}

Changes changes_between(const fleet::Settings& before, const fleet::Settings& after) {
  Changes changes(after.begin(), after.end());
  for (const auto& [key, value] : before) {
    const auto change = changes.try_emplace(key).first;
    if (change->second == value) changes.erase(change);
  }
  return changes;
}

}  // namespace

std::string errors_payload(const std::vector<inputs::KeyError>& errors) {
  nlohmann::json all = nlohmann::json::array();
  for (const inputs::KeyError& each : errors)
    all.push_back({{"key", each.key}, {"message", each.message}});
  return nlohmann::json{{"errors", all}}.dump(-1, ' ', false,
                                              nlohmann::json::error_handler_t::replace);
}

SettingsWriter::SettingsWriter(const Context& context, Controller& controller, const OwnInputs& own)
    : log_path_(context.log_path()),
      self_(NodeId::from_string(context.database().node_id()).value()),
      controller_(controller),
      own_(own) {}

inputs::KnownDevice SettingsWriter::known_device(const FleetView& view,
                                                 const fleet::Device& device) {
  const fleet::Report* const report = device.configuration();
  // This undoes replication::silence_max().
  const Duration interval = (device.silence_max - std::chrono::minutes(3)) / 5 * 4;
  return {report == nullptr ? "" : report->data, device.inputs,
          view.plan.desired_for(device, utc_now()).settings,
          interval > inputs::kUnreachableMax ? interval : Duration()};
}

inputs::KnownDevice SettingsWriter::known_self(const FleetView& view) const {
  return {own_.outline(), "", view.plan.inputs_of(std::string(kDevice) + self_.to_string())};
}

auto SettingsWriter::targets_of(const std::vector<std::string>& scopes) const
    -> Result<std::map<std::string, Targets>> {
  std::map<std::string, Targets> all;
  const auto add = [&](const FleetView& view, const fleet::Device& device) {
    const std::vector<std::string> own = device.scopes();
    for (auto scope = own.begin(); scope != own.end(); ++scope) {
      if (!all.contains(*scope)) continue;
      Targets& targets = all.at(*scope);
      if (is_micro(device)) targets.micro += 1;
      // Of an agent that has not connected since the gateway's start, only its own scope is known.
      if (!device.managed && (device.up || is_micro(device) || !scope->starts_with(kDevice)))
        continue;
      Group group{known_device(view, device)};
      for (const auto& [key, deciding] : view.plan.scopes_of_settings(device)) {
        const std::optional<std::string> input = config::defined_input(key);
        if (scope->starts_with(kDevice) && deciding.starts_with(kDevice)) {
          if (key.starts_with("input.")) targets.saved.try_emplace(key);
        } else if (input && std::find(scope + 1, own.end(), deciding) != own.end()) {
          group.overridden.insert(*input);
        }
      }
      targets.groups[group][device.node] = device.name;
    }
  };
  const auto read = [&](const FleetView& view) {
    for (const std::string& scope : scopes) all[scope].saved = view.plan.inputs_of(scope);
    for (const auto& [id, device] : view.devices) add(view, device);
    for (auto& [scope, targets] : all) {
      if (!targets.groups.empty()) continue;
      const Result<NodeId> node =
          NodeId::from_string(scope.starts_with(kDevice) ? scope.substr(kDevice.size()) : "");
      const bool is_self = node.ok() && *node == self_;
      auto& members = targets.groups[{is_self ? known_self(view)
                                              : inputs::KnownDevice{.settings = targets.saved}}];
      if (node.ok()) members[*node] = is_self ? "this gateway" : "";
    }
  };
  DUNLIN_TRY(controller_.read_devices(read));
  return all;
}

Result<Changes> SettingsWriter::changes_for(const Group& group, Changes changes,
                                            const std::optional<NodeId>& node) const {
  std::erase_if(changes, [&](const auto& each) {
    return std::ranges::any_of(group.overridden,
                               std::bind_front(fleet::is_key_of_input, each.first));
  });
  for (auto& [key, value] : changes) {
    const std::optional<std::string> input = fleet::input_of_password(key);
    if (!input || !value) continue;
    inputs::KnownDevice after = group.known;
    after.settings = inputs::with_changes(after.settings, changes);
    const std::string address = address_of_input(after, *input);
    if (address.empty() && !changes.contains("input." + *input))
      return Error{Errc::invalid_argument, "set the input's url together with its password"};
    Bytes public_key;
    if (node) {
      DUNLIN_ASSIGN(public_key, public_key_of(log_path_, *node));
    }
    DUNLIN_ASSIGN(value, fleet::encrypt_password(public_key, address, *value));
  }
  return changes;
}

std::optional<Error> SettingsWriter::refusal_by(const Group& group, const Changes& changes,
                                                Consent consent) const {
  const Result<Changes> own = changes_for(group, changes, std::nullopt);
  std::vector<inputs::KeyError> errors;
  std::optional<std::string> text;
  if (!own.ok()) {
    text = own.error().context;
  } else if (is_too_large(group.known.settings, *own)) {
    text = "its settings would take more than 30 KiB; put large inputs into its own files";
  } else if (const auto error =
                 consent.force ? std::nullopt : inputs::error_of_settings(group.known, *own)) {
    text = error->text;
    for (const config::Mistake& each : inputs::added_errors(group.known, *own))
      errors.push_back(inputs::key_error(each));
  }
  if (!text) return std::nullopt;
  if (errors.empty()) errors.push_back({"", *text});
  return Error{Errc::invalid_argument, *text, "", errors_payload(errors)};
}

// One device cannot veto the settings of a whole scope, because its reports may be false.
auto SettingsWriter::save(const fleet::PlanWriter& plan, const std::vector<std::string>& scopes,
                          const Changes& given, Consent consent) const -> Result<Warnings> {
  const Changes changes = with_separate_passwords(given);
  const auto is_password = [](const auto& each) { return fleet::input_of_password(each.first); };
  const bool of_inputs = std::ranges::all_of(
      changes, [](const auto& each) { return each.first.starts_with("input."); });
  const bool has_passwords = std::ranges::any_of(
      changes, [&](const auto& each) { return each.second && is_password(each); });
  DUNLIN_ASSIGN(const auto by_scope, targets_of(scopes));
  Warnings warnings;
  std::size_t micro = 0;
  std::map<std::string, Changes> rows, passwords;
  for (const auto& [scope, targets] : by_scope) {
    micro += targets.micro;
    std::size_t refusing = 0;
    bool accepted = false;
    Error refusal;
    for (const auto& [group, members] : targets.groups) {
      if (std::optional<Error> error = refusal_by(group, changes, consent)) {
        refusing += members.size();
        refusal = *std::move(error);
        refusal.context =
            refusal_text(members.empty() ? "" : members.begin()->second, "this", refusal.context);
        continue;
      }
      // A device that keeps its own definition does not vouch for this one.
      accepted = accepted || !is_overridden(group.overridden, changes);
      for (const std::string& input : group.overridden) {
        if (changes.contains("input." + input)) warnings.push_back(overridden_text(input, members));
      }
      if (!consent.confirm) DUNLIN_TRY(inputs::check_reachable(group.known, changes));
      if (has_passwords && members.empty())
        return {Errc::invalid_argument,
                "a password is encrypted for each device, but " + scope + " has no device yet"};
      for (const auto& [node, name] : members) {
        DUNLIN_ASSIGN(const Changes own, changes_for(group, changes, node));
        for (const auto& each : own) {
          if (is_password(each) && (each.second || group.known.settings.contains(each.first)))
            passwords[std::string(kDevice) + node.to_string()].insert(each);
        }
      }
    }
    if (!accepted && !refusal.context.empty()) {
      refusal.context.insert(0, "not saved, because ");
      return refusal;
    }
    // Unknown devices may join a wider scope later.
    if (!consent.confirm && !scope.starts_with(kDevice))
      DUNLIN_TRY(inputs::check_reachable({}, changes));
    if (refusing > 0)
      warnings.push_back(count_of(refusing, "device") + " in " + scope +
                         (of_inputs ? " cannot use this" : " will take no new settings") +
                         ", because " + refusal.context);
    rows[scope] = rows_of_scope(changes, targets.saved);
  }
  if (micro > 0)
    warnings.insert(warnings.begin(), "this leaves out " + count_of(micro, "device") +
                                          ", because " + fleet::micro_lacks("settings"));
  while (passwords.size() > kPasswordsPerWrite) {
    std::map<std::string, Changes> part;
    while (part.size() < kPasswordsPerWrite) part.insert(passwords.extract(passwords.begin()));
    DUNLIN_TRY(plan.set(part));
  }
  for (auto& [scope, own] : passwords) rows[scope].merge(own);
  DUNLIN_TRY(plan.set(rows));
  return warnings;
}

Result<std::vector<inputs::KeyError>> SettingsWriter::errors_of(const std::string& scope,
                                                                const Changes& changes) const {
  DUNLIN_ASSIGN(const auto by_scope, targets_of({scope}));
  std::vector<inputs::KeyError> errors;
  for (const auto& [group, members] : by_scope.at(scope).groups) {
    if (is_overridden(group.overridden, changes)) continue;
    errors.clear();
    const std::optional<Error> refusal = refusal_by(group, with_separate_passwords(changes), {});
    if (!refusal) break;
    const nlohmann::json payload = parse_json(refusal->payload);
    for (const nlohmann::json& each : payload.at("errors"))
      errors.push_back({each.at("key"), each.at("message")});
  }
  return errors;
}

Result<fleet::Settings> SettingsWriter::preview(const NodeId& node, const Changes& given) const {
  const std::string scope = std::string(kDevice) + node.to_string();
  const Changes changes = with_separate_passwords(given);
  DUNLIN_ASSIGN(const auto by_scope, targets_of({scope}));
  const Group& group = by_scope.at(scope).groups.begin()->first;
  if (std::optional<Error> refusal = refusal_by(group, changes, {})) return *std::move(refusal);
  DUNLIN_ASSIGN(const Changes own, changes_for(group, changes, node));
  return inputs::with_changes(group.known.settings, own);
}

auto SettingsWriter::check_labels(const std::vector<fleet::Label>& changed, Consent consent) const
    -> Result<Warnings> {
  const auto by_node = fleet::labels_by_node(changed, {});
  using Names = std::vector<std::string>;
  std::map<fleet::Settings, std::map<inputs::KnownDevice, Names>> by_new_settings;
  const auto group = [&](const FleetView& view) {
    for (const auto& [id, device] : view.devices) {
      const auto own = by_node.find(id.to_string());
      if (own == by_node.end() || is_micro(device) || (device.up && !device.managed)) continue;
      fleet::Device labelled = device;
      for (const auto& [name, label] : own->second) labelled.labels[name] = label;
      by_new_settings[view.plan.desired_for(labelled, utc_now()).settings]
                     [known_device(view, device)]
                         .push_back(device.name);
    }
  };
  DUNLIN_TRY(controller_.read_devices(group));
  std::size_t refusing = 0, without_password = 0;
  std::string reason;
  for (const auto& [settings, groups] : by_new_settings) {
    for (const auto& [known, names] : groups) {
      const Changes changes = changes_between(known.settings, settings);
      const auto error = consent.force ? std::nullopt : inputs::error_of_settings(known, changes);
      if (!error && !consent.confirm) DUNLIN_TRY(inputs::check_reachable(known, changes));
      if (!error) continue;
      // The device can get the password of a label's input only once it has the label.
      if (error->first_key == "password") {
        without_password += names.size();
        continue;
      }
      refusing += names.size();
      reason = refusal_text(names.front(), "the resulting settings", error->text);
    }
  }
  if (refusing == by_node.size() && std::ranges::any_of(changed, &fleet::Label::attached))
    return {Errc::invalid_argument, "not saved, because " + reason};
  Warnings warnings;
  if (refusing > 0)
    warnings.push_back(count_of(refusing, "device") + " will take no new settings, because " +
                       reason);
  if (without_password > 0)
    warnings.push_back("save the label's input with its password again, to encrypt that for " +
                       count_of(without_password, "further device"));
  return warnings;
}

}  // namespace dunlin::gateway
