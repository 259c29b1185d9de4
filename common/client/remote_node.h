#pragma once

#include <memory>
#include <set>
#include <string>
#include <variant>
#include <vector>

#include "common/client/node_client.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/security/certificate.h"

struct ssl_ctx_st;
struct ssl_st;

namespace dunlin::client {

// The reason of the error if a server fails PublicAuthorities or PinnedKey.
inline constexpr const char* kUnknownServer = "unknown_server";
// The reason if a FleetGateway's certificate is not valid by this machine's clock.
inline constexpr const char* kCertificateDates = "certificate_dates";

// A node that we reach over HTTP or HTTPS, with one connection for each request. For one
// thread.
class RemoteNode {
 public:
  // The ways to check a server. Nothing is sent to one that fails the check.
  struct Anybody {};            // only for answers that prove themselves
  struct PublicAuthorities {};  // those of this machine, for the host of the URL
  struct PinnedKey {
    std::string fingerprint;  // names and dates do not count
  };
  struct FleetGateway {  // a gateway of this authority, for the host of the URL
    security::Certificate authority;
    std::set<NodeId> revoked = {};
    std::optional<NodeId> only = {};  // refuses all other gateways
  };

  struct Options {
    std::string url;  // http[s]://HOST[:PORT][/PREFIX]
    std::variant<PublicAuthorities, PinnedKey, FleetGateway, Anybody> trust = {};
    std::string certificate_file = {}, key_file = {};  // ours, in PEM; "" = none
    ProxySettings proxies = {};
    std::optional<Instant> deadline = {};  // no answer is read beyond it
  };
  // Does not connect. Errors: `config` for the URL, `invalid_argument` for the files.
  static Result<RemoteNode> open(Options options);

  // Acts as a Transport. Waits 10 s for a connection, and 60 s for each part of an answer.
  // Errors name the node: `untrusted` if it fails the check or a proxy forbids it, `closed` without
  // a whole answer, and else `not_connected`.
  Result<void> send(Request request, Answer& answer, const std::function<bool()>& on_body);

  // Sends a request to the first of `urls` that answers, and moves that URL to the front. Ignores
  // the URL of `options`. The error has the causes for all URLs. Tries no further URL after the
  // request's `stop`.
  static Result<Answer> send_to_any(Options options, std::vector<std::string>& urls,
                                    const Request& request);

  // Returns the fingerprint of the key in the last handshake, or "".
  const std::string& fingerprint() const { return fingerprint_; }
  // Returns all names in the certificate of the last server that passed FleetGateway.
  const std::vector<std::string>& hosts() const { return hosts_; }

 private:
  template <typename Trust>
  const Trust* trusts() const {
    return std::get_if<Trust>(&options_.trust);
  }
  Result<void> set_up_tls();
  Result<void> shake_hands(ssl_st* session);
  Result<void> check_server(const ssl_st* session);

  Options options_;
  HostPort server_;
  std::string host_header_, prefix_;
  std::shared_ptr<ssl_ctx_st> tls_;  // null for plain HTTP
  std::string fingerprint_;
  std::vector<std::string> hosts_;
};

}  // namespace dunlin::client
