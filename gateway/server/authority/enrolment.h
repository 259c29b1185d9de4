#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <string_view>

#include "common/node/transport/mqtt/proxy.h"
#include "common/security/bundle.h"
#include "common/security/token.h"
#include "gateway/server/authority/card_copy.h"

namespace dunlin::server {

// Returns {"answer": TEXT, "signature": HEX}. The signature covers a label and the JSON text of
// `content`. The label prevents reuse of the signature for another kind of message.
Result<nlohmann::json> make_signed(const nlohmann::json& content, std::string_view label,
                                   Signer& signer);
// Returns the content of such an untrusted message. Errors: `malformed` and `bad_signature`.
Result<nlohmann::json> open_signed(const nlohmann::json& message, std::string_view label,
                                   ByteView public_key);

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

// The reason of enrol()'s error if another member has the name.
inline constexpr const char* kNameTaken = "name_taken";
// The reason if the token replaces a device, but Applicant::has_readings is set.
inline constexpr const char* kHasReadings = "has_readings";
// Further reasons: the authority has refused the token or the node's key, or the node is a member
// of another fleet. client::kCertificateDates also occurs.
inline constexpr const char* kTokenUnknown = "token_unknown";
inline constexpr const char* kTokenExpired = "token_expired";
inline constexpr const char* kTokenUsedUp = "token_used_up";
inline constexpr const char* kKeyRevoked = "revoked";
inline constexpr const char* kOtherFleet = "other_fleet";
// The reason if no server answers and no proxy is set. The payload has the `cause` without advice.
inline constexpr const char* kMayNeedProxy = "may_need_proxy";

// What a node asks for when it enrols.
struct Applicant {
  std::string name = {};                // a token with a name overrides it
  std::vector<std::string> hosts = {};  // the names under which a gateway serves HTTPS
  std::optional<CardCopy> copy = {};    // set if the node runs on the copy of a member's card
  bool has_readings = false;  // it has recorded before, and nobody has agreed to share that
};

// Enrols this device (docs/reference/http.md, POST /v1/enrol). Generates the device's key in the
// data directory; the key never leaves the device. The token names the fleet's authority. So this
// function fetches the authority's certificate from the gateway, compares it with the token, and
// then uses it to authenticate the gateway over TLS.
//
// Tries the token's addresses in turn. The node keeps the host that worked for renewals, and for
// the broker if that runs on the same machine. A member with a valid certificate does not use up
// the token. It asks for a renewal, which also tells it new addresses, or that it is revoked.
//
// Errors: `exists` when the data directory belongs to another fleet; `untrusted` when the gateway
// is not of this fleet, or refuses; `not_connected` when it is unreachable or busy, so try again.
Result<security::Membership> enrol(const security::Token& token, const std::string& data_dir,
                                   UtcMicros now, const Applicant& applicant = {},
                                   const ProxySettings& proxies = {});

// Renews a member's certificate, authenticating with the current one. If `gateway` is "", tries
// all addresses that the member knows. The gateway may return the same certificate if it is far
// from expiry.
Result<security::Membership> renew(const std::string& data_dir, const std::string& gateway,
                                   UtcMicros now, const ProxySettings& proxies = {});

// Asks for a certificate for the new key in `data_dir`, and installs it if an administrator has
// approved the copy. Otherwise the error says what a person has to do; ask again later.
Result<security::Membership> ask_as_copy(const std::string& data_dir, const CardCopy& copy,
                                         const ProxySettings& proxies = {});

}  // namespace dunlin::server
