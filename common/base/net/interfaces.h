#pragma once

#include <string>
#include <vector>

namespace dunlin {

struct InterfaceAddress {
  std::string interface, address;  // such as "eth0" and "192.168.1.20"
  int prefix_bits = 0;
  bool is_loopback = false;
  bool is_link_local = false;  // an IPv6 address that is valid only together with its interface
};

// Returns the IPv4 and then the IPv6 addresses of the interfaces that are up. Unlike getifaddrs(),
// it needs no netlink socket, which the gateway's sandbox forbids.
std::vector<InterfaceAddress> interface_addresses();

}  // namespace dunlin
