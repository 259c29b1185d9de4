#pragma once

#include <string>
#include <string_view>

#include "common/security/bundle.h"

namespace dunlin::cli {

// Serialises the response to a device that enrols or renews its certificate
// (docs/reference/http.md). The authority signs all of it, because gateways forward it. That
// includes the addresses, which decide whom the device will contact.
Result<std::string> write_answer(const security::Membership& membership, Signer& authority);

// Parses and verifies the untrusted answer to a device's enrolment request. Errors: `malformed`;
// `bad_signature` if `authority` did not sign the answer; `untrusted` if it did not issue the
// enclosed certificate for `public_key`. If the answer carries a valid renewal of the authority's
// own certificate, the result contains that one instead of `authority`.
Result<security::Membership> read_answer(std::string_view body,
                                         const security::Certificate& authority,
                                         ByteView public_key);

}  // namespace dunlin::cli
