#include <openssl/ec.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include "common/base/owned.h"
#include "common/base/sha256.h"
#include "common/security/keys.h"

namespace dunlin::security {

namespace {

using SigningContext = Owned<EVP_PKEY_CTX, EVP_PKEY_CTX_free>;
using Group = Owned<EC_GROUP, EC_GROUP_free>;

class OpensslSigner final : public Signer {
 public:
  OpensslSigner(const NodeKey& key, SigningContext context, Group group)
      : node_(key.node()),
        public_key_(key.public_key()),
        context_(std::move(context)),
        group_(std::move(group)) {}

  const NodeId& node() const override { return node_; }
  const Bytes& public_key() const override { return public_key_; }

  Result<Signature> sign(ByteView message) override {
    const Hash digest = sha256(message);
    unsigned char der[80];
    std::size_t size = sizeof der;
    if (EVP_PKEY_sign(context_.get(), der, &size, digest.data(), digest.size()) != 1)
      return {Errc::io, "signing failed"};
    const unsigned char* at = der;
    const Owned<ECDSA_SIG, ECDSA_SIG_free> pair(
        d2i_ECDSA_SIG(nullptr, &at, static_cast<long>(size)));
    // An ECDSA signature (r, s) is equally valid as (r, order - s). Our verifiers accept only the
    // form with the smaller second number ("low-s"), so choose that one.
    const Owned<BIGNUM, BN_free> other(BN_new());
    const BIGNUM* const s = pair ? ECDSA_SIG_get0_s(pair.get()) : nullptr;
    if (s == nullptr || !other || BN_sub(other.get(), EC_GROUP_get0_order(group_.get()), s) != 1)
      return {Errc::io, "signing failed"};
    Signature signature;
    BN_bn2binpad(ECDSA_SIG_get0_r(pair.get()), signature.data(), 32);
    BN_bn2binpad(BN_cmp(s, other.get()) < 0 ? s : other.get(), signature.data() + 32, 32);
    return signature;
  }

 private:
  const NodeId node_;
  const Bytes public_key_;
  SigningContext context_;
  Group group_;
};

}  // namespace

Result<std::unique_ptr<Signer>> make_openssl_signer(const NodeKey& key) {
  DUNLIN_ASSIGN(std::string pem, key.to_pem());
  const Owned<BIO, BIO_free_all> text(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  const Owned<EVP_PKEY, EVP_PKEY_free> secret(
      PEM_read_bio_PrivateKey(text.get(), nullptr, nullptr, nullptr));
  OPENSSL_cleanse(pem.data(), pem.size());
  SigningContext context(secret ? EVP_PKEY_CTX_new(secret.get(), nullptr) : nullptr);
  Group group(EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1));
  if (!context || !group || EVP_PKEY_sign_init(context.get()) != 1)
    return {Errc::io, "libcrypto cannot use the node's key"};
  return std::unique_ptr<Signer>(
      std::make_unique<OpensslSigner>(key, std::move(context), std::move(group)));
}

}  // namespace dunlin::security
