#pragma once

#include <memory>
#include <span>
#include <string>

#include "common/core/log/signer.h"

namespace dunlin::security {

// These functions return cryptographically secure random data from the kernel.
void random_bytes(std::span<std::uint8_t> out);
std::uint64_t random_u64();

// A node's P-256 key pair (Mbed TLS). Signatures are deterministic (RFC 6979) and low-s.
class NodeKey final : public Signer {
 public:
  static Result<std::unique_ptr<NodeKey>> generate();
  // Reads a key from a PEM file. If the file does not exist, makes a key and writes it with mode
  // 0600, flushed to the disk. Concurrent callers get the same key. Refuses files that others may
  // read.
  static Result<std::unique_ptr<NodeKey>> load_or_create(const std::string& path);
  static Result<std::unique_ptr<NodeKey>> from_pem(std::string_view pem);
  ~NodeKey() override;

  const NodeId& node() const override { return node_; }
  const Bytes& public_key() const override { return public_key_; }
  Result<Signature> sign(ByteView message) override;
  Result<std::string> to_pem() const;

 private:
  struct Impl;
  explicit NodeKey(std::unique_ptr<Impl> impl);
  Result<void> derive();

  std::unique_ptr<Impl> impl_;
  NodeId node_;
  Bytes public_key_;
};

// Returns the reference verifier (Mbed TLS), which checks about 1,000 signatures a second per core.
std::unique_ptr<Verifier> make_mbedtls_verifier();
// Returns a verifier that uses libcrypto and is about 15 times faster.
std::unique_ptr<Verifier> make_openssl_verifier();
// Returns a faster signer that uses libcrypto and a copy of the key. Signatures are randomised and
// low-s. For one thread at a time.
Result<std::unique_ptr<Signer>> make_openssl_signer(const NodeKey& key);

}  // namespace dunlin::security
