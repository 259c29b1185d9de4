#pragma once

#include <optional>
#include <variant>
#include <vector>

#include "common/core/replication/context.h"

// Compares the logs that a copied card has of its former keys with a gateway's ("Copies" in
// replication.md). Call these functions on the replica's thread.
namespace dunlin::replication {

// What a gateway says of an entry that it does not hold. On the wire, the number is the first byte
// of the hash of an item of an Ack, and zeros follow.
enum class AckVerdict : std::uint8_t {
  // The entry is the card's if the card's track 0 is the beginning of the gateway's.
  same_lineage = 1,
  // The entry is not the card's, or nobody can tell.
  other_lineage = 2,
  // In an Ack of its own: a revocation excludes this entry. Most agents do not hear of revocations.
  beyond_revocation = 3
};
// What an item of an Ack says of its head.
using AckedHead = std::variant<Hash, AckVerdict>;
AckedHead acked_head(const Vector::Item& item);
void set_acked_head(Vector::Item& item, const AckedHead& head);

// ---- on the copy ----

// Marks the token of a Write that empties a former log of tables.
inline constexpr Token kFormerRollback = Token{1} << 63;

IntervalSet unacknowledged(const LogState& state);
// Returns whether a gateway has shown another branch of any log of a former key.
bool has_conflict(const Context& c, const NodeId& former);
// Returns false for a former log whose entries may be of another branch than the gateways'.
bool may_extend(const Context& c, const LogId& log);

// ---- on the gateway ----

// The id of a Responder's request that sends Acks and no segments. Each Want begins at the card's
// head. A Want of data has a second entry unless the lineage proves the first one shared.
inline constexpr std::uint64_t kComparison = UINT64_MAX - 1;

// Maps an agent to the requester of its comparison and back, so that its own Fetch goes on.
NodeId comparison_key(NodeId node);
// Plans the comparison of one epoch in which we have more than `agent` offers, if there is one.
std::optional<Fetch> plan_comparison(Context& c, const NodeId& agent, const Digest::Leaf& offer);
// Takes the newest segments of the first Want, and shortens it. Sends an Ack when it is empty.
Result<void> continue_comparison(Context& c, const NodeId& agent, std::vector<Fetch::Want>& wants,
                                 const std::vector<StoredSegment>& segments);
// Signs and sends an Ack. Does nothing if the agent is offline.
void send_ack(Context& c, const NodeId& agent, std::vector<Vector::Item> logs);

}  // namespace dunlin::replication
