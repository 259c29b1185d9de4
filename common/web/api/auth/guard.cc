#include "common/web/api/auth/guard.h"

#include <algorithm>
#include <array>
#include <condition_variable>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/local_user.h"
#include "common/base/telemetry/log.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/security/bundle.h"
#include "common/security/certificate.h"
#include "common/web/api/console.h"
#include "common/web/http/host.h"
#include "common/web/http/json_text.h"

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

// Guards against cross-site requests: any web page can make a browser send requests, but two
// headers reveal which site the page came from.
bool is_from_foreign_page(const http::Request& request) {
  const std::string page = request.header("origin"), site = request.header("sec-fetch-site");
  const std::string host = "://" + request.header("host");
  const bool own_origin = page.empty() || page == "http" + host || page == "https" + host;
  const bool link = request.method == "GET" && request.header("sec-fetch-dest") == "document";
  return !own_origin || (!link && (site == "cross-site" || site == "same-site"));
}

// A reverse proxy on this machine makes all its clients look local, but usually adds a header.
bool is_proxied(const http::Request& request) {
  return std::ranges::any_of(std::array{"forwarded", "x-forwarded-for", "x-real-ip"},
                             [&](const char* name) { return request.headers.contains(name); });
}

std::string token_client(const std::string& name) {
  return "the token " + name;
}

bool has_revoked_maker(const AccessToken& token, node::NodeView& node) {
  return token.maker && node.revoked(*token.maker);
}

// Writers of InfluxDB create or list databases when they start, with their own credentials. Returns
// whether a request does only that, so that a token for writing may send it.
bool only_prepares_writing(const http::Request& request) {
  if (request.path != "/query") return false;
  const std::vector<std::string> statements = parameter_values(request, "q");
  // A body of another form could hold a statement that we have not seen.
  if (!request.body.empty() && statements.size() == request.query.count("q")) return false;
  return !statements.empty() && std::ranges::all_of(statements, [](const std::string& given) {
    std::string text = lower(given);
    text.erase(text.find_last_not_of("; \t\r\n") + 1);
    text.erase(0, text.find_first_not_of(" \t\r\n"));
    return text == "show databases" ||
           (text.starts_with("create database ") && text.find(';') == std::string::npos);
  });
}

Result<http::Response> list_tokens(const AccessTokens& tokens, node::NodeView& node) {
  DUNLIN_ASSIGN(const std::vector<AccessToken> all, tokens.list());
  nlohmann::json rows = nlohmann::json::array();
  for (const AccessToken& token : all) {
    const bool revoked = (!token.read && !token.append) || has_revoked_maker(token, node);
    const char* const rights = revoked         ? "revoked"
                               : !token.append ? "read"
                               : token.read    ? "read,write"
                                               : "write";
    rows.push_back(nlohmann::json::array({token.name, rights, utc_second_text(token.created)}));
  }
  const nlohmann::json answer{
      {"columns", {"name", "rights", "created"}}, {"rows", rows}, {"truncated", false}};
  return http::Response{.body = answer.dump() + "\n"};
}

Result<http::Response> add_token(AccessTokens& tokens, const http::Request& request) {
  const auto body = nlohmann::json::parse(request.body, nullptr, false);
  const auto is_set = [&](const char* key) { return body.contains(key) && body[key] == true; };
  AccessToken token{text_of(body, "name"), is_set("read"), is_set("write"), utc_now()};
  if (!request.client_certificate.empty()) {
    DUNLIN_ASSIGN(const auto maker, security::Certificate::from_der(request.client_certificate));
    token.maker = maker.node();
  }
  DUNLIN_ASSIGN(const std::string secret, tokens.add(token));
  log::info("token_added", {{"name", token.name}, {"by", request.user}});
  return http::Response{.body = nlohmann::json{{"token", secret}}.dump() + "\n"};
}

bool is_managing_gateway(const DatabaseOptions& database) {
  if (database.role != Role::gateway) return false;
  const auto membership = security::load_membership(database.data_dir);
  return membership.ok() && (!*membership || (*membership)->certificate.member()->may_manage());
}

}  // namespace

Guard::Guard(node::NodeView& node, const daemon::NodeConfig& config, std::string tokens_file,
             std::function<void()> on_revoked)
    : node_(node),
      cells_(config.database.cells),
      hosts_(config.http_hosts),
      plain_(config.http_plain),
      anonymous_readings_(config.http_anonymous_readings),
      anonymous_writes_(config.http_anonymous_writes),
      manages_(is_managing_gateway(config.database)),
      tokens_(std::move(tokens_file)),
      on_revoked_(std::move(on_revoked)) {}

