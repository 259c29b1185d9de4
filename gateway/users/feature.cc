// Signs people in and out, and manages their accounts (docs/reference/http.md, "Users").
#include "gateway/feature.h"

#include <nlohmann/json.hpp>

#include "common/api/auth/credential_endpoints.h"
#include "common/api/precondition.h"
#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/feature/credential_backups.h"
#include "common/feature/server_copies.h"
#include "common/http/host.h"
#include "common/http/json_text.h"
#include "common/security/bundle.h"
#include "common/security/certificate.h"
#include "gateway/enrolment/authority_link.h"
#include "gateway/users/accounts.h"
#include "gateway/users/password_queue.h"

namespace dunlin::gateway {

namespace {

using api::Body;
using api::Rights;

constexpr const char* kDeviceCookie = "dunlin-known-";
constexpr std::int64_t kCookieSecondsMax = 400 * 86400;  // browsers keep no cookie for longer

bool is_managing_gateway(const LogDatabaseOptions& database) {
  const auto membership = security::load_membership(database.data_dir);
  return membership.ok() && (!*membership || (*membership)->certificate.member()->may_manage());
}

// Names the address from which somebody signs in.
std::string sign_in_source(const http::Request& request) {
  const bool may_be_proxy = http::is_loopback(request.client_address) ||
                            request.proxy == http::Request::Proxy::hides_client;
  return address_text(request) + (may_be_proxy ? ", or a client of its proxy" : "");
}

// Over plain HTTP, a session is a bearer token: a browser would also send a cookie to the ports on
// which other users of the machine listen. But a proxy may need Authorization for its own password.
bool needs_cookie(const http::Request& request) {
  const bool has_proxy = request.proxy == http::Request::Proxy::names_client ||
                         request.header("authorization").starts_with("Basic ");
  return request.tls || (has_proxy && http::is_from_browser(request));
}

class UserEndpoints : api::CredentialEndpoints {
 public:
  using Endpoint = Answer (UserEndpoints::*)(const http::Request&, const Rights&);

  UserEndpoints(const Context& context, Accounts& accounts)
      : CredentialEndpoints(context, api_of(context).guard()), accounts_(accounts) {}

  // Checks the rights again, because a client may lose them while its request waits.
  http::Response call(Endpoint endpoint, Permission needed, const http::Request& request) {
    const Rights rights = guard_.rights_of(request);
    if (const auto refused = guard_.check(request, rights, needed)) return *refused;
    const Answer answer = (this->*endpoint)(request, rights);
    return answer.ok() ? *answer : http::problem(answer.error());
  }

  PasswordQueue::Client client_of(const http::Request& request, Permission needed) const {
    if (needed != Permission::anybody) return {request.client, false};
    const std::string name = lower(text_of(parse_json(request.body), "name"));
    if (is_same_secret(cookie_of(request, kDeviceCookie), accounts_.device_cookie(name)))
      return {"a browser of " + name, false};
    return {sign_in_source(request)};
  }

  Answer describe_session(const http::Request& request, const Rights& rights) {
    nlohmann::json session{{"signed_in", !rights.role.empty()},
                           {"name", rights.role.empty() ? "" : rights.user},
                           {"role", rights.role},
                           {"may_read", rights.read},
                           {"may_write", rights.write},
                           {"may_manage", rights.write && manages_},
                           {"may_admin", rights.admin},
                           {"has_users", !accounts_.empty()}};
    if (!rights.labels.empty()) session["labels"] = rights.labels;
    if (rights.admin) add_addresses(session);
    if (rights.admin && check_changeable().ok()) {
      const Result<std::string> code = accounts_.setup_code(utc_now(), true);
      if (code.ok() && !code->empty()) session["setup_code"] = *code;
    }
    http::Response response = reply(session);
    // The browser must keep the cookie for as long as the node extends the session.
    if (request.tls && has_session_cookie(request, rights))
      set_session_cookie(request, rights.session, response);
    return response;
  }

  Answer sign_in(const http::Request& request, const Rights&) {
    Body body(request);
    const std::string name = lower(body.get<std::string>("name"));
    const auto password = body.get<std::string>("password");
    const bool bearer = body.get<bool>("bearer", false);
    DUNLIN_TRY(body.check());
    const Result<void> verified = accounts_.verify(name, password);
    if (!verified.ok() && verified.error().code == Errc::untrusted)
      return refuse_guess(request, {401, "bad_password", verified.error().context});
    DUNLIN_TRY(verified);
    return begin_session(request, name, bearer);
  }

