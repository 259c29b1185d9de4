#pragma once

#include <CLI/CLI.hpp>
#include <functional>
#include <string>

#include "cli/client/target.h"
#include "cli/commands/terminal.h"
#include "common/base/time/time.h"
#include "dunlin/result.h"

namespace dunlin::cli {

inline constexpr int kOk = 0, kFailure = 1, kUsage = 2;
inline constexpr int kIncomplete = 3;  // --wait-complete gave up

// Runs the selected command. Returns the exit code, or the error that the program then prints.
using Command = std::function<Result<int>()>;

// Returns the parser of the whole command line. Parsing stores the selected command in `chosen`.
std::unique_ptr<CLI::App> make_parser(Command& chosen);
// Runs the program `dunlin` with the arguments after its name, and returns the exit code.
int run_dunlin(std::vector<std::string> arguments);

// These functions add commands to `app`. When the user selects one, they store it in `chosen`.
void add_status_commands(CLI::App& app, Command& chosen);
void add_doctor_command(CLI::App& app, Command& chosen);
void add_reading_commands(CLI::App& app, Command& chosen);
void add_export_command(CLI::App& app, Command& chosen);
void add_context_commands(CLI::App& app, Command& chosen);
void add_shell_commands(CLI::App& app, Command& chosen);
void add_server_commands(CLI::App& app, Command& chosen);
void add_fleet_commands(CLI::App& app, Command& chosen);
void add_device_commands(CLI::App& app, Command& chosen);
void add_user_commands(CLI::App& app, Command& chosen);
void add_token_commands(CLI::App& app, Command& chosen);
void add_enrol_commands(CLI::App& app, Command& chosen);
void add_quarantine_commands(CLI::App& app, Command& chosen);
void add_console_command(CLI::App& app, Command& chosen);
void add_image_commands(CLI::App& app, Command& chosen);
void add_table_commands(CLI::App& app, Command& chosen);
void add_schema_commands(CLI::App& app, Command& chosen);
void add_table_grant_commands(CLI::App& app, Command& chosen);
void add_correction_commands(CLI::App& app, Command& chosen);
void add_retention_commands(CLI::App& app, Command& chosen);
void add_import_command(CLI::App& app, Command& chosen);
void add_key_value_commands(CLI::App& app, Command& chosen);
void add_group_commands(CLI::App& app, Command& chosen);
void add_input_commands(CLI::App& app, Command& chosen);
void add_settings_commands(CLI::App& app, Command& chosen);
void add_run_commands(CLI::App& app, Command& chosen);
void add_link_commands(CLI::App& app, Command& chosen);
void add_formula_commands(CLI::App& app, Command& chosen);
void add_rule_commands(CLI::App& app, Command& chosen);
void add_sink_commands(CLI::App& app, Command& chosen);
void add_update_command(CLI::App& app, Command& chosen);
void add_backup_commands(CLI::App& app, Command& chosen);

// Helpers for all commands.
// Returns the parent of the verbs of a noun, such as `dunlin reading`. commands.cc lists the nouns.
inline CLI::App& noun(CLI::App& app, const std::string& name) {
  return *app.get_subcommand(name);
}
// Saves the contexts with `name` as the current one, and tells the user.
Result<int> make_current(Contexts contexts, const std::string& name);
std::string day_of(UtcMicros time);  // returns a date such as "2026-11-22"
CLI::Option* add_folder(CLI::App* command, std::string& folder);
// Returns a command that calls `run` after it has filled in the default of the option --dir.
template <typename Options, typename Run>
Command in_fleet_folder(std::shared_ptr<Options> args, Run run) {
  return [args, run]() -> Result<int> {
    DUNLIN_ASSIGN(args->folder, find_fleet_folder(args->folder));
    return run(*args);
  };
}
// Adds --bundle and --dir, which both name the credentials for HTTPS.
void add_credentials(CLI::App* command, std::string& path);
// Adds the option that names the file with the passphrase of the authority's key.
CLI::Option* add_passphrase(CLI::App* command, std::string& file);

}  // namespace dunlin::cli
