#pragma once

#include <functional>
#include <stop_token>
#include <string>
#include <vector>

#include "common/config/table.h"
#include "common/runtime/node_config.h"
#include "common/runtime/node_view.h"

namespace dunlin::runtime {

// The command line that dunlin-agent and dunlin-gateway share: run, check, healthcheck, status,
// sql and version. Exit codes: 0 ok, 1 failure, 2 wrong usage or
// configuration.
struct Program {
  // An extra subcommand, invoked as `NAME --config FILE ARGUMENTS...`. `run` returns the exit code.
  struct Command {
    std::string name, help;
    std::function<int(const NodeConfig& config, const std::vector<std::string>& arguments)> run;
  };
  std::string name;
  Role role = Role::agent;
  // configure() parses the program-specific configuration sections and returns the main function.
  // That function is called only if the configuration is valid. It must return an exit code once
  // `stop` is requested (SIGINT, SIGTERM).
  using Run = std::function<int(const NodeConfig& config, std::stop_token stop)>;
  std::function<Run(config::Table& root)> configure;
  std::vector<Command> commands = {};
};

// Returns the type of a field in the form that configurations use, such as "decimal(2):Cel".
// `not_found` when the stream has no such field.
Result<std::string> describe_field(const std::string& data_dir, const std::string& stream,
                                   const std::string& field);
// Returns a text table of all streams, with the fields and types of each stream's latest schema.
Result<std::string> describe_streams(const std::string& data_dir);

// Blocks until a stop request. Meanwhile, as long as the node's event loop is responsive, resets
// the systemd watchdog and serves `healthcheck` (see HealthSocket). Also calls `beat`, if given, at
// least every ten seconds.
void wait_until(const std::stop_token& stop, const std::string& data_dir, NodeView& node,
                const std::function<void()>& beat = {});

// Logs why the program cannot start and returns its exit code.
int fail_to_start(const Error& error);

// Logs that the program is ready and notifies systemd. Pass port 0 for a disabled listener.
void announce(Database& database, const NodeConfig& config, int http_port, int https_port = 0);

int run_program(const Program& program, int argc, char** argv);

}  // namespace dunlin::runtime
