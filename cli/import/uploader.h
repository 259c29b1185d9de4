#pragma once

#include <cstdint>
#include <fstream>
#include <functional>
#include <future>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/sha256.h"
#include "dunlin/result.h"

namespace dunlin::cli {

// What became of lines of line protocol.
struct LineCounts {
  static constexpr std::size_t kErrorsMax = 20;

  std::uint64_t stored = 0, refused = 0;
  std::uint64_t known = 0;                           // the node had these readings already
  std::uint64_t resumed = 0;                         // an earlier import has sent these lines
  std::map<std::uint64_t, std::string> errors = {};  // of the first refused lines, by their number
  std::uint64_t uncertain = 0;                       // left out, because a rollup may count them

  void name_error(std::uint64_t line, const std::string& why);
};

// Where an import sends its lines.
struct Destination {
  // Sends lines with times in nanoseconds. An empty `database` makes plain readings of them. Fills
  // `stored`, `refused` and `errors`, where 0 is an unknown line. Calls come from another thread,
  // one at a time.
  std::function<Result<LineCounts>(const std::string& database, const std::string& body)> post;
  // The journal lists the batches for each node and each state of its corrections.
  std::string node_id = {}, corrections = {};
  // The file that lists the batches which nodes have confirmed; "" for none.
  std::string journal = {};
  bool again = false;  // also send the batches that the journal lists
  // Announces points for `database`, which had the retention policy `policy` if that is known.
  // Returns the name to post them under. Fails if that would merge two policies. May be empty.
  std::function<Result<std::string>(const std::string& database, const std::string& policy)> begin =
      {};
};

// Sends lines in large batches, while the caller prepares the next one. The journal knows a batch
// by a hash of the node, the batch and all batches before it. So an import of the same data resumes
// where the last one ended, also from a pipe. Not thread-safe; do not use it after an error.
class Uploader {
 public:
  // An agent checks its room before each MiB of a body. So it takes such a batch whole or not at
  // all.
  static constexpr std::size_t kBatchBytes = 900 << 10;

  // `counts` must outlive the uploader.
  Uploader(Destination destination, LineCounts& counts);

  struct Line {
    std::string_view database, series, fields;
    std::int64_t time_ns;
    std::uint64_t number;  // in the file, for errors
  };
  // These functions return the error of a batch.
  Result<void> add(const Line& line);
  Result<void> finish();
  // Waits only for the batch that is under way.
  Result<void> await_answer();
  // Returns whether the journal has all confirmed batches.
  bool has_journal() const { return journal_.good() && journal_.is_open(); }

 private:
  struct Batch {
    std::string database;
    std::string body = "#\n";  // a measurement that begins with a bracket must not look like JSON
    std::int64_t last_time_ns = 0;
    // For each reading, its first line in the body and its line in the file.
    std::vector<std::pair<std::uint64_t, std::uint64_t>> lines;
    std::uint64_t line_feeds = 1;
  };
  void open_journal();
  Result<void> send(Batch& batch);

  const Destination destination_;
  LineCounts& counts_;
  Batch points_, readings_, sent_;
  Hash chain_;                                      // of all batches up to `sent_`
  std::map<std::string, std::uint64_t> confirmed_;  // the hash of a batch, and its refused lines
  std::ofstream journal_;
  std::future<Result<LineCounts>> answer_;  // declared last, because its thread reads `sent_`
};

}  // namespace dunlin::cli
