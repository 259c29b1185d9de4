#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/base/request_budget.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/node/feature/context.h"
#include "common/web/api/auth/refused_writers.h"
#include "common/web/api/auth/sessions.h"
#include "common/web/api/auth/tokens.h"
#include "common/web/http/server.h"

namespace dunlin::api {

// Decides who may read and write (docs/reference/http.md, "Access"). A client has the rights of its
// token, its certificate or its session, and those that the configuration gives to clients without
// credentials. So invalid credentials do no harm where none are needed. Web pages of other sites
// are always refused. Counts refusals, and logs them once a minute for each reason. Thread-safe.
class Guard {
 public:
  // Copies what it needs of `config`. `tokens_file` may be missing. The guard calls
  // `on_revoked` from any thread, after it has revoked the budgets of running requests.
  Guard(node::NodeView& node, const daemon::NodeConfig& config, std::string tokens_file,
        std::function<void()> on_revoked = {});

  // Serves as ServerOptions::identify. A revocation of the client's credential ends the budget.
  void identify(http::Request& request);
  // Ends the calls of `on_revoked`. Call it after the servers have stopped.
  void stop() { watcher_ = {}; }

  // Checks the head of a request over HTTP or HTTPS against the permission of its route. Returns
  // the error response, or nothing if the request may go on.
  std::optional<http::Response> refusal(const http::Request& request);
  // Returns an error response if the client may not write. Check its right to read first, with
  // refusal().
  std::optional<http::Response> write_refusal(const http::Request& request);
  // Returns the name under which the node records the client's writes, or nothing if the client may
  // not write.
  std::optional<std::string> writer_of(const http::Request& request) const;

  // Sets the HOST:PORT on which plain HTTP listens, for `dunlin console`.
  void set_http_address(std::string address);
  // Returns the routes for signing in and out, and for managing tokens.
  std::vector<feature::Route> routes();
  // Adds routes to a server, and enforces their permissions. The guard must outlive the server.
  void serve(http::Server& server, const std::vector<feature::Route>& routes);
  // Counts a client whose TLS handshake failed.
  void note_no_handshake(const Error& why);
  // Returns the number of refused requests and failed handshakes for each reason, such as
  // "revoked".
  std::map<std::string, std::uint64_t> refused() const;
  // Returns the problems for the status: refused writers, and a damaged file of tokens.
  std::vector<Problem> problems() const;

 private:
  struct Denial {
    int status;
    std::string code, detail;
  };

  // A request that depends on a token, a certificate or both.
  struct Running {
    std::weak_ptr<RequestBudget> budget;
    std::string token = {};
    std::vector<NodeId> certificates = {};
  };

  void end_requests(const std::function<bool(const Running&)>& is_revoked);
  void watch_certificates(const std::stop_token& stop);
  Result<http::Response> revoke_token(const http::Request& request);
  feature::Permission permission_of(const http::Request& request) const;
  std::optional<AccessToken> token_of(const http::Request& request) const;
  std::optional<http::Response> access_refusal(const http::Request& request);
  std::optional<Denial> denial(const http::Request& request, feature::Permission needed) const;
  // These two functions judge a client without the help of a token.
  std::optional<Denial> https_denial(const http::Request& request,
                                     feature::Permission needed) const;
  std::optional<Denial> http_denial(const http::Request& request, feature::Permission needed) const;
  http::Response manage_tokens(const http::Request& request);
  // Returns the client's own identity, or that of its session; empty if it has neither.
  Identity identity_of(const http::Request& request) const;
  http::Response describe_session(const http::Request& request) const;
  http::Response issue_ticket(const http::Request& request);
  http::Response sign_in(const http::Request& request);
  // Returns whether a certificate for `cell` (a group of nodes) may read all data of this node.
  bool covers(const std::string& cell) const;
  void note(const std::string& code, const std::string& detail);
  http::Response refuse(const http::Request& request, const Denial& why);

  node::NodeView& node_;
  const std::vector<std::string> cells_, hosts_;
  const bool plain_, anonymous_readings_, anonymous_writes_;
  const bool manages_;  // this node may change settings, rules and readings of the fleet
  AccessTokens tokens_;
  RefusedWriters refused_writers_;
  Sessions sessions_;
  RateLimit logged_;
  mutable std::mutex mutex_;
  std::map<std::string, std::uint64_t> refused_;
  std::string http_address_;
  // The permission of each route, by method and path.
  std::map<std::pair<std::string, std::string>, feature::Permission> permissions_;
  std::vector<Running> running_;
  const std::function<void()> on_revoked_;
  std::jthread watcher_;  // starts with the first request that depends on a certificate
};

}  // namespace dunlin::api
