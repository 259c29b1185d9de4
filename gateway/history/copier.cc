#include "gateway/history/copier.h"

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/core/codec/checksum.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway::history {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Signed entries are better than a copy, so a copy waits until none has come for this long.
constexpr Duration kSignedFirst = seconds(3);
// Replication brings a new log within this time, unless it refuses the log.
constexpr Duration kNewLogWithin = seconds(12);
// After this time the source of missing readings may be gone for good, so only a notice stays.
constexpr Duration kWarnOfMissing = std::chrono::days(7);
constexpr int kTriesMax = 8;
constexpr std::size_t kListedLogsMax = 100'000, kMissingIntervalsMax = 4096;

std::uint64_t key_of(const Transfer& transfer) {
  return xxh64(encode_copy_message({0, transfer.request()}), xxh64(transfer.peer().bytes));
}

// Tells the replica that it need not fetch the copied entries. That ends their lag. Returns
// whether there were any.
Result<bool> release_copied(Job& job, const LocalLog& local) {
  const IntervalSet copied = local.whole() - local.state.held() - local.state.released();
  std::vector<OldSegment> all;
  for (const Interval& each : copied.intervals()) {
    DUNLIN_ASSIGN(const auto ranges, job.history.ranges(local.id, each));
    if (std::ranges::any_of(ranges, [](const auto& range) { return !range.senders.empty(); }))
      all.push_back({{local.state.id(), each}});
  }
  if (!all.empty()) DUNLIN_TRY(job.options.release(all));
  return !all.empty();
}

// Makes sinks and catalogs look at all logs again. By themselves they notice only new segments.
Result<void> wake_followers(History& to) {
  return storage::note_redefined(to.db());
}

bool came_through(const storage::Senders& senders, const std::set<NodeId>& gateways) {
  return std::ranges::any_of(senders, [&](const NodeId& each) { return gateways.contains(each); });
}

bool came_through(const RecordPage& page, const std::set<NodeId>& gateways) {
  const auto range = [&](const auto& each) { return came_through(each.range.senders, gateways); };
  const auto chunk = [&](const auto& each) { return came_through(each.record.senders, gateways); };
  return std::ranges::any_of(page.ranges, range) || std::ranges::any_of(page.chunks, chunk);
}

// Replaces all that some gateways have sent with gaps.
Result<void> remove_sent(Job& job, const std::set<NodeId>& senders) {
  std::map<LogId, IntervalSet> sent;
  const auto note_range = [&](const storage::EntryRange& range) -> Result<void> {
    if (came_through(range.senders, senders)) sent[range.log].insert(range.entries);
    return {};
  };
  DUNLIN_TRY(
      job.history.for_each<storage::EntryRange>(note_range, "SELECT record FROM history_ranges"));
  // The sender may also have lied about the times.
  for (const auto& [log, each] : sent) DUNLIN_TRY(take_back(job, log, each, kAllTimes));
  std::vector<ChunkInfo> chunks;
  const auto note_chunk = [&](const ChunkInfo& chunk) -> Result<void> {
    if (came_through(chunk.senders, senders)) chunks.push_back(chunk);
    return {};
  };
  DUNLIN_TRY(job.history.for_each<ChunkInfo>(note_chunk, "SELECT record FROM history_index"));
  for (const ChunkInfo& chunk : chunks) {
    DUNLIN_ASSIGN(const std::optional<SeriesInfo> series, job.history.series(chunk.series));
    if (!series) continue;
    job.remove(chunk);
    job.add(Gap{.series = series->key,
                .times = chunk.times,
                .reason = Gap::Reason::missing,
                .readings = chunk.readings,
                .log = chunk.log,
                .entries = chunk.entries});
    const Result<std::vector<SeriesInfo>> related = job.related(series->key);
    for (const SeriesInfo& each : related.ok() ? *related : std::vector{*series})
      job.write(
          [id = each.id, times = chunk.times](History& to) { return to.invalidate(id, times); });
    DUNLIN_TRY(job.commit_if_large());
  }
  if (!sent.empty() || !chunks.empty())
    telemetry::warn("copied_history_removed", {{"logs", sent.size()}});
  return {};
}

}  // namespace

void Copier::set_peers(const std::vector<Gateway>& gateways) {
  std::erase_if(peers_, [&](const auto& each) {
    return std::ranges::count(gateways, each.first, &Gateway::node) == 0;
  });
  for (const Gateway& gateway : gateways) {
    Peer& peer = peers_[gateway.node];
    if (std::exchange(peer.gateway, gateway).up == gateway.up) continue;
    peer.listing = {};
    peer.listed = 0;
    peer.period = {};
    retry_at_.clear();
  }
}

