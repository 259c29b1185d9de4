#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "common/base/telemetry/metrics_page.h"
#include "common/fleet/input_states.h"
#include "common/inputs/input.h"
#include "common/inputs/sampling/database_gate.h"

namespace dunlin::inputs {

class SeriesOwners;

// Failure counts of the inputs, by their type.
struct InputCounts {
  std::map<std::string, std::uint64_t> errors;  // malformed lines and files
  std::map<std::string, std::uint64_t> down;    // inputs that hang, fail or are overdue
  // What the cleaning steps have left out: whole readings, and two kinds of values.
  std::map<std::string, std::uint64_t> filtered = {}, no_value = {}, out_of_range = {};
};

// Runs each input on its own thread and stores its readings in the database. Restarts a failed
// input after 1 s, with a delay that doubles up to 15 s or its interval. Other inputs are not
// affected. Flushes the first reading of each input at once. docs/internals/management.md,
// "Inputs", defines the states. Any thread may start, apply and stop inputs.
class Sampler {
 public:
  static constexpr std::chrono::seconds kStopTimeout{2};

  explicit Sampler(DatabaseGate& gate);
  ~Sampler() { stop(); }

  // Starts an input. `id` names it for stop_input(); several inputs may share an id. `settings`
  // identifies it for apply().
  void start(const std::string& type, std::unique_ptr<Input> input, const std::string& id = {},
             const std::string& settings = {});
  // Tells which of the inputs of a whole configuration are known ones (SeriesOwners). apply() does
  // this itself. Call it before you start() one of them.
  void recognise(std::vector<ConfiguredInput>& all, const std::string& data_dir);
  // Starts one of the inputs of a database in `data_dir`, and takes its driver.
  void start(ConfiguredInput& input, const std::string& data_dir);
  // Runs exactly the inputs `wanted`, and takes their drivers. An input that runs with the same
  // settings is not interrupted. With `revive`, one that hangs, has failed or has ended starts
  // anew.
  void apply(std::vector<ConfiguredInput>& wanted, const std::string& data_dir, bool revive);
  // Stops the inputs with this id, in the same way as stop().
  void stop_input(const std::string& id);

  // Sets a function that sees each batch of readings before it is stored, also if storing fails.
  // It runs on the thread of the input. Call this only while the gate is closed, or
  // before you start an input.
  using OnReadings = std::function<void(const StreamSchema&, const Rows&, bool provisional)>;
  void on_readings(OnReadings callback);
  // Returns the function that must see the readings of other writers than inputs.
  using OnPosted =
      std::function<void(const StreamSchema&, const Rows&, bool provisional, bool imported)>;
  const OnPosted& on_readings() const;
  // Returns what knows the series of the inputs, for guard_inputs().
  SeriesOwners& owners() const;

  // Logs inputs that hang, and reports failing inputs and silent series to the node. Call it every
  // few seconds.
  void supervise();

  // Stops all inputs. Waits up to `timeout` for them and then abandons the threads of hanging
  // inputs, which can no longer touch the database or this object. Idempotent.
  void stop(std::chrono::milliseconds timeout = kStopTimeout);

  // Returns the ids of the inputs that have stored a reading, and neither hang nor have failed.
  // Each comes with the time since its latest reading.
  std::map<std::string, std::chrono::microseconds> working() const;

  // Any thread may call these three functions.
  fleet::InputStates states() const;  // sorted by id
  InputCounts counts() const;
  void add_metrics(telemetry::MetricsPage& page) const;

 private:
  struct Books;
  class Runner;

  void launch(ConfiguredInput input, const std::string& settings);
  void stop_where(const std::function<bool(Runner&)>& chosen, std::chrono::milliseconds timeout);

  DatabaseGate& gate_;
  std::shared_ptr<Books> books_;
  mutable std::mutex mutex_;
  std::vector<std::shared_ptr<Runner>> runners_;
};

// The inputs of a program. They outlive its database, so that a reload does not interrupt them.
struct RunningInputs {
  DatabaseGate gate;
  Sampler sampler{gate};
};

}  // namespace dunlin::inputs
