#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "common/core/replication/replica.h"
#include "common/node/disk_queue.h"
#include "tests/simulation/bus/metered_link.h"
#include "tests/simulation/keys.h"
#include "tests/simulation/readings.h"
#include "tests/simulation/store/sim_store.h"

namespace dunlin::simulation {

// The timing and faults of a simulated disk. The disk handles requests in the batches that
// node::DiskQueue forms. Each batch takes a random delay plus a time for the written bytes.
struct DiskModel {
  Duration delay_min{200};
  Duration delay_max{3000};
  Duration per_mebibyte{0};  // time to write a MiB of segments
  double write_fails = 0;    // probability that a write fails and stores nothing
  double write_unsure = 0;   // probability that a write succeeds but reports an error
  double read_fails = 0;
  SimDisk::Faults faults = {};  // faults below SQLite; the in-memory store has none
};

inline constexpr UtcMicros kSimulationStart = 1'750'000'000'000'000;  // June 2025

// A device's clock.
struct ClockModel {
  bool battery = true;      // false: the clock stops without power
  bool saves_time = false;  // without a battery, it goes on from its last time instead of from 1970
  bool ntp_at_boot = true;  // with a battery, NTP has confirmed it when the node starts
  std::optional<Duration> synchronises_after = {};  // time from the boot until the clock is set
  bool by_hand = false;                             // a person sets it, and not NTP
  Duration offset{0};          // the error of a clock that is set, or has a battery
  std::int64_t drift_ppm = 0;  // drift since boot
};

struct SimNodeOptions {
  std::string name;
  std::uint64_t key = 0;
  replication::ReplicaOptions replica;
  DiskModel disk;
  ClockModel clock;
  std::uint64_t seed = 0;
  bool light = false;                  // use an in-memory store and fake signatures
  bool real_store = false;             // use SQLite even if the option `light` is set
  Duration space_every{0};             // how often the replica learns its disk usage; 0 = never
  std::size_t outputs_max = 400;       // maximum number of outputs that one step may produce
  std::optional<LinkModel> link = {};  // set for a device whose link is paid by the byte
};

// Tells the cluster about events of a node.
class SimObserver {
 public:
  virtual ~SimObserver() = default;
  virtual void on_output(std::size_t node, const replication::Output& output) = 0;
  virtual void on_committed(std::size_t node, const replication::Write& write,
                            std::span<const WriteOutcome> outcomes) = 0;
  virtual void on_opened(std::size_t node, const SimStore::Contents& contents) = 0;
  virtual void on_touched(std::size_t node) = 0;  // the node's next deadline may have changed
  virtual void on_problem(std::string what) = 0;
};

// One replica with its store and a link to the bus, driven in virtual time by one thread.
class SimNode final : private TransportEvents {
 public:
  SimNode(SimNodeOptions options, std::size_t index, std::shared_ptr<MemoryBus> bus,
          SimObserver& observer);
  ~SimNode() override;

  // Returns false if the disk fails. The cluster then tries again.
  bool start(Instant now);
  // Kills the process or cuts the power. Pending writes are either lost or stored without being
  // reported as complete. After a power cut, they may be stored partially.
  enum class Death { process, power };
  void crash(Death death = Death::process);
  // Called on a crash, so that other users of the node's disk can close their files.
  std::function<void()> on_crash = [] {};
  // Crashes the node and deletes its database. The next start begins new logs.
  void reflash();
  // These functions back up and restore the database of a stopped node.
  std::any backup();
  void restore(const std::any& backup);
  // Gives a stopped agent the last of these keys, and a name after it. Its card is a copy of the
  // cards of the other keys.
  void set_keys(std::span<const std::uint64_t> keys);
  bool up() const { return replica_ != nullptr; }

  Result<void> append(std::size_t rows_max);
  Result<void> append(Sensors::Batch batch);
  // Appends one reading, whose values are all decimals or integers. The checks at the end of the
  // run do not track this reading.
  void sample(const StreamSchema& schema, std::span<const std::int64_t> values);
  // Appends a reading that does not fit its schema. The replica must refuse it and change nothing.
  void append_invalid();
  Result<void> change(replication::Change change);
  void step(replication::Input input);
  void jump_clock(Duration by) { options_.clock.offset += by; }

