#include "common/fleet/input_settings.h"

#include "common/base/config/definition.h"
#include "common/security/hpke.h"

namespace dunlin::fleet {

namespace {

constexpr std::string_view kEncrypted = "encrypted:";
constexpr std::string_view kPasswordInfo = "dunlin-input-password-1";
constexpr std::size_t kPasswordBlockBytes = 32;  // padding hides the length

// Returns the keys and texts that a setting gives to an [[input]] itself.
Settings keys_of_input(const std::string& key, const std::string& value) {
  const std::vector<std::string> path = config::split_key(key);
  if (path[0] != "input" || path.size() < 2) return {};
  if (path.size() > 2) return {{path[2], value}};
  Settings keys;
  if (const Result<config::Tree> definition = config::parse_definition(value); definition.ok()) {
    for (const auto& [name, member] : definition->members)
      keys[name] =
          member.kind == config::Tree::Kind::text ? member.text : config::inline_toml(member);
  }
  return keys;
}

}  // namespace

std::optional<std::string> input_of_password(std::string_view key) {
  std::vector<std::string> path = config::split_key(key);
  if (path.size() != 3 || path[0] != "input" || path[2] != "password") return std::nullopt;
  return path[1];
}

bool is_key_of_input(std::string_view key, const std::string& name) {
  const std::vector<std::string> path = config::split_key(key);
  return path.size() > 1 && path[0] == "input" && path[1] == name;
}

Settings without_wrong_inputs(const Settings& settings,
                              const std::function<bool(const Settings&)>& works) {
  Settings others;
  std::map<std::string, Settings> by_input;
  for (const auto& setting : settings) {
    const std::vector<std::string> path = config::split_key(setting.first);
    (path.size() > 1 && path[0] == "input" ? by_input[path[1]] : others).insert(setting);
  }
  Settings kept = others;
  for (auto& [name, own] : by_input) {
    own.insert(others.begin(), others.end());
    if (works(own)) kept.merge(own);
  }
  return kept;
}

Result<std::string> encrypt_password(ByteView public_key, const std::string& address,
                                     std::string password) {
  if (public_key.empty()) return std::string(kEncrypted) + ":" + address;
  password.resize((password.size() / kPasswordBlockBytes + 1) * kPasswordBlockBytes);
  DUNLIN_ASSIGN(const Bytes sealed,
                security::seal(public_key, {kPasswordInfo, as_bytes(address)}, as_bytes(password)));
  return std::string(kEncrypted) + to_hex(sealed) + ":" + address;
}

std::optional<std::string> address_of_password(std::string_view value) {
  const std::size_t colon = value.find(':', kEncrypted.size());
  if (!value.starts_with(kEncrypted) || colon == value.npos) return std::nullopt;
  return std::string(value.substr(colon + 1));
}

Result<std::string> decrypt_password(const security::NodeKey& key, std::string_view value) {
  const std::optional<std::string> address = address_of_password(value);
  if (!address) return Error{Errc::malformed, "the password is not encrypted"};
  value.remove_prefix(kEncrypted.size());
  DUNLIN_ASSIGN(const Bytes sealed, from_hex(value.substr(0, value.find(':'))));
  DUNLIN_ASSIGN(const Bytes plain,
                security::unseal(key, {kPasswordInfo, as_bytes(*address)}, sealed));
  return std::string(plain.begin(), std::ranges::find(plain, 0));
}

std::string shown_setting(const std::string& value) {
  return address_of_password(value) ? config::kHidden : value;
}

Result<void> check_no_password(const std::string& key, const std::string& value) {
  if (config::defined_input(key) && value != config::kRemoved) {
    // A text that does not parse could have a password, too.
    if (const auto parsed = config::parse_definition(value); !parsed.ok())
      return {Errc::invalid_argument, "cannot set " + key + ": " + parsed.error().context};
  }
  Settings keys = keys_of_input(key, value);
  if (config::has_login(keys["url"]) || config::has_login(keys["path"]))
    return {Errc::invalid_argument, "cannot set " + key + ": the URL " + config::kLoginInUrl};
  const auto password = keys.find("password");
  if (password == keys.end() || password->second == config::kHidden ||
      address_of_password(password->second))
    return {};
  return {Errc::invalid_argument,
          "cannot set " + key + ": only a gateway can encrypt the password of an input"};
}

Result<void> check_for_operator(const std::string& key, const std::string& value,
                                const std::string& present) {
  Settings wanted = keys_of_input(key, value),
           had = present.empty() ? Settings() : keys_of_input(key, present);
  for (const char* const name : kAdministratorKeys) {
    if (wanted.contains(name) != had.contains(name) || wanted[name] != had[name])
      return {Errc::untrusted,
              "only an administrator may change the " + std::string(name) + " of an input"};
  }
  return {};
}

}  // namespace dunlin::fleet
