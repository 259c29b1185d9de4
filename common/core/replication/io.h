#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <variant>
#include <vector>

#include "common/base/time/node_clock.h"
#include "common/core/log/stored.h"
#include "common/core/replication/messages.h"
#include "common/core/replication/receive/prepared.h"

namespace dunlin::replication {

// All inputs and outputs of a replica, as plain values. A driver (node::Node or the simulation)
// connects them to a clock, a store and a transport.

using Token = std::uint64_t;   // identifies a write or a read until it has finished
using Ticket = std::uint64_t;  // identifies an append; each one is greater than the last

// Identifies a cell (a group of nodes that share MQTT topics) by its index in
// ReplicaOptions::cells.
using CellIndex = std::uint32_t;
inline constexpr CellIndex kEveryCell = 0xffffffff;

enum class TopicClass : std::uint8_t { hello, gate, authority, gossip, live, bulk, inbox };
// Returns the topic on which a node announces itself. A node that stores others' logs uses the
// topic `gate`, which all nodes read. The rest use `hello`, which only those storing nodes read.
inline TopicClass presence_topic(bool keeps_others) {
  return keeps_others ? TopicClass::gate : TopicClass::hello;
}
// Returns whether the broker keeps the last message of such a topic for later subscribers.
inline bool is_retained(TopicClass topic) {
  return topic <= TopicClass::authority;
}

// ---- inputs ----

// Appends readings to this node's log. The replica outputs Durable once they are committed.
struct Append {
  StreamSchema schema;
  Rows rows;
  bool provisional = false;  // the boot's anchor will correct the rows' times (Moment)
  Ticket ticket = 0;
  Instant since = {};       // when the caller submitted the readings; 0: now
  std::int64_t import = 0;  // if not 0, the id of an import (log/import_marks.h); needs UTC
  std::string token = {};   // as in Define
  std::optional<std::uint64_t> boot = {};  // that of provisional times; by default the present one
  // If not 0, the rows have consecutive numbers from this one on, by which a Write names them.
  Seq first_row = 0;

  Interval row_numbers() const { return {first_row, first_row + rows.size() - 1}; }
};
// A change of the shared tables (docs/internals/tables.md). It is valid only in `log`, because it
// stores a counter column as the running total of all increments made in that log.
struct Change {
  LogId log;
  TableOp op;
  bool of_snapshot = false;  // the snapshot will replace earlier changes, and so free room
  // Set for a delete, a drop or a repeat, which the size limit must not stop. The stored rows bound
  // the size of all such changes.
  bool passes_limit = false;
};
struct ExpectChange {};  // see ChangeLog::expect_change()
struct Flush {};         // turns all buffered readings into log entries now
struct LinkUp {};
struct LinkDown {};
// Reports what has crossed an agent's link since the start, and what still waits to be sent.
struct LinkUsed {
  std::uint64_t total_bytes = 0, unsent_bytes = 0;
  bool operator==(const LinkUsed&) const = default;
};
// Makes an agent send its stored readings now, whatever its schedule, and ask for Acks. A peer
// sends the Acks that it has put off.
struct SendNow {};
struct Received {
  TopicClass topic = TopicClass::gossip;
  // The node id in the MQTT topic: the sender, or the certificate authority if this is its log.
  NodeId topic_node;
  Bytes payload;
  bool retained = false;  // the broker had retained this message, so it may be old
  CellIndex cell = 0;
  Prepared prepared = {};  // results of decoding and verifying `payload` in advance
};
struct WriteFinished {
  Token token = 0;
  Result<std::vector<WriteOutcome>> outcomes;  // one outcome for each segment that was written
};
struct ReadFinished {
  Token token = 0;
  Result<std::vector<StoredSegment>> segments;
};
struct OldestListed {
  Token token = 0;
  Result<std::vector<OldSegment>> segments;
};
struct StorageUsed {
  std::uint64_t bytes = 0;             // size of the database's contents
  std::uint64_t spare = 0;             // unused bytes within the database file
  std::uint64_t disk_free = 0;         // free bytes on the file system, minus a reserve for the WAL
  std::uint64_t written = 0;           // bytes that this process has written to disks
  std::map<LogId, std::uint64_t> own;  // size of each data log that this node has written
  std::map<NodeId, std::uint64_t> tables = {};  // size of each other node's changes of tables
  // The size of this node's changes. A gateway leaves it out, because it must always be able to
  // write the rules and deletions that make room.
  std::optional<std::uint64_t> own_tables = {};
  // Set if the size limit is the default one. Tables, and entries that no other node has confirmed,
  // may exceed that limit while this many bytes of the file system stay free.
  std::optional<std::uint64_t> free_beyond_limit = {};

