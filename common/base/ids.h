#pragma once

#include <array>
#include <compare>
#include <cstdint>
#include <functional>
#include <string>

#include "dunlin/bytes.h"

namespace dunlin {

// Identifies a node: the first 16 bytes of SHA-256 over its SubjectPublicKeyInfo. Printed as 32 hex
// digits.
struct NodeId {
  std::array<std::uint8_t, 16> bytes{};

  auto operator<=>(const NodeId&) const = default;
  std::string to_string() const { return to_hex(bytes); }
  static Result<NodeId> from_string(std::string_view hex);
};

// A strongly typed number, which only compares with the same type. `value` is the plain number.
template <typename Tag>
struct StrongId {
  std::uint64_t value = 0;
  auto operator<=>(const StrongId&) const = default;
};

// Identifies one generation of a node's logs. A node picks a new random value whenever it has to
// start its logs afresh, for example with a new database.
using Epoch = StrongId<struct EpochTag>;
// Selects one of a node's parallel logs. Track 0, the control track, holds the node's key and
// stream definitions; the others hold data.
using Track = StrongId<struct TrackTag>;
// Identifies one run of a node's process. Chosen at random at every start, and never stored.
using Nonce = StrongId<struct NonceTag>;
using Seq = std::uint64_t;  // sequence number of an entry; the first is 1

std::string epoch_text(Epoch epoch);  // returns 16 hex digits

inline constexpr Track kControlTrack{0};
inline constexpr Track kSamplesTrack{1};
inline constexpr Track kTablesTrack{2};
// Holds the changes of the tables that manage the fleet. Gateways do not pass it on to devices.
inline constexpr Track kManagementTrack{3};
// Holds the readings that an agent keeps to itself, because its budget cannot pay for them. No node
// misses entries of this track, and a gateway gets only those that the agent offers.
inline constexpr Track kWithheldTrack{4};
// Holds the summaries that an agent sends in place of withheld readings (log/summary_stream.h).
inline constexpr Track kSummariesTrack{5};

// Returns whether a track holds changes of tables.
constexpr bool holds_tables(Track track) {
  return track == kTablesTrack || track == kManagementTrack;
}

// Returns whether entries of this track (one of a node's parallel logs) are never deleted, whatever
// their age or size. A node that joins later needs such a log from its beginning.
constexpr bool is_kept_whole(Track track) {
  return track == kControlTrack || holds_tables(track);
}

}  // namespace dunlin

template <>
struct std::hash<dunlin::NodeId> {
  std::size_t operator()(const dunlin::NodeId& id) const noexcept {
    std::size_t h = 0;  // the id is a hash already, so any eight bytes will do
    for (int i = 0; i < 8; ++i) h = h << 8 | id.bytes[static_cast<std::size_t>(i)];
    return h;
  }
};
