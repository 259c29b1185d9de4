#include "common/inputs/drivers/mqtt/mqtt.h"

#include <algorithm>
#include <atomic>
#include <condition_variable>
#include <deque>
#include <fstream>
#include <mutex>
#include <random>
#include <set>
#include <sstream>

#include "common/base/data_files.h"
#include "common/base/sha256.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/backoff.h"
#include "common/daemon/broker_access.h"
#include "common/formats/field_spec.h"
#include "common/formats/number.h"
#include "common/formats/text.h"
#include "common/inputs/cleaning/field_map.h"
#include "common/inputs/cleaning/name_pattern.h"
#include "common/inputs/cleaning/recent_messages.h"
#include "common/inputs/drivers/mqtt/announcements.h"
#include "common/inputs/drivers/mqtt/first_tags.h"
#include "common/inputs/drivers/mqtt/inbox.h"
#include "common/inputs/drivers/mqtt/known_series.h"
#include "common/inputs/drivers/mqtt/last_payloads.h"
#include "common/inputs/drivers/mqtt/session_memory.h"
#include "common/inputs/drivers/mqtt/topic_pattern.h"
#include "common/inputs/drivers/mqtt/topic_survey.h"
#include "common/inputs/intake.h"
#include "common/inputs/schedule.h"
#include "common/node/transport/mqtt/session_events.h"
#include "common/security/private_file.h"
#include "dunlin/transport.h"

namespace dunlin::inputs {

namespace {

constexpr std::size_t kPayloadBytesMax = 64 * 1024;
constexpr std::size_t kQueueMessagesMax = 10'000;
constexpr std::size_t kQueueBytesMax = 4 << 20;
// At a quarter of these limits, the transport waits for the input, and so the broker keeps the
// rest. That stops all connections of the process, so the wait must end long before a keep-alive is
// due.
constexpr std::size_t kQueueWaitShare = 4;
constexpr std::chrono::seconds kQueueWait{5};
constexpr std::chrono::days kSessionExpiry{7};
// After a start, the broker first repeats its unacknowledged messages; mosquitto has at most 20.
constexpr int kInFlightMax = 100;
constexpr int kInnerTagLevelsMax = 3;  // MQTT allows "#" only at the end of a filter
constexpr char kClientIdPrefix[] = "dunlin";
constexpr std::size_t kClientIdBytes = 23;  // every broker accepts so many
constexpr int kRecentFileVersion = 1;
// A broker may deliver a reading before the retained announcement that gives its unit.
// Each topic waits only once, because most topics have none.
constexpr std::chrono::seconds kAnnouncementWait{3};
constexpr std::size_t kUnannouncedMax = 4096;  // further topics wait each time
constexpr std::size_t kHeldMessagesMax = 1000, kHeldBytesMax = 1 << 20;
// A sensor on a battery may report only once a day. Zigbee2MQTT waits as long before it gives up.
constexpr std::chrono::hours kKnownSensorQuiet{25};
// A test asks for all topics only if no retained message has fitted within this time.
constexpr std::chrono::seconds kSurveyAfter{1};
constexpr std::size_t kAnnouncedShownMax = 5;
constexpr Backoff kAfterRefusal{std::chrono::seconds(1), std::chrono::seconds(20)};

struct Message {
  std::string topic, payload;
  Stamp stamp;
  bool retained = false;
  bool delayed = false;  // it may have waited for long, so `stamp` is not its time
  std::chrono::steady_clock::time_point held_until =
      std::chrono::steady_clock::now() + kAnnouncementWait;
  std::optional<FirstTags::Device> device = {};  // the owner of the topic at the arrival
  std::uint64_t number = 0;                      // in the Inbox; 0 if it is not there
  bool replayed = false;                         // an earlier run has received it
};

// Gives a plain value the name from its topic, and puts that name before those of other values.
void name_fields(Reading& reading, const std::string& name) {
  for (NamedValue& value : reading.values) {
    if (!value.is_tag())
      value.field.name = value.field.name == "value" ? name : name + "." + value.field.name;
  }
}

void add_topic_tag(Reading& reading, const std::string& topic) {
  std::vector<NamedValue>& values = reading.values;
  std::string key = "topic";
  const auto has_key = [&](const NamedValue& each) {
    return each.is_tag() && each.field.name == key;
  };
  while (std::ranges::any_of(values, has_key)) key = "mqtt_" + key;
  reading.add_tag(key, topic);
  std::rotate(values.begin(), values.end() - 1, values.end());
}

// Adds the present name of a renamed device, with the channel that the map has added to its tag.
void add_name(Reading& reading, const FirstTags::Device& device) {
  std::string channel;
  for (const NamedValue& value : reading.values) {
    if (value.is_tag() && value.field.name == "sensor" && value.text.starts_with(device.tag))
      channel = value.text.substr(device.tag.size());
  }
  reading.add_text("friendly_name", device.name + channel);
}

// Passes messages from the transport's thread to the driver's. Drops new messages only if the
// driver has been stuck for a while.
class Mailbox final : public SessionEvents {
 public:
  using Wanted = std::function<bool(std::string_view topic, bool retained)>;
  Mailbox(InputSink& sink, Inbox& inbox, SessionMemory& session, std::stop_token stop,
          Wanted wanted)
      : sink_(sink),
        inbox_(inbox),
        session_(session),
        stop_(std::move(stop)),
        wanted_(std::move(wanted)) {}

