#pragma once

#include "common/api/write/created_databases.h"
#include "common/query/sql/samples_table.h"
#include "common/series/retention.h"
#include "gateway/influxql/parser.h"
#include "gateway/influxql/writer.h"

namespace dunlin::influxql {

// What the statements of one request have in common.
struct Request {
  std::string database = {}, policy = {};    // the defaults; both may be empty
  std::int64_t now = 0;                      // in nanoseconds
  std::string self = {};                     // the id of the answering node, in hex
  api::CreatedDatabases* created = nullptr;  // may be null
  std::string client = {};                   // for `created`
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
