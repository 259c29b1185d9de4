#include "flash_store.h"

#include "stream_values.h"

namespace dunlin::micro {

namespace {

using Kind = FlashRing::Kind;
constexpr uint32_t kPage = FlashRing::kPage;
constexpr uint32_t kRebootMs = 1000;     // the least time between two boots
constexpr uint32_t kEstimateMs = 30000;  // an anchor with this uncertainty is an estimate

uint32_t page_of(uint64_t position) {
  return static_cast<uint32_t>(position / kPage);
}

// The numbers of a checkpoint in their stored order.
constexpr uint8_t kNumbers[] = {
    offsetof(State, chain.head),   offsetof(State, chain.stamp),   offsetof(State, chain.time_ms),
    offsetof(State, epoch),        offsetof(State, acked[0]),      offsetof(State, acked[1]),
    offsetof(State, sent),         offsetof(State, boot),          offsetof(State, utc_offset),
    offsetof(State, clock_ms),     offsetof(State, unanchored),    offsetof(State, catalog[0]),
    offsetof(State, catalog[1]),   offsetof(State, lost),          offsetof(State, synced_at),
    offsetof(State, control.head), offsetof(State, control.stamp), offsetof(State, control.sent)};

uint64_t& number_at(State& state, size_t offset) {
  return *reinterpret_cast<uint64_t*>(reinterpret_cast<uint8_t*>(&state) + offset);
}

// Returns what the times of readings add to the clock.
uint64_t time_base(const State& state) {
  return state.utc_offset != 0 ? state.utc_offset : state.elapsed_ms;
}

void apply_reading(State& state, const Reading& reading) {
  state.chain.append(reading);
  if (reading.boot != 0) {
    state.boot = reading.boot;
    state.utc_offset = 0;
    state.unanchored = 1;
  }
  state.clock_ms = state.chain.time_ms - time_base(state);
}

uint64_t head_of(const State& state, uint8_t track) {
  return track == kControlTrack ? state.control.head : state.chain.head;
}

bool uses_clock(const State& state) {
  return state.utc_offset != 0 || state.unanchored != 0;
}

void apply_catalog(State& state, uint64_t position) {
  state.catalog[0] = state.catalog[1];
  state.catalog[1] = position;
}

}  // namespace

// Rebuilds the state, record by record.
class Store::Replay {
 public:
  explicit Replay(FlashRing& ring) : ring_(ring) {}

  void move_to(uint32_t page) {
    position_ = uint64_t{page} * kPage;
    intact = false;
  }
  bool find_checkpoint(uint32_t page) {
    move_to(page);
    while (ring_.next(position_, record, body_)) {
      if (record.kind != Kind::checkpoint) continue;
      on_checkpoint();
      return true;
    }
    return false;
  }
  bool next() {
    if (!ring_.next(position_, record, body_)) return false;
    if (record.kind == Kind::checkpoint) on_checkpoint();
    if (record.kind == Kind::reading) on_reading();
    return true;
  }
  Bytes body() const { return {body_, record.size}; }

  State state{};
  FlashRing::Record record{};
  bool intact = false;  // no reading is missing since the last checkpoint

 private:
  void on_checkpoint() {
    Reader in(body());
    for (const uint8_t offset : kNumbers) number_at(state, offset) = in.number();
    in.bytes_into(state.chain.hash.data, sizeof(Hash));
    in.bytes_into(state.control.hash.data, sizeof(Hash));
    intact = in.ok();
    state.elapsed_ms = in.number();  // 0 if the record ends here
    state.ended = in.number();
  }
  void on_reading() {
    const Reading reading = Reading::parse(body());
    const auto missing = static_cast<uint16_t>(reading.seq - state.chain.head - 1);
    intact = intact && missing == 0;
    if (intact) return apply_reading(state, reading);
    // Time and hash depend on the missing readings. Only count this one, so that it gets declared.
    if (missing < 0x8000) state.chain.head += missing + 1U;
  }

