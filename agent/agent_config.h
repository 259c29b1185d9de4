#pragma once

#include <memory>
#include <string>
#include <vector>

#include "common/daemon/node_config.h"
#include "common/fleet/desired_state.h"
#include "common/inputs/input.h"

namespace dunlin::agent {

// The agent's whole configuration, with inputs that have not started yet.
struct AgentConfig {
  // A program that `dunlin command run` may start on this device.
  struct AllowedProgram {
    std::string name;
    std::vector<std::string> command;
    Duration timeout{};
  };
  // A GPIO line that rules may switch on this device.
  struct Output {
    std::string name, chip, line;
    bool active_low = false;
  };

  daemon::NodeConfig node;
  std::vector<inputs::ConfiguredInput> inputs;
  bool managed = true;        // accept settings, rules, commands and updates from gateways
  std::string device_class;   // such as "raspberrypi-arm64"; may be empty
  Duration rollback_after{};  // revert new settings if no gateway answers within this time
  std::vector<AllowedProgram> programs;
  std::vector<Output> outputs;
  std::string outline = {};  // see config::Table::outline()
};

// Reads the sections that only agents have, and leaves `node` empty. Records errors in the
// config::Document of `root`.
AgentConfig read_agent_config(config::Table& root, const std::string& data_dir = "");

// Reads the configuration file with `settings` on top, and checks all as `dunlin-agent check` does.
// Returns `config` or `invalid_argument` with the errors.
Result<AgentConfig> load_agent_config(const std::string& file, const fleet::Settings& settings);

}  // namespace dunlin::agent
