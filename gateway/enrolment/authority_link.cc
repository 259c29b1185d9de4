#include "gateway/enrolment/authority_link.h"

#include <unistd.h>

#include <condition_variable>
#include <utility>

#include "common/api/audit.h"
#include "common/api/request_body.h"
#include "common/api/status/replaced_nodes.h"
#include "common/base/data_files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/feature/credential_backups.h"
#include "common/fleet/fleet_tables.h"
#include "common/fleet/restore_times.h"
#include "common/http/deferred.h"
#include "common/http/json_text.h"
#include "common/node/control_channel.h"
#include "common/node/history_topic.h"
#include "common/node/peer_state.h"
#include "common/storage/sqlite.h"

namespace dunlin::gateway {

namespace {

using nlohmann::json;

constexpr std::size_t kEnrolmentBytesMax = 16 * 1024;
constexpr int kRelayThreads = 3, kQueuedEnrolmentsMax = 512;
constexpr std::size_t kReportsEachSecond = 32;  // the broker repeats those that we drop

// Describes the gateways and one device as GET /v1/nodes does, as far as a revocation needs it.
json nodes_for_revocation(const node::NodeReport& report, const NodeId& device) {
  json nodes = json::array();
  for (const replication::NodeStatus& each : report.nodes) {
    if (each.node != device && each.role != Role::gateway) continue;
    json logs = json::array();
    for (const replication::LogStatus& log : each.logs) {
      if (each.node != device) break;
      logs.push_back({{"epoch", epoch_text(log.log.epoch)},
                      {"track", log.log.track.value},
                      {"proven", log.proven},
                      {"proven_hash", to_hex(log.proven_hash)}});
      for (const auto& [last, hash] : log.before_gaps)
        logs.back()["before_gaps"].push_back({{"proven", last}, {"proven_hash", to_hex(hash)}});
    }
    nodes.push_back({{"node", each.node.to_string()},
                     {"state", each.state == replication::PeerState::up ? "up" : "down"},
                     {"logs", std::move(logs)}});
  }
  return nodes;
}

// Returns the name of a renamed device, and else the one that the authority knows.
std::string given_name(const series::Replacements& devices, const NodeId& node,
                       const std::string& certified) {
  const std::string present = devices.present(node.to_string());
  return devices.renamed.contains(present) ? devices.names.at(present) : certified;
}

std::optional<RefusedDevice::Original> original_in(const json& device, const char* key,
                                                   const series::Replacements& devices) {
  const json original = device.value(key, json());
  const Result<NodeId> node = NodeId::from_string(text_of(original, "node"));
  if (!node.ok()) return std::nullopt;
  return RefusedDevice::Original{*node, given_name(devices, *node, text_of(original, "name")),
                                 original.value("revoked", false)};
}

Error may_not_replace() {
  return {Errc::untrusted, "only a gateway with the right to manage devices can replace one"};
}

http::Response with_retry_after(http::Response response) {
  if (response.status == 429) response.headers.emplace_back("Retry-After", "5");
  return response;
}

}  // namespace

AuthorityLink::AuthorityLink(Context& context, std::optional<security::Membership> membership,
                             std::string own_url, ServerLink* servers)
    : context_(context),
      membership_(std::move(membership)),
      own_url_(std::move(own_url)),
      servers_(servers) {
  const bool relays = !context.config().issuer.empty() || !context.config().follower.empty();
  for (int n = 0; n < kRelayThreads && relays; ++n) {
    threads_.emplace_back([this] {
      while (const auto job = waiting_.pop()) {
        job->run();
        waiting_.done(*job);
      }
    });
  }
  if (!membership_) return;
  threads_.emplace_back([this] { watch(); });
  if (context.config().database.broker_url.empty()) return;
  topic_ = node::history_topics(context.config().database.fleet) +
           membership_->certificate.node().to_string() + "/refused";
  context.control_channel().subscribe(topic_, [this](std::string_view, ByteView payload) {
    const std::lock_guard lock(mutex_);
    if (reports_.size() < kReportsEachSecond && payload.size() <= kEnrolmentBytesMax)
      reports_.emplace_back(payload.begin(), payload.end());
  });
}

AuthorityLink::~AuthorityLink() {
  if (!topic_.empty()) context_.control_channel().subscribe(topic_, {});
  stop_.request_stop();
  waiting_.close();
  threads_.clear();
}

Result<client::Answer> AuthorityLink::send(client::Request request) const {
  const std::string& path = context_.config().issuer;
  if (const std::string& first = context_.config().first_server; path.empty() && !first.empty())
    return Error{Errc::not_found, "only the first server adds and revokes devices; use " + first,
                 "no_authority"};
  if (path.empty())
    return Error{Errc::not_found,
                 "this gateway does not have the fleet's authority; use the one that `dunlin "
                 "server` has set up, or run the command where the fleet's folder is",
                 "no_authority"};
  request.stop = context_.stopping();
  client::Answer answer;
  if (client::socket_transport(path, "")(request, answer, [] { return true; }).ok()) return answer;
  return Error{Errc::not_connected, "the fleet's authority does not answer", "issuer_not_reached"};
}

AuthorityLink::Answer AuthorityLink::call(const http::Request& request, json body) const {
  body["by"] = request.user;
  body["gateway"] = own_url_;
  const std::string text =
      request.method == "POST" ? body.dump(-1, ' ', false, json::error_handler_t::replace) : "";
  DUNLIN_ASSIGN(const client::Answer answer, send({request.method, request.path, text}));
  return client::object_in(answer);
}

// ---- devices ----

http::Response AuthorityLink::enrol(const http::Request& request) {
  if (request.body.size() > kEnrolmentBytesMax)
    return http::problem({Errc::too_large, "the request is too large"});
  if (queued_ >= kQueuedEnrolmentsMax)
    return with_retry_after(
        http::problem(503, http::kBusy, "Busy", "too many devices ask at once"));
  std::string sender = request.client_certificate.empty()
                           ? to_hex(as_bytes(request.client_address))
                           : to_hex(sha256(request.client_certificate));
  // The failures of one client of a further server must not hold up its other clients.
  if (const std::string client = request.header("dunlin-client");
      !client.empty() && servers_ != nullptr && servers_->is_from_server(request))
    sender = to_hex(sha256(as_bytes(sender + client)));
  const auto deferred = std::make_shared<http::Deferred>();
  const auto job = [this, deferred, sender, body = request.body] {
    queued_ -= 1;
    if (deferred->cancelled().stop_requested()) return;
    http::Response head = with_retry_after(relay(body, sender));
    std::string text = std::exchange(head.body, {});
    deferred->begin(std::move(head));
    deferred->end(std::move(text));
  };
  queued_ += 1;
  waiting_.push({sender, job});
  return {.deferred = deferred};
}

http::Response AuthorityLink::relay(const std::string& body, const std::string& sender) {
  if (!context_.config().follower.empty()) {
    Result<client::Answer> passed = servers_->send_to_first(
        {"POST", "/v1/enrol", body, {{"Dunlin-Client", sender}}, context_.stopping()});
    if (passed.ok()) return {passed->status, passed->headers["content-type"], passed->body};
    return http::problem(503, "first_server_not_reached", "No issuer",
                         "the first server, which admits devices, does not answer");
  }
  (void)send_names("");  // watch() reports an authority that does not answer
  Result<client::Answer> answer = send({"POST", "/v1/enrol", body, {{"Dunlin-Client", sender}}});
  if (!answer.ok())
    return http::problem(503, answer.error().reason, "No issuer", answer.error().context);
  http::Response response{answer->status, answer->headers["content-type"], answer->body};
  json parsed = parse_json(answer->body);
  if (!parsed.contains("device")) return response;
  const json device = std::move(parsed["device"]);
  parsed.erase("device");
  response.body = parsed.dump() + "\n";
  const Result<NodeId> node = NodeId::from_string(text_of(device, "node"));
  if (!node.ok()) return response;
  if (text_of(parsed, "code") == "dismissed") {
    refused_.remove(*node);
  } else if (response.status != 200) {
    const series::Replacements devices = api::replacements_of(context_.log_path());
    refused_.add({*node, given_name(devices, *node, text_of(device, "name")),
                  text_of(parsed, "code"), text_of(parsed, "detail"), text_of(device, "token"),
                  device.value("may_readmit", false), body, utc_now(),
                  original_in(device, "original", devices), text_of(device, "serial"),
                  original_in(device, "board_of", devices)});
  } else if (const Result<void> done = welcome(*node, device); !done.ok()) {
    // The device asks again, so it never runs without the history that it should continue.
    return http::problem(
        {Errc::backpressure, "cannot record the replacement: " + done.error().context});
  }
  show_refusals();
  return response;
}

Result<void> AuthorityLink::welcome(const NodeId& node, const json& device) {
  refused_.remove(node);
  const std::string name = text_of(device, "name"), user = text_of(device, "by");
  if (device.value("joined", false))
    api::record_change(context_,
                       {"member", "joined", name, "with the token " + text_of(device, "token"),
                        node.to_string(), user});
  const std::string old = text_of(device, "replaces");
  if (old.empty()) return {};
  const series::Replacements replaced = api::replacements_of(context_.log_path());
  if (replaced.present(old) != old) return {};
  DUNLIN_ASSIGN(const NodeId old_node, NodeId::from_string(old));
  return fleet::PlanWriter{*context_.tables(), user, utc_now()}.replace_board(
      old_node, node, replaced.name_of(old, name));
}

// ---- administrators ----

AuthorityLink::Answer AuthorityLink::list_tokens(const http::Request& request) {
  return call(request);
}

AuthorityLink::Answer AuthorityLink::add_token(const http::Request& request) {
  const std::vector<std::string>& cells = context_.config().database.cells;
  api::Body body(request);
  const auto name = body.get<std::string>("name", "");
  auto cell = body.get<std::string>("cell", "");
  if (cell.empty()) cell = cells.empty() ? "default" : cells.front();
  const double uses = body.number("uses", 1, 1'000'000);
  body.require(uses == std::floor(uses), "uses must be a whole number");
  const auto expires = body.get<std::string>("expires", "24h");
  DUNLIN_TRY(body.check());
  const auto count = static_cast<std::int64_t>(uses);
  DUNLIN_TRY(send_names(""));
  DUNLIN_ASSIGN(
      json made,
      call(request, {{"name", name}, {"cell", cell}, {"uses", count}, {"expires", expires}}));
  const std::string whom = !name.empty() ? name
                           : count == 0  ? "any number of devices"
                                         : count_of(count, "device");
  api::record_change(context_,
                     {"join_token", "added", text_of(made, "id"), whom, "", request.user});
  return made;
}

AuthorityLink::Answer AuthorityLink::remove_token(const http::Request& request) {
  const std::string id = request.path.substr(request.path.rfind('/') + 1);
  DUNLIN_TRY(call({.method = "DELETE", .path = "/v1/join-tokens/" + client::escaped(id)}));
  api::record_change(context_, {"join_token", "removed", id, "", "", request.user});
  return json();
}

Result<void> AuthorityLink::remove_tokens_of(const std::string& person, const std::string& user) {
  DUNLIN_ASSIGN(json list, call({.method = "GET", .path = "/v1/join-tokens"}));
  for (const json& each : list["tokens"]) {
    if (text_of(each, "by") == person)
      DUNLIN_TRY(remove_token({.path = text_of(each, "id"), .user = user}));
  }
  return {};
}

AuthorityLink::Answer AuthorityLink::revoke(const http::Request& request) {
  const bool replaces = request.path == "/v1/members/replace";
  api::Body body(request);
  const auto given = body.get<std::string>("node");
  const bool invalidates = !replaces && body.get<bool>("invalidate_all", false);
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(given));
  const std::string id = node.to_string();
  if (replaces && membership_ && !membership_->certificate.member()->may_manage())
    return may_not_replace();
  if (replaces && api::replacements_of(context_.log_path()).present(id) != id)
    return {Errc::exists, "the device was replaced already; replace its successor"};
  std::string evidence;
  for (const RefusedDevice& each : refused_.all()) {
    if (each.node == node) evidence = each.evidence;
  }
  DUNLIN_ASSIGN(json done,
                call(request, {{"node", id},
                               {"evidence", evidence},
                               {"invalidate_all", invalidates},
                               {"nodes", nodes_for_revocation(context_.node().report(), node)}}));
  const std::string name =
      given_name(api::replacements_of(context_.log_path()), node, text_of(done, "name"));
  done["name"] = name;
  api::record_change(context_, {"revocation", "revoked", name, "", id, request.user});
  if (replaces) api::record_change(context_, {"member", "replaced", name, "", id, request.user});
  feature::update_backups_now(context_);
  return done;
}

