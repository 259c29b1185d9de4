#pragma once

#include <atomic>

#include "common/feature/context.h"
#include "common/series/follow/tail.h"

namespace dunlin::api {

// Serves GET /v1/readings (docs/reference/http.md, "Readings"), which sends readings as they
// arrive. Thread-safe. This object must outlive the servers.
class ReadingEndpoints {
 public:
  explicit ReadingEndpoints(const feature::Context& context) : context_(context) {}

  std::vector<feature::Route> routes();
  // Returns whether a client waits for readings. If so, wake the servers' streams when some arrive.
  bool followed() const { return followers_ > 0; }

 private:
  http::Response follow(const http::Request& request);

  const feature::Context& context_;
  std::atomic<int> followers_ = 0;
};

// Returns the conditions of a request's parameters tag.KEY=VALUE, one for each key.
std::vector<series::TagCondition> tag_conditions_of(const http::Request& request);

}  // namespace dunlin::api
