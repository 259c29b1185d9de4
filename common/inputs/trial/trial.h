#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/daemon/program.h"
#include "common/inputs/input.h"

namespace dunlin::inputs {

// What one input has done in a test. The lists and texts are cut, so that all have at most 16 KiB.
// The texts are UTF-8, and have none of the input's secrets.
struct TrialResult {
  struct Message {
    std::string source, raw;            // see InputSink::received(); both empty for a chip
    std::vector<std::string> readings;  // such as "meter{slave=1}  power=1500 W"
    std::vector<std::string> errors;    // what was wrong with this message, or dropped from it
  };
  std::vector<Message> messages;
  std::vector<std::string> errors;  // those that belong to no message, such as a refused login
  std::vector<std::string> hints;
  bool source_taken = false;  // another input has the port open, so nothing was tested
  bool works = false;         // readings came or were dropped on purpose, without any error
  bool no_values = false;     // readings came, but cleaning has left no value in any of them
};

// Runs an input for at most `wait`, and stores nothing. Ends soon after the first readings or a
// failure, and at `stop`. Detaches the thread of an input that hangs.
TrialResult try_input(ConfiguredInput input, Duration wait, std::stop_token stop);

// Implements the command `test`. Runs the inputs until each has given its first readings, or feeds
// them a message. Stores nothing, and passes the lines that describe the result to `print`.
//
// Returns whether each input gave readings or dropped them on purpose, without any error. Skips an
// input whose source has another reader. Returns `invalid_argument` if the options select no input.
// Detaches the thread of an input that hangs.
Result<bool> try_inputs(std::vector<ConfiguredInput> inputs, const daemon::TestOptions& options,
                        const std::function<void(const std::string& line)>& print);

}  // namespace dunlin::inputs