AuthorityLink::Answer AuthorityLink::readmit(const http::Request& request) {
  api::Body body(request);
  const auto id = body.get<std::string>("node");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(id));
  // An authority from an older backup has forgotten the later revocations.
  if (context_.node().revoked(node))
    return {Errc::revoked, id + " was revoked, and needs a new key"};
  std::string evidence;
  for (const RefusedDevice& each : refused_.all()) {
    if (each.node != node) continue;
    if (each.original) return {Errc::untrusted, "this is a copy; use `dunlin device approve`"};
    if (!each.may_readmit)
      return {Errc::untrusted, "a gateway cannot let this device in. " + each.explanation()};
    evidence = each.evidence;
  }
  DUNLIN_ASSIGN(const json done, call(request, {{"node", id}, {"evidence", evidence}}));
  refused_.remove(node);
  show_refusals();
  api::record_change(context_, {"member", "readmitted", text_of(done, "name"), "", node.to_string(),
                                request.user});
  return json();
}

AuthorityLink::Answer AuthorityLink::approve(const http::Request& request) {
  api::Body body(request);
  const auto id = body.get<std::string>("node"), decision = body.get<std::string>("as");
  auto name = body.get<std::string>("name", "");
  const auto replaces = body.get<std::string>("replaces", "");
  const bool confirmed = body.get<bool>("confirm", false);
  body.require(decision == "new" || decision == "replacement" || decision == "dismissed",
               "\"as\" must be new, replacement or dismissed");
  body.require(name.empty() || decision == "new", "only a new device takes a name");
  body.require(replaces.empty() || decision == "replacement", "only a replacement replaces");
  DUNLIN_TRY(body.check());
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(id));
  for (const RefusedDevice& each : refused_.all()) {
    if (each.node != node || !each.original) continue;
    if (name.empty() && decision == "new") name = each.name;
    const RefusedDevice::Original& replaced =
        each.board_of && each.board_of->node.to_string() == replaces ? *each.board_of
                                                                     : *each.original;
    if (!replaces.empty() && replaced.node.to_string() != replaces)
      return {Errc::invalid_argument, "a copy replaces its original, or the device of its board"};
    Answer done = decision == "dismissed" ? dismiss_copy(request, each)
                                          : admit_copy(request, each, replaced, name, confirmed);
    show_refusals();
    return done;
  }
  return {Errc::not_found, "no copy with this id waits for approval"};
}

