#include "gateway/enrolment/server_link.h"

#include <signal.h>
#include <unistd.h>

#include "common/api/status/replaced_nodes.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/client/remote_node.h"
#include "common/fleet/micro_devices.h"
#include "common/http/json_text.h"
#include "common/node/control_channel.h"
#include "common/node/known_servers.h"
#include "common/security/private_file.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;
using security::Server;
using security::ServerList;
using std::chrono::seconds;

constexpr char kSyncPath[] = "/v1/servers/sync", kStampPath[] = "/v1/servers/stamp";
constexpr std::size_t kReturnedBytesMax = 1'000'000;  // a request has at most 1 MiB

// Returns the version of the list that a node uses; 0 if it uses none.
UtcMicros known_version(const replication::NodeStatus& status) {
  if (status.speaks == nullptr) return 0;
  for (const std::string_view each : status.speaks->capabilities) {
    if (each.starts_with(node::kServersCapability))
      return number_from<UtcMicros>(each.substr(sizeof node::kServersCapability - 1)).value_or(0);
  }
  return 0;
}

// A microcontroller gets the list with its credentials, which the authority keeps track of.
bool needs_list(const replication::NodeStatus& status, const ServerList& list) {
  return !status.revoked && !status.authority && list.find(status.node) == nullptr &&
         status.speaks != nullptr && !is_micro(status);
}

// Two machines may have the same name, which on each leads to itself. A server that knocked there
// would refuse its own connections, and warn of that client.
Server without_own_name(Server other, const Server* own) {
  char buffer[256] = {};
  ::gethostname(buffer, sizeof buffer - 1);
  const auto is_own = [name = lower(buffer)](const std::string& host) {
    return host == name || host == name + ".local";
  };
  if (own != nullptr && own->https_port == other.https_port &&
      !std::ranges::all_of(other.hosts, is_own))
    std::erase_if(other.hosts, is_own);
  return other;
}

}  // namespace

ServerLink::ServerLink(Context& context, security::Membership membership)
    : context_(context), membership_(std::move(membership)) {}

ServerLink::~ServerLink() {
  if (!subscribed_) return;
  context_.control_channel().subscribe(node::bridge_topics(fleet_) + "+", {});
  context_.control_channel().subscribe(node::sync_topic(fleet_), {});
}

std::vector<std::jthread> ServerLink::start() {
  std::vector<std::jthread> threads;
  threads.emplace_back(std::bind_front(&ServerLink::watch, this));
  if (!context_.config().follower.empty())
    threads.emplace_back(std::bind_front(&ServerLink::follow, this));
  if (!context_.config().issuer.empty())
    threads.emplace_back(std::bind_front(&ServerLink::find_lost_servers, this));
  return threads;
}

bool ServerLink::pause(const std::stop_token& stop, Duration time) {
  std::unique_lock lock(mutex_);
  never_.wait_for(lock, stop, time, [] { return false; });
  return !stop.stop_requested();
}

ServerList ServerLink::servers() const {
  const auto text = security::read_private_file(context_.config().member_files.authority);
  const ServerList list = text.ok() ? security::read_addresses(*text).servers : ServerList();
  return list.servers.empty() ? membership_.addresses.servers : list;
}

Result<client::Answer> ServerLink::send_to(const Server& server, const client::Request& request) {
  std::vector<std::string> urls = ServerList{.servers = {server}}.https_urls();
  std::unique_lock lock(mutex_);
  std::stable_partition(urls.begin(), urls.end(), [&](const std::string& url) {
    return url == working_urls_[server.gateway];
  });
  lock.unlock();
  const daemon::NodeConfig::Files& files = context_.config().member_files;
  const client::RemoteNode::FleetGateway only_that{membership_.authority, {}, server.gateway};
  DUNLIN_ASSIGN(client::Answer answer,
                client::RemoteNode::send_to_any({.url = "",
                                                 .trust = only_that,
                                                 .certificate_file = files.certificate,
                                                 .key_file = files.key},
                                                urls, request));
  lock.lock();
  working_urls_[server.gateway] = urls.front();
  return answer;
}

