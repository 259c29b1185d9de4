#pragma once

#include <span>
#include <string>
#include <vector>

#include "gateway/server/authority/fleet_folder.h"

namespace dunlin::server {

// The contents of a microcontroller's file (docs/reference/wire_format.md, "Credentials").
struct MicroCredentials {
  struct Broker {
    std::string host;
    std::uint16_t port = 0;
    bool operator==(const Broker&) const = default;
    std::string address() const;  // HOST:PORT
  };

  std::string fleet, cell, name;
  std::vector<Broker> brokers;        // at least one, in the order in which the device tries them
  Bytes key, certificate, authority;  // DER
  Bytes gateways;                     // their public keys, one after the other
  bool operator==(const MicroCredentials&) const = default;
};

Bytes write_credentials(const MicroCredentials& credentials);
// Returns whether a file begins like credentials of any version.
bool is_credentials(ByteView file);
// Returns `corrupt` for a damaged file, and `unsupported` for a newer one.
Result<MicroCredentials> read_credentials(ByteView file);

// Returns the addresses that new credentials get. The error is `config`.
Result<std::vector<MicroCredentials::Broker>> brokers_for_micros(const Fleet& fleet);
// Makes credentials with the fleet's present brokers, authority and gateways, and changes nothing.
// Fails if a microcontroller could not work with them. The second form is for a renewal.
Result<MicroCredentials> make_credentials(Fleet& fleet, const security::Bundle& bundle);
Result<MicroCredentials> make_credentials(Fleet& fleet, const security::Certificate& certificate,
                                          const Bytes& key);
// Returns `too_large` unless the certificate would fit a microcontroller with this class.
Result<void> check_micro_class(const security::Certificate& certificate, const std::string& name);
// Returns a line for each gateway, broker or certificate that differs between the credentials.
std::string credential_changes(Fleet& fleet, const MicroCredentials& before,
                               const MicroCredentials& after);

// Notes in members.db that these members have credentials with the present brokers and gateways.
Result<void> record_credentials(Fleet& fleet, std::span<const security::Certificate> micros);
// Returns a message that names the microcontrollers whose credentials have outdated gateways, or
// no working address of some server; "" if there are none. If the check fails, the message says
// why.
std::string credentials_advice(Fleet& fleet);

}  // namespace dunlin::server