AuthorityLink::Answer AuthorityLink::admit_copy(const http::Request& request,
                                                const RefusedDevice& copy,
                                                const RefusedDevice::Original& replaced,
                                                const std::string& name, bool confirmed) {
  const bool replaces = name.empty();
  if (replaces && membership_ && !membership_->certificate.member()->may_manage())
    return may_not_replace();
  const series::Replacements devices = api::replacements_of(context_.log_path());
  const std::string id = copy.node.to_string(), board = devices.present(replaced.node.to_string());
  const std::string former = given_name(devices, replaced.node, replaced.name);
  DUNLIN_ASSIGN(const NodeId old, NodeId::from_string(board));
  const node::NodeReport report = context_.node().report();
  std::string warnings;
  if (copy.original->revoked || context_.node().revoked(copy.original->node))
    warnings = " The key on this card is revoked, so the card may be stolen.";
  if (replaces && copy.board_of && copy.board_of->node != replaced.node)
    warnings += " The card is in the board of " + copy.board_of->name + ", but this revokes " +
                former + " for good. To continue " + copy.board_of->name +
                ", run `dunlin device approve " + copy.board_of->name + " --replacement`.";
  for (const replication::NodeStatus& each : report.nodes) {
    if (replaces && each.node == old && !each.revoked && !node::is_away(each))
      warnings += " The device " + former + " is online, and a replacement revokes it for good.";
  }
  if (!warnings.empty() && !confirmed)
    return Error{Errc::exists, warnings.substr(1), "needs_confirmation"};
  DUNLIN_ASSIGN(json done, call(request, {{"as", replaces ? "replacement" : "new"},
                                          {"evidence", copy.evidence},
                                          {"name", name},
                                          {"replaces", board},
                                          {"nodes", nodes_for_revocation(report, old)}}));
  if (replaces) {
    api::record_change(context_, {"revocation", "revoked", former, "", board, request.user});
    feature::update_backups_now(context_);
    done["replaces"] = board;
    done["by"] = request.user;
  }
  api::record_change(
      context_, {"member", "approved", text_of(done, "name"),
                 (replaces ? "as the replacement of " : "as a new device, copied from ") + former,
                 id, request.user});
  // If this fails, relay() tries again before the copy gets its certificate.
  DUNLIN_TRY(welcome(copy.node, done));
  return json();
}