void Guard::identify(http::Request& request) {
  if (request.budget != nullptr && !http::may_have_credentials_in_body(request)) return;
  const Identity identity = identity_of(request);
  const std::optional<AccessToken> token = request.client_user ? std::nullopt : token_of(request);
  Running running;
  bool trusted = !identity.local_user.empty();
  const bool local = http::is_loopback(request.client_address);
  request.client = trusted               ? "the user " + identity.local_user
                   : !local              ? "the address " + address_text(request)
                   : is_proxied(request) ? "a client of the proxy"
                                         : address_text(request);
  if (!identity.certificate.empty()) {
    const auto shown = security::Certificate::from_der(identity.certificate);
    if (shown.ok() && shown->member()) {
      request.client = "the certificate " + shown->member()->name;
      trusted = shown->member()->role == "operator";
      if (trusted || shown->member()->role == "reader")
        running.certificates.push_back(shown->node());
    }
  }
  const feature::Permission needed = permission_of(request);
  if (token) {
    request.client = token_client(token->name);
    request.may_read =
        token->read || trusted || (!request.tls && (plain_ || (local && !is_proxied(request))));
    running.token = token->name;
    if (token->maker) running.certificates.push_back(*token->maker);
  }
  const auto report = [&problems = node_.problems()](const std::string& client,
                                                     const std::string& thing) {
    problems.share_exceeded(
        {client, thing,
         "Make the client send fewer or smaller requests, or revoke its credential."});
  };
  running.budget = request.budget = std::make_shared<RequestBudget>(
      RequestBudget::Options{.client = request.client,
                             .upload = needed == feature::Permission::append,
                             .trusted = trusted,
                             .on_excess = report});
  if (needed == feature::Permission::anybody || (!token && running.certificates.empty())) return;
  // The access check follows, so it notices a revocation that comes before this entry.
  const std::lock_guard lock(mutex_);
  if (!running.certificates.empty() && !watcher_.joinable())
    watcher_ = std::jthread([this](const std::stop_token& stop) { watch_certificates(stop); });
  std::erase_if(running_, [](const Running& each) { return each.budget.expired(); });
  running_.push_back(std::move(running));
}

void Guard::end_requests(const std::function<bool(const Running&)>& is_revoked) {
  {
    const std::lock_guard lock(mutex_);
    for (const Running& each : running_) {
      if (const auto budget = each.budget.lock(); budget && is_revoked(each)) budget->revoke();
    }
  }
  if (on_revoked_) on_revoked_();
}

void Guard::watch_certificates(const std::stop_token& stop) {
  std::condition_variable_any stopped;
  for (std::unique_lock lock(mutex_); !stopped.wait_for(lock, stop, std::chrono::milliseconds(500),
                                                        [&] { return stop.stop_requested(); });
       lock.lock()) {
    std::set<NodeId> in_use;
    for (const Running& each : running_) {
      if (!each.budget.expired()) in_use.insert(each.certificates.begin(), each.certificates.end());
    }
    lock.unlock();
    for (const NodeId& id : in_use) {
      if (node_.revoked(id))
        end_requests(
            [&](const Running& each) { return std::ranges::count(each.certificates, id) > 0; });
    }
  }
}

Result<http::Response> Guard::revoke_token(const http::Request& request) {
  const std::string name = request.path.substr(std::string_view("/v1/tokens/").size());
  const Result<void> saved = tokens_.revoke(name);
  if (!saved.ok() && saved.error().code == Errc::not_found) return saved.error();
  end_requests([&](const Running& each) { return !name.empty() && each.token == name; });
  node_.problems().forget_client(token_client(name));
  DUNLIN_TRY(saved);
  log::info("token_revoked", {{"name", name}, {"by", request.user}});
  return http::Response{.status = 204};
}

Identity Guard::identity_of(const http::Request& request) const {
  if (Identity own = proven_by(request); own != Identity()) return own;
  Identity holder = sessions_.holder_of(session_of(request), request.header("host"), steady_now());
  return counts_on(request, holder) ? holder : Identity();
}

feature::Permission Guard::permission_of(const http::Request& request) const {
  const std::lock_guard lock(mutex_);
  const auto found = permissions_.find({request.method, request.path});
  const bool exact = found != permissions_.end() && !request.path.ends_with("/*");
  return exact ? found->second : feature::Permission::read;
}

std::optional<AccessToken> Guard::token_of(const http::Request& request) const {
  for (const std::string& secret : secrets_of(request)) {
    if (std::optional<AccessToken> token = tokens_.find(secret)) return token;
  }
  return std::nullopt;
}

