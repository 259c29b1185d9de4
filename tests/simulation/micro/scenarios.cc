// Scenarios of the agent for microcontrollers.
#include "tests/simulation/hostile_node.h"
#include "tests/simulation/micro/micro_fleet.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;

// The default ring holds a number of readings between these two.
constexpr std::size_t kWithinRing = 400, kBeyondRing = 1500;

Duration some_time(MicroFleet& fleet, std::chrono::milliseconds max) {
  return std::chrono::milliseconds(
      fleet.cluster.random().below(static_cast<std::uint64_t>(max.count())));
}

// Cuts the power now, or in one of the next operations of the flash.
void cut_power(MicroFleet& fleet) {
  Random& random = fleet.cluster.random();
  if (random.below(2) == 0) return fleet.micro.flash.cut_after(random.below(6));
  fleet.micro.power_off();
  fleet.run_for(some_time(fleet, 20s));
  fleet.micro.power_on();
  if (random.below(2) == 0) fleet.micro.flash.cut_after(random.below(6));
}

// Appends more than the ring holds, slowly enough for a connected agent.
void turn_ring(MicroFleet& fleet) {
  for (int part = 0; part < 5; ++part) {
    fleet.micro.append(kBeyondRing / 5);
    fleet.run_for(fleet.micro.options.send_interval + 1min);
  }
}

RunResult healthy(const RunOptions& run) {
  MicroPlan plan(run, 1 + run.seed / 2 % 2);
  plan.micro.has_clock = false;
  plan.micro.drift_ppm = 50;
  MicroFleet fleet(plan);
  fleet.time_error_max = 800ms;  // the drift of four hours

  fleet.run_for(10s);
  for (int step = 0; step < 100; ++step) {
    fleet.micro.samples = step < 80;
    fleet.run_for(173s);
    const auto status = fleet.status_at(0);
    // A Continuation proves completeness only up to its last reading, which may be an interval old.
    const Duration age_max = status.silence_max + (step < 80 ? 0s : plan.micro.send_interval);
    fleet.expect(status.state == replication::PeerState::up && status.inputs.problems.empty() &&
                     status.unknown_for <= age_max,
                 "a healthy device looks unhealthy");
  }
  const std::size_t taken = fleet.micro.readings.size();
  fleet.expect_between(fleet.micro.traffic.pushed_readings(), taken, taken, "readings sent");
  fleet.expect(fleet.cluster.gateway().replica().stats().refused.empty(), "a message was refused");
  return fleet.settle();
}

RunResult outage(const RunOptions& run) {
  MicroPlan plan(run);
  plan.fleet.real_stores = true;
  MicroFleet fleet(plan);
  fleet.run_for(some_time(fleet, 30min) + 10s);
  fleet.disconnect();
  fleet.run_for(40min);
  const auto away = fleet.status_at(0);
  fleet.expect(!away.live && away.unknown_for >= 40min, "an absent device looks complete");
  fleet.micro.samples = false;
  fleet.micro.append(kBeyondRing);
  fleet.micro.traffic = {};
  fleet.reconnect();
  fleet.run_for(11min);
  Seq next = fleet.micro.readings.size();
  for (const Interval& push : fleet.micro.traffic.pushes) {
    fleet.expect_between(push.last, next, next, "the end of the next segment, newest first");
    next = push.first - 1;
  }
  fleet.lost_max = fleet.micro.status().lost;
  fleet.expect_between(fleet.lost_max, 1, kBeyondRing - kWithinRing, "declared losses");
  fleet.expect(fleet.status_at(0).logs.back().lost_readings == fleet.lost_max,
               "the device and the gateway count different losses");
  return fleet.settle();
}

RunResult slow_link(const RunOptions& run) {
  MicroPlan plan(run, 1 + run.seed / 2 % 2);
  plan.micro.bytes_per_second = plan.micro.sleeps ? 400 : 100;
  plan.fleet.link.delay_min = plan.fleet.link.delay_max = std::chrono::seconds(1 + run.seed % 3);
  MicroFleet fleet(plan);
  fleet.time_error_max = 25s;
  fleet.disconnect();
  fleet.micro.append(kWithinRing);
  fleet.reconnect();
  fleet.run_for(30min);
  fleet.expect_between(fleet.micro.traffic.pushed_readings(), kWithinRing,
                       fleet.micro.readings.size() * 5 / 4, "readings sent");
  fleet.micro.options.bytes_per_second = 100'000;
  return fleet.settle();
}

