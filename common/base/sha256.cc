#include "common/base/sha256.h"

#include <mbedtls/md.h>

// These functions are deprecated. But their successors initialise OpenSSL, which costs an agent
// 1.3 MB of memory.
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>

#include <atomic>

#include "common/base/check.h"
#include "common/base/openssl_sha256.h"

namespace dunlin {

namespace {

// Keeps a context for each thread, because setting one up allocates memory. Uses the generic digest
// functions, whose names are the same in Mbed TLS 2 and 3.
struct Context {
  mbedtls_md_context_t md;
  Context() {
    mbedtls_md_init(&md);
    DUNLIN_CHECK(mbedtls_md_setup(&md, mbedtls_md_info_from_type(MBEDTLS_MD_SHA256), 0) == 0);
  }
  ~Context() { mbedtls_md_free(&md); }
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;
};

std::atomic<bool> hashes_with_openssl = false;

Hash openssl_sha256(std::initializer_list<ByteView> parts) {
  SHA256_CTX context;
  SHA256_Init(&context);
  for (const ByteView part : parts) SHA256_Update(&context, part.data(), part.size());
  Hash hash;
  SHA256_Final(hash.data(), &context);
  return hash;
}

}  // namespace

void use_openssl_sha256() {
  hashes_with_openssl = true;
}

Hash sha256(std::initializer_list<ByteView> parts) {
  if (hashes_with_openssl) return openssl_sha256(parts);
  thread_local Context context;
  DUNLIN_CHECK(mbedtls_md_starts(&context.md) == 0);
  for (ByteView part : parts) {
    DUNLIN_CHECK(mbedtls_md_update(&context.md, part.data(), part.size()) == 0);
  }
  Hash hash;
  DUNLIN_CHECK(mbedtls_md_finish(&context.md, hash.data()) == 0);
  return hash;
}

}  // namespace dunlin
