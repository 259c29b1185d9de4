#pragma once

#include <deque>

#include "gateway/formulas/tracks.h"

namespace dunlin::formulas {

// What the evaluations of points.h and periods.h share. Both read the operands of some series for
// a window of time, compute those series one by one, and go on to the next window.
class Evaluation : public query::ComputedCursor {
 public:
  using Use = Value::Use;
  struct Question {
    Snapshot& context;
    const Value& value;
    const Plan& plan;
    const query::SeriesRequest& request;
    Use use;
  };

  explicit Evaluation(const Question& question);
  Result<void> start();
  Result<const series::Batch*> next() final;
  const series::Series& series(std::uint32_t id) const final { return outputs_[id].series; }

 protected:
  // One series of the result.
  struct Output {
    series::Series series;
    const Pair* pair;
    TimeSpan bucket = {}, covered = {};  // see cover()
    double covered_micros = 0;
    TimeSpan history = kAllTimes;  // it needs no value before and after that
  };
  // Some series that are read together.
  struct Job {
    std::vector<std::uint32_t> outputs;
    TimeSpan range;
  };

  // Series with equal results share a job. `latest` has the time of the present value of each
  // operand of a series, for Use::latest.
  struct JobKey {
    std::vector<std::size_t> members = {};
    UtcMicros first = 0, last = 0;  // the range, for Use::latest
    auto operator<=>(const JobKey&) const = default;
  };
  virtual JobKey job_key(const Pair& pair, std::span<const UtcMicros> latest) = 0;
  // May narrow the range of `job_`.
  virtual Result<void> begin_job() = 0;
  // Reads the operands from `window_.first` on, and sets `window_.last`.
  virtual Result<void> read_window() = 0;
  virtual void compute(Output& output) = 0;

  std::set<std::size_t> members_in_job(std::size_t operand) const;
  // Reads the tracks of an operand in the window. Its old values have ended.
  Result<Tracks> read_tracks(TrackReader& reader, std::size_t operand, TrackReader::Needs needs,
                             std::int64_t resolution);
  // Returns the members of a question about an operand that it takes over from ours.
  query::SeriesRequest request_of(std::size_t operand, TimeSpan times) const;
  bool asks(std::initializer_list<std::string_view> aggregates) const;  // for one of them
  bool is_last_window() const { return window_.last >= job_.range.last; }

  // Appends a reading to the last batch of the series, or with `alone` makes a batch of it.
  void add_reading(const Output& output, UtcMicros time, double value, bool alone = false);
  void add_rollup(const Output& output, series::Rollup rollup);
  // Notes that a series has a value from `from` until before `to`. Warns of each of `buckets` in
  // which it has one for only a part of the time.
  void cover(Output& output, UtcMicros from, UtcMicros to);
  void warn(const std::string& sentence, const std::string& example) const;
  void warn_of_retention() const;
  void warn_of_lost_amount(UtcMicros time) const;

  Snapshot& context_;
  const Value& value_;
  const Formula& formula_;
  const Plan& plan_;
  const query::SeriesRequest& request_;
  const Use use_;
  const UtcMicros now_;
  const query::SeriesRequest* buckets_ = nullptr;  // those of cover(); null for none
  UtcMicros horizon_ = now_;                       // later times need no value yet
  Job job_;
  TimeSpan window_;

 private:
  Result<void> select_series();
  Result<bool> next_window();
  void end_bucket(Output& output) const;
  void end_before_forecasts(std::size_t operand, Tracks& tracks) const;

  std::vector<Output> outputs_;
  std::deque<Job> jobs_;
  std::size_t computed_ = 0;  // how many series of the job the window has served
  std::deque<series::Batch> ready_;
  series::Batch batch_;
  bool appends_ = false;  // the last of `ready_` takes further readings
};

}  // namespace dunlin::formulas