  // Returns whether the client was connected at the last event.
  bool is_online() const { return online_; }

  void on_connected() override {
    session_.caught_up(sink_.now(), SessionMemory::Save::at_once);
    const std::lock_guard lock(mutex_);
    connected_ = true;
    online_ = true;
    filled_.notify_one();
  }
  void on_disconnected(const Error& reason) override {
    const std::lock_guard lock(mutex_);
    problem_ = reason;
    online_ = false;
    backlog_is_old_.reset();
    connected_ = false;
    filled_.notify_one();
  }
  void on_message(std::string_view topic, ByteView payload, bool retained) override {
    on_packet(topic, payload, retained, {});
  }
  void on_packet(std::string_view topic, ByteView payload, bool retained, Packet packet) override {
    const Stamp stamp = sink_.now();
    // With QoS 1, the inbox writes to the disk anyway.
    using enum SessionMemory::Save;
    if (!retained) session_.caught_up(stamp, packet.id != 0 ? now_and_then : no);
    add(topic, payload, packet, stamp, retained ? Age::retained : Age::fresh);
  }
  void on_queued(std::string_view topic, ByteView payload, Packet packet) override {
    const Stamp stamp = sink_.now();
    std::unique_lock lock(mutex_);
    if (!backlog_is_old_) backlog_is_old_ = session_.is_behind(stamp);
    const Age age = *backlog_is_old_ ? Age::delayed : Age::fresh;
    lock.unlock();
    add(topic, payload, packet, stamp, age);
  }
  std::vector<std::string> former_filters() override { return session_.former_filters(); }

  struct Content {
    std::deque<Message> messages;
    std::uint64_t lost = 0;
    std::optional<Error> problem;
    // True if the client has connected since the previous take(), and has not failed afterwards.
    bool connected = false;
  };
  // Blocks until a message is queued or dropped, the connection changes, `stop` is requested, or
  // the deadline passes.
  Content take(const std::stop_token& stop,
               std::optional<std::chrono::steady_clock::time_point> deadline = {}) {
    std::unique_lock lock(mutex_);
    const auto filled = [&] { return !messages_.empty() || lost_ > 0 || problem_ || connected_; };
    deadline ? filled_.wait_until(lock, stop, *deadline, filled) : filled_.wait(lock, stop, filled);
    bytes_ = 0;
    stuck_ = false;
    emptied_.notify_one();
    return {std::exchange(messages_, {}), std::exchange(lost_, 0),
            std::exchange(problem_, std::nullopt), std::exchange(connected_, false)};
  }

 private:
  enum class Age : std::uint8_t { fresh, retained, delayed };

  void add(std::string_view topic, ByteView payload, Packet packet, Stamp stamp, Age age) {
    const bool retained = age == Age::retained, delayed = age == Age::delayed;
    if (!wanted_(topic, retained)) return;
    if (packet.repeated && inbox_.knows(packet.id, topic, payload)) return;
    std::unique_lock lock(mutex_);
    const auto has_room = [this] {
      return messages_.size() < kQueueMessagesMax / kQueueWaitShare &&
             bytes_ < kQueueBytesMax / kQueueWaitShare;
    };
    if (!stuck_ && !has_room()) stuck_ = !emptied_.wait_for(lock, stop_, kQueueWait, has_room);
    if (messages_.size() >= kQueueMessagesMax || bytes_ + payload.size() > kQueueBytesMax) {
      ++lost_;
    } else {
      bytes_ += payload.size();
      messages_.push_back(
          {std::string(topic), std::string(as_text(payload)), stamp, retained, delayed});
      // The next subscription brings a retained message again.
      if (packet.id != 0 && !retained && payload.size() <= kPayloadBytesMax)
        messages_.back().number = inbox_.add(packet.id, topic, payload, stamp, delayed);
    }
    filled_.notify_one();
  }

  InputSink& sink_;
  Inbox& inbox_;
  SessionMemory& session_;
  const std::stop_token stop_;
  const Wanted wanted_;
  std::mutex mutex_;
  std::atomic<bool> online_ = false;
  std::optional<bool> backlog_is_old_;  // decided at the first queued message of a connection
  std::condition_variable_any filled_, emptied_;
  bool stuck_ = false;  // a wait for room has failed since the last take()
  std::deque<Message> messages_;
  std::size_t bytes_ = 0;
  std::uint64_t lost_ = 0;
  std::optional<Error> problem_;
  bool connected_ = false;
};

// Reserves a client id at a broker among the inputs of this process, because a broker disconnects
// a client when another one uses its id.
class ClientClaim {
 public:
  ClientClaim(const std::string& url, const std::string& client_id) : key_(url + " " + client_id) {
    const std::lock_guard lock(claims().mutex);
    held_ = claims().keys.insert(key_).second;
  }
  ~ClientClaim() {
    const std::lock_guard lock(claims().mutex);
    if (held_) claims().keys.erase(key_);
  }
  ClientClaim(const ClientClaim&) = delete;
  ClientClaim& operator=(const ClientClaim&) = delete;
  bool held() const { return held_; }

