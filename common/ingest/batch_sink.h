#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "common/base/time/time.h"
#include "common/formats/reading.h"
#include "dunlin/stream.h"

namespace dunlin::ingest {

// The current time for drivers that timestamp readings themselves. `time_us` is the node's
// clock. While it is `provisional`, it may be far off, and the boot's anchor corrects it later.
struct Stamp {
  std::int64_t time_us = 0;
  bool provisional = false;

  // Returns `time_us`, or nothing if the clock was never set.
  std::optional<UtcMicros> utc() const {
    return provisional && time_us < kEarliestPlausibleUtc ? std::nullopt : std::optional(time_us);
  }
};

// Receives the batches of SelfDefiningStreams, and may clean each reading before it joins one.
class BatchSink {
 public:
  virtual ~BatchSink() = default;

  // Appends readings to the log. Each row must have one value for each field of `schema`. An
  // unknown stream name defines a new stream. New fields or changed types create a new version of
  // the stream.
  //
  // Blocks while the log has no room. Returns `storage_full` and stores nothing when the disk limit
  // is reached. Returns `closed` when the node stops. An error with the reason `fields_dropped`
  // means that the stream had no room for some fields, and that the others are stored.
  virtual Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) = 0;

  // Like append(), but skips readings whose time and values are in the log already. Each row must
  // have a time. An input calls InputSink::position() first.
  virtual Result<void> append_new(const StreamSchema& schema, Rows rows) {
    return append(schema, std::move(rows), false);
  }

  // Like append(), for readings that have their source's times. A source may send these again, or
  // revise them. The sink of a running node makes each of them count once (sampling/repeats.h).
  virtual Result<void> append_dated(const StreamSchema& schema, Rows rows) {
    return append(schema, std::move(rows), false);
  }

  // Drivers do not call the next five functions; SelfDefiningStreams and hand_over() do.
  virtual bool cleans() const { return false; }
  // Applies the input's cleaning steps (inputs/cleaning/steps.h).
  // Returns false if they drop the reading.
  virtual bool clean(formats::Reading&) { return true; }
  // Applies the input's deadband. Returns false if it drops the cleaned reading.
  virtual bool is_news(const formats::Reading&, const Stamp&) { return true; }
  // Makes the deadband forget its values, because a reading that it has passed was not stored.
  virtual void forget_news() {}
  // Returns whether the input may use a stream that it has not used in this run. `quota_left` says
  // whether the input's own quota has room for it.
  virtual bool admits(const std::string& /*stream*/, bool quota_left) { return quota_left; }

  // Logs a malformed line, row or file, and adds `times` to the input's error count. `where` is the
  // position of the error, such as "data.csv:17".
  virtual void report(const std::string& where, const Error& error, std::uint64_t times = 1) = 0;

  // Says that stored readings may have wrong times. The status shows `why` for a day.
  virtual void doubt_times(const std::string& /*why*/) {}
};

}  // namespace dunlin::ingest
