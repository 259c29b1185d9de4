#pragma once

#include <sys/socket.h>

#include <string>

#include "common/base/os/file_descriptor.h"
#include "dunlin/result.h"

namespace dunlin::node {

// A Unix socket in the data directory, on which a running node serves local clients. Any process
// with write access to the directory can connect. The default type preserves message boundaries.
class LocalSocket {
 public:
  // Starts listening, replacing any stale socket. Returns `io` if the socket cannot be created.
  static Result<LocalSocket> listen(const std::string& data_dir, const std::string& name,
                                    int type = SOCK_SEQPACKET);
  // Connects to a running node, and sets send and receive timeouts of 5 s. Returns `closed` if
  // nothing is listening, or `timeout` if the listen backlog is full.
  static Result<FileDescriptor> connect(const std::string& data_dir, const std::string& name,
                                        int type = SOCK_SEQPACKET);
  // Converts errno to an Error after a failed call on a client socket.
  static Error no_answer(const std::string& data_dir);
  LocalSocket(LocalSocket&&) = default;
  ~LocalSocket();  // removes the socket

  int fd() const { return listener_.get(); }  // readable when a client connects
  // Accepts a client and returns a non-blocking socket, or -1 if the client has disconnected.
  FileDescriptor accept() const;

 private:
  LocalSocket(FileDescriptor folder, std::string name, FileDescriptor listener)
      : folder_(std::move(folder)), name_(std::move(name)), listener_(std::move(listener)) {}

  FileDescriptor folder_;
  std::string name_;
  FileDescriptor listener_;
};

// The reason with which POST /v1/segments refuses one segment, while others may still be stored.
inline constexpr const char* kSegmentRefused = "segment_refused";

// Creates the stream socket on which a node answers local programs with HTTP. The node's
// user, root and the group `dunlin` may connect. That group cannot enter the data directory, so
// under systemd the socket is in /run, and the data directory has a link to it. Returns `io` on
// failure.
Result<LocalSocket> listen_for_commands(const std::string& data_dir);

}  // namespace dunlin::node
