#include "common/core/replication/repair/branch_repair.h"

#include <algorithm>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/replication/origin/origin.h"
#include "common/core/replication/repair/survey.h"

namespace dunlin::replication {

namespace {

constexpr Duration kAnswerTimeout = std::chrono::seconds(3);
// How long to wait for messages that the broker may have reordered.
constexpr Duration kReordering = std::chrono::milliseconds(500);
constexpr int kAsksMax = 4;
constexpr std::uint64_t kSurveyBytes = 16 * 1024;        // of one read or Fetch
constexpr std::uint64_t kWithheldMoveBytes = 32 * 1024;  // of one read
constexpr Duration kIgnoredFor = std::chrono::minutes(10);
// Keeps a gateway that comes and goes from holding up our logs all the time.
constexpr Duration kStoppedIgnoredFor = std::chrono::seconds(30);
// If our version of a forked log wins, we send it to the gateway. We send it again if the gateway
// still reports the other version after this time.
constexpr Duration kShowAgain = std::chrono::seconds(2);
constexpr std::size_t kIgnoredMax = 64;
// A gap in the gateway's copy of a log can hide where the log forked. The repair waits this long
// for the missing entries to reach the gateway.
constexpr Duration kGapTimeout = std::chrono::seconds(5);
// We abandon a postponed repair if no gateway has reported the diverged log again by this time.
constexpr Duration kPostponedAtMost = std::chrono::minutes(1);

// Returns the newest entry up to `seq` that is not missing, or 0.
Seq newest_held(const IntervalSet& missing, Seq seq) {
  for (const Interval& gap : missing.intervals()) {
    if (gap.first <= seq && seq <= gap.last) return gap.first - 1;
  }
  return seq;
}

// Writes a mark for each doubt. Those that the log refuses stay for the next call.
void mark_doubts(const Moment& now, Origin& origin, std::set<std::string>& doubts) {
  const StreamSchema schema = repeat_marks_schema();
  Rows rows(schema.fields.size());
  for (const std::string& stream : doubts) {
    rows.begin_row(now.utc);
    rows.add_text(stream);
    rows.add_integer(now.plausible() ? now.utc : INT64_MAX);
  }
  if (!origin.append(now, {schema, std::move(rows)}).ok()) return;
  doubts.clear();
  origin.flush(now);
}

}  // namespace

BranchRepair::BranchRepair(Context& context, Origin& origin, Uplink& uplink)
    : c_(context), origin_(origin), uplink_(uplink) {}

BranchRepair::~BranchRepair() = default;

void BranchRepair::begin(const Moment& now, const Uplink::Stray& stray) {
  if (job_) return;
  if (ignores(now, stray.gateway, stray.item.log)) return uplink_.settle(stray.item.log);
  if (postponed_until_ && stray.report->foreign.empty()) return;  // this gateway lags
  if (!stray.report->whole) {                                     // our entries may be in any log
    if (postponed_until_) return;
    postponed_until_ = now.mono + kGapTimeout;
    return uplink_.inquire(now);
  }
  postponed_until_.reset();
  if (!survey_) survey_ = std::make_unique<Survey>(c_, origin_.tracks(), origin_.streams());
  survey_->begin(*stray.report);
  duplicated_.clear();
  diverged_.clear();
  for (const Vector::Item& item : stray.report->diverged) {
    if (!ignores(now, stray.gateway, item.log)) diverged_.push_back(item.log);
  }
  job_ = Job{};
  job_->gateway = stray.gateway;
  job_->said = stray.item;
  job_->diverged = stray.diverged;
  if (!stray.diverged) return survey(now);
  if (std::ranges::count(diverged_, c_.epoch, &LogId::epoch) > 0) uplink_.doubt();
  ask(now, stray.item.head);
}

// Starts the repair of a further log, with the survey of the last one.
void BranchRepair::begin_log(const Moment& now, const NodeId& gateway, const LogId& log) {
  job_ = Job{};
  job_->gateway = gateway;
  job_->said = survey_->said_of(log);
  job_->surveyed = true;
  if (!control_) return prove(now);
  job_->needs_beyond = control_->at;
  read(log, c_.table.log(log).state.head());
}

void BranchRepair::prove(const Moment& now) {
  if (job_->said.head > 0) return ask(now, job_->said.head);
  found(now, 0, chain_start(job_->said.log));
}

// Brings the survey its next segments, or goes on after the last.
void BranchRepair::survey(const Moment& now) {
  const Survey::Want* const want = survey_->next();
  job_->surveying = want != nullptr;
  job_->request = 0;
  job_->asked = 0;
  if (want != nullptr) {
    const Interval entries = want->entries.intervals().back();
    if (!want->own) return ask(now, entries.last);
    job_->reading = c_.next_token();
    return c_.outputs.push_back(Read{*job_->reading, want->log, entries, kSurveyBytes});
  }
  job_->surveyed = true;
  const auto [first, end] = c_.table.of(c_.self());
  // A sealed log can come up again and again, and must not bring back a deleted mark.
  const bool news = !job_->diverged || !c_.table.log(job_->said.log).state.sealed();
  for (auto it = first; it != end; ++it) {
    if (news && survey_->has_arrived_twice(it->first))
      survey_->doubts.insert(holds_tables(it->first.track) ? kCountersInDoubt : kAllInDoubt);
    if (survey_->has_duplicates(it->first)) duplicated_.push_back(it->first);
  }
  job_->diverged ? compare(now) : next(now);
}

// ---- finding the last entry that our copy and the gateway's copy share ----

void BranchRepair::ask(const Moment& now, Seq seq) {
  if (!c_.link_up) return drop();
  const Survey::Want* const want = job_->surveying ? survey_->next() : nullptr;
  Fetch fetch{.request = c_.random.next() | 1, .credit = want ? kSurveyBytes : 1, .wants = {}};
  fetch.wants.push_back({want ? want->log : job_->said.log, {}});
  fetch.wants.front().wanted.insert(want ? want->entries.intervals().back() : Interval{seq, seq});
  job_->request = fetch.request;
  job_->wanted = seq;
  job_->asked_at = now.mono;
  job_->asked += 1;
  job_->denied = false;
  c_.send(TopicClass::inbox, job_->gateway, Lane::bulk, std::move(fetch));
}

void BranchRepair::read(const LogId& log, Seq seq) {
  job_->reading = c_.next_token();
  c_.outputs.push_back(Read{*job_->reading, log, {seq, seq}, 0});
}

// Records the entry hashes of a segment from the gateway's copy of our log. Returns false unless
// the segment contains the entry that we requested and is signed with this node's key.
bool BranchRepair::take_theirs(const SegmentHeader& header) {
  const Seq wanted = job_->wanted;
  if (header.log != job_->said.log || header.first > wanted || header.last < wanted) return false;
  Result<EntryHashes> hashes = entry_hashes(header);
  if (!hashes.ok()) return false;
  const Bytes statement = head_statement(header.log, header.last, hashes->at(header.last));
  if (!c_.verifier.verify(c_.signer.public_key(), statement, header.signature).ok()) return false;
  const Result<std::vector<Entry>> entries = decode_entries(header);
  if (!entries.ok() || entries->empty()) return false;
  job_->their_clock = std::min(job_->their_clock, entries->front().hlc);
  job_->theirs = *std::move(hashes);
  return true;
}

void BranchRepair::on_segments(const Moment& now, const Segments& segments) {
  if (!job_ || job_->request == 0 || segments.request != job_->request) return;
  bool taken = false;
  for (const auto& bytes : segments.segments) {
    if (job_->surveying) {
      taken = survey_->take(*bytes) || taken;
    } else if (const Result<SegmentHeader> header = parse_segment(*bytes); header.ok() && !taken) {
      taken = take_theirs(*header);
    }
  }
  if (taken && job_->surveying) return survey(now);
  if (taken) {
    job_->request = 0;
    job_->asked = 0;
    if (!job_->proven && job_->theirs.at(job_->said.head) != job_->said.hash)
      return give_up(now, "the segment that it sent has another hash");
    if (!job_->proven)
      job_->at = std::min(job_->said.head, c_.table.log(job_->said.log).state.head());
    job_->proven = true;
    return job_->surveyed ? compare(now) : survey(now);
  }
  // The gateway has ended its answer without the entry that we requested. Wait briefly before
  // giving up, because the broker may have reordered the gateway's messages.
  if (segments.done && !job_->denied) {
    job_->denied = true;
    job_->asked_at = now.mono;
  }
}

// Continues the repair after the gateway has failed to deliver the requested entry.
void BranchRepair::denied(const Moment& now) {
  job_->request = 0;
  // The broker may have dropped the segment, and delivered the end of the answer.
  if ((job_->surveying || !job_->proven) && job_->asked < kAsksMax) return ask(now, job_->wanted);
  if (job_->surveying) {
    survey_->skip();
    return survey(now);
  }
  if (!job_->proven && survey_->ends_with_loss(job_->said.log)) {
    job_->proven = true;  // by the signed declaration
    job_->at = std::min(job_->said.head, c_.table.log(job_->said.log).state.head());
  }
  if (!job_->proven) return give_up(now, "it did not send the segment");
  job_->asked = 0;
  compare_lineages(now);
}

// An entry stays only if the lineages prove it shared, or if they leave that open and it is acked.
void BranchRepair::compare_lineages(const Moment& now) {
  const LogId& log = job_->said.log;
  const Seq last = job_->last_in_doubt();
  const std::optional<Seq> same = survey_->last_shared(log, job_->first ? job_->first->seq : last);
  Interval shared{same.value_or(0), same.value_or(last)};
  // A virtual machine that was copied with its memory continues one run on both branches.
  if (shared.first > last || origin_.tracks().wrote(log, shared.first)) shared.first = 0;
  if (job_->met) shared.first = std::max(shared.first, job_->at);
  // Without a lineage, we take a gap for a real loss.
  shared.last = std::clamp(shared.last, shared.first, same ? last : job_->at);
  const Seq acked = c_.table.log(log).state.acked().last().value_or(0);
  job_->at = std::clamp(acked, shared.first, shared.last);
  job_->first.reset();
  if (job_->at < shared.last &&
      (!origin_.tracks().wrote(log, job_->at + 1) || uplink_.public_beyond(log, job_->at)))
    job_->uncompared = job_->their_clock;
  if (job_->at > acked && c_.table.log(log).state.held().contains(job_->at))
    job_->own = {};  // on_own() checks the entry's clock
  decide(now);
}

void BranchRepair::decide(const Moment& now) {
  const LogId& log = job_->said.log;
  job_->decided = true;
  if (job_->at > 0 && !job_->own.covers(job_->at)) return read(log, job_->at);
  found(now, job_->at, job_->at == 0 ? chain_start(log) : job_->own.at(job_->at));
}

bool BranchRepair::on_read_finished(const Moment& now, const ReadFinished& finished) {
  if (!job_ || job_->reading != finished.token) return false;
  job_->reading.reset();
  const Result<void> went_on = finished.segments.ok() ? on_own(now, *finished.segments)
                                                      : Result<void>(finished.segments.error());
  if (went_on.ok()) return true;
  c_.notice(Notice::Kind::storage_failed, c_.self(), went_on.error().message());
  drop();
  return true;
}

Result<void> BranchRepair::on_own(const Moment& now, const std::vector<StoredSegment>& segments) {
  if (job_->surveying) {
    bool taken = false;
    for (const StoredSegment& segment : segments) taken = survey_->take(segment.bytes) || taken;
    if (!taken) survey_->skip();
    survey(now);
    return {};
  }
  if (segments.empty()) {
    skip_absent(now);
    return {};
  }
  if (job_->found) {
    std::size_t moving = 0;
    for (; moving < segments.size(); ++moving) {
      DUNLIN_ASSIGN(const SegmentHeader each, parse_segment(segments[moving].bytes));
      // Entries that continue the gateway's copy can stay, if their part of track 0 does.
      if (control_ && job_->at == job_->said.head && each.needs <= control_->at) break;
    }
    if (moving > 0)
      return origin_.mover().move(now, std::span(segments).first(moving), *job_->plan);
    finish(now);
    return {};
  }
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(segments.front().bytes));
  DUNLIN_ASSIGN(job_->own, entry_hashes(header));
  if (job_->decided && job_->at <= job_->theirs.before) {
    // A machine that was restored with its memory repeats ids. But no shared entry is newer than
    // one that follows it at the gateway.
    DUNLIN_ASSIGN(const std::vector<Entry> entries, decode_entries(header));
    const LogState& state = c_.table.log(header.log).state;
    for (const Entry& entry : entries) {
      if (entry.seq > job_->at || entry.hlc <= job_->their_clock ||
          state.acked().contains(entry.seq))
        continue;
      job_->at = entry.seq - 1;
      survey_->doubts.insert(holds_tables(header.log.track) ? kCountersInDoubt : kAllInDoubt);
    }
    if (job_->at < header.first && state.held().contains(job_->at)) job_->own = {};
  }
  if (job_->needs_beyond && header.needs <= *std::exchange(job_->needs_beyond, {})) {
    finish(now);
  } else if (job_->proven) {
    compare(now);
  } else {
    prove(now);
  }
  return {};
}

