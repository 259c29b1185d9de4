#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time.h"
#include "common/security/certificate.h"

namespace dunlin::security {

// A machine on which `dunlin server` runs a broker and a gateway.
struct Server {
  static constexpr std::size_t kHostsMax = 9;

  NodeId gateway;
  std::uint16_t broker_port = 0, https_port = 0;  // as devices dial them
  std::vector<std::string> hosts;                 // host names and IPv4 addresses
  bool operator==(const Server&) const = default;

  std::string broker_url(const std::string& host) const;  // mqtts://HOST:PORT
  std::string https_url(const std::string& host) const;   // https://HOST:PORT
};

// Returns whether a text can be one of a server's hosts.
bool is_server_host(std::string_view text);
// A server is one word: GATEWAY,BROKER_PORT,HTTPS_PORT,HOST[,HOST]... The error is `malformed`.
std::string write_server(const Server& server);
Result<Server> read_server(std::string_view text);

// The servers of a fleet, signed by its authority (docs/reference/wire_format.md, "Server list").
// The first server has the authority's key. A fleet without `dunlin server` has an empty list.
struct ServerList {
  static constexpr std::size_t kServersMax = 8;

  // A higher version replaces a lower one. It is 1 for a fleet's first list, and later the time of
  // signing, so that a restored authority goes on above the versions that it has forgotten.
  UtcMicros version = 0;
  std::vector<Server> servers = {};
  Signature signature = {};
  bool operator==(const ServerList&) const = default;

  const Server* find(const NodeId& gateway) const;  // null if that gateway is not a server's
  // These functions return the first address of each server, then the second of each, and so on.
  // A client that tries them in turn soon gets past a dead server.
  std::vector<std::string> broker_urls() const;
  std::vector<std::string> https_urls() const;

  Result<void> sign(Signer& authority);
  // Returns `bad_signature` unless the authority has signed this list.
  Result<void> verify(const Certificate& authority) const;
};

// A list is one line without a line break, and an empty list is "". Reading does not check the
// signature. The error is `malformed`.
std::string write_server_list(const ServerList& list);
Result<ServerList> read_server_list(std::string_view text);

}  // namespace dunlin::security
