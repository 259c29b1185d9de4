#include "cli/server/server.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <functional>

#include "cli/authority/fleet_folder.h"
#include "cli/authority/join_tokens.h"
#include "cli/authority/micro_credentials.h"
#include "cli/authority/owned_folder.h"
#include "cli/broker/broker.h"
#include "cli/client/client.h"
#include "cli/image/command.h"
#include "cli/server/supervisor.h"
#include "common/base/data_files.h"
#include "common/base/files.h"
#include "common/base/host_port.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/daemon/backup_request.h"
#include "common/daemon/health.h"
#include "common/daemon/node_config.h"
#include "common/http/json_text.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/security/private_file.h"
#include "common/storage/file_version.h"

namespace dunlin::cli {

namespace {

namespace fs = std::filesystem;
using Texts = std::vector<std::string>;

// The users of a server that root runs without systemd. They need no entry in /etc/passwd.
constexpr uid_t kGatewayUser = 7380, kBrokerUser = 7381;
constexpr const char* kSocketName = "authority.sock";
constexpr Duration kConnectTimeout = std::chrono::minutes(2);
constexpr std::size_t kServerHostsMax = 8;

bool is_there(const fs::path& path) {
  return ::access(path.c_str(), F_OK) == 0;
}

bool is_local(const std::string& host) {
  return HostPort{host}.is_loopback();
}

bool is_host(const std::string& text) {
  const auto fits = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '.' || c == '-' || c == '_';
  };
  return !text.empty() && text.size() < 254 && text != "0.0.0.0" && std::ranges::all_of(text, fits);
}

// The name comes first, because it outlasts a new address from DHCP.
Texts default_hosts() {
  Texts hosts = hosts_of_this_machine();
  std::erase_if(hosts, [](const std::string& host) { return !is_host(host) || is_local(host); });
  hosts.resize(std::min(hosts.size(), kServerHostsMax));
  return hosts;
}

// Returns the port at the end of a URL or an address, or 0.
std::uint16_t port_in(const std::string& address) {
  return HostPort::parse(address.substr(address.rfind('/') + 1))
      .value_or(HostPort())
      .port.value_or(0);
}

Result<void> make_folder(const fs::path& path, mode_t mode) {
  if (is_there(path)) return {};
  DUNLIN_TRY(make_folder(path.parent_path(), 0755));
  if (::mkdir(path.c_str(), mode) != 0 || ::chmod(path.c_str(), mode) != 0) return os_error(path);
  return {};
}

Result<void> write_settings(const fs::path& path, const std::string& text) {
  DUNLIN_TRY(make_folder(path.parent_path(), 0755));
  DUNLIN_TRY(security::write_private_file(path, text));
  if (::chmod(path.c_str(), 0644) != 0) return os_error(path);
  return {};
}

// Gives a folder and its contents to a user, since a copy may have lost its owners. Never enters a
// folder that the user owns already, where the user could replace a folder by a link meanwhile.
Result<void> give_tree(const fs::path& path, uid_t user) {
  struct stat info {};
  if (::lstat(path.c_str(), &info) != 0) return os_error(path);
  if (info.st_uid == user) return {};
  if (S_ISDIR(info.st_mode)) {
    std::error_code error;
    for (const auto& each : fs::directory_iterator(path, error))
      DUNLIN_TRY(give_tree(each.path(), user));
    if (error) return {Errc::io, path.string() + ": " + error.message()};
  }
  if (::lchown(path.c_str(), user, user) != 0) return os_error(path);
  return {};
}

// What the gateway's configuration says. Absent keys are empty.
struct GatewaySettings {
  std::string name, fleet, cells, broker, https, socket;

  static Result<GatewaySettings> read(const std::string& file) {
    DUNLIN_ASSIGN(config::Document document, daemon::load_document(file));
    config::Table node = document.root().table("node");
    return GatewaySettings{node.text("name"),
                           node.text("fleet"),
                           joined(node.texts("cells"), ","),
                           joined(document.root().table("broker").text_or_texts("url"), " "),
                           document.root().table("https").text("listen"),
                           document.root().table("authority").text("socket")};
  }
};

class FleetServer {
 public:
  FleetServer(const ServerPaths& paths, ServerOptions options)
      : paths_(paths), options_(std::move(options)) {}

