#pragma once

#include <memory>
#include <vector>

#include "common/log/signer.h"
#include "tests/simulation/checkers.h"
#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

// A member whose key an attacker has. It sends false heads, two branches of its own log, Vectors,
// Acks and times in the name of others, requests for everything, repeated messages, logs of a
// stranger, and garbage. Mostly it uses topics on which a broker lets it write, and sometimes those
// of other nodes.
class HostileNode {
 public:
  HostileNode(Cluster& cluster, Role role, std::uint64_t seed);

  NodeId id() const { return key_->node(); }
  // Sends one random message.
  void act();
  // Sends this many messages, one each `every`.
  void act_for(int times, Duration every);
  // Adds a problem for each node that has stored a log that the attacker sent for a non-member.
  void look(Problems& problems) const;

 private:
  struct Place {
    replication::TopicClass topic;
    NodeId writer;
    NodeId reader = {};
  };

  bool is_gateway() const { return role_ == Role::gateway; }
  SimNode& somebody();
  NodeId some_gateway();
  Bytes heard();
  Hash some_hash();
  LogId some_log(SimNode& of);
  Place some_place();
  void publish(const Place& place, ByteView payload);
  replication::Envelope envelope(replication::Message message);
  void say(const Place& place, replication::Message message);

  void greet();
  void grow_a_branch();
  void lie_in_a_vector();
  void ask_for_everything();
  void acknowledge();
  void tell_a_wrong_time();
  void make_noise();

  Cluster& cluster_;
  Role role_;
  Random random_;
  std::unique_ptr<Signer> key_;
  std::unique_ptr<Signer> stranger_;  // the key of a stranger without a certificate
  Bytes certificate_;                 // from the first node
  Nonce nonce_{1};
  std::uint64_t counter_ = 0;
  std::vector<Bytes> heard_;
};

// Makes the fleet's authority revoke this node, so that none of its entries count.
void revoke(Cluster& cluster, const NodeId& node);

}  // namespace dunlin::simulation
