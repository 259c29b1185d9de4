#include "common/core/replication/repair/survey.h"

#include <algorithm>

#include "common/core/codec/checksum.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/log/chain.h"
#include "common/core/log/limits.h"
#include "common/core/replication/repair/former_logs.h"

namespace dunlin::replication {

namespace {

// Bounds the memory. The anchors of a diverged branch move with track 0 in any case.
constexpr std::size_t kSurveyAnchorsMax = 512;
// Without the further ranges, a moved loss may count too many readings.
constexpr std::size_t kSurveyLossesMax = 1024;

IntervalSet entries_from(Seq first, Seq last) {
  IntervalSet entries;
  if (first > 0 && first <= last) entries.insert({first, last});
  return entries;
}

IntervalSet entries_reported(const Vector::Item& item) {
  IntervalSet entries = entries_from(1, item.head);
  entries.erase(item.missing);
  return entries;
}

// Returns the numbers in the log `to` of those entries that are `entries` in the log `from`.
IntervalSet same_entries(const IntervalSet& entries, const std::vector<IdRange>& from,
                         const std::vector<IdRange>& to) {
  std::vector<std::pair<std::uint64_t, Interval>> positions;  // by run
  for (const auto& [range, id] : from) {
    for (const Interval& each : entries.intervals()) {
      const Seq first = std::max(each.first, range.first), last = std::min(each.last, range.last);
      const Seq shift = id.position - range.first;
      if (first <= last) positions.emplace_back(id.run, Interval{first + shift, last + shift});
    }
  }
  std::sort(positions.begin(), positions.end());
  IntervalSet same;
  for (const auto& [range, id] : to) {
    auto at = std::lower_bound(positions.begin(), positions.end(), std::pair(id.run, Interval{}));
    for (; at != positions.end() && at->first == id.run; ++at) {
      const Seq first = std::max(at->second.first, id.position);
      const Seq last = std::min(at->second.last, id.position + range.size() - 1);
      const Seq shift = range.first - id.position;
      if (first <= last) same.insert({first + shift, last + shift});
    }
  }
  return same;
}

}  // namespace

std::optional<EntryId> MovePlan::id_of(Seq seq) const {
  const auto range = std::partition_point(
      ids.begin(), ids.end(), [&](const IdRange& each) { return each.entries.last < seq; });
  if (range == ids.end()) return std::nullopt;
  return EntryId{range->id.run, range->id.position + (seq - range->entries.first)};
}

// ---- reading ----

void Survey::begin(const Uplink::Report& report) {
  std::erase_if(theirs_, [&](const auto& each) {
    return !report.foreign.contains(each.first) ||
           std::ranges::count(report.logs, said_of(each.first)) == 0;
  });
  report_ = report;
  own_.clear();
  wants_.clear();
  for (const Vector::Item& item : report_.logs) {
    if (!report_.foreign.contains(item.log)) continue;
    IntervalSet entries = item.log.track == kControlTrack ? entries_reported(item)
                                                          : entries_from(item.head, item.head);
    entries.erase(theirs_[item.log].read);
    wants_.push_back({item.log, std::move(entries), false});
  }
  const auto [first, end] = c_.table.of(c_.self());
  for (auto it = first; it != end; ++it) {
    const IntervalSet held = it->second.state.held();
    const Seq newest = held.last().value_or(0);
    wants_.push_back(
        {it->first, it->first.track == kControlTrack ? held : entries_from(newest, newest), true});
  }
}

const Survey::Want* Survey::next() {
  while (!wants_.empty() && wants_.back().entries.empty()) wants_.pop_back();
  return wants_.empty() ? nullptr : &wants_.back();
}

bool Survey::take(ByteView segment) {
  Want& want = wants_.back();
  const Result<SegmentHeader> header = parse_segment(segment);
  if (!header.ok() || header->log != want.log) return false;
  const Interval interval{header->first, header->last};
  if (!want.entries.intersects(interval)) return false;
  Copy& copy = (want.own ? own_ : theirs_)[want.log];
  // No signature covers `needs`, which is all that we use of other tracks.
  if (want.log.track == kControlTrack) {
    const Result<DecodedSegment> decoded = decode_segment(*header);
    if (!decoded.ok()) return false;
    const Bytes statement = head_statement(want.log, header->last, decoded->info.after);
    if (!want.own && !c_.verifier.verify(c_.signer.public_key(), statement, header->signature).ok())
      return false;
    for (const Entry& entry : decoded->entries) {
      if (want.entries.contains(entry.seq)) note(copy, want.log, entry);
    }
  }
  copy.needs = header->needs;
  copy.read.insert(interval);
  want.entries.erase(interval);
  return true;
}

void Survey::note(Copy& copy, const LogId& log, const Entry& entry) const {
  if (entry.seq == 1) copy.first_run = xxh64(encode_entry(entry), log.epoch.value);
  for (const Op& op : entry.ops) {
    if (const std::optional<Lineage> lineage = lineage_in(op)) {
      copy.lineage.emplace_back(entry.seq, *lineage);
      const LogRecord* const data = c_.table.find({log.node, log.epoch, lineage->track});
      const auto clocks = moved_clocks_in(op);
      if (wants_.back().own && data != nullptr && clocks && !clocks->empty() &&
          unacknowledged(data->state)
              .intersects({lineage->first, lineage->first + clocks->size() - 1}))
        copy.moved_before[lineage->track].insert_or_assign(lineage->first, op);
    } else if (const auto* define = std::get_if<Define>(&op)) {
      const Define* const present = streams_.find(define->id);
      if (present != nullptr && present->schema == define->schema) copy.streams.insert(define->id);
    } else if (const auto* anchor = std::get_if<TimeAnchor>(&op)) {
      if (wants_.back().own && !anchor->epoch) copy.anchors[anchor->boot] = *anchor;
      if (copy.anchors.size() > kSurveyAnchorsMax) copy.anchors.erase(copy.anchors.begin());
    } else if (const auto* lost = std::get_if<Lost>(&op)) {
      auto& newest = copy.lost[{log.node, lost->epoch, lost->track}];
      if (newest.first < entry.seq) newest = {entry.seq, lost->ranges};
      if (!wants_.back().own || lost->epoch != log.epoch) continue;
      auto& declared = copy.declared[lost->track];
      for (const LostRange& range : lost->ranges) {
        if (declared.size() < kSurveyLossesMax)
          declared[{range.first, range.last}] = range.readings;
      }
    }
  }
}

// ---- the ids of entries ----

// Ignores track 0 after `needs`, because that part may describe entries of another branch.
std::vector<IdRange> Survey::ids_in(const Copies& copies, const LogId& log, Seq head, Seq needs,
                                    std::optional<Lineage> newest) {
  const auto control = copies.find(log.control());
  if (head == 0 || needs == 0 || control == copies.end() || control->second.read.prefix() < needs)
    return {};
  std::vector<std::pair<Seq, const Lineage*>> ordered;
  for (const auto& [seq, lineage] : control->second.lineage) {
    if (seq <= needs && lineage.track == log.track) ordered.emplace_back(seq, &lineage);
  }
  std::sort(ordered.begin(), ordered.end());
  if (newest) ordered.emplace_back(needs, &*newest);
  std::vector<IdRange> ids{{{1, head}, {control->second.first_run + log.track.value, 1}}};
  for (const auto& [seq, lineage] : ordered) {
    if (lineage->first > head) continue;
    while (!ids.empty() && ids.back().entries.first >= lineage->first) ids.pop_back();
    if (!ids.empty()) ids.back().entries.last = lineage->first - 1;
    ids.push_back({{lineage->first, head}, lineage->id});
  }
  return ids;
}

std::vector<IdRange> Survey::own_ids(const LogId& log) const {
  const auto control = own_.find(log.control()), data = own_.find(log);
  if (control == own_.end()) return {};
  // The present run may have written more since we read track 0, but no other lineage.
  const std::optional<Lineage> newest = tracks_.run_in(log);
  const Seq needs = data == own_.end() || newest ? 0 : data->second.needs.value_or(0);
  return ids_in(own_, log, c_.table.log(log).state.head(),
                std::max(needs, control->second.read.last().value_or(0)), newest);
}

std::vector<IdRange> Survey::their_ids(const LogId& log) const {
  const Seq described = said_of(log.control()).head;
  const auto data = theirs_.find(log);
  const Seq needs = data == theirs_.end() ? described : data->second.needs.value_or(described);
  if (needs > described) return {};
  return ids_in(report_.foreign.contains(log.control()) ? theirs_ : own_, log, said_of(log).head,
                needs);
}

// Of several declarations, the one with the most readings counts.
std::vector<LostRange> Survey::their_losses(const LogId& log) const {
  std::vector<LostRange> ranges;
  std::uint64_t most = 0;
  for (const Vector::Item& item : report_.logs) {
    const Copies& copies = report_.foreign.contains(item.log) ? theirs_ : own_;
    const auto copy = copies.find(item.log);
    if (copy == copies.end()) continue;
    const auto lost = copy->second.lost.find(log);
    if (lost == copy->second.lost.end() || lost->second.first > item.head) continue;
    std::uint64_t readings = 0;
    for (const LostRange& range : lost->second.second) readings += range.readings;
    if (readings > most) ranges = lost->second.second;
    most = std::max(most, readings);
  }
  return ranges;
}

// ---- answers ----

Vector::Item Survey::said_of(const LogId& log) const {
  const auto item = std::ranges::find(report_.logs, log, &Vector::Item::log);
  return item == report_.logs.end() ? Vector::Item{log, 0, chain_start(log), {}} : *item;
}

bool Survey::ends_with_loss(const LogId& log) const {
  const std::vector<LostRange> lost = their_losses(log);
  return !lost.empty() && lost.back().last == said_of(log).head;
}

std::optional<Seq> Survey::last_shared(const LogId& log, Seq last) const {
  if (log.track == kControlTrack) return std::nullopt;
  const std::vector<IdRange> own = own_ids(log), theirs = their_ids(log);
  if (own.empty() || theirs.empty()) return std::nullopt;
  Seq shared = 0;
  for (std::size_t i = 0; i < std::min(own.size(), theirs.size()); ++i) {
    if (own[i].entries.first != theirs[i].entries.first || own[i].id != theirs[i].id) break;
    shared = std::min(own[i].entries.last, theirs[i].entries.last);
  }
  return std::min(shared, last);
}

bool Survey::has_duplicates(const LogId& log) const {
  if (log.track == kControlTrack || c_.receives(log)) return false;
  const Seq head = c_.table.log(log).state.head();
  const Seq shared =
      report_.foreign.contains(log) ? last_shared(log, head).value_or(0) : said_of(log).head;
  const MovePlan planned = plan(log, shared);
  return planned.delivered.last().value_or(0) > planned.last;
}

bool Survey::has_arrived_twice(const LogId& log) const {
  if (log.track == kControlTrack || c_.receives(log)) return false;
  const LogState& state = c_.table.log(log).state;
  // Another copy of this database may have summarised the same withheld entries, or others under
  // the same numbers. Each run gives its summaries other ids, so we cannot compare them.
  const Seq inherited = std::min(state.head(), tracks_.inherited(log));
  if (log.track == kWithheldTrack && state.head() > 0 && !report_.diverged.empty() &&
      std::ranges::count(report_.foreign, kSummariesTrack, &LogId::track) > 0) {
    if (c_.summarised(log) < inherited) return true;
    const auto [first, end] = c_.table.of(c_.self());
    for (auto it = first; it != end; ++it) {
      if (it->first.track == kSummariesTrack && !unacknowledged(it->second.state).empty())
        return true;
    }
  }
  IntervalSet arrived = state.acked();
  if (!report_.foreign.contains(log)) arrived.insert(entries_reported(said_of(log)));
  arrived.erase(state.lost());
  arrived.erase(plan(log, 0).elsewhere.complement({1, kSeqMax}));
  return !arrived.empty();
}

MovePlan Survey::plan(const LogId& log, Seq shared) const {
  MovePlan planned;
  planned.ids = own_ids(log);
  const LogState& state = c_.table.log(log).state;
  bool unknown = report_.logs.size() >= kVectorLogsMax;
  for (const Vector::Item& item : report_.logs) {
    if (item.log.track == kControlTrack || (item.log != log && !report_.foreign.contains(item.log)))
      continue;
    const std::vector<IdRange> ids = their_ids(item.log);
    for (const LostRange& range : their_losses(item.log)) {
      const IntervalSet end = same_entries(entries_from(range.last, range.last), ids, planned.ids);
      if (!end.empty()) planned.counted[*end.last()] += range.readings;
    }
    IntervalSet there = entries_reported(item);
    planned.accounted.insert(same_entries(there, ids, planned.ids));
    // A board without a source of randomness may begin the same epoch after each restore.
    const auto here = own_.find(log.control()), other = theirs_.find(log.control());
    const bool begun_twice = here != own_.end() && other != theirs_.end() &&
                             here->second.first_run != other->second.first_run;
    if (item.log == log && !begun_twice) continue;
    // After a fork among gateways, our track 0 may describe the other branch's entries as ours.
    const LogRecord* const known = c_.table.find(item.log);
    if (known != nullptr && known->state.sealed() && !report_.foreign.contains(item.log.control()))
      there.erase(entries_from(1, known->state.sealed()->last));
    unknown = unknown || (item.log.track == log.track && (ids.empty() || planned.ids.empty()));
    planned.delivered.insert(same_entries(there, ids, planned.ids));
    for (const LostRange& range : their_losses(item.log)) there.erase({range.first, range.last});
    planned.elsewhere.insert(same_entries(there, ids, planned.ids));
    // Another gateway may have what this one lacks.
    if (c_.peers.gateways().size() > 1)
      planned.doubtful.insert(same_entries(item.missing, ids, planned.ids));
  }
  // A machine that was copied with its memory gives the same ids to other entries.
  const IntervalSet earlier = entries_from(1, std::min(state.head(), tracks_.inherited(log)));
  planned.doubtful.insert(planned.delivered);
  planned.delivered.erase(earlier.complement({1, kSeqMax}));
  if (unknown) planned.doubtful.insert(earlier);

  // A duplicate must not fill a gap of the gateway's copy, so the log ends before it.
  IntervalSet in_place = entries_from(1, shared);
  in_place.erase(said_of(log).missing);
  planned.delivered.erase(in_place);
  planned.last = std::min(shared, planned.delivered.first().value_or(kSeqMax) - 1);
  planned.delivered.insert(in_place);

  // A repair of track 0 removes definitions too, but the new epoch has them all.
  const LogRecord* const control = c_.table.find(log.control());
  const auto copy = own_.find(log.control());
  if (copy != own_.end()) {
    const Copy& own = copy->second;
    planned.anchors = own.anchors;
    if (own.declared.contains(log.track)) planned.declared = own.declared.at(log.track);
    if (own.moved_before.contains(log.track)) planned.moved_before = own.moved_before.at(log.track);
  }
  if (control == nullptr || copy == own_.end()) {
    planned.streams.emplace();
  } else if (!control->state.sealed() || !control->state.missing().empty()) {
    planned.streams = copy->second.streams;
  }
  return planned;
}

}  // namespace dunlin::replication