  Answer sign_out(const http::Request& request, const Rights& rights) {
    if (rights.account) {
      accounts_.close_session(rights.session);
      guard_.end_revoked_requests();
    }
    http::Response response{.status = 204};
    if (request.tls || has_session_cookie(request, rights))
      set_session_cookie(request, "", response);
    return response;
  }

  Answer set_up(const http::Request& request, const Rights&) {
    DUNLIN_TRY(check_changeable());
    Body body(request);
    const auto code = body.get<std::string>("code"), password = body.get<std::string>("password");
    const std::string name = lower(body.get<std::string>("name"));
    const bool bearer = body.get<bool>("bearer", false), sure = body.get<bool>("confirm", false);
    DUNLIN_TRY(body.check());
    DUNLIN_ASSIGN(const std::string wanted, accounts_.setup_code(utc_now(), false));
    if (!is_same_secret(code, wanted))
      return guard_.refuse(
          request,
          {403, "bad_code",
           accounts_.empty() ? "this link is wrong or too old; `dunlin console` prints a new one"
                             : "this link was already used; sign in with your name and password"});
    if (const auto warning = lock_out_warning(sure)) return *warning;
    DUNLIN_TRY(accounts_.add({name, "administrator", utc_now()}, password));
    record("user", "added", name, "administrator", name);
    feature::update_backups_soon(context_);
    return begin_session(request, name, bearer);
  }

  Answer change_password(const http::Request& request, const Rights& rights) {
    DUNLIN_TRY(check_changeable());
    Body body(request);
    const auto old = body.get<std::string>("old"), password = body.get<std::string>("new");
    body.require(rights.account.has_value(), "sign in first, or use `dunlin user set`");
    DUNLIN_TRY(body.check());
    const Result<void> verified = accounts_.verify(rights.user, old);
    if (!verified.ok() && verified.error().code == Errc::untrusted)
      return refuse_guess(request, {403, "bad_password", "the old password is wrong"});
    DUNLIN_TRY(verified);
    return change(request, rights, rights.user, {.password = password});
  }

  Answer list_users(const http::Request&, const Rights&) {
    DUNLIN_ASSIGN(const std::vector<Account> all, accounts_.list());
    nlohmann::json users = nlohmann::json::array();
    for (const Account& each : all) {
      users.push_back({{"name", each.name},
                       {"role", each.role},
                       {"created", utc_second_text(each.created)},
                       {"labels", each.labels}});
    }
    return reply({{"users", users}});
  }

  Answer add_user(const http::Request& request, const Rights& rights) {
    DUNLIN_TRY(check_changeable());
    Body body(request);
    const Account account{lower(body.get<std::string>("name")), body.get<std::string>("role"),
                          utc_now(), "", labels_in(body)};
    const auto password = body.get<std::string>("password");
    const bool sure = body.get<bool>("confirm", false), closes = guard_.would_close_loopback();
    DUNLIN_TRY(body.check());
    if (const auto warning = lock_out_warning(sure)) return *warning;
    DUNLIN_TRY(accounts_.add(account, password));
    record("user", "added", account.name, account.role + limit_text(account.labels), rights.user);
    feature::update_backups_soon(context_);
    return reply({{"closed_loopback", closes}, {"unused_labels", unused(account.labels)}});
  }

  Answer set_user(const http::Request& request, const Rights& rights) {
    DUNLIN_TRY(check_changeable());
    Body body(request);
    const std::optional<std::string> role = optional_text(body, "role"),
                                     password = optional_text(body, "password");
    const std::string name = lower(name_in(request));
    const auto labels = body.has("labels") ? std::optional(labels_in(body)) : std::nullopt;
    const api::Precondition expected(body);
    body.require(role || password || labels, "give a new role, a new password or new labels");
    body.require(!role || *role == rights.role || !is_own(rights, name),
                 "only another administrator can change your own role");
    body.require(!password || !is_own(rights, name),
                 "changing your own password needs the old one; use POST /v1/password");
    DUNLIN_TRY(body.check());
    nlohmann::json present;
    if (const std::optional<Account> account = accounts_.find(name))
      present = {{"role", account->role}, {"labels", account->labels}};
    DUNLIN_TRY(expected.check(present, "the user " + name));
    return change(request, rights, name, {role, password, labels});
  }

