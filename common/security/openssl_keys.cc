#include "common/security/openssl_keys.h"

#include <openssl/bn.h>
#include <openssl/ec.h>
#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509.h>
#include <algorithm>

#include "common/base/sha256.h"
#include "common/security/public_key.h"

namespace dunlin::security {

namespace {

using SigningContext = Owned<EVP_PKEY_CTX, EVP_PKEY_CTX_free>;

class OpensslSigner final : public Signer {
 public:
  OpensslSigner(const NodeKey& key, SigningContext context)
      : node_(key.node()), public_key_(key.public_key()), context_(std::move(context)) {}

  const NodeId& node() const override { return node_; }
  const Bytes& public_key() const override { return public_key_; }

  Result<Signature> sign(ByteView message) override {
    const Hash digest = sha256(message);
    unsigned char der[80];
    std::size_t size = sizeof der;
    if (EVP_PKEY_sign(context_.get(), der, &size, digest.data(), digest.size()) != 1)
      return {Errc::io, "signing failed"};
    return signature_from_der({der, size});
  }

 private:
  const NodeId node_;
  const Bytes public_key_;
  SigningContext context_;
};

using EcdsaSignature = Owned<ECDSA_SIG, ECDSA_SIG_free>;
using Number = Owned<BIGNUM, BN_free>;

// Half the order of P-256 (SEC 2), big endian: the greatest s of a low-s signature.
constexpr std::uint8_t kHalfOrder[32] = {
    0x7f, 0xff, 0xff, 0xff, 0x80, 0x00, 0x00, 0x00, 0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
    0xde, 0x73, 0x7d, 0x56, 0xd3, 0x8b, 0xcf, 0x42, 0x79, 0xdc, 0xe5, 0x61, 0x7e, 0x31, 0x92, 0xa8};

class OpensslVerifier final : public Verifier {
 public:
  Result<void> verify(ByteView public_key, ByteView message, const Signature& signature) override {
    if (!load(public_key)) return {Errc::malformed, "not a P-256 public key"};
    const Error refused{Errc::bad_signature, "the key did not make this signature"};
    if (std::lexicographical_compare(std::begin(kHalfOrder), std::end(kHalfOrder),
                                     signature.begin() + 32, signature.end())) {
      return refused;
    }
    EcdsaSignature pair(ECDSA_SIG_new());
    Number r(BN_bin2bn(signature.data(), 32, nullptr));
    Number s(BN_bin2bn(signature.data() + 32, 32, nullptr));
    if (!pair || !r || !s || ECDSA_SIG_set0(pair.get(), r.get(), s.get()) != 1) return refused;
    (void)r.release();  // ECDSA_SIG_set0() has taken ownership of both numbers
    (void)s.release();
    unsigned char der[80];
    unsigned char* end = der;
    const int size = i2d_ECDSA_SIG(pair.get(), &end);
    const Hash digest = sha256(message);
    if (size <= 0 || EVP_PKEY_verify(context_.get(), der, static_cast<std::size_t>(size),
                                     digest.data(), digest.size()) != 1) {
      return refused;
    }
    return {};
  }

 private:
  // Parsing a key costs more than verifying a signature. So only the first key is parsed, and later
  // ones replace its point. Both ways check that the point is on the curve.
  bool load(ByteView der) {
    if (context_ && std::ranges::equal(der, loaded_)) return true;
    context_.reset();
    if (!is_public_key_form(der)) return false;
    if (!key_) {
      key_ = openssl_public_key(der);
      if (!key_) return false;
    } else if (EVP_PKEY_set1_encoded_public_key(key_.get(), der.last(kPointBytes).data(),
                                                kPointBytes) != 1) {
      return false;
    }
    context_.reset(EVP_PKEY_CTX_new(key_.get(), nullptr));
    if (context_ && EVP_PKEY_verify_init(context_.get()) != 1) context_.reset();
    loaded_.assign(der.begin(), der.end());
    return context_ != nullptr;
  }

  OpensslKey key_;
  // The context verifies with the key `loaded_`. It is null after a key was refused.
  SigningContext context_;
  Bytes loaded_;
};

}  // namespace

Result<OpensslKey> openssl_private_key(const NodeKey& key) {
  DUNLIN_ASSIGN(std::string pem, key.to_pem());
  const Owned<BIO, BIO_free_all> text(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  OpensslKey secret(PEM_read_bio_PrivateKey(text.get(), nullptr, nullptr, nullptr));
  OPENSSL_cleanse(pem.data(), pem.size());
  if (!secret) return {Errc::io, "libcrypto cannot read the node's key"};
  return secret;
}

OpensslKey openssl_public_key(ByteView der) {
  const unsigned char* at = der.data();
  return OpensslKey(is_public_key_form(der) ? d2i_PUBKEY(nullptr, &at, std::ssize(der)) : nullptr);
}

Result<Signature> signature_from_der(ByteView der) {
  static const EC_GROUP* const curve = EC_GROUP_new_by_curve_name(NID_X9_62_prime256v1);
  const unsigned char* at = der.data();
  const EcdsaSignature pair(d2i_ECDSA_SIG(nullptr, &at, std::ssize(der)));
  const BIGNUM* const s = pair ? ECDSA_SIG_get0_s(pair.get()) : nullptr;
  // The signature (r, s) is equally valid as (r, order - s). Choose the smaller second number.
  const Number other(BN_new());
  Signature signature;
  if (curve && pair && other && i2d_ECDSA_SIG(pair.get(), nullptr) == std::ssize(der) &&
      BN_sub(other.get(), EC_GROUP_get0_order(curve), s) == 1 && !BN_is_negative(other.get()) &&
      BN_bn2binpad(ECDSA_SIG_get0_r(pair.get()), signature.data(), 32) == 32 &&
      BN_bn2binpad(BN_cmp(s, other.get()) < 0 ? s : other.get(), signature.data() + 32, 32) == 32)
    return signature;
  ERR_clear_error();
  return {Errc::malformed, "not a P-256 signature"};
}

Result<std::unique_ptr<Signer>> make_openssl_signer(const NodeKey& key) {
  DUNLIN_ASSIGN(const OpensslKey secret, openssl_private_key(key));
  SigningContext context(EVP_PKEY_CTX_new(secret.get(), nullptr));
  if (!context || EVP_PKEY_sign_init(context.get()) != 1)
    return {Errc::io, "libcrypto cannot use the node's key"};
  return std::unique_ptr<Signer>(std::make_unique<OpensslSigner>(key, std::move(context)));
}

std::unique_ptr<Verifier> make_openssl_verifier() {
  return std::make_unique<OpensslVerifier>();
}

}  // namespace dunlin::security
