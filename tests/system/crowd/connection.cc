#include "tests/system/crowd/connection.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <sys/socket.h>

#include "common/base/check.h"
#include "common/node/transport/mqtt/tcp_sockets.h"

namespace dunlin::crowd {

namespace {

const std::string kNoProperties(1, '\0');

std::string two_bytes(std::size_t number) {
  return {static_cast<char>(number >> 8), static_cast<char>(number & 0xff)};
}

std::string counted(std::string_view text) {
  return two_bytes(text.size()) + std::string(text);
}

std::string_view take(std::string_view& rest, std::size_t size) {
  return std::exchange(rest, rest.substr(size)).substr(0, size);
}

// Removes a variable byte integer and that many bytes. Returns nothing if they are incomplete.
std::optional<std::string_view> take_sized(std::string_view& rest) {
  for (std::size_t size = 0, shift = 0; !rest.empty(); shift += 7) {
    const auto byte = static_cast<std::uint8_t>(take(rest, 1)[0]);
    size |= std::size_t{byte & 0x7fU} << shift;
    if (byte < 0x80) return size <= rest.size() ? std::optional(take(rest, size)) : std::nullopt;
  }
  return std::nullopt;
}

}  // namespace

Connection::Connection(const security::Bundle& bundle, TransportEvents& events) : events_(events) {
  const Bytes& der = bundle.membership.certificate.der();
  const unsigned char* at = der.data();
  certificate_.reset(d2i_X509(nullptr, &at, static_cast<long>(der.size())));
  const Owned<BIO, BIO_free_all> pem(BIO_new_mem_buf(bundle.key_pem.c_str(), -1));
  key_.reset(PEM_read_bio_PrivateKey(pem.get(), nullptr, nullptr, nullptr));
  DUNLIN_CHECK(certificate_ && key_);
}

int Connection::open(std::uint16_t port, const Will& will,
                     const std::vector<Transport::Subscription>& filters) {
  static const Owned<SSL_CTX, SSL_CTX_free> context(SSL_CTX_new(TLS_client_method()));
  socket_ = FileDescriptor(::socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0));
  const int on = 1;
  DUNLIN_CHECK(::setsockopt(socket_.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0);
  const sockaddr_in to{AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {}};
  (void)::connect(socket_.get(), reinterpret_cast<const sockaddr*>(&to), sizeof to);
  ssl_.reset(SSL_new(context.get()));
  SSL_set_mode(ssl_.get(), SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                               SSL_MODE_RELEASE_BUFFERS);
  // This is OpenSSL's first choice, unless the host's openssl.cnf prefers a slower curve.
  SSL_set1_groups_list(ssl_.get(), "X25519:P-256:P-384");
  SSL_use_certificate(ssl_.get(), certificate_.get());
  SSL_use_PrivateKey(ssl_.get(), key_.get());
  SSL_set_fd(ssl_.get(), socket_.get());
  SSL_set_connect_state(ssl_.get());
  in_ = out_ = "";
  // Version 5, a clean start, and a retained will with QoS 1. The broker replaces the client id.
  queue(0x10, counted("MQTT") + "\x05\x2e" + two_bytes(kKeepAlive.count()) + kNoProperties +
                  counted("swarm") + kNoProperties + counted(will.topic) +
                  counted(as_text(will.payload)));
  subscribe_ = two_bytes(0xffff) + kNoProperties;
  for (const auto& [filter, qos] : filters) subscribe_ += counted(filter) + static_cast<char>(qos);
  return socket_.get();
}

bool Connection::has_progressed() {
  const std::uint64_t received = is_open() ? BIO_number_read(SSL_get_rbio(ssl_.get())) : 0;
  return std::exchange(received_, received) < received;
}

void Connection::close() {
  reset_connection(socket_.get());
  ssl_.reset();
  socket_.reset();
  ERR_clear_error();
  events_.on_disconnected({Errc::not_connected, "closed"});
}

void Connection::queue(std::uint8_t type, const std::string& body) {
  out_ += static_cast<char>(type);
  std::size_t size = body.size();
  for (; size >= 0x80; size >>= 7) out_ += static_cast<char>((size & 0x7f) | 0x80);
  out_ += static_cast<char>(size) + body;
}

void Connection::publish(const std::string& topic, ByteView payload, bool retain) {
  const std::string id = retain ? two_bytes(1U + packet_id_++ % 60'000U) : "";
  queue(retain ? 0x33 : 0x30, counted(topic) + id + kNoProperties + std::string(as_text(payload)));
}

void Connection::work() {
  if (is_open() && !exchange()) close();
}

bool Connection::exchange() {
  const auto would_block = [this] {
    const int error = SSL_get_error(ssl_.get(), 0);
    return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE;
  };
  char buffer[16384];
  std::size_t size = 0;
  while (SSL_read_ex(ssl_.get(), buffer, sizeof buffer, &size) == 1) in_.append(buffer, size);
  if (!would_block() || !take_packets()) return false;
  while (!out_.empty() && SSL_is_init_finished(ssl_.get()) == 1) {
    if (SSL_write_ex(ssl_.get(), out_.data(), out_.size(), &size) != 1) return would_block();
    out_.erase(0, size);
  }
  return true;
}

bool Connection::take_packets() {
  while (!in_.empty()) {
    std::string_view rest = in_;
    const auto type = static_cast<std::uint8_t>(take(rest, 1)[0]);
    std::optional<std::string_view> body = take_sized(rest);
    if (!body) break;
    if (type == 0x20 && body->at(1) != 0) return false;  // a CONNACK that refuses
    if (type == 0x20) queue(0x82, subscribe_);
    if (type == 0x90) events_.on_connected();  // SUBACK
    if (type >> 4 == 3) {                      // PUBLISH
      const ByteView length = as_bytes(take(*body, 2));
      const std::string_view topic = take(*body, length[0] * 256U + length[1]);
      if ((type & 6) != 0) queue(0x40, std::string(take(*body, 2)));
      take_sized(*body);
      events_.on_message(topic, as_bytes(*body), (type & 1) != 0);
    }
    in_.erase(0, in_.size() - rest.size());
  }
  return true;
}

}  // namespace dunlin::crowd
