// Implements serve_authority() of issuer.h.
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <sys/stat.h>

#include <filesystem>
#include <utility>

#include "common/base/net/host_port.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/http/server.h"
#include "common/node/local_socket.h"
#include "gateway/server/authority/further_server.h"
#include "gateway/server/authority/issuer.h"
#include "gateway/server/authority/local_server.h"

namespace dunlin::server {

namespace {

// Keeps the broker's access list, its certificate and its retained revocations current.
class BrokerUpdates {
 public:
  BrokerUpdates(std::string folder, Fleet::Passphrase passphrase)
      : folder_(std::move(folder)), passphrase_(std::move(passphrase)) {
    refresh();
  }

  // Waits up to 10 s for a broker that does not answer.
  void step(bool changed) {
    if (steady_now() >= refresh_at_) refresh();
    if (steady_now() >= recovery_ends_ && Fleet::is_recovering(folder_)) {
      if (Result<Fleet> fleet = Fleet::open(folder_); fleet.ok()) (void)fleet->end_recovery();
    }
    // mosquitto writes this file at each start. Its process id may repeat in a container.
    std::error_code missing;
    const auto start = std::filesystem::last_write_time(
        OwnedFolder(folder_ + "/broker").path() + "/mosquitto.pid", missing);
    if ((!missing && std::exchange(started_, start) != start) || changed) due_ = steady_now();
    if (!due_ || steady_now() < *due_) return;
    const Result<void> done = update();
    due_.reset();
    if (!done.ok()) due_ = steady_now() + std::chrono::seconds(10);
    const std::lock_guard lock(mutex_);
    if (!done.ok() && last_.ok())
      telemetry::warn("not_published", {{"error", done.error().message()}});
    last_ = done;
  }

  // Thread-safe.
  http::Response health() {
    const std::lock_guard lock(mutex_);
    if (!refreshed_.ok())
      return http::problem(
          {Errc::io, "the broker's certificate cannot be renewed: " + refreshed_.error().context});
    if (last_.ok())
      return {
          .body =
              nlohmann::json{{"run", run_}, {"recovering", Fleet::is_recovering(folder_)}}.dump()};
    return http::problem(
        {Errc::io, "the revocations have not reached the broker: " + last_.error().context});
  }

 private:
  void refresh() {
    Result<Fleet> fleet = Fleet::open(folder_, passphrase_);
    const Result<void> done = fleet.ok() ? fleet->refresh(utc_now()) : Result<void>(fleet.error());
    refresh_at_ = steady_now() + std::chrono::minutes(done.ok() ? 60 : 1);
    const std::lock_guard lock(mutex_);
    refreshed_ = done;
  }

  Result<void> update() const {
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(folder_));
    DUNLIN_ASSIGN(const auto gone, fleet.revocations());
    if (gone.empty()) return fleet.write_rights(/*reloads_anyway=*/false);
    return std::move(fleet).publish();
  }

  const std::string folder_;
  const Fleet::Passphrase passphrase_;
  const std::string run_ = std::to_string(security::random_u64());  // reveals a restart
  // The further servers may be dead, too.
  const Instant recovery_ends_ = steady_now() + std::chrono::minutes(2);
  Instant refresh_at_;
  std::filesystem::file_time_type started_{};
  std::optional<Instant> due_ = steady_now();
  std::mutex mutex_;
  Result<void> last_, refreshed_;
};

// Keeps the list of servers current: the first one's address may change, and others get revoked.
class ServerUpdates {
 public:
  ServerUpdates(std::string folder, Fleet::Passphrase passphrase)
      : folder_(std::move(folder)), passphrase_(std::move(passphrase)) {
    const Result<LocalServer> local = LocalServer::read(folder_);
    if (local.ok()) addresses_.emplace(folder_, *local);
  }

  void step() {
    if (!addresses_ || steady_now() < due_) return;
    const security::Server entry = addresses_->look();
    const std::string state = write_server(entry) + stamp();
    if (state == done_) return;
    const Result<void> updated = update(entry);
    if (updated.ok()) done_ = state;
    if (!updated.ok())
      telemetry::warn("servers_not_updated", {{"error", updated.error().message()}});
    due_ = steady_now() + std::chrono::seconds(updated.ok() ? 1 : 60);
  }

  // Returns a text that changes with the list of servers and the access list. Thread-safe.
  std::string stamp() const {
    struct stat file{};
    std::ignore = ::lstat((OwnedFolder(folder_ + "/broker").path() + "/acl").c_str(), &file);
    return std::to_string(file.st_size) + " " + std::to_string(file.st_ctim.tv_sec) + "." +
           std::to_string(file.st_ctim.tv_nsec);
  }

 private:
  Result<void> update(const security::Server& entry) const {
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(folder_, passphrase_));
    const std::vector<security::Server>& servers = fleet.addresses().servers.servers;
    if (servers.empty() || servers.front() != entry) DUNLIN_TRY(fleet.serve_here(entry, utc_now()));
    return fleet.drop_revoked_servers(utc_now());
  }

  const std::string folder_;
  const Fleet::Passphrase passphrase_;
  std::optional<AddressWatch> addresses_;
  std::string done_;
  Instant due_{};
};

http::Response json_or_problem(const Result<nlohmann::json>& answer) {
  return answer.ok() ? http::Response{.body = answer->dump() + "\n"}
                     : http::problem(answer.error());
}

sigset_t block_stop_signals() {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  return signals;
}