  Result<void> run() {
    DUNLIN_ASSIGN(mosquitto_, image::find_program("mosquitto"));
    for (const std::string& file : {(programs_ / "dunlin-gateway").string(), broker_plugin()}) {
      if (!is_there(file))
        return {Errc::not_found, file + " is missing; install the package dunlin-gateway"};
    }
    if (options_.hosts.size() > kServerHostsMax || !std::ranges::all_of(options_.hosts, is_host))
      return {Errc::invalid_argument,
              "--host takes a host name or an IPv4 address without a port, at most eight times"};
    ::umask(077);
    DUNLIN_TRY(make_folder(paths_.config, 0755));
    const FileDescriptor lock(::open(paths_.config.c_str(), O_RDONLY | O_CLOEXEC));
    if (lock.get() < 0) return os_error(paths_.config);
    if (::flock(lock.get(), LOCK_EX | LOCK_NB) != 0)
      return {Errc::exists, "`dunlin server` already runs in " + paths_.config.string() +
                                "; `dunlin fleet token` prints a further token"};
    DUNLIN_TRY(inspect_gateway());
    DUNLIN_TRY(set_up());
    const Result<void> ran = paths_.systemd ? start_units() : supervise();
    const auto denial = ran.ok() ? std::nullopt : latest_apparmor_denial();
    if (!denial) return ran;
    return {ran.error().code, ran.error().context + "\n" + denial->cause + " " + denial->advice};
  }

 private:
  // Calls `read` with the gateway's folder, and with only the rights of that folder's owner.
  template <class Read>
  std::invoke_result_t<Read, std::string> read_as_gateway(Read read) const {
    const OwnedFolder folder(paths_.gateway);
    // Errors quote the path, so prefer the real one if the owner can reach it.
    if (std::error_code closed; fs::exists(paths_.gateway, closed))
      return read(paths_.gateway.string());
    auto result = read(folder.path());
    if (result.ok()) return result;
    Error error = result.error();
    error.context = "in " + paths_.gateway.string() + ": " + error.context;
    return error;
  }

  // Refuses a gateway that belongs to another fleet, before anything changes.
  Result<void> inspect_gateway() {
    const std::string data_dir =
        "data_dir = \"" + (paths_.systemd ? paths_.gateway.string() : "gateway") + "\"";
    if (!is_there(config_)) DUNLIN_TRY(write_settings(config_, "[node]\n" + data_dir + "\n"));
    DUNLIN_ASSIGN(const std::string configured, daemon::data_dir_of(config_));
    if ((fs::path(configured) / "").lexically_normal() != paths_.gateway / "")
      return {Errc::config, config_ + " needs " + data_dir + " in [node]; move the data there"};
    DUNLIN_TRY(read_as_gateway(storage::check_data_format));
    if (!paths_.systemd && daemon::ask_health(paths_.gateway).ok())
      return {Errc::exists, "stop the gateway that runs in " + paths_.gateway.string()};
    DUNLIN_ASSIGN(settings_, GatewaySettings::read(config_));
    const auto membership = read_as_gateway(security::load_membership);
    if (!membership.ok() && membership.error().code != Errc::not_found) return membership.error();
    if (membership.ok() && *membership) {
      const auto authority = read_certificate(paths_.authority / "authority.crt");
      if (!authority.ok() && authority.error().code != Errc::not_found) return authority.error();
      if (!authority.ok() || authority->node() != (*membership)->authority.node())
        return {Errc::exists, "the gateway belongs to a fleet whose authority is not in " +
                                  paths_.authority.string() + "; restore that folder"};
    } else if (!settings_.broker.empty() && !is_there(drop_in_)) {
      return {Errc::config,
              "the gateway uses another broker. Remove [broker] from its configuration in " +
                  paths_.config.string() + ", and let its agents join the new fleet afterwards"};
    }
    return {};
  }

  // Fills in the options that the user has left out. `former` is empty for a new fleet.
  void complete_options(const security::Addresses& former) {
    for (const char* const host : {"127.0.0.1", "localhost"}) {
      if (std::ranges::count(options_.hosts, std::string(host)) == 0)
        options_.hosts.emplace_back(host);
    }
    std::stable_partition(options_.hosts.begin(), options_.hosts.end(), std::not_fn(is_local));
    if (options_.broker_port == 0) options_.broker_port = port_in(former.broker);
    if (options_.broker_port == 0) options_.broker_port = 8883;
    if (options_.https_port == 0) options_.https_port = port_in(settings_.https);
    if (options_.https_port == 0) options_.https_port = port_in(former.gateway);
    if (options_.https_port == 0) options_.https_port = 7443;
  }