  Answer remove_user(const http::Request& request, const Rights& rights) {
    DUNLIN_TRY(check_changeable());
    const std::string name = lower(name_in(request));
    if (is_own(rights, name))
      return {Errc::invalid_argument, "only another administrator can remove you"};
    const std::optional<Account> before = accounts_.find(name);
    const Result<void> saved = accounts_.remove(name);
    if (before) {
      record("user", "removed", name, before->role, rights.user);
      context_.problems().forget_client("the user " + name);
      DUNLIN_TRY(end_lost_rights(*before, rights.user));
    }
    DUNLIN_TRY(saved);
    return http::Response{.status = 204};
  }

 private:
  static bool is_own(const Rights& rights, const std::string& name) {
    return rights.account && rights.account->name == name;
  }

  // Logs each failure, so that fail2ban can count them; the PasswordQueue bounds their rate. The
  // log does not get the name, because people type their password there by mistake.
  http::Response refuse_guess(const http::Request& request, const api::Denial& why) const {
    telemetry::warn("sign_in_failed", {{"from", sign_in_source(request)}});
    return guard_.refuse(request, why);
  }

  bool has_session_cookie(const http::Request& request, const Rights& rights) const {
    return rights.account &&
           cookie_of(request, accounts_.session_cookie(request)) == rights.session;
  }

  // An empty session deletes the cookie. Behind a proxy, only Origin tells whether the browser uses
  // HTTPS, and a GET lacks it. So that cookie is never renewed, and outlasts the session instead.
  void set_session_cookie(const http::Request& request, const std::string& session,
                          http::Response& response) const {
    const bool secure = request.tls || request.header("origin").starts_with("https://");
    const std::int64_t seconds =
        request.tls ? Accounts::kSessionLifetime / 1'000'000 : kCookieSecondsMax;
    response.headers.emplace_back(
        "Set-Cookie", cookie_name(request, accounts_.session_cookie(request)) + "=" + session +
                          "; Path=/" + (secure ? "; Secure" : "") +
                          "; HttpOnly; SameSite=Strict; Max-Age=" +
                          std::to_string(session.empty() ? 0 : seconds));
  }

  // Without Path, the cookie belongs to the request's folder. That also holds below a proxy's path.
  void set_device_cookie(const http::Request& request, const std::string& name,
                         http::Response& response) const {
    response.headers.emplace_back(
        "Set-Cookie", cookie_name(request, kDeviceCookie) + "=" + accounts_.device_cookie(name) +
                          "; HttpOnly; SameSite=Strict; Max-Age=" +
                          std::to_string(kCookieSecondsMax) + (request.tls ? "; Secure" : ""));
  }

  http::Response begin_session(const http::Request& request, const std::string& name, bool bearer) {
    const std::string session = accounts_.open_session(name, utc_now());
    telemetry::info("signed_in", {{"name", name}, {"from", sign_in_source(request)}});
    const bool cookie = needs_cookie(request) && !bearer;
    http::Response response =
        cookie ? reply(nlohmann::json::object()) : reply({{"token", session}});
    if (cookie) set_session_cookie(request, session, response);
    set_device_cookie(request, name, response);
    return response;
  }

  Answer change(const http::Request& request, const Rights& rights, const std::string& name,
                const Accounts::Change& wanted) {
    const std::optional<Account> before = accounts_.find(name);
    const Result<void> saved = accounts_.set(name, wanted, rights.session);
    const Account after = accounts_.find(name).value_or(Account());
    if (saved.ok() && (wanted.role || wanted.labels))
      record("user", "changed", name, after.role + limit_text(after.labels), rights.user);
    if (saved.ok() && wanted.password) record("user", "changed", name, "password", rights.user);
    if (before) DUNLIN_TRY(end_lost_rights(*before, rights.user));
    DUNLIN_TRY(saved);
    http::Response response = reply({{"unused_labels", unused(after.labels)}});
    if (is_own(rights, name)) set_device_cookie(request, name, response);
    return response;
  }

