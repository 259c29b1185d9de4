#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/http/message.h"
#include "common/runtime/node_view.h"
#include "common/telemetry/rate_limit.h"

namespace dunlin::api {

// Authorises HTTPS clients by the role in their certificate. Anybody may check liveness and enrol.
// Other endpoints need the role "operator" or "reader" and a certificate that is not revoked. A
// reader's certificate must name every cell (group of nodes) of this gateway, or `_core`, which
// means all cells. Only `_core` suffices if the gateway also stores logs from outside its cells.
// Counts refusals, and logs them once a minute for each reason. Thread-safe.
class Guard {
 public:
  // `hosts`: names of this machine for plain HTTP, besides IP addresses and localhost.
  Guard(runtime::NodeView& node, std::vector<std::string> cells, std::vector<std::string> hosts)
      : node_(node), cells_(std::move(cells)), hosts_(std::move(hosts)) {}

  // Returns a 401 or 403 response if the request is refused, or nullopt if it is allowed.
  std::optional<http::Response> refusal(const http::Request& request);
  // For plain HTTP: returns a 421 response if the Host header is not ours, else nullopt. See
  // http::is_own_host().
  std::optional<http::Response> wrong_host(const http::Request& request);
  // Returns a 403 response if the request may not write: it comes from another site's web page,
  // from a client with the role "reader", or over plain HTTP from another machine. Call it only for
  // requests that passed refusal() or wrong_host().
  std::optional<http::Response> write_refusal(const http::Request& request);
  // Counts a client whose TLS handshake failed.
  void note_no_handshake(const Error& why);
  // Returns the number of refused requests and failed handshakes for each reason, such as
  // "revoked".
  std::map<std::string, std::uint64_t> refused() const;

 private:
  bool covers(const std::string& cell)
      const;  // whether a certificate for `cell` may read every cell that this node stores
  void note(const std::string& code, const std::string& detail);
  http::Response refuse(int status, const std::string& code, const std::string& detail);

  runtime::NodeView& node_;
  const std::vector<std::string> cells_, hosts_;
  RateLimit logged_;
  mutable std::mutex mutex_;
  std::map<std::string, std::uint64_t> refused_;
};

}  // namespace dunlin::api
