// The command doctor: checks a node, which need not be running, and says what to do.
#include <sys/statvfs.h>
#include <sys/timex.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>

#include "agent/agent_config.h"
#include "cli/commands/node_command.h"
#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/node_config.h"
#include "common/daemon/print_sql.h"
#include "common/node/transport/mqtt/proxy.h"
#include "common/query/output/format_table.h"
#include "common/storage/file_version.h"
#include "gateway/server/broker/broker.h"
#include "gateway/server/setup/server.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

// A configuration file, read for one of the two programs.
struct ReadConfig {
  daemon::NodeConfig config;
  std::vector<std::string> errors;
};

ReadConfig read_config_as(const std::string& path, Role role) {
  auto document = config::Document::load({path, config::process_environment()});
  if (!document.ok()) return {{}, {document.error().context}};
  daemon::NodeConfig config = daemon::read_node_config(document->root(), role);
  if (role == Role::agent) (void)agent::read_agent_config(document->root());
  if (role == Role::gateway) (void)inputs::read_inputs(document->root());
  // Only `dunlin-gateway check` looks into these sections, because this program lacks their code.
  for (const char* const section : {"channel", "sink", "consensus", "backup", "quota"})
    if (role == Role::gateway) (void)document->root().has(section);
  return {std::move(config), document->errors()};
}

// A configuration file does not say whether it is for an agent or a gateway. Decide by the file's
// name, or else choose the program that finds fewer errors in it.
ReadConfig read_config(const std::string& path) {
  ReadConfig agent = read_config_as(path, Role::agent),
             gateway = read_config_as(path, Role::gateway);
  if (path.ends_with("agent.toml")) return agent;
  return path.ends_with("gateway.toml") || gateway.errors.size() < agent.errors.size() ? gateway
                                                                                       : agent;
}

std::string size_text(std::uint64_t bytes) {
  return bytes >> 30 >= 10 ? std::to_string(bytes >> 30) + " GiB"
                           : std::to_string(bytes >> 20) + " MiB";
}

// The outcome of one check of one node.
struct Finding {
  std::string node, check, result, text, advice;
};
using Findings = std::vector<Finding>;

// Checks one node. Uses the node's own reports if it is running, and otherwise inspects it
// directly.
class Examination {
 public:
  Examination(const Target& node, Findings& findings) : node_(node), findings_(findings) {}

  void run() {
    check_configuration();
    check_program();
    check_broker();
    check_apparmor();
    check_clock();
    check_disk();
    check_certificate();
    while (!problems_.empty()) say_problem("node", problems_.begin()->first);
    for (const json& each : notices_) say("node", "notice", each.at("cause"), each.at("advice"));
  }

 private:
  void say(const char* check, const char* result, const std::string& finding,
           const std::string& advice = {}) {
    const std::string& name = !node_.config.empty() ? node_.config
                              : node_.url.empty()   ? node_.data_dir
                                                    : node_.url;
    findings_.push_back({name, check, result, finding, advice});
  }

  // Reports the problems of one kind that the running node knows. Returns false if it has none.
  bool say_problem(const char* check, const std::string code) {
    for (auto [each, end] = problems_.equal_range(code); each != end; ++each) {
      const json& problem = each->second;
      // A firing rule is urgent, but it is no fault of the installation.
      const bool fails = problem.at("severity") == "critical" && code != "rule_firing";
      say(check, fails ? "failed" : "warning", problem.at("cause"), problem.at("advice"));
    }
    return problems_.erase(code) > 0;
  }

  void check_configuration() {
    if (node_.config.empty() && node_.data_dir == daemon::default_gateway_data_dir() &&
        node_.has_files())
      return say("configuration", "skipped", "This command has found no file, and none is needed.");
    if (node_.config.empty() || !node_.has_files())
      return say("configuration", "skipped", "This command cannot read the node's files.",
                 node_.config.empty() ? "Run it on the node's machine with --config."
                                      : "Run it with sudo.");
    ReadConfig read = read_config(node_.config);
    for (const std::string& error : read.errors)
      say("configuration", "failed", error, "Correct the file, and start or reload the program.");
    if (!read.errors.empty()) return;
    say("configuration", "ok", "The file has no errors.");
    config_ = std::move(read.config);
    alone_ = config_->database.broker_url.empty();
    in_group_ = !config_->database.group.key.empty();
  }

