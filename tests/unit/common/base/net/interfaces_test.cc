#include "common/base/net/interfaces.h"

#include <gtest/gtest.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <netdb.h>

#include <set>

namespace dunlin {
namespace {

TEST(InterfaceAddresses, AreThoseOfTheCLibrary) {
  std::set<std::string> expected, found;
  ifaddrs* first = nullptr;
  ASSERT_EQ(::getifaddrs(&first), 0);
  for (const ifaddrs* each = first; each != nullptr; each = each->ifa_next) {
    char text[NI_MAXHOST] = "";
    if (each->ifa_addr != nullptr && (each->ifa_flags & IFF_UP) != 0 &&
        ::getnameinfo(each->ifa_addr, sizeof(sockaddr_in6), text, sizeof text, nullptr, 0,
                      NI_NUMERICHOST) == 0)
      expected.insert(text);
  }
  ::freeifaddrs(first);
  for (const InterfaceAddress& each : interface_addresses()) {
    found.insert(each.address + (each.is_link_local ? "%" + each.interface : ""));
    if (each.address != "127.0.0.1") continue;
    EXPECT_EQ(each.prefix_bits, 8);
    EXPECT_TRUE(each.is_loopback);
  }
  EXPECT_EQ(found, expected);
}

}  // namespace
}  // namespace dunlin
