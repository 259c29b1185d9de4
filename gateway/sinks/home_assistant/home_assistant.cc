// The output that shows the newest readings in Home Assistant, through its MQTT discovery
// (docs/reference/sinks.md).
#include <charconv>
#include <cmath>
#include <condition_variable>
#include <mutex>
#include <nlohmann/json.hpp>

#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "common/base/time/dated_ahead.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/broker_access.h"
#include "common/node/process_clock.h"
#include "common/security/keys.h"
#include "common/series/metadata.h"
#include "common/series/rollups/totals.h"
#include "gateway/sinks/output.h"
#include "gateway/sinks/series_limit.h"

namespace dunlin::gateway {

namespace {

constexpr std::size_t kEntitiesMax = 20'000;
constexpr std::size_t kUnconfirmedMax = 100;  // brokers drop messages when their queue is full
constexpr std::size_t kStateTextMax = 255;    // Home Assistant refuses longer states
constexpr std::size_t kTagsInNameMax = 200;
constexpr Duration kMetadataAgeMax = std::chrono::seconds(10);
constexpr std::string_view kStateStart = R"({"time":)";

struct HomeUnit {
  std::string_view ucum, unit, device_class;
  std::string_view in_name = {};  // the unit is ambiguous, so the field's name must contain this
};
constexpr HomeUnit kHomeUnits[] = {
    // clang-format off
    {"Cel", "°C", "temperature"}, {"[degF]", "°F", "temperature"}, {"K", "K", "temperature"},
    {"Pa", "Pa", "pressure"}, {"hPa", "hPa", "pressure"}, {"kPa", "kPa", "pressure"},
    {"bar", "bar", "pressure"}, {"mbar", "mbar", "pressure"}, {"[psi]", "psi", "pressure"},
    {"V", "V", "voltage"}, {"mV", "mV", "voltage"}, {"A", "A", "current"}, {"mA", "mA", "current"},
    {"W", "W", "power"}, {"kW", "kW", "power"}, {"W.h", "Wh", "energy"}, {"kW.h", "kWh", "energy"},
    {"Hz", "Hz", "frequency"}, {"lx", "lx", "illuminance"}, {"W/m2", "W/m²", "irradiance"},
    {"mm", "mm", "distance"}, {"cm", "cm", "distance"}, {"m", "m", "distance"},
    {"m/s", "m/s", "speed"}, {"km/h", "km/h", "speed"}, {"g", "g", "weight"}, {"kg", "kg", "weight"},
    {"ms", "ms", "duration"}, {"s", "s", "duration"}, {"min", "min", "duration"},
    {"h", "h", "duration"}, {"By", "B", "data_size"}, {"dB[mW]", "dBm", "signal_strength"},
    {"%", "%", "humidity", "humid"}, {"%", "%", "battery", "batt"}, {"%", "%", "moisture", "moist"},
    {"[ppm]", "ppm", "carbon_dioxide", "co2"}, {"[ppm]", "ppm", ""},
    // clang-format on
};

// Orders the values of an entity. The nanoseconds and the order of writes are zero except in
// points.
struct Recency {
  UtcMicros time = 0;
  std::int64_t nanos = 0;
  Block::WriteOrder written = {};
  auto operator<=>(const Recency&) const = default;
};

// One field of one series.
struct Entity {
  Recency newest;
  bool replaces = false;  // `state` is of a point, and replaces a state with the same time
  std::string state, config_topic, config;
  Field field = {};              // the field that `config` describes
  std::string device_name = {};  // the name that `config` has
};

// The readings of a block that have the same tags.
struct SeriesRows {
  Tags tags;
  std::vector<std::size_t> rows = {};
};

// Returns the series of a block in the order of their first readings.
std::vector<SeriesRows> series_in(const Block& block) {
  std::vector<SeriesRows> all;
  std::map<Tags, std::size_t> positions;
  for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
    const auto [found, added] = positions.try_emplace(block.tags(at), all.size());
    if (added) all.push_back({found->first});
    all[found->second].rows.push_back(at);
  }
  return all;
}

// An entity, as its retained configuration on the broker describes it.
struct Announced {
  std::string config_topic, name;