  security::Addresses addresses_at(const std::string& host) const {
    return {"mqtts://" + host + ":" + std::to_string(options_.broker_port),
            "https://" + host + ":" + std::to_string(options_.https_port)};
  }

  Result<Fleet> open_fleet() {
    std::string name = options_.fleet.empty() ? settings_.fleet : options_.fleet;
    if (!settings_.fleet.empty() && name != settings_.fleet)
      return {Errc::invalid_argument, "--fleet differs from the fleet in [node] of " + config_};
    if (!is_there(paths_.authority / "authority.key")) {
      if (name.empty()) name = "default";
      if (options_.hosts.empty()) options_.hosts = default_hosts();
      complete_options({});
      return Fleet::create(paths_.authority, {name, options_.hosts, options_.broker_port, "", ""},
                           utc_now());
    }
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(paths_.authority));
    if (!name.empty() && name != fleet.name())
      return {Errc::invalid_argument, "the fleet is called " + fleet.name() + ", which is final"};
    const Result<Texts> former = fleet.broker_hosts();
    if (options_.hosts.empty()) {
      if (!former.ok()) return former.error();
      options_.hosts = *former;
    }
    complete_options(fleet.addresses());
    Texts gone = former.ok() ? *former : Texts();
    std::erase_if(gone, [&](const auto& host) { return std::ranges::count(options_.hosts, host); });
    for (const std::string& url : {fleet.addresses().broker, fleet.addresses().gateway}) {
      const std::uint16_t port = port_in(url);
      if (port != 0 && port != options_.broker_port && port != options_.https_port)
        gone.push_back("port " + std::to_string(port));
    }
    if (!gone.empty())
      std::printf("Warning: devices that use %s no longer reach this server.\n",
                  joined(gone, " or ").c_str());
    return fleet;
  }

  Result<void> set_up() {
    DUNLIN_TRY(make_folder(paths_.authority, 0700));
    DUNLIN_TRY(make_folder(paths_.gateway, 0700));
    if (::chmod(paths_.authority.c_str(), 0700) != 0) return os_error(paths_.authority);
    if (::geteuid() == 0) DUNLIN_TRY(give_tree(paths_.authority / "", 0));
    DUNLIN_ASSIGN(Fleet fleet, open_fleet());
    if (paths_.systemd) DUNLIN_TRY(give_tree(broker_, 0));
    if (!paths_.systemd) DUNLIN_TRY(make_folder(paths_.run, 0700));
    if (!paths_.systemd) ::unlink((broker_ / "mosquitto.pid").c_str());
    if (separates_) DUNLIN_TRY(separate_users());
    DUNLIN_TRY(configure_gateway());
    if (!is_there(paths_.authority / "server"))
      DUNLIN_TRY(security::write_private_file(first_start_, ""));
    DUNLIN_TRY(fleet.serve_here(options_.hosts, addresses_at(options_.hosts[0]), utc_now()));
    DUNLIN_TRY(fleet.refresh(utc_now()));
    DUNLIN_TRY(configure_broker(fleet));
    DUNLIN_TRY(certify_gateway(fleet));
    std::fputs(credentials_advice(fleet).c_str(), stdout);
    return {};
  }

  Result<void> separate_users() const {
    const char* const dir = paths_.config.c_str();
    struct stat info {};
    if (::stat(dir, &info) != 0 || (info.st_uid == kGatewayUser && ::chown(dir, 0, 0) != 0) ||
        ::chmod(dir, (info.st_mode & 0755) | 0011) != 0 ||
        ::chown(paths_.run.c_str(), 0, kGatewayUser) != 0 || ::chmod(paths_.run.c_str(), 0750) != 0)
      return os_error(paths_.config);
    DUNLIN_TRY(give_tree(broker_, kBrokerUser));
    DUNLIN_TRY(give_tree(paths_.gateway / "", kGatewayUser));
    const OwnedFolder as_gateway(paths_.gateway);
    if (read_small_file(config_).ok()) return {};
    return {Errc::io, "the gateway runs as user 7380, who cannot read " + config_ +
                          "; choose a --dir that all users can reach, such as /srv/dunlin"};
  }

