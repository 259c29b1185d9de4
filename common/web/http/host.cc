#include "common/web/http/host.h"

#include <arpa/inet.h>
#include <strings.h>
#include <unistd.h>

#include <algorithm>

#include "common/base/host_port.h"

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
  char own[256] = {};
  if (::gethostname(own, sizeof own - 1) == 0 && is_name(own)) return true;
  return is_name("localhost") || std::ranges::any_of(names, is_name);
}

}  // namespace dunlin::http
