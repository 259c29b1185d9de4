#include "common/node/transport/mqtt/tcp_sockets.h"

#include <arpa/inet.h>
#include <dirent.h>
#include <fcntl.h>
#include <linux/sock_diag.h>
#include <linux/sockios.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>

#include <algorithm>
#include <climits>
#include <cstdlib>
#include <memory>

namespace dunlin {
namespace {

// The kernel's timers fire up to 33 s late, and the probe must still leave within five minutes.
constexpr int kKeepAliveIdleSeconds = 265;
constexpr int kKeepAliveRetrySeconds = 10, kKeepAliveProbes = 6;
constexpr std::uint8_t kTcpStateClose = 7;
// The headers of IP and of TCP with timestamps.
constexpr std::uint64_t kHeaderBytesV4 = 52, kHeaderBytesV6 = 72;
constexpr std::uint64_t kSynOptionBytes = 16, kSackOptionBytes = 12;

struct Endpoint {
  std::uint16_t port = 0;  // 0 if the descriptor is no internet socket
  bool v6 = false;
};

Endpoint local_endpoint(int fd) {
  sockaddr_in6 address{};  // IPv4 has its family and port at the same offsets
  socklen_t size = sizeof(address);
  if (getsockname(fd, reinterpret_cast<sockaddr*>(&address), &size) != 0 ||
      (address.sin6_family != AF_INET && address.sin6_family != AF_INET6))
    return {};
  return {ntohs(address.sin6_port), address.sin6_family == AF_INET6};
}

void set_option(int socket, int level, int name, int value) {
  setsockopt(socket, level, name, &value, sizeof(value));
}

// The C library's resolver connects UDP sockets to a port in order to sort addresses.
bool is_tcp_to(int fd, std::uint16_t peer_port) {
  int type = 0;
  socklen_t size = sizeof(type);
  return peer_port_of(fd) == peer_port && getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &size) == 0 &&
         type == SOCK_STREAM;
}

std::vector<int> descriptors_to(std::uint16_t peer_port) {
  std::vector<int> found;
  const std::unique_ptr<DIR, int (*)(DIR*)> folder(opendir("/proc/self/fd"), closedir);
  if (!folder) return found;
  // Each file name is a descriptor's number. atoi() turns "." and ".." into 0 (standard input),
  // which is not a connection to the broker.
  while (const dirent* entry = readdir(folder.get())) {
    const int fd = std::atoi(entry->d_name);
    if (is_tcp_to(fd, peer_port)) found.push_back(fd);
  }
  return found;
}

}  // namespace

std::uint16_t peer_port_of(int fd) {
  const Endpoint local = local_endpoint(fd);
  if (local.port == 0) return 0;
  sockaddr_in6 address{};
  socklen_t size = local.v6 ? sizeof(sockaddr_in6) : sizeof(sockaddr_in);
  // Only SO_PEERNAME answers while the socket connects, but QEMU's user mode may lack it.
  if (getpeername(fd, reinterpret_cast<sockaddr*>(&address), &size) != 0 &&
      getsockopt(fd, SOL_SOCKET, SO_PEERNAME, &address, &size) != 0)
    return 0;
  return ntohs(address.sin6_port);
}

std::vector<std::uint16_t> local_ports_to(std::uint16_t peer_port) {
  std::vector<std::uint16_t> ports;
  for (const int fd : descriptors_to(peer_port)) ports.push_back(local_endpoint(fd).port);
  return ports;
}

FileDescriptor duplicate_socket_to(std::uint16_t peer_port,
                                   const std::vector<std::uint16_t>& known) {
  for (const int fd : descriptors_to(peer_port)) {
    const std::uint16_t port = local_endpoint(fd).port;
    if (port == 0 || std::ranges::count(known, port) > 0) continue;
    FileDescriptor copy(fcntl(fd, F_DUPFD_CLOEXEC, 0));
    if (local_endpoint(copy.get()).port == port) return copy;
    // Another thread has just reused the number. Closing a file would release SQLite's locks on it.
    struct stat kind{};
    if (fstat(copy.get(), &kind) == 0 && S_ISREG(kind.st_mode)) copy.release();
  }
  return FileDescriptor();
}

