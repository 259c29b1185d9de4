#include "cli/authority/issuer.h"

#include <pthread.h>
#include <signal.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <optional>

#include "cli/authority/fleet_folder.h"
#include "common/base/telemetry/log.h"
#include "common/base/wall_clock.h"
#include "common/node/transport/mqtt/broker_url.h"
#include "common/security/private_file.h"
#include "common/web/http/host.h"
#include "common/web/http/json_text.h"
#include "common/web/http/server.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

std::string path_of(const std::string& folder, const std::string& id) {
  return folder + "/tokens/" + id + ".json";
}

bool is_id(const std::string& text) {
  const auto digit = [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); };
  return text.size() == 16 && std::all_of(text.begin(), text.end(), digit);
}

using security::Certificate;

struct Request {
  std::string request;  // the certificate signing request, as PEM
  std::string token;    // id of the enrolment token; "" if a member renews its certificate
  Hash proof{};
};

Result<Request> read(const std::string& body) {
  const json read = json::parse(body, nullptr, false);
  if (text_of(read, "request").empty())
    return {Errc::malformed, "the body must be {\"request\": PEM, \"token\": ID, \"proof\": HEX}"};
  Request asked{text_of(read, "request"), text_of(read, "token")};
  if (asked.token.empty()) return asked;
  DUNLIN_ASSIGN(const Bytes proof, from_hex(text_of(read, "proof")));
  if (proof.size() != asked.proof.size()) return {Errc::malformed, "the proof must have 32 bytes"};
  std::copy(proof.begin(), proof.end(), asked.proof.begin());
  return asked;
}

Result<Certificate> enrol(Fleet& fleet, const Request& asked, const security::Request& request,
                          UtcMicros now, int days) {
  const NodeId node = node_id_of(request.public_key);
  Result<Invitation> invitation = read_invitation(fleet.folder(), asked.token);
  if (!invitation.ok() && invitation.error().code == Errc::not_found)
    return {Errc::untrusted, "the authority does not know this token"};
  if (!invitation.ok()) return invitation.error();
  if (!security::proves(asked.proof, invitation->secret, asked.request))
    return {Errc::untrusted, "the proof was not made with the token's secret"};
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  if (gone.contains(node)) return {Errc::revoked, node.to_string() + " was revoked"};
  if (invitation->used_by && *invitation->used_by != node)
    return {Errc::exists, "another device has already used the token"};
  if (invitation->used_by) {
    Result<Certificate> certificate = fleet.member(node);
    if (!certificate.ok() && certificate.error().code != Errc::not_found) return certificate;
    if (certificate.ok() && certificate->validity().until >= now) {
      // Rewrite the broker's ACL, in case the first attempt crashed after it issued the certificate
      // but before it updated the ACL.
      DUNLIN_TRY(fleet.write_rights());
      return certificate;
    }
  }
  if (now > invitation->until) return {Errc::expired, "the token has expired"};
  DUNLIN_TRY(fleet.check_free(invitation->member, node));
  // Bind the token to this node before issuing the certificate. After a crash in between, the same
  // node can retry, but no second node can use the token.
  invitation->used_by = node;
  DUNLIN_TRY(write_invitation(fleet.folder(), asked.token, *invitation));
  return fleet.admit(request.public_key, invitation->member, now, days);
}

Result<Certificate> renew(Fleet& fleet, const security::Request& request, UtcMicros now, int days) {
  const NodeId node = node_id_of(request.public_key);
  DUNLIN_ASSIGN(const auto gone, fleet.revocations());
  if (gone.contains(node)) return {Errc::revoked, node.to_string() + " was revoked"};
  Result<Certificate> former = fleet.member(node);
  if (!former.ok() && former.error().code == Errc::not_found)
    return {Errc::untrusted, node.to_string() + " is not a member; enrol it with a token"};
  if (!former.ok() || former->validity().until - now > days * kUtcDay / 3) return former;
  return fleet.renew(node, now, days);
}

struct Issued {
  Certificate certificate;
  std::string answer;
};

Result<Issued> issue(const std::string& folder, const Fleet::Passphrase& passphrase,
                     const Request& asked, UtcMicros now, int days) {
  DUNLIN_ASSIGN(Fleet fleet, Fleet::open(folder, passphrase));
  DUNLIN_ASSIGN(const security::Request request, security::read_request(asked.request));
  DUNLIN_ASSIGN(Certificate certificate, asked.token.empty()
                                             ? renew(fleet, request, now, days)
                                             : enrol(fleet, asked, request, now, days));
  DUNLIN_ASSIGN(std::string answer, fleet.answer(certificate));
  return Issued{std::move(certificate), std::move(answer)};
}

}  // namespace

