#pragma once

#include <optional>

#include "gateway/remote_server.h"

namespace dunlin::gateway {

// A client of an etcd cluster, which uses the JSON interface of etcd's API v3. A request goes from
// node to node until one answers, or until timeout() has passed. One thread at a time may use it.
class Etcd {
 public:
  // Reads the section [consensus]; returns nothing if it is absent. Connects to nothing.
  static std::optional<Etcd> read(config::Table& root);

  struct Pair {
    std::string key, value;
  };
  struct Range {
    std::string from, to = {};  // the keys from `from` up to but without `to`; only `from` if empty
    std::size_t limit = 0;      // 0 means all
    std::uint64_t revision = 0;  // etcd's own revision at which to read; 0 means now
  };
  struct Txn {
    Pair expected;  // an empty value means that the key must not exist
    // The transaction writes `puts` and deletes `erase` if the key has the expected value.
    std::vector<Pair> puts = {};
    std::optional<Range> erase = {};
    std::vector<Range> otherwise = {};  // the ranges to read if the key has another value
  };
  struct Answer {
    std::string cluster;         // the id of the cluster
    std::uint64_t revision = 0;  // etcd's own revision
    bool succeeded = false;      // the transaction found the expected value
    std::vector<Pair> pairs = {};
    bool more = false;      // a range has more keys than its `limit`
    bool repeated = false;  // etcd may also have run an earlier attempt, whose answer was lost
  };

  // Both calls are linearizable. After the error `timeout`, etcd may have run the transaction, or
  // may still run it. After any other error it has not. `not_connected` means no quorum or no
  // connection.
  Result<Answer> txn(const Txn& txn, const std::stop_token& stop);
  Result<Answer> range(const Range& range, const std::stop_token& stop);

  Duration timeout() const { return timeout_; }
  const std::string& prefix() const { return prefix_; }  // the configured key prefix; may be empty

 private:
  Etcd(config::Table& table, Duration timeout);
  Result<Answer> call(const std::string& path, const std::string& body, bool writes,
                      const std::stop_token& stop);
  Result<std::string> attempt(const std::string& path, const std::string& body,
                              const std::stop_token& stop);
  Result<std::string> post(const std::string& path, const std::string& body,
                           const std::stop_token& stop);

  RemoteServer server_;
  Duration timeout_;
  std::string prefix_, username_, password_, token_;
  bool resent_ = false;  // libcurl has sent the last attempt twice
};

// Parses the body of etcd's answer to a transaction or a range request.
Result<Etcd::Answer> parse_etcd_answer(std::string_view body);

}  // namespace dunlin::gateway
