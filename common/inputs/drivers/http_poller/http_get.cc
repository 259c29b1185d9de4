#include "common/inputs/drivers/http_poller/http_get.h"

#include <glob.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>

#include "common/base/config/definition.h"
#include "common/base/owned.h"
#include "common/base/text/text.h"
#include "common/formats/text.h"
#include "common/http/poller_mark.h"

namespace dunlin::inputs {

namespace {

// A connection with or without TLS, which ends at a deadline or after too many bytes.
class PolledConnection {
 public:
  PolledConnection(FileDescriptor socket, const Waiter& waiter, Waiter::Deadline deadline)
      : socket_(std::move(socket)), waiter_(waiter), deadline_(deadline) {}

  Result<void> handshake(const PolledUrl& url) {
    const Owned<SSL_CTX, SSL_CTX_free> context(SSL_CTX_new(TLS_client_method()));
    if (context == nullptr) return {Errc::io, "no memory for TLS"};
    SSL_CTX_set_min_proto_version(context.get(), TLS1_2_VERSION);
    SSL_CTX_set_options(context.get(), SSL_OP_IGNORE_UNEXPECTED_EOF);  // as small devices close
    if (url.fingerprint.empty()) load_authorities(context.get());
    tls_.reset(SSL_new(context.get()));
    if (tls_ == nullptr || SSL_set_fd(tls_.get(), socket_.get()) != 1)
      return {Errc::io, "no memory for TLS"};
    const char* const host = url.server.host.c_str();
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls_.get()), host) != 1) {
      if (SSL_set1_host(tls_.get(), host) != 1) return {Errc::config, "invalid host name"};
      SSL_set_tlsext_host_name(tls_.get(), host);
    }
    if (retry(POLLIN, [&] { return SSL_connect(tls_.get()); }) > 0) return check_certificate(url);
    return error_.value_or(Error{Errc::not_connected, "the TLS handshake failed"});
  }

  std::size_t send(std::string_view bytes) {
    return retry(POLLOUT, [&] {
      return tls_ ? SSL_write(tls_.get(), bytes.data(), static_cast<int>(bytes.size()))
                  : ::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
    });
  }

  std::size_t receive(std::span<char> room) {
    if (received_ > 2 * kPolledBytesMax) {  // also bounds headers and the frames of chunks
      error_ = Error{Errc::too_large, "the answer is longer than 256 KiB"};
      return 0;
    }
    const std::size_t size = retry(POLLIN, [&] {
      return tls_ ? SSL_read(tls_.get(), room.data(), static_cast<int>(room.size()))
                  : ::recv(socket_.get(), room.data(), room.size(), 0);
    });
    received_ += size;
    return size;
  }

  // Returns why the connection has ended, unless the server has closed it in good order.
  const std::optional<Error>& error() const { return error_; }

 private:
  // The folder has a file for each authority. Parsing the bundle takes a megabyte at each request.
  static void load_authorities(SSL_CTX* context) {
    const std::string hashed = X509_get_default_cert_dir() + std::string("/????????.0");
    glob_t found{};
    const bool has_folder = ::glob(hashed.c_str(), GLOB_NOSORT, nullptr, &found) == 0;
    ::globfree(&found);
    SSL_CTX_set_default_verify_dir(context);
    if (!has_folder || std::getenv(X509_get_default_cert_file_env()) != nullptr)
      SSL_CTX_set_default_verify_file(context);
  }

  // Runs before the first byte of the request, so a stranger never gets the password.
  Result<void> check_certificate(const PolledUrl& url) const {
    const X509* const certificate = SSL_get0_peer_certificate(tls_.get());
    Bytes digest(32);
    if (certificate == nullptr ||
        X509_digest(certificate, EVP_sha256(), digest.data(), nullptr) != 1)
      return {Errc::untrusted, "the server shows no certificate"};
    const long verdict = SSL_get_verify_result(tls_.get());
    if (url.fingerprint.empty() ? verdict == X509_V_OK : url.fingerprint == to_hex(digest))
      return {};
    const std::string why =
        url.fingerprint.empty() ? X509_verify_cert_error_string(verdict) : "it has changed";
    return {Errc::untrusted, "the certificate is not trusted (" + why +
                                 "); if it is the device's own, set fingerprint = \"" +
                                 to_hex(digest) + "\""};
  }

  // Repeats a call that would block. Returns its count, or 0 after the end or an error.
  std::size_t retry(short events, const std::function<ssize_t()>& call) {
    while (Waiter::Deadline::clock::now() < deadline_ && !waiter_.stopped()) {
      ERR_clear_error();
      const ssize_t result = call();
      if (result > 0) return static_cast<std::size_t>(result);
      const int cause = tls_ ? SSL_get_error(tls_.get(), static_cast<int>(result)) : 0;
      if (tls_ ? cause == SSL_ERROR_ZERO_RETURN : result == 0) return 0;
      if (cause == SSL_ERROR_WANT_READ || cause == SSL_ERROR_WANT_WRITE) {
        events = cause == SSL_ERROR_WANT_READ ? POLLIN : POLLOUT;
      } else if (tls_ || (errno != EAGAIN && errno != EINTR)) {
        const char* const reason = ERR_reason_error_string(ERR_peek_last_error());
        error_ = Error{Errc::not_connected, reason ? "TLS: " + std::string(reason)
                                                   : "the server has broken the connection"};
        return 0;
      }
      waiter_.ready(socket_.get(), events, deadline_);
    }
    error_ = Error{Errc::timeout, "no whole answer within the `timeout`"};
    return 0;
  }

  const FileDescriptor socket_;
  const Waiter& waiter_;
  const Waiter::Deadline deadline_;
  Owned<SSL, SSL_free> tls_;
  std::size_t received_ = 0;
  std::optional<Error> error_;
};

