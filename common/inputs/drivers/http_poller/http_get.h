#pragma once

#include <string>

#include "common/base/time/time.h"
#include "common/client/node_client.h"
#include "common/inputs/waiter.h"

namespace dunlin::inputs {

// What the input `http_poller` asks for.
struct PolledUrl {
  bool tls = false;
  HostPort server;          // always has a port
  std::string host;         // the header Host
  std::string target;       // the path and the query, encoded; "" if the URL has neither
  std::string fingerprint;  // SHA-256 of the certificate in hex; "" trusts the system's authorities

  // Parses an http:// or https:// URL. Returns `config`, without quoting it.
  static Result<PolledUrl> parse(std::string_view url);
};

inline constexpr std::size_t kPolledBytesMax = 256 << 10;

// Sends one GET on a new connection, without a proxy, and returns the whole answer. It follows no
// redirect. `authorization` is that header, or "". No error quotes the request.
Result<client::Answer> http_get(const PolledUrl& url, const std::string& authorization,
                                const Waiter& waiter, Waiter::Deadline deadline);

struct HttpLogin {
  std::string username, password;

  std::string basic() const;
  // Returns the header Authorization for a Digest challenge (RFC 7616, with MD5 or SHA-256).
  // Returns `unsupported` for other algorithms.
  Result<std::string> digest(std::string_view challenge, const std::string& target,
                             const std::string& client_nonce) const;
};

}  // namespace dunlin::inputs
