#include "common/api/auth/credential_endpoints.h"

#include "common/api/audit.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/feature/credential_backups.h"
#include "common/series/device_labels.h"

namespace dunlin::api {

namespace {

class TokenEndpoints : CredentialEndpoints {
 public:
  using Endpoint = Answer (TokenEndpoints::*)(const http::Request&, const Rights&);

  TokenEndpoints(const feature::Context& context, Guard& guard)
      : CredentialEndpoints(context, guard) {}

  // Checks the very rights that the endpoint gets, because a new token depends on them.
  http::Response call(Endpoint endpoint, const http::Request& request) {
    const Rights rights = guard_.rights_of(request);
    if (const auto refused = guard_.check(request, rights, feature::Permission::admin))
      return *refused;
    const Answer answer = (this->*endpoint)(request, rights);
    return answer.ok() ? *answer : http::problem(answer.error());
  }

  Answer list_tokens(const http::Request&, const Rights&) {
    DUNLIN_ASSIGN(const std::vector<AccessToken> all, guard_.tokens().list());
    nlohmann::json rows = nlohmann::json::array();
    for (const AccessToken& token : all) {
      rows.push_back(
          nlohmann::json::array({token.name, rights_text(token), utc_second_text(token.created),
                                 token.by, proof_text(token), joined(token.labels, ",")}));
    }
    return reply({{"columns", {"name", "rights", "created", "by", "needs", "labels"}},
                  {"rows", rows},
                  {"truncated", false}});
  }

  Answer add_token(const http::Request& request, const Rights& rights) {
    DUNLIN_TRY(check_changeable());
    Body body(request);
    using Texts = std::vector<std::string>;
    DUNLIN_ASSIGN(const Networks from, Networks::parse(body.get<Texts>("from", Texts())));
    const std::optional<std::string> password = optional_text(body, "password");
    const AccessToken token{body.get<std::string>("name"),
                            body.get<bool>("read", false),
                            body.get<bool>("write", false),
                            utc_now(),
                            rights.certificate,
                            rights.user,
                            rights.account ? rights.account->generation : "",
                            from,
                            "",
                            labels_in(body)};
    const bool sure = body.get<bool>("confirm", false), closes = guard_.would_close_loopback();
    DUNLIN_TRY(body.check());
    if (const auto warning = lock_out_warning(sure)) return *warning;
    DUNLIN_ASSIGN(const std::string secret, guard_.tokens().add(token, password));
    const AccessToken stored = guard_.tokens().named(token.name).value_or(token);
    record("token", "added", token.name,
           rights_text(token) + limit_text(token.labels) +
               (secret.empty() ? " with " + proof_text(stored) : ""),
           rights.user);
    feature::update_backups_soon(context_);
    return reply(
        {{"token", secret}, {"closed_loopback", closes}, {"unused_labels", unused(token.labels)}});
  }

  Answer revoke_token(const http::Request& request, const Rights& rights) {
    DUNLIN_TRY(check_changeable());
    const std::string name = name_in(request);
    const Result<void> saved = guard_.tokens().revoke(name);
    guard_.end_revoked_requests();
    context_.problems().forget_client("the token " + name);
    DUNLIN_TRY(saved);
    record("token", "removed", name, "", rights.user);
    feature::update_backups_now(context_);
    return http::Response{.status = 204};
  }

 private:
  // Says what a client needs in order to use a token.
  static std::string proof_text(const AccessToken& token) {
    std::string text = token.from.empty()   ? "secret"
                       : token.salt.empty() ? "address"
                                            : "password and address";
    for (const std::string& network : token.from.texts()) text += " " + network;
    return text;
  }
  std::string rights_text(const AccessToken& token) const {
    if ((!token.read && !token.append) || !guard_.has_valid_maker(token)) return "revoked";
    return !token.append ? "read" : token.read ? "read,write" : "write";
  }
};

}  // namespace

Result<void> CredentialEndpoints::check_changeable() const {
  return copies_ == nullptr ? Result<void>() : copies_->check_changeable();
}

http::Response CredentialEndpoints::reply(const nlohmann::json& body) {
  return {.body = body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n"};
}

std::string CredentialEndpoints::name_in(const http::Request& request) {
  return request.path.substr(request.path.find('/', 4) + 1);
}

std::optional<std::string> CredentialEndpoints::optional_text(Body& body, const std::string& key) {
  const nlohmann::json value = body.take(key);
  if (value.is_string()) return value.get<std::string>();
  body.require(value.is_null(), "\"" + key + "\" has the wrong type");
  return std::nullopt;
}

std::set<std::string> CredentialEndpoints::labels_in(Body& body) const {
  constexpr std::size_t kLabelsMax = 32;
  const auto labels =
      body.has("labels") ? body.get<std::set<std::string>>("labels") : std::set<std::string>();
  body.require(labels.size() <= kLabelsMax && std::ranges::all_of(labels, is_name_in_plan),
               "give at most 32 labels, each with 1 to 64 letters, digits, '_', '.' or '-'");
  body.require(labels.empty() || context_.config().database.role == Role::gateway,
               "only a gateway knows the labels of devices");
  return labels;
}

std::set<std::string> CredentialEndpoints::unused(std::set<std::string> labels) const {
  if (const auto all = series::DeviceLabels::beside(context_.log_path()); all.ok()) {
    for (const auto& [node, own] : all->by_node) {
      for (const std::string& label : own) labels.erase(label);
    }
  }
  return labels;
}

std::string CredentialEndpoints::limit_text(const std::set<std::string>& labels) {
  return labels.empty() ? "" : " of " + joined(labels);
}

void CredentialEndpoints::record(const std::string& kind, const std::string& action,
                                 const std::string& name, const std::string& detail,
                                 const std::string& by) const {
  telemetry::info("access_changed",
                  {{"kind", kind}, {"action", action}, {"name", name}, {"by", by}});
  record_change(context_,
                {.kind = kind, .action = action, .subject = name, .detail = detail, .user = by});
}

std::optional<http::Response> CredentialEndpoints::lock_out_warning(bool confirmed) const {
  const std::vector<std::string> writers = guard_.loopback_writers();
  if (confirmed || writers.empty() || !guard_.would_close_loopback()) return std::nullopt;
  std::string names;
  for (const std::string& writer : writers) names += (names.empty() ? "" : ", ") + writer;
  http::Response response = http::problem(
      409, "would_lock_out", http::reason_phrase(409),
      "the first user or token locks out these writers, which send no token: " + names +
          ". Give each a token afterwards, from `dunlin token add NAME --write`");
  nlohmann::json body = parse_json(response.body);
  body["writers"] = writers;
  response.body = reply(body).body;
  return response;
}

std::vector<feature::Route> token_routes(const feature::Context& context, Guard& guard) {
  using Self = TokenEndpoints;
  const auto self = std::make_shared<Self>(context, guard);
  const auto route = [&](const char* method, const char* path, Self::Endpoint endpoint) {
    return feature::Route{method, path, feature::Permission::admin,
                          std::bind_front(&Self::call, self, endpoint)};
  };
  return {route("GET", "/v1/tokens", &Self::list_tokens),
          route("POST", "/v1/tokens", &Self::add_token),
          route("DELETE", "/v1/tokens/*", &Self::revoke_token)};
}

}  // namespace dunlin::api
