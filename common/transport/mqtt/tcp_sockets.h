#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

namespace dunlin {

// Finds Paho's sockets among those of our own process, because Paho does not expose them. Paho also
// has no options for TCP_NODELAY and buffer sizes, sleeps up to a second when a socket's buffer is
// full, and always sends a DISCONNECT before closing. These functions work around that.

// A connected TCP socket of this process. The ports distinguish it from a later socket with the
// same descriptor.
struct TcpSocket {
  int fd = -1;
  std::uint16_t local_port = 0;
  std::uint16_t peer_port = 0;
  bool operator==(const TcpSocket&) const = default;
};

// Returns all connected TCP sockets of this process to that port; none if /proc is not mounted.
std::vector<TcpSocket> tcp_sockets_to(std::uint16_t peer_port);

// Switches off Nagle's algorithm and requests buffer sizes, within the system's limits
// (net.core.wmem_max, rmem_max); 0 leaves a size unchanged. A large receive buffer delays live
// messages when somebody floods the broker, because messages are read in order.
void tune(const TcpSocket& socket, std::size_t send_buffer_bytes, std::size_t receive_buffer_bytes);

// Bytes in the send buffer and its size, both with the kernel's overhead.
struct SendBuffer {
  std::size_t used = 0;
  std::size_t size = 0;
};
std::optional<SendBuffer> send_buffer(const TcpSocket& socket);

// Returns the bytes in the send buffer that were never sent; 0 when unknown.
std::size_t unsent(const TcpSocket& socket);

// Shuts the connection down in both directions. The descriptor stays open for its owner. Does
// nothing when another socket has the descriptor now.
void cut(const TcpSocket& socket);

// Returns the port to which a socket is connected; 0 if there is none.
std::uint16_t peer_port_of(int fd);

}  // namespace dunlin
