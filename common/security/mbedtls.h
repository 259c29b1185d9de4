#pragma once

#include <mbedtls/pk.h>
#include <mbedtls/version.h>
#include <mbedtls/x509_crt.h>

#include <span>
#include <string>

#include "common/security/keys.h"

namespace dunlin::security {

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
inline int fill_random(void*, unsigned char* out, std::size_t size) {
  random_bytes({out, size});
  return 0;
}

// The functions below hide differences between Mbed TLS 2 and 3.

inline int parse_private_key(mbedtls_pk_context* key, const std::string& pem) {
  // Mbed TLS expects the length of a PEM text to include the terminating NUL character.
  const auto* text = reinterpret_cast<const unsigned char*>(pem.c_str());
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_pk_parse_key(key, text, pem.size() + 1, nullptr, 0, fill_random, nullptr);
#else
  return mbedtls_pk_parse_key(key, text, pem.size() + 1, nullptr, 0);
#endif
}

inline bool is_authority(const mbedtls_x509_crt& certificate) {
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_x509_crt_get_ca_istrue(&certificate) == 1;
#else
  return certificate.ca_istrue != 0;
#endif
}

// `serial` is a positive number, highest byte first.
inline int set_serial(mbedtls_x509write_cert* writer, std::span<unsigned char> serial) {
#if MBEDTLS_VERSION_MAJOR >= 3
  return mbedtls_x509write_crt_set_serial_raw(writer, serial.data(), serial.size());
#else
  mbedtls_mpi number;
  mbedtls_mpi_init(&number);
  const int failed = mbedtls_mpi_read_binary(&number, serial.data(), serial.size());
  const int code = failed != 0 ? failed : mbedtls_x509write_crt_set_serial(writer, &number);
  mbedtls_mpi_free(&number);
  return code;
#endif
}

}  // namespace dunlin::security
