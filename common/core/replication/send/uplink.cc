#include "common/core/replication/send/uplink.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/time/backoff.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/replication/repair/former_logs.h"
#include "common/core/replication/send/repack.h"

namespace dunlin::replication {

namespace {

using std::chrono::seconds;

// A sent segment counts as in flight until a gateway confirms it, but at most for this long.
constexpr Duration kPushTimeout = seconds(2);
// Initial delay before we ask gateways whether the entries that we sent have arrived.
constexpr Duration kProbeFirst = seconds(2);
// Initial interval between this node's periodic reports of its logs. The interval then doubles.
constexpr Duration kVectorPeriod = kIdleReport.first;
constexpr Duration kVectorPeriodMax = kIdleReport.max;
// The longest wait before we push a log again that no gateway has stored.
constexpr Duration kRepeatMax = std::chrono::hours(1);
constexpr std::size_t kPushMessageBytes = 64 * 1024;
// The maximum number of gateways to ask for acknowledgements at once.
constexpr std::size_t kGatewaysAsked = 16;
// Below the first, a gateway's status says `disk_low` (api/problems.cc).
constexpr std::uint64_t kDiskLowBytes = 64 << 20, kDiskRecoveredBytes = 72 << 20;

// With a schedule, each probe costs bytes that were not planned.
constexpr Backoff kPacedProbe{seconds(10), std::chrono::hours(16)};
// A small segment goes out quietly if its log had no push for this long.
constexpr Duration kTricklePause = seconds(3);
constexpr std::size_t kTrickleBytesMax = 4096;
constexpr Duration kQuietReportPeriod = std::chrono::hours(1);
// We ask for an Ack after so many quiet bytes, and earlier near a disk bound.
constexpr std::uint64_t kQuietBytesMax = 64 * 1024, kQuietBytesNearBound = 4096;
constexpr std::uint64_t kRoundBytesMax = 32 * 1024;  // of each log; gateways fetch the older rest

// Returns the entries that the gateway reports holding.
IntervalSet held_there(const Vector::Item& item, const LogState& state) {
  IntervalSet held;
  const Seq head = std::min(item.head, state.head());
  if (head > 0) held.insert({1, head});
  held.erase(item.missing);
  return held;
}

// Returns whether only another database has written to this log of data, while ours has several
// epochs. Both may then have moved the same entries.
bool may_repeat_moves(Context& c, const LogId& log) {
  if (log.track == kControlTrack || log.epoch == c.epoch) return false;
  const LogRecord* const known = c.table.find(log);
  if (known != nullptr && known->state.head() > 0 && !c.receives(log)) return false;
  const auto [begin, end] = c.table.of(c.self());
  return std::any_of(begin, end, [&](const auto& each) {
    return each.first.track == kControlTrack && each.first.epoch != c.epoch &&
           each.second.state.head() > 0 && !c.receives(each.first);
  });
}

}  // namespace

Uplink::Uplink(Context& context, UplinkOptions options)
    : c_(context),
      options_(std::move(options)),
      branch_check_(context),
      ledger_(options_.archive) {}

void Uplink::start(const Moment& now) {
  idle_after_ = kVectorPeriod;
  if (!c_.schedule.paced) c_.timers[Timer::idle] = now.mono + idle_after_;
  // Pushes must not postpone the first report, because only a report describes the disk.
  say_by_ = now.mono + (c_.schedule.paced ? kVectorPeriodMax : kVectorPeriod);
  reported_at_ = now.mono;
  const auto [begin, end] = c_.table.of(c_.self());
  for (auto it = begin; it != end; ++it) {
    ledger_.start(it->first, it->second.state.acked());
    arrived_[it->first] = it->second.state.acked();
    if (it->first.track != kControlTrack && !c_.receives(it->first) &&
        !has_arrived(it->first, it->second.state.head()))
      unsurveyed_.insert(it->first);
    if (it->first.epoch == c_.epoch && it->second.state.head() > 0) confirmed_ = !options_.pushes;
  }
  for (const auto& [id, log] : c_.table.logs) {
    if (c_.former_nodes.contains(id.node)) ledger_.start(id, log.state.acked());
  }
  opened_ = confirmed_;
  // A new epoch says nothing about the former logs of a restored database.
  matched_ = std::all_of(begin, end, [](const auto& log) { return log.second.state.head() == 0; });
}

// After a reconnect, we send no entries until a peer confirms that its copy of our logs matches. A
// clone of this database may have written to those logs meanwhile.
void Uplink::on_link_up(const Moment& now) {
  doubtful_.clear();
  doubtful_acks_.clear();
  progress_.clear();
  if (std::exchange(linked_, true) && options_.pushes) confirmed_ = matched_ = false;
  if (confirmed_ && own_heads().empty()) report_after_next_push();  // our Hello names no log
  // Gateways may miss our Hello, and we theirs. The probes go on until one answers.
  if (c_.schedule.paced) {
    c_.timers[Timer::probe].reset();
    expect_arrival(now);
  } else if (!confirmed_) {
    probe_soon(now);
  }
}

// Publishes new segments as far as the send window has room. Gateways fetch the others later.
void Uplink::push(const Moment& now, const std::vector<SegmentRecord>& segments) {
  if (!options_.pushes || c_.schedule.paced)
    news_.written.insert(news_.written.end(), segments.begin(), segments.end());
  if (!c_.link_up || !options_.pushes || !confirmed_) return;
  Segments message{.lane = Lane::live, .segments = {}};
  std::size_t bytes = 0;
  bool loud = segments.empty() && !c_.schedule.paced;
  const auto send = [&] {
    if (message.segments.empty()) return;
    c_.send(TopicClass::live, c_.self(), Lane::live,
            std::exchange(message, {.lane = Lane::live, .segments = {}}));
    bytes = 0;
  };
  for (const SegmentRecord& segment : segments) {
    // Skip segments of logs that this node no longer appends to. We write such a segment only when
    // we truncate a forked log to the part that peers already have.
    if (segment.info.log.epoch != c_.epoch || !may_serve(segment.info.log)) continue;
    const std::size_t size = segment.bytes->size();
    const Track track = segment.info.log.track;
    const Budget::Use use = c_.schedule.use_of(track, Budget::Use::routine);
    Progress& progress = progress_[segment.info.log];
    if (track == kWithheldTrack) continue;
    if (c_.schedule.holds(track) || !c_.budget.affords(use, size)) {
      progress.unasked = progress.unasked.value_or(segment.info.first);
      continue;
    }
    if (push_trickle(now, segment)) continue;
    loud = true;
    progress.unasked.reset();
    if (c_.schedule.paced && c_.schedule.urgent.contains(track)) probe_soon(now);
    if (pushed_bytes_ > 0 && pushed_bytes_ + size > options_.window_bytes) {
      c_.stats.live_skipped += 1;
      skipped_ = true;
      continue;
    }
    if (bytes + size > kPushMessageBytes) send();
    message.segments.push_back(segment.bytes);
    c_.budget.spend(use, size);
    progress.pushed = segment.info.last;
    quiet_bytes_ = 0;  // the gateway acknowledges all our logs
    bytes += size;
    pushed_bytes_ += size;
    pushed_.push_back({segment.info.log, segment.info.interval(), size, now.mono});
  }
  send();
  if (!loud) return;
  // Gateways predict our next report (Cadence), so only a write that they see may move it.
  if (!segments.empty()) {
    say_by_ = std::min(say_by_, reported_at_ + kVectorPeriodMax);
    expect_arrival(now);
    if (!c_.schedule.paced) c_.timers.pull_forward(Timer::idle, now.mono + kVectorPeriod);
  } else if (!c_.timers[Timer::probe]) {
    probe_soon(now);
  }
  if (report_follows_push_ && reads_.empty()) publish_vector(now);
}

// ---- quiet pushes and rounds ----

// Pushes a segment quietly if it is part of a slow trickle. Returns false if it is not.
bool Uplink::push_trickle(const Moment& now, const SegmentRecord& segment) {
  const LogId& log = segment.info.log;
  const std::optional<Instant> before = std::exchange(progress_[log].pushed_at, now.mono);
  if (!before || now.mono < *before + kTricklePause || segment.bytes->size() > kTrickleBytesMax ||
      c_.schedule.paced || wants_ack_soon() || !continues(log, segment.info.first))
    return false;
  push_quietly(*segment.bytes);
  // The report comes when the trickle pauses, because only that reveals the loss of its last push.
  rhythm_ = next_rhythm(rhythm_, now.mono - *before);
  idle_after_ = report_after(rhythm_);
  const Duration period = c_.inputs.has_news(now.mono) ? kVectorPeriodMax : kQuietReportPeriod;
  if (!wants_report_) say_by_ = reported_at_ + period;
  c_.timers[Timer::idle] = std::min(say_by_, now.mono + idle_after_);
  return true;
}

bool Uplink::wants_ack_soon() const {
  return quiet_bytes_ >= (c_.running_out.empty() ? kQuietBytesMax : kQuietBytesNearBound);
}

// Returns whether a segment that begins at `first` may go out as a Continuation. Nobody waits for
// an Ack of ordinary readings without saying so.
bool Uplink::continues(const LogId& log, Seq first) const {
  return !is_kept_whole(log.track) && !c_.schedule.urgent.contains(log.track) && first > 1 &&
         sent_up_to(log) == first - 1 && !c_.peers.gateways().empty();
}

Seq Uplink::sent_up_to(const LogId& log) const {
  const auto progress = progress_.find(log);
  const auto arrived = arrived_.find(log);
  return std::max(progress == progress_.end() ? 0 : progress->second.pushed,
                  arrived == arrived_.end() ? 0 : arrived->second.last().value_or(0));
}

void Uplink::push_quietly(const Bytes& segment) {
  const Result<SegmentHeader> header = parse_segment(segment);
  if (!header.ok()) return;  // the scrub of the disk reports the damage
  const bool compressed = header->codec == PayloadCodec::columns_zstd;
  Continuation message{{},
                       header->first,
                       header->last,
                       header->needs,
                       compressed ? header->payload_size : 0,
                       Bytes(header->payload.begin(), header->payload.end()),
                       header->signature};
  std::copy_n(header->before.begin(), message.before.size(), message.before.begin());
  c_.budget.spend(Budget::Use::routine, message.payload.size());
  c_.send(TopicClass::live, c_.self(), Lane::live, std::move(message));
  Progress& progress = progress_[header->log];
  progress.pushed = header->last;
  progress.unasked = progress.unasked.value_or(header->first);
  quiet_bytes_ += segment.size();
}

bool Uplink::ready() const {
  return c_.link_up && confirmed_ && !round_pushed_ &&
         std::ranges::any_of(c_.peers.all(), [&](const auto& each) {
           return each.second.up && c_.peers.keeps_others(each.first);
         });
}

void Uplink::send_round(const Moment& now, bool report) {
  wants_report_ = wants_report_ || report;
  round_pushed_ = false;
  const auto [begin, end] = c_.table.of(c_.self());
  for (auto it = begin; it != end; ++it) {
    const LogId& log = it->first;
    const Interval unsent{sent_up_to(log) + 1, it->second.state.head()};
    if (log.epoch != c_.epoch || log.track == kWithheldTrack || unsent.first > unsent.last ||
        !may_serve(log))
      continue;
    const Token token = c_.next_token();
    reads_[token] = {log, unsent};
    c_.outputs.push_back(Read{token, log, unsent, kRoundBytesMax});
  }
  end_round(now);
}

void Uplink::push_round(const Moment& now, const LogId& log,
                        const std::vector<StoredSegment>& segments) {
  std::uint64_t bytes = 0;
  for (const StoredSegment& segment : segments) bytes += segment.bytes.size();
  if (!c_.link_up || !may_serve(log) || segments.empty() ||
      !c_.budget.affords(c_.schedule.use_of(log.track, Budget::Use::routine), bytes))
    return;
  round_pushed_ = true;
  if (segments.size() == 1 && continues(log, segments.front().interval.first))
    return push_quietly(segments.front().bytes);
  push_bytes(now, log, segments);
  Progress& progress = progress_[log];
  progress.pushed = segments.front().interval.last;
  progress.unasked = progress.pushed + 1;
  expect_arrival(now);
}

// The report follows the pushes. Otherwise a gateway would fetch what is on its way.
void Uplink::end_round(const Moment& now) {
  if (std::ranges::any_of(reads_, [](const auto& read) { return read.second.round.has_value(); }))
    return;
  const bool pushed = std::exchange(round_pushed_, {}).value_or(false);
  const bool has_news =
      now.mono >= reported_at_ + std::chrono::hours(1) && c_.inputs.has_news(now.mono);
  if (!pushed || wants_report_ || wants_ack_soon() || has_news) report(now);
}

bool Uplink::has_arrived(const LogId& log, Seq last) const {
  const auto arrived = arrived_.find(log);
  return last == 0 || (arrived != arrived_.end() && arrived->second.contains({1, last}));
}

bool Uplink::has_urgent(bool tables) const {
  const auto [begin, end] = c_.table.of(c_.self());
  return std::any_of(begin, end, [&](const auto& item) {
    const LogId& log = item.first;
    const bool urgent =
        c_.schedule.urgent.contains(log.track) || (tables && holds_tables(log.track));
    const Seq head = item.second.state.head();
    const auto arrived = arrived_.find(log);
    return urgent && log.epoch == c_.epoch && head > 0 &&
           (arrived == arrived_.end() || !arrived->second.contains(head));
  });
}

bool Uplink::has_former_unsent() const {
  const auto [begin, end] = c_.table.of(c_.self());
  return std::any_of(begin, end, [&](const auto& item) {
    return item.first.epoch != c_.epoch && item.first.track != kWithheldTrack &&
           !has_arrived(item.first, item.second.state.head());
  });
}

bool Uplink::has_unconfirmed() const {
  return std::ranges::any_of(
      progress_, [&](const auto& item) { return !has_arrived(item.first, item.second.pushed); });
}

// ---- withheld readings ----

IntervalSet Uplink::undelivered(const LogId& withheld) const {
  IntervalSet entries = c_.released(withheld);
  if (const auto arrived = arrived_.find(withheld); arrived != arrived_.end())
    entries.erase(arrived->second);
  return entries;
}

// Offers the released entries to one gateway, which fetches them. The others get them from it.
void Uplink::offer_released() {
  const std::set<NodeId>& gateways = c_.peers.gateways();
  const auto gateway = gateways.begin();
  if (gateway == gateways.end()) return;
  Digest::Leaf leaf{{}, true, {}};
  const auto [begin, end] = c_.table.of(c_.self());
  for (auto it = begin; it != end && leaf.logs.size() < kFetchLogsMax; ++it) {
    const auto& [log, record] = *it;
    if (log.track != kWithheldTrack || !may_serve(log)) continue;
    const IntervalSet entries = undelivered(log);
    const Seq head = record.state.head();
    if (!entries.empty())
      leaf.logs.push_back({{log, head, record.state.head_hash(), entries.complement({1, head})}});
  }
  if (!leaf.logs.empty()) c_.send(TopicClass::inbox, *gateway, Lane::live, Digest{{}, {}, {leaf}});
}

void Uplink::forget_delivered() {
  std::map<Epoch, IntervalSet> open;
  for (auto [epoch, entries] : c_.budget.memory().released) {
    const LogRecord* const log = c_.table.find({c_.self(), epoch, kWithheldTrack});
    if (log == nullptr) continue;
    entries.erase(log->state.held().complement({1, kSeqMax}));
    entries.erase(log->state.acked());
    if (!entries.empty()) open[epoch] = std::move(entries);
  }
  if (open == c_.budget.memory().released) return;
  // The gateways should learn what the fetch has cost.
  news_.round_due = news_.round_due || (open.empty() && c_.schedule.paced);
  c_.budget.change().released = std::move(open);
}

// ---- reports to gateways ----

// An alarm must not wait for the long pauses between the probes of a paced agent.
void Uplink::probe_soon(const Moment& now) {
  probe_after_ = kProbeFirst;
  c_.timers.pull_forward(Timer::probe, now.mono + probe_after_);
}

void Uplink::expect_arrival(const Moment& now) {
  if (!c_.timers[Timer::probe]) {
    probe_after_ = c_.schedule.paced ? kPacedProbe.first : kProbeFirst;
    c_.timers[Timer::probe] = now.mono + probe_after_;
  }
  if (c_.schedule.paced) return;
  idle_after_ = kVectorPeriod;
  std::optional<Instant>& idle_at = c_.timers[Timer::idle];
  idle_at = std::min(say_by_, std::max(idle_at.value_or(Instant{}), now.mono + idle_after_));
}

void Uplink::say_soon(const Moment& now) {
  if (c_.in_group)
    c_.timers.pull_forward(Timer::idle, now.mono + Duration(c_.random.below(kGreetingSpread)));
  if (!options_.pushes) return;
  expect_arrival(now);
  wants_report_ = true;
  if (c_.schedule.paced) return;
  c_.timers[Timer::idle] = now.mono + Duration(c_.random.below(kGreetingSpread));
  // The next pushed segment would postpone the report for minutes. Only the report has problems.
  if (c_.inputs.has_had_problems()) say_by_ = *c_.timers[Timer::idle];
}

void Uplink::push_newest(const Moment& now) {
  if (!options_.pushes) return;
  pushed_.clear();
  pushed_bytes_ = 0;
  // The gateway may have missed our last pushes, so the next one must not build on them.
  if (!c_.schedule.paced) progress_.clear();
  say_soon(now);
  if (!confirmed_ || !c_.schedule.paced) probe_soon(now);
  if (!confirmed_) return;
  if (c_.schedule.paced) return void(news_.round_due = true);
  // Send our metadata log first. It is small, and a gateway needs the key and the stream
  // definitions in it to accept our readings.
  const auto [begin, end] = c_.table.of(c_.self());
  for (auto it = begin; it != end; ++it) {
    const Seq head = it->second.state.head();
    if (it->first.epoch != c_.epoch || head == 0 || arrived_[it->first].contains(head)) continue;
    if (!may_serve(it->first) || it->first.track == kWithheldTrack) continue;
    const bool all = it->first.track == kControlTrack;
    show(it->first, {all ? arrived_[it->first].prefix() + 1 : head, head},
         all ? kPushMessageBytes / 2 : 0);
  }
}

void Uplink::show(const LogId& log, Interval interval, std::uint64_t bytes_max) {
  const Token token = c_.next_token();
  reads_[token] = {log};
  c_.outputs.push_back(Read{token, log, interval, bytes_max});
}

bool Uplink::on_read_finished(const Moment& now, const ReadFinished& finished) {
  const auto failed = [&](const std::string& why) {
    c_.notice(Notice::Kind::storage_failed, c_.self(), why);
  };
  if (const std::optional<bool> known = branch_check_.on_read_finished(finished)) {
    if (!*known)
      failed(finished.segments.ok() ? "an own segment on the disk cannot be decoded"
                                    : finished.segments.error().message());
    ask_again(now, *known);
    return true;
  }
  const auto read = reads_.find(finished.token);
  if (read == reads_.end()) return false;
  const auto [log, round] = read->second;
  reads_.erase(read);
  if (!finished.segments.ok()) {
    failed(finished.segments.error().message());
  } else if (round) {
    push_round(now, log, repack(*finished.segments, *round, c_.signer, c_.verifier));
  } else {
    push_bytes(now, log, *finished.segments);
  }
  if (round) end_round(now);
  if (report_follows_push_ && reads_.empty()) publish_vector(now);
  return true;
}

void Uplink::push_bytes(const Moment& now, const LogId& log,
                        const std::vector<StoredSegment>& segments) {
  if (!c_.link_up || segments.empty()) return;
  Segments message{.lane = Lane::live, .segments = {}};
  for (auto it = segments.rbegin(); it != segments.rend(); ++it) {  // send the oldest segment first
    message.segments.push_back(std::make_shared<const Bytes>(it->bytes));
    pushed_.push_back({log, it->interval, it->bytes.size(), now.mono});
    pushed_bytes_ += it->bytes.size();
    c_.budget.spend(Budget::Use::routine, it->bytes.size());
  }
  c_.send(TopicClass::live, c_.self(), Lane::live, std::move(message));
}

// ---- reports and acknowledgements from gateways ----

// Checks whether the newest entry that a gateway reports matches our copy of the log. If we closed
// the log at an entry that we do not store, compares with the hash that we recorded on closing it.
BranchCheck::Branch Uplink::branch_of(const Moment& now, const Vector::Item& item) {
  const LogRecord* log = c_.table.find(item.log);
  // The gateway has a log in our name that this database never wrote, so treat the log as forked.
  if (log == nullptr) return BranchCheck::Branch::another;
  const LogState& state = log->state;
  // We fetch some of our own old logs back from peers. Differences in such a log need no repair,
  // because we no longer append to it and simply accept the peers' entries.
  if (c_.receives(item.log)) return BranchCheck::Branch::ours;
  const std::optional<LogState::Sealed>& sealed = state.sealed();
  if (!sealed || sealed->last < state.head() || item.head <= state.head())
    return branch_check_.of(now, item.log, item.head, item.hash);
  if (item.head == sealed->last && item.hash == sealed->hash) return BranchCheck::Branch::ours;
  return item.head < sealed->last ? BranchCheck::Branch::ours : BranchCheck::Branch::beyond;
}

void Uplink::on_vector(const Moment& now, const NodeId& gateway, const Vector& vector) {
  if (!options_.pushes) return;
  bool ours = vector.whole;
  bool doubtful = false;
  Report said{{}, {}, {}, vector.whole};
  const bool may_survey = vector.whole && !survey_due_ && held_back_.empty();
  for (const Vector::Item& item : vector.logs) {
    if (item.log.node != c_.self()) continue;
    const LogRecord* log = c_.table.find(item.log);
    const Seq head = log == nullptr ? 0 : log->state.head();
    const BranchCheck::Branch branch =
        head == 0 && item.log.epoch != c_.epoch ? BranchCheck::Branch::ours : branch_of(now, item);
    const bool control = item.log.track == kControlTrack;
    if (branch == BranchCheck::Branch::another && (vector.whole || !control)) {
      said.diverged.insert(control ? said.diverged.begin() : said.diverged.end(), item);
      held_back_.insert(item.log);
    }
    said.logs.push_back(item);
    if (log == nullptr && item.log.epoch != c_.epoch) c_.stats.had_other_database = true;
    if (branch == BranchCheck::Branch::another || item.head > head || c_.receives(item.log)) {
      said.foreign.insert(item.log);
      const bool sealed =
          log != nullptr && log->state.sealed() && log->state.sealed()->last >= item.head;
      if (control && !sealed && vector.whole && !unsurveyed_.empty()) survey_due_ = true;
    }
    // The gateway of our last survey may have lagged, so each new log gets one.
    if (may_survey && arrived_.size() < 2 * kVectorLogsMax && may_repeat_moves(c_, item.log) &&
        arrived_.try_emplace(item.log).second)
      survey_due_ = true;
    if (branch == BranchCheck::Branch::ours && head > 0) on_arrived(now, item);
    // A gateway that cannot use a Continuation answers with a whole Vector.
    const auto progress = progress_.find(item.log);
    if (vector.whole && progress != progress_.end() && progress->second.unasked &&
        item.head < progress->second.pushed) {
      progress->second.unasked = progress->second.pushed + 1;
      expect_arrival(now);
    }
    ours = ours && (branch == BranchCheck::Branch::ours || branch == BranchCheck::Branch::beyond ||
                    winning_.contains(item.log));
    doubtful = doubtful || branch == BranchCheck::Branch::unknown;
  }
  if (doubtful) {
    doubtful_[gateway] = vector;
  } else if (survey_due_ || !said.diverged.empty()) {
    report_strays(gateway, std::move(said));
  }
  ours = ours && !survey_due_;
  // A gateway that lags would confirm a restored database. So until the first probe after a start,
  // its Vector waits for those of the other gateways.
  if (ours && !opened_ && !confirmed_) {
    const auto is_ours = [&](const Vector::Item& item) {
      return item.log.node != c_.self() || item.log.epoch != c_.epoch ||
             branch_of(now, item) == BranchCheck::Branch::ours;
    };
    const auto agrees = [&](const auto& each) {
      return each.second.whole && std::ranges::all_of(each.second.logs, is_ours);
    };
    doubtful_[gateway] = vector;
    ours = probe_after_ > kProbeFirst ||
           std::ranges::count_if(doubtful_, agrees) >= std::ssize(c_.peers.gateways());
    if (ours) std::erase_if(doubtful_, agrees);
  }
  if (ours) opened_ = matched_ = true;
  if (ours && !confirmed_) confirm(now);
  if (vector.whole) show_missing(now, vector);
}

// Pushes the newest segment of each log that a gateway's report omits. The gateway has lost its
// database, or the bus has lost the log's first segments. It takes a signed segment, because a
// gateway ignores unknown logs in an unsigned report.
void Uplink::show_missing(const Moment& now, const Vector& vector) {
  const auto [begin, end] = c_.table.of(c_.self());
  for (auto it = begin; it != end; ++it) {
    const LogId& log = it->first;
    const Seq head = it->second.state.head();
    const bool known = std::ranges::find(vector.logs, log, &Vector::Item::log) != vector.logs.end();
    if (known || head == 0 || log.epoch != c_.epoch || !may_serve(log)) continue;
    // The next round begins a log that was never sent.
    if (log.track == kWithheldTrack || (c_.schedule.paced && sent_up_to(log) == 0)) continue;
    if (!c_.budget.affords(Budget::Use::routine, kSegmentBytesMax)) continue;
    if (!arrived_[log].contains(head)) {
      // Back off, because the gateway may have no room for the log.
      Repeat& repeat = repeats_[log.track];
      if (in_flight(log) || now.mono < repeat.at) continue;
      repeat.back_off = Backoff{kVectorPeriod, kRepeatMax}.after(repeat.back_off);
      repeat.at = now.mono + repeat.back_off;
    }
    show(log, {head, head}, 0);
  }
}

bool Uplink::in_flight(const LogId& log) const {
  return std::ranges::find(pushed_, log, &Pushed::log) != pushed_.end() ||
         std::ranges::any_of(reads_, [&](const auto& read) { return read.second.log == log; });
}

void Uplink::on_disk_measured(const Moment& now, std::uint64_t free_bytes) {
  const bool low = free_bytes < (disk_low_ == true ? kDiskRecoveredBytes : kDiskLowBytes);
  if (std::exchange(disk_low_, low).value_or(low) == low || !options_.pushes) return;
  c_.schedule.paced ? say_soon(now) : report(now);
}

void Uplink::inquire(const Moment& now) {
  if (!confirmed_) probe_soon(now);
  if (c_.link_up && options_.pushes) c_.send(TopicClass::gossip, c_.self(), Lane::live, Vector{});
}

Vector Uplink::own_vector() {
  Vector vector = c_.vector_of(c_.self());
  std::erase_if(vector.logs, [&](const Vector::Item& item) {
    return !may_serve(item.log) || item.log.track == kWithheldTrack;
  });
  return vector;
}

// Returns whether the item is about the log of a former key, and agrees with our copy. A later head
// proves nothing, so the gateway sends a further Ack that ends at ours.
bool Uplink::check_former_log(const Moment& now, const Vector::Item& item) {
  const LogRecord* const log = c_.delivers(item.log) ? c_.table.find(item.log) : nullptr;
  if (log == nullptr || item.head > log->state.head()) return false;
  const AckedHead head = acked_head(item);
  bool same = head != AckedHead(AckVerdict::other_lineage);
  if (head == AckedHead(AckVerdict::same_lineage)) {
    const LogRecord* const control = c_.table.find(item.log.control());
    same = control != nullptr && unacknowledged(control->state).empty();
    if (!same && !has_conflict(c_, item.log.node)) return false;  // the next offer asks again
  } else if (same && item.head > 0) {
    const BranchCheck::Branch branch = branch_check_.of(now, item.log, item.head, item.hash);
    if (branch == BranchCheck::Branch::unknown) return false;
    same = branch == BranchCheck::Branch::ours;
  }
  // Our tables must not count changes that we will never deliver.
  if (holds_tables(item.log.track) && has_conflict(c_, item.log.node) &&
      !unacknowledged(log->state).empty() && item.head < log->state.head())
    same = false;
  const auto [known, first] = c_.same_branch.try_emplace(item.log, true);
  if (first) c_.timers.pull_forward(Timer::offer, now.mono);
  if (!same && std::exchange(known->second, false)) {
    c_.same_branch[item.log.control()] = false;
    c_.timers.pull_forward(Timer::offer, now.mono);
    c_.notice(Notice::Kind::fork, item.log.node,
              "a gateway has another branch, so this copy cannot deliver " + item.log.to_string());
  }
  return same;
}

// Keeps what ask_again() must look at. A gateway's Ack replaces its former one. But a peer names
// only the logs that have changed, so its Acks replace each other log by log.
void Uplink::note_doubt(const NodeId& gateway, const Ack& ack, const Vector::Item& item,
                        bool doubtful) {
  if (!c_.in_group) {
    if (doubtful) doubtful_acks_[gateway] = ack;
    return;
  }
  std::vector<Vector::Item>& waiting = doubtful_acks_[gateway].logs;
  std::erase_if(waiting, [&](const Vector::Item& each) { return each.log == item.log; });
  if (doubtful) waiting.push_back(item);
}

void Uplink::on_ack(const Moment& now, const NodeId& gateway, const Ack& ack) {
  const auto count = [&](const Vector::Item& item) {
    LogState& state = c_.table.log(item.log).state;
    IntervalSet acked = ledger_.heard(item.log, gateway, held_there(item, state));
    if (acked == state.acked()) return;
    state.acknowledge(std::move(acked));
    news_.acks = true;
  };
  bool stray = false;
  for (const Vector::Item& item : ack.logs) {
    if (item.log.node != c_.self()) {
      if (check_former_log(now, item)) count(item);
      continue;
    }
    const LogRecord* log = c_.table.find(item.log);
    const Seq head = log == nullptr ? 0 : log->state.head();
    const bool former = item.log.epoch != c_.epoch;
    if (log == nullptr && former) c_.stats.had_other_database = true;
    const BranchCheck::Branch branch =
        head == 0 && former ? BranchCheck::Branch::ours : branch_of(now, item);
    note_doubt(gateway, ack, item, branch == BranchCheck::Branch::unknown);
    stray = stray || (branch == BranchCheck::Branch::another && may_serve(item.log)) ||
            (!arrived_.contains(item.log) && may_repeat_moves(c_, item.log));
    if (c_.in_group && !former && branch == BranchCheck::Branch::another) news_.restored = true;
    if (branch != BranchCheck::Branch::ours) continue;
    // Once the gateway has acknowledged all of a log that we no longer write, schedule closing the
    // log unless it is closed already. Closing it tells other nodes where the log ends.
    const bool sealed =
        log != nullptr && log->state.sealed() && log->state.sealed()->last >= item.head;
    if (options_.pushes && confirmed_ && former && item.head >= head && !sealed)
      news_.ended.push_back(item);
    if (head == 0) continue;
    if (asked_in_report_) on_arrived(now, item);
    count(item);
  }
  // Only a whole Vector starts a repair, and an agent that pushes quietly gets none unless it asks.
  if (!stray || now.mono < inquiry_.at) return;
  inquiry_.back_off = Backoff{kVectorPeriod, kRepeatMax}.after(inquiry_.back_off);
  inquiry_.at = now.mono + inquiry_.back_off;
  inquire(now);
}

bool Uplink::forget(const NodeId& gateway) {
  doubtful_.erase(gateway);
  doubtful_acks_.erase(gateway);
  for (auto& [log, acked] : ledger_.forget(gateway)) {
    LogState& state = c_.table.log(log).state;
    if (acked == state.acked()) continue;
    state.acknowledge(std::move(acked));
    news_.acks = true;
  }
  return news_.acks;
}

void Uplink::report_strays(const NodeId& gateway, Report said) {
  const auto shared = std::make_shared<const Report>(std::move(said));
  for (const Vector::Item& item : shared->diverged) news_.strays.push_back({gateway, item, shared});
  if (survey_due_)
    news_.strays.push_back({gateway, {{c_.self(), {}, {}}, 0, {}, {}}, shared, false});
}

bool Uplink::is_held_back(const LogId& log) const {
  return held_back_.contains(log) || held_back_.contains(log.control()) ||
         (survey_due_ && unsurveyed_.contains(log));
}

void Uplink::surveyed(const Moment& now) {
  unsurveyed_.clear();
  if (std::exchange(survey_due_, false) && confirmed_) confirm(now);  // announces those logs
}

// Processes the gateways' messages that had to wait until we read one of our hashes from storage.
// Drops them if that read failed (`known` is false); the gateways will send them again.
void Uplink::ask_again(const Moment& now, bool known) {
  const auto vectors = std::exchange(doubtful_, {});
  const auto acks = std::exchange(doubtful_acks_, {});
  if (!known) return;
  for (const auto& [gateway, vector] : vectors) on_vector(now, gateway, vector);
  for (const auto& [gateway, ack] : acks) on_ack(now, gateway, ack);
}

void Uplink::confirm(const Moment& now) {
  confirmed_ = news_.confirmed = true;
  report_follows_push_ = false;  // a Hello follows
  if (c_.schedule.paced) c_.timers[Timer::probe].reset();
  push_newest(now);
}

void Uplink::rolled_back(const LogId& log, Seq last) {
  const Interval gone{last + 1, kSeqMax};
  branch_check_.rolled_back(log);
  ledger_.roll_back(log, last);
  arrived_[log].erase(gone);
  progress_.erase(log);
  std::erase_if(pushed_, [&](const Pushed& p) {
    if (p.log != log || p.interval.last <= last) return false;
    pushed_bytes_ -= p.bytes;
    return true;
  });
}

bool Uplink::arrived_beyond(const LogId& log, Seq last) const {
  const auto arrived = arrived_.find(log);
  const LogRecord* record = c_.table.find(log);
  return (arrived != arrived_.end() && arrived->second.last().value_or(0) > last) ||
         (record != nullptr && record->state.acked().last().value_or(0) > last);
}

void Uplink::on_arrived(const Moment& now, const Vector::Item& item) {
  // Replace the previous report instead of merging, because the gateway may have lost entries.
  IntervalSet arrived = held_there(item, c_.table.log(item.log).state);
  if (arrived == arrived_[item.log]) return;
  std::erase_if(pushed_, [&](const Pushed& p) {
    if (p.log != item.log || !arrived.contains(p.interval)) return false;
    pushed_bytes_ -= p.bytes;
    return true;
  });
  arrived_[item.log] = std::move(arrived);
  repeats_.erase(item.log.track);
  c_.timers[Timer::probe].reset();
  if (!behind()) return;
  expect_arrival(now);
  // All pushed segments have arrived, but push() skipped others while the send window was full.
  // Announce our newest entries, so that the gateways fetch the skipped segments.
  if (skipped_ && pushed_.empty()) publish_vector(now);
}

bool Uplink::behind() const {
  if (!options_.pushes) return false;
  if (!confirmed_) return true;
  const auto [begin, end] = c_.table.of(c_.self());
  return std::any_of(begin, end, [&](const auto& item) {
    const LogId& log = item.first;
    // Do not ask about entries that the budget could not deliver anyway.
    if (!c_.budget.affords(c_.schedule.use_of(log.track, Budget::Use::backlog), kTrickleBytesMax))
      return false;
    if (log.track == kWithheldTrack) return !undelivered(log).empty();
    const Seq head = item.second.state.head();
    const auto& sealed = item.second.state.sealed();
    if (sealed && sealed->last >= head) return false;
    const auto progress = progress_.find(log);
    const bool unasked = progress != progress_.end() && progress->second.unasked;
    return !has_arrived(log, unasked ? *progress->second.unasked - 1 : head);
  });
}

// Asks the gateways to acknowledge entries that have arrived but are still unacknowledged. A report
// of our logs that goes directly to a gateway serves as that request.
void Uplink::ask_for_acks() {
  if (!c_.link_up || !options_.pushes || !confirmed_) return;
  const bool all = std::all_of(arrived_.begin(), arrived_.end(), [&](const auto& item) {
    IntervalSet rest = item.second;
    const LogRecord* log = c_.table.find(item.first);
    if (log != nullptr) rest.erase(log->state.acked());
    return rest.empty();
  });
  if (all) return;
  const Vector own = own_vector();
  std::size_t asked = 0;
  for (const NodeId& gateway : c_.peers.gateways()) {
    if (!ledger_.counts(gateway)) continue;
    if (asked++ == kGatewaysAsked) break;
    c_.send(TopicClass::inbox, gateway, Lane::live, own);
  }
}

std::vector<Hello::Head> Uplink::own_heads() const {
  std::vector<Hello::Head> heads;
  // After startup, announce no logs until a peer has confirmed that its copy matches. Our database
  // may be a restored backup.
  if (!confirmed_ && !opened_) return heads;
  const auto [begin, end] = c_.table.of(c_.self());
  // List the current logs before the old ones, because not all may fit into the message.
  for (const bool present : {true, false}) {
    for (auto it = begin; it != end && heads.size() < kHelloLogsMax; ++it) {
      const Seq head = it->second.state.head();
      // A gateway would fetch the entries that the next round pushes more cheaply.
      const Track track = it->first.track;
      if (track == kWithheldTrack || (present && c_.schedule.paced && track != kControlTrack))
        continue;
      if (head > 0 && (it->first.epoch == c_.epoch) == present && !is_held_back(it->first) &&
          c_.shares(it->first))
        heads.push_back({it->first.epoch, it->first.track, head});
    }
  }
  return heads;
}

// A peer's Vector names no logs, because Digests compare them.
Vector Uplink::health(const Moment& now) {
  return {.logs = {}, .whole = false, .storage = c_.storage, .inputs = c_.inputs.report(now.mono)};
}

void Uplink::send_health(const Moment& now, const NodeId& neighbour) {
  c_.send(TopicClass::inbox, neighbour, Lane::live, health(now));
}

void Uplink::publish_vector(const Moment& now, bool wants_ack) {
  if (c_.in_group) {
    if (c_.link_up) c_.send(TopicClass::gossip, c_.self(), Lane::live, health(now));
    c_.timers[Timer::idle] = now.mono + kVectorPeriodMax;
    return;
  }
  skipped_ = wants_report_ = report_follows_push_ = false;
  asked_in_report_ = wants_ack;
  // Report our logs to the gateways. Until a peer has confirmed that its copy matches ours, the
  // report is empty. It then only prompts the gateways to describe their copies.
  if (c_.link_up && options_.pushes) {
    Vector vector = own_vector();
    vector.storage = c_.storage;
    vector.inputs = c_.inputs.report(now.mono);
    vector.link = c_.link_report();
    vector.link->wants_ack = wants_ack;
    if (vector.link == LinkReport{}) vector.link.reset();
    c_.send(TopicClass::gossip, c_.self(), Lane::live, std::move(vector));
    offer_released();
  }
  reported_at_ = now.mono;
  if (c_.schedule.paced) return;
  idle_after_ = std::max(idle_after_, kVectorPeriod);
  c_.timers[Timer::idle] = now.mono + idle_after_;
  say_by_ = now.mono + kVectorPeriodMax;
  idle_after_ = Backoff{kVectorPeriod, kVectorPeriodMax}.after(idle_after_);
}

void Uplink::on_push_timeout(const Moment& now) {
  while (!pushed_.empty() && pushed_.front().at + kPushTimeout <= now.mono) {
    pushed_bytes_ -= pushed_.front().bytes;
    pushed_.pop_front();
  }
  DUNLIN_CHECK(pushed_.empty() == (pushed_bytes_ == 0));
}

void Uplink::on_probe(const Moment& now) {
  c_.timers[Timer::probe].reset();
  if (c_.schedule.paced && !c_.link_up) return;
  if (c_.schedule.paced && c_.peers.gateways().empty()) {
    // An empty Vector is the cheapest message that makes a gateway answer, or ask for our Hello.
    c_.send(TopicClass::gossip, c_.self(), Lane::live, Vector{});
    probe_after_ =
        Backoff{kVectorPeriod, std::max(kVectorPeriodMax, c_.schedule.contact)}.after(probe_after_);
    c_.timers[Timer::probe] = now.mono + probe_after_;
    return;
  }
  if (!behind()) return;
  publish_vector(now);
  probe_after_ =
      (c_.schedule.paced ? kPacedProbe : Backoff{kProbeFirst, kVectorPeriod}).after(probe_after_);
  c_.timers[Timer::probe] = now.mono + probe_after_;
}

// Publishes our Vector, and asks for the Acks that are missing. After quiet pushes, the Vector
// itself asks for them, and an Ack is the only answer.
void Uplink::report(const Moment& now) {
  const bool quiet = std::exchange(quiet_bytes_, 0) > 0 && confirmed_;
  for (auto& [log, progress] : progress_) {
    if (progress.unasked) progress.unasked = std::max(*progress.unasked, progress.pushed + 1);
  }
  publish_vector(now, quiet);
  if (!quiet) ask_for_acks();
  if ((!quiet && !c_.schedule.paced) || !behind()) return;
  probe_after_ = kPacedProbe.first;
  c_.timers[Timer::probe] = now.mono + probe_after_;
}

bool Uplink::awaits_ack() const {
  if (!confirmed_) return true;
  const auto [begin, end] = c_.table.of(c_.self());
  return std::any_of(begin, end, [&](const auto& item) {
    const auto progress = progress_.find(item.first);
    IntervalSet waiting = item.second.state.held();
    waiting.erase(item.second.state.acked());
    if (progress != progress_.end() && progress->second.unasked)
      waiting.erase({*progress->second.unasked, kSeqMax});
    const Track track = item.first.track;
    return !waiting.empty() && track != kWithheldTrack &&
           c_.budget.affords(c_.schedule.use_of(track, Budget::Use::backlog), kTrickleBytesMax);
  });
}

void Uplink::ask_for_quiet_acks(const Moment& now) {
  if (quiet_bytes_ > 0 || asked_in_report_) report(now);
}

std::optional<Instant> Uplink::push_timeout() const {
  return pushed_.empty() ? std::nullopt : std::optional(pushed_.front().at + kPushTimeout);
}

}  // namespace dunlin::replication
