#include "common/api/write/quick_appender.h"

#include <utility>

namespace dunlin::api {

namespace {

Error node_is_busy() {
  return {Errc::backpressure, "the node is busy; try again", "busy"};
}

}  // namespace

Error QuickAppender::give_up() {
  state_ = State::gave_up;
  return node_is_busy();
}

Result<void> QuickAppender::check_tags(const feature::PostedReadings& posted) {
  return state_ == State::resumed ? log_.check_tags(posted) : give_up();
}

Result<void> QuickAppender::check_room() {
  return state_ == State::resumed ? log_.check_room() : give_up();
}

Result<void> QuickAppender::flush() {
  return state_ == State::resumed ? log_.flush() : give_up();
}

Result<std::size_t> QuickAppender::append(feature::PostedReadings posted) {
  if (state_ == State::gave_up) return give_up();
  if (state_ == State::resumed) {
    if (repeated_ == seen_.size()) return log_.append(std::move(posted));
    // If the parser cut the body differently this time, skipping a batch could lose readings.
    const Batch& former = seen_[repeated_];
    if (former.stream != posted.schema.name || former.rows != posted.rows.size())
      return node_is_busy();
    repeated_ += 1;
    return former.result;
  }
  Batch batch{posted.schema.name, posted.rows.size(), std::size_t{0}};
  posted.waits = false;
  batch.result = log_.append(std::move(posted));
  if (!batch.result.ok() && batch.result.error().code == Errc::backpressure) return give_up();
  return seen_.emplace_back(std::move(batch)).result;
}

}  // namespace dunlin::api