  // A server for this machine alone stays off the network. But the published ports of a container
  // lead to its network interface. Our image sets the variable.
  std::string listen_address() const {
    const bool in_container = environment_variable("container") == "docker";
    return is_local(options_.hosts[0]) && !in_container ? "127.0.0.1" : "0.0.0.0";
  }

  Result<void> configure_gateway() {
    HostPort listen = HostPort::parse(settings_.https).value_or(HostPort());
    if (listen.host.empty() || listen.is_loopback()) listen.host = listen_address();
    const std::string broker = addresses_at("127.0.0.1").broker;
    const std::string socket = paths_.systemd ? paths_.run / kSocketName : "run/authority.sock";
    DUNLIN_TRY(write_settings(
        drop_in_,
        "# `dunlin server` replaces this file. Put your settings into another one.\n"
        "broker.url = \"" +
            broker + "\"\nhttps.listen = \"" + listen.bracketed() + ":" +
            std::to_string(options_.https_port) + "\"\nauthority.socket = \"" + socket + "\"\n"));
    DUNLIN_ASSIGN(const GatewaySettings now, GatewaySettings::read(config_));
    if (now.broker == broker && now.socket == socket && port_in(now.https) == options_.https_port)
      return {};
    return {Errc::config,
            "another file or a variable overrides a setting of " + drop_in_ + "; remove it there"};
  }

  // Without systemd, the broker starts within its folder, since its user cannot enter the fleet's.
  Result<void> configure_broker(const Fleet& fleet) const {
    std::string text = broker_configuration(
        paths_.systemd ? broker_.string() : ".", {listen_address()}, options_.broker_port, "root",
        paths_.systemd ? broker_plugin() : Supervisor::kPassedFile);
    const Result<std::string> former =
        read_small_file(OwnedFolder(broker_).path() + "/mosquitto.conf");
    if (former.ok() && former->find(kOwnBrokerLines) != std::string::npos)
      text += former->substr(former->find(kOwnBrokerLines) + kOwnBrokerLines.size());
    return fleet.write_broker_file("mosquitto.conf", text);
  }

  // The gateway's user can replace the key, so only a fleet's first gateway needs no consent.
  Result<void> check_admitted(Fleet& fleet, const std::string& id) const {
    DUNLIN_ASSIGN(const auto former, fleet.members().gateways_and_mirrors());
    if (former.empty() || options_.admitted_gateway == id) return {};
    return {Errc::untrusted, "the key in " + paths_.gateway.string() +
                                 " has no right to manage this fleet. Restore that folder. If you "
                                 "want a new gateway and trust this machine, add --admit-gateway " +
                                 id};
  }

  Result<void> certify_gateway(Fleet& fleet) {
    DUNLIN_ASSIGN(const auto key, security::NodeKey::load_or_create(
                                      security::key_file(OwnedFolder(paths_.gateway).path())));
    DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
    if (revoked.contains(key->node()))
      return {Errc::revoked, "the gateway is revoked; empty " + paths_.gateway.string()};
    // Readings carry the name of a gateway that has run alone. A new one leaves the machine's name
    // to an agent.
    const std::string name =
        is_there(paths_.gateway / kLogFile) ? hosts_of_this_machine().front() : "server";
    security::Member member{fleet.name(), "default", "gateway", name};
    Result<security::Certificate> certificate = fleet.member(key->node());
    if (!certificate.ok() && certificate.error().code != Errc::not_found)
      return certificate.error();
    if (certificate.ok()) member = *certificate->member();
    if (member.role != "gateway")
      return {Errc::untrusted, paths_.gateway.string() + " has the key of " + member.name};
    if (!member.manages) DUNLIN_TRY(check_admitted(fleet, key->node().to_string()));
    if (!settings_.name.empty()) member.name = settings_.name;
    if (!settings_.cells.empty()) member.cell = settings_.cells;
    member.manages = true;
    cell_ = security::cells_of(member.cell).front();
    // A server that was switched off for years must still start, so this lasts like the broker's.
    constexpr int kDays = Fleet::kYears * 365;
    if (!certificate.ok() || *certificate->member() != member ||
        certificate->hosts() != options_.hosts || certificate->is_outdated() ||
        certificate->validity().until < utc_now() + kDays / 2 * kUtcDay)
      certificate = fleet.admit(key->public_key(), member, utc_now(), kDays, options_.hosts);
    if (!certificate.ok() && certificate.error().code == Errc::exists)
      return {Errc::exists, certificate.error().context + " with another key. Restore " +
                                paths_.gateway.string() + ", or set another name in [node] of " +
                                config_};
    if (!certificate.ok()) return certificate.error();
    DUNLIN_ASSIGN(const std::string pem, key->to_pem());
    return security::install({{*certificate, fleet.authority(), addresses_at("127.0.0.1")}, pem},
                             OwnedFolder(paths_.gateway).path());
  }

