#pragma once

#include <atomic>
#include <condition_variable>
#include <mutex>

#include "common/base/telemetry/rate_limit.h"
#include "common/node/log_database.h"
#include "common/node/node_view.h"
#include "common/series/corrections/rewrite.h"
#include "gateway/sinks/backlog.h"
#include "gateway/sinks/correcting.h"
#include "gateway/sinks/sink_labels.h"
#include "gateway/sinks/table_copies.h"

namespace dunlin::gateway {

struct SinkState {
  std::string name, type;
  bool up = false;
  std::string error = {};      // why the sink is down; "" until its first attempt has ended
  std::string problem = {};    // why the sink recently failed to deliver readings or a table
  std::uint64_t gateways = 0;  // number of gateways that write to the output, including this one
  Duration lag{0};
  std::uint64_t waiting_entries = 0, replay_entries = 0, skipped_entries = 0, lost_entries = 0;
  std::uint64_t readings = 0, refused_readings = 0, failures = 0;
  std::vector<std::string> not_corrected = {};  // see Correcting::failures()
  std::string rewritten = {};  // a stream of which the output has lately kept replaced points
  UtcMicros undated_at = 0;    // when the output last got readings without a time; 0 after a week
  // The stored readings that the output lacks, because it has refused them for good or for now.
  // Unlike `refused_readings`, the next three members outlast a restart.
  std::uint64_t missing_by_refusal = 0;
  std::string refusal = {};  // the last reason
  UtcMicros refused_at = 0;
};

// Feeds one output from the gateway's logs (docs/internals/sinks.md). One thread calls run(); any
// thread may call the other functions, and none of them waits for the output.
class Sink {
 public:
  // Create the sink before the gateway opens its database. A new sink skips the entries that are
  // stored at that moment.
  Sink(SinkConfig config, const LogDatabaseOptions& gateway);

  // Feeds the output until `stop` is requested. Logs errors and tries again. `node`, if given,
  // lists the sink's problems and tells which other gateways are connected.
  void run(const std::string& gateway, const std::stop_token& stop, node::NodeView* node = nullptr);
  void readings_stored();
  void table_changed(const std::string& table);  // "" stands for all tables
  // Sets SinkState::rewritten if the output may keep the replaced value.
  void point_rewritten(const series::Rewrite& rewrite);

  const SinkConfig& config() const { return config_; }
  SinkState state() const;
  const Correcting& correcting() const { return correcting_; }
  // Returns whether the sink no longer needs these entries, so that retention may delete them.
  bool is_settled(const LogId& log, const Interval& entries) const;
  // See the functions of Backlog.
  Entries whole_entries() const;
  bool output_is_older() const;

  // The next three functions return `backpressure` until run() has read the sink's progress.

  Result<ProgressByLog> progress() const;
  // See Backlog::replay(). The request is durable when this function returns.
  Result<std::uint64_t> replay(const Entries& entries, bool again);
  // Opens another connection to the output, for reading.
  Result<std::unique_ptr<Output>> connect(const std::stop_token& stop) const;

 private:
  using Lane = Backlog::Lane;
  Result<void> step(const std::stop_token& stop);
  Result<void> open();
  Result<void> poll_logs(bool all);
  void read_labels();
  Result<void> find_losses();
  Result<void> heartbeat();
  Result<void> erase();
  Result<void> correct(std::size_t weight_max);
  Result<void> read_cursors(const std::vector<LogId>& logs);
  void review();
  Result<void> save();
  Result<void> send(Lane lane, std::size_t weight_max);
  Result<void> write(const Batch& batch, Lane lane);
  void note_refusal(const std::string& reason);
  // Takes the entries out of a batch whose devices have reached their quota.
  void hold_back(Batch& batch);
  void refresh_gateways(const std::vector<Output::Writer>& others);
  void list_problems();
  Result<void> copy_tables();
  void wait(const std::stop_token& stop);
  // Logs that some readings or a table cannot be delivered, and shows it in state() for a while.
  void complain(const std::string& what);
  // Calls a function of the backlog, with the mutex held.
  template <typename Call>
  auto locked(Call call) {
    const std::lock_guard lock(mutex_);
    return call(*backlog_);
  }

  const SinkConfig config_;
  const std::string log_path_, folder_, filter_hash_;
  TableCopies tables_;
  Correcting correcting_{config_, log_path_};
  std::atomic<bool> labels_changed_ = false;

  // Only the thread of run() uses these members.
  ProgressByLog at_start_;  // the progress of a new sink
  std::unique_ptr<StoredLogs> logs_;
  series::CorrectionWatch watch_{log_path_};
  std::shared_ptr<const series::Corrections> corrections_;  // those that `logs_` follows
  Instant next_correction_{};
  std::unique_ptr<Output> output_;
  bool cursors_read_ = false;  // the backlog has the cursors of this connection
  std::set<LogId> suspects_;   // logs of a batch that the output refused; each is now sent alone
  Instant next_heartbeat_{}, next_scan_{}, next_cursors_{}, next_erase_{}, next_table_{};
  Instant next_losses_{}, next_replay_{}, next_live_{}, last_live_{}, last_write_{};
  bool erase_failed_ = false;  // erasing has failed, so we now erase one log at a time
  bool more_tables_ = false;   // further tables may have changed
  Duration lag_at_start_{0};   // how long entries had waited before this run
  RateLimit warnings_;
  RateLimit failures_{std::chrono::minutes(1), 8};  // by cause, so that a new cause is logged
  node::NodeView* node_ = nullptr;
  std::optional<Quota> quota_;
  struct QuotaReached {
    const char* key;
    Instant at;
  };
  std::map<NodeId, QuotaReached> quotas_reached_;
  // The other writers that are not connected to this gateway, and so may have other tables.
  std::set<std::string> absent_;
  bool cut_off_ = false;  // other gateways feed the output, and this one has no broker
  Instant next_gateways_{};
  std::optional<Instant> absent_since_, copy_all_at_;
  std::shared_ptr<const SinkLabels> labels_;  // null until they have been read

  mutable std::mutex save_mutex_;  // lock it before mutex_
  // Since when entries have been waiting, as last saved in the file. Guarded by save_mutex_.
  UtcMicros saved_behind_ = 0;
  UtcMicros saved_rewritten_at_ = 0;          // guarded by save_mutex_
  UtcMicros saved_undated_at_ = 0;            // guarded by save_mutex_
  UtcMicros saved_refused_at_ = 0;            // guarded by save_mutex_
  mutable std::optional<ProgressFile> file_;  // guarded by save_mutex_

  mutable std::mutex mutex_;  // guards the members below
  std::condition_variable_any wake_;
  bool stored_ = false;  // there are new readings, or a new replay, since the last look
  std::string writer_;
  std::optional<Backlog> backlog_;
  SinkState state_;
  std::optional<Instant> waits_since_;
  Instant complained_at_{};
  std::string lasting_problem_;  // shown while there is no recent complaint
  UtcMicros added_ = 0;          // when the sink first ran
  UtcMicros rewritten_at_ = 0;   // when SinkState::rewritten was set
};

}  // namespace dunlin::gateway
