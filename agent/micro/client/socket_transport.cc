// Uses only the calls that Linux, ESP-IDF and Zephyr share.
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>
#if __has_include(<poll.h>)
#include <poll.h>
#else
#include <sys/poll.h>
#endif

#include "dunlin_micro_client.h"

#ifndef MSG_NOSIGNAL
#define MSG_NOSIGNAL 0
#endif

namespace dunlin::micro {

namespace {

// Runs getaddrinfo() on a thread, because it waits for many seconds while the network is down.
class Resolver {
 public:
  // Begins a lookup, unless the result of the previous one has not been taken yet.
  void start(const char* host, uint16_t port) {
    if (started_) return;
    snprintf(host_, sizeof host_, "%s", host);
    snprintf(port_, sizeof port_, "%u", unsigned{port});
    started_ = true;
    done_ = false;
    const bool numeric = host[strspn(host, "0123456789.")] == 0 || strchr(host, ':') != nullptr;
    has_thread_ = !numeric && pthread_create(&thread_, nullptr, look_up, this) == 0;
    if (!has_thread_) look_up(this);
  }

  bool done() const { return __atomic_load_n(&done_, __ATOMIC_ACQUIRE); }

  // Returns the addresses of a lookup that is done, or null. The caller frees them.
  addrinfo* take() {
    if (has_thread_) pthread_join(thread_, nullptr);
    started_ = false;
    return found_;
  }

 private:
  static void* look_up(void* context) {
    Resolver& self = *static_cast<Resolver*>(context);
    addrinfo hints{};
    hints.ai_socktype = SOCK_STREAM;
    if (getaddrinfo(self.host_, self.port_, &hints, &self.found_) != 0) self.found_ = nullptr;
    __atomic_store_n(&self.done_, true, __ATOMIC_RELEASE);
    return nullptr;
  }

  char host_[256] = {}, port_[6] = {};
  bool started_ = false, has_thread_ = false, done_ = false;
  pthread_t thread_{};
  addrinfo* found_ = nullptr;
};

// Tries one of the host's addresses in each attempt. Moves to the next one when a host that has
// failed has its turn again, so that each host gets each of its addresses tried.
class TcpConnection {
 public:
  void start(const char* host, uint16_t port) {
    failure_ = nullptr;
    host_ = host;
    if (host_ == failed_host_) address_index_ += 1;
    resolver_.start(host, port);
  }

  int receive(void* out, size_t size) {
    if (!finish_connecting()) return failure_ != nullptr ? -1 : 0;
    return bytes_moved(recv(socket_, out, size, 0));
  }

  int transmit(const void* data, size_t size) {
    if (!finish_connecting()) return failure_ != nullptr ? -1 : 0;
    return bytes_moved(send(socket_, data, size, MSG_NOSIGNAL));
  }

  const char* stop() {
    if (socket_ >= 0) close(socket_);
    socket_ = -1;
    if (!connected_ && failed_host_ == nullptr) failed_host_ = host_;
    if (connected_ && failed_host_ == host_) failed_host_ = nullptr;
    connected_ = false;
    return failure_;
  }

 private:
  static constexpr char kUnreachable[] = "the broker is unreachable";

  // Returns whether the connection is established.
  bool finish_connecting() {
    if (failure_ == nullptr && socket_ < 0 && resolver_.done()) dial(resolver_.take());
    if (failure_ != nullptr || socket_ < 0) return false;
    pollfd waiting{socket_, POLLOUT, 0};
    if (connected_ || poll(&waiting, 1, 0) <= 0) return connected_;
    int error = 0;
    socklen_t size = sizeof error;
    getsockopt(socket_, SOL_SOCKET, SO_ERROR, &error, &size);
    connected_ = error == 0 && waiting.revents == POLLOUT;
    if (!connected_) failure_ = kUnreachable;
    return connected_;
  }

  void dial(addrinfo* addresses) {
    if (addresses == nullptr) {
      failure_ = "DNS does not find the broker";
      return;
    }
    const addrinfo* address = addresses;
    for (uint8_t i = 0; i < address_index_; ++i)
      address = address->ai_next != nullptr ? address->ai_next : addresses;
    socket_ = socket(address->ai_family, SOCK_STREAM, IPPROTO_TCP);
    const bool dialling =
        socket_ >= 0 && fcntl(socket_, F_SETFL, O_NONBLOCK) == 0 &&
        (connect(socket_, address->ai_addr, address->ai_addrlen) == 0 || errno == EINPROGRESS);
    if (!dialling) failure_ = kUnreachable;
    freeaddrinfo(addresses);
  }

  int bytes_moved(ssize_t count) {
    if (count > 0) return static_cast<int>(count);
    if (count < 0 && (errno == EAGAIN || errno == EINTR || errno == ENOBUFS)) return 0;
    failure_ = count == 0 ? "the broker has closed the connection" : "the connection is lost";
    return -1;
  }

  Resolver resolver_;
  int socket_ = -1;
  bool connected_ = false;
  uint8_t address_index_ = 0;
  const char *host_ = nullptr, *failed_host_ = nullptr, *failure_ = nullptr;
};

TcpConnection connection;

constexpr dunlin_micro_transport kSockets = {
    nullptr,
    [](void*, const char* host, uint16_t port) { connection.start(host, port); },
    [](void*, void* out, size_t size) { return connection.receive(out, size); },
    [](void*, const void* data, size_t size) { return connection.transmit(data, size); },
    [](void*) { return connection.stop(); },
};

}  // namespace

}  // namespace dunlin::micro

const dunlin_micro_transport* dunlin_micro_sockets(void) {
  return &dunlin::micro::kSockets;
}