// An answer takes longer than the first retry, as on NB-IoT.
RunResult long_delay(const RunOptions& run) {
  MicroPlan plan(run);
  plan.fleet.link.delay_min = std::chrono::seconds(2 - run.seed / 2 % 2);
  plan.micro.sleeps = run.seed % 2 == 1;
  plan.micro.send_interval = 10min;
  plan.micro.has_clock = false;
  MicroFleet fleet(plan);
  fleet.time_error_max = 6s;
  fleet.run_for(15min);
  fleet.micro.power_off();
  fleet.micro.power_on();
  fleet.run_for(5min);
  fleet.expect(fleet.micro.status().utc_ms != 0, "the answers with the time come too late");
  fleet.micro.traffic = {};
  const std::size_t before = fleet.micro.readings.size();
  for (int step = 0; step < 720; ++step) {
    if (step == 360) fleet.micro.flush();
    fleet.cluster.run_for(5s);
    fleet.expect(fleet.status_at(0).inputs.problems.empty(), "the device reports a problem");
  }
  fleet.expect_between(fleet.micro.traffic.pushed_readings(), 1,
                       fleet.micro.readings.size() - before + 6, "readings sent");
  fleet.expect_between(fleet.micro.traffic.sent, 6, plan.micro.sleeps ? 60 : 12, "messages sent");
  return fleet.settle();
}

// A gateway answers for an hour, but stores nothing.
RunResult full_gateway(const RunOptions& run, std::size_t gateways) {
  MicroFleet fleet(MicroPlan(run, gateways));
  fleet.run_for(5min);
  // The healthy gateway's Ack comes with the other one, or after the pushes that the other causes.
  if (run.seed % 3 == 0) fleet.cluster.bus().set_faults("gateway-1", {.delay_min = 22ms});
  fleet.cluster.gateway().set_disk({.write_fails = 1});
  fleet.micro.append(200);
  fleet.run_for(20min);
  fleet.micro.traffic = {};
  fleet.run_for(40min);
  // A sleeper begins its back-off anew at each wake. With two gateways, each push makes the device
  // resend until the Ack of the healthy one arrives.
  const std::size_t rounds = fleet.micro.options.sleeps ? 70 : gateways == 2 ? 48 : 5;
  fleet.expect_between(fleet.micro.traffic.pushed_readings(), 0,
                       fleet.micro.readings.size() * rounds, "readings sent");
  fleet.expect_between(fleet.micro.traffic.sent, 1, 50 + 7 * rounds, "messages sent");
  return fleet.settle();
}

// The ring turns within a send interval. For some seeds it then turns faster than the link can
// send.
RunResult fast_appender(const RunOptions& run) {
  MicroPlan plan(run);
  plan.micro.sleeps = false;
  MicroFleet fleet(plan);
  const auto append_fast = [&] {
    for (std::size_t count = 0; count < 2 * kBeyondRing; count += 5) {
      fleet.micro.append(5);
      fleet.cluster.run_for(100ms);
    }
  };
  fleet.run_for(10s);
  append_fast();
  fleet.expect_between(fleet.micro.status().lost, 0, 0, "losses on a fast link");
  if (run.seed % 3 == 0) {
    fleet.time_error_max = 10s;
    fleet.micro.options.bytes_per_second = 300;
    append_fast();
    fleet.lost_max = 2 * kBeyondRing - kWithinRing;
  }
  return fleet.settle();
}

RunResult chaos(const RunOptions& run) {
  MicroPlan plan(run, 1 + run.seed / 2 % 2);
  plan.fleet.link.delay_min = 1ms;
  add_bus_faults(plan.fleet);
  const bool disk_faults = run.seed % 5 == 0;
  if (disk_faults) add_disk_faults(plan.fleet);
  MicroFleet fleet(plan);
  Random& random = fleet.cluster.random();
  fleet.time_error_max = 3s;
  const bool overflows = plan.fleet.gateways == 1;
  fleet.cluster.cause_chaos({.mean = 3min, .away_max = 3min}, 1h);
  while (fleet.cluster.now() < Instant(65min)) {
    fleet.run_for(some_time(fleet, random.below(2) == 0 ? 3s : 180s));
    if (random.below(4) == 0) fleet.micro.append(random.below(overflows ? 500 : 20));
    if (random.below(4) == 0) cut_power(fleet);
    if (random.below(20) == 0) fleet.micro.new_firmware ^= true;
    random.below(4) == 0 ? fleet.disconnect() : fleet.reconnect();
  }
  if (overflows) fleet.lost_max = fleet.micro.readings.size() - kWithinRing;
  if (disk_faults) {
    // Only a start tells a gateway of the writes that succeeded although they reported an error.
    fleet.cluster.heal();
    fleet.cluster.crash_for(0, 1s);
    fleet.run_for(2s);
  }
  return fleet.settle();
}

