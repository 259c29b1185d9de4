#include "gateway/server/authority/micro_credentials.h"

#include <openssl/evp.h>

#include <algorithm>
#include <map>

#include "agent/micro/dunlin_micro.h"
#include "common/base/net/host_port.h"
#include "common/base/sha256.h"
#include "common/base/text/text.h"
#include "common/core/codec/cbor.h"
#include "common/node/transport/mqtt/broker_url.h"

namespace dunlin::server {

namespace {

constexpr std::string_view kMicroMagic = "dunlin micro";
constexpr std::uint64_t kMicroVersion = 1, kMicroItems = 11;
constexpr std::uint64_t kMoreBrokersVersion = 2;
// With the largest other items, the file still fits a partition of 4,096 bytes.
constexpr std::size_t kBrokersBytesMax = 1400, kBrokerOverheadBytes = 6;
constexpr std::size_t kMicroKeyBytes = 121, kGatewayKeyBytes = 91, kMicroChecksumBytes = 4;
// The signature and the dates of a renewed certificate can take a few more bytes.
constexpr std::size_t kRenewalSpareBytes = 8;

Result<void> check_micro_size(const security::Certificate& certificate, std::size_t bytes) {
  constexpr std::size_t kMost = DUNLIN_MICRO_CERTIFICATE_MAX;
  if (bytes <= kMost) return {};
  return {Errc::too_large, "the certificate of " + certificate.member()->name + " needs " +
                               std::to_string(bytes) + " bytes, but a microcontroller takes " +
                               std::to_string(kMost) + "; shorten the name, cell or class"};
}

// Converts the result of NodeKey::to_pem().
Result<Bytes> private_key_der(const std::string& pem) {
  const std::size_t first = pem.find('\n') + 1;
  std::string digits = pem.substr(first, pem.find('-', first) - first);
  std::erase(digits, '\n');
  Bytes der(digits.size());
  const int size =
      EVP_DecodeBlock(der.data(), as_bytes(digits).data(), static_cast<int>(digits.size()));
  if (size - std::ranges::count(digits, '=') != std::ptrdiff_t{kMicroKeyBytes})
    return {Errc::malformed, "not a P-256 private key"};
  der.resize(kMicroKeyBytes);
  return der;
}

// Returns the public keys of each cell's unrevoked gateways, in the order of their node ids.
Result<std::map<std::string, Bytes>> gateway_keys_by_cell(Fleet& fleet) {
  DUNLIN_ASSIGN(auto fetchers, fleet.unrevoked(fleet.members().gateways_and_mirrors()));
  std::ranges::sort(fetchers, {}, [](const auto& each) { return each.node().to_string(); });
  std::map<std::string, Bytes> keys;
  for (const security::Certificate& each : fetchers) {
    if (each.member()->role != "gateway") continue;
    for (const std::string& cell : security::cells_of(each.member()->cell))
      keys[cell].insert(keys[cell].end(), each.public_key().begin(), each.public_key().end());
  }
  return keys;
}

// Returns the brokers as members.db records them: their URLs, with blanks between them.
std::string recorded_brokers(const std::vector<MicroCredentials::Broker>& brokers) {
  std::vector<std::string> urls;
  for (const MicroCredentials::Broker& each : brokers) urls.push_back("mqtts://" + each.address());
  return joined(urls, " ");
}

// Returns whether a device with the `recorded` brokers reaches each server that new credentials
// would reach. A name in .local counts only if the server has no other, since few devices resolve
// it.
bool reaches_each_server(const Fleet& fleet, const std::string& recorded,
                         const std::string& present) {
  const auto has = [](const std::string& urls, const std::string& url) {
    return (" " + urls + " ").find(" " + url + " ") != std::string::npos;
  };
  const security::Addresses& addresses = fleet.addresses();
  if (addresses.servers.servers.empty()) return recorded == present || recorded == addresses.broker;
  return std::ranges::all_of(addresses.servers.servers, [&](const security::Server& server) {
    std::vector<std::string> hosts = server.hosts;
    std::erase_if(hosts, [&](const auto& host) { return !has(present, server.broker_url(host)); });
    const auto is_mdns = [](const std::string& host) { return host.ends_with(".local"); };
    if (!std::ranges::all_of(hosts, is_mdns)) std::erase_if(hosts, is_mdns);
    return hosts.empty() || std::ranges::any_of(hosts, [&](const std::string& host) {
             return has(recorded, server.broker_url(host));
           });
  });
}

// Returns a line for each address that `brokers` has and `others` lacks.
std::string brokers_only_in(const std::vector<MicroCredentials::Broker>& brokers,
                            const std::vector<MicroCredentials::Broker>& others,
                            const char* label) {
  std::string lines;
  for (const MicroCredentials::Broker& each : brokers) {
    if (std::ranges::count(others, each) == 0) lines += label + each.address() + "\n";
  }
  return lines;
}

// Returns a line for each gateway that `keys` has and `others` lacks.
std::string gateways_only_in(Fleet& fleet, ByteView keys, ByteView others, const char* label) {
  std::string lines;
  for (; keys.size() >= kGatewayKeyBytes; keys = keys.subspan(kGatewayKeyBytes)) {
    const ByteView key = keys.first(kGatewayKeyBytes);
    if (as_text(others).find(as_text(key)) != std::string_view::npos) continue;
    const Result<security::Certificate> known = fleet.member(node_id_of(key));
    lines += label + (known.ok() ? known->member()->name : node_id_of(key).to_string()) + "\n";
  }
  return lines;
}

Result<storage::Connection> open_micros(const Fleet& fleet) {
  DUNLIN_ASSIGN(auto db,
                storage::Connection::open(fleet.folder() + "/members.db", SQLITE_OPEN_READWRITE));
  DUNLIN_TRY(db.execute("PRAGMA busy_timeout = 30000; PRAGMA synchronous = EXTRA"));
  return db;
}

Result<std::vector<std::string>> outdated_micros(Fleet& fleet) {
  DUNLIN_ASSIGN(auto keys, gateway_keys_by_cell(fleet));
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  DUNLIN_ASSIGN(auto db, open_micros(fleet));
  DUNLIN_ASSIGN(auto rows, db.prepare("SELECT node, name, cell, broker, gateways FROM micros"
                                      " CROSS JOIN members USING(node) ORDER BY name"));
  const auto brokers = brokers_for_micros(fleet);
  const std::string present = brokers.ok() ? recorded_brokers(*brokers) : "";
  std::vector<std::string> names;
  DUNLIN_FOR_EACH_ROW(rows) {
    DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(rows.text(0)));
    const bool current = reaches_each_server(fleet, std::string(rows.text(3)), present) &&
                         std::ranges::equal(rows.blob(4), keys[std::string(rows.text(2))]);
    if (!current && !gone.contains(node)) names.emplace_back(rows.text(1));
  }
  return names;
}

Result<MicroCredentials::Broker> read_micro_broker(CborReader& in) {
  DUNLIN_ASSIGN(const ByteView host, in.bytes());
  DUNLIN_ASSIGN(const std::uint64_t port, in.uint());
  return MicroCredentials::Broker{std::string(as_text(host).substr(0, host.size() - 1)),
                                  static_cast<std::uint16_t>(port)};
}

// The host of the first broker keeps the zero byte that announces further brokers.
Result<MicroCredentials> read_credential_items(CborReader& in) {
  MicroCredentials out;
  for (std::string* name : {&out.fleet, &out.cell, &out.name}) {
    DUNLIN_ASSIGN(const ByteView bytes, in.bytes());
    *name = as_text(bytes).substr(0, bytes.size() - 1);
  }
  DUNLIN_ASSIGN(const MicroCredentials::Broker first, read_micro_broker(in));
  out.brokers = {first};
  for (Bytes* item : {&out.key, &out.certificate, &out.authority, &out.gateways}) {
    DUNLIN_ASSIGN(const ByteView bytes, in.bytes());
    item->assign(bytes.begin(), bytes.end());
  }
  return out;
}

Result<void> read_more_brokers(ByteView part, std::vector<MicroCredentials::Broker>& brokers) {
  CborReader in(part);
  DUNLIN_ASSIGN(const std::uint64_t items, in.array());
  DUNLIN_ASSIGN(const std::uint64_t version, in.uint());
  if (version > kMoreBrokersVersion) return {Errc::unsupported, ""};
  while (brokers.size() <= items / 2) {
    DUNLIN_ASSIGN(const MicroCredentials::Broker next, read_micro_broker(in));
    brokers.push_back(next);
  }
  return {};
}

void append_micro_checksum(Bytes& file) {
  const Hash checksum = sha256(file);
  file.insert(file.end(), checksum.begin(), checksum.begin() + kMicroChecksumBytes);
}

}  // namespace

