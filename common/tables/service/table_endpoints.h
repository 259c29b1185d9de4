#pragma once

#include <atomic>
#include <deque>
#include <memory>
#include <mutex>

#include "common/base/shared_tables.h"
#include "common/http/message.h"
#include "common/series/warnings/read_set.h"

// The HTTP handlers that SharedTables::connect() needs.

namespace dunlin::tables {

// A request to POST /v1/sql.
struct SqlRequest {
  std::string sql;
  SqlValues values = {};
  bool writes = false;
  bool exact = false;    // the rows of a write go back in the form of exact_json()
  bool current = false;  // a query must first fetch all that etcd has decided
  bool dry_run = false;
  std::size_t wait_gateways = 0;
  std::string reason = {};  // of a correction of readings
  bool confirm = false;     // a rename may change alerts
  std::string zone = {};    // of the user; the `sql` of a write has it already
};
Result<SqlRequest> read_sql_request(const http::Request& request);
// Runs a write for a user, whose right to write the caller has checked.
http::Response answer_write(SharedTables& tables, const std::string& user, const SqlRequest& write,
                            bool administers);
// Waits for as many gateways as the request names, and then answers it with `body`.
http::Response answer_written(SharedTables& tables, const SqlRequest& write,
                              const SharedTables::Written& written, std::string body);
// Answers POST /v1/sql?transaction=N, with one SharedTables::Step.
Result<http::Response> answer_step(SharedTables& tables, const http::Request& request);
// Answers GET /v1/holders.
http::Response answer_holders(SharedTables& tables, const http::Request& request);

// Answers GET /v1/events with the events of peers and tables. Thread-safe.
class EventBuffer {
 public:
  // Keeps an event for the open responses. Call http::Server::wake_streams() afterwards.
  void push(const Event& event);
  // This object must outlive the response.
  http::Response open();

 private:
  std::string lines_after(std::uint64_t& seen);

  std::atomic<int> clients_ = 0;
  std::mutex mutex_;
  std::deque<Event> events_;  // the newest events; guarded by mutex_
  std::uint64_t pushed_ = 0;  // guarded by mutex_
};

// Returns the question of GET /v1/completeness.
Result<series::ReadSet> read_set_of(const http::Request& request);

}  // namespace dunlin::tables
