#include "gateway/server/setup/server.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <functional>

#include "common/base/data_files.h"
#include "common/base/net/host_port.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/client/local_transport.h"
#include "common/client/remote_node.h"
#include "common/daemon/backup_request.h"
#include "common/daemon/health.h"
#include "common/daemon/node_config.h"
#include "common/http/json_text.h"
#include "common/node/group/close_mark.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/query/output/format_table.h"
#include "common/security/private_file.h"
#include "common/storage/file_version.h"
#include "gateway/server/authority/enrolment.h"
#include "gateway/server/authority/further_server.h"
#include "gateway/server/authority/join_tokens.h"
#include "gateway/server/authority/local_server.h"
#include "gateway/server/authority/micro_credentials.h"
#include "gateway/server/authority/owned_folder.h"
#include "gateway/server/broker/broker.h"
#include "gateway/server/host/command.h"
#include "gateway/server/setup/backup.h"
#include "gateway/server/setup/supervisor.h"

namespace dunlin::server {

namespace {

namespace fs = std::filesystem;
using Texts = std::vector<std::string>;

// The users of a server that root runs without systemd. They need no entry in /etc/passwd.
constexpr uid_t kGatewayUser = 7380, kBrokerUser = 7381;
constexpr const char* kSocketName = "authority.sock";
constexpr Duration kConnectTimeout = std::chrono::minutes(2);

bool is_there(const fs::path& path) {
  return ::access(path.c_str(), F_OK) == 0;
}

bool is_local(const std::string& host) {
  return HostPort{host}.is_loopback();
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
  struct stat info{};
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
    DUNLIN_ASSIGN(mosquitto_, host::find_program("mosquitto"));
    for (const std::string& file : {(programs_ / "dunlin-gateway").string(), broker_plugin()}) {
      if (!is_there(file))
        return {Errc::not_found, file + " is missing; install the package dunlin-gateway"};
    }
    if (options_.hosts.size() > LocalServer::kHostsMax ||
        !std::ranges::all_of(options_.hosts, security::is_server_host))
      return {Errc::invalid_argument,
              "--host takes a host name or an IPv4 address without a port, at most eight times"};
    if (!options_.join_token.empty()) {
      DUNLIN_ASSIGN(token_, security::read_token(options_.join_token));
      if (token_->role != "server")
        return {Errc::invalid_argument,
                "this token is not for a server; run `dunlin fleet token --role server` on the "
                "first server"};
    }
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
    DUNLIN_TRY(read_as_gateway(group::check_no_peer_folder));
    if (!paths_.systemd && daemon::ask_health(paths_.gateway).ok())
      return {Errc::exists, "stop the gateway that runs in " + paths_.gateway.string()};
    DUNLIN_ASSIGN(settings_, GatewaySettings::read(config_));
    const auto membership = read_as_gateway(security::load_membership);
    if (!membership.ok() && membership.error().code != Errc::not_found) return membership.error();
    if (token_ && is_there(paths_.authority / "authority.key"))
      return {Errc::exists, "this is the first server of a fleet; run --join on another machine"};
    if (membership.ok() && *membership && token_) {
      if ((*membership)->authority.node() != token_->authority)
        return {Errc::exists, "the gateway belongs to another fleet than the token"};
    } else if (membership.ok() && *membership) {
      const auto authority = read_certificate(paths_.authority / "authority.crt");
      if (!authority.ok() && authority.error().code != Errc::not_found) return authority.error();
      if (!authority.ok() || authority->node() != (*membership)->authority.node())
        return {Errc::exists, "the gateway belongs to a fleet whose authority is not in " +
                                  paths_.authority.string() +
                                  "; restore that folder, or add --join TOKEN"};
    } else if (!settings_.broker.empty() && !is_there(drop_in_)) {
      return {Errc::config,
              "the gateway uses another broker. Remove [broker] from its configuration in " +
                  paths_.config.string() + ", and let its agents join the new fleet afterwards"};
    }
    return {};
  }

