#pragma once

#include <string_view>
#include <variant>

#include "common/core/replication/messages.h"

namespace dunlin::replication {

using Message = std::variant<Hello, Digest, Vector, Fetch, Segments, Ack, TimeQuery, TimeReply,
                             Follow, Continuation, HelloQuery, Backlog, Roster, UnknownMessage>;

// Trailing message fields from a newer minor protocol version, preserved as raw CBOR.
struct LaterFields {
  std::uint64_t items = 0;
  Bytes cbor;
  bool operator==(const LaterFields&) const = default;
};

// These functions return the bytes that the signature of a Hello or TimeReply covers, including any
// fields that a newer protocol version has added.
Bytes hello_statement(const Hello& hello, const LaterFields& later = {});
Bytes time_statement(const NodeId& sender, const TimeReply& reply, const LaterFields& later = {});

// Every message travels in an envelope: [version, key id, sender's nonce, counter, message]. See
// docs/reference/wire_format.md.
struct Envelope {
  Nonce nonce;
  std::uint64_t counter = 0;
  Message message;
  LaterFields later = {};  // fields that a newer protocol version added to the message
};

// Returns the bytes that a gateway signs in an acknowledgement. They include the envelope's message
// counter, so that nobody can replay an old acknowledgement.
Bytes ack_statement(const NodeId& sender, const Ack& ack, const Envelope& envelope);

Bytes encode_envelope(const Envelope& envelope);
// Decodes an envelope strictly, but accepts additions of newer minor protocol versions. Returns
// `unsupported` for another major version or key id.
Result<Envelope> decode_envelope(ByteView bytes);
// Returns a message's lane (its priority) without decoding the whole envelope: `bulk` for a
// Segments message that is marked as bulk, and `live` for everything else.
Lane peek_lane(ByteView envelope);
// Returns in the same way whether the message is a Continuation.
bool is_continuation(ByteView envelope);

// The items of a Hello that all major versions have in common. No signature proves them.
struct HelloStart {
  std::uint64_t version = 0;
  std::string name;
  bool up = false;
};
Result<HelloStart> peek_hello(ByteView envelope);

// These convert a Presence to and from the bytes that a gateway stores.
Bytes encode_presence(const Presence& presence);
Result<Presence> decode_presence(ByteView bytes);

// Returns the name of the message's type in lower case, such as "hello".
std::string_view message_name(const Message& message);

}  // namespace dunlin::replication
