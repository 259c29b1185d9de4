#include "gateway/feature.h"

#include <atomic>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/micro_devices.h"
#include "common/query/query.h"
#include "common/series/metadata.h"
#include "common/series/scan/segment_scan.h"
#include "gateway/manage/configurations.h"
#include "gateway/manage/device_endpoints.h"
#include "gateway/manage/fetch_endpoints.h"
#include "gateway/manage/input_endpoints.h"
#include "gateway/manage/plan_endpoints.h"
#include "gateway/manage/releases.h"

namespace dunlin::gateway {

namespace {

// Reports the rows of fleet_metadata that SQL has written wrongly.
void watch_metadata(Context& context) {
  struct Checked {
    std::atomic<bool> current = false;
    std::atomic<std::size_t> invalid = 0;
  };
  Checked& checked = context.keep(std::make_unique<Checked>());
  context.on_event([&checked](const Event& event) {
    if (event.kind == Event::Kind::schema || event.subject == "fleet_metadata")
      checked.current = false;
  });
  context.on_status([&context, &checked](feature::Status& status) {
    if (!checked.current.exchange(true)) {
      const Result<series::Metadata> metadata = series::Metadata::beside(context.log_path());
      if (metadata.ok()) checked.invalid = metadata->invalid();
      if (!metadata.ok()) checked.current = false;
    }
    if (checked.invalid == 0) return;
    status.problems.push_back(make_notice(
        "no_effect",
        "Dunlin ignores invalid cells in " + count_of(checked.invalid.load(), "row") +
            " of the table fleet_metadata.",
        {.advice = "Delete the rows that `GET /v1/metadata` shows differently, or not at all."}));
  });
}

// Returns a problem for each microcontroller that has readings without a time.
Result<std::vector<Problem>> untimed_problems(const Context& context) {
  std::set<NodeId> boards;
  const node::NodeReport report = context.node().gaps_report();
  for (const replication::NodeStatus& each : report.nodes) {
    if (is_micro(each) && !each.revoked) boards.insert(each.node);
  }
  std::vector<Problem> problems;
  if (boards.empty()) return problems;
  const auto find = [&](series::Snapshot& snapshot) -> Result<void> {
    series::ScanFilter filter;
    filter.logs = [boards](const series::Catalog::Log& log) {
      return boards.contains(log.log.node);
    };
    filter.untimed = true;
    series::SegmentScan scan(snapshot);
    DUNLIN_TRY(scan.start(std::move(filter)));
    for (;; scan.skip_log()) {
      DUNLIN_ASSIGN(const bool more, scan.next());
      if (!more) return {};
      if (boards.erase(scan.log().log.node) == 0) continue;
      problems.push_back(make_notice(
          "times_uncertain",
          "Some readings have no time, because the device did not learn it or its record is "
          "missing here. Queries by time leave them out.",
          {.node = scan.log().log.node,
           .advice = "SQL finds or deletes them with `time IS NULL`. Check the gateway's clock."}));
    }
  };
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(context.log_path()));
  DUNLIN_TRY(reader.scan(std::chrono::seconds(3), find));
  return problems;
}

// Reports readings of microcontrollers that have no time. An anchor may be on its way, so a
// problem counts only if the previous check has found one for that node, too.
void watch_untimed(Context& context) {
  struct Watch {
    std::mutex mutex;
    Instant due{};
    std::set<NodeId> found;
  };
  Watch& watch = context.keep(std::make_unique<Watch>());
  context.on_status([&context, &watch](feature::Status&) {
    const std::unique_lock lock(watch.mutex, std::try_to_lock);
    const Instant began = steady_now();
    if (!lock || began < watch.due) return;
    Result<std::vector<Problem>> problems = untimed_problems(context);
    watch.due = began + std::chrono::seconds(10) + 200 * (steady_now() - began);
    if (!problems.ok())
      return telemetry::warn("boots_not_read", {{"error", problems.error().message()}});
    const std::set<NodeId> before = std::exchange(watch.found, {});
    for (const Problem& each : *problems) watch.found.insert(*each.node);
    std::erase_if(*problems, [&](const Problem& each) { return !before.contains(*each.node); });
    context.problems().set("untimed", *std::move(problems));
  });
}

}  // namespace

Feature manage_feature(config::Table&) {
  return {.start = [](Context& context) -> Result<void> {
    OwnInputs& own = *context.find<OwnInputs>();
    DUNLIN_ASSIGN(auto started,
                  Controller::start(context.node(), context.control_channel(), *context.tables(),
                                    context.config(), std::bind_front(&OwnInputs::desire, &own),
                                    [inputs = context.inputs] { return !inputs().empty(); }));
    Controller& controller = context.keep(std::move(started));
    context.on_event(std::bind_front(&Controller::on_event, &controller));
    add_device_endpoints(context, controller);
    add_configuration_endpoint(context, controller);
    const auto& writer = context.keep(std::make_unique<SettingsWriter>(context, controller, own));
    add_plan_endpoints(context, writer);
    add_fetch_endpoints(context);
    DUNLIN_TRY(add_input_endpoints(context, controller, own, writer));
    watch_metadata(context);
    watch_untimed(context);
    DUNLIN_ASSIGN(auto releases, Releases::start(context.database().node_id(),
                                                 context.control_channel(), context.config()));
    context.keep(std::move(releases)).attach(context);
    return {};
  }};
}

}  // namespace dunlin::gateway
