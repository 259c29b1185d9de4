#include "common/node/control_channel.h"

#include "common/base/telemetry/log.h"
#include "common/node/transport/reasons.h"
#include "common/node/transport/topic_filter.h"

namespace dunlin::node {

void ControlChannel::subscribe(const std::string& filter, OnMessage callback) {
  {
    const std::lock_guard lock(mutex_);
    callbacks_.erase(filter);
    if (callback) callbacks_.emplace(filter, std::move(callback));
  }
  changed_();
}

Result<void> ControlChannel::publish(const std::string& topic, ByteView payload,
                                     PublishOptions options) {
  if (transport_ == nullptr) return {Errc::not_connected, "this node has no broker"};
  return transport_->publish(topic, payload, options);
}

void ControlChannel::on_disconnected(const Error& reason) {
  std::unique_lock lock(mutex_);
  const bool refused = !callbacks_.empty() && reason.code == Errc::untrusted &&
                       reason.reason == kSubscriptionRefused;
  if (std::exchange(suspended_, refused) == refused) return;
  lock.unlock();
  if (refused) {
    telemetry::error("management_topics_refused",
                     {{"error", reason.context}, {"next", "update the access list of the broker"}});
  }
  changed_();
}

void ControlChannel::add_to(std::vector<Transport::Subscription>& subscriptions) const {
  const std::lock_guard lock(mutex_);
  if (suspended_) return;
  for (const auto& [filter, callback] : callbacks_) subscriptions.push_back({filter, 1});
}

void ControlChannel::deliver(std::string_view topic, ByteView payload) const {
  const std::lock_guard lock(mutex_);
  for (const auto& [filter, callback] : callbacks_) {
    if (topic_matches(filter, topic)) callback(topic, payload);
  }
}

}  // namespace dunlin::node
