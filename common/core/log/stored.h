#pragma once

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/time/time_span.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/segment.h"

namespace dunlin {

// Types passed between the replication code and the storage layer.

// Stored metadata about a node.
struct KnownNode {
  NodeId node;
  Bytes public_key;
  std::string name;
  Bytes certificate = {};  // signed by the fleet's authority; empty if the fleet has none
  Bytes presence = {};     // as the last write had it in Changes::presence; empty if none did
};

// A boot of this node whose readings have provisional times, and wait for their anchor.
struct UnanchoredBoot {
  std::uint64_t boot = 0;
  TimeSpan times = {};          // provisional
  UtcMicros after = 0;          // the logical clock before the boot; 0 if unknown
  std::set<Epoch> epochs = {};  // those that have the readings
  bool operator==(const UnanchoredBoot&) const = default;
};

// Entries to delete from the disk: whole stored segments, with the chain hashes at both ends.
struct Release {
  LogId log;
  Interval interval;
  Hash before{};  // hash of the entry just before the deleted range
  Hash after{};   // hash of the last entry
};

// The entries that gateways have acknowledged in one of this node's logs.
struct Acked {
  LogId log;
  IntervalSet acked;
};

// Truncates one of this node's logs after entry `last`, which must end a segment. The node does
// this when its log has forked, or when it will fetch the removed entries again.
struct Rollback {
  LogId log;
  Seq last = 0;
  Hash hash{};  // hash of the last entry to keep, or the log's initial hash if none is kept
};

// A rejected segment, stored for an operator to inspect.
struct Quarantined {
  NodeId peer;  // the peer that sent the segment, or the node that supposedly wrote it
  Errc reason = Errc::malformed;
  std::string detail;
  UtcMicros at = 0;
  std::shared_ptr<const Bytes> bytes;
  std::int64_t id = 0;  // row id in the table `quarantine`; 0 until stored
};

// The position up to which this node has stored the readings of an input source.
struct ReadSource {
  std::string name;
  SourcePosition position;
};

// All changes of one storage transaction. They are applied in this order: `epoch`, `rollbacks`,
// `releases`, `segments`, `acks`, `members`, `revocations`, `refused`, `presence`.
struct Changes {
  std::vector<SegmentRecord> segments = {};
  std::vector<Release> releases = {};
  std::vector<Acked> acks = {};
  std::vector<Rollback> rollbacks = {};
  std::vector<KnownNode> members = {};  // newly admitted nodes
  // Copies of the certificate authority's revocations. A gateway with several database files stores
  // them in the files that lack the authority's log.
  std::vector<std::pair<Hlc, Revoke>> revocations = {};
  std::vector<Quarantined> refused = {};
  std::vector<std::int64_t> settled = {};  // ids of refused segments to remove from quarantine
  std::vector<std::pair<NodeId, Bytes>> presence = {};  // each is an encoded replication::Presence
  std::vector<ReadSource> sources = {};
  std::optional<Epoch> epoch = {};  // set if this node starts a new generation of logs
  std::optional<Bytes> link = {};   // replaces what an agent remembers about its link

  // Returns whether these changes need a commit of their own.
  bool stands_alone() const { return epoch || !rollbacks.empty(); }
  // Adds the changes of another commit. stands_alone() must be false for both.
  void append(const Changes& more) {
    segments.insert(segments.end(), more.segments.begin(), more.segments.end());
    releases.insert(releases.end(), more.releases.begin(), more.releases.end());
    acks.insert(acks.end(), more.acks.begin(), more.acks.end());
    members.insert(members.end(), more.members.begin(), more.members.end());
    revocations.insert(revocations.end(), more.revocations.begin(), more.revocations.end());
    refused.insert(refused.end(), more.refused.begin(), more.refused.end());
    settled.insert(settled.end(), more.settled.begin(), more.settled.end());
    presence.insert(presence.end(), more.presence.begin(), more.presence.end());
    sources.insert(sources.end(), more.sources.begin(), more.sources.end());
    if (more.link) link = more.link;
  }
};

// The result of handing a segment to storage.
struct WriteOutcome {
  // `won` means that the segment conflicted with stored entries and has replaced them. The log now
  // ends with this segment. Storage keeps the replaced entries in the table `forks`.
  enum class Kind { stored, duplicate, fork, won } kind = Kind::stored;
  Seq fork_seq = 0;  // the first entry in which the two versions of a forked log differ
  // Set if this fork needs no report: it was recorded before, or the log has too many recorded
  // forks.
  bool known = false;
  std::string name = {};  // the present name of the log's node, if the segment may have changed it
};

struct StoredSegment {
  Interval interval;
  Bytes bytes;
};

// A stored segment that retention may delete.
struct OldSegment {
  Release release;
  std::uint64_t readings = 0;
  std::uint64_t bytes = 0;
  // Another node whose snapshot replaces these changes of tables. It needs the operator's rights.
  std::optional<NodeId> replaced_by = {};
};

}  // namespace dunlin
