#include "gateway/rules/channel.h"

#include <algorithm>
#include <sstream>

#include "common/node/topics.h"

namespace dunlin::gateway {

namespace {

Duration interval_in(config::Table& table, const char* key, Duration fallback = {}) {
  const Duration interval = table.duration(key, fallback);
  if (interval != Duration() && interval < std::chrono::seconds(1))
    table.add_error(key, "should be at least 1s");
  return interval;
}

Audience audience_in(config::Table& table) {
  Result<TimeZone> zone = TimeZone::from("local");
  if (!zone.ok()) zone = TimeZone();
  for (const std::string& name : table.text_or_texts("timezone")) {
    zone = TimeZone::from(name);
    if (zone.ok()) break;
  }
  if (!zone.ok()) table.add_error("timezone", zone.error().context);
  std::string url = table.text("console_url");
  const auto unfit = [](char c) {
    return c <= ' ' || c > '~' || std::string_view("\"#<>?@").find(c) != std::string_view::npos;
  };
  const bool is_web = url.starts_with("https://") || url.starts_with("http://");
  if (!url.empty() && (!is_web || url.size() > 300 || std::ranges::any_of(url, unfit)))
    table.add_error("console_url", "should be an address such as https://dunlin.example.org/");
  if (!url.empty() && !url.ends_with('/')) url += '/';
  return {zone.ok() ? *zone : TimeZone(), url};
}

}  // namespace

Result<void> Channel::send(const Message& message, const std::stop_token& stop,
                           std::string* reply) {
  std::unique_lock lock(turn_);
  if (!free_.wait(lock, stop, [this] { return !busy_; })) return {Errc::closed, "stopped"};
  busy_ = true;
  lock.unlock();
  reply_.clear();
  Result<void> delivered = deliver(message, stop);
  if (reply != nullptr) *reply = reply_;
  lock.lock();
  busy_ = false;
  free_.notify_all();
  return delivered;
}

ConfiguredChannel read_channel(config::Table& table, const GivenSecrets& secrets) {
  const std::string type = table.choice(
      "type", "", {"webhook", "mail", "mqtt", "ntfy", "slack", "discord", "alertmanager"});
  if (!table.has("type")) table.add_error("type", "missing");
  ConfiguredChannel made{.timeout = table.duration("timeout", std::chrono::seconds(10)),
                         .type = type};
  if (made.timeout < std::chrono::seconds(1) || made.timeout > std::chrono::minutes(5))
    table.add_error("timeout", "should be between 1s and 5min");
  made.group_wait = table.duration("group_wait", std::chrono::seconds(5));
  if (made.group_wait > std::chrono::minutes(10))
    table.add_error("group_wait", "should be at most 10min");
  made.repeat = interval_in(table, "repeat");
  // Alertmanager ends an alert that it has not heard of for five minutes.
  made.resend = interval_in(table, "resend", std::chrono::minutes(type == "alertmanager" ? 1 : 0));
  made.format = MessageFormat(table, type);
  // A program may switch something, or end an alert by its episode. So it needs each change.
  const bool is_for_people = type == "webhook" ? made.format.has_body_for_people()
                                               : type != "mqtt" && type != "alertmanager";
  const bool gathers = is_for_people && made.resend == Duration();
  made.gather = interval_in(table, "gather", std::chrono::hours(gathers ? 2 : 0));
  if (made.gather > std::chrono::days(1)) table.add_error("gather", "should be at most 24h");
  if (made.gather > Duration() && made.resend > Duration())
    table.add_error("gather", "cannot be used with `resend`");
  made.audience = audience_in(table);
  const bool has_user =
      (!secrets.password.empty() || !secrets.token.empty()) && !table.text("username").empty();
  if (!secrets.password.empty() && !has_user) table.add_error("password", "needs a user name");
  if (!secrets.token.empty() && (has_user || type == "mail" || type == "mqtt"))
    table.add_error("token", "has no effect with a user name, with mail or with MQTT");
  const auto make = type == "mail"   ? make_mail_channel
                    : type == "mqtt" ? make_mqtt_channel
                                     : make_webhook_channel;
  if (!type.empty()) made.channel = make(table, made.timeout, secrets);
  return made;
}

Channels read_channels(config::Table& root) {
  Channels channels;
  for (config::Table& table : root.tables("channel")) {
    const std::string name = table.required_text("name");
    ConfiguredChannel made = read_channel(table);
    if (!name.empty() && !node::is_topic_level(name))
      table.add_error("name", "should have 1 to 64 letters, digits, '_', '.' or '-'");
    if (!channels.emplace(name, std::move(made)).second)
      table.add_error("name", "another [[channel]] has this name");
    if (capability_of(channels).size() > kCapabilityBytesMax)
      table.add_error("name", "the names of all channels are too long together; shorten some");
  }
  return channels;
}

std::string capability_of(const Channels& channels) {
  std::string capability = std::string(kChannelsCapability) + ",";
  for (const auto& [name, channel] : channels) capability += name + ",";
  return capability;
}

bool announces(const std::string& capability, const std::string& channel) {
  return capability.starts_with(kChannelsCapability) &&
         capability.find("," + channel + ",") != capability.npos;
}

std::set<std::string> announced_channels(const std::string& capability) {
  std::set<std::string> names;
  std::istringstream list(capability);
  for (std::string name; std::getline(list, name, ',');) {
    if (!name.empty() && announces(capability, name)) names.insert(name);
  }
  return names;
}

}  // namespace dunlin::gateway
