#pragma once

#include <string>
#include <vector>

namespace dunlin {

// Makes a node a peer in a group: a set of equal nodes that share one secret key, and replicate
// all tables and readings without a server (docs/guides/peers.md). Whoever has the key can read and
// write all data.
//
//   auto db = dunlin::Database::open({.name = "shed", .data_dir = "data", .group = {.key = key}});
struct GroupOptions {
  // A key from make_group_key() or `dunlin group create`. With "", the node links with nobody.
  std::string key{};
  // Where the node accepts links, as "IP:PORT", ":PORT" or "IP". It looks for peers only on the
  // networks of that address. The default is port 7382 on all addresses, or any free port if
  // another program has that one.
  std::string listen{};
  // Peers on other networks, as "HOST:PORT" or "HOST". One is enough, because it tells of the rest.
  std::vector<std::string> peers{};
};

// Returns the key of a new group: one line of ASCII with 256 random bits and a checksum.
// Thread-safe.
std::string make_group_key();

}  // namespace dunlin
