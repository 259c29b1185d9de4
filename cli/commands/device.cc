#include <sys/stat.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>

#include "cli/client/log_ends.h"
#include "cli/commands/commands.h"
#include "cli/commands/scope.h"
#include "cli/commands/terminal.h"
#include "common/base/config/nearest.h"
#include "common/base/net/host_port.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/admission.h"
#include "common/core/log/limits.h"
#include "common/http/json_text.h"
#include "common/query/output/format_table.h"
#include "common/security/passphrase.h"
#include "common/security/private_file.h"
#include "common/tables/service/history.h"
#include "gateway/server/authority/device_list.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/authority/micro_credentials.h"
#include "gateway/server/authority/revocation.h"
#include "gateway/server/setup/backup.h"

namespace dunlin::cli {

namespace {

struct DeviceOptions {
  std::string folder;
  std::string passphrase_file;
  std::string name;
  std::string list;  // a file that names several devices
  // The cell (group of nodes) of the device. If it is empty, a new device joins the cell "default",
  // and a search for a device looks in all cells.
  std::string cell;
  std::string role = "agent";
  std::string device_class;
  std::vector<std::string> hosts;
  int days = 0;  // 0: the default
  std::string out;
  std::string key_file;  // the key that the node has already
  bool yes = false;
  std::string file;  // the certificate, bundle or credentials to renew
  TargetOptions gateway;
  bool invalidate_all = false;
  bool manages = false;
  bool backbone = false;
  bool micro = false;