bool Copier::may_truncate(const LogId& log, const Interval& entries) const {
  if (lacks_.contains(log) && lacks_.at(log).entries.intersects(entries)) return false;
  return std::ranges::all_of(peers_, [&](const auto& each) {
    const auto theirs = each.second.logs.find(log);
    return theirs != each.second.logs.end() &&
           (theirs->second.held + theirs->second.covered).contains(entries);
  });
}

// ---- revocations ----

// A revocation that keeps the logs of a gateway keeps its copies, too. Otherwise retiring the old
// gateway would empty its successor.
Result<void> Copier::follow_revocations(Job& job) {
  DUNLIN_ASSIGN(
      const std::string present,
      job.db.query_text("SELECT count(*) || ' ' || ifnull(max(hlc), 0) FROM main.revocations"));
  if (present == revocations_) return {};
  DUNLIN_ASSIGN(revoked_, storage::read_revocations(job.db));
  distrusted_.clear();
  std::uint64_t hash = 0;
  for (const auto& [node, revoke] : revoked_) {
    if (!revoke.ends.empty()) continue;
    distrusted_.insert(node);
    hash = xxh64(node.bytes, hash) >> 1;
  }
  DUNLIN_ASSIGN(const std::uint64_t done, storage::read_meta_number(job.db, "distrusted"));
  if (hash != done) {
    transfer_.reset();
    generation_ += 1;
    DUNLIN_TRY(remove_sent(job, distrusted_));
    job.write([hash](History& to) {
      return storage::write_meta(to.db(), "distrusted", std::to_string(hash));
    });
    DUNLIN_TRY(job.commit());
  }
  revocations_ = present;
  review_at_ = now_;
  return {};
}

IntervalSet Copier::valid_entries(const LogId& log) const {
  const auto revoked = revoked_.find(log.node);
  if (revoked == revoked_.end()) return to_set({1, kSeqMax});
  const Revoke::End* const end = revoked->second.end_of(log);
  return to_set({1, end != nullptr ? end->last : 0});
}

// ---- comparing ----

// Records the entries that the replication of logs will not bring from this peer.
Result<void> Copier::compare(Job& job, const Listed& theirs) {
  DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, theirs.log));
  DUNLIN_TRY(release_copied(job, local));
  const IntervalSet wanted = valid_entries(theirs.log) - local.present();
  IntervalSet lacking = theirs.missing & to_set({1, local.state.head()});
  // A rollup may also count entries that the peer still has signed.
  if (!((theirs.covered - theirs.held) & wanted).empty()) lacking.insert(theirs.covered);
  // The replica never fetches an entry twice.
  lacking.insert((theirs.covered + theirs.held) & local.state.released());
  if (now_ >= theirs.since + kNewLogWithin &&
      (local.state.head() == 0 || revoked_.contains(theirs.log.node)))
    lacking = theirs.covered + theirs.held + theirs.missing;
  lacking = (lacking & wanted) + local.missing;
  if (lacking == local.missing || lacking.intervals().size() > kMissingIntervalsMax) return {};
  TimeSpan times = local.missing_times;
  times.extend(theirs.times.empty() ? kAllTimes : theirs.times);
  set_missing(job, theirs.log, lacking, times);
  review_at_ = now_;
  return {};
}

Result<void> Copier::take_list(Job& job, Peer& peer, const LogList& list) {
  for (const LogList::Item& item : list.logs) {
    if (is_kept_whole(item.log.track) ||
        (peer.logs.size() >= kListedLogsMax && !peer.logs.contains(item.log)))
      continue;
    Listed& listed = peer.logs.try_emplace(item.log, Listed{item, now_}).first->second;
    listed = {item, listed.since};
    DUNLIN_TRY(compare(job, listed));
  }
  DUNLIN_TRY(job.commit());
  peer.listing = {};
  peer.listed = list.next > peer.listed ? list.next : 0;
  if (peer.listed != 0) return {};
  peer.period = std::clamp<Duration>(2 * peer.period, seconds(2), seconds(60));
  peer.listing.due = now_ + peer.period + milliseconds(30) * std::ssize(peer.logs);
  return {};
}

// ---- planning ----

