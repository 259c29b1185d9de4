#pragma once

#include <string>
#include <string_view>

#include "common/security/bundle.h"
#include "dunlin/result.h"

namespace dunlin::security {

// Encrypts a private key in PEM form with a passphrase: PKCS #8 with PBES2 (RFC 8018), AES-256-CBC
// and 600,000 rounds of PBKDF2 over HMAC-SHA-256. Unlocking takes some 0.2 s. `openssl pkey` reads
// and writes the same format. Uses libcrypto, because Mbed TLS 2.28 has no AES for this.
Result<std::string> lock_key(std::string_view key_pem, std::string_view passphrase);
bool is_locked(std::string_view pem);
// Returns the key in the form that NodeKey::from_pem() reads. Returns `untrusted` for a wrong
// passphrase, `malformed` when the text is not a locked key.
Result<std::string> unlock_key(std::string_view locked_pem, std::string_view passphrase);

// Returns the WPA2 key of a wireless network in hex (IEEE 802.11, annex J.4).
std::string wifi_key(const std::string& network, std::string_view passphrase);

}  // namespace dunlin::security
