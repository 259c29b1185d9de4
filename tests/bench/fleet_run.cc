#include "tests/bench/fleet_run.h"

#include <signal.h>

#include <chrono>
#include <functional>
#include <memory>
#include <optional>
#include <thread>

#include "tests/bench/fleet.h"
#include "tests/bench/live.h"
#include "tests/bench/replicate.h"
#include "tests/support/broker_nodes.h"
#include "tests/support/eventually.h"

namespace dunlin::bench {

namespace {

using std::chrono::milliseconds;
using test::Member;

constexpr std::uint64_t kReadingsPerSecond = 10;
constexpr std::uint64_t kStartSeconds = 10;  // upper limit for the start of the fleet
constexpr auto kTimeLimit = std::chrono::minutes(5);
constexpr std::size_t kNodes = 3;
// The target for the time until new readings arrive again after a gateway fails, in seconds.
constexpr double kForwarderBound = 5;
// A reading with a lower latency never counts as late, because a busy machine alone can cause such
// a delay.
constexpr double kLateMs = 250;
constexpr const char* kStream = "greenhouse_model";

double now_seconds() {
  return std::chrono::duration<double>(std::chrono::system_clock::now().time_since_epoch()).count();
}

std::string mode_name(const FleetOptions& options) {
  switch (options.broker) {
    case BrokerKind::bridge:
      return "bridge";
    case BrokerKind::nats:
      return "nats";
    case BrokerKind::mosquitto:
      break;
  }
  return options.tls ? "mosquitto_tls" : "mosquitto";
}

class FleetRun {
 public:
  explicit FleetRun(const FleetOptions& options) : options_(options) {}

  Result<std::vector<Figure>> run() {
    DUNLIN_TRY(start_broker());
    add_members();
    DUNLIN_TRY(fleet_->start());
    // The fleet has started when every gateway has a reading of every agent.
    const auto agents = static_cast<std::int64_t>(options_.agents);
    const bool begun = everywhere(
        [&](const Member& gateway) { return count(gateway, "count(DISTINCT node)") == agents; });
    if (!begun) return {Errc::timeout, "not every gateway received readings of every agent"};
    std::this_thread::sleep_for(std::chrono::seconds(1));
    const Outage calm{now_seconds(), now_seconds() + static_cast<double>(options_.seconds)};
    sleep_until(calm.ended);
    for (Loss& loss : losses_) DUNLIN_TRY(suffer(loss));
    DUNLIN_TRY(come_to_rest());
    return report(calm);
  }

 private:
  struct Loss {
    std::string name;
    std::function<void()> lose;
    std::function<Result<void>()> heal;
    double heal_after = 0;                    // seconds until the failure is repaired
    std::optional<std::size_t> gateway = {};  // index of the gateway that fails, if any
    Outage outage = {};
  };

  Result<void> start_broker() {
    if (options_.broker == BrokerKind::mosquitto) {
      DUNLIN_ASSIGN(fleet_, start_fleet(options_.tls));
      return {};
    }
    DUNLIN_ASSIGN(nodes_, options_.broker == BrokerKind::nats ? test::cluster_nats(kNodes)
                                                              : test::bridge_mosquittos(kNodes));
    fleet_ = std::make_unique<test::Fleet>(nodes_->urls());
    return {};
  }