bool ServerLink::is_from_server(const http::Request& request) const {
  const auto sender = security::Certificate::from_der(request.client_certificate);
  return sender.ok() && servers().find(sender->node()) != nullptr;
}

Result<client::Answer> ServerLink::send_to_first(const client::Request& request) {
  return send_to(servers().servers.at(0), request);
}

// Asks the authority, or the follower that has its place on a further server.
Result<json> ServerLink::ask_socket(const std::string& method, const std::string& path,
                                    const json& body) const {
  const daemon::NodeConfig& config = context_.config();
  const client::Request request{
      method, path, body.is_null() ? "" : body.dump(), {}, context_.stopping()};
  client::Answer answer;
  DUNLIN_TRY(
      client::socket_transport(config.issuer + config.follower, "the service dunlin-authority")(
          request, answer, [] { return true; }));
  return client::object_in(answer);
}

// The node hears the list back from the broker, and passes it on to its cells.
Result<void> ServerLink::adopt_list(const std::string& text) {
  DUNLIN_ASSIGN(const ServerList list, security::read_server_list(text));
  std::unique_lock lock(mutex_);
  if (list.version <= published_) return {};
  lock.unlock();
  DUNLIN_TRY(security::install(list, context_.config().database.data_dir));
  DUNLIN_TRY(context_.control_channel().publish(node::servers_topic(fleet_, kBackboneName),
                                                as_bytes(text), {.qos = 1, .retain = true}));
  lock.lock();
  published_ = std::max(published_, list.version);
  return {};
}

// Takes the list and our certificate from the answer to a sync. New hosts need a reload.
Result<void> ServerLink::adopt(const json& answer) {
  DUNLIN_TRY(adopt_list(text_of(answer, "servers")));
  security::Membership next = membership_;
  DUNLIN_ASSIGN(next.certificate, security::Certificate::from_pem(text_of(answer, "certificate")));
  const security::Certificate& own = membership_.certificate;
  if (next.certificate.hosts() == own.hosts() || next.certificate.node() != self_ ||
      next.certificate.validity().until <= own.validity().until)
    return {};
  DUNLIN_TRY(verify(next.certificate, membership_.authority, std::nullopt));
  DUNLIN_TRY(security::write_private_file(context_.config().member_files.certificate,
                                          next.certificate.to_pem()));
  telemetry::info("certificate_renewed", {{"hosts", joined(next.certificate.hosts())}});
  ::kill(::getpid(), SIGHUP);
  return {};
}

// ---- all gateways ----

Result<json> ServerLink::describe(const http::Request&) {
  const ServerList list = servers();
  const node::NodeReport report =
      api::in_service(context_.node().gaps_report(), context_.log_path());
  json answer{{"version", list.version},
              {"servers", json::array()},
              {"devices", 0},
              {"outdated", json::array()}};
  for (const Server& each : list.servers) {
    const auto found =
        std::ranges::find(report.nodes, each.gateway, &replication::NodeStatus::node);
    const bool known = found != report.nodes.end();
    const bool up = each.gateway == self_ || (known && found->state == replication::PeerState::up);
    const std::lock_guard lock(mutex_);
    answer["servers"].push_back({{"node", each.gateway.to_string()},
                                 {"name", known ? found->name : ""},
                                 {"state", !up                              ? "down"
                                           : unreachable_[each.gateway] > 0 ? "unreachable"
                                                                            : "up"},
                                 {"hosts", each.hosts},
                                 {"broker_port", each.broker_port},
                                 {"https_port", each.https_port}});
  }
  int devices = 0;
  for (const replication::NodeStatus& each : report.nodes) {
    if (!needs_list(each, list)) continue;
    devices += 1;
    if (const UtcMicros version = known_version(each); version < list.version)
      answer["outdated"].push_back({{"name", each.name}, {"version", version}});
  }
  answer["devices"] = devices;
  answer["microcontrollers"] = std::ranges::count_if(
      report.nodes, [](const auto& each) { return !each.revoked && is_micro(each); });
  return answer;
}

