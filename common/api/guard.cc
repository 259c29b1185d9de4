#include "common/api/guard.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/api/console.h"
#include "common/base/local_user.h"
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

// Plain HTTP uses a bearer token. A browser would also send a cookie to the ports on which other
// users of the machine listen.
std::string session_of(const http::Request& request) {
  if (!request.tls) {
    constexpr std::string_view kScheme = "Bearer ";
    const std::string header = request.header("authorization");
    return header.starts_with(kScheme) ? header.substr(kScheme.size()) : "";
  }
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

// Returns the identity that the connection itself proves.
Identity proven_by(const http::Request& request) {
  if (request.client_user) return {.local_user = user_at_host(*request.client_user)};
  return {.certificate = request.client_certificate};
}

// Returns whether a session of `holder` counts on the request's connection. A certificate needs
// HTTPS, and a local user needs plain HTTP on this machine.
bool counts_on(const http::Request& request, const Identity& holder) {
  if (request.tls) return !holder.certificate.empty();
  return !holder.local_user.empty() && http::is_loopback(request.client_address);
}

}  // namespace

Identity Guard::identity_of(const http::Request& request) const {
  if (Identity own = proven_by(request); own != Identity()) return own;
  Identity holder = sessions_.holder_of(session_of(request), request.header("host"), steady_now());
  return counts_on(request, holder) ? holder : Identity();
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
  {
    const std::lock_guard lock(mutex_);
    if (open_.contains({request.method, request.path})) return std::nullopt;
  }
  if (console_file(request) != nullptr) return std::nullopt;
  const Bytes certificate = identity_of(request).certificate;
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

std::optional<std::string> Guard::writer_of(const http::Request& request) const {
  const Identity client = identity_of(request);
  if (!client.local_user.empty()) return client.local_user;
  if (!request.tls && anonymous_writes_ && http::is_loopback(request.client_address))
    return "anonymous";
  const std::optional<security::Member> member = member_of(client.certificate);
  if (member && member->role == "operator") return member->name;
  return std::nullopt;
}

std::optional<http::Response> Guard::write_refusal(const http::Request& request) {
  if (writer_of(request)) return std::nullopt;
  if (request.tls) return refuse(403, "not_allowed", "a reader may not write");
  return refuse(403, "not_allowed",
                http::is_loopback(request.client_address)
                    ? "plain HTTP only reads; use the node's socket, with `dunlin --config` or "
                      "`curl --unix-socket DATA_DIR/dunlin.sock`, or sign in with a link from "
                      "`dunlin console`"
                    : "to write from another machine, use HTTPS with the operator's certificate");
}

// A browser session must not request sign-in tickets, or it could renew itself for ever.
http::Response Guard::issue_ticket(const http::Request& request) {
  const Identity client = proven_by(request);
  if (client == Identity())
    return refuse(401, "no_certificate",
                  "a ticket needs the Unix socket, or HTTPS and a client certificate");
  return {.content_type = "text/plain", .body = sessions_.issue_ticket(client, steady_now())};
}

http::Response Guard::sign_in(const http::Request& request) {
  const std::string host = request.header("host");
  const auto session = sessions_.open(request.body, host, steady_now());
  if (!session)
    return refuse(401, "bad_ticket", "this link was already used, or is older than five minutes");
  if (!counts_on(request, sessions_.holder_of(*session, host, steady_now()))) {
    sessions_.close(*session, host);
    return refuse(401, "bad_ticket", "this link does not work at this address");
  }
  if (request.tls) return set_session(request, *session);
  return {.body = nlohmann::json{{"token", *session}}.dump() + "\n"};
}

http::Response Guard::describe_session(const http::Request& request) const {
  nlohmann::json session{{"may_write", writer_of(request).has_value()}};
  const Identity client = identity_of(request);
  if (!client.local_user.empty()) session["name"] = client.local_user;
  if (const auto member = member_of(client.certificate)) {
    session["name"] = member->name;
    session["role"] = member->role;
  }
  if (request.client_user) {
    const std::lock_guard lock(mutex_);
    session["http_address"] = http_address_;
  }
  return {.body = session.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"};
}

void Guard::set_http_address(std::string address) {
  const std::lock_guard lock(mutex_);
  http_address_ = std::move(address);
}

std::vector<feature::Route> Guard::routes() {
  using enum feature::Permission;
  const auto sign_out = [this](const http::Request& request) {
    sessions_.close(session_of(request), request.header("host"));
    return request.tls ? set_session(request, "") : http::Response{.status = 204};
  };
  return {{"POST", "/v1/ticket", read, std::bind_front(&Guard::issue_ticket, this)},
          {"POST", "/v1/sign-in", anybody, std::bind_front(&Guard::sign_in, this)},
          {"DELETE", "/v1/session", read, sign_out},
          {"GET", "/v1/session", read, std::bind_front(&Guard::describe_session, this)}};
}

// The server has checked the right to read before it read the body: see https_refusal().
void Guard::serve(http::Server& server, const std::vector<feature::Route>& routes) {
  const std::lock_guard lock(mutex_);
  for (const feature::Route& route : routes) {
    if (route.permission == feature::Permission::anybody) open_.emplace(route.method, route.path);
    const auto writes = [this, handler = route.handler](http::Request request) {
      // Ask for the name first: a session that has expired by then is also refused below.
      request.user = writer_of(request).value_or("");
      const std::optional<http::Response> refused = write_refusal(request);
      return refused ? *refused : handler(request);
    };
    server.route(route.method, route.path,
                 route.permission >= feature::Permission::append ? writes : route.handler);
  }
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
