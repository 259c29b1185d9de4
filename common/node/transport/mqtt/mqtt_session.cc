#include "common/node/transport/mqtt/mqtt_session.h"

#include <sys/socket.h>

#include <algorithm>
#include <fstream>
#include <thread>
#include <utility>

#include "common/base/os/child_program.h"
#include "common/base/time/wall_clock.h"
#include "common/node/transport/mqtt/broker_role.h"
#include "common/node/transport/mqtt/diagnosis.h"
#include "common/node/transport/mqtt/liveness.h"
#include "common/node/transport/reasons.h"
#include "common/node/transport/topic_filter.h"

namespace dunlin {
namespace {

constexpr std::size_t kReceiveBufferBytes = 256 * 1024;
constexpr std::chrono::seconds kStepTimeMax{300};
constexpr std::chrono::milliseconds kProgressPoll{10};
// The broker's answer ends a wait at once, so this poll only notices silence.
constexpr std::chrono::milliseconds kSilencePoll{500};
constexpr std::chrono::milliseconds kLivenessPoll{1000}, kLivenessPollAfterIdle{50};
// Estimates for connections that the kernel does not count for us.
constexpr std::uint64_t kPlainConnectBytes = 1500, kTlsConnectBytes = 10'000;
constexpr std::uint64_t kMessageOverheadBytes = 300;
constexpr std::chrono::milliseconds kDrainTimeout{500};
constexpr std::chrono::seconds kFarewellTimeout{2};
constexpr std::chrono::milliseconds kTurnPoll{50};
constexpr std::chrono::milliseconds kHandshakePoll{1};
constexpr int kHandshakePolls = 100;
constexpr std::chrono::milliseconds kFirstWakeAfter{5};  // doubles each time
constexpr int kWakesMax = 6;
// Paho has no call that sends a ping. So we get an answer by leaving a filter that we never had.
constexpr char kUnusedFilter[] = "dunlin-wake";
// A steady flood of new messages looks like a backlog without an end.
constexpr std::chrono::minutes kBacklogTimeMax{1};
// Buffer space for pings, acks and kernel overhead.
constexpr std::size_t kSocketReserve = 32 << 10;
constexpr std::size_t kFiltersMax = 64;  // maximum number of topic filters in one SUBSCRIBE
constexpr std::int32_t kReceiveMaximum = 30'000;
// The largest payload that an input or a node has room for, and the bytes of its packet beside it.
constexpr std::size_t kIncomingBytesMax = 4 << 20, kPacketOverheadBytes = 128 << 10;
constexpr std::size_t kPacketBytesMax = 256 << 20;  // of MQTT itself
constexpr int kReasonRefused = 0x80;  // this and higher MQTT 5 reason codes are failures

// Allows the ciphers of TLS 1.2 and 1.3. Paho has no option for the oldest TLS version, and the
// system's OpenSSL configuration may permit older ones.
const char* const kCiphers = "DEFAULT:!TLSv1.0:!SSLv3";

Error from_exception(const std::exception& exception, const std::string& what) {
  const auto* paho = dynamic_cast<const mqtt::exception*>(&exception);
  const int code = paho ? paho->get_return_code() : 0;
  if (code == MQTTASYNC_DISCONNECTED) return {Errc::not_connected, what};
  if (code == MQTTASYNC_MAX_BUFFERED_MESSAGES || code == MQTTASYNC_NO_MORE_MSGIDS) {
    return {Errc::backpressure, what};
  }
  return {Errc::io, what + ": " + exception.what()};
}

// Paho C++ exposes the text of a failed token only in an exception.
std::string failure_text(const mqtt::token& token) {
  try {
    if (token.get_type() == mqtt::token::CONNECT) token.get_connect_response();
    if (token.get_type() == mqtt::token::SUBSCRIBE) token.get_subscribe_response();
  } catch (const mqtt::exception& exception) {
    if (!exception.get_message().empty()) return exception.get_message();
  }
  return "code " + std::to_string(token.get_return_code());
}

// Returns the reason for a refused CONNECT or SUBSCRIBE. MQTT 3.1.1 has return codes 1 to 5. MQTT 5
// has reason codes, and Paho returns that of a CONNACK as the return code.
std::string describe(const mqtt::token& token) {
  const int code = token.get_return_code();
  const int reason = token.get_reason_code();
  if (reason >= kReasonRefused && reason != mqtt::MQTTPP_V3_CODE) {
    return mqtt::exception::reason_code_str(reason);
  }
  constexpr const char* kRefusals[] = {"unacceptable protocol version", "client id rejected",
                                       "server unavailable", "bad user name or password",
                                       "not authorised"};
  if (code >= 1 && code <= 5) return kRefusals[code - 1];
  return code >= kReasonRefused ? mqtt::exception::reason_code_str(code) : failure_text(token);
}

// Returns the filter that the broker refused, if any. In MQTT 5 and 3.1.1 the answer has a code for
// each filter: the granted QoS or a failure.
std::optional<std::string> refused_filter(const mqtt::token& token) {
  if (token.get_type() != mqtt::token::SUBSCRIBE) return std::nullopt;
  // If the first filter is refused, get_subscribe_response() throws. On Paho's thread, that would
  // abort the process.
  if (token.get_reason_code() > mqtt::ReasonCode::GRANTED_QOS_2) return (*token.get_topics())[0];
  const auto codes = token.get_subscribe_response().get_reason_codes();
  if (codes.size() != token.get_topics()->size()) return "unknown filters";
  const auto refused = std::ranges::find_if(
      codes, [](auto code) { return static_cast<std::uint8_t>(code) >= kReasonRefused; });
  if (refused == codes.end()) return std::nullopt;
  return (*token.get_topics())[static_cast<std::size_t>(refused - codes.begin())];
}

// Paho polls all sockets on one thread, and notices a new one only after up to two seconds, unless
// another one receives something. So a client that connects has the same broker answer a connected
// one. Clients with a Last Will take no part, because they are nodes, whose links may be metered.
class PollWakers {
 public:
  // The object is never destroyed, because an abandoned input may outlive main().
  static PollWakers& all() {
    static PollWakers* const wakers = new PollWakers;
    return *wakers;
  }
  void add(mqtt::async_client* client) {
    const std::lock_guard lock(mutex_);
    clients_.push_back(client);
  }
  void remove(mqtt::async_client* client) {
    const std::lock_guard lock(mutex_);
    std::erase(clients_, client);
  }
  // Returns false if no client is connected to this broker.
  bool wake(const std::string& uri) {
    const std::lock_guard lock(mutex_);
    for (mqtt::async_client* const client : clients_) {
      if (client->get_server_uri() != uri) continue;
      try {
        client->unsubscribe(std::string(kUnusedFilter));
        return true;
      } catch (const std::exception&) {
        // Its connection is gone, which its own session reports.
      }
    }
    return false;
  }

