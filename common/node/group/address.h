#pragma once

#include <sys/socket.h>

#include <array>
#include <compare>
#include <cstdint>
#include <optional>
#include <string>

#include "common/base/os/file_descriptor.h"
#include "dunlin/result.h"

namespace dunlin::group {

// The port of links, unless a peer chooses another, and of all announcements.
inline constexpr std::uint16_t kPort = 7382;

// An IP address and a port. An IPv4 address is stored as ::ffff:a.b.c.d.
struct Address {
  std::array<std::uint8_t, 16> ip{};
  std::uint16_t port = 0;

  // Returns nothing unless `ip` is a numeric address.
  static std::optional<Address> parse(const std::string& ip, std::uint16_t port);
  static Address of(const sockaddr_storage& address);
  // Returns the local address of a socket, or zeros.
  static Address of_socket(int socket);

  bool is_ipv4() const;
  bool is_loopback() const;
  bool is_any() const;  // 0.0.0.0 or ::
  std::string to_string() const;
  auto operator<=>(const Address&) const = default;
};

// These functions make non-blocking sockets. `type` is SOCK_STREAM or SOCK_DGRAM.
// Errors: `exists` if another program has the address, and else `io`.
Result<FileDescriptor> bound_socket(int type, const Address& local);
// Begins to connect. The socket becomes writable when the attempt has ended.
Result<FileDescriptor> connecting_socket(const Address& remote);
// Sends a datagram, and ignores errors.
void send_datagram(int socket, const Address& to, std::string_view bytes);

}  // namespace dunlin::group
