#pragma once

#include <optional>
#include <string>

#include "cli/authority/fleet_folder.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/time.h"
#include "common/security/certificate.h"
#include "common/security/token.h"
#include "common/web/http/message.h"

namespace dunlin::cli {

// What the operator's folder stores about a token, in `tokens/ID.json` (0600). Used tokens are
// kept, because a device retries its enrolment if the response is lost.
struct Invitation {
  Bytes secret;
  security::Member member;
  UtcMicros until = 0;
  std::optional<NodeId> used_by;
};

Result<void> write_invitation(const std::string& folder, const std::string& id,
                              const Invitation& invitation);
// Returns `not_found` for an unknown or invalid id.
Result<Invitation> read_invitation(const std::string& folder, const std::string& id);

// Issues certificates to devices that enrol or renew (docs/reference/http.md, POST /v1/enrol).
// Signs with the authority's key from the fleet's folder. The request `body` is untrusted. Logs
// refusals once a minute for each reason. Thread-safe.
//
// Enrolment needs a token, which is valid for exactly one key. That key's holder may retry, because
// responses can get lost. A member whose certificate has expired needs a new token.
//
// Renewal needs no token, and happens when less than a third of `days` is left. An attacker who
// replays a request gains nothing, because the certificate is useless without the device's key.
class Issuer {
 public:
  Issuer(std::string folder, int days, Fleet::Passphrase passphrase = {})
      : folder_(std::move(folder)), days_(days), passphrase_(std::move(passphrase)) {}
  http::Response answer(const std::string& body, UtcMicros now);

 private:
  const std::string folder_;
  const int days_;
  const Fleet::Passphrase passphrase_;
  RateLimit logged_;
};

// Runs an Issuer on HOST:PORT of this machine until SIGINT or SIGTERM; returns an exit code. Asks
// for the passphrase at the start if the key has one.
int serve_enrolments(const std::string& folder, const std::string& listen, int days,
                     const Fleet::Passphrase& passphrase);

}  // namespace dunlin::cli
