#include "common/api/auth/tokens.h"

#include <mbedtls/base64.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <nlohmann/json.hpp>

#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/http/host.h"
#include "common/http/request_reader.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"

namespace dunlin::api {

namespace {

constexpr std::chrono::minutes kGuessPeriod{10};

// Returns whether a sensor's token has this password. "" stands for none.
bool has_password(const std::string& hash, const AccessToken& token, const std::string& password) {
  return token.salt.empty() ? password.empty() : secret_hash(token.salt + password) == hash;
}

Result<void> check_sensor_token(const AccessToken& token,
                                const std::optional<std::string>& password) {
  if (token.read)
    return {Errc::invalid_argument, "a token with an address or a chosen password can only write"};
  if (password &&
      (password->empty() || password->size() > 256 || password->starts_with(kTokenPrefix)))
    return {Errc::invalid_argument,
            "the password has 1 to 256 bytes, and is not a token of Dunlin"};
  if (!password && token.from.overlaps(*Networks::parse({"127.0.0.1", "::1"})))
    return {Errc::invalid_argument,
            "these addresses include this machine, and so all clients of a proxy on it; name the "
            "sensor's address, or give the token a password"};
  return {};
}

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

Result<AccessTokens::ByHash> AccessTokens::load(const std::string& file) {
  const Result<std::string> text = read_small_file(file);
  if (!text.ok() && text.error().code == Errc::not_found) return ByHash();
  if (!text.ok()) return text.error();
  return parse(*text, file);
}

Result<AccessTokens::ByHash> AccessTokens::parse(const std::string& text,
                                                 const std::string& file) try {
  ByHash tokens;
  const nlohmann::json stored = parse_json(text);
  for (const nlohmann::json& each : stored.at("tokens")) {
    std::optional<NodeId> maker;
    if (each.contains("maker")) {
      DUNLIN_ASSIGN(maker, NodeId::from_string(each.at("maker").get<std::string>()));
    }
    DUNLIN_ASSIGN(const Networks from,
                  Networks::parse(each.value("from", std::vector<std::string>())));
    tokens[each.at("sha256").get<std::string>()] = {each.at("name").get<std::string>(),
                                                    each.at("read").get<bool>(),
                                                    each.at("write").get<bool>(),
                                                    each.at("created_us").get<UtcMicros>(),
                                                    maker,
                                                    each.value("by", ""),
                                                    each.value("generation", ""),
                                                    from,
                                                    each.value("salt", ""),
                                                    each.value("labels", std::set<std::string>())};
  }
  return tokens;
} catch (const nlohmann::json::exception&) {
  return {Errc::corrupt, file + " is damaged"};
}

std::string AccessTokens::file_text(const ByHash& tokens) {
  nlohmann::json stored{{"tokens", nlohmann::json::array()}};
  for (const auto& [hash, token] : tokens) {
    stored["tokens"].push_back({{"name", token.name},
                                {"read", token.read},
                                {"write", token.append},
                                {"created_us", token.created},
                                {"by", token.by},
                                {"generation", token.generation},
                                {"sha256", hash}});
    if (!token.from.empty()) stored["tokens"].back()["from"] = token.from.texts();
    if (!token.labels.empty()) stored["tokens"].back()["labels"] = token.labels;
    if (!token.salt.empty()) stored["tokens"].back()["salt"] = token.salt;
    if (token.maker) stored["tokens"].back()["maker"] = token.maker->to_string();
  }
  return stored.dump(1) + "\n";
}

Result<void> AccessTokens::replace_all(ByHash tokens) {
  const std::string text = file_text(tokens);
  // load() reads only 1 MiB.
  if (text.size() >= 1 << 20)
    return {Errc::too_large, "the device has too many tokens; revoke some"};
  DUNLIN_TRY(security::write_private_file(file_, text));
  const std::lock_guard lock(mutex_);
  tokens_ = std::move(tokens);
  used_ = true;
  unsaved_.clear();
  return {};
}

Result<std::string> AccessTokens::add(AccessToken token,
                                      const std::optional<std::string>& password) {
  if (password && token.from.empty()) token.from = *Networks::parse({"private"});
  if (!token.from.empty()) DUNLIN_TRY(check_sensor_token(token, password));
  if (!is_credential_name(token.name))
    return {Errc::invalid_argument,
            "name the token with up to 64 letters, digits, dots, hyphens and underscores"};
  if (!token.read && !token.append)
    return {Errc::invalid_argument, "a token needs the right to read, to write, or both"};
  if (!token.labels.empty() && token.append)
    return {Errc::invalid_argument, "a token with labels can only read"};
  const std::lock_guard lock(change_mutex_);
  DUNLIN_ASSIGN(ByHash tokens, tokens_);
  if (std::ranges::any_of(tokens, [&](const auto& each) { return each.second.name == token.name; }))
    return {Errc::exists, "the token " + token.name + " exists; revoke it, or choose another name"};
  if (tokens.size() >= kTokensMax)
    return {Errc::too_large, "the device has " + count_of(kTokensMax, "token") + "; revoke some"};
  for (const auto& [hash, other] : tokens) {
    if (other.from.overlaps(token.from) && has_password(hash, other, password.value_or("")))
      return {Errc::exists,
              "the token " + other.name + " admits the same clients; revoke it first"};
  }
  const std::string secret = std::string(kTokenPrefix) + random_secret();
  token.salt = password ? random_secret() : "";
  tokens[secret_hash(password ? token.salt + *password : secret)] = token;
  DUNLIN_TRY(replace_all(std::move(tokens)));
  return token.from.empty() ? secret : std::string();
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

Result<std::string> AccessTokens::copy() const {
  if (!used_) return std::string();
  const std::lock_guard lock(mutex_);
  DUNLIN_ASSIGN(const ByHash tokens, tokens_);
  return file_text(tokens);
}

Result<void> AccessTokens::replace(const std::string& copy) {
  if (copy.empty() && !used_) return {};
  DUNLIN_ASSIGN(ByHash tokens, copy.empty() ? ByHash() : parse(copy, "the copy of the tokens"));
  const std::lock_guard lock(change_mutex_);
  {
    const std::lock_guard readers(mutex_);
    tokens_ = tokens;
    used_ = true;
  }
  return replace_all(std::move(tokens));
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

std::optional<AccessToken> AccessTokens::named(const std::string& name) const {
  const std::lock_guard lock(mutex_);
  if (!tokens_.ok()) return std::nullopt;
  for (const auto& [hash, token] : *tokens_) {
    if (token.name == name && (token.read || token.append)) return token;
  }
  return std::nullopt;
}

// A guesser may have many addresses, so all unproven ones also share a limit. Needs mutex_.
bool AccessTokens::ignores_passwords(const std::string& address) const {
  constexpr std::size_t kOfAllMax = 250;
  constexpr int kOfOneMax = 5;
  const auto& senders = guesses_.senders;
  const auto own =
      std::ranges::count_if(senders, [&](const auto& each) { return each.second == address; });
  return own >= kOfOneMax || (senders.size() >= kOfAllMax && !proven_.contains(address));
}

bool AccessTokens::cannot_check(const http::Request& request) const {
  const auto is_password = [](const std::string& each) { return !each.starts_with(kTokenPrefix); };
  const std::lock_guard lock(mutex_);
  if (!tokens_.ok()) return true;
  return ignores_passwords(request.client_address) &&
         steady_now() - guesses_.since < kGuessPeriod &&
         std::ranges::any_of(secrets_of(request), is_password);
}

// Needs mutex_.
std::optional<AccessToken> AccessTokens::try_password(const http::Request& request,
                                                      const std::string& password) const {
  constexpr std::size_t kProvenMax = 1000;
  const std::string& address = request.client_address;
  const std::string guess = secret_hash(password);
  const bool blocked = ignores_passwords(address);
  bool tried = false;
  for (const auto& [hash, token] : *tokens_) {
    if (!token.append || token.salt.empty() || !token.from.contains(address)) continue;
    if (blocked) {
      guesses_.blocked = http::address_text(request);
      return std::nullopt;
    }
    tried = true;
    if (!has_password(hash, token, password)) continue;
    if (proven_.size() < kProvenMax) proven_.insert(address);
    return token;
  }
  if (tried) guesses_.senders.emplace(guess, address);
  return std::nullopt;
}

std::optional<AccessToken> AccessTokens::of_sensor(const http::Request& request,
                                                   Instant now) const {
  // A proxy or a browser would lend its address to strangers.
  if (http::is_forwarded(request) || http::is_from_browser(request)) return std::nullopt;
  const std::vector<std::string> passwords = secrets_of(request);
  const std::lock_guard lock(mutex_);
  if (!tokens_.ok()) return std::nullopt;
  if (guesses_.senders.empty() || now - guesses_.since >= kGuessPeriod) guesses_ = {now};
  for (const std::string& password : passwords) {
    if (password.starts_with(kTokenPrefix)) return std::nullopt;  // it was revoked
    if (password.empty() || password.size() > 256) continue;
    if (auto token = try_password(request, password)) return token;
  }
  for (const auto& [hash, token] : *tokens_) {
    if (token.append && token.salt.empty() && token.from.contains(request.client_address))
      return token;
  }
  return std::nullopt;
}

Result<std::vector<AccessToken>> AccessTokens::list() const {
  const std::lock_guard lock(mutex_);
  if (!tokens_.ok()) return tokens_.error();
  std::vector<AccessToken> all;
  for (const auto& [hash, token] : *tokens_) all.push_back(token);
  std::ranges::sort(all, {}, &AccessToken::name);
  return all;
}

void AccessTokens::save_revocations() {
  const std::lock_guard lock(change_mutex_);
  if (!unsaved_.empty()) (void)replace_all(*tokens_);
}

std::vector<Problem> AccessTokens::problems() {
  save_revocations();
  const std::lock_guard lock(mutex_);
  if (tokens_.ok()) {
    if (unsaved_.empty()) {
      if (guesses_.blocked.empty() || steady_now() - guesses_.since > 2 * kGuessPeriod) return {};
      return {
          make_problem("password_guessing",
                       "After many wrong passwords of sensors, the device has ignored those from " +
                           guesses_.blocked + " for up to ten minutes.")};
    }
    return {make_problem("disk_low",
                         "The device could not save that the token " + unsaved_ + " is revoked.",
                         {.advice = "Make room on the disk before Dunlin restarts."})};
  }
  return {make_problem("file_damaged",
                       "The device accepts no access token: " + tokens_.error().context + ".")};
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
  std::string value = header.substr(std::min(header.find_first_not_of(' ', blank), header.size()));
  if (scheme == "basic") value = decoded_base64(value);
  // A sensor's password may have a colon. A random secret has none, so there the user's name may.
  const std::string tail = value.substr(value.find_last_of(": ") + 1);
  if (scheme == "basic" || scheme == "token" || scheme == "bearer")
    secrets.push_back(tail.starts_with(kTokenPrefix) ? tail : value.substr(value.find(':') + 1));
  return secrets;
}

}  // namespace dunlin::api
