#include "gateway/server/setup/server.h"

#include <cstdio>

#include "cli/commands/commands.h"
#include "cli/commands/node_command.h"
#include "common/base/text/text.h"
#include "common/daemon/print_sql.h"
#include "common/http/json_text.h"
#include "common/query/output/format_table.h"
#include "gateway/server/setup/backup.h"

namespace dunlin::cli {

namespace {

Result<int> list_servers(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto gateway, open_node(args.node));
  DUNLIN_ASSIGN(const nlohmann::json answer, gateway->ask("/v1/servers"));
  if (args.format == "json") {
    std::puts(answer.dump(2).c_str());
    return kOk;
  }
  SqlResult table{{"name", "role", "state", "https", "mqtt", "hosts"}, {}};
  for (const nlohmann::json& each : answer.at("servers")) {
    table.rows.push_back({text_of(each, "name"), table.rows.empty() ? "first" : "further",
                          text_of(each, "state"), each.at("https_port").get<std::int64_t>(),
                          each.at("broker_port").get<std::int64_t>(),
                          joined(each.at("hosts").get<std::vector<std::string>>(), " ")});
  }
  DUNLIN_TRY(daemon::print_result(table, "text"));
  std::vector<std::string> names;
  for (const nlohmann::json& each : answer.at("outdated")) names.push_back(text_of(each, "name"));
  const bool has_micros = answer.value("microcontrollers", 0) > 0;
  std::string summary = has_micros ? "All agents know this list." : "All devices know this list.";
  if (!names.empty()) summary = "These devices do not know this list yet: " + joined(names) + ".";
  if (has_micros) summary += " Microcontrollers know only the list in their credentials.";
  std::printf("\n%s\n", query::printable(summary).c_str());
  return kOk;
}

}  // namespace

void add_server_commands(CLI::App& app, Command& chosen) {
  struct Arguments {
    server::ServerOptions options;
    std::string dir, folder, config;
    std::vector<std::string> files;
  };
  const auto args = std::make_shared<Arguments>();
  CLI::App* const server =
      app.add_subcommand("server", "Run a fleet's authority, broker and gateway on this machine");
  server->require_subcommand(0, 1);
  server
      ->add_option("--host", args->options.hosts,
                   "Name or address by which devices reach this machine (default: its own)")
      ->allow_extra_args(false);
  server->add_option("--fleet", args->options.fleet, "Name of the fleet (default: default)");
  server->add_option("--broker-port", args->options.broker_port,
                     "Port of the broker (default: 8883)");
  server->add_option("--https-port", args->options.https_port, "Port for HTTPS (default: 7443)");
  server->add_option("--public-port", args->options.public_port,
                     "Port of a proxy that devices dial in place of both, such as 443; 0: none");
  server
      ->add_option("--join", args->options.join_token,
                   "Become a further server, with a token from `dunlin fleet token --role server`")
      ->option_text("TOKEN")
      ->excludes("--fleet");
  server->add_option("--admit-gateway", args->options.admitted_gateway,
                     "Id of a new key that may become the gateway of this fleet");
  server->add_option("--dir", args->dir,
                     "Keep everything in this folder, and stay in the foreground without systemd");
  CLI::App* const backup = server->add_subcommand(
      "backup", "Copy data, users, settings and authority of a server or gateway");
  backup->add_option("folder", args->folder, "New folder; - prints a tar archive")->required();
  CLI::App* const restore =
      server->add_subcommand("restore", "Fill an empty machine from a backup");
  restore->add_option("folder", args->folder, "Folder of the backup; - reads a tar archive")
      ->required();
  CLI::App* const offer = server->add_subcommand(
      "offer", "Offer packages and archives, so that one line installs and joins a device");
  offer
      ->add_option("files", args->files,
                   "Files of `./package` or of a release, or folders with them")
      ->required();
  for (CLI::App* const each : {backup, restore, offer})
    each->add_option("--dir", args->dir, "Folder of a server without systemd");
  backup->add_option("--config", args->config, "Configuration of a gateway without systemd")
      ->excludes("--dir");
  CLI::App* const list =
      NodeCommand(*server, chosen, "list", "Show the servers, and which devices know them",
                  list_servers, Needs::gateway)
          .with_json()
          .app;
  server->callback([&chosen, args, backup, restore, offer, list] {
    if (list->parsed()) return;
    chosen = [args, backup, restore, offer]() -> Result<int> {
      pause_progress();
      const Result<server::ServerPaths> paths = server::ServerPaths::of(args->dir);
      if (backup->parsed() && (!paths.ok() || !args->config.empty())) {
        DUNLIN_ASSIGN(
            const Target gateway,
            find_node(
                {.url = "", .context = Contexts::kLocal, .config = args->config, .data_dir = ""},
                Needs::gateway));
        if (!gateway.has_files())
          return {Errc::invalid_argument, "run the command with sudo, or add --dir or --config"};
        DUNLIN_TRY(server::back_up(server::Installation::of(gateway.data_dir, gateway.config),
                                   args->folder));
        return kOk;
      }
      if (!paths.ok()) return paths.error();
      DUNLIN_TRY(backup->parsed() ? server::back_up(server::Installation::of(*paths), args->folder)
                 : restore->parsed() ? server::restore_backup(*paths, args->folder)
                 : offer->parsed()   ? server::offer_files(*paths, args->files)
                                     : server::run_server(*paths, args->options));
      return kOk;
    };
  });
}

}  // namespace dunlin::cli