std::string MicroCredentials::Broker::address() const {
  return BrokerUrl{host, port}.address();
}

// Further brokers follow the checksum, so the first part has the same form for any number of them.
Bytes write_credentials(const MicroCredentials& credentials) {
  const auto more = std::span(credentials.brokers).subspan(1);
  Bytes file;
  CborWriter out(file);
  out.array(kMicroItems);
  out.text(kMicroMagic);
  out.uint(kMicroVersion);
  for (const std::string* name : {&credentials.fleet, &credentials.cell, &credentials.name})
    out.bytes(as_bytes(*name + '\0'));
  out.bytes(as_bytes(credentials.brokers[0].host + std::string(more.empty() ? 1 : 2, '\0')));
  out.uint(credentials.brokers[0].port);
  for (const Bytes* item :
       {&credentials.key, &credentials.certificate, &credentials.authority, &credentials.gateways})
    out.bytes(*item);
  append_micro_checksum(file);
  if (more.empty()) return file;
  out.array(1 + 2 * more.size());
  out.uint(kMoreBrokersVersion);
  for (const MicroCredentials::Broker& each : more) {
    out.bytes(as_bytes(each.host + '\0'));
    out.uint(each.port);
  }
  append_micro_checksum(file);
  return file;
}

bool is_credentials(ByteView file) {
  return as_text(file).find(kMicroMagic) == 2 && file[0] >= 0x80;
}

