#include "tests/simulation/micro/micro_fleet.h"

#include "common/core/codec/segment_codec.h"
#include "common/core/log/limits.h"

namespace dunlin::simulation {

using namespace std::chrono_literals;
using replication::LogStatus;
using replication::NodeStatus;

constexpr Faults kOrderedLink{.delay_min = 20ms};  // like TCP

MicroPlan::MicroPlan(const RunOptions& run, std::size_t gateways) {
  Random random(run.seed ^ 0x31c0);
  fleet.seed = run.seed;
  fleet.trace = run.trace;
  fleet.light = true;
  fleet.agents = 1;
  fleet.gateways = micro.named_gateways = gateways;
  fleet.link = kOrderedLink;
  fleet.gateway_disk.delay_max = std::chrono::milliseconds(1 + random.below(200));
  micro.flash.program_size = 1U << random.below(4);
  micro.sleeps = random.below(3) == 0;
  micro.has_clock = random.below(3) == 0;
  micro.has_will = random.below(3) != 0;
  micro.sample_every = std::chrono::seconds(50 + random.below(40));
  micro.send_interval = std::array{600s, 120s, 0s}[random.below(micro.sleeps ? 2 : 3)];
}

MicroFleet::MicroFleet(const MicroPlan& plan) : cluster(plan.fleet), micro(cluster, plan.micro) {
  cluster.append_randomly(5min, 3, 1h);
  cluster.watch([this](std::size_t node, const replication::Output& output) {
    using Kind = replication::Notice::Kind;
    const auto* notice = std::get_if<replication::Notice>(&output);
    if (notice == nullptr || notice->node != micro.id()) return;
    // A node refuses a member until it has the Hello with its certificate.
    const bool admitted =
        !revoked && notice->detail.find("not sent a certificate") == std::string::npos;
    if (notice->kind == Kind::fork || notice->kind == Kind::clone ||
        (notice->kind == Kind::refused && admitted))
      cluster.on_problem(cluster.node(node).client_id() + " says: " + notice->detail);
  });
}

void MicroFleet::expect(bool holds, const std::string& otherwise) {
  if (!holds) cluster.on_problem(otherwise);
}

void MicroFleet::expect_between(std::uint64_t value, std::uint64_t min, std::uint64_t max,
                                const std::string& what) {
  if (min <= value && value <= max) return;
  cluster.on_problem(what + ": " + std::to_string(value) + " instead of " + std::to_string(min) +
                     " to " + std::to_string(max));
}

NodeStatus MicroFleet::status_at(std::size_t node) {
  SimNode& observer = cluster.node(node);
  observer.run(cluster.now());
  for (const NodeStatus& each : observer.replica().status(observer.moment())) {
    if (each.node == micro.id()) return each;
  }
  return {};
}

void MicroFleet::disconnect() {
  cluster.trace("micro is cut off");
  cluster.bus().partition(micro.name());
  cluster.bus().break_link(micro.name());
}

void MicroFleet::reconnect() {
  cluster.bus().heal(micro.name());
}

void MicroFleet::run_for(Duration length) {
  for (; length > 0s; length -= 1min) {
    cluster.run_for(std::min<Duration>(length, 1min));
    // Several gateways also take the start of a lag from each other's Rosters.
    if (cluster.gateways() == 1 && cluster.gateway().up() && erased.empty()) check_lag();
  }
}

void MicroFleet::check_lag() {
  // For the lag of any node, entries count as arrived during their write, which may then fail.
  if (cluster.options().gateway_disk.write_fails > 0) return;
  for (const LogStatus& log : status_at(0).logs) {
    if (log.log.track == kControlTrack) continue;
    // Until a gateway was complete once, it counts the lag from the oldest dated entry that it has.
    was_complete_ = log.complete > 0 && (was_complete_ || log.complete == log.head);
    if (!was_complete_) continue;
    // A gateway dates a report by its arrival, so the delay of the link counts too.
    const Instant until(Duration(log.complete_until - MicroNode::kUtcAtStart) - 2 * time_error_max);
    std::uint64_t older = 0;
    for (const auto& reading : micro.readings) older += reading.durable && reading.at < until;
    expect_between(older, 0, log.complete, "readings before the start of the lag");
  }
}

RunResult MicroFleet::settle() {
  cluster.heal();
  cluster.bus().set_faults(kOrderedLink);
  reconnect();
  micro.flash.power_up();
  micro.power_on();
  // New readings reveal gaps, so half of the seeds must recover without them.
  micro.samples = cluster.options().seed % 2 == 1;
  run_for(80min);
  check_traffic();
  micro.samples = false;
  run_for(micro.options.send_interval + 1min);
  for (std::size_t i = 0; i < cluster.size(); ++i) {
    if (i < cluster.gateways()) check_status(i);
    if (i < cluster.gateways() || cluster.node(i).options().replica.interest.any())
      check_readings(i);
  }
  micro.flush();
  run_for(1min);
  expect(micro.status().settled && micro.status().pending == 0, "micro does not settle");
  expect(micro.status().utc_ms != 0, "micro does not know the time");
  expect(micro.flash.violation.empty(), micro.flash.violation);
  expect(converged(cluster), "the ordinary agents do not converge");
  expect(cluster.audit().forked().empty(), "a log has forked");
  return finish(cluster, cluster.problems(),
                std::to_string(micro.readings.size()) + " readings, " +
                    std::to_string(micro.status().lost) + " lost, " +
                    (micro.options.sleeps ? "sleeps " : "sends every ") +
                    std::to_string(micro.options.send_interval.count()) + " s");
}

void MicroFleet::check_traffic() {
  const MicroOptions& options = micro.options;
  micro.traffic = {};
  run_for(1h);
  const auto rounds = static_cast<std::uint64_t>(
      1 +
      1h / std::max<Duration>(options.send_interval, micro.samples ? options.sample_every : 2min));
  const auto taken =
      static_cast<std::uint64_t>(1 + (1h + options.send_interval) / options.sample_every);
  // A wake takes a Hello, a TimeQuery, two reports and a segment.
  expect_between(micro.traffic.sent, 1, rounds * (options.sleeps ? 5 : 1) + 4, "messages sent");
  const std::uint64_t answers = options.sleeps ? 3 : micro.samples ? 0 : 1;
  expect_between(micro.traffic.received, 0, (rounds * answers + 4) * cluster.gateways(),
                 "messages received");
  expect_between(micro.traffic.pushed_readings(), 0, micro.samples ? taken : 0, "readings sent");
  expect_between(micro.traffic.control_segments, 0, 0, "segments of track 0 sent");
}

void MicroFleet::check_status(std::size_t gateway) {
  using replication::PeerState;
  const NodeStatus status = status_at(gateway);
  const std::string at = cluster.node(gateway).client_id() + ": ";
  expect(status.state != PeerState::down && status.state != PeerState::stale, at + "micro is away");
  expect(status.name == micro.name() && !status.cloned, at + "micro has a wrong identity");
  for (const auto& problem : status.inputs.problems) expect(false, at + "shows " + problem.code);
  expect(std::chrono::abs(status.skew.value_or(0s)) <= 2 * time_error_max, at + "shows a skew");
  if (gaps_remain) return;
  // A Roster takes up to five minutes more.
  const Duration age_max = status.silence_max + (status.state == PeerState::remote ? 5min : 0min);
  expect(status.unknown_for <= age_max,
         at + "micro is incomplete for " + std::to_string(status.unknown_for / 1s) + " s");
  for (const LogStatus& log : status.logs)
    expect_between(log.missing_entries, 0, 0, at + "missing in " + log.log.to_string());
}

// ---- stored readings ----

struct MicroFleet::Stored {
  using Key = std::pair<Epoch, std::uint64_t>;
  std::map<Key, std::string> streams;  // by id
  std::map<Key, UtcMicros> boots;      // when each began, by its first anchor
  std::set<Key> estimated;             // of the boots
  std::map<Key, Samples> readings;     // by sequence number

