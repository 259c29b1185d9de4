#include <algorithm>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/limits.h"
#include "tests/simulation/store/sim_store.h"

namespace dunlin::simulation {

namespace {

using storage::Difference;

constexpr std::size_t kOldestMax = 4096;
constexpr std::size_t kForksPerLog = 16;

struct Segment {
  std::shared_ptr<const Bytes> bytes;
  std::uint64_t arrived = 0;
  std::uint64_t readings = 0;
  Hash before{};
};

struct Log {
  LogState state;
  std::map<std::pair<Seq, Seq>, Segment> segments;  // keyed by first and last entry
  std::uint64_t bytes = 0;
  std::map<std::pair<Seq, Hash>, int> forks;
};

// The content of a database.
struct Database {
  Epoch epoch;
  Bytes link;
  std::map<LogId, Log> logs;
  std::map<NodeId, KnownNode> nodes;
  std::map<NodeId, std::pair<Hlc, Revoke>> revocations;
  std::uint64_t arrivals = 0;
  Hlc own_hlc = {};
  std::map<std::pair<std::uint64_t, Epoch>, UnanchoredBoot> unanchored = {};
  // True if a later epoch has the anchor, so that it outlasts a rollback.
  std::map<std::pair<std::uint64_t, Epoch>, bool> anchored = {};
  std::map<NodeId, Bytes> presence = {};
  std::map<NodeId, std::map<Epoch, std::pair<Hlc, std::string>>> names = {};  // of open epochs
};

Seq covered(const Lost& lost) {
  Seq sum = 0;
  for (const LostRange& range : lost.ranges) sum += range.last - range.first + 1;
  return sum;
}

// Records a loss report. For each log, only the report that covers the most entries is retained.
void add_lost(std::vector<Lost>& known, const Lost& lost) {
  const auto same = std::find_if(known.begin(), known.end(), [&](const Lost& other) {
    return other.epoch == lost.epoch && other.track == lost.track;
  });
  if (same == known.end()) return known.push_back(lost);
  if (covered(lost) >= covered(*same)) *same = lost;
}

class MemoryStore final : public SimStore {
 public:
  MemoryStore(std::shared_ptr<Database> data, NodeId node, std::optional<NodeId> authority)
      : data_(std::move(data)), node_(node), authority_(authority) {}

  Result<Contents> load() override;
  Result<std::vector<WriteOutcome>> commit(const Changes& changes) override;
  Result<std::vector<StoredSegment>> read(const LogId& id, Interval wanted,
                                          std::uint64_t bytes_max) override;
  Result<std::vector<OldSegment>> oldest(const LogId& id, std::uint64_t bytes_min,
                                         Seq from) override {
    return collect_oldest(id, bytes_min, from);
  }
  Result<std::vector<OldSegment>> first_arrived(std::uint64_t bytes_min) override;
  Result<std::uint64_t> merge_step() override { return std::uint64_t{0}; }
  std::vector<LogId> logs() const override {
    std::vector<LogId> out;
    for (const auto& [id, log] : data_->logs) {
      if (!log.segments.empty()) out.push_back(id);
    }
    return out;
  }
  std::uint64_t log_bytes(const LogId& id) const override {
    const auto it = data_->logs.find(id);
    return it == data_->logs.end() ? 0 : it->second.bytes;
  }
  Result<std::uint64_t> used_bytes() override {
    std::uint64_t total = 0;
    for (const auto& [id, log] : data_->logs) total += log.bytes;
    return total;
  }
  Result<std::uint64_t> fork_count() override {
    std::uint64_t total = 0;
    for (const auto& [id, log] : data_->logs) total += log.forks.size();
    return total;
  }