 private:
  struct Claims {
    std::mutex mutex;
    std::set<std::string> keys;
  };
  // The object is never destroyed, because an abandoned input may outlive main().
  static Claims& claims() {
    static Claims* const all = new Claims;
    return *all;
  }

  const std::string key_;
  bool held_ = false;
};

class MqttInput final : public Input {
 public:
  struct Options {
    TransportOptions transport;
    std::vector<TopicPattern> topics;
    StreamTemplate stream;
    DataFormat format;
    bool retained = false;
    std::string stream_text = {};
    std::vector<std::string> ignored_topics = {};
    std::shared_ptr<const FieldMap> map = {};
    Announcements announcements = {};
    bool has_preset = false, topics_of_preset = false;
  };
  explicit MqttInput(Options options) : options_(std::move(options)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    DUNLIN_ASSIGN(const InputSink::Home home, sink.home());
    TransportOptions link = options_.transport;
    SessionMemory session;
    const bool keeps_session = link.session_expiry.count() > 0 && !home.trial;
    session.open(keeps_session && !home.memory.empty() ? home.memory + ".session" : "", sink.now(),
                 home.node);
    std::optional<ClientClaim> claim;
    // The session goes on when the topics change, also those of a preset in a new release.
    if (link.client_id.empty() && session.client_id().starts_with(kClientIdPrefix) &&
        session.client_id().size() == kClientIdBytes) {
      link.client_id = session.client_id();
      claim.emplace(link.url, link.client_id);
    }
    for (int twin = 0; !home.trial && (!claim || !claim->held()); ++twin) {
      if (twin > 0 && !options_.transport.client_id.empty())
        return {Errc::exists, "another input has the client_id " + link.client_id};
      if (options_.transport.client_id.empty()) link.client_id = default_client_id(home.node, twin);
      claim.emplace(link.url, link.client_id);
    }
    if (home.trial) link = trial_link();
    trial_ = home.trial;
    DUNLIN_ASSIGN(const std::unique_ptr<Transport> transport, make_transport(link));
    const bool remembers = !home.folder.empty();
    const std::string file =
        home.folder + "/retained-" + std::to_string(short_hash(link.url + link.client_id));
    if (remembers) last_payloads_.take_from(file);
    last_alarms_.open(remembers && !trial_ ? file + ".alarms" : "");
    save_alarms(false, sink);
    if (options_.announcements.has_addresses()) names_.open(home.folder, link.url);
    await_names();
    std::vector<Transport::Subscription> subscriptions;
    for (const std::string& filter : options_.announcements.filters()) {
      const auto has_it = [&](const TopicPattern& each) { return covers(each, filter); };
      if (std::ranges::none_of(options_.topics, has_it)) subscriptions.push_back({filter, 0});
    }
    for (const TopicPattern& topic : options_.topics) {
      const std::string& filter = topic.filter();
      const auto is_wider = [&](const TopicPattern& each) {
        return each.filter() != filter && covers(each, filter);
      };
      if (std::ranges::any_of(options_.topics, is_wider)) continue;
      subscriptions.push_back({filter, 1});
    }
    // A member of a shared subscription would take messages away from the agent.
    for (auto& [filter, qos] : subscriptions) {
      if (trial_ && filter.starts_with("$share/")) filter.erase(0, filter.find('/', 7) + 1);
    }
    std::set<std::string> filters;
    for (const Transport::Subscription& each : subscriptions) filters.insert(each.filter);
    if (const Result<void> saved = session.begin(link.client_id, std::move(filters)); !saved.ok())
      sink.report(link.url, saved.error());
    started_ = sink.now();
    if (!home.folder.empty() && !home.trial)
      recent_file_ =
          home.folder + "/recent-" + std::to_string(short_hash(link.url + link.client_id));
    known_series_.open(home.memory.empty() ? "" : home.memory + ".series",
                       /*has_run=*/std::ifstream(recent_file_).is_open());
    save_series(sink);
    in_flight_ = restore_recent() ? 0 : kInFlightMax;
    save_recent(false, sink);
    flushed_ = false;
    if (remembers && !trial_) {
      DUNLIN_TRY(replay(log_file_in(home.folder) + ".mqtt-" +
                            std::to_string(short_hash(link.url + link.client_id)),
                        sink));
    }
    Mailbox mailbox(sink, inbox_, session, stop, [&](std::string_view topic, bool retained) {
      if (options_.announcements.arrive_on(topic)) return true;
      if (is_ignored(topic)) return false;
      if (retained && !options_.retained) sink.may_be_quiet(kKnownSensorQuiet);
      return true;
    });
    DUNLIN_TRY(transport->start(mailbox, std::move(subscriptions), Will{}));
    Result<void> state =
        trial_ ? try_out(mailbox, sink, stop) : drain(*transport, mailbox, session, sink, stop);
    if (mailbox.is_online()) session.caught_up(sink.now(), SessionMemory::Save::at_once);
    transport->stop(true);
    // The broker does not send again what it has delivered, so store the rest of the queue, too.
    if (state.ok()) state = store(mailbox.take(stop), true, sink);
    inbox_.close();
    save_alarms(true, sink);
    if (state.ok()) save_recent(true, sink);
    // position() waits until the readings are on the disk.
    if (state.ok() && remembers && !last_payloads_.empty() && sink.position(file).ok()) {
      const Result<void> saved = last_payloads_.save_to(file);
      if (!saved.ok()) sink.report(file, saved.error());
    }
    return unless_closed(state);
  }

