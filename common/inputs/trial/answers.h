#pragma once

#include <atomic>
#include <thread>

#include "common/fleet/desired_state.h"
#include "common/inputs/sampling/sampler.h"

// Answers the questions about a node's machine and inputs (fleet/question.h). An answer is a JSON
// object, as docs/internals/management.md describes it. It has the member `error` if that fails.
namespace dunlin::inputs {

// Describes this machine and its inputs. Any thread may call it.
std::string describe_system(const Sampler& sampler, bool with_log);
std::string error_answer(const std::string& error);

// Tests one input at a time, on a thread of its own, beside the running inputs. Thread-safe.
class Tester {
 public:
  // Reads the node's inputs, with these settings on top of its files.
  using Load = std::function<Result<std::vector<ConfiguredInput>>(const fleet::Settings&)>;
  struct Test {
    std::string input;
    fleet::Settings settings;  // all settings of the node, as they would be with that input
    Duration wait;
    Load load;
    // Gets the answer. With `interrupted`, the test has stopped the running input of this name,
    // because both need one port. The owner of the sampler must then start that input again.
    std::function<void(const std::string& answer, bool interrupted)> done;
  };

  Tester(Sampler& sampler, const std::string& data_dir);
  // Calls `test.done` once: on the tester's thread, or at once if another test runs.
  void start(Test test);

 private:
  Sampler& sampler_;
  const std::string tested_file_;
  std::mutex mutex_;
  std::atomic<bool> busy_ = false;
  std::jthread thread_;
};

// Returns `settings` with `changed` in place of all settings of one input.
fleet::Settings with_input(fleet::Settings settings, const std::string& name,
                           const fleet::Settings& changed);

}  // namespace dunlin::inputs
