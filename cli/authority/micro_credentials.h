#pragma once

#include <span>
#include <string>

#include "cli/authority/fleet_folder.h"

namespace dunlin::cli {

// The contents of a microcontroller's file (docs/reference/wire_format.md, "Credentials").
struct MicroCredentials {
  std::string fleet, cell, name, broker_host;
  std::uint16_t broker_port = 0;
  Bytes key, certificate, authority;  // DER
  Bytes gateways;                     // their public keys, one after the other
  bool operator==(const MicroCredentials&) const = default;
};

Bytes write_credentials(const MicroCredentials& credentials);
// Returns whether a file begins like credentials of any version.
bool is_credentials(ByteView file);
// Returns `corrupt` for a damaged file, and `unsupported` for a newer one.
Result<MicroCredentials> read_credentials(ByteView file);

// Makes credentials with the fleet's present broker, authority and gateways, and changes nothing.
// Fails if a microcontroller could not work with them. The second form is for a renewal.
Result<MicroCredentials> make_credentials(Fleet& fleet, const security::Bundle& bundle);
Result<MicroCredentials> make_credentials(Fleet& fleet, const security::Certificate& certificate,
                                          const Bytes& key);
// Returns `too_large` unless the certificate would fit a microcontroller with this class.
Result<void> check_micro_class(const security::Certificate& certificate, const std::string& name);
// Returns a line for each gateway, broker or certificate that differs between the credentials.
std::string credential_changes(Fleet& fleet, const MicroCredentials& before,
                               const MicroCredentials& after);

// Notes in members.db that these members have credentials with the present broker and gateways.
Result<void> record_credentials(Fleet& fleet, std::span<const security::Certificate> micros);
// Returns a message that names the microcontrollers whose credentials have an outdated broker or
// gateways, or "" if there are none. If the check fails, the message says why.
std::string credentials_advice(Fleet& fleet);

}  // namespace dunlin::cli