  void add_members() {
    const std::string protocol =
        options_.broker == BrokerKind::nats ? "protocol = 4\nqos = 0\n" : "";
    std::vector<std::string> cells;
    for (std::size_t i = 0; i < options_.cells; ++i) cells.push_back("cell-" + std::to_string(i));
    const std::size_t middle = options_.gateways / 2;
    for (std::size_t i = 0; i < options_.gateways; ++i) {
      const std::size_t one = (i < middle ? i : i - 1) % cells.size();
      fleet_->add_gateway({.name = "gateway-" + std::to_string(i),
                           .cells = i == middle ? cells : std::vector<std::string>{cells[one]},
                           .broker_keys = protocol,
                           .environment = {"DUNLIN_LOG__LEVEL=debug"}});
    }
    const double seconds = static_cast<double>(options_.seconds);
    losses_.push_back(gateway_loss("forwarder_killed", middle, SIGKILL));
    if (options_.kill_broker && !nodes_) {
      losses_.push_back({"broker_killed", [this] { fleet_->broker().kill(); },
                         [this] { return fleet_->broker().restart(); }});
    } else if (options_.kill_broker) {
      losses_.push_back(node_loss("node_killed", kNodes - 1, seconds / 2));
      if (options_.broker == BrokerKind::bridge) losses_.push_back(node_loss("hub_killed", 0, 0));
    }
    // Suspend the forwarding gateway last. When it resumes, it catches up on all readings that it
    // missed, which would distort later measurements.
    losses_.push_back(gateway_loss("forwarder_hung", middle, SIGSTOP));
    const std::uint64_t readings =
        (kStartSeconds + options_.seconds * (1 + 2 * losses_.size())) * kReadingsPerSecond;
    for (std::size_t i = 0; i < options_.agents; ++i) {
      fleet_->add_agent("agent-" + std::to_string(i),
                        {.cells = {cells[i % cells.size()]},
                         .broker_keys = protocol,
                         .track_keys = "flush_readings = 1\n",
                         .more = "[[input]]\ntype = \"model\"\nstream = \"" + std::string(kStream) +
                                 "\"\nseed = " + std::to_string(i) + "\nspeed = 1\nperiod = \"" +
                                 std::to_string(1000 / kReadingsPerSecond) +
                                 "ms\"\nreadings = " + std::to_string(readings) + "\n"});
    }
  }
  Loss gateway_loss(const std::string& name, std::size_t which, int signal) {
    Member& gateway = *fleet_->gateways()[which];
    const auto heal = [&gateway, signal]() -> Result<void> {
      if (signal == SIGKILL) return gateway.start();
      gateway.process().kill(SIGCONT);
      return {};
    };
    return {name, [&gateway, signal] { gateway.process().kill(signal); }, heal,
            static_cast<double>(options_.seconds), which};
  }
  Loss node_loss(const std::string& name, std::size_t node, double heal_after) {
    return {name, [this, node] { nodes_->kill(node); },
            [this, node] { return nodes_->restart(node); }, heal_after};
  }

  static void sleep_until(double at) {
    std::this_thread::sleep_for(std::chrono::duration<double>(at - now_seconds()));
  }
  Result<void> suffer(Loss& loss) const {
    const auto seconds = static_cast<double>(options_.seconds);
    loss.outage.begun = now_seconds();
    loss.outage.ended = loss.outage.begun + seconds;
    loss.lose();
    sleep_until(loss.outage.begun + loss.heal_after);
    DUNLIN_TRY(loss.heal());
    sleep_until(loss.outage.ended + seconds);
    return {};
  }

  // Waits until the predicate holds for every gateway. Returns false after a timeout.
  template <typename Predicate>
  bool everywhere(Predicate predicate) const {
    for (const auto& gateway : fleet_->gateways()) {
      if (!test::eventually([&] { return predicate(*gateway); }, kTimeLimit)) return false;
    }
    return true;
  }
  static std::int64_t count(const Member& member, const std::string& what) {
    return member.sql_integer("SELECT " + what + " FROM stream_" + kStream);
  }
  // Waits until the agents have made all readings and every gateway has had time to get them.
  Result<void> come_to_rest() {
    for (const auto& agent : fleet_->agents()) {
      if (!test::eventually([&] { return !agent->events("input_ended").empty(); }, kTimeLimit))
        return {Errc::timeout, agent->name() + " did not finish its readings"};
    }
    readings_ = 0;
    for (const auto& agent : fleet_->agents()) readings_ += count(*agent, "count(*)");
    (void)everywhere([&](const Member& gateway) { return distinct(gateway) >= readings_; });
    return {};
  }
  // Counts a gateway's readings without duplicates. Node and timestamp identify a reading, because
  // no agent makes two in the same microsecond.
  static std::int64_t distinct(const Member& gateway) {
    return count(gateway, "count(DISTINCT node || time)");
  }