  Result<void> ask_node() {
    DUNLIN_ASSIGN(const auto client, open_node(node_));
    DUNLIN_ASSIGN(const json fleet, client->ask("/v1/status"));
    const std::string only = "?node=" + fleet.at("self").get<std::string>();
    DUNLIN_ASSIGN(const json status, client->ask("/v1/status" + only));
    ahead_seconds_ = (status.at("time_us").get<double>() - static_cast<double>(utc_now())) / 1e6;
    for (const json& problem : status.at("problems"))
      problems_.emplace(problem.at("code"), problem);
    notices_ = status.value("notices", json::array());
    DUNLIN_ASSIGN(const json nodes, client->ask("/v1/nodes" + only));
    self_ = nodes.at("nodes").at(0);
    alone_ = !fleet.value("has_broker", true);
    in_group_ = fleet.contains("group");
    if (in_group_) links_ = fleet.at("group").at("links");
    connected_ = client->ask("/readyz").ok() || problems_.contains("store_not_writable");
    DUNLIN_ASSIGN(const std::vector<StatusRow> known, nodes_in_status(fleet));
    for (const StatusRow& each : known)
      has_gateway_ |= each.role == "gateway" && each.condition != "offline";
    return {};
  }

  void check_program() {
    if (node_.has_files()) {
      const Result<void> readable = storage::check_data_format(node_.data_dir);
      if (!readable.ok()) say("data", "failed", readable.error().context + ".");
    }
    const Result<void> args = ask_node();
    if (args.ok())
      return say("program", "ok",
                 "The " + self_.at("role").get<std::string>() + " " + self_.at("name").dump() +
                     " is running.");
    stopped_ = args.error().code == Errc::not_connected && node_.url.empty();
    if (!stopped_) return say("program", "failed", args.error().context);
    const bool gateway =
        config_ ? config_->database.role == Role::gateway : node_.config.ends_with("gateway.toml");
    const std::string program = gateway ? "dunlin-gateway" : "dunlin-agent";
    say("program", "failed", "The program is not running.",
        node_.config.empty() ? "Start it."
        : node_.config.starts_with("/etc/")
            ? "Run `sudo systemctl enable --now " + program + "`, then read `journalctl -u " +
                  program + "`."
            : "Run `" + program + " run --config " + node_.config + "`.");
  }

  void check_group() {
    if (say_problem("group", "cloned") || say_problem("group", "peer_unreachable")) return;
    if (self_.is_null()) return say("group", "skipped", "This check needs a running peer.");
    say("group", "ok", "The peer has links with " + count_of(links_, "other") + ".");
  }

  void check_broker() {
    if (say_problem("broker", "broker_not_connected")) return;
    if (in_group_) return check_group();
    if (alone_) return say("broker", "ok", "The node runs alone, without a broker.");
    const json link = self_.is_object() ? self_.value("link", json()) : json();
    if (!has_gateway_ && link.is_object() && link.value("sleeps", false))
      return say("broker", "ok",
                 "The node connects only for its sends, and has no problem with them.");
    if (connected_ && !has_gateway_)
      return say("broker", "warning", "The node is connected, but hears no gateway.",
                 "Start a gateway with the same broker, fleet and cell. If one runs, see in "
                 "`dunlin fleet show` whether this node is revoked. The agent keeps its "
                 "readings meanwhile.");
    if (connected_) return say("broker", "ok", "The node is connected.");
    if (!self_.is_null())
      return say("broker", "warning", "The node is still connecting.", "Check again in a minute.");
    // Do not test the broker while the node runs: a second connection with the node's certificate
    // would disconnect it.
    if (config_ && !stopped_)
      return say("broker", "skipped", "This check needs a node that answers or is stopped.");
    if (!config_) return say("broker", "skipped", "This check needs a valid configuration.");
    TransportOptions how = config_->database.transport;
    how.url = config_->database.broker_url;
    if (config_->bundle) how.ca_file = how.cert_file = how.key_file = config_->bundle_file;
    ProxySettings::use_folder(node_.data_dir);
    const Result<void> reached = server::try_broker(how);
    if (reached.ok()) return say("broker", "ok", "The broker accepts this node.");
    say("broker", "failed", reached.error().context,
        "Start the broker, or correct [broker] in the configuration.");
  }