  // Combines the options with what the server had before. `former` is empty for a new fleet.
  void choose_addresses(const security::Addresses& former, const Texts& former_hosts) {
    Texts wanted = options_.hosts.empty() ? local_.chosen : options_.hosts;
    if (wanted.empty()) wanted = former_hosts.empty() ? default_server_hosts() : former_hosts;
    if (wanted.empty()) wanted = {"127.0.0.1"};
    local_.choose(wanted);
    if (const Texts lost = local_.follow_machine(); !lost.empty())
      std::printf(
          "This machine no longer has the address %s, so the server announces its new one.\n",
          joined(lost, " or ").c_str());
    const auto first_of = [](std::initializer_list<std::uint16_t> ports) {
      return *std::ranges::find_if(ports, [](std::uint16_t port) { return port != 0; });
    };
    local_.broker_port =
        first_of({options_.broker_port, local_.broker_port, port_in(former.broker), 8883});
    local_.https_port = first_of({options_.https_port, local_.https_port, port_in(settings_.https),
                                  port_in(former.gateway), 7443});
    local_.public_port = options_.public_port.value_or(local_.public_port);
    own_ = {{}, local_.broker_port, local_.https_port, {}};
  }

  Result<Fleet> open_fleet() {
    std::string name = options_.fleet.empty() ? settings_.fleet : options_.fleet;
    if (!settings_.fleet.empty() && name != settings_.fleet)
      return {Errc::invalid_argument, "--fleet differs from the fleet in [node] of " + config_};
    if (!is_there(paths_.authority / "authority.key")) {
      if (name.empty()) name = "default";
      choose_addresses({}, {});
      return Fleet::create(paths_.authority,
                           {name, certified_hosts(local_.entry()), local_.broker_port, "", ""},
                           utc_now());
    }
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(paths_.authority));
    if (!name.empty() && name != fleet.name())
      return {Errc::invalid_argument, "the fleet is called " + fleet.name() + ", which is final"};
    const security::Addresses& addresses = fleet.addresses();
    const Result<Texts> hosts = fleet.broker_hosts();
    if (!hosts.ok() && options_.hosts.empty() && local_.chosen.empty()) return hosts.error();
    former_ = addresses.servers;
    if (former_.servers.empty())  // no server has run for this fleet yet
      former_.servers = {{{},
                          port_in(addresses.broker),
                          port_in(addresses.gateway),
                          hosts.ok() ? *hosts : Texts()}};
    choose_addresses(addresses, former_.servers.front().hosts);
    return fleet;
  }

  // Makes the folders and their owners, and the gateway's configuration and key.
  Result<std::unique_ptr<security::NodeKey>> prepare_programs() {
    DUNLIN_TRY(make_folder(broker_, 0700));
    if (paths_.systemd) DUNLIN_TRY(give_tree(broker_, 0));
    if (!paths_.systemd) DUNLIN_TRY(make_folder(paths_.run, 0700));
    if (!paths_.systemd) ::unlink((broker_ / "mosquitto.pid").c_str());
    if (separates_) DUNLIN_TRY(separate_users());
    DUNLIN_TRY(configure_gateway());
    DUNLIN_ASSIGN(auto key, security::NodeKey::load_or_create(
                                security::key_file(OwnedFolder(paths_.gateway).path())));
    local_.gateway = key->node();
    return key;
  }

  Result<void> set_up() {
    DUNLIN_TRY(make_folder(paths_.authority, 0700));
    DUNLIN_TRY(make_folder(paths_.gateway, 0700));
    if (::chmod(paths_.authority.c_str(), 0700) != 0) return os_error(paths_.authority);
    if (::geteuid() == 0) DUNLIN_TRY(give_tree(paths_.authority / "", 0));
    const Result<LocalServer> stored = LocalServer::read(paths_.authority);
    if (!stored.ok() && stored.error().code != Errc::not_found) return stored.error();
    if (stored.ok()) local_ = *stored;
    DUNLIN_TRY(token_ || local_.is_further() ? set_up_further() : set_up_first(!stored.ok()));
    return configure_broker();
  }

  Result<void> set_up_first(bool is_new) {
    DUNLIN_ASSIGN(Fleet fleet, open_fleet());
    DUNLIN_ASSIGN(const auto key, prepare_programs());
    if (is_new) DUNLIN_TRY(security::write_private_file(first_start_, ""));
    DUNLIN_ASSIGN(const security::Certificate certificate, certify_gateway(fleet, *key));
    DUNLIN_TRY(fleet.serve_here(local_.entry(), utc_now()));
    DUNLIN_TRY(local_.write(paths_.authority));
    DUNLIN_TRY(fleet.refresh(utc_now()));
    DUNLIN_ASSIGN(const std::string pem, key->to_pem());
    const security::Addresses addresses{own_.broker_url("127.0.0.1"), own_.https_url("127.0.0.1"),
                                        fleet.addresses().servers};
    DUNLIN_TRY(security::install({{certificate, fleet.authority(), addresses}, pem},
                                 OwnedFolder(paths_.gateway).path()));
    std::fputs(credentials_advice(fleet).c_str(), stdout);
    return {};
  }

