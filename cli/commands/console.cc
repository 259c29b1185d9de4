#include <cstdio>
#include <memory>

#include "cli/commands/node_command.h"
#include "common/base/host_port.h"
#include "common/config/table.h"

namespace dunlin::cli {

namespace {

struct ConsoleOptions {
  std::string url, credentials, browser_url;
};

// Returns the address of plain HTTP from a local node's configuration, or else the default one.
std::string local_address(const Target& node) {
  auto document = config::Document::load({node.config, config::process_environment()});
  const std::string listen = document.ok() ? document->root().table("http").text("listen") : "";
  const std::optional<HostPort> at = HostPort::parse(listen);
  if (at && at->port && (at->host == "0.0.0.0" || at->host == "::"))
    return (at->host == "::" ? "[::1]:" : "127.0.0.1:") + std::to_string(*at->port);
  return listen.empty() ? "127.0.0.1:7380" : listen;
}

Result<int> print_link(ConsoleOptions asked) {
  DUNLIN_ASSIGN(Target gateway, find_node({.url = asked.url}, Needs::node));
  if (gateway.url.empty()) gateway = {"http://" + local_address(gateway)};
  if (!asked.credentials.empty()) gateway.credentials = asked.credentials;
  DUNLIN_ASSIGN(asked.browser_url,
                checked_url(asked.browser_url.empty() ? gateway.url : asked.browser_url));
  DUNLIN_ASSIGN(const auto node, NodeClient::open(gateway));
  if (gateway.url.starts_with("http://")) {
    DUNLIN_TRY(node->send("/healthz"));
    std::printf("%s/\n", asked.browser_url.c_str());
    return kOk;
  }
  DUNLIN_ASSIGN(const NodeClient::Answer ticket, node->send("/v1/ticket", ""));
  DUNLIN_TRY(from_hex(ticket.body));
  std::fprintf(stderr, "Open this link within five minutes. It works once.\n");
  // Put the sign-in ticket after '#'. Browsers do not send that part of a URL, so no proxy logs it.
  std::printf("%s/#ticket=%s\n", asked.browser_url.c_str(), ticket.body.c_str());
  return kOk;
}

}  // namespace

void add_console_command(CLI::App& app, Command& chosen) {
  const auto asked = std::make_shared<ConsoleOptions>();
  CLI::App* command = app.add_subcommand("console", "Print a link to a gateway's web console");
  command->add_option(
      "gateway", asked->url,
      "https://HOST:PORT of the gateway (default: the one that `dunlin status` uses)");
  add_credentials(command, asked->credentials);
  command->add_option("--browser-url", asked->browser_url,
                      "Address for the link, if browsers know the gateway by another name");
  command->callback([&chosen, asked] { chosen = [asked] { return print_link(*asked); }; });
}

}  // namespace dunlin::cli