  // `tag` is a key with "=", or with `whole`, also its value.
  bool has_tag(const std::string& tag, bool whole) const {
    for (const std::string before : {" (", ", "}) {
      if (!whole && name.find(before + tag) != name.npos) return true;
      if (name.find(before + tag + ", ") != name.npos || name.ends_with(before + tag + ")"))
        return true;
    }
    return false;
  }
  bool meets(const series::TagCondition& condition) const {
    return std::ranges::any_of(condition.values, [&](const std::string& value) {
      return value.empty() ? !has_tag(condition.key + "=", false)
                           : has_tag(condition.key + "=" + value, true);
    });
  }
};

// Returns whether a correction, or its undoing, ends an entity. `path` is the topic of its state
// from the node on, and `shown` is the time of that state.
bool ends_entity(const series::Correction& correction, const std::string& path, UtcMicros shown,
                 const Announced& entity) {
  using Action = series::Correction::Action;
  const std::string node = path.substr(0, path.find('/'));
  const auto is_in = [&](const std::string& stream, const std::string& field = "") {
    return (path + "/").starts_with(node + "/" + identifier(stream) + "/" + field);
  };
  if (correction.action == Action::rename_stream && correction.undone)
    return is_in(correction.new_name);
  const auto stream = std::ranges::find_if(correction.streams, is_in);
  if (stream == correction.streams.end() ||
      (!correction.nodes.empty() && std::ranges::count(correction.nodes, node) == 0))
    return false;
  if (correction.action == Action::rename_stream) return true;
  if (correction.action == Action::rename_field) {
    const std::string& name = correction.undone ? correction.new_name : correction.old_name;
    return is_in(*stream, identifier(name) + "/") || entity.has_tag(name + "=", false);
  }
  if (correction.undone) {
    return correction.sets_tags() && std::ranges::all_of(correction.set, [&](const auto& each) {
             return entity.meets({correction.column(each.column)->declared, {each.value}});
           });
  }
  return (correction.action == Action::remove || correction.sets_tags()) &&
         correction.condition.empty() && !correction.has_time_range() &&
         correction.entries.empty() &&
         (correction.is_standing() || shown < correction.written_before) &&
         std::ranges::all_of(correction.tags, std::bind_front(&Announced::meets, &entity));
}

struct HomeOptions {
  TransportOptions broker;
  std::string prefix, topic;
  Duration timeout;
  // The next two members outlive a connection, and only the sink's thread uses them.
  std::shared_ptr<SeriesLimit> limit;
  // The entities by the topic of their state. We publish them again if the broker has lost its
  // retained messages.
  using Entities = std::map<std::string, Entity>;
  std::shared_ptr<Entities> entities = std::make_shared<Entities>();
};

// Returns the latest time that may be the present. A gateway's clock may be behind by as long as
// the power was off, and then the devices with a good clock are ahead.
UtcMicros latest_present(const Moment& now) {
  return now.utc + (now.probably_behind ? Duration(kDatedAheadMax).count() : kClockLeadMax);
}

std::string home_json(const nlohmann::ordered_json& json) {
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

// Returns null for a value that Home Assistant would refuse for this kind of field.
nlohmann::ordered_json home_value(const series::Value& value, FieldType type) {
  if (const auto* text = std::get_if<std::string>(&value); text && type == FieldType::text)
    return text->substr(0, kStateTextMax);
  if (const auto* integer = std::get_if<std::int64_t>(&value)) {
    if (type == FieldType::boolean) return *integer != 0 ? "ON" : "OFF";
    return *integer;
  }
  const double* const real = std::get_if<double>(&value);
  if (real != nullptr && std::isfinite(*real) && type != FieldType::boolean) return *real;
  return nullptr;
}

void describe_number(const Field& field, nlohmann::ordered_json& config) {
  // With a class, Home Assistant would keep arithmetic means of directions, states and amounts.
  if (field.kind <= FieldKind::counter)
    config["state_class"] = field.kind == FieldKind::counter ? "total_increasing" : "measurement";
  // Line protocol declares six decimals, whatever the sensor resolves.
  if (field.type == FieldType::decimal && field.decimals < 6)
    config["suggested_display_precision"] = field.decimals;
  if (!field.unit.empty()) config["unit_of_measurement"] = field.unit;
  for (const HomeUnit& known : kHomeUnits) {
    if ((field.unit != known.ucum && field.unit != known.unit) ||
        field.name.find(known.in_name) == std::string::npos)
      continue;
    config["unit_of_measurement"] = known.unit;
    if (!known.device_class.empty()) config["device_class"] = known.device_class;
    if (known.device_class == "energy") config["state_class"] = "total_increasing";
    return;
  }
}

// A broker acknowledges a message even if its access list drops it. So the output subscribes to its
// own topics, and a message counts as delivered when it comes back. This also tells the output how
// new the states on the broker are, which other gateways may have published.
class HomeAssistant final : public Output, private TransportEvents {
 public:
  HomeAssistant(const HomeOptions& options, const OutputUser& user)
      : options_(options),
        stop_(user.stop),
        folder_(user.folder),
        log_path_(user.log_path),
        status_topic_(options.topic + "/status") {}
  ~HomeAssistant() override {
    if (!transport_) return;
    transport_->stop(false);
    options_.limit->save();
  }

  Result<Heartbeat> heartbeat(bool) override {
    if (!transport_) DUNLIN_TRY(connect());
    if (steady_now() >= metadata_until_) {
      DUNLIN_ASSIGN(metadata_, series::Metadata::beside(log_path_));
      metadata_until_ = steady_now() + kMetadataAgeMax;
    }
    DUNLIN_TRY(flush());
    return Heartbeat{.problem = options_.limit->maintain(folder_, utc_now())};
  }

  Result<Refused> write(const Batch& batch) override {
    Refused refused = take(batch);
    DUNLIN_TRY(flush());
    return refused;
  }

  // An entity that shows one of the readings gets its new value, or none.
  Result<Refused> replace(const Batch& batch, const std::set<std::string>& streams) override {
    std::map<std::string, UtcMicros> shown;
    for (const Block& block : batch.with_deleted) {
      if (!streams.contains(block.part.columns->shape->stream->name)) continue;
      for (const SeriesRows& series : series_in(block)) {
        const auto [begin, end] = topic_around_field(block, series.tags);
        for (const Field& field : block.fields()) {
          const std::string topic = begin + identifier(field.name) + end;
          const UtcMicros time = time_on_broker(topic);
          const auto is_shown = [&](std::size_t at) { return block.part.time(at) == time; };
          if (time != 0 && std::ranges::any_of(series.rows, is_shown)) shown[topic] = time;
        }
      }
    }
    const auto no_value = [](UtcMicros time) {
      return home_json({{"time", time}, {"value", nullptr}});
    };
    for (const auto& [topic, time] : shown) {
      const auto entity = options_.entities->find(topic);
      if (entity != options_.entities->end()) entity->second.newest = {time - 1};
    }
    Refused refused = take(batch);
    for (const auto& [topic, time] : shown) {
      const auto entity = options_.entities->find(topic);
      if (entity == options_.entities->end()) {
        DUNLIN_TRY(publish(topic, no_value(time)));
        continue;
      }
      if (entity->second.newest.time < time) {
        entity->second.newest = {time};
        entity->second.state = no_value(time);
      }
      entity->second.replaces = true;
    }
    DUNLIN_TRY(flush());
    return refused;
  }

  Result<void> end_series(const series::Correction& correction) override {
    std::unique_lock lock(mutex_);
    const std::map<std::string, Announced> all = announced_;
    lock.unlock();
    for (const auto& [topic, entity] : all) {
      if (!ends_entity(correction, topic.substr(options_.topic.size() + 1), time_on_broker(topic),
                       entity))
        continue;
      options_.entities->erase(topic);
      configs_sent_.erase(topic);
      lock.lock();
      announced_.erase(topic);
      lock.unlock();
      DUNLIN_TRY(publish(entity.config_topic, ""));
      DUNLIN_TRY(publish(topic, ""));
    }
    return await_echoes(0);
  }

  // The output keeps no past.
  Result<std::optional<TimeSpan>> find(const Selection&) override { return {std::nullopt}; }

 private:
  Refused take(const Batch& batch) {
    Refused refused;
    const Moment now = node::process_clock::now();
    for (const auto& [stream, blocks] : batch.streams) {
      for (const Block& block : blocks) {
        for (const SeriesRows& series : series_in(block)) take(block, series, now, refused);
      }
    }
    if (const std::string crowded = options_.limit->take_refusals(); !crowded.empty())
      refused.reason = "there are too many entities in " + crowded +
                       "; make such a tag a field, set streams, or raise entities_per_device";
    return refused;
  }

  // Returns the parts of a state's topic before and after the name of the field.
  std::pair<std::string, std::string> topic_around_field(const Block& block,
                                                         const Tags& tags) const {
    return {options_.topic + "/" + block.log->node + "/" +
                identifier(block.part.columns->shape->stream->name) + "/",
            tags.empty() ? "" : "/" + to_hex(sha256(as_bytes(tags_json(tags)))).substr(0, 16)};
  }

  void take(const Block& block, const SeriesRows& series, const Moment& now, Refused& refused) {
    dunlin::TimeSpan times;
    for (const std::size_t at : series.rows) {
      if (const auto time = block.part.time(at)) times.extend({*time, *time});
    }
    const UtcMicros latest = may_be_forecast(times) ? now.utc + kClockLeadMax : latest_present(now);
    const auto [begin, end] = topic_around_field(block, series.tags);
    bool fits = true;
    for (std::size_t i = 0; i < block.fields().size() && block.values(i) != nullptr; ++i) {
      const Field& field = block.fields()[i];
      if (is_measured(field))
        fits &= take_newest(block, series, i, begin + identifier(field.name) + end, latest);
    }
    for (const std::size_t at : series.rows) {
      // A gateway without the time cannot blame a device for its clock.
      if (fits && (!now.synchronised() || block.part.time(at).value_or(INT64_MAX) <= latest))
        continue;
      refused.add(block, 1,
                  fits ? "the time of a reading is unknown or in the future"
                       : "there are too many entities");
    }
  }

  // Updates a field's entity with the newest value of the series. Returns false if the field needs
  // a new entity, but a limit on the number of entities is reached.
  bool take_newest(const Block& block, const SeriesRows& series, std::size_t index,
                   const std::string& topic, UtcMicros latest) {
    const Field& field = block.fields()[index];
    HomeOptions::Entities& entities = *options_.entities;
    const auto known = entities.find(topic);
    Recency newest = known == entities.end() ? Recency() : known->second.newest;
    // The clock may have shown since then that this was not the present.
    if (newest.time > latest_present(node::process_clock::now())) newest = {};
    nlohmann::ordered_json value;
    // Go backwards. The newest readings are usually last, and the older ones are then skipped
    // cheaply.
    for (std::size_t i = series.rows.size(); i-- > 0;) {
      const std::size_t at = series.rows[i];
      const UtcMicros time = block.part.time(at).value_or(0);
      if (time < newest.time || time > latest) continue;
      const Recency recency = block.is_point(at)
                                  ? Recency{time, block.nanos(at), block.write_order(at)}
                                  : Recency{time};
      if (recency <= newest) continue;
      auto found = home_value(series::stored_value(*block.values(index), at, field), field.type);
      if (!found.is_null()) {
        value = std::move(found);
        newest = recency;
      }
    }
    if (value.is_null()) return true;
    if (known == entities.end() &&
        !options_.limit->admit(*block.log, block.part.columns->shape->stream->name, series.tags,
                               topic.substr(options_.topic.size())))
      return false;
    Entity& entity = entities[topic];
    std::string state = home_json({{"time", newest.time}, {"value", value}});
    if (state != entity.state) entity.replaces = block.is_point(series.rows.front());
    entity.newest = newest;
    entity.state = std::move(state);
    const Field shown = metadata_.describe(block.part.columns->shape->stream->name, block.log->name,
                                           series.tags, field);
    if (entity.config.empty() || entity.field != shown || entity.device_name != block.log->name)
      describe(block, series.tags, shown, topic, entity);
    return true;
  }

  void describe(const Block& block, const Tags& tags, const Field& field, const std::string& topic,
                Entity& entity) const {
    const std::string& node = block.log->node;
    const std::string id =
        node + "_" + to_hex(sha256(as_bytes(topic.substr(options_.topic.size())))).substr(0, 16);
    std::string name = block.part.columns->shape->stream->name + " " + field.name;
    if (!tags.empty()) name += " (" + tags_text(tags).substr(0, kTagsInNameMax) + ")";
    nlohmann::ordered_json config{
        {"name", name},
        {"unique_id", "dunlin_" + id},
        {"state_topic", topic},
        {"value_template", "{{ value_json.value }}"},
        {"availability_topic", status_topic_},
        {"device",
         {{"identifiers", nlohmann::ordered_json::array({"dunlin_" + node})},
          {"name", block.log->name.empty() ? node : block.log->name}}},
        {"origin", {{"name", "Dunlin"}}}};
    const bool binary = field.type == FieldType::boolean;
    if (!binary && field.type != FieldType::text) describe_number(field, config);
    entity.field = field;
    entity.device_name = block.log->name;
    entity.config = home_json(config);
    entity.config_topic =
        options_.prefix + (binary ? "/binary_sensor" : "/sensor") + "/dunlin/" + id + "/config";
  }

  Result<void> connect() {
    TransportOptions broker = options_.broker;
    broker.seed = security::random_u64();
    broker.client_id = "dunlin-home-" + std::to_string(broker.seed % 1'000'000'000);
    DUNLIN_ASSIGN(transport_, make_transport(std::move(broker)));
    const ByteView offline = as_bytes("offline");
    DUNLIN_TRY(transport_->start(
        *this, {{options_.topic + "/#"}, {options_.prefix + "/+/dunlin/+/config"}},
        {status_topic_, Bytes(offline.begin(), offline.end())}));
    return await([this] { return connected_; }, "the broker does not answer");
  }

  // Publishes whatever the broker lacks.
  Result<void> flush() {
    // Publish "online" and wait for its echo. The broker sends its retained states first, so we
    // then know what it has. Publish it again after another gateway has left, because that
    // gateway's last will sets the shared status to "offline".
    if (must_announce()) DUNLIN_TRY(announce());
    DUNLIN_TRY(await_echoes(0));
    const UtcMicros latest = latest_present(node::process_clock::now());
    for (auto& [topic, entity] : *options_.entities) {
      Entity& sent = configs_sent_[topic];
      if (sent.config != entity.config || sent.config_topic != entity.config_topic) {
        // A field that changes to or from boolean becomes another kind of entity. Remove the old
        // one.
        if (!sent.config.empty() && sent.config_topic != entity.config_topic)
          DUNLIN_TRY(publish(sent.config_topic, ""));
        DUNLIN_TRY(publish(entity.config_topic, entity.config));
        sent = entity;
      }
      if (entity.newest.time > latest) continue;
      const UtcMicros shown = time_on_broker(topic);
      if (shown < entity.newest.time || (shown == entity.newest.time && entity.replaces))
        DUNLIN_TRY(publish(topic, entity.state));
    }
    DUNLIN_TRY(await_echoes(0));
    for (auto& [topic, entity] : *options_.entities) entity.replaces = false;
    return {};
  }

  // Repeats the message, because a broker drops the echo while retained messages fill its queue.
  // It would drop an acknowledgement too, so the message has QoS 0.
  Result<void> announce() {
    constexpr std::chrono::seconds kRepeat{1};
    std::unique_lock lock(mutex_);
    unconfirmed_[status_topic_] = "online";
    const auto done = [this] { return lost_ || !unconfirmed_.contains(status_topic_); };
    for (Duration waited{}; waited < options_.timeout && !stop_.stop_requested();
         waited += kRepeat) {
      lock.unlock();
      DUNLIN_TRY(daemon::publish_blocking(*transport_, status_topic_, as_bytes("online"),
                                          {.retain = true}, options_.timeout, stop_));
      lock.lock();
      if (changed_.wait_for(lock, stop_, kRepeat, done)) return {};
    }
    return {Errc::timeout, no_echo_};
  }

  bool must_announce() {
    const std::lock_guard lock(mutex_);
    return !std::exchange(online_, true);
  }

  UtcMicros time_on_broker(const std::string& topic) {
    const UtcMicros latest = latest_present(node::process_clock::now());
    const std::lock_guard lock(mutex_);
    const auto found = times_on_broker_.find(topic);
    return found == times_on_broker_.end() || found->second > latest ? 0 : found->second;
  }

  Result<void> publish(const std::string& topic, const std::string& payload) {
    DUNLIN_TRY(await_echoes(kUnconfirmedMax));
    std::unique_lock lock(mutex_);
    unconfirmed_[topic] = payload;
    lock.unlock();
    return daemon::publish_blocking(*transport_, topic, as_bytes(payload),
                                    {.qos = 1, .retain = true}, options_.timeout, stop_);
  }

  Result<void> await_echoes(std::size_t left) {
    return await([&] { return unconfirmed_.size() <= left; }, no_echo_);
  }

  Result<void> await(const std::function<bool()>& done, const std::string& otherwise) {
    std::unique_lock lock(mutex_);
    if (!changed_.wait_for(lock, stop_, options_.timeout, [&] { return lost_ || done(); }))
      return {Errc::timeout, otherwise};
    if (lost_) return {Errc::not_connected, "no connection to the broker: " + lost_->context};
    return {};
  }

  void on_connected() override {
    const std::lock_guard lock(mutex_);
    connected_ = true;
    changed_.notify_all();
  }
  void on_disconnected(const Error& reason) override {
    const std::lock_guard lock(mutex_);
    lost_ = reason;
    changed_.notify_all();
  }
  void on_message(std::string_view name, ByteView bytes, bool retained) override {
    const std::string topic(name);
    const std::string_view payload = as_text(bytes);
    const std::lock_guard lock(mutex_);
    const auto awaited = unconfirmed_.find(topic);
    if (!retained && awaited != unconfirmed_.end() && awaited->second == payload)
      unconfirmed_.erase(awaited);
    if (topic == status_topic_ && !retained && payload != "online") online_ = false;
    if (payload.empty()) times_on_broker_.erase(topic);
    if (payload.starts_with(R"({"name":)")) note_config(topic, payload);
    if (payload.starts_with(kStateStart) &&
        (times_on_broker_.size() < 2 * kEntitiesMax || times_on_broker_.contains(topic))) {
      UtcMicros time = 0;
      std::from_chars(payload.data() + kStateStart.size(), payload.data() + payload.size(), time);
      times_on_broker_[topic] = time;
    }
    changed_.notify_all();
  }

  // Call it with the mutex held.
  void note_config(const std::string& topic, std::string_view payload) {
    constexpr std::size_t kConfigBytesMax = 8192;
    if (payload.size() > kConfigBytesMax) return;
    const nlohmann::json config = parse_json(payload);
    const auto text = [&config](const char* key) {
      return config.contains(key) && config[key].is_string() ? config[key].get<std::string>() : "";
    };
    const std::string state = text("state_topic");
    if (state.starts_with(options_.topic + "/") && state.find_first_of("+#") == state.npos &&
        (announced_.size() < 2 * kEntitiesMax || announced_.contains(state)))
      announced_[state] = {topic, text("name")};
  }

  const HomeOptions options_;
  const std::stop_token stop_;
  const std::string folder_, log_path_, status_topic_;
  const std::string no_echo_ =
      "messages do not come back from the broker; let the gateway write "
      "and read " +
      options_.topic + "/# and " + options_.prefix + "/#";
  std::map<std::string, Entity> configs_sent_;  // the configurations sent on this connection
  series::Metadata metadata_;
  Instant metadata_until_{};

  std::mutex mutex_;  // guards the members up to the transport
  std::condition_variable_any changed_;
  bool connected_ = false, online_ = false;
  std::optional<Error> lost_;
  std::map<std::string, std::string> unconfirmed_;  // payloads by topic
  std::map<std::string, UtcMicros> times_on_broker_;
  std::map<std::string, Announced> announced_;  // by the topic of the state
  std::unique_ptr<Transport> transport_;
};

}  // namespace

OutputConfig read_home_assistant(config::Table& table, Duration timeout) {
  const auto topic = [&](const char* key, const char* fallback) {
    const std::string text = table.text(key, fallback);
    if (text.empty() || text.find_first_of("+#") != text.npos || text.ends_with('/'))
      table.add_error(key, "should be a topic without wildcards");
    return text;
  };
  HomeOptions options{{.url = table.required_text("url")},
                      topic("discovery_prefix", "homeassistant"),
                      topic("topic", "dunlin/home"),
                      timeout,
                      std::make_shared<SeriesLimit>(
                          SeriesLimit::Limits{.per_device = static_cast<std::size_t>(table.integer(
                                                  "entities_per_device", 5000, 1, kEntitiesMax)),
                                              .total = kEntitiesMax})};
  options.broker.plain = table.boolean("plain", false);
  options.broker.client_id = "dunlin-home";
  daemon::read_broker_access(table, options.broker);
  if (!options.broker.url.empty()) {
    if (const auto made = make_transport(options.broker); !made.ok())
      table.add_error("url", made.error().context);
  }
  return {.connect = [options](const OutputUser& user) -> Result<std::unique_ptr<Output>> {
            return {std::make_unique<HomeAssistant>(options, user)};
          },
          .gather = table.duration("interval", std::chrono::seconds(1)),
          .replaces = true,
          .live = true};
}

}  // namespace dunlin::gateway