 private:
  Log& log(const LogId& id) {
    return data_->logs.try_emplace(id, Log{LogState(id), {}, 0, {}}).first->second;
  }
  Result<WriteOutcome> store_segment(const SegmentRecord& record);
  Result<std::optional<Difference>> difference(const Log& log, const SegmentRecord& record) const;
  std::optional<LogState::Sealed> end_of(const Log& log) const;
  Result<std::optional<SegmentRecord>> winner(const Log& log, const SegmentRecord& record,
                                              const Difference& parting) const;
  Result<void> quarantine(Log& log, Seq from, const SegmentInfo& winner, Seq parting);
  void apply_control(const SegmentRecord& record);
  std::string settle_name(const SegmentRecord& record);
  bool spanned(const Rollback& rollback) const;
  void drop_from(Log& log, Seq first);
  Result<void> cut(Log& log, Seq last, const Hash& hash);
  Result<void> load_own(const Log& log, Contents& contents) const;
  std::vector<OldSegment> collect_oldest(const LogId& id, std::uint64_t bytes_min,
                                         Seq from = 1) const;

  std::shared_ptr<Database> data_;
  NodeId node_;
  std::optional<NodeId> authority_;
  Hlc hlc_at_start_;
  bool has_own_log_ = false;  // in the present epoch, before the present commit
};

// ---- the start state of the replica ----

Result<SimStore::Contents> MemoryStore::load() {
  Contents contents{.epoch = data_->epoch,
                    .logs = {},
                    .nodes = {},
                    .own_streams = {},
                    .own_lost = {},
                    .own_hlc = data_->own_hlc};
  hlc_at_start_ = data_->own_hlc;
  for (const auto& [key, boot] : data_->unanchored) {
    std::vector<UnanchoredBoot>& all = contents.unanchored;
    if (all.empty() || all.back().boot != boot.boot) all.push_back(boot);
    all.back().times.extend(boot.times);
    all.back().after = std::min(all.back().after, boot.after);
    all.back().epochs.insert(key.second);
  }
  contents.link = data_->link;
  for (const auto& [id, known] : data_->nodes) {
    contents.nodes.push_back(known);
    if (data_->presence.contains(id)) contents.nodes.back().presence = data_->presence.at(id);
  }
  for (const auto& [id, revoked] : data_->revocations) contents.revocations.push_back(revoked);
  for (const auto& [id, log] : data_->logs) {
    contents.logs.push_back(log.state);
    if (!log.forks.empty()) contents.forked.push_back(id);
    if (id.node == node_) DUNLIN_TRY(load_own(log, contents));
  }
  return contents;
}

Result<void> MemoryStore::load_own(const Log& log, Contents& contents) const {
  const LogId& id = log.state.id();
  const bool here = id.epoch == data_->epoch;
  const auto control = data_->logs.find(LogId{node_, data_->epoch, kControlTrack});
  const bool inherits = control == data_->logs.end() || control->second.state.head() == 0;
  for (const auto& [interval, segment] : log.segments) {
    if (id.track != kControlTrack) continue;
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*segment.bytes));
    DUNLIN_ASSIGN(const DecodedSegment decoded, decode_segment(header));
    for (const Entry& entry : decoded.entries) {
      for (const Op& op : entry.ops) {
        if (const auto* define = std::get_if<Define>(&op)) {
          if (here) contents.own_streams.push_back(*define);
          if (inherits) contents.inherit(*define);
        }
        if (const auto* lost = std::get_if<Lost>(&op)) add_lost(contents.own_lost, *lost);
      }
    }
  }
  return {};
}

// ---- commits ----

