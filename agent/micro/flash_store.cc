#include "flash_store.h"

#include "stream_values.h"

namespace dunlin::micro {

namespace {

using Kind = FlashRing::Kind;
constexpr uint32_t kPage = FlashRing::kPage;

// Visits the numbers of a checkpoint in their stored order.
template <typename Function>
void for_each_number(State& s, Function visit) {
  uint64_t* const numbers[] = {&s.chain.head, &s.chain.stamp, &s.chain.time_ms, &s.epoch,
                               &s.acked[0],   &s.acked[1],    &s.sent,          &s.boot,
                               &s.utc_offset, &s.clock_ms,    &s.unanchored,    &s.catalog[0],
                               &s.catalog[1]};
  for (uint64_t* const number : numbers) visit(*number);
}

void apply_reading(State& state, const Reading& reading) {
  state.chain.append(reading);
  if (reading.boot != 0) {
    state.boot = reading.boot;
    state.utc_offset = 0;
    state.unanchored = 1;
  }
  state.clock_ms = state.chain.time_ms - state.utc_offset;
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
  Replay(FlashRing& ring, uint64_t position) : ring_(ring), position_(position) {}

  bool find_checkpoint() {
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
    for_each_number(state, [&](uint64_t& number) { number = in.number(); });
    in.bytes_into(state.chain.hash.data, sizeof(Hash));
    intact = in.ok();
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
  uint64_t position_;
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

uint64_t Store::utc_ms() const {
  return state_.utc_offset == 0 ? 0 : state_.utc_offset + clock_ms();
}

// ---- recovery ----

Result Store::mount() {
  if (mounted_ && !ring_.read_failed()) return DUNLIN_MICRO_OK;
  const Result result = recover();
  mounted_ = result == DUNLIN_MICRO_OK;
  return result;
}

Result Store::recover() {
  DUNLIN_MICRO_TRY(ring_.mount());
  memset(stream_ids_, 0, sizeof stream_ids_);
  replay_newest();
  if (ring_.read_failed()) return DUNLIN_MICRO_FLASH_FAILED;
  clock_restarted_ = clock_restarted_ || clock_ms() < state_.clock_ms;
  after_cut_ = clock_restarted_ || ring_.ends_torn() || !uses_clock(state_);
  // A device that only restarts again and again must not write, because that would drop readings.
  const bool new_boot = clock_restarted_ && (uses_clock(state_) || ring_.ends_torn());
  if (new_boot || state_.boot == 0) {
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
  const uint64_t pages = (ring_.end() + kPage - 1) / kPage;
  for (uint64_t page = pages; page > ring_.begin() / kPage; --page) {
    Replay replay(ring_, (page - 1) * kPage);
    if (!replay.find_checkpoint()) continue;
    while (replay.next()) continue;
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
  return catalog_.adopt(valid ? record.size : 0, log(kControlTrack)) ? catalog_.head() : 0;
}

Result Store::restore_catalog() {
  const uint64_t older = load_catalog(state_.catalog[0]), newer = load_catalog(state_.catalog[1]);
  const bool found = newer != 0 || load_catalog(state_.catalog[0]) != 0;
  if (ring_.read_failed()) return DUNLIN_MICRO_FLASH_FAILED;
  if (!found) return begin_epoch();
  return older == newer ? DUNLIN_MICRO_OK : copy_catalog(newer != 0 ? 1 : 2);
}

Result Store::begin_epoch() {
  uint64_t random = 0;
  if (!config_.port->random(config_.port->context, &random, sizeof random))
    return DUNLIN_MICRO_CRYPTO_FAILED;
  const uint64_t lost = state_.chain.head - lesser(state_.acked[kReadingsTrack], state_.chain.head);
  state_.epoch += random | 1;  // differs even if the generator repeats itself
  state_.chain = {lost, 0, 0, lost == 0 ? chain_start(log(kReadingsTrack)) : Hash{}};
  state_.acked[0] = state_.acked[1] = state_.sent = state_.unanchored = 0;
  memset(stream_ids_, 0, sizeof stream_ids_);
  Writer open = batch_.scratch();
  open.array(3)
      .small(Catalog::kOpen)
      .bytes(public_key_of(config_.credentials->key))
      .text(config_.credentials->name);
  catalog_.restart(log(kControlTrack), open.written());
  needs_checkpoint_ = true;
  return copy_catalog(2);
}

// ---- writing ----

bool Store::append_checkpoint() {
  uint8_t body[13 * 9 + 34];
  Writer out(body, sizeof body);
  state_.clock_ms = clock_ms();
  for_each_number(state_, [&](uint64_t number) { out.number(number); });
  needs_checkpoint_ = ring_.append(Kind::checkpoint, out.bytes(state_.chain.hash).written()) == 0;
  return !needs_checkpoint_;
}

// Writes a checkpoint if one is due, and then the record. Each page begins with a checkpoint.
Result Store::write(Kind kind, const Bytes& body) {
  constexpr int kNewPagesMax = 3;  // each may erase readings, and the flash may be beyond help
  // A torn record may read as valid today and as invalid tomorrow, so a checkpoint decides for
  // good. It may also read as erased, and spoil the record that we write over it. So we write two.
  if (after_cut_) {
    append_checkpoint();
    needs_checkpoint_ = true;
    after_cut_ = false;
  }
  for (int attempt = 0; attempt <= kNewPagesMax; ++attempt) {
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
  needs_checkpoint_ = true;
  return DUNLIN_MICRO_FLASH_FAILED;
}

Result Store::commit() {
  needs_checkpoint_ = true;
  DUNLIN_MICRO_TRY(write(Kind::checkpoint, {}));
  return keep_catalog();
}

// A copy counts once a checkpoint names it, which shows that the copy is not torn.
Result Store::copy_catalog(int copies) {
  for (; copies > 0; --copies) {
    DUNLIN_MICRO_TRY(write(Kind::catalog, catalog_.bytes()));
    needs_checkpoint_ = true;
    DUNLIN_MICRO_TRY(write(Kind::checkpoint, {}));
  }
  return DUNLIN_MICRO_OK;
}

// Keeps the two copies of the catalog in different sectors, and in the newer half of the ring.
Result Store::keep_catalog() {
  const uint64_t older = ring_.block_of(state_.catalog[0]),
                 newer = ring_.block_of(state_.catalog[1]);
  const uint64_t present = ring_.block_of(ring_.end());
  const bool due = present != newer && (older == newer || present - older >= ring_.size() / 2);
  return copy_catalog(due ? 1 : 0);
}

Result Store::add_control(const Writer& operation, uint64_t lost) {
  memset(stream_ids_, 0, sizeof stream_ids_);  // the catalog may forget a Define
  if (!catalog_.append(operation.written(), utc_ms(), state_.acked[kControlTrack]))
    return DUNLIN_MICRO_CATALOG_FULL;
  catalog_.count_lost(lost);
  return copy_catalog(2);
}

Result Store::define(size_t stream) {
  const uint64_t next_id = catalog_.head() + 1;
  Writer operation = batch_.scratch();
  const size_t schema =
      operation.array(5).small(Catalog::kDefine).number(next_id).number(next_id).size();
  write_schema(operation, config_.streams[stream]);
  const uint64_t known_id = catalog_.id_of(operation.written(schema));
  if (known_id == 0) DUNLIN_MICRO_TRY(add_control(operation));
  stream_ids_[stream] = known_id != 0 ? known_id : next_id;
  return DUNLIN_MICRO_OK;
}

Result Store::append(size_t stream, const dunlin_micro_value* values, size_t count) {
  const uint64_t time_ms = state_.utc_offset + clock_ms();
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
  const bool same = state_.utc_offset != 0 && distance(offset, state_.utc_offset) <= uncertainty_ms;
  if (same && state_.unanchored == 0) return DUNLIN_MICRO_OK;
  state_.utc_offset = offset != 0 ? offset : 1;  // 0 would mean "unknown"
  Result anchored = DUNLIN_MICRO_OK;
  if (state_.unanchored != 0) {
    const uint64_t now = clock_ms();
    Writer anchor = batch_.scratch();
    anchor.array(6).small(Catalog::kTimeAnchor).number(state_.boot).text("");
    anchored = add_control(
        anchor.number(now * 1000).number((offset + now) * 1000).number(uncertainty_ms * 1000));
    if (anchored == DUNLIN_MICRO_FLASH_FAILED) return anchored;
    if (anchored == DUNLIN_MICRO_OK) state_.unanchored = 0;
  }
  DUNLIN_MICRO_TRY(commit());
  return anchored;
}

// The checkpoint keeps the numbers of sent readings from being reused, even if their records decay.
Result Store::release() {
  if (state_.sent == state_.chain.head) return DUNLIN_MICRO_OK;
  state_.sent = state_.chain.head;
  return commit();
}

Result Store::acknowledge(uint64_t control, uint64_t readings) {
  if (control == state_.acked[kControlTrack] && readings == state_.acked[kReadingsTrack])
    return DUNLIN_MICRO_OK;
  state_.acked[kControlTrack] = control;
  state_.acked[kReadingsTrack] = readings;
  return commit();
}

Result Store::declare_lost(uint64_t first, uint64_t last) {
  Writer lost = batch_.scratch();
  lost.array(4).small(Catalog::kLost).number(state_.epoch).small(kReadingsTrack).array(1);
  lost.array(5).number(first).number(last).bytes(Hash{}).bytes(Hash{}).number(last - first + 1);
  return add_control(lost, last - first + 1);
}

// ---- reading ----

// Returns the start of the last page whose first checkpoint is before `seq`, or of the oldest page.
uint64_t Store::page_before(uint64_t seq) {
  uint64_t low = ring_.begin() / kPage, high = (ring_.end() - 1) / kPage;
  while (low < high) {
    const uint64_t middle = high - (high - low) / 2;
    Replay replay(ring_, middle * kPage);
    if (replay.find_checkpoint() &&
        (replay.state.epoch != state_.epoch || replay.state.chain.head < seq)) {
      low = middle;
    } else {
      high = middle - 1;
    }
  }
  return low * kPage;
}

Result Store::read(uint64_t first, uint64_t last, uint64_t& unreadable) {
  uint64_t from = last - lesser(last - first, Batch::kReadingsMax - 1);
  unreadable = first;
  batch_.restart({});
  Replay replay(ring_, page_before(from));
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
  return ring_.read_failed() ? DUNLIN_MICRO_FLASH_FAILED : DUNLIN_MICRO_OK;
}

uint64_t Store::free_bytes() {
  return ring_.block_of(page_before(state_.acked[kReadingsTrack] + 1)) + ring_.size() - ring_.end();
}

}  // namespace dunlin::micro
