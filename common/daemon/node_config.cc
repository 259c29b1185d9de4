#include "common/daemon/node_config.h"

#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <set>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/net/host_port.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/limits.h"
#include "common/core/replication/messages.h"
#include "common/daemon/broker_access.h"
#include "common/node/group/mesh.h"
#include "common/node/topics.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/security/board.h"
#include "common/security/private_file.h"

namespace dunlin::daemon {

namespace {

constexpr Overflow kOverflows[] = {Overflow::drop_oldest, Overflow::refuse_new,
                                   Overflow::drop_alternate};

constexpr std::uint64_t kGatewayDiskFreeMin = 256 * 1024 * 1024;

std::string host_name() {
  char name[256] = "";
  if (::gethostname(name, sizeof name - 1) != 0) return "node";
  return name;
}

// Loads this node's certificates from the data directory or from the configured bundle file. If
// both contain a node certificate, uses the one that expires later.
std::optional<security::Membership> read_membership(config::Table& node, Role role,
                                                    NodeConfig& out) {
  const std::string wanted = role == Role::gateway ? "gateway" : "agent";
  // An installed service takes its bundle from /etc/dunlin even if no setting names the file.
  const std::string usual = security::find_private_file("/etc/dunlin/" + wanted + ".bundle");
  const bool has_usual =
      out.database.data_dir == "/var/lib/dunlin-" + wanted && ::access(usual.c_str(), F_OK) == 0;
  const std::string bundle_file =
      security::find_private_file(node.path("bundle", has_usual ? usual : ""));
  const auto wrong = [&](const char* key, const std::string& what) {
    node.add_error(key, what);
    return std::optional<security::Membership>();
  };
  Result<std::optional<security::Membership>> there =
      security::load_membership(out.database.data_dir);
  const bool in_part = !there.ok() && there.error().code == Errc::not_found;
  if (!there.ok() && (!in_part || bundle_file.empty()))
    return wrong("data_dir", there.error().context);
  std::optional<security::Membership> membership;
  if (there.ok()) membership = *std::move(there);
  const bool installed = membership.has_value();
  const Result<std::string> text = security::read_private_file(bundle_file);
  // A missing bundle file is not an error once its certificates are installed.
  if (!bundle_file.empty() && (text.ok() || !installed)) {
    if (!text.ok()) return wrong("bundle", text.error().context);
    Result<security::Bundle> bundle = security::read_bundle(*text);
    if (!bundle.ok()) return wrong("bundle", bundle.error().context);
    const std::string& data_dir = out.database.data_dir;
    const NodeId owner = bundle->membership.certificate.node();
    const bool other = installed && owner != membership->certificate.node();
    // A copy still has the bundle of its original, unless somebody gives it a new one.
    const bool former = installed && security::read_board(data_dir).had(owner);
    if (other && !former &&
        (bundle->membership.authority.node() != membership->authority.node() ||
         !security::is_unapproved_copy(data_dir, {.configured_name = out.configured_name})))
      return wrong("bundle", "belongs to another node than " + out.database.data_dir);
    const auto until = [](const security::Membership& each) {
      return each.certificate.validity().until;
    };
    if (!former && (!installed || other || until(bundle->membership) > until(*membership))) {
      membership = bundle->membership;
      out.bundle = *std::move(bundle);
      out.bundle_file = bundle_file;
    }
  }
  if (!membership) return membership;
  const std::string& certified = membership->certificate.member()->role;
  if (certified != wanted && !(role == Role::agent && membership->certificate.member()->is_agent()))
    return wrong(out.bundle ? "bundle" : "data_dir", "its certificate has the role " + certified +
                                                         ", but this program needs " + wanted);
  return membership;
}

// Reads whose logs this agent replicates. If its certificate is that of a mirror (an agent that
// stores other nodes' logs), the setting must match the certificate.
void read_interest(config::Table& root, config::Table& node, const security::Member* member,
                   LogDatabaseOptions& out) {
  const bool mirror = member != nullptr && member->role == security::kMirrorRole;
  const auto certified = [&](std::string_view cell) {
    const std::vector<std::string> cells = security::cells_of(member->cell);
    return std::find(cells.begin(), cells.end(), cell) != cells.end();
  };
  const std::string standard = !mirror ? "own" : certified(kBackboneName) ? "fleet" : "cell";
  const std::string name = node.choice("interest", standard, {"own", "cell", "fleet"});
  out.interest = name == "fleet"  ? InterestScope::fleet
                 : name == "cell" ? InterestScope::cell
                                  : InterestScope::own;
  config::Table tables = root.table("tables");
  out.tables = tables.boolean("enabled", root.has("tables"));
  const std::size_t follows_max = replication::kFollowsMax - (out.tables ? 1 : 0);
  for (config::Table& table : root.tables("follow")) {
    if (member != nullptr && !mirror)
      table.add_error(
          "node", "only a mirror may follow nodes, but this node's certificate has the role agent");
    if (out.follows.size() == follows_max)
      table.add_error("node", "may name at most " + std::to_string(follows_max) + " nodes");
    out.follows.push_back({table.required_text("node"), table.text("track")});
  }
  if (member == nullptr) return;
  if (out.interest != InterestScope::own && !mirror)
    node.add_error("interest", "should be own, because this node's certificate has the role agent");
  else if (out.interest == InterestScope::fleet && !certified(kBackboneName))
    node.add_error("interest", "needs a certificate for the backbone, but this node's is for \"" +
                                   member->cell + "\"");
}

std::string read_data_dir(config::Table& node, Role role) {
  if (role == Role::gateway && !node.has("data_dir")) {
    const std::string usual = default_gateway_data_dir();
    if (usual.empty()) node.add_error("data_dir", "is missing, and HOME is not set");
    return usual;
  }
  return node.required_text("data_dir").empty() ? "" : node.path("data_dir");
}

void read_node(config::Table& root, Role role, NodeConfig& out) {
  config::Table node = root.table("node");
  LogDatabaseOptions& options = out.database;
  options.data_dir = read_data_dir(node, role);
  out.configured_name = node.text("name");
  const std::optional<security::Membership> membership = read_membership(node, role, out);
  const security::Member* member = membership ? &*membership->certificate.member() : nullptr;
  const auto certified = [&](const char* key, const std::string& value, const std::string& by) {
    if (member != nullptr && value != by)
      node.add_error(key, "differs from this node's certificate, which says \"" + by + "\"");
  };
  options.name = node.text("name", member != nullptr ? member->name : host_name());
  options.fleet = node.text("fleet", member != nullptr ? member->fleet : "default");
  if (!node::is_topic_level(options.fleet))
    node.add_error("fleet", "should have 1 to 64 letters, digits, '_', '.' or '-'");
  const std::string cell = member != nullptr ? member->cell : "default";
  if (role == Role::gateway) {
    options.cells = node.texts("cells");
    if (options.cells.empty()) options.cells = security::cells_of(cell);
  } else {
    options.cells = {node.text("cell", security::cells_of(cell).front())};
    read_interest(root, node, member, options);
  }
  for (const std::string& each : options.cells) {
    if (!node::is_cell_name(each)) {
      node.add_error(
          role == Role::gateway ? "cells" : "cell",
          "should have 1 to 64 letters, digits, '_', '.' or '-', but no '_' as the first");
    }
  }
  if (member == nullptr) return;
  // The record of a delivery keeps the other gateways silent, so it needs the right to manage.
  if (role == Role::gateway && !member->may_manage() && root.has("channel"))
    root.add_error("channel", "needs a gateway that may manage; see docs/guides/manage.md");
  // A device that has run must go on recording. It is a copy, or its status reports the difference.
  const bool has_run = !security::read_board(options.data_dir).own.node.empty() ||
                       (out.bundle && security::has_board(out.bundle_file));
  if (role == Role::agent && has_run) options.name = member->name;
  certified("name", options.name, member->name);
  certified("fleet", options.fleet, member->fleet);
  std::vector<std::string> cells = security::cells_of(cell);
  if (role == Role::agent) cells.resize(1);
  if (options.cells != cells)
    node.add_error(role == Role::gateway ? "cells" : "cell",
                   "differs from this node's certificate, which says \"" + cell + "\"");
  out.addresses = membership->addresses;
  const std::vector<security::Server>& servers = out.addresses.servers.servers;
  if (!servers.empty() && servers.front().gateway != membership->certificate.node())
    out.first_server = servers.front().https_url(servers.front().hosts.front());
  out.member_files = {security::certificate_file(options.data_dir),
                      security::key_file(options.data_dir),
                      security::authority_file(options.data_dir)};
  options.transport.ca_file = out.member_files.authority;
  options.transport.cert_file = out.member_files.certificate;
  options.transport.key_file = out.member_files.key;
}

void read_broker(config::Table broker, NodeConfig& out) {
  LogDatabaseOptions& options = out.database;
  std::vector<std::string> urls = broker.text_or_texts("url");
  options.any_server = urls.empty();
  if (urls.empty()) urls = out.addresses.broker_urls();
  // Without a URL the node runs alone. A guessed broker would get its readings, and manage it.
  if (!urls.empty()) {
    options.transport.url = options.broker_url = urls.front();
    options.transport.more_urls.assign(urls.begin() + 1, urls.end());
  } else if (!out.member_files.certificate.empty()) {
    broker.add_error("url", "is missing, and this node's bundle names no broker");
  } else {
    for (const char* const key : {"ca_file", "cert_file"})
      if (broker.has(key)) broker.add_error(key, "has no effect without url");
  }
  options.transport.plain = broker.boolean("plain", false);
  for (const std::string& text : urls) {
    const Result<BrokerUrl> url = BrokerUrl::parse(text);
    if (!url.ok()) {
      broker.reject("url", url.error().context);
    } else if (!url->tls && !out.member_files.certificate.empty()) {
      broker.add_error(
          "url", "should begin with mqtts:// or wss://, because a member of a fleet uses TLS");
    } else if (url->is_exposed() && !options.transport.plain) {
      broker.add_error("url",
                       "is not encrypted; use mqtts:// or wss://, or allow it with plain = true");
    }
  }
  read_broker_access(broker, options.transport, /*of_node=*/true);
  // A node tries no second version, because each handshake may cost bytes of a paid link.
  if (!broker.has("protocol")) options.transport.protocol = 5;
  options.transport.qos_max = static_cast<int>(broker.integer("qos", 1, 0, 1));
  const Duration keep_alive = broker.duration("keep_alive", Duration{});
  options.keep_alive = std::chrono::ceil<std::chrono::seconds>(keep_alive);
  if (broker.has("keep_alive") &&
      (keep_alive < std::chrono::seconds(5) || keep_alive > std::chrono::hours(18)))
    broker.reject("keep_alive", "should be from 5s to 18h");
}

// Reads [group], and refuses what only a fleet has.
void read_group(config::Table& root, NodeConfig& out) {
  LogDatabaseOptions& options = out.database;
  config::Table table = root.table("group");
  options.group.listen = table.text("listen");
  options.group.peers = table.text_or_texts("peers");
  if (options.role == Role::agent) {
    options.role = Role::peer;
    options.tables = true;
  }
  const bool named = !table.required_text("key_file").empty();
  const Result<std::string> key =
      security::read_private_file(security::find_private_file(table.path("key_file")));
  if (key.ok()) options.group.key = *key;
  if (named && !table.is_foreign()) {
    const Result<void> valid = key.ok() ? group::Mesh::check({.key = *key}) : key.error();
    if (!valid.ok()) table.add_error("key_file", valid.error().context);
  }
  const std::string sound_key = make_group_key();
  if (const auto valid = group::Mesh::check({sound_key, options.group.listen, {}}); !valid.ok())
    table.add_error("listen", valid.error().context);
  if (const auto valid = group::Mesh::check({sound_key, {}, options.group.peers}); !valid.ok())
    table.add_error("peers", valid.error().context);

  const std::string why = "is for a fleet, but [group] makes this node a peer; it cannot be both";
  // The packaged file has an empty [broker].
  if (root.has("broker") && !root.table("broker").keys().empty()) root.add_error("broker", why);
  for (const char* const section : {"link", "archive", "authority", "follow"}) {
    if (root.has(section)) root.add_error(section, why);
  }
  config::Table node = root.table("node");
  for (const char* const name : {"fleet", "cell", "cells", "interest", "bundle"}) {
    if (node.has(name)) node.add_error(name, why);
  }
  if (!out.member_files.certificate.empty())
    node.add_error("data_dir", "has joined a fleet, so a peer needs another one");
}

// Reads a size with this unit of time, such as "5MB/month". Returns 0 if the key is absent.
std::uint64_t read_rate(config::Table& table, const char* key, const std::string& per) {
  const std::string text = table.text(key);
  if (text.empty() || text == "0") return 0;
  const Result<std::uint64_t> bytes = parse_size(text.substr(0, text.rfind('/')));
  if (text.ends_with(per) && bytes.ok()) return std::max<std::uint64_t>(*bytes, 1);
  table.reject(key, "should be a size and " + per + ", such as \"5MB" + per + "\"");
  return 0;
}

// Runs a command that switches a modem, and waits for its end.
Result<void> switch_modem(const std::vector<std::string>& command) {
  constexpr Duration kTimeout = std::chrono::minutes(1);
  DUNLIN_ASSIGN(ChildProgram program, ChildProgram::start(command));
  for (const Instant end = steady_now() + kTimeout; steady_now() < end;) {
    char ignored[4096];
    for (const int pipe : {program.out(), program.err()})
      (void)!::read(pipe, ignored, sizeof ignored);
    if (const std::optional<std::string> failure = program.ended()) {
      if (failure->empty()) return {};
      return {Errc::not_connected, command.front() + ": " + *failure};
    }
    ::poll(nullptr, 0, 20);
  }
  return {Errc::timeout, command.front() + " did not end within a minute"};
}

void read_link(config::Table link, LogDatabaseOptions& options) {
  LinkOptions& out = options.link;
  out.send_interval = link.duration("send_interval", out.send_interval);
  if (out.send_interval.count() > 0 &&
      (out.send_interval < std::chrono::seconds(1) || out.send_interval > kSendIntervalMax))
    link.reject("send_interval", "should be from 1s to 31d, or 0");
  out.budget_bytes = read_rate(link, "budget", "/month");
  if (out.budget_bytes > 0 &&
      (out.budget_bytes < kBudgetBytesMin || out.budget_bytes > kBudgetBytesMax))
    link.reject("budget", "should be from 500kB/month to 1000GB/month");
  out.billing_day = static_cast<int>(link.integer("billing_day", 1, 1, 28));
  out.catch_up_bytes_per_second = read_rate(link, "catch_up_rate", "/s");
  if (out.catch_up_bytes_per_second > 0 && out.catch_up_bytes_per_second < 100)
    link.reject("catch_up_rate", "should be at least 100B/s");
  out.disconnect = link.boolean("disconnect", false);
  if (out.disconnect && !out.paced()) link.add_error("disconnect", "needs send_interval or budget");
  if (out.disconnect && out.budget_bytes > 0 && out.budget_bytes < 2 * kBudgetBytesMin)
    link.add_error("disconnect", "needs a budget of at least 1MB/month for its handshakes");
  if (out.disconnect && (options.interest != InterestScope::own || !options.follows.empty()))
    link.add_error("disconnect", "cannot be used on a mirror, which must hear the other nodes");
  const std::vector<std::string> on = link.texts("modem_on"), off = link.texts("modem_off");
  if (on.empty() != off.empty())
    link.add_error("modem_on", "set both modem_on and modem_off, or neither");
  if (on.empty() || off.empty()) return;
  if (!out.disconnect) return link.add_error("modem_on", "has no effect without disconnect = true");
  options.transport.power_on = [on] { return switch_modem(on); };
  options.transport.power_off = [off] {
    if (const Result<void> done = switch_modem(off); !done.ok())
      telemetry::warn("modem_not_switched_off", {{"error", done.error().context}});
  };
}

void read_archive(config::Table archive, LogDatabaseOptions& options) {
  options.archive_gateways = archive.texts("gateways");
  std::set<NodeId> once;
  for (const std::string& gateway : options.archive_gateways) {
    const Result<NodeId> id = NodeId::from_string(gateway);
    if (!id.ok()) archive.reject("gateways", "should be node ids of 32 hexadecimal digits");
    if (id.ok() && !once.insert(*id).second) archive.add_error("gateways", "names a gateway twice");
  }
  const std::size_t most = options.archive_gateways.empty() ? 16 : options.archive_gateways.size();
  options.archive_acks =
      static_cast<std::size_t>(archive.integer("acks", 1, 1, static_cast<std::int64_t>(most)));
}

// Parses STREAM.FIELD names such as "air.temperature", splitting at the first dot.
void read_readings(config::Table& http, NodeConfig& out) {
  constexpr std::size_t kReadingsMax = 32;
  const std::vector<std::string> names = http.texts("readings");
  if (names.size() > kReadingsMax)
    http.add_error("readings", "more than " + std::to_string(kReadingsMax) + " names");
  for (const std::string& name : names) {
    const std::size_t dot = std::min(name.find('.'), name.size());
    const std::string stream = name.substr(0, dot);
    const std::string field = name.substr(std::min(dot + 1, name.size()));
    if (stream.empty() || field.empty() || stream.size() > kNameBytesMax ||
        field.size() > kNameBytesMax || field.find(',') != std::string::npos ||
        (stream == "*" && field != "*"))
      http.add_error("readings", "names are STREAM.FIELD, not \"" + name.substr(0, 64) + "\"");
    std::vector<std::string>& fields = out.http_readings[stream];
    if (std::find(fields.begin(), fields.end(), field) == fields.end()) fields.push_back(field);
  }
}

Overflow read_overflow(config::Table& table, Role role, Overflow standard) {
  if (role == Role::gateway && table.has("overflow"))
    table.add_error("overflow",
                    "is only for agents; a gateway with a full disk refuses new readings");
  std::vector<std::string> names;
  for (const Overflow each : kOverflows) names.emplace_back(to_string(each));
  const std::string name = table.choice("overflow", std::string(to_string(standard)), names);
  // The package's file spells out the defaults, so a peer refuses only what it would not do.
  if (role == Role::peer && table.has("overflow") && name != to_string(Overflow::drop_oldest))
    table.add_error("overflow", "is only for agents; a peer drops the oldest readings");
  return *std::find_if(std::begin(kOverflows), std::end(kOverflows),
                       [&](Overflow each) { return to_string(each) == name; });
}

// Reads a [[track]]. Absent keys keep the values that `out` has.
void read_track(config::Table& track, Role role, TrackOptions& out) {
  out.flush_readings =
      static_cast<std::uint32_t>(track.integer("flush_readings", out.flush_readings, 1, 1000));
  out.flush_interval = track.duration("flush_interval", out.flush_interval);
  out.bytes_max = track.size("max_bytes", out.bytes_max);
  out.age_max = track.duration("max_age", out.age_max);
  out.overflow = read_overflow(track, role, out.overflow);
  out.urgent = track.boolean("urgent", out.urgent);
  if (role == Role::gateway && track.has("urgent"))
    track.add_error("urgent", "has no effect on a gateway, which has no [link]");
  for (const auto& [key, is_set] :
       {std::pair("max_bytes", out.bytes_max > 0), std::pair("max_age", out.age_max.count() > 0),
        std::pair("urgent", out.urgent)}) {
    if (role == Role::peer && track.has(key) && is_set)
      track.add_error(key, "is not for a peer, whose only limit is max_bytes in [storage]");
  }
}

// Reads all [[track]]. Of two sections with one name, the later one replaces single keys.
void read_tracks(config::Table& root, Overflow overflow, LogDatabaseOptions& options) {
  const bool keeps_others = options.role == Role::gateway ||
                            options.interest != InterestScope::own || !options.follows.empty();
  std::vector<TrackOptions>& tracks = options.tracks;
  TrackOptions standard;
  standard.overflow = overflow;
  tracks = {standard};  // streams without a [[stream]] use the first track
  for (config::Table& table : root.tables("track")) {
    const std::string name = table.required_text("name");
    auto track = std::ranges::find(tracks, name, &TrackOptions::name);
    if (track == tracks.end()) {
      track = tracks.insert(track, standard);
      track->name = name;
      if (!name.empty() && !keeps_others && !root.has("stream"))
        table.add_error("name", "has no effect without a [[stream]]; the default track is samples");
    }
    read_track(table, options.role, *track);
  }
}

void read_stream_tracks(config::Table& root, LogDatabaseOptions& options) {
  const auto has_age = [](const TrackOptions& each) { return each.age_max.count() > 0; };
  const bool expires =
      options.role == Role::gateway && std::ranges::any_of(options.tracks, has_age);
  for (config::Table& stream : root.tables("stream")) {
    const std::string name = stream.required_text("name");
    const std::string& wanted = options.stream_tracks[name] = stream.text("track", "samples");
    const auto track = std::ranges::find(options.tracks, wanted, &TrackOptions::name);
    if (track == options.tracks.end()) {
      stream.add_error("track", "no [[track]] has this name");
    } else if (name.find('*') != name.npos && (!expires || track->bytes_max > 0)) {
      stream.add_error("name", "has no effect: a pattern chooses only the max_age on a gateway");
    }
  }
}

void read_https(config::Table https, NodeConfig& out) {
  out.https_listen = https.text("listen");
  out.own_certificate = security::find_private_file(https.path("cert_file"));
  out.own_key = security::find_private_file(https.path("key_file"));
  if (out.own_certificate.empty() && out.own_key.empty()) return;
  if (out.https_listen.empty()) https.add_error("cert_file", "has no effect without listen");
  for (const char* const key : {"cert_file", "key_file"}) {
    const Result<std::string> pem = read_small_file(security::find_private_file(https.path(key)));
    if (!pem.ok() || pem->find("-----BEGIN ") == std::string::npos)
      https.add_error(key, "must name a PEM file that this program can read");
  }
}

}  // namespace

std::vector<std::string> default_config_paths(Role role) {
  const std::string name = role == Role::gateway ? "gateway.toml" : "agent.toml";
  return {name, "/etc/dunlin/" + name};
}

std::string default_gateway_data_dir() {
  if (::geteuid() == 0) return "/var/lib/dunlin-gateway";
  const std::string data = environment_variable("XDG_DATA_HOME");
  if (data.starts_with('/')) return data + "/dunlin-gateway";
  const std::string home = environment_variable("HOME");
  return home.empty() ? "" : home + "/.local/share/dunlin-gateway";
}

Result<config::Document> load_document(const std::string& path) {
  return config::Document::load({path, config::process_environment()});
}

Result<void> check_found_file(const std::string& path, const std::string& option) {
  struct stat file{}, folder{};
  if (path.starts_with('/')) return {};
  const char* const caller = std::getenv("SUDO_UID");
  const auto own = [&](uid_t owner) {
    return owner == 0 || owner == ::geteuid() ||
           (caller != nullptr && std::to_string(owner) == caller);
  };
  if (::lstat(path.c_str(), &file) == 0 && ::stat(".", &folder) == 0 && own(file.st_uid) &&
      own(folder.st_uid)) {
    // In a sticky folder such as /tmp, others can add a hard link to our file, but not to our
    // folder.
    const bool fixed = S_ISDIR(file.st_mode) && (folder.st_mode & S_ISVTX) != 0;
    if (::stat(path.c_str(), &file) == 0 && (file.st_mode & S_IWOTH) == 0 &&
        (fixed || (folder.st_mode & S_IWOTH) == 0))
      return {};
  }
  return {Errc::untrusted, "another user could have written ./" + path + "; if you trust it, add " +
                               option + " " + path};
}

Result<std::string> data_dir_of(const std::string& path) {
  DUNLIN_ASSIGN(auto document, load_document(path));
  config::Table node = document.root().table("node");
  const bool by_default = !node.has("data_dir") && !path.ends_with("agent.toml");
  const std::string data_dir = by_default ? default_gateway_data_dir() : node.path("data_dir");
  if (!data_dir.empty() && data_dir.find("${") == std::string::npos) return data_dir;
  return {Errc::config,
          path + ": data_dir in [node] is missing, or uses a variable that is not set here"};
}

NodeConfig read_node_config(config::Table& root, Role role) {
  NodeConfig out;
  LogDatabaseOptions& options = out.database;
  options.role = role;
  read_node(root, role, out);
  if (root.has("group")) {
    read_group(root, out);
  } else if (role == Role::agent || root.has("broker") || !out.member_files.certificate.empty()) {
    read_broker(root.table("broker"), out);
  }

  config::Table storage = root.table("storage");
  // Only a limit that somebody has chosen is hard.
  const std::uint64_t limit = storage.size("max_bytes", options.size_limit());
  if (storage.has("max_bytes")) options.bytes_max = limit;
  if (options.size_limit() != 0 && options.size_limit() < 1024 * 1024)
    storage.reject("max_bytes", "should be at least 1MiB, or 0");
  options.disk_free_min = storage.size(
      "min_free_bytes", role == Role::gateway ? kGatewayDiskFreeMin : options.disk_free_min);
  options.table_quota = storage.size("table_quota", options.table_quota);
  if (options.table_quota < (64 << 10) || options.table_quota > (std::uint64_t{1} << 40))
    storage.add_error("table_quota", "must be between 64KiB and 1024GiB");
  read_tracks(root, read_overflow(storage, options.role, Overflow::drop_oldest), options);
  read_stream_tracks(root, options);

  if (options.role == Role::agent) read_archive(root.table("archive"), options);
  if (options.role == Role::agent) read_link(root.table("link"), options);
  // A device may have its [link] before it joins a fleet.
  if (options.broker_url.empty()) options.link = {};

  config::Table http = root.table("http");
  out.http_listen = http.text("listen", role == Role::gateway ? "127.0.0.1:7380" : "");
  out.http_hosts = http.texts("hosts");
  out.http_anonymous_writes = http.boolean("anonymous_writes", false);
  const bool allow_loopback = http.boolean("allow_loopback", true);
  if (http.has("allow_loopback")) out.http_allow_loopback = allow_loopback;
  // This value once made local programs need a token, so ignoring it would open the node.
  if (http.has("anonymous_writes") && !out.http_anonymous_writes &&
      !out.http_allow_loopback.has_value())
    http.add_error("anonymous_writes",
                   "false does not make local programs need a token; write allow_loopback = false "
                   "for that, or remove the key");
  if (out.http_anonymous_writes && !allow_loopback)
    http.add_error("anonymous_writes", "has no effect with allow_loopback = false");
  const Result<Networks> proxies = Networks::parse(http.texts("trusted_proxies"));
  if (proxies.ok()) out.trusted_proxies = *proxies;
  if (!proxies.ok()) http.add_error("trusted_proxies", proxies.error().context);
  if (role == Role::agent && !http.has("listen")) {
    for (const char* const key : {"allow_loopback", "hosts", "anonymous_writes", "trusted_proxies"})
      if (http.has(key)) http.add_error(key, "has no effect without listen");
  }
  read_readings(http, out);
  if (role == Role::gateway) {
    read_https(root.table("https"), out);
    config::Table authority = root.table("authority");
    out.issuer = authority.path("socket");
    if (!out.issuer.empty() && out.https_listen.empty())
      authority.add_error("socket", "devices enrol over HTTPS; set listen in [https], too");
    if (!out.first_server.empty()) out.follower = std::exchange(out.issuer, {});
  }
  config::Table logging = root.table("log");
  out.log_level =
      telemetry::level_from(logging.choice("level", "info", {"debug", "info", "warn", "error"}))
          .value();
  out.log_format =
      telemetry::format_from(logging.choice("format", "logfmt", {"logfmt", "json"})).value();
  return out;
}

}  // namespace dunlin::daemon
