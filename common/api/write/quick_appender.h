#pragma once

#include <string>
#include <vector>

#include "common/feature/appender.h"

namespace dunlin::api {

// Lets a thread that must not wait store a small body. At the first call that would wait, this
// appender gives up and fails all further ones. After resume(), another thread parses the body
// again, and the batches that the log has already seen only get their former results. For one
// thread at a time.
class QuickAppender final : public feature::Appender {
 public:
  explicit QuickAppender(feature::Appender& log) : log_(log), now_(log.now()) {}

  bool gave_up() const { return state_ == State::gave_up; }
  void resume() { state_ = State::resumed; }

  Now now() override { return now_; }
  Result<void> check_tags(const feature::PostedReadings& posted) override;
  Result<void> check_room() override;
  Result<void> flush() override;
  Result<std::size_t> append(feature::PostedReadings posted) override;

 private:
  enum class State : std::uint8_t { quick, gave_up, resumed };
  struct Batch {
    std::string stream;
    std::size_t rows = 0;
    Result<std::size_t> result;
  };
  Error give_up();

  feature::Appender& log_;
  const Now now_;
  State state_ = State::quick;
  std::vector<Batch> seen_;
  std::size_t repeated_ = 0;  // how many of them have come again
};

}  // namespace dunlin::api
