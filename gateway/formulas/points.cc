#include "gateway/formulas/points.h"

#include <cmath>

namespace dunlin::formulas {

namespace {

class PointEvaluation final : public Evaluation {
 public:
  explicit PointEvaluation(const Question& question)
      : Evaluation(question), values_(formula_.nodes.size()) {
    // A formula that reads this one asks for no aggregates, and watches its own buckets.
    if (use_ == Use::aggregates && plan_.holds() && !request_.aggregates.empty())
      buckets_ = &request_;
  }

 private:
  using Sample = Track::Sample;
  using Hours = std::map<UtcMicros, std::vector<const series::Rollup*>>;  // by their start

  bool is_amount(std::size_t operand) const { return plan_.roles[operand] == Plan::Role::amount; }

  // The present value of levels is the one before an empty window, which serves all series at once.
  JobKey job_key(const Pair&, std::span<const UtcMicros> latest) override {
    UtcMicros time = plan_.holds() && !latest.empty() ? now_ : 0;
    for (std::size_t i = 0; i < latest.size(); ++i) {
      if (plan_.holds() || is_amount(i)) time = std::max(time, latest[i]);
    }
    return {.first = time, .last = time};
  }

  Result<void> begin_job() override {
    width_ = series::kAnyDistance;
    return {};
  }

  Result<void> read_window() override {
    UtcMicros newest = -series::kTimeLimit;
    for (const Pair& pair : plan_.pairs) newest = std::max(newest, pair.newest);
    const auto end_of = [](UtcMicros first, std::int64_t width) {
      const TimeSpan times{first, first + width - 1};
      return width >= series::kHourMicros ? series::start_of_hour(times.last + 1) - 1 : times.last;
    };
    window_.last = width_ > std::min(newest, job_.range.last) - window_.first
                       ? job_.range.last
                       : end_of(window_.first, width_);
    while (true) {
      TrackReader reader(context_);
      const Result<void> read = read_operands(reader);
      if (read.ok() && reader.has_much_room()) width_ = std::min(2 * width_, series::kAnyDistance);
      const TimeSpan seen = reader.seen();
      if (read.ok() || read.error().code != Errc::too_large || seen.first >= seen.last) return read;
      width_ = (seen.last - seen.first + 1) / 2;
      window_.last = end_of(seen.first, width_);
    }
  }

  Result<void> read_operands(TrackReader& reader) {
    const bool looks_ahead =
        is_last_window() &&
        (request_.fill == query::SeriesRequest::Fill::linear || asks({"auto", "increase", "rate"}));
    tracks_.clear();
    for (std::size_t i = 0; i < formula_.operands.size(); ++i) {
      DUNLIN_ASSIGN(tracks_.emplace_back(),
                    read_tracks(reader, i,
                                {.expired = use_ != Use::rows,
                                 .after = use_ == Use::aggregates && looks_ahead ? 1U : 0U},
                                use_ != Use::aggregates ? 0
                                : request_.bucket > 0   ? request_.bucket
                                                        : series::kHourMicros));
    }
    return {};
  }

  // Returns the formula at each time at which it has a reading.
  std::vector<Sample> merged(const Pair& pair) {
    std::vector<std::span<const Sample>> rest;
    for (std::size_t i = 0; i < tracks_.size(); ++i) {
      rest.emplace_back(tracks_[i][pair.members[i]].samples);
      values_[formula_.operands[i].node] = kNoValue;
    }
    const bool has_amounts = !plan_.holds();
    std::vector<Sample> points;
    while (true) {
      UtcMicros time = INT64_MAX;
      for (std::size_t i = 0; i < rest.size(); ++i) {
        if (!rest[i].empty() && is_amount(i) == has_amounts) time = std::min(time, rest[i][0].time);
      }
      if (time == INT64_MAX) return points;
      for (std::size_t i = 0; i < rest.size(); ++i) {
        double& value = values_[formula_.operands[i].node];
        const bool adds = is_amount(i);
        if (adds) {
          const bool has_one = !rest[i].empty() && rest[i][0].time == time;
          value = has_one || plan_.sort() == Plan::Sort::flow ? 0 : kNoValue;
        }
        for (; !rest[i].empty() && rest[i][0].time <= time; rest[i] = rest[i].subspan(1))
          value = rest[i][0].value + (adds ? value : 0);
      }
      points.push_back({time, formula_.compute(values_)});
    }
  }

