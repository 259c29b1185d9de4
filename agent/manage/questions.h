#pragma once

#include "agent/manage/device.h"
#include "common/inputs/trial/answers.h"

namespace dunlin::agent {

// Answers a gateway's questions: it describes the device, and tests inputs.
class Questions final : public Handler {
 public:
  explicit Questions(Device& device)
      : device_(device), tester_(device.sampler(), device.config().node.database.data_dir) {}

  void desire(const fleet::DesiredMessage&) override {}
  void answer(const fleet::Question& question) override;
  Duration work() override;

 private:
  void send(const fleet::Question& question, const std::string& answer);
  bool is_replayed(const fleet::Question& question);

  Device& device_;
  std::deque<decltype(fleet::Question::id)> answered_;
  std::atomic<bool> interrupted_ = false;  // a test has stopped a running input
  inputs::Tester tester_;
};

}  // namespace dunlin::agent