void ServerLink::show_unaware_devices(const ServerList& list) {
  constexpr std::size_t kNamesMax = 5;
  if (list.version <= 1 || steady_now() < review_at_) return;
  const json now = describe({}).value();
  review_at_ = steady_now() + seconds(5) + 10 * node::routine_pause(now.at("devices"));
  std::vector<std::string> names;
  for (const json& each : now.at("outdated")) names.push_back(each.at("name"));
  if (names.empty()) return context_.problems().clear("servers");
  const std::size_t all = names.size();
  if (all > kNamesMax) {
    names.resize(kNamesMax);
    names.push_back("and " + std::to_string(all - kNamesMax) + " more");
  }
  context_.problems().set(
      "servers",
      make_problem("servers_unknown",
                   "These devices still depend on the former addresses of the servers: " +
                       joined(names) + ".",
                   {.since = list.version}));
}

bool ServerLink::is_bridged(const NodeId& server) {
  const std::lock_guard lock(mutex_);
  return bridged_.contains(server) && bridged_.at(server);
}

// No will crosses a broken bridge, and a restored one brings outdated Hellos. So the node connects
// anew after each change, and then counts only those peers that speak.
void ServerLink::watch_bridges() {
  node::ControlChannel& channel = context_.control_channel();
  channel.subscribe(
      node::bridge_topics(fleet_) + "+", [this](std::string_view topic, ByteView payload) {
        const Result<NodeId> server = NodeId::from_string(topic.substr(topic.rfind('/') + 1));
        const bool up = as_text(payload) == "1";
        const std::lock_guard lock(mutex_);
        if (!server.ok() || bridged_.size() > 1000) return;
        if (std::exchange(bridged_[*server], up) == up) return;
        reconnect_at_ = steady_now() + seconds(1);
        asked_to_sync_ = asked_to_sync_ || *server == self_;
      });
  channel.subscribe(node::sync_topic(fleet_), [this](std::string_view, ByteView payload) {
    const std::lock_guard lock(mutex_);
    asked_to_sync_ = asked_to_sync_ || as_text(payload) == self_.to_string();
  });
}

void ServerLink::watch(const std::stop_token& stop) {
  do {
    const ServerList list = servers();
    if (list.servers.size() > 1 && !std::exchange(subscribed_, true)) watch_bridges();
    std::unique_lock lock(mutex_);
    const bool reconnects = reconnect_at_ && steady_now() >= *reconnect_at_;
    if (reconnects) reconnect_at_.reset();
    lock.unlock();
    if (reconnects) {
      telemetry::info("bridge_changed");
      context_.control_channel().reconnect();
    }
    // AuthorityLink reports an authority that does not answer.
    if (!context_.config().issuer.empty()) (void)lead(list);
    show_unaware_devices(list);
  } while (pause(stop, seconds(1)));
}

// ---- the first server ----

Result<void> ServerLink::lead(const ServerList& list) {
  DUNLIN_ASSIGN(const json stamped, ask_socket("GET", kStampPath));
  const std::string stamp = text_of(stamped, "stamp");
  if (stamp != own_stamp_) {
    const Result<json> answer = ask_socket("POST", kSyncPath, {{"gateway", self_.to_string()}});
    // An authority without `dunlin server` refuses this request.
    if (!answer.ok() && answer.error().code != Errc::untrusted) return answer.error();
    if (answer.ok()) DUNLIN_TRY(adopt(*answer));
    own_stamp_ = stamp;
  }
  if (list.servers.size() < 2 || context_.find<feature::ServerCopies>()->recovering) return {};
  DUNLIN_ASSIGN(const json copy, credentials_.sign());
  const std::string state = stamp + text_of(copy, "signature");
  for (const Server& each : list.servers) {
    std::unique_lock lock(mutex_);
    const bool behind = each.gateway != self_ && handed_out_[each.gateway] != state;
    lock.unlock();
    if (behind && is_bridged(each.gateway))
      (void)context_.control_channel().publish(node::sync_topic(fleet_),
                                               as_bytes(each.gateway.to_string()), {});
  }
  return {};
}

