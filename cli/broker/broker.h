#pragma once

#include <set>
#include <span>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/security/certificate.h"
#include "dunlin/bytes.h"
#include "dunlin/transport.h"

namespace dunlin::cli {

// Returns mosquitto's configuration. It requires TLS with client certificates, and takes their node
// ids as user names and client ids, so that no client can take over another one's session. `folder`
// has fleet.crt, broker.crt, broker.key and acl. When started as root, mosquitto becomes `user`,
// who must be able to read them. Listens only on loopback if all `hosts` are loopback addresses.
std::string broker_configuration(const std::string& folder, const std::vector<std::string>& hosts,
                                 std::uint16_t port, const std::string& user);

// Returns the beginning of a mosquitto acl_file, with the rights of the operator.
std::string operator_rights(const std::string& fleet, const NodeId& authority,
                            const NodeId& fleet_operator);

// Returns the lines of that file for `members`. `fetchers` must include all gateways and mirrors.
//
//   agent     writes its own hello and live topics, the gossip and bulk topics of its cell, and the
//             inboxes of gateways and mirrors there; reads its own inbox and hello, and the cell's
//             gateways
//   gateway   reads all topics of its cells, and may clear hello and gate topics there
//   authority's log: the operator and gateways write it
//
// Everything else is forbidden.
std::string member_rights(const std::string& fleet, const NodeId& authority,
                          std::span<const security::Certificate> members,
                          std::span<const security::Certificate> fetchers);

// Publishes the authority's log of revocations as a retained MQTT message in each cell (group of
// nodes). `how` has the broker's address and the login. Returns when the broker has delivered the
// message back to us, or `timeout` after ten seconds.
Result<void> publish(TransportOptions how, const std::string& fleet, const NodeId& authority,
                     const std::set<std::string>& cells, const Bytes& message);

// Connects to the broker once, and returns the reason if that fails.
Result<void> try_broker(TransportOptions how);

// Makes a mosquitto on this machine reload its ACL, if the process in `pid_file` runs. Returns `io`
// when the signal fails, or when the broker is still starting after five seconds.
Result<void> reload_broker(const std::string& pid_file);

}  // namespace dunlin::cli
