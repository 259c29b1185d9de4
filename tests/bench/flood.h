#pragma once

#include <chrono>
#include <cstdint>
#include <string>

namespace dunlin::bench {

// A hostile fleet member that publishes well-formed segments with invalid signatures as fast as the
// broker accepts them. It publishes on its own topics and, if `gateway` is set, to that gateway's
// inbox topic.
struct FloodOptions {
  std::uint16_t broker_port = 0;
  std::chrono::seconds duration{10};
  std::string gateway;  // node id; "" = flood no inbox
  std::string bundle;   // the attacker's credentials, if the fleet uses certificates
};
int flood_main(const FloodOptions& options);

}  // namespace dunlin::bench
