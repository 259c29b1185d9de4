#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "common/base/net/networks.h"

namespace dunlin::http {

// The reason of `io` when another program listens on a server's address.
inline constexpr const char* kAddressInUse = "address_in_use";

// A port on which sensors send messages without credentials. It refuses browsers and proxies.
struct SensorPort {
  std::string listen;  // HOST:PORT
  std::string path;    // "" for any
  Networks allow;
  struct Sender {
    std::string text;     // for people
    std::string address;  // the whole IP address
    std::string path;     // of the request, without its query and without slashes at the end
  };
  // Takes the body of a request, or else its query. The sender gets the error. Runs on one thread.
  std::function<Result<void>(const Sender& sender, std::string_view message)> take = {};
  // Learns of each request that does not reach `take`. Runs on several threads, and must not block.
  std::function<void(const std::string& why)> refused = {};
};

// Serves the port until the result is destroyed. Has the errors of Server::start().
Result<std::shared_ptr<void>> open_sensor_port(const SensorPort& port);

}  // namespace dunlin::http
