// The channel that publishes alerts on an MQTT broker.
#include <condition_variable>
#include <mutex>

#include "common/daemon/broker_access.h"
#include "common/security/keys.h"
#include "gateway/rules/channel.h"

namespace dunlin::gateway {

namespace {

// A broker acknowledges a message even if its access list drops it. So the channel subscribes to
// its own topic, and a message counts as delivered when it comes back.
class MqttChannel final : public Channel, private TransportEvents {
 public:
  MqttChannel(config::Table& table, Duration timeout, const GivenSecrets& secrets)
      : topic_(table.text("topic", "dunlin/alerts")), timeout_(timeout) {
    TransportOptions options{.url = table.required_text("url")};
    options.plain = table.boolean("plain", false);
    options.password = secrets.password;
    options.seed = security::random_u64();
    options.client_id = "dunlin-alerts-" + std::to_string(security::random_u64() % 1'000'000'000);
    daemon::read_broker_access(table, options);
    if (topic_.empty() || topic_.find_first_of("+#") != topic_.npos)
      table.add_error("topic", "should be a topic without wildcards");
    if (options.url.empty()) return;
    Result<std::unique_ptr<Transport>> made = make_transport(std::move(options));
    if (made.ok()) transport_ = *std::move(made);
    if (!made.ok()) table.add_error("url", made.error().context);
  }

  Result<void> deliver(const Message& message, const std::stop_token& stop) override {
    const auto deadline = std::chrono::steady_clock::now() + timeout_;
    if (!started_) DUNLIN_TRY(transport_->start(*this, {{topic_, 1}}, {}));
    started_ = true;
    std::unique_lock lock(mutex_);
    if (!changed_.wait_until(lock, stop, deadline, [this] { return !away_; })) return *away_;
    awaited_ = message.json;
    lock.unlock();
    DUNLIN_TRY(daemon::publish_blocking(*transport_, topic_, as_bytes(message.json), {.qos = 1},
                                        timeout_, stop));
    lock.lock();
    if (changed_.wait_until(lock, stop, deadline, [this] { return awaited_.empty(); })) return {};
    if (stop.stop_requested()) {
      // Closing waits a second for the broker. Here, all channels do that at the same time.
      lock.unlock();
      transport_->stop(false);
      return {Errc::closed, "stopped"};
    }
    if (away_) return *away_;
    return Error{Errc::timeout,
                 "the message did not come back from the broker; let the gateway write "
                 "and read the topic " +
                     topic_,
                 kChannelRefuses};
  }

 private:
  void on_connected() override {
    const std::lock_guard lock(mutex_);
    away_.reset();
    changed_.notify_all();
  }
  void on_disconnected(const Error& reason) override {
    const std::lock_guard lock(mutex_);
    away_ = reason;
  }
  void on_message(std::string_view, ByteView payload, bool) override {
    const std::lock_guard lock(mutex_);
    if (as_text(payload) != awaited_) return;
    awaited_.clear();
    changed_.notify_all();
  }

  const std::string topic_;
  const Duration timeout_;
  bool started_ = false;
  std::mutex mutex_;  // guards the next three members
  std::condition_variable_any changed_;
  std::optional<Error> away_ = Error{Errc::not_connected, "the broker has not answered yet"};
  std::string awaited_;
  // Declared last, so that it is destroyed first and its callbacks never use destroyed members.
  std::unique_ptr<Transport> transport_;
};

}  // namespace

std::shared_ptr<Channel> make_mqtt_channel(config::Table& table, Duration timeout,
                                           const GivenSecrets& secrets) {
  return std::make_shared<MqttChannel>(table, timeout, secrets);
}

}  // namespace dunlin::gateway
