#include "gateway/rules/channel_store.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/base/os/files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/text/json.h"
#include "common/node/topics.h"
#include "common/query/output/format_table.h"
#include "common/security/private_file.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kChannelSettingsBytesMax = 8 << 10;
// A client may name no file, and may choose neither the headers nor the body of a request.
constexpr std::string_view kKeysOfClients[] = {
    "type",   "url",    "plain",    "username",    "password", "token",
    "from",   "to",     "topic",    "protocol",    "timeout",  "group_wait",
    "repeat", "resend", "timezone", "console_url", "gather"};

std::string setting_in(const nlohmann::json& keys, const char* key) {
  return keys.contains(key) && keys.at(key).is_string() ? keys.at(key).get<std::string>() : "";
}

// Returns a URL up to its port. The rest is the secret of many webhooks.
std::string server_of_url(const std::string& url) {
  return url.substr(0, url.find_first_of("/?#,", url.find("://") + 3));
}

Result<void> check_keys_of_client(const nlohmann::json& keys) {
  if (!keys.is_object()) return {Errc::invalid_argument, "the settings must be a JSON object"};
  const auto is_line = [](const nlohmann::json& value) {
    return value.is_string() &&
           query::printable(value.get<std::string>()) == value.get<std::string>();
  };
  for (const auto& member : keys.items()) {
    const std::string& key = member.key();
    const nlohmann::json& value = member.value();
    if (std::ranges::count(kKeysOfClients, std::string_view(key)) == 0)
      return {Errc::invalid_argument,
              foreign_text(key) + " is unknown, or only a configuration file may set it"};
    const bool is_list = (key == "to" || key == "timezone") && value.is_array();
    const bool fits = key == "plain"      ? value.is_boolean()
                      : key == "protocol" ? value.is_number_integer()
                      : is_list           ? std::all_of(value.begin(), value.end(), is_line)
                                          : is_line(value);
    if (!fits) return {Errc::invalid_argument, key + ": has the wrong type, or several lines"};
  }
  if (keys.dump().size() > kChannelSettingsBytesMax)
    return {Errc::invalid_argument, "the settings of a channel have at most 8 KiB"};
  if (server_of_url(setting_in(keys, "url")).find('@') != std::string::npos)
    return {Errc::invalid_argument, "url: must not contain a login; use username and password"};
  return {};
}

Result<ConfiguredChannel> channel_of_client(const nlohmann::json& keys) {
  DUNLIN_TRY(check_keys_of_client(keys));
  std::string toml;  // the checked values are the same in JSON and TOML
  for (const auto& member : keys.items()) {
    if (member.key() != "password" && member.key() != "token")
      toml += member.key() + " = " + member.value().dump() + "\n";
  }
  for (std::size_t at = 0; (at = toml.find("${", at)) != toml.npos; at += 3)
    toml.insert(at, 1, '$');
  Result<config::Document> document = config::Document::parse(toml, "channel", {});
  if (!document.ok()) return {Errc::invalid_argument, "the settings have an invalid value"};
  ConfiguredChannel made =
      read_channel(document->root(), {setting_in(keys, "password"), setting_in(keys, "token")});
  const std::vector<config::Mistake> errors = document->mistakes();
  if (errors.empty()) return made;
  return {Errc::invalid_argument, errors[0].detail()};
}

}  // namespace

ChannelStore::ChannelStore(Channels configured, const std::string& data_dir, bool may_manage)
    : configured_(std::move(configured)),
      file_(data_dir + "/" + kChannelsFile),
      may_manage_(may_manage),
      channels_(configured_) {
  const Result<std::string> text = read_small_file(file_);
  if (!text.ok() && text.error().code == Errc::not_found) return;
  load(text.ok() ? *text : std::string());
}

void ChannelStore::load(const std::string& text) {
  nlohmann::json all = parse_json(text);
  damaged_ = !all.is_object() || !std::all_of(all.begin(), all.end(),
                                              [](const auto& each) { return each.is_object(); });
  if (damaged_) return;
  stored_ = std::move(all);
  channels_ = configured_;
  unused_.clear();
  for (const auto& each : stored_.items()) {
    const Result<ConfiguredChannel> made = make(each.key(), each.value());
    if (made.ok()) channels_.emplace(each.key(), *made);
    if (!made.ok()) unused_[each.key()] = made.error().context;
  }
}

std::vector<Problem> ChannelStore::problems() const {
  std::vector<Problem> all;
  if (damaged_)
    all.push_back(make_problem(
        "file_damaged",
        "Dunlin cannot read channels.json, so the channels of the console send nothing."));
  for (const auto& [name, why] : unused_)
    all.push_back(make_problem(
        "rule_problem",
        "The channel " + foreign_text(name) + " of the console is unused: " + why + ".",
        {.subject = "unused channel " + name}));
  return all;
}

