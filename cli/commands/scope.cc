#include "cli/commands/scope.h"

#include <pwd.h>
#include <unistd.h>

#include "common/base/wall_clock.h"
#include "common/config/nearest.h"
#include "common/runtime/print_sql.h"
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

Result<std::vector<NamedDevice>> find_devices(const NodeArguments& asked,
                                              const std::string& names) {
  DUNLIN_ASSIGN(const auto node, NodeClient::open(asked.node));
  DUNLIN_ASSIGN(const nlohmann::json report, node->ask("/v1/nodes"));
  std::vector<NamedDevice> found;
  std::istringstream list(names);
  for (std::string name; std::getline(list, name, ',');) {
    std::vector<std::string> known;
    const std::size_t before = found.size();
    for (const nlohmann::json& each : report.at("nodes")) {
      if (each.at("role") != "agent" || each.at("revoked") == true) continue;
      known.push_back(each.at("name"));
      if (each.at("node") == name || each.at("name") == name)
        found.push_back({name, each.at("node")});
    }
    if (found.size() == before)
      return {Errc::not_found, asked.node.describe() + " knows no device \"" + name + "\"" +
                                   config::did_you_mean(name, known)};
    if (found.size() > before + 1)
      return {Errc::invalid_argument,
              "several devices are called " + name + "; use an id from `dunlin nodes`"};
  }
  if (found.empty()) return {Errc::invalid_argument, "name a device"};
  return found;
}

Result<void> write_plan(const NodeArguments& asked, const std::string& sql,
                        const SqlValues& values) {
  DUNLIN_ASSIGN(const auto tables, open_tables(asked.node));
  const Result<SharedTables::Written> written = tables->write(sql, values);
  if (written.ok()) return {};
  if (written.error().context.find("only the operator writes") == std::string::npos)
    return written.error();
  return {Errc::untrusted,
          asked.node.describe() +
              " has no right to manage devices; give it to a gateway with `dunlin device renew "
              "BUNDLE --manage`, and install the new bundle there"};
}

Result<SqlResult> ask_gateway(const NodeArguments& asked, const std::string& path) {
  DUNLIN_ASSIGN(const auto node, NodeClient::open(asked.node));
  DUNLIN_ASSIGN(const nlohmann::json answer, node->ask(path));
  return rows_from(answer);
}

Result<void> print_devices(SqlResult table, const std::string& format) {
  if (format == "text" && table.columns.back() == "node") {
    table.columns.pop_back();
    for (SqlValues& row : table.rows) row.pop_back();
  }
  return runtime::print_result(table, format);
}

std::string asked_by() {
  const char* const caller = std::getenv("SUDO_USER");
  const passwd* const user = ::getpwuid(::getuid());
  char host[256] = "";
  (void)::gethostname(host, sizeof host - 1);
  const std::string name = caller != nullptr ? caller : user != nullptr ? user->pw_name : "unknown";
  return name + "@" + host;
}

std::string new_id() {
  char id[32];
  std::snprintf(id, sizeof id, "%011llx%03x", static_cast<unsigned long long>(utc_now() / 1000),
                static_cast<unsigned>(security::random_u64() & 0xfff));
  return id;
}

}  // namespace dunlin::cli
