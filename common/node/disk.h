#pragma once

#include <sys/types.h>

#include <condition_variable>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <mutex>
#include <optional>
#include <set>
#include <thread>
#include <variant>

#include "common/base/os/stop_event.h"
#include "common/base/telemetry/rate_limit.h"
#include "common/node/disk_queue.h"
#include "common/node/node_view.h"
#include "common/storage/logs/log_store.h"

namespace dunlin::node {

// The reason of the error `backpressure` while a gateway's writes wait for max_bytes to make room.
inline constexpr char kWriteStall[] = "write_stall";

class Quotas;

struct DiskOptions {
  NodeId node;
  Role role = Role::agent;
  // For gateways: the database stops growing when the free disk space falls to this many bytes.
  std::uint64_t free_min = 0;
  // For peers: with less free space, each new reading takes the place of the oldest one.
  std::uint64_t drop_below = 0;
  // For agents: a gateway has to acknowledge changes of tables before a snapshot may replace them.
  bool has_broker = true;
  // The size limit of the database (0 = none), and the age limits of some tracks. A gateway's Disk
  // does not delete by them. Its compactor does that, and the Disk stalls writes meanwhile.
  std::uint64_t retain_bytes = 0;
  std::map<Track, Duration> retain_age;
  // For agents and peers: the file returns to this size if it has grown beyond it; 0 = none.
  std::uint64_t size_limit = 0;
  // Whether that limit is the default one; see StorageUsed::free_beyond_limit.
  bool stretches = false;
  std::uint64_t check_bytes = 512 * 1024;  // bytes written between two checks of the space
  std::set<NodeId> former_nodes = {};      // their readings count as the node's own
  std::shared_ptr<Quotas> quotas = {};     // the node sets them; only a gateway charges them
};

// Runs the I/O of one LogStore on a dedicated thread, so that no other thread blocks on fsync.
// DiskQueue orders the requests, and consecutive writes share a commit. The thread also merges the
// segments of the store incrementally, when idle or when more than 64 logs need it. A merge delays
// a request by at most one step: a few milliseconds plus a commit.
class Disk {
 public:
  // Receives the result of a request. It runs on the disk thread.
  using Reply = std::function<void(replication::Input)>;

  Disk(DiskOptions options, storage::LogStore store, Verifier& verifier, Reply reply);
  ~Disk();

  void submit(replication::Output request);  // `request` is a Write, Read or ListOldest
  void stop();                               // finishes submitted requests first
  // Lets requests wait while `held` is true, so that the writes among them share a commit.
  void hold(bool held);
  // Passes a Flush to the Reply after `delay`, or else once the running round has ended. What the
  // Reply submits then joins the next round. A later call replaces the time of an earlier one.
  void flush_after(Duration delay);

  // Runs `task` on the disk thread between two rounds of requests, and waits for it. Returns
  // `closed` after stop(). A task that `grows` the file gets `storage_full` when a write would.
  using Task = std::function<Result<void>(storage::LogStore&)>;
  Result<void> use_store(const Task& task, bool grows);
  // Runs `task` like use_store(), but does not wait. Drops it after stop().
  void post(std::function<void()> task);

  // Asks whether a client of a gateway may append now. Returns the errors of use_store(), and
  // `backpressure` with the reason kWriteStall.
  Result<void> admit_client();
  // Returns whether the last measurement leaves ample room for a small request. Never blocks.
  bool has_ample_room() const;

  // Asks the replica to release segments that history has taken in, and does not wait for that.
  Result<void> truncate(std::vector<OldSegment> segments);

  // Tells a peer's disk which of its own readings it may drop although the limit can stretch.
  void set_confirmed(std::map<LogId, IntervalSet> confirmed);

  DiskState state() const;
  const DiskOptions& options() const { return options_; }

 private:
  void run();
  bool await_work(std::unique_lock<std::mutex>& lock);
  bool is_ample(std::uint64_t free) const;
  void handle(std::deque<DiskQueue::Request> round);
  void write(std::vector<replication::Write> batch);
  Result<std::vector<WriteOutcome>> commit(const std::vector<replication::Write>& batch);
  Result<bool> has_room();
  Result<void> check_stall();
  Result<void> admit(const replication::Write& item);
  Result<replication::StorageUsed> measure();
  Duration arrival_spacing() const;
  void reopen_after(const Error& error);
  void check_place() const;
  void check_space(bool force);
  void merge_segments();
  void run_task();
  void retire(const replication::StorageUsed& used, std::uint64_t written);
  Result<std::vector<OldSegment>> oldest_of_group(const replication::StorageUsed& used,
                                                  std::uint64_t written);
  void shrink(const replication::StorageUsed& used);
  void reconsider();

  DiskOptions options_;
  storage::LogStore::Options file_;
  FileDescriptor folder_;
  std::optional<ino_t> inode_;  // inode of the open file
  std::optional<storage::LogStore> store_;
  Verifier& verifier_;
  Reply reply_;
  Epoch epoch_;  // identifies the logs to which this node currently appends
  // The id (epoch) of the new set of logs that this node last tried to switch to. We remember it
  // because a commit that reported failure may still have reached the disk.
  std::optional<Epoch> next_epoch_;
  bool last_write_ok_ = true;
  bool full_ = false;   // a write did not fit, and no room has been made since
  bool tight_ = false;  // room is scarce or being freed, so the next check comes soon
  RateLimit warnings_;
  std::size_t logs_ = 0;  // as of the last check of the space
  std::uint64_t written_since_check_ = 0;
  std::chrono::steady_clock::time_point checked_at_{};
  std::chrono::steady_clock::time_point merge_at_{};
  std::set<std::int64_t> reconsidered_;  // quarantined segments already resubmitted
  std::chrono::steady_clock::time_point reconsider_at_{};

  mutable std::mutex mutex_;
  std::condition_variable wake_;
  DiskQueue requests_;
  std::deque<std::packaged_task<Result<void>()>> tasks_;
  bool stopping_ = false, held_ = false;
  std::optional<std::chrono::steady_clock::time_point> flush_at_;
  DiskState state_;
  std::map<LogId, IntervalSet> confirmed_;
  std::thread thread_;
};

// Returns the pause after a merge step that took `step`:
//   max(min(40 * step, 1 s), 4 * step) / logs_due
// Long pauses leave the disk to other work. They shrink when many logs wait for a merge, so that
// a large gateway keeps up.
Duration merge_rest(Duration step, std::size_t logs_due);

}  // namespace dunlin::node
