#include "common/node/group/key.h"

#include <mbedtls/chachapoly.h>
#include <mbedtls/hkdf.h>

#include <algorithm>

#include "common/base/check.h"
#include "common/base/sha256.h"
#include "common/security/keys.h"
#include "dunlin/group.h"

namespace dunlin::group {

namespace {

constexpr std::string_view kPrefix = "dunlin-group-";
constexpr std::size_t kChecksumBytes = 4, kTagBytes = 16;

const mbedtls_md_info_t* sha256_info() {
  return mbedtls_md_info_from_type(MBEDTLS_MD_SHA256);
}

Key::Secret derive(const Key::Secret& secret, std::string_view use) {
  Key::Secret key{};
  const ByteView info = as_bytes(use);
  DUNLIN_CHECK(mbedtls_hkdf(sha256_info(), nullptr, 0, secret.data(), secret.size(), info.data(),
                            info.size(), key.data(), key.size()) == 0);
  return key;
}

struct Cipher {
  mbedtls_chachapoly_context context{};
  explicit Cipher(const Key::Secret& key) {
    mbedtls_chachapoly_init(&context);
    DUNLIN_CHECK(mbedtls_chachapoly_setkey(&context, key.data()) == 0);
  }
  ~Cipher() { mbedtls_chachapoly_free(&context); }
};

}  // namespace

std::string Key::text_of(const Secret& secret) {
  const Hash checksum = sha256(secret);
  return std::string(kPrefix) + to_hex(secret) + to_hex(ByteView(checksum).first(kChecksumBytes));
}

// The checksum keeps out passwords and typing errors. Either would make a group of its own.
Result<Key> Key::parse(std::string_view text) {
  constexpr std::string_view kSpace = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(kSpace), text.size()));
  text = text.substr(0, text.find_last_not_of(kSpace) + 1);
  if (!text.starts_with(kPrefix))
    return {Errc::invalid_argument,
            "this is no key of a group, and the name of a file or a password will not do; "
            "`dunlin group create` makes one"};
  Secret secret{};
  const Result<Bytes> bytes = from_hex(text.substr(kPrefix.size(), 2 * secret.size()));
  if (bytes.ok()) std::ranges::copy(*bytes, secret.begin());
  if (text != text_of(secret))
    return {Errc::invalid_argument,
            "the key of the group is incomplete or mistyped; copy it again"};
  Key key;
  key.tls_ = derive(secret, "dunlin group 1 tls");
  key.challenges_ = derive(secret, "dunlin group 1 challenge");
  key.announcements_ = derive(secret, "dunlin group 1 announcement");
  return key;
}

Key::Challenge Key::answer(const Challenge& challenge) const {
  Hash mac{};
  DUNLIN_CHECK(mbedtls_md_hmac(sha256_info(), challenges_.data(), challenges_.size(),
                               challenge.data(), challenge.size(), mac.data()) == 0);
  Challenge answer{};
  std::copy_n(mac.begin(), answer.size(), answer.begin());
  return answer;
}

Bytes Key::seal(const Greeting& greeting, const Address& sender, const Nonce& nonce) const {
  const Bytes plain = encode_greeting(greeting);
  Bytes datagram(nonce.begin(), nonce.end());
  datagram.resize(nonce.size() + plain.size() + kTagBytes);
  std::uint8_t* const body = &datagram[nonce.size()];
  Cipher cipher(announcements_);
  DUNLIN_CHECK(mbedtls_chachapoly_encrypt_and_tag(&cipher.context, plain.size(), nonce.data(),
                                                  sender.ip.data(), sender.ip.size(), plain.data(),
                                                  body, body + plain.size()) == 0);
  return datagram;
}

std::optional<Greeting> Key::open(ByteView datagram, const Address& sender) const {
  if (datagram.size() <= sizeof(Nonce) + kTagBytes) return std::nullopt;
  Bytes plain(datagram.size() - sizeof(Nonce) - kTagBytes);
  Cipher cipher(announcements_);
  if (mbedtls_chachapoly_auth_decrypt(
          &cipher.context, plain.size(), datagram.data(), sender.ip.data(), sender.ip.size(),
          datagram.last(kTagBytes).data(), &datagram[sizeof(Nonce)], plain.data()) != 0)
    return std::nullopt;
  const Result<Greeting> greeting = decode_greeting(plain);
  return greeting.ok() ? std::optional(*greeting) : std::nullopt;
}

}  // namespace dunlin::group

std::string dunlin::make_group_key() {
  group::Key::Secret secret{};
  security::random_bytes(secret);
  return group::Key::text_of(secret);
}
