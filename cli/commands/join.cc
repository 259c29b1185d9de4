// The commands join and renew, which run on a device or on a further gateway.
#include <fcntl.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>
#include <set>

#include "cli/client/client.h"
#include "cli/commands/card.h"
#include "cli/commands/commands.h"
#include "cli/commands/terminal.h"
#include "common/base/check.h"
#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/base/text/units.h"
#include "common/base/time/backoff.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/health.h"
#include "common/daemon/renewal.h"
#include "common/fleet/plan.h"
#include "common/fleet/update/handover.h"
#include "common/node/group/close_mark.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/query/output/format_table.h"
#include "common/query/query.h"
#include "common/security/board.h"
#include "common/security/private_file.h"
#include "common/tables/service/history.h"
#include "gateway/server/authority/enrolment.h"

namespace dunlin::cli {

namespace {

struct JoinOptions {
  std::string token, token_file, name, dir, data_dir, proxy, timeout = "2m";
  std::vector<std::string> hosts;
  std::uint16_t https_port = 0;
  bool foreground = false, no_start = false, yes = false;
};

struct RenewOptions {
  std::string data_dir = "/var/lib/dunlin-agent";
  std::string gateway;
  bool now = false;
};

using MembershipStep = std::function<Result<security::Membership>(const std::string& data_dir)>;

// Runs `step` on a data directory. Root does so as the directory's owner. Then the node can read
// the new files, and cannot mislead root with links.
Result<security::Membership> as_owner_of(const std::string& data_dir, const MembershipStep& step) {
  const auto run = [&](const std::string& path) {
    ProxySettings::use_folder(path);
    return step(path);
  };
  const FileDescriptor folder(::open(data_dir.c_str(), O_PATH | O_CLOEXEC));
  struct stat owner{};
  if (::geteuid() != 0 || ::fstat(folder.get(), &owner) != 0 || owner.st_uid == 0)
    return run(data_dir);
  // Enter the directory first, because its owner may not pass through /var/lib/private.
  const FileDescriptor here(::open(".", O_PATH | O_CLOEXEC));
  const gid_t group = ::getegid();
  if (::fchdir(folder.get()) != 0 || ::setegid(owner.st_gid) != 0 || ::seteuid(owner.st_uid) != 0)
    return os_error(data_dir);
  Result<security::Membership> result = run(".");
  DUNLIN_CHECK(::seteuid(0) == 0 && ::setegid(group) == 0);
  if (::fchdir(here.get()) != 0) return os_error(".");
  return result;
}

// Returns what a copy that waits for approval tells the authority, and nothing for other nodes.
Result<std::optional<server::CardCopy>> claim_of_copy(const std::string& data_dir,
                                                      const security::Board& board) {
  if (!board.waits) return std::optional<server::CardCopy>();
  DUNLIN_ASSIGN(const auto membership, security::load_membership(data_dir));
  if (!membership) return std::optional<server::CardCopy>();
  DUNLIN_ASSIGN(const auto key, security::read_private_file(security::original_key_file(data_dir)));
  DUNLIN_ASSIGN(const auto ends, server::ends_on_card(data_dir, membership->certificate.node()));
  const std::string& serial = board.own.serial;
  return std::optional(server::CardCopy{
      {*membership, key}, board.own.configured_name, serial.substr(serial.find(':') + 1), ends});
}

bool knows_any_of(const security::Addresses& known, const std::vector<std::string>& gateways) {
  return std::ranges::count(gateways, known.gateway) > 0 ||
         std::ranges::find_first_of(gateways, known.gateway_urls()) != gateways.end();
}

void print_membership(const security::Certificate& certificate) {
  std::printf("%s is a member of the fleet %s as node %s, valid until %s.\n",
              certificate.member()->name.c_str(), certificate.member()->fleet.c_str(),
              certificate.node().to_string().c_str(), day_of(certificate.validity().until).c_str());
  std::fflush(stdout);
}

// One run of `dunlin join`. Each step may be repeated.
class Joining {
 public:
  explicit Joining(const JoinOptions& args) : args_(args) {}

