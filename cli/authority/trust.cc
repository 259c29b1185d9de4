#include "cli/authority/trust.h"

#include <httplib.h>
#include <openssl/ssl.h>

#include "common/base/check.h"
#include "common/security/reserved_names.h"

namespace dunlin::cli {

int Trust::verify(X509_STORE_CTX* chain, void* trust) {
  const Trust& self = *static_cast<const Trust*>(trust);
  X509_STORE_CTX_set0_trusted_stack(chain, self.alone_.get());
  if (const int verified = X509_verify_cert(chain); verified <= 0) return verified;
  unsigned char* der = nullptr;
  const int size = i2d_X509(X509_STORE_CTX_get0_cert(chain), &der);
  const auto shown =
      security::Certificate::from_der({der, static_cast<std::size_t>(std::max(size, 0))});
  OPENSSL_free(der);
  if (shown.ok() && shown->member() && shown->member()->role == "gateway" &&
      !self.revoked_.contains(shown->node()))
    return 1;
  X509_STORE_CTX_set_error(chain, X509_V_ERR_CERT_REJECTED);
  return 0;
}

Result<Trust> Trust::make(const security::Certificate& authority, std::set<NodeId> revoked) {
  const unsigned char* at = authority.der().data();
  X509* const certificate = d2i_X509(nullptr, &at, static_cast<long>(authority.der().size()));
  if (certificate == nullptr) return {Errc::malformed, "cannot parse the authority's certificate"};
  Trust trust;
  trust.revoked_ = std::move(revoked);
  trust.alone_.reset(sk_X509_new_null());
  DUNLIN_CHECK(trust.alone_ && sk_X509_push(trust.alone_.get(), certificate) > 0);
  return trust;
}

void Trust::give(httplib::Client& client) const {
  client.enable_server_certificate_verification(true);
  SSL_CTX_set_cert_verify_callback(client.ssl_context(), verify, const_cast<Trust*>(this));
  // httplib has no setting for the server name. It still verifies the host of the URL.
  SSL_CTX_set_info_callback(client.ssl_context(), [](const SSL* session, int event, int) {
    if (event == SSL_CB_HANDSHAKE_START)
      SSL_set_tlsext_host_name(const_cast<SSL*>(session), security::kGatewayServerName);
  });
}

}  // namespace dunlin::cli
