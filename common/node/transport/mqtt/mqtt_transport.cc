#include "common/node/transport/mqtt/mqtt_transport.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "common/base/time/wall_clock.h"
#include "common/node/transport/mqtt/diagnosis.h"
#include "common/node/transport/mqtt/mqtt_session.h"
#include "common/node/transport/mqtt/reconnect_delay.h"
#include "common/node/transport/reasons.h"
#include "common/node/transport/topic_filter.h"

namespace dunlin {

namespace {

// Leaves the owner time to close the link before the next attempt.
constexpr Duration kRetryDelayMin = std::chrono::milliseconds(250);
constexpr Duration kExplanationLasts = std::chrono::hours(6);
// The sizes of two equal handshakes differ a little, because the sizes of signatures do.
constexpr std::uint64_t kHandshakeVariationBytes = 8;

}  // namespace

Result<std::vector<MqttTransport::Broker>> MqttTransport::brokers_at(
    const std::vector<std::string>& urls, const TransportOptions& options) {
  std::vector<Broker> brokers;
  for (const std::string& text : urls) {
    DUNLIN_ASSIGN(const BrokerUrl url, BrokerUrl::parse(text));
    if (url.is_exposed() && !options.plain) {
      return {Errc::invalid_argument,
              "broker url '" + text +
                  "': refused to connect to another machine without encryption; use mqtts://"};
    }
    brokers.push_back({url, options.keep_alive});
  }
  return brokers;
}

Result<std::unique_ptr<Transport>> MqttTransport::make(TransportOptions options) {
  std::vector<std::string> urls = options.more_urls;
  urls.insert(urls.begin(), options.url);
  DUNLIN_ASSIGN(std::vector<Broker> brokers, brokers_at(urls, options));
  if (options.protocol != 4 && options.protocol != 5 && options.protocol != kAnyProtocol) {
    return {Errc::invalid_argument,
            "mqtt protocol " + std::to_string(options.protocol) + " is neither 5 nor 4 (3.1.1)"};
  }
  if (options.client_id.empty()) return {Errc::invalid_argument, "mqtt: the client id is empty"};
  if (options.cert_file.empty() != options.key_file.empty()) {
    return {Errc::invalid_argument, "mqtt: set both cert_file and key_file, or neither"};
  }
  return std::unique_ptr<Transport>(new MqttTransport(std::move(options), std::move(brokers)));
}

MqttTransport::MqttTransport(TransportOptions options, std::vector<Broker> brokers)
    : options_(std::move(options)), brokers_(std::move(brokers)) {}

MqttTransport::~MqttTransport() {
  MqttTransport::stop(true);
}

Result<void> MqttTransport::start(TransportEvents& events, std::vector<Subscription> subscriptions,
                                  Will will) {
  if (events_) return {Errc::exists, "mqtt transport: already started"};
  bound(subscriptions);
  for (const Subscription& subscription : subscriptions) {
    if (!is_valid_filter(subscription.filter)) {
      return {Errc::invalid_argument, "invalid topic filter '" + subscription.filter + "'"};
    }
  }
  if (!will.topic.empty() && !is_valid_topic(will.topic)) {
    return {Errc::invalid_argument, "invalid will topic '" + will.topic + "'"};
  }
  events_ = &events;
  subscriptions_ = std::move(subscriptions);
  will_ = std::move(will);
  will_.options.qos = std::min(will_.options.qos, options_.qos_max);
  try {
    thread_ = std::thread(&MqttTransport::run, this);
  } catch (const std::exception& exception) {
    return {Errc::io, std::string("mqtt transport: ") + exception.what()};
  }
  return {};
}

void MqttTransport::bound(std::vector<Subscription>& subscriptions) const {
  for (Subscription& each : subscriptions) each.qos = std::min(each.qos, options_.qos_max);
}

void MqttTransport::listen(std::vector<Subscription> subscriptions) {
  bound(subscriptions);
  const std::unique_lock lock(session_mutex_);
  subscriptions_ = std::move(subscriptions);
  if (connected_) connected_->listen(subscriptions_);
}

Result<void> MqttTransport::publish(const std::string& topic, ByteView payload,
                                    PublishOptions options) {
  const std::shared_lock lock(session_mutex_);
  if (!connected_) return {Errc::not_connected, "cannot publish to " + topic};
  options.qos = std::min(options.qos, options_.qos_max);
  return connected_->publish(topic, payload, options);
}

std::size_t MqttTransport::unsent_bytes() {
  const std::shared_lock lock(session_mutex_);
  return connected_ ? connected_->unsent_bytes() : 0;
}

void MqttTransport::set_mode(Mode mode) {
  const std::shared_lock sessions(session_mutex_);
  const std::lock_guard lock(mutex_);
  if (std::exchange(mode_, mode) == mode) return;
  if (connected_) connected_->keep_open(mode == Mode::kept_open);
  if (mode == Mode::closed) {
    closing_ = true;
    if (session_) session_->cancel();
  }
  wake_.notify_all();
}

void MqttTransport::set_urls(const std::vector<std::string>& urls) {
  Result<std::vector<Broker>> brokers = brokers_at(urls, options_);
  const std::lock_guard lock(mutex_);
  if (brokers.ok()) new_brokers_ = *std::move(brokers);
}

void MqttTransport::reconnect() {
  const std::shared_lock sessions(session_mutex_);
  if (!connected_) return;
  const std::lock_guard lock(mutex_);
  reconnecting_ = true;
  connected_->cancel();
}

void MqttTransport::stop(bool graceful) {
  {
    const std::lock_guard lock(mutex_);
    if (!stopping_) graceful_ = graceful;
    stopping_ = true;
    wake_.notify_all();
  }
  {
    const std::shared_lock lock(session_mutex_);
    if (session_) session_->cancel();
  }
  if (thread_.joinable()) thread_.join();
}

bool MqttTransport::stopping() {
  const std::lock_guard lock(mutex_);
  return stopping_;
}

bool MqttTransport::interrupted() {
  const std::lock_guard lock(mutex_);
  return stopping_ || closing_;
}

void MqttTransport::run() {
  // Mix in the client id, so that nodes with the same seed reconnect at different times.
  ReconnectDelay backoff(options_.seed ^ std::hash<std::string>()(options_.client_id));
  while (await_open_mode()) {
    const Ending ending = attempt_all();
    if (stopping()) return;
    const bool closed = ending.reason.code == Errc::closed;
    if (ending.held || !closed) events_->on_disconnected(ending.reason);
    if (closed || ending.reason.reason == kConnectionForgotten) continue;
    const Duration delay =
        backoff.next(ending.held.value_or(Duration()), ending.reason.code == Errc::untrusted);
    std::unique_lock lock(mutex_);
    wake_.wait_for(lock, std::max(delay, kRetryDelayMin), [this] { return stopping_ || closing_; });
  }
}

// Switches the modem off and waits while the mode is `closed`. Returns false after stop().
bool MqttTransport::await_open_mode() {
  std::unique_lock lock(mutex_);
  if (mode_ == Mode::closed && !stopping_ && powered_.value_or(true)) {
    lock.unlock();
    if (options_.power_off) options_.power_off();
    powered_ = false;
    lock.lock();
  }
  wake_.wait(lock, [this] { return stopping_ || mode_ != Mode::closed; });
  closing_ = false;
  return !stopping_;
}

void MqttTransport::take_new_brokers() {
  const std::lock_guard lock(mutex_);
  if (new_brokers_.empty()) return;
  const Broker last = brokers_.front();
  brokers_ = std::exchange(new_brokers_, {});
  std::stable_partition(brokers_.begin(), brokers_.end(), [&](const Broker& each) {
    return each.url.address() == last.url.address();
  });
  next_broker_ = 0;
}

// Tries each broker once, and holds the first connection until it ends. If all fail, returns the
// first refusal, or else the first failure.
MqttTransport::Ending MqttTransport::attempt_all() {
  take_new_brokers();
  Ending failed;
  for (std::size_t tried = 0; tried < brokers_.size(); ++tried) {
    const auto broker = brokers_.begin() + static_cast<std::ptrdiff_t>(next_broker_);
    Ending ending = attempt(*broker);
    // A cancelled attempt may have waited for a broker that is gone, so the next one skips it.
    next_broker_ = ending.held ? 0 : (next_broker_ + 1) % brokers_.size();
    if (ending.held) std::rotate(brokers_.begin(), broker, broker + 1);
    if (ending.held || ending.reason.code == Errc::closed || !powered_) return ending;
    const bool refused = ending.reason.code == Errc::untrusted;
    if (tried == 0 || (refused && failed.reason.code != Errc::untrusted))
      failed = std::move(ending);
  }
  return failed;
}

// Switches the modem on, connects, and waits until the connection ends.
MqttTransport::Ending MqttTransport::attempt(Broker& broker) {
  if (!powered_.value_or(false)) {
    powered_.reset();
    const Result<void> on = options_.power_on ? options_.power_on() : Result<void>();
    if (!on.ok()) return {.reason = {Errc::not_connected, on.error().context}};
    powered_ = true;
  }
  if (options_.protocol != kAnyProtocol) return attempt(broker, options_.protocol);
  // Many older brokers just close the connection. A broker that is starting looks the same, so
  // MQTT 5 gets a second try.
  Ending ending;
  for (const int protocol : {5, 5, 4}) {
    ending = attempt(broker, protocol);
    if (ending.reason.reason != kProtocolRefused) break;
  }
  return ending;
}

MqttTransport::Ending MqttTransport::attempt(Broker& broker, int protocol) {
  const std::chrono::seconds keep_alive = broker.keep_alive;
  Ending ending = hold_one_connection(broker, protocol);
  if (broker.keep_alive != keep_alive) ending = hold_one_connection(broker, protocol);
  if (ending.reason.code == Errc::io && !ending.held && !stopping())
    ending.reason = explain(broker, ending.tcp);
  return ending;
}

MqttTransport::Ending MqttTransport::hold_one_connection(Broker& broker, int protocol) {
  MqttSession session(options_, protocol, broker.url, *events_, meter_);
  std::vector<Subscription> subscriptions;
  {
    const std::unique_lock sessions(session_mutex_);
    session_ = &session;
    subscriptions = subscriptions_;
  }
  Ending ending;
  // stop() and set_mode() set their flags before they look for the session. So either we see the
  // flag here, or they find the session and cancel it.
  if (!interrupted()) {
    const Result<void> connected = session.connect(subscriptions, will_, broker.keep_alive);
    if (!connected) {
      ending = {.reason = connected.error(), .tcp = session.tcp()};
    } else {
      const Instant since = steady_now();
      {
        const std::unique_lock sessions(session_mutex_);
        connected_ = &session;
        session.listen(subscriptions_);  // the subscriptions may have changed during connect()
        const std::lock_guard lock(mutex_);
        session.keep_open(mode_ == Mode::kept_open);
      }
      events_->on_connected();
      ending.reason = session.wait_until_lost();
      ending.held = steady_now() - since;
    }
  }
  {
    const std::unique_lock sessions(session_mutex_);
    session_ = nullptr;
    connected_ = nullptr;
  }
  std::unique_lock lock(mutex_);
  const bool reconnects = std::exchange(reconnecting_, false) && !closing_;
  lock.unlock();
  if (ending.reason.code == Errc::closed && !stopping() && !reconnects) {
    if (ending.held) session.close([this] { return stopping(); });
    session.abandon();
    ending.reason = {Errc::closed, "the link is closed"};
  }
  lock.lock();
  if (!stopping_ || graceful_) return ending;
  lock.unlock();
  // Give the last messages a moment, because they say that this is a clean stop.
  const Instant deadline = steady_now() + std::chrono::seconds(1);
  if (ending.held) session.close([deadline] { return steady_now() >= deadline; });
  session.abandon();
  return ending;
}

// Finds the cause of a failed attempt. That costs a second handshake, so reuse the last cause while
// the attempts fail after the same number of bytes.
Error MqttTransport::explain(Broker& broker, const std::optional<TcpState>& attempt) {
  const auto near = [](std::uint64_t a, std::uint64_t b) {
    return std::max(a, b) - std::min(a, b) <= kHandshakeVariationBytes;
  };
  const auto& known = broker.explained;
  if (attempt && known && steady_now() - known->at < kExplanationLasts &&
      near(attempt->bytes_received, known->attempt.bytes_received))
    return known->cause;
  // Another session must not mistake this connection for its own.
  std::unique_lock turn(MqttSession::connecting(), std::defer_lock);
  while (!turn.try_lock()) {
    std::unique_lock lock(mutex_);
    if (wake_.wait_for(lock, std::chrono::milliseconds(50), [this] { return stopping_; }))
      return {Errc::closed, "stopped"};
  }
  const std::uint64_t before = meter_.total();
  const Error cause = explain_failure(broker.url, options_, meter_);
  // An attempt whose socket we have missed took about as many bytes as its explanation.
  if (!attempt) meter_.add(meter_.total() - before - lookup_bytes(broker.url));
  broker.explained.reset();
  if (attempt && attempt->bytes_received > kHandshakeVariationBytes)
    broker.explained = {*attempt, steady_now(), cause};
  return cause;
}

}  // namespace dunlin