SqlResult ChannelStore::list(const std::set<std::string>& others) const {
  SqlResult out{{"channel", "type", "source", "problem"}, {}};
  for (const auto& [name, channel] : configured_)
    out.rows.push_back({name, channel.type, "file", ""});
  for (const auto& each : stored_.items()) {
    out.rows.push_back({each.key(), setting_in(each.value(), "type"), "console",
                        unused_.contains(each.key()) ? unused_.at(each.key()) : std::string()});
  }
  for (const std::string& name : others) {
    if (!channels_.contains(name)) out.rows.push_back({name, "", "peer", ""});
  }
  return out;
}

Result<nlohmann::json> ChannelStore::settings(const std::string& name) const {
  if (!stored_.contains(name))
    return {Errc::not_found, "the console has added no channel " + foreign_text(name) + " here"};
  nlohmann::json shown = stored_.at(name);
  shown["server"] = server_of_url(setting_in(shown, "url"));
  shown["has_password"] = !setting_in(shown, "password").empty();
  shown["has_token"] = !setting_in(shown, "token").empty();
  for (const char* const secret : {"url", "password", "token"}) shown.erase(secret);
  return shown;
}

Result<nlohmann::json> ChannelStore::with_secrets(const std::string& name,
                                                  nlohmann::json given) const {
  if (!stored_.contains(name)) return given;
  const nlohmann::json& before = stored_.at(name);
  const auto same = [&](const char* key) {
    return setting_in(given, key) == setting_in(before, key);
  };
  if (!given.contains("url") && same("type")) given["url"] = setting_in(before, "url");
  const bool was_plain = before.contains("plain") && before.at("plain") == true;
  const bool moves = !same("type") || !same("url") || (given.value("plain", false) && !was_plain);
  for (const char* const secret : {"password", "token"}) {
    if (given.contains(secret) || setting_in(before, secret).empty()) continue;
    if (moves)
      return {
          Errc::invalid_argument,
          std::string(secret) + ": must be entered again for another address or less encryption"};
    given[secret] = before.at(secret);
  }
  return given;
}

Result<ConfiguredChannel> ChannelStore::make(const std::string& name,
                                             const nlohmann::json& keys) const {
  // The record of a delivery keeps the other gateways silent, so it needs this right.
  if (!may_manage_) return {Errc::invalid_argument, "a channel needs a gateway that may manage"};
  if (!node::is_topic_level(name))
    return {Errc::invalid_argument, "name: should have 1 to 64 letters, digits, '_', '.' or '-'"};
  if (configured_.contains(name))
    return {Errc::exists, "a configuration file has a channel with this name"};
  if (!channels_.contains(name) &&
      capability_of(channels_).size() + name.size() >= kCapabilityBytesMax)
    return {Errc::invalid_argument,
            "the names of all channels are too long together; shorten some"};
  return channel_of_client(keys);
}

Result<ConfiguredChannel> ChannelStore::draft(const std::string& name,
                                              const nlohmann::json& given) const {
  DUNLIN_TRY(check_keys_of_client(given));
  if (given.empty()) {
    if (configured_.contains(name)) return configured_.at(name);
    DUNLIN_TRY(settings(name));
    return make(name, stored_.at(name));
  }
  DUNLIN_ASSIGN(const nlohmann::json keys, with_secrets(name, given));
  return make(name, keys);
}

Result<void> ChannelStore::save(nlohmann::json stored) {
  if (damaged_) return {Errc::io, "channels.json is damaged; restore or delete it, and restart"};
  DUNLIN_TRY(security::write_private_file(file_, stored.dump() + "\n"));
  stored_ = std::move(stored);
  return {};
}

Result<void> ChannelStore::put(const std::string& name, const nlohmann::json& given) {
  DUNLIN_TRY(check_keys_of_client(given));
  DUNLIN_ASSIGN(const nlohmann::json keys, with_secrets(name, given));
  DUNLIN_ASSIGN(const ConfiguredChannel made, make(name, keys));
  nlohmann::json stored = stored_;
  stored[name] = keys;
  DUNLIN_TRY(save(std::move(stored)));
  channels_.insert_or_assign(name, made);
  unused_.erase(name);
  return {};
}

Result<std::string> ChannelStore::copy() const {
  if (damaged_) return {Errc::corrupt, "channels.json is damaged"};
  return stored_.dump() + "\n";
}

Result<void> ChannelStore::replace(const std::string& copy) {
  DUNLIN_TRY(security::write_private_file(file_, copy));
  load(copy);
  return {};
}

Result<void> ChannelStore::remove(const std::string& name) {
  DUNLIN_TRY(settings(name));
  nlohmann::json stored = stored_;
  stored.erase(name);
  DUNLIN_TRY(save(std::move(stored)));
  if (unused_.erase(name) == 0) channels_.erase(name);
  return {};
}

}  // namespace dunlin::gateway