  Result<int> run() {
    pause_progress();
    const Result<Duration> timeout = parse_duration(args_.timeout);
    if (!timeout.ok()) return {Errc::invalid_argument, "write --timeout like 30s or 5m"};
    deadline_ = steady_now() + *timeout;
    DUNLIN_TRY(read_token());
    DUNLIN_TRY(prepare());
    DUNLIN_TRY(group::check_no_peer_folder(data_dir_));
    DUNLIN_ASSIGN(const security::Membership membership,
                  as_owner_of(data_dir_, std::bind_front(&Joining::become_member, this)));
    if (!still_waits_) print_membership(membership.certificate);
    if (!args_.name.empty() && args_.name != membership.certificate.member()->name)
      say("--name has no effect, because the token or an earlier join has chosen the name. "
          "To rename the device, run `dunlin device rename` at the server.");
    if (membership.certificate.validity().until < utc_now())
      say("That day has passed by this machine's clock, which says " + day_of(utc_now()) + ".");
    if (config_.empty()) return kOk;
    if (!still_waits_) DUNLIN_TRY(adapt_configuration(membership));
    // Take the id from the token, because the agent's user can write the data directory.
    if (token_ && args_.dir.empty() && !is_gateway())
      DUNLIN_TRY(write(update::kAuthorityFile, token_->authority.to_string() + "\n"));
    if (args_.no_start) return kOk;
    ::unsetenv("DUNLIN_TOKEN");
    if (args_.foreground) {
      const std::vector<std::string> command = program("run");
      ::execvp(command[0].c_str(), c_strings(command).data());
      return os_error(command[0]);
    }
    DUNLIN_TRY(args_.dir.empty() ? start_service() : start_detached());
    DUNLIN_TRY(await_gateway());
    return kOk;
  }

 private:
  bool is_gateway() const { return role_ == "gateway"; }
  std::string unit() const { return "dunlin-" + role_; }
  std::string file(const std::string& suffix) const { return folder_ + "/" + role_ + suffix; }
  std::vector<std::string> program(const std::string& command) const {
    return {daemon::sibling_program(unit()), command, "--config", config_};
  }
  std::string see_log() const {
    return "; see " + (args_.dir.empty() ? "`journalctl -u " + unit() + "`" : file(".log"));
  }
  void say(const std::string& text) {
    if (said_.insert(text).second) std::fprintf(stderr, "%s\n", query::printable(text).c_str());
  }

  // Writes a file without secrets, which the service's user may read whatever our umask is.
  static Result<void> write(const std::filesystem::path& path, const std::string& text) {
    std::error_code ignored;
    if (std::filesystem::create_directories(path.parent_path(), ignored))
      ::chmod(path.parent_path().c_str(), 0755);
    DUNLIN_TRY(security::write_private_file(path, text));
    return ::chmod(path.c_str(), 0644) == 0 ? Result<void>() : os_error(path);
  }

  // Runs a program, which prints its own errors. Returns `failure` unless it succeeds.
  static Result<void> call(std::vector<std::string> command, const std::string& failure) {
    DUNLIN_ASSIGN(const pid_t pid,
                  spawn({std::move(command), own_environment(), -1, -1, STDERR_FILENO}));
    int status = 0;
    if (::waitpid(pid, &status, 0) == pid && status == 0) return {};
    return {Errc::config, failure};
  }

  Result<void> read_token() {
    std::string text = args_.token.empty() ? environment_variable("DUNLIN_TOKEN") : args_.token;
    if (!args_.token_file.empty()) {
      std::ifstream lines(args_.token_file);
      if (!std::getline(lines, text))
        return {Errc::not_found, "cannot read a token from " + args_.token_file};
    }
    folder_ = args_.dir.empty() ? "/etc/dunlin" : std::filesystem::absolute(args_.dir).string();
    if (!text.empty()) {
      DUNLIN_ASSIGN(token_, security::read_token(text));
      role_ = token_->role;
      if (role_ == "server")
        return {Errc::invalid_argument, "this token is for `dunlin server --join TOKEN`"};
    } else if (!std::filesystem::exists(file(".toml")) &&
               std::filesystem::exists(folder_ + "/gateway.toml")) {
      role_ = "gateway";
    }
    if (!is_gateway() && (!args_.hosts.empty() || args_.https_port != 0))
      return {Errc::invalid_argument, "--host and --https-port need a token for a gateway"};
    if (!args_.proxy.empty() && args_.proxy != "none") DUNLIN_TRY(Proxy::parse(args_.proxy));
    return {};
  }