  // Ends the requests and the join tokens to which a changed account no longer has the right, and
  // its former rights in the backups.
  Result<void> end_lost_rights(const Account& before, const std::string& user) {
    guard_.end_revoked_requests();
    feature::update_backups_now(context_);
    const std::optional<Account> after = accounts_.find(before.name);
    if (before.role != "administrator" || (after && after->role == before.role) ||
        authority_ == nullptr)
      return {};
    const Result<void> ended = authority_->remove_tokens_of(before.name, user);
    if (ended.ok()) return {};
    return {Errc::io, before.name +
                          " is no administrator any more, but you must delete that person's join "
                          "tokens yourself: " +
                          ended.error().context};
  }

  void add_addresses(nlohmann::json& session) const {
    const api::HttpApi::Addresses own = api_.addresses();
    if (!own.http_url.empty()) session["http_url"] = own.http_url;
    if (own.https_url.empty()) return;
    session["https_url"] = own.https_url;
    session["https_fingerprints"] = own.https_fingerprints;
  }

  Accounts& accounts_;
  const api::HttpApi& api_ = api_of(context_);
  // Only a gateway with an authority has join tokens.
  AuthorityLink* const authority_ =
      context_.config().issuer.empty() ? nullptr : context_.find<AuthorityLink>();
  // This node may change settings, rules and readings of the fleet.
  const bool manages_ = is_managing_gateway(context_.config().database);
};

void add_user_routes(Context& context, UserEndpoints& endpoints, PasswordQueue& queue) {
  using Self = UserEndpoints;
  Self* const self = &endpoints;
  const auto direct = [&](const char* method, const char* path, Permission needed,
                          Self::Endpoint endpoint) {
    context.route(method, path, needed, std::bind_front(&Self::call, self, endpoint, needed));
  };
  const auto queued = [&](const char* method, const char* path, Permission needed,
                          Self::Endpoint endpoint) {
    context.route(
        method, path, needed, [self, endpoint, needed, &queue](const http::Request& request) {
          if (request.body.size() > 4096)
            return http::problem({Errc::too_large, "the body may have at most 4096 bytes"});
          return queue.submit(self->client_of(request, needed),
                              std::bind_front(&Self::call, self, endpoint, needed, request));
        });
  };
  direct("GET", "/v1/session", Permission::anybody, &Self::describe_session);
  direct("DELETE", "/v1/session", Permission::anybody, &Self::sign_out);
  queued("POST", "/v1/sign-in", Permission::anybody, &Self::sign_in);
  queued("POST", "/v1/setup", Permission::anybody, &Self::set_up);
  queued("POST", "/v1/password", Permission::read_own, &Self::change_password);
  direct("GET", "/v1/users", Permission::admin, &Self::list_users);
  queued("POST", "/v1/users", Permission::admin, &Self::add_user);
  queued("POST", "/v1/users/*", Permission::admin, &Self::set_user);
  queued("DELETE", "/v1/users/*", Permission::admin, &Self::remove_user);
}

Result<void> start_users(Context& context) {
  const LogDatabaseOptions& database = context.config().database;
  api::Guard& guard = api_of(context).guard();
  Accounts& accounts =
      context.keep(std::make_unique<Accounts>(database.data_dir + "/" + kUsersFile, database.name));
  guard.recognise(accounts);
  context.find<feature::ServerCopies>()->items["users"] = {
      std::bind_front(&Accounts::copy, &accounts), [&accounts, &guard](const std::string& copy) {
        const Result<void> saved = accounts.replace(copy);
        guard.end_revoked_requests();
        return saved;
      }};
  UserEndpoints& endpoints = context.keep(std::make_unique<UserEndpoints>(context, accounts));
  // The queue's thread uses the accounts, the endpoints and earlier features, so it must end first.
  PasswordQueue& queue = context.keep(std::make_unique<PasswordQueue>());
  context.on_status([&accounts, &queue](feature::Status& status) {
    std::ranges::copy(accounts.problems(), std::back_inserter(status.problems));
    std::ranges::copy(queue.problems(), std::back_inserter(status.problems));
  });
  add_user_routes(context, endpoints, queue);
  return {};
}

}  // namespace

Feature users_feature(config::Table&) {
  return {.start = start_users};
}

}  // namespace dunlin::gateway
