#include "common/feature/context.h"

#include "common/base/check.h"

namespace dunlin::feature {

Context::~Context() {
  stopping_.request_stop();
  if (!on_readings_.empty()) node().on_readings({});
  if (!on_event_.empty()) (void)tables()->on_event({});
  while (!kept_.empty()) kept_.pop_back();
}

// The first subscriber starts the tables' thread for events, which an agent may never need.
void Context::on_event(OnEvent callback) {
  if (tables() == nullptr) return;
  if (on_event_.empty()) {
    const Result<void> attached = tables()->on_event([this](const Event& event) {
      const std::lock_guard lock(events_mutex_);
      for (const OnEvent& subscriber : on_event_) subscriber(event);
    });
    DUNLIN_CHECK(attached.ok());  // only the tables of another process can refuse
  }
  const std::lock_guard lock(events_mutex_);
  on_event_.emplace_back(std::move(callback))({Event::Kind::schema, ""});
}

void Context::on_readings(node::NodeView::OnReadings callback) {
  if (on_readings_.empty()) {
    node().on_readings([this](const NodeId& origin, UtcMicros earliest) {
      const std::lock_guard lock(readings_mutex_);
      for (const auto& subscriber : on_readings_) subscriber(origin, earliest);
    });
  }
  const std::lock_guard lock(readings_mutex_);
  on_readings_.push_back(std::move(callback));
}

void Context::route(std::string method, std::string path, Permission permission,
                    http::Handler handler, std::vector<std::string> parameters) {
  routes_.push_back(
      {std::move(method), std::move(path), permission, std::move(handler), std::move(parameters)});
}

void Context::on_metrics(std::function<void(telemetry::MetricsPage&)> callback) {
  on_metrics_.push_back(std::move(callback));
}

void Context::on_status(std::function<void(Status&)> callback) {
  on_status_.push_back(std::move(callback));
}

void Context::add_metrics(telemetry::MetricsPage& page) const {
  for (const auto& add : on_metrics_) add(page);
}

Status Context::status() const {
  Status status;
  for (const auto& add : on_status_) add(status);
  return status;
}

}  // namespace dunlin::feature
