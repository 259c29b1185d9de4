#include "common/http/server.h"

#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstring>
#include <list>
#include <map>
#include <mutex>
#include <thread>
#include <vector>

#include "common/base/check.h"
#include "common/base/net/host_port.h"
#include "common/base/owned.h"
#include "common/base/telemetry/log.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/base/time/wall_clock.h"
#include "common/http/client_address.h"
#include "common/http/exchange.h"
#include "common/http/sensor_port.h"
#include "common/http/waiting.h"

namespace dunlin::http {

namespace {

// The servers for HTTP and HTTPS together must fit into the usual limit of 1,024 descriptors.
constexpr std::size_t kClientsMax = 128, kIdleClientsMax = 256, kIdleShare = 32;
// The server cannot close a connection that waits for a handler, so one client must not have all.
constexpr std::size_t kQueuedShare = 80, kStreamShare = 32;
// A flood of connections must not displace a new one before the server has read its request.
constexpr int kAcceptsPerRound = 8;
// Limits the total bytes of requests and responses in memory. A single one may exceed the limit.
constexpr std::size_t kHeldBytesMax = 16 << 20;
constexpr std::chrono::seconds kPauseOfAccepting{1};  // pause after accept() fails

// Blocks SIGPIPE, which would kill the process when OpenSSL writes to a disconnected client.
void block_sigpipe() {
  sigset_t broken_pipe;
  sigemptyset(&broken_pipe);
  sigaddset(&broken_pipe, SIGPIPE);
  ::pthread_sigmask(SIG_BLOCK, &broken_pipe, nullptr);
}

constexpr int kBacklog = 256;  // connections that wait in the kernel

// Returns a listening socket, or none with errno set.
FileDescriptor bind_to(const addrinfo& address) {
  FileDescriptor socket(::socket(address.ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
  const int yes = 1;
  ::setsockopt(socket.get(), SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes);
  const bool listens = ::bind(socket.get(), address.ai_addr, address.ai_addrlen) == 0 &&
                       ::listen(socket.get(), kBacklog) == 0;
  return listens ? std::move(socket) : FileDescriptor();
}

// Returns a non-blocking socket that listens on HOST:PORT.
Result<FileDescriptor> listen_on(const std::string& text) {
  const std::optional<HostPort> address = HostPort::parse(text);
  if (!address || address->host.empty() || !address->port)
    return {Errc::invalid_argument, "the address to listen on must be HOST:PORT, not " + text};
  addrinfo hints{};
  hints.ai_flags = AI_PASSIVE | AI_NUMERICSERV;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  const int failed =
      ::getaddrinfo(address->host.c_str(), std::to_string(*address->port).c_str(), &hints, &found);
  if (failed != 0) return {Errc::io, "cannot listen on " + text + ": " + ::gai_strerror(failed)};
  const Owned<addrinfo, ::freeaddrinfo> addresses(found);
  for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
    if (FileDescriptor socket = bind_to(*each); socket.get() >= 0) return socket;
  }
  const int why = errno;
  return Error{Errc::io, "cannot listen on " + text + ": " + std::strerror(why),
               why == EADDRINUSE ? kAddressInUse : ""};
}

int bound_port(int socket) {
  sockaddr_storage bound{};
  socklen_t size = sizeof bound;
  ::getsockname(socket, reinterpret_cast<sockaddr*>(&bound), &size);
  return ntohs(bound.ss_family == AF_INET6 ? reinterpret_cast<const sockaddr_in6&>(bound).sin6_port
                                           : reinterpret_cast<const sockaddr_in&>(bound).sin_port);
}

}  // namespace

// One thread polls all sockets and does their I/O. A thread pool runs the handlers that may wait.
struct Server::Impl {
  struct Client {
    Client(FileDescriptor fd, std::string address, const ServerOptions& options, int wake_fd)
        : exchange(std::move(fd), std::move(address), options,
                   [wake_fd] { ::eventfd_write(wake_fd, 1); }) {}
    bool is_idle() const { return next == Exchange::Next::client && exchange.is_idle(); }

    Exchange exchange;
    Exchange::Next next = Exchange::Next::client;
    bool awake = false;  // the client's streaming response may have more data to send
    bool has_stream = false;
    bool due = false;              // a health check has its answer
    std::size_t queued_bytes = 0;  // what the exchange held when it went to a handler
  };

  explicit Impl(ServerOptions wanted)
      : options(std::move(wanted)),
        waiting(options.identify ? std::clamp<std::size_t>(options.threads, 2, 8) - 1 : SIZE_MAX) {
    options.threads = std::clamp<std::size_t>(options.threads, 1, 8);
    wake.reset(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK));
    DUNLIN_CHECK(wake.get() >= 0);
  }

  void work() {
    block_sigpipe();
    while (const auto job = waiting.pop()) {
      job->run();
      waiting.done(*job);
    }
  }

