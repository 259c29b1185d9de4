#include "common/client/remote_node.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/owned.h"
#include "common/base/time/wall_clock.h"
#include "common/http/tls.h"
#include "common/node/transport/mqtt/tcp_sockets.h"
#include "common/security/reserved_names.h"

namespace dunlin::client {

namespace {

constexpr std::chrono::seconds kStepTimeout{10}, kAnswerSilenceMax{60};

Error failed_handshake(long verdict) {
  switch (verdict) {
    case X509_V_OK:
      return {Errc::not_connected, "the TLS handshake failed; the port may not serve HTTPS"};
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
      return {Errc::untrusted,
              "its certificate is not valid at " + utc_text(utc_now()) +
                  "; set this machine's clock, or renew the gateway's certificate",
              kCertificateDates};
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
      return {Errc::untrusted,
              "its certificate lacks this host; add it with `dunlin server --host`"};
    default:
      return {Errc::untrusted, "it has no certificate of this fleet; a proxy must not inspect TLS"};
  }
}

// Repeats a read or write of `bio` after a signal or the socket's timeout. Returns its bytes.
std::size_t transfer(BIO* bio, std::optional<Instant> deadline, const std::function<int()>& step) {
  const Instant until = deadline.value_or(steady_now() + kAnswerSilenceMax);
  while (steady_now() < until) {
    if (const int size = step(); size > 0) return static_cast<std::size_t>(size);
    if (!BIO_should_retry(bio)) break;
  }
  return 0;
}

}  // namespace

Result<RemoteNode> RemoteNode::open(Options options) {
  const bool tls = options.url.starts_with("https://");
  const std::string scheme = tls ? "https://" : "http://";
  const std::string origin = options.url.substr(0, options.url.find('/', scheme.size()));
  const std::optional<HostPort> server = HostPort::parse_url(origin, scheme);
  RemoteNode node;
  node.options_ = std::move(options);
  if (!server || server->host.empty() || (!tls && !node.trusts<PublicAuthorities>()))
    return {Errc::config, "the gateway's address must look like https://HOST[:PORT]"};
  node.server_ = {server->host, server->port.value_or(tls ? 443 : 80)};
  node.host_header_ = origin.substr(scheme.size());
  node.prefix_ = node.options_.url.substr(origin.size());
  if (tls) DUNLIN_TRY(node.set_up_tls());
  return node;
}

Result<Answer> RemoteNode::send_to_any(Options options, std::vector<std::string>& urls,
                                       const Request& request) {
  constexpr std::size_t kAnswerBytesMax = 64 << 20;
  Error all{Errc::not_connected, ""};
  for (auto url = urls.begin(); url != urls.end() && !request.stop.stop_requested(); ++url) {
    options.url = *url;
    DUNLIN_ASSIGN(RemoteNode node, open(options));
    Answer answer;
    const Result<void> sent =
        node.send(request, answer, [&] { return answer.body.size() < kAnswerBytesMax; });
    if (sent.ok()) {
      std::rotate(urls.begin(), url, url + 1);
      return answer;
    }
    all.context += (all.context.empty() ? "" : "; ") + sent.error().context;
  }
  return all;
}

Result<void> RemoteNode::set_up_tls() {
  tls_.reset(SSL_CTX_new(TLS_client_method()), SSL_CTX_free);
  DUNLIN_CHECK(tls_ && SSL_CTX_set_min_proto_version(tls_.get(), TLS1_2_VERSION) == 1);
  if (trusts<PublicAuthorities>()) SSL_CTX_set_default_verify_paths(tls_.get());
  if (const FleetGateway* const fleet = trusts<FleetGateway>()) {
    const Bytes& der = fleet->authority.der();
    const unsigned char* at = der.data();
    const Owned<X509, X509_free> root(d2i_X509(nullptr, &at, static_cast<long>(der.size())));
    if (!root || X509_STORE_add_cert(SSL_CTX_get_cert_store(tls_.get()), root.get()) != 1)
      return {Errc::invalid_argument, "cannot parse the authority's certificate"};
  }
  if (trusts<PublicAuthorities>() || trusts<FleetGateway>())
    SSL_CTX_set_verify(tls_.get(), SSL_VERIFY_PEER, nullptr);
  const std::string& certificate = options_.certificate_file;
  if (!certificate.empty() &&
      (SSL_CTX_use_certificate_file(tls_.get(), certificate.c_str(), SSL_FILETYPE_PEM) != 1 ||
       SSL_CTX_use_PrivateKey_file(tls_.get(), options_.key_file.c_str(), SSL_FILETYPE_PEM) != 1))
    return {Errc::invalid_argument, "cannot read the certificate " + certificate + " and its key"};
  return {};
}

Result<void> RemoteNode::shake_hands(SSL* session) {
  const char* const host = server_.host.c_str();
  if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(session), host) != 1 &&
      SSL_set1_host(session, host) != 1)
    return {Errc::config, "invalid host name"};
  // The reserved name asks a gateway for the fleet's certificate instead of its owner's.
  const bool of_fleet = trusts<FleetGateway>() || trusts<Anybody>();
  const char* const name = of_fleet ? security::kGatewayServerName : host;
  SSL_set_tlsext_host_name(session, name);
  ERR_clear_error();
  if (SSL_connect(session) == 1) return check_server(session);
  const long verdict = SSL_get_verify_result(session);
  if (trusts<PublicAuthorities>() && verdict != X509_V_OK)
    return Error{Errc::untrusted,
                 "it shows no certificate that this machine trusts; check the address, and run "
                 "`dunlin login`",
                 kUnknownServer};
  return failed_handshake(trusts<FleetGateway>() ? verdict : X509_V_OK);
}

