#pragma once

#include <functional>
#include <optional>
#include <stop_token>
#include <string>

#include "common/base/config/table.h"
#include "common/base/os/file_descriptor.h"
#include "common/daemon/node_config.h"
#include "common/node/node_view.h"

namespace dunlin::node {
class NodeView;
}

namespace dunlin::daemon {

// The options of the command `test`.
struct TestOptions {
  std::string input = {};                   // the id of one input; empty for all
  std::optional<std::string> message = {};  // takes the place of the sources
  std::string topic = {};                   // of the message
  Duration wait = std::chrono::seconds(10);
};

// The options of the command `attach`.
struct AttachOptions {
  std::string config;     // the configuration file
  std::string boot = {};  // the mounted boot partition of an image; may be empty
};

// The command line that dunlin-agent and dunlin-gateway share: run, check, test, attach,
// healthcheck, inspect, sql and version. Exit codes: 0 ok, 1 failure, 2 wrong usage or
// configuration.
struct Program {
  std::string name;
  Role role = Role::agent;
  // configure() parses the program-specific configuration sections and returns the main function.
  // That function is called only if the configuration is valid. It must return an exit code once
  // `stop` is requested (SIGINT, SIGTERM).
  using Run = std::function<int(const NodeConfig& config, std::stop_token stop)>;
  // With this code, the main function asks to replace the process with a new one of this program.
  static constexpr int kRestart = -1;
  std::function<Run(config::Table& root)> configure;
  // Tries the inputs of a valid configuration, and returns whether they work.
  using Print = std::function<void(const std::string& line)>;
  std::function<Result<bool>(const NodeConfig&, const TestOptions&, const Print&)> test = {};
  // Binds the kernel's drivers to the sensors, and returns the exit code.
  std::function<int(const AttachOptions&, const Print&)> attach = {};
  // Learns why `run` cannot start with this configuration file, which may be unreadable.
  std::function<void(const std::string& file, const Error&)> on_failed_start = {};
};

// What a program does while its node runs.
struct Hooks {
  int http_port = 0, https_port = 0;  // ports to log at startup; 0 = none
  // Starts serving the local socket to which the `dunlin` command connects. Called when the first
  // client connects, so that a node without such clients saves the memory.
  std::function<Result<void>(FileDescriptor listener)> answer_commands;
  std::function<void()> tick = {};  // called every ten seconds
  // Called at the start, when `wake_fd` is readable, and after the pause that the last call
  // returned. It must read `wake_fd`.
  std::function<Duration()> work = {};
  int wake_fd = -1;
};

// Logs that the program is ready, notifies systemd, and blocks until a stop request. Meanwhile, as
// long as the node's event loop is responsive, resets the systemd watchdog and serves
// `healthcheck`.
void serve_until(const std::stop_token& stop, node::NodeView& node, const NodeConfig& config,
                 const Hooks& hooks);

// Logs why the program cannot start and returns its exit code.
int fail_to_start(const Error& error);

int run_program(const Program& program, int argc, char** argv);

}  // namespace dunlin::daemon
