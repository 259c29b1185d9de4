#pragma once

#include <openssl/ssl.h>

#include "common/base/os/file_descriptor.h"
#include "common/base/owned.h"
#include "common/security/bundle.h"
#include "dunlin/transport.h"

namespace dunlin::crowd {

// An MQTT 5 client with TLS and without threads, for a trusted broker on loopback. One process can
// have thousands, which Paho does not allow.
class Connection {
 public:
  static constexpr std::chrono::seconds kKeepAlive{270};  // as an agent's

  Connection(const security::Bundle& bundle, TransportEvents& events);

  // Begins to connect, and returns the socket. Call work() whenever the socket becomes ready.
  int open(std::uint16_t port, const Will& will,
           const std::vector<Transport::Subscription>& filters);
  // Reads and writes what it can, and calls the events. Closes the connection after an error.
  void work();
  void close();
  bool is_open() const { return ssl_ != nullptr; }
  // Returns whether the broker has sent any bytes since the last call.
  bool has_progressed();

  // These functions queue a packet for the next work().
  void publish(const std::string& topic, ByteView payload, bool retain);
  void ping() { queue(0xc0, ""); }

 private:
  void queue(std::uint8_t type, const std::string& body);
  bool exchange();
  bool take_packets();

  TransportEvents& events_;
  Owned<X509, X509_free> certificate_;
  Owned<EVP_PKEY, EVP_PKEY_free> key_;
  FileDescriptor socket_;
  Owned<SSL, SSL_free> ssl_;
  std::string in_, out_, subscribe_;
  std::uint64_t received_ = 0;
  std::uint16_t packet_id_ = 0;
};

}  // namespace dunlin::crowd
