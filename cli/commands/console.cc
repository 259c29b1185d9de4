#include <cstdio>
#include <memory>

#include "cli/commands/node_command.h"
#include "common/http/json_text.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

struct ConsoleOptions {
  TargetOptions node;
  std::string credentials, browser_url;
};

Result<int> print_link(const ConsoleOptions& args) {
  DUNLIN_ASSIGN(Target target, find_node(args.node, Needs::node));
  if (!args.credentials.empty()) target = {target.url, args.credentials, target.data_dir};
  DUNLIN_ASSIGN(const auto node, open_node(target));
  DUNLIN_ASSIGN(const nlohmann::json session, node->ask("/v1/session"));
  const std::string https = query::printable(text_of(session, "https_url"));
  std::string url;
  for (const std::string& each :
       {args.browser_url, target.url, text_of(session, "http_url"), https}) {
    if (url.empty()) url = each;
  }
  if (url.empty())
    return {Errc::config, target.describe() + " serves no console; set listen in its [http]"};
  DUNLIN_ASSIGN(url, checked_url(url));
  // Put the code after '#'. Browsers do not send that part of a URL, so no proxy logs it.
  const std::string code = query::printable(text_of(session, "setup_code"));
  const std::string rest = code.empty() ? "/" : "/#setup=" + code;
  if (!code.empty()) {
    std::fputs("Open this link to create the first user.\n", stderr);
  } else if (!session.value("has_users", true)) {
    std::fputs("The node has no user yet. Make one with `dunlin user add` on its machine.\n",
               stderr);
  }
  std::printf("%s%s\n", url.c_str(), rest.c_str());
  std::fflush(stdout);
  if (https.empty() || !target.url.empty() || !args.browser_url.empty()) return kOk;
  if (url != https)
    std::fprintf(stderr, "From other machines: %s%s\n", https.c_str(), rest.c_str());
  for (const nlohmann::json& each : session.at("https_fingerprints"))
    std::fprintf(stderr, "Fingerprint of its key: %s\n", each.get<std::string>().c_str());
  return kOk;
}

}  // namespace

void add_console_command(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<ConsoleOptions>();
  CLI::App* command = app.add_subcommand(
      "console", "Print the link to the web console. At first, it creates a user");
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
