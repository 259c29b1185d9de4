// Devices with stale, unset, drifting and stepping clocks lose their power and their link. Each
// reading carries its true time, and must be dated with it, or be marked as an estimate.
#include "common/core/codec/segment_codec.h"
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

struct Device {
  const char* name;
  ClockModel clock;
};
const Device kDevices[] = {
    {"stale, with NTP", {.battery = false, .saves_time = true, .synchronises_after = 4min}},
    {"stale, set by hand",
     {.battery = false, .saves_time = true, .synchronises_after = 7min, .by_hand = true}},
    {"stale", {.battery = false, .saves_time = true, .drift_ppm = 150}},
    {"unset", {.battery = false, .drift_ppm = -150}},
    {"battery", {.ntp_at_boot = false}},
};
constexpr Duration kErrorMax = 3s;

// The readings and anchors that a gateway has of one node.
struct Dated {
  struct Row {
    std::optional<std::pair<Epoch, std::uint64_t>> boot;
    UtcMicros time;
  };
  std::map<UtcMicros, Row> by_truth;
  std::map<std::pair<Epoch, std::uint64_t>, TimeAnchor> anchors;  // the first of each boot

  Dated(SimStore& store, const NodeId& node) {
    for (const LogId& log : store.logs()) {
      if (log.node != node) continue;
      const auto newest_first = store.read(log, {1, kSeqMax}, ~std::uint64_t{0}).value();
      for (auto segment = newest_first.rbegin(); segment != newest_first.rend(); ++segment) {
        const auto entries = decode_entries(parse_segment(segment->bytes).value()).value();
        for (const Entry& entry : entries) {
          for (const Op& op : entry.ops) add(log.epoch, op);
        }
      }
    }
  }
  void add(Epoch epoch, const Op& op) {
    if (const auto* anchor = std::get_if<TimeAnchor>(&op))
      anchors.try_emplace({anchor->epoch.value_or(epoch), anchor->boot}, *anchor);
    const auto* const samples = std::get_if<Samples>(&op);
    for (std::size_t i = 0; samples != nullptr && i < samples->rows.size(); ++i) {
      Row& row = by_truth[samples->rows.cell(i, 0).integer] = {{}, samples->rows.time(i)};
      if (samples->boot) row.boot = {epoch, *samples->boot};
    }
  }
};

// Returns the first fault of a node's times, or "". Adds to `estimates`.
std::string fault_of(const Dated& dated, bool may_estimate, std::size_t& estimates) {
  if (dated.by_truth.size() < 100) return "has too few readings";
  UtcMicros previous = 0;
  for (const auto& [truth, row] : dated.by_truth) {
    const std::string at = " at second " + std::to_string((truth - kSimulationStart) / 1'000'000);
    if (row.boot && !dated.anchors.contains(*row.boot)) return "has no anchor" + at;
    const TimeAnchor anchor = row.boot ? dated.anchors.at(*row.boot) : TimeAnchor();
    const UtcMicros time = row.time + anchor.utc_us - anchor.monotonic_us;
    if (time < std::exchange(previous, time) - kErrorMax.count()) return "goes back in time" + at;
    if (anchor.uncertainty_us < TimeAnchor::kEstimateUs) {
      if (std::abs(time - truth) > kErrorMax.count())
        return "is " + std::to_string((time - truth) / 1'000'000) + " s off" + at;
    } else if (!may_estimate) {
      return "needlessly estimates" + at;
    } else if (std::cmp_greater(std::abs(time - anchor.utc_us), anchor.uncertainty_us)) {
      return "gives no warning" + at;
    } else {
      estimates += 1;
    }
  }
  return "";
}

RunResult true_times(const RunOptions& options) {
  Cluster cluster(
      {.seed = options.seed, .agents = std::size(kDevices), .light = true, .trace = options.trace});
  const auto up_to = [&](Duration most) {
    return Duration(cluster.random().below(static_cast<std::uint64_t>(most.count())));
  };
  const StreamSchema schema{"clock", {{"truth", FieldType::int64}}};
  const auto measure_for = [&](Duration length) {
    for (const Instant end = cluster.now() + length; cluster.now() < end; cluster.run_for(20s)) {
      const std::int64_t truth[] = {kSimulationStart + cluster.now().time_since_epoch().count()};
      for (std::size_t i = 0; i < cluster.size(); ++i) {
        if (!cluster.node(i).up()) continue;
        cluster.node(i).run(cluster.now());
        cluster.node(i).sample(schema, truth);
      }
    }
  };
  const auto cut_power = [&](Duration pause) {
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.crash(i, SimNode::Death::power);
    cluster.run_for(pause);
    for (std::size_t i = 0; i < cluster.size(); ++i) cluster.start(i);
  };
  // The gateway has no battery either, and gets NTP when the router is back.
  cluster.gateway().options().clock = {
      .battery = false, .saves_time = true, .synchronises_after = 10min};
  for (std::size_t i = 0; i < std::size(kDevices); ++i)
    cluster.node(cluster.first_agent() + i).options().clock = kDevices[i].clock;
  cut_power(1h);
  measure_for(20min);
  for (int outage = 0; outage < 3; ++outage) {
    // The power fails again before anybody has the time.
    for (auto boots = outage == 0 ? 2 : cluster.random().below(4); boots > 0; --boots) {
      cut_power(2min + up_to(3h));
      measure_for(1min + up_to(2min));
    }
    cut_power(2min + up_to(3h));
    measure_for(outage == 2 ? 9h : 20min);  // long enough for the drift to matter
  }
  cluster.run_for(2min);

  Problems problems = cluster.problems();
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    const std::string name = i == 0 ? "gateway" : kDevices[i - 1].name;
    const bool battery = cluster.node(i).options().clock.battery;
    std::size_t estimates = 0;
    std::string fault =
        fault_of({*cluster.gateway().store(), cluster.node(i).id()}, !battery, estimates);
    if (fault.empty() && !battery && estimates == 0) fault = "has estimated nothing";
    if (!fault.empty()) problems.push_back("the clock \"" + name + "\" " + fault);
  }
  return finish(cluster, std::move(problems));
}

const Register kTrueTimes{
    {"true_times", "stale, unset, drifting and stepping clocks date each reading", true_times}};

}  // namespace
}  // namespace dunlin::simulation
