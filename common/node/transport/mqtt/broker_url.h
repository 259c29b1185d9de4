#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin {

// The address of a broker: `mqtt://host[:1883]`, `mqtts://host[:8883]`, `ws://host[:80][/mqtt]` or
// `wss://host[:443][/mqtt]`, with an IPv6 address in brackets. Refuses credentials and queries,
// which would reach logs; credentials have their own options.
struct BrokerUrl {
  std::string host;  // an IPv6 address without its brackets
  std::uint16_t port = 0;
  bool tls = false;
  std::string path = {};  // of a WebSocket; "" for MQTT directly on TCP or TLS

  static Result<BrokerUrl> parse(std::string_view text);
  // Returns whether traffic would leave this machine unencrypted.
  bool is_exposed() const;
  std::string address() const;   // HOST:PORT
  std::string for_paho() const;  // the URL with Paho's names of the schemes
};

}  // namespace dunlin