  // What the other connections of the same client hold.
  struct Usage {
    std::size_t streams = 0, queued = 0, queued_bytes = 0;
  };
  Usage usage_beside(const Client& client) const {
    Usage usage;
    for (const Client& each : clients) {
      if (&each == &client || each.next == Exchange::Next::over ||
          each.exchange.client() != client.exchange.client())
        continue;
      usage.streams += each.has_stream ? 1U : 0U;
      if (each.next != Exchange::Next::handler) continue;
      usage.queued += 1;
      usage.queued_bytes += each.queued_bytes;
    }
    return usage;
  }

  // Does a client's pending I/O. If its request is ready for a handler, queues a job for the
  // handler threads. The job gives the client back to the serving thread through `handled`.
  void advance(Client& client) {
    if (std::exchange(client.awake, false)) client.exchange.wake_stream();
    client.due = false;
    Exchange& exchange = client.exchange;
    if (exchange.has_stream() && !client.has_stream) {
      client.has_stream = usage_beside(client).streams < kStreamShare;
      if (!client.has_stream) exchange.refuse("the event streams");
    }
    client.next = exchange.advance();
    // One step is for the head and one for the body. Further requests in the pipeline must not
    // keep this thread from the other clients.
    for (int steps = 0;
         steps < 2 && client.next == Exchange::Next::handler && exchange.request().quick; ++steps) {
      exchange.handle(router);
      client.next = exchange.advance();
    }
    if (client.next != Exchange::Next::handler) return;
    const auto handle = [this, &client] {
      client.exchange.handle(router);
      const std::lock_guard lock(mutex);
      handled.push_back(&client);
      // Waking a thread is most of the cost of a small write.
      if (!client.exchange.awaits_commit()) ::eventfd_write(wake.get(), 1);
    };
    client.queued_bytes = exchange.held();
    const Usage usage = client.has_stream ? Usage() : usage_beside(client);
    const bool is_health_check =
        options.is_health_check && options.is_health_check(exchange.request());
    if (is_health_check) {
      exchange.handle(router);
      client.next = Exchange::Next::client;
      client.due = true;
      ::eventfd_write(wake.get(), 1);
    } else if (usage.queued >= kQueuedShare || usage.queued_bytes > kHeldBytesMax) {
      exchange.refuse("the connections");
      client.next = exchange.advance();
    } else {
      waiting.push({exchange.client(), handle});
    }
  }

  void serve() {
    block_sigpipe();
    while (!stopping) {
      const bool has_new_clients = wait();
      std::vector<Client*> ready;
      {
        const std::lock_guard lock(mutex);
        ready.swap(handled);
      }
      const bool woken = streams_awake.exchange(false);
      for (Client& each : clients) each.awake = each.awake || woken;
      for (Client* client : ready) advance(*client);
      for (Client& each : clients) {
        if (each.next != Exchange::Next::client) continue;
        if ((each.awake && each.exchange.streams()) || each.exchange.has_output() || each.due ||
            each.exchange.revoked())
          advance(each);
      }
      std::erase_if(clients, [](const Client& each) { return each.next == Exchange::Next::over; });
      if (has_new_clients) accept();
      limit_memory();
    }
  }

  // Waits for new clients, for input and for handlers, and advances all clients that can continue.
  // Returns whether new clients wait.
  bool wait() {
    events.assign(1, {wake.get(), POLLIN, 0});
    waited.clear();
    Instant until = Instant::max();
    for (Client& each : clients) {
      if (each.next != Exchange::Next::client) continue;
      events.push_back({each.exchange.fd(), each.exchange.events(), 0});
      waited.push_back(&each);
      until = std::min(until, each.exchange.deadline());
    }
    if (steady_now() >= accept_again) {
      events.push_back({listener.get(), POLLIN, 0});
    } else {
      until = std::min(until, accept_again);
    }
    int timeout = -1;
    if (until != Instant::max()) {
      const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - steady_now());
      timeout = static_cast<int>(std::clamp<std::int64_t>(left.count(), 0, 3'600'000));
    }
    if (::poll(events.data(), events.size(), timeout) < 0) return false;  // interrupted by a signal
    eventfd_t woken = 0;
    if (events[0].revents != 0) (void)::eventfd_read(wake.get(), &woken);
    const auto now = steady_now();
    for (std::size_t n = 0; n < waited.size(); ++n) {
      if (events[n + 1].revents != 0 || waited[n]->exchange.deadline() <= now) advance(*waited[n]);
    }
    return events.size() > waited.size() + 1 && events.back().revents != 0;
  }

