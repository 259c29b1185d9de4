#pragma once

#include <string>

#include "common/security/bundle.h"
#include "common/security/token.h"

namespace dunlin::cli {

// Enrols this device (docs/reference/http.md, POST /v1/enrol). Generates the device's key in the
// data directory; the key never leaves the device. The token names the fleet's authority. So this
// function fetches the authority's certificate from the gateway, compares it with the token, and
// then uses it to authenticate the gateway over TLS.
//
// A device that already has a valid certificate of this fleet keeps it. A device whose certificate
// has expired needs a new token. Errors: `exists` when the data directory belongs to another fleet;
// `untrusted` when the gateway is not of this fleet, or refuses; `io` when it is unreachable, so
// try again.
Result<security::Membership> enrol(const security::Token& token, const std::string& data_dir,
                                   UtcMicros now);

// Renews a member's certificate, authenticating with the current one. If `gateway` is "", asks the
// gateway that the bundle or token named. The gateway may return the same certificate if it is far
// from expiry.
Result<security::Membership> renew(const std::string& data_dir, const std::string& gateway,
                                   UtcMicros now);

}  // namespace dunlin::cli