Result<MicroCredentials> read_credentials(ByteView file) {
  const Error damaged{Errc::corrupt,
                      "the credentials are damaged; use a copy, or revoke the device and add it"};
  const Error newer{Errc::unsupported, "a newer version of Dunlin wrote these credentials"};
  CborReader in(file);
  if (!in.array().ok() || !in.text().ok()) return damaged;
  if (const Result<std::uint64_t> version = in.uint(); version.ok() && *version > kMicroVersion)
    return newer;
  Result<MicroCredentials> read = read_credential_items(in);
  if (read.ok() && read->brokers[0].host.ends_with('\0')) {
    const std::size_t first_part = std::min(write_credentials(*read).size(), file.size());
    read->brokers[0].host.pop_back();
    const Result<void> more = read_more_brokers(file.subspan(first_part), read->brokers);
    if (!more.ok()) return more.error().code == Errc::unsupported ? newer : damaged;
  }
  // The comparison also checks the constant items and the checksum.
  if (!read.ok() || !as_text(file).starts_with(as_text(write_credentials(*read)))) return damaged;
  return read;
}

Result<std::vector<MicroCredentials::Broker>> brokers_for_micros(const Fleet& fleet) {
  std::vector<MicroCredentials::Broker> brokers;
  for (const std::string& text : fleet.addresses().broker_urls()) {
    const Result<BrokerUrl> url = BrokerUrl::parse(text);
    if (url.ok() && url->tls && url->host != "0.0.0.0" && url->host != "::")
      brokers.push_back({url->host, url->port});
  }
  if (brokers.empty())
    return {Errc::config, "a microcontroller cannot connect to the broker \"" +
                              fleet.addresses().broker + "\"; begin " + fleet.folder() +
                              "/authority.crt with the line `broker: mqtts://HOST:PORT`"};
  const auto is_local = [](const auto& each) { return HostPort{each.host}.is_loopback(); };
  if (std::ranges::all_of(brokers, is_local)) return std::vector{brokers[0]};
  std::erase_if(brokers, is_local);
  // The list begins with one address of each server, so the end matters least.
  std::size_t count = 0;
  for (std::size_t bytes = 0; count < brokers.size(); ++count) {
    bytes += brokers[count].host.size() + kBrokerOverheadBytes;
    if (bytes > kBrokersBytesMax && count > 0) break;
  }
  brokers.resize(count);
  return brokers;
}

