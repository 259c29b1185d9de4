#include "common/node/group/secure_socket.h"

#include <mbedtls/ssl.h>
#include <mbedtls/version.h>
#include <netinet/in.h>
#include <netinet/tcp.h>

#include <cerrno>
#include <system_error>

#include "common/node/group/state.h"
#include "common/security/keys.h"

namespace dunlin::group {

namespace {

constexpr int kCipherSuites[] = {MBEDTLS_TLS_ECDHE_PSK_WITH_CHACHA20_POLY1305_SHA256, 0};
constexpr std::string_view kIdentity = "dunlin";  // travels in the clear, so all groups share it
constexpr std::size_t kRecordBytesMax = 16 * 1024;
// The kernel holds only so much unsent data, so that new readings can overtake the backlog.
constexpr int kUnsentBytesMax = 32 * 1024;
constexpr int kSocketError = MBEDTLS_ERR_SSL_CONN_EOF;  // with the cause in `os_error_`

bool must_wait(int code) {
  return code == MBEDTLS_ERR_SSL_WANT_READ || code == MBEDTLS_ERR_SSL_WANT_WRITE;
}

// Takes the same time wherever the two differ.
bool are_equal(const Key::Challenge& a, const Key::Challenge& b) {
  volatile int difference = 0;
  for (std::size_t i = 0; i < a.size(); ++i) difference = difference | (a[i] ^ b[i]);
  return difference == 0;
}

int random_for_tls(void*, unsigned char* out, std::size_t size) {
  security::random_bytes({out, size});
  return 0;
}

// Mbed TLS 2.28 has no TLS 1.3, and peers of all builds must agree.
void choose_version_and_curve(mbedtls_ssl_config& config) {
#if MBEDTLS_VERSION_MAJOR >= 3
  static constexpr std::uint16_t kCurves[] = {MBEDTLS_SSL_IANA_TLS_GROUP_SECP256R1, 0};
  mbedtls_ssl_conf_groups(&config, kCurves);
  mbedtls_ssl_conf_max_tls_version(&config, MBEDTLS_SSL_VERSION_TLS1_2);
#else
  static constexpr mbedtls_ecp_group_id kCurves[] = {MBEDTLS_ECP_DP_SECP256R1, MBEDTLS_ECP_DP_NONE};
  mbedtls_ssl_conf_curves(&config, kCurves);
  mbedtls_ssl_conf_min_version(&config, MBEDTLS_SSL_MAJOR_VERSION_3, MBEDTLS_SSL_MINOR_VERSION_3);
#endif
}

}  // namespace

struct SecureSocket::Tls {
  mbedtls_ssl_config config{};
  mbedtls_ssl_context session{};
  Tls() {
    mbedtls_ssl_config_init(&config);
    mbedtls_ssl_init(&session);
  }
  ~Tls() {
    mbedtls_ssl_free(&session);
    mbedtls_ssl_config_free(&config);
  }
};

SecureSocket::SecureSocket(FileDescriptor socket, Side side, const Key& key)
    : socket_(std::move(socket)), side_(side), key_(key) {
  if (side == Side::acceptor) security::random_bytes(challenge_);
}

SecureSocket::~SecureSocket() = default;

int SecureSocket::send_raw(ByteView bytes) {
  const ssize_t sent = ::send(fd(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
  waits_to_write_ = sent < 0 && (errno == EAGAIN || errno == EINTR);
  if (waits_to_write_) return MBEDTLS_ERR_SSL_WANT_WRITE;
  if (sent < 0) {
    os_error_ = errno;
    return kSocketError;
  }
  sent_ += static_cast<std::uint64_t>(sent);
  return static_cast<int>(sent);
}

int SecureSocket::receive_raw(std::span<std::uint8_t> out) {
  const ssize_t received = ::recv(fd(), out.data(), out.size(), 0);
  if (received < 0 && (errno == EAGAIN || errno == EINTR)) return MBEDTLS_ERR_SSL_WANT_READ;
  if (received <= 0) {
    os_error_ = received < 0 ? errno : 0;
    return kSocketError;
  }
  received_ += static_cast<std::uint64_t>(received);
  return static_cast<int>(received);
}

Error SecureSocket::error_of(int code) const {
  const bool closed = code == kSocketError || code == MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY;
  // An acceptor hangs up at a wrong answer.
  if (closed && side_ == Side::caller && received_ == challenge_.size())
    return {Errc::untrusted, kOtherKey};
  if (closed && os_error_ != 0)
    return {Errc::not_connected, std::generic_category().message(os_error_)};
  if (closed) return {Errc::not_connected, "it closed the connection"};
  return {Errc::malformed, secure_ ? "TLS failed with the error " + std::to_string(code)
                                   : "it is no peer of Dunlin"};
}

// A new socket always has room for the 16 bytes of either side.
Result<bool> SecureSocket::exchange_challenge() {
  const auto send = [&](const Key::Challenge& bytes) -> Result<void> {
    const int sent = send_raw(bytes);
    if (sent != static_cast<int>(bytes.size())) return error_of(kSocketError);
    return {};
  };
  if (side_ == Side::acceptor && sent_ == 0) DUNLIN_TRY(send(challenge_));
  const int received = receive_raw(std::span(heard_).subspan(static_cast<std::size_t>(received_)));
  if (received < 0 && !must_wait(received)) return error_of(received);
  if (received_ < heard_.size()) return false;
  if (side_ == Side::caller) {
    DUNLIN_TRY(send(key_.answer(heard_)));
  } else if (!are_equal(heard_, key_.answer(challenge_))) {
    return {Errc::untrusted, kOtherKey};
  }
  return true;
}

Result<void> SecureSocket::start_tls() {
  const int on = 1;
  ::setsockopt(fd(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  ::setsockopt(fd(), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &kUnsentBytesMax, sizeof kUnsentBytesMax);
  tls_ = std::make_unique<Tls>();
  mbedtls_ssl_config& config = tls_->config;
  const int endpoint = side_ == Side::caller ? MBEDTLS_SSL_IS_CLIENT : MBEDTLS_SSL_IS_SERVER;
  int code = mbedtls_ssl_config_defaults(&config, endpoint, MBEDTLS_SSL_TRANSPORT_STREAM,
                                         MBEDTLS_SSL_PRESET_DEFAULT);
  choose_version_and_curve(config);
  mbedtls_ssl_conf_ciphersuites(&config, kCipherSuites);
  mbedtls_ssl_conf_session_tickets(&config, MBEDTLS_SSL_SESSION_TICKETS_DISABLED);
  mbedtls_ssl_conf_rng(&config, random_for_tls, nullptr);
  if (code == 0)
    code = mbedtls_ssl_conf_psk(&config, key_.for_tls().data(), key_.for_tls().size(),
                                as_bytes(kIdentity).data(), kIdentity.size());
  if (code == 0) code = mbedtls_ssl_setup(&tls_->session, &config);
  if (code != 0) return {Errc::io, "TLS cannot start, with the error " + std::to_string(code)};
  mbedtls_ssl_set_bio(
      &tls_->session, this,
      [](void* self, const unsigned char* bytes, std::size_t size) {
        return static_cast<SecureSocket*>(self)->send_raw({bytes, size});
      },
      [](void* self, unsigned char* out, std::size_t size) {
        return static_cast<SecureSocket*>(self)->receive_raw({out, size});
      },
      nullptr);
  return {};
}

Result<bool> SecureSocket::shake_hands() {
  if (secure_) return true;
  if (tls_ == nullptr) {
    DUNLIN_ASSIGN(const bool answered, exchange_challenge());
    if (!answered) return false;
    DUNLIN_TRY(start_tls());
  }
  const int code = mbedtls_ssl_handshake(&tls_->session);
  if (code != 0 && !must_wait(code)) return error_of(code);
  secure_ = code == 0;
  return secure_;
}

// The buffer takes a whole record, so nothing stays in Mbed TLS where poll() would miss it.
Result<bool> SecureSocket::read(Bytes& out) {
  std::uint8_t record[kRecordBytesMax];
  const int size = mbedtls_ssl_read(&tls_->session, record, sizeof record);
  if (must_wait(size)) return false;
  if (size <= 0) return error_of(size == 0 ? kSocketError : size);
  out.insert(out.end(), record, record + size);
  return true;
}

Result<std::size_t> SecureSocket::write(ByteView bytes) {
  const int size = mbedtls_ssl_write(&tls_->session, bytes.data(), bytes.size());
  if (must_wait(size)) return std::size_t{0};
  if (size < 0) return error_of(size);
  return static_cast<std::size_t>(size);
}

}  // namespace dunlin::group
