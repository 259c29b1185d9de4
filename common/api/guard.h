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

// Decides which clients may use which endpoints over HTTPS. The operator, and readers of all cells
// that this gateway stores, may use every endpoint unless they were revoked. A gateway that also
// stores logs of other cells requires the cell `_core`. Anybody may ask whether the program is
// alive, and enrol. Agents and other gateways may read nothing. Counts refusals, and logs them once
// a minute for each reason. Thread-safe.
class Guard {
 public:
  // `hosts`: names of this machine for plain HTTP, besides IP addresses and localhost.
  Guard(runtime::NodeView& node, std::vector<std::string> cells, std::vector<std::string> hosts)
      : node_(node), cells_(std::move(cells)), hosts_(std::move(hosts)) {}

  // Returns the answer to a refused request, 401 or 403; nothing if the request is allowed.
  std::optional<http::Response> refusal(const http::Request& request);
  // For plain HTTP: returns the answer 421 if the request names another host; else nothing. See
  // http::is_own_host().
  std::optional<http::Response> wrong_host(const http::Request& request);
  // Returns a 403 response if the request may not write. Refuses other sites' web pages, readers,
  // and plain HTTP from other machines. Call it after the checks above.
  std::optional<http::Response> write_refusal(const http::Request& request);
  // Counts a client whose TLS handshake failed.
  void note_no_handshake(const Error& why);
  // Returns the number of refusals, by the problem's code or the name of the error.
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