  // A further server starts without the first one, and tells it of changes later.
  Result<void> set_up_further() {
    choose_addresses({}, {});
    DUNLIN_TRY(prepare_programs());
    // A container repeats its token at each start.
    if (token_ && token_->id != local_.join_token) {
      DUNLIN_TRY(join_fleet());
      local_.join_token = token_->id;
    }
    DUNLIN_ASSIGN(const Follower follower, Follower::open(paths_.authority));
    former_ = follower.servers();
    fleet_ = follower.authority().common_name();
    first_ = former_.servers.front();
    DUNLIN_TRY(follower.write_bridge(local_.gateway));
    return local_.write(paths_.authority);
  }

  Result<security::Membership> enrol_gateway() const {
    const OwnedFolder folder(paths_.gateway);
    Applicant applicant{settings_.name.empty() ? hosts_of_this_machine().front() : settings_.name,
                        certified_hosts(local_.entry())};
    Result<security::Membership> joined = enrol(*token_, folder.path(), utc_now(), applicant);
    if (joined.ok() || !settings_.name.empty() || joined.error().reason != kNameTaken)
      return joined;
    // Many machines have a host name such as "server" or "raspberrypi".
    applicant.name += "-" + local_.gateway.to_string().substr(0, 4);
    return enrol(*token_, folder.path(), utc_now(), applicant);
  }

  Result<void> join_fleet() const {
    DUNLIN_ASSIGN(const security::Membership member, enrol_gateway());
    DUNLIN_ASSIGN(Follower follower, Follower::open(paths_.authority, member.authority));
    DUNLIN_ASSIGN(const nlohmann::json request, follower.registration(local_.entry(), &*token_));
    const std::vector<security::Server>& servers = member.addresses.servers.servers;
    if (servers.empty()) return {Errc::untrusted, "run `dunlin server` on the first server"};
    Texts urls = security::ServerList{.servers = {servers.front()}}.https_urls();
    std::stable_partition(urls.begin(), urls.end(),
                          [&](const auto& url) { return url == member.addresses.gateway; });
    const auto send = [&] {
      const OwnedFolder folder(paths_.gateway);
      return client::RemoteNode::send_to_any(
          {"", client::RemoteNode::FleetGateway{member.authority, {}, servers.front().gateway},
           security::certificate_file(folder.path()), security::key_file(folder.path())},
          urls, {"POST", "/v1/servers/sync", request.dump()});
    };
    DUNLIN_ASSIGN(const client::Answer sent, send());
    DUNLIN_ASSIGN(const nlohmann::json answer, client::object_in(sent));
    DUNLIN_TRY(follower.take(answer));
    return security::install(follower.servers(), OwnedFolder(paths_.gateway).path());
  }

  Result<void> separate_users() const {
    const char* const dir = paths_.config.c_str();
    struct stat info{};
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
    return is_local(local_.hosts[0]) && !in_container ? "127.0.0.1" : "0.0.0.0";
  }

  Result<void> configure_gateway() {
    HostPort listen = HostPort::parse(settings_.https).value_or(HostPort());
    if (listen.host.empty() || listen.is_loopback()) listen.host = listen_address();
    const std::string broker = own_.broker_url("127.0.0.1");
    const std::string socket = paths_.systemd ? paths_.run / kSocketName : "run/authority.sock";
    DUNLIN_TRY(write_settings(
        drop_in_,
        "# `dunlin server` replaces this file. Put your settings into another one.\n"
        "broker.url = \"" +
            broker + "\"\nhttps.listen = \"" + listen.bracketed() + ":" +
            std::to_string(local_.https_port) + "\"\nauthority.socket = \"" + socket + "\"\n"));
    DUNLIN_ASSIGN(const GatewaySettings now, GatewaySettings::read(config_));
    if (now.broker == broker && now.socket == socket && port_in(now.https) == local_.https_port)
      return {};
    return {Errc::config,
            "another file or a variable overrides a setting of " + drop_in_ + "; remove it there"};
  }

