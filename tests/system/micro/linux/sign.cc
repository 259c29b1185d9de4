// Prints the version of Mbed TLS, and the signature of each argument. Reads the key in DER.
#include <mbedtls/version.h>
#include <stdio.h>

#include "agent/micro/hash_chain.h"

int main(int count, char** arguments) {
  using namespace dunlin::micro;
  Fixed<121> key;
  if (fread(key.data, sizeof key, 1, stdin) != 1 || psa_crypto_init() != PSA_SUCCESS) return 1;
  puts(MBEDTLS_VERSION_STRING);
  for (int i = 1; i < count; ++i) {
    const Hash hash = hash_of(bytes_of(arguments[i]));
    Signature signature;
    if (sign(key, hash, signature) || verify(public_key_of(key), hash, signature)) return 2;
    if (verify(public_key_of(key), hash_of(hash), signature) != DUNLIN_MICRO_BAD_MESSAGE) return 3;
    for (const uint8_t byte : signature.data) printf("%02x", byte);
    puts("");
  }
}
