#pragma once

#include <nlohmann/json.hpp>

#include "gateway/manage/questions.h"

namespace dunlin::gateway {

// These two functions turn a node's answer (inputs/trial/answers.h), which may be hostile, into
// that of the HTTP API. `now` is when it arrived. An answer with the member `error` gives
// `unsupported`.
Result<nlohmann::json> system_json(const std::string& answer, UtcMicros now);
Result<nlohmann::json> test_json(const std::string& answer);

// Keeps the latest description of each device that somebody has looked at. So several open pages
// cause one question, and an offline device still shows its last addresses. Thread-safe.
class SystemCache {
 public:
  struct Options {
    bool with_log = false;
    bool may_spend = false;  // the client may use up a device's budget
  };
  using Reply = std::function<void(const Result<nlohmann::json>&)>;

  // Calls `reply` once, on any thread. Destroy `questions` before this object.
  void get(Questions& questions, const fleet::Device& device, Options options, Reply reply);

 private:
  struct Entry {
    nlohmann::json answer;  // null before the first one
    Instant asked_at{};
    std::vector<std::pair<Options, Reply>> waiting;
  };
  void settle(const NodeId& node, const Result<std::string>& answer);

  std::mutex mutex_;
  std::map<NodeId, Entry> entries_;
};

}  // namespace dunlin::gateway