void BranchRepair::compare(const Moment& now) {
  if (job_->decided) return decide(now);
  while (job_->at > 0) {
    const bool shown = job_->theirs.covers(job_->at);
    const Seq held = newest_held(job_->said.missing, job_->at);
    if (!shown && held < job_->at) {  // skip entries that the gateway lacks
      job_->gap_end = std::exchange(job_->at, held);
      job_->first.reset();
      continue;
    }
    if (!job_->own.covers(job_->at)) return read(job_->said.log, job_->at);
    if (!shown) return ask(now, job_->at);
    if (meet()) break;
  }
  if (job_->gap_end > 0) {
    job_->met = true;
    if (survey_->last_shared(job_->said.log, job_->gap_end) || !may_close(now))
      return compare_lineages(now);
    return postpone(now);
  }
  decide(now);
}

// Returns whether to wait, at most kGapTimeout, for the gateway to receive entries that it lacks.
// Without those entries we cannot tell exactly where its copy and ours diverge. Repairing too early
// could copy shared entries into a new log and so duplicate them.
bool BranchRepair::may_close(const Moment& now) {
  if (gaps_.size() >= kIgnoredMax) gaps_.clear();
  Instant& met = gaps_.try_emplace(job_->said.log, now.mono).first->second;
  // A wait that began long ago belongs to an earlier gap in this log, so restart the timer.
  if (met + kIgnoredFor <= now.mono) met = now.mono;
  return now.mono < met + kGapTimeout;
}