  void accept() {
    for (int accepted = 0; accepted < kAcceptsPerRound; ++accepted) {
      FileDescriptor fd(::accept4(listener.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
      if (fd.get() >= 0) {
        std::string address = address_of_peer(fd.get());
        clients.emplace_back(std::move(fd), std::move(address), options, wake.get());
        limit_connections();
        continue;
      }
      if (errno == EAGAIN) return;
      if (errno == EINTR || errno == ECONNABORTED) continue;
      const std::string why = std::strerror(errno);
      if (failures.pass("accept", steady_now()))
        telemetry::error("http_accept_failed", {{"error", why}});
      accept_again = steady_now() + kPauseOfAccepting;
      return;
    }
  }

  // Makes room for one new connection. Idle ones that all wake at once may exceed kClientsMax.
  void limit_connections() {
    const auto idle = static_cast<std::size_t>(std::ranges::count_if(clients, &Client::is_idle));
    if (clients.size() - idle > kClientsMax) {
      close_one([](const Client& each) { return each.is_idle() ? 0U : 1U; });
    } else if (idle >= kIdleClientsMax) {
      close_idlest();
    }
  }

  // Clients with many idle connections lose theirs first, so that a flood spares the others.
  void close_idlest() {
    std::map<std::string_view, std::size_t> of_client;
    for (const Client& each : clients)
      of_client[each.exchange.client()] += each.is_idle() ? 1U : 0U;
    clients.erase(std::ranges::min_element(clients, {}, [&](const Client& each) {
      if (!each.is_idle()) return std::pair(true, Instant::max());
      return std::pair(of_client[each.exchange.client()] <= kIdleShare, each.exchange.since());
    }));
  }

  void limit_memory() {
    const auto held = [this] {
      std::size_t bytes = 0, holders = 0;
      for (const Client& each : clients) {
        if (each.next == Exchange::Next::handler) continue;
        bytes += each.exchange.held();
        holders += each.exchange.held() > 0 ? 1U : 0U;
      }
      return holders > 1 ? bytes : std::size_t{0};
    };
    while (held() > kHeldBytesMax && close_one([](const Client& each) {
             return each.next == Exchange::Next::handler ? 0 : each.exchange.held();
           })) {
    }
  }

  // Picks the client that holds most, and closes its longest-waiting connection. So one client
  // cannot crowd out others. A stored upload goes last, because its client would send it again.
  template <typename Weight>
  bool close_one(const Weight& weight) {
    std::map<std::string_view, std::size_t> of_client;
    for (const Client& each : clients) of_client[each.exchange.client()] += weight(each);
    const auto before = [&](const Client& a, const Client& b) {
      const std::size_t of_a = of_client[a.exchange.client()];
      const std::size_t of_b = of_client[b.exchange.client()];
      if (of_a != of_b) return of_a > of_b;
      return std::pair(a.exchange.awaits_commit(), a.exchange.since()) <
             std::pair(b.exchange.awaits_commit(), b.exchange.since());
    };
    auto chosen = clients.end();
    for (auto each = clients.begin(); each != clients.end(); ++each) {
      if (each->next == Exchange::Next::handler || weight(*each) == 0) continue;
      if (chosen == clients.end() || before(*each, *chosen)) chosen = each;
    }
    if (chosen == clients.end()) return false;
    clients.erase(chosen);
    return true;
  }

  ServerOptions options;
  Router router;
  Waiting waiting;
  std::atomic<bool> stopping{false}, streams_awake{false};
  std::vector<std::thread> threads;
  FileDescriptor listener, wake;
  // Only the thread that polls the sockets uses this list. It leaves a client alone while another
  // thread runs that client's handler.
  std::list<Client> clients;
  std::vector<pollfd> events;   // of wait(), which reuses their memory
  std::vector<Client*> waited;  // the clients among them
  Instant accept_again{};
  RateLimit failures;
  std::mutex mutex;
  std::vector<Client*> handled;
};

Server::Server(ServerOptions options) : impl_(std::make_unique<Impl>(std::move(options))) {}

Server::~Server() {
  stop();
}

void Server::route(const std::string& method, const std::string& path, Handler handler) {
  impl_->router.add(method, path, std::move(handler));
}

Result<int> Server::start(const std::string& address) {
  DUNLIN_ASSIGN(FileDescriptor listener, listen_on(address));
  const int port = bound_port(listener.get());
  start(std::move(listener));
  return port;
}

void Server::start(FileDescriptor listener) {
  DUNLIN_CHECK(impl_->threads.empty());
  impl_->listener = std::move(listener);
  for (std::size_t n = 0; n < impl_->options.threads; ++n)
    impl_->threads.emplace_back([this] { impl_->work(); });
  impl_->threads.emplace_back([this] { impl_->serve(); });
}

void Server::wake_streams() {
  impl_->streams_awake = true;
  ::eventfd_write(impl_->wake.get(), 1);
}

void Server::stop() {
  if (impl_->threads.empty()) return;
  impl_->stopping = true;
  impl_->waiting.close();
  ::eventfd_write(impl_->wake.get(), 1);
  for (std::thread& each : impl_->threads) each.join();
  impl_->threads.clear();
  impl_->clients.clear();
  impl_->listener.reset();
}

}  // namespace dunlin::http