  static Error needs_token() {
    return {Errc::invalid_argument,
            "give the token that `dunlin server` has printed, or set DUNLIN_TOKEN"};
  }

  // Returns "" unless this machine also has a gateway, and that is a member of a fleet.
  std::string name_of_local_gateway() const {
    const Result<std::string> data_dir = daemon::data_dir_of(folder_ + "/gateway.toml");
    if (!data_dir.ok()) return "";
    const auto membership = security::load_membership(*data_dir);
    return membership.ok() && *membership ? (*membership)->certificate.member()->name : "";
  }

  // Finds or writes the configuration. Checks what it can before the token is used up.
  Result<void> prepare() {
    const std::vector<std::string> own = hosts_of_this_machine();
    applicant_ = {args_.name.empty() ? own.front() : args_.name, args_.hosts};
    if (is_gateway() && args_.hosts.empty()) {
      applicant_.hosts = {"localhost"};
      for (const std::string& host : own) {
        if (host.find_first_of(":_") == host.npos && applicant_.hosts.size() < 16)
          applicant_.hosts.push_back(host);
      }
    }
    data_dir_ = args_.data_dir;
    if (!data_dir_.empty()) return {};
    config_ = file(".toml");
    const bool service = args_.dir.empty(), fresh = !std::filesystem::exists(config_);
    if (fresh && !token_) return needs_token();
    if (service && ::geteuid() != 0)
      return {Errc::invalid_argument, "run this with sudo, or name a folder of yours with --dir"};
    if (service && !args_.no_start && !std::filesystem::exists("/run/systemd/system"))
      return {Errc::invalid_argument, "systemd does not run here; name a folder with --dir"};
    const std::string missing = "install the package " + unit() + " first";
    if (!args_.no_start && !call({program("")[0], "version"}, missing).ok())
      return {Errc::not_found, missing};
    if (service && !args_.no_start) DUNLIN_TRY(call({"systemctl", "cat", unit()}, missing));
    if (fresh) {
      const std::string data = service ? "/var/lib/" + unit() : role_;
      DUNLIN_TRY(write(config_, "[node]\ndata_dir = \"" + data + "\"\n" +
                                    (is_gateway() ? "" : "\n[[input]]\ntype = \"host\"\n")));
    }
    DUNLIN_ASSIGN(data_dir_, daemon::data_dir_of(config_));
    // systemd keeps the data in /var/lib/private, and does not start if its link becomes a folder.
    std::error_code exists;
    if (data_dir_ == "/var/lib/" + unit() &&
        std::filesystem::exists("/var/lib/private/" + unit(), exists))
      std::filesystem::create_symlink("private/" + unit(), data_dir_, exists);
    (void)make_socket_folder(data_dir_);  // the enrolment reports a failure
    DUNLIN_ASSIGN(config::Document document, daemon::load_document(config_));
    config::Table& root = document.root();
    if (args_.name.empty()) applicant_.name = root.table("node").text("name", applicant_.name);
    start_.configured_name = root.table("node").text("name");
    if (!is_gateway() && args_.name.empty() && start_.configured_name->empty() &&
        applicant_.name == name_of_local_gateway())
      applicant_.name += "-agent";
    sends_at_once_ = root.has("input") && !root.has("link");
    return {};
  }

