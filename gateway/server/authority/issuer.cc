#include "gateway/server/authority/issuer.h"

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <optional>

#include "common/base/data_files.h"
#include "common/base/net/host_port.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/units.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/http/json_text.h"
#include "gateway/server/authority/card_copy.h"
#include "gateway/server/authority/further_server.h"
#include "gateway/server/authority/micro_credentials.h"
#include "gateway/server/authority/revocation.h"

namespace dunlin::server {

namespace {

using nlohmann::json;
using security::Certificate;
using security::Member;

// These bound the disk that a hostile gateway or a stolen token can fill.
constexpr std::int64_t kJoinedMembersMax = 50'000;
constexpr std::uintmax_t kRevocationBytesMax = 16 << 20;

// ---- enrolment ----

// A request for a certificate.
struct Application {
  std::string request;  // the certificate signing request, as PEM
  std::string name;
  std::vector<std::string> hosts;
  bool renews = false, has_readings = false;
  std::optional<JoinToken> token;  // set only if the proof is right
  std::string shown;               // the present certificate of a node that renews, as PEM
  std::string claim, signature;    // of the copy of a card
  // identify_applicant() sets the rest.
  Bytes public_key;
  NodeId node;
  std::optional<Certificate> former;    // ours, although members.db may lack it
  std::optional<CardCopy> copy;         // the verified claim
  bool original_revoked = false;        // refuse_copy() sets it, and the next
  std::optional<Certificate> board_of;  // another device that was approved on the copy's board

