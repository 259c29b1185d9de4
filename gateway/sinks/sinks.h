#pragma once

#include <thread>

#include "common/api/http_api.h"
#include "common/http/message.h"
#include "gateway/sinks/sink.h"

namespace dunlin::gateway {

// All sinks of a gateway, and their HTTP endpoints. Thread-safe. Create it before the gateway's
// database opens, and destroy it after the database has closed.
class Sinks {
 public:
  Sinks(const std::vector<SinkConfig>& configs, const DatabaseOptions& gateway);

  // Starts one thread for each sink. Destroy the threads before the database closes.
  std::vector<std::jthread> start(Database& gateway);
  // Returns whether retention by age may delete these entries, because no sink still needs them.
  bool are_settled(const LogId& log, const Interval& entries) const;
  // Adds the sinks to the gateway's metrics, status, events and series. Keeps the callbacks that
  // `options` has.
  void add_to(api::HttpApiOptions& options);

 private:
  void add_routes(http::Server& server, api::Guard& guard);
  // Returns the sink that the parameter `name` names.
  Result<Sink*> sink_of(const http::Request& request) const;
  Result<UtcMicros> from_of(const http::Request& request) const;
  Result<SqlResult> list() const;
  Result<SqlResult> check(const http::Request& request);
  Result<SqlResult> replay(const http::Request& request);
  query::HistoryAnswer history(const query::HistoryQuestion& question) const;

  const std::string log_path_;
  std::vector<std::unique_ptr<Sink>> sinks_;
  std::stop_source stopping_;  // cancels running checks and history queries at shutdown
  std::atomic<bool> checking_ = false;
};

}  // namespace dunlin::gateway
