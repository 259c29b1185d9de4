#pragma once

#include "control_log.h"
#include "flash_ring.h"
#include "reading_batch.h"

namespace dunlin::micro {

// Everything durable but readings and the catalog. A checkpoint stores it, and later records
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
};

// The agent's two logs in the flash. After a failure of the flash, mount() recovers them as after a
// power cut. So call mount() before any other function.
class Store {
 public:
  explicit Store(const dunlin_micro_config& config);

  Result mount();
  Result append(size_t stream, const dunlin_micro_value* values, size_t count);
  // Sets the time at which the clock showed 0. Ignores a change within `uncertainty_ms`.
  Result set_utc_offset(uint64_t offset, uint64_t uncertainty_ms);
  // Allows sending all readings so far.
  Result release();
  Result acknowledge(uint64_t control, uint64_t readings);
  Result declare_lost(uint64_t first, uint64_t last);
  // Begins new logs. The unacknowledged readings become their first entries, which cannot be read.
  Result begin_epoch();

  // Fills batch() with the newest readable entries from `first` to `last`; it may stay empty. Sets
  // `unreadable` to the first of the entries up to `last` that are dropped or damaged, else to last
  // + 1.
  Result read(uint64_t first, uint64_t last, uint64_t& unreadable);
  Batch& batch() { return batch_; }
  // Returns how many more bytes fit before the ring drops an unacknowledged reading.
  uint64_t free_bytes();

  const State& state() const { return state_; }
  const Catalog& catalog() const { return catalog_; }
  const FlashRing& ring() const { return ring_; }
  const NodeId& node() const { return node_; }
  LogId log(uint8_t track) const;
  uint64_t clock_ms() const { return config_.port->clock_ms(config_.port->context); }
  uint64_t utc_ms() const;  // 0 if unknown

 private:
  class Replay;

  Result recover();
  void replay_newest();
  Result restore_catalog();
  uint64_t load_catalog(uint64_t position);
  uint64_t page_before(uint64_t seq);
  Result define(size_t stream);
  Result add_control(const Writer& operation, uint64_t lost = 0);
  Result copy_catalog(int copies);
  Result keep_catalog();
  Result commit();
  bool append_checkpoint();
  Result write(FlashRing::Kind kind, const Bytes& body);

  const dunlin_micro_config& config_;
  NodeId node_;

  bool mounted_ = false;
  bool clock_restarted_;
  bool needs_checkpoint_ = false;
  bool after_cut_ = false;  // the last write may have been torn
  State state_{};
  FlashRing ring_;
  uint64_t stream_ids_[DUNLIN_MICRO_STREAMS_MAX] = {};  // 0 until the stream is used
  Batch batch_;
  Catalog catalog_;
};

}  // namespace dunlin::micro