Result<void> write_invitation(const std::string& folder, const std::string& id,
                              const Invitation& invitation) {
  const security::Member& member = invitation.member;
  json out{{"secret", to_hex(invitation.secret)},
           {"fleet", member.fleet},
           {"cell", member.cell},
           {"role", member.role},
           {"name", member.name},
           {"class", member.device_class},
           {"until_us", invitation.until}};
  if (invitation.used_by) out["used_by"] = invitation.used_by->to_string();
  return security::write_private_file(path_of(folder, id), out.dump(2) + "\n");
}

Result<Invitation> read_invitation(const std::string& folder, const std::string& id) {
  if (!is_id(id)) return {Errc::not_found, "invalid token id"};
  DUNLIN_ASSIGN(const std::string text, security::read_private_file(path_of(folder, id)));
  try {
    const json read = json::parse(text);
    Invitation out;
    DUNLIN_ASSIGN(out.secret, from_hex(read.at("secret").get<std::string>()));
    out.member = {read.at("fleet"), read.at("cell"), read.at("role"), read.at("name")};
    out.member.device_class = read.value("class", "");
    out.until = read.at("until_us");
    if (read.contains("used_by")) {
      DUNLIN_ASSIGN(out.used_by, NodeId::from_string(read.at("used_by").get<std::string>()));
    }
    return out;
  } catch (const json::exception& error) {
    return {Errc::corrupt, path_of(folder, id) + ": " + error.what()};
  }
}

http::Response Issuer::answer(const std::string& body, UtcMicros now) {
  const Result<Request> asked = read(body);
  if (!asked.ok()) return http::problem(asked.error());
  const char* what = asked->token.empty() ? "renewal" : "enrolment";
  const Result<Issued> issued = issue(folder_, passphrase_, *asked, now, days_);
  if (!issued.ok()) {
    const Error& error = issued.error();
    if (const auto silent = logged_.pass(to_string(error.code), steady_now()))
      log::warn("security", {{"what", what},
                             {"reason", to_string(error.code)},
                             {"token", asked->token},
                             {"error", error.context},
                             {"repeated", *silent}});
    if (error.code == Errc::bad_signature)
      return http::problem(403, to_string(error.code), "Forbidden", error.context);
    return http::problem(error);
  }
  const security::Member& member = *issued->certificate.member();
  log::info("issued", {{"what", what},
                       {"node", issued->certificate.node().to_string()},
                       {"name", member.name},
                       {"cell", member.cell},
                       {"until", issued->certificate.validity().until},
                       {"token", asked->token}});
  return {.body = issued->answer};
}

int serve_enrolments(const std::string& folder, const std::string& listen, int days,
                     const Fleet::Passphrase& passphrase) {
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGINT);
  sigaddset(&signals, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &signals, nullptr);
  const auto fail = [](const Error& error) {
    log::error("cannot_start", {{"error", error.message()}});
    return 1;
  };
  if (!is_loopback_address(listen))
    return fail({Errc::invalid_argument,
                 listen + ": use an address of this machine such as 127.0.0.1:7390, because the "
                          "requests are not encrypted"});
  std::string name;
  // Ask for the passphrase only once, although each request opens the fleet again.
  std::optional<std::string> known;
  const Fleet::Passphrase once = [&]() -> Result<std::string> {
    if (!known) {
      DUNLIN_ASSIGN(known, passphrase());
    }
    return *known;
  };
  {
    Result<Fleet> fleet = Fleet::open(folder, once);
    if (!fleet.ok()) return fail(fleet.error());
    if (const Result<void> unlocked = fleet->unlock(); !unlocked.ok())
      return fail(unlocked.error());
    name = fleet->name();
  }
  Issuer issuer(folder, days, once);
  http::Server server({.guard = [](const http::Request& request) -> std::optional<http::Response> {
    if (http::is_own_host(request.header("host"), {})) return std::nullopt;
    return http::problem(421, "wrong_host", "Misdirected Request",
                         "the request is for another host name");
  }});
  server.route("POST", "/v1/enrol", [&](const http::Request& request) {
    return issuer.answer(request.body, utc_now());
  });
  const Result<int> port = server.start(listen);
  if (!port.ok()) return fail(port.error());
  log::info("started", {{"fleet", name}, {"http_port", *port}});
  int received = 0;
  while (sigwait(&signals, &received) != 0) {
  }
  server.stop();
  return 0;
}

}  // namespace dunlin::cli
