// Replaces agent/micro/signature.cc with the fast, insecure signatures of light_key().
#include <algorithm>

#include "agent/micro/hash_chain.h"

namespace dunlin::micro {
namespace {

Signature light_signature(const Bytes& public_key, const Hash& statement) {
  const Hash half = hash_of(public_key, statement);
  Signature signature;
  std::ranges::copy(half.data, std::ranges::copy(half.data, signature.data).out);
  return signature;
}

}  // namespace

Result sign(const Bytes& key, const Hash& hash, Signature& out) {
  out = light_signature(public_key_of(key), hash);
  return DUNLIN_MICRO_OK;
}

Result verify(const Bytes& public_key, const Hash& hash, const Signature& signature) {
  return equal(light_signature(public_key, hash), signature) ? DUNLIN_MICRO_OK
                                                             : DUNLIN_MICRO_BAD_MESSAGE;
}

}  // namespace dunlin::micro
