#include "common/node/transport/mqtt/broker_role.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <atomic>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/owned.h"
#include "common/node/transport/mqtt/tcp_sockets.h"

namespace dunlin {

namespace {

std::atomic<std::uint16_t> checked_port = 0;  // 0 while no BrokerRoleCheck lives
std::atomic<bool> role_passed = false;

int verify_chain_and_role(X509_STORE_CTX* chain, void*) {
  const int verified = X509_verify_cert(chain);
  const auto* const tls = static_cast<const SSL*>(
      X509_STORE_CTX_get_ex_data(chain, SSL_get_ex_data_X509_STORE_CTX_idx()));
  const std::uint16_t port = checked_port;
  if (verified <= 0 || port == 0 || tls == nullptr || SSL_is_server(tls) != 0 ||
      peer_port_of(SSL_get_fd(tls)) != port)
    return verified;
  if (!check_broker_role(tls, X509_STORE_CTX_get0_cert(chain)).ok()) {
    X509_STORE_CTX_set_error(chain, X509_V_ERR_INVALID_PURPOSE);
    return 0;
  }
  role_passed = true;
  return verified;
}

// Paho has no callback for the server's certificate, and hides its SSL_CTX. But OpenSSL calls this
// function for each new SSL_CTX, once it is registered as the constructor of application data.
void on_new_context(void* context, void*, CRYPTO_EX_DATA*, int, long, void*) {
  if (checked_port != 0)
    SSL_CTX_set_cert_verify_callback(static_cast<SSL_CTX*>(context), verify_chain_and_role,
                                     nullptr);
}

// Returns ROLE/NAME of each name dunlin://FLEET/CELL/ROLE/NAME in a certificate.
std::vector<std::string> member_names_in(X509* certificate) {
  std::vector<std::string> found;
  const Owned<GENERAL_NAMES, GENERAL_NAMES_free> names(static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_URI) continue;
    std::string_view uri(
        reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.uniformResourceIdentifier)),
        static_cast<std::size_t>(ASN1_STRING_length(name->d.uniformResourceIdentifier)));
    if (!uri.starts_with("dunlin://")) continue;
    for (int slashes = 0; slashes < 4; ++slashes) uri.remove_prefix(uri.find('/') + 1);
    found.emplace_back(uri);
  }
  return found;
}

// Returns null at the end of the file, and for a file that is not open.
Owned<X509, X509_free> next_certificate_in(const Owned<BIO, BIO_free>& file) {
  return Owned<X509, X509_free>(file ? PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr)
                                     : nullptr);
}

}  // namespace

bool is_for_fleet_broker(const TransportOptions& options) {
  if (options.cert_file.empty() || options.ca_file.empty()) return false;
  const Owned<BIO, BIO_free> own_file(BIO_new_file(options.cert_file.c_str(), "r")),
      trusted(BIO_new_file(options.ca_file.c_str(), "r"));
  const auto own = next_certificate_in(own_file);
  bool found = false;
  if (own && !member_names_in(own.get()).empty()) {
    while (const auto each = next_certificate_in(trusted))
      found = found || X509_check_issued(each.get(), own.get()) == X509_V_OK;
  }
  ERR_clear_error();
  return found;
}

Result<void> check_broker_role(const SSL* session, X509* certificate) {
  const X509* const own = SSL_get_certificate(session);
  if (own != nullptr && X509_cmp(own, certificate) == 0) return {};
  for (const std::string& name : member_names_in(certificate)) {
    if (!name.starts_with("broker/"))
      return {Errc::untrusted, "the server shows the certificate of a member that is no broker"};
  }
  return {};
}

BrokerRoleCheck::BrokerRoleCheck(std::uint16_t port) {
  [[maybe_unused]] static const int registered =
      SSL_CTX_get_ex_new_index(0, nullptr, on_new_context, nullptr, nullptr);
  role_passed = false;
  checked_port = port;
}

BrokerRoleCheck::~BrokerRoleCheck() {
  checked_port = 0;
}

bool BrokerRoleCheck::passed() const {
  return role_passed;
}

}  // namespace dunlin
