#pragma once

#include <map>
#include <mutex>

#include "gateway/sinks/sink_config.h"

namespace dunlin::gateway {

// Keeps an output's copies of the replicated tables up to date. It copies a whole table after each
// change, so a copy is always a state that the gateway's table has had.
class TableCopies {
 public:
  // `path` names the file tables.db.
  TableCopies(std::string path, Patterns filter)
      : path_(std::move(path)), filter_(std::move(filter)) {}

  // Notes that a table has changed; "" stands for all tables. Any thread may call it.
  void changed(const std::string& table);
  // Copies one changed table that `owns` accepts. Returns whether it has tried one. After an error
  // the table counts as changed again.
  Result<bool> copy_one(Output& output, const std::function<bool(const std::string&)>& owns);
  // Returns since when the most outdated copy has waited.
  std::optional<Instant> waits_since() const;

 private:
  void changed(const std::string& table, Instant since);
  // Returns the next changed table and since when it has waited; "" if no table has changed.
  Result<std::pair<std::string, Instant>> next_table();
  Result<TableCopy> read(const std::string& table) const;

  const std::string path_;
  const Patterns filter_;
  std::string last_;  // the table that was copied last; tables take turns
  mutable std::mutex mutex_;
  // The changed tables, and since when they have waited. Guarded by mutex_.
  std::map<std::string, Instant> changed_{{"", Instant()}};
};

}  // namespace dunlin::gateway
