#pragma once

#include <atomic>

#include "common/api/guard.h"
#include "common/api/http_api.h"

namespace dunlin::api {

// Serves /v1/readings (docs/reference/http.md, "Readings"). GET sends readings as they arrive, and
// POST appends readings to an agent's log. Thread-safe. This object must outlive the servers.
class ReadingEndpoints {
 public:
  ReadingEndpoints(Guard& guard, const HttpApiOptions& options)
      : guard_(guard), options_(options) {}

  void add_routes(http::Server& server);
  // Returns whether a client waits for readings. If so, wake the servers' streams when some arrive.
  bool followed() const { return followers_ > 0; }

 private:
  http::Response follow(const http::Request& request);
  http::Response append(const http::Request& request);

  Guard& guard_;
  const HttpApiOptions& options_;
  std::atomic<int> followers_ = 0;
  std::atomic<bool> appending_ = false;
};

// Parses the body of POST /v1/readings. Returns `invalid_argument` with the first error.
Result<PostedReadings> parse_posted_readings(const std::string& body);

}  // namespace dunlin::api