  const Certificate& original() const { return copy->original.membership.certificate; }
};

// Costs one lookup and one HMAC.
Result<Application> read_application(MemberStore& store, const std::string& body) {
  constexpr std::size_t kHostsMax = 16;
  const json read = parse_json(body);
  Application asked;
  asked.request = text_of(read, "request");
  if (asked.request.empty())
    return {Errc::malformed, "the body must be {\"request\": PEM, \"token\": ID, \"proof\": HEX}"};
  asked.shown = text_of(read, "certificate");
  asked.claim = text_of(read, "copy");
  asked.signature = text_of(read, "signature");
  asked.renews = text_of(read, "token").empty();
  if (asked.renews) return asked;
  asked.name = text_of(read, "name");
  asked.has_readings = read.contains("has_readings") && read.at("has_readings") == true;
  if (read.contains("hosts")) {
    for (const json& each : read.at("hosts")) {
      const HostPort host{each.is_string() ? each.get<std::string>() : std::string()};
      if (asked.hosts.size() == kHostsMax ||
          !security::is_gateway_url("https://" + host.bracketed()))
        return {Errc::malformed, "\"hosts\" must have up to 16 host names or addresses"};
      asked.hosts.push_back(host.host);
    }
  }
  Hash proof{};
  DUNLIN_ASSIGN(const Bytes given, from_hex(text_of(read, "proof")));
  if (given.size() != proof.size()) return {Errc::malformed, "the proof must have 32 bytes"};
  std::ranges::copy(given, proof.begin());
  DUNLIN_ASSIGN(const auto tokens, store.token_with_id(text_of(read, "token")));
  if (tokens.empty() || !security::proves(proof, tokens[0].secret,
                                          proven_text(asked.request, asked.name, asked.hosts)))
    return asked;
  asked.token = tokens[0];
  if (!tokens[0].member.name.empty()) asked.name = tokens[0].member.name;
  return asked;
}

Error not_a_member() {
  return {Errc::untrusted,
          "the authority does not know this device; let it in again, or join it with a token",
          "unknown"};
}

// Refuses strangers, who have neither a token nor a key that the authority has certified.
Result<void> identify_applicant(const std::string& folder, MemberStore& store, Application& asked) {
  if (!asked.renews && !asked.token)
    return Error{Errc::untrusted,
                 "the authority does not know this token; copy all of it, or make a new one",
                 "token_unknown"};
  DUNLIN_ASSIGN(const security::Request request, security::read_request(asked.request));
  asked.public_key = request.public_key;
  asked.node = node_id_of(request.public_key);
  DUNLIN_ASSIGN(const auto known, store.with_id(asked.node.to_string()));
  if (!known.empty()) asked.former = known[0];
  if (!asked.claim.empty()) {
    DUNLIN_ASSIGN(const Certificate authority, read_certificate(folder + "/authority.crt"));
    DUNLIN_ASSIGN(asked.copy, read_copy_claim(asked.claim, asked.signature, asked.node, authority));
    if (known.empty() && asked.renews) return {};
  }
  if (known.empty() && asked.renews) {
    const Result<Certificate> shown = Certificate::from_pem(asked.shown);
    if (!shown.ok() || shown->node() != asked.node) return not_a_member();
    DUNLIN_ASSIGN(const Certificate authority, read_certificate(folder + "/authority.crt"));
    if (!verify(*shown, authority, std::nullopt).ok()) return not_a_member();
    asked.former = *shown;
  }
  if (asked.former) asked.name = asked.former->member()->name;
  if (asked.former || !asked.token->member.name.empty()) return {};
  return check_chosen_name(asked.name);
}

Result<void> check_unrevoked(Fleet& fleet, const NodeId& node) {
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  if (!gone.contains(node)) return {};
  return {Errc::revoked,
          node.to_string() +
              " was revoked; export its unsent readings, stop it, empty its data directory, "
              "and join with a new token"};
}

// Settings and queries go by name. So a name that a device has `chosen` must also differ from those
// of revoked members, and from those that tokens have reserved.
Result<void> check_newcomer(Fleet& fleet, const std::string& name, bool chosen, UtcMicros now) {
  DUNLIN_TRY(fleet.check_not_given(name));
  DUNLIN_ASSIGN(const auto renamed, fleet.members().given(name));
  DUNLIN_ASSIGN(const auto namesakes, fleet.members().alike(name));
  DUNLIN_ASSIGN(const auto present, fleet.unrevoked(namesakes));
  DUNLIN_ASSIGN(const auto tokens, fleet.members().tokens_for(name));
  const bool reserved =
      std::ranges::any_of(tokens, [&](const JoinToken& each) { return each.is_valid(now); });
  if (!present.empty() || (chosen && (reserved || !namesakes.empty() || !renamed.empty())))
    return Error{Errc::exists,
                 "the name " + name +
                     " is taken; join with another --name, or replace that device in the console",
                 "name_taken"};
  DUNLIN_ASSIGN(const std::int64_t members, fleet.members().count());
  if (members < kJoinedMembersMax) return {};
  return Error{Errc::untrusted, "the fleet has had 50,000 members; use `dunlin device add`",
               "fleet_full"};
}

bool has_room_for_ends(const Fleet& fleet) {
  std::error_code unknown;
  return std::filesystem::file_size(log_file_in(fleet.folder()), unknown) < kRevocationBytesMax;
}

Error no_room_for_ends() {
  return {Errc::storage_full,
          "the authority's log is large; run `dunlin device revoke` at the authority"};
}

Result<Certificate> admit_newcomer(Fleet& fleet, const Application& asked, UtcMicros now,
                                   int days) {
  const JoinToken& token = *asked.token;
  DUNLIN_ASSIGN(const bool retries, fleet.members().has_used(token.id, asked.node));
  if (token.is_used_up() && !retries)
    return Error{Errc::exists, "the token is used up; make a new one", "token_used_up"};
  if (now > token.until)
    return Error{Errc::expired, "the token has expired; make a new one", "token_expired"};
  DUNLIN_TRY(check_newcomer(fleet, asked.name, token.member.name.empty(), now));
  const bool is_its_copy = asked.copy && asked.original().node().to_string() == token.replaces;
  if (!token.replaces.empty() && asked.has_readings && !is_its_copy)
    return Error{Errc::exists,
                 "this board has earlier readings, and whoever may see " + asked.name +
                     " would see them. To prevent that, erase it first: stop its agent, and empty "
                     "its data directory",
                 kHasReadings};
  Member member = token.member;
  member.fleet = fleet.name();
  member.name = asked.name;
  // Count the use first. After a crash in between, the same node can retry, but no further one.
  DUNLIN_TRY(fleet.members().add_use(token.id, asked.node));
  if (is_its_copy) {
    if (!has_room_for_ends(fleet)) return no_room_for_ends();
    const json no_report{{"nodes", json::array()}};
    DUNLIN_TRY(revoke_with_card(fleet, asked.original().node(), no_report, asked.copy->ends, now));
  }
  if (asked.copy)
    DUNLIN_TRY(fleet.members().add_copy(asked.node, token.replaces, asked.copy->serial));
  return fleet.admit(asked.public_key, member, now, days,
                     member.role == "gateway" ? asked.hosts : std::vector<std::string>());
}

// A token never changes what a member is. It only brings back an expired one of its own kind.
Result<Certificate> certify(Fleet& fleet, const Application& asked, UtcMicros now, int days) {
  DUNLIN_TRY(check_unrevoked(fleet, asked.node));
  Result<Certificate> former = fleet.member(asked.node);
  if (!former.ok() && former.error().code != Errc::not_found) return former;
  if (!former.ok() && asked.renews) return not_a_member();
  if (!former.ok()) return admit_newcomer(fleet, asked, now, days);
  const UtcMicros left = former->validity().until - now;
  if (left >= 0) {
    // An earlier attempt may have crashed before it wrote the broker's access list.
    if (!asked.renews) DUNLIN_TRY(fleet.write_rights(/*reloads_anyway=*/false));
    if (!asked.renews || left > days * kUtcDay / 3) return former;
    return fleet.renew(asked.node, now, days);
  }
  const Member& member = *former->member();
  const auto fits = [&](const Member& offered) {
    return offered.role == member.role && offered.cell == member.cell &&
           offered.manages == member.manages &&
           (offered.name.empty() || offered.name == member.name);
  };
  if (asked.renews || !asked.token->is_valid(now) || !fits(asked.token->member))
    return {Errc::expired,
            "the certificate has expired; let the device in again in the console, "
            "or with `dunlin device readmit` on the server"};
  DUNLIN_TRY(fleet.members().add_use(asked.token->id, asked.node));
  return fleet.readmit(*former, now, days);
}

// Reads the token again under the folder's lock, because another request may have used it.
Result<void> refresh_token(Fleet& fleet, Application& asked) {
  if (!asked.token) return {};
  DUNLIN_ASSIGN(const auto tokens, fleet.members().token_with_id(asked.token->id));
  if (tokens.empty()) return Error{Errc::untrusted, "the token was removed", "token_unknown"};
  asked.token = tokens[0];
  return {};
}

// Returns the name that a copy would get as a new device. It is never that of another member, so
// that a copy cannot pose as one in the list. It reserves nothing.
std::string suggested_name(Fleet& fleet, const Application& asked, UtcMicros now) {
  const std::string &wanted = asked.copy->name, &former = asked.original().member()->name;
  if (wanted != former && check_chosen_name(wanted).ok() &&
      check_newcomer(fleet, wanted, true, now).ok())
    return wanted;
  const std::string stem = former.substr(0, 59);
  return (check_chosen_name(stem).ok() ? stem : "copy") + "-" + asked.node.to_string().substr(0, 4);
}

// Returns the reason why a copy that nobody has approved gets no certificate.
Result<json> refuse_copy(Fleet& fleet, Application& asked, UtcMicros now) {
  asked.name = suggested_name(fleet, asked, now);
  DUNLIN_TRY(check_unrevoked(fleet, asked.node));
  for (const NodeId& each : {asked.node, asked.original().node()}) {
    // A dismissed key that has joined since then with a token may have honest copies.
    DUNLIN_ASSIGN(const bool dismissed, fleet.members().is_dismissed(each));
    if (dismissed && (each == asked.node || !check_unrevoked(fleet, each).ok()))
      return Error{Errc::untrusted,
                   "an administrator has dismissed this copy; join it with a new token",
                   "dismissed"};
  }
  DUNLIN_ASSIGN(const auto on_board,
                fleet.unrevoked(fleet.members().last_copy_on_board(asked.copy->serial)));
  if (!on_board.empty() && on_board[0].member()->name != asked.original().member()->name)
    asked.board_of = on_board[0];
  asked.original_revoked = !check_unrevoked(fleet, asked.original().node()).ok();
  return Error{Errc::untrusted,
               "this copy waits for approval, in the console or with `dunlin device approve " +
                   asked.node.to_string() + "`",
               "copied"};
}

Result<json> grant(Fleet& fleet, Application& asked, UtcMicros now, int days) {
  DUNLIN_TRY(refresh_token(fleet, asked));
  if (asked.copy && !asked.token && !asked.former) return refuse_copy(fleet, asked, now);
  DUNLIN_ASSIGN(const Certificate certificate, certify(fleet, asked, now, days));
  const bool fresh = !asked.former || asked.former->der() != certificate.der();
  if (fresh)
    telemetry::info("issued", {{"what", asked.renews ? "renewal" : "enrolment"},
                               {"node", asked.node.to_string()},
                               {"name", asked.name},
                               {"cell", certificate.member()->cell},
                               {"until", certificate.validity().until},
                               {"token", asked.token ? asked.token->id : std::string()}});
  if (!asked.former && certificate.member()->role == "gateway") {
    if (const std::string advice = credentials_advice(fleet); !advice.empty())
      telemetry::warn("credentials_outdated", {{"advice", advice}});
  }
  DUNLIN_ASSIGN(const std::string text, fleet.answer(certificate));
  json answer = parse_json(text);
  json& device = answer["device"] = {{"node", asked.node.to_string()}, {"name", asked.name}};
  if (asked.copy && !asked.token) {
    DUNLIN_ASSIGN(const std::string replaced, fleet.members().replaced_by(asked.node));
    device["replaces"] = replaced;
  }
  if (!asked.token) return answer;
  DUNLIN_ASSIGN(const bool own, fleet.members().has_used(asked.token->id, asked.node));
  device["joined"] = fresh;
  device["token"] = asked.token->id;
  device["by"] = asked.token->by;
  if (own) device["replaces"] = asked.token->replaces;
  return answer;
}

// An expired token without a name may be in anybody's hands, so it gives no ground to admit.
bool may_readmit(const Application& asked, const Error& error) {
  if (error.reason == "token_expired")
    return asked.token->member.role == "agent" && !asked.token->member.name.empty();
  return asked.former && asked.former->member()->role == "agent" &&
         (error.code == Errc::expired || error.reason == "unknown");
}

http::Response refusal_of(const Error& error) {
  const int status = error.code == Errc::bad_signature ? 403 : http::problem(error).status;
  return http::problem(status, error.reason.empty() ? to_string(error.code) : error.reason,
                       http::reason_phrase(status), error.context);
}

// ---- administration ----

Result<void> check_ordinary(const Member& member) {
  if (member.role == "agent") return {};
  return {Errc::untrusted, member.name + " has the role " + member.role +
                               "; only a command at the authority can admit or revoke it"};
}

Result<json> list_join_tokens(Fleet& fleet, UtcMicros now) {
  DUNLIN_ASSIGN(const auto tokens, fleet.members().tokens());
  json list = json::array();
  for (const JoinToken& each : tokens) {
    if (!each.is_valid(now)) continue;
    list.push_back({{"id", each.id},
                    {"role", each.member.role},
                    {"name", each.member.name},
                    {"cell", each.member.cell},
                    {"uses", each.uses},
                    {"used", each.used},
                    {"expires", utc_second_text(each.until)},
                    {"by", each.by}});
  }
  return json{{"tokens", std::move(list)}};
}

Result<json> hand_out_token(Fleet& fleet, JoinToken plan, const json& body, UtcMicros now) {
  DUNLIN_ASSIGN(const Duration lifetime,
                parse_duration(body.value("expires", "24h"), kJoinTokenLifetimeMax));
  plan.until = now + lifetime.count();
  plan.by = fitted_utf8(text_of(body, "by"), 128);
  plan.from_gateway = true;
  const std::string gateway = fleet.addresses().gateway.empty() ? text_of(body, "gateway") : "";
  DUNLIN_ASSIGN(const security::Token token, make_join_token(fleet, plan, now, gateway));
  telemetry::info("join_token_added",
                  {{"token", token.id}, {"name", plan.member.name}, {"by", plan.by}});
  json made{{"id", token.id},
            {"name", plan.member.name},
            {"token", write_token(token)},
            {"command", "sudo dunlin join " + write_token(token)},
            {"expires", utc_second_text(plan.until)}};
  if (const auto line = install_command(fleet, token)) made["install_command"] = *line;
  return made;
}

Result<json> add_join_token(Fleet& fleet, const json& body, UtcMicros now) {
  const Member member{"", body.value("cell", "default"), body.value("role", "agent"),
                      body.value("name", "")};
  if (member.role != "agent")
    return {Errc::untrusted, "only `dunlin fleet token` at the authority chooses a role"};
  if (!member.name.empty()) DUNLIN_TRY(check_chosen_name(member.name));
  // Each cell costs a retained message at the broker, so a gateway may not invent any.
  DUNLIN_ASSIGN(const auto cells, fleet.members().cells());
  if (!cells.contains(member.cell))
    return {Errc::invalid_argument, "no gateway serves the cell " + fitted_utf8(member.cell, 64)};
  return hand_out_token(fleet, {.member = member, .uses = body.value("uses", std::int64_t{1})},
                        body, now);
}

// A gateway adds at most three entries for a device: a lock-out, the ends, and the invalidation.
Result<json> revoke_device(Fleet& fleet, const NodeId& node, const json& body, UtcMicros now) {
  const auto outcome = [](bool complete, const std::string& note) {
    return json{{"complete", complete}, {"note", note}};
  };
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  const bool settled = gone.contains(node) && gone.at(node).whole();
  const bool invalidates = body.value("invalidate_all", false);
  if (settled && (!invalidates || gone.at(node).ends.empty()))
    return outcome(true, "The device was revoked before.");
  telemetry::info("revoking",
                  {{"node", node.to_string()}, {"by", fitted_utf8(text_of(body, "by"), 128)}});
  if (invalidates) {
    DUNLIN_TRY(fleet.revoke(node, {}, now));
    return outcome(true, "None of its readings stay valid.");
  }
  Result<void> done = no_room_for_ends();
  if (has_room_for_ends(fleet)) done = revoke_as_reported(fleet, node, body, now);
  if (done.ok()) return outcome(true, "Its readings on this gateway stay valid.");
  if (!gone.contains(node)) DUNLIN_TRY(fleet.lock_out(node, now));
  DUNLIN_ASSIGN(const auto fetchers, fleet.unrevoked(fleet.members().gateways_and_mirrors()));
  if (done.error().code == Errc::not_found && fetchers.size() == 1)
    return outcome(true, "The gateway has none of its readings.");
  return outcome(false,
                 "The device is locked out, and its stored readings stay. Other gateways can "
                 "copy them only after you revoke it again, because " +
                     done.error().context + ".");
}

// Returns a member's certificate, or else the one of ours that the device has shown to the gateway.
Result<Certificate> listed_or_shown(Fleet& fleet, const NodeId& node, const json& body) {
  Result<Certificate> listed = fleet.member(node);
  if (listed.ok() || listed.error().code != Errc::not_found) return listed;
  auto shown = Certificate::from_pem(text_of(parse_json(text_of(body, "evidence")), "certificate"));
  if (!shown.ok() || shown->node() != node)
    return {Errc::not_found, node.to_string() +
                                 " is not a member, and has not tried to connect. To revoke it "
                                 "anyway, run `dunlin device revoke` at the authority"};
  DUNLIN_TRY(verify(*shown, fleet.authority(), std::nullopt));
  return shown;
}

Result<json> take_back_log(Fleet& fleet, const json& body, UtcMicros now) {
  std::vector<Bytes> segments;
  for (const json& each : body.at("segments")) {
    DUNLIN_ASSIGN(Bytes bytes, from_hex(each.get<std::string>()));
    segments.push_back(std::move(bytes));
  }
  DUNLIN_ASSIGN(const bool news, fleet.take_back(segments, now));
  return json{{"news", news}};
}

Result<json> take_names(Fleet& fleet, const json& body) {
  std::vector<MemberStore::GivenName> names;
  for (const json& each : body.at("names")) {
    // `dunlin fleet show` prints these names, and a gateway may be hostile.
    if (check_chosen_name(each.at("name")).ok())
      names.push_back({each.at("name"), each.at("node"), each.at("shown")});
  }
  DUNLIN_TRY(fleet.members().put_names(names));
  return json::object();
}

// Prevents the revocation of a device whose successor could not get the name.
Result<void> check_name_can_pass(Fleet& fleet, const Certificate& old) {
  DUNLIN_ASSIGN(const auto namesakes, fleet.unrevoked(fleet.members().alike(old.member()->name)));
  for (const Certificate& each : namesakes) {
    if (each.node() != old.node())
      return {Errc::exists, "the member " + each.node().to_string() + " has this name, too"};
  }
  return {};
}

Result<json> revoke_or_replace(Fleet& fleet, bool replaces, const json& body, UtcMicros now) {
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(text_of(body, "node")));
  DUNLIN_ASSIGN(const Certificate old, listed_or_shown(fleet, node, body));
  DUNLIN_TRY(check_ordinary(*old.member()));
  if (replaces) DUNLIN_TRY(check_name_can_pass(fleet, old));
  if (!fleet.member(node).ok()) DUNLIN_TRY(fleet.members().put({&old, 1}, ""));
  DUNLIN_ASSIGN(json answer, revoke_device(fleet, node, body, now));
  answer["name"] = old.member()->name;
  if (!replaces) return answer;
  const JoinToken plan{.member = *old.member(), .replaces = node.to_string()};
  DUNLIN_ASSIGN(const json token, hand_out_token(fleet, plan, body, now));
  answer.update(token);
  return answer;
}

// `evidence` is the body of the device's refused request, or just has its certificate.
Result<json> readmit_device(Fleet& fleet, const json& body, UtcMicros now, int days) {
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(text_of(body, "node")));
  DUNLIN_TRY(check_unrevoked(fleet, node));
  const std::string evidence = text_of(body, "evidence");
  Result<Certificate> former = fleet.member(node);
  if (!former.ok() && former.error().code != Errc::not_found) return former.error();
  Result<Application> asked = read_application(fleet.members(), evidence);
  if (!former.ok() && asked.ok() && asked->token) {
    DUNLIN_TRY(check_ordinary(asked->token->member));
    DUNLIN_TRY(identify_applicant(fleet.folder(), fleet.members(), *asked));
    if (asked->node != node) return former.error();
    if (!asked->token->member.name.empty()) asked->token->until = now;
    former = admit_newcomer(fleet, *asked, now, days);
    if (!former.ok()) return former.error();
  } else if (!former.ok()) {
    DUNLIN_ASSIGN(const Certificate shown, listed_or_shown(fleet, node, body));
    const std::string name = shown.member()->name;
    DUNLIN_ASSIGN(const auto holders, fleet.unrevoked(fleet.members().alike(name)));
    if (!holders.empty())
      return Error{Errc::exists,
                   "another board has the name " + name +
                       "; if this one has replaced it, first run `dunlin device revoke " +
                       holders[0].node().to_string() + "`",
                   "name_taken"};
    DUNLIN_TRY(check_newcomer(fleet, name, false, now));
    former = shown;
  }
  DUNLIN_TRY(check_ordinary(*former->member()));
  DUNLIN_TRY(fleet.readmit(*former, now, days));
  telemetry::info("readmitted", {{"node", node.to_string()}, {"name", former->member()->name}});
  return json{{"name", former->member()->name}};
}

