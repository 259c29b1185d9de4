#include <cstdio>
#include <memory>

#include "cli/commands.h"
#include "cli/gateway.h"
#include "common/base/host_port.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"

namespace dunlin::cli {

namespace {

struct ConsoleOptions {
  std::string url = "http://127.0.0.1:7380";
  std::string folder = "fleet";
  std::string bundle, browser_url;
};

Result<Identity> identity_of(const ConsoleOptions& asked) {
  if (!asked.bundle.empty()) {
    DUNLIN_ASSIGN(const std::string text, security::read_private_file(asked.bundle));
    DUNLIN_ASSIGN(const security::Bundle bundle, security::read_bundle(text));
    return Identity{asked.bundle, asked.bundle, bundle.membership.authority};
  }
  const Result<std::string> pem = security::read_private_file(asked.folder + "/authority.crt");
  if (!pem.ok())
    return {pem.error().code,
            pem.error().context + "; give the fleet's --dir or a reader's --bundle"};
  DUNLIN_ASSIGN(const security::Certificate authority, security::Certificate::from_pem(*pem));
  return Identity{asked.folder + "/operator.crt", asked.folder + "/operator.key", authority};
}

Result<int> print_link(ConsoleOptions asked) {
  if (asked.browser_url.empty()) asked.browser_url = asked.url;
  for (std::string* const url : {&asked.url, &asked.browser_url}) {
    if (url->ends_with('/')) url->pop_back();
    const bool web = url->starts_with("http://") || url->starts_with("https://");
    if (!web || !HostPort::parse(url->substr(url->find("//") + 2)))
      return {Errc::invalid_argument, *url + ": use http://HOST:PORT or https://HOST:PORT"};
  }
  if (asked.url.starts_with("http://")) {
    DUNLIN_TRY(check_alive(asked.url));
    std::printf("%s/\n", asked.browser_url.c_str());
    return kOk;
  }
  DUNLIN_ASSIGN(const Identity identity, identity_of(asked));
  DUNLIN_ASSIGN(const std::string ticket, request_ticket(asked.url, identity));
  std::fprintf(stderr, "Open this link within five minutes. It works once.\n");
  // Browsers do not send the part after '#', so the ticket reaches no proxy's log.
  std::printf("%s/#ticket=%s\n", asked.browser_url.c_str(), ticket.c_str());
  return kOk;
}

}  // namespace

void add_console_command(CLI::App& app, Command& chosen) {
  const auto asked = std::make_shared<ConsoleOptions>();
  CLI::App* command = app.add_subcommand("console", "Print a link to a gateway's web console");
  command->add_option("gateway", asked->url,
                      "https://HOST:PORT of the gateway (default: http://127.0.0.1:7380)");
  command->add_option("--bundle", asked->bundle, "Sign in as this reader, not as the operator")
      ->excludes(add_folder(command, asked->folder));
  command->add_option("--browser-url", asked->browser_url,
                      "Address for the link, if browsers know the gateway by another name");
  command->callback([&chosen, asked] { chosen = [asked] { return print_link(*asked); }; });
}

}  // namespace dunlin::cli
