#include "hash_chain.h"

#include <mbedtls/version.h>

#if MBEDTLS_VERSION_MAJOR < 3
#define DUNLIN_MICRO_SHA256(step) mbedtls_sha256_##step##_ret
#else
#define DUNLIN_MICRO_SHA256(step) mbedtls_sha256_##step
#endif

namespace dunlin::micro {

namespace {

Writer& write_log_id(Writer& out, const LogId& log) {
  return out.raw(log.node).big_endian(log.epoch, 8).big_endian(log.track, 8);
}

}  // namespace

// SHA-256 in software cannot fail.
Sha256::Sha256() {
  mbedtls_sha256_init(&context_);
  (void)DUNLIN_MICRO_SHA256(starts)(&context_, 0);
}

Sha256::~Sha256() {
  mbedtls_sha256_free(&context_);
}

Sha256& Sha256::add(const Bytes& bytes) {
  (void)DUNLIN_MICRO_SHA256(update)(&context_, bytes.data, bytes.size);
  return *this;
}

Hash Sha256::finish() {
  Hash hash;
  (void)DUNLIN_MICRO_SHA256(finish)(&context_, hash.data);
  return hash;
}

Hash hash_of(const Bytes& first, const Bytes& second) {
  return Sha256().add(first).add(second).finish();
}

PublicKey public_key_of(const Bytes& key) {
  static constexpr Fixed<27> kPrefix{{0x30, 0x59, 0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48,
                                      0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48,
                                      0xce, 0x3d, 0x03, 0x01, 0x07, 0x03, 0x42, 0x00, 0x04}};
  PublicKey out;
  Writer(out.data, sizeof out).raw(kPrefix).raw({key.data + key.size - 64, 64});
  return out;
}

NodeId node_id_of(const Bytes& public_key) {
  NodeId node;
  memcpy(node.data, hash_of(public_key).data, sizeof node);
  return node;
}

Hash chain_start(const LogId& log) {
  uint8_t buffer[32];
  Writer out(buffer, sizeof buffer);
  return hash_of(bytes_of("dunlin/1 log"), write_log_id(out, log).written());
}

Hash head_statement(const LogId& log, uint64_t last, const Hash& hash) {
  uint8_t buffer[72];
  Writer out(buffer, sizeof buffer);
  write_log_id(out, log).big_endian(last, 8).raw(hash);
  return hash_of(bytes_of("dunlin/1 head"), out.written());
}

}  // namespace dunlin::micro
