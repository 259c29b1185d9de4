#include "common/node/transport/mqtt/diagnosis.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>

#include "common/base/os/stop_event.h"
#include "common/base/owned.h"
#include "common/node/transport/mqtt/broker_role.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/node/transport/reasons.h"
#include "dunlin/bytes.h"

namespace dunlin {

namespace {

constexpr timeval kTimeout{2, 0};
constexpr std::uint64_t kFailedConnectBytes = 240;  // three SYNs with IPv6
constexpr int kObjectionMs = 500;  // a broker may refuse our certificate after the handshake

using Context = Owned<SSL_CTX, SSL_CTX_free>;
using Session = Owned<SSL, SSL_free>;

// Returns the newest error of OpenSSL and clears all errors.
std::string last_error() {
  const char* const text = ERR_reason_error_string(ERR_peek_last_error());
  const std::string out = text != nullptr ? text : "";
  ERR_clear_error();
  return out;
}

Error unreadable(const std::string& file) {
  const std::string why = last_error();
  const bool opens = ::access(file.c_str(), R_OK) == 0;
  return {Errc::config, file + ": " + (opens ? why : std::strerror(errno))};
}

Result<void> load_authorities(SSL_CTX* context, const std::string& file) {
  const int done = file.empty() ? SSL_CTX_set_default_verify_paths(context)
                                : SSL_CTX_load_verify_locations(context, file.c_str(), nullptr);
  return done == 1 ? Result<void>{} : unreadable(file);
}

Result<void> load_certificate(SSL_CTX* context, const std::string& cert, const std::string& key) {
  if (cert.empty()) return {};
  if (SSL_CTX_use_certificate_chain_file(context, cert.c_str()) != 1) return unreadable(cert);
  if (SSL_CTX_use_PrivateKey_file(context, key.c_str(), SSL_FILETYPE_PEM) != 1)
    return unreadable(key);
  return {};
}

Context make_context() {
  ERR_clear_error();
  return Context(SSL_CTX_new(TLS_client_method()));
}

Error handshake_fault(SSL* session, const std::string& host) {
  const long verdict = SSL_get_verify_result(session);
  if (verdict == X509_V_ERR_HOSTNAME_MISMATCH || verdict == X509_V_ERR_IP_ADDRESS_MISMATCH)
    return {Errc::untrusted, "the broker's certificate does not name " + host};
  const bool dated =
      verdict == X509_V_ERR_CERT_HAS_EXPIRED || verdict == X509_V_ERR_CERT_NOT_YET_VALID;
  if (verdict != X509_V_OK)
    return {Errc::untrusted, std::string("the broker's certificate is not accepted: ") +
                                 X509_verify_cert_error_string(verdict) +
                                 (dated ? "; check this machine's clock" : "")};
  const std::string why = last_error();
  return {Errc::not_connected, "the port does not speak TLS; use mqtt:// if it is a plain one" +
                                   (why.empty() ? "" : ": " + why)};
}

Error explain_tls(const BrokerUrl& url, const TransportOptions& options, int fd) {
  const Context context = make_context();
  if (context == nullptr) return {Errc::io, "no memory for TLS"};
  for (const Result<void>& loaded :
       {load_authorities(context.get(), options.ca_file),
        load_certificate(context.get(), options.cert_file, options.key_file)}) {
    if (!loaded.ok()) return loaded.error();
  }
  SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  const Session session(SSL_new(context.get()));
  const std::string& host = url.host;
  if (session == nullptr || SSL_set_fd(session.get(), fd) != 1)
    return {Errc::io, "no memory for TLS"};
  if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session.get()), host.c_str()) != 1) {
    SSL_set1_host(session.get(), host.c_str());
    SSL_set_tlsext_host_name(session.get(), host.c_str());
  }
  if (url.path.empty() && is_for_fleet_broker(options)) {
    const std::string list = static_cast<char>(kMqttAlpn.size()) + std::string(kMqttAlpn);
    SSL_set_alpn_protos(session.get(), as_bytes(list).data(), static_cast<unsigned>(list.size()));
  }
  const Duration round_trip = tcp_state(fd).value_or(TcpState()).round_trip;
  const auto slack = std::chrono::duration_cast<std::chrono::seconds>(4 * round_trip).count();
  const timeval timeout{kTimeout.tv_sec + static_cast<time_t>(slack), 0};
  ::setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  ERR_clear_error();
  if (SSL_connect(session.get()) != 1) {
    if (SSL_want_read(session.get()) && errno == EAGAIN)
      return {Errc::not_connected, "no answer to the TLS handshake"};
    return handshake_fault(session.get(), host);
  }
  const Owned<X509, X509_free> shown(SSL_get1_peer_certificate(session.get()));
  if (shown != nullptr) {
    if (const Result<void> role = check_broker_role(session.get(), shown.get()); !role.ok())
      return role.error();
  }
  // With TLS 1.3, SSL_connect() succeeds before the broker has checked our certificate. Wait
  // briefly to see whether the broker rejects it.
  pollfd answer{fd, POLLIN, 0};
  char byte = 0;
  const int wait_ms = kObjectionMs + static_cast<int>(2 * round_trip.count() / 1000);
  if (::poll(&answer, 1, wait_ms) == 1 && SSL_read(session.get(), &byte, 1) <= 0) {
    const bool revoked =
        ERR_GET_REASON(ERR_peek_last_error()) == SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED;
    const std::string why = last_error();
    if (revoked)
      return {Errc::untrusted,
              "the broker refuses our certificate: it is revoked, or not yet in the access list",
              kCertificateRefused};
    if (!why.empty())
      return {Errc::untrusted, "the broker refuses our certificate: " + why, kCertificateRefused};
  }
  return {Errc::not_connected, "TLS works, but the broker does not answer", kProtocolRefused};
}

}  // namespace

