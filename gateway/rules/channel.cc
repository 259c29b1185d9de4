#include "gateway/rules/channel.h"

#include <nlohmann/json.hpp>

#include "common/base/sha256.h"
#include "common/base/wall_clock.h"
#include "common/formats/format_table.h"
#include "common/node/topics.h"

namespace dunlin::gateway {

namespace {

constexpr char kChannelsCapability[] = "channels/";
constexpr std::size_t kCapabilityBytesMax = 128;

std::string title_of(const Subject& subject, const manage::Alert& alert) {
  const std::string state = alert.state == "firing" ? "FIRING "
                            : alert.state == "ok"   ? "OK "
                                                    : "WITHDRAWN ";
  return state + subject.rule + " on " + sensor_name(subject.device, subject.series);
}

std::string sentence_of(const Subject& subject, const manage::Alert& alert,
                        std::int64_t unnotified) {
  const manage::Episode& episode = alert.episode;
  std::string text = title_of(subject, alert) + ": " + alert.condition + ".";
  if (alert.state == "ok") text += " All is well again.";
  if (alert.state == "withdrawn") text += " The rule changed or no longer applies.";
  if (episode.began != 0) text += " It began at " + utc_second_text(episode.began) + ".";
  if (episode.ended != 0) text += " It ended at " + utc_second_text(episode.ended) + ".";
  if (!alert.value.empty()) text += " The value is " + alert.value + ".";
  if (unnotified > 0)
    text += " Earlier episodes without a message: " + std::to_string(unnotified) + ".";
  return query::printable(text);
}

}  // namespace

std::string sensor_name(const std::string& device, const std::string& series) {
  if (series.empty()) return device;
  return device + " (" + tags_text(manage::tags_of_series(series)) + ")";
}

Message message_of(const Subject& subject, const manage::Alert& alert,
                   const manage::Alert* notified) {
  using nlohmann::json;
  const std::int64_t unnotified =
      std::max<std::int64_t>(alert.episode.count - 1 - (notified ? notified->episode.count : 0), 0);
  const std::string identity = subject.rule + "\n" + subject.node + subject.series + "\n" +
                               alert.condition + "\n" + std::to_string(alert.episode.id);
  const std::string episode = to_hex(sha256(as_bytes(identity))).substr(0, 24);
  const auto time = [](UtcMicros utc) { return utc == 0 ? json() : json(utc_text(utc)); };
  json tags = json::object();
  for (const auto& [key, value] : manage::tags_of_series(subject.series)) tags[key] = value;
  Message message{episode + "-" + alert.state,
                  sentence_of(subject, alert, unnotified),
                  {},
                  query::printable(title_of(subject, alert))};
  // One episode can be withdrawn and fire again several times. Append the time of the previous
  // message, so that each of these messages has a different id.
  if (notified != nullptr && notified->episode.id == alert.episode.id && alert.state != "ok")
    message.id += "-" + std::to_string(notified->recorded);
  message.json = json{
      {"id", message.id},
      {"episode", episode},
      {"state", alert.state},
      {"text", message.text},
      {"fleet", subject.fleet},
      {"rule", subject.rule},
      {"condition", alert.condition},
      {"device", subject.device},
      {"node", subject.node},
      {"tags", tags},
      {"value", alert.value.empty() ? json() : json(alert.value)},
      {"began", time(alert.episode.began)},
      {"ended", time(alert.episode.ended)},
      {"unnotified_episodes",
       unnotified}}.dump(-1, ' ', false, json::error_handler_t::replace);
  return message;
}

Channels read_channels(config::Table& root) {
  Channels channels;
  for (config::Table& table : root.tables("channel")) {
    const std::string name = table.required_text("name"), type = table.required_text("type");
    ConfiguredChannel made{.timeout = table.duration("timeout", std::chrono::seconds(10))};
    if (made.timeout < std::chrono::seconds(1) || made.timeout > std::chrono::minutes(5))
      table.add_error("timeout", "should be between 1s and 5min");
    if (type == "webhook") made.channel = make_webhook_channel(table, made.timeout);
    if (type == "mail") made.channel = make_mail_channel(table, made.timeout);
    if (type == "mqtt") made.channel = make_mqtt_channel(table, made.timeout);
    if (!made.channel && !type.empty()) table.add_error("type", "should be webhook, mail or mqtt");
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

}  // namespace dunlin::gateway
