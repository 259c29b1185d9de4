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

void forget_refusals(Progress& progress, const IntervalSet& entries) {
  if (progress.refused.readings == 0) return;
  progress.refused.entries.erase(entries);
  if (both(progress.refused.entries, progress.taken).empty()) progress.refused = {};
}

}  // namespace

Backlog::Backlog(std::string self, const ProgressByLog& saved, bool output_deletes)
    : self_(std::move(self)), output_deletes_(output_deletes) {
  for (const auto& [id, progress] : saved) log_of(id).progress = log_of(id).saved = progress;
}

Backlog::Log& Backlog::log_of(const LogId& log) {
  const auto [found, added] = logs_.try_emplace(log);
  if (added) found->second.owner = owner_of(log.node.to_string());
  active_.try_emplace(log, found->second);
  older_.erase(log);
  return found->second;
}

bool Backlog::output_is_older(const Log& log) {
  return log.progress.taken.first().value_or(kSeqMax) < log.stored.held.first().value_or(kSeqMax);
}

// Returns whether the log has nothing to send, to erase, to wait for or to count.
bool Backlog::is_idle(const Log& log) {
  const Progress& progress = log.progress;
  return !log.waits_since && !log.aside_since && !log.adopted_until && log.aside.empty() &&
         progress.to_erase.empty() && progress.lost.empty() && progress.refused.readings == 0 &&
         progress.objected.readings == 0 &&
         without(log.stored.held, without(progress.taken, progress.skipped)).empty() &&
         progress.undelivered(log.stored.released).empty();
}

// Uses rendezvous hashing. When a gateway comes or goes, only its own logs change their owner.
const Output::Writer* Backlog::owner_of(std::string_view name,
                                        const std::set<std::string>& absent) const {
  if (others_.empty()) return nullptr;
  const auto score = [&](const std::string& id) {
    return sha256(as_bytes(id + std::string(name)));
  };
  const Output::Writer* owner = nullptr;
  Hash best = score(self_);
  for (const Output::Writer& other : others_) {
    if (absent.contains(other.id)) continue;
    if (const Hash its = score(other.id); its > best) {
      best = its;
      owner = &other;
    }
  }
  return owner;
}

void Backlog::stored(const StoredLog& stored, bool live, Instant now) {
  Log& log = log_of(stored.log);
  Progress& progress = log.progress;
  const IntervalSet gained = without(without(stored.held, log.stored.held), log.gone);
  if (now - log.gone_at > std::chrono::minutes(10)) log.gone = {};
  log.stored = stored;
  log.stored.held.erase(log.gone);
  log.stored.released.insert(log.gone);
  if (log.highest == 0) log.highest = progress.taken.last().value_or(0);
  const std::uint64_t rollbacks = stored.rollbacks.times;
  if (std::exchange(progress.rollbacks, rollbacks) != rollbacks) {
    // The log was rolled back, so the entries after the point of the rollback may now have other
    // contents. The output must erase them, and then get them again.
    const IntervalSet replaced =
        without(entries_after(stored.rollbacks.kept), entries_after(log.highest));
    progress.replaced.insert(replaced);
    progress.to_erase.insert(replaced);
    progress.skipped.erase(without(replaced, stored.released));
  }
  log.highest = std::max(log.highest, stored.held.last().value_or(0));
  // Never erase entries that retention has deleted here, because the output has their only copy.
  progress.to_erase.erase(stored.released);
  progress.replaced.erase(stored.released);
  progress.to_erase.insert(both(entries_after(stored.last), progress.taken));
  forget_refusals(progress, stored.released);
  if (gained.empty() || !log.ours()) return;
  if (live) log.live.insert(gained);
  queue(live ? Lane::live : Lane::backlog).logs.insert(stored.log);
  if (!log.waits_since) log.waits_since = now;
}

