#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace dunlin::group {

// Ends the text about a peer that has refused our answer to its challenge.
inline constexpr char kOtherKey[] = "it has another key";

// What the status says of a peer's links.
struct State {
  std::uint16_t port = 0;  // on which the peer accepts links; 0 if it runs without a key
  std::size_t links = 0;
  std::vector<std::string> unreachable = {};  // see AddressBook::unreachable()
  bool cloned = false;  // another running program has had this node's key in the last minutes
  std::uint64_t bytes_sent = 0, bytes_received = 0;  // with TLS, and without TCP and IP
};

}  // namespace dunlin::group
