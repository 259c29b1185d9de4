#pragma once

#include <map>

#include "common/core/replication/receive/receiver.h"

namespace dunlin::replication {

// The authority has two logs (docs/reference/wire_format.md, "Revocation"), and each copy of its
// folder begins another pair. The *full log* has this
// epoch and all revocations, and only nodes that store others' logs need it. The *short log* names
// the revoked members that were more than a device, and every node needs it.
inline constexpr Epoch kFullAuthorityEpoch{0x66756c6c};

// The newest segments of each log of the authority, newest first.
using AuthoritySegments = std::map<LogId, std::vector<StoredSegment>>;
// The retained message of the backbone has at most this many bytes of each log.
inline constexpr std::size_t kAuthorityTailBytes = 48 * 1024;

// Returns the retained message for a cell or for the backbone, with the newest entries of each log.
Result<Segments> authority_message(const AuthoritySegments& logs, bool backbone);

// Distributes the logs of the fleet's authority. A retained MQTT message in each cell has their
// newest entries, and a node fetches older ones from a gateway. A gateway publishes that message
// some seconds after connecting, and whenever the broker's copy is older than its own.
class AuthorityRelay {
 public:
  AuthorityRelay(Context& context, Receiver& receiver, bool needs_full_log)
      : c_(context), receiver_(receiver), needs_full_log_(needs_full_log) {}

  // Handles a message on the authority's topic.
  Result<void> on_retained(const Moment& now, const Received& received, const Segments& segments);
  // Answers another node's ask(). Returns false for any other request.
  bool on_fetch(const NodeId& requester, const Fetch& fetch);
  bool is_answer(const Received& received, const Segments& segments) const;
  Result<void> on_answer(const Moment& now, const Received& received, const Segments& segments);
  // Handles the result of a storage read. Returns false if this object did not request the read.
  bool on_read_finished(const ReadFinished& finished);

  void on_link_up(const Moment& now) { publish_soon(now); }
  void on_link_down();
  void on_gateway_up(const Moment& now);
  void publish_soon(const Moment& now);
  void publish();
  // Asks the next gateway for missing entries, and repeats that with back-off.
  void ask(const Moment& now);

 private:
  bool needs(const LogId& log) const { return needs_full_log_ || log.epoch != kFullAuthorityEpoch; }
  // Passes the needed segments to the Receiver. Returns the logs whose newest entry is among them.
  Result<std::set<LogId>> take(const Moment& now, CellIndex cell, const Segments& segments);
  const Bytes* key() const;
  std::optional<Fetch::Want> missing() const;

  Context& c_;
  Receiver& receiver_;
  const bool needs_full_log_;
  std::map<Token, LogId> reads_;  // for the retained message
  AuthoritySegments read_;
  std::map<NodeId, Token> answers_;  // the pending read for each requester
  std::optional<LogId> unverified_;  // a log whose segments came before the authority's key
  NodeId asked_{};
  Duration back_off_{};
  std::uint64_t held_when_asked_ = 0;
};

}  // namespace dunlin::replication