  // A microcontroller cannot renew its certificate by itself.
  int valid_days() const { return days != 0 ? days : micro ? 3650 : 825; }
  std::string file_kind() const { return micro ? "credentials" : "bundle"; }
};

// Returns the certificate of the only member with that node id, or else with that name.
Result<security::Certificate> find_member(const DeviceOptions& args) {
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  DUNLIN_ASSIGN(auto members, fleet.members().with_id(args.name));
  if (members.empty()) {
    DUNLIN_ASSIGN(members, fleet.members().called(args.name));
  }
  DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
  std::vector<security::Certificate> found, former;
  std::string choices;
  bool was_member = false;
  for (const security::Certificate& each : members) {
    const security::Member& member = *each.member();
    const bool by_id = each.node().to_string() == args.name;
    if (!by_id && !args.cell.empty() && member.cell != args.cell) continue;
    was_member = true;
    // A further revocation extends what an earlier one has left valid, or takes it all back.
    const auto earlier = revoked.find(each.node());
    const bool is_revoked = earlier != revoked.end() && earlier->second.whole();
    if (is_revoked && earlier->second.ends.empty()) continue;
    choices +=
        "\n  " + each.node().to_string() + " " + member.cell + (is_revoked ? " revoked" : "");
    if (by_id) return each;
    (is_revoked && !args.invalidate_all ? former : found).push_back(each);
  }
  if (found.empty()) found = std::move(former);
  if (found.size() == 1) return found[0];
  if (found.empty() && was_member) return {Errc::invalid_argument, args.name + " is revoked"};
  return {Errc::invalid_argument,
          found.empty() ? "no member is named " + args.name + "; see `dunlin fleet show`"
                        : "several members are named " + args.name +
                              "; choose one with --cell, or give its id:" + choices};
}

// Returns the gateway to ask how far it has stored the logs of the node being revoked. The readings
// up to that point stay valid.
Result<Target> gateway_for(const DeviceOptions& args) {
  TargetOptions options = args.gateway;
  // `dunlin server --dir` keeps its gateway beside the fleet's folder.
  std::error_code absent;
  if (options.context.empty() && std::filesystem::exists(args.folder + "/server", absent))
    options.data_dir = std::filesystem::canonical(args.folder + "/../gateway", absent);
  DUNLIN_ASSIGN(const std::vector<Target> found, find_targets(options, Role::gateway));
  Target gateway = found.front();
  gateway.credentials = args.folder;
  return gateway;
}

Result<int> publish_revocation(server::Fleet fleet) {
  std::fputs(server::credentials_advice(fleet).c_str(), stdout);
  const Result<void> published = server::spread_revocations(std::move(fleet));
  if (published.ok()) return kOk;
  std::fprintf(
      stderr,
      "dunlin: the revocation is saved here, but not published; run `dunlin fleet publish`\n");
  return published.error();
}

// Returns the nodes of which a gateway must report before `node` is revoked.
Result<std::set<NodeId>> node_and_gateways(const DeviceOptions& args, const NodeId& node) {
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  DUNLIN_ASSIGN(const auto fetchers, fleet.unrevoked(fleet.members().gateways_and_mirrors()));
  std::set<NodeId> nodes{node};
  for (const security::Certificate& each : fetchers) {
    if (each.member()->role == "gateway") nodes.insert(each.node());
  }
  return nodes;
}

// Ends a membership although a gateway is away, which may be the thief's doing.
Result<void> lock_out(server::Fleet fleet, const NodeId& node) {
  DUNLIN_TRY(fleet.lock_out(node, utc_now()));
  std::fputs(
      "dunlin: the device is locked out, and its stored readings stay. Run the command again when "
      "the gateways are back, so that other nodes can copy them. Name the gateway with the most "
      "readings of the device with --gateway\n",
      stderr);
  DUNLIN_TRY(publish_revocation(std::move(fleet)));
  return {};
}

using Namesakes = std::map<std::string, std::string>;  // a remark for each node id

Error ambiguous_name(const std::string& name, const Namesakes& boards) {
  std::string ids;
  for (const auto& [id, remark] : boards) ids += "\n  " + query::printable(id + " " + remark);
  return {Errc::invalid_argument, "several devices are called " + name + "; use an id:" + ids};
}

// Returns the devices of this name that only the gateway knows: renamed ones, and refused ones that
// have a certificate, but are no listed members.
Result<Namesakes> forgotten_members(const Result<Target>& gateway, const std::string& name) {
  if (!gateway.ok()) return gateway.error();
  DUNLIN_ASSIGN(const auto client, open_node(*gateway));
  DUNLIN_ASSIGN(nlohmann::json list, client->ask("/v1/refusals"));
  Namesakes found;
  for (const nlohmann::json& each : list["refusals"]) {
    if (text_of(each, "name") == name && text_of(each, "reason") == "unknown")
      found.emplace(text_of(each, "node"), "refused");
  }
  DUNLIN_ASSIGN(nlohmann::json report, client->ask("/v1/nodes"));
  for (const nlohmann::json& each : report["nodes"]) {
    if (is_called(each, name) && each.value("renamed", false))
      found.emplace(text_of(each, "node"), "renamed");
  }
  return found;
}

// Returns all nodes whose certificates have the name of the arguments, even revoked ones.
Result<std::set<NodeId>> certified_as(const DeviceOptions& args) {
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  DUNLIN_ASSIGN(const auto members, fleet.members().called(args.name));
  std::set<NodeId> nodes;
  for (const security::Certificate& each : members) {
    if (args.cell.empty() || each.member()->cell == args.cell) nodes.insert(each.node());
  }
  return nodes;
}

// Refuses a name that `device replace` has passed on to another board than `node`.
Result<void> check_no_successor(server::Fleet& fleet, const std::string& name, const NodeId& node,
                                const std::set<NodeId>& named, const nlohmann::json& report) {
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  Namesakes boards;
  boards.emplace(node.to_string(), "has this name in its certificate");
  for (const nlohmann::json& each : report.at("nodes")) {
    const auto old = NodeId::from_string(text_of(each, "node"));
    const auto next = NodeId::from_string(text_of(each, "replaced_by"));
    if (old.ok() && next.ok() && named.contains(*old) && !gone.contains(*next))
      boards.emplace(next->to_string(), "new board");
    // A certificate may have a name under which the gateway shows another device.
    const bool differs = each.value("renamed", false) ||
                         text_of(each, "name") == name + "-" + node.to_string().substr(0, 4);
    if (old.ok() && *old == node && name != node.to_string() && differs && !is_called(each, name))
      return {Errc::invalid_argument, "the gateway calls the member " + name + " " +
                                          query::printable(text_of(each, "name")) +
                                          "; use an id from `dunlin device list`"};
  }
  if (boards.size() > 1) return ambiguous_name(name, boards);
  return {};
}

// Returns the node to revoke. It has no role if the folder does not list it, as after a restore.
Result<std::pair<NodeId, security::Member>> find_revocable(const DeviceOptions& args) {
  const Result<security::Certificate> listed = find_member(args);
  if (listed.ok()) return std::pair(listed->node(), *listed->member());
  Result<NodeId> id = NodeId::from_string(args.name);
  const bool typed = id.ok();
  DUNLIN_ASSIGN(const std::set<NodeId> named, certified_as(args));
  if (!typed && named.empty()) {
    const Result<Namesakes> forgotten = forgotten_members(gateway_for(args), args.name);
    if (!forgotten.ok() || forgotten->empty()) return listed.error();
    if (forgotten->size() > 1) return ambiguous_name(args.name, *forgotten);
    DeviceOptions by_id = args;
    by_id.name = forgotten->begin()->first;
    if (const auto renamed = find_member(by_id); renamed.ok())
      return std::pair(renamed->node(), *renamed->member());
    id = NodeId::from_string(by_id.name);
  }
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  DUNLIN_ASSIGN(const auto me, server::read_certificate(args.folder + "/operator.crt"));
  if (!id.ok() || fleet.member(*id).ok() || *id == fleet.authority().node() || *id == me.node())
    return listed.error();
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  if (gone.contains(*id) && gone.at(*id).whole() && gone.at(*id).ends.empty())
    return {Errc::invalid_argument, args.name + " is revoked"};
  if (typed) std::fputs("No listed member has this id, so check it for typing errors.\n", stderr);
  return std::pair(*id, security::Member{});
}

// The first server cannot start with a revoked gateway, and no other server can admit members.
Result<void> check_not_first_server(const DeviceOptions& args, const NodeId& node) {
  DUNLIN_ASSIGN(const server::Fleet fleet, server::Fleet::open(args.folder));
  const std::vector<security::Server>& servers = fleet.addresses().servers.servers;
  if (servers.empty() || servers.front().gateway != node) return {};
  return {Errc::invalid_argument,
          args.name +
              " is the first server, without which the fleet cannot work. If its gateway's key was "
              "stolen, stop the server, move the gateway's data directory away, and run `dunlin "
              "server`, which offers to revoke that key"};
}

Result<int> revoke(const DeviceOptions& args) {
  DUNLIN_ASSIGN(const auto found, find_revocable(args));
  const auto& [node, member] = found;
  DUNLIN_TRY(check_not_first_server(args, node));
  const bool has_logs = member.role != "reader";
  const bool keeps = has_logs && !args.invalidate_all;
  Result<nlohmann::json> report = nlohmann::json();
  Target gateway;
  DUNLIN_ASSIGN(const std::set<NodeId> named, certified_as(args));
  // Ask the gateway before locking the folder, so that a slow answer blocks no other command.
  if (keeps) {
    DUNLIN_ASSIGN(gateway, gateway_for(args));
    DUNLIN_ASSIGN(std::set<NodeId> nodes, node_and_gateways(args, node));
    nodes.insert(named.begin(), named.end());
    report = report_about(gateway, nodes);
  } else if (member.is_agent() && !named.empty()) {
    if (const Result<Target> asked = gateway_for(args); asked.ok())
      report = report_about(*asked, named);
  }
  DUNLIN_ASSIGN(server::Fleet fleet,
                server::Fleet::open(args.folder, passphrase_from(args.passphrase_file)));
  // A revocation must also work while no gateway answers.
  if (report.ok() && report->contains("nodes"))
    DUNLIN_TRY(check_no_successor(fleet, args.name, node, named, *report));
  DUNLIN_TRY(fleet.unlock());
  const Result<void> done = !keeps ? fleet.revoke(node, {}, utc_now())
                            : report.ok()
                                ? server::revoke_as_reported(fleet, node, *report, utc_now())
                                : Result<void>(report.error());
  if (!done.ok()) {
    if (!keeps) return done.error();
    // An approved copy has no log here until it collects its certificate.
    DUNLIN_ASSIGN(const auto copy, fleet.members().copy_with_id(node.to_string()));
    if ((member.role.empty() || !copy.empty()) && report.ok() &&
        done.error().code == Errc::not_found) {
      DUNLIN_TRY(fleet.lock_out(node, utc_now()));
      std::printf("revoked %s; the gateway has none of its readings\n", node.to_string().c_str());
      return publish_revocation(std::move(fleet));
    }
    if (done.error().code != Errc::invalid_argument && done.error().code != Errc::not_found) {
      DUNLIN_TRY(lock_out(std::move(fleet), node));
      return done.error();
    }
    std::fprintf(
        stderr,
        "dunlin: the device is not revoked. Name a gateway that has its readings with --gateway, "
        "or hide all its readings with --invalidate-all. Use that option for a device that never "
        "ran\n");
    return done.error();
  }
  const std::string valid = !has_logs ? ""
                            : !keeps  ? "; none of its readings stay valid"
                                      : "; its readings on " + gateway.describe() + " stay valid";
  std::printf("revoked %s%s\n", node.to_string().c_str(), valid.c_str());
  if (!keeps && (member.role == "gateway" || member.may_manage()))
    std::fputs(
        "Its writes to tables are undone, too. If it defined tables or columns that others\n"
        "wrote to, run those definitions again to get their rows back.\n"
        "Gateways remove the history that they copied from it.\n",
        stderr);
  return publish_revocation(std::move(fleet));
}

// Gives a file to the user who called sudo if it lies in that user's folder, so that scp can read
// it.
void give_to_caller(const std::string& path) {
  const char* const caller = std::getenv("SUDO_UID");
  struct stat folder{};
  if (caller == nullptr ||
      ::stat(std::filesystem::absolute(path).parent_path().c_str(), &folder) != 0 ||
      std::to_string(folder.st_uid) != caller)
    return;
  if (::lchown(path.c_str(), folder.st_uid, folder.st_gid) != 0)
    std::fprintf(stderr, "Cannot give %s to you; use sudo to copy it.\n", path.c_str());
}

Result<void> name_unserved_cells(server::Fleet& fleet,
                                 const std::vector<security::Member>& agents) {
  DUNLIN_ASSIGN(const auto fetchers, fleet.members().gateways_and_mirrors());
  std::set<std::string> served, named;
  for (const security::Certificate& each : fetchers) {
    if (each.member()->role != "gateway") continue;
    for (const std::string& cell : security::cells_of(each.member()->cell)) served.insert(cell);
  }
  for (const security::Member& agent : agents) {
    if (!served.empty() && !served.contains(agent.cell) && named.insert(agent.cell).second)
      std::printf("No gateway serves the cell %s yet%s\n", agent.cell.c_str(),
                  config::did_you_mean(agent.cell, {served.begin(), served.end()}).c_str());
  }
  return {};
}

Result<std::string> file_of_member(server::Fleet& fleet, const security::Bundle& bundle,
                                   bool micro) {
  if (!micro) return write_bundle(bundle);
  DUNLIN_ASSIGN(const server::MicroCredentials credentials,
                server::make_credentials(fleet, bundle));
  return std::string(as_text(server::write_credentials(credentials)));
}

Result<void> explain_credentials(const server::Fleet& fleet) {
  DUNLIN_ASSIGN(const auto brokers, server::brokers_for_micros(fleet));
  std::vector<std::string> addresses;
  for (const server::MicroCredentials::Broker& each : brokers) addresses.push_back(each.address());
  std::printf("The device will connect to %s%s.\n", joined(addresses, " or ").c_str(),
              HostPort{brokers[0].host}.is_loopback() ? ", which works only on this machine" : "");
  std::puts("Put its file on it, and keep a secret copy for `dunlin device renew`.");
  return {};
}

// Writes all bundles before the fleet records a member, so that the command can simply be repeated
// after a failure. `out` is a folder if there is a list, and else a file.
Result<std::vector<security::Certificate>> write_bundles(
    server::Fleet& fleet, const DeviceOptions& args, const std::vector<security::Member>& members,
    const std::string& out) {
  if (!args.list.empty()) {
    for (const security::Member& member : members) {
      if (const Result<void> free = fleet.check_free(member, {}); !free.ok())
        return {free.error().code, "no device was added: " + query::printable(member.name) + ": " +
                                       free.error().context};
    }
  }
  std::vector<security::Certificate> certificates;
  std::vector<std::string> files;
  for (const security::Member& member : members) {
    DUNLIN_ASSIGN(security::Bundle bundle, fleet.make_bundle(member, utc_now(), args.valid_days(),
                                                             args.hosts, args.key_file));
    DUNLIN_ASSIGN(std::string file, file_of_member(fleet, bundle, args.micro));
    files.push_back(std::move(file));
    certificates.push_back(std::move(bundle.membership.certificate));
  }
  if (!args.list.empty() && ::mkdir(out.c_str(), 0700) == 0) give_to_caller(out);
  for (std::size_t i = 0; i < members.size(); ++i) {
    const std::string path =
        args.list.empty() ? out : out + "/" + members[i].name + "." + args.file_kind();
    DUNLIN_TRY(security::write_private_file(path, files[i]));
    give_to_caller(path);
  }
  return certificates;
}

Result<int> add(const DeviceOptions& args) {
  if (!args.key_file.empty() && args.role == "gateway" && !args.manages)
    return {Errc::invalid_argument,
            "add --manage, or the fleet would refuse the rules and settings that this gateway has"};
  if (!args.key_file.empty() && args.role != "gateway" && !args.yes)
    DUNLIN_TRY(
        tables::check_tables_before_join(std::filesystem::absolute(args.key_file).parent_path()));
  DUNLIN_ASSIGN(server::Fleet fleet,
                server::Fleet::open(args.folder, passphrase_from(args.passphrase_file)));
  security::Member member{fleet.name(), args.cell,    args.role,
                          args.name,    args.manages, args.device_class};
  if (args.backbone && args.role != "reader" && args.role != security::kMirrorRole)
    return {Errc::invalid_argument, "--backbone needs --reader or --mirror"};
  if (member.cell.empty() && !(args.backbone && args.role == "reader")) member.cell = "default";
  if (args.backbone) member.cell += (member.cell.empty() ? "" : ",") + std::string(kBackboneName);
  DUNLIN_ASSIGN(const auto members, server::listed_members(member, args.list));
  const std::string plural = args.micro ? "credentials" : "bundles";
  const std::string out = !args.out.empty()   ? args.out
                          : args.list.empty() ? args.name + "." + args.file_kind()
                                              : plural;
  DUNLIN_ASSIGN(const auto certificates, write_bundles(fleet, args, members, out));
  if (args.micro) DUNLIN_TRY(server::record_credentials(fleet, certificates));
  DUNLIN_TRY(fleet.record(certificates));
  const std::string added =
      args.list.empty()
          ? member.role + " " + certificates[0].node().to_string() + "\n" + args.file_kind()
          : count_of(members.size(), member.role) + "\n" + plural;
  std::printf(
      "%s: %s\nIf the broker runs on another machine, copy broker/acl there and reload it.\n%s",
      added.c_str(), out.c_str(), fleet.broker_advice().c_str());
  if (args.role == "gateway" && args.hosts.empty())
    std::puts("Without --host, other machines cannot verify this gateway over HTTPS.");
  if (args.role == "gateway") std::fputs(server::credentials_advice(fleet).c_str(), stdout);
  if (args.micro) DUNLIN_TRY(explain_credentials(fleet));
  if (args.role == "agent") DUNLIN_TRY(name_unserved_cells(fleet, members));
  return kOk;
}

// Returns the member's latest certificate, or issues a new one if less than a third of its validity
// period remains. An expired certificate can be renewed, too, unless another node has taken the
// name.
Result<security::Certificate> lasting(server::Fleet& fleet, const DeviceOptions& args,
                                      const security::Certificate& shown) {
  DUNLIN_TRY(verify(shown, fleet.authority(), std::nullopt));
  DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
  if (revoked.contains(shown.node()))
    return {Errc::revoked, shown.node().to_string() + " was revoked"};
  // An interrupted `device add` may have written a bundle without recording its member.
  if (const auto known = fleet.member(shown.node());
      !known.ok() && known.error().code == Errc::not_found && shown.member()) {
    DUNLIN_TRY(fleet.check_free(*shown.member(), shown.node()));
    DUNLIN_TRY(fleet.record({&shown, 1}));
  }
  DUNLIN_ASSIGN(security::Certificate latest, fleet.member(shown.node()));
  const UtcMicros now = utc_now();
  const int days = args.valid_days();
  const UtcMicros third = days * kUtcDay / 3;
  security::Member member = *latest.member();
  member.manages = member.manages || args.manages;
  if (!args.device_class.empty()) member.device_class = args.device_class;
  if (member.manages && member.role != "gateway")
    return {Errc::invalid_argument, "--manage is for gateways, but " + member.name + " is none"};
  const std::vector<std::string>& hosts = args.hosts.empty() ? latest.hosts() : args.hosts;
  const bool same = member == *latest.member() && hosts == latest.hosts();
  if (same && now < latest.validity().until - third) return latest;
  if (same && now < latest.validity().until) return fleet.renew(latest.node(), now, days);
  return fleet.admit(latest.public_key(), member, now, days, hosts);
}

Result<int> renew_credentials(DeviceOptions args, ByteView file) {
  args.micro = true;
  if (!args.hosts.empty()) return {Errc::invalid_argument, "--host is for gateways"};
  const Result<server::MicroCredentials> before = server::read_credentials(file);
  if (!before.ok()) return {before.error().code, args.file + ": " + before.error().context};
  DUNLIN_ASSIGN(const auto shown, security::Certificate::from_der(before->certificate));
  DUNLIN_ASSIGN(server::Fleet fleet,
                server::Fleet::open(args.folder, passphrase_from(args.passphrase_file)));
  // Find all reasons for a refusal before the fleet records a new certificate.
  DUNLIN_TRY(verify(shown, fleet.authority(), std::nullopt));
  DUNLIN_TRY(server::check_micro_class(shown, args.device_class));
  DUNLIN_TRY(server::make_credentials(fleet, shown, before->key));
  DUNLIN_ASSIGN(const security::Certificate latest, lasting(fleet, args, shown));
  DUNLIN_ASSIGN(const server::MicroCredentials after,
                server::make_credentials(fleet, latest, before->key));
  const bool changed = after != *before;
  if (changed) {
    DUNLIN_TRY(security::write_private_file(args.file, as_text(server::write_credentials(after))));
    give_to_caller(args.file);
  }
  std::printf("%s%s: valid until %s\n%s",
              changed ? "" : "no need to renew yet: ", after.name.c_str(),
              day_of(latest.validity().until).c_str(),
              server::credential_changes(fleet, *before, after).c_str());
  if (changed)
    std::printf("Put %s on the device, which uses its old credentials until then.\n",
                args.file.c_str());
  DUNLIN_TRY(server::record_credentials(fleet, {&latest, 1}));
  return kOk;
}

Result<int> renew_device(const DeviceOptions& args) {
  DUNLIN_ASSIGN(const std::string text, security::read_private_file(args.file));
  if (server::is_credentials(as_bytes(text))) return renew_credentials(args, as_bytes(text));
  Result<security::Bundle> bundle = security::read_bundle(text);
  const Result<security::Certificate> shown =
      bundle.ok() ? bundle->membership.certificate : security::Certificate::from_pem(text);
  if (!shown.ok()) return {shown.error().code, args.file + ": " + shown.error().context};
  DUNLIN_ASSIGN(server::Fleet fleet,
                server::Fleet::open(args.folder, passphrase_from(args.passphrase_file)));
  DUNLIN_ASSIGN(const security::Certificate latest, lasting(fleet, args, *shown));
  const bool renewed = latest.der() != shown->der();
  if (renewed) {
    if (bundle.ok()) bundle->membership = {latest, fleet.authority(), bundle->membership.addresses};
    DUNLIN_TRY(security::write_private_file(args.file,
                                            bundle.ok() ? write_bundle(*bundle) : latest.to_pem()));
  }
  std::printf("%s%s: valid until %s\n",
              renewed ? "" : "no need to renew yet: ", latest.member()->name.c_str(),
              day_of(latest.validity().until).c_str());
  if (args.manages) std::puts("The gateway may manage devices once it restarts with this file.");
  return kOk;
}

// Adds a flag for each role other than "agent". The flags exclude each other.
void add_roles(CLI::App& command, std::string& chosen) {
  constexpr std::array<const char*, 3> kRoles[] = {
      {"--gateway", "gateway", "Make a gateway, not an agent"},
      {"--reader", "reader", "Make a reader, which may query gateways of its cells over HTTPS"},
      {"--mirror", security::kMirrorRole, "Make an agent that may keep all logs of its cell"},
      {"--operator", "operator",
       "Make an agent for your own computer, which writes tables as the operator"}};
  std::vector<CLI::Option*> flags;
  for (const auto& [option, role, help] : kRoles) {
    CLI::Option* const flag =
        command.add_flag_callback(option, [&chosen, name = role] { chosen = name; }, help);
    for (CLI::Option* const other : flags) flag->excludes(other);
    flags.push_back(flag);
  }
}

struct ReplaceArguments {
  std::string old_board, new_board;
  bool undo = false, yes = false;
};

struct Board {
  std::string node, name, cell, replaced_by;
  bool up = false, revoked = false, gateway = false;
  nlohmann::json listed = {};  // its item of GET /v1/nodes
};

Result<std::vector<Board>> boards_of(const NodeArguments& args) {
  DUNLIN_TRY(call_gateway(args, "GET", "/v1/rollouts"));  // an agent knows no other devices
  DUNLIN_ASSIGN(const nlohmann::json report, call_gateway(args, "GET", "/v1/nodes"));
  std::vector<Board> boards;
  for (const nlohmann::json& each : report.at("nodes")) {
    const bool gateway = each.at("role") == "gateway";
    if (each.at("role") == "authority") continue;
    const nlohmann::json successor = each.value("replaced_by", nlohmann::json());
    boards.push_back({each.at("node"), each.at("name"), each.at("cell"),
                      successor.is_null() ? "" : successor,
                      each.at("state") == "up" || each.at("state") == "asleep", each.at("revoked"),
                      gateway, each});
  }
  return boards;
}

// Finds a board by its id or name. Of several with one name, the new one is the connected one.
// An agent and a gateway may share the name of their machine; `gateway` chooses between them.
Result<Board> find_board(const std::vector<Board>& boards, const std::string& word, bool is_new,
                         bool gateway = false) {
  std::vector<Board> found;
  std::vector<std::string> names;
  std::string ids;
  for (const Board& board : boards) {
    names.push_back(board.name);
    // A new board that has joined under a renamed device's name has a suffix until it replaces it.
    const bool awaits = is_new && board.name == word + "-" + board.node.substr(0, 4);
    if (board.node != word && !is_called(board.listed, word) && !awaits) continue;
    found.push_back(board);
    ids += "\n  " + board.node + (board.revoked ? " revoked" : board.up ? " up" : " down");
  }
  if (found.empty())
    return {Errc::not_found, "no device is called \"" + word + "\"" +
                                 (is_new ? "; start the new board first, so that a gateway sees it"
                                         : config::did_you_mean(word, names))};
  if (std::ranges::count(found, gateway, &Board::gateway) > 0)
    std::erase_if(found, [&](const Board& board) { return board.gateway != gateway; });
  if (found.size() > 1)
    std::erase_if(found,
                  [&](const Board& board) { return (board.up && !board.revoked) != is_new; });
  if (found.size() == 1) return found[0];
  return {Errc::invalid_argument, "several devices are called " + word + "; use an id:" + ids};
}

Result<void> check_boards(const std::vector<Board>& boards, const Board& old, const Board& next) {
  const auto refuse = [](const std::string& why) { return Error{Errc::invalid_argument, why}; };
  if (old.node == next.node) return refuse("a device cannot replace itself; name the new board");
  if (old.gateway != next.gateway)
    return refuse("only a gateway can replace a gateway, and only an agent an agent");
  if (next.revoked) return refuse("the new board " + next.node + " is revoked");
  if (!old.replaced_by.empty())
    return refuse(old.node + " was replaced already; replace its successor " + old.replaced_by);
  if (old.up && !next.up)
    return refuse(old.name + " is connected and " + next.name +
                  " is not; name the broken board first, or start the new one");
  // A repaired board may return to its own device, but one board cannot continue two devices.
  if (next.replaced_by == old.node) return {};
  if (!next.replaced_by.empty() || std::ranges::count(boards, next.node, &Board::replaced_by) > 0)
    return refuse("the board " + next.node + " belongs to the history of another device; add it " +
                  "with a new bundle, or take that replacement back with --undo");
  return {};
}

// A gateway's inputs stay on their machine, because their addresses and passwords belong to it.
void explain_replaced_gateway(const Board& old, const Board& next) {
  std::printf(
      "The gateway %s now continues %s under that name, with its sensors and their rules.\n"
      "Inputs stay with their machine, so add those that the new gateway lacks.\n"
      "`dunlin device replace %s --undo` takes this back.\n",
      next.node.c_str(), query::printable(old.name).c_str(), next.node.c_str());
  if (old.up) {
    std::puts(
        "The old gateway goes on keeping copies and serving devices. What it records itself joins "
        "the same series, but no rule watches that. So move its inputs and writers to the new "
        "one.");
  } else if (!old.revoked && old.listed.at("certified_until_us") != 0) {
    std::printf(
        "If the old one is gone for good, run `dunlin device revoke %s` at the authority.\n",
        old.node.c_str());
  }
}

Result<int> replace_board(const NodeArguments& args, const ReplaceArguments& given) {
  if (given.new_board.empty()) return {Errc::invalid_argument, "name the old and the new board"};
  DUNLIN_ASSIGN(const std::vector<Board> boards, boards_of(args));
  DUNLIN_ASSIGN(const Board old, find_board(boards, given.old_board, false));
  DUNLIN_ASSIGN(const Board next, find_board(boards, given.new_board, true, old.gateway));
  DUNLIN_TRY(check_boards(boards, old, next));
  DUNLIN_TRY(call_confirmed(args, "PUT", "/v1/replacements/" + old.node,
                            {{"new_node", next.node}, {"name", old.name}}, given.yes));
  if (old.gateway) {
    explain_replaced_gateway(old, next);
    return kOk;
  }
  std::printf("The board %s now continues %s, with its readings, settings and rules.\n",
              next.node.c_str(), query::printable(old.name).c_str());
  if (old.up) std::puts("The old board is still connected. Its readings join the same series.");
  if (!old.cell.empty() && !next.cell.empty() && old.cell != next.cell)
    std::printf("The new board stays in the cell %s, so settings and rules for %s do not apply.\n",
                query::printable(next.cell).c_str(), query::printable(old.cell).c_str());
  std::printf("`dunlin device replace %s --undo` takes this back.\n", next.node.c_str());
  if (!old.revoked && old.listed.at("role") != "peer")
    std::printf("The old board's key stays valid until you run `dunlin device revoke %s`.\n",
                old.node.c_str());
  return kOk;
}

Result<int> undo_replacement(const NodeArguments& args, const ReplaceArguments& given) {
  if (!given.new_board.empty()) return {Errc::invalid_argument, "--undo takes one device"};
  DUNLIN_ASSIGN(const std::vector<Board> boards, boards_of(args));
  DUNLIN_ASSIGN(const Board board, find_board(boards, given.old_board, true));
  DUNLIN_ASSIGN(const nlohmann::json undone,
                call_gateway(args, "DELETE", "/v1/replacements/" + board.node));
  std::printf("Took back the replacement of the board %s.\n",
              query::printable(undone.at("old_node")).c_str());
  return kOk;
}

// Returns the id of the one item of a gateway's list that has the name or id of the arguments.
// Items for which `second` holds count only if there is no other.
Result<std::string> find_listed(const nlohmann::json& list, const DeviceOptions& args,
                                const std::function<bool(const nlohmann::json&)>& second) {
  if (NodeId::from_string(args.name).ok()) return args.name;
  Namesakes found, others;
  for (const nlohmann::json& each : list) {
    // A replaced board still has the name in its certificate.
    const bool replaced = !text_of(each, "replaced_by").empty();
    if (!is_called(each, args.name + (replaced ? " (replaced)" : "")) ||
        (!args.cell.empty() && each.value("cell", args.cell) != args.cell))
      continue;
    (second(each) ? others : found)
        .emplace(text_of(each, "node"), replaced ? "old board" : text_of(each, "state"));
  }
  if (found.empty()) found = others;
  if (found.size() == 1) return found.begin()->first;
  if (found.empty()) return {Errc::not_found, "the gateway lists no such device: " + args.name};
  return ambiguous_name(args.name, found);
}

Result<int> revoke_through_gateway(const DeviceOptions& args) {
  NodeArguments gateway;
  DUNLIN_ASSIGN(gateway.node, find_node(args.gateway, Needs::gateway));
  DUNLIN_ASSIGN(const nlohmann::json report, call_gateway(gateway, "GET", "/v1/nodes"));
  nlohmann::json known = report.at("nodes");
  DUNLIN_ASSIGN(const auto forgotten, forgotten_members(gateway.node, args.name));
  for (const auto& [id, state] : forgotten) {
    if (state != "renamed") known.push_back({{"node", id}, {"name", args.name}, {"state", state}});
  }
  const auto is_revoked = [](const nlohmann::json& each) { return each.value("revoked", false); };
  DUNLIN_ASSIGN(const std::string node, find_listed(known, args, is_revoked));
  DUNLIN_ASSIGN(const nlohmann::json done,
                call_gateway(gateway, "POST", "/v1/members/revoke",
                             {{"node", node}, {"invalidate_all", args.invalidate_all}}));
  const bool complete = done.value("complete", false);
  std::puts(query::printable((complete ? "revoked " + node + ". " : "") + done.value("note", ""))
                .c_str());
  return complete ? kOk : kFailure;
}

constexpr const char* kReadmitted =
    "The device may come in again, and does so at its next attempt.";

Result<int> readmit_at(const Result<Target>& target, const DeviceOptions& args) {
  if (!target.ok()) return target.error();
  NodeArguments gateway;
  gateway.node = *target;
  DUNLIN_ASSIGN(const nlohmann::json list, call_gateway(gateway, "GET", "/v1/refusals"));
  const auto is_final = [](const nlohmann::json& each) {
    return !each.value("may_readmit", false);
  };
  DUNLIN_ASSIGN(const std::string node, find_listed(list.at("refusals"), args, is_final));
  DUNLIN_ASSIGN(const auto client, open_node(gateway.node));
  DUNLIN_TRY(client->send({"POST", "/v1/members/readmit", nlohmann::json{{"node", node}}.dump()}));
  std::puts(kReadmitted);
  return kOk;
}

Result<int> readmit_through_gateway(const DeviceOptions& args) {
  return readmit_at(find_node(args.gateway, Needs::gateway), args);
}

Result<int> readmit(const DeviceOptions& args) {
  {
    DUNLIN_ASSIGN(server::Fleet fleet,
                  server::Fleet::open(args.folder, passphrase_from(args.passphrase_file)));
    const bool is_id = NodeId::from_string(args.name).ok();
    DUNLIN_ASSIGN(auto expired, fleet.unrevoked(is_id ? fleet.members().with_id(args.name)
                                                      : fleet.members().called(args.name)));
    std::erase_if(expired, [](const auto& each) { return each.validity().until >= utc_now(); });
    if (expired.size() > 1)
      return {Errc::invalid_argument, "several members are named " + args.name + "; give the id"};
    if (expired.size() == 1) {
      DUNLIN_ASSIGN(const security::Certificate verified, fleet.member(expired[0].node()));
      DUNLIN_TRY(fleet.readmit(verified, utc_now(), args.valid_days()));
      std::puts(kReadmitted);
      return kOk;
    }
  }
  // Only the gateway knows the refused devices that are no members.
  return readmit_at(gateway_for(args), args);
}

struct ApproveArguments {
  std::string copy, name;
  bool is_new = false, replaces = false, dismisses = false, yes = false;
};

bool is_on_board_of(const nlohmann::json& copy, const std::string& name) {
  return copy.contains("board_of") && text_of(copy.at("board_of"), "name") == name;
}

// Finds a waiting copy by its id, its suggested name, or the name of its original or its board.
Result<nlohmann::json> find_waiting_copy(const NodeArguments& args, const std::string& word) {
  DUNLIN_ASSIGN(nlohmann::json list, call_gateway(args, "GET", "/v1/refusals"));
  Namesakes found;
  nlohmann::json copy;
  for (const nlohmann::json& each : list["refusals"]) {
    if (!each.contains("original") ||
        (text_of(each, "node") != word && text_of(each, "name") != word &&
         text_of(each.at("original"), "name") != word && !is_on_board_of(each, word)))
      continue;
    found.emplace(text_of(each, "node"), text_of(each, "detail"));
    copy = each;
  }
  if (found.size() == 1) return copy;
  if (!found.empty()) return ambiguous_name(word, found);
  DUNLIN_ASSIGN(const nlohmann::json joining, call_gateway(args, "GET", "/v1/joining"));
  if (joining.value("enrols", false))
    return {Errc::not_found, "no such copy waits for approval: " + word + "; see `dunlin status`"};
  return {Errc::not_found,
          "copies ask only the gateway of `dunlin server`. In a fleet with bundles, give the copy "
          "one with `dunlin device add`. Without certificates, it joins by itself. `dunlin device "
          "replace` then makes it a replacement"};
}

Result<int> approve_copy(const NodeArguments& args, const ApproveArguments& given) {
  DUNLIN_ASSIGN(const nlohmann::json copy, find_waiting_copy(args, given.copy));
  if (!given.is_new && !given.replaces && !given.dismisses)
    return {Errc::invalid_argument, "say what the copy is with --new, --replacement or --dismiss"};
  const std::string name = given.name.empty() ? text_of(copy, "name") : given.name;
  nlohmann::json body{{"node", text_of(copy, "node")},
                      {"as", given.is_new     ? "new"
                             : given.replaces ? "replacement"
                                              : "dismissed"},
                      {"confirm", given.yes}};
  if (given.is_new) body["name"] = name;
  const nlohmann::json& replaced =
      copy.at(is_on_board_of(copy, given.copy) ? "board_of" : "original");
  if (given.replaces) body["replaces"] = text_of(replaced, "node");
  DUNLIN_ASSIGN(const auto gateway, open_node(args.node));
  auto done = gateway->send({"POST", "/v1/members/approve", body.dump()});
  if (!done.ok() && done.error().reason == "needs_confirmation") {
    std::fprintf(stderr, "%s\n", query::printable(done.error().context).c_str());
    DUNLIN_ASSIGN(const bool sure, confirms("Approve the copy anyway?"));
    if (!sure) return kFailure;
    body["confirm"] = true;
    done = gateway->send({"POST", "/v1/members/approve", body.dump()});
  }
  if (!done.ok()) return done.error();
  const std::string outcome = given.is_new ? " joins as " + name + " at its next attempt."
                              : given.replaces
                                  ? " continues " + text_of(replaced, "name") +
                                        " from its next attempt on. The old key is revoked."
                                  : " is dismissed. A join token still lets it in.";
  std::puts(
      query::printable("The copy of " + text_of(copy.at("original"), "name") + outcome).c_str());
  return kOk;
}

void add_approve_command(CLI::App& device, Command& chosen) {
  const auto given = std::make_shared<ApproveArguments>();
  const NodeCommand approve(
      device, chosen, "approve", "Let in a board that has a copied or moved card",
      [given](const NodeArguments& args) { return approve_copy(args, *given); }, Needs::gateway);
  CLI::App& app = *approve.app;
  app.add_option("copy", given->copy, "Name or id of the copy, or name of its original")
      ->required();
  app.add_flag("--new", given->is_new, "Make it a device of its own");
  app.add_option("--name", given->name, "Name of that device (default: as in `dunlin status`)")
      ->needs("--new");
  app.add_flag("--replacement", given->replaces,
               "Let it continue the original, and revoke the old key")
      ->excludes("--new");
  app.add_flag("--dismiss", given->dismisses, "Keep it out, and stop listing it")
      ->excludes("--new", "--replacement");
  app.add_flag("--yes", given->yes, "Do not ask if the original is online or revoked");
}

// Lets a command go through a gateway if the user has no fleet's folder.
void add_gateway_route(CLI::App& command, Command& chosen,
                       const std::shared_ptr<DeviceOptions>& args,
                       Result<int> (*in_folder)(const DeviceOptions&),
                       Result<int> (*through_gateway)(const DeviceOptions&)) {
  command.add_option(
      "--gateway,--url", args->gateway.url,
      "Address of a gateway that knows the device (default: that of `dunlin status`)");
  command.add_option("--context", args->gateway.context, "Name of such a gateway's context")
      ->excludes("--gateway");
  command.callback([=, &chosen] {
    chosen = [=]() -> Result<int> {
      const bool named = !args->folder.empty();
      DUNLIN_ASSIGN(args->folder, find_fleet_folder(args->folder));
      const bool readable = ::access((args->folder + "/authority.crt").c_str(), R_OK) == 0;
      return named || readable ? in_folder(*args) : through_gateway(*args);
    };
  });
}

Result<int> rename_device(const NodeArguments& args, const std::string& device,
                          const std::string& name, bool yes) {
  DUNLIN_ASSIGN(const auto found, find_devices(args, device, true));
  if (found.size() != 1) return {Errc::invalid_argument, "name one device"};
  DUNLIN_ASSIGN(
      const nlohmann::json done,
      call_confirmed(args, "POST", "/v1/names", {{"node", found[0].node}, {"name", name}}, yes));
  std::puts(query::printable(text_of(done, "former") + " is now called " + name +
                             ", and keeps its readings, settings and rules.")
                .c_str());
  return kOk;
}

// Adds `device rename` (docs/guides/manage.md, "Rename a device").
void add_device_rename(CLI::App& device, Command& chosen) {
  const auto given = std::make_shared<std::pair<std::string, std::string>>();
  const auto yes = std::make_shared<bool>();
  const NodeCommand rename(
      device, chosen, "rename", "Give a device or gateway another name, also while it is offline",
      [given, yes](const NodeArguments& args) {
        return rename_device(args, given->first, given->second, *yes);
      },
      Needs::gateway);
  rename.app->add_option("old", given->first, "Name or id of the device")->required();
  rename.app->add_option("new", given->second, "Its new name")->required();
  rename.app->add_flag("--yes", *yes, "Do not ask for confirmation");
}

Result<int> print_device_log(const NodeArguments& args) {
  DUNLIN_ASSIGN(const auto found, find_devices(args, *args.text, true));
  if (found.size() != 1) return {Errc::invalid_argument, "name one device"};
  DUNLIN_ASSIGN(const nlohmann::json answer,
                call_gateway(args, "GET", "/v1/system?node=" + found[0].node));
  if (!answer.contains("log"))
    return {Errc::untrusted, "only operators and administrators see a device's log"};
  for (const nlohmann::json& line : answer.at("log")) std::puts(query::printable(line).c_str());
  if (answer.at("live") == true) return kOk;
  return {Errc::not_connected, "this is the log of " + utc_second_text(answer.at("asked_us")) +
                                   ", because " + text_of(answer, "why")};
}

// Adds `device replace` (docs/guides/manage.md, "Replace a broken board").
void add_replace_command(CLI::App& device, Command& chosen) {
  const auto given = std::make_shared<ReplaceArguments>();
  const NodeCommand replace(
      device, chosen, "replace",
      "Let a new board or gateway continue the name, readings and rules of an old one",
      [given](const NodeArguments& args) {
        return given->undo ? undo_replacement(args, *given) : replace_board(args, *given);
      },
      Needs::gateway);
  replace.app->add_option("old", given->old_board, "Name or id of the broken device")->required();
  replace.app->add_option("new", given->new_board, "Name or id of the new board");
  replace.app->add_flag("--undo", given->undo, "Take back the last replacement of this device");
  replace.app->add_flag("--yes", given->yes, "Do not ask before customers gain readings");
}

}  // namespace

void add_device_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<DeviceOptions>();
  CLI::App* device = &noun(app, "device");
  const auto subcommand = [&](const char* name, const char* help,
                              Result<int> (*run)(const DeviceOptions&)) {
    CLI::App* const made = device->add_subcommand(name, help);
    add_folder(made, args->folder);
    add_passphrase(made, args->passphrase_file);
    return made->callback([&chosen, args, run] { chosen = in_fleet_folder(args, run); });
  };
  CLI::App* command =
      subcommand("add", "Make a member and write its bundle, which belongs on the device", add);
  command->add_option("name", args->name, "Name of the device");
  command->add_option(
      "--cell", args->cell,
      "Cell of the device (default: default). Gateways and readers may have several, separated by "
      "commas");
  constexpr const char* kClass = "Class of the device, for settings, rules, commands and updates";
  command->add_option("--class", args->device_class, kClass);
  command->add_option("--key", args->key_file,
                      "Certify this node.key of a node that has run already, so that it keeps its "
                      "id and its data");
  command->add_flag("--yes", args->yes, "Certify that key although its node has its own tables");
  command->add_flag("--backbone", args->backbone, "Let a reader or a mirror read all cells");
  add_roles(*command, args->role);
  constexpr const char* kManage =
      "Let this gateway give settings, rules, commands and updates to devices";
  command->add_flag("--manage", args->manages, kManage)->needs("--gateway");
  command->add_option("--host", args->hosts,
                      "Host names and addresses of the gateway, for its HTTPS certificate");
  command
      ->add_flag("--micro", args->micro,
                 "Make an agent for a microcontroller, and write NAME.credentials")
      ->excludes("--gateway", "--reader", "--mirror", "--operator", "--backbone", "--host");
  command
      ->add_option("--days", args->days,
                   "Days until its certificate expires (default: 825; with --micro: 3650)")
      ->check(CLI::Range(1, 7300));
  command->add_option("--out", args->out,
                      "File for the bundle (default: NAME.bundle), or folder for those of a list "
                      "(default: bundles; with --micro: credentials)");
  command
      ->add_option("--list", args->list,
                   "Add a device for each line NAME or NAME,CELL of this file")
      ->option_text("FILE")
      ->excludes("--key", "--host", "--backbone");

