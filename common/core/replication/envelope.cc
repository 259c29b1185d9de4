#include "common/core/replication/envelope.h"

#include <algorithm>

#include "common/core/codec/cbor.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/log/limits.h"

namespace dunlin::replication {

namespace {

constexpr std::uint64_t kEnvelopeItems = 5;
constexpr std::uint64_t kOpenKey = 0;  // the message is not encrypted
constexpr std::size_t kCapabilitiesMax = 16;

void write_log(CborWriter& w, const LogId& log) {
  w.bytes(log.node.bytes);
  w.uint(log.epoch.value);
  w.uint(log.track.value);
}

Result<LogId> read_log(CborReader& r) {
  LogId log;
  DUNLIN_TRY(r.bytes_into(log.node.bytes));
  DUNLIN_ASSIGN(log.epoch.value, r.uint());
  DUNLIN_ASSIGN(log.track.value, r.uint());
  return log;
}

void write_path(CborWriter& w, const TriePath& path) {
  w.array(2);
  w.uint(path.depth());
  w.uint(path.nibbles());
}

Result<TriePath> read_path(CborReader& r) {
  DUNLIN_TRY(r.array_of(2));
  DUNLIN_ASSIGN(const std::uint64_t depth, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t nibbles, r.uint());
  const std::optional<TriePath> path = TriePath::of(depth, nibbles);
  if (!path) return r.error(Errc::malformed, "invalid place in the digest trie");
  return *path;
}

// Reads a CBOR array header and returns its length, or `too_large` if that exceeds `max`.
Result<std::uint64_t> read_list(CborReader& r, std::size_t max) {
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items > max)
    return r.error(Errc::too_large, "a list with " + std::to_string(items) + " items");
  return items;
}

Result<std::string> read_name(CborReader& r) {
  DUNLIN_ASSIGN(const std::string_view text, r.text());
  if (text.size() > kNameBytesMax) return r.error(Errc::malformed, "a name is too long");
  return std::string(text);
}

// Writes the start of a message: the CBOR array header and the message's type code. The caller
// appends the fields, including those that a newer protocol version added (`later`).
void begin_message(CborWriter& w, std::uint64_t items, const LaterFields& later,
                   std::uint64_t code) {
  w.array(items + later.items);
  w.uint(code);
}

void write_hello(CborWriter& w, const Hello& hello, const LaterFields& later, bool with_signature) {
  begin_message(w, with_signature ? 15 : 14, later, Hello::kCode);
  w.bytes(hello.node.bytes);
  w.bytes(hello.public_key);
  w.text(hello.name);
  w.uint(static_cast<std::uint64_t>(hello.role));
  w.uint(static_cast<std::uint64_t>(hello.state));
  w.array(hello.heads.size());
  for (const Hello::Head& head : hello.heads) {
    w.array(3);
    w.uint(head.epoch.value);
    w.uint(head.track.value);
    w.uint(head.head);
  }
  w.uint(hello.minor);
  w.array(hello.capabilities.size());
  for (const std::string& capability : hello.capabilities) w.text(capability);
  w.uint(hello.nonce.value);
  w.uint(hello.counter);
  w.uint(hello.hlc.value);
  hello.utc ? w.uint(static_cast<std::uint64_t>(*hello.utc)) : w.null();
  w.bytes(hello.certificate);
  if (with_signature) w.bytes(hello.signature);
}

// Encodes a TimeReply. With `signed_by`, writes the bytes to be signed instead: these include the
// sender's id and omit the signature.
void write_reply(CborWriter& w, const TimeReply& reply, const LaterFields& later,
                 const NodeId* signed_by) {
  begin_message(w, reply.confirmed ? 6 : 5, later, TimeReply::kCode);
  if (signed_by) w.bytes(signed_by->bytes);
  w.bytes(reply.asker.bytes);
  w.uint(reply.request);
  w.uint(static_cast<std::uint64_t>(reply.utc));
  if (!signed_by) w.bytes(reply.signature);
  if (reply.confirmed) w.boolean(true);
}

Result<UtcMicros> read_utc(CborReader& r) {
  DUNLIN_ASSIGN(const std::uint64_t utc, r.uint());
  if (utc > static_cast<std::uint64_t>(kLatestUtc))
    return r.error(Errc::malformed, "the UTC is after the year 10889");
  return static_cast<UtcMicros>(utc);
}

void write_item(CborWriter& w, const Vector::Item& item) {
  write_log(w, item.log);
  w.uint(item.head);
  w.bytes(item.hash);
  encode_intervals(w, item.missing);
}

void write_items(CborWriter& w, const std::vector<Vector::Item>& items) {
  w.array(items.size());
  for (const Vector::Item& item : items) {
    w.array(6);
    write_item(w, item);
  }
}

Result<Vector::Item> read_item(CborReader& r) {
  Vector::Item item;
  DUNLIN_ASSIGN(item.log, read_log(r));
  DUNLIN_ASSIGN(item.head, r.uint());
  DUNLIN_TRY(r.bytes_into(item.hash));
  DUNLIN_ASSIGN(item.missing, decode_intervals(r));
  if (item.head > kSeqMax) return r.error(Errc::malformed, "a head is greater than 2^62");
  if (item.missing.last().value_or(0) > item.head)
    return r.error(Errc::malformed, "a missing entry is beyond the head");
  return item;
}

Result<std::vector<Vector::Item>> read_items(CborReader& r) {
  std::vector<Vector::Item> items;
  DUNLIN_ASSIGN(const std::uint64_t logs, read_list(r, kVectorLogsMax));
  for (std::uint64_t i = 0; i < logs; ++i) {
    DUNLIN_TRY(r.array_of(6));
    DUNLIN_ASSIGN(Vector::Item item, read_item(r));
    if (!items.empty() && item.log <= items.back().log)
      return r.error(Errc::malformed, "the logs are not sorted");
    items.push_back(std::move(item));
  }
  return items;
}

void write_ack(CborWriter& w, const Ack& ack, const LaterFields& later, const NodeId* signed_by) {
  begin_message(w, 5, later, Ack::kCode);
  if (signed_by) w.bytes(signed_by->bytes);
  w.bytes(ack.origin.bytes);
  w.uint(ack.nonce.value);
  write_items(w, ack.logs);
  if (!signed_by) w.bytes(ack.signature);
}

constexpr std::uint64_t kLinkItems = 9;

auto link_numbers(auto& link) {
  return std::array{&link.used_bytes,  &link.forecast_bytes,  &link.budget_bytes,
                    &link.spare_bytes, &link.contact_seconds, &link.summary_seconds};
}

void write_link(CborWriter& w, const LinkReport& link) {
  w.array(kLinkItems);
  for (const std::uint64_t* number : link_numbers(link)) w.uint(*number);
  for (const bool flag : {link.sleeps, link.free, link.wants_ack}) w.boolean(flag);
}

Result<LinkReport> read_link(CborReader& r) {
  LinkReport link;
  DUNLIN_TRY(r.array_of(kLinkItems));
  for (std::uint64_t* number : link_numbers(link)) {
    DUNLIN_ASSIGN(*number, r.uint());
    if (*number > kSeqMax) return r.error(Errc::malformed, "a number of a link exceeds 2^62");
  }
  for (bool* flag : {&link.sleeps, &link.free, &link.wants_ack}) {
    DUNLIN_ASSIGN(*flag, r.boolean());
  }
  return link;
}

void write_presence(CborWriter& w, const Presence& presence) {
  w.array(7);
  w.text(presence.cell);
  w.uint(static_cast<std::uint64_t>(presence.role));
  for (const UtcMicros time : {presence.last_seen, presence.complete_until})
    w.uint(static_cast<std::uint64_t>(std::clamp<UtcMicros>(time, 0, kLatestUtc)));
  w.uint(static_cast<std::uint64_t>(presence.contact / std::chrono::seconds(1)));
  w.boolean(presence.dropped);
  if (!presence.speaks) return w.null();
  w.array(2);
  w.uint(presence.speaks->minor);
  w.array(presence.speaks->capabilities.size());
  for (const std::string& capability : presence.speaks->capabilities) w.text(capability);
}

Result<Presence> read_presence(CborReader& r) {
  Presence presence;
  DUNLIN_TRY(r.array_of(7));
  DUNLIN_ASSIGN(presence.cell, read_name(r));
  DUNLIN_ASSIGN(const std::uint64_t role, r.uint());
  DUNLIN_ASSIGN(presence.last_seen, read_utc(r));
  DUNLIN_ASSIGN(presence.complete_until, read_utc(r));
  DUNLIN_ASSIGN(const std::uint64_t contact, r.uint());
  if (role > 1 || contact > kContactSecondsMax)
    return r.error(Errc::malformed, "unknown role, or too long a schedule");
  presence.role = static_cast<Role>(role);
  presence.contact = std::chrono::seconds(contact);
  DUNLIN_ASSIGN(presence.dropped, r.boolean());
  if (r.peek() == CborReader::Type::null) {
    DUNLIN_TRY(r.null());
    return presence;
  }
  Protocol speaks;
  DUNLIN_TRY(r.array_of(2));
  DUNLIN_ASSIGN(speaks.minor, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t capabilities, read_list(r, kCapabilitiesMax));
  while (speaks.capabilities.size() < capabilities) {
    DUNLIN_ASSIGN(speaks.capabilities.emplace_back(), read_name(r));
  }
  presence.speaks = std::make_shared<const Protocol>(std::move(speaks));
  return presence;
}

struct MessageWriter {
  CborWriter& w;
  const LaterFields& later;