// The backlog takes several windows, and its gaps overflow the queue of the device.
RunResult many_gaps(const RunOptions& run) {
  MicroPlan plan(run);
  plan.micro.flash.size *= 8;
  plan.micro.sleeps = false;
  MicroFleet fleet(plan);
  fleet.disconnect();
  fleet.micro.append(2 * kBeyondRing);
  fleet.cluster.bus().set_faults({.loss = 0.25, .delay_min = 20ms});
  fleet.reconnect();
  fleet.run_for(20min);
  return fleet.settle();
}

// The device keeps its connection while gateways restart, and the broker has lost its Hello.
RunResult restarts(const RunOptions& run) {
  MicroPlan plan(run, 1 + run.seed / 2 % 2);
  if (run.seed % 3 == 0) plan.micro.named_gateways = 1;
  MicroFleet fleet(plan);
  Cluster& cluster = fleet.cluster;
  for (int round = 0; round < 6; ++round) {
    if (cluster.random().below(2) == 0) cluster.bus().forget_retained();
    if (cluster.random().below(4) == 0) cluster.stop_broker_for(some_time(fleet, 5min));
    const Duration away = some_time(fleet, 25min);
    cluster.crash_for(cluster.random().below(cluster.gateways()), away, SimNode::Death::power);
    fleet.run_for(away + some_time(fleet, 10min));
  }
  return fleet.settle();
}

// A second gateway and a mirror arrive after the ring has turned, and copy from the first gateway.
RunResult late_replicas(const RunOptions& run) {
  MicroPlan plan(run, 2);
  plan.micro.named_gateways = 1 + run.seed / 2 % 2;
  plan.fleet.interest = [](std::size_t) {
    return replication::Interest{replication::Interest::Scope::cell};
  };
  if (run.seed % 5 == 0) {  // the second gateway serves another cell
    plan.fleet.interest = {};
    plan.fleet.agents = 2;
    plan.fleet.cell_size = plan.fleet.gateways_per_cell = 1;
  }
  MicroFleet fleet(plan);
  fleet.cluster.crash(1);
  fleet.cluster.crash(2);
  turn_ring(fleet);
  fleet.cluster.crash(0);
  if (run.seed % 3 == 0) fleet.cluster.bus().forget_retained();
  fleet.cluster.start(1);
  fleet.micro.append(20);
  fleet.run_for(30min);
  if (plan.micro.named_gateways == 1)
    fleet.expect(fleet.micro.status().pending >= 20, "an unnamed gateway's Ack counts");
  return fleet.settle();
}

// The only gateway returns with a backup or a blank disk, and gets all that the ring still has.
RunResult restored_gateway(const RunOptions& run) {
  MicroFleet fleet{MicroPlan(run)};
  Cluster& cluster = fleet.cluster;
  fleet.run_for(15min);
  cluster.crash(0);
  const std::any backup = cluster.gateway().backup();
  cluster.start(0);
  const bool forgets = run.seed % 3 == 1;  // the ring drops anchors and readings
  for (int boot = forgets ? 40 : 4; boot > 0; --boot) {
    cut_power(fleet);
    fleet.run_for(5min);
    fleet.micro.new_firmware = boot < 4;
  }
  if (forgets) {
    fleet.micro.flash.power_up();
    turn_ring(fleet);
    fleet.gaps_remain = true;
    fleet.lost_max = fleet.micro.readings.size() - kWithinRing;
  }
  cluster.random().below(2) == 0 ? cluster.restore(0, backup) : cluster.reflash(0);
  if (cluster.random().below(2) == 0) cluster.bus().forget_retained();
  cluster.start(0);
  cluster.bus().set_faults(fleet.micro.name(),
                           {.loss = cluster.random().unit() / 3, .delay_min = 20ms});
  fleet.run_for(12min);
  cluster.bus().set_faults(fleet.micro.name(), cluster.options().link);
  return fleet.settle();
}

// Replaces the flash. The readings of the last send interval may vanish with it.
void write_image(MicroFleet& fleet, const Bytes& image) {
  MicroNode& micro = fleet.micro;
  micro.power_off();
  fleet.run_for(1s);
  for (Seq id = fleet.status_at(0).logs.back().complete - 1; id < micro.readings.size(); ++id)
    fleet.erased.insert(static_cast<std::size_t>(id));
  micro.flash.bytes = image;
  micro.power_on();
}

