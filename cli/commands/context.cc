// The commands that store gateways under a name.
#include <cstdio>
#include <filesystem>

#include "cli/client/target.h"
#include "cli/commands/node_command.h"
#include "common/daemon/print_sql.h"

namespace dunlin::cli {

namespace {

struct ContextOptions {
  std::string name;
  Target gateway;
  bool json = false;
};

Result<int> add_context(const ContextOptions& args) {
  if (args.name == Contexts::kLocal || args.name.empty())
    return {Errc::invalid_argument, "this name means the local machine; choose another one"};
  Target gateway = args.gateway;
  DUNLIN_ASSIGN(gateway.url, checked_url(gateway.url));
  if (gateway.url.starts_with("https://")) {
    DUNLIN_ASSIGN(const std::string credentials, find_fleet_folder(gateway.credentials));
    gateway.credentials = std::filesystem::absolute(credentials);
  }
  DUNLIN_ASSIGN(const auto node, open_node(gateway));
  DUNLIN_TRY(node->ask("/v1/lag"));  // fails now if the address or the credentials are wrong
  DUNLIN_ASSIGN(Contexts contexts, Contexts::load());
  contexts.all[args.name] = gateway;
  return make_current(contexts, args.name);
}

Result<int> use_context(const ContextOptions& args) {
  DUNLIN_ASSIGN(const Contexts contexts, Contexts::load());
  if (args.name != Contexts::kLocal) DUNLIN_TRY(contexts.find(args.name));
  return make_current(contexts, args.name);
}

Result<int> remove_context(const ContextOptions& args) {
  DUNLIN_ASSIGN(Contexts contexts, Contexts::load());
  DUNLIN_TRY(contexts.find(args.name));
  contexts.all.erase(args.name);
  return make_current(contexts,
                      contexts.current == args.name ? Contexts::kLocal : contexts.current);
}

Result<int> list_contexts(const ContextOptions& args) {
  DUNLIN_ASSIGN(Contexts contexts, Contexts::load());
  contexts.all[Contexts::kLocal] = {};
  SqlResult table{{"current", "name", "url", "credentials"}, {}};
  for (const auto& [name, each] : contexts.all)
    table.rows.push_back({name == contexts.current ? "*" : "", name, each.url, each.credentials});
  DUNLIN_TRY(daemon::print_result(table, args.json ? "json" : "text"));
  return kOk;
}

}  // namespace

Result<int> make_current(Contexts contexts, const std::string& name) {
  contexts.current = name;
  DUNLIN_TRY(contexts.save());
  std::printf("Commands now use %s.\n",
              contexts.all.contains(name) ? contexts.all[name].url.c_str() : "this machine");
  if (std::getenv("DUNLIN_URL") != nullptr || std::getenv("DUNLIN_DIR") != nullptr)
    std::fputs("DUNLIN_URL or DUNLIN_DIR is set and overrides the context; unset it.\n", stderr);
  return kOk;
}

void add_context_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<ContextOptions>();
  CLI::App* const group = &noun(app, "context");
  const auto add = [&](const char* name, const char* help,
                       Result<int> (*run)(const ContextOptions&)) {
    CLI::App* const command = group->add_subcommand(name, help);
    if (run != list_contexts)
      command->add_option("name", args->name, "Name of the context")->required();
    return command->callback([&chosen, args, run] { chosen = [args, run] { return run(*args); }; });
  };
  CLI::App* const command =
      add("add", "Test the access to a gateway, store it, and use it from now on", add_context);
  command->add_option("url", args->gateway.url, "Address of the gateway: https://HOST:PORT")
      ->required();
  add_credentials(command, args->gateway.credentials);
  add("use", "Choose the gateway for later commands. The name `local` means this machine",
      use_context);
  add("list", "List the stored gateways", list_contexts)
      ->add_flag("--json", args->json, "Print JSON");
  add("remove", "Forget a gateway", remove_context);
}

}  // namespace dunlin::cli