  void operator()(const Hello& m) { write_hello(w, m, later, true); }
  void operator()(const Digest& m) {
    std::size_t logs = 0;
    bool has_deleted = false;
    for (const Digest::Leaf& leaf : m.leaves) {
      logs += leaf.logs.size();
      for (const Digest::Log& log : leaf.logs) has_deleted |= !log.deleted.empty();
    }
    begin_message(w, has_deleted ? 6 : 5, later, Digest::kCode);
    w.bytes(m.roots.head);
    w.bytes(m.roots.missing);
    w.array(m.places.size());
    for (const Digest::Place& place : m.places) {
      w.array(2);
      write_path(w, place.path);
      w.array(place.children.size());
      for (const DigestTrie::ChildHash& child : place.children) w.bytes(child);
    }
    w.array(m.leaves.size());
    for (const Digest::Leaf& leaf : m.leaves) {
      w.array(3);
      write_path(w, leaf.path);
      w.boolean(leaf.last);
      w.array(leaf.logs.size());
      for (const Digest::Log& log : leaf.logs) {
        w.array(7);
        write_item(w, log.item);
        w.uint(log.floor);
      }
    }
    if (!has_deleted) return;
    w.array(logs);
    for (const Digest::Leaf& leaf : m.leaves) {
      for (const Digest::Log& log : leaf.logs) encode_intervals(w, log.deleted);
    }
  }
  void operator()(const Vector& m) {
    const bool failing = m.inputs && !m.inputs->failing.empty();
    const bool problems = m.inputs && !m.inputs->problems.empty();
    const bool link = m.inputs && m.link;
    begin_message(w,
                  link       ? 8
                  : problems ? 7
                  : failing  ? 6
                  : m.inputs ? 5
                             : 4,
                  later, Vector::kCode);
    write_items(w, m.logs);
    w.boolean(m.whole);
    if (m.storage) {
      w.array(3);
      w.uint(m.storage->log_bytes);
      w.uint(m.storage->free_bytes);
      w.uint(m.storage->written_bytes);
    } else {
      w.null();
    }
    if (!m.inputs) return;
    w.array(2);
    w.uint(m.inputs->refused);
    w.array(m.inputs->silent.size());
    for (const auto& [stream, silence] : m.inputs->silent) {
      w.array(2);
      w.text(stream);
      w.uint(silence);
    }
    if (failing) w.array(m.inputs->failing.size());
    for (const std::string& type : m.inputs->failing) w.text(type);
    if (!problems && !link) return;
    if (!failing) w.null();
    problems ? w.array(m.inputs->problems.size()) : w.null();
    for (const Vector::Problem& problem : m.inputs->problems) {
      w.array(3);
      w.text(problem.code);
      w.text(problem.cause);
      w.boolean(problem.warning);
    }
    if (link) write_link(w, *m.link);
  }
  void operator()(const Fetch& m) {
    begin_message(w, 4, later, Fetch::kCode);
    w.uint(m.request);
    w.uint(m.credit);
    w.array(m.wants.size());
    for (const Fetch::Want& want : m.wants) {
      w.array(4);
      write_log(w, want.log);
      encode_intervals(w, want.wanted);
    }
  }
  void operator()(const Segments& m) {
    begin_message(w, 6, later, Segments::kCode);
    w.uint(static_cast<std::uint64_t>(m.lane));
    w.uint(m.request);
    w.boolean(m.done);
    w.array(m.segments.size());
    for (const auto& segment : m.segments) w.bytes(*segment);
    w.array(m.certificates.size());
    for (const Bytes& certificate : m.certificates) w.bytes(certificate);
  }
  void operator()(const Ack& m) { write_ack(w, m, later, nullptr); }
  void operator()(const TimeQuery& m) {
    begin_message(w, 2, later, TimeQuery::kCode);
    w.uint(m.request);
  }
  void operator()(const TimeReply& m) { write_reply(w, m, later, nullptr); }
  void operator()(const Follow& m) {
    begin_message(w, 2, later, Follow::kCode);
    w.array(m.follows.size());
    for (const Followed& each : m.follows) {
      w.array(2);
      w.text(each.node);
      each.track ? w.uint(each.track->value) : w.null();
    }
  }
  void operator()(const Continuation& m) {
    begin_message(w, 8, later, Continuation::kCode);
    w.bytes(m.before);
    w.uint(m.first);
    w.uint(m.last - m.first);
    w.uint(m.needs);
    w.uint(m.payload_size);
    w.bytes(m.payload);
    w.bytes(m.signature);
  }
  void operator()(const HelloQuery&) { begin_message(w, 1, later, HelloQuery::kCode); }
  void operator()(const Backlog& m) {
    begin_message(w, 6, later, Backlog::kCode);
    write_log(w, m.log);
    w.uint(m.oldest);
    w.uint(m.written.value);
  }
  void operator()(const Roster& m) {
    begin_message(w, 2, later, Roster::kCode);
    w.array(m.nodes.size());
    for (const Roster::Item& item : m.nodes) {
      w.array(3);
      w.bytes(item.node.bytes);
      w.uint(static_cast<std::uint64_t>(item.reach));
      write_presence(w, item.presence);
    }
  }
  void operator()(const UnknownMessage& m) { w.raw(m.cbor); }
};

Result<Message> read_hello(CborReader& r) {
  Hello m;
  DUNLIN_TRY(r.bytes_into(m.node.bytes));
  DUNLIN_ASSIGN(const ByteView key, r.bytes());
  m.public_key.assign(key.begin(), key.end());
  DUNLIN_ASSIGN(m.name, read_name(r));
  DUNLIN_ASSIGN(const std::uint64_t role, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t state, r.uint());
  if (role > 1 || state > 1) return r.error(Errc::malformed, "unknown role or state");
  m.role = static_cast<Role>(role);
  m.state = static_cast<NodeState>(state);
  DUNLIN_ASSIGN(const std::uint64_t heads, read_list(r, kHelloLogsMax));
  for (std::uint64_t i = 0; i < heads; ++i) {
    Hello::Head head;
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_ASSIGN(head.epoch.value, r.uint());
    DUNLIN_ASSIGN(head.track.value, r.uint());
    DUNLIN_ASSIGN(head.head, r.uint());
    if (head.head > kSeqMax) return r.error(Errc::malformed, "a head is greater than 2^62");
    m.heads.push_back(head);
  }
  DUNLIN_ASSIGN(m.minor, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t capabilities, read_list(r, kCapabilitiesMax));
  for (std::uint64_t i = 0; i < capabilities; ++i) {
    DUNLIN_ASSIGN(std::string capability, read_name(r));
    m.capabilities.push_back(std::move(capability));
  }
  DUNLIN_ASSIGN(m.nonce.value, r.uint());
  DUNLIN_ASSIGN(m.counter, r.uint());
  DUNLIN_ASSIGN(m.hlc.value, r.uint());
  if (r.peek() == CborReader::Type::null) {
    DUNLIN_TRY(r.null());
  } else {
    DUNLIN_ASSIGN(m.utc, read_utc(r));
  }
  DUNLIN_ASSIGN(const ByteView certificate, r.bytes());
  if (certificate.size() > kCertificateBytesMax)
    return r.error(Errc::too_large, "the certificate is too large");
  m.certificate.assign(certificate.begin(), certificate.end());
  DUNLIN_TRY(r.bytes_into(m.signature));
  return Message(std::move(m));
}

Result<Digest::Place> read_place(CborReader& r) {
  Digest::Place place;
  DUNLIN_TRY(r.array_of(2));
  DUNLIN_ASSIGN(place.path, read_path(r));
  if (place.path.depth() == TriePath::kDepthMax)
    return r.error(Errc::malformed, "a place at the lowest level has no children");
  DUNLIN_TRY(r.array_of(place.children.size()));
  for (DigestTrie::ChildHash& child : place.children) DUNLIN_TRY(r.bytes_into(child));
  return place;
}

Result<Digest::Leaf> read_leaf(CborReader& r, std::size_t logs_max) {
  Digest::Leaf leaf;
  DUNLIN_TRY(r.array_of(3));
  DUNLIN_ASSIGN(leaf.path, read_path(r));
  DUNLIN_ASSIGN(leaf.last, r.boolean());
  DUNLIN_ASSIGN(const std::uint64_t logs, read_list(r, logs_max));
  for (std::uint64_t i = 0; i < logs; ++i) {
    Digest::Log log;
    DUNLIN_TRY(r.array_of(7));
    DUNLIN_ASSIGN(log.item, read_item(r));
    DUNLIN_ASSIGN(log.floor, r.uint());
    if (log.floor == 0 || log.floor > log.item.head + 1)
      return r.error(Errc::malformed, "a floor is beyond the head");
    leaf.logs.push_back(std::move(log));
  }
  return leaf;
}

Result<Message> read_digest(CborReader& r) {
  Digest m;
  DUNLIN_TRY(r.bytes_into(m.roots.head));
  DUNLIN_TRY(r.bytes_into(m.roots.missing));
  DUNLIN_ASSIGN(const std::uint64_t places, read_list(r, kDigestPlacesMax));
  for (std::uint64_t i = 0; i < places; ++i) {
    DUNLIN_ASSIGN(Digest::Place place, read_place(r));
    m.places.push_back(place);
  }
  DUNLIN_ASSIGN(const std::uint64_t leaves, read_list(r, kDigestPlacesMax));
  std::size_t logs_left = kVectorLogsMax;
  for (std::uint64_t i = 0; i < leaves; ++i) {
    DUNLIN_ASSIGN(Digest::Leaf leaf, read_leaf(r, logs_left));
    logs_left -= leaf.logs.size();
    m.leaves.push_back(std::move(leaf));
  }
  return Message(std::move(m));
}

// Reads the item that a minor version has added to a Digest, which has `items` more. Returns how
// many are left.
Result<std::uint64_t> read_digest_additions(CborReader& r, std::uint64_t items, Digest& digest) {
  if (items == 0 || r.peek() != CborReader::Type::array) return items;
  std::size_t logs = 0;
  for (const Digest::Leaf& leaf : digest.leaves) logs += leaf.logs.size();
  DUNLIN_TRY(r.array_of(logs));
  bool any = false;
  for (Digest::Leaf& leaf : digest.leaves) {
    for (Digest::Log& log : leaf.logs) {
      DUNLIN_ASSIGN(log.deleted, decode_intervals(r));
      if (log.deleted.last().value_or(0) > log.item.head)
        return r.error(Errc::malformed, "a deleted entry is beyond the head");
      any |= !log.deleted.empty();
    }
  }
  if (!any) return r.error(Errc::malformed, "the list of deleted entries is empty");
  return items - 1;
}

Result<Message> read_vector(CborReader& r) {
  Vector m;
  DUNLIN_ASSIGN(m.logs, read_items(r));
  DUNLIN_ASSIGN(m.whole, r.boolean());
  if (r.peek() == CborReader::Type::null) {
    DUNLIN_TRY(r.null());
    return Message(std::move(m));
  }
  DUNLIN_TRY(r.array_of(3));
  Vector::Storage storage;
  DUNLIN_ASSIGN(storage.log_bytes, r.uint());
  DUNLIN_ASSIGN(storage.free_bytes, r.uint());
  DUNLIN_ASSIGN(storage.written_bytes, r.uint());
  m.storage = storage;
  return Message(std::move(m));
}

Result<Vector::Inputs> read_inputs(CborReader& r) {
  Vector::Inputs inputs;
  DUNLIN_TRY(r.array_of(2));
  DUNLIN_ASSIGN(inputs.refused, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t streams, read_list(r, kInputStreamsMax));
  for (std::uint64_t i = 0; i < streams; ++i) {
    DUNLIN_TRY(r.array_of(2));
    DUNLIN_ASSIGN(std::string stream, read_name(r));
    DUNLIN_ASSIGN(const std::uint64_t silence, r.uint());
    if (!inputs.silent.empty() && stream <= inputs.silent.rbegin()->first)
      return r.error(Errc::malformed, "the streams are not sorted");
    inputs.silent.emplace(std::move(stream), silence);
  }
  return inputs;
}

Result<std::vector<std::string>> read_failing(CborReader& r) {
  DUNLIN_ASSIGN(const std::uint64_t count, read_list(r, kInputStreamsMax));
  if (count == 0) return r.error(Errc::malformed, "the list of failing inputs is empty");
  std::vector<std::string> types;
  while (types.size() < count) {
    DUNLIN_ASSIGN(types.emplace_back(), read_name(r));
  }
  return types;
}

Result<std::vector<Vector::Problem>> read_problems(CborReader& r) {
  DUNLIN_ASSIGN(const std::uint64_t count, read_list(r, kVectorProblemsMax));
  if (count == 0) return r.error(Errc::malformed, "the list of problems is empty");
  std::vector<Vector::Problem> problems;
  while (problems.size() < count) {
    Vector::Problem& problem = problems.emplace_back();
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_ASSIGN(problem.code, read_name(r));
    DUNLIN_ASSIGN(problem.cause, r.text());
    if (problem.cause.size() > kProblemCauseBytesMax)
      return r.error(Errc::malformed, "the cause of a problem is too long");
    DUNLIN_ASSIGN(problem.warning, r.boolean());
  }
  return problems;
}

// Reads the items that minor versions have added to a Vector, which has `items` more. Returns how
// many are left.
Result<std::uint64_t> read_vector_additions(CborReader& r, std::uint64_t items, Vector& vector) {
  if (items == 0 || r.peek() != CborReader::Type::array) return items;
  DUNLIN_ASSIGN(vector.inputs, read_inputs(r));
  std::uint64_t left = items - 1;
  // A null stands for an absent item only if a known item follows it. Otherwise it is a later item.
  CborReader ahead = r;
  for (std::uint64_t position = 1; position < std::min<std::uint64_t>(items, 4); ++position) {
    if (ahead.peek() == CborReader::Type::null) {
      DUNLIN_TRY(ahead.null());
      continue;
    }
    if (ahead.peek() != CborReader::Type::array) break;
    if (position == 1) {
      DUNLIN_ASSIGN(vector.inputs->failing, read_failing(ahead));
    } else if (position == 2) {
      DUNLIN_ASSIGN(vector.inputs->problems, read_problems(ahead));
    } else {
      DUNLIN_ASSIGN(vector.link, read_link(ahead));
    }
    r = ahead;
    left = items - 1 - position;
  }
  return left;
}

Result<Message> read_continuation(CborReader& r) {
  Continuation m;
  DUNLIN_TRY(r.bytes_into(m.before));
  DUNLIN_ASSIGN(m.first, r.uint());
  DUNLIN_ASSIGN(const std::uint64_t more, r.uint());
  if (m.first < 2 || m.first > kSeqMax || more > kSeqMax - m.first)
    return r.error(Errc::malformed, "sequence numbers out of order");
  m.last = m.first + more;
  DUNLIN_ASSIGN(m.needs, r.uint());
  DUNLIN_ASSIGN(m.payload_size, r.uint());
  DUNLIN_ASSIGN(const ByteView payload, r.bytes());
  if (payload.size() > kSegmentBytesMax) return r.error(Errc::too_large, "a segment is too large");
  m.payload.assign(payload.begin(), payload.end());
  DUNLIN_TRY(r.bytes_into(m.signature));
  return Message(std::move(m));
}

Result<Message> read_ack(CborReader& r) {
  Ack m;
  DUNLIN_TRY(r.bytes_into(m.origin.bytes));
  DUNLIN_ASSIGN(m.nonce.value, r.uint());
  DUNLIN_ASSIGN(m.logs, read_items(r));
  DUNLIN_TRY(r.bytes_into(m.signature));
  return Message(std::move(m));
}

Result<Message> read_fetch(CborReader& r) {
  Fetch m;
  DUNLIN_ASSIGN(m.request, r.uint());
  DUNLIN_ASSIGN(m.credit, r.uint());
  if (m.request == 0) return r.error(Errc::malformed, "the request number is 0");
  DUNLIN_ASSIGN(const std::uint64_t wants, read_list(r, kFetchLogsMax));
  for (std::uint64_t i = 0; i < wants; ++i) {
    Fetch::Want want;
    DUNLIN_TRY(r.array_of(4));
    DUNLIN_ASSIGN(want.log, read_log(r));
    DUNLIN_ASSIGN(want.wanted, decode_intervals(r));
    m.wants.push_back(std::move(want));
  }
  return Message(std::move(m));
}

Result<Message> read_segments(CborReader& r) {
  Segments m;
  DUNLIN_ASSIGN(const std::uint64_t lane, r.uint());
  if (lane > 1) return r.error(Errc::malformed, "unknown lane");
  m.lane = static_cast<Lane>(lane);
  DUNLIN_ASSIGN(m.request, r.uint());
  DUNLIN_ASSIGN(m.done, r.boolean());
  DUNLIN_ASSIGN(const std::uint64_t segments, r.array());
  for (std::uint64_t i = 0; i < segments; ++i) {
    DUNLIN_ASSIGN(const ByteView bytes, r.bytes());
    if (bytes.size() > kSegmentBytesMax) return r.error(Errc::too_large, "a segment is too large");
    m.segments.push_back(std::make_shared<const Bytes>(bytes.begin(), bytes.end()));
  }
  DUNLIN_ASSIGN(const std::uint64_t certificates, read_list(r, kSegmentCertificatesMax));
  for (std::uint64_t i = 0; i < certificates; ++i) {
    DUNLIN_ASSIGN(const ByteView bytes, r.bytes());
    if (bytes.size() > kCertificateBytesMax)
      return r.error(Errc::too_large, "the certificate is too large");
    m.certificates.emplace_back(bytes.begin(), bytes.end());
  }
  return Message(std::move(m));
}

Result<Message> read_time_query(CborReader& r) {
  TimeQuery m;
  DUNLIN_ASSIGN(m.request, r.uint());
  return Message(m);
}

Result<Message> read_time_reply(CborReader& r) {
  TimeReply m;
  DUNLIN_TRY(r.bytes_into(m.asker.bytes));
  DUNLIN_ASSIGN(m.request, r.uint());
  DUNLIN_ASSIGN(m.utc, read_utc(r));
  DUNLIN_TRY(r.bytes_into(m.signature));
  return Message(m);
}

// Reads the item that protocol 5.1 has added to a TimeReply. Returns the number of later items.
std::uint64_t read_reply_additions(CborReader& r, std::uint64_t items, TimeReply& reply) {
  if (items == 0) return items;
  CborReader behind = r;
  const Result<bool> confirmed = behind.boolean();
  reply.confirmed = confirmed.ok() && *confirmed;
  if (!reply.confirmed) return items;
  r = behind;
  return items - 1;
}

Result<Message> read_follow(CborReader& r) {
  Follow m;
  DUNLIN_ASSIGN(const std::uint64_t follows, read_list(r, kFollowsMax));
  for (std::uint64_t i = 0; i < follows; ++i) {
    Followed each;
    DUNLIN_TRY(r.array_of(2));
    DUNLIN_ASSIGN(each.node, read_name(r));
    if (r.peek() == CborReader::Type::null) {
      DUNLIN_TRY(r.null());
    } else {
      DUNLIN_ASSIGN(const std::uint64_t track, r.uint());
      each.track = Track{track};
    }
    m.follows.push_back(std::move(each));
  }
  return Message(std::move(m));
}

Result<Message> read_hello_query(CborReader&) {
  return Message(HelloQuery{});
}

Result<Message> read_backlog(CborReader& r) {
  Backlog m;
  DUNLIN_ASSIGN(m.log, read_log(r));
  DUNLIN_ASSIGN(m.oldest, r.uint());
  if (m.oldest == 0 || m.oldest > kSeqMax) return r.error(Errc::malformed, "no such entry");
  DUNLIN_ASSIGN(m.written.value, r.uint());
  return Message(m);
}

Result<Message> read_roster(CborReader& r) {
  Roster m;
  DUNLIN_ASSIGN(const std::uint64_t nodes, read_list(r, kRosterNodesMax));
  while (m.nodes.size() < nodes) {
    Roster::Item& item = m.nodes.emplace_back();
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_TRY(r.bytes_into(item.node.bytes));
    DUNLIN_ASSIGN(const std::uint64_t reach, r.uint());
    if (reach > 2) return r.error(Errc::malformed, "unknown reach");
    item.reach = static_cast<Roster::Reach>(reach);
    DUNLIN_ASSIGN(item.presence, read_presence(r));
  }
  return Message(std::move(m));
}

Result<LaterFields> read_later(CborReader& r, std::uint64_t items) {
  LaterFields later{items, {}};
  for (std::uint64_t i = 0; i < items; ++i) {
    DUNLIN_ASSIGN(const ByteView item, r.skip());
    later.cbor.insert(later.cbor.end(), item.begin(), item.end());
  }
  return later;
}

struct Layout {
  std::uint64_t code;
  // The minimum length of the message's CBOR array. Newer protocol versions may append items.
  std::uint64_t items;
  Result<Message> (*read)(CborReader&);
};
constexpr Layout kLayouts[] = {
    {Hello::kCode, 15, read_hello},           {Digest::kCode, 5, read_digest},
    {Vector::kCode, 4, read_vector},          {Fetch::kCode, 4, read_fetch},
    {Segments::kCode, 6, read_segments},      {Ack::kCode, 5, read_ack},
    {TimeQuery::kCode, 2, read_time_query},   {TimeReply::kCode, 5, read_time_reply},
    {Follow::kCode, 2, read_follow},          {Continuation::kCode, 8, read_continuation},
    {HelloQuery::kCode, 1, read_hello_query}, {Backlog::kCode, 6, read_backlog},
    {Roster::kCode, 2, read_roster}};

Bytes labelled(std::string_view label) {
  return Bytes(label.begin(), label.end());
}

}  // namespace