  // Stores the proxy for the node, because a service does not have our environment.
  Result<void> keep_proxy(const std::string& data_dir, const ProxySettings& settings) const {
    const std::string path = data_dir + "/" + ProxySettings::kFile;
    // An image links to a file in memory, so that the login never reaches its data partition.
    std::error_code absent;
    if (args_.proxy.empty() && std::filesystem::is_symlink(path, absent)) return {};
    if (settings.https_proxy.empty()) {
      ::unlink(path.c_str());
      return {};
    }
    // A container gets its variables anew at each start.
    if (args_.foreground && args_.proxy.empty()) return {};
    return security::write_private_file(
        path, "https_proxy=" + settings.https_proxy + "\nno_proxy=" + settings.no_proxy + "\n");
  }

  static bool has_sensor_readings(const std::string& data_dir) {
    Result<query::Reader> reader = query::Reader::open(log_file_in(data_dir));
    if (!reader.ok()) return false;
    const auto found = reader->query(std::string(fleet::kFindSensorReading) + " LIMIT 1");
    return !found.ok() || !found->rows.empty();
  }

  Result<security::Membership> enrol_with_consent(const std::string& data_dir,
                                                  const ProxySettings& proxies) {
    Result<security::Membership> joined =
        server::enrol(*token_, data_dir, utc_now(), applicant_, proxies);
    if (joined.ok() || joined.error().reason != server::kHasReadings) return joined;
    std::fprintf(stderr, "Warning: %s.\n", query::printable(joined.error().context).c_str());
    DUNLIN_ASSIGN(const bool agreed, confirms("Join with these readings?"));
    if (!agreed) return Error{Errc::closed, "nothing was changed"};
    applicant_.has_readings = false;
    return server::enrol(*token_, data_dir, utc_now(), applicant_, proxies);
  }

  Result<security::Membership> become_member(const std::string& data_dir) {
    ProxySettings proxies = ProxySettings::current();
    if (!args_.proxy.empty()) {
      proxies.https_proxy = args_.proxy == "none" ? "" : args_.proxy;
      for (const char* const name : {"https_proxy", "HTTPS_PROXY"}) ::unsetenv(name);
    }
    // A copy must not renew the certificate of its original.
    const Result<security::Board> board = security::recognise_copy(data_dir, start_);
    if (!board.ok() && board.error().code == Errc::exists)
      return {Errc::exists, "the name or the board has changed; restart the agent, and join again"};
    if (!board.ok()) return board.error();
    DUNLIN_ASSIGN(applicant_.copy, claim_of_copy(data_dir, *board));
    // A program that embeds the library has given its folder a name.
    if (config_.empty() && args_.name.empty() && !applicant_.copy && !board->own.name.empty())
      applicant_.name = board->own.name;
    std::optional<security::Membership> before;
    if (auto stored = security::load_membership(data_dir); stored.ok()) before = *std::move(stored);
    if (!token_ && !before) return needs_token();
    if (!before && !is_gateway() && !args_.yes)
      DUNLIN_TRY(tables::check_tables_before_join(data_dir));
    // Images and containers record while they wait for the server, and nobody could answer there.
    applicant_.has_readings =
        !args_.yes && !args_.foreground && args_.data_dir.empty() && has_sensor_readings(data_dir);
    const auto attempt = [&] {
      if (!token_) return server::ask_as_copy(data_dir, *applicant_.copy, proxies);
      return enrol_with_consent(data_dir, proxies);
    };
    // A member's container must start and take readings while the server is away.
    const bool must_start =
        before && args_.foreground && (!token_ || token_->authority == before->authority.node());
    const bool settled =
        !applicant_.copy &&
        (!token_ || (must_start && before->certificate.validity().until > utc_now() &&
                     knows_any_of(before->addresses, token_->gateways)));
    Result<security::Membership> after = settled ? *before : attempt();
    if (!after.ok() && must_start) {
      say(after.error().context);
      after = *before;
      still_waits_ = applicant_.copy.has_value();
    }
    constexpr Backoff kRetries{std::chrono::seconds(1), std::chrono::seconds(10)};
    for (Duration pause{}; !after.ok() && after.error().code == Errc::not_connected;) {
      pause = kRetries.after(pause);
      if (steady_now() + pause > deadline_) break;
      say("Still trying: " + after.error().context);
      std::this_thread::sleep_for(pause * static_cast<int>(50 + security::random_u64() % 50) / 100);
      after = attempt();
    }
    if (!after.ok()) return after;
    DUNLIN_TRY(keep_proxy(data_dir, proxies));
    changed_ = !before || before->certificate.der() != after->certificate.der() ||
               before->addresses != after->addresses || !args_.proxy.empty();
    return after;
  }