AuthorityLink::Answer AuthorityLink::dismiss_copy(const http::Request& request,
                                                  const RefusedDevice& copy) {
  DUNLIN_ASSIGN(const json done, call(request, {{"as", "dismissed"}, {"evidence", copy.evidence}}));
  refused_.remove(copy.node);
  for (const RefusedDevice& each : refused_.all()) {
    if (done.value("all", false) && each.original && each.original->node == copy.original->node)
      refused_.remove(each.node);
  }
  api::record_change(context_, {"member", "dismissed", copy.original->name, "",
                                copy.original->node.to_string(), request.user});
  return json();
}

// ---- the status ----

AuthorityLink::Answer AuthorityLink::list_refusals(const http::Request&) {
  json list = json::array();
  for (const RefusedDevice& each : refused_.all()) {
    list.push_back({{"node", each.node.to_string()},
                    {"name", each.name},
                    {"reason", each.reason},
                    {"detail", each.explanation()},
                    {"time", utc_second_text(each.time)},
                    {"may_readmit", each.may_readmit}});
    if (!each.original) continue;
    list.back()["serial"] = each.serial;
    if (each.board_of)
      list.back()["board_of"] = {{"node", each.board_of->node.to_string()},
                                 {"name", each.board_of->name}};
    list.back()["original"] = {{"node", each.original->node.to_string()},
                               {"name", each.original->name},
                               {"revoked", each.original->revoked}};
  }
  return json{{"refusals", std::move(list)}};
}