// Searches the loaded hashes backwards for an entry that is equal in our copy and the gateway's.
// Returns whether it found one. The search position stops at that entry, or just before the range.
bool BranchRepair::meet() {
  const Seq low = std::max(job_->own.before, job_->theirs.before);
  for (; job_->at > 0 && job_->at >= low; --job_->at) {
    const Hash& own = job_->own.at(job_->at);
    const Hash& theirs = job_->theirs.at(job_->at);
    if (own == theirs) return true;
    job_->first = Job::Difference{job_->at, own, theirs};
    job_->gap_end = 0;
  }
  return false;
}

// Handles a storage read that found nothing because this node has deleted the entry. The repair
// continues at the next older entry that is still stored.
void BranchRepair::skip_absent(const Moment& now) {
  if (std::exchange(job_->needs_beyond, {})) return prove(now);
  const LogState& state = c_.table.log(job_->said.log).state;
  const Seq from = job_->found ? state.head() : job_->at;
  const LogState::Run* run = state.last_run_before(from);
  if (job_->found) {
    const bool beyond = run != nullptr && run->last >= job_->at;
    return origin_.mover().move_losses(now, job_->said.log, beyond ? run->last : job_->at,
                                       beyond ? run->after : job_->shared, *job_->plan);
  }
  if (run == nullptr && job_->gap_end == 0) return found(now, 0, chain_start(job_->said.log));
  job_->at = run == nullptr ? 0 : run->last;
  job_->first.reset();
  compare(now);
}

