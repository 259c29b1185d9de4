#pragma once

#include "common/core/log/writer.h"
#include "gateway/history/job.h"

// Divides max_bytes and the index of series among writers (docs/internals/history.md#shares).
namespace dunlin::gateway::history {

// Looks up who has written with a definition. It is fastest for the same one again.
class WriterLookup {
 public:
  explicit WriterLookup(storage::Connection& db) : db_(db) {}
  Result<Writer> of(const LogId& log, std::uint64_t definition);

 private:
  storage::Connection& db_;
  std::optional<std::pair<LogId, std::uint64_t>> last_;
  Writer writer_;
};

// A writer beyond its share of max_bytes.
struct HeavyWriter {
  Writer writer;
  bool whole_node;            // it stands for all tokens of its node
  std::uint64_t burst_bytes;  // what it has stored within a day, if that is unusual
  bool floods;                // those are over an eighth of all chunks
  bool dominates;             // it has nearly all chunks
  bool includes(const Writer& other) const {
    return whole_node ? other.node == writer.node : other == writer;
  }
};
// Reads the index of all chunks.
Result<std::optional<HeavyWriter>> find_heavy_writer(Job& job);

// Hands out the room of the index to the new series of one log. Series that have no readings left
// take none.
class SeriesRoom {
 public:
  SeriesRoom(Job& job, const LogId& log) : job_(job), log_(log), writers_(job.db) {}
  // Returns whether the index takes a further series.
  Result<bool> take(const std::string& stream, std::uint64_t definition);

 private:
  struct Counts {
    std::uint64_t all = 0;
    std::map<std::string, std::uint64_t> by_stream;
  };
  Result<void> count_by_token();

  Job& job_;
  const LogId log_;
  WriterLookup writers_;
  std::optional<std::uint64_t> of_gateway_;
  // Until `counted_`, `Counts::all` and `of_token_` have only the series that take() has added.
  Counts of_node_;
  std::map<std::string, Counts> of_token_;
  bool counted_ = false;
  std::uint64_t nodes_ = 0;
};

}  // namespace dunlin::gateway::history