Result<node::LocalSocket> listen_for_gateway(const std::filesystem::path& path) {
  if (node::LocalSocket::connect(path.parent_path(), path.filename(), SOCK_STREAM).ok())
    return {Errc::exists, "another program listens on " + path.string()};
  if (std::error_code unknown; !std::filesystem::is_directory(path.parent_path(), unknown) ||
                               std::filesystem::is_regular_file(path, unknown))
    return {Errc::invalid_argument, path.string() + ": name a socket in a folder that exists"};
  // chmod() would follow a link that the owner of the folder has put there.
  const mode_t before = ::umask(0111);
  auto listener = node::LocalSocket::listen(path.parent_path(), path.filename(), SOCK_STREAM);
  ::umask(before);
  return listener;
}

Result<void> serve_follower(const std::string& folder, const std::string& socket,
                            const LocalServer& local) {
  const sigset_t signals = block_stop_signals();
  DUNLIN_ASSIGN(const auto listener, listen_for_gateway(std::filesystem::path(".") / socket));
  DUNLIN_TRY(drop_capabilities(folder + "/broker"));
  DUNLIN_ASSIGN(Follower follower, Follower::open(folder));
  AddressWatch addresses(folder, local);
  // One thread answers, so the handlers need no lock. The access list of 10,000 devices has 12 MB.
  http::Server server({.threads = 1, .body_bytes_max = 64 << 20});
  server.route("GET", "/v1/servers/stamp", [&](const http::Request&) {
    return json_or_problem(nlohmann::json{{"stamp", write_server(addresses.look())}});
  });
  server.route("GET", "/v1/servers/sync", [&](const http::Request&) {
    return json_or_problem(follower.registration(addresses.look()));
  });
  server.route("POST", "/v1/servers/sync", [&](const http::Request& request) {
    const Result<void> taken = follower.take(parse_json(request.body));
    return taken.ok() ? json_or_problem(nlohmann::json::object()) : http::problem(taken.error());
  });
  server.route("DELETE", "/v1/servers/sync", [&](const http::Request&) {
    const Result<void> closed = follower.close_broker();
    return closed.ok() ? json_or_problem(nlohmann::json::object()) : http::problem(closed.error());
  });
  server.start(FileDescriptor(::fcntl(listener.fd(), F_DUPFD_CLOEXEC, 0)));
  telemetry::info("started", {{"fleet", follower.authority().common_name()}, {"socket", socket}});
  for (int signal = 0; ::sigwait(&signals, &signal) != 0;) {
  }
  return {};
}

Result<void> serve_gateway(const std::string& folder, const std::string& socket, int days,
                           const Fleet::Passphrase& passphrase) {
  if (const auto local = LocalServer::read(folder); local.ok() && local->is_further())
    return serve_follower(folder, socket, *local);
  // Ask for the passphrase only once, although each request opens the fleet again.
  std::optional<std::string> known;
  const Fleet::Passphrase once = [&]() -> Result<std::string> {
    if (!known) {
      DUNLIN_ASSIGN(known, passphrase());
    }
    return *known;
  };
  std::string name;
  {
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(folder, passphrase ? once : passphrase));
    DUNLIN_TRY(fleet.unlock());
    name = fleet.name();
  }
  const sigset_t signals = block_stop_signals();
  DUNLIN_ASSIGN(const auto listener, listen_for_gateway(std::filesystem::path(".") / socket));
  DUNLIN_TRY(drop_capabilities(folder + "/broker"));
  if (!Fleet::open(folder).ok())
    return {Errc::io,
            "the authority runs without capabilities; start it as the owner of " + folder};
  Issuer issuer(folder, days, once);
  BrokerUpdates broker(folder, once);
  ServerUpdates servers(folder, once);
  // The report about a thief that has begun all its logs takes 5 MB.
  http::Server server({.threads = 6, .body_bytes_max = 8 << 20});
  server.route("GET", "/healthz", [&](const http::Request&) { return broker.health(); });
  server.route("GET", "/v1/servers/stamp", [&](const http::Request&) {
    return json_or_problem(nlohmann::json{{"stamp", servers.stamp()}});
  });
  server.route("POST", "/v1/enrol", [&](const http::Request& request) {
    return issuer.answer(request.body, utc_now(), request.header("dunlin-client"));
  });
  const auto administer = [&](const http::Request& request) {
    return issuer.administer(request, utc_now());
  };
  server.route("GET", "/v1/join-tokens", administer);
  server.route("DELETE", "/v1/join-tokens/*", administer);
  for (const char* path : {"/v1/join-tokens", "/v1/members/revoke", "/v1/members/replace",
                           "/v1/members/readmit", "/v1/members/approve", "/v1/members/log",
                           "/v1/members/names", "/v1/members/recover", "/v1/servers/sync"})
    server.route("POST", path, administer);
  server.start(FileDescriptor(::fcntl(listener.fd(), F_DUPFD_CLOEXEC, 0)));
  telemetry::info("started", {{"fleet", name}, {"socket", socket}});
  const timespec tick{0, 200'000'000};
  while (::sigtimedwait(&signals, nullptr, &tick) < 0) {
    servers.step();
    broker.step(issuer.take_unpublished());
  }
  return {};
}

}  // namespace

int serve_authority(const std::string& folder, const std::string& socket, int days,
                    const Fleet::Passphrase& passphrase) {
  const Result<void> served = serve_gateway(folder, socket, days, passphrase);
  if (!served.ok()) telemetry::error("cannot_start", {{"error", served.error().message()}});
  return served.ok() ? 0 : 1;
}

}  // namespace dunlin::server
