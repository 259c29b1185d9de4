#include "tests/support/micro/fast_signature.h"

#include "agent/micro/hash_chain.h"

// The linker prefers this file to the library's signature.cc, which stays usable by other names.
#define sign ecdsa_sign
#define verify ecdsa_verify
#include "agent/micro/signature.cc"
#undef sign
#undef verify

namespace dunlin::micro {

Result sign(const Bytes& key, const Hash& hash, Signature& out) {
  if (test::micro_uses_ecdsa) return ecdsa_sign(key, hash, out);
  memcpy(out.data, test::fast_signature({key.data, key.size}, hash.data).data(), sizeof out);
  return DUNLIN_MICRO_OK;
}

Result verify(const Bytes& public_key, const Hash& hash, const Signature& signature) {
  if (test::micro_uses_ecdsa) return ecdsa_verify(public_key, hash, signature);
  const auto right = test::fast_signature({public_key.data, public_key.size}, hash.data);
  return equal(signature, {right.data(), right.size()}) ? DUNLIN_MICRO_OK
                                                        : DUNLIN_MICRO_BAD_MESSAGE;
}

}  // namespace dunlin::micro
