#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time/time.h"
#include "dunlin/bytes.h"

namespace dunlin {

// The name of the cell (group of nodes) that connects the gateways, called the backbone. A node
// whose certificate names this cell may read the logs of all cells.
inline constexpr std::string_view kBackboneName = "_backbone";

// A node's identity and permissions, from the certificate that the fleet's authority issued.
struct Admitted {
  NodeId node;
  bool gateway = false;
  std::string name;
  bool mirror = false;   // the agent may store the logs of all nodes in its cell (group)
  bool fleet = false;    // the agent may store the logs of the whole fleet
  UtcMicros until = 0;   // when the certificate expires; of several, the latest counts
  bool manages = false;  // the node has the operator's rights
  std::vector<std::string> cells = {};  // the cells that the node may join; empty: any
  std::string device_class = {};
  bool operator==(const Admitted&) const = default;
};

// Validates certificates and hides their format from the replication code. Not thread-safe.
class Admission {
 public:
  virtual ~Admission() = default;
  virtual const NodeId& authority() const = 0;
  // Verifies a certificate's signature (slow). Returns `untrusted` if the authority did not sign
  // it, `malformed` if it cannot be parsed. Ignores its validity period: an expired certificate
  // stops a node from connecting, but the node's entries stay valid.
  virtual Result<Admitted> examine(ByteView certificate) = 0;
};

}  // namespace dunlin
