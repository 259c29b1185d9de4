#pragma once

#include <atomic>

#include "common/feature/context.h"

namespace dunlin::api {

// Serves /v1/readings (docs/reference/http.md, "Readings"). GET sends readings as they arrive, and
// POST appends readings to an agent's log. Thread-safe. This object must outlive the servers.
class ReadingEndpoints {
 public:
  explicit ReadingEndpoints(const feature::Context& context) : context_(context) {}

  std::vector<feature::Route> routes();
  // Returns whether a client waits for readings. If so, wake the servers' streams when some arrive.
  bool followed() const { return followers_ > 0; }

 private:
  http::Response follow(const http::Request& request);
  http::Response append(const http::Request& request);

  const feature::Context& context_;
  std::atomic<int> followers_ = 0;
  std::atomic<bool> appending_ = false;
};

// Parses the body of POST /v1/readings. Returns `invalid_argument` with the first error.
Result<feature::PostedReadings> parse_posted_readings(const std::string& body);

}  // namespace dunlin::api