// Takes the `certificates` that the gateway has got from further servers after a restore. An empty
// list ends the recovery.
Result<json> recover_members(Fleet& fleet, const json& body, UtcMicros now, int days) {
  for (const json& pem : body.at("certificates")) {
    DUNLIN_ASSIGN(const Certificate shown, Certificate::from_pem(pem.get<std::string>()));
    const std::string id = shown.node().to_string();
    DUNLIN_ASSIGN(const auto listed, fleet.members().with_id(id));
    if (!listed.empty() || shown.validity().until < now) continue;
    // The status names a refused device when it connects.
    (void)readmit_device(fleet, {{"node", id}, {"evidence", json{{"certificate", pem}}.dump()}},
                         now, days);
  }
  if (body.at("certificates").empty()) DUNLIN_TRY(fleet.end_recovery());
  return json::object();
}

// Revokes the board that a copy replaces, and returns what the copy becomes. That board is the
// original, its successor, or the device on whose board the card is.
Result<Member> make_way_for_copy(Fleet& fleet, const Application& asked, const json& body,
                                 UtcMicros now) {
  DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(text_of(body, "replaces")));
  DUNLIN_ASSIGN(const Certificate old, listed_or_shown(fleet, node, {{"evidence", asked.claim}}));
  DUNLIN_TRY(check_ordinary(*old.member()));
  DUNLIN_TRY(check_name_can_pass(fleet, old));
  if (!has_room_for_ends(fleet)) return no_room_for_ends();
  if (!fleet.member(node).ok()) DUNLIN_TRY(fleet.members().put({&old, 1}, ""));
  std::vector<Revoke::End> on_card;
  const NodeId original = asked.original().node();
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  if (node == original) {
    on_card = asked.copy->ends;
  } else if (gone.contains(original) && gone.at(original).whole()) {
    // This card may have more of the original's entries than the one that replaced it first.
    DUNLIN_TRY(revoke_with_card(fleet, original, body, asked.copy->ends, now));
  }
  DUNLIN_TRY(revoke_with_card(fleet, node, body, std::move(on_card), now));
  return *old.member();
}

