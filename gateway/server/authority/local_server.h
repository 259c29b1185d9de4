#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/security/server_list.h"

namespace dunlin::server {

// What `dunlin server` has chosen for this machine. The file `server` in the authority's folder
// has it as JSON.
struct LocalServer {
  static constexpr std::size_t kHostsMax = security::Server::kHostsMax - 1;
  using Texts = std::vector<std::string>;

  NodeId gateway = {};
  Texts chosen = {};           // the hosts that the user has named, or the defaults
  Texts hosts = {};            // the chosen hosts, and the addresses to which the machine has moved
  Texts own_addresses = {};    // the hosts that were addresses of this machine at the last look
  Texts other_addresses = {};  // addresses of this machine that the user has left out
  std::string mdns_name = {};  // HOST.local, or ""
  std::uint16_t broker_port = 0, https_port = 0;  // on which the programs listen
  std::uint16_t public_port = 0;                  // of a proxy in front of both; 0: none
  std::string join_token = {};  // the id of the token that made a further server; else ""

  // Errors: `not_found` and `corrupt`.
  static Result<LocalServer> read(const std::string& folder);
  Result<void> write(const std::string& folder) const;

  bool is_further() const { return !join_token.empty(); }
  security::Server entry() const;  // for the list of servers
  // Starts anew with these hosts, unless they are the chosen ones.
  void choose(const Texts& wanted);
  // Adds the machine's new addresses if it has lost one of `own_addresses`. The lost ones stay at
  // the end, in case they return. Returns the lost ones if anything has changed.
  Texts follow_machine();
};

// Returns the name and the IPv4 addresses of this machine, without loopback.
std::vector<std::string> default_server_hosts();
// Returns the names for the certificates of a server's broker and gateway, which include loopback.
std::vector<std::string> certified_hosts(const security::Server& server);

// Notices a new address of a running server, and updates the file. It waits half a minute, because
// the interfaces of a machine come up one by one.
class AddressWatch {
 public:
  AddressWatch(std::string folder, LocalServer server)
      : folder_(std::move(folder)), server_(std::move(server)) {}
  // Call this often. Returns the server's present entry.
  security::Server look();

 private:
  const std::string folder_;
  LocalServer server_;
  Instant look_at_{};
  std::optional<Instant> moved_at_;
};

}  // namespace dunlin::server