  // Does everything that is due at `now`.
  void run(Instant now);
  std::optional<Instant> next_deadline() const;

  // Reads the database, whether or not the node runs.
  Result<SimStore::Contents> contents();
  SimStore* store() { return store_.get(); }
  replication::Replica& replica() { return *replica_; }
  SimNodeOptions& options() { return options_; }
  void set_disk(DiskModel disk);
  Ledger& ledger() { return ledger_; }
  Signer& key() { return *key_; }
  Nonce instance() const { return instance_; }  // identifies the node's current run
  Moment moment() const;                        // the time on the node's own clocks
  const NodeId& id() const { return key_->node(); }
  std::string client_id() const { return options_.name; }
  bool disk_idle() const { return requests_.empty() && job_.empty(); }
  std::uint64_t segments_merged() const { return merged_; }
  // The id to which the replica's heap usage is charged (scale/heap.h).
  std::size_t heap_owner() const { return index_ + 1; }
  // MQTT 5 PUBLISH packets on this node's link, including sent ones that got lost.
  struct Wire {
    std::uint64_t messages = 0;
    std::uint64_t bytes = 0;
  };
  const Wire& sent() const { return sent_; }
  const Wire& received() const { return received_; }
  // Returns the real time that the replica has used.
  std::chrono::nanoseconds busy() const { return busy_; }
  // Returns the peak size in bytes of received segments waiting to be written.
  std::size_t writing_bytes_peak() const { return writing_bytes_peak_; }

 private:
  using Request = node::DiskQueue::Request;

  void on_connected() override { step(replication::LinkUp{}); }
  void on_disconnected(const Error&) override { step(replication::LinkDown{}); }
  void on_message(std::string_view topic, ByteView payload, bool retained) override;

  Result<void> take(replication::Input input);
  void take_key();
  SystemClock system_clock() const;
  Result<void> open_store();
  void count_link();
  void carry_out();
  void send(const replication::Send& send);
  void begin_job();
  void finish_job();
  void answer(const replication::Read& read);
  void answer(const replication::ListOldest& list);
  void commit(std::vector<replication::Write> batch);
  Result<std::vector<WriteOutcome>> store_batch(const std::vector<replication::Write>& batch);
  void reopen();
  void compact();
  void report_space();
  std::size_t foreign_bytes(const replication::Write& write) const;

  SimNodeOptions options_;
  std::size_t index_;
  std::shared_ptr<MemoryBus> bus_;
  SimObserver& observer_;
  std::unique_ptr<Signer> key_;
  Nonce instance_;
  std::unique_ptr<Verifier> verifier_;
  Random random_;
  Sensors sensors_;
  Ledger ledger_;
  std::unique_ptr<Medium> medium_;

  Instant now_{};
  Instant booted_{};
  mutable NodeClock clock_;
  UtcMicros saved_time_ = kSimulationStart;  // the system clock at the last crash
  replication::Ticket last_ticket_ = 0;
  std::unique_ptr<SimStore> store_;
  std::unique_ptr<replication::Replica> replica_;
  std::unique_ptr<Transport> transport_;
  MeteredLink* metered_ = nullptr;  // the transport, if the node has a LinkModel
  std::uint64_t counted_bytes_ = 0;
  node::DiskQueue requests_;
  std::deque<Request> job_;  // the requests that the disk is working on
  Instant job_done_{};
  Instant space_at_{};
  // The number of readings that this node has committed to its own logs. Readings whose commit
  // succeeded unnoticed during a crash are added at the next start.
  std::size_t committed_readings_ = 0;
  // The entries already counted in `committed_readings_`, so that none counts twice.
  std::map<LogId, IntervalSet> counted_;
  std::uint64_t merged_ = 0;
  Wire sent_, received_;
  std::chrono::nanoseconds busy_{0};
  std::size_t writing_bytes_ = 0;
  std::size_t writing_bytes_peak_ = 0;
};

}  // namespace dunlin::simulation