  command = subcommand("renew", "Renew a member's bundle, credentials or node.crt on this machine",
                       renew_device);
  command
      ->add_option("file", args->file,
                   "Bundle, credentials or certificate; only its owner may have access")
      ->required();
  command
      ->add_option("--days", args->days,
                   "Days until the new certificate expires (default: 825; credentials: 3650)")
      ->check(CLI::Range(1, 7300));
  command->add_flag("--manage", args->manages, kManage);
  command->add_option("--class", args->device_class, kClass);
  command->add_option("--host", args->hosts, "Replace the host names and addresses of a gateway");

  command = subcommand("revoke", "End a membership. Readings that a gateway already has stay valid",
                       revoke);
  command->add_option("name", args->name, "Name or node id of the device")->required();
  command->add_flag("--invalidate-all", args->invalidate_all,
                    "Also hide all readings of the device that gateways already have");
  command->add_option("--cell", args->cell, "Cell of the device, if several cells have this name");
  add_gateway_route(*command, chosen, args, revoke, revoke_through_gateway);

  command = subcommand("readmit", "Let a refused device in again, such as an expired one", readmit);
  command->add_option("name", args->name, "Name or node id of the device")->required();
  add_gateway_route(*command, chosen, args, readmit, readmit_through_gateway);

  add_approve_command(*device, chosen);
  NodeCommand(*device, chosen, "log", "Print a device's recent log, which survives its restarts",
              print_device_log, Needs::gateway)
      .with_text("device", "Name or id of the device")
      .app->get_option("device")
      ->required();
  add_device_rename(*device, chosen);
  add_replace_command(*device, chosen);
}

}  // namespace dunlin::cli
