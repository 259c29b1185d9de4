// Implements socket_transport() of node_client.h. It speaks only as much HTTP as our server needs.
#include <poll.h>

#include <algorithm>
#include <filesystem>
#include <sstream>
#include <utility>

#include "common/base/stop_event.h"
#include "common/base/text.h"
#include "common/node/local_socket.h"
#include "common/web/client/node_client.h"

namespace dunlin::client {

namespace {

// This is longer than the node's own time limits, so that the client learns the result of a write.
constexpr int kSilenceMaxMs = 60'000;

// Ignores a failure, because a node that refuses a request early has still sent an answer.
void send_request(const FileDescriptor& socket, const Request& request) {
  std::string text = request.method + " " + request.target +
                     " HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: " +
                     std::to_string(request.body.size()) + "\r\n";
  for (const auto& [name, value] : request.headers) text += name + ": " + value + "\r\n";
  text += "\r\n" + request.body;
  for (std::string_view rest = text; !rest.empty();) {
    const ssize_t sent = ::send(socket.get(), rest.data(), rest.size(), MSG_NOSIGNAL);
    if (sent < 0 && errno != EINTR) return;
    if (sent > 0) rest.remove_prefix(static_cast<std::size_t>(sent));
  }
}

// Moves the status and the headers out of the body, once all of them have arrived.
void take_head(Answer& answer) {
  const std::size_t end = answer.body.find("\r\n\r\n");
  if (end == std::string::npos) return;
  std::istringstream head(answer.body.substr(0, end));
  answer.body.erase(0, end + 4);
  std::string name, value;
  std::getline(head >> name >> answer.status, value);
  while (std::getline(head >> std::ws, name, ':') && std::getline(head >> std::ws, value, '\r'))
    answer.headers[lower(name)] = value;
}

// Decodes a body that arrives in chunks (RFC 9112, section 7.1).
class ChunkDecoder {
 public:
  // Appends the content of further bytes to `body`. Returns true at the end of the body.
  bool add(std::string_view bytes, std::string& body) {
    while (!bytes.empty()) {
      const std::size_t content = std::min(left_, bytes.size());
      body += bytes.substr(0, content);
      bytes.remove_prefix(content);
      left_ -= content;
      const std::size_t end = bytes.find('\n');
      line_ += bytes.substr(0, end);
      if (end == bytes.npos) break;
      bytes.remove_prefix(end + 1);
      if (line_ == "0\r") return true;
      left_ = std::strtoul(line_.c_str(), nullptr, 16);  // 0 for the empty line after a chunk
      line_.clear();
    }
    return false;
  }

 private:
  std::size_t left_ = 0;  // bytes of the present chunk
  std::string line_;
};

}  // namespace

Transport socket_transport(const std::string& path, const std::string& name) {
  return [file = std::filesystem::path(path), name](
             const Request& request, Answer& answer,
             const std::function<bool()>& on_body) -> Result<void> {
    const Result<FileDescriptor> socket =
        node::LocalSocket::connect(file.parent_path(), file.filename(), SOCK_STREAM);
    if (!socket.ok())
      return socket.error().code == Errc::closed ? not_running(name) : socket.error();
    send_request(*socket, request);
    const StopEvent stopped(request.stop);
    std::optional<ChunkDecoder> chunks;
    std::size_t received = 0;  // bytes of the body
    while (!request.stop.stop_requested()) {
      pollfd polled[] = {{stopped.fd(), POLLIN, 0}, {socket->get(), POLLIN, 0}};
      if (::poll(polled, 2, kSilenceMaxMs) == 0) break;
      if (polled[1].revents == 0) continue;
      char part[32 << 10];
      const ssize_t size = ::recv(socket->get(), part, sizeof part, 0);
      if (size <= 0) break;
      std::string bytes(part, static_cast<std::size_t>(size));
      if (answer.status == 0) {
        answer.body += bytes;
        take_head(answer);
        if (answer.status == 0) continue;
        bytes = std::exchange(answer.body, {});
        if (answer.headers.contains("transfer-encoding")) chunks.emplace();
      }
      received += bytes.size();
      if (!chunks) answer.body += bytes;
      const auto length = answer.headers.find("content-length");
      const bool whole = chunks
                             ? chunks->add(bytes, answer.body)
                             : answer.status == 204 || (length != answer.headers.end() &&
                                                        length->second == std::to_string(received));
      if (!on_body() || whole) return {};
    }
    return no_answer(name);
  };
}

}  // namespace dunlin::client
