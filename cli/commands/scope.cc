#include "cli/commands/scope.h"

#include <cstdio>

#include "cli/commands/terminal.h"
#include "common/base/config/nearest.h"
#include "common/daemon/print_sql.h"
#include "common/http/message.h"
#include "common/inputs/settings/settings_check.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

void ScopeArguments::add_to(CLI::App& command, bool with_class) {
  CLI::Option* const all = command.add_flag("--fleet", fleet, "Address all devices");
  CLI::Option* const one_cell =
      command.add_option("--cell", cell, "Address the devices of this cell")->excludes(all);
  CLI::Option* const one_label =
      command.add_option("--label", label, "Address the devices with this label")
          ->excludes(all, one_cell);
  if (!with_class) return;
  command.add_option("--class", device_class, "Address the devices of this class")
      ->excludes(all, one_cell, one_label);
}

std::string ScopeArguments::of_options() const {
  if (!label.empty()) return "label:" + label;
  if (!cell.empty()) return "cell:" + cell;
  if (!device_class.empty()) return "class:" + device_class;
  return fleet ? "fleet" : "";
}

Result<SqlResult> list_labels(const NodeArguments& args) {
  DUNLIN_ASSIGN(const SqlResult devices, ask_gateway(args, "/v1/devices"));
  DUNLIN_ASSIGN(const NamedColumn node, column_of(devices, "node"));
  DUNLIN_ASSIGN(const NamedColumn name, column_of(devices, "name"));
  DUNLIN_ASSIGN(const NamedColumn column, column_of(devices, "labels"));
  SqlResult out{{"label", "device", "node"}, {}};
  for (const SqlValues& row : devices.rows) {
    if (column.value(row) == SqlValue())
      return {Errc::not_found, args.node.describe() + " does not know the labels; ask a gateway"};
    std::istringstream labels(column.text(row));
    for (std::string label; std::getline(labels, label, ',');)
      out.rows.push_back({label, name.value(row), node.value(row)});
  }
  std::ranges::sort(out.rows);
  return out;
}

void note_empty_scope(const NodeArguments& args, const ScopeArguments& scope) {
  if (scope.label.empty() && scope.cell.empty() && scope.device_class.empty()) return;
  const auto node = open_node(args.node);
  const Result<nlohmann::json> report = node.ok() ? (*node)->ask("/v1/nodes") : node.error();
  if (!report.ok()) return;  // skip the check if the node does not answer
  std::vector<std::string> known;
  for (const nlohmann::json& each : report->at("nodes")) {
    if (each.at("role") != "agent") continue;
    known.push_back("cell:" + each.at("cell").get<std::string>());
    known.push_back("class:" + each.value("class", ""));
  }
  if (!scope.label.empty()) {
    const Result<SqlResult> labels = list_labels(args);
    const auto label = labels.ok() ? column_of(*labels, "label") : labels.error();
    if (!label.ok()) return;
    for (const SqlValues& row : labels->rows) known.push_back("label:" + label->text(row));
  }
  const std::string chosen = scope.of_options();
  if (std::ranges::count(known, chosen) > 0) return;
  const std::string note =
      "Note: this node hears no device in " + chosen + config::did_you_mean(chosen, known);
  std::fprintf(stderr, "%s\n", query::printable(note).c_str());
}

bool is_called(const nlohmann::json& node, const std::string& name) {
  const nlohmann::json former = node.value("former_names", nlohmann::json::array());
  return node.value("name", nlohmann::json()) == name ||
         std::find(former.begin(), former.end(), name) != former.end();
}

Result<std::vector<NamedDevice>> find_devices(const NodeArguments& args, const std::string& names,
                                              bool or_gateways) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_ASSIGN(const nlohmann::json report, node->ask("/v1/nodes"));
  std::vector<NamedDevice> found;
  std::istringstream list(names);
  for (std::string name; std::getline(list, name, ',');) {
    std::vector<std::string> known;
    std::string hint;
    std::vector<NamedDevice> gateways;
    const std::size_t before = found.size();
    for (const nlohmann::json& each : report.at("nodes")) {
      if (each.at("revoked") == true) continue;
      const bool named = each.at("node") == name || is_called(each, name);
      const std::string shown = each.at("node") == name ? name : each.value("name", name);
      const bool is_peer = each.at("role") == "peer";
      if (named && (is_peer || each.at("role") == "gateway")) {
        gateways.push_back({shown, each.at("node")});
        hint = is_peer ? "; that is a peer, which takes no settings or commands from its group"
                       : "; that is a gateway, and this command is only for agents";
      }
      if (each.at("role") != "agent") continue;
      if (each.at("cell") == name) hint = "; for the cell, write --cell " + name;
      known.push_back(each.at("name"));
      if (named) found.push_back({shown, each.at("node")});
    }
    if (or_gateways && found.size() == before)
      found.insert(found.end(), gateways.begin(), gateways.end());
    if (found.size() == before)
      return {Errc::not_found, args.node.describe() + " knows no device \"" + name + "\"" +
                                   (hint.empty() ? config::did_you_mean(name, known) : hint)};
    if (found.size() > before + 1)
      return {Errc::invalid_argument,
              "several devices are called " + name + "; use an id from `dunlin device list`"};
  }
  if (found.empty()) return {Errc::invalid_argument, "name a device"};
  return found;
}

Result<nlohmann::json> call_gateway(const NodeArguments& args, const std::string& method,
                                    const std::string& path, const nlohmann::json& body) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  Result<nlohmann::json> answer = node->call(method, path, body);
  // An agent takes GET on some paths on which only a gateway takes POST.
  const std::string reason = answer.ok() ? "" : answer.error().reason;
  if (reason != http::kNoRoute && reason != "method_not_allowed") return answer;
  return {Errc::not_found, answer.error().context + "; --url or --context names another node"};
}

Result<nlohmann::json> call_confirmed(const NodeArguments& args, const std::string& method,
                                      const std::string& path, nlohmann::json body, bool yes) {
  Result<nlohmann::json> answer = call_gateway(args, method, path, body);
  if (answer.ok() || answer.error().reason != inputs::kNeedsConfirmation) return answer;
  std::fprintf(stderr, "Warning: %s.\n", query::printable(answer.error().context).c_str());
  if (!yes) {
    DUNLIN_ASSIGN(const bool agreed, confirms("Save it?"));
    if (!agreed) return Error{Errc::closed, "nothing was changed"};
  }
  body["confirm"] = true;
  return call_gateway(args, method, path, body);
}

Result<SqlResult> ask_gateway(const NodeArguments& args, const std::string& path) {
  DUNLIN_ASSIGN(const nlohmann::json answer, call_gateway(args, "GET", path));
  return rows_in(answer);
}

Result<void> print_devices(SqlResult table, const std::string& format) {
  const std::string last = table.columns.empty() ? "" : table.columns.back();
  if (format == "text" && (last == "node" || last == "manifest")) {
    table.columns.pop_back();
    for (SqlValues& row : table.rows) row.pop_back();
  }
  return daemon::print_result(table, format);
}

}  // namespace dunlin::cli