bool Copier::enqueue(Transfer transfer) {
  if (transfer.request().entries.empty() || retry_at_.contains(key_of(transfer))) return false;
  queue_.push_back(std::move(transfer));
  return true;
}

Result<void> Copier::plan_copy(Job& job, const LogId& log) {
  DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log));
  // Signed entries replace the remains of an interrupted copy.
  DUNLIN_TRY(take_back(job, log, local.partial & local.state.held()));
  const IntervalSet entries = (local.missing & valid_entries(log)) - local.present();
  if (entries != local.missing) set_missing(job, log, entries, local.missing_times);
  Lack& lack = lacks_[log];
  if (lack.entries != entries) lack = {entries, now_};
  if (entries.empty()) return {};
  // Only the author or the authority can prove that an entry exists.
  const bool revoked = revoked_.contains(log.node), known = job.catalog.find(log) != nullptr;
  const IntervalSet proven = revoked ? entries : entries & to_set({1, local.state.head()});
  if (revoked && !known && local.id != 0) job.write(wake_followers);
  const bool waits = now_ < lack.since + kSignedFirst;
  bool coming = now_ < lack.since + kNewLogWithin, planned = waits;
  for (const auto& [node, peer] : peers_) {
    const auto theirs = peer.logs.find(log);
    if (planned || !peer.gateway.up || theirs == peer.logs.end()) continue;
    FetchRecords fetch{log, proven & (theirs->second.covered + theirs->second.held)};
    const IntervalSet gone = fetch.entries - theirs->second.held;
    // No segment may be left of a revoked log, and a release makes the store know it.
    if (local.id == 0 && peer.manages && !gone.empty())
      DUNLIN_TRY(job.options.release({OldSegment{{log, {*gone.first(), *gone.first()}}}}));
    if (!known) continue;
    if (peer.manages) {
      planned = enqueue({node, fetch, {}});
      coming = coming || (planned && has_room_);
    } else if (fetch.entries == entries) {
      fetch.cursor.stage = CopyCursor::kEnd;  // asks only for their times
      enqueue({node, fetch, {}});
    }
  }
  (coming ? coming_ : stuck_).insert(log.node);
  return {};
}

Result<void> Copier::plan_filling(Job& job, const Gap& gap) {
  const auto may_send = [](const auto& each) {
    return each.second.gateway.up && each.second.manages;
  };
  if (gap.reason == Gap::Reason::missing) stuck_.insert(gap.series.node);
  if (std::ranges::none_of(peers_, may_send)) return {};
  if (!gap.log) {  // it becomes one gap for each log of the node
    for (const Catalog::Log& log : job.catalog.logs_of(gap.series.node)) {
      if (gap.reason != Gap::Reason::damaged || is_kept_whole(log.log.track)) continue;
      DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log.log));
      const IntervalSet had = local.coverage.entries + local.state.released();
      if (had.empty()) continue;
      Gap part = gap;
      part.log = log.log;
      part.entries = {1, *had.last()};
      job.add(part);
      job.write([gap](History& to) { return to.remove(gap); });
    }
    return {};
  }
  if (job.catalog.find(*gap.log) == nullptr) return {};
  DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, *gap.log));
  const IntervalSet entries = to_set(gap.entries) & valid_entries(*gap.log);
  if (!(entries & (local.missing + (local.state.released() - local.present()))).empty()) return {};
  const FetchRecords fetch{
      *gap.log,
      entries & local.present(),
      gap.series.stream,
      gap.series.is_mixed() ? "" : gap.series.tags,
      gap.series.tags == storage::SeriesKey::kUntimed || gap.times.empty() ? kAllTimes : gap.times,
      {CopyCursor::kChunks}};
  for (const auto& each : peers_) {
    const auto theirs = each.second.logs.find(*gap.log);
    if (may_send(each) && theirs != each.second.logs.end() &&
        (fetch.entries - theirs->second.covered - theirs->second.held).empty() &&
        enqueue({each.first, fetch, gap}))
      break;
  }
  return {};
}

