#pragma once

#include <deque>
#include <map>

#include "agent/agent_config.h"
#include "common/base/os/file_descriptor.h"
#include "common/fleet/question.h"
#include "common/fleet/report.h"
#include "common/inputs/sampling/sampler.h"
#include "common/node/node.h"

namespace dunlin::agent {

// Carries out one part of the desired state: settings, commands, rules or updates. The agent calls
// all functions on its main thread while the database is open, and none may block for long.
class Handler {
 public:
  static constexpr Duration kIdle = std::chrono::hours(1);
  virtual ~Handler() = default;

  // Receives the desired state. The agent calls it with the stored state at the start, and then
  // with each new one.
  virtual void desire(const fleet::DesiredMessage& desired) = 0;
  // Receives a question that a gateway with the right to manage the device has signed.
  virtual void answer(const fleet::Question&) {}
  // Does what is due, and returns the pause until the next call. Device::wake() ends the pause.
  virtual Duration work() = 0;
  // Reports the present state again, because retention deletes old reports. Called once a day, at
  // the start, and when the device learns the time.
  virtual void repeat_reports() {}
};

// The running agent, as each Handler sees it. The object lives on while the database closes and
// reopens. Use it on the main thread only, unless a comment says otherwise.
class Device {
 public:
  Device(AgentConfig config, inputs::RunningInputs& inputs);

  const AgentConfig& config() const { return config_; }
  const fleet::Settings& settings() const { return settings_; }  // those of config()
  // Returns the node's id, which open() sets once. After that, any thread may call it.
  const std::string& id() const { return id_; }
  inputs::Sampler& sampler() { return sampler_; }
  // Returns the inputs that the Hello lists, sorted by id; none if they do not fit into it.
  const fleet::InputStates& announced_inputs() const { return announced_inputs_; }
  LogDatabase& database() { return *database_; }  // exists only between open() and close()
  node::Node& node() { return node::Node::of(*database_); }  // likewise
  // Shows a problem in this agent's own status, or removes it if there is none. Gateways learn of
  // such a problem from the reports.
  void show(const std::string& source, std::optional<Problem> problem);
  // Returns the path of a file in the data directory.
  std::string file(const std::string& name) const;
  // Returns the present time unless the node's clock is clearly wrong.
  static std::optional<UtcMicros> utc() {
    const Moment now = node::Node::now();
    return now.plausible() ? std::optional(now.utc) : std::nullopt;
  }

  // Opens the database with the present configuration, and starts inputs that do not run yet.
  Result<void> open();
  // Closes the database. Running inputs wait for the next open().
  void close();

  // Tells the gateways if the machine's addresses have changed.
  void announce_addresses();

  // Switches to the configuration `next`, which was loaded from the device's files plus the remote
  // `settings`. Restarts only the inputs whose settings have changed. A setting of neither an
  // input nor the log makes the database reopen, and reopening() becomes true.
  void configure(AgentConfig next, const fleet::Settings& settings);
  // Stops an input and starts it anew. Returns `not_found` for an unknown id.
  Result<void> restart_input(const std::string& id);
  // Starts the configured inputs that Sampler::stop_input() has stopped.
  Result<void> start_missing_inputs();
  // Returns whether the agent is about to close and open the database, or to restart.
  bool reopening() const { return session_.stop_requested(); }
  // Returns a stop source that is triggered when the database must close.
  std::stop_source session() { return session_; }
  // Makes the agent flush, and then replace its process with a new one.
  void restart() {
    restarts_ = true;
    session_.request_stop();
  }
  // Returns an error if the agent would not start again with its configuration files.
  Result<void> check_would_start() const;
  bool restarts() const { return restarts_; }

  // Writes a report to the log and waits for the disk. If that fails, keeps the report for later.
  void report(fleet::Report report);
  // Does the same for several reports, and waits for the disk once.
  void report_all(std::vector<fleet::Report> reports);
  // Reports the device's own configuration if it has changed, or if a person has `asked` for it.
  // Otherwise reports only its digest, at most once a day.
  void report_configuration(bool asked = false);
  // Tries again to write waiting reports. Returns whether all reports are on the disk.
  bool store_reports();
  // Returns whether a gateway has acknowledged all reports. After a new report, this proves that
  // the device reaches a gateway.
  bool reports_delivered();

  // Makes the main thread call Handler::work() soon. Any thread may call it.
  void wake() const;
  int wake_fd() const { return wake_.get(); }
  // Subscribes to a topic below dunlin/v1/<fleet>/<cell>/, also after the database reopens. An
  // empty callback ends the subscription.
  void subscribe(const std::string& topic, node::ControlChannel::OnMessage callback);
  // Publishes on a topic below dunlin/v1/<fleet>/<cell>/. Any thread may call it.
  Result<void> publish(const std::string& topic, ByteView payload);

 private:
  // Makes the sampler run the configured inputs, and leaves unchanged ones running.
  void apply_inputs();

  AgentConfig config_;
  fleet::Settings settings_;
  const std::string topic_root_;
  std::string id_;
  std::unique_ptr<LogDatabase> database_;
  inputs::DatabaseGate& gate_;
  inputs::Sampler& sampler_;
  fleet::InputStates announced_inputs_;
  std::string announced_addresses_;
  bool inputs_applied_ = false;  // the sampler runs the inputs of `config_`
  bool opened_before_ = false;
  std::stop_source session_;
  bool restarts_ = false;
  std::deque<fleet::Report> unwritten_;
  bool flushed_ = true;
  std::optional<Instant> outline_sent_at_, digest_sent_at_;
  FileDescriptor wake_;
  std::map<std::string, node::ControlChannel::OnMessage> subscriptions_;
};

}  // namespace dunlin::agent
