#include "common/inputs/sampling/backlogs.h"

#include <unistd.h>

#include <iomanip>
#include <sstream>

#include "common/base/os/files.h"
#include "common/core/log/repeat_marks.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr std::uint64_t kUnknownEpoch = UINT64_MAX;

struct EpochProgress {
  std::uint64_t epoch = 0, entries = 0, acked = 0;
  bool had_other_database = false;
};

Result<EpochProgress> epoch_progress(node::Node& node) {
  const auto report = node.report();
  if (report.epoch.value == 0) return Error{Errc::closed, "the node is stopping"};
  EpochProgress progress{report.epoch.value, 0, 0, report.stats.had_other_database};
  for (const auto& each : report.nodes) {
    for (const auto& status : each.logs) {
      if (each.node != report.self || status.log.epoch != report.epoch ||
          status.log.track == kWithheldTrack)
        continue;
      progress.entries += status.head;
      progress.acked += status.acked_entries;
    }
  }
  return progress;
}

Result<void> write_backlog_marks(LogDatabase& database,
                                 const std::map<std::string, TimeSpan>& streams) {
  const StreamSchema schema = repeat_marks_schema();
  Rows marks(schema.fields.size());
  for (const auto& [stream, times] : streams) {
    marks.begin_row(times.first);
    marks.add_text(stream);
    marks.add_integer(times.last);
  }
  std::stop_source impatient;  // the caller must not wait for a stalled disk
  impatient.request_stop();
  DUNLIN_TRY(database.append(schema, std::move(marks), impatient.get_token()));
  return database.flush(std::chrono::seconds(2));
}

}  // namespace

// Counts back from the present, because the clock may have been set since the start.
UtcMicros Backlogs::started() const {
  const Moment now = node::Node::now();
  return now.utc - std::chrono::duration_cast<Duration>(now.mono - started_).count();
}

Result<void> Backlogs::load(const LogDatabase& database) {
  const std::string path = database.path();
  const std::string file = path.substr(0, path.rfind('/') + 1) + "backlogs";
  if (file == file_) return {};
  State state;
  if (::access(file.c_str(), F_OK) == 0) {
    DUNLIN_ASSIGN(const std::string text, read_small_file(file));
    std::istringstream in(text);
    if (!(in >> state.epoch >> state.entries >> state.restored))
      state.epoch = kUnknownEpoch;  // damage means doubt
    std::string stream;
    for (TimeSpan times; in >> std::quoted(stream) >> times.first >> times.last;)
      state.streams[stream] = times;
  }
  file_ = file;
  state_ = std::move(state);
  noted_ = confirmed_ = false;
  marked_.clear();
  return {};
}

Result<void> Backlogs::save(State state) {
  std::ostringstream out;
  out << state.epoch << ' ' << state.entries << ' ' << state.restored << '\n';
  for (const auto& [stream, times] : state.streams)
    out << std::quoted(stream) << ' ' << times.first << ' ' << times.last << '\n';
  DUNLIN_TRY(security::write_private_file(file_, out.str()));
  state_ = std::move(state);
  return {};
}

Result<void> Backlogs::note(LogDatabase& database, node::Node& node, const std::string& stream,
                            TimeSpan times, bool behind) {
  if (node.is_gateway()) return {};
  const std::lock_guard lock(mutex_);
  DUNLIN_TRY(load(database));
  const TimeSpan old{times.first, state_.restored};
  if (state_.restored != 0 && times.last != kAllTimes.last && !old.empty() &&
      !marked_[stream].contains(old)) {
    DUNLIN_TRY(write_backlog_marks(database, {{stream, old}}));
    marked_[stream] = old;
  }
  if (!behind && (confirmed_ || times.first >= started())) return {};
  const auto known = state_.streams.find(stream);
  if (noted_ && known != state_.streams.end() && known->second.contains(times)) return {};
  DUNLIN_ASSIGN(const EpochProgress progress, epoch_progress(node));
  State next = state_;
  if (next.epoch == 0) next.epoch = progress.epoch;
  next.entries = progress.entries;
  // Covers the following batches too, which saves a write for each.
  next.streams[stream].extend({times.first, std::max(times.last, node::Node::now().utc)});
  DUNLIN_TRY(save(std::move(next)));
  noted_ = true;
  return {};
}

Result<void> Backlogs::check(LogDatabase& database, node::Node& node, bool reads_files,
                             bool behind) {
  if (node.is_gateway()) return {};
  const std::lock_guard lock(mutex_);
  DUNLIN_TRY(load(database));
  if (state_.epoch == 0 && !reads_files) return {};
  if (state_.streams.empty()) {
    const std::uint64_t epoch = node.tables_log().epoch.value;
    if (epoch == 0 || epoch == state_.epoch || (behind && state_.epoch != 0)) return {};
    return save({epoch, 0, state_.epoch == 0 ? 0 : started(), {}});
  }
  DUNLIN_ASSIGN(const EpochProgress progress, epoch_progress(node));
  // A blank card keeps its epoch, but lacks the read positions of the former card.
  if (progress.had_other_database && state_.restored == 0) state_.epoch = kUnknownEpoch;
  if (progress.epoch == state_.epoch) {
    // Gateways acknowledge no new entry of a restored card in its old epoch.
    if (progress.acked <= state_.entries) return {};
    confirmed_ = confirmed_ || noted_;
    return save({state_.epoch, 0, state_.restored, {}});
  }
  DUNLIN_TRY(write_backlog_marks(database, state_.streams));
  return save({behind ? state_.epoch : progress.epoch, 0, started(), {}});
}

}  // namespace dunlin::inputs