Result<void> Copier::review(Job& job) {
  DUNLIN_ASSIGN(const auto gaps,
                job.history.select<Gap>("SELECT record, id FROM history_gaps WHERE reason >= ?1",
                                        Gap::Reason::damaged));
  std::erase_if(retry_at_, [this](const auto& each) { return each.second <= now_; });
  if (last_copied_) {
    DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, *last_copied_));
    job.write(wake_followers);
    // The replica may not have committed the release yet.
    DUNLIN_ASSIGN(const bool again, release_copied(job, local));
    if (!again) last_copied_.reset();
  }
  coming_.clear();
  stuck_.clear();
  std::set<LogId> logs;
  for (const Gap& gap : gaps) {
    if (!awaits_copy(gap) && !is_of_head(gap)) DUNLIN_TRY(plan_filling(job, gap));
  }
  for (const Gap& gap : gaps) {
    if (awaits_copy(gap) && logs.insert(*gap.log).second) DUNLIN_TRY(plan_copy(job, *gap.log));
  }
  newly_stuck_ = std::ranges::any_of(gaps, [&](const Gap& gap) {
    return gap.reason == Gap::Reason::missing && stuck_.contains(gap.series.node) &&
           std::chrono::abs(Duration(job.now.utc - gap.at)) < kWarnOfMissing;
  });
  for (auto& [node, peer] : peers_) {
    if (peer.failed_log && std::ranges::count(gaps, peer.failed_log, &Gap::log) == 0)
      peer.failure.clear();
  }
  std::erase_if(lacks_, [&logs](const auto& each) { return !logs.contains(each.first); });
  review_at_ = now_ + seconds(coming_.empty() && !last_copied_ ? 10 : 1) +
               milliseconds(2) * std::ssize(gaps);
  return job.commit();
}

// ---- messages ----

Result<void> Copier::take_page(Job& job, Peer& peer, RecordPage page) {
  Transfer transfer = *std::exchange(transfer_, std::nullopt);
  const LogId log = transfer.request().log;
  fetching_ = {};
  review_at_ = now_;
  Instant& retry_at = retry_at_[transfer_key_] = now_ + std::chrono::hours(24);
  if (transfer.is_done()) {
    DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log));
    if (local.missing == transfer.request().entries && !page.times.empty() &&
        (local.missing - page.covered).empty())
      set_missing(job, log, local.missing, page.times);
    return job.commit();
  }
  if (!peer.manages) return {};
  // The peer may not know of a revocation yet.
  const Result<void> taken =
      came_through(page, distrusted_)
          ? Error{Errc::malformed, "it has sent copies from a revoked gateway"}
          : transfer.take(job, std::move(page));
  if (!taken.ok()) {
    const Errc code = taken.error().code;
    retry_at = now_ + seconds(code == Errc::backpressure ? 5 : 60);
    peer.listing.due = std::min(peer.listing.due, retry_at);
    if (code != Errc::malformed && code != Errc::not_found)
      return code == Errc::backpressure ? job.commit() : taken;
    // The peer is not to blame for definitions that are still on their way.
    DUNLIN_ASSIGN(const LocalLog control, LocalLog::read(job, log.control()));
    const Seq end = revoked_.contains(log.node) ? valid_entries(log.control()).last().value_or(0)
                                                : control.state.head();
    if (code == Errc::malformed || control.state.complete() >= end) {
      peer.failure = taken.error().context;
      peer.failed_log = log;
    }
    return job.commit();
  }
  if (!transfer.is_done()) {
    transfer_ = std::move(transfer);
    retry_at_.erase(transfer_key_);
    return {};
  }
  peer.failure.clear();
  // A peer that has passed the new chunks would find neither them nor the gap.
  if (transfer.fills_gap()) generation_ += 1;
  if (!transfer.fills_gap() || !transfer.leaves_gaps()) retry_at_.erase(transfer_key_);
  telemetry::info("history_copied", {{"log", log.to_string()}, {"peer", peer.gateway.name}});
  last_copied_ = log;
  DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log));
  DUNLIN_TRY(release_copied(job, local));
  return {};
}

