#include "cli/node_commands.h"

#include <unistd.h>

#include <cerrno>
#include <charconv>
#include <cstdio>

#include "common/base/files.h"
#include "common/config/units.h"

namespace dunlin::cli {

namespace {

Result<std::string> find_data_dir(std::string named) {
  for (const char* const usual :
       {"/var/lib/dunlin-gateway", "/var/lib/dunlin-agent", "/var/lib/dunlin"}) {
    if (named.empty() && (::access(usual, F_OK) == 0 || errno == EACCES)) named = usual;
  }
  if (named.empty())
    return {
        Errc::invalid_argument,
        "found no agent or gateway in /var/lib; name its data_dir with --data-dir or DUNLIN_DIR"};
  if (::access(named.c_str(), X_OK) == 0 || errno != EACCES) return named;
  return {Errc::io, "you may not open " + named + "; use the user of the program, or root"};
}

// Parses "gateways=N" and returns N, or 0 if the text has another form.
std::size_t gateways_in(std::string_view wait) {
  constexpr std::string_view kWord = "gateways=";
  if (!wait.starts_with(kWord)) return 0;
  std::size_t gateways = 0;
  const char* const end = wait.data() + wait.size();
  return std::from_chars(wait.data() + kWord.size(), end, gateways).ptr == end ? gateways : 0;
}

}  // namespace

NodeCommand::NodeCommand(CLI::App& parent, Command& chosen, const char* name, const char* help,
                         Result<int> (*run)(const NodeArguments&))
    : app(parent.add_subcommand(name, help)) {
  app->add_option("--data-dir", arguments->data_dir,
                  "Data directory of the gateway or agent (default: the one in /var/lib)")
      ->envname("DUNLIN_DIR");
  app->callback([&chosen, asked = arguments, run] {
    chosen = [asked, run]() -> Result<int> {
      DUNLIN_ASSIGN(asked->data_dir, find_data_dir(asked->data_dir));
      DUNLIN_ASSIGN(const int code, run(*asked));
      if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return code;
      return {Errc::io, "cannot write to standard output: " + last_os_error()};
    };
  });
}

NodeCommand& NodeCommand::with(const std::string& name, std::string NodeArguments::*field,
                               const char* help) {
  app->add_option(name, (*arguments).*field, help)->required(!name.starts_with("--"));
  return *this;
}

NodeCommand& NodeCommand::with_text(const char* name, const char* help) {
  app->add_option_function<std::string>(
      name, [asked = arguments](const std::string& text) { asked->text = text; }, help);
  return *this;
}

NodeCommand& NodeCommand::with_format() {
  app->add_option("--format", arguments->format, "text, csv or json (default: text)")
      ->check(CLI::IsMember({"text", "csv", "json"}));
  app->add_flag_callback(
      "--json", [asked = arguments] { asked->format = "json"; }, "The same as --format json");
  return *this;
}

NodeCommand& NodeCommand::with_wait() {
  app->add_option("--wait", arguments->wait,
                  "With gateways=N, wait until N gateways store the write")
      ->check([](const std::string& text) -> std::string {
        return gateways_in(text) > 0 ? "" : "write it like gateways=2";
      });
  app->add_option("--timeout", arguments->timeout, "How long to wait for them (default: 30s)")
      ->check([](const std::string& text) -> std::string {
        return config::parse_duration(text).ok() ? "" : "write it like 30s or 5min";
      });
  return *this;
}

Result<std::string> text_or_input(const NodeArguments& asked) {
  if (asked.text) return *asked.text;
  if (::isatty(STDIN_FILENO) != 0) std::fputs("Reading standard input; Ctrl-D ends it.\n", stderr);
  std::string input(1 << 20, '\0');
  input.resize(std::fread(input.data(), 1, input.size(), stdin));
  if (std::ferror(stdin) != 0) return {Errc::io, "cannot read standard input: " + last_os_error()};
  if (std::feof(stdin) == 0) return {Errc::too_large, "standard input is longer than 1 MiB"};
  return input;
}

Result<void> wait_as_asked(const NodeArguments& asked, SharedTables& tables,
                           const SharedTables::Written& written) {
  DUNLIN_ASSIGN(const Duration timeout, config::parse_duration(asked.timeout));
  return tables.wait_for_gateways(written, gateways_in(asked.wait),
                                  std::chrono::ceil<std::chrono::milliseconds>(timeout));
}

}  // namespace dunlin::cli
