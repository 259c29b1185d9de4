#include "common/web/api/status/event_stream.h"

#include <nlohmann/json.hpp>

#include "common/base/background_thread.h"
#include "common/web/api/status/replaced_nodes.h"

namespace dunlin::api {

namespace {

using namespace std::chrono_literals;
using std::chrono::steady_clock;

constexpr auto kEventSpacing = 200ms;
constexpr auto kStatusSpacing = 500ms;
// Limits the CPU time spent on the fleet's status. If computing the status took 100 ms, the next
// computation waits kStatusRests * 100 ms.
constexpr int kStatusRests = 20;
constexpr std::size_t kEventBytesMax = 128 << 10;  // size of the buffer for slow clients
// The maximum number of nodes to list in one event about new readings.
constexpr std::size_t kNamedNodesMax = 200;

std::string event_text(const char* name, std::string data) {
  data.insert(0, std::string("event: ") + name + "\ndata: ").append("\n\n");
  return data;
}

}  // namespace

http::Response EventStream::open() {
  {
    const std::lock_guard lock(mutex_);
    if (stopped_) return http::problem({Errc::closed, "the program is stopping"});
    clients_ += 1;
    if (!thread_.joinable())
      thread_ = background_thread([this](const std::stop_token& stop) { run(stop); });
  }
  changed_.notify_one();
  const std::shared_ptr<void> counted(nullptr, [this](void*) {
    const std::lock_guard lock(mutex_);
    clients_ -= 1;
  });
  return {.content_type = "text/event-stream",
          .more = [this, counted, cursor = std::optional<std::uint64_t>()](bool idle) mutable {
            std::string events = events_after(cursor);
            if (events.empty() && idle) events = event_text("alive", "{}");
            return events;
          }};
}

void EventStream::stop() {
  {
    const std::lock_guard lock(mutex_);
    stopped_ = true;
  }
  thread_ = {};
}

void EventStream::readings_stored(const NodeId& origin, UtcMicros earliest) {
  const std::lock_guard lock(mutex_);
  if (clients_ == 0) return;
  if (readings_.empty()) changed_.notify_one();
  UtcMicros& known = readings_.try_emplace(origin, earliest).first->second;
  known = std::min(known, earliest);
}

void EventStream::table_changed(const std::string& table) {
  const std::lock_guard lock(mutex_);
  if (clients_ > 0 && tables_.insert(table).second) changed_.notify_one();
}

// A client that is new, or has missed events, starts with the complete status.
std::string EventStream::events_after(std::optional<std::uint64_t>& cursor) {
  std::unique_lock lock(mutex_);
  if (!status_) return "";
  const std::optional<std::uint64_t> seen = std::exchange(cursor, last_event_);
  if (!seen || last_event_ - *seen > events_.size()) {
    const std::shared_ptr<const FleetStatus> status = status_;
    lock.unlock();
    return event_text("nodes", status->to_json());
  }
  std::string text;
  const auto missed = static_cast<std::ptrdiff_t>(last_event_ - *seen);
  for (auto event = events_.end() - missed; event != events_.end(); ++event) text += *event;
  return text;
}

void EventStream::add_event(const char* name, const std::string& data) {
  event_bytes_ += events_.emplace_back(event_text(name, data)).size();
  last_event_ += 1;
  for (; event_bytes_ > kEventBytesMax; events_.pop_front()) event_bytes_ -= events_.front().size();
}

void EventStream::add_changes() {
  if (!tables_.empty()) add_event("tables", nlohmann::json(std::exchange(tables_, {})).dump());
  if (readings_.empty()) return;
  nlohmann::json times = nlohmann::json::object();
  for (const auto& [node, earliest] : readings_) {
    const std::string key = readings_.size() > kNamedNodesMax ? "*" : node.to_string();
    times[key] = std::min(times.value(key, earliest), earliest);
  }
  readings_.clear();
  add_event("readings", times.dump());
}

FleetStatus EventStream::status_of(node::NodeReport report, const std::optional<NodeId>& only) {
  quotas_.add_to(report);
  return FleetStatus(in_service(std::move(report), context_.log_path()), only, context_.status());
}

// Recomputes the fleet's status. Releases the lock meanwhile to avoid a deadlock: report() waits
// for the node's event loop, which takes this lock when it reports a change.
void EventStream::update_status(std::unique_lock<std::mutex>& lock) {
  std::shared_ptr<const FleetStatus> before = status_;
  lock.unlock();
  const auto status = std::make_shared<const FleetStatus>(status_of(context_.node().report(), {}));
  const auto changes = before ? status->changes_since(*before) : std::nullopt;
  lock.lock();
  status_ = status;
  if (changes) add_event("nodes", *changes);
}

void EventStream::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  steady_clock::time_point status_due{};
  while (!stop.stop_requested()) {
    if (clients_ == 0) status_.reset();
    if (!changed_.wait(lock, stop, [this] { return clients_ > 0; })) return;
    const auto began = steady_clock::now();
    const bool first = !status_;
    const std::uint64_t last = last_event_;
    if (first || began >= status_due) {
      update_status(lock);
      const auto rest = kStatusRests * (steady_clock::now() - began);
      status_due = began + std::clamp<steady_clock::duration>(rest, kStatusSpacing, 5s);
    }
    add_changes();
    if (first || last != last_event_) {
      wake_();
      changed_.wait_for(lock, stop, kEventSpacing, [] { return false; });
    }
    changed_.wait_until(lock, stop, status_due,
                        [this] { return !readings_.empty() || !tables_.empty(); });
  }
}

}  // namespace dunlin::api
