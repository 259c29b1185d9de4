#pragma once

#include <any>
#include <memory>

#include "common/storage/logs/log_store.h"
#include "tests/simulation/disk/sim_disk.h"

namespace dunlin::simulation {

// The store of a simulated node: either the real store on a simulated disk, or an in-memory one for
// large fleets. storage::LogStore documents the functions.
class SimStore {
 public:
  using Contents = storage::LogStore::Contents;
  virtual ~SimStore() = default;

  virtual Result<Contents> load() = 0;
  virtual Result<std::vector<WriteOutcome>> commit(const Changes& changes) = 0;
  virtual Result<std::vector<StoredSegment>> read(const LogId& log, Interval wanted,
                                                  std::uint64_t bytes_max) = 0;
  virtual Result<std::vector<OldSegment>> oldest(const LogId& log, std::uint64_t bytes_min,
                                                 Seq from = 1) = 0;
  virtual Result<std::vector<OldSegment>> first_arrived(std::uint64_t bytes_min) = 0;
  // The in-memory store does not support tables.
  virtual Result<std::vector<OldSegment>> obsolete_segments(Role) {
    return std::vector<OldSegment>();
  }
  virtual std::string data_dir() const { return {}; }
  virtual Result<std::uint64_t> merge_step() = 0;  // the in-memory store has nothing to merge
  virtual std::vector<LogId> logs() const = 0;
  virtual std::uint64_t log_bytes(const LogId& log) const = 0;
  virtual Result<std::uint64_t> used_bytes() = 0;  // the in-memory store counts only its segments
  virtual Result<std::uint64_t> fork_count() = 0;
};

// Persists a node's data across restarts. A crash invalidates any open store, whose calls then fail
// or have no effect.
class Medium {
 public:
  virtual ~Medium() = default;
  virtual Result<std::unique_ptr<SimStore>> open(const NodeId& node, Epoch fresh_epoch,
                                                 Verifier& verifier) = 0;
  // These functions simulate crashes; see the SimDisk functions of the same names.
  virtual void kill() = 0;
  virtual void cut_power() = 0;
  virtual void cut_power_before(std::uint64_t operations) = 0;
  virtual void set_faults(const SimDisk::Faults& faults) = 0;
  // Takes a snapshot that can be restored later. No store may be open.
  virtual std::any backup() const = 0;
  virtual void restore(const std::any& backup) = 0;
  virtual void wipe() = 0;
  virtual std::uint64_t bytes_written() const = 0;
};

// Creates a medium for the real SQLite store on a simulated disk.
std::unique_ptr<Medium> make_disk_medium(std::uint64_t seed, std::optional<NodeId> authority = {});
// Creates a medium for the in-memory store.
std::unique_ptr<Medium> make_memory_medium(std::uint64_t seed,
                                           std::optional<NodeId> authority = {});

}  // namespace dunlin::simulation