Bytes hello_statement(const Hello& hello, const LaterFields& later) {
  Bytes out = labelled("dunlin/1 hello");
  CborWriter w(out);
  write_hello(w, hello, later, false);
  w.raw(later.cbor);
  return out;
}

Bytes ack_statement(const NodeId& sender, const Ack& ack, const Envelope& envelope) {
  Bytes out = labelled("dunlin/1 ack");
  CborWriter w(out);
  w.uint(envelope.nonce.value);
  w.uint(envelope.counter);
  write_ack(w, ack, envelope.later, &sender);
  w.raw(envelope.later.cbor);
  return out;
}

Bytes time_statement(const NodeId& sender, const TimeReply& reply, const LaterFields& later) {
  Bytes out = labelled("dunlin/1 time");
  CborWriter w(out);
  write_reply(w, reply, later, &sender);
  w.raw(later.cbor);
  return out;
}

Bytes encode_envelope(const Envelope& envelope) {
  Bytes out;
  if (const auto* segments = std::get_if<Segments>(&envelope.message)) {
    std::size_t size = 64;
    for (const auto& segment : segments->segments) size += segment->size() + 5;
    out.reserve(size);
  }
  CborWriter w(out);
  w.array(kEnvelopeItems);
  w.uint(kProtocolVersion);
  w.uint(kOpenKey);
  w.uint(envelope.nonce.value);
  w.uint(envelope.counter);
  std::visit(MessageWriter{w, envelope.later}, envelope.message);
  w.raw(envelope.later.cbor);
  return out;
}

