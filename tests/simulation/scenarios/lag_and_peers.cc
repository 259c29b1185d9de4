// Compares what each gateway says about lag and peers with the truth, under random faults. The
// truth comes from the faults that the scenario has caused, the agents' writes and the gateways'
// disks.
#include "common/api/status/node_state.h"
#include "tests/simulation/run.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;
using replication::NodeStatus;
using replication::PeerState;

class WatchedFleet {
 public:
  explicit WatchedFleet(Cluster& cluster) : cluster_(cluster), truth_(cluster.size()) {
    cluster_.watch([this](std::size_t index, const replication::Output& output) {
      const auto* const write = std::get_if<replication::Write>(&output);
      if (write == nullptr || index < cluster_.first_agent()) return;
      for (const SegmentRecord& segment : write->segments) {
        for (Seq seq = segment.info.first; seq <= segment.info.last; ++seq)
          truth_[index].written[segment.info.log][seq] = cluster_.now();
      }
    });
  }
  ~WatchedFleet() { cluster_.watch({}); }

  // Lets the agents take a reading every ten seconds, and checks the gateways as often.
  void run_for(Duration length) {
    for (const Instant end = cluster_.now() + length; cluster_.now() < end;) {
      for (std::size_t agent = cluster_.first_agent(); agent < cluster_.size(); ++agent) {
        Truth& its = truth_[agent];
        if (!is_steady(agent) && draw(100) == 0) its.pauses = !its.pauses;
        if (cluster_.node(agent).up() && !its.pauses) (void)cluster_.node(agent).append(8);
      }
      cluster_.run_for(10s);
      look();
    }
  }

  void cause_fault() {
    const std::size_t index = draw(cluster_.size());
    changed_at_ = cluster_.now();
    if (draw(6) == 0) return restart_centre(index);
    if (truth_[index].cut_at) return repair(index);
    const std::string client = cluster_.node(index).client_id();
    truth_[index].cut_at = cluster_.now();
    if (const std::size_t kind = draw(3); kind == 0) {
      cluster_.crash(index);
    } else if (kind == 1) {
      cluster_.trace(client + " connects without rights");
      cluster_.crash(index);
      cluster_.bus().set_rights(client, false);
      cluster_.start(index);
    } else {
      cluster_.trace(client + " hangs");
      cluster_.bus().partition(client);
      // A gateway has a short keep-alive.
      if (index < cluster_.first_agent()) cluster_.bus().break_link(client);
    }
  }

  void repair(std::size_t index) {
    const std::string client = cluster_.node(index).client_id();
    cluster_.trace(client + " is repaired");
    cluster_.bus().set_rights(client, true);
    cluster_.bus().heal(client);
    cluster_.start(index);
    changed_at_ = cluster_.now();
    truth_[index].cut_at.reset();
    truth_[index].buried = false;
  }

  std::size_t draw(std::size_t below) {
    return static_cast<std::size_t>(cluster_.random().below(below));
  }
  std::string about() const { return std::to_string(lags_) + " lags were compared"; }

 private:
  struct Truth {
    std::optional<Instant> cut_at;  // since when none of its messages reach anybody
    bool buried = false;            // all gateways have reported it as away since then
    bool pauses = false;
    std::map<LogId, std::map<Seq, Instant>> written;
  };
  // The ages of an agent's oldest entries that a gateway's disk lacks.
  struct Absent {
    Duration any{}, in_gap{};
  };

  static bool is_steady(std::size_t agent) { return agent % 2 == 0; }
  static std::string text(Duration age) { return std::to_string(age / 1s) + " s"; }

  // Restarts the broker, which may forget its retained messages, and some gateways. A node may die
  // meanwhile, so that the broker keeps its Hello and publishes no will.
  void restart_centre(std::size_t victim) {
    cluster_.stop_broker_for(3s);
    if (!truth_[victim].cut_at && draw(2) == 0) {
      truth_[victim].cut_at = cluster_.now();
      cluster_.crash(victim);
    }
    for (std::size_t gateway = 0; gateway < cluster_.gateways(); ++gateway) {
      if (cluster_.node(gateway).up() && draw(3) > 0)
        cluster_.crash_for(gateway, std::chrono::seconds(draw(7)));
    }
  }

  // Reports a claim that has been false for longer than `grace`.
  void expect(bool holds, const std::string& claim, Duration grace,
              const std::string& detail = "") {
    if (holds) return;
    const auto before = wrong_before_.find(claim);
    const Instant since = before == wrong_before_.end() ? cluster_.now() : before->second;
    wrong_[claim] = since;
    if (cluster_.now() >= since + grace) cluster_.on_problem(claim + detail);
  }

  void look() {
    wrong_before_ = std::exchange(wrong_, {});
    std::vector<bool> away(cluster_.size(), true);
    for (std::size_t gateway = 0; gateway < cluster_.gateways(); ++gateway) {
      SimNode& node = cluster_.node(gateway);
      if (!node.up()) continue;
      node.run(cluster_.now());
      const std::vector<NodeStatus> all = node.replica().status(node.moment());
      const std::vector<LogState> stored = node.contents()->logs;
      for (std::size_t other = 0; other < cluster_.size(); ++other) {
        if (other == gateway) continue;
        const std::string who = node.client_id() + " on " + cluster_.node(other).client_id() + ": ";
        const auto said = std::ranges::find(all, cluster_.node(other).id(), &NodeStatus::node);
        expect(said != all.end(), who + "not counted", 30s);
        if (said == all.end()) continue;
        away[other] = away[other] && api::is_away(*said);
        check_presence(who, gateway, other, *said);
        if (other >= cluster_.first_agent())
          check_lag(who, gateway, other, api::lag_of(*said, node.moment()), absent(other, stored));
      }
    }
    for (std::size_t index = 0; index < cluster_.size(); ++index)
      truth_[index].buried = truth_[index].cut_at && (truth_[index].buried || away[index]);
  }

