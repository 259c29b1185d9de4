#include "common/node/loop/outbound.h"

#include <utility>

#include "common/base/telemetry/log.h"
#include "common/node/topics.h"

namespace dunlin::node {

namespace {

using namespace replication;

// Backlog is sent only while the transport has at most this many unsent bytes.
constexpr std::size_t kBulkUnsentBytes = 32 * 1024;
constexpr Duration kUnsentPoll = std::chrono::milliseconds(2);
constexpr std::size_t kBulkReadsMax = 64;
constexpr Duration kRetainedPoll = std::chrono::milliseconds(20);

}  // namespace

void Outbound::send(const Send& send) {
  if (core_.transport == nullptr) return;
  const bool retained = is_retained(send.topic);
  const PublishOptions how{.qos = retained ? 1 : 0, .retain = retained};
  for (const std::string& topic :
       topic_names(core_.options.fleet, core_.options.replica.cells, send, core_.replica.self())) {
    const Result<void> sent = core_.transport->publish(topic, send.payload, how);
    unsent_.erase(topic);
    if (retained && !sent.ok() && sent.error().code != Errc::not_connected)
      unsent_[topic] = send.payload;
    if (!sent.ok()) {
      telemetry::debug("publish_failed",
                       {{"message", send.message}, {"error", sent.error().message()}});
      continue;
    }
    link_.estimate(topic, send.payload);
    telemetry::debug("sent",
                     {{"topic", topic}, {"message", send.message}, {"bytes", send.payload.size()}});
  }
}

// The replica does not repeat retained messages. mosquitto takes only 20 at a time, and a gateway
// has a Hello for each of its cells.
void Outbound::send_retained() {
  for (; !unsent_.empty(); unsent_.erase(unsent_.begin())) {
    const auto& [topic, payload] = *unsent_.begin();
    const Result<void> sent = core_.transport->publish(topic, payload, {.qos = 1, .retain = true});
    if (sent.ok() || sent.error().code == Errc::not_connected) continue;  // LinkUp sends it again
    if (sent.error().code == Errc::backpressure) return;
    telemetry::warn("publish_failed", {{"topic", topic}, {"error", sent.error().message()}});
  }
}

// Deletes the retained MQTT message by which this agent once told the gateways that it replicates
// the whole fleet. Runs on every connect, because an old connection's last will may restore that
// message.
void Outbound::leave_backbone() {
  if (!core_.options.left_backbone) return;
  const std::string topic =
      topic_name(core_.options.fleet, kBackboneName, presence_topic(true), core_.replica.self());
  retain(topic, {});
}

void Outbound::read_bulk() {
  if (bulk_reads_.empty() || bulk_reading_) return;
  if (core_.transport != nullptr && core_.transport->unsent_bytes() > kBulkUnsentBytes) return;
  bulk_reading_ = bulk_reads_.front().token;
  core_.disk->submit(bulk_reads_.front());
  bulk_reads_.pop_front();
}

void Outbound::retain(const std::string& topic, Bytes payload) {
  unsent_[topic] = std::move(payload);
  send_retained();
}

void Outbound::queue_bulk_read(const Read& read) {
  if (bulk_reads_.size() == kBulkReadsMax) bulk_reads_.pop_front();
  bulk_reads_.push_back(read);
}

Instant Outbound::next_wake(Instant now) const {
  if (!bulk_reads_.empty() && !bulk_reading_) return now + kUnsentPoll;
  return unsent_.empty() ? Instant::max() : now + kRetainedPoll;
}

}  // namespace dunlin::node
