#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <vector>

#include "common/base/os/file_descriptor.h"
#include "common/base/time/time.h"

namespace dunlin {

// Finds Paho's sockets among those of our own process, because Paho does not expose them. Paho also
// has no options for TCP_NODELAY and buffer sizes, sleeps up to a second when a socket's buffer is
// full, and always sends a DISCONNECT before closing. These functions work around that.

// Returns the local ports of this process's TCP sockets to `peer_port`; none without /proc.
std::vector<std::uint16_t> local_ports_to(std::uint16_t peer_port);

// Returns a duplicate of a socket to `peer_port` whose local port is not `known`, or no descriptor.
// The socket may still be connecting. The duplicate stays valid after Paho has closed its own.
FileDescriptor duplicate_socket_to(std::uint16_t peer_port,
                                   const std::vector<std::uint16_t>& known);

// Switches off Nagle's algorithm and requests buffer sizes, within the system's limits
// (net.core.wmem_max, rmem_max); 0 leaves a size unchanged. A large receive buffer delays live
// messages when somebody floods the broker, because messages are read in order.
void tune(int socket, std::size_t send_buffer_bytes, std::size_t receive_buffer_bytes);

// Switches TCP keep-alives on or off. They come often enough for a NAT with a timeout of 5 minutes.
void set_keep_alive(int socket, bool on);

// Bytes in the send buffer and its size, both with the kernel's overhead.
struct SendBuffer {
  std::size_t used = 0;
  std::size_t size = 0;
};
std::optional<SendBuffer> send_buffer(int socket);

// Returns the bytes in the send buffer that were never sent; 0 when unknown.
std::size_t unsent(int socket);

// What the kernel knows about a TCP connection.
struct TcpState {
  std::uint64_t link_bytes = 0;  // both directions, with TCP, IP and retransmissions
  std::uint64_t bytes_acked = 0, bytes_received = 0;  // without headers and retransmissions
  std::uint32_t packets_received = 0;
  Duration round_trip{0};
  bool awaits_ack = false;  // a peer that only has a full receive window does not count
  bool ended = false;       // no more packets will follow
  bool has_unsent = false;  // the send buffer holds bytes that were never sent
};
// Returns nothing if the kernel does not tell, as before Linux 4.2 and in QEMU's user mode.
std::optional<TcpState> tcp_state(int socket);

// Ends the connection at once, and discards unsent data when the last descriptor is closed.
void reset_connection(int socket);

// Returns the port to which a socket is connected or connecting; 0 if there is none.
std::uint16_t peer_port_of(int fd);

}  // namespace dunlin
