#pragma once
// Ids, hashes and signatures, as docs/reference/wire_format.md defines them.

#include <psa/crypto.h>

#include "cbor_io.h"

namespace dunlin::micro {

constexpr size_t kPublicKeyBytes = 91;
constexpr uint8_t kControlTrack = 0, kReadingsTrack = 1;

template <size_t N>
struct Fixed {
  uint8_t data[N];
  operator Bytes() const { return {data, N}; }
};
using Hash = Fixed<32>;
using NodeId = Fixed<16>;
using PublicKey = Fixed<kPublicKeyBytes>;
using Signature = Fixed<64>;

inline bool same_hash(const Hash& a, const Hash& b) {
  return memcmp(&a, &b, sizeof a) == 0;
}

// Tells whether any hash has failed since its construction. Mbed TLS 3.6 and hardware drivers
// allocate while they hash. So ask this before you store, sign or trust a hash.
class HashMonitor {
 public:
  HashMonitor();
  bool failed() const;

 private:
  uint32_t failures_before_;
};

class Sha256 {
 public:
  Sha256();
  ~Sha256();
  Sha256(const Sha256&) = delete;
  Sha256& operator=(const Sha256&) = delete;
  Sha256& add(const Bytes& bytes);
  Hash finish();

 private:
  psa_hash_operation_t operation_ = psa_hash_operation_init();
  bool ok_;
};

// Returns the SHA-256 of `first` and `second`, joined.
Hash hash_of(const Bytes& first, const Bytes& second = {});

// `key` is that of dunlin_micro_credentials.
PublicKey public_key_of(const Bytes& key);
NodeId node_id_of(const Bytes& public_key);

struct LogId {
  NodeId node;
  uint64_t epoch;
  uint8_t track;
};

// Returns hash(0) of a log.
Hash chain_start(const LogId& log);
// Returns the hash that a segment's signature covers.
Hash head_statement(const LogId& log, uint64_t last, const Hash& hash);

// Returns the next stamp of the hybrid logical clock. `utc_ms` is 0 if the time is unknown.
inline uint64_t next_stamp(uint64_t last, uint64_t utc_ms) {
  return greater(last + 1, utc_ms << 16);
}

// Fills `out` from the port's generator, or from PSA's if the port has none.
Result draw_random(const dunlin_micro_port& port, uint64_t& out);

// These two are in signature.cc.
Result sign(const Bytes& key, const Hash& hash, Signature& out);
// Returns DUNLIN_MICRO_BAD_MESSAGE for a wrong signature.
Result verify(const Bytes& public_key, const Hash& hash, const Signature& signature);

}  // namespace dunlin::micro
