#include "common/http/server.h"
#include "tests/support/manual_clock.h"

#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <future>
#include <memory>
#include <mutex>
#include <nlohmann/json.hpp>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include "common/http/deferred.h"
#include "common/http/host.h"

namespace dunlin::http {
namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// A client that sends exactly the given bytes.
class Client {
 public:
  explicit Client(int port, int family = AF_INET) {
    fd_ = ::socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    sockaddr_in v4{};
    v4.sin_family = AF_INET;
    v4.sin_port = htons(static_cast<std::uint16_t>(port));
    v4.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    sockaddr_in6 v6{};
    v6.sin6_family = AF_INET6;
    v6.sin6_port = htons(static_cast<std::uint16_t>(port));
    v6.sin6_addr = in6addr_loopback;
    const bool four = family == AF_INET;
    connected_ =
        ::connect(fd_, four ? reinterpret_cast<sockaddr*>(&v4) : reinterpret_cast<sockaddr*>(&v6),
                  four ? sizeof v4 : sizeof v6) == 0;
  }
  ~Client() { ::close(fd_); }
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  bool connected() const { return connected_; }
  // Returns false if the server closed the connection before it had read everything.
  bool send(const std::string& text) const {
    for (std::size_t done = 0; done < text.size();) {
      const ssize_t n = ::send(fd_, text.data() + done, text.size() - done, MSG_NOSIGNAL);
      if (n <= 0) return false;
      done += static_cast<std::size_t>(n);
    }
    return true;
  }
  // Reads until the server closes the connection. The result contains "(timeout)" if it stays open.
  std::string rest() const {
    std::string text;
    while (append_some(text)) {
    }
    return text;
  }
  // Reads one response that has a Content-Length and leaves the connection open.
  std::string answer() const {
    std::string text;
    while (!is_complete(text) && append_some(text)) {
    }
    return text;
  }
  bool is_closed() const { return rest().find("(timeout)") == std::string::npos; }
  int fd() const { return fd_; }

 private:
  static bool is_complete(const std::string& text) {
    const std::size_t head = text.find("\r\n\r\n");
    const std::size_t length = text.find("Content-Length: ");
    if (head == std::string::npos || length == std::string::npos) return false;
    return text.size() >= head + 4 + std::stoul(text.substr(length + 16, 20));
  }
  bool append_some(std::string& text) const {
    pollfd entry{fd_, POLLIN, 0};
    std::array<char, 4096> part;
    if (::poll(&entry, 1, 20'000) != 1) {
      text += "(timeout)";
      return false;
    }
    const ssize_t n = ::recv(fd_, part.data(), part.size(), 0);
    if (n > 0) text.append(part.data(), static_cast<std::size_t>(n));
    return n > 0;
  }

  int fd_ = -1;
  bool connected_ = false;
};

// Sends a byte now and then on every connection that the server has not closed yet.
class Trickle {
 public:
  explicit Trickle(const std::vector<std::unique_ptr<Client>>& clients) {
    for (const auto& client : clients) open_.push_back({client->fd(), POLLIN, 0});
    feeder_ = std::thread([this] {
      while (!open_.empty() && !done_) {
        for (const pollfd& each : open_) (void)::send(each.fd, "y", 1, MSG_NOSIGNAL);
        ::poll(open_.data(), open_.size(), 5);  // pause up to 5 ms between bytes
        std::erase_if(open_, [](const pollfd& each) { return each.revents != 0; });
      }
    });
  }
  ~Trickle() {
    done_ = true;
    feeder_.join();
  }

