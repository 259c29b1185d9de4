#include "tls_transport.h"

#include <mbedtls/platform.h>
#include <mbedtls/ssl.h>
#include <mbedtls/version.h>
#include <psa/crypto.h>

#include "cbor_io.h"

#if !defined(MBEDTLS_SSL_PROTO_TLS1_2) || !defined(MBEDTLS_KEY_EXCHANGE_ECDHE_ECDSA_ENABLED)
#error "Enable TLS 1.2 with ECDHE-ECDSA in Mbed TLS."
#endif
#if MBEDTLS_SSL_IN_CONTENT_LEN < 4096 || MBEDTLS_SSL_OUT_CONTENT_LEN < 4096
#error "Let Mbed TLS send and receive records of at least 4096 bytes."
#endif

namespace dunlin::micro {

namespace {

// Mbed TLS skips some records in a loop. Without a bound, a flood of them would stop the recording.
constexpr uint8_t kPlainReadsMax = 16;

[[maybe_unused]] int psa_random(void*, unsigned char* out, size_t size) {
  return psa_generate_random(out, size) == PSA_SUCCESS ? 0 : MBEDTLS_ERR_SSL_INTERNAL_ERROR;
}

int parse_key(mbedtls_pk_context& key, const Bytes& der) {
#if MBEDTLS_VERSION_MAJOR == 3
  return mbedtls_pk_parse_key(&key, der.data, der.size, nullptr, 0, psa_random, nullptr);
#else
  return mbedtls_pk_parse_key(&key, der.data, der.size, nullptr, 0);
#endif
}

int parse_certificate(mbedtls_x509_crt& certificate, const Bytes& der) {
  return mbedtls_x509_crt_parse_der_nocopy(&certificate, der.data, der.size);
}

}  // namespace

struct TlsTransport::Contexts {
  mbedtls_x509_crt authority, certificate;
  mbedtls_pk_context key;
  mbedtls_ssl_config config;
  mbedtls_ssl_context session;
};

dunlin_micro_transport TlsTransport::transport() {
  return {this, connect, read, write, disconnect};
}

void TlsTransport::connect(void* context, const char* host, uint16_t port) {
  TlsTransport& self = *static_cast<TlsTransport*>(context);
  self.stage_ = Stage::unanswered;
  self.error_ = self.set_up();
  self.plain_.connect(self.plain_.context, host, port);
}

int TlsTransport::set_up() {
  tls_ = static_cast<Contexts*>(mbedtls_calloc(1, sizeof(Contexts)));
  if (tls_ == nullptr) return MBEDTLS_ERR_SSL_ALLOC_FAILED;
  auto& [authority, certificate, key, config, session] = *tls_;
  mbedtls_x509_crt_init(&authority);
  mbedtls_x509_crt_init(&certificate);
  mbedtls_pk_init(&key);
  mbedtls_ssl_config_init(&config);
  mbedtls_ssl_init(&session);

  int error = mbedtls_ssl_config_defaults(&config, MBEDTLS_SSL_IS_CLIENT,
                                          MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT);
  mbedtls_ssl_conf_authmode(&config, MBEDTLS_SSL_VERIFY_REQUIRED);
  mbedtls_ssl_conf_ca_chain(&config, &authority, nullptr);
#if MBEDTLS_VERSION_MAJOR < 4
  mbedtls_ssl_conf_rng(&config, psa_random, nullptr);
#endif
#if MBEDTLS_VERSION_MAJOR < 3
  mbedtls_ssl_conf_min_version(&config, MBEDTLS_SSL_MAJOR_VERSION_3, MBEDTLS_SSL_MINOR_VERSION_3);
#else
  // With TLS 1.3, Mbed TLS cannot ask the broker for short records.
  mbedtls_ssl_conf_max_tls_version(&config, MBEDTLS_SSL_VERSION_TLS1_2);
#endif
#ifdef MBEDTLS_SSL_MAX_FRAGMENT_LENGTH
  if (!error) error = mbedtls_ssl_conf_max_frag_len(&config, MBEDTLS_SSL_MAX_FRAG_LEN_4096);
#endif
#ifdef MBEDTLS_SSL_ALPN
  // A proxy on port 443 tells MQTT from HTTPS by this name.
  static const char* protocols[] = {"mqtt", nullptr};
  if (!error) error = mbedtls_ssl_conf_alpn_protocols(&config, protocols);
#endif
  if (!error) error = parse_certificate(authority, credentials_.authority);
  if (!error) error = parse_certificate(certificate, credentials_.certificate);
  if (!error) error = parse_key(key, credentials_.key);
  if (!error) error = mbedtls_ssl_conf_own_cert(&config, &certificate, &key);
  if (!error) error = mbedtls_ssl_setup(&session, &config);
  // Only the broker's certificate has this name. A gateway's may have the broker's host name.
  if (!error) error = mbedtls_ssl_set_hostname(&session, DUNLIN_MICRO_BROKER_NAME);
  mbedtls_ssl_set_bio(&session, this, write_plain, read_plain, nullptr);
  return error;
}

const char* TlsTransport::disconnect(void* context) {
  TlsTransport& self = *static_cast<TlsTransport*>(context);
  if (Contexts* const tls = self.tls_) {
    if (self.error_ == 0) mbedtls_ssl_close_notify(&tls->session);
    mbedtls_ssl_free(&tls->session);
    mbedtls_ssl_config_free(&tls->config);
    mbedtls_pk_free(&tls->key);
    mbedtls_x509_crt_free(&tls->certificate);
    mbedtls_x509_crt_free(&tls->authority);
    mbedtls_free(tls);
    self.tls_ = nullptr;
  }
  const char* const cause = self.plain_.disconnect(self.plain_.context);
  // A broker that refuses our certificate may reset the connection before we read its alert.
  const bool plain_failure =
      self.error_ == MBEDTLS_ERR_SSL_CONN_EOF && self.stage_ != Stage::handshake;
  return self.error_ == 0 || plain_failure ? cause : self.explain();
}

const char* TlsTransport::explain() {
  switch (error_) {
    case MBEDTLS_ERR_X509_CERT_VERIFY_FAILED:
      return "the server is not the broker of this fleet, or its certificate has expired";
    case MBEDTLS_ERR_SSL_CONN_EOF:
    case MBEDTLS_ERR_SSL_FATAL_ALERT_MESSAGE:
      return "the broker has broken off TLS; our certificate may be expired or revoked";
    case MBEDTLS_ERR_SSL_BAD_INPUT_DATA:
    case MBEDTLS_ERR_SSL_INVALID_RECORD:
      return "a TLS record is too large or malformed";
    case MBEDTLS_ERR_SSL_PEER_CLOSE_NOTIFY:
      return "the broker has closed the connection";
    case MBEDTLS_ERR_SSL_ALLOC_FAILED:
      return "Mbed TLS lacks memory";
    default:
      const uint8_t code[] = {static_cast<uint8_t>(-error_ >> 8), static_cast<uint8_t>(-error_)};
      Writer(sentence_, sizeof sentence_).chars("Mbed TLS reports the error -0x").hex({code, 2});
      return reinterpret_cast<const char*>(sentence_);
  }
}

int TlsTransport::read(void* context, void* out, size_t size) {
  TlsTransport& self = *static_cast<TlsTransport*>(context);
  if (self.error_ != 0) return -1;
  return self.bytes_moved(mbedtls_ssl_read(&self.tls_->session, static_cast<uint8_t*>(out), size));
}

int TlsTransport::write(void* context, const void* data, size_t size) {
  TlsTransport& self = *static_cast<TlsTransport*>(context);
  if (self.error_ != 0) return -1;
  return self.bytes_moved(
      mbedtls_ssl_write(&self.tls_->session, static_cast<const uint8_t*>(data), size));
}

int TlsTransport::bytes_moved(int result) {
  plain_reads_ = 0;
  if (result > 0) {
    stage_ = Stage::established;
    return result;
  }
  if (result == MBEDTLS_ERR_SSL_WANT_READ || result == MBEDTLS_ERR_SSL_WANT_WRITE) return 0;
  error_ = result == 0 ? MBEDTLS_ERR_SSL_CONN_EOF : result;
  return -1;
}

int TlsTransport::read_plain(void* context, unsigned char* out, size_t size) {
  TlsTransport& self = *static_cast<TlsTransport*>(context);
  if (++self.plain_reads_ > kPlainReadsMax) return MBEDTLS_ERR_SSL_WANT_READ;
  const int count = self.plain_.read(self.plain_.context, out, size);
  if (count < 0) return MBEDTLS_ERR_SSL_CONN_EOF;
  if (count == 0) return MBEDTLS_ERR_SSL_WANT_READ;
  if (self.stage_ == Stage::unanswered) self.stage_ = Stage::handshake;
  return count;
}

int TlsTransport::write_plain(void* context, const unsigned char* data, size_t size) {
  TlsTransport& self = *static_cast<TlsTransport*>(context);
  const int count = self.plain_.write(self.plain_.context, data, size);
  if (count < 0) return MBEDTLS_ERR_SSL_CONN_EOF;
  return count == 0 ? MBEDTLS_ERR_SSL_WANT_WRITE : count;
}

}  // namespace dunlin::micro
