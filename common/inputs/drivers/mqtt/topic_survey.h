#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "dunlin/transport.h"

namespace dunlin::inputs {

// Collects examples of the topics that a broker has, so that a test can point out a wrong filter.
// It has its own connection, because a broker may end one that subscribes to "#". It keeps no
// payload, and disconnects after 2 MiB.
class TopicSurvey final : private TransportEvents {
 public:
  // `link` must have a client id of its own, and no session.
  explicit TopicSurvey(const TransportOptions& link);
  ~TopicSurvey() override;

  // Returns a sentence that lists the topics so far, or says why there are none.
  std::string sentence();

 private:
  void on_connected() override {}
  void on_disconnected(const Error& reason) override;
  void on_message(std::string_view topic, ByteView payload, bool retained) override;

  std::mutex mutex_;
  // For each first level, one topic for each of some second levels.
  std::map<std::string, std::map<std::string, std::string>> topics_;
  std::size_t bytes_ = 0;
  bool refused_ = false;
  std::unique_ptr<Transport> transport_;
};

}  // namespace dunlin::inputs
