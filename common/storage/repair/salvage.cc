#include "common/storage/repair/salvage.h"

#include <algorithm>
#include <map>
#include <sstream>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/chain.h"
#include "common/storage/meta.h"
#include "common/storage/repair/remains.h"

namespace dunlin::storage {

namespace {

constexpr std::size_t kBatch = 64;

class Salvager {
 public:
  Salvager(Remains& remains, const NodeId& node, LogStore& fresh, Verifier& verifier,
           LogStore::Salvage& report)
      : remains_(remains), node_(node), fresh_(fresh), verifier_(verifier), report_(report) {}

  Result<void> run() {
    // The logs of members do not say who they are.
    if (fresh_.options().authority) batch_.members = std::move(remains_.members);
    // Read the nodes' logs of metadata first, because they hold the public keys that verify the
    // other logs.
    for (const bool control : {true, false}) {
      for (const Remains::Place& place : remains_.segments) DUNLIN_TRY(take(place, control));
    }
    DUNLIN_TRY(flush());
    DUNLIN_TRY(take_vouched());
    DUNLIN_TRY(take_states());
    std::int64_t running = 0;
    std::istringstream marks(remains_.meta["arrivals"]);
    for (std::int64_t time = 0, segment = 0; marks >> time >> segment;) running = time;
    DUNLIN_TRY(fresh_.pass(Duration(running), {}));
    if (!fresh_.options().history) return {};
    DUNLIN_TRY(salvage_history(remains_, node_, fresh_));
    // New points must replace the salvaged ones, even if the wall clock is behind.
    Hlc kept;
    std::istringstream(remains_.meta["hlc"]) >> kept.value;
    const std::string clock = std::to_string(std::max(kept, own_clock_).value);
    return fresh_.change_history([&](Connection& db) { return write_meta(db, "hlc", clock); });
  }

 private:
  // A segment whose signature does not verify.
  struct Doubtful {
    LogId log;
    Seq first = 0, last = 0;
    Hash before{}, after{};
    Remains::Place place;
  };

  void learn_keys(const std::vector<Entry>& entries, const NodeId& node) {
    for (const Entry& entry : entries) {
      for (const Op& op : entry.ops) {
        const auto* open = std::get_if<Open>(&op);
        if (open != nullptr && node_id_of(open->public_key) == node)
          remains_.keys[node] = open->public_key;
      }
    }
  }

  Result<void> take(const Remains::Place& place, bool control) {
    const Bytes bytes = remains_.read(place);
    const Result<SegmentHeader> header = parse_segment(bytes);
    if (!header.ok()) {
      report_.refused += control ? 1 : 0;
      return {};
    }
    if ((header->log.track == kControlTrack) != control) return {};
    Result<DecodedSegment> decoded = decode_segment(*header);
    if (!decoded.ok()) {
      report_.refused++;
      return {};
    }
    if (control) learn_keys(decoded->entries, header->log.node);
    const auto key = remains_.keys.find(header->log.node);
    const Bytes statement = head_statement(header->log, header->last, decoded->info.after);
    if (key == remains_.keys.end() ||
        !verifier_.verify(key->second, statement, header->signature).ok()) {
      const SegmentInfo& info = decoded->info;
      doubtful_.push_back({info.log, info.first, info.last, info.before, info.after, place});
      report_.refused++;
      return {};
    }
    return add(bytes, *std::move(decoded));
  }

  // Recovers segments whose signature does not verify, if the hash chain links them to a verified
  // successor. Replication accepts such segments, too. Works from newest to oldest, so that each
  // recovered segment can authenticate its predecessor.
  Result<void> take_vouched() {
    std::sort(doubtful_.begin(), doubtful_.end(), [](const Doubtful& a, const Doubtful& b) {
      return a.log != b.log ? a.log < b.log : a.last > b.last;
    });
    // For each recovered segment, holds the hash with which the preceding segment must end.
    std::map<std::pair<LogId, Seq>, Hash> vouched;
    for (const Doubtful& item : doubtful_) {
      const LogState* state = fresh_.state(item.log);
      const Hash* verified = state == nullptr ? nullptr : state->hash_before(item.last + 1);
      const auto here = vouched.find({item.log, item.last + 1});
      const bool proven = (verified != nullptr && *verified == item.after) ||
                          (here != vouched.end() && here->second == item.after);
      if (!proven) continue;
      const Bytes bytes = remains_.read(item.place);
      const Result<SegmentHeader> header = parse_segment(bytes);
      if (!header.ok()) continue;
      Result<DecodedSegment> decoded = decode_segment(*header);
      if (!decoded.ok() || decoded->info.after != item.after) continue;
      vouched[{item.log, item.first}] = item.before;
      report_.refused -= 1;
      DUNLIN_TRY(add(bytes, *std::move(decoded)));
    }
    return flush();
  }

