#include <cstdio>
#include <filesystem>
#include <memory>
#include <nlohmann/json.hpp>

#include "cli/client/target.h"
#include "cli/commands/commands.h"
#include "cli/commands/terminal.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/admission.h"
#include "gateway/server/authority/device_list.h"
#include "gateway/server/authority/fleet_folder.h"
#include "gateway/server/authority/issuer.h"
#include "gateway/server/authority/micro_credentials.h"
#include "gateway/server/broker/broker.h"
#include "gateway/server/setup/backup.h"

namespace dunlin::cli {

namespace {

constexpr int kDays = 825;

struct FleetOptions {
  std::string folder;
  server::Fleet::Plan plan{"", {"127.0.0.1", "localhost"}, 8883, "", ""};
  bool locked = false;
  std::string passphrase_file;
  bool json = false;
  bool backbone = false;
  bool install = false;
  security::Member member{"", "default", "agent", ""};
  std::string list;  // a file that names several devices
  std::string gateway;
  std::string expires = "24h";
  std::int64_t uses = 1;
  std::string revoked_token;
  std::string socket;
  int days = kDays;
};

Result<int> init(const FleetOptions& args) {
  server::Fleet::Plan plan = args.plan;
  if (args.locked || !args.passphrase_file.empty()) {
    DUNLIN_ASSIGN(plan.passphrase, new_passphrase(args.passphrase_file));
  }
  DUNLIN_ASSIGN(const server::Fleet fleet, server::Fleet::create(args.folder, plan, utc_now()));
  const std::string start = fleet.folder() == "/var/lib/dunlin-authority"
                                ? "sudo systemctl enable --now dunlin-broker"
                                : "mosquitto -c " + fleet.folder() + "/broker/mosquitto.conf";
  std::printf("fleet %s in %s\nStart its broker with: %s\n", fleet.name().c_str(),
              fleet.folder().c_str(), start.c_str());
  if (std::error_code unknown; !std::filesystem::exists(server::broker_plugin(), unknown))
    std::fprintf(stderr, "dunlin: the broker needs the plugin %s, which is missing\n",
                 server::broker_plugin().c_str());
  return kOk;
}

void print_json(const server::Fleet& fleet, const std::vector<security::Certificate>& members,
                const std::map<NodeId, Revoke>& revoked, std::map<std::string, std::string> shown) {
  nlohmann::json out{{"fleet", fleet.name()},
                     {"authority", fleet.authority().node().to_string()},
                     {"valid_until_us", fleet.authority().validity().until},
                     {"broker", fleet.addresses().broker},
                     {"gateway", fleet.addresses().gateway},
                     {"members", nlohmann::json::array()}};
  for (const security::Certificate& each : members) {
    const security::Member& member = *each.member();
    out["members"].push_back(
        {{"node", each.node().to_string()},
         {"name", shown.try_emplace(each.node().to_string(), member.name).first->second},
         {"certified_name", member.name},
         {"cell", member.cell},
         {"role", member.role},
         {"manages", member.may_manage()},
         {"valid_until_us", each.validity().until},
         {"revoked", revoked.contains(each.node())}});
  }
  std::printf("%s\n", out.dump(2, ' ', false, nlohmann::json::error_handler_t::replace).c_str());
}

Result<int> show(const FleetOptions& args) {
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  DUNLIN_ASSIGN(const auto members, fleet.members().all());
  DUNLIN_ASSIGN(const auto revoked, fleet.revocations());
  DUNLIN_ASSIGN(const auto shown, fleet.members().shown_names());
  if (args.json) {
    print_json(fleet, members, revoked, shown);
    return kOk;
  }
  const security::Certificate& authority = fleet.authority();
  std::printf("fleet      %s\nauthority  %s, until %s\nbroker     %s\n\n", fleet.name().c_str(),
              authority.node().to_string().c_str(), day_of(authority.validity().until).c_str(),
              fleet.addresses().broker.c_str());
  std::printf("%-32s  %-8s %-12s %-10s %s\n", "node", "role", "cell", "until", "name");
  for (const security::Certificate& each : members) {
    const security::Member& member = *each.member();
    const auto given = shown.find(each.node().to_string());
    const std::string name = given == shown.end() || given->second == member.name
                                 ? member.name
                                 : given->second + " (joined as " + member.name + ")";
    std::printf("%-32s  %-8s %-12s %-10s %s\n", each.node().to_string().c_str(),
                member.role.c_str(), member.cell.c_str(),
                revoked.contains(each.node()) ? "revoked" : day_of(each.validity().until).c_str(),
                (name + (member.manages ? " (manages devices)" : "")).c_str());
  }
  std::fputs(server::credentials_advice(fleet).c_str(), stdout);
  return kOk;
}

Result<int> rotate(const FleetOptions& args) {
  DUNLIN_ASSIGN(server::Fleet fleet,
                server::Fleet::open(args.folder, passphrase_from(args.passphrase_file)));
  DUNLIN_TRY(fleet.rotate(utc_now()));
  std::printf(
      "new keys for operator and broker; the authority's certificate is valid until %s\n"
      "a broker on another machine needs the new files of %s/broker and a SIGHUP\n",
      day_of(fleet.authority().validity().until).c_str(), fleet.folder().c_str());
  const Result<void> published = server::spread_revocations(std::move(fleet));
  if (published.ok()) return kOk;
  std::fprintf(stderr,
               "dunlin: the new keys are saved here, but the former operator's revocation is not "
               "published; run `dunlin fleet publish`\n");
  return published.error();
}

Result<int> export_authority(const FleetOptions& args) {
  DUNLIN_ASSIGN(const server::Fleet fleet, server::Fleet::open(args.folder));
  std::printf("%s", fleet.authority().to_pem().c_str());
  return kOk;
}

Result<int> publish(const FleetOptions& args) {
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  DUNLIN_TRY(server::spread_revocations(std::move(fleet)));
  return kOk;
}

Result<int> serve(const FleetOptions& args) {
  end_progress();
  return server::serve_authority(args.folder, args.socket, args.days,
                                 passphrase_from(args.passphrase_file));
}

Result<int> token(const FleetOptions& args) {
  if (std::error_code closed; !std::filesystem::exists(args.folder, closed) && !closed)
    return {Errc::not_found, "there is no fleet in the folder \"" + args.folder +
                                 "\". Run this command on the server, with sudo or with the --dir "
                                 "of `dunlin server`, or add the device in the console"};
  DUNLIN_ASSIGN(server::Fleet fleet, server::Fleet::open(args.folder));
  if (!args.revoked_token.empty()) {
    const Result<security::Token> whole = security::read_token(args.revoked_token);
    DUNLIN_TRY(fleet.members().remove_token(whole.ok() ? whole->id : args.revoked_token));
    std::puts("The token is revoked. Devices that have joined with it stay members.");
    return kOk;
  }
  if (args.install && !server::install_script_hash(fleet))
    return {Errc::not_found,
            "the server offers no packages; give it some with `dunlin server offer`"};
  std::vector<security::Member> members{args.member};
  if (args.member.role == "server") {
    // A further server stands in for the first one, so it serves the same cells.
    const std::vector<security::Server>& servers = fleet.addresses().servers.servers;
    if (servers.empty()) return {Errc::not_found, "run `dunlin server` here first"};
    DUNLIN_ASSIGN(const security::Certificate first, fleet.member(servers.front().gateway));
    members[0] = {"", first.member()->cell, "gateway", args.member.name, true};
  }
  if (args.backbone) members[0].cell += "," + std::string(kBackboneName);
  if (!args.list.empty()) {
    DUNLIN_ASSIGN(members, server::listed_members(members[0], args.list));
  }
  DUNLIN_ASSIGN(const Duration lifetime,
                parse_duration(args.expires, server::kJoinTokenLifetimeMax));
  const UtcMicros now = utc_now();
  const auto plan = [&](const security::Member& member) {
    return server::JoinToken{member, args.uses, now + lifetime.count(), "dunlin fleet token"};
  };
  for (const security::Member& each : members)
    DUNLIN_TRY(server::check_join_token(fleet, plan(each), now));
  for (const security::Member& each : members) {
    DUNLIN_ASSIGN(security::Token made,
                  server::make_join_token(fleet, plan(each), now, args.gateway));
    made.role = args.member.role == "server" ? args.member.role : made.role;
    const std::string text =
        args.install ? server::install_command(fleet, made).value_or("") : write_token(made);
    std::puts(((args.list.empty() ? "" : each.name + ",") + text).c_str());
  }
  std::fputs(fleet.broker_advice().c_str(), stderr);
  return kOk;
}

}  // namespace

void add_fleet_commands(CLI::App& app, Command& chosen) {
  const auto args = std::make_shared<FleetOptions>();
  CLI::App* fleet = &noun(app, "fleet");
  const auto add = [&](const char* name, const char* what,
                       Result<int> (*run)(const FleetOptions&)) {
    CLI::App* command = fleet->add_subcommand(name, what);
    add_folder(command, args->folder);
    command->callback([&chosen, args, run] { chosen = in_fleet_folder(args, run); });
    return command;
  };
  CLI::App* command = add("init", "Make a fleet: the authority and the files for the broker", init);
  command->add_option("name", args->plan.name, "Name of the fleet")->required();
  command->add_option("--broker", args->plan.broker_hosts,
                      "Host names and addresses of the broker (default: 127.0.0.1 localhost)");
  command->add_option("--port", args->plan.broker_port, "Port of the broker (default: 8883)");
  command->add_option("--gateway", args->plan.gateway,
                      "https://HOST:PORT of the gateway where devices enrol");
  command->add_flag("--passphrase", args->locked,
                    "Ask for a passphrase that locks the authority's key");
  add_passphrase(command, args->passphrase_file);
  add("show", "Show the authority and its members", show)
      ->add_flag("--json", args->json, "Print JSON");
  add("export", "Print the authority's certificate", export_authority);
  command =
      add("rotate", "Replace the keys of operator and broker; extend the authority's certificate",
          rotate);
  add_passphrase(command, args->passphrase_file);
  add("publish", "Publish the authority's log to the broker again", publish);
  command = add("token", "Print a token for `dunlin join` or `dunlin server --join`", token);
  command->add_option("name", args->member.name,
                      "Name of the device (default: the device chooses)");
  command->add_option("--role", args->member.role, "Role of the new member (default: agent)")
      ->check(CLI::IsMember({"agent", "gateway", "server"}));
  command->add_flag("--manage", args->member.manages,
                    "Let the gateway give settings, rules, commands and updates to devices");
  command->add_option("--uses", args->uses, "Number of devices that may join; 0: any (default: 1)");
  command->add_option("--cell", args->member.cell, "Cell of the device (default: default)");
  command->add_option("--class", args->member.device_class,
                      "Class of the device, for settings, rules, commands and updates");
  command->add_option("--gateway", args->gateway,
                      "https://HOST:PORT of the gateway where the device enrols");
  command
      ->add_flag_callback(
          "--mirror", [args] { args->member.role = security::kMirrorRole; },
          "Make an agent that may keep all logs of its cell")
      ->excludes("--role");
  command->add_flag("--backbone", args->backbone, "Let the mirror keep all cells")
      ->needs("--mirror");
  command
      ->add_option("--list", args->list,
                   "Print NAME,TOKEN for each line NAME or NAME,CELL of this file")
      ->option_text("FILE")
      ->excludes("--backbone");
  command
      ->add_flag("--install", args->install,
                 "Print a whole line that installs Dunlin on the device, and joins")
      ->excludes("--role");
  command->add_option("--expires", args->expires, "Time until the token expires (default: 24h)");
  command->add_option("--revoke", args->revoked_token, "Revoke this token, or the one with this id")
      ->option_text("TOKEN")
      ->excludes("name", "--list");
  command = add("serve", "Admit and revoke devices at a gateway's request", serve);
  add_passphrase(command, args->passphrase_file);
  command
      ->add_option("--socket", args->socket,
                   "Path of the Unix socket, in a folder that only the gateway may enter")
      ->required();
  command->add_option("--days", args->days, "Days until certificates expire (default: 825)")
      ->check(CLI::Range(1, 7300));
}

}  // namespace dunlin::cli
