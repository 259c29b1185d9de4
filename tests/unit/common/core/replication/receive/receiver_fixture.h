#pragma once

#include <utility>

#include "tests/unit/common/core/replication/replica_fixture.h"

namespace dunlin::replication::test {

// A gateway that is connected to the bus, and a peer with a log.
class ReceiverFixture : public ReplicaTest {
 protected:
  void start_linked(ReceiverOptions receiver = {}) {
    ReplicaOptions options = gateway_options();
    options.receiver = receiver;
    start(std::move(options));
    serve();
    ASSERT_TRUE(step(LinkUp{}).ok());
    outputs_.clear();
  }
  // Introduces the peer and stores the first entry of its metadata log, which holds its key.
  void meet() {
    greet(peer_, Role::agent);
    hear_live(peer_, {peer_.open()});
    serve();
    outputs_.clear();
  }
  static IntervalSet wanted(const Fetch& fetch, const LogId& log) {
    for (const Fetch::Want& want : fetch.wants) {
      if (want.log == log) return want.wanted;
    }
    return {};
  }

  Peer peer_;
};

}  // namespace dunlin::replication::test
