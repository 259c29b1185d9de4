#pragma once

#include <set>

#include "agent/agent_config.h"
#include "common/base/os/file_descriptor.h"

namespace dunlin::agent {

// Holds the GPIO lines of the [[output]] sections. The destructor switches all of them off.
class Outputs {
 public:
  // Touches no line before the first call of set().
  explicit Outputs(const std::vector<AgentConfig::Output>& outputs);
  ~Outputs();

  // Switches the named outputs on, and all others off. Returns false if a line has failed; the next
  // call requests that line again.
  bool set(const std::set<std::string>& on);
  bool has(const std::string& name) const { return lines_.contains(name); }
  // Returns why an output cannot be switched, or "".
  std::string problem(const std::string& name) const;

 private:
  struct Line {
    AgentConfig::Output output;
    FileDescriptor held = FileDescriptor();
    bool on = false;
    std::string problem = {};
  };
  static Result<void> drive(Line& line, bool on);

  std::map<std::string, Line> lines_;  // by name
};

}  // namespace dunlin::agent