  std::vector<std::string> known_streams() const override {
    std::vector<std::string> streams;
    if (options_.format.names_streams) return streams;
    for (const TopicPattern& pattern : options_.topics) {
      // The name is known if it does not depend on what stands in place of the wildcards.
      const auto name_with = [&](char level) {
        std::string topic = pattern.filter();
        if (topic.starts_with("$share/")) topic.erase(0, topic.find('/', 7) + 1);
        std::ranges::replace_if(topic, [](char c) { return c == '+' || c == '#'; }, level);
        const std::string rest = pattern.split(topic).rest;
        return options_.stream.name(topic, rest.empty() ? "mqtt" : rest).value_or("");
      };
      if (std::string name = name_with('a'); !name.empty() && name == name_with('b'))
        streams.push_back(std::move(name));
    }
    return streams;
  }

  Result<void> take_sample(const Sample& sample, InputSink& sink) override {
    const std::string& first = options_.topics.front().filter();
    const bool plain = options_.topics.size() == 1 && first.find_first_of("+#$") == first.npos;
    const std::string& topic = sample.topic.empty() && plain ? first : sample.topic;
    if (topic.empty()) return {Errc::invalid_argument, "name the message's topic with --topic"};
    const bool announces = options_.announcements.arrive_on(topic);
    if (announces) learn({topic, sample.message, sink.now()}, sink);
    const TopicPattern* const pattern = pattern_of(topic);
    if (announces || (pattern != nullptr && is_ignored(topic))) {
      sink.discarded({Discard::Reason::filtered,
                      "topic " + excerpt(topic) + ": the message, because " +
                          (announces ? "it is an announcement" : "of `ignore_topics`")});
      return {};
    }
    if (pattern == nullptr)
      return {Errc::invalid_argument, "`topics` does not match " + excerpt(topic)};
    options_.format = for_sample(options_.format, sample);
    const Result<void> taken = take({topic, sample.message, sink.now()}, *pattern, sink);
    if (!taken.ok()) sink.report("topic " + excerpt(topic), taken.error());
    return streams_.flush(sink);
  }

 private:
  enum class Repeated { no, kept, perhaps };  // `kept` by the broker or by the inbox

  // Returns whether `filter` is needless. A broker may send a message once for each subscription.
  static bool covers(const TopicPattern& pattern, const std::string& filter) {
    return !filter.ends_with('#') && !pattern.filter().starts_with('$') &&
           daemon::subscription_matches(pattern.filter(), filter);
  }

  // Stores the messages that the last run has acknowledged. The log may have some of them.
  Result<void> replay(const std::string& file, InputSink& sink) {
    inbox_.close();
    held_.clear();
    Result<std::vector<Inbox::Message>> left = inbox_.open(file);
    if (!left.ok()) sink.report(file, left.error());
    if (!left.ok() || left->empty()) return {};
    Mailbox::Content content;
    for (Inbox::Message& each : *left) {
      // A provisional time may belong to another boot.
      const Stamp stamp = each.stamp.provisional ? sink.now() : each.stamp;
      content.messages.push_back({.topic = std::move(each.topic),
                                  .payload = std::move(each.payload),
                                  .stamp = stamp,
                                  .delayed = each.delayed || !is_short_outage(each.stamp, stamp),
                                  .number = each.number,
                                  .replayed = true});
    }
    return store(std::move(content), false, sink);
  }

  // Returns whether the file has all messages up to the end of the last run.
  bool restore_recent() {
    std::ifstream file(recent_file_);
    int version = 0;
    bool complete = false;
    if (!(file >> version >> complete) || version != kRecentFileVersion) return false;
    recent_.restore(file);
    streams_.repeated_hour().restore(file);
    return complete && !file.fail();
  }

  void save_recent(bool complete, InputSink& sink) {
    // position() flushes the log, so the file names no message that a crash could lose.
    if (recent_file_.empty() || (!recent_.empty() && !sink.position(recent_file_).ok())) return;
    std::ostringstream text;
    text << kRecentFileVersion << ' ' << (complete && !recent_.empty()) << '\n';
    recent_.save(text);
    streams_.repeated_hour().save(text);
    const Result<void> saved = security::write_private_file(recent_file_, text.str());
    if (!saved.ok()) sink.report(recent_file_, saved.error());
  }

  void save_alarms(bool stops, InputSink& sink) {
    const Result<void> saved = last_alarms_.save(stops);
    if (!saved.ok()) sink.report(options_.transport.url, saved.error());
  }

  void save_series(InputSink& sink) {
    const Result<void> saved = known_series_.save();
    if (!saved.ok()) sink.report(options_.transport.url, saved.error());
  }