std::optional<http::Response> Guard::refusal(const http::Request& request) {
  // A token does not help here, because a browser adds a stored password to any page's requests.
  if (is_from_foreign_page(request))
    return refuse(request,
                  {403, "foreign_origin", "a web page of another site may not use this server"});
  if (http::may_have_credentials_in_body(request)) return std::nullopt;
  return access_refusal(request);
}

std::optional<http::Response> Guard::access_refusal(const http::Request& request) {
  if (request.client_user) return std::nullopt;
  const feature::Permission needed = permission_of(request);
  const std::optional<Denial> denied = denial(request, needed);
  if (needed == feature::Permission::append && !denied) refused_writers_.admitted(request);
  if (!denied) return std::nullopt;
  if (needed == feature::Permission::append)
    refused_writers_.refused(request, denied->detail, utc_now());
  return refuse(request, *denied);
}

std::optional<Guard::Denial> Guard::denial(const http::Request& request,
                                           feature::Permission needed) const {
  const bool appends = needed == feature::Permission::append;
  std::optional<AccessToken> token = token_of(request);
  // A health check must not wait for the node.
  if (token && needed != feature::Permission::anybody && has_revoked_maker(*token, node_))
    token.reset();
  if (token && (appends ? token->append : token->read || only_prepares_writing(request)))
    return std::nullopt;
  const std::optional<Denial> denied =
      request.tls ? https_denial(request, needed) : http_denial(request, needed);
  if (denied && token)
    return Denial{403, "not_allowed",
                  "the token " + token->name + " may not " + (appends ? "write" : "read")};
  if (denied && denied->status == 401 && !secrets_of(request).empty())
    return Denial{401, "bad_token", "the password or token is unknown, or was revoked"};
  // A page that has pointed its own name at this machine knows no token, and learns nothing from
  // the answer to a ping.
  const bool ping = request.path == "/ping" || request.path == "/health";
  const std::string host = request.header("host");
  if (denied || token || ping || request.tls || http::is_own_host(host, hosts_)) return denied;
  return Denial{421, "wrong_host",
                "this server does not know the host name " + foreign_text(host, 80) +
                    "; send a token, or add the name to hosts in [http]"};
}

std::optional<Guard::Denial> Guard::https_denial(const http::Request& request,
                                                 feature::Permission needed) const {
  if (needed == feature::Permission::anybody || console_file(request) != nullptr)
    return std::nullopt;
  const Bytes certificate = identity_of(request).certificate;
  if (certificate.empty())
    return Denial{401, "no_certificate",
                  "send a token, show a certificate of this fleet, or sign in with a link from "
                  "`dunlin console`"};
  const Result<security::Certificate> shown = security::Certificate::from_der(certificate);
  const bool known = shown.ok() && shown->member();
  const std::string role = known ? shown->member()->role : "stranger";
  if (role != "reader" && role != "operator")
    return Denial{403, "not_allowed", "a client with the role " + role + " may not read here"};
  if (role == "reader" && needed == feature::Permission::append)
    return Denial{403, "not_allowed", "a reader may not write"};
  if (role == "reader" && !covers(shown->member()->cell))
    return Denial{403, "not_allowed",
                  "the client's certificate does not cover all cells of this gateway"};
  // Check the expiry on every request, because a session or a stream may outlive the certificate.
  if (shown->validity().until < utc_now())
    return Denial{403, "expired", "the client's certificate has expired"};
  if (node_.revoked(shown->node()))
    return Denial{403, "revoked", "the fleet's authority revoked the client"};
  return std::nullopt;
}

std::optional<Guard::Denial> Guard::http_denial(const http::Request& request,
                                                feature::Permission needed) const {
  const bool local = http::is_loopback(request.client_address);
  if (needed == feature::Permission::append) {
    if ((local && anonymous_readings_ && !is_proxied(request)) || writer_of(request))
      return std::nullopt;
    return Denial{401, "no_token", "writing needs a token from `dunlin token add NAME --write`"};
  }
  // Proxies from before the node's first token go on reading.
  const bool trusted = local && !(is_proxied(request) && tokens_.were_used());
  if (trusted || plain_ || needed == feature::Permission::anybody) return std::nullopt;
  return Denial{401, "no_token", "reading needs a token from `dunlin token add NAME --read`"};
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
  const char* const advice =
      request.tls || !http::is_loopback(request.client_address)
          ? "this change needs HTTPS and the operator's certificate, or the node's socket"
          : "plain HTTP may not make this change; use the node's socket, with `dunlin --config` or "
            "`curl --unix-socket DATA_DIR/dunlin.sock`, or sign in with a link from "
            "`dunlin console`";
  return refuse(request, {403, "not_allowed", advice});
}

