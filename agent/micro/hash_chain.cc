#include "hash_chain.h"

namespace dunlin::micro {

namespace {

uint32_t hash_failures = 0;  // global, as PSA's own state is

Writer& write_log_id(Writer& out, const LogId& log) {
  return out.raw(log.node).big_endian(log.epoch, 8).big_endian(log.track, 8);
}

}  // namespace

HashMonitor::HashMonitor() : failures_before_(hash_failures) {}

bool HashMonitor::failed() const {
  return hash_failures != failures_before_;
}

Sha256::Sha256() : ok_(psa_hash_setup(&operation_, PSA_ALG_SHA_256) == PSA_SUCCESS) {}

Sha256::~Sha256() {
  psa_hash_abort(&operation_);
}

Sha256& Sha256::add(const Bytes& bytes) {
  ok_ = ok_ && psa_hash_update(&operation_, bytes.data, bytes.size) == PSA_SUCCESS;
  return *this;
}

Hash Sha256::finish() {
  Hash hash{};
  size_t size = 0;
  ok_ = ok_ && psa_hash_finish(&operation_, hash.data, sizeof hash, &size) == PSA_SUCCESS;
  if (!ok_) hash_failures += 1;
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

Result draw_random(const dunlin_micro_port& port, uint64_t& out) {
  auto* const bytes = reinterpret_cast<uint8_t*>(&out);
  const bool drawn = port.random != nullptr ? port.random(port.context, bytes, sizeof out)
                                            : psa_generate_random(bytes, sizeof out) == PSA_SUCCESS;
  return drawn ? DUNLIN_MICRO_OK : DUNLIN_MICRO_CRYPTO_FAILED;
}

}  // namespace dunlin::micro
