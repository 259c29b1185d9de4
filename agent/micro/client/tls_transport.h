#pragma once

#include "dunlin_micro_client.h"

namespace dunlin::micro {

// Adds mutual TLS 1.2 to a transport, and accepts only the broker of the credentials' fleet. Reads
// and writes advance the handshake.
class TlsTransport {
 public:
  TlsTransport(const dunlin_micro_transport& plain, const dunlin_micro_credentials& credentials)
      : plain_(plain), credentials_(credentials) {}

  // Returns the encrypted transport, which points to this object.
  dunlin_micro_transport transport();

 private:
  struct Contexts;
  enum class Stage : uint8_t { unanswered, handshake, established };

  static void connect(void* context, const char* host, uint16_t port);
  static int read(void* context, void* out, size_t size);
  static int write(void* context, const void* data, size_t size);
  static const char* disconnect(void* context);
  static int read_plain(void* context, unsigned char* out, size_t size);
  static int write_plain(void* context, const unsigned char* data, size_t size);
  int set_up();
  int bytes_moved(int result);
  const char* explain();

  const dunlin_micro_transport& plain_;
  const dunlin_micro_credentials& credentials_;
  Contexts* tls_ = nullptr;  // on the heap of Mbed TLS, whose options decide the size
  int error_ = 0;            // of Mbed TLS
  uint8_t plain_reads_ = 0;  // during the present read or write
  Stage stage_ = Stage::unanswered;
  uint8_t sentence_[40] = {};
};

}  // namespace dunlin::micro