Result<json> ServerLink::answer_sync(const http::Request& request) {
  if (context_.config().issuer.empty()) return {Errc::not_found, "this is not the first server"};
  const auto sender = security::Certificate::from_der(request.client_certificate);
  if (!sender.ok() || !sender->member() || sender->member()->role != "gateway" ||
      sender->node() == self_)
    return {Errc::untrusted, "only the gateway of a further server may ask this"};
  if (context_.node().revoked(sender->node()))
    return {Errc::revoked, "this server is revoked, and has closed its broker"};
  json body = parse_json(request.body);
  if (!body.is_object()) return {Errc::malformed, "the body must be a JSON object"};
  const json returned = std::exchange(body["credentials"], nullptr);
  body["gateway"] = sender->node().to_string();
  DUNLIN_ASSIGN(const json stamped, ask_socket("GET", kStampPath));
  // The authority refuses every gateway that is not a server's.
  Result<json> said = ask_socket("POST", kSyncPath, body);
  // Our copy of the list lags behind a join, so a server is unknown only if the authority refuses
  // it.
  if (!said.ok() && said.error().code == Errc::untrusted && !body.contains("token") &&
      sender->member()->manages && !is_from_server(request)) {
    const std::lock_guard lock(mutex_);
    unlisted_ = {sender->member()->name, steady_now()};
  }
  DUNLIN_ASSIGN(json answer, std::move(said));
  if (body.contains("token")) {  // `dunlin server --join` needs no credentials
    const std::lock_guard lock(mutex_);
    unlisted_ = {};
    return answer;
  }
  DUNLIN_TRY(credentials_.take_back(returned));
  // We do not know yet whether this server is revoked, so it gets no credentials.
  if (context_.find<feature::ServerCopies>()->recovering) {
    answer["recovering"] = true;
    const std::lock_guard lock(mutex_);
    if (returned.is_object()) returned_.insert(sender->node());
    return answer;
  }
  DUNLIN_ASSIGN(const json copy, credentials_.sign());
  if (text_of(copy, "signature") != text_of(body, "installed")) answer["credentials"] = copy;
  const std::lock_guard lock(mutex_);
  handed_out_[sender->node()] = text_of(stamped, "stamp") + text_of(copy, "signature");
  return answer;
}

bool ServerLink::has_returned_copy(const NodeId& server) {
  const std::lock_guard lock(mutex_);
  return returned_.contains(server);
}

void ServerLink::show_unusable_servers(const ServerList& list) {
  constexpr int kFailuresTolerated = 2;
  std::vector<Problem> problems;
  std::unique_lock lock(mutex_);
  for (const Server& each : list.servers) {
    if (unreachable_[each.gateway] <= kFailuresTolerated) continue;
    problems.push_back(make_problem("server_unusable",
                                    "Devices cannot turn to this server, because it does not "
                                    "answer at " +
                                        joined(each.hosts, " or ") + ".",
                                    {.node = each.gateway}));
  }
  if (!unlisted_.first.empty() && steady_now() < unlisted_.second + seconds(60)) {
    problems.push_back(make_problem(
        "server_unusable",
        "The server " + foreign_text(unlisted_.first) +
            " is newer than the restored backup, so its devices and revocations are missing here.",
        {.advice = "Run `dunlin server --join TOKEN` there again, with a new token."}));
  }
  lock.unlock();
  context_.problems().set("unusable servers", std::move(problems));
}

// A further server dials the first one. If that has moved meanwhile, it must say where it is now.
// The same request also shows whether the hosts of a further server are right.
void ServerLink::find_lost_servers(const std::stop_token& stop) {
  std::map<NodeId, UtcMicros> delivered;  // the version of the list
  while (pause(stop, seconds(5))) {
    const ServerList list = servers();
    for (const Server& each : list.servers) {
      const bool bridged = is_bridged(each.gateway);
      if (each.gateway == self_ || (bridged && delivered[each.gateway] == list.version)) continue;
      const json body{{"servers", write_server_list(list)}};
      const Server other = without_own_name(each, list.find(self_));
      const bool reached = send_to(other, {"POST", "/v1/servers", body.dump(), {}, stop}).ok();
      if (reached) delivered[each.gateway] = list.version;
      const std::lock_guard lock(mutex_);
      unreachable_[each.gateway] = bridged && !reached ? unreachable_[each.gateway] + 1 : 0;
    }
    show_unusable_servers(list);
  }
}

// ---- a further server ----

