#pragma once

namespace dunlin {

// Makes sha256() use libcrypto in this process from now on. That is several times faster than
// Mbed TLS, but takes 0.3 MB of memory. Thread-safe.
void use_openssl_sha256();

}  // namespace dunlin
