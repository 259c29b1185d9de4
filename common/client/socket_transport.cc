// Implements socket_transport() of node_client.h. It speaks only as much HTTP as our server needs.
#include <poll.h>

#include <filesystem>
#include <sstream>

#include "common/base/stop_event.h"
#include "common/base/text.h"
#include "common/client/node_client.h"
#include "common/node/local_socket.h"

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
    while (!request.stop.stop_requested()) {
      pollfd polled[] = {{stopped.fd(), POLLIN, 0}, {socket->get(), POLLIN, 0}};
      if (::poll(polled, 2, kSilenceMaxMs) == 0) break;
      if (polled[1].revents == 0) continue;
      char part[16 << 10];
      const ssize_t size = ::recv(socket->get(), part, sizeof part, 0);
      if (size <= 0) break;
      answer.body.append(part, static_cast<std::size_t>(size));
      if (answer.status == 0) take_head(answer);
      if (answer.status == 0) continue;
      const auto length = answer.headers.find("content-length");
      const bool whole =
          answer.status == 204 ||
          (length != answer.headers.end() && length->second == std::to_string(answer.body.size()));
      if (!on_body() || whole) return {};
    }
    return no_answer(name);
  };
}

}  // namespace dunlin::client
