#pragma once

#include <map>
#include <set>

#include "common/core/replication/context.h"

namespace dunlin::replication {

// A peer counts as stale after this much silence. A running node sends at least every five minutes.
inline constexpr Duration kStaleAfter = std::chrono::minutes(11);

// Returns how long a node with a schedule may be silent. The margin covers a modem's start, and a
// few failed attempts.
constexpr Duration silence_max(Duration contact) {
  return contact == Duration{} ? contact : contact + contact / 4 + std::chrono::minutes(3);
}

// Decides the state of each other node. A node is down unless something shows that it is alive: its
// own messages, its schedule, or the Roster of a gateway that hears it.
//
// On a gateway, it also stores each node's Presence and exchanges Rosters.
class PresenceTracker {
 public:
  explicit PresenceTracker(Context& context) : c_(context) {}

  void start(const Moment& now, const std::map<NodeId, Bytes>& stored);

  // Records a message of a peer that is up. The broker had not retained that message.
  void on_alive(const Moment& now, const NodeId& node, PeerRecord& peer);
  // Takes from a will or a retained Hello what we do not know yet. Its age is unknown.
  void on_old_hello(const Moment& now, const Hello& hello, const PeerRecord& peer);
  void on_will(const Moment& now, const NodeId& node, const PeerRecord& peer);
  void on_roster(const Moment& now, const NodeId& gateway, const Roster& roster,
                 std::uint64_t counter);
  void on_backlog(const Moment& now, const Backlog& backlog);
  // Tells the other gateways of all nodes, because one of them or we have just connected.
  void tell_all(const Moment& now);
  // In a group: sends the whole list to a new neighbour.
  void tell_neighbour(const Moment& now, const NodeId& neighbour);

  // Writes all records that have changed.
  void save(const Moment& now);
  // Returns false if this object did not request the write.
  bool on_write_finished(const WriteFinished& finished);
  void on_deadline(const Moment& now);

  // Sets what `status` says about the presence of its node.
  void describe(const Moment& now, NodeStatus& status) const;

 private:
  struct Verdict {
    PeerState state = PeerState::down;
    bool live = false;  // see NodeStatus::live
  };
  Verdict judge(const Moment& now, const NodeId& node, const Presence& presence) const;
  Roster::Reach reach_of_others(const Moment& now, const NodeId& node) const;
  bool gateway_has_more(const NodeId& node) const;
  static Roster::Reach reach_of(Verdict verdict);
  std::optional<CellIndex> served_cell(const Presence& presence) const;
  bool is_worth_telling(const Presence& presence, PeerState state) const;
  Presence with_lag(const NodeId& node, Presence presence) const;
  void merge(const Moment& now, const Roster::Item& item, bool compared);
  void tell_soon(const Moment& now, const NodeId& node);
  void save_soon(const Moment& now, const NodeId& node);
  void check(const Moment& now);
  std::optional<Roster::Item> item_of(const Moment& now, const NodeId& node);
  void send_roster(const Moment& now);
  void write(const Moment& now);

  Context& c_;
  Instant started_{}, save_all_at_{}, tell_all_at_{};
  Duration tell_all_after_{};
  std::set<NodeId> to_tell_, to_save_;
  bool owes_roster_ = false;  // the next Roster goes out even if it is empty
  std::map<Token, std::set<NodeId>> writes_;
};

}  // namespace dunlin::replication