  Result<void> add(const Bytes& bytes, DecodedSegment decoded) {
    const bool control = decoded.info.log.track == kControlTrack;
    if (decoded.info.log.node == node_) own_clock_ = std::max(own_clock_, decoded.info.hlc_last);
    SegmentRecord record{std::move(decoded.info), std::make_shared<const Bytes>(bytes), {}};
    if (control) record.control = std::move(decoded.entries);
    batch_.segments.push_back(std::move(record));
    return batch_.segments.size() < kBatch ? Result<void>{} : flush();
  }

  Result<void> flush() {
    DUNLIN_ASSIGN(const std::vector<WriteOutcome> outcomes, fresh_.commit(batch_));
    for (std::size_t i = 0; const SegmentRecord& record : batch_.segments) {
      if (outcomes[i++].kind == WriteOutcome::Kind::duplicate) continue;
      report_.segments += 1;
      report_.entries += record.info.last - record.info.first + 1;
    }
    batch_ = {};
    return {};
  }

  // Restores which entries were acknowledged or deliberately deleted. Only the column `logs.state`
  // records that. Ignores a state that contradicts the salvaged entries.
  Result<void> take_states() {
    Changes changes;
    for (const auto& [id, state] : remains_.states) {
      const LogId& log = state.id();
      if (!agrees(state, fresh_.state(log))) continue;
      for (const Interval& interval : state.released().intervals()) {
        if (interval.last <= state.head()) changes.releases.push_back({log, interval, {}, {}});
      }
      if (!state.acked().empty()) changes.acks.push_back({log, state.acked()});
      DUNLIN_TRY(append_empty_entry(state, changes));
    }
    DUNLIN_TRY(fresh_.commit(changes));
    return {};
  }

  // Appends an empty entry to an own log whose newest readings are destroyed. Gateways then see
  // them as a gap, because only a segment proves the head of a log.
  Result<void> append_empty_entry(const LogState& state, Changes& changes) {
    const LogId& log = state.id();
    Signer* const signer = fresh_.options().signer;
    const LogState* const salvaged = fresh_.state(log);
    const Hash* const hash = state.hash_after(state.head());
    if (signer == nullptr || log.node != node_ || is_kept_whole(log.track) ||
        log.track == kWithheldTrack || hash == nullptr || state.acked().contains(state.head()) ||
        (salvaged != nullptr && salvaged->head() == state.head()))
      return {};
    // The newest segment's `needs` tells which Lineages apply to the log.
    const LogState* const control = fresh_.state(log.control());
    const Seq needs = std::max<Seq>(control == nullptr ? 0 : control->complete(), 1);
    Chain chain;
    DUNLIN_TRY(chain.add({state.head() + 1, own_clock_, {}}, *hash));
    DUNLIN_ASSIGN(auto built, build_segments(log, *hash, needs, chain, *signer));
    changes.segments.push_back(std::move(built.front()));
    return {};
  }

  static bool agrees(const LogState& state, const LogState* salvaged) {
    if (salvaged == nullptr) return true;
    const IntervalSet held = state.held();
    return std::all_of(salvaged->runs().begin(), salvaged->runs().end(),
                       [&](const LogState::Run& run) {
                         const Hash* before = state.hash_before(run.first);
                         const Hash* after = state.hash_after(run.last);
                         return held.contains({run.first, run.last}) &&
                                (before == nullptr || *before == run.before) &&
                                (after == nullptr || *after == run.after);
                       });
  }

  Remains& remains_;
  const NodeId node_;
  LogStore& fresh_;
  Verifier& verifier_;
  LogStore::Salvage& report_;
  Hlc own_clock_;
  std::vector<Doubtful> doubtful_;
  Changes batch_;
};

}  // namespace

Result<void> salvage(const std::string& path, const NodeId& node, LogStore& fresh,
                     Verifier& verifier, LogStore::Salvage& report) {
  // A free page of a gateway may have readings that other chunks hold by now, or that are purged.
  DUNLIN_ASSIGN(Remains remains, Remains::find(path, !fresh.options().history));
  Result<void> done = Salvager(remains, node, fresh, verifier, report).run();
  if (done.ok() || done.error().code != Errc::storage_full) return done;
  if (fresh.options().history) {
    return {Errc::storage_full, path +
                                    " is damaged, and its repair needs room for a second file of "
                                    "its size; free that much, or restore a backup"};
  }
  report.reason += "; the disk had no room for all readings that could be salvaged";
  return {};
}

}  // namespace dunlin::storage
