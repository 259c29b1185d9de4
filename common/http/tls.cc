#include "common/http/tls.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <array>

#include "common/base/owned.h"
#include "common/base/sha256.h"
#include "common/base/telemetry/log.h"
#include "common/security/reserved_names.h"

namespace dunlin::http {

namespace {

Error failed(Errc code, const std::string& what) {
  std::array<char, 256> text{};
  ERR_error_string_n(ERR_get_error(), text.data(), text.size());
  ERR_clear_error();
  return {code, what + ": " + text.data()};
}

Result<std::shared_ptr<SSL_CTX>> make(const TlsFiles& files) {
  ERR_clear_error();
  const std::shared_ptr<SSL_CTX> context(SSL_CTX_new(TLS_server_method()), SSL_CTX_free);
  if (!context || SSL_CTX_set_min_proto_version(context.get(), TLS1_2_VERSION) != 1)
    return failed(Errc::io, "TLS");
  SSL_CTX_set_options(context.get(), SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET);
  SSL_CTX_set_session_cache_mode(context.get(), SSL_SESS_CACHE_OFF);
  SSL_CTX_set_mode(context.get(), SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);
  if (SSL_CTX_use_certificate_chain_file(context.get(), files.certificate.c_str()) != 1)
    return failed(Errc::io, files.certificate);
  if (SSL_CTX_use_PrivateKey_file(context.get(), files.key.c_str(), SSL_FILETYPE_PEM) != 1)
    return failed(Errc::untrusted, files.key);
  if (SSL_CTX_check_private_key(context.get()) != 1)
    return failed(Errc::untrusted, files.key + " is not the key of " + files.certificate);
  if (files.authority.empty()) return context;
  if (SSL_CTX_load_verify_locations(context.get(), files.authority.c_str(), nullptr) != 1)
    return failed(Errc::io, files.authority);
  SSL_CTX_set_client_CA_list(context.get(), SSL_load_client_CA_file(files.authority.c_str()));
  return context;
}

bool has_name(const SSL_CTX& context, const char* host) {
  return X509_check_host(SSL_CTX_get0_certificate(&context), host, 0, 0, nullptr) == 1;
}

bool is_ip_address(const std::string& host) {
  return Owned<ASN1_OCTET_STRING, ASN1_OCTET_STRING_free>(a2i_IPADDRESS(host.c_str())) != nullptr;
}

bool is_still_good(X509* certificate, const EVP_PKEY* key, const std::vector<std::string>& hosts) {
  int days = 0, seconds = 0;
  return X509_check_private_key(certificate, key) == 1 &&
         ASN1_TIME_diff(&days, &seconds, nullptr, X509_get0_notAfter(certificate)) == 1 &&
         days >= 90 && std::ranges::all_of(hosts, [&](const std::string& host) {
           return 1 == (is_ip_address(host)
                            ? X509_check_ip_asc(certificate, host.c_str(), 0)
                            : X509_check_host(certificate, host.c_str(), 0, 0, nullptr));
         });
}

// Apple's devices want alternative names, the usage serverAuth, and at most 825 days. Firefox
// refuses a serial number that it has seen on another certificate.
bool self_sign(X509* made, EVP_PKEY* key, const std::vector<std::string>& hosts) {
  std::string names;
  for (const std::string& host : hosts)
    names += std::string(names.empty() ? "" : ",") + (is_ip_address(host) ? "IP:" : "DNS:") + host;
  const auto extend = [&](int id, const char* value) {
    const Owned<X509_EXTENSION, X509_EXTENSION_free> extension(
        X509V3_EXT_conf_nid(nullptr, nullptr, id, value));
    return extension != nullptr && X509_add_ext(made, extension.get(), -1) == 1;
  };
  const Owned<BIGNUM, BN_free> serial(BN_new());
  X509_NAME* const name = X509_get_subject_name(made);
  return serial && BN_rand(serial.get(), 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
         BN_to_ASN1_INTEGER(serial.get(), X509_get_serialNumber(made)) &&
         X509_set_version(made, X509_VERSION_3) == 1 &&
         X509_time_adj_ex(X509_getm_notBefore(made), -1, 0, nullptr) &&
         X509_time_adj_ex(X509_getm_notAfter(made), 820, 0, nullptr) &&
         X509_NAME_add_entry_by_txt(name, "CN", MBSTRING_ASC,
                                    reinterpret_cast<const unsigned char*>("Dunlin"), -1, -1,
                                    0) == 1 &&
         X509_set_issuer_name(made, name) == 1 && X509_set_pubkey(made, key) == 1 &&
         extend(NID_subject_alt_name, names.c_str()) && extend(NID_ext_key_usage, "serverAuth") &&
         extend(NID_basic_constraints, "critical,CA:FALSE") &&
         X509_sign(made, key, EVP_sha256()) > 0;
}

// Empties a memory buffer, and returns its text.
std::string drain_pem(BIO* buffer) {
  std::string text(BIO_ctrl_pending(buffer), ' ');
  BIO_read(buffer, text.data(), static_cast<int>(text.size()));
  return text;
}

}  // namespace

Result<TlsFiles> self_signed_files(const std::string& folder, const std::vector<std::string>& hosts,
                                   Result<void> (*write)(const std::string& path,
                                                         std::string_view text)) {
  TlsFiles files{folder + "/https.crt", folder + "/https.key", ""};
  const Owned<BIO, BIO_free> old_key(BIO_new_file(files.key.c_str(), "r")),
      old(BIO_new_file(files.certificate.c_str(), "r")), pem(BIO_new(BIO_s_mem()));
  Owned<EVP_PKEY, EVP_PKEY_free> key(
      old_key ? PEM_read_bio_PrivateKey(old_key.get(), nullptr, nullptr, nullptr) : nullptr);
  const Owned<X509, X509_free> present(
      old && key ? PEM_read_bio_X509(old.get(), nullptr, nullptr, nullptr) : nullptr),
      made(X509_new());
  if (present && is_still_good(present.get(), key.get(), hosts)) return files;
  ERR_clear_error();
  if (!key) {
    key.reset(EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256"));
    if (!key ||
        PEM_write_bio_PrivateKey(pem.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) != 1)
      return failed(Errc::io, files.key);
    DUNLIN_TRY(write(files.key, drain_pem(pem.get())));
  }
  if (!made || !self_sign(made.get(), key.get(), hosts) ||
      PEM_write_bio_X509(pem.get(), made.get()) != 1)
    return failed(Errc::io, files.certificate);
  // On a full disk, the gateway starts with the present certificate.
  const Result<void> written = write(files.certificate, drain_pem(pem.get()));
  if (!written.ok() && !present) return written.error();
  if (written.ok()) telemetry::info("certificate_made", {{"file", files.certificate}});
  return files;
}

std::string key_fingerprint(const X509* certificate) {
  unsigned char* der = nullptr;
  const int size = i2d_X509_PUBKEY(X509_get_X509_PUBKEY(certificate), &der);
  if (size <= 0) return "";
  const Bytes key(der, der + size);
  OPENSSL_free(der);
  return to_hex(sha256(key));
}

std::vector<std::string> TlsContext::fingerprints() {
  const std::lock_guard lock(mutex_);
  std::vector<std::string> all;
  for (const SSL_CTX* const each : {default_.get(), own_.get()}) {
    if (each != nullptr) all.push_back(key_fingerprint(SSL_CTX_get0_certificate(each)));
  }
  return all;
}

void TlsFree::operator()(SSL* ssl) const {
  SSL_free(ssl);
}

Result<std::unique_ptr<TlsContext>> TlsContext::load(TlsFiles files) {
  std::unique_ptr<TlsContext> context(new TlsContext(std::move(files)));
  DUNLIN_TRY(context->read());
  return context;
}

TlsContext::Times TlsContext::changed() const {
  std::error_code none;
  return {std::filesystem::last_write_time(files_.certificate, none),
          std::filesystem::last_write_time(files_.key, none),
          std::filesystem::last_write_time(files_.authority, none),
          std::filesystem::last_write_time(files_.own_certificate, none),
          std::filesystem::last_write_time(files_.own_key, none)};
}

Result<void> TlsContext::read() {
  // Get the modification times before reading the files, so that we notice a change in between.
  const Times times = changed();
  DUNLIN_ASSIGN(default_, make({files_.certificate, files_.key, ""}));
  SSL_CTX_set_tlsext_servername_callback(default_.get(), choose_certificate);
  SSL_CTX_set_tlsext_servername_arg(default_.get(), this);
  if (!files_.authority.empty()) {
    DUNLIN_ASSIGN(for_members_, make(files_));
  }
  if (!files_.own_certificate.empty()) {
    DUNLIN_ASSIGN(own_, make({files_.own_certificate, files_.own_key, ""}));
  }
  read_ = times;
  return {};
}

int TlsContext::choose_certificate(SSL* session, int*, void* context) {
  TlsContext& self = *static_cast<TlsContext*>(context);
  const char* const host = SSL_get_servername(session, TLSEXT_NAMETYPE_host_name);
  if (host == nullptr) return SSL_TLSEXT_ERR_OK;
  const std::lock_guard lock(self.mutex_);
  if (self.for_members_ && std::string_view(host) == security::kGatewayServerName) {
    SSL_set_SSL_CTX(session, self.for_members_.get());
    SSL_set_verify(session, SSL_VERIFY_PEER, nullptr);
    SSL_set_verify_depth(session, 1);
  } else if (self.own_ && has_name(*self.own_, host)) {
    SSL_set_SSL_CTX(session, self.own_.get());
  }
  return SSL_TLSEXT_ERR_OK;
}

TlsSession TlsContext::session(int fd) {
  std::shared_ptr<SSL_CTX> context;
  {
    const std::lock_guard lock(mutex_);
    const auto now = std::chrono::steady_clock::now();
    if (now - looked_ >= std::chrono::seconds(1)) {
      looked_ = now;
      if (changed() != read_) {
        const Result<void> done = read();
        if (!done.ok())
          telemetry::warn("certificate_not_read", {{"error", done.error().message()}});
        if (done.ok()) telemetry::info("certificate_read", {{"file", files_.certificate}});
      }
    }
    context = default_;
  }
  // OpenSSL keeps the context alive as long as the session, even if we reload the certificates.
  TlsSession session(SSL_new(context.get()));
  if (session == nullptr || SSL_set_fd(session.get(), fd) != 1) return nullptr;
  SSL_set_accept_state(session.get());
  return session;
}

Bytes client_certificate(const SSL& session) {
  const Owned<X509, X509_free> shown(SSL_get1_peer_certificate(&session));
  if (shown == nullptr) return {};
  const int size = i2d_X509(shown.get(), nullptr);
  if (size <= 0) return {};
  Bytes der(static_cast<std::size_t>(size));
  unsigned char* out = der.data();
  i2d_X509(shown.get(), &out);
  return der;
}

}  // namespace dunlin::http
