#include "common/api/auth/guard.h"

#include <unistd.h>

#include <algorithm>
#include <condition_variable>
#include <nlohmann/json.hpp>
#include <set>

#include "common/api/auth/limited_clients.h"
#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/os/local_user.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/http/host.h"
#include "common/security/certificate.h"
#include "common/security/reserved_names.h"

namespace dunlin::api {

namespace {

bool has_other_origin(const http::Request& request) {
  const std::string page = request.header("origin");
  if (page.empty()) return false;
  const std::string host = "://" + request.header("host");
  return page != "http" + host && page != "https" + host;
}

// Guards against cross-site requests: any web page can make a browser send requests, but headers
// reveal which site the page came from.
bool is_from_foreign_page(const http::Request& request) {
  const std::string site = request.header("sec-fetch-site");
  const bool link = request.method == "GET" && request.header("sec-fetch-dest") == "document";
  if (site == "cross-site" || site == "same-site") return !link;
  // A proxy may replace Host, and browsers omit Sec-Fetch-Site over plain HTTP. But a page of
  // another site cannot add a header, because we answer no CORS preflight.
  return has_other_origin(request) && site != "same-origin" &&
         !request.headers.contains("x-requested-with");
}

// A reverse proxy on this machine makes all its clients look local. Only some proxies show.
bool is_proxied(const http::Request& request) {
  return has_other_origin(request) || http::is_forwarded(request);
}

bool shows_credential_of_dunlin(const http::Request& request) {
  return std::ranges::any_of(secrets_of(request), [](const std::string& secret) {
    return secret.starts_with(kTokenPrefix) || secret.starts_with(kSessionPrefix);
  });
}

void grant_role(const std::string& role, const std::string& kind, const std::string& name,
                Rights& rights) {
  rights.role = role;
  rights.user = name;
  rights.client = "the " + kind + " " + name;
  rights.read = true;
  rights.admin = role == "administrator";
  rights.append = rights.write = rights.admin || role == "operator";
}

// Writers of InfluxDB create or list databases when they start, with their own credentials. Returns
// whether a request does only that, so that a token for writing may send it.
bool only_prepares_writing(const http::Request& request) {
  if (request.path == "/api/v2/orgs" || request.path == "/api/v2/dbrps" ||
      request.path.starts_with("/api/v2/buckets"))
    return true;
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

// An import learns from its answer which of its readings the node had.
bool may_be_import(const http::Request& request) {
  return request.path == "/v1/readings";
}

// Returns whether a program of this machine tries to read without a token of Dunlin. Leaves out
// health checks, scanners, writers that start, and our command line, which sends no User-Agent.
bool is_local_read_without_token(const http::Request& request) {
  if (!http::is_loopback(request.client_address) || request.tls ||
      request.proxy != http::Request::Proxy::none || is_proxied(request))
    return false;
  if (!request.has_route || request.path == "/readyz" || request.header("user-agent").empty() ||
      only_prepares_writing(request))
    return false;
  // A client of InfluxDB may still send its old password.
  const bool of_influx = request.path == "/query" || request.path.starts_with("/api/");
  return of_influx ? !shows_credential_of_dunlin(request) : secrets_of(request).empty();
}

// A container engine may pass published ports on through a program inside, whose user says nothing
// about the client. Our image sets the variable.
bool runs_in_our_image() {
  return environment_variable("container") == "docker";
}

bool permits(const Rights& rights, feature::Permission needed, const http::Request& request) {
  switch (needed) {
    case feature::Permission::anybody:
      return true;
    case feature::Permission::read_own:
    case feature::Permission::read:
      // The handlers follow the labels that identify() has found.
      if (!rights.labels.empty())
        return needed == feature::Permission::read_own && rights.labels == labels_of(request);
      return rights.read || rights.open_paths.contains(request.path) ||
             (rights.append && only_prepares_writing(request));
    case feature::Permission::append:
      return rights.append;
    case feature::Permission::write:
      return rights.write;
    case feature::Permission::admin:
      return rights.admin;
  }
  return false;
}

bool is_remote_write(const http::Request& request) {
  return request.headers.contains("x-prometheus-remote-write-version") ||
         request.headers.contains("x-victoriametrics-remote-write-version");
}

// Quotes a path up to the first part that is long or unusual, and so may be a secret.
std::string path_without_secrets(const std::string& path) {
  constexpr std::size_t kPartBytesMax = 12;
  constexpr const char* kUsual = "abcdefghijklmnopqrstuvwxyz0123456789_-/";
  for (std::size_t begin = 0, end = 0; begin < path.size(); begin = end + 1) {
    end = std::min(path.find('/', begin), path.size());
    if (end - begin > kPartBytesMax || path.find_first_not_of(kUsual, begin) < end)
      return foreign_text(path.substr(0, begin) + "...");
  }
  return foreign_text(path);
}

// Explains why no route takes the request of a writer.
Denial denial_of_stray(const http::Request& request) {
  if (is_remote_write(request))
    return {404, kRemoteWrite, "Dunlin does not take the remote write of Prometheus"};
  const std::string path = path_without_secrets(request.path);
  if (request.path.find("//") != std::string::npos)
    return {404, http::kNoRoute, "the path " + path + " has a doubled slash"};
  return {404, http::kNoRoute,
          "there is no " + request.method + " " + path +
              "; readings go by POST to /write, /api/v2/write, /api/v3/write_lp or /v1/readings"};
}

}  // namespace

Guard::Guard(node::NodeView& node, const daemon::NodeConfig& config, const std::string& folder,
             std::function<void()> on_revoked, const feature::ServerCopies* copies)
    : node_(node),
      cells_(config.database.cells),
      hosts_(config.http_hosts),
      copies_(copies),
      allow_loopback_(config.http_anonymous_writes ? std::optional(true)
                                                   : config.http_allow_loopback),
      anonymous_writes_(config.http_anonymous_writes),
      is_gateway_(config.database.role == Role::gateway),
      metrics_have_readings_(!config.http_readings.empty()),
      socket_(folder + "/" + kCommandSocket),
      tokens_(folder + "/" + kTokensFile),
      on_revoked_(std::move(on_revoked)) {}

std::optional<Account> Guard::holder_of(const std::string& session) const {
  return users_ == nullptr ? std::nullopt : users_->holder_of(session, utc_now());
}

Rights Guard::rights_of(const http::Request& request, bool ask_node) const {
  Rights rights;
  if (request.client_user) {
    grant_role("administrator", "user", user_at_host(*request.client_user), rights);
    return rights;
  }
  const std::string session = users_ == nullptr ? "" : users_->session_in(request);
  rights.account = holder_of(session);
  if (rights.account) {
    rights.session = session;
    grant_role(rights.account->role, "user", rights.account->name, rights);
  } else {
    const bool local = http::is_loopback(request.client_address);
    rights.client = !local                ? "the address " + address_text(request)
                    : is_proxied(request) ? "a client of the proxy"
                                          : address_text(request);
    if (!request.client_certificate.empty()) add_certificate(request, ask_node, rights);
    if (local && !request.tls && request.proxy == http::Request::Proxy::none && admits_loopback())
      add_loopback(request, ask_node, rights);
  }
  rights.token = token_of(request, rights, ask_node);
  if (rights.token) {
    rights.client = "the token " + rights.token->name;
    rights.read = rights.read || rights.token->read;
    rights.append = rights.append || rights.token->append;
    rights.labels = rights.token->labels;
  }
  // Otherwise the revocation of a limited token would give its holder all that loopback may read.
  if (!rights.token && rights.role.empty() && shows_credential_of_dunlin(request)) {
    rights.read = rights.write = false;
    rights.open_paths.clear();
    rights.local_stranger.reset();
  }
  if (rights.account && !rights.account->labels.empty()) rights.labels = rights.account->labels;
  if (!rights.labels.empty()) rights.append = rights.write = rights.admin = false;
  return rights;
}

void Guard::add_certificate(const http::Request& request, bool ask_node, Rights& rights) const {
  const auto shown = security::Certificate::from_der(request.client_certificate);
  const std::optional<security::Member> member = shown.ok() ? shown->member() : std::nullopt;
  if (member) rights.client = "the certificate " + member->name;
  if (!member || (member->role != "operator" && member->role != "reader")) {
    rights.flaw = Denial{403, "not_allowed", "a certificate of this role may not read here"};
  } else if (ask_node && member->role == "reader" && !covers(member->cell)) {
    rights.flaw = Denial{403, "not_allowed",
                         "the client's certificate does not cover all cells of this gateway"};
  } else if (shown->validity().until < utc_now()) {  // a stream may outlive the certificate
    rights.flaw = Denial{403, "expired", "the client's certificate has expired"};
  } else if (ask_node && node_.revoked(shown->node())) {
    rights.flaw = Denial{403, "revoked", "the fleet's authority revoked the client"};
  } else {
    rights.certificate = shown->node();
    grant_role(member->role == "operator" ? "administrator" : "viewer", "certificate", member->name,
               rights);
  }
}

void Guard::add_loopback(const http::Request& request, bool ask_kernel, Rights& rights) const {
  const bool proxied = is_proxied(request);
  if (proxied && has_credentials()) return;
  // A web page may have pointed its own name at this machine.
  if (const std::string host = request.header("host"); !http::is_own_host(host, hosts_)) {
    rights.flaw = Denial{421, "wrong_host",
                         "this server does not know the host name " + foreign_text(host, 80) +
                             (is_gateway_ ? "; sign in, send a token," : "; send a token,") +
                             " or add the name to hosts in [http]"};
    return;
  }
  rights.user = "anonymous";
  rights.append = !proxied;
  rights.read = rights.write = !proxied && anonymous_writes_;
  rights.open_paths = {"/readyz"};
  if (!metrics_have_readings_) rights.open_paths.insert("/metrics");
  if (rights.read || !ask_kernel) return;
  // The question to the kernel is too costly for each write and each scrape.
  const bool reveals = permission_of(request) == feature::Permission::append
                           ? may_be_import(request)
                           : !rights.open_paths.contains(request.path);
  if (reveals) add_local_reader(request, rights);
}

// Lets a local program read if its user could use the node's socket instead. A proxy's user says
// nothing about its clients.
void Guard::add_local_reader(const http::Request& request, Rights& rights) const {
  const std::optional<uid_t> user = request.loopback_user ? request.loopback_user() : std::nullopt;
  rights.read = user && !is_proxied(request) && !runs_in_our_image() &&
                (*user == 0 || *user == ::geteuid() || may_connect(*user, socket_));
  if (!rights.read) rights.local_stranger = user ? user_name(*user) : "";
}

bool Guard::has_valid_maker(const AccessToken& token, bool ask_node) const {
  if (token.maker) return !ask_node || !node_.revoked(*token.maker);
  if (token.generation.empty()) return true;
  const std::optional<Account> maker = users_ == nullptr ? std::nullopt : users_->find(token.by);
  return maker && maker->generation == token.generation;
}

std::optional<AccessToken> Guard::token_of(const http::Request& request, const Rights& others,
                                           bool ask_node) const {
  for (const std::string& secret : secrets_of(request)) {
    if (auto token = tokens_.find(secret); token && has_valid_maker(*token, ask_node)) return token;
  }
  // A request that has begun without the token would write outside of the token's shares.
  const bool too_late = request.budget != nullptr && !request.authenticated &&
                        !http::may_have_credentials_in_body(request);
  if (too_late || others.append || !others.role.empty() ||
      (permission_of(request) != feature::Permission::append && !only_prepares_writing(request)))
    return std::nullopt;
  const std::optional<AccessToken> token = tokens_.of_sensor(request, steady_now());
  return token && has_valid_maker(*token, ask_node) ? token : std::nullopt;
}

Result<std::set<std::string>> Guard::labels_of_customers() const {
  std::set<std::string> labels;
  DUNLIN_ASSIGN(const auto tokens, tokens_.list());
  for (const AccessToken& each : tokens) labels.insert(each.labels.begin(), each.labels.end());
  if (users_ == nullptr) return labels;
  DUNLIN_ASSIGN(const auto accounts, users_->list());
  for (const Account& each : accounts) labels.insert(each.labels.begin(), each.labels.end());
  return labels;
}

Result<bool> Guard::has_customer(const std::string& label) const {
  DUNLIN_ASSIGN(const auto labels, labels_of_customers());
  return labels.contains(label);
}

Result<bool> Guard::has_customers() const {
  DUNLIN_ASSIGN(const auto labels, labels_of_customers());
  return !labels.empty();
}

std::vector<std::string> Guard::loopback_writers() const {
  return loopback_writers_.names_since(utc_now() - kUtcDay);
}

bool Guard::identify(http::Request& request) {
  if (request.budget != nullptr && !http::may_have_credentials_in_body(request)) return false;
  const Rights rights = rights_of(request, false);
  const feature::Permission needed = permission_of(request);
  const bool trusted = rights.write && !rights.role.empty();
  request.client = rights.client;
  request.token = rights.token ? rights.token->name : "";
  request.operates = rights.write;
  request.authenticated = rights.account || rights.token;
  // A reader's certificate may be revoked, so it does not help a token here.
  request.may_read =
      rights.token && rights.certificate && !trusted ? rights.token->read : rights.read;
  Running running{{}, rights.session, rights.token ? rights.token->name : ""};
  if (rights.certificate) running.certificates.push_back(*rights.certificate);
  if (rights.token && rights.token->maker) running.certificates.push_back(*rights.token->maker);
  const auto report = [&problems = node_.problems()](const std::string& client,
                                                     const std::string& thing) {
    problems.share_exceeded({client, thing});
  };
  running.budget = request.budget = std::make_shared<RequestBudget>(
      RequestBudget::Options{.client = request.client,
                             .upload = needed == feature::Permission::append,
                             .trusted = trusted,
                             .on_excess = report,
                             .labels = rights.labels});
  // The node knows revocations, a session may have to be extended, and the kernel knows local
  // users.
  const bool is_quick = request.client_certificate.empty() && running.certificates.empty() &&
                        !rights.account &&
                        !(may_be_import(request) && http::is_loopback(request.client_address));
  if (needed == feature::Permission::anybody || (!request.authenticated && !rights.certificate))
    return is_quick;
  // The access check follows, so it notices a revocation that comes before this entry.
  const std::lock_guard lock(mutex_);
  if (!running.certificates.empty() && !watcher_.joinable())
    watcher_ = std::jthread([this](const std::stop_token& stop) { watch_certificates(stop); });
  std::erase_if(running_, [](const Running& each) { return each.budget.expired(); });
  running_.push_back(std::move(running));
  return is_quick;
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

void Guard::end_revoked_requests() {
  end_requests([this](const Running& each) {
    const std::optional<AccessToken> token = tokens_.named(each.token);
    return (!each.session.empty() && !holder_of(each.session)) ||
           (!each.token.empty() && !(token && has_valid_maker(*token, false)));
  });
}

feature::Permission Guard::permission_of(const http::Request& request) const {
  const std::lock_guard lock(mutex_);
  const auto found = permissions_.find({request.method, request.path});
  if (found != permissions_.end() && !request.path.ends_with("/*")) return found->second;
  // If a route for a whole folder needs more, serve() has made its handler check that.
  const auto folder =
      permissions_.find({request.method, request.path.substr(0, request.path.rfind('/')) + "/*"});
  const bool open = folder != permissions_.end() && folder->second == feature::Permission::anybody;
  return open ? feature::Permission::anybody : feature::Permission::read;
}

// Scanners post to many paths, but hardly to these, and have no token.
bool Guard::is_of_writer(const http::Request& request) const {
  if ((request.method != "POST" && request.method != "PUT") || http::is_from_browser(request))
    return false;
  if (is_remote_write(request) || permission_of(request) == feature::Permission::append)
    return true;
  const std::string path = request.path.substr(0, request.path.find_last_not_of('/') + 1);
  if (path.ends_with("/write") || path.ends_with("/write_lp") || path.ends_with("/v1/readings"))
    return true;
  if (request.has_route) return false;
  return std::ranges::any_of(secrets_of(request), [this](const std::string& secret) {
    const std::optional<AccessToken> token = tokens_.find(secret);
    return token && token->append && !token->read;
  });
}

std::optional<http::Response> Guard::refusal(const http::Request& request) {
  if (request.tls && http::is_from_browser(request))
    refused_writers_.note_browser(WritingClient(request));
  // A token does not help here, because a browser adds a stored password to any page's requests.
  if (is_from_foreign_page(request))
    return refuse(request,
                  {403, "foreign_origin", "a web page of another site may not use this server"});
  // No token would help such a writer, so it learns this cause first.
  if ((!request.has_route || is_remote_write(request)) && is_of_writer(request)) {
    const Denial denied = denial_of_stray(request);
    refused_writers_.add(WritingClient(request), {denied.code, denied.detail}, utc_now());
    return refuse(request, denied);
  }
  const feature::Permission needed = permission_of(request);
  if (needed == feature::Permission::anybody) return std::nullopt;
  if (copies_ != nullptr && !request.client_user) {
    if (const Result<void> ready = copies_->check_recovered(); !ready.ok())
      return http::problem(ready.error());
  }
  if (http::may_have_credentials_in_body(request)) return std::nullopt;
  return check(request, rights_of(request),
               needed < feature::Permission::write ? needed : feature::Permission::read);
}

Denial Guard::denial_of(const Rights& rights, feature::Permission needed,
                        const http::Request& request) const {
  const std::string verb = needed == feature::Permission::append ? "write" : "read";
  const std::string role = needed == feature::Permission::admin ? "administrator" : "operator";
  if (!rights.labels.empty())
    return {403, "not_allowed",
            rights.client + " may only read the readings and alerts of some devices"};
  if (!rights.role.empty())
    return {403, "not_allowed",
            "this needs an " + role + ", but " + rights.user + " has the role " + rights.role};
  if (needed >= feature::Permission::write && rights.read)
    return {403, "not_allowed",
            "this change needs an " + role + (is_gateway_ ? "; sign in, or " : "; ") +
                "use the node's socket with `dunlin --config` or `curl --unix-socket "
                "DATA_DIR/dunlin.sock`"};
  if (rights.token) return {403, "not_allowed", rights.client + " may not " + verb};
  if (rights.flaw) return *rights.flaw;
  const std::string send_token = "send a token from `dunlin token add NAME --" + verb + "`";
  const std::string on_agent =
      "to " + verb + ", " + send_token + "; only a gateway has users and a console";
  if (users_ != nullptr && users_->session_in(request).starts_with(kSessionPrefix))
    return {
        401, "bad_token",
        is_gateway_ ? "your session has ended; sign in again, as with `dunlin login`" : on_agent};
  if (rights.local_stranger && needed != feature::Permission::append)
    return {
        401, "no_token",
        "to read, " + std::string(is_gateway_ ? "sign in or " : "") + send_token +
            "; without one, only the users of the node's socket may read, and through no proxy"};
  if (!secrets_of(request).empty())
    return {401, "bad_token", "the password or token is unknown, or was revoked"};
  if (!is_gateway_) return {401, "no_token", on_agent};
  return {401, "no_token",
          "to " + verb + ", sign in or " + send_token +
              (request.tls && needed <= feature::Permission::read
                   ? std::string("; a client certificate needs the server name ") +
                         security::kGatewayServerName
                   : "")};
}

std::optional<http::Response> Guard::check(const http::Request& request, const Rights& rights,
                                           feature::Permission needed) {
  const bool appends = needed == feature::Permission::append;
  if (permits(rights, needed, request)) {
    if (rights.account) users_->extend_session(*rights.account, rights.session, utc_now());
    if (appends && rights.role.empty() && would_close_loopback())
      loopback_writers_.add(WritingClient(request), {}, utc_now());
    if (rights.token && rights.read && http::is_loopback(request.client_address))
      refused_readers_.note_token(request.header("user-agent"));
    return std::nullopt;
  }
  Denial denied = denial_of(rights, needed, request);
  std::optional<std::string> local_user = rights.local_stranger;
  if (!local_user && denied.status == 401 && needed <= feature::Permission::read && !appends &&
      !admits_loopback() && is_local_read_without_token(request)) {
    const std::optional<uid_t> user =
        request.loopback_user ? request.loopback_user() : std::nullopt;
    local_user = user ? user_name(*user) : "";
  }
  // A person's browser shows the page for signing in instead.
  if (const std::string agent = request.header("user-agent");
      !appends && local_user && !rights.token && !agent.starts_with("Mozilla/"))
    refused_readers_.add(agent, *local_user, utc_now());
  if (!appends) return refuse(request, denied);
  if (denied.status == 401 && tokens_.cannot_check(request))
    denied = {503, "tokens_unavailable", "this node cannot check the password or token just now"};
  refused_writers_.add(WritingClient(request),
                       {denied.status == 503 ? kMayRetry : kLacksRight, denied.detail}, utc_now());
  return refuse(request, denied);
}

// The server has called refusal() before it read the body. That is enough, except for three kinds
// of routes.
void Guard::serve(http::Server& server, const std::vector<feature::Route>& routes) {
  const std::lock_guard lock(mutex_);
  for (const feature::Route& route : routes) {
    permissions_.emplace(std::pair(route.method, route.path), route.permission);
    http::Handler handler = route.handler;
    if (route.permission >= feature::Permission::write ||
        http::may_have_credentials_in_body({route.method, route.path})) {
      handler = [this, inner = handler, needed = route.permission](http::Request request) {
        const Rights rights = rights_of(request);
        request.user = rights.user;
        request.administers = rights.admin;
        const std::optional<http::Response> refused = check(request, rights, needed);
        return refused ? *refused : inner(request);
      };
    } else if (may_be_import({route.method, route.path})) {
      handler = [this, inner = handler](http::Request request) {
        if (request.loopback_user && !request.may_read && !request.authenticated)
          request.may_read = rights_of(request).read;
        return inner(request);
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

void Guard::note_no_handshake(const http::Request& request, const Error& why) {
  if (why.code == Errc::closed) return;
  note(std::string(to_string(why.code)), why.context);
  // A scanner that connects and leaves gives no reason.
  if (!why.reason.empty() && (request.method.empty() || is_of_writer(request)))
    refused_writers_.add(WritingClient(request), {why.reason, why.context}, utc_now());
}

void Guard::note_unreadable(const http::Request& request, const http::Response& answer) {
  const std::optional<Error> why = http::error_in(answer.status, answer.body);
  if (!why || !is_of_writer(request)) return;
  refused_writers_.add(WritingClient(request),
                       {answer.status == 503 ? kMayRetry : kBadRequest, why->context}, utc_now());
}

http::Response Guard::refuse(const http::Request& request, const Denial& why) {
  note(why.code, why.detail);
  const bool influx = request.path == "/write" || request.path.starts_with("/api/") ||
                      request.path == "/query" || why.code == http::kNoRoute;
  // InfluxDB's clients take only 401 and 403 for refusals, and show `error` or `message`.
  const int status = influx && why.status == 421 ? 403 : why.status;
  http::Response response =
      http::problem(status, why.code, http::reason_phrase(status), why.detail);
  if (influx) {
    auto body = parse_json<nlohmann::ordered_json>(response.body);
    const std::string detail = body["detail"].get<std::string>();  // now valid UTF-8
    body["error"] = detail;
    body["message"] = detail;
    response = {status, "application/json", body.dump() + "\n"};
  }
  // Some clients send their token only after a challenge. A browser would cover the console's form
  // with a dialog of its own.
  const bool browser =
      request.headers.contains("x-requested-with") || request.headers.contains("sec-fetch-site");
  if (!browser && (why.code == "no_token" || why.code == "bad_token"))
    response.headers.emplace_back("WWW-Authenticate", "Basic realm=\"Dunlin\"");
  return response;
}

void Guard::note(const std::string& code, const std::string& detail) {
  {
    const std::lock_guard lock(mutex_);
    refused_[code] += 1;
  }
  // Browsers break off handshakes in normal use, such as before a person accepts the certificate.
  const bool is_routine = code == to_string(Errc::malformed) || code == to_string(Errc::timeout);
  if (const auto silent = logged_.pass(code, steady_now())) {
    telemetry::event(is_routine ? telemetry::Level::info : telemetry::Level::warn, "http_refused",
                     {{"reason", code}, {"detail", detail}, {"repeated", *silent}});
  }
}

std::map<std::string, std::uint64_t> Guard::refused() const {
  const std::lock_guard lock(mutex_);
  return refused_;
}

std::vector<Problem> Guard::problems() {
  std::vector<Problem> all = refused_writers_.problems(utc_now());
  std::ranges::copy(refused_readers_.problems(utc_now()), std::back_inserter(all));
  std::ranges::copy(tokens_.problems(), std::back_inserter(all));
  return all;
}

}  // namespace dunlin::api
