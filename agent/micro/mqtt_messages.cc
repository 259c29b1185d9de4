#include "mqtt_messages.h"

namespace dunlin::micro {

namespace {

constexpr uint8_t kProtocol = 5, kSegmentFormat = 2, kColumnsCodec = 1;
constexpr size_t kSegmentTrailerMax =
    3 * 3 + 66 + 1;  // three sizes, the signature, no certificates

// Writes a capability such as "paced/600".
void write_capability(Writer& out, const char* prefix, uint32_t number) {
  const size_t start = out.size();
  out.chars(prefix);
  uint32_t place = 1;
  while (number / place >= 10) place *= 10;
  for (; place > 0; place /= 10) out.byte(static_cast<uint8_t>('0' + number / place % 10));
  out.insert_head(start, Major::text, out.size() - start);
}

void write_problems(Writer& out, const Health& health) {
  const size_t count = size_t{health.flash_failed} + health.no_ack + health.clock_wrong;
  if (count == 0) return void(out.byte(kNull));
  out.array(count);
  // Gateways supply the causes.
  const auto add = [&](const char* code, bool warning) {
    out.array(3).text(code).text("").boolean(warning);
  };
  if (health.flash_failed) add("storage_failed", false);
  if (health.no_ack) add("no_ack", false);
  if (health.clock_wrong) add("clock_wrong", true);
}

}  // namespace

// ---- topics ----

const char* Outbox::format_topic(const char* kind, const NodeId* reader, const NodeId* sender) {
  Writer out(topic_, sizeof topic_ - 1);
  out.chars("dunlin/v1/").chars(config_.credentials->fleet).byte('/');
  out.chars(config_.credentials->cell).byte('/').chars(kind);
  if (reader != nullptr) out.hex(*reader).byte('/');
  topic_[(sender != nullptr ? out.hex(*sender) : out.byte('+')).size()] = 0;
  return reinterpret_cast<const char*>(topic_);
}

const char* Outbox::topic() {
  if (type_ == Type::time_query || type_ == Type::time_reply)
    return format_topic("inbox/", &reader_, &store_.node());
  const char* const kind = type_ == Type::hello    ? "hello/"
                           : type_ == Type::vector ? "gossip/"
                                                   : "live/";
  return format_topic(kind, nullptr, &store_.node());
}

// ---- writing ----

Writer Outbox::begin(Type type, size_t items) {
  clear();
  type_ = type;
  Writer out(message_, sizeof message_);
  start_ = out.array(5).number(kProtocol).number(0).number(nonce_).number(++counter_).size();
  return out.array(items).number(static_cast<uint8_t>(type));
}

Result Outbox::add_signature(Writer& out, const Hash& statement) {
  if (store_.hash_failed()) return DUNLIN_MICRO_CRYPTO_FAILED;
  Signature signature;
  DUNLIN_MICRO_TRY(sign(config_.credentials->key, statement, signature));
  out.bytes(signature);
  return DUNLIN_MICRO_OK;
}

Result Outbox::finish(const Writer& out) {
  if (!out.ok()) return DUNLIN_MICRO_BAD_CONFIG;  // the limits of dunlin_micro.h prevent this
  size_ = out.size();
  return DUNLIN_MICRO_OK;
}

Result Outbox::hello(bool up) {
  const dunlin_micro_credentials& credentials = *config_.credentials;
  const State& state = store_.state();
  const uint64_t heads[] = {state.control.head, state.chain.head};
  const size_t logs = !up ? 0 : heads[kReadingsTrack] == 0 ? 1 : 2;
  Writer out = begin(Type::hello, 14);
  out.bytes(store_.node()).bytes(public_key_of(credentials.key)).text(credentials.name);
  out.number(0).number(up).array(logs);  // the role "agent"
  for (size_t track = 0; track < logs; ++track)
    out.array(3).number(state.epoch).number(track).number(heads[track]);
  out.number(0).array(3).text("micro");  // the minor version, and the capabilities
  write_capability(out, "max_message/", config_.receive_max);
  write_capability(out, config_.sleeps ? "sleeps/" : "paced/", contact_seconds(config_));
  out.number(nonce_).number(counter_).number(state.chain.stamp);
  (up && state.utc_offset != 0 ? out.number(store_.utc_ms() * 1000) : out.byte(kNull))
      .bytes(credentials.certificate);
  DUNLIN_MICRO_TRY(add_signature(out, hash_of(bytes_of("dunlin/1 hello"), out.written(start_))));
  message_[start_] += 1;  // the signed array lacks the signature
  return finish(out);
}

void Outbox::report(const Health& health) {
  const State& state = store_.state();
  Writer out = begin(Type::vector, 8);
  const auto add_log = [&](uint8_t track, uint64_t head, const Hash& hash) {
    out.array(6)
        .bytes(store_.node())
        .number(state.epoch)
        .number(track)
        .number(head)
        .bytes(hash)
        .array(0);
  };
  out.array(state.chain.head == 0 ? 1 : 2);
  add_log(kControlTrack, state.control.head, state.control.hash);
  if (state.chain.head > 0) add_log(kReadingsTrack, state.chain.head, state.chain.hash);
  out.boolean(false).array(3).number(store_.ring().size()).number(store_.free_bytes()).number(0);
  out.array(2).number(health.refused).array(0).byte(kNull);  // no silent streams or failing inputs
  write_problems(out, health);
  out.array(9).number(0).number(0).number(0).number(0);  // the link has no budget
  out.number(contact_seconds(config_)).number(0).boolean(config_.sleeps).boolean(false);
  finish(out.boolean(true));  // wants an Ack
}

void Outbox::time_query(const NodeId& gateway, uint64_t request) {
  reader_ = gateway;
  finish(begin(Type::time_query, 2).number(request));
}

Result Outbox::time_reply(const NodeId& gateway, uint64_t request) {
  reader_ = gateway;
  Writer out = begin(Type::time_reply, 5);
  Writer statement = store_.batch().scratch();
  statement.chars("dunlin/1 time").raw(out.written(start_)).bytes(store_.node());
  const size_t items = out.size();
  out.bytes(gateway).number(request).number(store_.utc_ms() * 1000);
  DUNLIN_MICRO_TRY(add_signature(out, hash_of(statement.written(), out.written(items))));
  return finish(out);
}

Writer Outbox::begin_segment(uint8_t track, const Interval& entries, const Hash& before,
                             uint64_t needs) {
  const bool backlog = track == kReadingsTrack && entries.last != store_.state().sent;
  Writer out = begin(Type::segments, 6);
  start_ = out.number(backlog).number(0).boolean(false).array(1).size();
  out.array(12)
      .number(kSegmentFormat)
      .bytes(store_.node())
      .number(store_.state().epoch)
      .number(track);
  return out.number(entries.first)
      .number(entries.last)
      .bytes(before)
      .number(needs)
      .number(kColumnsCodec);
}

// `columns` is the offset at which the payload begins.
Result Outbox::finish_segment(Writer& out, size_t columns, const Hash& statement) {
  const size_t size = out.size() - columns;
  out.insert_head(columns, Major::bytes, size);
  out.insert_head(columns, Major::number, type_ == Type::segments ? size : 0);
  DUNLIN_MICRO_TRY(add_signature(out, statement));
  if (type_ == Type::segments) {
    out.insert_head(start_, Major::bytes, out.size() - start_);
    out.array(0);
  }
  return finish(out);
}

Result Outbox::control(const ControlEntry& entry) {
  Writer out = begin_segment(kControlTrack, {entry.seq, entry.seq}, entry.before, 0);
  const size_t columns = out.size();
  write_raw_columns(out, entry.operation, entry.stamp);
  return finish_segment(out, columns,
                        head_statement(store_.log(kControlTrack), entry.seq, entry.after()));
}

Result Outbox::readings(uint64_t needs, uint64_t tip) {
  Batch& batch = store_.batch();
  for (;;) {
    const bool continues =
        tip > 0 && batch.first() == tip + 1 && batch.last() == store_.state().sent;
    Writer out = continues ? begin(Type::continuation, 8)
                           : begin_segment(kReadingsTrack, {batch.first(), batch.last()},
                                           batch.before(), needs);
    if (continues)
      out.bytes({batch.before().data, 4})
          .number(batch.first())
          .number(batch.count() - 1)
          .number(needs);
    const size_t columns = out.size();
    batch.write_columns(out);
    if (batch.count() == 1 || (out.ok() && out.size() + kSegmentTrailerMax <= sizeof message_))
      return finish_segment(
          out, columns, head_statement(store_.log(kReadingsTrack), batch.last(), batch.after()));
    for (size_t surplus = 1 + batch.count() / 4; surplus > 0; --surplus) batch.drop_oldest();
  }
}

// ---- reading ----

bool Envelope::parse(const Bytes& payload) {
  Reader in(payload);
  in.require(in.array() == 5 && in.number() == kProtocol && in.number() == 0);
  instance = in.rest();
  in.skip(2);
  instance = in.since(instance);
  head = in.rest();
  const uint64_t count = in.array(), code = in.number();
  head = in.since(head);
  type = code <= 0xff ? static_cast<Type>(code) : Type::unknown;
  items = in.rest();
  in.skip(count - 1);
  return in.ok() && in.rest().size == 0;
}

Result Envelope::verify_from(const Bytes& public_key) const {
  Reader in(items);
  in.skip(3);
  const Bytes known = in.since(items);
  Signature signature;
  in.bytes_into(signature.data, sizeof signature);
  if (!in.ok()) return DUNLIN_MICRO_BAD_MESSAGE;
  const HashMonitor hashes;
  uint8_t buffer[17];
  const Bytes sender = Writer(buffer, sizeof buffer).bytes(node_id_of(public_key)).written();
  const bool ack = type == Type::ack;
  // The sender takes the place of the signature, so the array keeps its size.
  const Hash statement = Sha256()
                             .add(bytes_of(ack ? "dunlin/1 ack" : "dunlin/1 time"))
                             .add(ack ? instance : Bytes{})
                             .add(head)
                             .add(sender)
                             .add(known)
                             .add(in.rest())
                             .finish();
  return hashes.failed() ? DUNLIN_MICRO_CRYPTO_FAILED : verify(public_key, statement, signature);
}

bool Held::parse(Reader list, const LogId& log) {
  for (uint64_t left = list.array(); left > 0 && list.ok(); --left) {
    list.require(list.array() == 6);
    const Bytes node = list.bytes();
    const uint64_t epoch = list.number(), track = list.number();
    Held item;
    item.listed = true;
    item.head = list.number();
    list.bytes_into(item.hash.data, sizeof hash);
    uint64_t numbers = list.array();
    list.require(numbers % 2 == 0 && item.head <= uint64_t{1} << 62);
    const Bytes gaps = list.rest();
    for (uint64_t room = item.head; numbers > 0 && list.ok(); --numbers) {
      const uint64_t number = list.number();
      list.require(number <= room && (number > 0 || numbers % 2 == 1));
      room -= number;
    }
    item.gaps_ = Reader(list.since(gaps));
    if (equal(node, log.node) && epoch == log.epoch && track == log.track) *this = item;
  }
  return list.ok();
}

bool Held::next(Interval& out) {
  if (passed_ >= head) return false;
  out = {passed_ + 1, gaps_.rest().size == 0 ? head : passed_ + gaps_.number() - 1};
  passed_ = out.last + 1 + gaps_.number();
  return true;
}

uint64_t Held::reach(uint64_t seq) const {
  Held rest = *this;
  for (Interval held; rest.next(held) && held.first <= seq + 1;) seq = greater(seq, held.last);
  return seq;
}

}  // namespace dunlin::micro