Result<std::vector<WriteOutcome>> MemoryStore::commit(const Changes& changes) {
  for (const Rollback& rollback : changes.rollbacks) {
    if (spanned(rollback))
      return {Errc::invalid_argument, "a segment goes beyond the end of a rollback"};
  }
  data_->epoch = changes.epoch.value_or(data_->epoch);
  has_own_log_ = data_->logs.contains({node_, data_->epoch, kControlTrack});
  if (changes.link) data_->link = *changes.link;
  for (const Rollback& rollback : changes.rollbacks)
    DUNLIN_TRY(cut(log(rollback.log), rollback.last, rollback.hash));
  for (const Release& release : changes.releases) {
    Log& from = log(release.log);
    bool merged = false;
    for (auto it = from.segments.begin();
         it != from.segments.end() && it->first.first <= release.interval.last;) {
      const auto [first, last] = it->first;
      const bool goes = first >= release.interval.first && last <= release.interval.last;
      merged =
          merged || (!goes && first <= release.interval.first && last >= release.interval.last);
      if (goes) from.bytes -= it->second.bytes->size();
      it = goes ? from.segments.erase(it) : std::next(it);
    }
    if (!merged) from.state.release(release.interval, release.before, release.after);
  }
  std::vector<WriteOutcome> outcomes;
  for (const SegmentRecord& record : changes.segments) {
    DUNLIN_ASSIGN(const WriteOutcome outcome, store_segment(record));
    outcomes.push_back(outcome);
  }
  for (const Acked& ack : changes.acks) log(ack.log).state.acknowledge(ack.acked);
  for (const auto& [node, state] : changes.presence) data_->presence[node] = state;
  for (const KnownNode& member : changes.members) {
    const auto known = data_->nodes.find(member.node);
    const Bytes key = known == data_->nodes.end() ? member.public_key : known->second.public_key;
    data_->nodes[member.node] = {member.node, Bytes(key), member.name, member.certificate};
  }
  return outcomes;
}

Result<WriteOutcome> MemoryStore::store_segment(const SegmentRecord& record) {
  const SegmentInfo& info = record.info;
  Log& to = log(info.log);
  const LogState::Fit fit = to.state.fit(info);
  std::optional<Difference> parting;
  if (fit == LogState::Fit::covered || fit == LogState::Fit::overlaps) {
    DUNLIN_ASSIGN(parting, difference(to, record));
  }
  WriteOutcome outcome;
  std::optional<SegmentRecord> won;
  if (parting) {
    DUNLIN_ASSIGN(won, winner(to, record, *parting));
  }
  if (won) {
    DUNLIN_TRY(quarantine(to, won->info.first, info, parting->seq));
    outcome = {WriteOutcome::Kind::won, parting->seq};
  } else if (const auto twice = parting ? parting->seq : to.state.misfit(info)) {
    const bool room = to.forks.size() < kForksPerLog;
    const bool known = !room || !to.forks.emplace(std::pair(*twice, info.after), 0).second;
    return WriteOutcome{WriteOutcome::Kind::fork, *twice, known};
  } else if (fit == LogState::Fit::covered) {
    return WriteOutcome{WriteOutcome::Kind::duplicate};
  }
  const SegmentRecord& stored = won ? *won : record;
  const SegmentInfo& in = stored.info;
  // Copy the bytes, as a disk does. The copy counts towards this node's memory.
  to.segments[{in.first, in.last}] = {std::make_shared<const Bytes>(*stored.bytes),
                                      ++data_->arrivals, in.readings, in.before};
  to.bytes += stored.bytes->size();
  to.state.admit(in);
  if (info.log.node == node_ && info.log.epoch == data_->epoch) {
    data_->own_hlc = std::max(data_->own_hlc, info.hlc_last);
    for (const BootSpan& span : info.boots) {
      const std::pair key(span.boot, info.log.epoch);
      if (data_->anchored.contains(key)) continue;
      const UnanchoredBoot fresh{.boot = span.boot,
                                 .after = static_cast<UtcMicros>(hlc_at_start_.millis()) * 1000};
      data_->unanchored.try_emplace(key, fresh).first->second.times.extend({span.low, span.high});
    }
  }
  apply_control(stored);
  if (!authority_ && info.log.node != node_) outcome.name = settle_name(record);
  return outcome;
}

std::string MemoryStore::settle_name(const SegmentRecord& record) {
  const LogId& id = record.info.log;
  bool affected = false;
  for (const Entry& entry : record.control) {
    for (const Op& op : entry.ops) {
      if (const auto* open = std::get_if<Open>(&op)) {
        affected = true;
        if (const auto end = log(id).state.sealed(); end && entry.seq <= end->last) continue;
        auto& known = data_->names[id.node][id.epoch];
        known = std::max(known, std::pair(entry.hlc, open->name));
      } else if (const auto* seal = std::get_if<Seal>(&op); seal && seal->track == kControlTrack) {
        affected = true;
        data_->names[id.node].erase(seal->epoch);
      }
    }
  }
  if (!affected) return "";
  std::pair<Hlc, std::string> newest;
  for (const auto& of_epoch : data_->names[id.node]) newest = std::max(newest, of_epoch.second);
  if (!newest.second.empty() && data_->nodes.contains(id.node))
    data_->nodes.at(id.node).name = newest.second;
  return newest.second;
}

