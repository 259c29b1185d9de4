#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin {

// The address of a broker: `mqtt://host[:1883]` or `mqtts://host[:8883]`, with an IPv6 address in
// brackets. Refuses credentials and paths; credentials have their own options.
struct BrokerUrl {
  std::string host;  // an IPv6 address without its brackets
  std::uint16_t port = 0;
  bool tls = false;

  static Result<BrokerUrl> parse(std::string_view text);
  // Returns whether traffic would leave this machine unencrypted.
  bool is_exposed() const;
  std::string address() const;  // HOST:PORT
};

}  // namespace dunlin