  bool is_ignored(std::string_view topic) const {
    return std::ranges::any_of(options_.ignored_topics, [&](const std::string& pattern) {
      return match_wildcards(pattern, topic).has_value();
    });
  }

  void learn(const Message& message, InputSink& sink) {
    std::vector<FirstTags::Device> listed;
    const auto wanted = [&](const std::string& topic, const std::string& address) {
      const TopicPattern* const pattern = pattern_of(topic);
      const bool fits = pattern != nullptr;
      if (fits && !address.empty()) {
        const std::string name(tag_value(pattern->split(topic).tags, "sensor"));
        if (!name.empty()) listed.push_back({address, topic, name});
      }
      std::set<std::string>& shown = fits ? announced_ : announced_elsewhere_;
      if (trial_ && !is_ignored(topic) && shown.size() < kAnnouncedShownMax) shown.insert(topic);
      if (fits && !is_ignored(topic)) sink.may_be_quiet(kKnownSensorQuiet);
      if (fits) return true;
      if (options_.topics_of_preset && !is_ignored(topic) && !std::exchange(told_unheard_, true)) {
        sink.report("topic " + excerpt(topic),
                    {Errc::config,
                     "a device announces it, but the preset does not read it; "
                     "set `topics` or `ignore_topics`"});
      }
      return false;
    };
    const Result<void> learnt =
        options_.announcements.learn(levels_of(message.topic), message.payload, wanted);
    if (!learnt.ok()) sink.report("topic " + excerpt(message.topic), learnt.error());
    if (!options_.announcements.has_addresses() || message.payload.empty() ||
        (!learnt.ok() && learnt.error().code == Errc::malformed))
      return;
    names_outdated_ = false;
    const Result<void> saved = names_.take_list(message.topic, listed);
    if (!saved.ok()) sink.report("topic " + excerpt(message.topic), saved.error());
  }

  // Lets messages wait for the list of devices, because names may change while the input is away.
  void await_names() {
    names_outdated_ = options_.announcements.has_addresses();
    if (names_outdated_) unannounced_.clear();
  }

  bool awaits_announcement(const std::string& topic) const {
    return options_.announcements.awaited_for(topic) || names_outdated_;
  }

  // Reads the announcements among `arrived`. Returns the other messages, including earlier ones,
  // that need not wait for an announcement any longer. Each topic keeps its order.
  std::deque<Message> release(std::deque<Message> arrived, bool all, InputSink& sink) {
    for (Message& message : arrived) {
      if (options_.announcements.arrive_on(message.topic)) {
        learn(message, sink);
      } else {
        const FirstTags::Device* const device = names_.on(message.topic);
        if (device != nullptr && !names_outdated_) message.device = *device;
        held_.push_back(std::move(message));
      }
    }
    const auto now = std::chrono::steady_clock::now();
    for (const Message& message : held_) {
      if (now >= message.held_until && unannounced_.size() < kUnannouncedMax &&
          awaits_announcement(message.topic))
        unannounced_.insert(std::hash<std::string>()(message.topic));
    }
    std::deque<Message> ready, waiting;
    for (std::size_t bytes = 0; !held_.empty(); held_.pop_back()) {
      Message& message = held_.back();
      const bool waits = !all && now < message.held_until && bytes < kHeldBytesMax &&
                         waiting.size() < kHeldMessagesMax && awaits_announcement(message.topic) &&
                         !unannounced_.contains(std::hash<std::string>()(message.topic));
      if (waits) bytes += message.topic.size() + message.payload.size();
      (waits ? waiting : ready).push_front(std::move(message));
    }
    held_ = std::move(waiting);
    return ready;
  }

  const TopicPattern* pattern_of(const std::string& topic) const {
    const auto found = std::ranges::find_if(options_.topics, [&](const TopicPattern& each) {
      return daemon::subscription_matches(each.filter(), topic);
    });
    return found == options_.topics.end() ? nullptr : &*found;
  }

  // Returns an id that stays the same across restarts, so that the broker finds the session.
  // `twin` tells equal inputs apart.
  std::string default_client_id(const std::string& node, int twin) const {
    std::string identity = node + " " + options_.stream_text + " " + std::to_string(twin);
    for (const TopicPattern& topic : options_.topics) identity += " " + topic.filter();
    const auto digest = sha256(as_bytes(identity));
    return (kClientIdPrefix + to_hex(digest)).substr(0, kClientIdBytes);
  }

  Result<void> drain(Transport& transport, Mailbox& mailbox, SessionMemory& session,
                     InputSink& sink, const std::stop_token& stop) {
    // Set while the input is not connected to its broker, so that the agent reports it as failing.
    std::optional<SensorWait> unconnected;
    Duration refusal_pause{};
    while (!stop.stop_requested()) {
      Mailbox::Content content =
          held_.empty() ? mailbox.take(stop) : mailbox.take(stop, held_.front().held_until);
      if (content.problem) sink.report(options_.transport.url, *content.problem);
      if (content.problem) await_names();
      if (content.problem) told_left_out_ = false;
      if (content.problem && !unconnected) unconnected.emplace(sink, std::chrono::seconds(1));
      if (content.connected) {
        unconnected.reset();
        sink.recovered();
        (void)session.drop_former_filters();  // otherwise the next run removes them again
      }
      const bool refused =
          content.problem && !content.connected && content.problem->code == Errc::untrusted;
      DUNLIN_TRY(store(std::move(content), false, sink));
      if (!refused) continue;
      // By itself, the transport would wait for up to five minutes after a refusal.
      transport.set_mode(Transport::Mode::closed);
      refusal_pause = kAfterRefusal.after(refusal_pause);
      if (wait_for(stop, refusal_pause)) transport.set_mode(Transport::Mode::open);
    }
    return {};
  }