// A session or an anonymous writer must not make tokens, which would outlive its own rights.
http::Response Guard::manage_tokens(const http::Request& request) {
  if (proven_by(request) == Identity())
    return refuse(request, {403, "not_allowed",
                            "managing tokens needs the node's socket, or HTTPS and the operator's "
                            "certificate; run the command on the node's machine"});
  const Result<http::Response> answer = request.method == "GET"    ? list_tokens(tokens_, node_)
                                        : request.method == "POST" ? add_token(tokens_, request)
                                                                   : revoke_token(request);
  return answer.ok() ? *answer : http::problem(answer.error());
}

// A browser session must not request sign-in tickets, or it could renew itself for ever.
http::Response Guard::issue_ticket(const http::Request& request) {
  const Identity client = proven_by(request);
  if (client == Identity())
    return refuse(request, {401, "no_certificate",
                            "a ticket needs the Unix socket, or HTTPS and a client certificate"});
  return {.content_type = "text/plain", .body = sessions_.issue_ticket(client, steady_now())};
}

http::Response Guard::sign_in(const http::Request& request) {
  const std::string host = request.header("host");
  const auto session = sessions_.open(request.body, host, steady_now());
  if (!session)
    return refuse(request,
                  {401, "bad_ticket", "this link was already used, or is older than five minutes"});
  if (!counts_on(request, sessions_.holder_of(*session, host, steady_now()))) {
    sessions_.close(*session, host);
    return refuse(request, {401, "bad_ticket", "this link does not work at this address"});
  }
  if (request.tls) return set_session(request, *session);
  return {.body = nlohmann::json{{"token", *session}}.dump() + "\n"};
}

http::Response Guard::describe_session(const http::Request& request) const {
  const bool may_write = writer_of(request).has_value();
  nlohmann::json session{{"may_write", may_write}, {"may_manage", may_write && manages_}};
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
  const http::Handler tokens = std::bind_front(&Guard::manage_tokens, this);
  return {{"GET", "/v1/tokens", write, tokens},
          {"POST", "/v1/tokens", write, tokens},
          {"DELETE", "/v1/tokens/*", write, tokens},
          {"POST", "/v1/ticket", read, std::bind_front(&Guard::issue_ticket, this)},
          {"POST", "/v1/sign-in", anybody, std::bind_front(&Guard::sign_in, this)},
          {"DELETE", "/v1/session", read, sign_out},
          {"GET", "/v1/session", read, std::bind_front(&Guard::describe_session, this)}};
}

// The server has called refusal() before it read the body. That is enough, except for two kinds of
// routes.
void Guard::serve(http::Server& server, const std::vector<feature::Route>& routes) {
  const std::lock_guard lock(mutex_);
  for (const feature::Route& route : routes) {
    permissions_.emplace(std::pair(route.method, route.path), route.permission);
    http::Handler handler = route.handler;
    if (route.permission == feature::Permission::write) {
      handler = [this, inner = handler](http::Request request) {
        // Ask for the name first: a session that has expired by then is also refused below.
        request.user = writer_of(request).value_or("");
        const std::optional<http::Response> refused = write_refusal(request);
        return refused ? *refused : inner(request);
      };
    }
    if (http::may_have_credentials_in_body({route.method, route.path})) {
      handler = [this, inner = handler](const http::Request& request) {
        const std::optional<http::Response> refused = access_refusal(request);
        return refused ? *refused : inner(request);
      };
    }
    server.route(route.method, route.path, std::move(handler));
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

http::Response Guard::refuse(const http::Request& request, const Denial& why) {
  note(why.code, why.detail);
  const bool influx =
      request.path == "/write" || request.path.starts_with("/api/v2/") || request.path == "/query";
  // InfluxDB's clients take only 401 and 403 for refusals, and show `error` or `message`.
  const int status = influx && why.status != 401 ? 403 : why.status;
  http::Response response =
      http::problem(status, why.code, http::reason_phrase(status), why.detail);
  if (influx) {
    auto body = nlohmann::ordered_json::parse(response.body);
    const std::string detail = body["detail"].get<std::string>();  // now valid UTF-8
    body["error"] = detail;
    body["message"] = detail;
    response = {status, "application/json", body.dump() + "\n"};
  }
  // The challenge makes a browser ask for the token. Over HTTPS, a browser signs in with a link.
  if (!request.tls && (why.code == "no_token" || why.code == "bad_token"))
    response.headers.emplace_back("WWW-Authenticate", "Basic realm=\"Dunlin\"");
  return response;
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

std::vector<Problem> Guard::problems() const {
  std::vector<Problem> all = refused_writers_.problems(utc_now());
  std::ranges::copy(tokens_.problems(), std::back_inserter(all));
  return all;
}

}  // namespace dunlin::api