 private:
  std::vector<pollfd> open_;
  std::atomic<bool> done_{false};
  std::thread feeder_;
};

int status_of(const std::string& answer) {
  return answer.starts_with("HTTP/1.1 ") ? std::stoi(answer.substr(9)) : -1;
}

nlohmann::json body_of(const std::string& answer) {
  return nlohmann::json::parse(answer.substr(answer.find("\r\n\r\n") + 4), nullptr, false);
}

class HttpServer : public testing::Test {
 protected:
  void start(ServerOptions options = {}) {
    server_ = std::make_unique<Server>(options);
    for (const char* path : {"/hello/x", "/hello/a b"}) {
      server_->route("GET", path, [](const Request& request) {
        return Response{.content_type = "text/plain",
                        .body = request.path + "," + request.parameter("q").value_or("none") + "," +
                                request.header("x-test"),
                        .headers = {{"X-Made-By", "test"}}};
      });
    }
    server_->route("POST", "/echo", [](const Request& request) {
      return Response{.content_type = "text/plain", .body = request.body};
    });
    server_->route("GET", "/large", [](const Request&) {
      // This body is larger than the socket buffers.
      return Response{.body = std::string(32 << 20, 'x')};
    });
    server_->route("DELETE", "/echo", [](const Request&) { return Response{.status = 204}; });
    server_->route("GET", "/throws",
                   [](const Request&) -> Response { throw std::runtime_error("secret"); });
    const auto port = server_->start("127.0.0.1:0");
    ASSERT_TRUE(port.ok()) << port.error().message();
    port_ = *port;
  }
  std::string get(const std::string& path, const std::string& headers = "") const {
    return ask("GET " + path + " HTTP/1.1\r\nHost: h\r\nConnection: close\r\n" + headers + "\r\n");
  }
  std::string ask(const std::string& request) const {
    const Client client(port_);
    client.send(request);
    return client.rest();
  }
  static std::string post(const std::string& headers, const std::string& body) {
    return "POST /echo HTTP/1.1\r\nHost: h\r\nConnection: close\r\n" + headers + "\r\n" + body;
  }

  // Clients that stall in the middle of a request.
  std::vector<std::unique_ptr<Client>> clients(std::size_t count, const std::string& start) const {
    std::vector<std::unique_ptr<Client>> made;
    for (std::size_t i = 0; i < count; ++i) {
      made.push_back(std::make_unique<Client>(port_));
      EXPECT_TRUE(made.back()->send(start));
    }
    return made;
  }