RunResult erased_flash(const RunOptions& run) {
  MicroFleet fleet(MicroPlan(run, 1 + run.seed / 2 % 2));
  fleet.run_for(15min + some_time(fleet, 10min));
  write_image(fleet, Bytes(fleet.micro.flash.bytes.size(), 0xff));
  return fleet.settle();
}

// The image's branch is shorter or longer than the gateway's when the device connects.
RunResult old_image(const RunOptions& run) {
  MicroFleet fleet(MicroPlan(run, 1 + run.seed / 2 % 2));
  Random& random = fleet.cluster.random();
  fleet.run_for(15min + some_time(fleet, 10min));
  const Bytes image = fleet.micro.flash.bytes;
  fleet.overcounted_max = fleet.micro.readings.size();
  if (random.below(2) == 0) cut_power(fleet);
  fleet.run_for(25min);
  fleet.disconnect();
  write_image(fleet, image);
  const std::size_t offline = std::array<std::size_t, 3>{2, 100, kBeyondRing}[run.seed % 3];
  fleet.micro.append(offline);
  fleet.lost_max = fleet.overcounted_max + offline + 3;
  if (random.below(2) == 0) fleet.micro.flash.cut_after(random.below(12));
  fleet.reconnect();
  fleet.run_for(2s);
  return fleet.settle();
}

// Readings up to the revocation stay and reach a late gateway. Later ones get no Ack.
RunResult revocation(const RunOptions& run) {
  MicroFleet fleet(MicroPlan(run, 2));
  fleet.cluster.crash(1);
  fleet.run_for(25min + 7s);
  fleet.micro.samples = false;
  fleet.run_for(11min);
  Revoke ends{fleet.micro.id(), {}};
  for (const auto& log : fleet.status_at(0).logs)
    ends.ends.push_back({log.log.epoch, log.log.track, log.proven, log.proven_hash});
  const std::size_t valid = fleet.micro.readings.size();
  fleet.revoked = true;
  revoke(fleet.cluster, {ends});
  fleet.cluster.start(1);
  fleet.run_for(1s);
  fleet.micro.append(20);
  fleet.micro.flush();
  fleet.run_for(1h);
  fleet.micro.traffic = {};
  fleet.run_for(1h);
  for (const std::size_t gateway : {0U, 1U}) {
    const auto status = fleet.status_at(gateway);
    fleet.expect(status.revoked, "a gateway does not know the revocation");
    fleet.expect_between(status.logs.empty() ? 0 : status.logs.back().held_entries, valid, valid,
                         "readings of the revoked device");
  }
  fleet.expect(fleet.micro.status().pending >= 20, "a revoked device gets Acks");
  fleet.expect(fleet.micro.traffic.pushes.empty(), "a revoked device repeats its readings");
  fleet.expect_between(fleet.micro.traffic.sent, 1, fleet.micro.options.sleeps ? 360 : 40,
                       "messages sent");
  return finish(fleet.cluster, fleet.cluster.problems());
}

const Register kMicroScenarios[] = {
    Register({"micro_healthy", "a microcontroller without faults", healthy}),
    Register({"micro_outage", "an outage that is longer than the ring", outage}),
    Register({"micro_slow_link", "a backlog on a slow link", slow_link}),
    Register({"micro_long_delay", "answers take 4 or 8 s", long_delay}),
    Register({"micro_full_gateway", "the only gateway cannot write",
              [](const RunOptions& run) { return full_gateway(run, 1); }}),
    Register({"micro_lagging_gateway", "one of two gateways cannot write",
              [](const RunOptions& run) { return full_gateway(run, 2); }}),
    Register({"micro_fast_appender", "the ring turns within a send interval", fast_appender}),
    Register({"micro_chaos", "a faulty bus, crashes and power cuts", chaos}),
    Register({"micro_many_gaps", "a large backlog on a lossy link", many_gaps}),
    Register({"micro_restarts", "gateways and the broker restart", restarts}),
    Register({"micro_late_replicas", "a second gateway and a mirror arrive late", late_replicas}),
    Register({"micro_restored_gateway", "the gateway loses its database", restored_gateway}),
    Register({"micro_erased_flash", "the flash is erased", erased_flash}),
    Register({"micro_old_image", "an old image returns to the flash", old_image}),
    Register({"micro_revocation", "a microcontroller is revoked", revocation})};

}  // namespace
}  // namespace dunlin::simulation
