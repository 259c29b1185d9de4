#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::test {

// A real engine on loopback that a sink can feed. The destructor stops it.
class EngineServer {
 public:
  virtual ~EngineServer() = default;
  // Returns the lines of a [[sink]] for this server, without its name.
  virtual std::string sink_keys() const = 0;
  // Starts whatever does not run, and waits until it answers. Returns `not_found` if the engine is
  // not installed.
  virtual Result<void> start() = 0;
  // Sends SIGKILL to a server. `choice` selects one if there are several.
  virtual void kill(std::uint64_t choice) = 0;
  // Makes a backup of the running engine.
  virtual Result<void> backup() = 0;
  // Puts the engine back to its last backup. It runs afterwards.
  virtual Result<void> restore() = 0;
  // Returns all values of the field `n` of the stream `air` as a reader sees them, in any order.
  virtual Result<std::vector<std::int64_t>> numbers() = 0;
};

}  // namespace dunlin::test
