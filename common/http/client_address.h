#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/net/networks.h"
#include "common/http/message.h"

// Finds the address of a client, also behind trusted proxies. An address has 4 bytes for IPv4. For
// IPv6 it has the first 8, because one customer usually owns a whole /64. The other addresses in
// the /64 of ::1 keep all 16, so that they do not pass for this machine.
namespace dunlin::http {

// Returns the address of a socket's peer, or "" if it is unknown.
std::string address_of_peer(int fd);

// Reads the header of HAProxy's PROXY protocol, version 1 or 2, with which a proxy that passes TCP
// on begins a connection.
class ProxyHeader {
 public:
  enum class State { incomplete, absent, complete, invalid };

  // Takes the next unread bytes of the connection, and returns how many of them it has used. Call
  // it only while the state is `incomplete`.
  std::size_t read(std::string_view input);
  State state() const { return state_; }
  // Returns the used bytes once the state is `absent`, such as a P of POST that has arrived alone.
  const std::string& false_start() const { return bytes_; }
  // Returns the client's address; "" if the header names none, as in a proxy's health check.
  const std::string& client() const { return client_; }

 private:
  State parse_text();
  State parse_binary();

  State state_ = State::incomplete;
  std::string bytes_, client_;
};

// Replaces the address of a trusted proxy in `request` with that of its client, and sets `proxy`.
// Reads X-Forwarded-For from the end, up to the first address that is not `trusted`. The header
// keeps the entries before that one, which anybody may have written.
void follow_proxies(const Networks& trusted, Request& request);

}  // namespace dunlin::http
