#include "common/security/server_list.h"

#include <algorithm>
#include <cctype>

#include "common/base/text/text.h"

namespace dunlin::security {

namespace {

constexpr std::string_view kListFormat = "dunlin-servers/1";

std::vector<std::string_view> parts_between(char separator, std::string_view text) {
  std::vector<std::string_view> parts;
  for (std::size_t end = 0; end != text.npos; text.remove_prefix(end + 1)) {
    end = text.find(separator);
    parts.push_back(text.substr(0, end));
  }
  return parts;
}

// Returns the part of the line that the signature covers.
std::string signed_part(const ServerList& list) {
  std::string text = std::string(kListFormat) + " " + std::to_string(list.version);
  for (const Server& each : list.servers) text += " " + write_server(each);
  return text;
}

std::vector<std::string> urls_in_turn(const std::vector<Server>& servers,
                                      std::string (Server::*url)(const std::string&) const) {
  std::vector<std::string> urls;
  for (std::size_t n = 0; n < Server::kHostsMax; ++n) {
    for (const Server& each : servers) {
      if (n < each.hosts.size()) urls.push_back((each.*url)(each.hosts[n]));
    }
  }
  return urls;
}

}  // namespace

std::string Server::broker_url(const std::string& host) const {
  return "mqtts://" + host + ":" + std::to_string(broker_port);
}

std::string Server::https_url(const std::string& host) const {
  return "https://" + host + ":" + std::to_string(https_port);
}

bool is_server_host(std::string_view text) {
  const auto fits = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '.' || c == '-' || c == '_';
  };
  return !text.empty() && text.size() < 254 && text != "0.0.0.0" && std::ranges::all_of(text, fits);
}

std::string write_server(const Server& server) {
  return server.gateway.to_string() + "," + std::to_string(server.broker_port) + "," +
         std::to_string(server.https_port) + "," + joined(server.hosts, ",");
}

Result<Server> read_server(std::string_view text) {
  const Error malformed{Errc::malformed, "a server needs an id, two ports and 1 to 9 hosts"};
  const std::vector<std::string_view> parts = parts_between(',', text);
  if (parts.size() < 4 || parts.size() > 3 + Server::kHostsMax) return malformed;
  const Result<NodeId> gateway = NodeId::from_string(parts[0]);
  if (!gateway.ok()) return malformed;
  Server server{*gateway,
                number_from<std::uint16_t>(parts[1]).value_or(0),
                number_from<std::uint16_t>(parts[2]).value_or(0),
                {parts.begin() + 3, parts.end()}};
  if (server.broker_port == 0 || server.https_port == 0 ||
      !std::ranges::all_of(server.hosts, is_server_host))
    return malformed;
  return server;
}

const Server* ServerList::find(const NodeId& gateway) const {
  const auto found = std::ranges::find(servers, gateway, &Server::gateway);
  return found == servers.end() ? nullptr : &*found;
}

std::vector<std::string> ServerList::broker_urls() const {
  return urls_in_turn(servers, &Server::broker_url);
}

std::vector<std::string> ServerList::https_urls() const {
  return urls_in_turn(servers, &Server::https_url);
}

Result<void> ServerList::sign(Signer& authority) {
  DUNLIN_ASSIGN(signature, authority.sign(as_bytes(signed_part(*this))));
  return {};
}

Result<void> ServerList::verify(const Certificate& authority) const {
  return make_mbedtls_verifier()->verify(authority.public_key(), as_bytes(signed_part(*this)),
                                         signature);
}

std::string write_server_list(const ServerList& list) {
  return list.servers.empty() ? "" : signed_part(list) + " " + to_hex(list.signature);
}

Result<ServerList> read_server_list(std::string_view text) {
  ServerList list;
  if (text.empty()) return list;
  const Error malformed{Errc::malformed, "the list of servers is damaged, or of a newer format"};
  const std::vector<std::string_view> words = parts_between(' ', text);
  if (words.size() < 4 || words.size() > 3 + ServerList::kServersMax || words[0] != kListFormat)
    return malformed;
  list.version = number_from<UtcMicros>(words[1]).value_or(0);
  const Result<Bytes> signature = from_hex(words.back());
  if (list.version <= 0 || !signature.ok() || signature->size() != list.signature.size())
    return malformed;
  std::ranges::copy(*signature, list.signature.begin());
  for (std::size_t n = 2; n + 1 < words.size(); ++n) {
    DUNLIN_ASSIGN(Server server, read_server(words[n]));
    list.servers.push_back(std::move(server));
  }
  return list;
}

}  // namespace dunlin::security