  void add(const std::string& name, double value, const std::string& unit,
           std::optional<double> bound = {}) {
    figures_.push_back({.figure = name,
                        .value = value,
                        .unit = unit,
                        .system = "dunlin",
                        .mode = mode_name(options_),
                        .batch = 1,
                        .dataset = "greenhouse",
                        .bound = bound});
  }
  // Adds p50 and p99 of the readings that were appended in this period.
  void add_latency(const std::string& name, const std::vector<Arrival>& all, Outage between) {
    for (const bool beyond : {false, true}) {
      std::vector<double> values;
      for (const Arrival& each : all) {
        if (each.beyond == beyond && each.appended >= between.begun &&
            each.appended < between.ended)
          values.push_back(each.milliseconds());
      }
      if (values.empty()) continue;
      const std::string where = beyond ? "beyond" : "home";
      add(name + "_latency_p50_" + where, percentile(values, 50), "ms");
      add(name + "_latency_p99_" + where, percentile(values, 99), "ms");
    }
  }

  Result<std::vector<Figure>> report(Outage calm) {
    DUNLIN_ASSIGN(const std::vector<Arrival> all, arrivals(*fleet_, kStream));
    add_latency("calm", all, calm);
    std::vector<double> before;
    for (const Arrival& each : all) {
      if (each.appended >= calm.begun && each.appended < calm.ended)
        before.push_back(each.milliseconds());
    }
    if (before.empty()) return {Errc::not_found, "too few readings"};
    const double limit = std::max(kLateMs, 3 * percentile(before, 99));
    for (const Loss& loss : losses_) {
      std::vector<Arrival> others = all;
      std::erase_if(others, [&](const Arrival& each) { return each.gateway == loss.gateway; });
      // If the failed node is the gateway that forwards between cells (groups of agents), evaluate
      // only the readings that travel between cells. The failure does not affect the others.
      std::vector<Arrival> concerned = others;
      if (loss.gateway) std::erase_if(concerned, [](const Arrival& each) { return !each.beyond; });
      const Recovery took = recovery(concerned, loss.outage, limit);
      const auto bound = loss.gateway ? std::optional(kForwarderBound) : std::nullopt;
      add(loss.name + "_seconds_until_live", took.live, "s", bound);
      add(loss.name + "_seconds_until_complete", took.complete, "s");
      const Outage after{loss.outage.ended,
                         loss.outage.ended + static_cast<double>(options_.seconds)};
      if (loss.gateway)
        add(loss.name + "_seconds_until_live_after_its_return",
            recovery(concerned, after, limit).live, "s");
      add_latency("after_" + loss.name, others, after);
    }
    std::int64_t lost = 0, doubled = 0;
    for (const auto& gateway : fleet_->gateways()) {
      const std::int64_t here = distinct(*gateway);
      lost += std::max<std::int64_t>(0, readings_ - here);
      doubled += count(*gateway, "count(*)") - here;
    }
    add("readings", static_cast<double>(readings_), "1");
    add("lost_readings", static_cast<double>(lost), "1", 0.0);
    add("doubled_readings", static_cast<double>(doubled), "1", 0.0);
    return figures_;
  }

  const FleetOptions options_;
  std::unique_ptr<test::BrokerNodes> nodes_;  // null if the fleet has a single mosquitto
  std::unique_ptr<test::Fleet> fleet_;
  std::vector<Loss> losses_;
  std::int64_t readings_ = 0;  // readings made by all agents
  std::vector<Figure> figures_;
};

}  // namespace

Result<std::vector<Figure>> run_fleet(const FleetOptions& options) {
  return FleetRun(options).run();
}

}  // namespace dunlin::bench