// Returns a parameter of a challenge such as `Digest realm="x", algorithm=MD5`, with its escapes.
std::string challenge_parameter(std::string_view text, std::string_view wanted) {
  text.remove_prefix(std::min(text.find(' '), text.size()));
  while (text.find('=') != text.npos) {
    const std::string name = lower(formats::without_blanks(text.substr(0, text.find('='))));
    text = formats::without_blanks(text.substr(text.find('=') + 1));
    const bool quoted = text.starts_with('"');
    std::size_t end = quoted ? 1 : 0;
    while (end < text.size() && text[end] != (quoted ? '"' : ','))
      end += text[end] == '\\' ? 2u : 1u;
    if (name == wanted)
      return std::string(quoted ? text.substr(1, end - 1)
                                : formats::without_blanks(text.substr(0, end)));
    text.remove_prefix(std::min(text.find(',', end), text.size() - 1) + 1);
  }
  return "";
}

}  // namespace

Result<PolledUrl> PolledUrl::parse(std::string_view url) {
  PolledUrl out;
  out.tls = url.starts_with("https://");
  const std::string_view scheme = out.tls ? "https://" : "http://";
  url = url.substr(0, url.find('#'));
  const std::string_view origin = url.substr(0, url.find_first_of("/?", scheme.size()));
  const std::string_view target = url.substr(origin.size());
  if (config::has_login(url)) return {Errc::config, config::kLoginInUrl};
  const std::optional<HostPort> at = HostPort::parse_url(origin, scheme);
  if (!at || at->host.empty() || at->port == 0)
    return {Errc::config, "should be such as \"http://192.168.1.30/status\""};
  out.server = {at->host, at->port.value_or(out.tls ? 443 : 80)};
  out.host = origin.substr(scheme.size());
  if (target.starts_with('?')) out.target = "/";
  for (const char c : target) {
    const bool plain = c > ' ' && c < 0x7f && c != '"' && c != '\\';
    out.target += plain ? std::string(1, c) : "%" + to_hex(Bytes{static_cast<std::uint8_t>(c)});
  }
  return out;
}