  // Returns `down` for any node that should count as away.
  PeerState true_state(std::size_t gateway, std::size_t other) {
    if (truth_[gateway].cut_at || truth_[other].cut_at) return PeerState::down;
    if (other < cluster_.first_agent() || cluster_.serves(gateway, other)) return PeerState::up;
    for (std::size_t each = 0; each < cluster_.gateways(); ++each) {
      if (!truth_[each].cut_at && cluster_.serves(each, other)) return PeerState::remote;
    }
    return PeerState::down;
  }

  void check_presence(const std::string& who, std::size_t gateway, std::size_t other,
                      const NodeStatus& said) {
    const Truth& its = truth_[other];
    const replication::ReplicaOptions& options = cluster_.node(other).options().replica;
    expect(said.role == options.role, who + "wrong role", 30s);
    expect(said.role == Role::gateway || said.cell == options.cells.front(), who + "wrong cell",
           30s);
    expect(said.last_seen != 0, who + "never seen", 30s);
    const PeerState state = true_state(gateway, other);
    if (state == PeerState::down) {
      expect(api::is_away(said), who + "counts as alive", its.buried ? 0min : 12min);
    } else {
      const bool talks =
          state == PeerState::up && other >= cluster_.first_agent() && is_steady(other);
      expect(said.state == state, who + "has not joined", talks ? 90s : 630s);
    }
    const Duration silence(cluster_.node(gateway).moment().utc - said.last_seen);
    expect(!its.cut_at || silence + 1s >= cluster_.now() - *its.cut_at, who + "seen while away",
           0s);
  }

  Absent absent(std::size_t agent, const std::vector<LogState>& stored) const {
    Absent ages;
    for (const auto& [log, written] : truth_[agent].written) {
      const auto state = std::ranges::find(stored, log, &LogState::id);
      const Seq oldest = state == stored.end() ? 1 : state->held().first_absent(1);
      if (!written.contains(oldest)) continue;
      const Duration age = cluster_.now() - written.at(oldest);
      ages.any = std::max(ages.any, age);
      if (state != stored.end() && state->head() > oldest) ages.in_gap = std::max(ages.in_gap, age);
    }
    return ages;
  }

  void check_lag(const std::string& who, std::size_t gateway, std::size_t agent,
                 const api::Lag& lag, Absent ages) {
    const std::string figures = ": lag " + text(lag.age) + ", staleness " + text(lag.staleness) +
                                ", gap " + text(ages.in_gap) + ", absent " + text(ages.any);
    lags_ += ages.in_gap > 1min ? 1U : 0U;
    expect(lag.age + 15s >= ages.in_gap, who + "lag too low", 0s, figures);
    expect(lag.staleness + 15s >= ages.any, who + "staleness too low",
           is_steady(agent) ? 30s : 330s, figures);
    expect(ages.any > 0s || lag.age == 0s, who + "lag without a cause", 0s, figures);
    if (true_state(gateway, agent) == PeerState::down) return;
    // The holder of the entries has to tell their age first, over its slow link.
    expect(lag.staleness <= ages.any + 30s || cluster_.now() < changed_at_ + 1min, who + "too high",
           10min, figures);
  }

  Cluster& cluster_;
  std::vector<Truth> truth_;
  Instant changed_at_{};
  std::map<std::string, Instant> wrong_, wrong_before_;
  std::size_t lags_ = 0;
};

RunResult lag_and_peers(const RunOptions& options) {
  Random random(options.seed ^ 0x1a6);
  ClusterOptions fleet;
  fleet.seed = options.seed;
  fleet.trace = options.trace;
  fleet.light = true;
  fleet.gateways = 1 + (options.seed + 1) % 3;
  fleet.agents = 6;
  fleet.cell_size = 2;
  fleet.gateways_per_cell = 1 + random.below(fleet.gateways);
  fleet.pacing.catch_up_bytes_per_second = 400;
  Cluster cluster(fleet);
  if (options.seed % 2 == 0) cluster.bus().hide_retained_from_wildcards();
  for (std::size_t agent = cluster.first_agent(); agent < cluster.size(); ++agent)
    cluster.node(agent).options().clock = {};
  WatchedFleet watched(cluster);
  watched.run_for(2min);
  for (int fault = 0; fault < 40; ++fault) {
    watched.cause_fault();
    watched.run_for(std::chrono::seconds(10 + watched.draw(watched.draw(3) == 0 ? 900 : 60)));
  }
  for (std::size_t index = 0; index < cluster.size(); ++index) watched.repair(index);
  watched.run_for(15min);
  return finish(cluster, settle(cluster, {.settles_within = 2h}), watched.about());
}

const Register kLagAndPeers{
    {"lag_and_peers", "gateways report true lags and peers under random faults", lag_and_peers}};

}  // namespace
}  // namespace dunlin::simulation