Result<json> ServerLink::take_list(const http::Request& request) {
  const UtcMicros before = servers().version;
  const json body = parse_json(request.body);
  const Result<void> adopted = adopt_list(text_of(body, "servers"));
  if (!adopted.ok() && adopted.error().code == Errc::bad_signature)
    return {Errc::untrusted, "the fleet's authority has not signed this list"};
  DUNLIN_TRY(adopted);
  const bool news = servers().version != before;
  const std::lock_guard lock(mutex_);
  asked_to_sync_ = asked_to_sync_ || news;
  return json::object();
}

// A revoked server must take no readings that the fleet would never get. It also learns of no
// removed user, and would report all devices as missing.
Result<void> ServerLink::retire() {
  constexpr char kNone[] = "none";
  DUNLIN_TRY(ask_socket("DELETE", kSyncPath));
  if (installed_ == kNone) return {};
  const json nothing{{"users", ""}, {"tokens", ""}, {"channels", "{}"}};
  DUNLIN_TRY(credentials_.install({{"items", nothing.dump()}}));
  installed_ = kNone;
  return {};
}

Result<void> ServerLink::sync(const std::stop_token& stop) {
  DUNLIN_ASSIGN(json registration, ask_socket("GET", kSyncPath));
  registration["installed"] = installed_;
  const auto ask = [&]() -> Result<json> {
    DUNLIN_ASSIGN(const client::Answer sent,
                  send_to_first({"POST", kSyncPath, registration.dump(), {}, stop}));
    Result<json> said = client::object_in(sent);
    if (!said.ok() && said.error().code == Errc::revoked) DUNLIN_TRY(retire());
    return said;
  };
  DUNLIN_ASSIGN(json answer, ask());
  // An older version means that the first server was restored, and has given up waiting for us.
  const json own = credentials_.last();
  const bool outdated =
      answer.contains("credentials") &&
      SharedCredentials::version_of(answer["credentials"]) < SharedCredentials::version_of(own);
  if (outdated || answer.contains("recovering")) {
    const bool fits = own.is_object() && own.dump().size() < kReturnedBytesMax;
    registration["credentials"] = fits ? own : json::object();
    DUNLIN_ASSIGN(answer, ask());
  }
  if (const json copy = std::exchange(answer["credentials"], nullptr); copy.is_object()) {
    installed_.clear();
    DUNLIN_TRY(credentials_.install(copy));
    installed_ = text_of(copy, "signature");
  }
  answer["bridged"] = is_bridged(self_);
  // The list goes first, because the follower may restart the broker.
  const Result<void> adopted = adopt(answer);
  DUNLIN_TRY(ask_socket("POST", kSyncPath, answer));
  // A new access list may lack a revoked device.
  if (parse_json(text_of(answer, "answer")).contains("rights"))
    feature::update_backups_soon(context_);
  return adopted;
}

void ServerLink::follow(const std::stop_token& stop) {
  constexpr int kFailuresTolerated = 5;
  std::string synced;  // our own entry at the last attempt
  Instant due{};
  int failures = 0;
  do {
    const Result<json> stamped = ask_socket("GET", kStampPath);
    const std::string entry = stamped.ok() ? text_of(*stamped, "stamp") : synced;
    std::unique_lock lock(mutex_);
    const bool asked = std::exchange(asked_to_sync_, false) && failures == 0;
    lock.unlock();
    if (std::exchange(synced, entry) == entry && !asked && steady_now() < due) continue;
    const Result<void> done = sync(stop);
    due = steady_now() + seconds(!done.ok() ? 3 : is_bridged(self_) ? 300 : 30);
    failures = done.ok() ? 0 : failures + 1;
    // The status already names a first server that is down.
    const bool away = !done.ok() && done.error().code == Errc::not_connected && stamped.ok() &&
                      !is_bridged(self_);
    if (done.ok() || away) context_.problems().clear("first server");
    if (failures <= kFailuresTolerated || away) continue;
    context_.problems().set(
        "first server",
        make_problem("authority_failing",
                     "This server gets no new devices, revocations or users from the first one: " +
                         foreign_text(done.error().context, 400) + "."));
  } while (pause(stop, std::chrono::milliseconds(500)));
}

}  // namespace dunlin::gateway