bool Backlog::set_others(std::vector<Output::Writer> others) {
  std::ranges::sort(others, {}, &Output::Writer::id);
  if (std::ranges::equal(others, others_, {}, &Output::Writer::id, &Output::Writer::id)) {
    // Copy in place, because each Log::owner points into this vector.
    std::ranges::copy(others, others_.begin());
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
  const auto set = [&](const LogId& id, Log& log) {
    const auto found = cursors.find(id);
    const IntervalSet taken = found == cursors.end() ? IntervalSet() : found->second;
    Progress& progress = log.progress;
    // If the output has lost entries, it was probably restored from a backup. The backup may have
    // rows that a rollback of the log has replaced since, so erase those again.
    if (output_deletes_ && !progress.replaced.empty() && !without(progress.taken, taken).empty())
      progress.to_erase.insert(both(progress.replaced, taken));
    // The output has entries that we know nothing of, so the sink is older than its progress file.
    // Entries after the first of them were waiting for the output, and must not stay skipped.
    if (progress.taken.empty() && !taken.empty())
      progress.skipped.erase(entries_after(*taken.first()));
    progress.lost.erase(without(taken, progress.taken));  // another gateway has delivered them
    forget_refusals(progress, without(progress.taken, taken));
    progress.taken = taken;
    // Entries that the output holds no longer count as skipped, even if another gateway sent them.
    // So if the output loses them later, we send them again.
    progress.skipped.erase(taken);
  };
  for (const LogId& id : logs) set(id, log_of(id));
  if (!logs.empty()) return;
  for (const auto& [id, taken] : cursors) {
    if (!logs_.contains(id)) log_of(id);
  }
  for (auto& [id, log] : logs_) {
    set(id, log);
    // The next review() brings `older_` up to date.
    if (!is_idle(log) || older_.contains(id) != output_is_older(log)) log_of(id);
  }
}

void Backlog::interrupted(const Entries& entries) {
  for (const auto& [id, sent] : entries) log_of(id).interrupted.insert(sent);
}

std::vector<StoredLogs::Request> Backlog::at_risk() const {
  std::vector<StoredLogs::Request> all;
  for (const auto& [id, log] : active_) {
    if (log.stored.excluded || !log.ours()) continue;
    const Progress& progress = log.progress;
    IntervalSet entries = progress.undelivered(log.stored.truncated);
    for (const IntervalSet* known : {&progress.replayed, &progress.lost, &progress.taken})
      entries.erase(*known);
    entries.insert(both(progress.refused.entries, log.stored.truncated));
    if (!entries.empty()) all.push_back({log.stored, std::move(entries)});
  }
  return all;
}

void Backlog::incomplete(const LogId& log, const IntervalSet& entries) {
  Progress& progress = log_of(log).progress;
  progress.lost.insert(without(progress.undelivered(entries), progress.replayed));
  forget_refusals(progress, entries);
}

void Backlog::gone(const LogId& id, const IntervalSet& entries, Instant now) {
  if (entries.empty()) return;
  Log& log = log_of(id);
  log.progress.skipped.insert(both(entries, log.progress.replayed));
  log.progress.replayed.erase(entries);
  log.gone.insert(entries);
  log.gone_at = now;
  log.stored.held.erase(entries);
  log.stored.released.insert(entries);
}

void Backlog::keep(const LogId& log, const IntervalSet& entries) {
  log_of(log).progress.to_erase.erase(entries);
  log_of(log).progress.replaced.erase(entries);
}

void Backlog::delivered(const Entries& entries, const Entries& incomplete) {
  for (const auto& [id, sent] : entries) {
    Log& log = log_of(id);
    log.progress.lost.erase(sent);
    log.progress.partial.erase(sent);
    if (const auto found = incomplete.find(id); found != incomplete.end()) {
      log.progress.partial.insert(both(found->second, sent));
      log.progress.lost.insert(without(both(found->second, sent), log.progress.replayed));
    }
    log.progress.taken.insert(sent);
    log.progress.replayed.erase(sent);
    log.live.erase(sent);
    log.overdue.erase(sent);
    log.interrupted.erase(sent);
    if (without(log.progress.undelivered(log.stored.held), log.progress.replayed).empty())
      log.waits_since.reset();
  }
}

void Backlog::refused(const LogId& log, const RefusedReadings& refused) {
  constexpr std::size_t kIntervalsMax = 64;
  RefusedReadings& all = log_of(log).progress.refused;
  all.readings += refused.readings;
  all.entries.insert(refused.entries);
  if (all.entries.intervals().size() > kIntervalsMax)
    all.entries.insert(Interval{*all.entries.first(), *all.entries.last()});
}

std::map<NodeId, std::uint64_t> Backlog::refused_readings() const {
  std::map<NodeId, std::uint64_t> readings;
  for (const auto& [id, log] : active_) {
    if (log.progress.refused.readings > 0) readings[id.node] += log.progress.refused.readings;
  }
  return readings;
}

void Backlog::objected(const Batch& batch) {
  for (const auto& [stream, blocks] : batch.streams) {
    for (const Block& block : blocks) {
      RefusedReadings& known = log_of(block.log->log).progress.objected;
      if (!known.entries.contains(block.part.seq))
        known.readings += block.part.end - block.part.begin;
    }
  }
  for (const auto& [id, entries] : batch.entries)
    log_of(id).progress.objected.entries.insert(entries);
}

void Backlog::accepted(const Batch& batch) {
  for (const auto& [stream, blocks] : batch.streams) {
    for (const Block& block : blocks) {
      RefusedReadings& known = log_of(block.log->log).progress.objected;
      if (known.entries.contains(block.part.seq))
        known.readings -=
            std::min<std::uint64_t>(known.readings, block.part.end - block.part.begin);
    }
  }
  for (const auto& [id, entries] : batch.entries)
    log_of(id).progress.objected.entries.erase(entries);
}

std::uint64_t Backlog::refused_total() const {
  std::uint64_t readings = 0;
  for (const auto& [id, log] : active_)
    readings += log.progress.refused.readings + log.progress.objected.readings;
  return readings;
}

Entries Backlog::to_erase(std::size_t logs_max) {
  Entries entries;
  auto next = active_.upper_bound(erased_last_);
  for (std::size_t i = 0; i < active_.size() && entries.size() < logs_max; ++i, ++next) {
    if (next == active_.end()) next = active_.begin();
    const IntervalSet& invalid = next->second.progress.to_erase;
    if (!invalid.empty()) entries[erased_last_ = next->first] = invalid;
  }
  return entries;
}

void Backlog::erased(const Entries& entries) {
  for (const auto& [id, gone] : entries) {
    log_of(id).progress.taken.erase(gone);
    log_of(id).progress.to_erase.erase(gone);
    forget_refusals(log_of(id).progress, gone);
  }
}

void Backlog::set_aside(const LogId& id, const IntervalSet& entries, bool refused, Instant now) {
  Log& log = log_of(id);
  log.refused = refused || (log.refused && !log.aside.empty());
  log.aside.insert(entries);
  if (!log.aside.empty() && !log.aside_since) log.aside_since = now;
}

void Backlog::retry(bool refused_too) {
  for (auto& [id, log] : active_) {
    if (log.aside.empty() || (log.refused && !refused_too)) continue;
    log.live.insert(std::exchange(log.aside, {}));
    queue(Lane::live).logs.insert(id);
  }
}

std::uint64_t Backlog::replay(const Entries& entries, bool again) {
  std::uint64_t count = 0;
  for (const auto& [id, asked] : entries) {
    Progress& progress = log_of(id).progress;
    const IntervalSet added = both(asked, progress.skipped);
    progress.skipped.erase(added);
    progress.replayed.insert(added);
    // Entries that the output already has are erased and then sent in Lane::backlog. That lane is
    // faster than Lane::replay, which matters because we hold their only copy meanwhile.
    const IntervalSet erased = again ? both(asked, progress.taken) : IntervalSet();
    progress.to_erase.insert(erased);
    count += added.count() + erased.count();
    queue(Lane::replay).logs.insert(id);
  }
  return count;
}

IntervalSet Backlog::wanted(const Log& log, Lane lane) {
  if (!log.ours() && lane != Lane::replay) return {};
  const Progress& progress = log.progress;
  const IntervalSet ready =
      without(without(progress.undelivered(log.stored.held), progress.to_erase), log.aside);
  if (lane == Lane::live) return both(ready, log.live);
  return lane == Lane::replay ? both(ready, progress.replayed) : without(ready, progress.replayed);
}

std::optional<StoredLogs::Request> Backlog::next(Lane lane) {
  Queue& waiting = queue(lane);
  while (!waiting.logs.empty()) {
    const auto after = std::exchange(waiting.repeats, false)
                           ? waiting.logs.lower_bound(waiting.last)
                           : waiting.logs.upper_bound(waiting.last);
    waiting.last =
        waiting.logs.extract(after != waiting.logs.end() ? after : waiting.logs.begin()).value();
    Log& log = log_of(waiting.last);
    IntervalSet entries = wanted(log, lane);
    if (lane == Lane::live) log.live = {};
    if (entries.empty()) continue;
    StoredLogs::Request request{log.stored, std::move(entries), log.overdue};
    request.shared = !others_.empty() && lane != Lane::replay;
    return request;
  }
  return std::nullopt;
}

void Backlog::put_back(const LogId& log, Lane lane, bool first) {
  Queue& waiting = queue(lane == Lane::live ? Lane::backlog : lane);
  waiting.logs.insert(log);
  if (!first) return;
  waiting.last = log;
  waiting.repeats = true;
}

std::vector<LogId> Backlog::logs_to_verify(Instant now) const {
  std::vector<LogId> logs;
  if (others_.empty()) return logs;
  for (const auto& [id, log] : active_) {
    const bool left_to_owner = !log.ours() && !log.progress.undelivered(log.stored.held).empty();
    // Also check entries that retention deleted before we sent them. Another gateway may still hold
    // and deliver them.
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
    log.offered = without(log.progress.undelivered(log.stored.held), log.progress.replayed);
    log.lacking = log.progress.undelivered(log.stored.released);
    log.offered_at = now;
  }
}

Backlog::Totals Backlog::review(Instant now) {
  Totals totals;
  std::erase_if(active_, [this](const auto& each) {
    const bool idle = is_idle(each.second);
    if (idle && output_is_older(each.second)) older_.insert(each.first);
    return idle;
  });
  for (auto& [id, log] : active_) {
    const Progress& progress = log.progress;
    // Another gateway may have delivered these entries, or retention may have deleted them.
    if (RefusedReadings& objected = log.progress.objected; objected != RefusedReadings()) {
      objected.entries = progress.undelivered(both(objected.entries, log.stored.held));
      if (objected.entries.empty()) objected = {};
    }
    if (log.adopted_until && now >= *log.adopted_until) log.adopted_until.reset();
    if (log.aside_since && now - *log.aside_since >= kSetAsideFor)
      log.overdue.insert(std::exchange(log.aside, {}));
    if (log.aside.empty() && log.live.empty()) log.aside_since.reset();
    if (log.stored.excluded) {
      if (!wanted(log, Lane::backlog).empty()) queue(Lane::backlog).logs.insert(id);
      continue;
    }
    totals.skipped +=
        progress.skipped.empty() ? 0 : both(log.stored.held, progress.skipped).count();
    // If another gateway owns the log, our copy of its cursor is some seconds old. So count only
    // those deleted entries as lost that the output already lacked when we last asked.
    const IntervalSet lost = without(progress.undelivered(log.stored.released), progress.lost);
    totals.lost += progress.lost.count() + (log.ours() ? lost : both(lost, log.lacking)).count();
    const IntervalSet undelivered = progress.undelivered(log.stored.held);
    const std::uint64_t waiting = log.ours() ? without(undelivered, progress.replayed).count() : 0;
    // Entries that wait for their anchor are no lag of the sink.
    const bool lags = waiting > (log.refused ? 0 : log.aside.count());
    if (!lags) log.waits_since.reset();
    if (undelivered.empty()) continue;
    totals.waiting += waiting;
    totals.replaying += both(undelivered, progress.replayed).count();
    if (lags) {
      log.waits_since = log.waits_since.value_or(now);
      totals.waits_since = std::min(totals.waits_since.value_or(now), *log.waits_since);
    }
    if (!without(wanted(log, Lane::backlog), log.live).empty())
      queue(Lane::backlog).logs.insert(id);
    if (!wanted(log, Lane::replay).empty()) queue(Lane::replay).logs.insert(id);
  }
  return totals;
}

bool Backlog::is_settled(const LogId& log, const Interval& entries, bool may_replay) const {
  const auto found = logs_.find(log);
  if (found == logs_.end()) return false;
  if (found->second.stored.excluded) return true;
  if (may_replay && found->second.progress.skipped.intersects(entries)) return false;
  IntervalSet asked;
  asked.insert(entries);
  asked.erase(found->second.gone);
  asked.erase(entries_after(found->second.stored.last));
  return found->second.progress.undelivered(asked).empty();
}

bool Backlog::skips(const LogId& log, Seq seq) const {
  const auto found = logs_.find(log);
  if (found == logs_.end()) return false;
  const Progress& progress = found->second.progress;
  return progress.skipped.contains(seq) && !progress.taken.contains(seq);
}

Entries Backlog::whole_entries() const {
  Entries all;
  for (const auto& [id, log] : logs_) {
    const Progress& progress = log.progress;
    if (!log.stored.excluded)
      all[id] = without(without(progress.taken, progress.partial), progress.refused.entries);
  }
  return all;
}

bool Backlog::output_is_older() const {
  return !older_.empty() || std::ranges::any_of(active_, [](const auto& each) {
    return output_is_older(each.second);
  });
}

ProgressByLog Backlog::progress(bool unconfirmed) const {
  ProgressByLog all;
  for (const auto& [id, log] : logs_) {
    all[id] = log.progress;
    if (!unconfirmed) continue;
    IntervalSet sent = log.stored.held;
    for (const IntervalSet* unsent : {&log.progress.skipped, &log.live, &log.aside, &log.overdue})
      sent.erase(without(*unsent, log.interrupted));
    all[id].taken.insert(sent);
  }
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
