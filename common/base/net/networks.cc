#include "common/base/net/networks.h"

#include <arpa/inet.h>

#include <algorithm>

#include "common/base/text/text.h"

namespace dunlin {

Result<Networks> Networks::parse(const std::vector<std::string>& texts) {
  if (texts.size() > 16) return {Errc::invalid_argument, "name at most 16 addresses or networks"};
  Networks networks;
  networks.texts_ = texts;
  for (const std::string& text : texts) DUNLIN_TRY(networks.add(text));
  return networks;
}

Result<void> Networks::add(const std::string& text) {
  if (text == "private") {
    for (const char* const each : {"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16",
                                   "169.254.0.0/16", "fc00::/7", "fe80::/10"})
      DUNLIN_TRY(add(each));
    return {};
  }
  if (text == "::1") return add("::/64");
  const std::size_t slash = text.find('/');
  const bool ipv4 = text.find(':') == text.npos;
  const std::size_t size = ipv4 ? 4 : 8, whole = ipv4 ? 32 : 128;
  const std::size_t bits =
      slash == text.npos ? whole
                         : number_from<std::size_t>(text.substr(slash + 1)).value_or(whole + 1);
  char bytes[sizeof(in6_addr)] = {};
  if (bits > size * 8 || text.find('\0') != text.npos ||
      ::inet_pton(ipv4 ? AF_INET : AF_INET6, text.substr(0, slash).c_str(), bytes) != 1)
    return {Errc::invalid_argument,
            "write an address like 192.168.1.7 or 192.168.1.0/24, and for IPv6 a network of up to "
            "64 bits like fd00:1::/64"};
  prefixes_.push_back({std::string(bytes, size), bits});
  return {};
}

bool Networks::meets(const Prefix& other) const {
  return std::ranges::any_of(prefixes_, [&other](const Prefix& own) {
    if (own.bytes.size() != other.bytes.size()) return false;
    for (std::size_t bit = 0; bit < std::min(own.bits, other.bits); ++bit) {
      if (((own.bytes[bit / 8] ^ other.bytes[bit / 8]) & (0x80 >> (bit % 8))) != 0) return false;
    }
    return true;
  });
}

bool Networks::contains(std::string_view address) const {
  return meets({std::string(address), address.size() * 8});
}

bool Networks::overlaps(const Networks& other) const {
  return std::ranges::any_of(other.prefixes_, [this](const Prefix& each) { return meets(each); });
}

}  // namespace dunlin