Result<void> Copier::receive(Job& job, const PeerMessage& message) {
  if (!peers_.contains(message.peer)) return {};
  Peer& peer = peers_[message.peer];
  Result<CopyMessage> decoded = decode_copy_message(message.body);
  if (!decoded.ok()) {
    peer.failure = decoded.error().context;
    peer.failed_log.reset();
    return {};
  }
  const std::uint64_t id = decoded->request;
  if (const auto* const request = std::get_if<ListLogs>(&decoded->body)) {
    DUNLIN_ASSIGN(LogList list, list_logs(job, *request));
    out_.push_back({message.peer, encode_copy_message({id, std::move(list)})});
  } else if (const auto* const fetch = std::get_if<FetchRecords>(&decoded->body)) {
    DUNLIN_ASSIGN(RecordPage page, read_page(job, *fetch));
    page.generation = generation_;
    out_.push_back({message.peer, encode_copy_message({id, std::move(page)})});
  } else if (const auto* const list = std::get_if<LogList>(&decoded->body)) {
    if (id == 0 || id != peer.listing.id) return {};
    if (std::exchange(peer.manages, message.manages) != message.manages) review_at_ = now_;
    if (retry_at_.empty() || !peer.failed_log) peer.failure.clear();
    return take_list(job, peer, *list);
  } else if (transfer_ && transfer_->peer() == message.peer && id != 0 && id == fetching_.id) {
    peer.manages = message.manages;
    return take_page(job, peer, std::get<RecordPage>(std::move(decoded->body)));
  }
  return {};
}

void Copier::send(Request& request, const NodeId& peer, CopyMessage message) {
  if (now_ < request.due) return;
  if (request.id == 0) request.id = random_.next() | 1;
  request.due = now_ + seconds(2 << std::min(request.tries, 4));
  request.tries += 1;
  message.request = request.id;
  out_.push_back({peer, encode_copy_message(std::move(message))});
}

Result<std::vector<PeerMessage>> Copier::step(Job& job, Instant now,
                                              std::span<const PeerMessage> received) {
  now_ = now;
  out_.clear();
  DUNLIN_TRY(follow_revocations(job));
  std::erase_if(peers_, [this](const auto& each) { return revoked_.contains(each.first); });
  // The gateway may have stopped right after a copy.
  for (std::size_t i = 0; !started_ && i < job.catalog.logs().size(); ++i) {
    DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, job.catalog.logs()[i].log));
    DUNLIN_TRY(release_copied(job, local));
  }
  started_ = true;
  for (const PeerMessage& message : received) DUNLIN_TRY(receive(job, message));
  if (!is_copying() && now_ >= review_at_) DUNLIN_TRY(review(job));

  std::optional<NodeId> silent;
  if (transfer_ && fetching_.tries > kTriesMax) silent = transfer_->peer();
  const auto is_blocked = [&](const Transfer& each) {
    return !has_room_ || each.peer() == silent || !peers_.contains(each.peer()) ||
           !peers_[each.peer()].gateway.up;
  };
  if (silent) retry_at_[transfer_key_] = now_ + seconds(60);
  if (transfer_ && is_blocked(*transfer_)) transfer_.reset();
  for (; !transfer_ && !queue_.empty(); queue_.pop_front()) {
    if (is_blocked(queue_.front())) continue;
    transfer_ = std::move(queue_.front());
    transfer_key_ = key_of(*transfer_);
    fetching_ = {};
  }
  if (transfer_) send(fetching_, transfer_->peer(), {0, transfer_->request()});
  for (auto& [node, peer] : peers_) {
    if (peer.gateway.up) send(peer.listing, node, {0, ListLogs{peer.listed}});
  }
  return std::exchange(out_, {});
}

std::vector<Problem> Copier::problems() const {
  std::vector<Problem> all;
  std::string advice =
      has_room_ ? "Start a gateway that has them and may manage. Readings of a device without a"
                  " certificate stay on the gateways that have them."
                : "Free some space on the disk.";
  for (const auto& [node, peer] : peers_) {
    const std::string name = foreign_text(peer.gateway.name);
    if (!peer.manages && !peer.logs.empty()) advice += " " + name + " has no right to manage.";
    const std::string why = peer.listing.tries > kTriesMax ? "it does not answer" : peer.failure;
    if (why.empty() || !peer.gateway.up) continue;
    all.push_back(make_problem("gateway_missing",
                               "This gateway cannot copy history from " + name + ": " + why + "."));
  }
  if (!coming_.empty()) {
    all.push_back(make_notice("history_copying", "This gateway is copying older readings of " +
                                                     count_of(coming_.size(), "device") + "."));
  }
  if (!stuck_.empty()) {
    if (newly_stuck_ && has_room_) advice += " After 7 days this warning becomes a notice.";
    all.push_back(notice_unless(
        newly_stuck_ || !has_room_,
        make_problem("gateway_missing",
                     "This gateway lacks older readings of " + count_of(stuck_.size(), "device") +
                         ", such as " + stuck_.begin()->to_string() +
                         ", and cannot copy them. Answers name what they lack.",
                     {.advice = advice})));
  }
  return all;
}

}  // namespace dunlin::gateway::history
