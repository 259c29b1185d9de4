#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "common/api/sessions.h"
#include "common/http/server.h"
#include "common/runtime/node_view.h"
#include "common/telemetry/rate_limit.h"

namespace dunlin::api {

// Decides who may read and write (common/doc/http.md, "Access"). Over HTTPS, a client needs the
// certificate of a reader or of the operator, or a session that such a client started. Web pages of
// other sites are always refused. Counts refusals, and logs them once a minute for each reason.
// Thread-safe.
class Guard {
 public:
  // `hosts`: names of this machine for plain HTTP, besides IP addresses and localhost.
  Guard(runtime::NodeView& node, std::vector<std::string> cells, std::vector<std::string> hosts)
      : node_(node), cells_(std::move(cells)), hosts_(std::move(hosts)) {}

  // These functions return the error response, or nothing if the request is allowed.
  std::optional<http::Response> https_refusal(const http::Request& request);
  std::optional<http::Response> http_refusal(const http::Request& request);
  // Returns an error response if the client may not write. Check its right to read first, with
  // http_refusal() or https_refusal().
  std::optional<http::Response> write_refusal(const http::Request& request);

  // Adds the endpoints for signing in and out. The guard must outlive the server.
  void add_routes(http::Server& server);
  // Counts a client whose TLS handshake failed.
  void note_no_handshake(const Error& why);
  // Returns the number of refused requests and failed handshakes for each reason, such as
  // "revoked".
  std::map<std::string, std::uint64_t> refused() const;

 private:
  // Returns the client's certificate, or that of its session; empty if it has neither.
  Bytes certificate_of(const http::Request& request) const;
  bool may_write(const http::Request& request) const;
  std::optional<http::Response> foreign_page(const http::Request& request);
  http::Response issue_ticket(const http::Request& request);
  http::Response sign_in(const http::Request& request);
  // Returns whether a certificate for `cell` (a group of nodes) may read all data of this node.
  bool covers(const std::string& cell) const;
  void note(const std::string& code, const std::string& detail);
  http::Response refuse(int status, const std::string& code, const std::string& detail);

  runtime::NodeView& node_;
  const std::vector<std::string> cells_, hosts_;
  Sessions sessions_;
  RateLimit logged_;
  mutable std::mutex mutex_;
  std::map<std::string, std::uint64_t> refused_;
};

}  // namespace dunlin::api
