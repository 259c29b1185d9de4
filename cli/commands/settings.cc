// The commands set and diff (docs/guides/manage.md, "Settings").
#include <cstdio>

#include "cli/commands/scope.h"

namespace dunlin::cli {

namespace {

struct SettingsArguments {
  ScopeArguments scope;
  std::vector<std::string> words;
  bool all = false;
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

Result<int> set_settings(const NodeArguments& args, SettingsArguments given) {
  std::vector<std::string> scopes{given.scope.of_options()};
  if (scopes[0].empty()) {
    if (given.words[0].find('=') != std::string::npos)
      return {Errc::invalid_argument, "name a device first, or use --cell, --class or --fleet"};
    DUNLIN_ASSIGN(const auto devices, find_devices(args, given.words[0]));
    given.words.erase(given.words.begin());
    scopes.clear();
    for (const NamedDevice& device : devices) scopes.push_back("device:" + device.name);
  }
  DUNLIN_ASSIGN(const nlohmann::json settings, settings_in(given.words));
  DUNLIN_TRY(
      call_gateway(args, "POST", "/v1/settings", {{"scopes", scopes}, {"settings", settings}}));
  note_empty_scope(args, given.scope);
  std::puts("Saved. `dunlin diff` shows whether the devices have it.");
  return kOk;
}

Result<int> print_diff(const NodeArguments& args, const SettingsArguments& given) {
  std::string scope = given.scope.of_options();
  if (args.text) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, *args.text));
    if (!scope.empty() || devices.size() > 1)
      return {Errc::invalid_argument, "name one device, or use one of --cell, --class and --fleet"};
    scope = "device:" + devices[0].node;
  }
  DUNLIN_ASSIGN(SqlResult table,
                ask_gateway(args, "/v1/settings?scope=" + (scope.empty() ? "fleet" : scope)));
  const auto applied = [](const SqlValues& row) { return row.at(5) == SqlValue("applied"); };
  const auto total = std::ssize(table.rows);
  // An unused scope may belong to the cells of another gateway, so it is no difference.
  const bool differs = std::ranges::any_of(table.rows, [&](const SqlValues& row) {
    return !applied(row) && row.at(5) != SqlValue("unused");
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

}  // namespace

void add_settings_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<SettingsArguments>();
  const NodeCommand set(
      app, chosen, "set",
      "Change settings of devices. The narrowest scope wins: device, cell, class, fleet",
      [given](const NodeArguments& args) { return set_settings(args, *given); });
  set.app
      ->add_option("settings", given->words,
                   "The names of the devices, separated by commas, unless you use --cell, --class "
                   "or --fleet. "
                   "Then KEY=VALUE for each setting; KEY= removes one")
      ->required();
  given->scope.add_to(*set.app);

  NodeCommand diff(
      app, chosen, "diff",
      "Compare the settings that devices should have with those that they report. "
      "Exits with 1 if they differ",
      [given](const NodeArguments& args) { return print_diff(args, *given); }, Needs::gateway);
  diff.with_text("device", "Show all settings of this device").with_format();
  diff.app->add_flag("--all", given->all, "Also list the settings that do not differ");
  given->scope.add_to(*diff.app);
}

}  // namespace dunlin::cli
