#pragma once

#include <openssl/x509.h>

#include <memory>
#include <set>

#include "common/security/certificate.h"

namespace httplib {
class Client;
}

namespace dunlin::cli {

// Makes an HTTPS client accept only the gateways of one authority. httplib would add the system's
// authorities to any certificate store that we give it, and knows no roles.
class Trust {
 public:
  // Gateways in `revoked` are refused, too.
  static Result<Trust> make(const security::Certificate& authority, std::set<NodeId> revoked = {});
  // Configures a client. This object must outlive the client.
  void give(httplib::Client& client) const;

 private:
  struct Free {
    void operator()(STACK_OF(X509) * stack) const { sk_X509_pop_free(stack, X509_free); }
  };
  static int verify(X509_STORE_CTX* chain, void* trust);

  std::unique_ptr<STACK_OF(X509), Free> alone_;
  std::set<NodeId> revoked_;
};

}  // namespace dunlin::cli
