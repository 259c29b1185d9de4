#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/ids.h"
#include "common/node/group/address.h"
#include "dunlin/bytes.h"

// The frames that two peers exchange inside TLS. "Groups" in docs/reference/wire_format.md defines
// the bytes. The decoders take hostile input, and return `malformed` or `too_large`.

namespace dunlin::group {

inline constexpr std::size_t kFrameBytesMax = 1 << 20;
inline constexpr std::size_t kContactsMax = 64;  // in one frame

struct Frame {
  // A peer ignores the kinds of later versions.
  enum class Kind : std::uint8_t {
    greeting = 0,  // a Greeting; the first frame in each direction
    will = 1,      // the Hello that the receiver delivers when the link ends; accepts the link
    message = 2,   // a TopicClass in one byte, and an envelope of the replica
    retained = 3,  // the same for the sender's latest Hello, which may be old
    contacts = 4,  // peers with which the sender has links
    ping = 5,      // nothing
  };
  Kind kind = Kind::ping;
  Bytes body = {};
  bool operator==(const Frame&) const = default;
};

// Says who a peer is, at the start of a link and in announcements.
struct Greeting {
  NodeId node;
  std::uint64_t instance = 0;  // random at each start; tells a node's clone from the node itself
  Address listens = {};    // where the peer accepts links; the IP is "any" unless it has chosen one
  std::uint8_t links = 0;  // how many it has
  bool operator==(const Greeting&) const = default;
};

struct Contact {
  NodeId node;
  Address address;
  bool operator==(const Contact&) const = default;
};

// The body must have at most kFrameBytesMax bytes.
Bytes encode_frame(const Frame& frame);
// Removes the first frame from `input`. Returns nothing, and leaves `input` alone, if the frame is
// incomplete.
Result<std::optional<Frame>> take_frame(ByteView& input);

Bytes encode_greeting(const Greeting& greeting);
// Ignores further bytes, which a later version may add.
Result<Greeting> decode_greeting(ByteView body);
Bytes encode_contacts(const std::vector<Contact>& contacts);
Result<std::vector<Contact>> decode_contacts(ByteView body);

}  // namespace dunlin::group