  void add(Epoch epoch, Seq seq, const Op& op) {
    if (const auto* define = std::get_if<Define>(&op))
      streams[{epoch, define->id}] = define->schema.name;
    if (const auto* anchor = std::get_if<TimeAnchor>(&op)) {
      boots[{epoch, anchor->boot}] = anchor->utc_us - anchor->monotonic_us;
      if (anchor->uncertainty_us >= TimeAnchor::kEstimateUs)
        estimated.insert({epoch, anchor->boot});
    }
    if (const auto* samples = std::get_if<Samples>(&op)) readings[{epoch, seq}] = *samples;
  }
};

MicroFleet::Stored MicroFleet::read(SimNode& node) {
  Stored stored;
  for (const LogId& log : node.store()->logs()) {
    if (log.node != micro.id()) continue;
    const auto newest_first = node.store()->read(log, {1, kSeqMax}, ~std::uint64_t{0}).value();
    for (const StoredSegment& segment : newest_first) {
      const auto entries = decode_entries(parse_segment(segment.bytes).value()).value();
      for (auto entry = entries.rbegin(); entry != entries.rend(); ++entry) {
        for (const Op& op : entry->ops) stored.add(log.epoch, entry->seq, op);
      }
    }
  }
  return stored;
}

void MicroFleet::check_readings(std::size_t node) {
  const std::string at = cluster.node(node).client_id() + ": ";
  Stored stored = read(cluster.node(node));
  std::vector<bool> found(micro.readings.size());
  std::map<std::string, std::size_t> faults;  // with the last reading that has each
  for (const auto& [key, samples] : stored.readings) {
    const Rows& rows = samples.rows;
    const auto id = static_cast<std::size_t>(rows.cell(0, 0).integer);
    const MicroNode::Appended& truth = micro.readings.at(id);
    if (found[id]) faults["is doubled"] = id;
    found[id] = true;
    if (stored.streams[{key.first, samples.stream}] != (id % 2 == 0 ? "even" : "odd"))
      faults["lacks its definition"] = id;
    if (rows.size() != 1 || rows.text(rows.cell(0, 1)) != MicroNode::room_of(id) ||
        rows.cell(0, 2).integer != -rows.cell(0, 0).integer)
      faults["has other values"] = id;
    const UtcMicros base = samples.boot ? stored.boots[{key.first, *samples.boot}] : 0;
    const Instant time(Duration(base + rows.time(0) - MicroNode::kUtcAtStart));
    if (samples.boot && base == 0) {
      if (micro.boots_with_time.contains(truth.boot)) faults["has no time"] = id;
    } else if (samples.boot && stored.estimated.contains({key.first, *samples.boot})) {
      if (micro.boots_with_time.contains(truth.boot)) faults["has only an estimated time"] = id;
    } else if (std::chrono::abs(time - truth.at) > time_error_max) {
      faults["has a wrong time"] = id;
    }
  }
  for (const auto& [fault, id] : faults)
    cluster.on_problem(at + "reading " + std::to_string(id) + " " + fault);

  std::uint64_t absent = 0, promised = 0, lost = 0, missing = 0;
  for (std::size_t id = 0; id < found.size(); ++id) {
    absent += !found[id];
    promised += !found[id] && micro.readings[id].durable && !erased.contains(id);
  }
  for (const LogStatus& log : status_at(node).logs) {
    lost += log.lost_readings;
    if (gaps_remain && log.log.track != kControlTrack) missing += log.missing_entries;
  }
  expect_between(lost + missing, promised, absent + overcounted_max,
                 at + "count of absent readings");
  expect_between(lost + missing, 0, lost_max, at + "lost readings");
}

}  // namespace dunlin::simulation
