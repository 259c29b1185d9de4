#pragma once

#include "cli/commands/node_command.h"

namespace dunlin::cli {

// The devices that a command addresses: one label, cell or class, the fleet, or named devices.
struct ScopeArguments {
  std::string label, cell, device_class;
  bool fleet = false;

  // Adds --label, --cell and --fleet, and --class if `with_class` is set. `this` must outlive
  // `command`.
  void add_to(CLI::App& command, bool with_class = true);
  // Returns the scope of the options, such as "cell:north"; "" if the user gave none of them.
  std::string of_options() const;
};

// Prints a note if the node knows no device of the chosen scope, because that may be a
// typo.
void note_empty_scope(const NodeArguments& args, const ScopeArguments& scope);

// Returns a row for each label of each device, with the columns label, device and node.
Result<SqlResult> list_labels(const NodeArguments& args);

struct NamedDevice {
  std::string name, node;
};
// Finds devices by their names or ids, separated by commas. Returns `not_found` for a name that the
// node has never seen, and `invalid_argument` for a name that several devices have. With
// `or_gateways`, a name that no agent has may be that of a gateway.
Result<std::vector<NamedDevice>> find_devices(const NodeArguments& args, const std::string& names,
                                              bool or_gateways = false);

// Returns whether an item of GET /v1/nodes has this name, or has had it before a rename.
bool is_called(const nlohmann::json& node, const std::string& name);

// Sends a request that only a gateway answers, and explains it if the node is no gateway.
Result<nlohmann::json> call_gateway(const NodeArguments& args, const std::string& method,
                                    const std::string& path, const nlohmann::json& body = {});
// Like call_gateway(), but asks the user if the node wants a confirmation, unless `yes` is set.
Result<nlohmann::json> call_confirmed(const NodeArguments& args, const std::string& method,
                                      const std::string& path, nlohmann::json body, bool yes);
// Asks a gateway for a table about its devices, such as "/v1/settings".
Result<SqlResult> ask_gateway(const NodeArguments& args, const std::string& path);
// Prints such a table. The text format leaves out a last column `node` or `manifest`.
Result<void> print_devices(SqlResult table, const std::string& format);

}  // namespace dunlin::cli