// ---- moving our entries to a new log and closing the old one ----

void BranchRepair::found(const Moment& now, Seq last, const Hash& hash) {
  const LogId& log = job_->said.log;
  const Seq head = c_.table.log(log).state.head();
  if (!control_) c_.stats.branches += 1;
  if (last < job_->said.head) {
    c_.notice(Notice::Kind::fork, c_.self(),
              "gateway " + job_->gateway.to_string() + " has another branch of " + log.to_string() +
                  " from entry " + std::to_string(last + 1) + " on; this database has " +
                  std::to_string(head - last) + " other entries there" +
                  (job_->uncompared != Hlc{} && head > last
                       ? "; the gateway cannot compare them, so some may count twice"
                       : ""));
  }
  // Entries move only into an epoch that no other copy of this database has, and that stays.
  const auto has_present = [&](const std::vector<LogId>& logs) {
    return std::ranges::count(logs, c_.epoch, &LogId::epoch) > 0;
  };
  const bool may_move = head > last || survey_->has_duplicates(log);
  if (log.epoch == c_.epoch || has_present(diverged_) || has_present(duplicated_) ||
      (may_move && !origin_.tracks().wrote({c_.self(), c_.epoch, kControlTrack}, 1)))
    origin_.writer().begin_epoch(now);
  std::erase(diverged_, log);
  if (job_->first && ours_stays(*job_->first, last)) {
    uplink_.show_winner(log, job_->first->seq);
    ignore(now.mono + kShowAgain);
    return next(now);
  }
  // This gateway only lags behind another one, which has our entries.
  if (control_ && last == job_->said.head && uplink_.arrived_beyond(log, last)) return next(now);
  job_->found = true;
  job_->at = last;
  job_->shared = hash;
  tick(now);
}

