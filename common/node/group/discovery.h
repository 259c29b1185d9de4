#pragma once

#include <vector>

#include "common/node/group/key.h"

namespace dunlin::group {

// Finds the peers on this machine's IPv4 networks, by encrypted broadcasts on UDP port 7382. It
// never blocks. Not thread-safe.
class Discovery {
 public:
  // Uses only the network of `local`, unless that is the address for all networks. `key` must
  // outlive the object.
  Discovery(const Key& key, const Address& local);

  // Broadcasts on each network that is up now.
  void announce(const Greeting& self);
  // Returns a socket that is readable when receive() has work, or -1.
  int fd() const { return socket_.get(); }
  struct Heard {
    std::optional<Greeting> greeting;  // nothing if the datagram was not from this group
    Address address;                   // at which that peer accepts links
  };
  // Reads one datagram. Returns nothing if none waits.
  std::optional<Heard> receive();

 private:
  const Key& key_;
  const Address local_;
  FileDescriptor socket_;
};

}  // namespace dunlin::group