  FlashRing& ring_;
  uint64_t position_ = 0;
  uint8_t body_[FlashRing::kSmallMax];
};

Store::Store(const dunlin_micro_config& config)
    : config_(config),
      node_(node_id_of(public_key_of(config.credentials->key))),
      clock_restarted_(!config.woke),
      ring_(*config.port) {}

LogId Store::log(uint8_t track) const {
  return {node_, state_.epoch, track};
}

uint64_t Store::clock_ms() const {
  return latest_clock_ms_ =
             greater(latest_clock_ms_, config_.port->clock_ms(config_.port->context));
}

bool Store::notice_clock_restart() {
  const uint64_t before = latest_clock_ms_;
  latest_clock_ms_ = 0;
  if (clock_ms() >= before) return false;
  clock_restarted_ = true;
  mounted_ = false;
  state_.utc_offset = 0;
  return true;
}

uint64_t Store::utc_ms() const {
  return state_.utc_offset == 0 ? 0 : state_.utc_offset + clock_ms();
}

// ---- recovery ----

// After either failure, intact records may seem damaged.
Result Store::read_error() const {
  if (ring_.read_failed()) return DUNLIN_MICRO_FLASH_FAILED;
  return hash_failed() ? DUNLIN_MICRO_CRYPTO_FAILED : DUNLIN_MICRO_OK;
}

Result Store::mount() {
  if (mounted_ && read_error() == DUNLIN_MICRO_OK) return DUNLIN_MICRO_OK;
  const Result result = recover();
  mounted_ = result == DUNLIN_MICRO_OK;
  return result;
}

Result Store::recover() {
  DUNLIN_MICRO_TRY(ring_.mount());
  hashes_ = {};
  memset(stream_ids_, 0, sizeof stream_ids_);
  replay_newest();
  DUNLIN_MICRO_TRY(read_error());
  clock_restarted_ = clock_restarted_ || clock_ms() < state_.clock_ms;
  after_cut_ = clock_restarted_ || ring_.ends_torn() || !uses_clock(state_);
  // A device that only restarts again and again must not write, because that would drop readings.
  const bool new_boot = clock_restarted_ && (uses_clock(state_) || ring_.ends_torn());
  if (new_boot || state_.boot == 0) {
    const bool undated = new_boot && (state_.utc_offset == 0 || state_.unanchored != 0);
    state_.elapsed_ms = undated ? state_.elapsed_ms + state_.clock_ms + kRebootMs : 0;
    // The limit keeps the anchors of many short boots from displacing the readings.
    if (undated && state_.ended < ring_.size() / kPage) state_.ended += 1;
    state_.boot += 1;
    state_.utc_offset = 0;
    state_.unanchored = 1;
  }
  DUNLIN_MICRO_TRY(restore_catalog());
  if (new_boot) {
    // The next start may reuse this boot only if an untorn checkpoint has ended the previous one.
    DUNLIN_MICRO_TRY(commit());
    state_.unanchored = 0;
    DUNLIN_MICRO_TRY(commit());
  }
  clock_restarted_ = false;
  return DUNLIN_MICRO_OK;
}

void Store::replay_newest() {
  state_ = {};
  const uint32_t pages = page_of(ring_.end() + kPage - 1);
  Replay replay(ring_);
  for (uint32_t page = pages; page > page_of(ring_.begin()); --page) {
    if (!replay.find_checkpoint(page - 1)) continue;
    uint64_t last = replay.record.position;
    while (replay.next()) last = replay.record.position;
    // Failed writes leave sectors without records. Reuse them, or they would eat the whole ring.
    ring_.end_with_block_of(last);
    state_ = replay.state;
    if (!replay.intact || page != pages) needs_checkpoint_ = true;
    return;
  }
}

// Returns the head of a stored catalog, or 0 if it is damaged or of another key or epoch.
uint64_t Store::load_catalog(uint64_t position) {
  FlashRing::Record record;
  const bool valid = ring_.load(position, record, catalog_.buffer(), Catalog::kBytesMax) &&
                     record.kind == Kind::catalog;
  return catalog_.adopt(valid ? record.size : 0, log(kControlTrack));
}

Result Store::restore_catalog() {
  const uint64_t older = load_catalog(state_.catalog[0]), newer = load_catalog(state_.catalog[1]);
  const bool found = newer != 0 || load_catalog(state_.catalog[0]) != 0;
  DUNLIN_MICRO_TRY(read_error());
  if (!found) return begin_epoch();
  if (newer == 0) DUNLIN_MICRO_TRY(copy_catalog());
  return older == newer ? DUNLIN_MICRO_OK : copy_catalog();
}

Result Store::begin_epoch() {
  DUNLIN_MICRO_TRY(read_error());
  uint64_t random = 0;
  DUNLIN_MICRO_TRY(draw_random(*config_.port, random));
  const uint64_t lost = state_.chain.head - lesser(state_.acked[kReadingsTrack], state_.chain.head);
  state_.epoch += random | 1;  // differs even if the generator repeats itself
  state_.chain = {lost, 0, 0, lost == 0 ? chain_start(log(kReadingsTrack)) : Hash{}};
  state_.acked[0] = state_.acked[1] = state_.sent = state_.unanchored = state_.ended = 0;
  memset(stream_ids_, 0, sizeof stream_ids_);
  Writer open = batch_.scratch();
  open.array(3)
      .number(ControlEntry::kOpen)
      .bytes(public_key_of(config_.credentials->key))
      .text(config_.credentials->name);
  catalog_.clear();
  state_.control = {0, 0, 0, chain_start(log(kControlTrack))};
  needs_checkpoint_ = true;
  return add_control(open);
}

// ---- writing ----

bool Store::append_checkpoint() {
  uint8_t body[(sizeof kNumbers + 2) * 9 + 2 * 34];
  static_assert(sizeof body <= FlashRing::kSmallMax);
  Writer out(body, sizeof body);
  state_.clock_ms = clock_ms();
  for (const uint8_t offset : kNumbers) out.number(number_at(state_, offset));
  out.bytes(state_.chain.hash).bytes(state_.control.hash);
  if (state_.elapsed_ms != 0) out.number(state_.elapsed_ms).number(state_.ended);
  needs_checkpoint_ = ring_.append(Kind::checkpoint, out.written()) == 0;
  return !needs_checkpoint_;
}

// Writes a checkpoint if one is due, and then the record. Each page begins with a checkpoint.
Result Store::write(Kind kind, const Bytes& body) {
  if (hash_failed()) return DUNLIN_MICRO_CRYPTO_FAILED;
  // Each new page may erase readings, and the flash may be beyond help.
  const uint32_t new_pages_max = 3 + ring_.blocks() / 32;
  write_failed_ = false;
  // A torn record may read as valid today and as invalid tomorrow, so a checkpoint decides for
  // good. It may also read as erased, and spoil the record that we write over it. So we write two.
  if (after_cut_) {
    append_checkpoint();
    needs_checkpoint_ = true;
    after_cut_ = false;
  }
  for (uint32_t attempt = 0; attempt <= new_pages_max; ++attempt) {
    if (attempt > 0 && !ring_.begin_page()) continue;
    if ((attempt > 0 || needs_checkpoint_) && !append_checkpoint()) continue;
    if (kind == Kind::checkpoint) return DUNLIN_MICRO_OK;
    const uint64_t position = ring_.append(kind, body);
    if (position == 0) continue;
    if (kind == Kind::catalog) apply_catalog(state_, position);
    if (kind == Kind::reading) apply_reading(state_, Reading::parse(body));
    return DUNLIN_MICRO_OK;
  }
  mounted_ = false;
  needs_checkpoint_ = write_failed_ = true;
  return DUNLIN_MICRO_FLASH_FAILED;
}

Result Store::checkpoint() {
  needs_checkpoint_ = true;
  return write(Kind::checkpoint, {});
}

Result Store::commit() {
  DUNLIN_MICRO_TRY(checkpoint());
  return keep_catalog();
}

// A record of track 0 counts once a checkpoint names it, which shows that it is not torn.
Result Store::write_named(Kind kind, const Bytes& body) {
  DUNLIN_MICRO_TRY(write(kind, body));
  return checkpoint();
}

Result Store::copy_catalog() {
  return write_named(Kind::catalog, catalog_.bytes());
}

// Keeps the two copies of the catalog in different sectors, and in the newer half of the ring.
Result Store::keep_catalog() {
  const uint64_t older = ring_.block_of(state_.catalog[0]),
                 newer = ring_.block_of(state_.catalog[1]);
  const uint64_t present = ring_.block_of(ring_.end());
  const bool due = present != newer && (older == newer || present - older >= ring_.size() / 2);
  return due ? copy_catalog() : DUNLIN_MICRO_OK;
}

// Stores an entry of track 0 twice. Uses the room behind `operation`.
Result Store::add_control(Writer& operation, uint64_t lost) {
  auto& end = state_.control;
  const ControlEntry entry{
      end.head + 1, next_stamp(end.stamp, utc_ms()), end.hash, operation.written(), {}};
  const Kind kind = entry.code() <= ControlEntry::kDefine ? Kind::catalog : Kind::control;
  if (kind == Kind::control) {
    DUNLIN_MICRO_TRY(keep_catalog());
    entry.write(operation);
  } else if (!catalog_.append(entry, state_.acked[kControlTrack], stream_ids_)) {
    return DUNLIN_MICRO_CATALOG_FULL;
  }
  const Bytes body =
      kind == Kind::control ? operation.written(entry.operation.size) : catalog_.bytes();
  DUNLIN_MICRO_TRY(write(kind, body));
  end = {entry.seq, entry.stamp, end.sent, entry.after()};
  state_.lost += lost;
  if (entry.code() == ControlEntry::kTimeAnchor) {
    if (state_.ended == 0)
      state_.unanchored = 0;
    else
      state_.ended -= 1;
  }
  DUNLIN_MICRO_TRY(checkpoint());
  return write_named(kind, body);
}

Result Store::define(size_t stream) {
  for (size_t each = 0; each < config_.stream_count; ++each) {  // the catalog must keep them all
    Writer schema = batch_.scratch();
    write_schema(schema, config_.streams[each]);
    stream_ids_[each] = catalog_.id_of(schema.written());
  }
  if (stream_ids_[stream] != 0) return DUNLIN_MICRO_OK;
  const uint64_t id = state_.control.head + 1;
  Writer operation = batch_.scratch();
  write_schema(operation.array(5).number(ControlEntry::kDefine).number(id).number(id),
               config_.streams[stream]);
  DUNLIN_MICRO_TRY(add_control(operation));
  stream_ids_[stream] = id;
  return DUNLIN_MICRO_OK;
}

Result Store::append(size_t stream, const dunlin_micro_value* values, size_t count) {
  const uint64_t time_ms = time_base(state_) + clock_ms();
  if (stream >= config_.stream_count) return DUNLIN_MICRO_BAD_STREAM;
  if (values == nullptr || count != config_.streams[stream].field_count)
    return DUNLIN_MICRO_BAD_VALUE;
  uint8_t buffer[DUNLIN_MICRO_VALUES_BYTES_MAX];
  Writer cells(buffer, sizeof buffer);
  for (size_t i = 0; i < count; ++i)
    write_cell(cells, config_.streams[stream].fields[i], values[i]);
  if (!cells.ok()) return DUNLIN_MICRO_BAD_VALUE;
  if (!uses_clock(state_)) {  // a torn reading must not be the only trace of its boot
    state_.unanchored = 1;
    needs_checkpoint_ = true;
  }
  if (stream_ids_[stream] == 0) DUNLIN_MICRO_TRY(define(stream));
  DUNLIN_MICRO_TRY(keep_catalog());
  Writer record = batch_.scratch();
  const Reading reading{static_cast<uint16_t>(state_.chain.head + 1), stream_ids_[stream],
                        state_.utc_offset == 0 ? state_.boot : 0, time_ms - state_.chain.time_ms,
                        cells.written()};
  reading.write(record);
  return write(Kind::reading, record.written());
}

Result Store::set_utc_offset(uint64_t offset, uint64_t uncertainty_ms) {
  const uint64_t now = state_.synced_at = clock_ms();
  const bool same = state_.utc_offset != 0 && distance(offset, state_.utc_offset) <= uncertainty_ms;
  if (same && state_.unanchored == 0) return DUNLIN_MICRO_OK;
  // The boots that ended without the time share the pauses since the last known time evenly.
  const uint64_t elapsed = state_.elapsed_ms, base = offset - elapsed;
  const uint64_t known = greater(state_.chain.stamp, state_.control.stamp) >> 16;
  const uint64_t pause = known == 0 || known > base ? 0 : (base - known) / (state_.ended + 1);
  while (const uint64_t back = state_.ended)
    DUNLIN_MICRO_TRY(add_anchor(back, elapsed / 2, base - back * pause, elapsed / 2 + kEstimateMs));
  state_.utc_offset = offset != 0 ? offset : 1;  // 0 would mean "unknown"
  return state_.unanchored == 0 ? commit() : add_anchor(0, elapsed + now, base, uncertainty_ms);
}

Result Store::add_anchor(uint64_t back, uint64_t time_ms, uint64_t offset,
                         uint64_t uncertainty_ms) {
  Writer anchor = batch_.scratch();
  anchor.array(6).number(ControlEntry::kTimeAnchor).number(state_.boot - back).text("");
  anchor.number(time_ms * 1000).number((offset + time_ms) * 1000);
  return add_control(anchor.number(uncertainty_ms * 1000));
}

// The checkpoint keeps the numbers of sent entries from being reused, even if their records decay.
Result Store::release(uint8_t track) {
  uint64_t& sent = track == kControlTrack ? state_.control.sent : state_.sent;
  if (sent == head_of(state_, track)) return DUNLIN_MICRO_OK;
  sent = head_of(state_, track);
  return commit();
}

Result Store::acknowledge(uint64_t control, uint64_t readings) {
  if (control == state_.acked[kControlTrack] && readings == state_.acked[kReadingsTrack])
    return DUNLIN_MICRO_OK;
  state_.acked[kControlTrack] = control;
  state_.acked[kReadingsTrack] = readings;
  return commit();
}

Result Store::declare_lost(uint8_t track, const Interval& entries) {
  const uint64_t readings = track == kControlTrack ? 0 : entries.last - entries.first + 1;
  const Hash unknown{};
  Writer lost = batch_.scratch();
  lost.array(4).number(ControlEntry::kLost).number(state_.epoch).number(track).array(1);
  lost.array(5).number(entries.first).number(entries.last).bytes(unknown).bytes(unknown);
  return add_control(lost.number(readings), readings);
}

// ---- reading ----

// Moves to the last page whose first checkpoint is before `seq`, or to the oldest page. Returns its
// position.
uint64_t Store::seek(Replay& replay, uint8_t track, uint64_t seq) {
  uint32_t low = page_of(ring_.begin()), high = page_of(ring_.end() - 1);
  while (low < high) {
    const uint32_t middle = high - (high - low) / 2;
    if (replay.find_checkpoint(middle) &&
        (replay.state.epoch != state_.epoch || head_of(replay.state, track) < seq)) {
      low = middle;
    } else {
      high = middle - 1;
    }
  }
  replay.move_to(low);
  return uint64_t{low} * kPage;
}

Result Store::read(uint64_t first, uint64_t last, uint64_t& unreadable) {
  uint64_t from = last - lesser(last - first, Batch::kReadingsMax - 1);
  unreadable = first;
  batch_.restart({});
  Replay replay(ring_);
  seek(replay, kReadingsTrack, from);
  const Chain& chain = replay.state.chain;
  for (Chain before{}; replay.next(); before = chain) {
    if (!replay.intact || replay.state.epoch != state_.epoch) continue;
    if (chain.head > last) break;  // until here, a checkpoint could have overruled `last`
    if (replay.record.kind == Kind::checkpoint) {
      // A checkpoint overrules a reading whose write seemed to have failed. Earlier ones stay
      // readable.
      if (chain.head <= batch_.last() && !same_hash(chain.hash, batch_.after())) {
        batch_.restart({});
        if (chain.head >= from) unreadable = from = lesser(chain.head + 1, last);
      }
      if (chain.head < last) unreadable = from;  // the ring may have readings before `from`
    } else if (replay.record.kind == Kind::reading && chain.head >= from) {
      if (batch_.count() == 0 || batch_.last() != before.head) batch_.restart(before);
      batch_.add(replay.body(), chain.hash);
    }
  }
  if (batch_.count() > 0) unreadable = batch_.last() + 1;
  return read_error();
}

Result Store::read_control(uint64_t seq, ControlEntry& entry, uint64_t& unreadable) {
  unreadable = seq + 1;
  if (catalog_.find(seq, entry)) return DUNLIN_MICRO_OK;
  entry.seq = 0;
  uint64_t previous = 0;  // the last entry before `seq` that a checkpoint names
  bool reached = false, found = false;
  Replay replay(ring_);
  seek(replay, kControlTrack, seq);
  const auto& named = replay.state.control;
  // A cut may have left another entry with this number, and a torn checkpoint that names it. So the
  // last checkpoint in a row decides.
  while (replay.next()) {
    const Kind kind = replay.record.kind;
    if (kind != Kind::checkpoint) {
      if (found || (reached && kind != Kind::control)) break;
      if (kind == Kind::control) entry.parse(batch_.scratch().raw(replay.body()).written());
    } else if (replay.state.epoch == state_.epoch) {
      if (named.head > seq) break;
      reached = named.head == seq;
      if (!reached) previous = named.head;
      found = entry.seq == seq && same_hash(entry.after(), named.hash);
    }
  }
  if (!found) unreadable = previous + 1;
  return read_error();
}

uint64_t Store::free_bytes() {
  Replay replay(ring_);
  return ring_.block_of(seek(replay, kReadingsTrack, state_.acked[kReadingsTrack] + 1)) +
         ring_.size() - ring_.end();
}

}  // namespace dunlin::micro
