#pragma once

#include <functional>
#include <map>
#include <memory>
#include <queue>
#include <set>
#include <string>
#include <vector>

#include "tests/simulation/audit.h"
#include "tests/simulation/sim_node.h"

namespace dunlin::simulation {

struct ClusterOptions {
  std::uint64_t seed = 1;
  std::size_t agents = 4;
  std::size_t gateways = 1;
  // Makes the gateways peers of a group without agents. They take readings, and the bus is a mesh
  // whose links keep the order of messages.
  bool group = false;
  // The number of agents in each cell (group of nodes), or 0 to put all agents in one cell. The
  // cells are named "cell-1", "cell-2" and so on.
  std::size_t cell_size = 0;
  // How many gateways serve each cell (group of nodes), assigned round-robin. With 0, all gateways
  // serve all cells.
  std::size_t gateways_per_cell = 0;
  // Returns which logs the agent with this index replicates.
  std::function<replication::Interest(std::size_t agent)> interest = {};
  Faults link{.loss = 0,
              .duplicate = 0,
              .delay_min = std::chrono::milliseconds(1),
              .delay_max = std::chrono::milliseconds(20)};
  DiskModel agent_disk;
  DiskModel gateway_disk;
  replication::OriginOptions origin;        // applies to agents
  replication::UplinkOptions uplink = {};   // applies to agents
  replication::ReceiverOptions receiver;    // applies to gateways
  LinkOptions pacing = {};                  // applies to agents
  std::optional<LinkModel> paid_link = {};  // each agent gets such a link
  bool light = false;        // use in-memory stores and fake signatures, for large or long runs
  bool real_stores = false;  // always use SQLite; replicated tables need it
  bool clocks = false;       // clocks that drift and jump, or start in 1970
  Duration space_every{0};   // how often agents measure their free space; 0 = never
  // The probability that a gateway crashes right after it reports which entries it has stored.
  double crash_after_ack = 0;
  std::function<void(const std::string& line)> trace = {};
};

// Simulates agents and gateways on an in-memory broker, in virtual time, reproducibly from one
// seed. problems() lists violated invariants (see Audit), overfull queues and nodes that busy-loop.
class Cluster final : private SimObserver {
 public:
  explicit Cluster(ClusterOptions options);
  ~Cluster() override;

  // Index of the first gateway; agents follow the gateways.
  static constexpr std::size_t kGateway = 0;
  std::size_t size() const { return nodes_.size(); }
  std::size_t gateways() const { return options_.gateways; }
  std::size_t first_agent() const { return options_.gateways; }
  // Returns the index of the first node that takes readings.
  std::size_t first_device() const { return options_.group ? 0 : first_agent(); }
  SimNode& node(std::size_t index) { return *nodes_[index]; }
  SimNode& gateway() { return node(kGateway); }
  // Returns whether the gateway serves the agent's cell (group of nodes).
  bool serves(std::size_t gateway, std::size_t agent);
  // Returns the gateways and other agents that replicate this agent's logs.
  std::vector<std::size_t> mirrors_of(std::size_t agent);
  const ClusterOptions& options() const { return options_; }
  MemoryBus& bus() { return *bus_; }
  Random& random() { return random_; }
  Audit& audit() { return audit_; }
  Instant now() const { return now_; }
  // Returns the simulated hours summed over all nodes, including downtime.
  double node_hours() const;

  void at(Instant when, std::function<void()> task);
  void after(Duration delay, std::function<void()> task) { at(now_ + delay, std::move(task)); }
  void run_for(Duration length);
  // Runs until `holds` returns true, and checks it every virtual second. Returns false after
  // `limit`.
  bool run_until(const std::function<bool()>& holds, Duration limit);

  // Starts a node. After a disk error, retries every second.
  void start(std::size_t index);
  void crash(std::size_t index, SimNode::Death death = SimNode::Death::process);
  void reflash(std::size_t index);
  void restore(std::size_t index, const std::any& backup);
  // Adds and starts an agent with the key and the database of another one, which must be down.
  std::size_t clone(std::size_t index);
  // Kills a node and excludes it from convergence checks.
  void abandon(std::size_t index);
  // Includes a node in the convergence checks again after it was abandoned.
  void bring_back(std::size_t index);
  bool gone(std::size_t index) const { return gone_.contains(index); }
  void crash_for(std::size_t index, Duration away, SimNode::Death = SimNode::Death::process);
  // Drops all traffic on a node's link for `length`, then disconnects it, like a keep-alive
  // timeout.
  void partition_for(std::size_t index, Duration length);
  void stop_broker_for(Duration length);

  // Makes every agent append readings for `length`, at random intervals that average `mean`.
  void append_randomly(Duration mean, std::size_t rows_max, Duration length);
  // Settings for random faults: crashes, power failures, partitions, broken links and broker
  // restarts.
  struct Chaos {
    Duration mean{std::chrono::seconds(4)};
    Duration away_max{std::chrono::seconds(10)};
    bool crash_agents = true;
    bool crash_gateways = true;
    bool reflash = false;
  };
  void cause_chaos(Chaos chaos, Duration length);
  // Ends all faults and starts all nodes.
  void heal();

  void inject(const std::string& topic, ByteView payload, bool retain = false);
  using Watch = std::function<void(std::size_t node, const replication::Output&)>;
  void watch(Watch watch) { watch_ = std::move(watch); }
  void trace(const std::string& line);

  // Returns how many messages of the type `name` a node has sent.
  std::uint64_t sent(std::size_t node, const std::string& name) const {
    return audit_.sent_messages(node, name);
  }
  std::uint64_t transcript() const { return transcript_; }  // a hash of the replicas' outputs
  std::uint64_t mishaps() const { return mishaps_; }        // number of injected faults
  const std::vector<std::string>& problems() const { return problems_; }
  void on_problem(std::string what) override;

 private:
  struct Task {
    Instant when;
    std::uint64_t order;
    std::function<void()> run;
    bool operator>(const Task& other) const {
      return when != other.when ? when > other.when : order > other.order;
    }
  };

  void make_node(std::size_t index, std::uint64_t key);
  std::vector<std::string> cells_of(std::size_t index, std::uint64_t key) const;
  Audit::Party party(std::size_t index);
  void on_output(std::size_t node, const replication::Output& output) override;
  void on_committed(std::size_t node, const replication::Write& write,
                    std::span<const WriteOutcome> outcomes) override;
  void on_opened(std::size_t node, const SimStore::Contents& contents) override;
  void on_touched(std::size_t node) override { touched_.push_back(node); }
  void next_append(std::size_t index, Duration mean, std::size_t rows_max, Instant end);
  void next_mishap(Chaos chaos, Instant end);
  void cause_mishap(const Chaos& chaos);
  void refresh_wakes();
  std::optional<Instant> next_event();
  void run_events(Instant at);

  ClusterOptions options_;
  Random random_;
  std::shared_ptr<MemoryBus> bus_;
  Audit audit_;
  std::vector<std::unique_ptr<SimNode>> nodes_;
  std::unique_ptr<MemoryTransport> intruder_;
  Instant now_{};
  std::uint64_t tasks_made_ = 0;
  std::priority_queue<Task, std::vector<Task>, std::greater<>> tasks_;
  std::set<std::pair<Instant, std::size_t>> wakes_;  // when each node must run next
  std::vector<std::optional<Instant>> wake_of_;
  std::vector<std::size_t> touched_;
  std::set<std::size_t> gone_;
  Watch watch_;
  std::uint64_t transcript_ = 0;
  std::uint64_t mishaps_ = 0;
  std::vector<std::string> problems_;
};

}  // namespace dunlin::simulation
