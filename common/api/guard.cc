#include "common/api/guard.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/api/console.h"
#include "common/base/wall_clock.h"
#include "common/http/host.h"
#include "common/security/certificate.h"
#include "common/telemetry/log.h"

namespace dunlin::api {

namespace {

// Browsers share cookies among the ports of a host, so each port needs its own cookie name.
std::string cookie_name(const http::Request& request) {
  return "__Host-dunlin-" + to_hex(sha256(as_bytes(request.header("host")))).substr(0, 8);
}

std::string session_of(const http::Request& request) {
  const std::string cookies = "; " + request.header("cookie") + ";";
  const std::string prefix = "; " + cookie_name(request) + "=";
  const std::size_t at = cookies.find(prefix);
  if (at == std::string::npos) return "";
  const std::size_t begin = at + prefix.size();
  return cookies.substr(begin, cookies.find(';', begin) - begin);
}

// An empty session deletes the cookie.
http::Response set_session(const http::Request& request, const std::string& session) {
  return {.status = 204,
          .headers = {{"Set-Cookie", cookie_name(request) + "=" + session +
                                         "; Path=/; Secure; HttpOnly; SameSite=Strict" +
                                         (session.empty() ? "; Max-Age=0" : "")}}};
}

std::optional<security::Member> member_of(const Bytes& certificate) {
  const Result<security::Certificate> parsed = security::Certificate::from_der(certificate);
  return parsed.ok() ? parsed->member() : std::nullopt;
}

}  // namespace

Bytes Guard::certificate_of(const http::Request& request) const {
  if (!request.client_certificate.empty()) return request.client_certificate;
  return sessions_.certificate_of(session_of(request), request.header("host"), steady_now());
}

// Guards against cross-site requests: any web page can make a browser send requests, but two
// headers reveal which site the page came from.
std::optional<http::Response> Guard::foreign_page(const http::Request& request) {
  const std::string page = request.header("origin"), site = request.header("sec-fetch-site");
  const std::string host = "://" + request.header("host");
  const bool own_origin = page.empty() || page == "http" + host || page == "https" + host;
  const bool link = request.method == "GET" && request.header("sec-fetch-dest") == "document";
  if (own_origin && (link || (site != "cross-site" && site != "same-site"))) return std::nullopt;
  return refuse(403, "foreign_origin", "a web page of another site may not use this server");
}

std::optional<http::Response> Guard::https_refusal(const http::Request& request) {
  if (std::optional<http::Response> refused = foreign_page(request)) return refused;
  for (const char* open : {"/healthz", "/v1/authority", "/v1/enrol", "/v1/sign-in"}) {
    if (request.path == open) return std::nullopt;
  }
  if (console_file(request) != nullptr) return std::nullopt;
  const Bytes certificate = certificate_of(request);
  if (certificate.empty())
    return refuse(401, "no_certificate",
                  "show a certificate of this fleet, or sign in with a link from `dunlin console`");
  const Result<security::Certificate> shown = security::Certificate::from_der(certificate);
  const bool known = shown.ok() && shown->member();
  const std::string role = known ? shown->member()->role : "stranger";
  if (role != "reader" && role != "operator")
    return refuse(403, "not_allowed", "a client with the role " + role + " may not read here");
  if (role == "reader" && !covers(shown->member()->cell))
    return refuse(403, "not_allowed",
                  "the client's certificate does not cover all cells of this gateway");
  // Check the expiry on every request, because a session or a stream may outlive the certificate.
  if (shown->validity().until < utc_now())
    return refuse(403, "expired", "the client's certificate has expired");
  if (node_.revoked(shown->node()))
    return refuse(403, "revoked", "the fleet's authority revoked the client");
  return std::nullopt;
}

std::optional<http::Response> Guard::http_refusal(const http::Request& request) {
  const std::string host = request.header("host");
  if (http::is_own_host(host, hosts_)) return foreign_page(request);
  return refuse(421, "wrong_host",
                "this server does not know the host name " + host +
                    "; to allow it, add it to hosts in [http]");
}

bool Guard::may_write(const http::Request& request) const {
  if (!request.tls) return http::is_loopback(request.client_address);
  const std::optional<security::Member> member = member_of(certificate_of(request));
  return member && member->role == "operator";
}

std::optional<http::Response> Guard::write_refusal(const http::Request& request) {
  if (may_write(request)) return std::nullopt;
  return refuse(403, "not_allowed",
                request.tls
                    ? "a reader may not write"
                    : "to write from another machine, use HTTPS with the operator's certificate");
}

// A browser session must not request sign-in tickets, or it could renew itself for ever.
http::Response Guard::issue_ticket(const http::Request& request) {
  if (request.client_certificate.empty())
    return refuse(401, "no_certificate", "a ticket needs HTTPS and a client certificate");
  return {.content_type = "text/plain",
          .body = sessions_.issue_ticket(request.client_certificate, steady_now())};
}

http::Response Guard::sign_in(const http::Request& request) {
  const auto session = sessions_.open(request.body, request.header("host"), steady_now());
  if (session && request.tls) return set_session(request, *session);
  return refuse(401, "bad_ticket", "this link was already used, or is older than five minutes");
}

void Guard::add_routes(http::Server& server) {
  using http::Request;
  server.route("POST", "/v1/ticket",
               [this](const Request& request) { return issue_ticket(request); });
  server.route("POST", "/v1/sign-in", [this](const Request& request) { return sign_in(request); });
  server.route("DELETE", "/v1/session", [this](const Request& request) {
    sessions_.close(session_of(request), request.header("host"));
    return set_session(request, "");
  });
  server.route("GET", "/v1/session", [this](const Request& request) {
    nlohmann::json session{{"may_write", may_write(request)}};
    if (const auto member = member_of(certificate_of(request)))
      session["name"] = member->name, session["role"] = member->role;
    return http::Response{.body = session.dump() + "\n"};
  });
}

bool Guard::covers(const std::string& cell) const {
  const std::vector<std::string> read = security::cells_of(cell);
  const auto reads = [&](std::string_view kept) {
    return std::ranges::find(read, kept) != read.end();
  };
  if (reads(kBackboneName)) return true;
  return std::ranges::all_of(cells_, reads) && !node_.keeps_other_cells();
}

void Guard::note_no_handshake(const Error& why) {
  if (why.code != Errc::closed) note(std::string(to_string(why.code)), why.context);
}

http::Response Guard::refuse(int status, const std::string& code, const std::string& detail) {
  note(code, detail);
  return http::problem(status, code, http::reason_phrase(status), detail);
}

void Guard::note(const std::string& code, const std::string& detail) {
  {
    const std::lock_guard lock(mutex_);
    refused_[code] += 1;
  }
  if (const auto silent = logged_.pass(code, steady_now()))
    log::warn("http_refused", {{"reason", code}, {"detail", detail}, {"repeated", *silent}});
}

std::map<std::string, std::uint64_t> Guard::refused() const {
  const std::lock_guard lock(mutex_);
  return refused_;
}

}  // namespace dunlin::api
