#pragma once

#include "common/daemon/node_config.h"
#include "common/inputs/trial/answers.h"

namespace dunlin::gateway {

// Runs a gateway's own inputs: those of its files, with the settings of its scope on top. The file
// `settings` keeps these, so that the inputs start before the tables are ready. Thread-safe.
class OwnInputs {
 public:
  // `sampler` and `problems` must outlive this object. `outline` is that of the gateway's files.
  OwnInputs(inputs::Sampler& sampler, ProblemList& problems, const daemon::NodeConfig& config,
            std::string outline);

  // Returns the settings with which a gateway runs in this data directory. Root may call it.
  static fleet::Settings stored_settings(const std::string& data_dir);
  // Reads the inputs of a gateway. Errors: those of config::Document::load(), and `config`.
  static Result<std::vector<inputs::ConfiguredInput>> load(const std::string& file,
                                                           const std::string& data_dir,
                                                           const fleet::Settings& settings);

  // Starts the inputs. `of_files` are those that the gateway has read at its start.
  void start(std::vector<inputs::ConfiguredInput> of_files);
  // Changes the settings, and restarts the inputs that they change. If those of an input do not
  // fit the files, they become a problem, and the others apply.
  void desire(const fleet::Settings& settings);
  // Tests an input with these settings, and passes the answer (inputs/trial/answers.h) to `done`.
  void test(const std::string& name, const fleet::Settings& settings, Duration wait,
            std::function<void(const std::string&)> done);

  std::string describe(bool with_log) const { return inputs::describe_system(sampler_, with_log); }
  fleet::InputStates states() const { return sampler_.states(); }
  const std::string& outline() const { return outline_; }
  fleet::Settings running() const;
  std::string refusal() const;  // why running() lacks some settings; else empty

 private:
  bool apply(bool revive);  // needs `mutex_`

  inputs::Sampler& sampler_;
  ProblemList& problems_;
  const std::string file_, data_dir_, outline_;
  mutable std::mutex mutex_;
  fleet::Settings wanted_, running_;
  std::string refusal_;
  bool started_ = false;
  inputs::Tester tester_;
};

}  // namespace dunlin::gateway
