#include "common/inputs/drivers/socket/socket.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <utility>

#include "common/base/os/files.h"
#include "common/base/os/stop_event.h"
#include "common/inputs/schedule.h"

namespace dunlin::inputs {

namespace {

sockaddr_un address_of(const std::string& path) {
  sockaddr_un address{};
  address.sun_family = AF_UNIX;
  std::memcpy(address.sun_path, path.data(), path.size());
  return address;
}

const sockaddr* as_sockaddr(const sockaddr_un& address) {
  return reinterpret_cast<const sockaddr*>(&address);
}

FileDescriptor new_socket() {
  return FileDescriptor(socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
}

// Removes a stale socket file. Fails if `path` is not a socket or is still in use.
Result<void> clear_path(const std::string& path) {
  struct stat status{};
  if (lstat(path.c_str(), &status) != 0) return {};
  if (!S_ISSOCK(status.st_mode)) return {Errc::exists, path + " exists, but is not a socket"};
  const FileDescriptor probe = new_socket();
  const sockaddr_un address = address_of(path);
  if (connect(probe.get(), as_sockaddr(address), sizeof address) == 0 || errno != ECONNREFUSED) {
    return {Errc::exists, path + ": another process listens there"};
  }
  if (unlink(path.c_str()) != 0) return {Errc::io, path + ": " + last_os_error()};
  return {};
}

Result<FileDescriptor> listen_at(const std::string& path) {
  DUNLIN_TRY(clear_path(path));
  FileDescriptor listener = new_socket();
  const sockaddr_un address = address_of(path);
  // Set the mode before and after bind(). On Linux, fchmod() ensures that the new socket file never
  // allows more than 0660. chmod() then restores the bits that the umask removed.
  const bool ready = listener.get() >= 0 && fchmod(listener.get(), 0660) == 0 &&
                     bind(listener.get(), as_sockaddr(address), sizeof address) == 0 &&
                     chmod(path.c_str(), 0660) == 0 && listen(listener.get(), 64) == 0;
  if (!ready) return Error{Errc::io, path + ": " + last_os_error()};
  return listener;
}

class UnixSocketInput final : public Input {
 public:
  struct Options {
    std::string path;
    std::size_t clients_max = 64;
    InputFormat format;
  };
  explicit UnixSocketInput(Options options) : options_(std::move(options)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    if (const Result<InputSink::Home> home = sink.home(); home.ok() && home->trial)
      return {Errc::exists, "a test does not create the socket " + options_.path};
    DUNLIN_ASSIGN(const FileDescriptor listener, listen_at(options_.path));
    clients_.clear();
    streams_ = std::make_unique<SelfDefiningStreams>();
    const StopEvent event(stop);
    Result<void> state;
    // While clients have more to send than one read takes, small batches wait for some rounds.
    constexpr int kBusyRoundsMax = 16;
    int busy_rounds = 0;
    while (state.ok() && !stop.stop_requested()) {
      std::vector<pollfd> waits = {{event.fd(), POLLIN, 0}, {listener.get(), POLLIN, 0}};
      int wait_ms = busy_rounds > 0 ? 0 : event.timeout_ms();
      for (const Client& client : clients_) {
        waits.push_back({client.socket.get(), POLLIN, 0});
        wait_ms = client.intake->limit_wait(wait_ms);
      }
      if (poll(waits.data(), waits.size(), wait_ms) < 0) {
        if (errno == EINTR) continue;
        state = Error{Errc::io, options_.path + ": " + last_os_error()};
        break;
      }
      if (stop.stop_requested()) break;
      for (std::size_t i = 0; i < clients_.size() && state.ok(); ++i) {
        state = clients_[i].intake->release_overdue();
        if (state.ok() && waits[i + 2].revents != 0) state = serve(clients_[i]);
      }
      std::erase_if(clients_, [](const Client& client) { return client.socket.get() < 0; });
      busy_rounds = std::exchange(has_more_, false) ? (busy_rounds + 1) % kBusyRoundsMax : 0;
      if (state.ok()) state = busy_rounds > 0 ? streams_->flush_large(sink) : streams_->flush(sink);
      if (waits[1].revents != 0) accept_client(listener.get(), sink, stop);
    }
    if (const Result<void> flushed = streams_->flush(sink); state.ok()) state = flushed;
    clients_.clear();
    unlink(options_.path.c_str());
    return unless_closed(state);
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    return parse_sample(options_.format, sample, sink);
  }

 private:
  struct Client {
    FileDescriptor socket;
    std::unique_ptr<Intake> intake;
  };

  void accept_client(int listener, InputSink& sink, const std::stop_token& stop) {
    FileDescriptor socket(accept4(listener, nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (socket.get() < 0) {
      if (errno == EAGAIN || errno == EINTR || errno == ECONNABORTED) return;
      sink.report(options_.path, {Errc::io, last_os_error()});
      // Pause to avoid a busy loop, because the process may have run out of file descriptors.
      wait_for(stop, std::chrono::milliseconds(100));
      return;
    }
    if (clients_.size() >= options_.clients_max) {
      sink.report(options_.path,
                  {Errc::backpressure, "refused a client, because the limit `clients` is reached"});
      return;
    }
    const std::string place = options_.path + " client " + std::to_string(++clients_seen_);
    clients_.push_back(
        {std::move(socket), std::make_unique<Intake>(options_.format, place, *streams_, sink)});
  }

  // Reads once from a client, so that no client starves the others.
  Result<void> serve(Client& client) {
    const ssize_t n = read(client.socket.get(), buffer_.data(), buffer_.size());
    has_more_ = has_more_ || std::cmp_equal(n, buffer_.size());
    if (n > 0) return client.intake->feed({buffer_.data(), static_cast<std::size_t>(n)});
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) return {};
    client.socket.reset();
    return client.intake->finish();
  }

  Options options_;
  std::unique_ptr<SelfDefiningStreams> streams_;  // all clients share them
  std::vector<Client> clients_;
  std::uint64_t clients_seen_ = 0;
  bool has_more_ = false;  // a read of this round has filled the buffer
  std::string buffer_ = std::string(kLineBytesMax, '\0');
};

}  // namespace

Result<std::unique_ptr<Input>> make_unix_socket_input(config::Table& table, InputFormat format) {
  UnixSocketInput::Options options;
  if (!table.required_text("socket").empty()) options.path = table.path("socket");
  if (options.path.empty()) return table.give_up("socket", "missing");
  if (options.path.size() >= sizeof(sockaddr_un::sun_path)) {
    table.add_error("socket", "the path is longer than 107 bytes");
    return table.give_up("socket", "too long");
  }
  options.clients_max = static_cast<std::size_t>(table.integer("clients", 64, 1, 1000));
  options.format = std::move(format);
  return std::unique_ptr<Input>(std::make_unique<UnixSocketInput>(std::move(options)));
}

}  // namespace dunlin::inputs
