#include "gateway/sinks/sink.h"

#include <filesystem>

#include "common/base/data_files.h"
#include "common/base/os/private_paths.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/node/node.h"
#include "common/node/process_clock.h"
#include "common/query/output/format_table.h"
#include "gateway/remote_server.h"

namespace dunlin::gateway {

namespace {

using namespace std::chrono_literals;

constexpr Duration kHeartbeatEvery = 1s;
// How often the sink looks at all logs and saves its progress.
constexpr Duration kScanEvery = 5s;
// How often the sink reads all cursors again, because other gateways may have erased entries.
constexpr Duration kCursorsEvery = 1min;
// After this long without a successful write, the sink stops reporting that it works on a backlog.
// Other gateways may then take over its logs.
constexpr Duration kStuckAfter = 30s;
// For this long, retention by age keeps what a new sink has skipped, so that a replay can follow.
constexpr Duration kTimeToReplay = 24h;
constexpr Duration kRewriteShownFor = 7 * 24h;
constexpr std::size_t kErasedLogsMax = 100;
constexpr Backoff kReconnect{250ms, 4s};
constexpr Duration kComplaintShownFor = 2 * Backlog::kSetAsideFor;
// For kLiveFor after it has sent new readings, the sink divides the size of backlog and replay
// batches by these shares, so that new readings wait less. After each batch, a replay then also
// pauses kReplayRest times as long as the batch took.
constexpr Duration kLiveFor = 10s;
constexpr std::size_t kBacklogShare = 4, kReplayShare = 10;
constexpr int kReplayRest = 4, kTableRest = 10;
// Bounds the memory of a batch, because a decoded segment takes kilobytes even for one reading.
constexpr std::size_t kBatchSegmentsMax = 5000;

const Error kSinkStarts{Errc::backpressure, "the sink is starting; try again"};

}  // namespace

Sink::Sink(SinkConfig config, const LogDatabaseOptions& gateway)
    : config_(std::move(config)),
      log_path_(log_file_in(gateway.data_dir)),
      folder_(gateway.data_dir + "/sinks/" + config_.name),
      filter_hash_(config_.filter.hash(gateway.fleet)),
      tables_(tables_file_in(gateway.data_dir), config_.filter.tables),
      state_{.name = config_.name, .type = config_.type} {
  if (storage::database_exists(folder_ + "/" + kSinkProgressFile)) return;
  // If the logs cannot be read now, the sink skips nothing.
  const auto logs = StoredLogs::open(log_path_, {});
  const auto stored = logs.ok() ? (*logs)->changed(true) : logs.error();
  if (!stored.ok()) return;
  for (const StoredLog& log : *stored) {
    Progress& progress = at_start_[log.log];
    progress = {.skipped = log.held, .rollbacks = log.rollbacks.times};
    progress.skipped.insert(log.released);
  }
}

void Sink::run(const std::string& gateway, const std::stop_token& stop, node::NodeView* node) {
  node_ = node;
  std::unique_lock lock(mutex_);
  writer_ = gateway + "/" + config_.name;
  lock.unlock();
  for (Duration pause = kReconnect.first; !stop.stop_requested();) {
    const Result<void> done = step(stop);
    if (done.ok()) {
      pause = kReconnect.first;
      wait(stop);
      continue;
    }
    if (stop.stop_requested()) break;
    output_.reset();
    if (const auto repeated = failures_.pass(done.error().context, steady_now())) {
      telemetry::warn(
          "sink_failed",
          {{"sink", config_.name}, {"error", done.error().message()}, {"repeated", *repeated}});
    }
    lock.lock();
    state_.up = false;
    state_.error = done.error().context;
    state_.failures += 1;
    if (backlog_) backlog_->set_others({});
    wake_.wait_for(lock, stop, std::max(pause, retry_pause_of(done.error())), [] { return false; });
    lock.unlock();
    pause = kReconnect.after(pause);
  }
  output_.reset();
  if (const Result<void> saved = file_ ? save() : Result<void>(); !saved.ok())
    complain(saved.error().message());
}

Result<void> Sink::step(const std::stop_token& stop) {
  if (!file_) DUNLIN_TRY(open());
  DUNLIN_TRY(poll_logs(steady_now() >= next_scan_));
  if (output_ == nullptr) {
    review();
    DUNLIN_ASSIGN(output_, connect(stop));
    cursors_read_ = false;
  }
  if (!cursors_read_ || steady_now() >= next_heartbeat_) DUNLIN_TRY(heartbeat());
  const std::size_t full = config_.output.batch_readings;
  // A pass must begin before the next write, or it would take that write for an uncorrected one.
  if (steady_now() >= next_correction_)
    DUNLIN_TRY(correct(steady_now() - last_live_ < kLiveFor ? full / kBacklogShare : full));
  if (steady_now() >= next_live_) DUNLIN_TRY(send(Lane::live, full));
  const bool live = steady_now() - last_live_ < kLiveFor;
  DUNLIN_TRY(send(Lane::backlog, live ? full / kBacklogShare : full));
  if (const Instant began = steady_now(); began >= next_replay_) {
    DUNLIN_TRY(send(Lane::replay, live ? full / kReplayShare : full));
    if (live) next_replay_ = steady_now() + kReplayRest * (steady_now() - began);
  }
  return copy_tables();
}

void Sink::wait(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  Instant until = backlog_->has_work(Lane::backlog) ? Instant() : next_heartbeat_;
  if (backlog_->has_work(Lane::live)) until = std::min(until, next_live_);
  if (backlog_->has_work(Lane::replay)) until = std::min(until, next_replay_);
  if (correcting_.due_since()) until = std::min(until, next_correction_);
  if (more_tables_) until = std::min(until, next_table_);
  const Instant now = steady_now();
  // New readings need not wake us before `next_live_`, because OutputConfig::gather delays them.
  const bool gathers = now < next_live_ && stored_;
  if (gathers) until = std::min(until, next_live_);
  if (until > now) wake_.wait_for(lock, stop, until - now, [&] { return stored_ && !gathers; });
}

Result<void> Sink::open() {
  DUNLIN_TRY(make_private_folder(folder_));
  DUNLIN_ASSIGN(ProgressFile file,
                ProgressFile::open(folder_ + "/" + kSinkProgressFile, at_start_));
  DUNLIN_ASSIGN(const UtcMicros added, file.time("added"));
  DUNLIN_ASSIGN(const UtcMicros behind, file.time("behind"));
  DUNLIN_ASSIGN(const std::vector<Quota::Charge> charges, file.charges());
  DUNLIN_ASSIGN(const std::string followed, file.text("corrections"));
  DUNLIN_ASSIGN(const std::string rewritten, file.text("rewritten"));
  DUNLIN_ASSIGN(const UtcMicros rewritten_at, file.time("rewritten_at"));
  DUNLIN_ASSIGN(const UtcMicros undated_at, file.time("undated_at"));
  DUNLIN_ASSIGN(const std::string refusal, file.text("refusal"));
  DUNLIN_ASSIGN(const UtcMicros refused_at, file.time("refused_at"));
  correcting_.restore(followed);
  if (config_.output.takes_tables) quota_.emplace(config_.limits, charges);
  if (behind > 0) lag_at_start_ = Duration(std::max<UtcMicros>(utc_now() - behind, 0));
  const std::scoped_lock lock(save_mutex_, mutex_);
  added_ = added;
  saved_behind_ = behind;
  saved_rewritten_at_ = rewritten_at;
  state_.undated_at = saved_undated_at_ = undated_at;
  state_.refusal = refusal;
  state_.refused_at = saved_refused_at_ = refused_at;
  if (rewritten_at_ == 0) {
    state_.rewritten = rewritten;
    rewritten_at_ = rewritten_at;
  }
  file_.emplace(std::move(file));
  backlog_.emplace(writer_, std::exchange(at_start_, {}), config_.output.deletes);
  return {};
}

// Tells the backlog what the gateway stores.
Result<void> Sink::poll_logs(bool all) {
  const bool first = logs_ == nullptr;
  if (first) {
    DUNLIN_ASSIGN(logs_, StoredLogs::open(log_path_, config_.filter));
  }
  locked([&](Backlog&) { stored_ = false; });
  const auto corrections = watch_.get();
  const bool corrected = corrections.ok() && *corrections != corrections_;
  if (corrections.ok()) logs_->follow(*corrections);
  const std::uint64_t version = logs_->catalog_version();
  const Result<std::vector<StoredLog>> changed =
      corrections.ok() ? logs_->changed(all || first || corrected) : corrections.error();
  if (!changed.ok()) {
    logs_.reset();
    return changed.error();
  }
  const Instant now = steady_now();
  if (corrected) {
    corrections_ = *corrections;
    correcting_.learn(corrections_);
    next_correction_ = {};
  }
  const Duration lag = std::exchange(lag_at_start_, {});
  locked([&](Backlog& backlog) {
    for (const StoredLog& log : *changed) backlog.stored(log, !first, now - lag);
    if (corrected || version != logs_->catalog_version()) backlog.retry(false);
  });
  if (first) review();
  if (labels_changed_.exchange(false) || all || version != logs_->catalog_version()) read_labels();
  if (!all) return {};
  next_scan_ = now + kScanEvery + node::routine_pause(changed->size() / 4);
  if (const Result<void> found = find_losses(); !found.ok())
    complain("cannot read the history: " + found.error().context);
  // Go on if saving fails. The disk may be full, and delivering entries lets retention delete them.
  if (const Result<void> saved = save(); !saved.ok())
    complain("cannot save the sink's progress: " + saved.error().context);
  return {};
}

// Keeps the former labels while the tables cannot be read. The next scan tries again.
void Sink::read_labels() {
  using enum OutputConfig::LabelsAs;
  if (config_.output.labels_as == nothing) return;
  const Result<FleetLabels> fleet = FleetLabels::beside(log_path_);
  if (!fleet.ok()) return;
  SinkLabels labels = SinkLabels::of(*fleet, logs_->catalog().logs(), config_.filter.devices);
  if (labels_ != nullptr && *labels_ == labels) return;
  if (config_.output.labels_as == table) tables_.set_labels(labels.table());
  labels_ = std::make_shared<const SinkLabels>(std::move(labels));
}

// Finds the waiting entries that have lost readings, even while the output is away.
Result<void> Sink::find_losses() {
  const Instant began = steady_now();
  if (began < next_losses_) return {};
  for (const StoredLogs::Request& each : locked(std::mem_fn(&Backlog::at_risk))) {
    DUNLIN_ASSIGN(const IntervalSet lost, logs_->incomplete(each.log, each.wanted));
    locked([&](Backlog& backlog) { backlog.incomplete(each.log.log, lost); });
  }
  next_losses_ = steady_now() + kTableRest * (steady_now() - began);
  return {};
}

Result<void> Sink::save() {
  const std::lock_guard lock(save_mutex_);
  // Save since when entries have been waiting, so that the reported lag survives a restart. To
  // spare the disk, write that time only if it has moved by more than kScanEvery.
  const SinkState present = state();
  const Duration lag = present.lag;
  const UtcMicros behind = lag > kScanEvery ? utc_now() - lag.count() : 0;
  if (std::abs(behind - saved_behind_) > kScanEvery.count()) {
    DUNLIN_TRY(file_->set_time("behind", behind));
    saved_behind_ = behind;
  }
  const auto [rewritten, rewritten_at] =
      locked([this](Backlog&) { return std::pair(state_.rewritten, rewritten_at_); });
  if (std::abs(rewritten_at - saved_rewritten_at_) > Duration(1h).count()) {
    DUNLIN_TRY(file_->set_text("rewritten", rewritten));
    DUNLIN_TRY(file_->set_time("rewritten_at", rewritten_at));
    saved_rewritten_at_ = rewritten_at;
  }
  const UtcMicros undated_at = locked([this](Backlog&) { return state_.undated_at; });
  if (std::abs(undated_at - saved_undated_at_) > Duration(1h).count()) {
    DUNLIN_TRY(file_->set_time("undated_at", undated_at));
    saved_undated_at_ = undated_at;
  }
  if (present.refused_at != saved_refused_at_) {
    DUNLIN_TRY(file_->set_text("refusal", present.refusal));
    DUNLIN_TRY(file_->set_time("refused_at", present.refused_at));
    saved_refused_at_ = present.refused_at;
  }
  const ProgressByLog changed = locked([](Backlog& backlog) { return backlog.unsaved(); });
  if (changed.empty()) return {};
  DUNLIN_TRY(file_->save(changed));
  locked([&](Backlog& backlog) { backlog.saved(changed); });
  return {};
}

// Learns who else feeds the output and what the output holds, and makes it erase what is invalid.
Result<void> Sink::heartbeat() {
  const bool behind = locked([](Backlog& backlog) { return backlog.has_work(Lane::backlog); });
  DUNLIN_ASSIGN(const Output::Heartbeat heartbeat,
                output_->heartbeat(behind && steady_now() - last_write_ < kStuckAfter));
  next_heartbeat_ = steady_now() + kHeartbeatEvery;
  if (heartbeat.rewound || !cursors_read_) correcting_.rewind();
  if (heartbeat.rewound) telemetry::warn("sink_rewound", {{"sink", config_.name}});
  const bool regrouped =
      locked([&](Backlog& backlog) { return backlog.set_others(heartbeat.others); });
  const Instant now = steady_now();
  if (!cursors_read_) locked([](Backlog& backlog) { backlog.retry(true); });
  if (!cursors_read_ || heartbeat.rewound || regrouped) {
    tables_.copy_all();
    next_cursors_ = now;
  }
  // The former owner of a table may still write an older state, until its next heartbeat.
  if (regrouped) copy_all_at_ = now + 3 * kScanEvery;
  if (regrouped || now >= next_gateways_) refresh_gateways(heartbeat.others);
  if (now >= next_cursors_) {
    DUNLIN_TRY(read_cursors({}));
    DUNLIN_TRY(correcting_.read(*output_, writer_));
    cursors_read_ = true;
    next_cursors_ = now + kCursorsEvery;
  }
  const auto shared = locked([&](Backlog& backlog) { return backlog.logs_to_verify(now); });
  if (!shared.empty()) DUNLIN_TRY(read_cursors(shared));
  locked([&](Backlog& backlog) { backlog.verified(shared, now); });
  if (now >= next_erase_) DUNLIN_TRY(erase());
  review();
  list_problems();
  const std::lock_guard lock(mutex_);
  lasting_problem_ = heartbeat.problem;
  if (absent_since_ && now - *absent_since_ > 2 * kScanEvery)
    lasting_problem_ =
        "the copies of tables may be outdated, because this gateway has no connection"
        " to the one with the sink " +
        query::printable(*absent_.begin());
  if (!state_.up || regrouped) {
    telemetry::info("sink_connected", {{"sink", config_.name},
                                       {"gateways", heartbeat.others.size() + 1},
                                       {"skipped_entries", state_.skipped_entries}});
  }
  state_.up = true;
  state_.gateways = heartbeat.others.size() + 1;
  return {};
}

// A gateway that reaches the output but not the other gateways misses changes of tables. So it must
// not own a table, and the others must not leave one to it.
void Sink::refresh_gateways(const std::vector<Output::Writer>& others) {
  const Instant now = steady_now();
  next_gateways_ = now + kScanEvery;
  if (node_ == nullptr || !config_.output.takes_tables) return;
  std::set<std::string> absent;
  bool cut_off = false;
  if (!others.empty()) {
    const node::NodeReport report = node_->gaps_report();
    cut_off = !report.listens();
    for (const Output::Writer& other : others) {
      const auto is_its_gateway = [&](const replication::NodeStatus& node) {
        return node.role != Role::agent && node.state == replication::PeerState::up &&
               other.id.starts_with(node.node.to_string());
      };
      if (std::ranges::none_of(report.nodes, is_its_gateway)) absent.insert(other.id);
    }
  }
  absent_since_ = absent.empty() ? std::nullopt : std::optional(absent_since_.value_or(now));
  if (absent == absent_ && cut_off == cut_off_) return;
  absent_ = std::move(absent);
  cut_off_ = cut_off;
  // Copy all tables now, and again when the other gateways have noticed the change, too.
  tables_.copy_all();
  copy_all_at_ = now + 3 * kScanEvery;
}

void Sink::list_problems() {
  if (node_ == nullptr) return;
  std::vector<Problem> problems;
  const std::string sink = "The sink " + config_.name;
  std::erase_if(quotas_reached_, [now = steady_now()](const auto& each) {
    return now - each.second.at > kComplaintShownFor;
  });
  for (const auto& [node, reached] : quotas_reached_) {
    problems.push_back(make_problem(
        "over_quota",
        sink + " holds readings back, because the device has reached " + reached.key + ".",
        {.node = node,
         .advice = "Raise that key of the [[sink]] or narrow its `streams`, and reload "
                   "Dunlin. Revoke the device if it is hostile."}));
  }
  for (const auto& [node, readings] :
       locked([](Backlog& backlog) { return backlog.refused_readings(); })) {
    problems.push_back(make_notice("sink_problem",
                                   sink + " could not deliver " + count_of(readings, "reading") +
                                       ", because its output refused them.",
                                   {.node = node}));
  }
  node_->problems().set("sink " + config_.name, std::move(problems));
}

// Makes the output erase invalid entries. After a failure, the sink waits before it tries again, so
// that it can deliver other entries meanwhile.
Result<void> Sink::erase() {
  Entries invalid = locked(
      [&](Backlog& backlog) { return backlog.to_erase(erase_failed_ ? 1 : kErasedLogsMax); });
  for (auto& each : invalid) {
    const StoredLog log = locked([&](Backlog& backlog) { return backlog.stored(each.first); });
    IntervalSet valid = each.second;
    if (log.last < kSeqMax) valid.erase(Interval{log.last + 1, kSeqMax});
    DUNLIN_ASSIGN(const IntervalSet kept, logs_->incomplete(log, valid));
    if (kept.empty()) continue;
    each.second.erase(kept);
    locked([&](Backlog& backlog) { backlog.keep(each.first, kept); });
    complain("the output keeps its rows of " + count_of(kept.count(), "entry", "entries") + " of " +
             logs_->name_of(each.first.node) +
             ", because the gateway no longer has all readings to send them again");
  }
  std::erase_if(invalid, [](const auto& each) { return each.second.empty(); });
  if (invalid.empty()) {
    erase_failed_ = false;
    return {};
  }
  DUNLIN_TRY(correcting_.resend(invalid, *output_, writer_));
  const Instant began = steady_now();
  if (const Result<void> erased = output_->erase(invalid); !erased.ok()) {
    erase_failed_ = true;
    next_erase_ = steady_now() + kScanEvery + kTableRest * (steady_now() - began);
    complain("cannot delete replaced rows: " + erased.error().context);
    return erased;
  }
  locked([&](Backlog& backlog) { backlog.erased(invalid); });
  telemetry::info("sink_erased", {{"sink", config_.name}, {"logs", invalid.size()}});
  next_scan_ = {};  // makes the next step() save the progress
  return {};
}

// Does a part of the work that corrections make for the readings that the output has already.
Result<void> Sink::correct(std::size_t weight_max) {
  const auto admit = [this](Batch& batch) -> Result<void> {
    if (quota_) hold_back(batch);
    if (!batch.entries.empty()) return {};
    return {Errc::invalid_argument, "a device has reached its quota"};
  };
  const auto keep = [this](const std::string& text) -> Result<void> {
    std::unique_lock lock(save_mutex_);
    const Result<void> saved = file_->set_text("corrections", text);
    lock.unlock();
    if (!saved.ok()) complain("cannot save the sink's progress: " + saved.error().context);
    return {};
  };
  const auto progress = [this] {
    return locked(
        [this](Backlog& backlog) { return backlog.progress(config_.output.keeps_unconfirmed); });
  };
  const bool shared = locked([this](Backlog&) { return state_.gateways > 1; });
  const Result<bool> more =
      correcting_.step({*output_, *logs_, writer_, shared, weight_max, progress, admit, keep});
  if (more.ok()) {
    const bool waits = !*more && correcting_.due_since();
    next_correction_ = waits ? steady_now() + kHeartbeatEvery : Instant();
    return {};
  }
  const Errc code = more.error().code;
  if (code != Errc::exists && code != Errc::invalid_argument) {
    // Let new readings through before the next attempt, which may fail in the same way.
    next_correction_ = steady_now() + kScanEvery;
    return more.error();
  }
  if (code == Errc::invalid_argument) {
    complain("corrections wait: " + more.error().context);
    next_correction_ = steady_now() + Backlog::kSetAsideFor;
  }
  return read_cursors({});
}

Result<void> Sink::read_cursors(const std::vector<LogId>& logs) {
  DUNLIN_ASSIGN(const std::optional<Entries> cursors, output_->cursors(logs));
  if (cursors) locked([&](Backlog& backlog) { backlog.set_cursors(*cursors, logs); });
  return {};
}

void Sink::review() {
  const std::lock_guard lock(mutex_);
  const Backlog::Totals totals = backlog_->review(steady_now());
  if (totals.lost > state_.lost_entries && warnings_.pass("lost", steady_now()))
    telemetry::error("sink_lost_entries", {{"sink", config_.name}, {"entries", totals.lost}});
  state_.waiting_entries = totals.waiting;
  state_.replay_entries = totals.replaying;
  state_.skipped_entries = totals.skipped;
  state_.lost_entries = totals.lost;
  waits_since_ = totals.waits_since;
}

// Sends one batch of a lane, if the lane has entries.
Result<void> Sink::send(Lane lane, std::size_t weight_max) {
  Batch batch;
  std::set<LogId> seen;
  std::size_t weight = 0;
  while (weight < weight_max) {
    auto request = locked([&](Backlog& backlog) { return backlog.next(lane); });
    if (!request) break;
    const LogId& log = request->log.log;
    const auto put_back = [&](Backlog& backlog) { backlog.put_back(log, lane); };
    const bool alone = suspects_.contains(log);
    if (!seen.insert(log).second || (alone && !batch.entries.empty())) {
      locked(put_back);
      break;
    }
    request->weight_max = weight_max - weight;
    request->segments_max = kBatchSegmentsMax;
    request->provisional = config_.output.live && !node::process_clock::now().synchronised();
    if (!request->overdue.empty()) {
      DUNLIN_ASSIGN(request->awaits_anchors, logs_->awaits_anchors(log, steady_now()));
    }

    DUNLIN_ASSIGN(const StoredLogs::Collected found, logs_->collect(*request, batch));
    weight += found.weight;
    locked([&](Backlog& backlog) {
      if (found.more) backlog.put_back(log, lane, found.continues);
      backlog.set_aside(log, found.unready, false, steady_now());
      backlog.gone(log, found.gone, steady_now());
    });
    if (!found.damage.empty()) complain("cannot read " + found.damage);
    if (alone) break;
  }
  if (quota_) hold_back(batch);
  if (batch.entries.empty()) return {};
  const Result<void> written = write(batch, lane);
  if (lane == Lane::live) {
    last_live_ = steady_now();
    next_live_ = last_live_ + (weight < weight_max ? config_.output.gather : Duration());
  }
  return written;
}

void Sink::hold_back(Batch& batch) {
  const Quota::Outcome outcome = quota_->admit(batch, utc_now());
  const Instant now = steady_now();
  for (const auto& [node, key] : outcome.reached) {
    quotas_reached_[node] = {key, now};
    complain("readings of " + logs_->name_of(node) + " wait: the device has reached " + key);
  }
  locked([&](Backlog& backlog) {
    for (const auto& [log, entries] : outcome.held_back) backlog.set_aside(log, entries, true, now);
  });
  if (outcome.charges.empty()) return;
  std::unique_lock lock(save_mutex_);
  const Result<void> saved = file_->add_charges(outcome.charges);
  lock.unlock();
  if (!saved.ok()) complain("cannot save the sink's progress: " + saved.error().context);
}

Result<void> Sink::write(const Batch& batch, Lane lane) {
  const Result<Output::Refused> refused = output_->write(batch);
  std::vector<LogId> logs;
  for (const auto& [log, entries] : batch.entries) logs.push_back(log);
  if (refused.ok()) {
    last_write_ = steady_now();
    for (const LogId& log : logs) suspects_.erase(log);
    if (refused->readings > 0) note_refusal(refused->reason);
    const std::uint64_t total = locked([&](Backlog& backlog) {
      backlog.accepted(batch);
      backlog.delivered(batch.entries, batch.incomplete);
      for (const auto& [log, of_log] : refused->by_log) backlog.refused(log, of_log);
      if (batch.has_undated) state_.undated_at = utc_now();
      state_.readings += batch.readings - refused->readings;
      return state_.refused_readings += refused->readings;
    });
    if (refused->readings > 0)
      complain(count_of(total, "reading was", "readings were") +
               " refused since the start; the last reason: " + refused->reason);
    return {};
  }
  const Error& error = refused.error();
  if (error.code != Errc::exists && error.code != Errc::invalid_argument) {
    locked([&](Backlog& backlog) { backlog.interrupted(batch.entries); });
    return error;
  }
  if (error.code == Errc::exists) DUNLIN_TRY(read_cursors(logs));
  // Send each log of a refused batch alone from now on. That finds the device whose readings the
  // output refuses, so that it does not hold up the others.
  if (error.code == Errc::invalid_argument) suspects_.insert(logs.begin(), logs.end());
  const bool found = error.code == Errc::invalid_argument && logs.size() == 1;
  if (found) {
    const std::string reason =
        "readings of " + logs_->name_of(logs[0].node) + " wait: " + error.context;
    note_refusal(reason);
    complain(reason);
  }
  locked([&](Backlog& backlog) {
    if (found) backlog.objected(batch);
    for (const auto& [log, entries] : batch.entries) {
      if (error.code == Errc::exists) backlog.collided(log);
      if (found) backlog.set_aside(log, entries, true, steady_now());
      backlog.put_back(log, lane);
    }
  });
  return {};
}

void Sink::note_refusal(const std::string& reason) {
  const std::lock_guard lock(mutex_);
  state_.refusal = reason;
  state_.refused_at = utc_now();
}

Result<void> Sink::copy_tables() {
  const Instant began = steady_now();
  if (!config_.output.takes_tables || began < next_table_) return {};
  if (copy_all_at_ && began >= *copy_all_at_) {
    copy_all_at_.reset();
    tables_.copy_all();
  }
  const Result<bool> copied = tables_.copy_one(*output_, [&](const std::string& table) {
    return locked([&](Backlog& backlog) { return !cut_off_ && backlog.owns(table, absent_); });
  });
  more_tables_ = !copied.ok() || *copied;
  if (!more_tables_) return {};
  next_table_ = steady_now() + kTableRest * (steady_now() - began);
  if (copied.ok()) return {};
  if (copied.error().code != Errc::invalid_argument) return copied.error();
  next_table_ += kScanEvery;
  complain(copied.error().context);
  return {};
}

void Sink::complain(const std::string& what) {
  if (const auto repeated = warnings_.pass("problem", steady_now()))
    telemetry::warn("sink_problem",
                    {{"sink", config_.name}, {"error", what}, {"repeated", *repeated}});
  const std::lock_guard lock(mutex_);
  state_.problem = what;
  complained_at_ = steady_now();
}

void Sink::readings_stored() {
  const std::lock_guard lock(mutex_);
  if (!std::exchange(stored_, true)) wake_.notify_one();
}

void Sink::table_changed(const std::string& table) {
  tables_.changed(table);
  if (table.empty() || table == "fleet_labels") labels_changed_ = true;
}

void Sink::point_rewritten(const series::Rewrite& rewrite) {
  using enum OutputConfig::Keeps;
  if (config_.output.keeps == last_write || (config_.output.keeps == any_write && !rewrite.differs))
    return;
  std::string stream(rewrite.stream);
  if (!config_.filter.takes_stream(stream) ||
      !config_.filter.devices.matches(std::string(rewrite.device), rewrite.names))
    return;
  const std::lock_guard lock(mutex_);
  if (backlog_ && backlog_->skips(rewrite.log, rewrite.seq)) return;
  state_.rewritten = std::move(stream);
  rewritten_at_ = utc_now();
}

SinkState Sink::state() const {
  const std::lock_guard lock(mutex_);
  SinkState state = state_;
  const Instant now = steady_now();
  state.lag = now - std::min(waits_since_.value_or(now), correcting_.due_since().value_or(now));
  if (backlog_) state.missing_by_refusal = backlog_->refused_total();
  state.not_corrected = correcting_.failures();
  if (config_.output.takes_tables)
    state.lag = std::max<Duration>(state.lag, now - tables_.waits_since().value_or(now));
  if (utc_now() - rewritten_at_ > kRewriteShownFor.count()) state.rewritten.clear();
  if (utc_now() - state.undated_at > kRewriteShownFor.count()) state.undated_at = 0;
  if (state.up) state.error.clear();
  if (now - complained_at_ > kComplaintShownFor) state.problem = lasting_problem_;
  return state;
}

bool Sink::is_settled(const LogId& log, const Interval& entries) const {
  if (config_.output.deletes && correcting_.due_since()) return false;
  const std::lock_guard lock(mutex_);
  return backlog_ && backlog_->is_settled(log, entries, utc_now() - added_ < kTimeToReplay.count());
}

Entries Sink::whole_entries() const {
  const std::lock_guard lock(mutex_);
  return backlog_ ? backlog_->whole_entries() : Entries();
}

bool Sink::output_is_older() const {
  const std::lock_guard lock(mutex_);
  return backlog_ && backlog_->output_is_older();
}

Result<ProgressByLog> Sink::progress() const {
  const std::lock_guard lock(mutex_);
  if (!backlog_) return kSinkStarts;
  return backlog_->progress();
}

Result<std::uint64_t> Sink::replay(const Entries& entries, bool again) {
  std::unique_lock lock(mutex_);
  if (!backlog_) return kSinkStarts;
  const std::uint64_t count = backlog_->replay(entries, again);
  state_.replay_entries += count;
  stored_ = true;
  wake_.notify_one();
  lock.unlock();
  DUNLIN_TRY(save());
  return count;
}

Result<std::unique_ptr<Output>> Sink::connect(const std::stop_token& stop) const {
  std::unique_lock lock(mutex_);
  if (!backlog_) return kSinkStarts;
  OutputUser user{config_.name, writer_, filter_hash_, folder_, stop, log_path_};
  lock.unlock();
  user.load_state = [this] {
    const std::lock_guard saving(save_mutex_);
    return file_->text("output");
  };
  user.save_state = [this](std::string_view state) {
    const std::lock_guard saving(save_mutex_);
    return file_->set_text("output", state);
  };
  user.labels = [this] { return labels_; };
  return config_.output.connect(user);
}

}  // namespace dunlin::gateway
