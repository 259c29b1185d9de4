#pragma once

#include <string>
#include <vector>

#include "common/security/certificate.h"

namespace dunlin::cli {

// Returns mosquitto's configuration. It requires TLS with client certificates, and takes their node
// ids as user names and client ids, so that no client can take over another one's session. `folder`
// has fleet.crt, broker.crt, broker.key and acl. When started as root, mosquitto becomes `user`,
// who must be able to read them. Listens only on loopback if all `hosts` are loopback addresses.
std::string broker_configuration(const std::string& folder, const std::vector<std::string>& hosts,
                                 std::uint16_t port, const std::string& user);

// Returns the rights of all members as a mosquitto acl_file:
//
//   agent     writes its own hello and live topics, the gossip and bulk topics of its cell, and the
//             inboxes of gateways and mirrors there; reads its own inbox and hello, and the cell's
//             gateways
//   gateway   reads all topics of its cells, and may clear hello and gate topics there
//   authority's log: the operator and gateways write it
//
// Everything else is forbidden.
std::string broker_rights(const std::string& fleet, const NodeId& authority,
                          const NodeId& fleet_operator,
                          const std::vector<security::Certificate>& members);

}  // namespace dunlin::cli
