#pragma once

#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "agent/inputs/input.h"
#include "common/api/http_api.h"
#include "dunlin/database.h"

namespace dunlin::agent {

// Runs each input on its own thread and stores its readings in the database. Logs a failed input
// and restarts it after 1 s, with a delay that doubles up to 5 minutes. Also logs an input that
// waits too long for its sensor. Other inputs are not affected. Flushes the first reading of each
// input at once; later ones are flushed as configured.
class Sampler {
 public:
  explicit Sampler(Database& database);
  ~Sampler() { stop(); }

  void start(const std::string& type, std::unique_ptr<Input> input);

  // Logs inputs that hang, and reports failing inputs to the node. Call it every few seconds.
  void look_after();

  // Stops all inputs. Waits up to `patience` for them and then abandons the threads of hanging
  // inputs, which can no longer touch the database or this object. Idempotent.
  void stop(std::chrono::milliseconds patience = std::chrono::seconds(2));

  api::InputCounts counts() const;  // may be called from any thread

 private:
  struct Books;
  class Runner;

  Database& database_;
  std::shared_ptr<Books> books_;
  std::vector<std::string> failing_;  // the failing inputs, as last reported to the node
  mutable std::mutex mutex_;
  std::vector<std::shared_ptr<Runner>> runners_;
};

}  // namespace dunlin::agent