Result<MicroCredentials> make_credentials(Fleet& fleet, const security::Bundle& bundle) {
  const security::Certificate& certificate = bundle.membership.certificate;
  DUNLIN_TRY(check_micro_size(certificate, certificate.der().size() + kRenewalSpareBytes));
  DUNLIN_ASSIGN(const Bytes key, private_key_der(bundle.key_pem));
  return make_credentials(fleet, certificate, key);
}

Result<MicroCredentials> make_credentials(Fleet& fleet, const security::Certificate& certificate,
                                          const Bytes& key) {
  const security::Member& member = *certificate.member();
  DUNLIN_TRY(check_micro_size(certificate, certificate.der().size()));
  DUNLIN_ASSIGN(const auto brokers, brokers_for_micros(fleet));
  DUNLIN_ASSIGN(auto keys, gateway_keys_by_cell(fleet));
  const std::size_t gateways = keys[member.cell].size() / kGatewayKeyBytes;
  if (gateways == 0)
    return {Errc::invalid_argument,
            "no gateway serves the cell " + member.cell +
                "; add one first, because a microcontroller's credentials name its gateways"};
  if (gateways > DUNLIN_MICRO_GATEWAYS_MAX)
    return {Errc::invalid_argument,
            "the cell " + member.cell + " has " + count_of(gateways, "gateway") +
                ", but a microcontroller takes " + std::to_string(DUNLIN_MICRO_GATEWAYS_MAX) +
                "; revoke unused ones, or use another cell"};
  return MicroCredentials{.fleet = fleet.name(),
                          .cell = member.cell,
                          .name = member.name,
                          .brokers = brokers,
                          .key = key,
                          .certificate = certificate.der(),
                          .authority = fleet.authority().der(),
                          .gateways = keys[member.cell]};
}

Result<void> check_micro_class(const security::Certificate& certificate, const std::string& name) {
  constexpr std::size_t kClassUriBytes = 20;  // "dunlin:class/" with its tag, and longer lengths
  const std::string& former = certificate.member()->device_class;
  if (name.size() <= former.size()) return {};
  const std::size_t growth = name.size() - former.size() + (former.empty() ? kClassUriBytes : 0);
  return check_micro_size(certificate, certificate.der().size() + growth + kRenewalSpareBytes);
}

std::string credential_changes(Fleet& fleet, const MicroCredentials& before,
                               const MicroCredentials& after) {
  std::string lines = gateways_only_in(fleet, after.gateways, before.gateways, "new gateway: ");
  lines += gateways_only_in(fleet, before.gateways, after.gateways, "removed gateway: ");
  lines += brokers_only_in(after.brokers, before.brokers, "new broker: ");
  lines += brokers_only_in(before.brokers, after.brokers, "removed broker: ");
  if (before.authority != after.authority) lines += "new certificate of the authority\n";
  if (before.certificate != after.certificate) lines += "new certificate of the device\n";
  return lines;
}

Result<void> record_credentials(Fleet& fleet, std::span<const security::Certificate> micros) {
  DUNLIN_ASSIGN(auto keys, gateway_keys_by_cell(fleet));
  DUNLIN_ASSIGN(auto db, open_micros(fleet));
  DUNLIN_ASSIGN(const auto brokers, brokers_for_micros(fleet));
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db));
  for (const security::Certificate& each : micros) {
    DUNLIN_TRY(db.run("REPLACE INTO micros VALUES(?, ?, ?)", each.node().to_string(),
                      recorded_brokers(brokers), keys[each.member()->cell]));
  }
  return transaction.commit();
}

std::string credentials_advice(Fleet& fleet) {
  const Result<std::vector<std::string>> names = outdated_micros(fleet);
  if (!names.ok())
    return "Cannot check the credentials of microcontrollers: " + names.error().context + "\n";
  if (names->empty()) return "";
  std::string list;
  for (const std::string& name : *names) list += (list.empty() ? "" : ", ") + name;
  return "The gateways or the servers of these microcontrollers have changed: " + list +
         "\nRun `dunlin device renew NAME.credentials` for each, and put the file on the device.\n";
}

}  // namespace dunlin::server
