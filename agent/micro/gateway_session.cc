#include "gateway_session.h"

namespace dunlin::micro {

namespace {

constexpr uint64_t kReportEveryMs = 4 * 3600 * 1000;  // the agent asks for the time as often
constexpr uint64_t kTimeExchangeMaxMs = 30000;
constexpr uint64_t kClockErrorMaxMs = 60000;
constexpr uint64_t kRoundTripMaxMs = 15000;  // a later first Ack rather follows an outage
constexpr uint64_t kSkewUncheckedMs = 2000;  // gateways take a clock within this for right

}  // namespace

void SendQueue::add_newest(const Interval& entries) {
  if (entries.first > entries.last) return;
  if (count_ > 0 && newest().last + 1 >= entries.first) {
    intervals_[count_ - 1].last = greater(newest().last, entries.last);
    return;
  }
  if (count_ == kCapacity) memmove(intervals_, intervals_ + 1, --count_ * sizeof(Interval));
  intervals_[count_++] = entries;
}

void SendQueue::erase(const Interval& entries) {
  const SendQueue old = *this;
  clear();
  for (const Interval* each = old.intervals_; each < old.intervals_ + old.count_; ++each) {
    add_newest({each->first, lesser(each->last, entries.first - 1)});
    add_newest({greater(each->first, entries.last + 1), each->last});
  }
}

bool SendQueue::contains(uint64_t seq) const {
  for (const Interval* each = intervals_; each < intervals_ + count_; ++each) {
    if (each->first <= seq && seq <= each->last) return true;
  }
  return false;
}

void Session::restart() {
  health_.clock_wrong = false;
  link_ = {};
  link_.retry_ms = link_.first_retry_ms = kFirstRetryMs;
  link_.epoch = store_.state().epoch;
  outbox_.clear();
}

void Session::flush() {
  link_.release_at = 0;
  if (!link_.awaits_ack) {
    link_.report_at = 0;
  } else if (store_.state().chain.head > link_.reported_sent) {
    link_.must_report = link_.confirmed;
  }
}

bool Session::has_queued() const {
  return !link_.queues[kControlTrack].empty() || !link_.queues[kReadingsTrack].empty() ||
         link_.unreadable.last != 0 || store_.state().control.head > link_.control_queued;
}

// A gateway without the time never answers. Readings that lack theirs are worth a second try.
bool Session::awaits_time() const {
  return link_.time_queries == 1 || (link_.time_queries == 2 && store_.state().unanchored != 0);
}

bool Session::settled() const {
  const State& state = store_.state();
  return confirmed() && !link_.awaits_ack && !awaits_time() && deadline() > store_.clock_ms() &&
         outbox_.empty() && state.acked[kReadingsTrack] == state.chain.head;
}

// ---- what is due ----

uint64_t Session::report_due() const {
  if (link_.must_report && (link_.window == 0 || !has_queued())) return 0;
  if (link_.awaits_ack) return link_.report_at;
  if (store_.ring().end() > link_.reported_position + store_.ring().size() / 4) return 0;
  // A little slack lets a reading that comes once in each interval serve as the sign of life.
  return lesser(link_.report_at, link_.spoke_at + (contact_seconds(config_) + 5) * uint64_t{1000});
}

uint64_t Session::due(Task task) const {
  if (task == Task::hello) return link_.epoch == store_.state().epoch ? link_.hello_at : 0;
  const bool pushes = link_.confirmed && link_.window != 0 && has_queued();
  if (task == Task::report) return pushes ? kNever : report_due();  // so one Ack covers the pushes
  if (!link_.confirmed) return kNever;
  switch (task) {
    case Task::time_reply:
      return link_.their_request != 0 && store_.state().utc_offset != 0 ? 0 : kNever;
    case Task::time_query:
      return asks_for_time_ ? link_.time_at : kNever;
    case Task::release:
      // Each release takes flash, which an outage of the gateways needs for readings.
      if (store_.state().sent == store_.state().chain.head || link_.unanswered == 2) return kNever;
      return link_.released ? link_.release_at : lesser(link_.release_at, report_due());
    default:
      if (!pushes) return kNever;
      // Rules need the anchor before its readings, and signing would make the time uncertain.
      return awaits_time() ? link_.time_at : 0;
  }
}

uint64_t Session::deadline() const {
  uint64_t first = kNever;
  for (uint8_t task = 0; Task{task} != Task::none; ++task) first = lesser(first, due(Task{task}));
  return first;
}

Result Session::step() {
  if (link_.epoch != store_.state().epoch) restart();
  const uint64_t clock = store_.clock_ms();
  uint8_t task = 0;
  while (Task{task} != Task::none && due(Task{task}) > clock) ++task;
  switch (Task{task}) {
    case Task::hello:
      DUNLIN_MICRO_TRY(outbox_.hello(true));
      link_.hello_at = kNever;
      link_.greeted_at = clock;
      break;
    case Task::time_reply:
      DUNLIN_MICRO_TRY(outbox_.time_reply(link_.asker, link_.their_request));
      link_.their_request = 0;
      break;
    case Task::time_query:
      return ask_for_time();
    case Task::release:
      link_.released = report_due() <= clock;
      return release();
    case Task::push:
      return push();
    case Task::report:
      report();
      break;
    case Task::none:
      break;
  }
  return DUNLIN_MICRO_OK;
}

// ---- sending ----

Result Session::release() {
  const uint64_t sent = store_.state().sent;
  DUNLIN_MICRO_TRY(store_.release(kReadingsTrack));
  link_.queues[kReadingsTrack].add_newest({sent + 1, store_.state().sent});
  link_.release_at = store_.clock_ms() + greater(config_.send_interval_s, 1) * 1000;
  return DUNLIN_MICRO_OK;
}

// A gateway that misses a Continuation says so at the next one. Other pushes need a report.
void Session::note_push(uint8_t track, uint64_t first) {
  link_.oldest_pushed[track] = lesser(link_.oldest_pushed[track], first);
  link_.spoke_at = store_.clock_ms();
  if (outbox_.type() == Type::continuation) return;
  link_.window -= 1;
  link_.must_report = link_.awaits_ack = true;
  link_.report_at = link_.spoke_at + link_.retry_ms;
}

// Sends the catalog, then the rest of track 0, and then the readings. Only the newest reading
// overtakes a long backlog of anchors, because older ones would arrive without their times.
Result Session::push() {
  SendQueue& control = link_.queues[kControlTrack];
  const State& state = store_.state();
  control.add_newest({link_.control_queued + 1, state.control.head});
  link_.control_queued = state.control.head;
  for (ControlEntry entry{}; store_.catalog().next(entry);) {
    if (control.contains(entry.seq)) return push_control({entry.seq, entry.seq});
  }
  if (control.empty() ||
      (link_.anchors_left == 0 && link_.queues[kReadingsTrack].contains(state.sent)))
    return push_readings();
  if (link_.anchors_left > 0) link_.anchors_left -= 1;
  return push_control(control.newest());
}

// Sends the last of these entries, or declares the newest ones if they are gone.
Result Session::push_control(const Interval& wanted) {
  DUNLIN_MICRO_TRY(store_.release(kControlTrack));
  ControlEntry entry;
  Interval done = wanted;
  DUNLIN_MICRO_TRY(store_.read_control(done.last, entry, done.first));
  if (done.first <= done.last) {
    done.first = greater(done.first, wanted.first);
    DUNLIN_MICRO_TRY(declare(kControlTrack, done));
  } else {
    DUNLIN_MICRO_TRY(outbox_.control(entry));
    if (entry.code() == ControlEntry::kLost && entry.seq <= link_.control_planned)
      link_.may_declare = false;
    done.first = entry.seq;
    note_push(kControlTrack, entry.seq);
  }
  link_.queues[kControlTrack].erase(done);
  return DUNLIN_MICRO_OK;
}

// Readings whose Define neither we nor the gateway have would stall its rules and exports, so they
// count as unreadable. Drops the batch up to the last of them, and returns `needs` for the rest.
uint64_t Session::trim_batch(uint64_t& unreadable) {
  Batch& batch = store_.batch();
  uint64_t needs = 0;
  size_t count = 0, defined = 0, undefined = 0;  // the last reading of each sort, from 1
  for (Batch::Cursor rows(batch); rows.next();) {
    const uint64_t id = rows.reading.stream;
    ControlEntry define;
    const bool gone =
        id > link_.needs_max && id <= link_.last_lacking && !store_.catalog().find(id, define);
    (gone ? undefined : defined) = ++count;
    needs = greater(needs, id);
  }
  unreadable -= count - defined;
  for (; undefined > 0; --undefined) batch.drop_oldest();
  return lesser(needs, link_.needs_max);
}

Result Session::push_readings() {
  SendQueue& queue = link_.queues[kReadingsTrack];
  Interval& gone = link_.unreadable;
  if (queue.empty() || (gone.last != 0 && gone.first != queue.newest().last + 1)) {
    const Interval entries = gone;
    gone = {};
    // A queued entry of track 0 may have declared them already.
    return link_.queues[kControlTrack].empty() ? declare(kReadingsTrack, entries) : DUNLIN_MICRO_OK;
  }
  Interval wanted = queue.newest();
  if (!link_.queues[kControlTrack].empty()) wanted.first = wanted.last;
  uint64_t unreadable = 0;
  DUNLIN_MICRO_TRY(store_.read(wanted.first, wanted.last, unreadable));
  const uint64_t needs = trim_batch(unreadable);
  if (unreadable <= wanted.last) {
    gone = {unreadable, greater(gone.last, wanted.last)};
    queue.erase(gone);
    return DUNLIN_MICRO_OK;
  }
  DUNLIN_MICRO_TRY(outbox_.readings(needs, link_.tip));
  queue.erase({store_.batch().first(), wanted.last});
  if (wanted.last == store_.state().sent) link_.tip = wanted.last;
  note_push(kReadingsTrack, store_.batch().first());
  return DUNLIN_MICRO_OK;
}

// Acknowledged entries are not lost, even if this gateway lacks them. Others stay missing in the
// Acks until we declare them, so skipping a declaration only delays it.
Result Session::declare(uint8_t track, Interval gone) {
  gone.first = greater(gone.first, store_.state().acked[track] + 1);
  return gone.first <= gone.last && link_.may_declare ? store_.declare_lost(track, gone)
                                                      : DUNLIN_MICRO_OK;
}

void Session::report() {
  const uint64_t clock = store_.clock_ms();
  const bool retry = link_.awaits_ack && clock >= link_.report_at;
  if (retry) {
    link_.retry_ms = static_cast<uint32_t>(
        lesser(link_.retry_ms * uint64_t{2}, contact_seconds(config_) * uint64_t{1000}));
    if (link_.unanswered < 2) link_.unanswered += 1;
  }
  health_.flash_failed = store_.write_failed();
  health_.no_ack = link_.unanswered == 2 && !health_.flash_failed;
  outbox_.report(health_);
  // Right after pushes, the next Ack may be older than they are. It would make us repeat them.
  // Nor may one plan lead to the next, or a lagging gateway and a complete one keep us reporting.
  link_.plans = clock >= link_.report_at || !(link_.awaits_ack || link_.must_report);
  link_.awaits_ack = true;
  link_.must_report = link_.released = false;
  link_.reported_sent = store_.state().sent;
  link_.reported_position = store_.ring().end();
  link_.reported_at = link_.spoke_at = clock;
  link_.report_at = clock + link_.retry_ms;
}

// ---- receiving ----

Result Session::receive(const Bytes& gateway_key, const Bytes& payload) {
  if (link_.epoch != store_.state().epoch) restart();
  Envelope envelope;
  if (!envelope.parse(payload)) return DUNLIN_MICRO_BAD_MESSAGE;
  Reader in(envelope.items);
  switch (envelope.type) {
    case Type::ack:
      if (equal(in.bytes(), store_.node()) && in.number() == outbox_.nonce())
        return on_ack(gateway_key, envelope, in);
      break;
    case Type::time_reply:
      if (equal(in.bytes(), store_.node()) && in.number() == link_.time_request &&
          link_.time_queries > 0)
        return on_time_reply(gateway_key, envelope, in.number() / 1000);
      break;
    case Type::vector:  // a whole one means that the gateway is back, or has missed a push
      in.skip(1);
      if (in.item().first != kTrue) break;
      // While Acks show progress, the missing pushes may still be under way, and a retry is near.
      if (!link_.awaits_ack || link_.retry_ms != link_.first_retry_ms)
        link_.report_at = lesser(link_.report_at, link_.reported_at + kFirstRetryMs);
      link_.unanswered = 0;
      break;
    case Type::hello_query:
      link_.hello_at = lesser(link_.hello_at, link_.greeted_at + kFirstRetryMs);
      break;
    case Type::time_query:
      link_.their_request = in.number();
      link_.asker = node_id_of(gateway_key);
      break;
    default:
      break;
  }
  return in.ok() ? DUNLIN_MICRO_OK : DUNLIN_MICRO_BAD_MESSAGE;
}

Result Session::on_ack(const Bytes& gateway_key, const Envelope& envelope, const Reader& list) {
  Held held[2];
  if (!held[0].parse(list, store_.log(0)) || !held[1].parse(list, store_.log(1)))
    return DUNLIN_MICRO_BAD_MESSAGE;
  DUNLIN_MICRO_TRY(envelope.verify_from(gateway_key));
  // Reports have no signature, so a broker could have asked about another epoch.
  if (!held[kControlTrack].listed) return DUNLIN_MICRO_OK;
  bool ours = false;
  DUNLIN_MICRO_TRY(is_our_branch(held, ours));
  if (!ours) return store_.begin_epoch();
  if (!link_.confirmed && !link_.plans) return DUNLIN_MICRO_OK;  // we have not asked yet
  const State& state = store_.state();
  DUNLIN_MICRO_TRY(
      store_.acknowledge(held[0].reach(state.acked[0]), held[1].reach(state.acked[1])));
  if (!link_.confirmed) {
    DUNLIN_MICRO_TRY(release());
    link_.reported_sent = state.sent;
    link_.confirmed = true;
    link_.first_retry_ms +=
        static_cast<uint32_t>(lesser(store_.clock_ms() - link_.greeted_at, kRoundTripMaxMs));
    link_.retry_ms = link_.first_retry_ms;
  }
  link_.gateway = node_id_of(gateway_key);
  if (link_.plans) plan(held);
  note_progress(held);
  return DUNLIN_MICRO_OK;
}

// A gateway may have entries that we never wrote, if somebody has restored an image of the flash.
Result Session::is_our_branch(const Held (&held)[2], bool& ours) {
  const Held &control = held[kControlTrack], &readings = held[kReadingsTrack];
  const State& state = store_.state();
  uint64_t unreadable = 0;
  ControlEntry entry;
  ours = readings.head <= state.chain.head;
  if (control.head == state.control.head) {
    ours = ours && same_hash(control.hash, state.control.hash);
  } else if (ours && control.head != 0) {
    DUNLIN_MICRO_TRY(store_.read_control(control.head, entry, unreadable));
    ours = unreadable > control.head ? same_hash(control.hash, entry.after())
                                     : control.head <= state.control.sent;
  }
  if (link_.plans) link_.tip = 0;
  if (!ours || readings.head == 0) return DUNLIN_MICRO_OK;
  DUNLIN_MICRO_TRY(store_.read(readings.head, readings.head, unreadable));
  const bool comparable = unreadable > readings.head && !same_hash(readings.hash, Hash{});
  ours =
      comparable ? same_hash(readings.hash, store_.batch().after()) : readings.head <= state.sent;
  if (link_.plans && comparable) link_.tip = readings.head;
  return DUNLIN_MICRO_OK;
}

// Queues everything. note_progress() then takes out what gateways have.
void Session::plan(const Held (&held)[2]) {
  link_.control_planned = link_.control_queued = store_.state().control.head;
  for (SendQueue& queue : link_.queues) queue.clear();
  link_.queues[kControlTrack].add_newest({1, link_.control_queued});
  link_.queues[kReadingsTrack].add_newest({1, store_.state().sent});
  link_.unreadable = {};
  link_.oldest_pushed[0] = link_.oldest_pushed[1] = kNever;
  link_.may_declare = true;
  link_.anchors_left = kAnchorsAhead;
  // A gateway holds a segment back until it has track 0 up to `needs` without a gap. So `needs`
  // stops before a gap that we may fill late or never.
  Held control = held[kControlTrack];
  const uint64_t gapless = control.reach(1), acked = store_.state().acked[kControlTrack];
  const bool fills_soon = gapless >= acked && gapless + kAnchorsAhead >= link_.control_queued;
  link_.needs_max = fills_soon ? kNever : gapless;
  link_.last_lacking = acked;
  for (Interval has; control.next(has) && has.first <= acked;) {
    if (has.last >= acked) link_.last_lacking = has.first - 1;
  }
  // A Continuation gets no answer by itself, and a gateway shows a problem until the next report.
  link_.must_report = link_.must_report || held[kReadingsTrack].head < link_.reported_sent ||
                      health_.no_ack || health_.flash_failed;
}

void Session::note_progress(const Held (&held)[2]) {
  const State& state = store_.state();
  uint64_t count = 0;
  for (size_t track = 0; track < 2; ++track) {
    Held rest = held[track];
    for (Interval entries; rest.next(entries); count += entries.last + 1 - entries.first)
      link_.queues[track].erase(entries);
  }
  // A gateway with a full disk answers, but stores nothing. One segment is enough to try again.
  const bool progress = count > link_.most_held;
  if (progress || link_.plans) {
    link_.window = progress || link_.retry_ms <= 2 * link_.first_retry_ms ? kWindow : 1;
    link_.most_held = count;
  }
  link_.plans = false;
  link_.unanswered = 0;
  if (!link_.awaits_ack) return;
  const auto reach = [&](uint8_t track) {
    return held[track].reach(lesser(link_.oldest_pushed[track] - 1, state.acked[track]));
  };
  link_.awaits_ack =
      reach(kReadingsTrack) < link_.reported_sent || reach(kControlTrack) < link_.control_queued;
  if (progress || (!link_.awaits_ack && !has_queued())) link_.retry_ms = link_.first_retry_ms;
  if (progress || !link_.awaits_ack)
    link_.report_at = store_.clock_ms() + (link_.awaits_ack ? link_.retry_ms : kReportEveryMs);
}

// ---- the time ----

Result Session::ask_for_time() {
  DUNLIN_MICRO_TRY(draw_random(*config_.port, link_.time_request));
  outbox_.time_query(link_.gateway, link_.time_request);
  link_.asked_at = store_.clock_ms();
  link_.time_at = link_.asked_at + (link_.first_retry_ms << link_.time_queries);
  if (link_.time_queries < 10) link_.time_queries += 1;
  return DUNLIN_MICRO_OK;
}

Result Session::on_time_reply(const Bytes& gateway_key, const Envelope& envelope, uint64_t utc_ms) {
  const uint64_t half = (store_.clock_ms() - link_.asked_at) / 2;
  if (half > kTimeExchangeMaxMs / 2 || !asks_for_time_) return DUNLIN_MICRO_OK;
  DUNLIN_MICRO_TRY(envelope.verify_from(gateway_key));
  if (!is_plausible_utc(utc_ms)) return DUNLIN_MICRO_BAD_MESSAGE;
  const State& state = store_.state();
  const uint64_t offset = utc_ms - link_.asked_at - half;
  // Even an RC oscillator drifts by less than a sixteenth.
  if (state.utc_offset != 0 && distance(offset, state.utc_offset) >
                                   kClockErrorMaxMs + (link_.asked_at - state.synced_at) / 16)
    health_.clock_wrong = link_.must_report = true;
  DUNLIN_MICRO_TRY(set_utc_offset(offset, half + 1));
  link_.time_queries = 0;
  link_.time_at = link_.asked_at + kReportEveryMs;
  return DUNLIN_MICRO_OK;
}

// Gateways judge our clock by the last Hello.
Result Session::set_utc_offset(uint64_t offset, uint64_t uncertainty_ms) {
  if (distance(offset, store_.state().utc_offset) > kSkewUncheckedMs) link_.hello_at = 0;
  return store_.set_utc_offset(offset, uncertainty_ms);
}

}  // namespace dunlin::micro
