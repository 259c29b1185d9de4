// The commands user, login and logout (docs/reference/http.md, "Users").
#include <unistd.h>

#include <cstdio>

#include "cli/commands/node_command.h"
#include "common/base/net/host_port.h"
#include "common/base/text/text.h"
#include "common/client/remote_node.h"
#include "common/daemon/print_sql.h"
#include "common/http/json_text.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

using client::RemoteNode;
struct AccountOptions {
  std::string url, user, role, password_file, fingerprint;
  std::vector<std::string> labels;
  bool yes = false, all_devices = false;
};

void note_unused_labels(const nlohmann::json& answer) {
  for (const std::string& label : answer.value("unused_labels", std::vector<std::string>()))
    std::fprintf(stderr, "No device has the label %s yet.\n", query::printable(label).c_str());
}

Result<int> add_account(const NodeArguments& args, const AccountOptions& options) {
  const std::string role = options.role.empty() ? "viewer" : options.role;
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_ASSIGN(const std::string password, read_password(options.password_file, true));
  DUNLIN_TRY(add_credential(
      *node, "/v1/users",
      {{"name", args.key}, {"role", role}, {"password", password}, {"labels", options.labels}},
      options.yes));
  std::printf("Added the %s %s.\n", role.c_str(), args.key.c_str());
  return kOk;
}

Result<int> list_accounts(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_ASSIGN(const nlohmann::json answer, node->ask("/v1/users"));
  SqlResult users{{"name", "role", "created", "labels"}, {}};
  for (const nlohmann::json& each : answer.at("users"))
    users.rows.push_back({text_of(each, "name"), text_of(each, "role"), text_of(each, "created"),
                          joined(each.value("labels", std::vector<std::string>()), ",")});
  if (args.format == "text" && users.rows.empty()) {
    std::puts("The node has no users.");
    return kOk;
  }
  DUNLIN_TRY(daemon::print_result(users, args.format));
  return kOk;
}

// Standard input gives the old password in its first line, and the new one in the second.
Result<int> change_own_password(const NodeClient& node, const AccountOptions& options) {
  if (!options.password_file.empty() && options.password_file != "-")
    return {Errc::invalid_argument,
            "changing your own password needs the old one; leave out --password-file, or give "
            "the old and the new one as two lines to --password-file -"};
  DUNLIN_ASSIGN(const std::string old, read_password(options.password_file, false));
  DUNLIN_ASSIGN(const std::string fresh, read_password(options.password_file, true));
  DUNLIN_TRY(node.ask("/v1/password", {{"old", old}, {"new", fresh}}));
  std::puts("Changed your password.");
  return kOk;
}

Result<int> set_account(const NodeArguments& args, const AccountOptions& options) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  nlohmann::json body = nlohmann::json::object();
  if (!options.role.empty()) body["role"] = options.role;
  if (options.all_devices || !options.labels.empty()) body["labels"] = options.labels;
  if (body.empty() || !options.password_file.empty()) {
    if (!args.node.session.empty() && body.empty()) {
      DUNLIN_ASSIGN(const nlohmann::json session, node->ask("/v1/session"));
      if (text_of(session, "name") == lower(args.key)) return change_own_password(*node, options);
    }
    DUNLIN_ASSIGN(body["password"], read_password(options.password_file, true));
  }
  DUNLIN_ASSIGN(const nlohmann::json answer,
                node->ask("/v1/users/" + client::escaped(args.key), body));
  note_unused_labels(answer);
  std::printf("Changed the user %s.\n", args.key.c_str());
  return kOk;
}

Result<int> remove_account(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_TRY(node->send({"DELETE", "/v1/users/" + client::escaped(args.key)}));
  std::printf("Removed the user %s, with their sessions and the tokens that they made.\n",
              args.key.c_str());
  return kOk;
}

// Returns the value for Target::pin. A key that differs from a stored one needs --fingerprint, so
// that nobody confirms an impostor out of habit.
Result<std::string> choose_pin(const std::string& url, const std::string& given,
                               const std::optional<std::string>& stored) {
  if (!url.starts_with("https://")) {
    if (!given.empty()) return {Errc::invalid_argument, "--fingerprint needs an https:// address"};
    if (!HostPort::parse_url(origin_of_url(url), "http://").value_or(HostPort()).is_loopback())
      std::fputs("This address is not encrypted, so the network can see your password.\n", stderr);
    return std::string();
  }
  if (!given.empty()) return lower(given);
  DUNLIN_ASSIGN(const auto node, open_node({.url = url, .pin = std::string()}));
  const Result<nlohmann::json> verified = node->ask("/v1/session");
  if (verified.ok()) return std::string();
  if (verified.error().reason != client::kUnknownServer) return verified.error();
  DUNLIN_ASSIGN(std::string shown, fingerprint_at(url));
  if (stored == shown) return shown;
  const std::string advice =
      url + (stored ? " shows another key than before" : " has a certificate of its own") +
      ". Its fingerprint is\n  " + shown +
      "\nCompare it with the one that `dunlin console` prints on the gateway";
  if (stored || ::isatty(STDIN_FILENO) == 0)
    return {Errc::untrusted, advice + ", and pass it with --fingerprint"};
  DUNLIN_ASSIGN(const bool same, confirms((advice + ". Are they the same?").c_str()));
  if (!same) return {Errc::untrusted, "you are not signed in"};
  return shown;
}

