#pragma once

#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "common/base/problem.h"
#include "common/web/http/message.h"

namespace dunlin::api {

// Returns the address of a client, or "this machine".
std::string address_text(const http::Request& request);

// Remembers the clients whose readings the guard has refused, because they lose data. A client is
// an address with a User-Agent. It is forgotten when it may write, or an hour after its last
// attempt. Thread-safe.
class RefusedWriters {
 public:
  static constexpr std::size_t kClientsMax = 8;  // a further one replaces the longest silent
  static constexpr Duration kRemembered = std::chrono::hours(1);

  // `why` must not contain a secret.
  void refused(const http::Request& request, const std::string& why, UtcMicros now);
  void admitted(const http::Request& request);
  // Returns one problem for each client.
  std::vector<Problem> problems(UtcMicros now) const;

 private:
  struct Client {
    UtcMicros first = 0, last = 0;
    std::uint64_t writes = 0;
    std::string why = {};
  };

  mutable std::mutex mutex_;
  std::map<std::string, Client> clients_;  // by the text that names the client
};

}  // namespace dunlin::api