Result<std::optional<Difference>> MemoryStore::difference(const Log& log,
                                                          const SegmentRecord& record) const {
  const SegmentInfo& info = record.info;
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*record.bytes));
  DUNLIN_ASSIGN(const EntryHashes hashes, entry_hashes(header));
  // Compare the new segment with the stored entries that it overlaps, reading as few segments as
  // possible. Skip deleted entries, although a stored segment may still contain them.
  for (const LogState::Run& run : log.state.runs()) {
    const Seq last = std::min(run.last, info.last);
    for (Seq next = std::max(run.first, info.first); next <= last;) {
      const Segment* farthest = nullptr;
      Seq reach = 0;
      for (const auto& [interval, segment] : log.segments) {
        if (interval.first > next || interval.second < next || interval.second <= reach) continue;
        farthest = &segment;
        reach = interval.second;
      }
      if (farthest == nullptr) break;
      DUNLIN_ASSIGN(const auto found, storage::first_difference(*farthest->bytes, hashes));
      if (found) return found;
      next = reach + 1;
    }
  }
  return std::optional<Difference>();
}

std::optional<LogState::Sealed> MemoryStore::end_of(const Log& log) const {
  const LogId& id = log.state.id();
  const auto revoked = data_->revocations.find(id.node);
  if (revoked == data_->revocations.end()) return log.state.sealed();
  const Revoke::End* end = revoked->second.second.end_of(id);
  return end != nullptr ? std::optional(LogState::Sealed{end->last, end->hash}) : std::nullopt;
}

Result<std::optional<SegmentRecord>> MemoryStore::winner(const Log& log,
                                                         const SegmentRecord& record,
                                                         const Difference& parting) const {
  const SegmentInfo& info = record.info;
  const std::optional<SegmentRecord> none;
  const std::optional<LogState::Sealed> sealed = end_of(log);
  std::vector<const Segment*> around;
  std::optional<Hash> at_seal;
  for (const auto& [interval, segment] : log.segments) {
    const auto& [first, last] = interval;
    if (first <= info.first && last >= info.first) around.push_back(&segment);
    if (sealed && first <= sealed->last && last >= sealed->last) {
      DUNLIN_ASSIGN(at_seal, storage::hash_in(*segment.bytes, sealed->last));
    }
  }
  if (info.log.node == node_) return none;
  const Hash* left = log.state.hash_after(info.first - 1);
  if (left != nullptr && *left != info.before) return none;
  std::optional<SegmentRecord> won;
  if (around.empty()) won = record;
  for (const Segment* other : around) {
    DUNLIN_ASSIGN(std::optional<SegmentRecord> behind, storage::joined(*other->bytes, record));
    if (!behind) return none;
    if (!won || behind->info.first < won->info.first) won = std::move(behind);
  }
  if (sealed && sealed->last >= parting.seq) {
    const Hash* end = log.state.hash_after(sealed->last);
    if (at_seal == sealed->hash || (end != nullptr && *end == sealed->hash)) return none;
    DUNLIN_ASSIGN(const std::optional<Hash> coming, storage::hash_in(*record.bytes, sealed->last));
    if (coming == sealed->hash) return won;
  }
  const bool parts = std::any_of(log.segments.begin(), log.segments.end(), [&](const auto& item) {
    return item.first.first <= parting.seq && item.first.second >= parting.seq;
  });
  return !parts || parting.coming < parting.stored ? won : none;
}

Result<void> MemoryStore::quarantine(Log& log, Seq from, const SegmentInfo& winner, Seq parting) {
  for (const auto& [interval, segment] : log.segments) {
    const auto& [first, last] = interval;
    if (first < from || last < parting) continue;
    DUNLIN_ASSIGN(const std::optional<Hash> after, storage::hash_in(*segment.bytes, last));
    log.forks.emplace(std::pair(std::max(parting, first), after.value_or(Hash{})), 0);
  }
  drop_from(log, from);
  return cut(log, winner.first - 1, winner.before);
}