void AuthorityLink::show_refusals() {
  const std::lock_guard lock(mutex_);
  context_.problems().set("refused devices", refused_.problems());
}

// The report has the reason, a line break, and the certificate
// (gateway/server/broker/mosquitto_plugin.cc).
void AuthorityLink::note_broker_refusal(const std::string& report) {
  const std::string_view der = std::string_view(report).substr(report.find('\n') + 1);
  const auto shown = security::Certificate::from_der(as_bytes(der));
  if (!shown.ok() || !verify(*shown, membership_->authority, std::nullopt).ok()) return;
  const security::Member& member = *shown->member();
  if (!member.is_agent() && member.role != "gateway") return;
  const bool revoked = context_.node().revoked(shown->node());
  refused_.add(
      {.node = shown->node(),
       .name = given_name(api::replacements_of(context_.log_path()), shown->node(), member.name),
       .reason = revoked                           ? "revoked"
                 : report.starts_with("expired\n") ? "expired"
                                                   : "unknown",
       .may_readmit = !revoked && member.role == "agent" && !context_.config().issuer.empty(),
       .evidence = json{{"certificate", shown->to_pem()}}.dump(),
       .time = utc_now()});
}

Result<void> AuthorityLink::return_log(const std::string& run) {
  constexpr std::size_t kBatchBytes = 32 * 1024;  // the authority is locked during a batch
  const std::string of_authority =
      " WHERE node = x'" + membership_->authority.node().to_string() + "'";
  std::string state = run;
  std::vector<json> batches;
  {
    DUNLIN_ASSIGN(auto db, storage::Connection::open(context_.log_path(), SQLITE_OPEN_READONLY));
    DUNLIN_ASSIGN(auto logs, db.prepare("SELECT state FROM logs" + of_authority));
    DUNLIN_FOR_EACH_ROW(logs) {
      state += to_hex(logs.blob(0));
    }
    if (state == returned_) return {};
    DUNLIN_ASSIGN(auto rows,
                  db.prepare("SELECT body FROM segments WHERE log IN (SELECT id FROM logs" +
                             of_authority + ") ORDER BY log, first"));
    std::size_t bytes = 0;
    DUNLIN_FOR_EACH_ROW(rows) {
      if (bytes >= batches.size() * kBatchBytes) batches.emplace_back();
      bytes += rows.blob(0).size();
      batches.back()["segments"].push_back(to_hex(rows.blob(0)));
    }
  }
  for (const json& each : batches)
    DUNLIN_TRY(call({.method = "POST", .path = "/v1/members/log"}, each));
  returned_ = state;
  // This covers the revocations that no client of ours has asked for, and those just returned.
  feature::update_backups_soon(context_);
  return {};
}