  // Returns how many more bytes the database can store while `left` bytes of the file system stay
  // free. Includes the unused space inside the database file.
  std::uint64_t room(std::uint64_t left) const {
    return spare + (disk_free > left ? disk_free - left : 0);
  }
  // Returns the size that such entries may give the database under `limit`; 0 means none.
  std::uint64_t stretched(std::uint64_t limit) const {
    if (limit == 0 || !free_beyond_limit) return limit;
    return std::max(limit, bytes + room(*free_beyond_limit));
  }
  // Returns how many bytes to delete under `limit`, even of such entries. Deletions are infrequent,
  // because each frees 1/32 of the limit. A database that has grown only stops growing.
  std::uint64_t excess(std::uint64_t limit) const {
    const std::uint64_t step = limit / 32;
    if (limit == 0 || bytes <= limit) return 0;
    if (!free_beyond_limit) return std::max(bytes - limit, step);
    return room(*free_beyond_limit) < step / 2 ? step : 0;
  }
};
// Asks the replica to delete old segments. It keeps its own readings until they are acknowledged.
// Node metadata and table changes are exempt from age and size limits. Table changes are deleted
// with the reason `compacted` once a later snapshot has replaced them.
struct Retire {
  enum class Reason { age, bytes, purge, compacted };
  std::vector<OldSegment> segments;
  Reason reason = Reason::age;
};
// Asks the replica to retry refused segments that an operator has released from quarantine.
struct Reconsider {
  std::vector<Quarantined> refused;
};
// A segment that an operator imports from a file. The replica answers with Imported.
struct Import {
  std::shared_ptr<const Bytes> segment;
  Bytes certificate;  // the author's certificate; may be empty if the gateway has it
};
struct DeadlinePassed {};

using Input = std::variant<Append, Change, Flush, LinkUp, LinkDown, Received, WriteFinished,
                           ReadFinished, OldestListed, StorageUsed, Retire, Reconsider, Import,
                           LinkUsed, LinkOrder, SendNow, ExpectChange, DeadlinePassed>;

// ---- outputs ----

// Asks storage to commit these changes and to answer with WriteFinished. The changes to one node's
// logs are atomic, and their answers arrive in commit order. After an error the replica assumes
// that nothing was stored, although the commit may have succeeded.
//
// New data (the live lane) overtakes queued backlog (the bulk lane); each lane keeps its own order.
// Queued writes may share a commit, unless Changes::stands_alone() is true.
struct Write : Changes {
  Token token = 0;
  Lane lane = Lane::live;
  IntervalSet rows = {};  // the numbered rows of appends that this write stores
};
// Asks storage for the segments that overlap `interval`, newest first.
struct Read {
  Token token = 0;
  LogId log;
  Interval interval;
  std::uint64_t bytes_max = 0;
  Lane lane = Lane::live;
};
struct ListOldest {
  Token token = 0;
  LogId log;
  std::uint64_t bytes_min = 0;
  Seq from = 1;  // skip segments that end before this entry
};
struct Send {
  TopicClass topic = TopicClass::gossip;
  NodeId target;  // the recipient of a direct message, else the node named in the topic
  Bytes payload;
  Lane lane = Lane::live;
  std::string_view message;  // the message type, as a label for metrics
  CellIndex cell = kEveryCell;
};
// Reports that all appends up to number `ticket` are on disk or were refused for good. An append
// that was refused with `backpressure` is still open, because its caller will retry it.
struct Durable {
  Ticket ticket = 0;
};
// Reports that a change of the shared tables is now on disk as a log entry.
struct Changed {
  LogId log;
  Seq seq = 0;  // the log entry of the change; 0 if it was dropped because its log was replaced
};
// Reports that the logs of table changes have changed, so the SQL tables must be updated from them.
struct TablesBehind {};
// Reports that this node has committed entries of another node's log.
struct Replicated {
  LogId log;
  Hlc hlc;  // logical timestamp of the newest entry
  Seq last = 0;
  std::uint64_t entries = 0;
  std::uint64_t readings = 0;
  UtcMicros earliest = 0;  // time of the earliest reading; 0 if unknown
};
struct Imported {
  Result<bool> stored;  // false: the node already had these entries
};
// An event for the program's diagnostic log.
struct Notice {
  enum class Kind {
    refused,
    fork,
    epoch_begun,
    clone,
    revoked,
    flush_late,
    former_backlog_late,     // a copy has offered entries of a former key for minutes
    former_backlog_settled,  // no such entry waits; may come without the notice above
    lost,
    reduced,
    cut,             // a peer has dropped the oldest readings at its size limit
    labels_dropped,  // the detail is the name of the stream
    peer_up,
    peer_down,
    caught_up,
    storage_failed
  } kind;
  NodeId node;  // the node that the event concerns
  std::string detail;
};

// The runtime passes a GatewayTime to its NodeClock, and then steps the replica with
// DeadlinePassed.
using Output = std::variant<Write, Read, ListOldest, Send, Durable, Changed, Replicated, Notice,
                            TablesBehind, Imported, GatewayTime>;

}  // namespace dunlin::replication
