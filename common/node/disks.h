#pragma once

#include <deque>
#include <map>
#include <memory>
#include <mutex>
#include <vector>

#include "common/node/disk.h"
#include "common/node/split_write.h"
#include "common/storage/shards.h"

namespace dunlin::node {

// Runs one disk thread per database file (shard), so that the files are accessed in parallel.
// Routes each request to the shard that stores its log. A Write that spans several shards completes
// when all of them have finished. Their later replies are queued until then, to preserve commit
// order.
class Disks {
 public:
  // `reply` runs on the disk threads.
  Disks(const DiskOptions& options, std::vector<storage::LogStore> stores,
        storage::Placement placement, Verifier& verifier, Disk::Reply reply);

  void submit(replication::Output request);  // `request` is a Write, Read or ListOldest
  void stop();                               // finishes submitted requests first

  DiskState state() const;  // returns the combined state of all shards

 private:
  void write(replication::Write write);
  void on_reply(std::size_t shard, replication::Input input);
  void give_answers(std::size_t shard);
  Held together(std::size_t shard, const Held& held);

  struct Answer {
    replication::Input input;
    bool part = false;  // true for one file's part of a write to several files
  };

  storage::Placement placement_;
  Disk::Reply reply_;
  std::mutex mutex_;
  std::map<replication::Token, SplitWrite> splits_;  // unfinished writes to several files
  // For each database file, the replies that wait until an earlier write to several files is done.
  std::vector<std::deque<Answer>> answers_;
  std::vector<Held> held_;                    // each shard's last reported disk usage
  std::vector<std::unique_ptr<Disk>> disks_;  // declared last, so the disk threads stop first
};

}  // namespace dunlin::node
