#pragma once

#include <cstdint>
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
  std::map<std::uint64_t, std::string> errors = {};  // of the first refused lines, by their number
  std::uint64_t uncertain = 0;                       // left out, because a rollup may count them
  bool repeated = false;  // in an answer: the node has a receipt for the batch

  void name_error(std::uint64_t line, const std::string& why);
};

// Where an import sends its lines.
struct Destination {
  struct Batch {
    const std::string& database;  // "" makes plain readings of the lines
    const std::string& body;      // lines with times in nanoseconds
    std::string name = {};        // for the node's receipt
    bool again = false;           // the node must ignore its receipt
  };
  // Sends a batch. Fills `stored`, `refused`, `repeated` and `errors`, where 0 is an unknown line.
  // Calls come from another thread, one at a time.
  std::function<Result<LineCounts>(const Batch&)> post;
  bool again = false;  // for all batches
  // Announces points for `database`, which had the retention policy `policy` if that is known.
  // Returns the name to post them under. Fails if that would merge two policies. May be empty.
  std::function<Result<std::string>(const std::string& database, const std::string& policy)> begin =
      {};
};

// Sends lines in large batches, while the caller prepares the next one. The name of a batch is a
// hash of it and all batches before it. So an import of the same data resumes where the last one
// ended, also from a pipe. Not thread-safe; do not use it after an error.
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

 private:
  struct Batch {
    std::string database;
    std::string body = "#\n";  // a measurement that begins with a bracket must not look like JSON
    std::int64_t last_time_ns = 0;
    // For each reading, its first line in the body and its line in the file.
    std::vector<std::pair<std::uint64_t, std::uint64_t>> lines;
    std::uint64_t line_feeds = 1;
  };
  Result<void> send(Batch& batch);

  const Destination destination_;
  LineCounts& counts_;
  Batch points_, readings_, sent_;
  Hash chain_{};  // of all batches up to `sent_`
  bool again_ = destination_.again;
  std::future<Result<LineCounts>> answer_;  // declared last, because its thread reads `sent_`
};

}  // namespace dunlin::cli