Result<void> AuthorityLink::send_names(const std::string& run) {
  const std::lock_guard lock(names_mutex_);
  // A gateway that builds its tables anew must not take the authority's names away.
  const series::Replacements devices = api::replacements_of(context_.log_path());
  if (devices.owners.empty()) return {};
  json names = json::array();
  for (const auto& [name, node] : devices.owners)
    names.push_back({{"name", name}, {"node", node}, {"shown", devices.names.at(node) == name}});
  const std::string state =
      to_hex(sha256(as_bytes(names.dump(-1, ' ', false, json::error_handler_t::replace))));
  if (names_sent_.starts_with(state) && names_sent_.ends_with(run)) return {};
  DUNLIN_TRY(call({.method = "POST", .path = "/v1/members/names"}, {{"names", names}}));
  names_sent_ = state + run;
  return {};
}

// We have such a device's logs from a further server, which has also brought us all revocations.
void AuthorityLink::readmit_known(const node::NodeReport& report) {
  if (servers_->servers().servers.size() < 2) return;
  for (const RefusedDevice& each : refused_.all()) {
    const auto known = std::ranges::find(report.nodes, each.node, &replication::NodeStatus::node);
    if (each.reason != "unknown" || !each.may_readmit || known == report.nodes.end() ||
        known->certified_until <= utc_now())
      continue;
    (void)readmit({.method = "POST",
                   .path = "/v1/members/readmit",
                   .body = json{{"node", each.node.to_string()}}.dump(),
                   .user = "dunlin server"});
  }
}

