#include "common/web/api/auth/tokens.h"

#include <mbedtls/base64.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>

#include "common/base/files.h"
#include "common/base/sha256.h"
#include "common/base/text.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"
#include "common/web/http/request_reader.h"

namespace dunlin::api {

namespace {

// Lets people and scanners for leaked secrets recognise a token.
constexpr std::string_view kTokenPrefix = "dunlin_";

// Returns "" for invalid Base64.
std::string decoded_base64(std::string_view text) {
  Bytes bytes(text.size());
  std::size_t size = 0;
  if (mbedtls_base64_decode(bytes.data(), bytes.size(), &size, as_bytes(text).data(), text.size()))
    return "";
  return std::string(as_text(bytes).substr(0, size));
}

}  // namespace

std::string random_secret() {
  Bytes random(24);
  security::random_bytes(random);
  return to_hex(random);
}

std::string secret_hash(std::string_view secret) {
  return to_hex(sha256(as_bytes(secret)));
}

bool is_credential_name(const std::string& name) {
  constexpr std::string_view kAllowed = "abcdefghijklmnopqrstuvwxyz0123456789._-";
  return !name.empty() && name.size() <= 64 && name[0] != '.' && name[0] != '-' &&
         lower(name).find_first_not_of(kAllowed) == std::string::npos;
}

AccessTokens::AccessTokens(std::string file)
    : file_(std::move(file)),
      used_(::access(file_.c_str(), F_OK) == 0 || errno != ENOENT),
      tokens_(load(file_)) {}

Result<AccessTokens::ByHash> AccessTokens::load(const std::string& file) try {
  ByHash tokens;
  const Result<std::string> text = read_small_file(file);
  if (!text.ok() && text.error().code == Errc::not_found) return tokens;
  if (!text.ok()) return text.error();
  const nlohmann::json stored = nlohmann::json::parse(*text);
  for (const nlohmann::json& each : stored.at("tokens")) {
    std::optional<NodeId> maker;
    if (each.contains("maker")) {
      DUNLIN_ASSIGN(maker, NodeId::from_string(each.at("maker").get<std::string>()));
    }
    tokens[each.at("sha256").get<std::string>()] = {each.at("name").get<std::string>(),
                                                    each.at("read").get<bool>(),
                                                    each.at("write").get<bool>(),
                                                    each.at("created_us").get<UtcMicros>(),
                                                    maker,
                                                    each.value("by", ""),
                                                    each.value("generation", "")};
  }
  return tokens;
} catch (const nlohmann::json::exception&) {
  return {Errc::corrupt, file + " is damaged"};
}

Result<void> AccessTokens::replace_all(ByHash tokens) {
  nlohmann::json stored{{"tokens", nlohmann::json::array()}};
  for (const auto& [hash, token] : tokens) {
    stored["tokens"].push_back({{"name", token.name},
                                {"read", token.read},
                                {"write", token.append},
                                {"created_us", token.created},
                                {"by", token.by},
                                {"generation", token.generation},
                                {"sha256", hash}});
    if (token.maker) stored["tokens"].back()["maker"] = token.maker->to_string();
  }
  DUNLIN_TRY(security::write_private_file(file_, stored.dump(2) + "\n"));
  const std::lock_guard lock(mutex_);
  tokens_ = std::move(tokens);
  used_ = true;
  return {};
}

Result<std::string> AccessTokens::add(const AccessToken& token) {
  if (!is_credential_name(token.name))
    return {Errc::invalid_argument,
            "name the token with up to 64 letters, digits, dots, hyphens and underscores"};
  if (!token.read && !token.append)
    return {Errc::invalid_argument, "a token needs the right to read, to write, or both"};
  const std::lock_guard lock(change_mutex_);
  DUNLIN_ASSIGN(ByHash tokens, tokens_);
  if (std::ranges::any_of(tokens, [&](const auto& each) { return each.second.name == token.name; }))
    return {Errc::exists, "the token " + token.name + " exists; revoke it, or choose another name"};
  if (tokens.size() >= kTokensMax)
    return {Errc::too_large, "the node has " + count_of(kTokensMax, "token") + "; revoke some"};
  std::string secret = std::string(kTokenPrefix) + random_secret();
  tokens[secret_hash(secret)] = token;
  DUNLIN_TRY(replace_all(std::move(tokens)));
  return secret;
}

Result<void> AccessTokens::revoke(const std::string& name) {
  const std::lock_guard lock(change_mutex_);
  DUNLIN_ASSIGN(ByHash tokens, tokens_);
  // The error does not repeat the name, because a user may have passed the secret in its place.
  if (std::erase_if(tokens, [&](const auto& each) { return each.second.name == name; }) == 0)
    return {Errc::not_found, "`dunlin token list` has no token of this name"};
  {
    const std::lock_guard readers(mutex_);
    for (auto& [hash, token] : *tokens_) {
      if (token.name == name) token.read = token.append = false;
    }
  }
  const Result<void> saved = replace_all(std::move(tokens));
  const std::lock_guard readers(mutex_);
  unsaved_ = saved.ok() ? "" : name;
  return saved;
}

std::optional<AccessToken> AccessTokens::find(std::string_view secret) const {
  if (!secret.starts_with(kTokenPrefix)) return std::nullopt;
  const std::string hash = secret_hash(secret);
  const std::lock_guard lock(mutex_);
  if (!tokens_.ok()) return std::nullopt;
  const auto found = tokens_->find(hash);
  if (found == tokens_->end() || (!found->second.read && !found->second.append))
    return std::nullopt;
  return found->second;
}

Result<std::vector<AccessToken>> AccessTokens::list() const {
  const std::lock_guard lock(mutex_);
  if (!tokens_.ok()) return tokens_.error();
  std::vector<AccessToken> all;
  for (const auto& [hash, token] : *tokens_) all.push_back(token);
  std::ranges::sort(all, {}, &AccessToken::name);
  return all;
}

std::vector<Problem> AccessTokens::problems() const {
  const std::lock_guard lock(mutex_);
  if (tokens_.ok()) {
    if (unsaved_.empty()) return {};
    return {{Problem::Severity::warning, "tokens_damaged",
             "The node could not save that the token " + unsaved_ + " is revoked.",
             "Make room on the disk, and revoke the token again before the node restarts."}};
  }
  return {{Problem::Severity::warning, "tokens_damaged",
           "The node accepts no access token: " + tokens_.error().context + ".",
           "Restore the file from a snapshot, or delete it. Then restart the node."}};
}

std::vector<std::string> parameter_values(const http::Request& request, const std::string& name) {
  std::vector<std::string> values;
  const auto add_from = [&](const http::Request& from) {
    const auto [begin, end] = from.query.equal_range(name);
    for (auto it = begin; it != end; ++it) values.push_back(it->second);
  };
  add_from(request);
  http::Request form;
  if (request.path == "/query" &&
      lower(request.header("content-type")).starts_with("application/x-www-form-urlencoded") &&
      http::read_query(request.body, form))
    add_from(form);
  return values;
}

std::vector<std::string> secrets_of(const http::Request& request) {
  std::vector<std::string> secrets = parameter_values(request, "p");
  secrets.resize(std::min<std::size_t>(secrets.size(), 2));
  const std::string header = request.header("authorization");
  const std::size_t blank = header.find(' ');
  if (blank == std::string::npos) return secrets;
  const std::string scheme = lower(header.substr(0, blank));
  std::string value = header.substr(header.rfind(' ') + 1);
  if (scheme == "basic") value = decoded_base64(value);
  // A secret has no colon, so the user's name ends at the last one.
  if (scheme == "basic" || scheme == "token" || scheme == "bearer")
    secrets.push_back(value.substr(value.rfind(':') + 1));
  return secrets;
}

}  // namespace dunlin::api