  std::unique_ptr<Server> server_;
  int port_ = 0;
};

TEST_F(HttpServer, OnlyATrustedProxyNamesItsClient) {
  const auto guard = [](const Request& request) {
    return std::optional(Response{.body = "from " + address_text(request)});
  };
  const std::string header = "PROXY TCP4 192.0.2.7 127.0.0.1 4711 443\r\n";
  const std::string request = "GET / HTTP/1.0\r\nX-Forwarded-For: 192.0.2.8\r\n";
  start({.guard = guard, .trusted_proxies = Networks::parse({"127.0.0.1"}).value()});
  EXPECT_TRUE(ask(header + request + "\r\n").ends_with("from 192.0.2.7"));
  EXPECT_TRUE(ask(request + "\r\n").ends_with("from 192.0.2.8"));
  EXPECT_TRUE(ask(request + "X-Forwarded-For: 192.0.2.9\r\n\r\n").ends_with("from 192.0.2.9"));
  start({.guard = guard});
  EXPECT_EQ(status_of(ask(header + request + "\r\n")), 400);
  EXPECT_TRUE(ask(request + "\r\n").ends_with("from this machine"));
}

TEST_F(HttpServer, DecodesPathAndQuery) {
  start();
  const std::string answer = get("/hello/a%20b?q=1%2B1&r=2", "X-Test: yes\r\n");
  EXPECT_EQ(status_of(answer), 200);
  EXPECT_NE(answer.find("Content-Type: text/plain"), std::string::npos);
  EXPECT_NE(answer.find("X-Made-By: test"), std::string::npos);
  EXPECT_TRUE(answer.ends_with("\r\n\r\n/hello/a b,1+1,yes")) << answer;
}

// An endless streaming response. It sends "begin" and then consecutive numbers, up to a limit that
// the test raises.
struct Numbers {
  std::atomic<int> last{0};
  std::atomic<bool> idle{false};
  Response answer() {
    return {.content_type = "text/plain",
            .body = "begin",
            .more = [this, told = 0](bool is_idle) mutable -> std::optional<std::string> {
              if (is_idle) {
                idle = true;
                idle.notify_all();
              }
              if (told == 3) return std::nullopt;
              return told == last ? "" : " " + std::to_string(++told);
            }};
  }
};

TEST_F(HttpServer, StreamsHoldNoThread) {
  Numbers numbers;
  Server server({.threads = 1, .stream_idle_timeout = std::chrono::hours(1)});
  server.route("GET", "/numbers", [&](const Request&) { return numbers.answer(); });
  server.route("GET", "/other", [](const Request&) { return Response{.body = "other"}; });
  const int port = server.start("127.0.0.1:0").value();
  std::vector<std::unique_ptr<Client>> streams;
  for (int i = 0; i < 5; ++i) {
    streams.push_back(std::make_unique<Client>(port));
    streams.back()->send("GET /numbers HTTP/1.1\r\nHost: h\r\n\r\n");
  }
  for (numbers.last = 1; numbers.last <= 3; ++numbers.last) {
    server.wake_streams();
    const Client other(port);
    other.send("GET /other HTTP/1.1\r\nHost: h\r\n\r\n");
    EXPECT_TRUE(other.answer().ends_with("other"));
  }
  for (const auto& stream : streams) {
    const std::string answer = stream->rest();
    EXPECT_TRUE(answer.ends_with("\r\n\r\nbegin 1 2 3")) << answer;
    EXPECT_EQ(answer.find("Content-Length"), std::string::npos);
  }
  const Client head(port);
  head.send("HEAD /numbers HTTP/1.1\r\nHost: h\r\n\r\n");
  EXPECT_TRUE(head.rest().ends_with("\r\n\r\n"));
}

TEST_F(HttpServer, AsksAnIdleStreamAndEndsOneThatIsNotAllowedAnyMore) {
  Numbers numbers;
  std::atomic<bool> allowed = true;
  Server server({.stream_idle_timeout = milliseconds(5), .guard = [&](const Request&) {
                   return allowed ? std::nullopt : std::optional(Response{.status = 403});
                 }});
  server.route("GET", "/numbers", [&](const Request&) { return numbers.answer(); });
  const Client stream(server.start("127.0.0.1:0").value());
  stream.send("GET /numbers HTTP/1.1\r\nHost: h\r\n\r\n");
  numbers.idle.wait(false);
  allowed = false;
  EXPECT_TRUE(stream.rest().ends_with("begin"));
}

TEST_F(HttpServer, NoClientTakesAllThreadsAndAHealthCheckNeedsNone) {
  std::atomic<int> blocked = 0;
  std::atomic<bool> released = false;
  Server server({.threads = 2,
                 .identify = [](Request& request) { request.client = request.header("who"); },
                 .is_health_check = [](const Request& request) { return request.path == "/up"; }});
  server.route("GET", "/block", [&](const Request&) {
    blocked += 1;
    blocked.notify_all();
    released.wait(false);
    return Response();
  });
  for (const char* path : {"/up", "/other"})
    server.route("GET", path, [](const Request&) { return Response(); });
  const int port = server.start("127.0.0.1:0").value();
  std::vector<std::unique_ptr<Client>> clients;
  const auto get = [&](const std::string& path, const std::string& who) {
    clients.push_back(std::make_unique<Client>(port));
    clients.back()->send("GET " + path + " HTTP/1.1\r\nWho: " + who + "\r\n\r\n");
    return clients.back().get();
  };
  for (int i = 0; i < 80; ++i) get("/block", "a");
  blocked.wait(0);
  EXPECT_EQ(status_of(get("/other", "b")->answer()), 200);
  EXPECT_EQ(status_of(get("/other", "a")->answer()), 503);
  get("/block", "b");
  blocked.wait(1);
  EXPECT_EQ(status_of(get("/up", "a")->answer()), 200);
  released = true;
  released.notify_all();
}

TEST_F(HttpServer, AnswersHeadWithoutABody) {
  start();
  const std::string answer = ask("HEAD /hello/x HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
  EXPECT_EQ(status_of(answer), 200);
  EXPECT_TRUE(answer.ends_with("\r\n\r\n")) << answer;
}

TEST_F(HttpServer, TakesBodiesPlainChunkedAndEmpty) {
  start();
  EXPECT_TRUE(ask(post("Content-Length: 5\r\n", "abcde")).ends_with("\r\n\r\nabcde"));
  EXPECT_TRUE(ask(post("Transfer-Encoding: chunked\r\n", "3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n"))
                  .ends_with("\r\n\r\nabcde"));
  EXPECT_EQ(status_of(ask(post("", ""))), 200) << "no length means no body";
  EXPECT_EQ(status_of(ask("DELETE /echo HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n")), 204);
  EXPECT_NE(ask(post("Expect: 100-continue\r\nContent-Length: 2\r\n", "ok")).find("100 Continue"),
            std::string::npos);
}

TEST_F(HttpServer, OnlyAnUploadMayBeLargeOrEncoded) {
  Server server(
      {.body_bytes_max = 1000, .is_upload = [](const Request& r) { return r.path == "/up"; }});
  server.route("POST", "/other", [](const Request&) { return Response(); });
  server.route("POST", "/up", [](const Request&) {
    return Response{.upload = [size = std::size_t{0}](std::string_view piece, bool last) mutable {
      size += piece.size();
      EXPECT_LT(piece.size(), 200'000U);
      return last ? std::optional(Response{.body = std::to_string(size)}) : std::nullopt;
    }};
  });
  const int port = *server.start("127.0.0.1:0");
  const Client client(port);
  const std::string head = " HTTP/1.1\r\nHost: h\r\nContent-Encoding: gzip\r\n";
  client.send("POST /up" + head + "Content-Length: 1000000\r\n\r\n" + std::string(1'000'000, 'x'));
  EXPECT_TRUE(client.answer().ends_with("\r\n1000000"));
  client.send("POST /up" + head + "Transfer-Encoding: chunked\r\n\r\n40000\r\n" +
              std::string(0x40000, 'x') + "\r\n1\r\nx\r\n0\r\n\r\n");
  EXPECT_TRUE(client.answer().ends_with("\r\n262145"));
  client.send("POST /other" + head + "Content-Length: 1\r\n\r\nx");
  EXPECT_EQ(status_of(client.rest()), 415);
  const Client stray(port);
  stray.send("POST /nowhere" + head + "Content-Length: 1\r\n\r\nx");
  EXPECT_EQ(status_of(stray.rest()), 404) << "the encoding is not the cause";
}

const ServerOptions kQuickUploads{.threads = 1,
                                  .is_upload = [](const Request&) { return true; },
                                  .identify = [](Request& request) { request.quick = true; }};

std::string upload_of(const std::string& body) {
  return "POST /up HTTP/1.1\r\nHost: h\r\nContent-Length: " + std::to_string(body.size()) +
         "\r\n\r\n" + body;
}

TEST_F(HttpServer, AQuickUploadGetsAHandlerThreadOnlyIfItAsks) {
  Server server(kQuickUploads);
  server.route("POST", "/up", [](const Request&) {
    return Response{.upload = [began = std::this_thread::get_id(), asked = false](
                                  std::string_view piece, bool) mutable -> std::optional<Response> {
      if (piece == "wait" && !std::exchange(asked, true)) return std::nullopt;
      const bool moved = began != std::this_thread::get_id();
      return Response{.body = std::string(piece) + (moved ? " moved" : " stayed")};
    }};
  });
  const Client client(*server.start("127.0.0.1:0"));
  client.send(upload_of("go"));
  EXPECT_TRUE(client.answer().ends_with("go stayed"));
  client.send(upload_of("wait"));
  EXPECT_TRUE(client.answer().ends_with("wait moved"));
}

TEST_F(HttpServer, TheProducerAnswersAnUploadAndNeverWaitsForItsClient) {
  std::mutex mutex;
  std::vector<std::shared_ptr<Deferred>> waiting;
  Server server(kQuickUploads);
  server.route("POST", "/up", [&](const Request&) {
    return Response{.upload = [&](std::string_view piece, bool) {
      if (piece == "now") return Response{.body = "at once"};
      const std::lock_guard lock(mutex);
      return Response{.deferred = waiting.emplace_back(std::make_shared<Deferred>())};
    }};
  });
  const int port = *server.start("127.0.0.1:0");
  const Client client(port), other(port);
  // The answer to another client shows that the polling thread has finished with the first one.
  const auto next_waiting = [&] {
    for (std::shared_ptr<Deferred> next;;) {
      other.send(upload_of("now"));
      EXPECT_TRUE(other.answer().ends_with("at once"));
      if (next != nullptr) return next;
      const std::lock_guard lock(mutex);
      if (!waiting.empty()) next = std::exchange(waiting, {}).front();
    }
  };
  // The large answer does not fit into the socket, and the client reads only afterwards.
  for (const std::string& body :
       {std::string("one"), std::string(12 << 20, 'x'), std::string("two")}) {
    client.send(upload_of("later"));
    next_waiting()->answer({.body = body});
    ASSERT_TRUE(client.answer().ends_with("\r\n\r\n" + body));
  }
  // A client that sends on, and then shuts its output, still gets its answers in order.
  client.send(upload_of("later"));
  const std::shared_ptr<Deferred> first = next_waiting();
  client.send(upload_of("now"));
  ::shutdown(client.fd(), SHUT_WR);
  first->answer({.body = "first"});
  const std::string both = client.rest();
  EXPECT_EQ(status_of(both), 200);
  EXPECT_NE(both.find("\r\n\r\nfirstHTTP/1.1 200"), std::string::npos) << both;
  EXPECT_TRUE(both.ends_with("at once")) << both;
}

TEST_F(HttpServer, AClientMayRepeatARequestThatTookTooLong) {
  start({.body_timeout = milliseconds(1)});
  const std::string answer = ask(post("Content-Length: 2\r\n", "x"));
  EXPECT_EQ(status_of(answer), 503);
  EXPECT_NE(answer.find("\r\nRetry-After: 5\r\n"), std::string::npos) << answer;
}

TEST_F(HttpServer, EveryErrorIsAProblem) {
  start({.body_bytes_max = 1000});
  const auto expect_problem = [](const std::string& answer, int status, const std::string& code) {
    EXPECT_EQ(status_of(answer), status) << answer;
    EXPECT_NE(answer.find("Content-Type: application/problem+json"), std::string::npos) << answer;
    const auto body = body_of(answer);
    ASSERT_TRUE(body.is_object()) << answer;
    EXPECT_EQ(body.value("code", ""), code);
    EXPECT_EQ(body.value("status", 0), status);
  };
  expect_problem(get("/nowhere"), 404, "not_found");
  const std::string wrong_method =
      ask("PATCH /echo HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
  expect_problem(wrong_method, 405, "method_not_allowed");
  EXPECT_NE(wrong_method.find("Allow: DELETE, POST"), std::string::npos);
  expect_problem(ask("OPTIONS /echo HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"), 405,
                 "method_not_allowed");
  expect_problem(get("/throws"), 500, "internal");
  expect_problem(ask("\x16\x03\x01 what is this"), 400, "malformed");
  expect_problem(ask("what is this\r\n\r\n"), 400, "bad_request");
  expect_problem(ask("BREW /echo HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"), 405,
                 "method_not_allowed");
  const std::string large(1'001, 'x');
  expect_problem(ask(post("Content-Length: 1001\r\n", large)), 413, "content_too_large");
  expect_problem(ask(post("Content-Length: 99999999999999999999999\r\n", "")), 413,
                 "content_too_large");
  expect_problem(ask(post("Expect: 100-continue\r\nContent-Length: 5000\r\n", "")), 413,
                 "content_too_large");
  expect_problem(ask(post("Transfer-Encoding: chunked\r\n", "3e9\r\n" + large + "\r\n0\r\n\r\n")),
                 413, "content_too_large");
  expect_problem(ask(post("Content-Length: 1\r\nContent-Length: 2\r\n", "ab")), 400, "bad_request");
  expect_problem(ask(post("Content-Length: 1\r\nTransfer-Encoding: chunked\r\n", "0\r\n\r\n")), 400,
                 "bad_request");
  expect_problem(ask(post("Content-Length: x\r\n", "")), 400, "bad_request");
  expect_problem(ask(post("Transfer-Encoding: gzip, chunked\r\n", "0\r\n\r\n")), 501,
                 "not_implemented");
  expect_problem(
      ask(post("Content-Type: multipart/form-data; boundary=x\r\nContent-Length: 5\r\n", "--x--")),
      415, "unsupported_media_type");
  EXPECT_EQ(status_of(get("/hello/x")), 200) << "and goes on";
}

TEST_F(HttpServer, AHugeUploadIsRefusedAtItsHead) {
  start();
  const Client client(port_);
  ASSERT_TRUE(client.send(post("Content-Length: 1000000000000\r\n", std::string(200'000, 'x'))));
  EXPECT_EQ(status_of(client.rest()), 413);
}

TEST_F(HttpServer, AnEndlessHeadIsCutOff) {
  start({.head_timeout = seconds(3'600)});
  const Client client(port_);
  client.send("GET /hello/x HTTP/1.1\r\n");
  const std::string header = "X-Filler: " + std::string(1'000, 'x') + "\r\n";
  for (int i = 0; i < 100 && client.send(header); ++i) {
  }
  EXPECT_EQ(status_of(client.rest()), 431);
  EXPECT_EQ(status_of(get("/hello/x", "X-Long: " + std::string(60'000, 'x') + "\r\n")), 431);
  EXPECT_EQ(status_of(get("/hello/x", std::string(60'000, 'x') + "\r\n")), 431);
}

TEST_F(HttpServer, KeepsConnectionsAliveAndTakesPipelinedRequests) {
  start();
  const Client client(port_);
  const std::string request = "GET /hello/x HTTP/1.1\r\nHost: h\r\n\r\n";
  for (int i = 0; i < 3; ++i) {
    ASSERT_TRUE(client.send(request));
    EXPECT_TRUE(client.answer().ends_with("x,none,"));
  }
  ASSERT_TRUE(client.send(request + post("Content-Length: 2\r\n", "ok")));
  const std::string both = client.rest();
  EXPECT_NE(both.find("x,none,HTTP/1.1 200"), std::string::npos) << both;
  EXPECT_TRUE(both.ends_with("ok"));
}

TEST_F(HttpServer, GarbageAfterARequestEndsTheConnection) {
  start();
  const std::string request = "GET /hello/x HTTP/1.1\r\nHost: h\r\n\r\n";
  for (const std::string& garbage :
       {std::string("\0\xff\x16\x03\x01\r\n\r\n", 9), std::string("\r\n\r\nyyyy\r\n\r\n"),
        std::string("GET\r\n\r\n"), std::string(10'000, 'z') + "\r\n\r\n"}) {
    const Client client(port_);
    client.send(request + garbage + request);
    const std::string answers = client.rest();
    EXPECT_EQ(status_of(answers), 200);
    const std::size_t second = answers.find("HTTP/1.1 ", 9);
    ASSERT_NE(second, std::string::npos) << answers;
    EXPECT_EQ(status_of(answers.substr(second)) / 100, 4) << answers;
    EXPECT_EQ(answers.find("HTTP/1.1 ", second + 9), std::string::npos) << answers;
  }
}

TEST_F(HttpServer, AnUnexpectedBodyIsNotReadAsTheNextRequest) {
  start();
  const std::string smuggled = "GET /throws HTTP/1.1\r\nHost: h\r\n\r\n";
  const std::string answer =
      get("/hello/x", "Content-Length: " + std::to_string(smuggled.size()) + "\r\n\r\n" + smuggled);
  EXPECT_TRUE(answer.ends_with("x,none,")) << answer;
}

TEST_F(HttpServer, SlowClientsDoNotHoldUpOthers) {
  test::ManualClock clock;
  start({.threads = 2, .handshake_timeout = milliseconds(300), .head_timeout = milliseconds(300)});
  std::vector<std::unique_ptr<Client>> slow;
  for (int i = 0; i < 3; ++i) {
    slow.push_back(std::make_unique<Client>(port_));
    ASSERT_TRUE(slow.back()->send("GET /hello/x HTTP/1.1\r\nHos"));
    slow.push_back(std::make_unique<Client>(port_));  // this client sends nothing at all
  }
  EXPECT_EQ(status_of(get("/hello/x")), 200);
  clock.advance(seconds(1));
  for (const auto& client : slow) EXPECT_TRUE(client->is_closed());
}

TEST_F(HttpServer, AByteNowAndThenDoesNotExtendTheDeadline) {
  start({.threads = 1, .head_timeout = milliseconds(200)});
  const auto slow = clients(1, "GET /hello/x HTTP/1.1\r\nX: ");
  const Trickle trickle(slow);
  EXPECT_TRUE(slow.front()->is_closed());
}

TEST_F(HttpServer, ManyTricklingClientsDoNotBlockOthers) {
  test::ManualClock clock;
  start({.threads = 2, .head_timeout = milliseconds(100), .idle_timeout = milliseconds(100)});
  const auto slow = clients(12, "GET /hello/x HTTP/1.1\r\nX: ");
  const Trickle trickle(slow);
  EXPECT_EQ(status_of(get("/hello/x")), 200);
}

TEST_F(HttpServer, ASlowBodyHoldsNobodyUp) {
  test::ManualClock clock;
  start({.threads = 1, .body_timeout = milliseconds(200)});
  const auto slow = clients(3, post("Content-Length: 100000\r\n", "x"));
  const Trickle trickle(slow);
  EXPECT_EQ(status_of(get("/hello/x")), 200);
}

TEST_F(HttpServer, AClientThatDoesNotReadBlocksNobody) {
  test::ManualClock clock;
  start({.threads = 1, .write_timeout = milliseconds(200)});
  const auto deaf = clients(3, "GET /large HTTP/1.1\r\nHost: h\r\n\r\n");
  EXPECT_EQ(status_of(get("/hello/x")), 200);
}

TEST_F(HttpServer, AClientThatKeepsReadingHasTimeForEachPart) {
  test::ManualClock clock;
  start({.write_timeout = seconds(10)});
  const Client steady(port_);
  const int buffer_bytes = 256 << 10;
  ::setsockopt(steady.fd(), SOL_SOCKET, SO_RCVBUF, &buffer_bytes, sizeof buffer_bytes);
  ASSERT_TRUE(steady.send("GET /large HTTP/1.1\r\nHost: h\r\n\r\n"));
  std::string part(8 << 20, ' ');  // more than the buffers of both sockets hold
  for (int i = 0; i < 4; ++i) {
    ASSERT_EQ(::recv(steady.fd(), part.data(), part.size(), MSG_WAITALL), std::ssize(part)) << i;
    clock.advance(seconds(6));
  }
}

// Opens more slow connections than the server allows. All timeouts are an hour, so the server must
// close a slow connection to serve a new client.
TEST_F(HttpServer, HundredsOfSlowClientsLeaveRoomForAnother) {
  const auto hour = std::chrono::hours(1);
  start({.threads = 1, .handshake_timeout = hour, .head_timeout = hour, .body_timeout = hour});
  const auto idle = clients(100, "");
  const auto slow_heads = clients(100, "GET /hello/x HTTP/1.1\r\nX: ");
  const auto slow_bodies = clients(100, post("Content-Length: 100000\r\n", "x"));
  const Trickle trickle(slow_bodies);
  for (int i = 0; i < 20; ++i) EXPECT_EQ(status_of(get("/hello/x")), 200);
  EXPECT_TRUE(idle.front()->is_closed()) << "made room";
}

bool is_served(const Client& client) {
  return client.send("GET /hello/x HTTP/1.1\r\nHost: h\r\n\r\n") &&
         client.answer().starts_with("HTTP/1.1 200");
}

TEST_F(HttpServer, KeepsAConnectionThroughTheUsualPausesOfAScript) {
  test::ManualClock clock;
  start();
  const Client script(port_);
  ASSERT_TRUE(is_served(script));
  for (const int pause : {5, 60, 300, 900}) {
    clock.advance(seconds(pause));
    EXPECT_TRUE(is_served(script)) << pause;
  }
  EXPECT_EQ(status_of(get("/hello/x")), 200);  // the script's connection is idle by now
  clock.advance(std::chrono::hours(1));
  EXPECT_FALSE(is_served(script));
}

TEST_F(HttpServer, ClosesTheIdlestConnectionsWhenRoomIsShort) {
  test::ManualClock clock;
  start();
  const Client uploading(port_), frequent(port_);
  ASSERT_TRUE(uploading.send(post("Content-Length: 2\r\n", "x")));
  std::vector<std::unique_ptr<Client>> scripts;
  for (int i = 0; i < 300; ++i) {
    clock.advance(milliseconds(1));
    ASSERT_TRUE(is_served(*scripts.emplace_back(std::make_unique<Client>(port_))));
    ASSERT_TRUE(is_served(frequent));
  }
  EXPECT_FALSE(is_served(*scripts.front()));
  for (std::size_t i = 50; i < scripts.size(); ++i) EXPECT_TRUE(is_served(*scripts[i])) << i;
  ASSERT_TRUE(uploading.send("y"));
  EXPECT_EQ(status_of(uploading.answer()), 200);
}

TEST_F(HttpServer, AFloodOfIdleConnectionsSparesOtherClients) {
  start({.identify = [](Request& request) { request.client = request.header("user-agent"); }});
  const Client script(port_);
  ASSERT_TRUE(script.send("GET /hello/x HTTP/1.1\r\nHost: h\r\nUser-Agent: script\r\n\r\n"));
  ASSERT_EQ(status_of(script.answer()), 200);
  std::vector<std::unique_ptr<Client>> flood;
  for (int i = 0; i < 300; ++i)
    ASSERT_TRUE(is_served(*flood.emplace_back(std::make_unique<Client>(port_))));
  EXPECT_TRUE(is_served(script));
}

TEST_F(HttpServer, ServesManyClientsAtOnce) {
  start();
  std::atomic<int> good{0};
  std::vector<std::thread> clients;
  for (int t = 0; t < 8; ++t) {
    clients.emplace_back([&] {
      for (int i = 0; i < 25; ++i) good += status_of(get("/hello/x")) == 200 ? 1 : 0;
    });
  }
  for (auto& client : clients) client.join();
  EXPECT_EQ(good, 200);
}

TEST_F(HttpServer, StopEndsOpenConnectionsAndThePort) {
  start();
  const Client half(port_);
  ASSERT_TRUE(half.send("GET /hello"));
  const Client idle(port_);
  ASSERT_TRUE(idle.connected());
  auto stopped = std::async(std::launch::async, [&] { server_->stop(); });
  EXPECT_EQ(stopped.wait_for(seconds(4)), std::future_status::ready) << "waited for its clients";
  stopped.wait();
  EXPECT_TRUE(half.is_closed());
  EXPECT_FALSE(Client(port_).connected());
  server_->stop();  // a second stop() is harmless
}

TEST_F(HttpServer, StopsRightAfterTheStart) {
  for (int i = 0; i < 20; ++i) {
    start();
    server_.reset();
    EXPECT_FALSE(Client(port_).connected());
  }
}

TEST_F(HttpServer, SaysWhenItCannotListen) {
  start();
  EXPECT_EQ(Server().start("127.0.0.1:" + std::to_string(port_)).error().code, Errc::io);
  for (const char* address : {"", "127.0.0.1", ":80", "127.0.0.1:", "127.0.0.1:x",
                              "127.0.0.1:99999", "127.0.0.1:-1", "::1:80", "127.0.0.1:80 "}) {
    const auto result = Server().start(address);
    ASSERT_FALSE(result.ok()) << address;
    EXPECT_EQ(result.error().code, Errc::invalid_argument) << address;
  }
}

TEST_F(HttpServer, ListensOnIpv6) {
  const int probe = ::socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
  sockaddr_in6 loopback{};
  loopback.sin6_family = AF_INET6;
  loopback.sin6_addr = in6addr_loopback;
  const bool usable = ::bind(probe, reinterpret_cast<sockaddr*>(&loopback), sizeof loopback) == 0;
  ::close(probe);
  if (!usable) GTEST_SKIP() << "no IPv6 on this machine";
  Server server;
  server.route("GET", "/", [](const Request&) { return Response{.body = "{}"}; });
  const auto port = server.start("[::1]:0");
  ASSERT_TRUE(port.ok()) << port.error().message();
  const Client client(*port, AF_INET6);
  ASSERT_TRUE(client.send("GET / HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n"));
  EXPECT_EQ(status_of(client.rest()), 200);
}

}  // namespace
}  // namespace dunlin::http
