#include "common/core/replication/log_table.h"

#include <algorithm>

namespace dunlin::replication {

namespace {

// A node that has this many logs may add more only while our table of logs is at most half full.
// This keeps a single node from filling the table.
constexpr std::size_t kLogsOfFew = 256;
constexpr std::size_t kLogsPerNodeMax = 16'384;
// We record each node whose logs we refuse for lack of room. To bound memory, we add no such
// records once we know this many nodes.
constexpr std::size_t kTurnedAwayMax = 16'384;

}  // namespace

void HeadTimes::learned(Seq head, Instant now) {
  if (!marks_.empty() && head <= marks_.back().head) return;
  if (marks_.size() == kMarks) {
    // The list of timestamps is full, so treat the new entries as known since the latest timestamp.
    marks_.back().head = head;
  } else {
    marks_.push_back({head, now});
  }
}

std::optional<Instant> HeadTimes::of(Seq seq) const {
  const auto mark = std::lower_bound(marks_.begin(), marks_.end(), seq,
                                     [](const Mark& m, Seq s) { return m.head < s; });
  if (mark == marks_.end()) return std::nullopt;
  return mark->at;
}

void HeadTimes::forget_up_to(Seq complete) {
  const auto open = std::find_if(marks_.begin(), marks_.end(),
                                 [&](const Mark& mark) { return mark.head > complete; });
  marks_.erase(marks_.begin(), open);
  if (marks_.empty()) marks_.shrink_to_fit();
}

const IntervalSet& LogRecord::writing() const {
  static const IntervalSet kNothing;
  return pending_ ? pending_->writing : kNothing;
}

IntervalSet LogRecord::wanted() const {
  if (state.id().track == kWithheldTrack) return {};
  IntervalSet set = state.missing();
  const Seq head = std::max(claimed(), writing().last().value_or(0));
  if (head > state.head()) set.insert({state.head() + 1, head});
  set.erase(writing());
  return set;
}

std::optional<Instant> LogRecord::heard_of(Seq seq) const {
  return pending_ ? pending_->times.of(seq) : std::nullopt;
}

bool LogRecord::lacks_entries() const {
  if (!pending_) return false;
  IntervalSet lacking = wanted();
  lacking.erase(pending_->let_go);
  return !lacking.empty();
}

// Returns the oldest entry that is missing, or else the entry after the head.
Seq LogRecord::first_absent() const {
  if (!pending_ || pending_->let_go.empty()) return state.complete() + 1;
  IntervalSet missing = state.missing();
  missing.erase(pending_->let_go);
  return missing.first().value_or(pending_->let_go.first_absent(state.head() + 1));
}

void LogRecord::date(Seq seq, UtcMicros time) {
  const Seq absent = first_absent();
  if (seq <= absent) complete_until_ = std::max(complete_until_, time);
  if (seq < absent || !pending_ || (absent <= pending_->dated && pending_->dated < seq)) return;
  pending_->dated = seq;
  pending_->dated_at = time;
}

UtcMicros LogRecord::complete_until(UtcMicros of_node) const {
  const UtcMicros earliest = std::max(complete_until_, of_node);
  if (!pending_ || pending_->dated < first_absent()) return earliest;
  return earliest == 0 ? pending_->dated_at : std::min(earliest, pending_->dated_at);
}

void LogRecord::say_let_go(const IntervalSet& entries) {
  constexpr std::size_t kIntervalsMax = 1024;
  if (!pending_) return;
  IntervalSet all = pending_->let_go;
  all.insert(entries);
  if (all.intervals().size() <= kIntervalsMax) pending_->let_go = std::move(all);
}

void LogRecord::set_let_go(IntervalSet entries, Instant now) {
  pending().let_go = std::move(entries);
  settle(now);
}

void LogRecord::claim(Seq head, Instant now) {
  if (head > state.head() || pending_) {
    pending().claimed = head;
    pending().claimed_at = now;
  }
  settle(now);
}

void LogRecord::forget_claim(Instant before) {
  if (claimed() > state.head() && pending_->claimed_at < before) pending_->claimed = 0;
}

void LogRecord::begin_write(Interval entries, Instant now) {
  pending().writing.insert(entries);
  pending().times.learned(entries.last, now);
}

void LogRecord::end_write(Interval entries, Instant now) {
  pending().writing.erase(entries);
  settle(now);
}

void LogRecord::settle(Instant now) {
  const Seq complete = first_absent() - 1;
  if (known_head() > complete) pending().times.learned(known_head(), now);
  if (!pending_) return;
  pending_->times.forget_up_to(complete);
  if (known_head() <= state.complete() && pending_->writing.empty() && pending_->times.empty())
    pending_.reset();
}

LogRecord::Pending& LogRecord::pending() {
  if (!pending_) pending_ = std::make_unique<Pending>();
  return *pending_;
}

LogRecord& LogTable::log(const LogId& id) {
  if (watched) touched.insert(id);
  const auto [it, fresh] = logs.try_emplace(id);
  if (fresh) it->second.state = LogState(id);
  return it->second;
}

void LogTable::touch(const NodeId& node) {
  const auto [begin, end] = of(node);
  for (auto it = begin; watched && it != end; ++it) touched.insert(it->first);
}

const LogRecord* LogTable::find(const LogId& id) const {
  const auto it = logs.find(id);
  return it == logs.end() ? nullptr : &it->second;
}

std::pair<std::map<LogId, LogRecord>::iterator, std::map<LogId, LogRecord>::iterator> LogTable::of(
    const NodeId& node) {
  const LogId least{node, Epoch{0}, Track{0}};
  const LogId greatest{node, Epoch{~std::uint64_t{0}}, Track{~std::uint64_t{0}}};
  return {logs.lower_bound(least), logs.upper_bound(greatest)};
}

bool LogTable::lacks_entries_of(const NodeId& node) {
  const auto [begin, end] = of(node);
  return std::any_of(begin, end, [](const auto& log) { return log.second.lacks_entries(); });
}

Result<void> LogTable::check_room(Instant now, const std::set<LogId>& named, std::size_t logs_max) {
  const NodeId& node = named.begin()->node;
  const auto fresh = static_cast<std::size_t>(
      std::ranges::count_if(named, [&](const LogId& log) { return find(log) == nullptr; }));
  if (fresh == 0) return {};
  const auto [begin, end] = of(node);
  const std::size_t its = static_cast<std::size_t>(std::distance(begin, end)) + fresh;
  const std::size_t bound = its > kLogsOfFew ? logs_max / 2 : logs_max;
  const bool room = its <= kLogsPerNodeMax && logs.size() + fresh <= bound;
  if (nodes.contains(node) || (!room && nodes.size() < kTurnedAwayMax)) {
    std::optional<Instant>& since = nodes[node].turned_away;
    since = room ? std::nullopt : std::optional(since.value_or(now));
  }
  if (room) return {};
  return {Errc::too_large,
          "refused another log of a node that already has " + std::to_string(its - fresh) +
              ". If the node loses its database at every start, put its data_dir on a volume"};
}

}  // namespace dunlin::replication