  // Returns whether devices can join, or the cause once the wait is too long. A gateway may need
  // any time to repair its database, so the timeout begins with its first answer.
  Result<bool> is_ready() {
    const Result<daemon::Health> health = daemon::ask_health(paths_.gateway);
    const bool issues = node::LocalSocket::connect(paths_.run, kSocketName, SOCK_STREAM).ok();
    if (health.ok() && health->broker_connected && issues) return true;
    if (!deadline_ && (health.ok() || paths_.systemd)) deadline_ = steady_now() + kConnectTimeout;
    if (!deadline_ || steady_now() < *deadline_) return false;
    if (!health.ok()) return health.error();
    return {Errc::timeout, issues ? "the gateway cannot reach the broker: " + health->broker_reason
                                  : "the authority does not answer"};
  }

  // Only the first start that succeeds makes a join token, so that a reboot opens the fleet to
  // nobody.
  Result<std::string> how_to_join() const {
    if (!is_there(first_start_))
      return "To add a device, use the console, or `" +
             (paths_.systemd ? "sudo dunlin fleet token"
                             : "dunlin fleet token --dir " + paths_.config.string()) +
             "`.";
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(paths_.authority));
    JoinToken plan;
    plan.member.cell = cell_;
    plan.uses = 0;
    plan.until = utc_now() + kUtcDay;
    plan.by = "dunlin server";
    DUNLIN_ASSIGN(const security::Token token, make_join_token(fleet, plan, utc_now()));
    if (::unlink(first_start_.c_str()) != 0) return os_error(first_start_);
    const std::optional<std::string> line = install_command(fleet, token);
    return "Run this on each device within 24 hours:\n\n  sudo dunlin join " + write_token(token) +
           (line ? "\n\nOn a device without Dunlin, run this instead:\n\n  " + *line
                 : "\n\nFor a line that also installs Dunlin, see `dunlin server offer --help`.");
  }

  Result<void> invite() const {
    DUNLIN_ASSIGN(const auto gateway, open_node({.data_dir = paths_.gateway}));
    DUNLIN_ASSIGN(const nlohmann::json session, gateway->ask("/v1/session"));
    const std::string code = text_of(session, "setup_code");
    DUNLIN_TRY(from_hex(code));
    DUNLIN_ASSIGN(const std::string joining, how_to_join());
    Texts hosts = options_.hosts;
    std::erase_if(hosts, is_local);
    if (hosts.empty()) hosts = {options_.hosts[0]};
    std::printf("Devices reach this server at %s, on the ports %d and %d.\n%s\n\n%s\n\n",
                joined(hosts, " or ").c_str(), options_.https_port, options_.broker_port,
                joining.c_str(),
                code.empty() ? "Sign in to the console:" : "Create the first user in a browser:");
    for (const std::string& host : hosts)
      std::printf("  %s/%s%s\n", addresses_at(host).gateway.c_str(),
                  code.empty() ? "" : "#setup=", code.c_str());
    if (!code.empty())
      std::puts(
          "\nUntil then, local programs can read all data, and so can the clients of a local "
          "proxy.");
    std::puts("\nThe server is ready.");
    std::fflush(stdout);
    return {};
  }

  Result<void> start_units() {
    const auto failure = [](const std::string& unit) {
      const auto said = image::run({{"journalctl", "-q", "-n", "8", "-o", "cat", "-u", unit}});
      return Error{Errc::io, unit + " does not run:\n" + (said.ok() ? *said : "")};
    };
    const Texts units{"dunlin-broker", "dunlin-authority", "dunlin-gateway"};
    DUNLIN_TRY(image::run({{"systemctl", "enable", units[0], units[1], units[2]}}));
    for (const std::string& unit : units) {
      if (!image::run({{"systemctl", "restart", unit}}).ok()) return failure(unit);
    }
    while (true) {
      DUNLIN_ASSIGN(const bool ready, is_ready());
      if (ready) return invite();
      for (const std::string& unit : units) {
        if (!image::run({{"systemctl", "is-active", unit}}).ok()) return failure(unit);
      }
      ::poll(nullptr, 0, 200);
    }
  }

  Result<void> supervise() {
    if (!separates_)
      std::puts(
          "Without root, one user runs everything: the gateway can read the authority's key.");
    std::fflush(stdout);
    const auto user = [&](uid_t id) { return separates_ ? std::optional(id) : std::nullopt; };
    ::setenv(daemon::kBackupSocketVariable, "run/backup.sock", 1);
    Supervisor supervisor(std::vector<Supervisor::Program>{
        {.name = "backup service",
         .command = {programs_ / "dunlin", "__backup", paths_.config},
         .folder = paths_.config},
        {.name = "broker",
         .command = {mosquitto_, "-c", "mosquitto.conf"},
         .folder = broker_,
         .user = user(kBrokerUser),
         .reloads = true,
         .has_environment = false,
         .passed_file = broker_plugin()},
        {.name = "authority",
         .command = {programs_ / "dunlin", "fleet", "serve", "--dir", paths_.authority, "--socket",
                     paths_.run / kSocketName},
         .folder = paths_.config},
        {.name = "gateway",
         .command = {programs_ / "dunlin-gateway", "run", "--config", config_},
         .folder = paths_.config,
         .user = user(kGatewayUser),
         .reloads = true}});
    for (bool ready = false; !ready;) {
      const Result<bool> goes_on = supervisor.step(std::chrono::milliseconds(50));
      if (!goes_on.ok()) return {Errc::io, goes_on.error().context + "; the lines above say why"};
      if (!*goes_on) return {};
      DUNLIN_ASSIGN(ready, is_ready());
    }
    DUNLIN_TRY(invite());
    while (true) {
      const Result<bool> goes_on = supervisor.step(std::chrono::hours(1));
      if (!goes_on.ok()) telemetry::error("restarting", {{"reason", goes_on.error().context}});
      if (goes_on.ok() && !*goes_on) return {};
    }
  }

  const ServerPaths& paths_;
  ServerOptions options_;
  const std::string config_ = paths_.config / "gateway.toml";
  const std::string drop_in_ = paths_.config / "gateway.d/00-server.toml";
  const fs::path broker_ = paths_.authority / "broker";
  const fs::path first_start_ = paths_.authority / "first-start";
  const fs::path programs_ = fs::read_symlink("/proc/self/exe").parent_path();
  const bool separates_ = !paths_.systemd && ::geteuid() == 0;
  GatewaySettings settings_;
  std::string mosquitto_, cell_;
  std::optional<Instant> deadline_;
};

}  // namespace