void MemoryStore::apply_control(const SegmentRecord& record) {
  const LogId& id = record.info.log;
  for (const Entry& entry : record.control) {
    for (const Op& op : entry.ops) {
      if (const auto* open = std::get_if<Open>(&op)) {
        if (id.node == node_ && id.epoch != data_->epoch && has_own_log_) continue;
        const auto known = data_->nodes.find(id.node);
        const Bytes& key =
            known == data_->nodes.end() ? open->public_key : known->second.public_key;
        const Bytes certificate = known == data_->nodes.end() ? Bytes() : known->second.certificate;
        data_->nodes[id.node] = {id.node, Bytes(key), open->name, certificate};
      } else if (const auto* revoke = std::get_if<Revoke>(&op)) {
        if (id.node != authority_) continue;
        const auto [known, fresh] =
            data_->revocations.try_emplace(revoke->node, entry.hlc, *revoke);
        if (!fresh && known->second.first < entry.hlc) known->second = {entry.hlc, *revoke};
      } else if (const auto* anchor = std::get_if<TimeAnchor>(&op); anchor && id.node == node_) {
        const std::pair key(anchor->boot, anchor->epoch.value_or(id.epoch));
        data_->unanchored.erase(key);
        data_->anchored[key] |= anchor->epoch.has_value();
      } else if (const auto* seal = std::get_if<Seal>(&op)) {
        log({id.node, seal->epoch, seal->track}).state.seal(seal->last, seal->hash);
      } else if (const auto* lost = std::get_if<Lost>(&op)) {
        log({id.node, lost->epoch, lost->track}).state.declare_lost(lost->ranges);
      }
    }
  }
}

bool MemoryStore::spanned(const Rollback& rollback) const {
  const auto it = data_->logs.find(rollback.log);
  if (it == data_->logs.end()) return false;
  const auto& segments = it->second.segments;
  return std::any_of(segments.begin(), segments.end(), [&](const auto& item) {
    return item.first.first <= rollback.last && item.first.second > rollback.last;
  });
}

void MemoryStore::drop_from(Log& log, Seq first) {
  const auto from = log.segments.lower_bound({first, 0});
  for (auto it = from; it != log.segments.end(); ++it) log.bytes -= it->second.bytes->size();
  log.segments.erase(from, log.segments.end());
}

Result<void> MemoryStore::cut(Log& log, Seq last, const Hash& hash) {
  drop_from(log, last + 1);
  log.state.roll_back(last, hash);
  const LogId& id = log.state.id();
  if (id.node != node_ || id.track != kControlTrack) return {};
  std::erase_if(data_->anchored,
                [&id](const auto& each) { return each.first.second == id.epoch && !each.second; });
  for (const auto& [interval, segment] : log.segments) {
    DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(*segment.bytes));
    DUNLIN_ASSIGN(const DecodedSegment decoded, decode_segment(header));
    for (const Entry& entry : decoded.entries) {
      for (const Op& op : entry.ops) {
        if (const auto* anchor = std::get_if<TimeAnchor>(&op); anchor && !anchor->epoch)
          data_->anchored.try_emplace({anchor->boot, id.epoch}, false);
      }
    }
  }
  return {};
}

// ---- reads ----

Result<std::vector<StoredSegment>> MemoryStore::read(const LogId& id, Interval wanted,
                                                     std::uint64_t bytes_max) {
  std::vector<StoredSegment> found;
  const auto it = data_->logs.find(id);
  if (it == data_->logs.end()) return found;
  const auto& segments = it->second.segments;
  const Seq earliest = wanted.first > kSegmentEntriesMax ? wanted.first - kSegmentEntriesMax : 1;
  std::uint64_t total = 0;
  auto next = segments.upper_bound({wanted.last, ~Seq{0}});
  while (next != segments.begin()) {
    --next;
    const auto& [first, last] = next->first;
    if (first < earliest) break;
    if (last < wanted.first) continue;
    total += next->second.bytes->size();
    if (!found.empty() && total > bytes_max) break;
    found.push_back({{first, last}, *next->second.bytes});
    if (total >= bytes_max) break;
  }
  return found;
}

