#pragma once

#include <map>
#include <optional>
#include <set>
#include <vector>

#include "common/core/codec/lineage.h"
#include "common/core/replication/origin/stream_table.h"
#include "common/core/replication/send/uplink.h"

namespace dunlin::replication {

// Consecutive entries of a log with consecutive ids.
struct IdRange {
  Interval entries;
  EntryId id;  // of the first
};

// Says what becomes of the entries that leave a diverged log.
struct MovePlan {
  Seq last = 0;                // the entries up to this one stay
  Seq needs_max = UINT64_MAX;  // the last entry of track 0 that stays
  std::vector<IdRange> ids;    // ascending; empty if unknown
  IntervalSet delivered;       // the gateway has them or knows them lost, so they only go
  IntervalSet elsewhere;       // the gateway has them in another log
  IntervalSet doubtful;        // they move, though the gateway may have them
  Hlc uncompared{};            // so do all entries before this clock
  IntervalSet accounted;       // their loss is no news to the gateway
  // The lost readings that the gateway counts, by the last entry of their range.
  std::map<Seq, std::uint64_t> counted;
  std::map<Interval, std::uint64_t> declared;  // our lost readings, as the ranges have grown
  std::map<Seq, Op> moved_before;              // the Lineages with clocks, by their first entry
  // The streams that the present epoch defines as the old one did. Nothing stands for all.
  std::optional<std::set<std::uint64_t>> streams;
  std::map<std::uint64_t, TimeAnchor> anchors;  // of the old epoch, by boot

  std::optional<EntryId> id_of(Seq seq) const;
};

// Finds out which entries of this database a gateway has, in whichever log and however long ago it
// truncated them ("The identity of an entry" in replication.md). The caller brings the segments.
class Survey {
 public:
  Survey(Context& context, const OwnTracks& tracks, const StreamTable& streams)
      : c_(context), tracks_(tracks), streams_(streams) {}

  // Starts over, but keeps what it has fetched of logs that have not changed.
  void begin(const Uplink::Report& report);

  struct Want {
    LogId log;
    IntervalSet entries;
    bool own = false;  // from our disk, and not from the gateway
  };
  // Returns what to bring next, or null at the end. The pointer lasts until the next call.
  const Want* next();
  // Takes a segment for the present Want. Returns false if it is not wanted, or not our key's.
  bool take(ByteView segment);
  // Does without the rest of the present Want.
  void skip() { wants_.pop_back(); }

  // Returns what the gateway has said of a log; the head is 0 if it lacks the log.
  Vector::Item said_of(const LogId& log) const;
  // Returns whether the head of the gateway's copy is declared lost.
  bool ends_with_loss(const LogId& log) const;
  // Returns up to where, and at most `last`, both copies of a log have entries with equal ids.
  // Returns nothing if the ids of a copy are unknown.
  std::optional<Seq> last_shared(const LogId& log, Seq last) const;
  // Returns whether we would deliver entries of this log that the gateway has in another one.
  bool has_duplicates(const LogId& log) const;
  // Plans the repair of a log of data whose entries up to `shared` are those of the gateway's copy.
  MovePlan plan(const LogId& log, Seq shared) const;
  // Returns whether gateways have entries of this log both in it and in another one.
  bool has_arrived_twice(const LogId& log) const;

  std::set<std::string> doubts;  // the streams of the marks that the repair has yet to write

 private:
  // What we have read of one copy of a log. All but `needs` is about track 0.
  struct Copy {
    std::optional<Seq> needs;  // of the newest segment
    IntervalSet read;
    std::uint64_t first_run = 0;
    std::map<Track, std::map<Interval, std::uint64_t>> declared;  // see MovePlan
    std::map<Track, std::map<Seq, Op>> moved_before;
    std::vector<std::pair<Seq, Lineage>> lineage;                  // with the entry that has it
    std::set<std::uint64_t> streams;                               // as in MovePlan
    std::map<std::uint64_t, TimeAnchor> anchors;                   // likewise; only in our own copy
    std::map<LogId, std::pair<Seq, std::vector<LostRange>>> lost;  // the newest, with its entry
  };
  using Copies = std::map<LogId, Copy>;

  void note(Copy& copy, const LogId& log, const Entry& entry) const;
  static std::vector<IdRange> ids_in(const Copies& copies, const LogId& log, Seq head, Seq needs,
                                     std::optional<Lineage> newest = {});
  std::vector<IdRange> own_ids(const LogId& log) const;
  std::vector<IdRange> their_ids(const LogId& log) const;
  std::vector<LostRange> their_losses(const LogId& log) const;

  Context& c_;
  const OwnTracks& tracks_;
  const StreamTable& streams_;
  Uplink::Report report_;
  Copies own_, theirs_;
  std::vector<Want> wants_;  // the last one is next
};

}  // namespace dunlin::replication
