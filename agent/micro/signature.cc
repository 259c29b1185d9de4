// ECDSA on P-256. Replace this file to keep the key in a secure element.
#include "hash_chain.h"

#if defined(MBEDTLS_PSA_CRYPTO_C) && !defined(PSA_WANT_ALG_DETERMINISTIC_ECDSA)
#error "Enable deterministic ECDSA in Mbed TLS, so that weak random bytes cannot reveal the key."
#endif

namespace dunlin::micro {

namespace {

constexpr size_t kScalarBytes = 32, kScalarOffset = 7, kPointBytes = 65;
constexpr psa_algorithm_t kEcdsa = PSA_ALG_DETERMINISTIC_ECDSA(PSA_ALG_SHA_256);

// Takes one of PSA's key slots while it lives. After a failed import, each use of `id` fails.
struct ImportedKey {
  ImportedKey(psa_key_type_t type, psa_key_usage_t usage, const Bytes& bytes) {
    psa_key_attributes_t attributes = psa_key_attributes_init();
    psa_set_key_type(&attributes, type);
    psa_set_key_usage_flags(&attributes, usage);
    psa_set_key_algorithm(&attributes, kEcdsa);
    psa_import_key(&attributes, bytes.data, bytes.size, &id);
  }
  ImportedKey(const ImportedKey&) = delete;
  ~ImportedKey() { psa_destroy_key(id); }

  psa_key_id_t id = 0;
};

// ECDSA accepts both (r, s) and (r, order - s). The wire format allows only the lower one.
Signature with_low_s(const Signature& signature) {
  static constexpr uint8_t kOrder[kScalarBytes] = {0xff, 0xff, 0xff, 0xff, 0x00, 0x00, 0x00, 0x00,
                                                   0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
                                                   0xbc, 0xe6, 0xfa, 0xad, 0xa7, 0x17, 0x9e, 0x84,
                                                   0xf3, 0xb9, 0xca, 0xc2, 0xfc, 0x63, 0x25, 0x51};
  Signature negated = signature;
  uint8_t* const s = negated.data + kScalarBytes;
  int borrow = 0;
  for (size_t i = kScalarBytes; i-- > 0;) {
    const int difference = kOrder[i] - s[i] - borrow;
    s[i] = static_cast<uint8_t>(difference);
    borrow = difference < 0;
  }
  return memcmp(negated.data, signature.data, sizeof signature) < 0 ? negated : signature;
}

}  // namespace

Result sign(const Bytes& key, const Hash& hash, Signature& out) {
  const ImportedKey secret(PSA_KEY_TYPE_ECC_KEY_PAIR(PSA_ECC_FAMILY_SECP_R1),
                           PSA_KEY_USAGE_SIGN_HASH, {key.data + kScalarOffset, kScalarBytes});
  size_t size = 0;
  if (psa_sign_hash(secret.id, kEcdsa, hash.data, sizeof hash, out.data, sizeof out, &size) !=
      PSA_SUCCESS)
    return DUNLIN_MICRO_CRYPTO_FAILED;
  out = with_low_s(out);
  return DUNLIN_MICRO_OK;
}

Result verify(const Bytes& public_key, const Hash& hash, const Signature& signature) {
  if (!equal(signature, with_low_s(signature))) return DUNLIN_MICRO_BAD_MESSAGE;
  const ImportedKey point(PSA_KEY_TYPE_ECC_PUBLIC_KEY(PSA_ECC_FAMILY_SECP_R1),
                          PSA_KEY_USAGE_VERIFY_HASH,
                          {public_key.data + kPublicKeyBytes - kPointBytes, kPointBytes});
  const psa_status_t status =
      psa_verify_hash(point.id, kEcdsa, hash.data, sizeof hash, signature.data, sizeof signature);
  if (status == PSA_ERROR_INVALID_SIGNATURE) return DUNLIN_MICRO_BAD_MESSAGE;
  return status == PSA_SUCCESS ? DUNLIN_MICRO_OK : DUNLIN_MICRO_CRYPTO_FAILED;
}

}  // namespace dunlin::micro