Error explain_failure(const BrokerUrl& url, const TransportOptions& options, LinkMeter& meter) {
  const auto at_broker = [&](const Error& error) {
    return Error{error.code, url.address() + ": " + error.context, error.reason};
  };
  const HostPort broker{url.host, url.port};
  DUNLIN_ASSIGN(const std::optional<Proxy> proxy, ProxySettings::current().choose(broker, url.tls));
  int failed = 0;
  const Result<FileDescriptor> socket =
      dial(broker, proxy, std::chrono::seconds(kTimeout.tv_sec), &failed);
  meter.add(lookup_bytes(url) + static_cast<std::uint64_t>(failed) * kFailedConnectBytes);
  if (!socket.ok()) return at_broker({Errc::not_connected, socket.error().context});
  meter.watch(socket->get());
  Error cause =
      url.tls ? explain_tls(url, options, socket->get())
              : Error{Errc::not_connected,
                      "the port accepts connections, but does not speak MQTT; it may need mqtts://",
                      kProtocolRefused};
  meter.release();
  if (!url.path.empty() && cause.reason == kProtocolRefused)
    cause.context = "the port accepts connections, but has no WebSocket for MQTT at " + url.path;
  if (proxy) cause.context += " (through the proxy " + proxy->address() + ")";
  return at_broker(cause);
}

// A lookup has a query and an answer for each of IPv4 and IPv6, and each of them repeats the name.
std::uint64_t lookup_bytes(const BrokerUrl& url) {
  in_addr address{};
  const bool numeric =
      url.host.find(':') != url.host.npos || ::inet_pton(AF_INET, url.host.c_str(), &address) == 1;
  return numeric || url.host == "localhost" ? 0 : 400 + 4 * url.host.size();
}

Result<void> check_authorities(const std::string& ca_file) {
  const Context context = make_context();
  return load_authorities(context.get(), ca_file);
}

Result<void> check_certificate(const std::string& cert_file, const std::string& key_file) {
  const Context context = make_context();
  return load_certificate(context.get(), cert_file, key_file);
}

}  // namespace dunlin
