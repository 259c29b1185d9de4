#pragma once

#include <map>
#include <mutex>
#include <set>

#include "gateway/influxql/parser.h"
#include "gateway/influxql/writer.h"
#include "common/query/sql/samples_table.h"
#include "common/series/retention.h"

namespace dunlin::influxql {

// The names that CREATE DATABASE has got since the program started. Every name works without that
// statement, but clients look for their name in SHOW DATABASES. A client sees only its own names
// and those of the operators, whose `client` is "". Thread-safe.
class CreatedDatabases {
 public:
  // Keeps the latest 100 names of each client. Returns `invalid_argument` for an empty or very long
  // name.
  Result<void> add(const std::string& client, const std::string& name);
  void remove(const std::string& name);
  std::vector<std::string> names(const std::string& client) const;

 private:
  mutable std::mutex mutex_;
  std::map<std::string, std::vector<std::string>> names_;  // by client
};

// What the statements of one request have in common.
struct Request {
  std::string database = {}, policy = {};  // the defaults; both may be empty
  std::int64_t now = 0;                    // in nanoseconds
  std::string self = {};                   // the id of the answering node, in hex
  CreatedDatabases* created = nullptr;     // may be null
  std::string client = {};                 // for `created`
  // If set, it returns the warnings of a SELECT, whose scans are in Snapshot::read_set.
  std::function<Warnings()> warnings = {};
  series::RetentionWatch::Rules policies = std::make_shared<const series::RetentionRules>();
};

// Runs statements on a snapshot (query::Reader::scan()), and writes their results. The error of a
// statement becomes a part of its result, and the later statements do not run. The caller finishes
// `out`. Returns whether a statement has failed, or `failed` was set. For deletions, see
// deletion.h.
bool run(std::span<const Statement> statements, const Request& request, series::Snapshot& context,
         Writer& out, bool failed = false);

}  // namespace dunlin::influxql
