#pragma once

#include <memory>
#include <vector>

#include "common/core/log/signer.h"
#include "tests/simulation/checkers.h"
#include "tests/simulation/cluster.h"

namespace dunlin::simulation {

// A compromised fleet member. It lies about log positions, forks its own log, impersonates other
// nodes, requests all entries, replays messages, and sends garbage and a non-member's logs. It
// usually publishes on topics that a broker would permit, and sometimes on those of other nodes.
class HostileNode {
 public:
  HostileNode(Cluster& cluster, Role role, std::uint64_t seed);

  NodeId id() const { return key_->node(); }
  // Sends one random message.
  void act();
  // Sends this many messages at intervals of `every`.
  void act_for(int times, Duration every);
  // Reports each node that wrongly stored a non-member's log sent by the attacker.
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
  Bytes certificate_;                 // the attacker's certificate
  Nonce nonce_{1};
  std::uint64_t counter_ = 0;
  std::vector<Bytes> heard_;
};

// Makes the fleet's certificate authority publish these revocations, as the whole of its log.
void revoke(Cluster& cluster, const std::vector<Revoke>& revocations,
            const std::vector<Revoke>& later = {});

}  // namespace dunlin::simulation