  // Without systemd, the broker starts within its folder, since its user cannot enter the fleet's.
  Result<void> configure_broker() const {
    std::string text = broker_configuration(
        paths_.systemd ? broker_.string() : ".", {listen_address()}, local_.broker_port, "root",
        paths_.systemd ? broker_plugin() : Supervisor::kPassedFile);
    if (local_.is_further())
      text.insert(text.find(kOwnBrokerLines), bridge_include(fleet_, local_.gateway));
    const OwnedFolder folder(broker_);
    const std::string path = folder.path() + "/mosquitto.conf";
    const Result<std::string> former = read_small_file(path);
    if (former.ok() && former->find(kOwnBrokerLines) != std::string::npos)
      text += former->substr(former->find(kOwnBrokerLines) + kOwnBrokerLines.size());
    return security::write_private_file(path, text);
  }

  // The gateway's user can replace the key, so only a fleet's first gateway needs no consent.
  Result<void> check_admitted(Fleet& fleet, const std::string& id) const {
    DUNLIN_ASSIGN(const auto former, fleet.members().gateways_and_mirrors());
    if (former.empty() || options_.admitted_gateway == id) return {};
    return {Errc::untrusted, "the key in " + paths_.gateway.string() +
                                 " has no right to manage this fleet. Restore that folder. If you "
                                 "trust this machine, and want to revoke the former gateway for a "
                                 "new one, add --admit-gateway " +
                                 id};
  }

  // `dunlin device revoke` refuses the first server, so its key ends when another takes its place.
  Result<void> revoke_former_gateway(Fleet& fleet, const NodeId& successor) const {
    const std::vector<security::Server>& servers = fleet.addresses().servers.servers;
    if (servers.empty() || servers.front().gateway == successor) return {};
    const NodeId former = servers.front().gateway;
    DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
    if (revoked.contains(former)) return {};
    DUNLIN_TRY(fleet.lock_out(former, utc_now()));
    std::printf(
        "The former gateway is locked out. Run `dunlin device revoke %s` to keep its readings, or "
        "add --invalidate-all to hide them.\n",
        former.to_string().c_str());
    return {};
  }

