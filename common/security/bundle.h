#pragma once

#include <optional>
#include <string>

#include "common/security/certificate.h"
#include "common/security/server_list.h"

namespace dunlin::security {

// Where a member finds its fleet. These are text lines before a PEM block: `broker: URL`,
// `gateway: URL` and `servers: LIST`.
struct Addresses {
  std::string broker;   // mqtts://HOST[:PORT]; "" = use the broker in the configuration file
  std::string gateway;  // https://HOST[:PORT] that renews certificates; "" = none
  ServerList servers = {};
  bool operator==(const Addresses&) const = default;

  // These functions return all URLs in the order in which to try them. `broker` or `gateway` comes
  // first, because it has worked for this member, unless the list has dropped it.
  std::vector<std::string> broker_urls() const;
  std::vector<std::string> gateway_urls() const;
};
std::string write_addresses(const Addresses& addresses);
Addresses read_addresses(std::string_view text);

// Everything that makes a machine a member of a fleet. The data directory holds it as `node.key`
// (0600), `node.crt` and `fleet.crt`, which has the addresses and the authority's certificate. The
// bundle carries it in one file: addresses followed by the member's certificate, the authority's
// certificate and the key, in PEM form.
struct Membership {
  Certificate certificate;
  Certificate authority;
  Addresses addresses;
};

struct Bundle {
  Membership membership;
  std::string key_pem;  // the member's private key; keep it secret
};

std::string write_bundle(const Bundle& bundle);
// Reads a bundle. Returns `untrusted` unless the authority signed the certificate and the
// certificate belongs to the key. Ignores validity periods, because the reader may not know the
// time.
Result<Bundle> read_bundle(std::string_view text);

// Writes the three files, `node.crt` last. Call it again after a crash. Returns `exists` when the
// directory belongs to another node, `malformed` for an invalid address.
Result<void> install(const Bundle& bundle, const std::string& data_dir);
// Loads the membership of a data directory. Returns nothing when the directory is unused, or when
// its node has no fleet authority. Returns `not_found` when only some of the files exist: a member
// that lost its certificate must not trust everybody. install() restores the files.
Result<std::optional<Membership>> load_membership(const std::string& data_dir);
// Stores an untrusted list of servers in a member's data directory, unless that has a newer one.
// Returns `bad_signature` unless the member's authority has signed it.
Result<void> install(const ServerList& servers, const std::string& data_dir);

std::string key_file(const std::string& data_dir);
std::string certificate_file(const std::string& data_dir);
std::string authority_file(const std::string& data_dir);

}  // namespace dunlin::security