  // Overrides the keys from the node's time without this fleet that would stop it now. Lets a
  // gateway serve HTTPS. The owner's files stay as they are.
  Result<void> adapt_configuration(const security::Membership& membership) {
    const std::string overrides = file(".d/zz-join.toml");
    ::unlink(overrides.c_str());
    DUNLIN_ASSIGN(config::Document document, daemon::load_document(config_));
    config::Table& root = document.root();
    config::Table node = root.table("node");
    const security::Member& member = *membership.certificate.member();
    const std::vector<std::string> cells = security::cells_of(member.cell);
    std::string text;
    const auto set = [&](const std::string& key, const nlohmann::json& value) {
      text += key + " = " + value.dump() + "\n";
      say(overrides + " sets " + key + " to " + value.dump() + ".");
    };
    if (node.text("name", member.name) != member.name) set("node.name", member.name);
    if (node.text("fleet", member.fleet) != member.fleet) set("node.fleet", member.fleet);
    if (node.text("cell", cells.at(0)) != cells.at(0)) set("node.cell", cells.at(0));
    if (node.has("cells") && node.texts("cells") != cells) set("node.cells", cells);
    const std::vector<std::string> urls = root.table("broker").text_or_texts("url");
    const std::string& broker = membership.addresses.broker;
    if (std::ranges::any_of(urls, [](const auto& url) {
          return !url.starts_with("mqtts://") && !url.starts_with("wss://");
        })) {
      set("broker.url", broker);
    } else if (!urls.empty() && urls.front() != broker) {
      say("[broker] url stays in force. Remove it to use the fleet's broker, " + broker + ".");
    }
    if (!text.empty()) DUNLIN_TRY(write(overrides, "# `dunlin join` rewrites this file.\n" + text));
    if (!is_gateway() || (args_.https_port == 0 && root.table("https").has("listen"))) return {};
    changed_ = true;
    const std::string port = std::to_string(args_.https_port == 0 ? 7443 : args_.https_port);
    const bool local = std::ranges::all_of(membership.certificate.hosts(), [](const auto& host) {
      return HostPort{host}.is_loopback();
    });
    const std::string address = (local ? "127.0.0.1:" : "0.0.0.0:") + port;
    return write(file(".d/00-join.toml"), "[https]\nlisten = \"" + address + "\"\n");
  }

  // A node that a broker has refused waits for minutes, so a repeated join restarts it, too.
  bool needs_restart() const {
    const Result<daemon::Health> health = daemon::ask_health(data_dir_);
    return changed_ || !health.ok() || !health->member || !health->broker_connected;
  }

  Result<void> start_service() {
    DUNLIN_TRY(call({"systemctl", "--quiet", "enable", unit()}, "cannot enable " + unit()));
    if (!needs_restart()) return {};
    const Result<void> started =
        call({"systemctl", "restart", unit()}, unit() + " does not start" + see_log());
    if (!started.ok()) (void)call(program("check"), "");
    return started;
  }

