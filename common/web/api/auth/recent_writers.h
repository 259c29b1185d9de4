#pragma once

#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/problem.h"
#include "common/http/host.h"

namespace dunlin::api {

// Remembers a few clients that write readings, so that the guard can name those that it refuses or
// is about to refuse. A client is an address with a User-Agent. Thread-safe.
class RecentWriters {
 public:
  static constexpr std::size_t kClientsMax = 8;  // a further one replaces the longest silent

  // `why` must not contain a secret.
  void add(const http::Request& request, const std::string& why, UtcMicros now);
  void forget(const http::Request& request);
  std::vector<std::string> names_since(UtcMicros time) const;
  // Describes each client of the last hour as refused. Only one that keeps trying is a problem.
  std::vector<Problem> problems(UtcMicros now) const;

 private:
  struct Client {
    Recurrence writes;  // its times count from 1970
    std::string why = {};
  };

  mutable std::mutex mutex_;
  std::map<std::string, Client> clients_;  // by the text that names the client
};

}  // namespace dunlin::api