  // A denial stays in the journal after its remedy, so it counts only while the broker is missing.
  void check_apparmor() {
    if (connected_ || findings_.back().result == "ok" || !node_.url.empty()) return;
    if (const auto denial = server::latest_apparmor_denial())
      say("broker", "failed", denial->cause, denial->advice);
  }

  void check_clock() {
    constexpr UtcMicros kYear2026 = 1'767'225'600'000'000;
    constexpr const char* kAdvice =
        "Set the clock with NTP, for example with `sudo timedatectl set-ntp true`.";
    const std::string now = utc_text(utc_now());
    if (utc_now() < kYear2026)
      return say("clock", "failed", "The clock of this machine says " + now + ".", kAdvice);
    if (std::abs(ahead_seconds_) > 5)
      return say("clock", "warning",
                 "The clocks of the node and of this machine differ by " +
                     age_text(std::abs(ahead_seconds_)) + ".",
                 kAdvice);
    timex state{};
    if (node_.url.empty() && ::adjtimex(&state) == TIME_ERROR)
      return say("clock", "warning",
                 "The clock says " + now + ", but no time service keeps it right.", kAdvice);
    say("clock", "ok", "The clock says " + now + ".");
  }

  void check_disk() {
    if (say_problem("disk", "store_not_writable") || say_problem("disk", "disk_low")) return;
    if (!config_ && !self_.is_null()) return say("disk", "ok", "The node can store readings.");
    if (!config_) return say("disk", "skipped", "This check needs a valid configuration.");
    std::filesystem::path folder = std::filesystem::absolute(node_.data_dir);
    struct statvfs disk{};
    while (::statvfs(folder.c_str(), &disk) != 0 && folder.has_relative_path())
      folder = folder.parent_path();
    const std::uint64_t free = std::uint64_t{disk.f_bavail} * disk.f_frsize,
                        kept = config_->database.disk_free_min;
    if ((disk.f_flag & ST_RDONLY) != 0)
      return say("disk", "failed", folder.string() + " is read-only.",
                 "Look for disk errors with `dmesg`, or choose another data_dir.");
    if (free <= kept)
      return say("disk", "failed",
                 size_text(free) + " are free, and the node leaves " + size_text(kept) +
                     " to other programs.",
                 "Make room, or lower min_free_bytes in [storage].");
    say("disk", "ok", size_text(free) + " are free.");
  }

  bool has_other_key() const {
    const Result<std::string> pem = read_small_file(security::key_file(node_.data_dir));
    if (!config_ || !config_->bundle || !pem.ok()) return false;
    const auto key = security::NodeKey::from_pem(*pem);
    return key.ok() && (*key)->node() != config_->bundle->membership.certificate.node();
  }