// Checks what OpenSSL does not know: a pinned key, and the role in the fleet.
Result<void> RemoteNode::check_server(const SSL* session) {
  const X509* const certificate = SSL_get0_peer_certificate(session);
  if (certificate == nullptr) return {Errc::untrusted, "it shows no certificate"};
  fingerprint_ = http::key_fingerprint(certificate);
  const PinnedKey* const pin = trusts<PinnedKey>();
  if (pin != nullptr && (fingerprint_.empty() || fingerprint_ != pin->fingerprint))
    return Error{Errc::untrusted,
                 "it does not show the expected key; check the address, and run `dunlin login`",
                 kUnknownServer};
  const FleetGateway* const fleet = trusts<FleetGateway>();
  if (fleet == nullptr) return {};
  unsigned char* der = nullptr;
  const int size = i2d_X509(certificate, &der);
  const auto shown =
      security::Certificate::from_der({der, static_cast<std::size_t>(std::max(size, 0))});
  OPENSSL_free(der);
  if (!shown.ok() || !shown->member() || shown->member()->role != "gateway")
    return {Errc::untrusted, "it shows the certificate of a member that is no gateway"};
  if (fleet->revoked.contains(shown->node())) return {Errc::untrusted, "it is revoked"};
  if (fleet->only && shown->node() != *fleet->only)
    return {Errc::untrusted, "it is another gateway of the fleet"};
  hosts_ = shown->hosts();
  return {};
}

Result<void> RemoteNode::send(Request request, Answer& answer,
                              const std::function<bool()>& on_body) {
  DUNLIN_ASSIGN(const std::optional<Proxy> proxy,
                options_.proxies.choose(server_, tls_ != nullptr));
  const Result<FileDescriptor> socket = dial(server_, proxy, kStepTimeout);
  if (!socket.ok())
    return Error{socket.error().code,
                 "cannot connect to " + options_.url + ": " + socket.error().context, kNotRunning};
  tune(socket->get(), 0, 0);  // Nagle's algorithm would delay the request by a round trip
  const std::string name = options_.url + (proxy ? " through the proxy " + proxy->address() : "");
  BIO* const plain = BIO_new_socket(socket->get(), BIO_NOCLOSE);
  const Owned<BIO, BIO_free_all> bio(tls_ ? BIO_push(BIO_new_ssl(tls_.get(), 1), plain) : plain);
  if (tls_) {
    SSL* session = nullptr;
    BIO_get_ssl(bio.get(), &session);
    DUNLIN_CHECK(session != nullptr);
    if (const Result<void> shaken = shake_hands(session); !shaken.ok())
      return Error{shaken.error().code, name + ": " + shaken.error().context,
                   shaken.error().reason};
  }
  const auto write = [&](std::string_view bytes) {
    const int size = static_cast<int>(std::min<std::size_t>(bytes.size(), 16 << 10));
    return transfer(bio.get(), options_.deadline,
                    [&] { return BIO_write(bio.get(), bytes.data(), size); });
  };
  const auto read = [&](std::span<char> room) {
    const int size = static_cast<int>(room.size());
    return transfer(bio.get(), options_.deadline,
                    [&] { return BIO_read(bio.get(), room.data(), size); });
  };
  request.target.insert(0, prefix_);
  request.headers.try_emplace("Content-Type", "application/json");
  if (exchange({write, read}, host_header_, request, answer, on_body)) return {};
  return no_answer(name);
}

}  // namespace dunlin::client
