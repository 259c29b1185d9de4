#include "common/http/connection.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>

#include "common/http/message.h"

namespace dunlin::http {

namespace {

constexpr std::size_t kRecordBytes = 16 << 10;  // maximum size of a TLS record

Error handshake_fault(const SSL* session) {
  const long shown = SSL_get_verify_result(session);
  if (shown == X509_V_ERR_CERT_HAS_EXPIRED || shown == X509_V_ERR_CERT_NOT_YET_VALID)
    return {Errc::expired, X509_verify_cert_error_string(shown), kClientCertificate};
  if (shown != X509_V_OK)
    return {Errc::untrusted, X509_verify_cert_error_string(shown), kClientCertificate};
  switch (ERR_GET_REASON(ERR_peek_error())) {
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
      return {Errc::malformed, "the client does not trust this server's certificate",
              kServerCertificate};
    case SSL_R_NO_SHARED_CIPHER:
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_VERSION_TOO_LOW:
      return {Errc::malformed, "the client's version or ciphers of TLS are too old", kTlsVersion};
    default:
      return {Errc::malformed,
              "the TLS handshake failed: the client has left, or does not speak TLS"};
  }
}

}  // namespace

Connection::Connection(FileDescriptor socket) : fd_(std::move(socket)), events_(POLLIN) {
  const int yes = 1;
  ::setsockopt(fd(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
}

bool Connection::waits_for_tls(int code) {
  const int reason = SSL_get_error(tls_.get(), code);
  events_ = reason == SSL_ERROR_WANT_WRITE ? POLLOUT : POLLIN;
  return reason == SSL_ERROR_WANT_READ || reason == SSL_ERROR_WANT_WRITE;
}

std::optional<std::string> Connection::peek(std::size_t size) const {
  std::string bytes(size, '\0');
  const ssize_t count = ::recv(fd(), bytes.data(), size, MSG_PEEK | MSG_DONTWAIT);
  if (count < 0 && (errno == EAGAIN || errno == EINTR)) return std::nullopt;
  bytes.resize(count < 0 ? 0 : static_cast<std::size_t>(count));
  return bytes;
}

void Connection::skip(std::size_t size) {
  std::string bytes(size, '\0');
  if (size > 0) (void)::recv(fd(), bytes.data(), size, MSG_DONTWAIT);
}

Result<bool> Connection::shake_hands(TlsContext& context) {
  if (tls_ == nullptr) tls_ = context.session(fd());
  if (tls_ == nullptr) return {Errc::io, "no memory for TLS"};
  ERR_clear_error();
  const int code = SSL_accept(tls_.get());
  if (code == 1) return true;
  if (waits_for_tls(code)) return false;
  const Error fault = handshake_fault(tls_.get());
  tls_.reset();  // after a failed handshake, we must not send a TLS shutdown message
  return fault;
}

Bytes Connection::client_certificate() const {
  return tls_ == nullptr ? Bytes{} : http::client_certificate(*tls_);
}

Result<std::size_t> Connection::read(std::string& to) {
  std::array<char, kRecordBytes> part;
  ssize_t count = 0;
  bool waits = false;
  events_ = POLLIN;
  if (tls_ == nullptr) {
    count = ::recv(fd(), part.data(), part.size(), MSG_DONTWAIT);
    waits = count < 0 && (errno == EAGAIN || errno == EINTR);
  } else {
    ERR_clear_error();
    count = SSL_read(tls_.get(), part.data(), static_cast<int>(part.size()));
    waits = count <= 0 && waits_for_tls(static_cast<int>(count));
  }
  if (waits) return std::size_t{0};
  if (count <= 0) return {Errc::closed, "the client sends nothing more"};
  to.append(part.data(), static_cast<std::size_t>(count));
  return static_cast<std::size_t>(count);
}

Result<std::size_t> Connection::write(std::string_view bytes) {
  ssize_t count = 0;
  bool waits = false;
  events_ = POLLOUT;
  if (tls_ == nullptr) {
    count = ::send(fd(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    waits = count < 0 && (errno == EAGAIN || errno == EINTR);
  } else {
    ERR_clear_error();
    const std::size_t record = std::min(bytes.size(), kRecordBytes);
    count = SSL_write(tls_.get(), bytes.data(), static_cast<int>(record));
    waits = count <= 0 && waits_for_tls(static_cast<int>(count));
  }
  if (waits) return std::size_t{0};
  if (count <= 0) return {Errc::closed, "the client takes nothing more"};
  return static_cast<std::size_t>(count);
}

std::size_t Connection::write_aside(std::string_view bytes) const {
  const ssize_t count = ::send(fd(), bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
  return count < 0 ? 0 : static_cast<std::size_t>(count);
}

Connection::Peer Connection::peer() {
  pollfd state{fd(), POLLRDHUP, 0};
  (void)::poll(&state, 1, 0);
  events_ = state.revents == 0 ? POLLRDHUP : 0;  // poll() always reports POLLHUP and POLLERR
  if (state.revents == 0) return Peer::open;
  return state.revents == POLLRDHUP ? Peer::half_closed : Peer::gone;
}

void Connection::reset_on_close(bool reset) {
  const linger option{.l_onoff = reset ? 1 : 0, .l_linger = 0};
  ::setsockopt(fd(), SOL_SOCKET, SO_LINGER, &option, sizeof option);
}

void Connection::end_output() {
  if (tls_ != nullptr) SSL_shutdown(tls_.get());  // do not wait for the client's reply
  ::shutdown(fd(), SHUT_WR);
  events_ = POLLIN;
}

bool Connection::drain() {
  std::array<char, kRecordBytes> part;
  const ssize_t count = ::recv(fd(), part.data(), part.size(), MSG_DONTWAIT);
  return count > 0 || (count < 0 && (errno == EAGAIN || errno == EINTR));
}

}  // namespace dunlin::http
