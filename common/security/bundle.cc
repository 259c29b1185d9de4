#include "common/security/bundle.h"

#include <algorithm>
#include <array>
#include <filesystem>
#include <mutex>

#include "common/base/net/host_port.h"
#include "common/base/os/private_paths.h"
#include "common/security/private_file.h"
#include "common/security/token.h"
#include "dunlin/bytes.h"

namespace dunlin::security {

namespace {

constexpr std::string_view kBroker = "broker: ", kGateway = "gateway: ", kServers = "servers: ";

// Returns all PEM blocks of one kind, including their BEGIN and END lines.
std::vector<std::string> blocks(std::string_view text, const std::string& kind) {
  const std::string begin = "-----BEGIN " + kind + "-----";
  const std::string end = "-----END " + kind + "-----";
  std::vector<std::string> found;
  for (std::size_t at = 0; (at = text.find(begin, at)) != std::string_view::npos;) {
    if (at != 0 && text[at - 1] != '\n') {
      at += begin.size();
      continue;
    }
    const std::size_t last = text.find(end, at);
    if (last == std::string_view::npos) break;
    found.emplace_back(text.substr(at, last + end.size() - at));
    found.back() += "\n";
    at = last + end.size();
  }
  return found;
}

std::string header(std::string_view text, std::string_view name) {
  std::size_t at = text.find(name);
  while (at != std::string_view::npos && at != 0 && text[at - 1] != '\n')
    at = text.find(name, at + 1);
  if (at == std::string_view::npos) return {};
  const std::size_t end = text.find('\n', at);
  return std::string(text.substr(at + name.size(), end - at - name.size()));
}

std::string line(std::string_view name, const std::string& value) {
  return value.empty() ? value : std::string(name) + value + "\n";
}

// Addresses are written as lines above PEM blocks, so they must not contain line breaks or PEM
// markers.
Result<void> check_addresses(const Addresses& addresses) {
  if (!addresses.broker.empty() && !HostPort::parse_url(addresses.broker, "mqtts://"))
    return {Errc::malformed, "the broker's address must look like mqtts://HOST[:PORT]"};
  if (!addresses.gateway.empty() && !is_gateway_url(addresses.gateway))
    return {Errc::malformed, "the gateway's address must look like https://HOST[:PORT]"};
  return {};
}

std::vector<std::string> with_first(const std::string& url, std::vector<std::string> listed) {
  const bool local =
      HostPort::parse(url.substr(url.rfind('/') + 1)).value_or(HostPort()).is_loopback();
  const bool unlisted = listed.empty() || local;
  if (!url.empty() && (std::erase(listed, url) > 0 || unlisted)) listed.insert(listed.begin(), url);
  return listed;
}

Result<void> belong_together(const Membership& membership) {
  return verify(membership.certificate, membership.authority, std::nullopt);
}

Result<void> write_authority_file(const Membership& membership, const std::string& data_dir) {
  return write_private_file(authority_file(data_dir),
                            write_addresses(membership.addresses) + membership.authority.to_pem());
}

Error at(const std::string& path, const Error& error) {
  return {error.code, path + ": " + error.context};
}

}  // namespace

std::string key_file(const std::string& data_dir) {
  return data_dir + "/node.key";
}
std::string certificate_file(const std::string& data_dir) {
  return data_dir + "/node.crt";
}
std::string authority_file(const std::string& data_dir) {
  return data_dir + "/fleet.crt";
}

std::vector<std::string> Addresses::broker_urls() const {
  return with_first(broker, servers.broker_urls());
}

std::vector<std::string> Addresses::gateway_urls() const {
  return with_first(gateway, servers.https_urls());
}

std::string write_addresses(const Addresses& addresses) {
  return line(kBroker, addresses.broker) + line(kGateway, addresses.gateway) +
         line(kServers, write_server_list(addresses.servers));
}

Addresses read_addresses(std::string_view text) {
  const Result<ServerList> servers = read_server_list(header(text, kServers));
  return {header(text, kBroker), header(text, kGateway), servers.ok() ? *servers : ServerList()};
}

std::string write_bundle(const Bundle& bundle) {
  const Membership& membership = bundle.membership;
  return "# A member of the fleet " + membership.authority.common_name() +
         " and its private key: for that device alone.\n" + write_addresses(membership.addresses) +
         membership.certificate.to_pem() + membership.authority.to_pem() + bundle.key_pem;
}

Result<Bundle> read_bundle(std::string_view text) {
  if (text.starts_with("\x8b\x6c"
                       "dunlin micro"))
    return {Errc::malformed,
            "the file has the credentials of a microcontroller, and is no bundle; make one with "
            "`dunlin device add` without --micro"};
  const std::vector<std::string> certificates = blocks(text, "CERTIFICATE");
  const std::vector<std::string> keys = blocks(text, "EC PRIVATE KEY");
  if (certificates.size() != 2 || keys.size() != 1)
    return {Errc::malformed, "a bundle must have two certificates and a key"};
  DUNLIN_ASSIGN(Certificate certificate, Certificate::from_pem(certificates[0]));
  DUNLIN_ASSIGN(Certificate authority, Certificate::from_pem(certificates[1]));
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, NodeKey::from_pem(keys[0]));
  Bundle bundle{{std::move(certificate), std::move(authority), read_addresses(text)}, keys[0]};
  DUNLIN_TRY(belong_together(bundle.membership));
  if (key->public_key() != bundle.membership.certificate.public_key())
    return {Errc::untrusted, "the certificate belongs to another key"};
  return bundle;
}

