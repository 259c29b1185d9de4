#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "common/base/net/networks.h"
#include "common/base/os/file_descriptor.h"
#include "common/http/message.h"
#include "common/http/router.h"
#include "common/http/tls.h"
#include "dunlin/result.h"

namespace dunlin::http {

struct ServerOptions {
  std::size_t threads = 4;  // number of threads that run handlers, 1 to 8
  std::size_t body_bytes_max = 1 << 20;
  // A TLS handshake takes up to two round trips, and one takes seconds on NB-IoT or a satellite.
  // The same limit holds for the first request to begin.
  std::chrono::milliseconds handshake_timeout{20'000};
  // Time limit for the request line and the headers, counted from their first byte.
  std::chrono::milliseconds head_timeout{5'000};
  std::chrono::milliseconds body_timeout{10'000};   // time limit for the whole body
  std::chrono::milliseconds write_timeout{10'000};  // for sending a response, or one chunk
  // Time limit for a further request to begin. A request that meets the close is lost, so this is
  // longer than the usual intervals of scripts, and equals none of them.
  std::chrono::milliseconds idle_timeout = std::chrono::minutes(17);
  // After this long without output, a streaming response may send a keep-alive (Response::more).
  std::chrono::milliseconds stream_idle_timeout{15'000};
  std::shared_ptr<TlsContext> tls = {};  // TLS settings for HTTPS; null: plain HTTP
  // With `tls`, the port also answers a GET without TLS if its path begins with this text. Such
  // requests are for large public files, so a slow link gets two minutes for each part.
  std::string plain_prefix = {};
  // Called when a request's head is complete, before the body is read. Returns the answer to a
  // refused request, or nothing. Runs on the same threads as handlers.
  std::function<std::optional<Response>(const Request&)> guard = {};
  // Returns a text for the end of a 404 or 405, which only clients that the guard has let in get.
  // Runs on the same threads as handlers.
  std::function<std::string()> no_route_advice = {};
  // Says whether a request is an upload. Its handler runs before the body is read, and may ask for
  // it (Response::upload). The body may have any size and a Content-Encoding, and `body_timeout`
  // holds for each piece. Runs on the same threads as handlers.
  std::function<bool(const Request&)> is_upload = {};
  // Called when the TLS handshake fails, or a client errs about whether the port has TLS. The
  // error is `untrusted`, `expired`, `malformed` or `timeout`, with a reason of message.h if one is
  // known. The request may have only its address. Must not block, because it runs on the thread
  // that serves all clients.
  std::function<void(const Request&, const Error&)> on_no_handshake = {};
  // Names the client of a request, and gives the request its budget. Called after the head, and
  // again after a body that may hold credentials. Without it, a client is an address. Must not
  // block.
  std::function<void(Request&)> identify = {};
  // Says whether a request is a health check, which waits for no handler thread. Its guard and its
  // handler must not block.
  std::function<bool(const Request&)> is_health_check = {};
  bool lenient = false;  // accepts the requests of careless firmware; see RequestReader
  // Called with the answer to a request that is invalid, too large or too slow. The request has
  // its address, and what was read of it. Must not block.
  std::function<void(const Request&, const Response&)> on_unreadable = {};
  // These peers may name their client, with the PROXY protocol or with X-Forwarded-For.
  Networks trusted_proxies = {};
};

// A small HTTP/1.1 server for metrics, status and JSON. One thread polls all sockets; a request
// gets a handler thread only when it is complete, so slow clients hold no thread. A health check
// and a Request::quick get none. Handler threads are shared fairly among clients, and no named
// client gets all of them. Each phase of a connection has a deadline, and handlers run within the
// budget of their request.
//
// Serves 128 connections. Beyond that, the client with the most connections loses its oldest one.
// Also keeps 256 idle connections, and beyond that closes the one that has been idle longest.
// Over TLS, a client without credentials may send 16 KiB and has 2 s each for head and body,
// except in an upload that the guard has admitted. Every error is a problem+json, and each 503 has
// Retry-After. No ranges or multipart.
//
//   Server server;
//   server.route("GET", "/healthz", [](const Request&) { return Response{.body = "{}"}; });
//   DUNLIN_ASSIGN(const int port, server.start("127.0.0.1:0"));
class Server {
 public:
  explicit Server(ServerOptions options = {});
  ~Server();  // calls stop()
  Server(const Server&) = delete;
  Server& operator=(const Server&) = delete;

  // Adds a route; call it before start(). Handlers run on several threads at once, must return soon
  // (see Response::deferred) and may throw (500). GET routes also answer HEAD.
  void route(const std::string& method, const std::string& path, Handler handler);

  // Listens on "127.0.0.1:7380", "[::1]:7380" or "name:7380" and returns the port; port 0 takes any
  // free one. Errors: `invalid_argument` for other texts, `io` when the address cannot be bound.
  // Do not call it again after it has succeeded.
  Result<int> start(const std::string& address);
  // Serves on a non-blocking socket that listens already, such as a Unix socket.
  void start(FileDescriptor listener);

  // Asks all streaming responses for their next part (Response::more), and ends the requests whose
  // budget was revoked. Never blocks.
  void wake_streams();

  // Closes all connections and joins all threads; running handlers finish first. Idempotent. Do not
  // call it from a handler.
  void stop();

 private:
  struct Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace dunlin::http