Result<Envelope> decode_envelope(ByteView bytes) {
  if (bytes.size() > kMessageBytesMax) {
    return {Errc::too_large, "a message of " + std::to_string(bytes.size()) + " bytes"};
  }
  CborReader r(bytes);
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items == 0) return r.error(Errc::malformed, "the envelope is empty");
  DUNLIN_ASSIGN(const std::uint64_t version, r.uint());
  if (version != kProtocolVersion) {
    return {Errc::unsupported, "the message has protocol version " + std::to_string(version) +
                                   ", but this program supports " +
                                   std::to_string(kProtocolVersion)};
  }
  if (items != kEnvelopeItems)
    return r.error(Errc::malformed, "the envelope does not have 5 items");
  DUNLIN_ASSIGN(const std::uint64_t key, r.uint());
  if (key != kOpenKey) return {Errc::unsupported, "unknown key id " + std::to_string(key)};
  Envelope envelope;
  DUNLIN_ASSIGN(envelope.nonce.value, r.uint());
  DUNLIN_ASSIGN(envelope.counter, r.uint());
  CborReader whole = r;
  DUNLIN_ASSIGN(const std::uint64_t fields, r.array());
  if (fields == 0) return r.error(Errc::malformed, "the message has no code");
  DUNLIN_ASSIGN(const std::uint64_t code, r.uint());
  for (const Layout& layout : kLayouts) {
    if (layout.code != code) continue;
    if (fields < layout.items) return r.error(Errc::malformed, "the message has too few items");
    DUNLIN_ASSIGN(envelope.message, layout.read(r));
    std::uint64_t later = fields - layout.items;
    if (auto* const vector = std::get_if<Vector>(&envelope.message)) {
      DUNLIN_ASSIGN(later, read_vector_additions(r, later, *vector));
    } else if (auto* const digest = std::get_if<Digest>(&envelope.message)) {
      DUNLIN_ASSIGN(later, read_digest_additions(r, later, *digest));
    } else if (auto* const reply = std::get_if<TimeReply>(&envelope.message)) {
      later = read_reply_additions(r, later, *reply);
    }
    DUNLIN_ASSIGN(envelope.later, read_later(r, later));
    DUNLIN_TRY(r.finish());
    return envelope;
  }
  DUNLIN_ASSIGN(const ByteView cbor, whole.skip());
  DUNLIN_TRY(whole.finish());
  envelope.message = UnknownMessage{code, Bytes(cbor.begin(), cbor.end())};
  return envelope;
}

