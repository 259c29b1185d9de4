#include "common/inputs/drivers/socket/socket.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <optional>

#include "common/base/net/host_port.h"
#include "common/base/os/files.h"
#include "common/base/os/stop_event.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/inputs/schedule.h"
#include "common/inputs/sources/senders.h"

namespace dunlin::inputs {

namespace {

// An IPv4 or IPv6 address with its port.
union Address {
  sockaddr any;
  sockaddr_in v4;
  sockaddr_in6 v6;

  bool is_v6() const { return any.sa_family == AF_INET6; }
  socklen_t size() const { return is_v6() ? sizeof v6 : sizeof v4; }
  std::string host() const {
    char text[INET6_ADDRSTRLEN] = "?";
    is_v6() ? inet_ntop(AF_INET6, &v6.sin6_addr, text, sizeof text)
            : inet_ntop(AF_INET, &v4.sin_addr, text, sizeof text);
    return text;
  }
  std::string text() const {
    if (is_v6()) return "[" + host() + "]:" + std::to_string(ntohs(v6.sin6_port));
    return host() + ":" + std::to_string(ntohs(v4.sin_port));
  }
};

std::optional<Address> parse_address(std::string_view url) {
  const std::optional<HostPort> at = HostPort::parse_url(url, "udp://");
  if (!at || at->port.value_or(0) == 0) return {};
  Address address{};
  if (url.starts_with("udp://[")) {
    address.v6.sin6_family = AF_INET6;
    address.v6.sin6_port = htons(*at->port);
    if (inet_pton(AF_INET6, at->host.c_str(), &address.v6.sin6_addr) != 1) return {};
    return address;
  }
  const std::string host = at->host.empty() ? "127.0.0.1" : at->host;
  address.v4.sin_family = AF_INET;
  address.v4.sin_port = htons(*at->port);
  if (inet_pton(AF_INET, host.c_str(), &address.v4.sin_addr) != 1) return {};
  return address;
}

class UdpInput final : public Input {
 public:
  struct Options {
    std::string url;
    Address listen;
    int buffer_bytes = 0;
    InputFormat format;
  };
  explicit UdpInput(Options options) : options_(std::move(options)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    DUNLIN_ASSIGN(const FileDescriptor socket, open());
    DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
    Senders senders(home);
    SelfDefiningStreams streams;
    drops_seen_ = 0;
    const StopEvent event(stop);
    Result<void> state;
    while (state.ok() && !stop.stop_requested()) {
      pollfd waits[] = {{socket.get(), POLLIN, 0}, {event.fd(), POLLIN, 0}};
      if (poll(waits, 2, event.timeout_ms()) < 0 && errno != EINTR) {
        return {Errc::io, options_.url + ": " + last_os_error()};
      }
      bool more = waits[0].revents != 0;
      while (more && state.ok() && !stop.stop_requested()) {
        const Result<bool> received = receive(socket.get(), senders, streams, sink);
        more = received.ok() && received.value();
        if (!received.ok()) state = received.error();
      }
    }
    return unless_closed(state);
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(options_.format, sample, sink);
  }

 private:
  Result<FileDescriptor> open() const {
    FileDescriptor socket(
        ::socket(options_.listen.any.sa_family, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    const int on = 1, bytes = options_.buffer_bytes;
    // Ignore errors: the kernel limits the buffer size, and some kernels cannot count drops.
    if (socket.get() >= 0) {
      setsockopt(socket.get(), SOL_SOCKET, SO_RCVBUF, &bytes, sizeof bytes);
      setsockopt(socket.get(), SOL_SOCKET, SO_RXQ_OVFL, &on, sizeof on);
    }
    if (bind(socket.get(), &options_.listen.any, options_.listen.size()) != 0) {
      const Errc code = errno == EADDRINUSE ? Errc::exists : Errc::io;
      return Error{code, options_.url + ": " + last_os_error()};
    }
    return socket;
  }

  // Receives one datagram. Returns false if none is waiting.
  Result<bool> receive(int socket, Senders& senders, SelfDefiningStreams& streams,
                       InputSink& sink) {
    Address sender{};
    iovec into{buffer_.data(), buffer_.size()};
    alignas(cmsghdr) char control[CMSG_SPACE(sizeof(std::uint32_t))];
    msghdr message{};
    message.msg_name = &sender;
    message.msg_namelen = sizeof sender;
    message.msg_iov = &into;
    message.msg_iovlen = 1;
    message.msg_control = control;
    message.msg_controllen = sizeof control;
    const ssize_t size = recvmsg(socket, &message, 0);
    if (size < 0) {
      if (errno == EAGAIN || errno == EINTR) return false;
      return Error{Errc::io, options_.url + ": " + last_os_error()};
    }
    report_drops(message, sink);

    const std::string place = sender.text() + " datagram " + std::to_string(++datagrams_);
    Intake intake(options_.format, place, streams, sink);
    const std::string_view payload(buffer_.data(), static_cast<std::size_t>(size));
    const Stamp arrival = sink.now();
    intake.drop_unless([&](const Reading& timed) -> Result<bool> {
      return recent_.note({sender.text(), payload, arrival.time_us}, timed) !=
             RecentMessages::Kind::redelivered;
    });
    const auto add = [&] { return intake.take_message(payload, arrival); };
    DUNLIN_TRY(senders.separate(streams, sender.host(), arrival.time_us, add));
    DUNLIN_TRY(streams.flush(sink));
    return true;
  }

  // Reports dropped datagrams. The kernel attaches its 32-bit drop counter to the next datagram.
  void report_drops(msghdr& message, InputSink& sink) {
    for (cmsghdr* header = CMSG_FIRSTHDR(&message); header != nullptr;
         header = CMSG_NXTHDR(&message, header)) {
      if (header->cmsg_level != SOL_SOCKET || header->cmsg_type != SO_RXQ_OVFL) continue;
      std::uint32_t drops = 0;
      std::memcpy(&drops, CMSG_DATA(header), sizeof drops);
      const std::uint32_t fresh = drops - drops_seen_;
      drops_seen_ = drops;
      if (fresh == 0) continue;
      sink.report(options_.url,
                  {Errc::backpressure, "the kernel dropped " + std::to_string(fresh) +
                                           " datagrams: its receive buffer was full"},
                  fresh);
    }
  }

  Options options_;
  RecentMessages recent_;
  std::uint64_t datagrams_ = 0;
  std::uint32_t drops_seen_ = 0;
  std::string buffer_ = std::string(kLineBytesMax, '\0');  // longer than any datagram
};

}  // namespace

Result<std::unique_ptr<Input>> make_udp_input(config::Table& table, InputFormat format) {
  UdpInput::Options options;
  options.url = table.required_text("listen");
  const std::optional<Address> listen = parse_address(options.url);
  if (!listen && !options.url.empty()) {
    table.reject("listen", "should be an address and port such as \"udp://127.0.0.1:8094\"");
  }
  constexpr std::uint64_t kBufferMin = 4 << 10, kBufferMax = 64 << 20;
  const std::uint64_t bytes = table.size("buffer_bytes", 1 << 20);
  if (bytes < kBufferMin || bytes > kBufferMax) {
    table.reject("buffer_bytes", "should be within 4KiB to 64MiB");
  }
  options.format = std::move(format);
  if (!listen) return table.give_up("listen", "no address");
  options.listen = *listen;
  options.buffer_bytes = static_cast<int>(std::clamp(bytes, kBufferMin, kBufferMax));
  return std::unique_ptr<Input>(std::make_unique<UdpInput>(std::move(options)));
}

}  // namespace dunlin::inputs
