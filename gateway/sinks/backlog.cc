#include "gateway/sinks/backlog.h"

#include <algorithm>

#include "common/base/sha256.h"

namespace dunlin::gateway {

namespace {

IntervalSet entries_after(Seq last) {
  IntervalSet entries;
  if (last < kSeqMax) entries.insert(Interval{last + 1, kSeqMax});
  return entries;
}

}  // namespace

Backlog::Backlog(std::string self, const ProgressByLog& saved) : self_(std::move(self)) {
  for (const auto& [id, progress] : saved) log_of(id).progress = log_of(id).saved = progress;
}

Backlog::Log& Backlog::log_of(const LogId& log) {
  const auto [found, added] = logs_.try_emplace(log);
  if (added) found->second.owner = owner_of(log.node.to_string());
  return found->second;
}

// Uses rendezvous hashing, so that only the share of a gateway moves when it comes or goes.
const Engine::Feeder* Backlog::owner_of(std::string_view name) const {
  if (others_.empty()) return nullptr;
  const auto score = [&](const std::string& id) {
    return sha256(as_bytes(id + std::string(name)));
  };
  const Engine::Feeder* owner = nullptr;
  Hash best = score(self_);
  for (const Engine::Feeder& other : others_) {
    if (const Hash its = score(other.id); its > best) best = its, owner = &other;
  }
  return owner;
}

void Backlog::stored(const StoredLog& stored, bool live, Instant now) {
  Log& log = log_of(stored.feed.log);
  Progress& progress = log.progress;
  const storage::Rollbacks& rollbacks = stored.feed.rollbacks;
  // Another branch has replaced the log's newest entries. Deleted entries cannot be sent again.
  if (std::exchange(progress.rollbacks, rollbacks.times) != rollbacks.times) {
    const IntervalSet replaced = without(entries_after(rollbacks.kept), stored.released);
    progress.to_erase.insert(replaced);
    progress.skipped.erase(replaced);
  }
  progress.to_erase.insert(both(entries_after(stored.last), progress.taken));
  const IntervalSet gained = without(stored.held, log.stored.held);
  log.stored = stored;
  if (gained.empty() || !log.ours()) return;
  if (live) log.live.insert(gained);
  queue(live ? Lane::live : Lane::backlog).logs.insert(stored.feed.log);
  if (live && !log.waits_since) log.waits_since = now;
}

bool Backlog::set_others(std::vector<Engine::Feeder> others) {
  std::ranges::sort(others, {}, &Engine::Feeder::id);
  if (std::ranges::equal(others, others_, {}, &Engine::Feeder::id, &Engine::Feeder::id)) {
    std::ranges::copy(others, others_.begin());  // the logs point into this vector
    return false;
  }
  others_ = std::move(others);
  for (auto& [id, log] : logs_) {
    log.owner = owner_of(id.node.to_string());
    log.adopted_until.reset();
    log.offered = {};
  }
  return true;
}

void Backlog::set_cursors(const Entries& cursors, const std::vector<LogId>& logs) {
  if (logs.empty())
    for (auto& [id, log] : logs_) log.progress.taken = {};
  for (const LogId& id : logs) log_of(id).progress.taken = {};
  for (const auto& [id, taken] : cursors) {
    Progress& progress = log_of(id).progress;
    progress.taken = taken;
    // Another gateway may have sent what we skipped. If the engine loses that, we send it again.
    progress.skipped.erase(taken);
  }
}

void Backlog::delivered(const Entries& entries) {
  for (const auto& [id, sent] : entries) {
    Log& log = log_of(id);
    log.progress.taken.insert(sent);
    log.progress.replayed.erase(sent);
    log.live.erase(sent);
    log.overdue.erase(sent);
    if (without(log.progress.undelivered(log.stored.held), log.progress.replayed).empty())
      log.waits_since.reset();
  }
}

Entries Backlog::to_erase() const {
  Entries entries;
  for (const auto& [id, log] : logs_)
    if (!log.progress.to_erase.empty()) entries[id] = log.progress.to_erase;
  return entries;
}

void Backlog::erased(const Entries& entries) {
  for (const auto& [id, gone] : entries) {
    log_of(id).progress.taken.erase(gone);
    log_of(id).progress.to_erase.erase(gone);
  }
}

void Backlog::set_aside(const LogId& id, const IntervalSet& entries, Instant now) {
  Log& log = log_of(id);
  log.aside.insert(entries);
  if (!log.aside.empty() && !log.aside_since) log.aside_since = now;
}

void Backlog::retry() {
  for (auto& [id, log] : logs_) {
    if (log.aside.empty()) continue;
    log.live.insert(std::exchange(log.aside, {}));
    queue(Lane::live).logs.insert(id);
  }
}

std::uint64_t Backlog::replay(const Entries& entries, bool again) {
  std::uint64_t count = 0;
  for (const auto& [id, asked] : entries) {
    Progress& progress = log_of(id).progress;
    IntervalSet added = both(asked, progress.skipped);
    if (again) {
      progress.to_erase.insert(both(asked, progress.taken));
      added.insert(both(asked, progress.taken));
    }
    progress.skipped.erase(added);
    progress.replayed.insert(added);
    count += added.count();
    queue(Lane::replay).logs.insert(id);
  }
  return count;
}

IntervalSet Backlog::wanted(const Log& log, Lane lane) {
  if (!log.ours()) return {};
  const Progress& progress = log.progress;
  const IntervalSet ready =
      without(without(progress.undelivered(log.stored.held), progress.to_erase), log.aside);
  if (lane == Lane::live) return both(ready, log.live);
  return lane == Lane::replay ? both(ready, progress.replayed) : without(ready, progress.replayed);
}

std::optional<StoredLogs::Request> Backlog::next(Lane lane) {
  Queue& waiting = queue(lane);
  while (!waiting.logs.empty()) {
    const auto after = waiting.logs.upper_bound(waiting.last);
    waiting.last =
        waiting.logs.extract(after != waiting.logs.end() ? after : waiting.logs.begin()).value();
    Log& log = log_of(waiting.last);
    IntervalSet entries = wanted(log, lane);
    if (lane == Lane::live) log.live = {};
    if (!entries.empty()) return {{log.stored.feed, std::move(entries), log.overdue}};
  }
  return std::nullopt;
}

void Backlog::put_back(const LogId& log, Lane lane) {
  queue(lane == Lane::live ? Lane::backlog : lane).logs.insert(log);
}

std::vector<LogId> Backlog::logs_to_verify(Instant now) const {
  std::vector<LogId> logs;
  if (others_.empty()) return logs;
  for (const auto& [id, log] : logs_) {
    const bool left_to_owner = !log.ours() && !log.progress.undelivered(log.stored.held).empty();
    // Another gateway may still hold the entries that we have lost.
    const bool lost = !log.progress.undelivered(log.stored.released).empty();
    if ((left_to_owner || lost) && now - log.offered_at >= kAdoptAfter) logs.push_back(id);
  }
  return logs;
}

void Backlog::verified(const std::vector<LogId>& logs, Instant now) {
  for (const LogId& id : logs) {
    Log& log = log_of(id);
    if (!log.ours() && !log.owner->behind && !log.progress.undelivered(log.offered).empty())
      log.adopted_until = now + kAdoptFor;
    log.offered = log.progress.undelivered(log.stored.held);
    log.lacking = log.progress.undelivered(log.stored.released);
    log.offered_at = now;
  }
}

Backlog::Totals Backlog::review(Instant now) {
  Totals totals;
  for (auto& [id, log] : logs_) {
    const Progress& progress = log.progress;
    if (log.adopted_until && now >= *log.adopted_until) log.adopted_until.reset();
    if (log.aside_since && now - *log.aside_since >= kSetAsideFor)
      log.overdue.insert(std::exchange(log.aside, {}));
    if (log.aside.empty() && log.live.empty()) log.aside_since.reset();
    totals.skipped +=
        progress.skipped.empty() ? 0 : both(log.stored.held, progress.skipped).count();
    // While another gateway owns a log, our copy of its cursor is some seconds old.
    const IntervalSet lost = progress.undelivered(log.stored.released);
    totals.lost += (log.ours() ? lost : both(lost, log.lacking)).count();
    const IntervalSet undelivered = progress.undelivered(log.stored.held);
    const std::uint64_t waiting = log.ours() ? without(undelivered, progress.replayed).count() : 0;
    if (waiting == 0) log.waits_since.reset();
    if (undelivered.empty()) continue;
    totals.waiting += waiting;
    totals.replaying += both(undelivered, progress.replayed).count();
    if (waiting > 0) {
      log.waits_since = log.waits_since.value_or(now);
      totals.waits_since = std::min(totals.waits_since.value_or(now), *log.waits_since);
    }
    if (!without(wanted(log, Lane::backlog), log.live).empty())
      queue(Lane::backlog).logs.insert(id);
    if (!wanted(log, Lane::replay).empty()) queue(Lane::replay).logs.insert(id);
  }
  return totals;
}

bool Backlog::is_settled(const LogId& log, const Interval& entries) const {
  const auto found = logs_.find(log);
  if (found == logs_.end()) return false;
  IntervalSet asked;
  asked.insert(entries);
  asked.erase(entries_after(found->second.stored.last));
  return found->second.progress.undelivered(asked).empty();
}

ProgressByLog Backlog::progress() const {
  ProgressByLog all;
  for (const auto& [id, log] : logs_) all[id] = log.progress;
  return all;
}

ProgressByLog Backlog::unsaved() const {
  ProgressByLog changed;
  for (const auto& [id, log] : logs_)
    if (log.progress != log.saved) changed[id] = log.progress;
  return changed;
}

void Backlog::saved(const ProgressByLog& progress) {
  for (const auto& [id, each] : progress) log_of(id).saved = each;
}

}  // namespace dunlin::gateway