Result<client::Answer> http_get(const PolledUrl& url, const std::string& authorization,
                                const Waiter& waiter, Waiter::Deadline deadline) {
  DUNLIN_ASSIGN(FileDescriptor socket, waiter.connect(url.server, deadline));
  PolledConnection connection(std::move(socket), waiter, deadline);
  if (url.tls) DUNLIN_TRY(connection.handshake(url));
  client::Request request{"GET", url.target};
  request.headers = {{http::kPollerHeader, "1"}, {"User-Agent", "dunlin"}, {"Accept", "*/*"}};
  if (!authorization.empty()) request.headers["Authorization"] = authorization;
  client::Answer answer;
  const auto length = [&]() -> std::optional<std::size_t> {
    const auto header = answer.headers.find("content-length");
    if (header == answer.headers.end() || answer.headers.contains("transfer-encoding")) return {};
    return number_from<std::size_t>(formats::without_blanks(header->second));
  };
  const auto wants_more = [&] {
    return answer.body.size() < length().value_or(SIZE_MAX) &&
           answer.body.size() <= kPolledBytesMax;
  };
  const client::Wire wire{std::bind_front(&PolledConnection::send, &connection),
                          std::bind_front(&PolledConnection::receive, &connection)};
  const bool whole = client::exchange(wire, url.host, request, answer, wants_more);
  if (answer.body.size() > kPolledBytesMax)
    return {Errc::too_large, "the answer is longer than 256 KiB"};
  if (whole) {
    answer.body.resize(std::min(answer.body.size(), length().value_or(SIZE_MAX)));
    return answer;
  }
  if (connection.error()) return *connection.error();
  if (answer.status == 0) return {Errc::malformed, "the server does not answer with HTTP"};
  if (answer.headers.contains("content-length") || answer.headers.contains("transfer-encoding"))
    return {Errc::truncated, "the answer is cut off"};
  return answer;  // without a length, the end of the connection ends the body
}

std::string HttpLogin::basic() const {
  const std::string pair = username + ":" + password;
  Bytes encoded(2 * pair.size() + 4);
  const int size =
      EVP_EncodeBlock(encoded.data(), as_bytes(pair).data(), static_cast<int>(pair.size()));
  return "Basic " + std::string(encoded.begin(), encoded.begin() + size);
}

Result<std::string> HttpLogin::digest(std::string_view challenge, const std::string& target,
                                      const std::string& client_nonce) const {
  const auto given = [&](const char* name) { return challenge_parameter(challenge, name); };
  const std::string algorithm = lower(given("algorithm"));
  const bool md5 = algorithm.empty() || algorithm == "md5";
  if ((!md5 && algorithm != "sha-256") || challenge.find('\n') != challenge.npos)
    return {Errc::unsupported, "the server wants a Digest login with neither MD5 nor SHA-256"};
  const auto hash = [&](const std::string& text) {
    Bytes digest(md5 ? 16 : 32);
    EVP_Digest(text.data(), text.size(), digest.data(), nullptr, md5 ? EVP_md5() : EVP_sha256(),
               nullptr);
    return to_hex(digest);
  };
  const bool counted = !given("qop").empty();
  const std::string response =
      hash(hash(username + ":" + given("realm") + ":" + password) + ":" + given("nonce") + ":" +
           (counted ? "00000001:" + client_nonce + ":auth:" : "") + hash("GET:" + target));
  std::string header = "Digest username=\"" + username + "\", realm=\"" + given("realm") +
                       "\", nonce=\"" + given("nonce") + "\", uri=\"" + target + "\", response=\"" +
                       response + "\"";
  if (!algorithm.empty()) header += ", algorithm=" + given("algorithm");
  if (counted) header += ", qop=auth, nc=00000001, cnonce=\"" + client_nonce + "\"";
  if (!given("opaque").empty()) header += ", opaque=\"" + given("opaque") + "\"";
  return header;
}

}  // namespace dunlin::inputs
