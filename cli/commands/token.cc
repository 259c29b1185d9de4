// The command token (docs/reference/http.md, "Tokens").
#include <unistd.h>

#include <cstdio>

#include "cli/commands/node_command.h"
#include "cli/commands/terminal.h"
#include "common/daemon/print_sql.h"

namespace dunlin::cli {

namespace {

struct TokenRights {
  bool read = false, write = false, yes = false, ask_password = false;
  std::vector<std::string> from, labels;
  std::string password_file;
};

Result<int> add_access_token(const NodeArguments& args, const TokenRights& rights) {
  if (!rights.read && !rights.write)
    return {Errc::invalid_argument, "say what the token may do with --read, --write or both"};
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  nlohmann::json body{
      {"name", args.key}, {"read", rights.read}, {"write", rights.write}, {"from", rights.from}};
  if (!rights.labels.empty()) body["labels"] = rights.labels;
  const bool has_password = rights.ask_password || !rights.password_file.empty();
  if (has_password) {
    DUNLIN_ASSIGN(body["password"], read_password(rights.password_file, false));
  }
  DUNLIN_ASSIGN(const nlohmann::json answer, add_credential(*node, "/v1/tokens", body, rights.yes));
  if (has_password || !rights.from.empty()) {
    std::printf("Clients %s may now write %s.\n",
                rights.from.empty() ? "in private networks" : "at these addresses",
                has_password ? "with this password" : "without a password");
    return kOk;
  }
  daemon::print_line(answer.at("token").get<std::string>());
  if (::isatty(STDOUT_FILENO) != 0)
    std::fputs("Use it as the password or token of the client. It is not shown again.\n", stderr);
  return kOk;
}

Result<int> list_access_tokens(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_ASSIGN(const nlohmann::json answer, node->ask("/v1/tokens"));
  DUNLIN_ASSIGN(const SqlResult tokens, rows_in(answer));
  if (args.format == "text" && tokens.rows.empty()) {
    std::puts("The node has no tokens.");
    return kOk;
  }
  DUNLIN_TRY(daemon::print_result(tokens, args.format));
  return kOk;
}

Result<int> revoke_access_token(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto node, open_node(args.node));
  DUNLIN_TRY(node->send({"DELETE", "/v1/tokens/" + client::escaped(args.key)}));
  std::printf("Revoked the token %s.\n", args.key.c_str());
  return kOk;
}

}  // namespace

void add_token_commands(CLI::App& app, Command& chosen) {
  const auto rights = std::make_shared<TokenRights>();
  CLI::App& tokens = noun(app, "token");
  CLI::App* const add =
      NodeCommand(tokens, chosen, "add",
                  "Make a token for this gateway or agent, and print it. It is shown only once",
                  [rights](const NodeArguments& args) { return add_access_token(args, *rights); })
          .with("name", &NodeArguments::key, "Name of the token, such as that of its client")
          .app;
  add->add_flag("--read", rights->read, "Let the client read all readings, tables and the status");
  add_label_option(*add, rights->labels);
  add->add_flag("--write", rights->write, "Let the client write readings");
  add->add_option("--from", rights->from,
                  "Admit a sensor by its address or network, in place of a random token")
      ->option_text("ADDRESS")
      ->delimiter(',')
      ->allow_extra_args(false);
  add->add_flag("--ask-password", rights->ask_password,
                "Ask for the password that a sensor already sends, and admit that");
  add->add_option("--password-file", rights->password_file,
                  "Read that password from a file, or with - from standard input");
  add->add_flag("-y,--yes", rights->yes, "Go on even if that locks out local writers");
  NodeCommand(tokens, chosen, "list", "List the names and rights of the tokens", list_access_tokens)
      .with_format();
  NodeCommand(tokens, chosen, "revoke", "Make a token invalid at once", revoke_access_token)
      .with("name", &NodeArguments::key, "Name of the token");
}

}  // namespace dunlin::cli