Result<int> log_in(const AccountOptions& options) {
  DUNLIN_ASSIGN(const std::string url, checked_url(options.url));
  DUNLIN_ASSIGN(Contexts contexts, Contexts::load());
  contexts.current = url;
  Target& target = contexts.all[url];
  target.url = url;
  DUNLIN_ASSIGN(target.pin, choose_pin(url, options.fingerprint, target.pin));
  DUNLIN_ASSIGN(const auto node, open_node(target));
  DUNLIN_ASSIGN(const std::string password, read_password(options.password_file, false));
  DUNLIN_ASSIGN(
      const nlohmann::json answer,
      node->ask("/v1/sign-in", {{"name", options.user}, {"password", password}, {"bearer", true}}));
  if (!target.session.empty()) (void)node->send({"DELETE", "/v1/session"});
  target.session = answer.at("token").get<std::string>();
  std::printf("Signed in as %s.\n", options.user.c_str());
  return make_current(contexts, url);
}

// Keeps the context, so that the next login knows the server's key.
Result<int> log_out(const NodeArguments& args) {
  if (args.node.session.empty())
    return {Errc::not_found, "you are not signed in at " + args.node.describe()};
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  ::unsetenv("DUNLIN_TOKEN");  // it would replace the session
  const Result<client::Answer> ended = node->send({"DELETE", "/v1/session"});
  DUNLIN_ASSIGN(Contexts contexts, Contexts::load());
  contexts.all.at(args.node.url).session.clear();
  DUNLIN_TRY(make_current(contexts,
                          contexts.current == args.node.url ? Contexts::kLocal : contexts.current));
  if (ended.ok()) return kOk;
  return {ended.error().code, "this machine has deleted the session, but the gateway has not: " +
                                  ended.error().context};
}

}  // namespace

Result<nlohmann::json> add_credential(const NodeClient& node, const std::string& path,
                                      nlohmann::json body, bool yes) {
  body["confirm"] = yes;
  Result<nlohmann::json> answer = node.ask(path, body);
  if (!answer.ok() && answer.error().reason == "would_lock_out" && !yes) {
    std::fprintf(stderr, "Note: %s.\n", query::printable(answer.error().context).c_str());
    DUNLIN_ASSIGN(const bool sure, confirms("Go on?"));
    if (!sure) return {Errc::closed, "nothing was changed"};
    return add_credential(node, path, std::move(body), true);
  }
  if (answer.ok() && answer->value("closed_loopback", false))
    std::fputs(
        "From now on, programs on the node's machine need a token for HTTP, too.\n"
        "`dunlin token add NAME --read` or `--write` makes one.\n",
        stderr);
  if (answer.ok()) note_unused_labels(*answer);
  return answer;
}

CLI::Option* add_label_option(CLI::App& command, std::vector<std::string>& labels) {
  return command
      .add_option("--label", labels, "Show only the devices with this label; may be repeated")
      ->option_text("LABEL")
      ->check([](const std::string& label) { return label.empty() ? "name a label" : ""; })
      ->allow_extra_args(false);
}

void add_user_commands(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<AccountOptions>();
  CLI::App& users = noun(app, "user");
  CLI::App* const add =
      NodeCommand(users, chosen, "add", "Add a user, by default as a viewer",
                  [options](const NodeArguments& args) { return add_account(args, *options); })
          .with("name", &NodeArguments::key, "Name of the user")
          .app;
  add->add_flag("-y,--yes", options->yes, "Go on even if that locks out local writers");
  NodeCommand(users, chosen, "list", "List the users and their roles", list_accounts).with_format();
  CLI::App* const set =
      NodeCommand(users, chosen, "set",
                  "Change the role or the labels of a user, or else the password",
                  [options](const NodeArguments& args) { return set_account(args, *options); })
          .with("name", &NodeArguments::key, "Name of the user")
          .app;
  NodeCommand(users, chosen, "remove", "Remove a user, and end their sessions and tokens",
              remove_account)
      .with("name", &NodeArguments::key, "Name of the user");

  CLI::App* const login =
      app.add_subcommand("login", "Sign in at a gateway, and use it from now on");
  login->add_option("url", options->url, "Address of the console")->required();
  login->add_option("--user", options->user, "Your user name")->required();
  login->add_option("--fingerprint", options->fingerprint,
                    "Trust only this key of the gateway, as `dunlin console` prints it");
  login->callback([&chosen, options] { chosen = [options] { return log_in(*options); }; });
  const NodeCommand logout(app, chosen, "logout", "End the session of `dunlin login`", log_out);

  for (CLI::App* const command : {add, set}) {
    command->add_option("--role", options->role, "One of viewer, operator and administrator")
        ->check(CLI::IsMember({"viewer", "operator", "administrator"}));
  }
  add_label_option(*add, options->labels);
  set->add_flag("--all-devices", options->all_devices, "Remove the user's limit to labels")
      ->excludes(add_label_option(*set, options->labels));
  for (CLI::App* const command : {add, set, login}) {
    command->add_option("--password-file", options->password_file,
                        "File with the password, or - for standard input (default: ask)");
  }
}

}  // namespace dunlin::cli
