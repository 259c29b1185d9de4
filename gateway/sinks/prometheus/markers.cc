#include "gateway/sinks/prometheus/markers.h"

#include <bit>

#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "gateway/sinks/prometheus/query.h"

namespace dunlin::gateway::remote_write {

Markers::Markers(const RemoteServer& query, const OutputUser& user, Duration settle, int& blind)
    : query_(query), user_(user), settle_(settle / std::chrono::seconds(1)), blind_(blind) {}

Result<std::set<std::int64_t>> Markers::ask(const std::string& function, std::int64_t seconds,
                                            std::int64_t until) {
  const std::string range =
      kMarkerName + ("{writer=\"" + user_.writer) + "\"}[" + std::to_string(seconds) + "s]";
  DUNLIN_ASSIGN(auto all, run_query(query_, function.empty() ? range : function + "(" + range + ")",
                                    until, user_.stop));
  std::set<std::int64_t> markers;
  for (const NotedSeries& series : all) {
    for (const auto& [time, value] : series.values) markers.insert(value);
  }
  return markers;
}

// Finds the newest marker that the server still has. Forgets all entries that were not written at
// least `settle_` before it, so that the sink sends them again.
Result<void> Markers::rewind() {
  std::int64_t newest = 0;
  for (const std::int64_t seconds : {600, 86'400, 30 * 86'400, 400 * 86'400}) {
    if (newest != 0 || journal_->mark == 0) break;
    DUNLIN_ASSIGN(const auto found, ask("max_over_time", seconds, journal_->mark));
    if (!found.empty()) newest = std::min(*found.rbegin(), journal_->mark);
  }
  journal_->records.erase(journal_->records.upper_bound(newest - settle_), journal_->records.end());
  journal_->mark = newest;
  unseen_.clear();
  return {};
}

Result<void> Markers::load() {
  DUNLIN_ASSIGN(const std::string state, user_.load_state());
  Result<Journal> saved = state.empty() ? Result<Journal>(Journal()) : Journal::parse(state);
  if (!saved.ok())
    return {Errc::corrupt, user_.folder + "/" + kSinkProgressFile + " " + saved.error().context};
  journal_ = *std::move(saved);
  return {};
}

Result<bool> Markers::check(std::int64_t now) {
  if (!journal_) {
    DUNLIN_TRY(load());
    DUNLIN_TRY(rewind());
  }
  std::int64_t& mark = journal_->mark;
  const std::int64_t from = mark != 0 ? mark : unseen_.empty() ? now : unseen_.front();
  now = std::max(now, from);
  // While is_blind(), each connection ends after writing one marker. So look ten minutes further
  // back, to find the markers of earlier connections.
  DUNLIN_ASSIGN(const auto seen, ask("", now - from + 1 + (is_blind() ? 600 : 0), now));
  bool lost = mark != 0 && !seen.contains(mark);
  for (; !lost && !unseen_.empty() && seen.contains(unseen_.front()); unseen_.pop_front())
    mark = unseen_.front();
  // A new marker counts as lost only after half of `settle_`, because a server may be slow to show
  // it.
  lost |= !unseen_.empty() && now - unseen_.front() > settle_ / 2;
  blind_ = seen.empty() ? blind_ + (lost ? 1 : 0) : 0;
  if (lost) DUNLIN_TRY(rewind());
  thin_out(now);
  if (now - saved_ >= settle_) {
    save();
    saved_ = now;
  }
  return lost;
}

// Keeps the journal small by merging old records into later ones. The older the records are, the
// further apart they remain: two or three are 1 to 2 hours old, as many are 2 to 4 hours old, and
// so on.
void Markers::thin_out(std::int64_t now) {
  auto& records = journal_->records;
  for (auto old = records.begin(); old != records.end() && std::next(old) != records.end();) {
    const auto later = std::next(old);
    const auto period = static_cast<std::int64_t>(std::bit_floor(
        static_cast<std::uint64_t>(std::max<std::int64_t>((now - old->first) / 2, 1))));
    if (old->first / period == later->first / period) {
      journal_->add(later->first, old->second);
      records.erase(old);
    }
    old = later;
  }
}

// Only logs a warning if saving fails, so that a full disk does not stop the sink. An outdated
// journal merely makes the sink send some entries again.
void Markers::save() const {
  if (const Result<void> saved = journal_ ? user_.save_state(journal_->text()) : Result<void>();
      !saved.ok())
    telemetry::warn("sink_problem", {{"sink", user_.sink}, {"error", saved.error().message()}});
}

Result<void> Markers::erase(const Entries& entries) {
  journal_->erase(entries);
  return user_.save_state(journal_->text());
}

}  // namespace dunlin::gateway::remote_write
