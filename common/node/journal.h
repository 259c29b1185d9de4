#pragma once

#include <atomic>
#include <map>
#include <optional>
#include <string>
#include <unordered_map>

#include "common/core/replication/io.h"
#include "common/storage/logs/mapped_records.h"
#include "common/storage/repair/contents.h"

namespace dunlin::node {

struct JournalOptions {
  std::size_t bytes_max = 4 << 20;  // of the file
  // Whether to replay a journal that was copied here. Its original may have sent the same readings
  // to other nodes, so only a node that runs alone may do so.
  bool replays_copies = false;
};

// Keeps appended rows in a mapped file until a commit has stored them, so that they survive the end
// of the process (docs/internals/replication.md, "The journal"). For one thread at a time.
//
// Each row has a number. Before a commit, the journal notes what the node's own logs will look like
// afterwards, and which rows they will still lack. The next start finds the note that fits its
// logs. So the journal adds nothing to a commit, and a journal that fits no longer replays nothing.
class Journal {
 public:
  // Opens the journal of `node`, whose database has `contents`. Fills `replay` with the appends
  // that the database lacks; they stay in the journal until a commit has them. Also adds their
  // boots to `contents.unanchored`. Returns `unsupported` for the file of a later release. After
  // any other trouble with the file, add() returns false.
  static Result<std::unique_ptr<Journal>> open(std::string path, JournalOptions options,
                                               const NodeId& node, storage::Contents& contents,
                                               std::vector<replication::Append>& replay);

  // Returns a number that stays the same, also through restarts, until the journal loses a row or
  // is copied. Thread-safe.
  std::uint64_t id() const { return id_; }

  // Returns the value for Append::first_row of the next append.
  Seq next_row() const { return next_row_; }
  // Keeps an append that the replica has taken. Call it before on_write() of any later output.
  // Returns false if there is no room; the rows are then safe only after their commit.
  [[nodiscard]] bool add(const replication::Append& append, std::uint64_t boot);
  // Says that the replica has refused a replayed append. If it lacked room, the next start tries
  // again.
  void refused(const replication::Append& append, const Error& error);

  // Call these for every write: before the disk gets it, and before the replica gets the result.
  void on_write(const replication::Write& write);
  void on_write_finished(const replication::WriteFinished& finished);

  // Replaces an empty journal with a new file. A backup that is copied over it then shows as a
  // copy.
  void close();

 private:
  // The state of the logs with the node's readings.
  struct OwnLogs {
    Epoch epoch;
    bool begun = false;  // the epoch has an entry; until then, each start draws another one
    std::map<Track, std::uint64_t> heads = {};

    void advance(Track track, const Hash& head);
    std::uint64_t fingerprint(const NodeId& node) const;
  };
  struct Commit {
    replication::Token token = 0;
    OwnLogs logs;
    IntervalSet rows;
  };

  Journal(std::string path, JournalOptions options, const NodeId& node);
  Result<void> open_file();
  Result<std::vector<replication::Append>> recover();
  Bytes checkpoint(const OwnLogs& logs, const IntervalSet& stored) const;
  bool compact();

  const std::string path_;
  const JournalOptions options_;
  const NodeId node_;
  std::optional<storage::MappedRecords> file_;
  std::uint64_t file_identity_ = 0;
  std::atomic<std::uint64_t> id_;
  OwnLogs logs_;                  // as they are on the disk
  std::optional<Commit> commit_;  // the running one, or the last one that has failed
  Seq next_row_ = 1;
  IntervalSet missing_;  // the kept rows that `logs_` lack
  std::unordered_map<std::string, std::uint64_t>
      sources_;  // the ids of the file's, by their bodies
  std::uint64_t next_source_ = 1;
  Bytes scratch_;
};

}  // namespace dunlin::node
