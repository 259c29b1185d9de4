#pragma once

#include <openssl/types.h>

#include <array>
#include <chrono>
#include <filesystem>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "dunlin/bytes.h"

namespace dunlin::http {

// Paths of PEM files: the server's certificate and key, and the authority that signs the clients'
// certificates. Without an authority, the server asks for none.
struct TlsFiles {
  std::string certificate;
  std::string key;
  std::string authority;
  // An optional second certificate, for all clients that ask for one of its host names.
  std::string own_certificate = {}, own_key = {};
};

struct TlsFree {
  void operator()(SSL* ssl) const;
};
using TlsSession = std::unique_ptr<SSL, TlsFree>;

// TLS 1.2 or newer with OpenSSL, which the MQTT library links anyway. The server asks for a client
// certificate only under security::kGatewayServerName, because browsers would show a dialog. A
// client without one is anonymous, and one from another issuer is refused. Thread-safe.
class TlsContext {
 public:
  // Returns `io` when a file cannot be read, `untrusted` when key and certificate do not match.
  static Result<std::unique_ptr<TlsContext>> load(TlsFiles files);
  // Returns the server side of a connected socket, before the handshake; null if out of memory.
  // Reloads changed PEM files at most once a second, but only if the new key and certificate match.
  TlsSession session(int fd);
  // Returns key_fingerprint() of each certificate that the server presents.
  std::vector<std::string> fingerprints();

 private:
  using Times = std::array<std::filesystem::file_time_type, 5>;

  explicit TlsContext(TlsFiles files) : files_(std::move(files)) {}
  Times changed() const;
  Result<void> read();
  static int choose_certificate(SSL* session, int* alert, void* context);

  const TlsFiles files_;
  std::mutex mutex_;
  std::shared_ptr<SSL_CTX> default_, for_members_, own_;  // the last two may be null
  Times read_;                                            // modification times of the loaded files
  std::chrono::steady_clock::time_point looked_{};
};

// Returns the files https.crt and https.key in `folder`. Makes a self-signed certificate if the
// present one is missing, lacks one of `hosts`, or expires within 90 days. The key stays the same.
// `write` must store a private file.
Result<TlsFiles> self_signed_files(const std::string& folder, const std::vector<std::string>& hosts,
                                   Result<void> (*write)(const std::string& path,
                                                         std::string_view text));

// Returns the SHA-256 of a certificate's public key as hex text; "" after an error.
std::string key_fingerprint(const X509* certificate);

// Returns the client's certificate as DER; empty if it presented none.
Bytes client_certificate(const SSL& session);

}  // namespace dunlin::http
