#include "common/security/hpke.h"

#include <openssl/ec.h>
#include <openssl/hmac.h>
#include <openssl/x509.h>

#include "common/base/check.h"
#include "common/security/openssl_keys.h"
#include "common/security/public_key.h"

namespace dunlin::security {

namespace {

using namespace std::string_view_literals;

constexpr std::string_view kKemSuite = "KEM\x00\x10"sv, kSuite = "HPKE\x00\x10\x00\x01\x00\x01"sv;
constexpr std::size_t kHashBytes = 32, kKeyBytes = 16, kNonceBytes = 12, kTagBytes = 16;

Bytes concatenated(std::initializer_list<ByteView> parts) {
  Bytes all;
  for (const ByteView part : parts) all.insert(all.end(), part.begin(), part.end());
  return all;
}

Bytes hmac(Bytes key, const Bytes& message) {
  key.resize(kHashBytes);  // HKDF takes zeros for an empty salt
  Bytes out(kHashBytes);
  DUNLIN_CHECK(HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()), message.data(),
                    message.size(), out.data(), nullptr) != nullptr);
  return out;
}

Bytes labeled_extract(std::string_view suite, const Bytes& salt, std::string_view label,
                      ByteView material) {
  return hmac(salt,
              concatenated({as_bytes("HPKE-v1"sv), as_bytes(suite), as_bytes(label), material}));
}

// `size` is at most kHashBytes.
Bytes labeled_expand(std::string_view suite, const Bytes& secret, std::string_view label,
                     ByteView info, std::size_t size) {
  const Bytes length{0, static_cast<std::uint8_t>(size)}, first_block{1};
  Bytes out = hmac(secret, concatenated({length, as_bytes("HPKE-v1"sv), as_bytes(suite),
                                         as_bytes(label), info, first_block}));
  out.resize(size);
  return out;
}

using Cipher = Owned<EVP_CIPHER_CTX, EVP_CIPHER_CTX_free>;

// Returns a cipher that has taken the associated data, or null. `points` has the sender's
// ephemeral point and then the recipient's.
Cipher start_cipher(EVP_PKEY* own, EVP_PKEY* other, const Bytes& points, const SealContext& context,
                    bool encrypts) {
  const Owned<EVP_PKEY_CTX, EVP_PKEY_CTX_free> exchange(EVP_PKEY_CTX_new(own, nullptr));
  Bytes dh(kHashBytes);
  std::size_t size = dh.size();
  if (!exchange || EVP_PKEY_derive_init(exchange.get()) != 1 ||
      EVP_PKEY_derive_set_peer(exchange.get(), other) != 1 ||
      EVP_PKEY_derive(exchange.get(), dh.data(), &size) != 1)
    return {};
  const Bytes shared = labeled_expand(kKemSuite, labeled_extract(kKemSuite, {}, "eae_prk", dh),
                                      "shared_secret", points, kHashBytes);
  const Bytes base_mode{0};
  const Bytes schedule =
      concatenated({base_mode, labeled_extract(kSuite, {}, "psk_id_hash", {}),
                    labeled_extract(kSuite, {}, "info_hash", as_bytes(context.info))});
  const Bytes secret = labeled_extract(kSuite, shared, "secret", {});
  const Bytes key = labeled_expand(kSuite, secret, "key", schedule, kKeyBytes);
  const Bytes nonce = labeled_expand(kSuite, secret, "base_nonce", schedule, kNonceBytes);
  Cipher cipher(EVP_CIPHER_CTX_new());
  int taken = 0;
  if (!cipher ||
      EVP_CipherInit_ex(cipher.get(), EVP_aes_128_gcm(), nullptr, key.data(), nonce.data(),
                        encrypts ? 1 : 0) != 1 ||
      EVP_CipherUpdate(cipher.get(), nullptr, &taken, context.aad.data(),
                       static_cast<int>(context.aad.size())) != 1)
    return {};
  return cipher;
}

// Encrypts or decrypts `in` into `out`, which has room for as many bytes and one more.
bool finish_cipher(const Cipher& cipher, ByteView in, std::uint8_t* out) {
  int size = 0;
  return EVP_CipherUpdate(cipher.get(), out, &size, in.data(), static_cast<int>(in.size())) == 1 &&
         EVP_CipherFinal_ex(cipher.get(), out + size, &size) == 1;
}

}  // namespace

Result<Bytes> seal(ByteView public_key, const SealContext& context, ByteView plain) {
  const OpensslKey recipient = openssl_public_key(public_key);
  if (!recipient) return failed(Errc::malformed, "not a P-256 public key");
  const OpensslKey ephemeral(EVP_EC_gen("P-256"));
  Bytes sealed(kPointBytes);
  std::uint8_t* end = sealed.data();
  if (!ephemeral || i2d_PublicKey(ephemeral.get(), nullptr) != std::ssize(sealed) ||
      i2d_PublicKey(ephemeral.get(), &end) <= 0)
    return failed(Errc::io, "cannot make a key");
  const Cipher cipher =
      start_cipher(ephemeral.get(), recipient.get(),
                   concatenated({sealed, public_key.last(kPointBytes)}), context, true);
  sealed.resize(kPointBytes + plain.size() + kTagBytes);
  if (!cipher || !finish_cipher(cipher, plain, &sealed[kPointBytes]) ||
      EVP_CIPHER_CTX_ctrl(cipher.get(), EVP_CTRL_GCM_GET_TAG, kTagBytes,
                          &sealed[sealed.size() - kTagBytes]) != 1)
    return failed(Errc::io, "cannot encrypt");
  return sealed;
}

Result<Bytes> unseal(const NodeKey& key, const SealContext& context, ByteView sealed) {
  const char* const refusal = "the message is damaged, or was encrypted for another key";
  if (sealed.size() < kPointBytes + kTagBytes) return Error{Errc::untrusted, refusal};
  const ByteView own = key.public_key(), point = sealed.first(kPointBytes);
  const OpensslKey sender =
      openssl_public_key(concatenated({own.first(kPublicKeyBytes - kPointBytes), point}));
  if (!sender) return failed(Errc::untrusted, refusal);
  DUNLIN_ASSIGN(const OpensslKey secret, openssl_private_key(key));
  const Cipher cipher = start_cipher(secret.get(), sender.get(),
                                     concatenated({point, own.last(kPointBytes)}), context, false);
  const ByteView text = sealed.subspan(kPointBytes, sealed.size() - kPointBytes - kTagBytes);
  Bytes tag = concatenated({sealed.last(kTagBytes)}), plain(text.size() + 1);
  if (!cipher ||
      EVP_CIPHER_CTX_ctrl(cipher.get(), EVP_CTRL_GCM_SET_TAG, kTagBytes, tag.data()) != 1 ||
      !finish_cipher(cipher, text, plain.data()))
    return failed(Errc::untrusted, refusal);
  plain.pop_back();
  return plain;
}

}  // namespace dunlin::security
