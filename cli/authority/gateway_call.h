#pragma once

#include <string>
#include <vector>

#include "common/node/transport/mqtt/proxy.h"
#include "common/security/certificate.h"

namespace dunlin::cli {

// One HTTPS request of a node that joins or renews. This is not cpp-httplib, which does not tell
// why a connection or a proxy failed, and which passes the proxy's login on to the server.
struct GatewayCall {
  std::string gateway;  // https://HOST[:PORT]
  std::string path;
  std::string body = {};  // JSON for a POST; "" for a GET
  // The server must be a gateway of this authority under that host name. Null trusts anybody.
  const security::Certificate* authority = nullptr;
  std::string member = {};  // the data directory whose certificate we show; "" = none

  struct Answer {
    int status = 0;
    std::string body;                // at most 64 KiB
    std::vector<std::string> hosts;  // all names in the gateway's certificate, if we checked it
  };
  // Waits 10 s for a connection, and 30 s for the answer. Errors name the gateway: `not_connected`
  // if another attempt may succeed, `config` for an invalid address, else `untrusted`.
  Result<Answer> send(const ProxySettings& proxies) const;
};

}  // namespace dunlin::cli
