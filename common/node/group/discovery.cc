#include "common/node/group/discovery.h"

#include "common/base/net/interfaces.h"
#include "common/security/keys.h"

namespace dunlin::group {

namespace {

struct Network {
  Address own, broadcast;
};

// Broadcasts need no membership, so they also pass access points that filter multicast.
std::vector<Network> networks_of(const Address& local) {
  std::vector<Network> networks;
  for (const InterfaceAddress& each : interface_addresses()) {
    const std::optional<Address> own = Address::parse(each.address, 0);
    if (!own || !own->is_ipv4() || each.prefix_bits > 30) continue;
    Address broadcast{own->ip, kPort};
    for (auto bit = static_cast<std::size_t>(96 + each.prefix_bits); bit < 128; ++bit)
      broadcast.ip[bit / 8] |= static_cast<std::uint8_t>(0x80U >> bit % 8);
    if (local.is_any() || local.ip == own->ip) networks.push_back({*own, broadcast});
  }
  return networks;
}

}  // namespace

Discovery::Discovery(const Key& key, const Address& local) : key_(key), local_(local) {}

void Discovery::announce(const Greeting& self) {
  for (const Network& network : networks_of(local_)) {
    // If another program keeps the port to itself, peers still hear us, and call us.
    if (socket_.get() < 0) {
      const Address receiver =
          local_.is_any() ? *Address::parse("0.0.0.0", kPort) : network.broadcast;
      if (auto bound = bound_socket(SOCK_DGRAM, receiver); bound.ok()) socket_ = *std::move(bound);
    }
    const Result<FileDescriptor> sender = bound_socket(SOCK_DGRAM, network.own);
    Key::Nonce nonce{};
    security::random_bytes(nonce);
    if (sender.ok())
      send_datagram(sender->get(), network.broadcast, as_text(key_.seal(self, network.own, nonce)));
  }
}

std::optional<Discovery::Heard> Discovery::receive() {
  std::uint8_t datagram[256];
  sockaddr_storage from{};
  socklen_t from_size = sizeof from;
  const ssize_t size = ::recvfrom(fd(), datagram, sizeof datagram, 0,
                                  reinterpret_cast<sockaddr*>(&from), &from_size);
  if (size < 0) return std::nullopt;
  Heard heard{{}, Address::of(from)};
  heard.greeting = key_.open({datagram, static_cast<std::size_t>(size)}, heard.address);
  if (heard.greeting) heard.address.port = heard.greeting->listens.port;
  return heard;
}

}  // namespace dunlin::group
