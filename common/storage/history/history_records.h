#pragma once

#include <optional>
#include <set>
#include <string>

#include "common/base/sha256.h"
#include "common/base/time/time_span.h"
#include "common/core/log/entry.h"
#include "common/core/log/interval_set.h"
#include "common/core/log/log_id.h"

// The records of a gateway's history (docs/internals/history.md). Chunks, ranges and gaps are the
// data. They use no ids of one file, so they can be salvaged and sent. All else can be rebuilt.
namespace dunlin::storage {

// A series as its author wrote it. Corrections never change a key.
struct SeriesKey {
  // These values of `tags` stand for readings of any series, so that only their cells tell the
  // tags.
  static constexpr char kOverflow[] = "*";  // the index has no room for their series
  static constexpr char kUntimed[] = "?";  // their UTC is unknown; their `times` say when they came

  NodeId node;
  std::string stream;
  std::string tags;  // as tags_json() writes them

  bool is_mixed() const { return tags.size() == 1; }
  auto operator<=>(const SeriesKey&) const = default;
};

// All gateways through which a copy has come. Without any, this gateway has verified the author's
// signature.
using Senders = std::set<NodeId>;

// What the readings of a chunk have in common, and where they lie.
struct ChunkMeta {
  LogId log = {};
  std::uint64_t definition = 0;
  std::optional<std::uint64_t> boot = {};  // as in ChunkShape
  TimeSpan times = {};                     // UTC
  Interval entries = {};                   // the readings are of some of these entries
  std::uint64_t readings = 0;
  Senders senders = {};
};

// Readings of one series and log as they were written, or the rollups that have replaced them.
struct ChunkRecord : ChunkMeta {
  std::string stream = {}, tags = {};  // as in SeriesKey
  bool rollup = false;
  Bytes body = {};  // see codec/chunk.h, or series/rollup_codec.h

  SeriesKey key() const { return {log.node, stream, tags}; }
};

// Consecutive entries of a log that history has taken in. Each of their readings is in a chunk, was
// purged, or lies in a Gap. The ranges of a log are disjoint.
struct EntryRange {
  LogId log = {};
  Interval entries = {};
  TimeSpan times = {};  // of the readings whose UTC is known
  std::uint64_t readings = 0;
  Duration arrived = {};  // by Arrivals::running(), which no jump of the clock moves
  UtcMicros arrived_utc = 0;
  Hash before = {};  // the hash of the entry before the first; zeros if it is unknown
  Senders senders = {};
  bool thinned = false;  // its clocks are only as exact as the known corrections need
};
// The logical clocks of a range, by entry. Each holds until the next one.
using EntryClocks = std::vector<std::pair<Seq, Hlc>>;

// Says which readings history lacks, and why.
struct Gap {
  enum class Reason {
    age,          // retention by age
    size,         // a bound on the disk
    late,         // points came for times that had only rollups
    damaged,      // they failed their checksum
    rolled_back,  // their rollups also counted entries that are no longer valid
    missing,      // another gateway has them, or had them
  };
  std::int64_t id = 0;    // in this file; not a part of the record
  SeriesKey series = {};  // an empty `stream` or `tags` stands for any
  TimeSpan times = {};
  Reason reason = Reason::age;
  bool rolled_up = false;  // rollups stand for the readings
  std::uint64_t readings = 0;
  UtcMicros at = 0;  // when it last grew
  // Set if a peer may still have the readings. They are of some of these entries.
  std::optional<LogId> log = {};
  Interval entries = {};

  bool is_retention() const { return reason == Reason::age || reason == Reason::size; }
};

// ---- the index ----

// A hash of all that can change how written readings show (series/resolver.h). What was derived
// under another stamp than a reader's is of no use to that reader.
using Stamp = std::uint64_t;
inline constexpr Stamp kUnresolved = 1;  // equals no reader's stamp

struct SeriesInfo {
  enum class Content { nothing, rollups, readings };

  std::int64_t id = 0;
  SeriesKey key = {};
  UtcMicros time_max = kAllTimes.first;
  std::int64_t span_max = 0;  // no chunk spans more microseconds
  TimeSpan dirty = {};        // covers what has changed since the next members were derived
  Stamp stamp = kUnresolved;
  Content content = Content::readings;  // what queries find
  Bytes newest = {};                    // see series/newest.h; empty if it is unknown
};

struct ChunkInfo : ChunkMeta {
  // Compaction splits a chunk until one state holds for all its readings.
  enum class State {
    visible,
    rollup,
    shadowed,  // later points or corrections hide them; they stay for an undo
    late,      // they are points for times that have only rollups
    purged,    // they are about to be deleted
  };
  std::int64_t id = 0, series = 0;
  std::uint64_t bytes = 0;  // of the record
  Stamp stamp = kUnresolved;
  // These members hold only under `stamp`, but a rollup always stays one.
  State state = State::visible;
  std::string shown_tags = {};  // JSON, if corrections have changed the tags
  std::uint64_t fields = 0;     // a bit for each field with values, modulo 64
  bool has_patch = false, has_hours = false;
  bool sparse = false;  // its rollups would be no smaller than its readings

  bool has_readings() const { return state != State::rollup; }
};

// Sums up the ranges of a log.
struct Coverage {
  IntervalSet entries = {};
  TimeSpan times = {};
};

// These functions exist for all types above but SeriesKey and ChunkMeta. The bytes begin with the
// type and end with a checksum. decode_record() takes any input, and returns `corrupt`.
template <typename Record>
Bytes encode_record(const Record& record);
template <typename Record>
Result<Record> decode_record(ByteView bytes);

}  // namespace dunlin::storage