  void compute(Output& output) override {
    Hours hours;
    for (std::size_t i = 0; i < tracks_.size() && use_ == Use::aggregates; ++i) {
      for (const series::Rollup& each : tracks_[i][output.pair->members[i]].expired)
        hours[series::start_of_hour(each.times.first)].push_back(&each);
    }
    if (!hours.empty() && !is_exact_after_retention()) warn_of_retention();
    const auto hour_of = [&](const Sample& point) {
      return hours.empty() ? hours.end() : hours.find(series::start_of_hour(point.time));
    };
    const auto counts_at = [&](const Sample& point) {
      return hour_of(point) == hours.end() ? point.time : series::counts_at(point.time);
    };
    std::vector<Sample> points = merged(*output.pair);
    // Like that of a stream, the latest value stays after all sensors have fallen silent.
    while (use_ == Use::latest && !points.empty() && std::isnan(points.back().value) &&
           points.back().time > output.pair->newest)
      points.pop_back();
    std::size_t at = 0;
    while (at < points.size() && counts_at(points[at]) < window_.first) ++at;
    const bool takes_neighbours = plan_.holds() && use_ != Use::rows;
    if (at > 0 && takes_neighbours && window_.first == job_.range.first &&
        !(use_ == Use::latest && at < points.size() && points[at].time <= window_.last))
      add_reading(output, points[at - 1].time, points[at - 1].value, true);
    while (at < points.size() && counts_at(points[at]) <= window_.last) {
      const auto hour = hour_of(points[at]);
      std::size_t end = at + 1;
      if (std::isnan(points[at].value) && !plan_.holds()) {
        warn_of_lost_amount(points[at].time);
      } else if (hour == hours.end() || std::isnan(points[at].value)) {
        add_reading(output, points[at].time, points[at].value, !window_.contains(points[at].time));
      } else {
        while (end < points.size() && hour_of(points[end]) == hour &&
               !std::isnan(points[end].value))
          ++end;
        add_rollup(output, rollup_of(std::span(points).subspan(at, end - at), hour->second));
      }
      at = end;
    }
    if (at < points.size() && takes_neighbours && is_last_window() && use_ != Use::latest)
      add_reading(output, points[at].time, points[at].value, true);
    for (std::size_t i = 0; i < points.size() && buckets_ != nullptr; ++i) {
      const UtcMicros next = i + 1 < points.size() ? points[i + 1].time : now_;
      if (!std::isnan(points[i].value))
        cover(output, std::max(points[i].time, window_.first), std::min(next, window_.last + 1));
    }
  }

  // The rollups of several operands do not say which of their values came together.
  bool is_exact_after_retention() const {
    if (!plan_.linear) return false;
    return formula_.operands.size() == 1 ||
           !(asks({"min", "max", "stddev", "duration", "durations"}) ||
             asks({plan_.holds() ? "sum" : "mean"}) || (!plan_.holds() && asks({"first", "last"})));
  }

  // Turns the points of an expired hour into a rollup. `of` are those of the operands.
  series::Rollup rollup_of(std::span<const Sample> points,
                           const std::vector<const series::Rollup*>& of) {
    series::Rollup made{.times = {points.front().time, points.back().time}, .expired = true};
    double sum = 0;
    for (std::size_t i = 0; i < points.size(); ++i) {
      made.totals.min = std::min(made.totals.min, points[i].value);
      made.totals.max = std::max(made.totals.max, points[i].value);
      sum += points[i].value;
      if (i > 0)
        made.area += (points[i - 1].value - points[0].value) *
                     static_cast<double>(points[i].time - points[i - 1].time);
    }
    for (const series::Rollup* const each : of) {
      made.totals.count = std::max({made.totals.count, each->totals.count, std::uint64_t{1}});
      made.pause = std::max(made.pause, each->pause);
      if (each->resets != 0 || !plan_.linear || !plan_.holds()) made.resets = -1;
    }
    made.totals.numbers = made.totals.count;
    const auto count = static_cast<double>(made.totals.count);
    double first = points.front().value, last = points.back().value;
    if (plan_.holds()) sum *= count / static_cast<double>(points.size());
    if (plan_.linear && formula_.operands.size() == 1 && of.size() == 1 && !of[0]->single) {
      const auto result = [this](double value) {
        values_[formula_.operands[0].node] = value;
        return formula_.compute(values_);
      };
      const series::Rollup& own = *of[0];
      const double low = result(own.totals.min), high = result(own.totals.max);
      std::tie(made.totals.min, made.totals.max) = std::minmax(low, high);
      sum = count * result(own.totals.mean());
      made.squares = own.squares * std::pow(result(1) - result(0), 2);
      if (!plan_.holds() && own.first.as_number() && own.last.as_number()) {
        first = result(*own.first.as_number());
        last = result(*own.last.as_number());
      }
    }
    made.totals.sum.add(sum);
    made.first = series::Datum::of_real(first);
    made.last = series::Datum::of_real(last);
    made.steady = made.totals.min == made.totals.max;
    made.single = points.size() == 1 && made.totals.count == 1;
    return made;
  }

  std::vector<double> values_;  // by node
  std::vector<Tracks> tracks_;  // by operand
  std::int64_t width_ = 0;      // of the next window
};

}  // namespace

std::unique_ptr<Evaluation> evaluate_points(const Evaluation::Question& question) {
  return std::make_unique<PointEvaluation>(question);
}

}  // namespace dunlin::formulas