Result<ServerPaths> ServerPaths::of(const std::string& dir) {
  if (!dir.empty()) {
    const fs::path root = (fs::absolute(dir) / "").lexically_normal().parent_path();
    return ServerPaths{false, root, root / "authority", root / "gateway", root / "run"};
  }
  if (!is_there("/run/systemd/system"))
    return {Errc::invalid_argument, "systemd does not run here; name a folder with --dir"};
  if (::geteuid() != 0)
    return {Errc::invalid_argument, "run the command with sudo, or name a folder with --dir"};
  return ServerPaths{true, "/etc/dunlin", "/var/lib/dunlin-authority", "/var/lib/dunlin-gateway",
                     "/run/dunlin-authority"};
}

std::optional<AppArmorDenial> latest_apparmor_denial() {
  const auto said = image::run(
      {{"journalctl", "-q", "-r", "-o", "cat", "--since", "-1h", "_TRANSPORT=kernel",
        "_TRANSPORT=audit", "--grep",
        R"(apparmor="DENIED".* profile="[^"]*mosquitto" name="[^"]*(authority/broker|dunlin))"}});
  constexpr std::string_view kName = " name=\"";
  if (!said.ok() || said->find(kName) == std::string::npos) return std::nullopt;
  const std::size_t begin = said->find(kName) + kName.size();
  const fs::path script = fs::path(broker_plugin()).replace_filename("apparmor-rule");
  return AppArmorDenial{
      "AppArmor has denied mosquitto the file " +
          said->substr(begin, said->find('"', begin) - begin) + ".",
      "Run `sudo " + (is_there(script) ? script.string() : "packaging/apparmor-rule") + " add`."};
}

Result<void> run_server(const ServerPaths& paths, ServerOptions options) {
  return FleetServer(paths, std::move(options)).run();
}

}  // namespace dunlin::cli
