#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "dunlin/result.h"

namespace dunlin {

// A list of IP networks from which clients may come. The default one is empty.
class Networks {
 public:
  // Parses texts such as "192.168.1.7", "10.0.0.0/8" and "fd00:1::/64". The word "private" stands
  // for the private and link-local networks, without loopback. Our servers know only the /64 of an
  // IPv6 client, so a longer prefix is an error, except in "::1". Errors: `invalid_argument`.
  static Result<Networks> parse(const std::vector<std::string>& texts);

  // `address` has the form of http::Request::client_address.
  bool contains(std::string_view address) const;
  bool overlaps(const Networks& other) const;
  bool empty() const { return texts_.empty(); }
  const std::vector<std::string>& texts() const { return texts_; }

 private:
  struct Prefix {
    std::string bytes;  // 4 for IPv4, and 8 for IPv6
    std::size_t bits;
  };
  Result<void> add(const std::string& text);
  bool meets(const Prefix& other) const;

  std::vector<std::string> texts_;
  std::vector<Prefix> prefixes_;
};

}  // namespace dunlin
