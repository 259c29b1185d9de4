#pragma once

#include "cli/commands.h"
#include "dunlin/tables.h"

namespace dunlin::cli {

// Arguments of the commands that work on the agent or gateway of this machine.
struct NodeArguments {
  std::string data_dir;
  std::string format = "text";
  std::string wait, timeout = "30s";
  std::string table, key, file, cursor, as_of;
  std::optional<std::string> text;  // SQL or a value
  bool dry_run = false;
};

// Adds a command that works on the local node and has the option --data-dir. Without that option,
// the command looks for the data directory before it calls `run`.
struct NodeCommand {
  NodeCommand(CLI::App& parent, Command& chosen, const char* name, const char* help,
              Result<int> (*run)(const NodeArguments&));
  // Adds an option if `name` starts with "--", or else a required positional argument.
  NodeCommand& with(const std::string& name, std::string NodeArguments::*field, const char* help);
  NodeCommand& with_text(const char* name, const char* help);
  NodeCommand& with_format();  // --format and --json
  NodeCommand& with_wait();    // --wait and --timeout

  CLI::App* const app;
  const std::shared_ptr<NodeArguments> arguments = std::make_shared<NodeArguments>();
};

// Returns the text argument, or else standard input. Returns `too_large` above 1 MiB.
Result<std::string> text_or_input(const NodeArguments& asked);
// Waits for gateways if the user gave --wait.
Result<void> wait_as_asked(const NodeArguments& asked, SharedTables& tables,
                           const SharedTables::Written& written);

}  // namespace dunlin::cli