// `evidence` is the body of the copy's request. The admission comes last, so after a crash the copy
// still waits, and the administrator can decide again.
Result<json> decide_on_copy(Fleet& fleet, const json& body, UtcMicros now, int days) {
  DUNLIN_ASSIGN(Application asked, read_application(fleet.members(), text_of(body, "evidence")));
  DUNLIN_TRY(identify_applicant(fleet.folder(), fleet.members(), asked));
  if (!asked.copy || asked.former) return {Errc::exists, "this device waits for no approval"};
  const NodeId original = asked.original().node();
  const std::string decision = text_of(body, "as");
  if (decision == "dismissed") {
    // Dismiss all copies of a revoked original, because a thief can make any number of keys.
    const bool all = !check_unrevoked(fleet, original).ok();
    DUNLIN_TRY(fleet.members().dismiss(all ? original : asked.node));
    return json{{"all", all}};
  }
  DUNLIN_TRY(check_unrevoked(fleet, asked.node));
  DUNLIN_ASSIGN(const Certificate listed,
                listed_or_shown(fleet, original, {{"evidence", asked.claim}}));
  Member member = *listed.member();
  DUNLIN_TRY(check_ordinary(member));
  const bool replaces = decision == "replacement";
  if (replaces) {
    DUNLIN_ASSIGN(member, make_way_for_copy(fleet, asked, body, now));
  } else {
    member.name = text_of(body, "name");
    DUNLIN_TRY(check_chosen_name(member.name));
  }
  const Result<void> vacant = check_newcomer(fleet, member.name, !replaces, now);
  if (!vacant.ok() && vacant.error().code == Errc::exists)
    return {Errc::exists, "the name " + member.name + " is taken; choose another one"};
  DUNLIN_TRY(vacant);
  DUNLIN_TRY(fleet.members().add_copy(asked.node, replaces ? text_of(body, "replaces") : "",
                                      asked.copy->serial));
  DUNLIN_TRY(fleet.admit(asked.public_key, member, now, days));
  telemetry::info("copy_approved", {{"node", asked.node.to_string()},
                                    {"name", member.name},
                                    {"original", original.to_string()},
                                    {"by", fitted_utf8(text_of(body, "by"), 128)}});
  return json{{"name", member.name}};
}

