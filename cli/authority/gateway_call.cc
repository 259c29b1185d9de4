#include "cli/authority/gateway_call.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/owned.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/node/transport/mqtt/tcp_sockets.h"
#include "common/security/bundle.h"
#include "common/security/reserved_names.h"

namespace dunlin::cli {

namespace {

constexpr std::chrono::seconds kCallStepTimeout{10};
constexpr std::size_t kCallAnswerBytesMax = 64 * 1024;

Result<Owned<SSL, SSL_free>> tls_session_for(const GatewayCall& call, const std::string& host) {
  const Owned<SSL_CTX, SSL_CTX_free> context(SSL_CTX_new(TLS_client_method()));
  DUNLIN_CHECK(context && SSL_CTX_set_min_proto_version(context.get(), TLS1_2_VERSION) == 1);
  if (call.authority != nullptr) {
    const Bytes& der = call.authority->der();
    const unsigned char* at = der.data();
    const Owned<X509, X509_free> root(d2i_X509(nullptr, &at, static_cast<long>(der.size())));
    if (!root || X509_STORE_add_cert(SSL_CTX_get_cert_store(context.get()), root.get()) != 1)
      return {Errc::untrusted, "cannot parse the authority's certificate"};
    SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  }
  if (!call.member.empty()) {  // without these files, the gateway treats us as a stranger
    SSL_CTX_use_certificate_chain_file(context.get(),
                                       security::certificate_file(call.member).c_str());
    SSL_CTX_use_PrivateKey_file(context.get(), security::key_file(call.member).c_str(),
                                SSL_FILETYPE_PEM);
  }
  Owned<SSL, SSL_free> session(SSL_new(context.get()));
  DUNLIN_CHECK(session != nullptr);
  if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session.get()), host.c_str()) != 1 &&
      SSL_set1_host(session.get(), host.c_str()) != 1)
    return {Errc::config, "invalid host name"};
  SSL_set_tlsext_host_name(session.get(), security::kGatewayServerName);
  ERR_clear_error();
  return session;
}

Error failed_handshake(long verdict) {
  switch (verdict) {
    case X509_V_OK:
      return {Errc::not_connected, "the TLS handshake failed; the port may not serve HTTPS"};
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return {Errc::untrusted,
              "its certificate is not valid at " + utc_text(utc_now()) +
                  "; set this machine's clock, or renew the gateway's certificate"};
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return {Errc::untrusted,
              "its certificate lacks this host; add it with `dunlin server --host`"};
    default:
      return {Errc::untrusted,
              "its certificate is not from the fleet's authority; a proxy must not inspect TLS"};
  }
}

Result<std::vector<std::string>> hosts_of_gateway(const SSL* session) {
  unsigned char* der = nullptr;
  const int size = i2d_X509(SSL_get0_peer_certificate(session), &der);
  const auto shown =
      security::Certificate::from_der({der, static_cast<std::size_t>(std::max(size, 0))});
  OPENSSL_free(der);
  if (shown.ok() && shown->member() && shown->member()->role == "gateway") return shown->hosts();
  return {Errc::untrusted, "it shows the certificate of a member that is no gateway"};
}

Result<void> receive_answer(SSL* session, GatewayCall::Answer& answer) {
  constexpr std::string_view kLength = "\r\ncontent-length: ";
  const Instant deadline = steady_now() + 3 * kCallStepTimeout;
  for (std::string text; text.size() < kCallAnswerBytesMax && steady_now() < deadline;) {
    char buffer[4096];
    const int size = SSL_read(session, buffer, sizeof buffer);
    if (size <= 0 && SSL_get_error(session, size) != SSL_ERROR_WANT_READ) break;
    text.append(buffer, static_cast<std::size_t>(std::max(size, 0)));
    const std::size_t end = text.find("\r\n\r\n");
    if (end == text.npos) continue;
    const std::string head = lower(text.substr(0, end));
    const std::size_t length = head.find(kLength);
    if (!head.starts_with("http/1.") || length == head.npos)
      return {Errc::not_connected, "it does not answer like a gateway"};
    answer.status = number_from<int>(head.substr(9, 3)).value_or(0);
    answer.body = text.substr(end + 4);
    if (answer.body.size() >= std::strtoull(&head[length + kLength.size()], nullptr, 10)) return {};
  }
  return {Errc::not_connected, "it closed the connection, or did not answer in time"};
}

Result<GatewayCall::Answer> call_over(int socket, const GatewayCall& call, const HostPort& server) {
  // Nagle's algorithm would delay the request by a round trip.
  tune(socket, 0, 0);
  DUNLIN_ASSIGN(const auto session, tls_session_for(call, server.host));
  if (SSL_set_fd(session.get(), socket) != 1 || SSL_connect(session.get()) != 1)
    return failed_handshake(call.authority ? SSL_get_verify_result(session.get()) : X509_V_OK);
  GatewayCall::Answer answer;
  if (call.authority != nullptr) {
    DUNLIN_ASSIGN(answer.hosts, hosts_of_gateway(session.get()));
  }
  const std::string request =
      (call.body.empty() ? "GET " : "POST ") + call.path +
      " HTTP/1.1\r\nHost: " + call.gateway.substr(call.gateway.rfind('/') + 1) +
      "\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: " +
      std::to_string(call.body.size()) + "\r\n\r\n" + call.body;
  if (SSL_write(session.get(), request.data(), static_cast<int>(request.size())) <= 0)
    return {Errc::not_connected, "it closed the connection"};
  DUNLIN_TRY(receive_answer(session.get(), answer));
  return answer;
}

}  // namespace

Result<GatewayCall::Answer> GatewayCall::send(const ProxySettings& proxies) const {
  std::optional<HostPort> server = HostPort::parse_url(gateway, "https://");
  if (!server || server->host.empty())
    return {Errc::config, "the gateway's address must look like https://HOST[:PORT]"};
  server->port = server->port.value_or(443);
  DUNLIN_ASSIGN(const std::optional<Proxy> proxy, proxies.choose(*server, true));
  const Result<FileDescriptor> socket = dial(*server, proxy, kCallStepTimeout);
  if (!socket.ok())
    return {socket.error().code, "cannot connect to " + gateway + ": " + socket.error().context};
  Result<Answer> answer = call_over(socket->get(), *this, *server);
  if (answer.ok()) return answer;
  const std::string way = proxy ? " through the proxy " + proxy->address() : "";
  return {answer.error().code, gateway + way + ": " + answer.error().context};
}

}  // namespace dunlin::cli
