#include "common/storage/logs/arrivals.h"

#include <algorithm>
#include <sstream>
#include <string>

#include "common/storage/meta.h"

namespace dunlin::storage {

namespace {

constexpr const char* kKey = "arrivals";
constexpr std::int64_t kPrecision = 8;  // a segment's age is accurate to within 12.5%

}  // namespace

Result<Arrivals> Arrivals::load(Connection& db) {
  Arrivals arrivals;
  DUNLIN_ASSIGN(const std::string text, read_meta(db, kKey));
  std::istringstream words(text);
  // Stop parsing at the first invalid (running time, segment id) pair. That is safe: segments then
  // look younger than they are, so retention deletes them later, never earlier.
  for (Mark mark; words >> mark.running_us >> mark.newest;) {
    if (mark.running_us < arrivals.running_us_ || mark.newest < arrivals.newest()) break;
    arrivals.running_us_ = mark.running_us;
    arrivals.marks_.push_back(mark);
  }
  arrivals.written_us_ = arrivals.running_us_;
  return arrivals;
}

Result<void> Arrivals::pass(Connection& db, Duration running, std::int64_t newest,
                            Duration spacing) {
  running_us_ += running.count();
  const bool due = running_us_ - written_us_ >= spacing.count();
  if (!due && newest <= this->newest()) return {};
  marks_.push_back({running_us_, std::max(newest, this->newest())});
  thin_out();
  if (!due) return {};
  written_us_ = running_us_;
  std::string text;
  for (const Mark& mark : marks_)
    text += std::to_string(mark.running_us) + " " + std::to_string(mark.newest) + " ";
  return write_meta(db, kKey, text);
}

// Thins out the recorded arrival times, keeping fewer of the older ones. The remaining records
// still give every segment's age to within 12.5%.
void Arrivals::thin_out() {
  for (std::size_t i = marks_.size() - 1; i-- > 1;) {
    const std::int64_t gap = marks_[i + 1].running_us - marks_[i - 1].running_us;
    const std::int64_t age = running_us_ - marks_[i + 1].running_us;
    if (gap <= age / kPrecision) marks_.erase(marks_.begin() + static_cast<std::ptrdiff_t>(i));
  }
}

std::int64_t Arrivals::held_for(Duration age) const {
  std::int64_t id = -1;
  for (const Mark& mark : marks_) {
    if (running_us_ - mark.running_us >= age.count()) id = mark.newest;
  }
  return id;
}

}  // namespace dunlin::storage