Result<json> administer_fleet(Fleet& fleet, const http::Request& request, UtcMicros now, int days) {
  const std::string last = request.path.substr(request.path.rfind('/') + 1);
  if (request.method == "GET") return list_join_tokens(fleet, now);
  if (request.method == "DELETE") {
    DUNLIN_TRY(fleet.members().remove_token(last));
    return json{{"id", last}};
  }
  try {
    const json body = parse_json(request.body);
    if (!body.is_object()) return {Errc::malformed, "the body is no JSON object"};
    if (last == "join-tokens") return add_join_token(fleet, body, now);
    if (last == "sync") return answer_server(fleet, body, now);
    if (last == "log") return take_back_log(fleet, body, now);
    if (last == "names") return take_names(fleet, body);
    if (last == "approve") return decide_on_copy(fleet, body, now, days);
    if (last == "readmit") return readmit_device(fleet, body, now, days);
    if (last == "recover") return recover_members(fleet, body, now, days);
    return revoke_or_replace(fleet, last == "replace", body, now);
  } catch (const json::exception&) {
    return {Errc::malformed, "a member of the body is missing, or has the wrong type"};
  }
}

}  // namespace

bool FailureLimit::allows(const std::string& client, Instant now) {
  const std::lock_guard lock(mutex_);
  const auto found = forgiven_at_.find(client);
  return found == forgiven_at_.end() || found->second <= now + std::chrono::seconds(19);
}