std::vector<OldSegment> MemoryStore::collect_oldest(const LogId& id, std::uint64_t bytes_min,
                                                    Seq from) const {
  std::vector<OldSegment> found;
  const auto it = data_->logs.find(id);
  if (it == data_->logs.end()) return found;
  const LogState& state = it->second.state;
  std::uint64_t total = 0;
  for (const auto& [at, segment] : it->second.segments) {
    const Interval interval{at.first, at.second};
    if (interval.last < from) continue;
    if (!found.empty() && found.back().release.interval.last + 1 == interval.first)
      found.back().release.after = segment.before;
    if (total >= bytes_min || found.size() == kOldestMax) break;
    OldSegment item{{id, interval, segment.before, {}}, segment.readings, segment.bytes->size()};
    if (const Hash* after = state.hash_after(interval.last)) item.release.after = *after;
    total += item.bytes;
    found.push_back(std::move(item));
  }
  std::erase_if(found, [](const OldSegment& old) { return old.release.after == Hash{}; });
  return found;
}

Result<std::vector<OldSegment>> MemoryStore::first_arrived(std::uint64_t bytes_min) {
  std::map<std::uint64_t, std::pair<LogId, std::uint64_t>> arrivals;
  for (const auto& [id, log] : data_->logs) {
    if (id.track == kControlTrack) continue;
    for (const auto& [at, segment] : log.segments)
      arrivals[segment.arrived] = {id, segment.bytes->size()};
  }
  std::map<LogId, std::uint64_t> shares;
  std::uint64_t total = 0;
  for (const auto& [order, arrival] : arrivals) {
    if (total >= bytes_min) break;
    shares[arrival.first] += arrival.second;
    total += arrival.second;
  }
  std::vector<OldSegment> found;
  for (const auto& [id, share] : shares) {
    std::vector<OldSegment> old = collect_oldest(id, share);
    std::move(old.begin(), old.end(), std::back_inserter(found));
  }
  return found;
}

// ---- the medium: committed data survives everything ----

class MemoryMedium final : public Medium {
 public:
  MemoryMedium(std::uint64_t seed, std::optional<NodeId> authority)
      : random_(seed), authority_(authority) {}

  Result<std::unique_ptr<SimStore>> open(const NodeId& node, Epoch fresh_epoch,
                                         Verifier&) override {
    if (!data_) data_ = std::make_shared<Database>();
    const bool used = std::ranges::any_of(data_->logs, [&](const auto& log) {
      return log.first.node == node && log.first.epoch == data_->epoch &&
             log.second.state.head() > 0;
    });
    if (!used) data_->epoch = fresh_epoch;
    return std::unique_ptr<SimStore>(std::make_unique<MemoryStore>(data_, node, authority_));
  }
  void kill() override {}
  void cut_power() override { leave_stale(); }
  // A commit in progress may or may not have succeeded.
  void cut_power_before(std::uint64_t) override {
    if (random_.below(2) == 0) leave_stale();
  }
  void set_faults(const SimDisk::Faults&) override {}
  std::any backup() const override { return data_ ? Database(*data_) : Database{}; }
  void restore(const std::any& backup) override {
    data_ = std::make_shared<Database>(std::any_cast<const Database&>(backup));
  }
  void wipe() override { data_.reset(); }
  std::uint64_t bytes_written() const override { return 0; }

 private:
  // Detaches stores that are still open by copying the database. Their later writes go to the old
  // copy and are lost.
  void leave_stale() {
    if (data_ && data_.use_count() > 1) data_ = std::make_shared<Database>(*data_);
  }
  std::shared_ptr<Database> data_;
  Random random_;
  std::optional<NodeId> authority_;
};

}  // namespace

std::unique_ptr<Medium> make_memory_medium(std::uint64_t seed, std::optional<NodeId> authority) {
  return std::make_unique<MemoryMedium>(seed, authority);
}

}  // namespace dunlin::simulation
