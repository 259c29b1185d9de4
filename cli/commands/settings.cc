// The commands set, diff, config and label (docs/guides/manage.md).
#include <cstdio>

#include "cli/commands/scope.h"
#include "cli/commands/terminal.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/plan.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

struct SettingsArguments {
  ScopeArguments scope;
  std::vector<std::string> words;
  bool all = false, force = false, yes = false;
};

// Returns the settings as a JSON object. An empty value becomes null, which removes the setting.
Result<nlohmann::json> settings_in(const std::vector<std::string>& words) {
  nlohmann::json settings = nlohmann::json::object();
  for (const std::string& word : words) {
    const std::size_t equals = word.find('=');
    if (equals == word.npos || word.find('\n') != word.npos)
      return {
          Errc::invalid_argument,
          "write \"" + word + "\" as KEY=VALUE on one line, and join names of devices with commas"};
    const std::string key = word.substr(0, equals), value = word.substr(equals + 1);
    settings[key] = value.empty() ? nlohmann::json() : nlohmann::json(value);
  }
  if (settings.empty())
    return {Errc::invalid_argument, "name a setting, such as input.host.interval=10s"};
  return settings;
}

void print_settings_warnings(const nlohmann::json& answer) {
  for (const std::string& warning : answer.value("warnings", std::vector<std::string>()))
    std::fprintf(stderr, "Warning: %s\n", query::printable(warning).c_str());
}

constexpr char kYesToUnreachable[] = "Do not ask before making devices unreachable for over a day";
constexpr char kYesToLabels[] =
    "Do not ask before a customer gains earlier readings, or devices become unreachable";

Result<int> set_settings(const NodeArguments& args, SettingsArguments given) {
  std::vector<std::string> scopes{given.scope.of_options()};
  if (scopes[0].empty()) {
    if (given.words[0].find('=') != std::string::npos)
      return {Errc::invalid_argument,
              "name a device first, or use --label, --cell, --class or --fleet"};
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.words[0]));
    given.words.erase(given.words.begin());
    scopes.clear();
    for (const NamedDevice& device : devices) scopes.push_back("device:" + device.name);
  }
  DUNLIN_ASSIGN(const nlohmann::json settings, settings_in(given.words));
  const nlohmann::json request{{"scopes", scopes}, {"settings", settings}, {"force", given.force}};
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_confirmed(args, "POST", "/v1/settings", request, given.yes));
  print_settings_warnings(answer);
  note_empty_scope(args, given.scope);
  std::puts("Saved. `dunlin setting diff` shows whether the devices have it.");
  return kOk;
}

Result<int> print_diff(const NodeArguments& args, const SettingsArguments& given) {
  std::string scope = given.scope.of_options();
  if (args.text) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, *args.text));
    if (!scope.empty() || devices.size() > 1)
      return {Errc::invalid_argument,
              "name one device, or use one of --label, --cell, --class and --fleet"};
    scope = "device:" + devices[0].node;
  }
  DUNLIN_ASSIGN(SqlResult table,
                ask_gateway(args, "/v1/settings?scope=" + (scope.empty() ? "fleet" : scope)));
  DUNLIN_ASSIGN(const NamedColumn state, column_of(table, "state"));
  const auto applied = [&](const SqlValues& row) { return state.text(row) == "applied"; };
  const auto total = std::ssize(table.rows);
  // An unused scope may belong to the cells of another gateway, so it is no difference.
  const bool differs = std::ranges::any_of(table.rows, [&](const SqlValues& row) {
    return !applied(row) && state.text(row) != "unused" && state.text(row) != "unsupported";
  });
  if (!given.all && !args.text) std::erase_if(table.rows, applied);
  if (table.rows.empty() && args.format == "text") {
    std::puts(total == 0 ? "No setting applies to a device here."
                         : "All devices have their settings. --all lists them.");
  } else {
    DUNLIN_TRY(print_devices(std::move(table), args.format));
  }
  return differs ? kFailure : kOk;
}

