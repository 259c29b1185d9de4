#pragma once

#include <string_view>

#include "common/security/keys.h"

// Encrypts a message to a node's key. This is single-shot HPKE (RFC 9180) in base mode, with
// DHKEM(P-256, HKDF-SHA256), HKDF-SHA256 and AES-128-GCM. Thread-safe.
namespace dunlin::security {

// Both sides must state the same context. The sealed message does not contain it.
struct SealContext {
  std::string_view info;  // names the purpose of the message
  ByteView aad = {};      // further data to which the message is bound
};

// Returns the encapsulated key and the ciphertext, together 81 bytes more than `plain`. Returns
// `malformed` unless `public_key` has the form of public_key.h.
Result<Bytes> seal(ByteView public_key, const SealContext& context, ByteView plain);
// Returns `untrusted` if the message is damaged, or was sealed for another key or context.
Result<Bytes> unseal(const NodeKey& key, const SealContext& context, ByteView sealed);

}  // namespace dunlin::security
