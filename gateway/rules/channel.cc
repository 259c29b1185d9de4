#include "gateway/rules/channel.h"

#include <sstream>

#include "common/node/topics.h"

namespace dunlin::gateway {

namespace {

constexpr char kChannelsCapability[] = "channels/";
constexpr std::size_t kCapabilityBytesMax = 128;

Duration interval_in(config::Table& table, const char* key) {
  const Duration interval = table.duration(key, {});
  if (interval != Duration() && interval < std::chrono::seconds(1))
    table.add_error(key, "should be at least 1s");
  return interval;
}

}  // namespace

Channels read_channels(config::Table& root) {
  Channels channels;
  for (config::Table& table : root.tables("channel")) {
    const std::string name = table.required_text("name"),
                      type = table.choice("type", "", {"webhook", "mail", "mqtt"});
    if (!table.has("type")) table.add_error("type", "missing");
    ConfiguredChannel made{.timeout = table.duration("timeout", std::chrono::seconds(10))};
    if (made.timeout < std::chrono::seconds(1) || made.timeout > std::chrono::minutes(5))
      table.add_error("timeout", "should be between 1s and 5min");
    made.group_wait = table.duration("group_wait", std::chrono::seconds(5));
    if (made.group_wait > std::chrono::minutes(10))
      table.add_error("group_wait", "should be at most 10min");
    made.repeat = interval_in(table, "repeat");
    made.resend = interval_in(table, "resend");
    made.format = MessageFormat(table, type == "webhook");
    if (type == "webhook") made.channel = make_webhook_channel(table, made.timeout);
    if (type == "mail") made.channel = make_mail_channel(table, made.timeout);
    if (type == "mqtt") made.channel = make_mqtt_channel(table, made.timeout);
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