  Result<security::Certificate> certify_gateway(Fleet& fleet, const security::NodeKey& key) {
    DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
    if (revoked.contains(key.node()))
      return {Errc::revoked, "the gateway is revoked; empty " + paths_.gateway.string()};
    // Readings carry the name of a gateway that has run alone. A new one leaves the machine's name
    // to an agent.
    const std::string name =
        is_there(paths_.gateway / kLogFile) ? hosts_of_this_machine().front() : "server";
    security::Member member{fleet.name(), "default", "gateway", name};
    Result<security::Certificate> certificate = fleet.member(key.node());
    if (!certificate.ok() && certificate.error().code != Errc::not_found)
      return certificate.error();
    if (certificate.ok()) member = *certificate->member();
    if (member.role != "gateway")
      return {Errc::untrusted, paths_.gateway.string() + " has the key of " + member.name};
    if (!member.manages) {
      DUNLIN_TRY(check_admitted(fleet, key.node().to_string()));
      DUNLIN_TRY(revoke_former_gateway(fleet, key.node()));
    }
    if (!settings_.name.empty()) member.name = settings_.name;
    if (!settings_.cells.empty()) member.cell = settings_.cells;
    member.manages = true;
    cell_ = security::cells_of(member.cell).front();
    const Texts hosts = certified_hosts(local_.entry());
    // A server that was switched off for years must still start, so this lasts like the broker's.
    constexpr int kDays = Fleet::kYears * 365;
    if (!certificate.ok() || *certificate->member() != member || certificate->hosts() != hosts ||
        certificate->validity().until < utc_now() + kDays / 2 * kUtcDay)
      certificate = fleet.admit(key.public_key(), member, utc_now(), kDays, hosts);
    if (!certificate.ok() && certificate.error().code == Errc::exists)
      return {Errc::exists, certificate.error().context + " with another key. Restore " +
                                paths_.gateway.string() + ", or set another name in [node] of " +
                                config_};
    return certificate;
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
    if (local_.is_further())
      return "Devices learn of it by themselves. Only the users and tokens of the first server "
             "work here.\nAdd devices, users and tokens at " +
             first_.https_url(first_.hosts.front()) + ".";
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

  // Warns of devices that know none of the remaining addresses.
  void warn_of_stranded_devices(const nlohmann::json& servers) const {
    const security::Server now = local_.entry();
    const security::Server* before = former_.find(local_.gateway);
    if (before == nullptr && !former_.servers.empty()) before = &former_.servers.front();
    if (before == nullptr || local_.is_further()) return;  // every device knows the first server
    Texts gone;
    bool one_stays = false;
    for (const std::string& host : before->hosts) {
      if (is_local(host) || host == local_.mdns_name) continue;
      const bool stays = std::ranges::count(now.hosts, host) > 0;
      one_stays = one_stays || stays;
      if (!stays && !host.ends_with(".local")) gone.push_back(host);
    }
    for (const std::uint16_t port : std::set{before->broker_port, before->https_port}) {
      if (port == 0 || port == local_.broker_port || port == local_.https_port ||
          port == local_.public_port)
        continue;
      gone.push_back("port " + std::to_string(port));
      one_stays = false;
    }
    if (gone.empty()) return;
    if (former_.version == 0 || (!one_stays && former_.servers.size() == 1)) {
      std::printf("Warning: devices that use %s no longer reach this server.\n",
                  joined(gone, " or ").c_str());
      return;
    }
    Texts names;
    for (const nlohmann::json& each : servers.at("outdated")) {
      if (each.at("version") < former_.version) names.push_back(text_of(each, "name"));
    }
    if (!names.empty())
      std::printf(
          "Warning: these devices may know only %s, which no longer leads to this server: %s.\n",
          joined(gone, " or ").c_str(), query::printable(joined(names)).c_str());
  }

  // Returns advice if devices depend on an address that a router may change.
  std::string address_advice() const {
    const auto is_name = [](const std::string& host) {
      return host.find('.') != host.npos && host.find_first_not_of("0123456789.") != host.npos;
    };
    if (local_.own_addresses.empty() || std::ranges::any_of(local_.hosts, is_name)) return "";
    return "Give this machine a fixed address in your router, or a name in DNS for --host.\n";
  }

  Result<void> invite() const {
    const std::string name = "the node in " + paths_.gateway.string();
    DUNLIN_ASSIGN(const auto socket,
                  client::local_transport(paths_.gateway / kCommandSocket, name));
    const client::NodeClient gateway(socket, name);
    DUNLIN_ASSIGN(const nlohmann::json session, gateway.ask("/v1/session"));
    DUNLIN_ASSIGN(const nlohmann::json servers, gateway.ask("/v1/servers"));
    DUNLIN_ASSIGN(const nlohmann::json backup, gateway.ask("/v1/backup"));
    DUNLIN_ASSIGN(const fs::path backups, nightly_folder(Installation::of(paths_)));
    const std::string code = text_of(session, "setup_code");
    DUNLIN_TRY(from_hex(code));
    DUNLIN_ASSIGN(const std::string joining, how_to_join());
    warn_of_stranded_devices(servers);
    if (backup.value("nightly", false))
      std::printf("Each night saves a backup in %s. Copy that folder to another machine.\n",
                  backups.c_str());
    const security::Server entry = local_.entry();
    const std::string ports = local_.public_port != 0
                                  ? "port " + std::to_string(local_.public_port)
                                  : "ports " + std::to_string(local_.https_port) + " and " +
                                        std::to_string(local_.broker_port);
    std::printf("Devices reach this server at %s, on the %s.\n%s%s\n\n%s\n\n",
                joined(local_.hosts, " or ").c_str(), ports.c_str(), address_advice().c_str(),
                joining.c_str(),
                code.empty() ? "Sign in to the console:" : "Create the first user in a browser:");
    for (const std::string& host : local_.hosts)
      std::printf("  %s/%s%s\n", entry.https_url(host).c_str(),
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
      const auto said = host::run({{"journalctl", "-q", "-n", "8", "-o", "cat", "-u", unit}});
      return Error{Errc::io, unit + " does not run:\n" + (said.ok() ? *said : "")};
    };
    const Texts units{"dunlin-broker", "dunlin-authority", "dunlin-gateway"};
    DUNLIN_TRY(host::run({{"systemctl", "enable", units[0], units[1], units[2]}}));
    for (const std::string& unit : units) {
      if (!host::run({{"systemctl", "restart", unit}}).ok()) return failure(unit);
    }
    while (true) {
      DUNLIN_ASSIGN(const bool ready, is_ready());
      if (ready) return invite();
      for (const std::string& unit : units) {
        if (!host::run({{"systemctl", "is-active", unit}}).ok()) return failure(unit);
      }
      ::poll(nullptr, 0, 200);
    }
  }

  Result<void> supervise() {
    if (!separates_ && !local_.is_further())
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
  std::optional<security::Token> token_;
  LocalServer local_;
  security::Server own_;         // only has the ports on which we listen
  security::Server first_;       // set on a further server
  security::ServerList former_;  // the list before this start
  std::string mosquitto_, cell_, fleet_;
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
  const auto said = host::run(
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

}  // namespace dunlin::server
