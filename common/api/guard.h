#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "common/api/sessions.h"
#include "common/feature/context.h"
#include "common/http/server.h"
#include "common/telemetry/rate_limit.h"

namespace dunlin::api {

// Decides who may read and write (docs/reference/http.md, "Access"). Over HTTPS, a client needs the
// certificate of a reader or of the operator, or a session that such a client started. Plain HTTP
// only reads, except in a session that a client of the Unix socket started. Web pages of other
// sites are always refused. Counts refusals, and logs them once a minute for each reason.
// Thread-safe.
class Guard {
 public:
  // `hosts`: names of this machine for plain HTTP, besides IP addresses and localhost.
  // `anonymous_writes`: every client on this machine may write over plain HTTP.
  Guard(node::NodeView& node, std::vector<std::string> cells, std::vector<std::string> hosts,
        bool anonymous_writes = false)
      : node_(node),
        cells_(std::move(cells)),
        hosts_(std::move(hosts)),
        anonymous_writes_(anonymous_writes) {}

  // These functions return the error response, or nothing if the request is allowed.
  std::optional<http::Response> https_refusal(const http::Request& request);
  std::optional<http::Response> http_refusal(const http::Request& request);
  // Returns an error response if the client may not write. Check its right to read first, with
  // http_refusal() or https_refusal().
  std::optional<http::Response> write_refusal(const http::Request& request);
  // Returns the name under which the node records the client's writes, or nothing if the client may
  // not write.
  std::optional<std::string> writer_of(const http::Request& request) const;

  // Sets the HOST:PORT on which plain HTTP listens, for `dunlin console`.
  void set_http_address(std::string address);
  // Returns the routes for signing in and out.
  std::vector<feature::Route> routes();
  // Adds routes to a server, and enforces their permissions. The guard must outlive the server.
  void serve(http::Server& server, const std::vector<feature::Route>& routes);
  // Counts a client whose TLS handshake failed.
  void note_no_handshake(const Error& why);
  // Returns the number of refused requests and failed handshakes for each reason, such as
  // "revoked".
  std::map<std::string, std::uint64_t> refused() const;

 private:
  // Returns the client's own identity, or that of its session; empty if it has neither.
  Identity identity_of(const http::Request& request) const;
  http::Response describe_session(const http::Request& request) const;
  std::optional<http::Response> foreign_page(const http::Request& request);
  http::Response issue_ticket(const http::Request& request);
  http::Response sign_in(const http::Request& request);
  // Returns whether a certificate for `cell` (a group of nodes) may read all data of this node.
  bool covers(const std::string& cell) const;
  void note(const std::string& code, const std::string& detail);
  http::Response refuse(int status, const std::string& code, const std::string& detail);

  node::NodeView& node_;
  const std::vector<std::string> cells_, hosts_;
  const bool anonymous_writes_;
  Sessions sessions_;
  RateLimit logged_;
  mutable std::mutex mutex_;
  std::map<std::string, std::uint64_t> refused_;
  std::string http_address_;
  std::set<std::pair<std::string, std::string>> open_;  // methods and paths that anybody may use
};

}  // namespace dunlin::api
