#include "common/node/group/address.h"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "common/base/os/files.h"

namespace dunlin::group {

namespace {

constexpr std::uint8_t kIpv4Prefix[12] = {0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff};

// An address in the form that system calls take.
struct Native {
  sockaddr_storage storage{};
  socklen_t size = 0;

  explicit Native(const Address& address) {
    if (address.is_ipv4()) {
      sockaddr_in ipv4{};
      ipv4.sin_family = AF_INET;
      ipv4.sin_port = htons(address.port);
      std::memcpy(&ipv4.sin_addr, &address.ip[12], 4);
      std::memcpy(&storage, &ipv4, size = sizeof ipv4);
    } else {
      sockaddr_in6 ipv6{};
      ipv6.sin6_family = AF_INET6;
      ipv6.sin6_port = htons(address.port);
      std::memcpy(&ipv6.sin6_addr, address.ip.data(), 16);
      std::memcpy(&storage, &ipv6, size = sizeof ipv6);
    }
  }
  const sockaddr* get() const { return reinterpret_cast<const sockaddr*>(&storage); }
  FileDescriptor socket(int type) const {
    return FileDescriptor(::socket(storage.ss_family, type | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  }
};

}  // namespace

std::optional<Address> Address::parse(const std::string& ip, std::uint16_t port) {
  Address address{.port = port};
  if (::inet_pton(AF_INET6, ip.c_str(), address.ip.data()) == 1) return address;
  std::ranges::copy(kIpv4Prefix, address.ip.begin());
  if (::inet_pton(AF_INET, ip.c_str(), &address.ip[12]) == 1) return address;
  return std::nullopt;
}

Address Address::of(const sockaddr_storage& storage) {
  Address address;
  if (storage.ss_family == AF_INET) {
    sockaddr_in ipv4{};
    std::memcpy(&ipv4, &storage, sizeof ipv4);
    std::ranges::copy(kIpv4Prefix, address.ip.begin());
    std::memcpy(&address.ip[12], &ipv4.sin_addr, 4);
    address.port = ntohs(ipv4.sin_port);
  } else if (storage.ss_family == AF_INET6) {
    sockaddr_in6 ipv6{};
    std::memcpy(&ipv6, &storage, sizeof ipv6);
    std::memcpy(address.ip.data(), &ipv6.sin6_addr, 16);
    address.port = ntohs(ipv6.sin6_port);
  }
  return address;
}

Address Address::of_socket(int socket) {
  sockaddr_storage storage{};
  socklen_t size = sizeof storage;
  return ::getsockname(socket, reinterpret_cast<sockaddr*>(&storage), &size) == 0 ? of(storage)
                                                                                  : Address();
}

bool Address::is_ipv4() const {
  return std::equal(std::begin(kIpv4Prefix), std::end(kIpv4Prefix), ip.begin());
}

bool Address::is_loopback() const {
  return is_ipv4() ? ip[12] == 127 : std::memcmp(ip.data(), &in6addr_loopback, 16) == 0;
}

bool Address::is_any() const {
  return std::all_of(ip.begin() + (is_ipv4() ? 12 : 0), ip.end(), [](auto b) { return b == 0; });
}

std::string Address::to_string() const {
  char text[INET6_ADDRSTRLEN] = "";
  ::inet_ntop(is_ipv4() ? AF_INET : AF_INET6, &ip[is_ipv4() ? 12 : 0], text, sizeof text);
  return (is_ipv4() ? text : "[" + std::string(text) + "]") + ":" + std::to_string(port);
}

Result<FileDescriptor> bound_socket(int type, const Address& local) {
  const Native native(local);
  FileDescriptor socket = native.socket(type);
  const int on = 1, off = 0;
  // All peers of a machine receive announcements on one port.
  ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
  if (type == SOCK_DGRAM) ::setsockopt(socket.get(), SOL_SOCKET, SO_BROADCAST, &on, sizeof on);
  if (!local.is_ipv4()) ::setsockopt(socket.get(), IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  if (socket.get() >= 0 && ::bind(socket.get(), native.get(), native.size) == 0 &&
      (type == SOCK_DGRAM || ::listen(socket.get(), 128) == 0))
    return socket;
  const Errc code = errno == EADDRINUSE ? Errc::exists : Errc::io;
  const std::string why = last_os_error();
  return {code, "cannot listen on " + local.to_string() + ": " + why};
}

Result<FileDescriptor> connecting_socket(const Address& remote) {
  const Native native(remote);
  FileDescriptor socket = native.socket(SOCK_STREAM);
  if (socket.get() >= 0 &&
      (::connect(socket.get(), native.get(), native.size) == 0 || errno == EINPROGRESS))
    return socket;
  return {Errc::io, last_os_error()};
}

void send_datagram(int socket, const Address& to, std::string_view bytes) {
  const Native native(to);
  (void)::sendto(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL, native.get(), native.size);
}

}  // namespace dunlin::group
