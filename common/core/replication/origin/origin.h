#pragma once

#include <optional>
#include <vector>

#include "common/core/replication/link/summary_table.h"
#include "common/core/replication/origin/anchor_writer.h"
#include "common/core/replication/origin/entry_mover.h"

namespace dunlin::replication {

// Writes this node's own logs. Buffered readings are "cut" into an entry, which gets a sequence
// number and a hash. Entries become signed segments, and durable segments go to the Uplink. No peer
// sees an entry before it is durable, so the number of an entry lost in a crash can be reused.
//
// The state is in the parts below, of which each knows only those before it. The functions here
// involve several parts. For all else, call the part.
class Origin {
 public:
  // `options` must outlive the object.
  Origin(Context& context, Uplink& uplink, const OriginOptions& options);
  Origin(const Origin&) = delete;
  Origin& operator=(const Origin&) = delete;

  // Resumes this node's logs from their stored state. If no logs are stored, writes a first entry
  // with the node's key and name.
  void start(const Moment& now, const std::vector<Define>& streams, const std::vector<Lost>& lost,
             std::vector<UnanchoredBoot> unanchored);

  // Buffers readings for the next entry. On error, none of them is stored:
  // - `backpressure`: the buffer is full or old readings are being deleted; retry later.
  // - `storage_full`: a disk limit is reached and the track can delete nothing, or the buffer is
  //   full after a failed write.
  // - `invalid_argument`, `too_large`: the schema or a row is invalid or exceeds a size limit.
  Result<void> append(const Moment& now, const Append& append);
  void flush(const Moment& now);
  // Appends a table change as an entry and starts writing it. The replica outputs Changed when the
  // entry is durable, or was dropped because the node switched to new logs. Until then, further
  // calls return `backpressure`. An error changes nothing.
  Result<void> change(const Moment& now, const Change& change);
  // Begins a new epoch if this database may be a restored copy, as each change does.
  void expect_change(const Moment& now);
  // Writes the summaries of withheld `entries` in one commit. If the log refuses some, it releases
  // the entries instead.
  void add_summaries(const Moment& now, const LogId& log, Interval entries,
                     std::vector<SummaryRows> summaries);
  // Closes old logs of this node by recording the last entry of each. Starts any pending write.
  void end_logs(const Moment& now, const std::vector<Vector::Item>& logs);

  // Handles the result of a storage write. Returns false if this object did not request the write.
  bool on_write_finished(const Moment& now, const WriteFinished& finished);
  // Call it when gateways have acknowledged other entries than before.
  void on_acks_changed(const Moment& now);
  void on_deadline(const Moment& now);
  std::optional<Instant> next_deadline() const;

  // Returns whether the present epoch is durable, and no other database can have continued it.
  bool owns_epoch() const { return epochs_.settled() && !writer_.stores_epoch(); }

  const OwnTracks& tracks() const { return tracks_; }
  StreamTable& streams() { return streams_; }
  OwnWriter& writer() { return writer_; }
  AnchorWriter& anchors() { return anchors_; }
  Room& room() { return room_; }
  EntryMover& mover() { return mover_; }

 private:
  Result<void> take(const Moment& now, const Append& append);

  Context& c_;
  const OriginOptions& options_;
  OwnTracks tracks_;
  StreamTable streams_;
  Epochs epochs_;
  OwnWriter writer_;
  OwnLosses losses_;
  AnchorWriter anchors_;
  ReadingBuffer buffer_;
  Room room_;
  EntryMover mover_;
};

}  // namespace dunlin::replication
