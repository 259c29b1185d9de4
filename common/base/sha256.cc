#include "common/base/sha256.h"

#include <mbedtls/md.h>

#include "common/base/check.h"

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

}  // namespace

Hash sha256(std::initializer_list<ByteView> parts) {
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