Result<void> AuthorityLink::recover(const std::string& run) {
  constexpr Duration kLogsCompared = std::chrono::seconds(10);  // after gateways have met
  constexpr std::size_t kBatch = 200;
  const node::NodeReport report = context_.node().report();
  // One server is not enough, because it may be revoked and hide that.
  const security::ServerList list = servers_->servers();
  std::size_t heard = 0;
  bool lacks = false;
  for (const replication::NodeStatus& each : report.nodes) {
    const bool has_spoken =
        each.state == replication::PeerState::up && servers_->has_returned_copy(each.node);
    if (each.node != report.self && list.find(each.node) != nullptr)
      heard += each.revoked || has_spoken ? 1U : 0U;
    for (const replication::LogStatus& log : each.logs)
      lacks = lacks || (log.log.track == kControlTrack && !log.missing.empty());
  }
  const bool meets = heard + 1 >= list.servers.size();
  met_at_ = meets ? std::optional(met_at_.value_or(report.now.mono)) : std::nullopt;
  if (!meets || lacks || report.now.mono < *met_at_ + kLogsCompared) return {};
  DUNLIN_TRY(return_log(run));
  std::vector<json> batches;
  {
    DUNLIN_ASSIGN(auto db, storage::Connection::open(context_.log_path(), SQLITE_OPEN_READONLY));
    DUNLIN_ASSIGN(auto rows, db.prepare("SELECT certificate FROM nodes"));
    DUNLIN_FOR_EACH_ROW(rows) {
      const auto certificate = security::Certificate::from_der(rows.blob(0));
      if (!certificate.ok() || !certificate->member()) continue;
      if (batches.empty() || batches.back().size() == kBatch) batches.emplace_back();
      batches.back().push_back(certificate->to_pem());
    }
  }
  batches.push_back(json::array());
  for (const json& each : batches)
    DUNLIN_TRY(call({.method = "POST", .path = "/v1/members/recover"}, {{"certificates", each}}));
  // The other servers have all later settings and rules, so the status need not look for lost ones.
  ::unlink((context_.config().database.data_dir + "/" + fleet::kRestoreTimesFile).c_str());
  return {};
}

void AuthorityLink::watch() {
  constexpr int kFailuresTolerated = 5;  // the authority may start after the gateway
  std::condition_variable_any never;
  Instant review_at{};
  // While the authority recovers, the broker refuses all devices, and nobody has to act.
  Instant ignore_until{};
  for (int failures = 0;;) {
    std::unique_lock lock(mutex_);
    never.wait_for(lock, stop_.get_token(), std::chrono::seconds(1), [] { return false; });
    if (stop_.stop_requested()) return;
    std::vector<std::string> reports = std::exchange(reports_, {});
    lock.unlock();
    const Answer alive = context_.config().issuer.empty()
                             ? Answer(json::object())
                             : call({.method = "GET", .path = "/healthz"});
    const bool recovers = alive.ok() && alive->value("recovering", false);
    auto& copies = *context_.find<feature::ServerCopies>();
    if (alive.ok() && !recovers && copies.recovering.exchange(false))
      ::unlink((context_.config().database.data_dir + "/" + kRecoveringFile).c_str());
    if (recovers) ignore_until = steady_now() + std::chrono::seconds(5);
    if (steady_now() < ignore_until) reports.clear();
    for (const std::string& each : reports) note_broker_refusal(each);
    if (steady_now() >= review_at && !refused_.all().empty()) {
      const node::NodeReport report = context_.node().gaps_report();
      refused_.review(
          report, [&](const NodeId& id) { return context_.node().revoked(id); }, utc_now());
      readmit_known(report);
      review_at = steady_now() + node::routine_pause(report.nodes.size());
    }
    show_refusals();
    if (context_.config().issuer.empty()) continue;
    Result<void> health =
        alive.ok() ? return_log(text_of(*alive, "run")) : Result<void>(alive.error());
    if (health.ok()) health = send_names(text_of(*alive, "run"));
    if (health.ok() && recovers) health = recover(text_of(*alive, "run"));
    failures = health.ok() ? 0 : failures + 1;
    if (health.ok()) context_.problems().clear("authority");
    if (failures <= kFailuresTolerated) continue;
    context_.problems().set(
        "authority",
        make_problem("authority_failing", "Joining, renewing or revoking does not work, because " +
                                              health.error().context + "."));
  }
}

}  // namespace dunlin::gateway
