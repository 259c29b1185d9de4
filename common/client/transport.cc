// Implements exchange() and socket_transport() of node_client.h. They speak only as much HTTP as
// our server and the proxies before it need. The agent and the library use them, so libcurl is too
// large.
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <sstream>
#include <utility>

#include "common/base/os/stop_event.h"
#include "common/base/text/text.h"
#include "common/client/node_client.h"
#include "common/node/local_socket.h"

namespace dunlin::client {

namespace {

// This is longer than the node's own time limits, so that the client learns the result of a write.
constexpr int kSilenceMaxMs = 60'000;
constexpr std::size_t kHeadBytesMax = 64 << 10, kChunkLineBytesMax = 32;

// Ignores a failure, because a node that refuses a request early has still sent an answer.
void send_request(const Wire& wire, const std::string& host, const Request& request) {
  std::string text =
      request.method + " " + request.target + " HTTP/1.1\r\nHost: " + host +
      "\r\nConnection: close\r\nContent-Length: " + std::to_string(request.body.size()) + "\r\n";
  for (const auto& [name, value] : request.headers) text += name + ": " + value + "\r\n";
  text += "\r\n" + request.body;
  for (std::string_view rest = text; !rest.empty();) {
    const std::size_t sent = wire.send(rest);
    if (sent == 0) return;
    rest.remove_prefix(sent);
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
  while (std::getline(head >> std::ws, name, ':') && std::getline(head, value, '\r'))
    answer.headers[lower(name)] = value.erase(0, value.find_first_not_of(' '));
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
      line_ += bytes.substr(0, std::min(end, kChunkLineBytesMax - line_.size()));
      if (end == bytes.npos) break;
      bytes.remove_prefix(end + 1);
      left_ = std::strtoul(line_.c_str(), nullptr, 16);  // 0 for the empty line after a chunk
      if (left_ == 0 && line_.starts_with('0')) return true;
      line_.clear();
    }
    return false;
  }

 private:
  std::size_t left_ = 0;  // bytes of the present chunk
  std::string line_;
};

}  // namespace

bool exchange(const Wire& wire, const std::string& host, const Request& request, Answer& answer,
              const std::function<bool()>& on_body) {
  send_request(wire, host, request);
  std::optional<ChunkDecoder> chunks;
  std::size_t received = 0;  // bytes of the body
  char part[32 << 10];
  while (const std::size_t size = wire.receive(part)) {
    std::string bytes(part, size);
    if (answer.status == 0) {
      answer.body += bytes;
      take_head(answer);
      while (answer.status / 100 == 1) {  // an interim answer of a proxy
        answer = {.body = std::move(answer.body)};
        take_head(answer);
      }
      if (answer.status == 0 && answer.body.size() > kHeadBytesMax) break;
      if (answer.status == 0) continue;
      bytes = std::exchange(answer.body, {});
      if (answer.headers.contains("transfer-encoding")) chunks.emplace();
    }
    received += bytes.size();
    if (!chunks) answer.body += bytes;
    const auto length = answer.headers.find("content-length");
    const bool whole =
        chunks ? chunks->add(bytes, answer.body)
               : answer.status == 204 ||
                     (length != answer.headers.end() && length->second == std::to_string(received));
    if (!on_body() || whole) return true;
  }
  return false;
}

Transport socket_transport(const std::string& path, const std::string& name) {
  return [file = std::filesystem::path(path), name](
             const Request& request, Answer& answer,
             const std::function<bool()>& on_body) -> Result<void> {
    const Result<FileDescriptor> socket =
        node::LocalSocket::connect(file.parent_path(), file.filename(), SOCK_STREAM);
    if (!socket.ok())
      return socket.error().code == Errc::closed ? not_running(name) : socket.error();
    const StopEvent stopped(request.stop);
    const auto send = [&](std::string_view bytes) {
      const ssize_t size =
          TEMP_FAILURE_RETRY(::send(socket->get(), bytes.data(), bytes.size(), MSG_NOSIGNAL));
      return static_cast<std::size_t>(std::max<ssize_t>(size, 0));
    };
    const auto receive = [&](std::span<char> room) -> std::size_t {
      pollfd polled[] = {{stopped.fd(), POLLIN, 0}, {socket->get(), POLLIN, 0}};
      if (TEMP_FAILURE_RETRY(::poll(polled, 2, kSilenceMaxMs)) <= 0 ||
          request.stop.stop_requested())
        return 0;
      return static_cast<std::size_t>(
          std::max<ssize_t>(::recv(socket->get(), room.data(), room.size(), 0), 0));
    };
    if (exchange({send, receive}, "localhost", request, answer, on_body)) return {};
    return no_answer(name);
  };
}

}  // namespace dunlin::client