// Decides whether all nodes keep our version of a forked log rather than the gateway's.
// - If we closed the log at an entry after the fork, the version with that entry wins.
// - Otherwise ours wins only if other nodes may have it already, and it has the smaller hash at
//   the first differing entry.
bool BranchRepair::ours_stays(const Job::Difference& first, Seq shared) const {
  const LogState& state = c_.table.find(job_->said.log)->state;
  if (state.sealed() && state.sealed()->last > shared) {
    const Hash* own = state.hash_after(state.sealed()->last);
    return own != nullptr && *own == state.sealed()->hash;
  }
  // Readings can be decoded only with their stream definitions, and our definitions are about to
  // move to a new log. So move the readings too, unless a gateway already stores them in the old
  // log.
  if (control_ && !uplink_.arrived_beyond(job_->said.log, shared)) return false;
  return uplink_.public_beyond(job_->said.log, shared) && first.own < first.theirs;
}

void BranchRepair::tick(const Moment& now) {
  if (job_) survey_used_ = now.mono;
  const bool expired = survey_used_ + kPostponedAtMost < now.mono;
  if (survey_ && !survey_->doubts.empty() && (expired || survey_used_ == now.mono)) {
    if (expired) survey_used_ = now.mono;
    mark_doubts(now, origin_, survey_->doubts);
  } else if (expired) {
    survey_.reset();
  }
  if (!job_ || !job_->found || job_->reading) return;
  if (!origin_.mover().begin(job_->said.log)) return;
  if (!job_->plan) plan_move();
  // Data goes first, because it needs the definitions and the lineage in track 0.
  if (!job_->data.empty()) {
    const LogId log = job_->data.back();
    job_->data.pop_back();
    control_ = std::exchange(job_, std::nullopt);
    return begin_log(now, control_->gateway, log);
  }
  const Seq head = c_.table.log(job_->said.log).state.head();
  if (head <= job_->at) return finish(now);
  const LogId& log = job_->said.log;
  if (log.track != kWithheldTrack || !c_.table.log(log).state.held().contains(head))
    return read(log, head);
  // Withheld segments move together, because a Lineage for each would use up the budget.
  job_->reading = c_.next_token();
  c_.outputs.push_back(Read{*job_->reading, log, {job_->at + 1, head}, kWithheldMoveBytes});
}

// Runs when the log's epoch has ended on the disk, so that the plan covers all its entries.
void BranchRepair::plan_move() {
  const LogId& log = job_->said.log;
  job_->plan = std::make_shared<MovePlan>();
  MovePlan& plan = *job_->plan;
  plan.last = job_->at;
  if (log.track != kControlTrack) {
    plan = survey_->plan(log, job_->at);
    plan.uncompared = job_->uncompared;
    if (control_) plan.needs_max = control_->at;
    const LogState& state = c_.table.log(log).state;
    // Compacted changes cannot move, which is a loss unless the gateway's branch has them too.
    const Seq compacted = holds_tables(log.track) ? state.released().last().value_or(0) : 0;
    if (compacted > plan.last && survey_->last_shared(log, compacted) != compacted) {
      c_.notice(Notice::Kind::lost, c_.self(),
                "deleted changes of " + log.to_string() +
                    " cannot move to the new epoch; check the counters that this node has changed");
      if (log.track == kTablesTrack) survey_->doubts.insert(kCountersInDoubt);
    }
    if (plan.last == job_->at) return;
    job_->at = plan.last;
    if (state.held().intersects({plan.last, plan.last + 1})) return;
    // We know no hash among deleted entries, so the log ends before them.
    const LogState::Run* const run = state.last_run_before(plan.last);
    job_->at = plan.last = run == nullptr ? 0 : run->last;
  } else if (c_.table.log(log).state.head() > job_->at) {
    const auto [first, end] = c_.table.of(c_.self());
    for (auto it = first; it != end; ++it) {
      if (it->first != log && it->first.epoch == log.epoch && it->second.state.head() > 0 &&
          !c_.receives(it->first))
        job_->data.push_back(it->first);
    }
  }
}

