#include "cli/commands/commands.h"

#include <cstdio>

#include "cli/commands/card.h"
#include "cli/commands/help.h"
#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "common/base/version.h"
#include "common/query/output/format_table.h"
#include "gateway/server/setup/backup.h"

namespace dunlin::cli {

namespace {

constexpr std::pair<const char*, const char*> kNouns[] = {
    {"reading", "Read and write the readings of streams"},
    {"stream", "List or rename the streams of readings"},
    {"correction", "List the corrections of readings, and undo or purge them"},
    {"retention", "Choose how long the gateways keep readings"},
    {"table", "Manage the replicated tables"},
    {"kv", "Share keys and values with the whole fleet"},
    {"formula", "Compute values that no sensor measures"},
    {"rule", "Watch readings, send alerts and switch outputs"},
    {"sink", "Check the sinks, which copy readings to other systems"},
    {"fleet", "Show lag and gaps, and manage the fleet's authority"},
    {"group", "Make a group of peers, which need no server"},
    {"device", "Manage the devices and other members of the fleet"},
    {"input", "Add and test the inputs that read sensors, or remove them"},
    {"label", "Group devices for settings, rules, commands and rollouts"},
    {"setting", "Change and compare the settings of devices"},
    {"command", "Run a command on devices, and see the results"},
    {"rollout", "Update the software of devices"},
    {"image", "Make and use disk images for devices"},
    {"node", "Maintain the agent or gateway on this machine"},
    {"snapshot", "Back up an agent, or restore it"},
    {"user", "Manage the users who may sign in"},
    {"token",
     "Let programs read or write over HTTP. For a device that joins a fleet, use `dunlin fleet "
     "token`"},
    {"context", "Store the gateways on other machines, and choose one"}};

// Catches all exceptions. The JSON library throws them for answers with an unexpected shape, and
// for arguments that are not UTF-8.
Result<int> run_chosen(const Command& chosen) try {
  show_progress();
  const Result<int> code = chosen();
  end_progress();
  DUNLIN_TRY(code);
  if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return code;
  return {Errc::io, "cannot write to standard output: " + last_os_error()};
} catch (const std::exception& error) {
  return {Errc::malformed, "cannot understand the arguments or the node's answer (" +
                               std::string(error.what()) +
                               "); use UTF-8, and compare the versions of both programs"};
}

// Escape control characters: an error may quote text from a device or a gateway, and that text must
// not control the terminal.
int print_error(const Error& error) {
  std::fflush(stdout);
  std::istringstream lines("dunlin: " + error.context);
  for (std::string line; std::getline(lines, line);)
    std::fprintf(stderr, "%s\n", query::printable(line).c_str());
  return error.code == Errc::invalid_argument ? kUsage : kFailure;
}

// An unset shell variable must not select the default of an option that says what to act on.
Result<void> refuse_empty_values(const CLI::App& command) {
  for (const char* const name :
       {"--admit-gateway", "--cell", "--class", "--data-dir", "--dir", "--fingerprint", "--fleet",
        "--host", "--label", "--list", "--name", "--password-file", "--revoke", "--token-file"}) {
    const CLI::Option* const option = command.get_option_no_throw(name);
    if (option == nullptr || option->get_expected_min() == 0) continue;
    for (const std::string& value : option->results()) {
      if (value.empty()) return {Errc::invalid_argument, std::string(name) + " has an empty value"};
    }
  }
  for (const CLI::App* const each : command.get_subcommands())
    DUNLIN_TRY(refuse_empty_values(*each));
  return {};
}

}  // namespace

std::unique_ptr<CLI::App> make_parser(Command& chosen) {
  auto app = std::make_unique<CLI::App>(
      "Watch and manage a Dunlin fleet, and read and write its data", "dunlin");
  app->require_subcommand(1);
  app->set_help_flag("-h,--help", "Print this help");
  const std::string version = std::string("dunlin ") + kVersion + " (" + kRevision + ")";
  app->set_version_flag("--version", version, "Print the version");
  for (const auto& [name, help] : kNouns) app->add_subcommand(name, help)->require_subcommand(1);
  for (const auto add : {add_status_commands,     add_doctor_command,       add_console_command,
                         add_reading_commands,    add_export_command,       add_import_command,
                         add_correction_commands, add_retention_commands,   add_table_commands,
                         add_schema_commands,     add_table_grant_commands, add_key_value_commands,
                         add_settings_commands,   add_rule_commands,        add_update_command,
                         add_link_commands,       add_run_commands,         add_sink_commands,
                         add_server_commands,     add_fleet_commands,       add_device_commands,
                         add_enrol_commands,      add_user_commands,        add_token_commands,
                         add_image_commands,      add_backup_commands,      add_quarantine_commands,
                         add_context_commands,    add_input_commands,       add_group_commands,
                         add_formula_commands,    add_shell_commands})
    add(*app, chosen);
  return app;
}

int run_dunlin(std::vector<std::string> arguments) {
  if (!arguments.empty() && arguments[0] == "__card") {
    const Result<int> code = run_card_command({arguments.begin() + 1, arguments.end()});
    return code.ok() ? *code : print_error(code.error());
  }
  Command chosen;
  const std::unique_ptr<CLI::App> app = make_parser(chosen);
  if (!arguments.empty() && arguments[0] == "__complete") {
    for (const std::string& word : completions(*app, {arguments.begin() + 1, arguments.end()}))
      std::puts(word.c_str());
    return kOk;
  }
  if (!arguments.empty() && arguments[0] == "__reference") {
    std::fputs((arguments.back() == "problems" ? problems_page() : reference_page(*app)).c_str(),
               stdout);
    return kOk;
  }
  if (!arguments.empty() && arguments[0] == "__backup") {
    const Result<void> served = server::serve_backups({arguments.begin() + 1, arguments.end()});
    if (!served.ok()) std::fprintf(stderr, "dunlin: %s\n", served.error().context.c_str());
    return served.ok() ? kOk : kFailure;
  }
  if (arguments.empty() || arguments[0] == "help") {
    std::erase(arguments, "help");
    arguments.push_back("--help");
  }
  // Also accept `--context NAME` before the command, as kubectl does.
  if (arguments.size() > 2 &&
      app->get_subcommand("status")->get_option_no_throw(arguments[0]) != nullptr &&
      arguments[0] != "--json")
    std::rotate(arguments.begin(), arguments.begin() + 2, arguments.end());
  try {
    app->parse(std::vector(arguments.rbegin(), arguments.rend()));
  } catch (const CLI::CallForHelp&) {
    std::fputs(help_text(command_in(*app, arguments)).c_str(), stdout);
    return kOk;
  } catch (const CLI::CallForVersion& version) {
    std::puts(version.what());
    return kOk;
  } catch (const CLI::ParseError& error) {
    return print_error({Errc::invalid_argument, explain_usage(*app, arguments, error.what())});
  }
  if (const Result<void> given = refuse_empty_values(*app); !given.ok())
    return print_error(given.error());
  const Result<int> code = run_chosen(chosen);
  return code.ok() ? *code : print_error(code.error());
}

void add_credentials(CLI::App* command, std::string& path) {
  command->add_option("--bundle", path, "Sign in as this reader, not as the operator")
      ->excludes(add_folder(command, path));
}

std::string day_of(UtcMicros time) {
  const std::string text = utc_text(time);
  return text.substr(0, text.find('T'));
}

CLI::Option* add_folder(CLI::App* command, std::string& folder) {
  return command->add_option(
      "--dir", folder,
      "Folder of the fleet (default: ./fleet, or else /var/lib/dunlin-authority if it exists)");
}

CLI::Option* add_passphrase(CLI::App* command, std::string& file) {
  return command
      ->add_option("--passphrase-file", file, "File with the passphrase of the authority's key")
      ->envname("DUNLIN_PASSPHRASE_FILE");
}

}  // namespace dunlin::cli