Result<void> install(const Bundle& bundle, const std::string& data_dir) {
  DUNLIN_TRY(check_addresses(bundle.membership.addresses));
  DUNLIN_TRY(make_socket_folder(data_dir));
  DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> key, NodeKey::from_pem(bundle.key_pem));
  const Result<std::string> there = read_private_file(key_file(data_dir));
  if (!there.ok() && there.error().code != Errc::not_found) return there.error();
  if (there.ok()) {
    DUNLIN_ASSIGN(const std::unique_ptr<NodeKey> other, NodeKey::from_pem(*there));
    if (other->node() != key->node())
      return {Errc::exists,
              data_dir + " belongs to node " + other->node().to_string() +
                  ", but the bundle is for " + key->node().to_string() +
                  "; certify its key with `dunlin device add --key`, or export the readings and "
                  "move the data away, as the guide to troubleshooting shows"};
  }
  Membership membership = bundle.membership;
  // The node may have learnt a newer list since the bundle was made.
  if (const auto before = load_membership(data_dir);
      before.ok() && *before && (*before)->authority.node() == membership.authority.node() &&
      (*before)->addresses.servers.version > membership.addresses.servers.version)
    membership.addresses.servers = (*before)->addresses.servers;
  DUNLIN_TRY(write_private_file(key_file(data_dir), bundle.key_pem));
  DUNLIN_TRY(write_authority_file(membership, data_dir));
  return write_private_file(certificate_file(data_dir), membership.certificate.to_pem());
}

Result<void> install(const ServerList& servers, const std::string& data_dir) {
  static std::mutex mutex;  // a gateway learns lists by MQTT and by HTTPS, on different threads
  const std::lock_guard lock(mutex);
  DUNLIN_ASSIGN(std::optional<Membership> membership, load_membership(data_dir));
  if (!membership) return {Errc::not_found, data_dir + " belongs to no fleet"};
  DUNLIN_TRY(servers.verify(membership->authority));
  if (servers.version <= membership->addresses.servers.version) return {};
  membership->addresses.servers = servers;
  return write_authority_file(*membership, data_dir);
}

Result<std::optional<Membership>> load_membership(const std::string& data_dir) {
  const std::array<std::string, 2> paths{certificate_file(data_dir), authority_file(data_dir)};
  const Result<std::string> own = read_private_file(paths[0]);
  if (!own.ok() && own.error().code == Errc::not_found) {
    if (!std::filesystem::exists(paths[1])) return std::optional<Membership>();
    return {Errc::not_found, paths[0] + " is missing, but " + paths[1] + " exists"};
  }
  if (!own.ok()) return own.error();
  DUNLIN_ASSIGN(const std::string fleet, read_private_file(paths[1]));
  Result<Certificate> certificate = Certificate::from_pem(*own);
  if (!certificate.ok()) return at(paths[0], certificate.error());
  Result<Certificate> authority = Certificate::from_pem(fleet);
  if (!authority.ok()) return at(paths[1], authority.error());
  Membership membership{*std::move(certificate), *std::move(authority), read_addresses(fleet)};
  const Result<void> together = belong_together(membership);
  if (!together.ok()) return at(paths[0], together.error());
  return std::optional(std::move(membership));
}

}  // namespace dunlin::security
