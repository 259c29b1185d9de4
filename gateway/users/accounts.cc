#include "gateway/users/accounts.h"

#include <openssl/evp.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/api/auth/tokens.h"
#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/security/private_file.h"
#include "gateway/users/common_passwords.h"

namespace dunlin::gateway {

namespace {

using api::is_credential_name;
using api::kSessionPrefix;
using api::random_secret;
using api::secret_hash;

// OWASP recommends N = 2^14, r = 8 and p = 5. The hashes of an agent of 0.4.0 take the same work in
// less memory.
constexpr std::uint64_t kGatewayCost = 1 << 14, kAgentCost = 1 << 11;

Result<std::string> scrypt_of(const std::string& password, const std::string& salt,
                              std::uint64_t cost) {
  Bytes key(32);
  if (EVP_PBE_scrypt(password.data(), password.size(), as_bytes(salt).data(), salt.size(), cost, 8,
                     5 * kGatewayCost / cost, 17 << 20, key.data(), key.size()) != 1)
    return {Errc::backpressure, "the device has no memory to hash the password"};
  return to_hex(key);
}

// Returns 0 for an unknown role.
int rank_of_role(const std::string& role) {
  return role == "viewer" ? 1 : role == "operator" ? 2 : role == "administrator" ? 3 : 0;
}

Result<void> check_role(const std::string& role, const std::set<std::string>& labels) {
  if (rank_of_role(role) == 0)
    return {Errc::invalid_argument, "the role must be viewer, operator or administrator"};
  if (role != "viewer" && !labels.empty())
    return {Errc::invalid_argument, "only a viewer can be limited to labels"};
  return {};
}

}  // namespace

std::string cookie_name(const http::Request& request, const std::string& prefix) {
  return prefix + to_hex(sha256(as_bytes(request.header("host")))).substr(0, 8);
}

std::string cookie_of(const http::Request& request, const std::string& prefix) {
  if (!request.headers.contains("cookie")) return "";
  const std::string cookies = "; " + request.header("cookie") + ";";
  const std::string start = "; " + cookie_name(request, prefix) + "=";
  const std::size_t at = cookies.find(start);
  if (at == std::string::npos) return "";
  const std::size_t begin = at + start.size();
  return cookies.substr(begin, cookies.find(';', begin) - begin);
}

bool is_same_secret(const std::string& given, const std::string& wanted) {
  return secret_hash(given) == secret_hash(wanted) && !wanted.empty();
}

Accounts::Accounts(std::string file, const std::string& node_name)
    : file_(std::move(file)),
      code_file_(std::filesystem::path(file_).replace_filename(kSetupCodeFile).string()),
      // One proxy may serve several nodes, below different paths of one host.
      plain_cookie_("dunlin-" + to_hex(sha256(as_bytes(node_name))).substr(0, 8) + "-"),
      all_(load()) {}

Accounts::~Accounts() {
  if (unsaved_) (void)save(*all_);
}

Result<Accounts::ByName> Accounts::load() {
  const Result<std::string> text = read_small_file(file_);
  used_ = text.ok() || text.error().code != Errc::not_found;
  if (!used_) return ByName();
  if (!text.ok()) return text.error();
  return parse(*text);
}

Result<Accounts::ByName> Accounts::parse(const std::string& text) const try {
  ByName all;
  const nlohmann::json file = parse_json(text);
  bool valid = file.at("users").is_array();
  for (const nlohmann::json& each : file.at("users")) {
    const auto member = [&](const char* key) { return each.at(key).get<std::string>(); };
    const Stored stored{{member("name"), member("role"), each.at("created_us").get<UtcMicros>(),
                         member("generation"), each.value("labels", std::set<std::string>())},
                        {each.at("scrypt_n").get<std::uint64_t>(), member("salt"), member("hash")},
                        each.at("sessions").get<std::map<std::string, UtcMicros>>()};
    valid = valid && rank_of_role(stored.account.role) > 0 && stored.password.hash.size() == 64 &&
            (stored.password.cost == kGatewayCost || stored.password.cost == kAgentCost) &&
            all.emplace(stored.account.name, stored).second;
  }
  if (!valid) return {Errc::corrupt, file_ + " is damaged"};
  return all;
} catch (const nlohmann::json::exception&) {
  return {Errc::corrupt, file_ + " is damaged"};
}

std::string Accounts::file_text(const ByName& all) {
  nlohmann::json file{{"users", nlohmann::json::array()}};
  for (const auto& [name, each] : all) {
    file["users"].push_back({{"name", name},
                             {"role", each.account.role},
                             {"created_us", each.account.created},
                             {"generation", each.account.generation},
                             {"labels", each.account.labels},
                             {"scrypt_n", each.password.cost},
                             {"salt", each.password.salt},
                             {"hash", each.password.hash},
                             {"sessions", each.sessions}});
  }
  return file.dump(1) + "\n";
}

Result<void> Accounts::save(const ByName& all) {
  DUNLIN_TRY(security::write_private_file(file_, file_text(all)));
  unsaved_ = false;
  return {};
}

Result<Accounts::Password> Accounts::hashed(const std::string& name,
                                            const std::string& password) const {
  if (password.size() < 8 || password.size() > 256)
    return {Errc::invalid_argument, "the password needs at least 8 characters, and at most 256"};
  if (is_common_password(password, name))
    return {Errc::invalid_argument,
            "this password is too easy to guess; use a few unrelated words"};
  Password made{kGatewayCost, random_secret()};
  DUNLIN_ASSIGN(made.hash, scrypt_of(password, made.salt, made.cost));
  return made;
}

Result<void> Accounts::add(Account account, const std::string& password) {
  const std::string name = account.name;
  if (!is_credential_name(name))
    return {Errc::invalid_argument,
            "name the user with up to 64 letters, digits, dots, hyphens and underscores"};
  if (lower(name) == "anonymous" || lower(name) == "operator")
    return {Errc::invalid_argument,
            "this name stands for clients that have not signed in; choose another"};
  DUNLIN_TRY(check_role(account.role, account.labels));
  DUNLIN_ASSIGN(const Password hash, hashed(name, password));
  account.generation = random_secret();
  const std::lock_guard lock(change_mutex_);
  DUNLIN_ASSIGN(ByName all, all_);
  if (!all.emplace(name, Stored{account, hash}).second)
    return {Errc::exists, "the user " + name + " exists; choose another name"};
  if (all.size() > kAccountsMax)
    return {Errc::too_large, "the device has " + count_of(kAccountsMax, "user") + "; remove some"};
  DUNLIN_TRY(save(all));
  ::unlink(code_file_.c_str());
  const std::lock_guard readers(mutex_);
  *all_ = std::move(all);
  used_ = true;
  return {};
}

// `edit` runs under both mutexes.
Result<void> Accounts::change(const std::string& name, const std::function<void(Stored&)>& edit) {
  const std::lock_guard lock(change_mutex_);
  if (!all_.ok()) return all_.error();
  if (!all_->contains(name))
    return {Errc::not_found, "`dunlin user list` has no user of this name"};
  {
    const std::lock_guard readers(mutex_);
    edit(all_->at(name));
  }
  unsaved_ = true;
  const Result<void> saved = save(*all_);
  if (saved.ok()) return {};
  return {saved.error().code,
          "the change is in effect, but a restart may undo it: " + saved.error().context};
}

Result<void> Accounts::set(const std::string& name, const Change& wanted,
                           const std::string& kept_session) {
  const std::optional<std::string>&role = wanted.role, &password = wanted.password;
  const Account before = find(name).value_or(Account{name, "viewer"});
  DUNLIN_TRY(check_role(role.value_or(before.role), wanted.labels.value_or(before.labels)));
  Password hash;
  if (password) {
    DUNLIN_ASSIGN(hash, hashed(name, *password));
  }
  const std::string kept = secret_hash(kept_session), generation = random_secret();
  return change(name, [&](Stored& stored) {
    if ((role && rank_of_role(*role) < rank_of_role(stored.account.role)) ||
        (wanted.labels && *wanted.labels != stored.account.labels)) {
      stored.sessions.clear();
      stored.account.generation = generation;
    }
    if (role) stored.account.role = *role;
    if (wanted.labels) stored.account.labels = *wanted.labels;
    if (!password) return;
    stored.password = hash;
    std::erase_if(stored.sessions, [&](const auto& each) { return each.first != kept; });
  });
}

Result<void> Accounts::remove(const std::string& name) {
  return change(name, [&](Stored&) { all_->erase(name); });
}

Result<std::string> Accounts::copy() const {
  const std::lock_guard lock(mutex_);
  if (!used_) return std::string();
  DUNLIN_ASSIGN(ByName all, all_);
  for (auto& [name, each] : all) each.sessions.clear();
  return file_text(all);
}

Result<void> Accounts::replace(const std::string& copy) {
  if (copy.empty() && !were_used()) return {};
  DUNLIN_ASSIGN(ByName all, copy.empty() ? ByName() : parse(copy));
  const std::lock_guard lock(change_mutex_);
  for (auto& [name, each] : all) {
    if (!all_.ok() || !all_->contains(name)) continue;
    const Stored& before = all_->at(name);
    if (before.password.hash == each.password.hash &&
        before.account.generation == each.account.generation)
      each.sessions = before.sessions;
  }
  {
    const std::lock_guard readers(mutex_);
    all_ = std::move(all);
    used_ = true;
  }
  unsaved_ = true;
  return save(*all_);
}

Result<void> Accounts::verify(const std::string& name, const std::string& password) const {
  Password wanted{kGatewayCost, "unknown"};
  {
    const std::lock_guard lock(mutex_);
    if (!all_.ok())
      return {Errc::corrupt, "the device cannot read its users; run `dunlin status` on it"};
    if (all_->contains(name)) wanted = all_->at(name).password;
  }
  DUNLIN_ASSIGN(const std::string given, scrypt_of(password, wanted.salt, wanted.cost));
  if (is_same_secret(given, wanted.hash)) return {};
  return {Errc::untrusted, "the name or the password is wrong"};
}

std::string Accounts::open_session(const std::string& name, UtcMicros now) {
  std::string secret = std::string(kSessionPrefix) + random_secret();
  (void)change(name, [&](Stored& stored) {
    auto& sessions = stored.sessions;
    if (sessions.size() >= kSessionsMax)
      sessions.erase(
          std::ranges::min_element(sessions, {}, [](const auto& each) { return each.second; }));
    sessions[secret_hash(secret)] = now + kSessionLifetime;
  });
  return secret;
}

void Accounts::extend_session(const Account& holder, const std::string& secret, UtcMicros now) {
  if (holder.role != "viewer" || holder_of(secret, now + kSessionLifetime - kUtcDay)) return;
  (void)change(holder.name, [&](Stored& stored) {
    const auto found = stored.sessions.find(secret_hash(secret));
    if (found != stored.sessions.end()) found->second = now + kSessionLifetime;
  });
}

void Accounts::close_session(const std::string& secret) {
  if (const std::optional<Account> holder = holder_of(secret, 0))
    (void)change(holder->name, [&](Stored& stored) { stored.sessions.erase(secret_hash(secret)); });
}

std::optional<Account> Accounts::holder_of(const std::string& session, UtcMicros now) const {
  if (!session.starts_with(kSessionPrefix)) return std::nullopt;
  const std::string hash = secret_hash(session);
  const std::lock_guard lock(mutex_);
  if (!all_.ok()) return std::nullopt;
  for (const auto& [name, each] : *all_) {
    const auto found = each.sessions.find(hash);
    if (found != each.sessions.end() && now < found->second) return each.account;
  }
  return std::nullopt;
}

std::string Accounts::session_cookie(const http::Request& request) const {
  return request.tls ? "__Host-dunlin-" : plain_cookie_;
}

std::string Accounts::session_in(const http::Request& request) const {
  constexpr std::string_view kScheme = "Bearer ";
  const std::string header = request.header("authorization");
  if (header.starts_with(kScheme)) return header.substr(kScheme.size());
  return cookie_of(request, session_cookie(request));
}

std::string Accounts::device_cookie(const std::string& name) const {
  const std::lock_guard lock(mutex_);
  return all_.ok() && all_->contains(name) ? secret_hash(all_->at(name).password.salt) : "";
}

Result<std::string> Accounts::setup_code(UtcMicros now, bool renew) {
  const std::lock_guard lock(change_mutex_);
  if (!empty()) return std::string();
  if (const Result<std::string> text = read_small_file(code_file_); text.ok()) {
    const std::size_t blank = text->find(' ');
    const UtcMicros until = number_from<UtcMicros>(text->substr(0, blank)).value_or(0);
    if (text->size() > blank && text->size() - blank > 32 &&
        until > now + (renew ? kUtcDay / 2 : 0))
      return text->substr(blank + 1);
  }
  if (!renew) return std::string();
  std::string code = random_secret();
  DUNLIN_TRY(security::write_private_file(code_file_, std::to_string(now + kUtcDay) + " " + code));
  return code;
}

std::optional<Account> Accounts::find(const std::string& name) const {
  const std::lock_guard lock(mutex_);
  if (!all_.ok() || !all_->contains(name)) return std::nullopt;
  return all_->at(name).account;
}

Result<std::vector<Account>> Accounts::list() const {
  const std::lock_guard lock(mutex_);
  if (!all_.ok()) return all_.error();
  std::vector<Account> all;
  for (const auto& [name, each] : *all_) all.push_back(each.account);
  return all;
}

bool Accounts::empty() const {
  const std::lock_guard lock(mutex_);
  return all_.ok() && all_->empty();
}

bool Accounts::were_used() const {
  const std::lock_guard lock(mutex_);
  return used_;
}

std::vector<Problem> Accounts::problems() {
  const std::lock_guard lock(change_mutex_);
  if (!all_.ok())
    return {make_problem("file_damaged",
                         "Nobody can sign in, and tokens that people made are invalid: " +
                             all_.error().context + ".")};
  if (!unsaved_ || save(*all_).ok()) return {};
  return {make_problem("disk_low", "The device could not save a change of its users or sessions.",
                       {.advice = "Make room on the disk before Dunlin restarts."})};
}

}  // namespace dunlin::gateway