void FailureLimit::count_failure(const std::string& client, Instant now) {
  const std::lock_guard lock(mutex_);
  // An attacker with this many addresses avoids the limit anyway.
  if (forgiven_at_.size() >= 4096) forgiven_at_.clear();
  Instant& at = forgiven_at_[client];
  at = std::max(at, now) + std::chrono::seconds(1);
}

http::Response Issuer::answer(const std::string& body, UtcMicros now, const std::string& client) {
  Result<MemberStore> store = MemberStore::open(folder_);
  if (!store.ok()) return http::problem({Errc::io, store.error().context});
  Result<Application> asked = read_application(*store, body);
  if (!asked.ok()) return refusal_of(asked.error());
  // Devices behind one NAT share an address. So the failures of strangers count apart from those
  // with a token, and a device with a taken name holds up no other one.
  const std::string token = asked->token ? asked->token->id : "";
  std::string account = client.substr(0, 64) + (asked->renews ? " renewal" : " " + token);
  if (asked->token && asked->token->is_valid(now)) account += asked->name.substr(0, 64);
  if (asked->renews && !asked->claim.empty()) account += " of a copy";
  if (!failures_.allows(account, steady_now()))
    return http::problem(429, http::kBusy, http::reason_phrase(429),
                         "too many attempts have failed; try again in some seconds");
  const Result<void> known = identify_applicant(folder_, *store, *asked);
  const Result<json> granted = [&]() -> Result<json> {
    DUNLIN_TRY(known);
    DUNLIN_ASSIGN(Fleet fleet, Fleet::open(folder_, passphrase_));
    return grant(fleet, *asked, now, days_);
  }();
  if (asked->copy && asked->token && !asked->token->replaces.empty() && !asked->former)
    unpublished_ = true;
  if (granted.ok()) return {.body = granted->dump() + "\n"};
  const Error& error = granted.error();
  failures_.count_failure(account, steady_now());
  http::Response refusal = refusal_of(error);
  json problem = parse_json(refusal.body);
  if (const auto silent = logged_.pass(text_of(problem, "code"), steady_now()))
    telemetry::warn("security", {{"what", asked->renews ? "renewal" : "enrolment"},
                                 {"reason", text_of(problem, "code")},
                                 {"token", token},
                                 {"error", error.context},
                                 {"repeated", *silent}});
  if (!known.ok()) return refusal;
  problem["device"] = {{"node", asked->node.to_string()},
                       {"name", asked->name},
                       {"token", token},
                       {"may_readmit", may_readmit(*asked, error)}};
  if (error.reason == "copied") {
    problem["device"]["original"] = {{"node", asked->original().node().to_string()},
                                     {"name", asked->original().member()->name},
                                     {"revoked", asked->original_revoked}};
    problem["device"]["serial"] = asked->copy->serial;
    if (asked->board_of)
      problem["device"]["board_of"] = {{"node", asked->board_of->node().to_string()},
                                       {"name", asked->board_of->member()->name}};
  }
  refusal.body = problem.dump();
  return refusal;
}

http::Response Issuer::administer(const http::Request& request, UtcMicros now) {
  Result<Fleet> fleet = Fleet::open(folder_, passphrase_);
  if (!fleet.ok()) return http::problem({Errc::io, fleet.error().context});
  const Result<json> done = administer_fleet(*fleet, request, now, days_);
  // A request can fail after it has revoked the device.
  if (request.path.ends_with("/revoke") || request.path.ends_with("/replace") ||
      request.path.ends_with("/approve"))
    unpublished_ = true;
  if (!done.ok()) return http::problem(done.error());
  if (done->value("news", false)) unpublished_ = true;
  return {.body = done->dump(-1, ' ', false, json::error_handler_t::replace) + "\n"};
}

}  // namespace dunlin::server
