#include "cli/commands/scope.h"

#include "common/base/wall_clock.h"
#include "common/config/nearest.h"
#include "common/daemon/print_sql.h"
#include "common/formats/format_table.h"
#include "common/manage/desired_state.h"
#include "common/security/keys.h"

namespace dunlin::cli {

void ScopeArguments::add_to(CLI::App& command, bool with_class) {
  CLI::Option* const all = command.add_flag("--fleet", fleet, "Address all devices");
  CLI::Option* const one_cell =
      command.add_option("--cell", cell, "Address the devices of this cell")->excludes(all);
  if (!with_class) return;
  command.add_option("--class", device_class, "Address the devices of this class")
      ->excludes(all, one_cell);
}

std::string ScopeArguments::of_options() const {
  if (!cell.empty()) return "cell:" + cell;
  if (!device_class.empty()) return "class:" + device_class;
  return fleet ? "fleet" : "";
}

void note_empty_scope(const NodeArguments& args, const ScopeArguments& scope) {
  if (scope.cell.empty() && scope.device_class.empty()) return;
  const auto node = NodeClient::open(args.node);
  const Result<nlohmann::json> report = node.ok() ? (*node)->ask("/v1/nodes") : node.error();
  if (!report.ok()) return;  // skip the check if the node does not answer
  std::vector<std::string> known;
  for (const nlohmann::json& each : report->at("nodes")) {
    if (each.at("role") != "agent") continue;
    known.push_back("cell:" + each.at("cell").get<std::string>());
    for (const nlohmann::json& capability : each.at("capabilities")) {
      if (const std::string name = capability; name.starts_with(manage::kClassCapability))
        known.push_back("class:" + name.substr(name.find('/') + 1));
    }
  }
  const std::string chosen = scope.of_options();
  if (std::ranges::count(known, chosen) > 0) return;
  const std::string note =
      "Note: this node hears no device in " + chosen + config::did_you_mean(chosen, known);
  std::fprintf(stderr, "%s\n", query::printable(note).c_str());
}

Result<std::vector<NamedDevice>> find_devices(const NodeArguments& args, const std::string& names) {
  DUNLIN_ASSIGN(const auto node, NodeClient::open(args.node));
  DUNLIN_ASSIGN(const nlohmann::json report, node->ask("/v1/nodes"));
  std::vector<NamedDevice> found;
  std::istringstream list(names);
  for (std::string name; std::getline(list, name, ',');) {
    std::vector<std::string> known;
    std::string hint;
    const std::size_t before = found.size();
    for (const nlohmann::json& each : report.at("nodes")) {
      if (each.at("role") != "agent" || each.at("revoked") == true) continue;
      if (each.at("cell") == name) hint = "; for the cell, write --cell " + name;
      known.push_back(each.at("name"));
      if (each.at("node") == name || each.at("name") == name)
        found.push_back({name, each.at("node")});
    }
    if (found.size() == before)
      return {Errc::not_found, args.node.describe() + " knows no device \"" + name + "\"" +
                                   (hint.empty() ? config::did_you_mean(name, known) : hint)};
    if (found.size() > before + 1)
      return {Errc::invalid_argument,
              "several devices are called " + name + "; use an id from `dunlin nodes`"};
  }
  if (found.empty()) return {Errc::invalid_argument, "name a device"};
  return found;
}

Result<void> write_plan(const NodeArguments& args, const std::string& sql,
                        const SqlValues& values) {
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  const Result<SharedTables::Written> written = tables->write(sql, values);
  if (written.ok()) return {};
  if (written.error().context.find("or an agent with [tables]") != std::string::npos)
    return {written.error().code,
            "run this command on a gateway that is running, or name one with --url or --context"};
  if (written.error().context.find("only the operator writes") == std::string::npos)
    return written.error();
  return {Errc::untrusted,
          args.node.describe() +
              " has no right to manage devices; give it to a gateway with `dunlin device renew "
              "BUNDLE --manage`, install the new bundle there, and restart it"};
}

Result<SqlResult> ask_gateway(const NodeArguments& args, const std::string& path) {
  DUNLIN_ASSIGN(const auto node, NodeClient::open(args.node));
  const Result<nlohmann::json> answer = node->ask(path);
  if (answer.ok()) return rows_from(*answer);
  if (answer.error().context.find("not found: /v1/") == std::string::npos) return answer.error();
  return {Errc::not_found, "only a gateway of version 0.2 or later can show this, and " +
                               args.node.describe() +
                               " is not one; name one with --url or --context"};
}

Result<void> print_devices(SqlResult table, const std::string& format) {
  if (format == "text" && table.columns.back() == "node") {
    table.columns.pop_back();
    for (SqlValues& row : table.rows) row.pop_back();
  }
  return daemon::print_result(table, format);
}

std::string new_id() {
  char id[32];
  std::snprintf(id, sizeof id, "%011llx%03x", static_cast<unsigned long long>(utc_now() / 1000),
                static_cast<unsigned>(security::random_u64() & 0xfff));
  return id;
}

}  // namespace dunlin::cli
