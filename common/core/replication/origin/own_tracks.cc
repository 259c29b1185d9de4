#include "common/core/replication/origin/own_tracks.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "common/base/check.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"

namespace dunlin::replication {

namespace {

Ticket older_ticket(Ticket lhs, Ticket rhs) {
  return lhs == 0 || rhs == 0 ? std::max(lhs, rhs) : std::min(lhs, rhs);
}

std::size_t canonical_bytes_of(const Chain& chain) {
  std::size_t bytes = 0;
  for (const ChainLink& link : chain.links) bytes += link.canonical_bytes;
  return bytes;
}

}  // namespace

Track track_of(std::string_view name) {
  if (name == "samples") return kSamplesTrack;
  const Hash hash = sha256(as_bytes(name));
  // Track numbers below 16 are reserved for built-in tracks.
  return Track{16 + (std::uint64_t{hash[0]} << 24 | std::uint64_t{hash[1]} << 16 |
                     std::uint64_t{hash[2]} << 8 | hash[3])};
}

void Appended::add(const Appended& other) {
  first_ticket = older_ticket(first_ticket, other.first_ticket);
  if (!other.rows.empty()) rows.insert(other.rows);
  if (other.due) due = std::min(*other.due, due.value_or(*other.due));
}

void OwnTracks::start(const std::vector<TrackPolicy>& configured) {
  control_.policy_.track = kControlTrack;
  open(control_);
  const auto add = [this](const TrackPolicy& policy) {
    OwnTrack& track = data_.emplace_back();
    track.policy_ = policy;
    track.index_ = data_.size() - 1;
    open(track);
  };
  for (const TrackPolicy& policy : configured) add(policy);
  const auto [begin, end] = c_.table.of(c_.self());
  const auto is_withheld = [](const auto& log) { return log.first.track == kWithheldTrack; };
  if (c_.budget.exists() || std::any_of(begin, end, is_withheld)) {
    // Nobody acknowledges withheld readings, so their track must never refuse new ones.
    add({.name = "@withheld", .track = kWithheldTrack});
    add({.name = "@summaries", .track = kSummariesTrack, .overflow = configured.front().overflow});
  }
  for (const Track track : {kManagementTrack, kTablesTrack})
    add({.name = "tables", .track = track});
}

void OwnTracks::open(OwnTrack& track) {
  track.log_ = {c_.self(), c_.epoch, track.policy_.track};
  track.next_seq_ = c_.table.log(track.log_).state.head() + 1;
  track.hash_ = stored_hash(track.log_);
}

Hash OwnTracks::stored_hash(const LogId& log) {
  const LogState& state = c_.table.log(log).state;
  return state.head() == 0 ? chain_start(log) : state.head_hash();
}

OwnTrack& OwnTracks::owner_of(Track track) {
  for (OwnTrack& own : data_) {
    if (own.policy_.track == track) return own;
  }
  return data_.front();
}

void OwnTracks::cut(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                    std::optional<EntryId> moved) {
  Entry entry{track.next_seq_, c_.clock.next(now), std::move(ops)};
  const Result<ChainLink> link = track.cut_.add(std::move(entry), track.hash_);
  // Adding the entry cannot fail, because we overestimated its size while buffering its readings.
  DUNLIN_CHECK(link.ok());
  entries_cut_ += 1;
  track.hash_ = link->after;
  cut_bytes_ += link->canonical_bytes;
  advance(now, track, 1, moved);
}

void OwnTracks::cut_control(const Moment& now, Op op) {
  std::vector<Op> ops;
  ops.push_back(std::move(op));
  cut(now, control_, std::move(ops));
}

void OwnTracks::cut_readings(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                             const Appended& appended, const SourcePositions& reached) {
  track.appended_.add(appended);
  for (const auto& [source, position] : reached) reached_[source] = position;
  cut(now, track, std::move(ops));
}

void OwnTracks::cut_again(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                          std::optional<EntryId> moved) {
  std::erase_if(ops, [](const Op& op) {
    return std::holds_alternative<Open>(op) || std::holds_alternative<Define>(op) || lineage_in(op);
  });
  if (!ops.empty()) cut(now, track, std::move(ops), moved);
}

void OwnTracks::cut_former_anchors(const Moment& now, TimeAnchor anchor,
                                   const std::set<Epoch>& epochs) {
  for (const Epoch epoch : epochs) {
    anchor.epoch = epoch;
    if (epoch != c_.epoch) cut_control(now, anchor);
  }
}

void OwnTracks::cut_change(const Moment& now, OwnTrack& track, const TableOp& op) {
  cut(now, track, {op});
  change_ = Changed{track.log_, track.next_seq_ - 1};
}

void OwnTracks::on_stored(const SegmentInfo& segment) {
  if (!change_ || change_->log != segment.log || change_->seq < segment.first ||
      change_->seq > segment.last)
    return;
  c_.outputs.emplace_back(*change_);
  change_.reset();
}

void OwnTracks::begin_runs() {
  for (OwnTrack& track : data_) track.in_run_ = true;
}

std::vector<Entry> OwnTracks::start_over(OwnTrack& track) {
  cut_bytes_ -= canonical_bytes_of(track.cut_);
  std::vector<Entry> entries = std::exchange(track.cut_, {}).entries;
  const Seq changed = change_ && change_->log == track.log_ ? change_->seq : 0;
  if (std::erase_if(entries, [&](const Entry& entry) { return entry.seq == changed; }) > 0) {
    change_.reset();
    c_.outputs.emplace_back(Changed{track.log_, 0});
  }
  track.log_.epoch = c_.epoch;
  track.next_seq_ = track.lineage_at_ = 1;
  track.in_run_ = true;
  track.next_moved_.reset();
  track.after_loss_.reset();
  track.hash_ = chain_start(track.log_);
  return entries;
}

// The hash tells runs apart on a board that draws the same nonce after each start.
EntryId OwnTracks::fresh_id(const OwnTrack& track) const {
  return {xxh64(track.hash_, c_.nonce.value), track.next_seq_};
}

void OwnTracks::describe_moved(const Moment& now, OwnTrack& track, EntryId id,
                               const std::vector<Hlc>& clocks) {
  track.next_moved_ = id;
  const Lineage lineage{track.log_.track, track.next_seq_, id};
  write_lineage(now, track, lineage, moved_lineage_op(lineage, clocks));
}

void OwnTracks::advance(const Moment& now, OwnTrack& track, Seq entries,
                        std::optional<EntryId> moved) {
  const Seq first = std::exchange(track.next_seq_, track.next_seq_ + entries);
  first_written_.try_emplace(track.log_, first);
  if (c_.role != Role::agent || track.log_.track == kControlTrack) return;
  const bool follows = moved ? moved == track.next_moved_ : track.in_run_;
  track.in_run_ = !moved;
  track.next_moved_ = moved;
  if (track.next_moved_) track.next_moved_->position += entries;
  if (follows) return;
  const Lineage lineage{track.log_.track, first,
                        moved.value_or(EntryId{fresh_id(track).run, first})};
  write_lineage(now, track, lineage, moved ? moved_lineage_op(lineage, {}) : lineage_op(lineage));
}

void OwnTracks::write_lineage(const Moment& now, OwnTrack& track, const Lineage& lineage, Op op) {
  runs_[track.log_] = lineage;
  track.lineage_at_ = control_.next_seq_;
  cut_control(now, std::move(op));
}

std::optional<Lineage> OwnTracks::run_in(const LogId& log) const {
  const auto run = runs_.find(log);
  return run == runs_.end() ? std::nullopt : std::optional(run->second);
}

Seq OwnTracks::inherited(const LogId& log) const {
  const auto first = first_written_.find(log);
  return first == first_written_.end() ? kSeqMax : first->second - 1;
}

Ticket OwnTracks::first_ticket() const {
  Ticket first = control_.appended_.first_ticket;
  for (const OwnTrack& track : data_) first = older_ticket(first, track.appended_.first_ticket);
  return first;
}

Result<void> OwnTracks::build(const OwnTrack& track, std::vector<SegmentRecord>& out) {
  if (track.cut_.empty()) return {};
  const bool continues = !out.empty() && out.back().info.log == track.log_;
  const Seq head = continues ? out.back().info.last : c_.table.log(track.log_).state.head();
  DUNLIN_CHECK(track.after_loss_ || track.cut_.entries.front().seq == head + 1);
  const Hash before =
      continues ? out.back().info.after : track.after_loss_.value_or(stored_hash(track.log_));
  // Each segment names the entry of our metadata log that a receiver must have first. Readings need
  // the newest entry, for the stream definitions. Table changes need only our key and their
  // lineage.
  const Seq needs = &track == &control_              ? 0
                    : holds_tables(track.log_.track) ? track.lineage_at_
                                                     : control_.next_seq_ - 1;
  DUNLIN_ASSIGN(std::vector<SegmentRecord> built,
                build_segments(track.log_, before, needs, track.cut_, c_.signer));
  std::ranges::move(built, std::back_inserter(out));
  return {};
}

std::size_t OwnTracks::take(OwnTrack& track, Appended& appended) {
  const std::size_t bytes = canonical_bytes_of(track.cut_);
  cut_bytes_ -= bytes;
  track.cut_.clear();
  track.after_loss_.reset();
  appended.add(std::exchange(track.appended_, {}));
  return bytes;
}

std::vector<ReadSource> OwnTracks::take_sources() {
  std::vector<ReadSource> sources;
  sources.reserve(reached_.size());
  for (const auto& [source, position] : reached_) sources.push_back({source, position});
  reached_.clear();
  return sources;
}

}  // namespace dunlin::replication
