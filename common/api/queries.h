#pragma once

#include <condition_variable>
#include <functional>
#include <mutex>
#include <optional>
#include <string>

#include "common/api/guard.h"
#include "common/http/message.h"
#include "common/query/history.h"
#include "dunlin/tables.h"

namespace dunlin::api {

// Answers queries about readings and tables, one at a time (docs/reference/http.md, "SQL" and
// "Series"), and forwards SQL writes to the shared tables. Opens the database at the first query.
// Thread-safe.
class Queries {
 public:
  // See feature::Context for `history` and `agreed_writes_max`. `stop` ends a running query.
  explicit Queries(std::string path, query::History history = {}, std::size_t agreed_writes_max = 0,
                   std::stop_token stop = {})
      : path_(std::move(path)),
        history_(std::move(history)),
        agreed_writes_max_(agreed_writes_max),
        stop_(std::move(stop)) {}

  // Runs an SQL statement. A write gets an error response if `tables` is null or `guard` refuses.
  http::Response sql(const http::Request& request, Guard& guard, SharedTables* tables);
  http::Response series(const http::Request& request);
  http::Response fields(const http::Request& request);
  using Ask = std::function<Result<query::Table>(query::Reader& reader)>;
  // Waits until no other query runs, then computes the response in a background thread.
  http::Response answer(const Ask& ask, bool csv = false);
  // Runs a handler that writes to the tables, or answers `backpressure` if too many are running.
  // Writes can block on a full disk, and without this limit they could occupy all server threads.
  http::Response write(const std::function<http::Response()>& handler);
  // Returns the error response for a node on which shared tables are disabled.
  static http::Response no_tables();

 private:
  class Turn;
  http::Response run(const Ask& ask, bool csv);
  // Applies all that etcd has decided. Returns `backpressure` if too many requests wait.
  Result<void> refresh(SharedTables& tables);
  // Sets `incomplete` to the reason if the result may lack readings that only a sink has.
  Result<query::Table> read_series(query::Reader& reader, const http::Request& request,
                                   std::string& incomplete) const;

  const std::string path_;
  const query::History history_;
  const std::size_t agreed_writes_max_;
  const std::stop_token stop_;
  std::mutex mutex_;
  std::condition_variable free_;
  bool busy_ = false;
  std::size_t writes_ = 0;               // writes in progress
  std::size_t refreshes_ = 0;            // calls of refresh() in progress
  std::optional<query::Reader> reader_;  // only the running query may use the reader
};

}  // namespace dunlin::api
