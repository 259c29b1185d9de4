#pragma once

#include <condition_variable>
#include <deque>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <thread>

#include "common/http/message.h"
#include "common/web/api/status/fleet_status.h"
#include "common/web/api/status/quota_watch.h"

namespace dunlin::api {

// Answers GET /v1/stream with server-sent events about nodes, readings and tables
// (docs/reference/http.md, "Stream"). One thread makes each event once for all clients. That thread
// starts with the first client, and sleeps while no client is connected. Thread-safe.
class EventStream {
 public:
  // The thread calls `wake` when clients have new events. This object must outlive its responses.
  EventStream(const feature::Context& context, std::function<void()> wake)
      : context_(context), wake_(std::move(wake)) {}

  http::Response open();
  // Returns the status of the fleet, or of one node, for a report of this node.
  FleetStatus status_of(node::NodeReport report, const std::optional<NodeId>& only);
  // Ends the thread for good.
  void stop();

  // These two functions note a change for the next event. They return at once.
  void readings_stored(const NodeId& origin, UtcMicros earliest);
  void table_changed(const std::string& table);

 private:
  void run(const std::stop_token& stop);
  void update_status(std::unique_lock<std::mutex>& lock);
  void add_changes();
  void add_event(const char* name, const std::string& data);
  // Returns the events after the one with the number `cursor`, and advances the cursor.
  std::string events_after(std::optional<std::uint64_t>& cursor);

  const feature::Context& context_;
  const std::function<void()> wake_;
  QuotaWatch quotas_{context_.log_path()};

  std::mutex mutex_;
  std::condition_variable_any changed_;
  std::size_t clients_ = 0;
  bool stopped_ = false;
  // For each node, the earliest time among the readings that clients have not been told about.
  std::map<NodeId, UtcMicros> readings_;
  std::set<std::string> tables_;
  std::shared_ptr<const FleetStatus> status_;  // null while no client is connected
  std::deque<std::string> events_;
  std::size_t event_bytes_ = 0;
  std::uint64_t last_event_ = 0;  // sequence number of the newest event
  std::jthread thread_;
};

}  // namespace dunlin::api