  // The broker would disconnect a running input that has the same client id.
  TransportOptions trial_link() const {
    TransportOptions link = options_.transport;
    link.client_id = default_client_id(std::to_string(std::random_device{}()), 0);
    link.session_expiry = {};
    return link;
  }

  // Takes the place of drain() in a test. Ends at the first failure of the connection. Many sensors
  // send too seldom for a test, so it looks for other signs that the topics are right or wrong.
  Result<void> try_out(Mailbox& mailbox, InputSink& sink, const std::stop_token& stop) {
    using std::chrono::steady_clock;
    std::optional<steady_clock::time_point> connected_at;
    std::optional<TopicSurvey> survey;
    bool fits = false, retained = false, withheld = false;
    do {  // the broker may have answered before an early stop
      Mailbox::Content content =
          mailbox.take(stop, steady_clock::now() + std::chrono::milliseconds(250));
      if (content.problem) return *content.problem;
      if (content.connected) connected_at = steady_clock::now();
      const auto is_withheld = [&](const Message& message) {
        const TopicPattern* const pattern = pattern_of(message.topic);
        return message.retained && pattern != nullptr && pattern->filter().starts_with("$share/") &&
               !options_.announcements.arrive_on(message.topic);
      };
      if (std::erase_if(content.messages, is_withheld) > 0) fits = withheld = true;
      for (const Message& message : content.messages) {
        if (options_.announcements.arrive_on(message.topic)) continue;
        fits = true;
        retained = retained || message.retained;
      }
      DUNLIN_TRY(store(std::move(content), false, sink));
      if (!survey && !fits && announced_.empty() && connected_at &&
          steady_clock::now() > *connected_at + kSurveyAfter)
        survey.emplace(trial_link());
    } while (!stop.stop_requested());
    if (retained && !options_.retained)
      sink.hint(
          "The broker had kept these messages, so they may be old. A new sensor begins with its "
          "kept values. A sensor that this device has read before, even through a removed input, "
          "waits for its next message, so that no measurement counts twice.");
    if (withheld)
      sink.hint(
          "The topics are right, but most brokers give no kept messages to a shared subscription.");
    if (fits) return {};
    if (!connected_at) return {Errc::timeout, options_.transport.url + " does not answer"};
    if (!announced_.empty()) {
      sink.hint("The topics are right. No sensor sent during the test, but these are announced: " +
                listed(announced_));
      return {};
    }
    sink.hint("The broker accepted the connection, but no sensor sent on the input's topics.");
    if (!announced_elsewhere_.empty())
      sink.hint("Sensors are announced on other topics, such as: " + listed(announced_elsewhere_));
    if (survey) sink.hint(survey->sentence());
    return {};
  }

  static std::string listed(const std::set<std::string>& topics) {
    std::string list;
    for (const std::string& topic : topics) list += (list.empty() ? "" : ", ") + topic;
    return list;
  }

  Result<void> store(Mailbox::Content content, bool stopping, InputSink& sink) {
    if (content.lost > 0) {
      sink.report(options_.transport.url,
                  {Errc::backpressure,
                   count_of(content.lost, "message was", "messages were") +
                       " lost, because messages arrived faster than the log can store them"});
    }
    std::vector<std::uint64_t> done;
    for (const Message& message : content.messages) {
      if (options_.announcements.arrive_on(message.topic)) done.push_back(message.number);
    }
    for (const Message& message : release(std::move(content.messages), stopping, sink)) {
      done.push_back(message.number);
      // A backlog may have messages for the topics of an earlier configuration.
      const TopicPattern* const pattern = pattern_of(message.topic);
      if (pattern == nullptr) continue;
      const bool is_new = !options_.retained || last_payloads_.note(message.topic, message.payload);
      if (message.retained && !is_new) continue;
      const bool is_old = message.retained || message.replayed;
      if (!is_old && in_flight_ > 0) --in_flight_;
      DUNLIN_TRY(set_repeated(is_old ? Repeated::kept : Repeated::no, sink));
      Result<void> taken = take(message, *pattern, sink);
      if (taken.ok()) continue;
      if (taken.error().code == Errc::closed) return taken;
      if (!gives_only_states(message))
        sink.report("topic " + excerpt(message.topic), taken.error());
    }
    DUNLIN_TRY(streams_.flush(sink));
    save_alarms(false, sink);
    save_series(sink);
    inbox_.remove(done);
    if (streams_.take_refusal()) last_payloads_ = {};  // the log lacks some of them
    if (std::exchange(order_unsaved_, false)) save_recent(false, sink);
    return {};
  }

