#pragma once

#include <tuple>

#include "gateway/sinks/clickhouse/schema.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway::clickhouse {

// The tables of readings. The functions do what those of Output do, but leave the cursors alone.
class Readings {
 public:
  Readings(Client& client, Schema& schema) : client_(client), schema_(schema) {}

  Result<Output::Refused> write(const Batch& batch);
  // Starts the deletion. ClickHouse finishes it in the background, and does not delete rows
  // inserted later.
  Result<void> erase(const Entries& entries, const std::set<std::string>* streams = nullptr);
  // Starts the change in the same way.
  Result<bool> remove(const Selection& selection, const FieldNames& only);
  // Returns whether a server has not finished one of these deletions or changes.
  Result<bool> is_changing();
  Result<std::optional<TimeSpan>> find(const Selection& selection);
  Result<Output::Counts> count(const Entries& entries);
  Result<std::vector<Output::Line>> series(const series::Archive::Question& request);
  // Makes the next write() store the units of its fields again.
  void forget_units() { units_.clear(); }

 private:
  Result<void> write_units(const Batch& batch);

  Client& client_;
  Schema& schema_;
  // A connection that inserts one block on another thread while we prepare the next block.
  struct Sender {
    Client client;
    std::string sql = {};
  };
  std::vector<Sender> senders_;
  // When to count the tables again, while their number is at the limit.
  Instant next_recount_{};
  std::list<NativeBlock::Column> recycled_;  // the columns of the last block
  std::set<std::tuple<std::string, std::string, std::string>> units_;  // stream, field and unit
};

}  // namespace dunlin::gateway::clickhouse
