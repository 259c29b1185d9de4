#pragma once

#include <functional>
#include <mutex>
#include <string>

#include "common/api/auth/guard.h"
#include "common/api/read/query_pool.h"
#include "common/http/message.h"
#include "common/node/completeness.h"
#include "common/series/scan/archive.h"
#include "dunlin/tables.h"

namespace dunlin::api {

class ResultStream;

// Answers queries about readings and tables with deferred responses (docs/reference/http.md, "SQL"
// and "Series"), and forwards SQL writes to the shared tables. Thread-safe.
class Queries {
 public:
  // See feature::Context for `archives` and `agreed_writes_max`. `stop` ends all running queries.
  explicit Queries(std::string path, series::Archives archives = {},
                   std::size_t agreed_writes_max = 0, std::stop_token stop = {},
                   const QueryPool::Options& pool = {})
      : path_(std::move(path)),
        agreed_writes_max_(agreed_writes_max),
        pool_(path_, pool, std::move(stop), std::move(archives)) {}

  // Runs an SQL statement. A write gets an error response if `tables` is null or `guard` refuses.
  // A write to the table of a stream becomes a correction.
  http::Response sql(const http::Request& request, Guard& guard, SharedTables* tables,
                     node::NodeView* node = nullptr);
  http::Response series(const http::Request& request);
  http::Response export_page(const http::Request& request);
  http::Response fields(const http::Request& request);
  http::Response metadata(const http::Request& request);
  http::Response completeness(const http::Request& request);
  http::Response completeness_snapshot(const http::Request& request);
  // Makes answers say how complete they are. Call it before the first request.
  void watch_completeness(node::NodeView& node, Role role) { missing_.emplace(node, path_, role); }
  // Call it right before a query, on the query's thread. With `always`, the function also assesses
  // complete answers. `reader` must outlive it.
  node::AssessAnswer begin_assessment(query::Reader& reader, bool always = false);
  using Ask = std::function<Result<query::Table>(query::Reader& reader)>;
  // Answers with a small table as JSON. `ask` runs later, on another thread.
  http::Response answer(Ask ask, QueryPool::Kind kind = QueryPool::Kind::other);
  // Leaves the whole response to `work`.
  http::Response submit(QueryPool::Kind kind, QueryPool::Work work) {
    return pool_.submit(kind, std::move(work));
  }
  // Runs a handler that writes to the tables, or answers `backpressure` if too many are running.
  // Writes can block on a full disk, and without this limit they could occupy all server threads.
  http::Response write(const std::function<http::Response()>& handler);
  // Returns the error response for a node on which shared tables are disabled.
  static http::Response no_tables();
  QueryPool::Load load() const { return pool_.load(); }

 private:
  using Send = std::function<Result<void>(query::Reader& reader, ResultStream& out)>;
  http::Response stream(const http::Request& request, QueryPool::Kind kind, Send send);
  // Applies all that etcd has decided. Returns `backpressure` if too many requests wait.
  Result<void> refresh(SharedTables& tables);

  const std::string path_;
  const std::size_t agreed_writes_max_;
  std::optional<node::MissingReadingsWatch> missing_;
  std::mutex mutex_;
  std::size_t writes_ = 0;     // writes in progress
  std::size_t refreshes_ = 0;  // calls of refresh() in progress
  QueryPool pool_;             // comes last, because its threads use the other members
};

}  // namespace dunlin::api
