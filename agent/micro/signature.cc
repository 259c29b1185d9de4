// ECDSA on P-256. Replace this file to use an accelerator or a secure element.
#include <mbedtls/ecdsa.h>

#include "hash_chain.h"

#ifndef MBEDTLS_ECDSA_DETERMINISTIC
#error "Enable MBEDTLS_ECDSA_DETERMINISTIC, so that weak random bytes cannot reveal the key."
#endif

namespace dunlin::micro {

namespace {

struct Number : mbedtls_mpi {
  Number() { mbedtls_mpi_init(this); }
  ~Number() { mbedtls_mpi_free(this); }
};
struct Point : mbedtls_ecp_point {
  Point() { mbedtls_ecp_point_init(this); }
  ~Point() { mbedtls_ecp_point_free(this); }
};
struct Curve : mbedtls_ecp_group {
  Curve() { mbedtls_ecp_group_init(this); }
  ~Curve() { mbedtls_ecp_group_free(this); }
};

int draw_random(void* context, unsigned char* out, size_t size) {
  const auto& port = *static_cast<const dunlin_micro_port*>(context);
  return port.random(port.context, out, size) ? 0 : MBEDTLS_ERR_ECP_RANDOM_FAILED;
}

}  // namespace

Result sign(const dunlin_micro_port& port, const Bytes& key, const Hash& hash, Signature& out) {
  constexpr size_t kScalarOffset = 7;
  Curve curve;
  Number d, r, s, negated;
  const bool failed =
      mbedtls_ecp_group_load(&curve, MBEDTLS_ECP_DP_SECP256R1) ||
      mbedtls_mpi_read_binary(&d, key.data + kScalarOffset, 32) ||
      mbedtls_ecdsa_sign_det_ext(&curve, &r, &s, &d, hash.data, sizeof hash, MBEDTLS_MD_SHA256,
                                 draw_random, const_cast<dunlin_micro_port*>(&port)) ||
      mbedtls_mpi_sub_mpi(&negated, &curve.N, &s) || mbedtls_mpi_write_binary(&r, out.data, 32) ||
      mbedtls_mpi_write_binary(mbedtls_mpi_cmp_mpi(&s, &negated) > 0 ? &negated : &s, out.data + 32,
                               32);
  return failed ? DUNLIN_MICRO_CRYPTO_FAILED : DUNLIN_MICRO_OK;
}

Result verify(const Bytes& public_key, const Hash& hash, const Signature& signature) {
  Curve curve;
  Point point;
  Number r, s, negated;
  if (mbedtls_ecp_group_load(&curve, MBEDTLS_ECP_DP_SECP256R1) ||
      mbedtls_ecp_point_read_binary(&curve, &point, public_key.data + kPublicKeyBytes - 65, 65) ||
      mbedtls_mpi_read_binary(&r, signature.data, 32) ||
      mbedtls_mpi_read_binary(&s, signature.data + 32, 32) ||
      mbedtls_mpi_sub_mpi(&negated, &curve.N, &s))
    return DUNLIN_MICRO_CRYPTO_FAILED;
  if (mbedtls_mpi_cmp_mpi(&s, &negated) > 0) return DUNLIN_MICRO_BAD_MESSAGE;
  const int error = mbedtls_ecdsa_verify(&curve, hash.data, sizeof hash, &point, &r, &s);
  if (error == MBEDTLS_ERR_ECP_VERIFY_FAILED) return DUNLIN_MICRO_BAD_MESSAGE;
  return error == 0 ? DUNLIN_MICRO_OK : DUNLIN_MICRO_CRYPTO_FAILED;
}

}  // namespace dunlin::micro
