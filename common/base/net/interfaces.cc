#include "common/base/net/interfaces.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <sys/ioctl.h>

#include <bit>
#include <cstring>
#include <fstream>

#include "common/base/os/file_descriptor.h"
#include "common/base/text/text.h"

namespace dunlin {

namespace {

in_addr ipv4_in(const sockaddr& address) {
  sockaddr_in ipv4{};
  std::memcpy(&ipv4, &address, sizeof ipv4);
  return ipv4.sin_addr;
}

}  // namespace

std::vector<InterfaceAddress> interface_addresses() {
  std::vector<InterfaceAddress> all;
  const FileDescriptor socket(::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  const auto add = [&](const std::string& name, int family, const void* bytes, int prefix_bits) {
    ifreq flags{};
    name.copy(flags.ifr_name, sizeof flags.ifr_name - 1);
    char text[INET6_ADDRSTRLEN] = "";
    if (::ioctl(socket.get(), SIOCGIFFLAGS, &flags) != 0 || (flags.ifr_flags & IFF_UP) == 0 ||
        ::inet_ntop(family, bytes, text, sizeof text) == nullptr)
      return;
    all.push_back({name, text, prefix_bits, (flags.ifr_flags & IFF_LOOPBACK) != 0,
                   std::string_view(text).starts_with("fe80:")});
  };

  ifconf list{};  // without a buffer, the kernel only says how large that must be
  if (::ioctl(socket.get(), SIOCGIFCONF, &list) != 0) return all;
  std::vector<ifreq> items(static_cast<std::size_t>(list.ifc_len) / sizeof(ifreq));
  list.ifc_req = items.data();
  if (items.empty() || ::ioctl(socket.get(), SIOCGIFCONF, &list) != 0) list.ifc_len = 0;
  items.resize(static_cast<std::size_t>(list.ifc_len) / sizeof(ifreq));
  for (ifreq& item : items) {
    const in_addr address = ipv4_in(item.ifr_addr);
    if (::ioctl(socket.get(), SIOCGIFNETMASK, &item) == 0)
      add(item.ifr_name, AF_INET, &address, std::popcount(ipv4_in(item.ifr_netmask).s_addr));
  }

  std::ifstream file("/proc/net/if_inet6");
  for (std::string hex, index, prefix, scope, flags, name;
       file >> hex >> index >> prefix >> scope >> flags >> name && hex.size() == 32;) {
    in6_addr address{};
    for (std::size_t i = 0; i < sizeof address; ++i)
      address.s6_addr[i] = number_from<std::uint8_t>(hex.substr(2 * i, 2), 16).value_or(0);
    add(name, AF_INET6, &address, number_from<int>(prefix, 16).value_or(0));
  }
  return all;
}

}  // namespace dunlin
