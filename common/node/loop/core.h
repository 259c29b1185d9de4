#pragma once

#include <memory>

#include "common/node/loop/loop.h"
#include "common/node/node.h"

namespace dunlin::node {

// What the parts of a Node have in common. Each part owns the rest of the state of its job, and
// node.cc passes the replica's outputs to them.
struct Core : Loop::Work {
  Core(NodeOptions its_options, Nonce nonce, std::unique_ptr<Transport> its_transport,
       Signer& signer, Verifier& verifier)
      : options(std::move(its_options)),
        replica(options.replica, nonce, signer, verifier),
        transport(std::move(its_transport)) {}

  // These three functions need the turn. Gives an input to the replica, and calls carry_out().
  virtual void step(const Moment& now, replication::Input input) = 0;
  // Acts on the replica's outputs. That may write to the journal, and so wait for a slow disk.
  virtual void carry_out(const Moment& now) = 0;
  // Leaves the outputs, if there are any, to the loop's thread.
  virtual void carry_out_later() = 0;
  virtual void on_problems_changed() = 0;

  Role role() const { return options.replica.in_group.value_or(options.replica.role); }
  bool is_gateway() const { return options.replica.role == Role::gateway; }
  bool keeps_tables() const { return is_gateway() || options.replica.interest.tables; }

  const NodeOptions options;
  replication::Replica replica;                // needs the turn, except for self()
  const std::unique_ptr<Transport> transport;  // null for a standalone node
  Loop loop{*this};
  ProblemList problems{[this] { on_problems_changed(); }};
  std::unique_ptr<Disk> disk;
};

}  // namespace dunlin::node
