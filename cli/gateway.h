#pragma once

#include <string>
#include <vector>

#include "common/log/entry.h"
#include "common/security/certificate.h"

namespace dunlin::cli {

// Asks a gateway (GET /v1/nodes) for the last stored entry of each of a node's logs. The result is
// empty for an unknown node, and limited to the 256 longest logs to fit in a revocation. The
// authority will sign it, so `url` must be http://127.0.0.1:PORT to rule out tampering in transit.
// Returns `invalid_argument` for other URLs, `io` if the gateway does not respond.
Result<std::vector<Revoke::End>> ends_of(const std::string& url, const NodeId& node);

// The PEM files with which a client proves its role, and the authority that signed the gateway.
struct Identity {
  std::string certificate_file, key_file;
  security::Certificate authority;
};
// Asks a gateway over HTTPS for a ticket with which a browser can sign in once. Returns `untrusted`
// if either side refuses the other, and `io` when the gateway does not answer.
Result<std::string> request_ticket(const std::string& url, const Identity& identity);
// Returns `io` unless a node answers at this plain HTTP address.
Result<void> check_alive(const std::string& url);

}  // namespace dunlin::cli
