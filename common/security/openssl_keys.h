#pragma once

#include <openssl/err.h>
#include <openssl/evp.h>

#include "common/base/owned.h"
#include "common/security/keys.h"

// Converts keys and signatures between our forms and those of OpenSSL. Thread-safe.
namespace dunlin::security {

using OpensslKey = Owned<EVP_PKEY, EVP_PKEY_free>;

// Makes an error, and clears OpenSSL's error queue, which would mislead the thread's next TLS call.
inline Error failed(Errc code, const std::string& what) {
  ERR_clear_error();
  return {code, what};
}

// Returns a copy of a key pair. Errors: `io`.
Result<OpensslKey> openssl_private_key(const NodeKey& key);
// Returns null unless `der` is a point on P-256 in the form of public_key.h.
OpensslKey openssl_public_key(ByteView der);
// Converts an ECDSA signature to the low-s form that a Verifier takes. Errors: `malformed`.
Result<Signature> signature_from_der(ByteView der);

}  // namespace dunlin::security