 private:
  std::mutex mutex_;
  std::vector<mqtt::async_client*> clients_;
};

}  // namespace

MqttSession::MqttSession(const TransportOptions& options, int protocol, const BrokerUrl& url,
                         TransportEvents& events, LinkMeter& meter)
    : options_(options),
      protocol_(protocol),
      url_(url),
      events_(events),
      meter_(meter),
      session_events_(dynamic_cast<SessionEvents*>(&events)),
      in_backlog_(session_events_ != nullptr && options.session_expiry.count() > 0) {}

std::mutex& MqttSession::connecting() {
  static std::mutex mutex;
  return mutex;
}

MqttSession::~MqttSession() {
  PollWakers::all().remove(client_.get());
  meter_.total();  // reads the counters before Paho can clear them
  try {
    if (connected_)
      client_->disconnect(static_cast<int>(kDrainTimeout.count()))->wait_for(kFarewellTimeout);
  } catch (const std::exception&) {
    // Ignore the error: it only means that the connection is already closed.
  }
  client_.reset();
  meter_.release();
}

Result<void> MqttSession::connect(const std::vector<Transport::Subscription>& subscriptions,
                                  const Will& will, std::chrono::seconds& keep_alive) {
  try {
    const Result<void> opened = open(will, keep_alive);
    // Paho closes a refused connection at once, so we may have missed its socket. The caller
    // estimates the bytes of other failures.
    const bool answered = connected_ || (!opened.ok() && opened.error().code != Errc::io);
    if (client_ && !metered_ && answered)
      meter_.add(url_.tls ? kTlsConnectBytes : kPlainConnectBytes);
    if (!opened.ok() && proxy_)
      return Error{opened.error().code,
                   opened.error().context + " (through the proxy " + proxy_->address() + ")",
                   opened.error().reason};
    DUNLIN_TRY(opened);
    // Retained messages must come after the backlog. They are newer, and a full queue drops them.
    if (in_backlog_) DUNLIN_TRY(take_backlog());
    return subscribe(subscriptions);
  } catch (const std::exception& exception) {
    return from_exception(exception, "connecting to " + url_.address());
  }
}

// Initialises Paho once. Call it before creating any client: Paho resets its mutexes here, and a
// thread that waits for one of them would never wake. We tell Paho not to initialise OpenSSL, which
// saves 1.5 MB of resident memory. OpenSSL initialises itself for the first TLS connection.
void initialise_paho() {
  static const bool done = [] {
    MQTTAsync_init_options options = MQTTAsync_init_options_initializer;
    options.do_openssl_init = 0;
    MQTTAsync_global_init(&options);
    MQTTAsync_setTraceLevel(MQTTASYNC_TRACE_FATAL);  // or Paho formats a trace that nobody reads
    return true;
  }();
  (void)done;
}

Result<void> MqttSession::open(const Will& will, std::chrono::seconds& keep_alive) {
  std::unique_lock turn(connecting(), std::defer_lock);
  while (!turn.try_lock()) {
    std::unique_lock lock(mutex_);
    if (changed_.wait_for(lock, kTurnPoll, [this] { return cancelled_; })) {
      return {Errc::closed, "stopped"};
    }
  }
  DUNLIN_ASSIGN(proxy_, ProxySettings::current().choose({url_.host, url_.port}, url_.tls));
  if (proxy_ && url_.host.find(':') != url_.host.npos)  // Paho would omit the closing bracket
    return {Errc::config, url_.address() + ": use a host name in place of an IPv6 address"};
  if (!proxy_) DUNLIN_TRY(check_paho_finds_no_proxy(url_.tls));
  const std::vector<std::uint16_t> others = local_ports_to(peer_port());

  std::optional<BrokerRoleCheck> role;
  if (url_.tls) role.emplace(peer_port());
  initialise_paho();
  client_ = std::make_unique<mqtt::async_client>(url_.for_paho(), options_.client_id,
                                                 mqtt::create_options(protocol_));
  client_->set_callback(*this);
  if (protocol_ == 5) {
    // After the broker's DISCONNECT, Paho may close the socket without calling connection_lost().
    client_->set_disconnected_handler([this](const mqtt::properties&, mqtt::ReasonCode reason) {
      connection_lost(mqtt::exception::reason_code_str(reason));
    });
  }
  expect(mqtt::token::CONNECT, 1);
  meter_.add(lookup_bytes(url_));
  const mqtt::token_ptr connected =
      client_->connect(connect_options(will, keep_alive), nullptr, answers_);
  // A broker that leaves the CONNECT unanswered must not hold up the connections to others.
  const auto look_for_socket = [&] {
    find_socket(others);
    if (!turn.owns_lock() || socket_.get() < 0 || (role && !role->passed())) return;
    role.reset();
    turn.unlock();
  };
  // Find the socket early, so that the bytes of a refused handshake count, too.
  for (int n = 0; url_.tls && n < kHandshakePolls && !settles_within(kHandshakePoll); ++n) {
    find_socket(others);
    if (socket_.get() >= 0) break;
  }
  for (int n = 0; will.topic.empty() && n < kWakesMax; ++n) {
    const bool settled = settles_within(kFirstWakeAfter * (1 << n));
    look_for_socket();
    if (settled || !PollWakers::all().wake(client_->get_server_uri())) break;
  }
  const bool in_time = wait_with_patience([&] {
    const bool settled = settles_within(socket_.get() < 0 ? kProgressPoll : kSilencePoll);
    look_for_socket();
    return settled;
  });
  // Reset the connection and skip the diagnosis, which saves a busy broker two TLS handshakes.
  if (const std::optional<TcpState> state = tcp();
      !in_time && url_.tls && state && state->packets_received > 0) {
    reset_connection(socket_.get());
    return {Errc::not_connected,
            url_.address() + (state->bytes_received == 0 ? ": no answer to the TLS handshake"
                                                         : ": the broker has stopped answering")};
  }
  // Paho does not tell why an open port stays silent, but explain_failure() may.
  if (!in_time && (!tcp() || tcp()->packets_received > 0))
    return {Errc::io, "connecting: no answer from " + url_.address()};
  DUNLIN_TRY(outcome(in_time, "connecting"));
  connected_ = true;
  if (role && !role->passed())
    return {Errc::untrusted, url_.address() + ": the broker's certificate was not checked"};
  if (!connected->get_connect_response().is_session_present()) in_backlog_ = false;
  const mqtt::properties properties = connected->get_connect_response().get_properties();
  if (properties.contains(mqtt::property::RECEIVE_MAXIMUM)) {
    receive_maximum_ = mqtt::get<std::uint16_t>(properties, mqtt::property::RECEIVE_MAXIMUM);
  }
  if (properties.contains(mqtt::property::TOPIC_ALIAS_MAXIMUM)) {
    aliases_max_ = mqtt::get<std::uint16_t>(properties, mqtt::property::TOPIC_ALIAS_MAXIMUM);
  }
  if (properties.contains(mqtt::property::SERVER_KEEP_ALIVE)) {
    const std::chrono::seconds demanded(
        mqtt::get<std::uint16_t>(properties, mqtt::property::SERVER_KEEP_ALIVE));
    if (demanded.count() > 0 && (demanded < keep_alive || keep_alive.count() == 0)) {
      keep_alive = demanded;
      return {Errc::not_connected, url_.address() + " demands a keep-alive of " +
                                       std::to_string(demanded.count()) + " s"};
    }
  }
  if (will.topic.empty()) PollWakers::all().add(client_.get());
  return {};
}

void MqttSession::find_socket(const std::vector<std::uint16_t>& known_ports) {
  if (socket_.get() >= 0) return;
  socket_ = duplicate_socket_to(peer_port(), known_ports);
  if (socket_.get() < 0) return;
  tune(socket_.get(), options_.in_flight_bytes_max, kReceiveBufferBytes);
  meter_.watch(socket_.get());
  metered_ = tcp().has_value();
}

// Counts a message generously, if the kernel does not count it.
void MqttSession::estimate(std::size_t message_bytes) {
  if (!metered_) meter_.add(message_bytes + message_bytes / 8 + kMessageOverheadBytes);
}

// MQTT marks neither queued messages nor their end. But a broker sends the next ones when it reads
// our acknowledgements. So the queue is empty once a whole round trip has brought none.
Result<void> MqttSession::take_backlog() {
  for (const std::string& filter : session_events_->former_filters())
    DUNLIN_TRY(unsubscribe(filter));
  const Instant deadline = steady_now() + kBacklogTimeMax;
  do {
    DUNLIN_TRY(unsubscribe(kUnusedFilter));
  } while (backlog_moved_.exchange(false) && steady_now() < deadline);
  in_backlog_ = false;
  return {};
}

Result<void> MqttSession::unsubscribe(const std::string& filter) {
  expect(mqtt::token::UNSUBSCRIBE, 1);
  client_->unsubscribe(filter, nullptr, answers_);
  return outcome(wait_with_patience([this] { return settles_within(kSilencePoll); }),
                 "resuming the session");
}

Result<void> MqttSession::subscribe(const std::vector<Transport::Subscription>& subscriptions) {
  const std::size_t each = filters_max();
  expect(mqtt::token::SUBSCRIBE, (subscriptions.size() + each - 1) / each);
  subscribed_ = subscriptions;
  std::ranges::sort(subscribed_);
  send_subscribes(subscriptions);
  return outcome(wait_with_patience([this] { return settles_within(kSilencePoll); }),
                 "subscribing");
}

// Returns how many topic filters one SUBSCRIBE may carry. With MQTT 3.1.1, Paho expects a result
// code for each filter, and reads past the end of a shorter answer. So we send only one filter.
std::size_t MqttSession::filters_max() const {
  return protocol_ == 5 ? kFiltersMax : 1;
}

void MqttSession::send_subscribes(const std::vector<Transport::Subscription>& subscriptions) {
  for (std::size_t begin = 0; begin < subscriptions.size(); begin += filters_max()) {
    const std::size_t end = std::min(begin + filters_max(), subscriptions.size());
    auto filters = std::make_shared<mqtt::string_collection>();
    std::vector<int> qos;
    for (std::size_t i = begin; i < end; ++i) {
      filters->push_back(subscriptions[i].filter);
      qos.push_back(subscriptions[i].qos);
    }
    client_->subscribe(filters, qos, nullptr, answers_);
  }
}

void MqttSession::listen(const std::vector<Transport::Subscription>& subscriptions) {
  std::vector<Transport::Subscription> wanted = subscriptions, fresh, over;
  std::ranges::sort(wanted);
  std::ranges::set_difference(wanted, subscribed_, std::back_inserter(fresh));
  constexpr auto kFilter = &Transport::Subscription::filter;
  std::ranges::set_difference(subscribed_, wanted, std::back_inserter(over), {}, kFilter, kFilter);
  subscribed_ = std::move(wanted);
  try {
    send_subscribes(fresh);
    for (std::size_t begin = 0; begin < over.size(); begin += kFiltersMax) {
      auto filters = std::make_shared<mqtt::string_collection>();
      for (std::size_t i = begin; i < std::min(begin + kFiltersMax, over.size()); ++i)
        filters->push_back(over[i].filter);
      client_->unsubscribe(filters);
    }
  } catch (const std::exception&) {
    // The connection is gone; connection_lost() reports that.
  }
}

mqtt::connect_options MqttSession::connect_options(const Will& will,
                                                   std::chrono::seconds keep_alive) const {
  mqtt::connect_options options;
  options.set_mqtt_version(protocol_);
  const bool clean = options_.session_expiry.count() == 0;
  if (protocol_ == 5) {
    options.set_clean_start(clean);
    // Without this, mosquitto sends only 20 messages of QoS 1 at a time, and those of QoS 0
    // overtake the others.
    mqtt::properties properties{{mqtt::property::RECEIVE_MAXIMUM, kReceiveMaximum}};
    // Paho has no limit of its own, and holds three copies of a message before we see its size. So
    // the broker must drop larger ones. A caller that may send more may also receive more.
    const std::size_t payload_max = std::clamp(options_.in_flight_bytes_max, kIncomingBytesMax,
                                               kPacketBytesMax - kPacketOverheadBytes);
    properties.add({mqtt::property::MAXIMUM_PACKET_SIZE,
                    static_cast<std::int32_t>(payload_max + kPacketOverheadBytes)});
    if (!clean)
      properties.add({mqtt::property::SESSION_EXPIRY_INTERVAL,
                      static_cast<std::int32_t>(options_.session_expiry.count())});
    options.set_properties(std::move(properties));
  } else {
    options.set_clean_session(clean);
  }
  options.set_keep_alive_interval(keep_alive);
  options.set_connect_timeout(2 * kStepTimeMax);
  options.set_automatic_reconnect(false);
  // Paho speaks plain HTTP to both proxies, but strips only these prefixes.
  if (proxy_ && url_.tls) options.set_https_proxy("https://" + proxy_->with_login());
  if (proxy_ && !url_.tls) options.set_http_proxy("http://" + proxy_->with_login());
  if (!options_.username.empty()) {
    options.set_user_name(options_.username);
    std::string password = options_.password;
    if (!options_.password_file.empty()) {
      std::ifstream file(options_.password_file);
      std::getline(file, password);
      if (password.ends_with('\r')) password.pop_back();
    }
    options.set_password(password);
  }
  if (!will.topic.empty()) {
    options.set_will(mqtt::will_options(will.topic, will.payload.data(), will.payload.size(),
                                        will.options.qos, will.options.retain));
  }
  if (url_.tls) {
    mqtt::ssl_options tls;
    tls.set_enable_server_cert_auth(true);
    tls.set_verify(true);  // the certificate must name the host
    tls.set_enabled_cipher_suites(kCiphers);
    if (!options_.ca_file.empty()) tls.set_trust_store(options_.ca_file);
    if (!options_.cert_file.empty()) {
      tls.set_key_store(options_.cert_file);
      tls.set_private_key(options_.key_file);
    }
    if (url_.path.empty() && is_for_fleet_broker(options_))
      tls.set_alpn_protos({std::string(kMqttAlpn)});
    options.set_ssl(std::move(tls));
  }
  return options;
}

void MqttSession::expect(mqtt::token::Type request, std::size_t answers) {
  const std::lock_guard lock(mutex_);
  awaited_ = request;
  answers_missing_ = answers;
}

// Waits until the broker has acknowledged all pending requests or refused one, or the session ends.
// Returns false on timeout.
bool MqttSession::settles_within(std::chrono::milliseconds time) {
  std::unique_lock lock(mutex_);
  return changed_.wait_for(
      lock, time, [this] { return answers_missing_ == 0 || refusal_ || lost_ || cancelled_; });
}

// Calls `done_soon`, which waits briefly, until it returns true. Returns false if the connection
// makes no progress for too long.
bool MqttSession::wait_with_patience(const std::function<bool()>& done_soon) {
  const Instant began = steady_now();
  Instant moved_at = began;
  std::uint64_t moved = 0;
  while (!done_soon()) {
    const TcpState state = tcp().value_or(TcpState());
    const Instant now = steady_now();
    const std::uint64_t bytes = state.bytes_acked + state.bytes_received;
    if (std::exchange(moved, bytes) != bytes) moved_at = now;
    const std::lock_guard lock(mutex_);
    const bool busy =
        url_.tls && state.bytes_received > 0 && !state.awaits_ack && !state.ended && !cancelled_;
    const Duration limit = patience(busy ? kBusyBrokerTime : kSilentBrokerTime, state.round_trip);
    if (now - moved_at > limit || now - began > kStepTimeMax) return false;
  }
  return true;
}

Result<void> MqttSession::outcome(bool in_time, const char* what) {
  const std::lock_guard lock(mutex_);
  if (cancelled_) return {Errc::closed, "stopped"};
  if (refusal_) return *refusal_;
  if (lost_) return *lost_;
  if (!in_time) return {Errc::timeout, std::string(what) + ": no answer from " + url_.address()};
  return {};
}

// Paho reports the success of a CONNECT twice; do not mistake the second report for a SUBACK.
void MqttSession::answered(const mqtt::token& token, std::optional<Error> refusal) {
  const std::lock_guard lock(mutex_);
  if (token.get_type() != awaited_) return;
  if (answers_missing_ > 0) --answers_missing_;
  // An UNSUBSCRIBE fails harmlessly if the broker has no such subscription.
  if (refusal && !refusal_ && awaited_ != mqtt::token::UNSUBSCRIBE) refusal_ = std::move(refusal);
  changed_.notify_all();
}

Error MqttSession::wait_until_lost() {
  Liveness liveness(steady_now());
  Instant window_moved = steady_now();
  std::unique_lock lock(mutex_);
  // After a long silence, the first message wakes this thread, which then samples more often.
  while (!lost_ && !refusal_ && !cancelled_) {
    const std::optional<TcpState> state = tcp();
    // A busy mosquitto drops acknowledgements, too. Only a new connection frees their window.
    if (in_flight_.acknowledged.exchange(false) || in_flight_.unacknowledged < receive_maximum_)
      window_moved = steady_now();
    const bool stuck = steady_now() - window_moved > kBusyBrokerTime;
    if (stuck || (state && liveness.is_dead(*state, steady_now()))) {
      lost_ = Error{Errc::not_connected,
                    "connection to " + url_.address() + " lost: " +
                        (stuck ? "the broker drops acknowledgements; raise its max_queued_messages"
                               : "no answer")};
      woken_ = true;
      break;
    }
    if (!liveness.may_be_forgotten()) woken_ = false;
    idle_ = liveness.may_be_forgotten() && !woken_;
    changed_.wait_for(lock, woken_ ? kLivenessPollAfterIdle : kLivenessPoll);
  }
  if (!lost_) return refusal_ ? *refusal_ : Error{Errc::closed, "stopped"};
  // Keep the kernel from retransmitting bytes that nobody counts.
  reset_connection(socket_.get());
  connected_ = false;
  const bool forgotten = woken_ && liveness.may_be_forgotten();
  return {lost_->code, lost_->context, forgotten ? kConnectionForgotten : ""};
}

void MqttSession::cancel() {
  const std::lock_guard lock(mutex_);
  cancelled_ = true;
  changed_.notify_all();
}

void MqttSession::abandon() {
  if (socket_.get() < 0) return;
  shutdown(socket_.get(), SHUT_RDWR);
  connected_ = false;
}

void MqttSession::close(const std::function<bool()>& interrupted) {
  const auto await = [&](const auto& done) {
    return wait_with_patience([&] {
      if (done() || interrupted()) return true;
      std::this_thread::sleep_for(kProgressPoll);
      return false;
    });
  };
  const auto ended = [this] { return tcp().value_or(TcpState{.ended = true}).ended; };
  const bool drained = await([&] { return in_flight_.bytes == 0 || (metered_ && ended()); });
  if (socket_.get() < 0) return;
  connected_ = false;
  // The broker closes its side once it has read everything before our FIN.
  shutdown(socket_.get(), SHUT_WR);
  if (!drained || !await(ended)) reset_connection(socket_.get());
}

Result<void> MqttSession::publish(const std::string& topic, ByteView payload,
                                  PublishOptions options) {
  const std::size_t size = topic.size() + payload.size();
  if (size > options_.in_flight_bytes_max) {
    return {Errc::too_large,
            "a message of " + std::to_string(size) + " bytes is too large for topic " + topic};
  }
  if (!is_valid_topic(topic)) return {Errc::invalid_argument, "invalid topic '" + topic + "'"};
  // Enforce the broker's limit on unacknowledged messages (Receive Maximum) here. Paho would queue
  // the excess messages and delay them, because it checks that queue only once a second.
  const std::size_t waits = options.qos > 0 ? 1 : 0;
  const std::size_t weight = size * 2 + waits;
  const std::size_t before = in_flight_.bytes.fetch_add(size);
  const std::size_t waiting = in_flight_.unacknowledged.fetch_add(waits);
  if (before + size > options_.in_flight_bytes_max || waiting + waits > receive_maximum_ ||
      !fits_socket(before, size)) {
    in_flight_.take_off(weight);
    return {Errc::backpressure, std::to_string(before) + " bytes still wait to be sent"};
  }
  try {
    mqtt::properties properties;
    if (options.expiry.count() > 0 && protocol_ == 5) {
      properties.add(mqtt::property(mqtt::property::MESSAGE_EXPIRY_INTERVAL,
                                    static_cast<std::int32_t>(options.expiry.count())));
    }
    const auto send = [&](const std::string& name) {
      client_->publish(mqtt::message::create(name, payload.data(), payload.size(), options.qos,
                                             options.retain, properties),
                       reinterpret_cast<void*>(weight), in_flight_);
    };
    const std::lock_guard in_order(publishing_);
    const auto alias = aliases_.find(topic);
    const bool known = alias != aliases_.end();
    if (!known && aliases_.size() >= aliases_max_) {
      send(topic);
    } else {
      const auto number = known ? alias->second : static_cast<std::uint16_t>(aliases_.size() + 1);
      properties.add(mqtt::property(mqtt::property::TOPIC_ALIAS, number));
      send(known ? std::string() : topic);
      aliases_.emplace(topic, number);
    }
  } catch (const std::exception& exception) {
    in_flight_.take_off(weight);
    return from_exception(exception, "publishing to " + topic);
  }
  estimate(size);
  if (idle_) {
    const std::lock_guard lock(mutex_);
    woken_ = true;
    changed_.notify_all();
  }
  return {};
}

// Returns whether a message fits into the socket's buffer. A write that fills the buffer makes
// Paho's sender sleep for up to a second. A message larger than the buffer may be sent if no other
// is waiting.
bool MqttSession::fits_socket(std::size_t in_flight, std::size_t size) const {
  const auto buffer = send_buffer(socket_.get());
  if (!buffer) return true;
  const std::size_t used = buffer->used + in_flight;
  // Paho reads only from a writable socket, and Linux calls none writable that is two thirds full.
  if (used > buffer->size / 2) return false;
  return used == 0 || used + size + kSocketReserve <= buffer->size;
}

std::size_t MqttSession::unsent_bytes() const {
  return in_flight_.bytes + unsent(socket_.get());
}

void MqttSession::connection_lost(const std::string& cause) {
  const std::lock_guard lock(mutex_);
  if (lost_) return;  // the first cause tells most
  lost_ = Error{Errc::not_connected,
                "connection to " + url_.address() + " lost" + (cause.empty() ? "" : ": " + cause)};
  changed_.notify_all();
}

void MqttSession::message_arrived(mqtt::const_message_ptr message) {
  const mqtt::binary_ref& payload = message->get_payload_ref();
  const auto bytes = payload ? as_bytes(payload.str()) : ByteView();
  estimate(message->get_topic().size() + bytes.size());
  const auto id =
      static_cast<std::uint16_t>(message->get_qos() > 0 ? message->c_struct().msgid : 0);
  if (in_backlog_ && id != 0) backlog_moved_ = true;
  if (in_backlog_ && !message->is_retained())
    return session_events_->on_queued(message->get_topic(), bytes, {id, message->is_duplicate()});
  events_.on_packet(message->get_topic(), bytes, message->is_retained(),
                    {id, message->is_duplicate()});
}

void MqttSession::Answers::on_success(const mqtt::token& token) {
  std::optional<Error> refusal;
  if (const auto filter = refused_filter(token)) refusal = session_.refused(token, *filter);
  session_.answered(token, std::move(refusal));
}

void MqttSession::Answers::on_failure(const mqtt::token& token) {
  const auto topics = token.get_topics();
  session_.answered(token, session_.refused(token, topics && !topics->empty() ? (*topics)[0] : ""));
}

// Describes a refusal; for a SUBSCRIBE also names the filter.
Error MqttSession::refused(const mqtt::token& token, const std::string& filter) const {
  std::string what = url_.address();
  const bool subscribes = token.get_type() == mqtt::token::SUBSCRIBE;
  if (subscribes) what += ": subscription to " + filter;
  const int code = token.get_return_code();
  // explain_failure() finds the cause. Paho's text needs an exception, which maps 1 MB of pages.
  if (code < 0 && token.get_type() == mqtt::token::CONNECT)
    return {Errc::io, what + " was not reached"};
  if (code == MQTTASYNC_OPERATION_INCOMPLETE || code == MQTTASYNC_DISCONNECTED)
    return {Errc::not_connected, "connection to " + url_.address() + " lost"};
  const bool for_now = code == 3 || code == mqtt::ReasonCode::SERVER_UNAVAILABLE ||
                       code == mqtt::ReasonCode::SERVER_BUSY;
  // Only a broker without MQTT 5 answers it with the return codes of 3.1.1.
  const bool older =
      (code > 0 && code < kReasonRefused) || code == mqtt::ReasonCode::UNSUPPORTED_PROTOCOL_VERSION;
  return {for_now ? Errc::not_connected : Errc::untrusted, what + " refused: " + describe(token),
          subscribes ? kSubscriptionRefused
          : older    ? kProtocolRefused
                     : ""};
}

void MqttSession::InFlight::on_success(const mqtt::token& token) {
  const auto weight = reinterpret_cast<std::size_t>(token.get_user_context());
  if (weight % 2 == 1) acknowledged = true;
  take_off(weight);
}

void MqttSession::InFlight::on_failure(const mqtt::token& token) {
  on_success(token);
}

void MqttSession::InFlight::take_off(std::size_t weight) {
  bytes.fetch_sub(weight / 2);
  unacknowledged.fetch_sub(weight % 2);
}

}  // namespace dunlin