namespace {

// Reads an envelope up to the code of its message.
std::optional<std::uint64_t> peek_code(CborReader& r) {
  if (!r.array().ok()) return {};
  for (std::uint64_t i = 1; i < kEnvelopeItems; ++i) {
    if (!r.uint().ok()) return {};
  }
  if (!r.array().ok()) return {};
  const Result<std::uint64_t> code = r.uint();
  return code.ok() ? std::optional(*code) : std::nullopt;
}

}  // namespace

bool is_continuation(ByteView envelope) {
  CborReader r(envelope);
  return peek_code(r) == Continuation::kCode;
}

Result<HelloStart> peek_hello(ByteView envelope) {
  CborReader front(envelope), r(envelope);
  if (peek_code(r) != Hello::kCode) return r.error(Errc::malformed, "the message is no Hello");
  HelloStart hello;
  DUNLIN_TRY(front.array());
  DUNLIN_ASSIGN(hello.version, front.uint());
  DUNLIN_TRY(r.bytes());  // node
  DUNLIN_TRY(r.bytes());  // public key
  DUNLIN_ASSIGN(hello.name, read_name(r));
  DUNLIN_TRY(r.uint());  // role
  DUNLIN_ASSIGN(const std::uint64_t state, r.uint());
  hello.up = state == static_cast<std::uint64_t>(NodeState::up);
  return hello;
}

Lane peek_lane(ByteView envelope) {
  CborReader r(envelope);
  if (peek_code(r) != Segments::kCode) return Lane::live;
  const Result<std::uint64_t> lane = r.uint();
  return lane.ok() && *lane == static_cast<std::uint64_t>(Lane::bulk) ? Lane::bulk : Lane::live;
}

Bytes encode_presence(const Presence& presence) {
  Bytes out;
  CborWriter w(out);
  write_presence(w, presence);
  return out;
}

Result<Presence> decode_presence(ByteView bytes) {
  CborReader r(bytes);
  DUNLIN_ASSIGN(Presence presence, read_presence(r));
  DUNLIN_TRY(r.finish());
  return presence;
}

std::string_view message_name(const Message& message) {
  static constexpr std::string_view kNames[] = {
      "hello",      "digest", "vector",       "fetch",       "segments", "ack",    "time_query",
      "time_reply", "follow", "continuation", "hello_query", "backlog",  "roster", "unknown"};
  return kNames[message.index()];
}

}  // namespace dunlin::replication
