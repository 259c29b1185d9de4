#include "gateway/feature.h"

#include <atomic>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "common/api/audit.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/base/version.h"
#include "gateway/timeline/changes.h"
#include "gateway/timeline/happenings.h"

namespace dunlin::gateway {

namespace {

constexpr Duration kTimelineTick = std::chrono::milliseconds(500);
// Errors are normal for a moment, such as before the tables exist.
constexpr int kQuietFailures = 20;
constexpr std::int64_t kTimelineRowsMax = 1000;

Result<TimelineStore::Filter> filter_of(const http::Request& request) {
  TimelineStore::Filter filter;
  if (const auto before = request.parameter("before")) {
    const std::size_t dash = before->find('-');
    const auto time = number_from<std::int64_t>(before->substr(0, dash));
    const auto id =
        number_from<std::int64_t>(dash == std::string::npos ? "0" : before->substr(dash + 1));
    if (!time || !id) return {Errc::invalid_argument, "before must be a cursor, or microseconds"};
    filter.before = {*time, *id};
  }
  filter.limit = number_from<std::int64_t>(request.parameter("limit").value_or("100")).value_or(0);
  if (filter.limit < 1 || filter.limit > kTimelineRowsMax)
    return {Errc::invalid_argument, "limit must be between 1 and 1000"};
  constexpr std::string_view kKinds[] = {
      "setting", "rule",       "silence",   "metadata",    "command",    "rollout",
      "update",  "alert",      "device",    "replacement", "correction", "revocation",
      "problem", "program",    "retention", "label",       "member",     "user",
      "token",   "join_token", "channel",   "formula"};
  for (const auto& [name, value] : request.query) {
    if (name != "kind") continue;
    if (std::ranges::count(kKinds, value) == 0)
      return {Errc::invalid_argument, "the timeline has no kind " + foreign_text(value)};
    filter.kinds.push_back(value);
  }
  filter.node = request.parameter("node").value_or("");
  filter.text = request.parameter("text").value_or("");
  return filter;
}

// Records who changed what and what happened, and answers GET /v1/timeline.
class FleetTimeline {
 public:
  explicit FleetTimeline(Context& context)
      : controller_(*context.find<Controller>()),
        store_(std::filesystem::path(context.log_path()).replace_filename("timeline.db")),
        changes_(store_, context.config().database.data_dir),
        happenings_(store_, context) {
    // A reload runs the features again, in the same process.
    static std::atomic<bool> has_run = false;
    store_.add({.kind = "program",
                .action = has_run.exchange(true) ? "reloaded" : "started",
                .node = context.node().brief_report().self.to_string(),
                .detail = "version " + std::string(kVersion)});
    (void)store_.open();  // run() tries again, and reports the error
  }

  void on_event(const Event& event) {
    if (event.kind == Event::Kind::schema || event.subject == "fleet_corrections" ||
        event.subject == "fleet_replacements" || event.subject == "fleet_names")
      rows_changed_ = true;
  }

  void add(const api::AuditEntry& change) {
    const Result<void> stored =
        store_.insert({.kind = change.kind,
                       .action = change.action,
                       .node = change.node,
                       .subject = change.subject,
                       .detail = change.detail,
                       .requested_by = change.user,
                       // ChangeRecorder derives the same entry, without the user.
                       .identity = change.kind == "revocation" ? "revocation " + change.node : "",
                       // The holder of a join token must not displace the changes of people.
                       .is_change = change.action != "joined"});
    if (stored.ok()) return;
    telemetry::error("timeline_not_recorded",
                     {{"error", stored.error().message()},
                      {"change", change.kind + " " + change.subject + " " + change.action},
                      {"user", change.user}});
  }

  void run(const std::stop_token& stop) {
    std::condition_variable_any sleeper;
    for (int failures = 0; !stop.stop_requested();) {
      const Result<void> done = record();
      failures = done.ok() ? 0 : std::min(failures + 1, kQuietFailures + 1);
      if (failures == kQuietFailures)
        telemetry::warn("timeline_not_recorded", {{"error", done.error().message()}});
      std::unique_lock lock(mutex_);
      problem_ = failures >= kQuietFailures ? done.error().context : "";
      sleeper.wait_for(lock, stop, kTimelineTick, [] { return false; });
    }
  }

  http::Response answer(const http::Request& request) {
    const Result<SqlResult> rows = list(request);
    http::Response response = respond(rows);
    if (!rows.ok()) return response;
    response.body.insert(
        1, "\"poll_interval_seconds\":" + std::to_string(poll_interval_seconds_.load()) + ",");
    const std::lock_guard lock(mutex_);
    if (problem_.empty()) return response;
    const std::string problem =
        nlohmann::json(problem_).dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
    response.body.insert(1, "\"problem\":" + problem + ",");
    return response;
  }

 private:
  // Runs every step even after an error, and returns the last error.
  Result<void> record() {
    DUNLIN_TRY(store_.open());
    Result<void> result;
    const auto succeeds = [&](const auto& step) {
      if (!step.ok()) result = step.error();
      return step.ok();
    };
    if (steady_now() >= next_look_) {
      const Result<Duration> pause = happenings_.look();
      if (succeeds(pause)) {
        next_look_ = steady_now() + *pause;
        poll_interval_seconds_ =
            static_cast<int>(std::chrono::ceil<std::chrono::seconds>(*pause).count());
      }
    }
    succeeds(changes_.read_logs());
    if (rows_changed_.exchange(false) && !succeeds(changes_.read_rows())) rows_changed_ = true;
    succeeds(store_.save());
    return result;
  }

  Result<SqlResult> list(const http::Request& request) {
    DUNLIN_ASSIGN(TimelineStore::Filter filter, filter_of(request));
    if (filter.node.empty()) return store_.list(filter);
    DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(filter.node));
    filter.node = node.to_string();
    DUNLIN_TRY(controller_.read_view([&](const FleetView& view) {
      if (view.devices.contains(node)) filter.scopes = view.devices.at(node).scopes();
      if (view.gateways.contains(node)) filter.scopes = view.gateways.at(node).scopes();
    }));
    return store_.list(filter);
  }

  Controller& controller_;
  TimelineStore store_;
  ChangeRecorder changes_;
  HappeningRecorder happenings_;
  Instant next_look_{};
  std::atomic<int> poll_interval_seconds_ = 1;
  std::atomic<bool> rows_changed_ = true;

  std::mutex mutex_;
  std::string problem_;  // why entries are not recorded; guarded by mutex_
};

}  // namespace

Feature timeline_feature(config::Table&) {
  return {.start = [](Context& context) -> Result<void> {
            FleetTimeline& timeline = context.keep(std::make_unique<FleetTimeline>(context));
            context.keep(std::make_unique<api::AuditTrail>()).add =
                std::bind_front(&FleetTimeline::add, &timeline);
            context.on_event(std::bind_front(&FleetTimeline::on_event, &timeline));
            context.route("GET", "/v1/timeline", Permission::read,
                          std::bind_front(&FleetTimeline::answer, &timeline),
                          {"limit", "before", "kind", "node", "text"});
            return {};
          },
          .serve =
              [](Context& context) {
                context.keep(std::make_unique<std::jthread>(
                    std::bind_front(&FleetTimeline::run, context.find<FleetTimeline>())));
              }};
}

}  // namespace dunlin::gateway
