#pragma once

#include <csignal>
#include <map>
#include <span>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "common/security/server_list.h"
#include "dunlin/bytes.h"
#include "dunlin/transport.h"

namespace dunlin::server {

// Returns the path of mosquitto's plugin in the installation or build tree of this program.
std::string broker_plugin();

// Returns mosquitto's configuration. It requires TLS with client certificates, and takes their node
// ids as user names and client ids, so that no client can take over another one's session. `folder`
// has fleet.crt, broker.crt, broker.key and acl. When started as root, mosquitto becomes `user`,
// who must be able to read them. Listens only on loopback if all `hosts` are loopback addresses.
std::string broker_configuration(const std::string& folder, const std::vector<std::string>& hosts,
                                 std::uint16_t port, const std::string& user,
                                 const std::string& plugin = broker_plugin());
// The last line of that configuration.
inline constexpr std::string_view kOwnBrokerLines =
    "# Add your own lines below. Dunlin keeps them.\n";

// Returns the lines that a further server adds to the configuration. They include kBridgeFile of
// the broker's folder.
std::string bridge_include(const std::string& fleet, const NodeId& own_gateway);
inline constexpr char kBridgeFile[] = "bridge/first.conf";
// Returns the bridge from a further server's broker, whose key has the id `broker`, to the `first`
// server. The broker must run in its folder.
std::string bridge_configuration(const std::string& fleet, const security::Server& first,
                                 const NodeId& own_gateway, const NodeId& broker);
// Returns the lines of the access list for that bridge, which may read and write everything.
std::string bridge_rights(const std::string& fleet, const NodeId& broker);

// Returns the beginning of the access list, with the rights of the operator. Our plugin reads it,
// and it has the syntax of mosquitto's acl_file.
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

// Publishes the authority's messages in each cell (group of nodes), and retains the last one there.
// `how` has the broker's address and the login. Returns when the broker has delivered all messages
// back to us, or `timeout` after ten seconds without one.
Result<void> publish(TransportOptions how, const std::string& fleet, const NodeId& authority,
                     const std::map<std::string, std::vector<Bytes>>& messages);

// Connects to the broker once, and returns the reason if that fails.
Result<void> try_broker(TransportOptions how);

// Sends a signal to a mosquitto on this machine, if the process in `pid_file` runs. Returns `io`
// when the signal fails, or when the broker is still starting after five seconds.
Result<void> signal_broker(const std::string& pid_file, int signal = SIGHUP);

}  // namespace dunlin::server
