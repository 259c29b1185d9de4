#include "common/security/keys.h"

#include <mbedtls/ecdsa.h>
#include <mbedtls/pk.h>
#include <mbedtls/version.h>
#include <sys/random.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>

#include "common/base/check.h"
#include "common/base/sha256.h"
#include "common/security/private_file.h"
#include "common/security/public_key.h"

namespace dunlin::security {

namespace {

constexpr std::size_t kPemBytesMax = 4096;

// Owns a C structure that needs init and free.
template <typename T, void (*init)(T*), void (*free)(T*)>
struct MbedObject {
  T value;
  MbedObject() { init(&value); }
  ~MbedObject() { free(&value); }
  MbedObject(const MbedObject&) = delete;
  MbedObject& operator=(const MbedObject&) = delete;
  T* operator->() { return &value; }
  T* get() { return &value; }
};
using KeyContext = MbedObject<mbedtls_pk_context, mbedtls_pk_init, mbedtls_pk_free>;

// Random source for Mbed TLS, which expects 0 as success.
int fill_random(void*, unsigned char* out, std::size_t size) {
  random_bytes({out, size});
  return 0;
}

int parse_private_key(mbedtls_pk_context* key, const std::string& pem) {
  // Mbed TLS expects the length of a PEM text to include the terminating NUL character.
  const auto* text = reinterpret_cast<const unsigned char*>(pem.c_str());
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_pk_parse_key(key, text, pem.size() + 1, nullptr, 0, fill_random, nullptr);
#else
  return mbedtls_pk_parse_key(key, text, pem.size() + 1, nullptr, 0);
#endif
}

using Mpi = MbedObject<mbedtls_mpi, mbedtls_mpi_init, mbedtls_mpi_free>;
using Point = MbedObject<mbedtls_ecp_point, mbedtls_ecp_point_init, mbedtls_ecp_point_free>;

// The curve P-256.
struct Curve : MbedObject<mbedtls_ecp_group, mbedtls_ecp_group_init, mbedtls_ecp_group_free> {
  Curve() { DUNLIN_CHECK(mbedtls_ecp_group_load(get(), MBEDTLS_ECP_DP_SECP256R1) == 0); }
};

// Returns whether the number s of an ECDSA signature (r, s) exceeds half the curve's order. Dunlin
// rejects such signatures, and accepts only the equivalent form with the smaller s ("low-s").
bool is_high(const mbedtls_mpi& s, const Curve& curve) {
  Mpi half;
  DUNLIN_CHECK(mbedtls_mpi_copy(half.get(), &curve.value.N) == 0);
  DUNLIN_CHECK(mbedtls_mpi_shift_r(half.get(), 1) == 0);
  return mbedtls_mpi_cmp_mpi(&s, half.get()) > 0;
}

Signature low_signature(Mpi& r, Mpi& s, const Curve& curve) {
  if (is_high(s.value, curve))
    DUNLIN_CHECK(mbedtls_mpi_sub_mpi(s.get(), &curve.value.N, s.get()) == 0);
  Signature signature;
  DUNLIN_CHECK(mbedtls_mpi_write_binary(r.get(), signature.data(), 32) == 0);
  DUNLIN_CHECK(mbedtls_mpi_write_binary(s.get(), signature.data() + 32, 32) == 0);
  return signature;
}

}  // namespace

void random_bytes(std::span<std::uint8_t> out) {
  while (!out.empty()) {
    const ssize_t n = ::getrandom(out.data(), out.size(), 0);
    if (n < 0 && errno == EINTR) continue;
    DUNLIN_CHECK(n > 0);
    out = out.subspan(static_cast<std::size_t>(n));
  }
}

std::uint64_t random_u64() {
  std::uint64_t value = 0;
  random_bytes({reinterpret_cast<std::uint8_t*>(&value), sizeof value});
  return value;
}

struct NodeKey::Impl {
  KeyContext pk;
  Curve curve;
  Mpi secret;
  // Extracts the private key's secret number from its DER encoding (RFC 5915), where the 32 bytes
  // follow a fixed prefix.
  Result<void> read_secret() {
    constexpr std::array<unsigned char, 7> kPrefix{0x30, 0x77, 0x02, 0x01, 0x01, 0x04, 0x20};
    std::array<unsigned char, 256> der{};
    // Mbed TLS writes the key at the end of the buffer, not at its start.
    const int size = mbedtls_pk_write_key_der(pk.get(), der.data(), der.size());
    const auto* begin = der.data() + der.size() - std::max(size, 0);
    const bool known = size >= 39 && std::equal(kPrefix.begin(), kPrefix.end(), begin);
    const int failed = known ? mbedtls_mpi_read_binary(secret.get(), begin + kPrefix.size(), 32)
                             : MBEDTLS_ERR_PK_KEY_INVALID_FORMAT;
    der.fill(0);
    if (failed != 0) return {Errc::malformed, "not a P-256 private key"};
    return {};
  }
};

NodeKey::NodeKey(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
NodeKey::~NodeKey() = default;

Result<void> NodeKey::derive() {
  unsigned char der[256];
  // Mbed TLS writes the key at the end of the buffer, not at its start.
  const int n = mbedtls_pk_write_pubkey_der(impl_->pk.get(), der, sizeof der);
  if (n <= 0) return {Errc::io, "cannot encode the public key"};
  public_key_.assign(der + sizeof der - n, der + sizeof der);
  if (!is_public_key_form(public_key_)) return {Errc::malformed, "not a P-256 private key"};
  DUNLIN_TRY(impl_->read_secret());
  node_ = node_id_of(public_key_);
  return {};
}

Result<std::unique_ptr<NodeKey>> NodeKey::generate() {
  auto impl = std::make_unique<Impl>();
  if (mbedtls_pk_setup(impl->pk.get(), mbedtls_pk_info_from_type(MBEDTLS_PK_ECKEY)) != 0 ||
      mbedtls_ecp_gen_key(MBEDTLS_ECP_DP_SECP256R1, mbedtls_pk_ec(impl->pk.value), fill_random,
                          nullptr) != 0) {
    return {Errc::io, "cannot generate a P-256 key"};
  }
  std::unique_ptr<NodeKey> key(new NodeKey(std::move(impl)));
  DUNLIN_TRY(key->derive());
  return key;
}

Result<std::unique_ptr<NodeKey>> NodeKey::from_pem(std::string_view pem) {
  auto impl = std::make_unique<Impl>();
  if (parse_private_key(impl->pk.get(), std::string(pem)) != 0)
    return {Errc::malformed, "not a P-256 private key in PEM form"};
  std::unique_ptr<NodeKey> key(new NodeKey(std::move(impl)));
  DUNLIN_TRY(key->derive());
  return key;
}

Result<std::unique_ptr<NodeKey>> NodeKey::load_or_create(const std::string& path) {
  const Result<std::string> there = read_private_file(path);
  if (there.ok()) {
    auto key = from_pem(*there);
    if (!key.ok()) return Error{key.error().code, path + ": " + key.error().context};
    return key;
  }
  if (there.error().code != Errc::not_found) return there.error();
  DUNLIN_ASSIGN(std::unique_ptr<NodeKey> key, generate());
  DUNLIN_ASSIGN(const std::string pem, key->to_pem());
  const Result<void> created = create_private_file(path, pem);
  // Another process created the key first. The agent and `dunlin join` may start together.
  if (!created.ok() && created.error().code == Errc::exists) return load_or_create(path);
  DUNLIN_TRY(created);
  return key;
}

Result<std::string> NodeKey::to_pem() const {
  std::string pem(kPemBytesMax, '\0');
  if (mbedtls_pk_write_key_pem(impl_->pk.get(), reinterpret_cast<unsigned char*>(pem.data()),
                               pem.size()) != 0) {
    return {Errc::io, "cannot encode the private key"};
  }
  pem.resize(std::strlen(pem.c_str()));
  return pem;
}

Result<Signature> NodeKey::sign(ByteView message) {
  const Hash digest = sha256(message);
  mbedtls_ecp_group& group = impl_->curve.value;
  Mpi r;
  Mpi s;
  if (mbedtls_ecdsa_sign_det_ext(&group, r.get(), s.get(), impl_->secret.get(), digest.data(),
                                 digest.size(), MBEDTLS_MD_SHA256, fill_random, nullptr) != 0) {
    return {Errc::io, "signing failed"};
  }
  return low_signature(r, s, impl_->curve);
}

namespace {

class MbedtlsVerifier final : public Verifier {
 public:
  Result<void> verify(ByteView public_key, ByteView message, const Signature& signature) override {
    Curve curve;
    Point key;
    if (!is_public_key_form(public_key) ||
        mbedtls_ecp_point_read_binary(curve.get(), key.get(), public_key.last(kPointBytes).data(),
                                      kPointBytes) != 0 ||
        mbedtls_ecp_check_pubkey(curve.get(), key.get()) != 0) {
      return {Errc::malformed, "not a P-256 public key"};
    }
    const Hash digest = sha256(message);
    Mpi r;
    Mpi s;
    DUNLIN_CHECK(mbedtls_mpi_read_binary(r.get(), signature.data(), 32) == 0);
    DUNLIN_CHECK(mbedtls_mpi_read_binary(s.get(), signature.data() + 32, 32) == 0);
    if (is_high(s.value, curve) || mbedtls_ecdsa_verify(curve.get(), digest.data(), digest.size(),
                                                        key.get(), r.get(), s.get()) != 0) {
      return {Errc::bad_signature, "the key did not make this signature"};
    }
    return {};
  }
};

}  // namespace

std::unique_ptr<Verifier> make_mbedtls_verifier() {
  return std::make_unique<MbedtlsVerifier>();
}

}  // namespace dunlin::security
