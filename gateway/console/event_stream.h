#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <thread>

#include "common/api/status/fleet_status.h"
#include "common/api/status/quota_watch.h"
#include "common/http/message.h"

namespace dunlin::gateway {

// Answers GET /v1/stream with server-sent events about nodes, readings and tables
// (docs/reference/http.md, "Stream"). One thread makes each event once for all clients with the
// same labels. That thread starts with the first client, and sleeps while no client is connected.
// Thread-safe.
class EventStream {
 public:
  // The thread calls `wake` when clients have new events. This object must outlive its responses.
  EventStream(const feature::Context& context, api::QuotaWatch& quotas, std::function<void()> wake)
      : context_(context), quotas_(quotas), wake_(std::move(wake)) {}

  // `labels` are those to which the client is limited.
  http::Response open(const std::set<std::string>& labels);

  // These two functions note a change for the next event. They return at once.
  void readings_stored(const NodeId& origin, UtcMicros earliest);
  void table_changed(const std::string& table);

 private:
  // The clients that are limited to the same labels, or to none.
  struct Audience {
    std::size_t clients = 0;
    series::DeviceScope scope;
    std::shared_ptr<const api::FleetStatus> status;  // null until the thread has made it
    std::deque<std::string> events;
    std::size_t event_bytes = 0;
    std::uint64_t last_event = 0;  // sequence number of the newest event

    void add_event(const char* name, const std::string& data);
  };

  void stop();
  void run(const std::stop_token& stop);
  // These two functions return whether clients have something new.
  bool update_status(std::unique_lock<std::mutex>& lock);
  bool add_changes();
  // Returns the events after the one with the number `cursor`, and advances the cursor.
  std::string events_after(const Audience& audience, std::optional<std::uint64_t>& cursor);

  const feature::Context& context_;
  api::QuotaWatch& quotas_;
  const std::function<void()> wake_;

  std::mutex mutex_;
  std::condition_variable_any changed_;
  std::map<std::set<std::string>, Audience> audiences_;  // by labels; each has a client
  bool has_new_audience_ = false;
  bool stopped_ = false;
  // For each node, the earliest time among the readings that clients have not been told about.
  std::map<NodeId, UtcMicros> readings_;
  std::set<std::string> tables_;
  std::jthread thread_;
  // The thread asks all features for their status, so it must end before the first of them does.
  const std::stop_callback<std::function<void()>> on_stop_{context_.stopping(), [this] { stop(); }};
};

}  // namespace dunlin::gateway
