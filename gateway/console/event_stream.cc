#include "gateway/console/event_stream.h"

#include <nlohmann/json.hpp>

#include "common/api/status/replaced_nodes.h"
#include "common/base/os/background_thread.h"

namespace dunlin::gateway {

namespace {

using namespace std::chrono_literals;
using api::FleetStatus;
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

// Returns whether a limited client learns that a table has changed. It cannot read any of them.
bool changes_what_customers_see(const std::string& table) {
  return table == "fleet_metadata" || table == "fleet_corrections" || table == "fleet_labels";
}

}  // namespace

http::Response EventStream::open(const std::set<std::string>& labels) {
  std::unique_lock lock(mutex_);
  if (stopped_) return http::problem({Errc::closed, "the program is stopping"});
  Audience& audience = audiences_[labels];
  if (++audience.clients == 1) has_new_audience_ = true;
  if (!thread_.joinable())
    thread_ = background_thread([this](const std::stop_token& stop) { run(stop); });
  lock.unlock();
  changed_.notify_one();
  const std::shared_ptr<void> counted(nullptr, [this, labels](void*) {
    const std::lock_guard leaving(mutex_);
    if (--audiences_.at(labels).clients == 0) audiences_.erase(labels);
  });
  return {.content_type = "text/event-stream",
          .more = [this, counted, &audience,
                   cursor = std::optional<std::uint64_t>()](bool idle) mutable {
            std::string events = events_after(audience, cursor);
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
  if (audiences_.empty()) return;
  if (readings_.empty()) changed_.notify_one();
  UtcMicros& known = readings_.try_emplace(origin, earliest).first->second;
  known = std::min(known, earliest);
}

void EventStream::table_changed(const std::string& table) {
  const std::lock_guard lock(mutex_);
  if (!audiences_.empty() && tables_.insert(table).second) changed_.notify_one();
}

// A client that is new, or has missed events, starts with the complete status.
std::string EventStream::events_after(const Audience& audience,
                                      std::optional<std::uint64_t>& cursor) {
  std::unique_lock lock(mutex_);
  if (!audience.status) return "";
  const std::deque<std::string>& events = audience.events;
  const std::optional<std::uint64_t> seen = std::exchange(cursor, audience.last_event);
  if (!seen || audience.last_event - *seen > events.size()) {
    const std::shared_ptr<const FleetStatus> status = audience.status;
    lock.unlock();
    return event_text("nodes", status->to_json());
  }
  std::string text;
  const auto missed = static_cast<std::ptrdiff_t>(audience.last_event - *seen);
  for (auto event = events.end() - missed; event != events.end(); ++event) text += *event;
  return text;
}

void EventStream::Audience::add_event(const char* name, const std::string& data) {
  event_bytes += events.emplace_back(event_text(name, data)).size();
  last_event += 1;
  for (; event_bytes > kEventBytesMax; events.pop_front()) event_bytes -= events.front().size();
}

bool EventStream::add_changes() {
  bool added = false;
  for (auto& [labels, audience] : audiences_) {
    if (!audience.status) continue;  // its scope is unknown yet
    std::set<std::string> tables = tables_;
    if (!labels.empty()) std::erase_if(tables, std::not_fn(changes_what_customers_see));
    std::map<std::string, UtcMicros> times;
    for (const auto& [node, earliest] : readings_) {
      if (const std::string id = node.to_string(); audience.scope.has(id)) times[id] = earliest;
    }
    if (times.size() > kNamedNodesMax)
      times = {{"*", std::ranges::min_element(times, {}, [](const auto& each) {
                       return each.second;
                     })->second}};
    if (!tables.empty()) audience.add_event("tables", nlohmann::json(tables).dump());
    if (!times.empty()) audience.add_event("readings", nlohmann::json(times).dump());
    added = added || !tables.empty() || !times.empty();
  }
  tables_.clear();
  readings_.clear();
  return added;
}

// Recomputes the status of each audience. Releases the lock meanwhile to avoid a deadlock: a report
// waits for the node's event loop, which takes this lock when it reports a change.
bool EventStream::update_status(std::unique_lock<std::mutex>& lock) {
  struct Update {
    std::shared_ptr<const FleetStatus> status;
    series::DeviceScope scope = {};
    std::optional<std::string> changes = {};
  };
  std::map<std::set<std::string>, Update> updates;
  for (const auto& [labels, audience] : audiences_) updates[labels] = {audience.status};
  lock.unlock();
  node::NodeReport report = context_.node().gaps_report();
  quotas_.add_to(report);
  report = api::in_service(std::move(report), context_.log_path());
  const feature::Status features = context_.status();
  std::optional<Result<series::DeviceLabels>> all_labels;  // only limited clients need them
  for (auto& [labels, update] : updates) {
    if (!labels.empty()) {
      if (!all_labels) all_labels = series::DeviceLabels::beside(context_.log_path());
      update.scope =
          (all_labels->ok() ? (*all_labels)->only(labels) : series::DeviceLabels()).scope();
    }
    const auto before = std::exchange(
        update.status,
        std::make_shared<const FleetStatus>(report, std::nullopt, features, update.scope));
    if (before) update.changes = update.status->changes_since(*before);
  }
  lock.lock();
  bool added = false;
  for (auto& [labels, update] : updates) {
    const auto found = audiences_.find(labels);
    if (found == audiences_.end()) continue;
    Audience& audience = found->second;
    added = added || !audience.status || update.changes;
    audience.status = std::move(update.status);
    audience.scope = std::move(update.scope);
    if (update.changes) audience.add_event("nodes", *update.changes);
  }
  return added;
}

void EventStream::run(const std::stop_token& stop) {
  std::unique_lock lock(mutex_);
  steady_clock::time_point status_due{};
  while (!stop.stop_requested()) {
    if (!changed_.wait(lock, stop, [this] { return !audiences_.empty(); })) return;
    const auto began = steady_clock::now();
    bool added = false;
    if (std::exchange(has_new_audience_, false) || began >= status_due) {
      added = update_status(lock);
      const auto rest = kStatusRests * (steady_clock::now() - began);
      status_due = began + std::clamp<steady_clock::duration>(rest, kStatusSpacing, 5s);
    }
    if (add_changes() || added) {
      wake_();
      changed_.wait_for(lock, stop, kEventSpacing, [] { return false; });
    }
    changed_.wait_until(lock, stop, status_due, [this] {
      return has_new_audience_ || !readings_.empty() || !tables_.empty();
    });
  }
}

}  // namespace dunlin::gateway
