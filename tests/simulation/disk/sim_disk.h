#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "dunlin/bytes.h"

namespace dunlin::simulation {

// One file of a simulated disk. Tracks unsynced writes separately from the durable content.
//
// All open handles share this object. A crash marks it `dead` and replaces it with a new one, so
// stale handles get I/O errors and change nothing.
struct SimFile {
  // A pending write. If it has no bytes, it truncates the file to `offset`.
  struct Change {
    std::uint64_t offset = 0;
    Bytes bytes;
  };

  Bytes content;                // what programs read: the page cache
  Bytes medium;                 // what certainly survives a power failure
  std::vector<Change> pending;  // changes that are not synced yet
  bool named = false;           // the file's directory entry is durable
  bool doubtful = false;        // a sync failed, and nothing new was synced after it
  bool dead = false;

  // The file locks that SQLite's connections hold on this file.
  int shared = 0;
  const void* reserved = nullptr;
  const void* pending_lock = nullptr;
  const void* exclusive = nullptr;
  struct Shm {
    std::vector<std::unique_ptr<std::uint8_t[]>> regions;
    int shared[8] = {};
    const void* exclusive[8] = {};
    int handles = 0;
  } shm;

  void write(std::uint64_t offset, ByteView bytes);
  void truncate(std::uint64_t size);
};

// The disk of one simulated node. SQLite accesses its files in memory through a VFS, which becomes
// the default of the process. The same seed and calls give the same results. Use it from one thread
// at a time.
//
// A power failure loses unsynced writes in sectors of 512 bytes: all of them, all but the first
// ones, or a random part. As on Linux, the data of a failed sync may never reach the medium, even
// if a later sync succeeds.
//
// After a failed sync, power failures lose nothing until that file has synced new data. SQLite
// could not survive such a loss: it may checkpoint a cached WAL while the medium has an older one.
class SimDisk {
 public:
  struct Faults {
    double read_fails = 0;   // probability that a read fails; the next read then succeeds
    double write_fails = 0;  // probability that a write or a truncation fails
    double sync_fails = 0;
    std::uint64_t bytes_max = ~std::uint64_t{0};  // limit for all files together
  };
  struct Counters {
    std::uint64_t bytes_written = 0;
    std::uint64_t syncs = 0;
    std::uint64_t faults = 0;  // operations that failed on purpose
    bool operator==(const Counters&) const = default;
  };
  using Image = std::map<std::string, Bytes>;

  explicit SimDisk(std::uint64_t seed);
  ~SimDisk();
  SimDisk(const SimDisk&) = delete;
  SimDisk& operator=(const SimDisk&) = delete;

  // Returns the path under which programs open the file `name` on this disk.
  std::string path(const std::string& name) const { return prefix_ + name; }

  void set_faults(Faults faults) { faults_ = faults; }
  const Faults& faults() const { return faults_; }
  const Counters& counters() const { return counters_; }
  std::uint64_t bytes() const;

  // Kills the process but not the machine, so no write is lost.
  void kill();
  // Cuts the power.
  void cut_power();
  // Schedules a power cut after `operations` more modifying operations. From then on, every
  // operation fails until you call cut_power().
  void cut_power_before(std::uint64_t operations) { operations_left_ = operations; }

  // Copies the present content, which restore() can put back on this disk or another one. No file
  // may be open.
  Image image() const;
  void restore(const Image& image);

  // ---- for the VFS. Functions return false when the operation fails. ----

  std::shared_ptr<SimFile> find(const std::string& path) const;
  std::shared_ptr<SimFile> create(const std::string& path);
  bool remove(const std::string& path);
  bool read(const SimFile& file);
  enum class Written { done, failed, full };
  Written write(SimFile& file, std::uint64_t offset, ByteView bytes);
  bool truncate(SimFile& file, std::uint64_t size);
  bool sync(SimFile& file);
  static SimDisk* of_path(const std::string& path);

 private:
  struct Removed {
    std::string path;
    Bytes medium;
  };
  bool in_doubt() const;
  bool changes(double fails);  // counts a modifying operation; returns false if it must fail
  void survive(SimFile& file);
  void replace_all();

  std::string prefix_;
  Random random_;
  Faults faults_;
  Counters counters_;
  std::map<std::string, std::shared_ptr<SimFile>> files_;  // keyed by path
  std::vector<Removed> removed_;  // files whose deletion is not durable yet
  std::optional<std::uint64_t> operations_left_;
  std::uint64_t good_reads_ = 0;
};

}  // namespace dunlin::simulation