void tune(int socket, std::size_t send_buffer_bytes, std::size_t receive_buffer_bytes) {
  set_option(socket, IPPROTO_TCP, TCP_NODELAY, 1);
  const auto resize = [&](int buffer, std::size_t size) {
    const int bytes = static_cast<int>(std::min<std::size_t>(size, INT_MAX));
    if (bytes > 0) set_option(socket, SOL_SOCKET, buffer, bytes);
  };
  resize(SO_SNDBUF, send_buffer_bytes);
  resize(SO_RCVBUF, receive_buffer_bytes);
}

void set_keep_alive(int socket, bool on) {
  if (on) {
    set_option(socket, IPPROTO_TCP, TCP_KEEPIDLE, kKeepAliveIdleSeconds);
    set_option(socket, IPPROTO_TCP, TCP_KEEPINTVL, kKeepAliveRetrySeconds);
    set_option(socket, IPPROTO_TCP, TCP_KEEPCNT, kKeepAliveProbes);
  }
  set_option(socket, SOL_SOCKET, SO_KEEPALIVE, on ? 1 : 0);
}

std::optional<SendBuffer> send_buffer(int socket) {
  std::uint32_t memory[SK_MEMINFO_VARS] = {};
  socklen_t size = sizeof(memory);
  if (getsockopt(socket, SOL_SOCKET, SO_MEMINFO, memory, &size) != 0) return std::nullopt;
  // Under QEMU's user-mode emulation, getsockopt() succeeds but returns too few of the counters.
  if (size <= SK_MEMINFO_WMEM_QUEUED * sizeof(memory[0])) return std::nullopt;
  return SendBuffer{memory[SK_MEMINFO_WMEM_QUEUED], memory[SK_MEMINFO_SNDBUF]};
}

std::size_t unsent(int socket) {
  int bytes = 0;
  if (ioctl(socket, SIOCOUTQNSD, &bytes) != 0) return 0;
  return static_cast<std::size_t>(std::max(bytes, 0));
}

std::optional<TcpState> tcp_state(int socket) {
  tcp_info info{};
  socklen_t size = sizeof(info);
  if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) != 0 ||
      size <= offsetof(tcp_info, tcpi_segs_in))
    return std::nullopt;
  const std::uint64_t header = local_endpoint(socket).v6 ? kHeaderBytesV6 : kHeaderBytesV4;
  const std::uint64_t packets_sent = info.tcpi_segs_out, repeated = info.tcpi_total_retrans;
  // Linux reports the bytes sent since version 4.19.
  const std::uint64_t data_sent =
      size > offsetof(tcp_info, tcpi_bytes_sent)
          ? info.tcpi_bytes_sent
          : info.tcpi_bytes_acked + (repeated + info.tcpi_unacked) * info.tcpi_snd_mss;
  const std::uint64_t sent = data_sent + header * packets_sent + kSynOptionBytes +
                             kSackOptionBytes * info.tcpi_rcv_ooopack;
  const std::uint64_t received = info.tcpi_bytes_received + header * info.tcpi_segs_in;
  // The operator also bills packets to us that were lost or arrived twice. The kernel counts
  // neither, so assume that the link loses as much in both directions, but at most a tenth.
  const std::uint64_t lost_permille = std::min<std::uint64_t>(
      100, 1000 * (repeated + info.tcpi_rcv_ooopack) / std::max<std::uint64_t>(packets_sent, 1));
  // Without a route, the kernel counts probes instead of unacknowledged packets.
  const bool cannot_send = info.tcpi_notsent_bytes > 0 && info.tcpi_probes >= 3;
  return TcpState{.link_bytes = sent + received + received * lost_permille / 1000,
                  .bytes_acked = info.tcpi_bytes_acked,
                  .bytes_received = info.tcpi_bytes_received,
                  .packets_received = info.tcpi_segs_in,
                  .round_trip = Duration(info.tcpi_rtt),
                  .awaits_ack = info.tcpi_unacked > 0 || cannot_send,
                  .ended = info.tcpi_state == kTcpStateClose,
                  .has_unsent = info.tcpi_notsent_bytes > 0};
}

void reset_connection(int socket) {
  const linger at_once{.l_onoff = 1, .l_linger = 0};
  setsockopt(socket, SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
  shutdown(socket, SHUT_RDWR);
}

}  // namespace dunlin