  void check_certificate() {
    if (say_problem("certificate", "certificate_expired") ||
        say_problem("certificate", "certificate_expiring"))
      return;
    if (!config_ && self_.is_null())
      return say("certificate", "skipped", "This check needs a valid configuration.");
    if (has_other_key())
      return say(
          "certificate", "failed", "The node has run with another key than that of its bundle.",
          "Export its readings and move its data away, as the guide to troubleshooting shows.");
    security::Validity valid{0,
                             self_.is_null() ? 0 : self_.at("certified_until_us").get<UtcMicros>()};
    if (const auto stored = security::load_membership(node_.data_dir);
        config_ && stored.ok() && *stored)
      valid = (*stored)->certificate.validity();
    if (config_ && config_->bundle) valid = config_->bundle->membership.certificate.validity();
    if (valid.until == 0 && alone_)
      return say("certificate", "ok",
                 in_group_ ? "A peer needs none." : "A node without a broker needs none.");
    if (valid.until == 0)
      return say("certificate", "warning",
                 "The node has none, so anyone who reaches the broker can join.",
                 "That is fine on one machine. For more, begin with `dunlin server`.");
    const std::string period = "The certificate is valid until " + day_of(valid.until) + ".";
    if (valid.from > utc_now())
      return say("certificate", "failed",
                 "The certificate is not valid before " + day_of(valid.from) + ".",
                 "Check the clock.");
    if (valid.until < utc_now())
      return say("certificate", "failed", "The certificate expired on " + day_of(valid.until) + ".",
                 "Check the clock. Then run `dunlin device readmit` on the server, or renew the "
                 "node's bundle.");
    if (valid.until < utc_now() + 21 * kUtcDay)
      return say("certificate", "warning", period, "Run `dunlin node renew`.");
    say("certificate", "ok", period);
  }

  const Target& node_;
  Findings& findings_;
  std::optional<daemon::NodeConfig> config_;  // set if the file is valid
  bool alone_ = false;                        // the node has no broker
  bool in_group_ = false;
  std::int64_t links_ = 0;                     // with other peers of its group
  json self_;                                  // the running node's entry in /v1/nodes
  std::multimap<std::string, json> problems_;  // problems not printed yet, by code
  json notices_;
  double ahead_seconds_ = 0;
  bool stopped_ = false, connected_ = false, has_gateway_ = false;
};

void print_findings(const Findings& findings) {
  std::string node;
  for (const Finding& each : findings) {
    const std::string name = query::printable(each.node);
    if (name != node)
      std::printf("%s%s\n", node.empty() ? "" : "\n", coloured(Colour::bold, name).c_str());
    node = name;
    std::string result = each.result;
    const Colour colour = result == "ok"       ? Colour::green
                          : result == "failed" ? Colour::red
                                               : Colour::yellow;
    result.resize(9, ' ');
    std::printf("%s%-15s%s\n", coloured(colour, result).c_str(), each.check.c_str(),
                query::printable(each.text).c_str());
    if (!each.advice.empty()) std::printf("%24s%s\n", "", query::printable(each.advice).c_str());
  }
}

SqlResult table_of_findings(const Findings& findings) {
  SqlResult table{{"node", "check", "result", "finding", "advice"}, {}};
  for (const Finding& each : findings)
    table.rows.push_back({each.node, each.check, each.result, each.text, each.advice});
  return table;
}

Result<int> examine(const NodeArguments& args) {
  const Result<std::vector<Target>> nodes = find_targets(args.named);
  if (!nodes.ok() && nodes.error().code != Errc::config) return nodes.error();
  Findings findings;
  if (nodes.ok()) {
    for (const Target& node : *nodes) {
      // A package installs a configuration even for a program that the user has never started.
      const bool unused = ::access(node.data_dir.c_str(), F_OK) != 0 && errno == ENOENT;
      if (!unused || &node == &nodes->front()) Examination(node, findings).run();
    }
  } else {
    findings.push_back(
        {args.named.config, "configuration", "failed", nodes.error().context, "Correct the file."});
  }
  if (args.format == "text") print_findings(findings);
  if (args.format != "text")
    DUNLIN_TRY(daemon::print_result(table_of_findings(findings), args.format));
  const auto failed = [](const Finding& each) { return each.result == "failed"; };
  return std::ranges::any_of(findings, failed) ? kFailure : kOk;
}

}  // namespace

void add_doctor_command(CLI::App& app, Command& chosen) {
  NodeCommand(app, chosen, "doctor",
              "Check configuration, broker, clock, disk and certificate. The command says what to "
              "do about each fault, and exits with 1 if a check fails",
              examine, Needs::nothing)
      .with_json();
}

}  // namespace dunlin::cli
