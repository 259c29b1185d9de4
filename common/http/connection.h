#pragma once

#include <cstddef>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/os/file_descriptor.h"
#include "common/http/tls.h"

namespace dunlin::http {

// A connected socket that never blocks, with or without TLS. If a call cannot make progress, call
// it again when poll() reports events(). For one thread.
class Connection {
 public:
  explicit Connection(FileDescriptor socket);

  int fd() const { return fd_.get(); }
  bool has_tls() const { return tls_ != nullptr; }  // from the start of the handshake on
  // Returns the events of poll() that the last call waits for.
  short events() const { return events_; }

  // Returns up to `size` unread bytes below TLS without taking them, "" at the end, or nothing if
  // none has arrived. skip() takes bytes that peek() has returned.
  std::optional<std::string> peek(std::size_t size) const;
  void skip(std::size_t size);
  // Continues the TLS handshake; returns true once it is complete. Errors: `untrusted` or `expired`
  // (also if not valid yet) for the client's certificate, and else `malformed`. They have a reason
  // of message.h if the cause is known.
  Result<bool> shake_hands(TlsContext& context);
  // Returns the client's certificate as DER; empty if it presented none, or without TLS.
  Bytes client_certificate() const;

  // Appends up to 16 KiB to `to` and returns the byte count; 0 means no data yet. Returns `closed`
  // at the end of the input.
  Result<std::size_t> read(std::string& to);
  // Returns the number of bytes written; 0 means try again later. Returns `closed` when the client
  // is gone.
  Result<std::size_t> write(std::string_view bytes);
  // Like write() without TLS, but on any thread. Returns 0 after an error, too.
  std::size_t write_aside(std::string_view bytes) const;
  // Returns whether the client still sends, has shut down only its output, or is gone. TCP shows a
  // closed connection as `half_closed` until we have written to it. Makes events() wait for the
  // next of these states.
  enum class Peer { open, half_closed, gone };
  Peer peer();
  // Chooses whether closing the socket resets the connection, which the client sees as an error.
  void reset_on_close(bool reset);
  // Tells the client that no more data follows.
  void end_output();
  // Discards some of the remaining input after end_output(). Returns false when nothing is left.
  bool drain();

 private:
  // Sets events_ for an OpenSSL call that returned `code`. Returns false if the call failed.
  bool waits_for_tls(int code);

  const FileDescriptor fd_;
  short events_;
  TlsSession tls_;
};

}  // namespace dunlin::http
