#include "common/http/client_address.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <algorithm>
#include <cstring>

#include "common/base/net/host_port.h"

namespace dunlin::http {

namespace {

constexpr std::string_view kTextSignature = "PROXY ";
constexpr std::string_view kBinarySignature("\r\n\r\n\0\r\nQUIT\n", 12);
constexpr std::size_t kTextHeaderBytesMax = 107, kBinaryHeadBytes = 16;
constexpr std::size_t kBinaryHeaderBytesMax = 4096;  // load balancers add fields of their own

// Takes the 4 or 16 bytes of an IP address.
std::string client_address_from(std::string_view bytes) {
  if (bytes.size() != sizeof(in6_addr)) return std::string(bytes);
  in6_addr address{};
  std::memcpy(&address, bytes.data(), sizeof address);
  if (IN6_IS_ADDR_V4MAPPED(&address)) return std::string(bytes.substr(12));
  const bool looks_local = is_loopback(bytes.substr(0, 8)) && !IN6_IS_ADDR_LOOPBACK(&address);
  return std::string(bytes.substr(0, looks_local ? 16 : 8));
}

// Returns "" for a text that is no IP address.
std::string parse_client_address(const std::string& text) {
  char bytes[sizeof(in6_addr)] = {};
  if (::inet_pton(AF_INET, text.c_str(), bytes) == 1) return std::string(bytes, sizeof(in_addr));
  if (::inet_pton(AF_INET6, text.c_str(), bytes) != 1) return "";
  return client_address_from({bytes, sizeof bytes});
}

// Removes the last entry of X-Forwarded-For, and returns its address. Some proxies add the port.
std::string take_last_hop(std::string& hops) {
  const std::size_t start = hops.find_last_of(", \t") + 1;
  const std::string entry = hops.substr(start);
  hops.erase(start);
  hops.erase(hops.find_last_not_of(", \t") + 1);
  const std::string address = parse_client_address(entry);
  if (!address.empty()) return address;
  return parse_client_address(HostPort::parse(entry).value_or(HostPort()).host);
}

bool may_begin_with(std::string_view bytes, std::string_view signature) {
  return signature.starts_with(bytes.substr(0, signature.size()));
}

}  // namespace

std::string address_of_peer(int fd) {
  sockaddr_storage peer{};
  socklen_t size = sizeof peer;
  if (::getpeername(fd, reinterpret_cast<sockaddr*>(&peer), &size) != 0) return {};
  const auto of = [](const auto& address) {
    return client_address_from({reinterpret_cast<const char*>(&address), sizeof address});
  };
  if (peer.ss_family == AF_UNIX) return {127, 0, 0, 1};  // a Unix socket counts as loopback
  if (peer.ss_family == AF_INET) return of(reinterpret_cast<const sockaddr_in&>(peer).sin_addr);
  if (peer.ss_family == AF_INET6) return of(reinterpret_cast<const sockaddr_in6&>(peer).sin6_addr);
  return {};
}

std::size_t ProxyHeader::read(std::string_view input) {
  const std::size_t before = bytes_.size();
  bytes_ += input.substr(0, kBinaryHeaderBytesMax);
  if (may_begin_with(bytes_, kTextSignature)) {
    state_ = parse_text();
  } else if (may_begin_with(bytes_, kBinarySignature)) {
    state_ = parse_binary();
  } else {
    state_ = State::absent;
    bytes_ = bytes_.substr(0, before);
    return 0;
  }
  const std::size_t taken = bytes_.size() - before;
  if (state_ != State::incomplete) std::string().swap(bytes_);
  return taken;
}

// PROXY TCP4 CLIENT SERVER CLIENT_PORT SERVER_PORT, or PROXY UNKNOWN
ProxyHeader::State ProxyHeader::parse_text() {
  const std::size_t end = bytes_.find('\n');
  if (std::min(end, bytes_.size()) >= kTextHeaderBytesMax) return State::invalid;
  if (end == std::string::npos) return State::incomplete;
  bytes_.resize(end + 1);
  if (bytes_.starts_with("PROXY UNKNOWN")) return State::complete;
  if (!bytes_.starts_with("PROXY TCP4 ") && !bytes_.starts_with("PROXY TCP6 "))
    return State::invalid;
  constexpr std::size_t kClientAt = 11;
  client_ = parse_client_address(bytes_.substr(kClientAt, bytes_.find(' ', kClientAt) - kClientAt));
  return client_.empty() ? State::invalid : State::complete;
}

// The signature, version and command, family and transport, a length, and then the addresses.
ProxyHeader::State ProxyHeader::parse_binary() {
  constexpr std::size_t kLocal = 0x20, kProxied = 0x21, kTcp4 = 0x11, kTcp6 = 0x21;
  if (bytes_.size() < kBinaryHeadBytes) return State::incomplete;
  const auto byte = [this](std::size_t at) -> std::size_t {
    return static_cast<unsigned char>(bytes_[at]);
  };
  const std::size_t command = byte(12), family = byte(13), length = byte(14) << 8 | byte(15);
  if ((command != kLocal && command != kProxied) ||
      kBinaryHeadBytes + length > kBinaryHeaderBytesMax)
    return State::invalid;
  if (bytes_.size() < kBinaryHeadBytes + length) return State::incomplete;
  bytes_.resize(kBinaryHeadBytes + length);
  if (command == kLocal || (family != kTcp4 && family != kTcp6)) return State::complete;
  const std::size_t size = family == kTcp4 ? sizeof(in_addr) : sizeof(in6_addr);
  if (length < 2 * size + 4) return State::invalid;
  client_ = client_address_from(std::string_view(bytes_).substr(kBinaryHeadBytes, size));
  return State::complete;
}

void follow_proxies(const Networks& trusted, Request& request) {
  if (!trusted.contains(request.client_address)) return;
  if (request.proxy == Request::Proxy::none) request.proxy = Request::Proxy::hides_client;
  const auto header = request.headers.find("x-forwarded-for");
  if (header == request.headers.end()) return;
  while (!header->second.empty() && trusted.contains(request.client_address)) {
    const std::string client = take_last_hop(header->second);
    request.proxy = client.empty() ? Request::Proxy::hides_client : Request::Proxy::names_client;
    if (client.empty()) return;
    request.client_address = client;
  }
  if (!header->second.empty()) return;
  // A proxy that sets only X-Real-IP passes on the X-Forwarded-For that its client has forged.
  if (const std::string real = parse_client_address(request.header("x-real-ip"));
      !real.empty() && real != request.client_address && !trusted.contains(real))
    return;
  // No unknown proxy is left, and trusted ones often repeat the address in the other two headers.
  for (const char* const name : {"x-forwarded-for", "x-real-ip", "forwarded"})
    request.headers.erase(name);
}

}  // namespace dunlin::http
