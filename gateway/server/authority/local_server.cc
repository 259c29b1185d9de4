#include "gateway/server/authority/local_server.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/base/net/host_port.h"
#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/security/private_file.h"

namespace dunlin::server {

namespace {

bool is_loopback_host(const std::string& host) {
  return HostPort{host}.is_loopback();
}

bool is_among(const LocalServer::Texts& hosts, const std::string& host) {
  return std::ranges::find(hosts, host) != hosts.end();
}

LocalServer::Texts machine_addresses() {
  LocalServer::Texts addresses = default_server_hosts();
  std::erase(addresses, hosts_of_this_machine().front());
  return addresses;
}

}  // namespace

std::vector<std::string> default_server_hosts() {
  // The name comes first, because it outlasts a new address from DHCP.
  std::vector<std::string> hosts = hosts_of_this_machine();
  std::erase_if(hosts, [](const std::string& host) {
    return !security::is_server_host(host) || is_loopback_host(host);
  });
  return hosts;
}

std::vector<std::string> certified_hosts(const security::Server& server) {
  std::vector<std::string> hosts = server.hosts;
  for (const char* const host : {"127.0.0.1", "localhost"}) {
    if (!is_among(hosts, host)) hosts.emplace_back(host);
  }
  return hosts;
}

Result<LocalServer> LocalServer::read(const std::string& folder) try {
  DUNLIN_ASSIGN(const std::string text, read_small_file(folder + "/server"));
  LocalServer server;
  const nlohmann::json file = parse_json(text);
  DUNLIN_ASSIGN(server.gateway, NodeId::from_string(file.at("gateway").get<std::string>()));
  file.at("chosen").get_to(server.chosen);
  file.at("hosts").get_to(server.hosts);
  file.at("own_addresses").get_to(server.own_addresses);
  file.at("other_addresses").get_to(server.other_addresses);
  file.at("mdns_name").get_to(server.mdns_name);
  file.at("broker_port").get_to(server.broker_port);
  file.at("https_port").get_to(server.https_port);
  file.at("public_port").get_to(server.public_port);
  file.at("join_token").get_to(server.join_token);
  return server;
} catch (const nlohmann::json::exception&) {
  return {Errc::corrupt, folder + "/server is damaged; restore it from a backup"};
}

Result<void> LocalServer::write(const std::string& folder) const {
  const nlohmann::json file{{"gateway", gateway.to_string()},
                            {"chosen", chosen},
                            {"hosts", hosts},
                            {"own_addresses", own_addresses},
                            {"other_addresses", other_addresses},
                            {"mdns_name", mdns_name},
                            {"broker_port", broker_port},
                            {"https_port", https_port},
                            {"public_port", public_port},
                            {"join_token", join_token}};
  return security::write_private_file(folder + "/server", file.dump(1) + "\n");
}

security::Server LocalServer::entry() const {
  security::Server server{gateway, public_port == 0 ? broker_port : public_port,
                          public_port == 0 ? https_port : public_port, hosts};
  if (!mdns_name.empty() && !is_among(hosts, mdns_name)) server.hosts.push_back(mdns_name);
  return server;
}

void LocalServer::choose(const Texts& wanted) {
  if (wanted != chosen) {
    hosts = chosen = wanted;
    // Other machines must not dial loopback, where they would find themselves.
    if (!std::ranges::all_of(hosts, is_loopback_host)) std::erase_if(hosts, is_loopback_host);
    if (hosts.empty()) hosts = {"127.0.0.1"};
    hosts.resize(std::min(hosts.size(), kHostsMax));
    own_addresses = other_addresses = machine_addresses();
    std::erase_if(other_addresses, [&](const auto& each) { return is_among(hosts, each); });
    std::erase_if(own_addresses, [&](const auto& each) { return !is_among(hosts, each); });
  }
  // The host name of a container is not that of its machine.
  const std::string name = hosts_of_this_machine().front();
  const bool announced = !is_loopback_host(hosts[0]) && !is_loopback_host(name) &&
                         security::is_server_host(name) &&
                         environment_variable("container") != "docker";
  mdns_name = announced ? name.substr(0, name.find('.')) + ".local" : "";
}

LocalServer::Texts LocalServer::follow_machine() {
  Texts present = machine_addresses();
  std::erase_if(present, [&](const auto& each) { return is_among(other_addresses, each); });
  Texts lost = own_addresses, found = present;
  std::erase_if(lost, [&](const auto& each) { return is_among(present, each); });
  std::erase_if(found, [&](const auto& each) { return is_among(own_addresses, each); });
  if (lost.empty() || found.empty()) return {};
  std::erase_if(hosts, [&](const auto& each) { return is_among(found, each); });
  const auto is_lost = [&](const std::string& each) { return is_among(lost, each); };
  hosts.insert(std::ranges::find_if(hosts, is_lost), found.begin(), found.end());
  std::stable_partition(hosts.begin(), hosts.end(), std::not_fn(is_lost));
  hosts.resize(std::min(hosts.size(), kHostsMax));
  own_addresses = present;
  return lost;
}

security::Server AddressWatch::look() {
  constexpr Duration kLookEvery = std::chrono::seconds(2), kSettled = std::chrono::seconds(30);
  const Instant now = steady_now();
  if (now < look_at_) return server_.entry();
  look_at_ = now + kLookEvery;
  LocalServer moved = server_;
  const LocalServer::Texts lost = moved.follow_machine();
  moved_at_ = lost.empty() ? std::nullopt : std::optional(moved_at_.value_or(now));
  if (moved_at_ && now - *moved_at_ >= kSettled && moved.write(folder_).ok()) {
    server_ = std::move(moved);
    telemetry::warn("address_changed", {{"lost", joined(lost)}, {"hosts", joined(server_.hosts)}});
  }
  return server_.entry();
}

}  // namespace dunlin::server