  // Switches the deduplication of readings against the log on or off. With it, a message
  // that has its own timestamp is stored only once, even after a crash.
  Result<void> set_repeated(Repeated repeated, InputSink& sink) {
    if (std::exchange(repeated_, repeated) == repeated) return {};
    DUNLIN_TRY(streams_.flush(sink));
    // position() flushes the log. During a run, `recent_` knows the messages that are not flushed.
    if (repeated != Repeated::no && !std::exchange(flushed_, true))
      (void)sink.position(options_.transport.url);
    streams_.set_repeated(repeated != Repeated::no);
    sink.doubt_copies(repeated == Repeated::perhaps);
    return {};
  }

  // The age of a retained message is unknown. Its states still hold, but its measurements only
  // begin a new series. A test has no series yet.
  bool gives_only_states(const Message& message) const {
    return message.retained && !options_.retained && !trial_;
  }

  // Removes the measurements of a reading whose time is unknown. Returns whether a state is left.
  bool reduce_to_states(Reading& reading, InputSink& sink) {
    const auto is_measured = [](const NamedValue& value) {
      return !value.is_tag() && value.cell.kind != Cell::Kind::missing && !is_state_value(value);
    };
    if (std::erase_if(reading.values, is_measured) > 0 && !std::exchange(told_left_out_, true)) {
      sink.report(
          options_.transport.url,
          {Errc::timeout,
           "measurements that waited at the broker were left out, because their time is unknown"});
      sink.recovered();
    }
    return std::ranges::any_of(reading.values, is_state_value);
  }

  // Notes the states of a cleaned reading. Returns whether to store what is left of the reading.
  bool keeps(const Message& message, Reading& reading, InputSink& sink) {
    if (message.delayed && !reading.time_us && !reduce_to_states(reading, sink)) return false;
    const std::size_t values = reading.values.size();
    last_alarms_.sift({message.topic, message.payload, message.stamp.time_us, message.retained},
                      reading);
    if (reading.values.size() < values && std::ranges::all_of(reading.values, &NamedValue::is_tag))
      return false;
    const bool is_first = known_series_.note(message.topic, reading);
    if (options_.retained) return true;
    std::vector<NamedValue> news = last_payloads_.note_states(message.topic, reading);
    if (is_first || !gives_only_states(message)) return true;
    if (news.empty()) return false;
    // A reading with its own time stays whole, so that the log can recognise a copy.
    if (!reading.time_us) reading.values = std::move(news);
    return true;
  }

  Result<void> take(const Message& message, const TopicPattern& pattern, InputSink& sink) {
    if (message.payload.empty()) return {};  // an empty payload clears a retained message
    sink.received(message.topic, message.payload);
    if (message.payload.size() > kPayloadBytesMax) {
      return {Errc::too_large, "the payload is longer than 64 KiB"};
    }
    TopicPattern::Parts parts = pattern.split(message.topic);
    if (!is_utf8(message.topic)) return {Errc::malformed, "the topic is not UTF-8"};
    const FirstTags::Device* const device =
        message.device ? &*message.device : names_.on(message.topic);
    for (auto& [key, value] : parts.tags) {
      if (key != "sensor") continue;
      if (device != nullptr) {
        value = device->tag;
      } else if (names_.is_former_name(value)) {
        if (message.retained) return {};  // the renamed device has left it behind
        value = message.topic;            // a group must not join the series of that device
      }
    }
    // A preset joins the topics of one sensor on purpose.
    bool joins_topics = options_.has_preset && !parts.tags.empty();
    DUNLIN_ASSIGN(const std::string stream,
                  options_.stream.name(message.topic, parts.rest.empty() ? "mqtt" : parts.rest));
    const FieldMap::Envelope envelope{
        .topic = parts.rest,
        .sensor = std::string(tag_value(parts.tags, "sensor")),
        .announced =
            [&](const std::string& field) {
              return options_.announcements.about(message.topic, field);
            },
        .on_nothing_left =
            [&] {
              sink.discarded({Discard::Reason::filtered,
                              stream + ": the message, because `map` leaves no value"});
            },
        .on_topic_used = [&] { joins_topics = true; }};
    if (!options_.map->empty() && message.payload == "{}") {
      envelope.on_nothing_left();
      return {};
    }
    Intake intake({FieldMap::applied(options_.map, options_.format, envelope), stream},
                  "topic " + excerpt(message.topic), streams_, sink);
    intake.set_shown();
    if (gives_only_states(message)) intake.set_quiet();  // old junk is no fault of the input
    streams_.keep_if([&](Reading& reading) { return keeps(message, reading, sink); });
    intake.amend_with([&](Reading& reading) {
      if (!parts.field.empty()) name_fields(reading, parts.field);
      if (device != nullptr && device->renamed) add_name(reading, *device);
      const bool names_stream = options_.format.names_streams || reading.stream != stream;
      if (!joins_topics &&
          pattern.has_unused_level(message.topic, options_.topics,
                                   names_stream ? StreamTemplate() : options_.stream))
        add_topic_tag(reading, parts.source);
    });
    const std::uint64_t stamped = streams_.stamped();
    intake.drop_unless([&](const Reading& timed) -> Result<bool> {
      using enum RecentMessages::Kind;
      const auto kind =
          recent_.note({message.topic, message.payload, message.stamp.time_us}, timed);
      const bool needs_order = RepeatedHour::needs_order(timed, message.stamp.time_us);
      if (needs_order && kind != unseen)
        sink.doubt_times("equal messages came late from the hour that repeats in autumn");
      if (kind == redelivered) return false;
      if (needs_order) order_unsaved_ = true;
      // After a crash, only the log knows the last messages. A forecast may be one of them.
      const bool old = started_.provisional || *timed.time_us <= started_.time_us ||
                       *timed.time_us > message.stamp.time_us;
      if (repeated_ != Repeated::kept && kind == unseen && old && in_flight_ > 0)
        DUNLIN_TRY(set_repeated(Repeated::perhaps, sink));
      return true;
    });
    const Result<void> taken =
        intake.take_message(message.payload, message.stamp, std::move(parts.tags));
    streams_.keep_if({});
    DUNLIN_TRY(taken);
    if (message.delayed && streams_.stamped() > stamped)
      sink.doubt_times("states that waited at the broker got the time of their arrival");
    return {};
  }

