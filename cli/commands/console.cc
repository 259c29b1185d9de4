#include <cstdio>
#include <memory>

#include "cli/commands/node_command.h"
#include "common/base/host_port.h"
#include "common/web/http/json_text.h"

namespace dunlin::cli {

namespace {

struct ConsoleOptions {
  TargetOptions node;
  std::string credentials, browser_url;
};

// Asks a local node through its socket where a browser on this machine reaches it.
Result<std::string> local_url(NodeClient& node, const Target& target) {
  DUNLIN_ASSIGN(const nlohmann::json session, node.ask("/v1/session"));
  const std::string address = text_of(session, "http_address");
  const std::optional<HostPort> at = HostPort::parse(address);
  if (!at || !at->port)
    return {Errc::config, target.describe() + " serves no console; set listen in its [http]"};
  if (at->host != "0.0.0.0" && at->host != "::") return "http://" + address;
  return (at->host == "::" ? "http://[::1]:" : "http://127.0.0.1:") + std::to_string(*at->port);
}

Result<int> print_link(const ConsoleOptions& args) {
  DUNLIN_ASSIGN(Target target, find_node(args.node, Needs::node));
  if (!args.credentials.empty()) target.credentials = args.credentials;
  DUNLIN_ASSIGN(const auto node, open_node(target));
  std::string url = target.url;
  if (url.empty()) {
    DUNLIN_ASSIGN(url, local_url(*node, target));
  }
  DUNLIN_ASSIGN(url, checked_url(args.browser_url.empty() ? url : args.browser_url));
  if (target.url.starts_with("http://")) {
    DUNLIN_ASSIGN(const nlohmann::json session, node->ask("/v1/session"));
    if (!session.value("may_write", false))
      std::fputs("This link only reads. To sign in, name the node with --config.\n", stderr);
    std::printf("%s/\n", url.c_str());
    return kOk;
  }
  DUNLIN_ASSIGN(const client::Answer ticket, node->send({"POST", "/v1/ticket"}));
  DUNLIN_TRY(from_hex(ticket.body));
  std::fprintf(stderr, "Open this link within five minutes. It works once.\n");
  // Put the sign-in ticket after '#'. Browsers do not send that part of a URL, so no proxy logs it.
  std::printf("%s/#ticket=%s\n", url.c_str(), ticket.body.c_str());
  return kOk;
}

}  // namespace

void add_console_command(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<ConsoleOptions>();
  CLI::App* command =
      app.add_subcommand("console", "Print a link that signs you in to the web console");
  CLI::Option* const url = command->add_option(
      "gateway", args->node.url,
      "https://HOST:PORT of the gateway (default: the one that `dunlin status` uses)");
  command
      ->add_option("--config", args->node.config,
                   "Use the agent or gateway with this configuration")
      ->excludes(url);
  command
      ->add_option("--data-dir", args->node.data_dir,
                   "Use the agent or gateway with this data directory")
      ->excludes(url);
  add_credentials(command, args->credentials);
  command->add_option("--browser-url", args->browser_url,
                      "Address for the link, if browsers know the gateway by another name");
  command->callback([&chosen, args] { chosen = [args] { return print_link(*args); }; });
}

}  // namespace dunlin::cli
