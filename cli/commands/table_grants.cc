// The commands that decide which devices get the shared tables (docs/guides/customers.md).
#include <cstdio>

#include "cli/commands/scope.h"

namespace dunlin::cli {

namespace {

struct GrantArguments {
  bool fleet = false, yes = false;
};

Result<int> change_table_grants(const NodeArguments& args, const GrantArguments& given,
                                bool granted) {
  if (given.fleet == args.text.has_value())
    return {Errc::invalid_argument, "name the devices, or use --fleet"};
  nlohmann::json request{{"granted", granted}, {"fleet", given.fleet}};
  if (args.text) {
    DUNLIN_ASSIGN(const auto devices, find_devices(args, *args.text));
    for (const NamedDevice& device : devices) request["nodes"].push_back(device.node);
  }
  DUNLIN_TRY(call_confirmed(args, "POST", "/v1/table-grants", request, given.yes));
  std::puts(granted ? "Saved." : "Saved. A device keeps the rows that it has received.");
  return kOk;
}

Result<int> print_table_grants(const NodeArguments& args) {
  DUNLIN_ASSIGN(const SqlResult grants, ask_gateway(args, "/v1/table-grants"));
  DUNLIN_TRY(print_devices(grants, args.format));
  return kOk;
}

}  // namespace

void add_table_grant_commands(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<GrantArguments>();
  for (const bool granted : {true, false}) {
    NodeCommand change(
        noun(app, "table"), chosen, granted ? "grant" : "revoke",
        granted ? "Give the shared tables to devices of a fleet with customers. They reveal the "
                  "corrections of all customers"
                : "End the grant of the shared tables to devices",
        [given, granted](const NodeArguments& args) {
          return change_table_grants(args, *given, granted);
        },
        Needs::gateway);
    change.with_text("devices", "The names of the devices, separated by commas");
    change.app->add_flag("--fleet", given->fleet,
                         granted ? "Give them to all devices, also to future ones"
                                 : "End the grant to all devices; those to single ones stay");
    if (granted) change.app->add_flag("--yes", given->yes, "Do not ask for confirmation");
  }
  NodeCommand(noun(app, "table"), chosen, "grants",
              "List the devices that have a grant of the shared tables, or lack one",
              print_table_grants, Needs::gateway)
      .with_format();
}

}  // namespace dunlin::cli