  Result<void> start_detached() {
    DUNLIN_TRY(call(program("check"), "correct the configuration, and run this command again"));
    // Ask the kernel who runs the node, because the number in a pid file may have been reused.
    if (const auto socket = node::LocalSocket::connect(data_dir_, kHealthSocket); socket.ok()) {
      if (!needs_restart()) return {};
      ucred peer{};
      socklen_t size = sizeof peer;
      if (::getsockopt(socket->get(), SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0 ||
          peer.pid <= 0 || ::kill(peer.pid, SIGHUP) != 0)
        return {Errc::io, "cannot reload the running " + unit() + "; restart it"};
      return {};
    }
    const FileDescriptor output(
        ::open(file(".log").c_str(), O_WRONLY | O_CREAT | O_APPEND | O_NOFOLLOW | O_CLOEXEC, 0600));
    if (output.get() < 0) return os_error(file(".log"));
    log_begin_ = ::lseek(output.get(), 0, SEEK_END);
    DUNLIN_ASSIGN(child_,
                  spawn({program("run"), own_environment(), -1, output.get(), output.get(), true}));
    return write(file(".pid"), std::to_string(child_) + "\n");
  }

  Error has_ended() const {
    ::unlink(file(".pid").c_str());
    std::ifstream lines(file(".log"));
    lines.seekg(log_begin_);
    std::string last;
    for (std::string line; std::getline(lines, line);) last = line;
    return {Errc::io, unit() + " has ended" + see_log() + "\n" + last};
  }

  bool hears_other_gateway() const {
    const auto client = open_node({.data_dir = data_dir_});
    if (!client.ok()) return false;
    const Result<nlohmann::json> status = (*client)->ask("/v1/status");
    const auto nodes = status.ok() ? nodes_in_status(*status) : status.error();
    if (!nodes.ok()) return false;
    for (const StatusRow& each : *nodes) {
      if (status->at("self") == each.node || each.role != "gateway") continue;
      const auto peer = (*client)->ask("/v1/nodes?node=" + each.node);
      if (peer.ok() && !peer->at("nodes").empty() && peer->at("nodes").at(0).at("state") == "up")
        return true;
    }
    return false;
  }

  // Returns why the join is not complete yet, or "". An agent's HTTP server would cost it memory
  // until its next start, so this asks the socket of the health check.
  std::string obstacle() {
    const Result<daemon::Health> health = daemon::ask_health(data_dir_);
    if (!health.ok() || !health->member) return unit() + " does not run as a member" + see_log();
    if (!health->store_writable) return "the node cannot store readings; check its disk";
    if (!health->broker_connected && !health->hears_gateway) {
      if (health->broker_reason.empty()) return "the broker does not answer; check the firewall";
      const std::string cause = "no connection to the broker: " + health->broker_reason;
      say("Still trying: " + cause);
      return cause + "\nCheck that the broker runs, and that the firewall lets its port through.";
    }
    if (!(is_gateway() ? hears_other_gateway() : health->hears_gateway))
      return std::string("the broker accepts this node, but no ") +
             (is_gateway() ? "other gateway answers" : "gateway serves its cell");
    if (is_gateway() || !sends_at_once_) return "";
    if (!first_acked_) first_acked_ = health->acked_entries;
    if (health->acked_entries > (health->awaits_ack ? *first_acked_ : 0)) return "";
    return health->awaits_ack
               ? "the gateway does not acknowledge the readings; see `dunlin status` there"
               : "no input has given a reading; try `dunlin-agent test --config " + config_ + "`";
  }

  Result<void> await_gateway() {
    for (std::string cause = obstacle(); !cause.empty(); cause = obstacle()) {
      if (child_ > 0 && ::waitpid(child_, nullptr, WNOHANG) == child_) return has_ended();
      if (steady_now() > deadline_)
        return {Errc::timeout, cause + "\nThe node has its certificate, and keeps trying."};
      std::this_thread::sleep_for(std::chrono::milliseconds(100));
    }
    std::puts(is_gateway() ? "This gateway is connected, and copies the fleet's readings."
              : sends_at_once_
                  ? "The gateway has the first reading."
                  : "The device is connected. It has no input, or sends on a schedule.");
    return {};
  }

  const JoinOptions& args_;
  Instant deadline_;
  std::optional<security::Token> token_;  // a member needs none
  std::string role_ = "agent", folder_, data_dir_;
  std::string config_;  // "" with --data-dir
  server::Applicant applicant_;
  security::BoardStart start_;
  bool sends_at_once_ = false;
  bool changed_ = false;      // a running node must read its files again
  bool still_waits_ = false;  // a copy starts without approval
  pid_t child_ = 0;
  off_t log_begin_ = 0;
  std::optional<std::uint64_t> first_acked_;
  std::set<std::string> said_;
};

Result<int> run_renew(const RenewOptions& args) {
  bool due = true;
  const auto step = [&](const std::string& data_dir) -> Result<security::Membership> {
    DUNLIN_ASSIGN(auto copy, claim_of_copy(data_dir, security::read_board(data_dir)));
    if (copy) {
      security::Addresses& addresses = copy->original.membership.addresses;
      if (!args.gateway.empty()) addresses = {addresses.broker, args.gateway};
      return server::ask_as_copy(data_dir, *copy, ProxySettings::current());
    }
    const auto there = security::load_membership(data_dir);
    due = args.now || !there.ok() || !*there ||
          daemon::is_renewal_due((*there)->certificate.validity().until, utc_now());
    if (!due) return **there;
    return server::renew(data_dir, args.gateway, utc_now(), ProxySettings::current());
  };
  DUNLIN_ASSIGN(const security::Membership membership, as_owner_of(args.data_dir, step));
  if (!due) std::fputs("no need to renew yet: ", stdout);
  print_membership(membership.certificate);
  return kOk;
}

}  // namespace

Result<void> join_once(const std::string& name, const std::string& data_dir) {
  JoinOptions args;
  args.name = name;
  args.data_dir = data_dir;
  args.timeout = "0s";
  DUNLIN_TRY(Joining(args).run());
  return {};
}

void add_enrol_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<JoinOptions>();
  CLI::App* command = app.add_subcommand("join",
                                         "Make this machine a device or gateway of a fleet. The "
                                         "command starts it, and waits until the "
                                         "server has its first reading");
  CLI::Option* const token = command->add_option(
      "token", args->token, "Token from `dunlin server` or the console (default: $DUNLIN_TOKEN)");
  command->add_option("--token-file", args->token_file, "Read the token from this file")
      ->excludes(token);
  command->add_option("--name", args->name, "Name in the fleet (default: the host name)");
  CLI::Option* const dir = command->add_option(
      "--dir", args->dir, "Keep configuration, data and log in this folder, and use no systemd");
  command->add_option("--timeout", args->timeout, "How long to keep trying (default: 2m)");
  command
      ->add_option("--proxy", args->proxy,
                   "http://[USER:PASSWORD@]HOST:PORT, or none (default: $https_proxy)")
      ->option_text("URL");
  command
      ->add_option("--host", args->hosts,
                   "Name under which a gateway serves HTTPS (default: those of this machine)")
      ->allow_extra_args(false);
  CLI::Option* const port = command->add_option("--https-port", args->https_port,
                                                "A gateway's port for HTTPS (default: 7443)");
  CLI::Option* const foreground =
      command->add_flag("--foreground", args->foreground, "Run the node in place of this command")
          ->needs(dir);
  command->add_flag(
      "--yes", args->yes,
      "Join although the device has its own tables, or replaces another with its readings");
  command->add_flag("--no-start", args->no_start, "Do not start the node")->excludes(foreground);
  command
      ->add_option("--data-dir", args->data_dir, "Only put key and certificates into this folder")
      ->excludes(dir, port);
  command->callback([&chosen, args] { chosen = [args] { return Joining(*args).run(); }; });

  const auto renewal = std::make_shared<RenewOptions>();
  command =
      noun(app, "node")
          .add_subcommand("renew",
                          "Renew the certificate of this node. A running node does that by itself");
  command->add_option("--data-dir", renewal->data_dir,
                      "Data directory of the node (default: /var/lib/dunlin-agent)");
  command->add_option("--gateway", renewal->gateway,
                      "https://HOST:PORT of the gateway (default: any server of the fleet)");
  command->add_flag("--now", renewal->now, "Ask even if the certificate stays valid for long");
  command->callback([&chosen, renewal] { chosen = [renewal] { return run_renew(*renewal); }; });
}

}  // namespace dunlin::cli
