// A fleet on a NATS cluster, one node of which crashes under load. Uses MQTT 3.1.1 and no access
// rights.
//
// check: long
#include "tests/system/integration/broken_node.h"

namespace dunlin {
namespace {

TEST(Nats, ANodeMayCrashUnderLoad) {
  DUNLIN_START_NODES(nats, test::cluster_nats(3));
  // Crash node 2. The choice is arbitrary, because a NATS cluster has no hub.
  test::lose_a_node(*nats, 2, "protocol = 4\nqos = 0\n");
}

}  // namespace
}  // namespace dunlin
