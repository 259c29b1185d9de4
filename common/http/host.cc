#include "common/http/host.h"

#include <arpa/inet.h>
#include <strings.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/net/host_port.h"

namespace dunlin::http {

bool is_own_host(std::string_view host, const std::vector<std::string>& names) {
  if (host.empty()) return true;
  const std::optional<HostPort> at = HostPort::parse(host);
  if (!at) return false;
  std::string name = at->host;
  in6_addr address{};
  for (const int family : {AF_INET, AF_INET6}) {
    if (::inet_pton(family, name.c_str(), &address) == 1) return true;
  }
  if (name.ends_with('.')) name.pop_back();
  const auto is_name = [&](const std::string& each) {
    return ::strcasecmp(each.c_str(), name.c_str()) == 0;
  };
  if (is_name("localhost") || std::ranges::any_of(names, is_name)) return true;
  char own[256] = {};
  return ::gethostname(own, sizeof own - 1) == 0 && is_name(own);
}

bool is_forwarded(const Request& request) {
  const auto has = [&request](const char* name) { return request.headers.contains(name); };
  return request.proxy == Request::Proxy::hides_client || has("forwarded") ||
         has("x-forwarded-for") || has("x-real-ip");
}

bool is_from_browser(const Request& request) {
  const auto has = [&request](const char* name) { return request.headers.contains(name); };
  if (has("origin") || has("sec-fetch-site")) return true;
  // Over plain HTTP, the GET for an image has neither header. But a page cannot remove the next
  // two. Node.js sends them as well, with a Sec-Fetch-Mode that a page cannot add.
  return request.method == "GET" && has("accept-language") && has("accept-encoding") &&
         !has("sec-fetch-mode");
}

std::string address_text(const Request& request) {
  if (is_loopback(request.client_address)) return "this machine";
  const bool ipv4 = request.client_address.size() == 4;
  std::string bytes = request.client_address.substr(0, 8);
  bytes.resize(sizeof(in6_addr));
  char address[INET6_ADDRSTRLEN] = "";
  ::inet_ntop(ipv4 ? AF_INET : AF_INET6, bytes.data(), address, sizeof address);
  return std::string(address) + (ipv4 ? "" : "/64");
}

}  // namespace dunlin::http