  Options options_;
  SelfDefiningStreams streams_;
  std::deque<Message> held_;           // wait for an announcement; the oldest is first
  std::set<std::size_t> unannounced_;  // hashes of the topics that have waited in vain
  Inbox inbox_;
  LastPayloads last_payloads_;
  LastAlarms last_alarms_;
  KnownSeries known_series_;
  FirstTags names_;
  bool names_outdated_ = false;  // no list of devices has come on this connection
  RecentMessages recent_;
  std::string recent_file_;
  bool order_unsaved_ = false;  // the log cannot tell how far a series is in the repeated hour
  Stamp started_;
  int in_flight_ = 0;  // so many further messages may have reached an earlier run
  Repeated repeated_ = Repeated::no;
  bool flushed_ = false;
  bool told_unheard_ = false;   // an announced topic outside of `topics` was reported
  bool told_left_out_ = false;  // the loss of measurements was reported for this outage
  bool trial_ = false;
  // In a test, some of the announced topics that `topics` matches, and some of the others.
  std::set<std::string> announced_, announced_elsewhere_;
};

std::vector<TopicPattern> topics_key(config::Table& table) {
  std::vector<TopicPattern> patterns;
  const std::vector<std::string> texts = table.texts("topics");
  if (texts.empty()) table.add_error("topics", "name at least one topic filter");
  // A preset has one stream, so all sensors would become one series.
  const auto merges = [&](const std::string& text) {
    return text.find('{') == text.npos &&
           (texts.size() > 1 || text.find_first_of("+#") != text.npos);
  };
  if (table.is_remote("topics") && table.is_default("stream") && std::ranges::any_of(texts, merges))
    table.add_error("topics",
                    "needs {sensor#} where the sensor's name stands, as in base/{sensor#}");
  for (const std::string& text : texts) {
    const int depth_max = text.find("#}/") == text.npos ? 1 : kInnerTagLevelsMax;
    for (int depth = 1; depth <= depth_max; ++depth) {
      Result<TopicPattern> pattern = TopicPattern::from(text, depth);
      if (!pattern.ok()) {
        table.add_error("topics", pattern.error().context);
        break;
      }
      patterns.push_back(*std::move(pattern));
    }
  }
  return patterns;
}

}  // namespace

Result<std::unique_ptr<Input>> make_mqtt_input(config::Table& table) {
  MqttInput::Options options{
      .transport = {},
      .topics = topics_key(table),
      .stream = {},
      .format = DataFormat::from(table, format_key(table), DataFormat::Source::messages),
      .retained = table.boolean("retained", false)};
  options.has_preset = table.has("preset");
  options.topics_of_preset = table.is_default("topics");
  options.ignored_topics = table.texts("ignore_topics");
  options.map = std::make_shared<const FieldMap>(FieldMap::from(table));
  options.announcements = Announcements::from(table, options.map->announced_members());
  options.transport.url = table.required_text("url");
  options.transport.client_id = table.text("client_id");
  options.stream_text = options.format.names_streams ? "{topic}" : table.text("stream", "{topic}");
  if (table.boolean("persistent_session", true)) options.transport.session_expiry = kSessionExpiry;
  options.transport.plain = true;  // allow unencrypted MQTT: many sensors cannot use TLS
  daemon::read_broker_access(table, options.transport);
  options.transport.password = table.text("password");
  if (!options.transport.password.empty() && options.transport.username.empty())
    table.add_error("password", "has no effect without `username`");
  options.transport.seed = std::random_device{}();
  auto stream = StreamTemplate::from(options.stream_text);
  if (stream.ok()) {
    options.stream = std::move(stream).value();
  } else {
    table.add_error("stream", stream.error().context);
  }
  if (options.transport.url.empty() || options.topics.empty() || !stream.ok()) {
    return table.give_up(table.is_default("type") ? "url" : "type",
                         "the mqtt input needs a valid url, topics and stream");
  }
  return std::unique_ptr<Input>(std::make_unique<MqttInput>(std::move(options)));
}

}  // namespace dunlin::inputs
