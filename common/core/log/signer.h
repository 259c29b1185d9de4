#pragma once

#include <array>

#include "common/base/ids.h"
#include "dunlin/bytes.h"

namespace dunlin {

// An ECDSA P-256 signature over SHA-256: r || s, 32 big-endian bytes each, in low-s form.
using Signature = std::array<std::uint8_t, 64>;

// Signer and Verifier hide the cryptography library from the replication code. Not thread-safe.
class Signer {
 public:
  virtual ~Signer() = default;
  virtual const NodeId& node() const = 0;
  // Returns the node's public key as a DER-encoded SubjectPublicKeyInfo.
  virtual const Bytes& public_key() const = 0;
  virtual Result<Signature> sign(ByteView message) = 0;
};

class Verifier {
 public:
  virtual ~Verifier() = default;
  // Returns `bad_signature` if verification fails, `malformed` if the key is invalid.
  virtual Result<void> verify(ByteView public_key, ByteView message,
                              const Signature& signature) = 0;
};

// Returns the id of the node with this public key (a DER-encoded SubjectPublicKeyInfo).
NodeId node_id_of(ByteView public_key);

}  // namespace dunlin
