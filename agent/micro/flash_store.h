#pragma once

#include "control_log.h"
#include "flash_ring.h"
#include "reading_batch.h"

namespace dunlin::micro {

struct Interval {
  uint64_t first, last;
};

// Everything durable but the entries. A checkpoint stores it, and later records
// advance it.
struct State {
  Chain chain;
  uint64_t epoch;
  uint64_t acked[2];    // for each track: all entries up to here are acknowledged or declared lost
  uint64_t sent;        // no later reading has left the device
  uint64_t boot;        // counts the restarts of the clock, from 1
  uint64_t utc_offset;  // UTC minus the clock, in milliseconds; 0 if unknown
  uint64_t clock_ms;    // when the last record was written
  uint64_t unanchored;  // 1 if readings of this boot await a TimeAnchor
  uint64_t catalog[2];  // the positions of its two latest copies, the older one first
  uint64_t lost;        // readings that were declared lost
  uint64_t synced_at;   // the clock when the agent last learned the time, or earlier
  uint64_t ended;       // how many boots just before this one await an estimated TimeAnchor
  uint64_t elapsed_ms;  // how long they ran; while UTC is unknown, times count on from there
  struct {
    uint64_t head, stamp;
    uint64_t sent;  // no later entry has left the device
    Hash hash;
  } control;  // the end of track 0
};

// The agent's two logs in the flash. After a failure of the flash or of a hash, mount() recovers
// them as after a power cut. So call mount() before any other function.
class Store {
 public:
  explicit Store(const dunlin_micro_config& config);

  // Returns true once after the clock has gone backwards. The next mount() then begins a new boot.
  bool notice_clock_restart();
  Result mount();
  Result append(size_t stream, const dunlin_micro_value* values, size_t count);
  // Sets the time at which the clock showed 0. Ignores a change within `uncertainty_ms`.
  // Estimates the anchors of earlier boots that ended without the time.
  Result set_utc_offset(uint64_t offset, uint64_t uncertainty_ms);
  // Allows sending all entries of a track so far.
  Result release(uint8_t track);
  Result acknowledge(uint64_t control, uint64_t readings);
  Result declare_lost(uint8_t track, const Interval& entries);
  // Begins new logs. The unacknowledged readings become their first entries, which cannot be read.
  Result begin_epoch();

  // Fills batch() with the newest readable entries from `first` to `last`; it may stay empty. Sets
  // `unreadable` to the first of the entries up to `last` that are dropped or damaged, else to last
  // + 1.
  Result read(uint64_t first, uint64_t last, uint64_t& unreadable);
  // Finds an entry of track 0, which may then point into batch(). Sets `unreadable` as read() does,
  // but the catalog may have some of the entries before `seq`.
  Result read_control(uint64_t seq, ControlEntry& entry, uint64_t& unreadable);
  Batch& batch() { return batch_; }
  // Returns how many more bytes fit before the ring drops an unacknowledged reading.
  uint64_t free_bytes();

  bool write_failed() const { return write_failed_; }    // until a write succeeds
  bool hash_failed() const { return hashes_.failed(); }  // nothing is written until mount()
  const State& state() const { return state_; }
  const Catalog& catalog() const { return catalog_; }
  const FlashRing& ring() const { return ring_; }
  const NodeId& node() const { return node_; }
  LogId log(uint8_t track) const;
  uint64_t clock_ms() const;  // goes backwards only in notice_clock_restart()
  uint64_t utc_ms() const;    // 0 if unknown

 private:
  class Replay;

  Result read_error() const;
  Result recover();
  void replay_newest();
  Result restore_catalog();
  uint64_t load_catalog(uint64_t position);
  uint64_t seek(Replay& replay, uint8_t track, uint64_t seq);
  // Dates the boot `back` before this one: its time `time_ms` was `offset` earlier than UTC.
  Result add_anchor(uint64_t back, uint64_t time_ms, uint64_t offset, uint64_t uncertainty_ms);
  Result define(size_t stream);
  Result add_control(Writer& operation, uint64_t lost = 0);
  Result write_named(FlashRing::Kind kind, const Bytes& body);
  Result copy_catalog();
  Result keep_catalog();
  Result checkpoint();
  Result commit();
  bool append_checkpoint();
  Result write(FlashRing::Kind kind, const Bytes& body);

  const dunlin_micro_config& config_;
  HashMonitor hashes_;
  NodeId node_;

  bool mounted_ = false;
  bool clock_restarted_;
  bool needs_checkpoint_ = false;
  bool write_failed_ = false;
  bool after_cut_ = false;  // the last write may have been torn
  mutable uint64_t latest_clock_ms_ = 0;
  State state_{};
  FlashRing ring_;
  Catalog::StreamIds stream_ids_ = {};  // 0 until the stream is used
  Batch batch_;
  Catalog catalog_;
};

}  // namespace dunlin::micro
