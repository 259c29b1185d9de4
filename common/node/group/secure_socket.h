#pragma once

#include <memory>

#include "common/node/group/key.h"

namespace dunlin::group {

// A TCP connection between two holders of a group's key. It never blocks. Not thread-safe.
//
// The acceptor sends a random challenge, and the caller answers it. Only then does TLS begin, so a
// stranger reaches no parser, and costs no key exchange and no buffers. TLS is version 1.2 with
// ECDHE-PSK and ChaCha20-Poly1305, which has forward secrecy and needs no certificates.
class SecureSocket {
 public:
  enum class Side { caller, acceptor };
  // `key` must outlive the socket. A caller's socket may still be connecting.
  SecureSocket(FileDescriptor socket, Side side, const Key& key);
  ~SecureSocket();
  SecureSocket(const SecureSocket&) = delete;
  SecureSocket& operator=(const SecureSocket&) = delete;

  // The errors of these functions end the connection, and say why in a user's words.

  // Goes on with the handshake. Returns whether it is complete, so that data may flow.
  Result<bool> shake_hands();
  // Appends at most one record of 16 KiB to `out`. Returns false if nothing has arrived.
  Result<bool> read(Bytes& out);
  // Returns how many bytes were sent. After 0, the next call must pass the same bytes.
  Result<std::size_t> write(ByteView bytes);

  int fd() const { return socket_.get(); }
  // Returns whether the last call stopped because the socket was not writable.
  bool waits_to_write() const { return waits_to_write_; }
  // Returns whether the other side has yet to show that it has the key.
  bool is_stranger() const { return tls_ == nullptr; }
  // Returns the bytes of TCP's payload so far.
  std::uint64_t sent() const { return sent_; }
  std::uint64_t received() const { return received_; }

 private:
  struct Tls;
  Result<bool> exchange_challenge();
  Result<void> start_tls();
  // These two return the number of bytes or an error of Mbed TLS.
  int send_raw(ByteView bytes);
  int receive_raw(std::span<std::uint8_t> out);
  Error error_of(int code) const;

  FileDescriptor socket_;
  const Side side_;
  const Key& key_;
  Key::Challenge challenge_{}, heard_{};
  std::unique_ptr<Tls> tls_;
  bool secure_ = false, waits_to_write_ = false;
  int os_error_ = 0;
  std::uint64_t sent_ = 0, received_ = 0;
};

}  // namespace dunlin::group