// Asks the device for its configuration if the gateway lacks it.
Result<int> print_configuration(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto devices, find_devices(args, args.key));
  if (devices.size() > 1) return {Errc::invalid_argument, "name one device"};
  const std::string path = "/v1/configuration?node=" + devices[0].node;
  if (const auto known = ask_gateway(args, path);
      !known.ok() && known.error().code == Errc::not_found) {
    const nlohmann::json command{{"scopes", std::vector{"device:" + devices[0].node}},
                                 {"name", fleet::kReportConfig},
                                 {"expires_seconds", 31 * 24 * 3600}};
    DUNLIN_TRY(call_gateway(args, "POST", "/v1/commands", command));
  }
  const Instant deadline = steady_now() + std::chrono::seconds(30);
  do {
    DUNLIN_ASSIGN(SqlResult table, ask_gateway(args, path));
    if (table.rows.empty()) continue;
    constexpr std::size_t kShownColumns = 3;  // `source` names the scope, too
    table.columns.resize(kShownColumns);
    table.types.resize(std::min(table.types.size(), kShownColumns));
    for (SqlValues& row : table.rows) row.resize(kShownColumns);
    DUNLIN_TRY(print_devices(table, args.format));
    return kOk;
  } while (steady_now() < deadline && !output_ended(200));
  return {Errc::timeout, "the device has not answered yet; try again when it has connected"};
}

Result<int> change_labels(const NodeArguments& args, const SettingsArguments& given,
                          bool attached) {
  DUNLIN_ASSIGN(const auto devices, find_devices(args, args.key));
  nlohmann::json request;
  for (const NamedDevice& device : devices) request["nodes"].push_back(device.node);
  for (const std::string& label : given.words) request["labels"][label] = attached;
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_confirmed(args, "POST", "/v1/labels", request, given.yes));
  if (!attached && answer.value("changed", 0) == 0)
    return {Errc::not_found, "these devices have no such label; `dunlin label list` shows all"};
  print_settings_warnings(answer);
  std::puts("Saved.");
  return kOk;
}

Result<int> print_labels(const NodeArguments& args) {
  DUNLIN_ASSIGN(const SqlResult labels, list_labels(args));
  DUNLIN_TRY(print_devices(labels, args.format));
  return kOk;
}

void add_label_commands(CLI::App& app, Command& chosen) {
  CLI::App* const group = &noun(app, "label");
  const auto given = std::make_shared<SettingsArguments>();
  for (const bool attached : {true, false}) {
    NodeCommand change(
        *group, chosen, attached ? "add" : "remove",
        attached ? "Give labels to devices" : "Take labels from devices",
        [given, attached](const NodeArguments& args) {
          return change_labels(args, *given, attached);
        },
        Needs::gateway);
    change.with("devices", &NodeArguments::key, "The names of the devices, separated by commas");
    change.app->add_option("labels", given->words, "One or more labels")->required();
    change.app->add_flag("--yes", given->yes, kYesToLabels);
  }
  NodeCommand(*group, chosen, "list", "List the devices of each label", print_labels,
              Needs::gateway)
      .with_format();
}

}  // namespace

void add_settings_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<SettingsArguments>();
  const NodeCommand set(
      noun(app, "setting"), chosen, "set",
      "Change settings of devices. The narrowest scope wins: device, label, cell, class, fleet",
      [given](const NodeArguments& args) { return set_settings(args, *given); });
  set.app
      ->add_option("settings", given->words,
                   "The names of the devices, separated by commas, unless you use --label, --cell, "
                   "--class or --fleet. Then KEY=VALUE for each setting; KEY= removes one")
      ->required();
  given->scope.add_to(*set.app);
  set.app->add_flag("--force", given->force, "Save the settings even if they seem to be wrong");
  set.app->add_flag("--yes", given->yes, kYesToUnreachable);

  NodeCommand diff(
      noun(app, "setting"), chosen, "diff",
      "Compare the settings that devices should have with those that they report. "
      "Exits with 1 if they differ",
      [given](const NodeArguments& args) { return print_diff(args, *given); }, Needs::gateway);
  diff.with_text("device", "Show all settings of this device").with_format();
  diff.app->add_flag("--all", given->all, "Also list the settings that do not differ");
  given->scope.add_to(*diff.app);

  NodeCommand(noun(app, "setting"), chosen, "show",
              "Show the whole configuration of a device, without secrets", print_configuration,
              Needs::gateway)
      .with("device", &NodeArguments::key, "The name of the device")
      .with_format();
  add_label_commands(app, chosen);
}

}  // namespace dunlin::cli
