#include "common/security/passphrase.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/pkcs12.h>
#include <openssl/x509.h>
#include <algorithm>

#include "common/base/check.h"
#include "common/base/owned.h"
#include "common/security/openssl_keys.h"
#include "dunlin/bytes.h"

namespace dunlin::security {

namespace {

constexpr int kRounds = 600'000;

using Bio = Owned<BIO, BIO_free>;
using Key = Owned<EVP_PKEY, EVP_PKEY_free>;
using Plain = Owned<PKCS8_PRIV_KEY_INFO, PKCS8_PRIV_KEY_INFO_free>;
using Locked = Owned<X509_SIG, X509_SIG_free>;

Bio reading(std::string_view text) {
  return Bio(BIO_new_mem_buf(text.data(), static_cast<int>(text.size())));
}

// Returns the text in a memory BIO.
std::string text_of(const Bio& bio) {
  char* data = nullptr;
  const long size = BIO_get_mem_data(bio.get(), &data);
  return {data, static_cast<std::size_t>(size)};
}

int no_passphrase(char*, int, int, void*) {
  return -1;  // do not prompt on a terminal
}

constexpr int kWifiRounds = 4096;

}  // namespace

Result<std::string> lock_key(std::string_view key_pem, std::string_view passphrase) {
  if (passphrase.empty()) return {Errc::invalid_argument, "the passphrase is empty"};
  const Bio in = reading(key_pem);
  const Key key(PEM_read_bio_PrivateKey(in.get(), nullptr, no_passphrase, nullptr));
  if (key == nullptr) return failed(Errc::malformed, "not a private key in PEM form");
  const Plain plain(EVP_PKEY2PKCS8(key.get()));
  // The null arguments make OpenSSL choose a random salt and initialisation vector.
  X509_ALGOR* how =
      PKCS5_pbe2_set_iv(EVP_aes_256_cbc(), kRounds, nullptr, 0, nullptr, NID_hmacWithSHA256);
  if (plain == nullptr || how == nullptr) {
    X509_ALGOR_free(how);
    return failed(Errc::io, "cannot lock the key");
  }
  const Locked locked(
      PKCS8_set0_pbe(passphrase.data(), static_cast<int>(passphrase.size()), plain.get(), how));
  if (locked == nullptr) {
    X509_ALGOR_free(how);
    return failed(Errc::io, "cannot lock the key");
  }
  const Bio out(BIO_new(BIO_s_mem()));
  if (out == nullptr || PEM_write_bio_PKCS8(out.get(), locked.get()) != 1)
    return failed(Errc::io, "cannot encode the locked key");
  return text_of(out);
}

bool is_locked(std::string_view pem) {
  return pem.find("-----BEGIN ENCRYPTED PRIVATE KEY-----") != std::string_view::npos;
}

Result<std::string> unlock_key(std::string_view locked_pem, std::string_view passphrase) {
  const Bio in = reading(locked_pem);
  const Locked locked(PEM_read_bio_PKCS8(in.get(), nullptr, no_passphrase, nullptr));
  if (locked == nullptr) return failed(Errc::malformed, "the key is not locked with a passphrase");
  const Plain plain(
      PKCS8_decrypt(locked.get(), passphrase.data(), static_cast<int>(passphrase.size())));
  const Key key(plain == nullptr ? nullptr : EVP_PKCS82PKEY(plain.get()));
  if (key == nullptr) return failed(Errc::untrusted, "the passphrase is wrong");
  const Bio out(BIO_new(BIO_s_secmem()));
  if (out == nullptr ||
      PEM_write_bio_PrivateKey(out.get(), key.get(), nullptr, nullptr, 0, nullptr, nullptr) != 1)
    return failed(Errc::io, "cannot encode the key");
  return text_of(out);
}

std::string wifi_key(const std::string& network, std::string_view passphrase) {
  Bytes key(32);
  DUNLIN_CHECK(PKCS5_PBKDF2_HMAC_SHA1(passphrase.data(), int(passphrase.size()),
                                      reinterpret_cast<const unsigned char*>(network.data()),
                                      int(network.size()), kWifiRounds, int(key.size()),
                                      key.data()) == 1);
  return to_hex(key);
}

}  // namespace dunlin::security
