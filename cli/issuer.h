#pragma once

#include <string>

#include "cli/fleet.h"
#include "common/base/time.h"
#include "common/http/message.h"
#include "common/telemetry/rate_limit.h"

namespace dunlin::cli {

// Answers devices that enrol or renew their certificate (common/doc/http.md, POST /v1/enrol), with
// the authority's key from the fleet's folder. `body` is the device's request; do not trust whoever
// forwarded it.
//
// Each token enrols exactly one key. That key's holder may retry, because responses can get lost. A
// former member with an expired certificate can return with a new token. Without a token, a
// member's certificate is renewed when less than a third of `days` is left. The device's key signs
// the request, so an impostor only gets a public certificate. Logs refusals once a minute for each
// reason. Thread-safe.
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
