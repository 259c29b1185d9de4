#include "gateway/history/copy_messages.h"

#include "common/core/codec/cbor.h"
#include "common/core/codec/log_state_codec.h"

namespace dunlin::gateway::history {

namespace {

// Each function lists the items of a CBOR array, for writing and for reading.
void items(auto& io, LogId& of) {
  io(of.node, of.epoch.value, of.track.value);
}
void items(auto& io, TimeSpan& of) {
  io(of.first, of.last);
}
void items(auto& io, ListLogs& of) {
  io(of.after);
}
void items(auto& io, LogList::Item& of) {
  io(of.log, of.held, of.covered, of.missing, of.times);
}
void items(auto& io, LogList& of) {
  io(of.next, of.logs);
}
void items(auto& io, CopyCursor& of) {
  io(of.stage, of.series, of.after, of.newest);
}
void items(auto& io, FetchRecords& of) {
  io(of.log, of.entries, of.stream, of.tags, of.times, of.cursor);
}
void items(auto& io, RecordPage::Range& of) {
  io(of.range, of.clocks);
}
void items(auto& io, RecordPage::Chunk& of) {
  io(of.record, of.rewritten, of.exhaustive);
}
void items(auto& io, RecordPage& of) {
  io(of.generation, of.covered, of.times, of.next, of.ranges, of.chunks, of.gaps);
}

template <typename Type>
concept StoredRecord = std::same_as<Type, storage::EntryRange> ||
                       std::same_as<Type, storage::ChunkRecord> || std::same_as<Type, storage::Gap>;

struct ItemWriter {
  void operator()(auto&... values) {
    out.array(sizeof...(values));
    (put(values), ...);
  }
  void put(auto& value) { items(*this, value); }
  void put(StoredRecord auto& value) { out.bytes(storage::encode_record(value)); }
  void put(storage::EntryClocks& value) { out.bytes(storage::encode_record(value)); }
  void put(bool& value) { out.boolean(value); }
  void put(std::uint64_t& value) { out.uint(value); }
  void put(std::int64_t& value) { out.integer(value); }
  void put(std::string& value) { out.text(value); }
  void put(NodeId& value) { out.bytes(value.bytes); }
  void put(IntervalSet& value) { encode_intervals(out, value); }
  template <typename Type>
  void put(std::vector<Type>& all) {
    out.array(all.size());
    for (Type& each : all) put(each);
  }

  CborWriter out;
};

// Keeps the first error.
struct ItemReader {
  void operator()(auto&... values) {
    if (status.ok()) status = in.array_of(sizeof...(values));
    (get(values), ...);
  }
  void take(auto result, auto& value) {
    if (status.ok() && !result.ok()) status = result.error();
    if (status.ok()) value = *std::move(result);
  }
  template <typename Record>
  void get_record(Record& value) {
    ByteView bytes;
    take(in.bytes(), bytes);
    take(storage::decode_record<Record>(bytes), value);
  }
  void get(auto& value) { items(*this, value); }
  void get(StoredRecord auto& value) { get_record(value); }
  void get(storage::EntryClocks& value) {
    constexpr std::size_t kClocksMax = 1 << 21;  // a few bytes can stand for a million
    get_record(value);
    if ((clocks += value.size()) > kClocksMax)
      status = in.error(Errc::too_large, "too many clocks");
  }
  void get(bool& value) { take(in.boolean(), value); }
  void get(std::uint64_t& value) { take(in.uint(), value); }
  void get(std::int64_t& value) { take(in.integer(), value); }
  void get(std::string& value) { take(in.text(), value); }
  void get(NodeId& value) {
    if (status.ok()) status = in.bytes_into(value.bytes);
  }
  void get(IntervalSet& value) { take(decode_intervals(in), value); }
  template <typename Type>
  void get(std::vector<Type>& all) {
    std::uint64_t count = 0;
    take(in.array(), count);
    while (status.ok() && all.size() < count) get(all.emplace_back());
  }

  CborReader in;
  Result<void> status = {};
  std::size_t clocks = 0;
};

constexpr std::uint64_t kCopyVersion = 1;

Bytes copy_statement(const NodeId& recipient, ByteView body) {
  Bytes statement;
  CborWriter out(statement);
  out.array(3);
  out.text("dunlin table history");
  out.bytes(recipient.bytes);
  out.bytes(body);
  return statement;
}

}  // namespace

Bytes encode_copy_message(CopyMessage message) {
  Bytes bytes;
  ItemWriter writer{CborWriter(bytes)};
  std::uint64_t version = kCopyVersion, type = message.body.index();
  std::visit([&](auto& body) { writer(version, type, message.request, body); }, message.body);
  return bytes;
}

Result<CopyMessage> decode_copy_message(ByteView bytes) {
  ItemReader reader{CborReader(bytes)};
  DUNLIN_TRY(reader.in.array_of(4));
  DUNLIN_ASSIGN(const std::uint64_t version, reader.in.uint());
  DUNLIN_ASSIGN(const std::uint64_t type, reader.in.uint());
  if (version != kCopyVersion || type > 3)
    return {Errc::unsupported, "the message is of another version of Dunlin"};
  CopyMessage message;
  reader.get(message.request);
  if (type == 1) message.body.emplace<LogList>();
  if (type == 2) message.body.emplace<FetchRecords>();
  if (type == 3) message.body.emplace<RecordPage>();
  std::visit([&reader](auto& body) { reader.get(body); }, message.body);
  DUNLIN_TRY(reader.status);
  DUNLIN_TRY(reader.in.finish());
  return message;
}

Result<Bytes> sign_copy_message(const PeerMessage& message, Signer& signer, ByteView certificate) {
  DUNLIN_ASSIGN(const Signature signature, signer.sign(copy_statement(message.peer, message.body)));
  Bytes bytes;
  CborWriter out(bytes);
  out.array(3);
  out.bytes(message.body);
  out.bytes(certificate);
  out.bytes(signature);
  return bytes;
}

Result<PeerMessage> verify_copy_message(ByteView bytes, const NodeId& sender,
                                        const CopyRecipient& recipient) {
  CborReader in(bytes);
  DUNLIN_TRY(in.array_of(3));
  DUNLIN_ASSIGN(const ByteView body, in.bytes());
  DUNLIN_ASSIGN(const ByteView der, in.bytes());
  Signature signature;
  DUNLIN_TRY(in.bytes_into(signature));
  DUNLIN_TRY(in.finish());
  PeerMessage message{sender, Bytes(body.begin(), body.end()), true};
  if (recipient.authority == nullptr) return message;
  DUNLIN_ASSIGN(const auto certificate, security::Certificate::from_der(der));
  DUNLIN_TRY(
      security::verify(certificate, *recipient.authority, std::nullopt, &recipient.verifier));
  const std::optional<security::Member>& member = certificate.member();
  if (certificate.node() != sender || !member || member->role != "gateway")
    return {Errc::untrusted, "the certificate is not that of the sending gateway"};
  DUNLIN_TRY(recipient.verifier.verify(certificate.public_key(),
                                       copy_statement(recipient.self, body), signature));
  message.manages = member->may_manage();
  return message;
}

}  // namespace dunlin::gateway::history