void BranchRepair::finish(const Moment& now) {
  const bool sealed = c_.table.log(job_->said.log).state.sealed().has_value();
  const bool ended = control_ ? job_->found && job_->at < job_->said.head : job_->said.head > 0;
  if (ended && !sealed) origin_.end_logs(now, {job_->said});
  if (sealed) ignore(now.mono + kIgnoredFor);  // we closed this log before, so it needs no repair
  next(now);
}

void BranchRepair::next(const Moment& now) {
  const NodeId gateway = job_->gateway;
  survey_used_ = now.mono;
  uplink_.settle(job_->said.log);
  origin_.mover().end();
  job_ = std::exchange(control_, std::nullopt);
  if (job_) return tick(now);
  if (!diverged_.empty()) return begin_log(now, gateway, LogId(diverged_.front()));
  while (!duplicated_.empty()) {
    const LogId log = duplicated_.back();
    duplicated_.pop_back();
    if (survey_->has_duplicates(log)) return begin_log(now, gateway, log);
  }
  uplink_.settle_all();
  uplink_.surveyed(now);
  uplink_.inquire(now);  // ask the gateways whether other logs have forked too
}

bool BranchRepair::ignores(const Moment& now, const NodeId& gateway, const LogId& log) const {
  const auto ignored = ignored_.find({gateway, log});
  return ignored != ignored_.end() && now.mono < ignored->second;
}

void BranchRepair::ignore(Instant until) {
  if (ignored_.size() >= kIgnoredMax) ignored_.clear();
  ignored_[{job_->gateway, job_->said.log}] = until;
}

// Sends no entries of the log for now. The repair restarts when the gateway next reports the log.
void BranchRepair::postpone(const Moment& now) {
  origin_.mover().end();
  job_.reset();
  control_.reset();
  postponed_until_ = now.mono + kPostponedAtMost;
}

// Aborts the repair. It restarts when a gateway next reports the diverged log.
void BranchRepair::drop() {
  // A reconnect must not let a gateway that lags release a log that we know to have diverged.
  if (!c_.link_up && (job_->proven || job_->surveyed))
    return postpone({survey_used_, 0, ClockSource::none});
  origin_.mover().end();
  job_.reset();
  control_.reset();
  uplink_.settle_all();
}

void BranchRepair::give_up(const Moment& now, std::string why) {
  ignore(now.mono + kIgnoredFor);
  const Job job = *std::exchange(job_, std::nullopt);
  c_.refuse(job.gateway, {Errc::bad_signature, "the gateway claims another branch of " +
                                                   job.said.log.to_string() + ", but " + why});
  control_.reset();
  origin_.mover().end();
  uplink_.settle_all();
  uplink_.surveyed(now);
  if (!uplink_.confirmed()) uplink_.confirm(now);
}

// A lost connection cancels the repair only while we are still comparing entries with the gateway.
// The later steps are local and work without a connection.
void BranchRepair::on_link_down() {
  if (job_ && !job_->found) drop();
  // After a reconnect our logs need a new confirmation, which an ignored claim would prevent.
  ignored_.clear();
}

void BranchRepair::on_deadline(const Moment& now) {
  const std::optional<Instant> due = next_deadline();
  if (!due || now.mono < *due) return;
  if (!job_) {
    postponed_until_.reset();
    uplink_.settle_all();
    return uplink_.inquire(now);
  }
  if (job_->denied) return denied(now);
  // A gateway that has stopped has told no lie, so our branch must wait for another gateway.
  if (const PeerRecord* const peer = c_.peers.find(job_->gateway); peer == nullptr || !peer->up) {
    ignore(now.mono + kStoppedIgnoredFor);
    drop();
    return uplink_.inquire(now);
  }
  if (job_->asked == kAsksMax) {
    if (!job_->proven && !job_->surveyed) return give_up(now, "it does not answer");
    // We know that another database exists, so a bad link must not release our entries.
    postpone(now);
    return uplink_.inquire(now);
  }
  ask(now, job_->wanted);
}

std::optional<Instant> BranchRepair::next_deadline() const {
  if (!job_) return postponed_until_;
  if (job_->request == 0) return std::nullopt;
  return job_->asked_at + (job_->denied ? kReordering : kAnswerTimeout);
}

}  // namespace dunlin::replication
