#pragma once

#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "common/api/auth/recent_writers.h"
#include "common/api/auth/refused_readers.h"
#include "common/api/auth/tokens.h"
#include "common/api/auth/users.h"
#include "common/base/request_budget.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/feature/context.h"
#include "common/feature/server_copies.h"
#include "common/http/server.h"

namespace dunlin::api {

// The reason for refusing a request.
struct Denial {
  int status;
  std::string code, detail;
};

// Who is behind a request, and what that client may do.
struct Rights {
  bool read = false, append = false, write = false, admin = false;
  std::string client = {};  // as Request::client
  std::string user = {};    // the name under which the node records changes
  std::string role = {};    // as Account::role; "" unless the client has proven who it is
  // If there are any, the client only reads, and only the devices with one of these labels.
  std::set<std::string> labels = {};
  // The credentials on which the rights depend.
  std::optional<Account> account = {};
  std::string session = {};  // the secret of the account's session
  std::optional<AccessToken> token = {};
  std::optional<NodeId> certificate = {};
  std::optional<Denial> flaw = {};        // why a certificate or a local address gives no rights
  std::set<std::string> open_paths = {};  // routes without data, which need no `read`
  // Set if a local program reads nothing for lack of the socket's right: its user, or "".
  std::optional<std::string> local_stranger = {};
};

// Decides who may read and write (docs/reference/http.md, "Access"). A client has the rights of its
// token, its certificate or its session, and those that the configuration gives to clients without
// credentials. So a foreign password does no harm where none is needed. But a credential with
// labels limits the whole request. Web pages of other sites are always refused. Counts refusals,
// and logs them once a minute for each reason. Thread-safe.
class Guard {
 public:
  // Copies what it needs of `config`. `folder` has the file of the tokens, if any. The
  // guard calls `on_revoked` from any thread, after it has revoked the budgets of running requests.
  // `copies`, if any, must outlive the guard.
  Guard(node::NodeView& node, const daemon::NodeConfig& config, const std::string& folder,
        std::function<void()> on_revoked = {}, const feature::ServerCopies* copies = nullptr);

  // Makes the guard recognise these users. Call it before the first request. They must outlive the
  // last one.
  void recognise(Users& users) { users_ = &users; }

  // Works out a request's rights; all other functions rely on this one. Without `ask_node` it never
  // blocks, but overlooks revoked certificates, and that a local user may read.
  Rights rights_of(const http::Request& request, bool ask_node = true) const;
  // Returns whether programs on this machine need no credentials to write readings, nor to read
  // if their user may use the socket.
  bool admits_loopback() const { return allow_loopback_.value_or(!has_credentials()); }
  // Returns whether the next account or token ends those rights.
  bool would_close_loopback() const { return !allow_loopback_.has_value() && !has_credentials(); }
  // Returns the programs that have used those rights to write within the last day.
  std::vector<std::string> loopback_writers() const;

  // Serves as ServerOptions::identify. A revocation of the client's credential ends the budget.
  // Returns true if checking this client's right to append takes no wait.
  bool identify(http::Request& request);
  // Ends the running requests whose session or token is no longer valid.
  void end_revoked_requests();

  // Checks the head of a request over HTTP or HTTPS against the permission of its route. Returns
  // the error response, or nothing if the request may go on.
  std::optional<http::Response> refusal(const http::Request& request);
  // Returns an error response unless `rights` include the permission.
  std::optional<http::Response> check(const http::Request& request, const Rights& rights,
                                      feature::Permission needed);
  // Counts a refusal, and returns its response.
  http::Response refuse(const http::Request& request, const Denial& why);
  // Adds routes to a server, and enforces their permissions. The guard must outlive the server.
  void serve(http::Server& server, const std::vector<feature::Route>& routes);

  AccessTokens& tokens() { return tokens_; }
  // Returns whether a user or a token is limited to this label.
  Result<bool> has_customer(const std::string& label) const;
  // Returns whether any user or token is limited to labels.
  Result<bool> has_customers() const;
  // Returns whether the certificate or the administrator that made a token still has that right.
  bool has_valid_maker(const AccessToken& token, bool ask_node = true) const;

  // These serve as ServerOptions::on_no_handshake and on_unreadable.
  void note_no_handshake(const http::Request& request, const Error& why);
  void note_unreadable(const http::Request& request, const http::Response& answer);
  // The handlers of writes add their own refusals and successes.
  RecentWriters& refused_writers() { return refused_writers_; }
  // Returns the number of refused requests and failed handshakes for each reason, such as
  // "revoked".
  std::map<std::string, std::uint64_t> refused() const;
  // Returns the problems for the status: refused writers and readers, and a damaged file of tokens.
  std::vector<Problem> problems();

 private:
  // A request that depends on credentials. `session` is a secret and `token` a name, or "".
  struct Running {
    std::weak_ptr<RequestBudget> budget;
    std::string session, token;
    std::vector<NodeId> certificates = {};
  };

  bool has_credentials() const { return tokens_.were_used() || (users_ && users_->were_used()); }
  std::optional<Account> holder_of(const std::string& session) const;
  // Explains why a client lacks a permission.
  Denial denial_of(const Rights& rights, feature::Permission needed,
                   const http::Request& request) const;
  void add_certificate(const http::Request& request, bool ask_node, Rights& rights) const;
  void add_loopback(const http::Request& request, bool ask_kernel, Rights& rights) const;
  void add_local_reader(const http::Request& request, Rights& rights) const;
  Result<std::set<std::string>> labels_of_customers() const;
  std::optional<AccessToken> token_of(const http::Request& request, const Rights& others,
                                      bool ask_node) const;
  void end_requests(const std::function<bool(const Running&)>& is_revoked);
  void watch_certificates(const std::stop_token& stop);
  feature::Permission permission_of(const http::Request& request) const;
  // Returns whether a request seems meant to write readings, even if no route takes it.
  bool is_of_writer(const http::Request& request) const;
  // Returns whether a certificate for `cell` (a group of nodes) may read all data of this node.
  bool covers(const std::string& cell) const;
  void note(const std::string& code, const std::string& detail);

  node::NodeView& node_;
  const std::vector<std::string> cells_, hosts_;
  const feature::ServerCopies* const copies_;
  const std::optional<bool> allow_loopback_;
  const bool anonymous_writes_;
  const bool is_gateway_;
  const bool metrics_have_readings_;
  const std::string socket_;
  AccessTokens tokens_;
  Users* users_ = nullptr;
  RecentWriters refused_writers_, loopback_writers_;
  RefusedReaders refused_readers_;
  RateLimit logged_;
  mutable std::mutex mutex_;
  std::map<std::string, std::uint64_t> refused_;
  // The permission of each route, by method and path.
  std::map<std::pair<std::string, std::string>, feature::Permission> permissions_;
  std::vector<Running> running_;
  const std::function<void()> on_revoked_;
  std::jthread watcher_;  // starts with the first request that depends on a certificate
};

}  // namespace dunlin::api
