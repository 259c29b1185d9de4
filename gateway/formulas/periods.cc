// A window consists of *pieces*, each of which gets one reading. A piece consists of *cells*, in
// which no level changes and no counter begins or ends. AggregateScan gives the increases and sums
// of the cells, so resets, outliers and rollups count as in any other query.
#include "gateway/formulas/periods.h"

#include <cmath>

#include "common/query/aggregate_scan.h"

namespace dunlin::formulas {

namespace {

class PeriodEvaluation final : public Evaluation {
 public:
  explicit PeriodEvaluation(const Question& question)
      : Evaluation(question),
        divides_(plan_.sort() == Plan::Sort::flow && use_ == Use::aggregates),
        values_(formula_.nodes.size()),
        is_term_(formula_.nodes.size()) {
    std::optional<TimeZone> zone = request_.local;
    if (const auto own = TimeZone::from(value_.zone); !zone && !value_.zone.empty() && own.ok())
      zone = *own;
    (void)periods_.set_buckets(plan_.period, zone);  // the plan has checked it
    find_terms(formula_.nodes.size() - 1);
    if (std::ranges::count(plan_.roles, Plan::Role::counter) > 0 && use_ != Use::latest)
      buckets_ = divides_ ? &request_ : &periods_;
    horizon_ -= series::kHourMicros;  // the newest readings may be under way
  }

 private:
  // The increases or sums of one series.
  struct Flow {
    TimeSpan times = {};                 // in which it has steps or readings
    std::vector<double> cells = {};      // kNoValue if it has none there
    std::set<std::size_t> unknown = {};  // retention has deleted what these cells need
  };
  // What the cells of a piece have given one term so far.
  struct Total {
    double sum = 0, micros = 0;
  };

  bool is_level(std::size_t operand) const { return plan_.roles[operand] == Plan::Role::level; }
  bool is_counter(std::size_t operand) const { return plan_.roles[operand] == Plan::Role::counter; }

  // The *terms* are the largest flows and levels. A piece has the sum of each flow and the mean of
  // each level, and the rest of the formula computes with these.
  void find_terms(std::size_t node) {
    if (plan_.sorts[node] == Plan::Sort::constant) return;
    is_term_[node] = plan_.sorts[node] <= Plan::Sort::flow ? 1 : 0;
    if (is_term_[node] != 0) return;
    find_terms(formula_.nodes[node].left);
    find_terms(formula_.nodes[node].right);
  }

  TimeSpan piece_at(UtcMicros time) const {
    const TimeSpan period = periods_.bucket_at(time);
    if (!divides_) return period;
    return period.intersection(request_.bucket > 0 ? request_.bucket_at(time) : kAllTimes)
        .intersection(request_.range());
  }
  std::int64_t piece_length() const {
    return divides_ && request_.bucket > 0 ? std::min(request_.bucket, periods_.bucket)
                                           : periods_.bucket;
  }

  // The changes of a level divide the cells of all series in a job, so each has its own levels.
  JobKey job_key(const Pair& pair, std::span<const UtcMicros> latest) override {
    JobKey key;
    UtcMicros counted = INT64_MAX, summed = 0;
    for (std::size_t i = 0; i < pair.members.size(); ++i) {
      if (is_level(i)) key.members.push_back(pair.members[i]);
      if (latest.empty() || is_level(i)) continue;
      if (is_counter(i)) counted = std::min(counted, latest[i] - 1);
      summed = std::max(summed, latest[i]);
    }
    if (!latest.empty()) key.first = key.last = periods_.start_of(std::min(counted, summed));
    return key;
  }

  Result<void> scan(std::size_t operand, query::SeriesRequest request,
                    const std::function<void(Flow&, const query::GroupBuckets&,
                                             const query::AggregateScan&)>& take) {
    DUNLIN_ASSIGN(request.aggregates.emplace_back(),
                  query::parse_aggregate(is_counter(operand) ? "increase" : "sum"));
    query::AggregateScan totals(context_, std::move(request), value_.fields[operand]);
    while (true) {
      DUNLIN_ASSIGN(const query::GroupBuckets* const group, totals.next());
      if (group == nullptr) return {};
      take(flows_[operand][member_in(group->label)], *group, totals);
    }
  }

  // Makes the range consist of whole pieces.
  void align(TimeSpan& range) const {
    if (divides_) return;
    const TimeSpan first = periods_.bucket_at(range.first), last = periods_.bucket_at(range.last);
    const bool takes_first =
        first.first == range.first || (plan_.holds() && use_ == Use::aggregates);
    if (!takes_first && use_ == Use::aggregates &&
        std::ranges::any_of(plan_.pairs,
                            [&](const Pair& each) { return each.newest > range.first; }) &&
        range.first > 0)
      warn_of_divided_periods();
    range = TimeSpan{takes_first ? first.first : first.last + 1, last.last}.intersection(
        {-series::kTimeLimit, series::kTimeLimit});
  }

  Result<void> begin_job() override {
    align(job_.range);
    flows_.assign(formula_.operands.size(), {});
    TimeSpan all;
    std::size_t series = 0;
    const series::ReadSet before = context_.read_set;
    for (std::size_t i = 0; i < flows_.size() && !job_.range.empty(); ++i) {
      if (is_level(i)) continue;
      DUNLIN_TRY(
          scan(i, request_of(i, job_.range), [&](Flow& flow, const auto& group, const auto&) {
            if (group.buckets.empty()) return;
            const UtcMicros newest = plan_.members[i][member_in(group.label)].newest;
            flow.times = {group.first_time,
                          std::max(group.first_time, newest - (is_counter(i) ? 1 : 0))};
            all.extend({series::start_of_hour(flow.times.first), flow.times.last});
            ++series;
          }));
    }
    // The windows warn again, and of their own buckets.
    if (!all.empty()) context_.read_set.keep_warnings_of(before);
    all = all.intersection(job_.range);
    job_.range = all.empty() ? all : TimeSpan{piece_at(all.first).first, piece_at(all.last).last};
    constexpr std::size_t kCellsMax = 100'000;
    width_ =
        static_cast<double>(piece_length()) * static_cast<double>(kCellsMax / (series + 1) + 1);
    return {};
  }

  Result<void> read_window() override {
    while (true) {
      const double width = std::min(width_, static_cast<double>(job_.range.last - window_.first));
      window_.last = piece_at(window_.first + static_cast<std::int64_t>(width)).last;
      const Result<void> read = read_operands();
      if (read.ok() || read.error().code != Errc::too_large ||
          piece_at(window_.first).last >= window_.last)
        return read;
      width_ = width / 4;
    }
  }

  Result<void> read_operands() {
    std::set<UtcMicros> edges{window_.last + 1};
    for (UtcMicros at = window_.first; at <= window_.last; at = piece_at(at).last + 1) {
      edges.insert(edges.end(), at);
      if (edges.size() > query::kSeriesLinesMax) return {Errc::too_large, "use a longer bucket"};
    }
    const auto add_edge = [&](UtcMicros time) {
      if (window_.contains(time)) edges.insert(time);
    };
    TrackReader reader(context_);
    tracks_.assign(flows_.size(), {});
    bool has_expired = false;
    for (std::size_t i = 0; i < flows_.size(); ++i) {
      if (is_level(i)) {
        DUNLIN_ASSIGN(tracks_[i], read_tracks(reader, i, {}, piece_length()));
      }
      for (const auto& [member, track] : tracks_[i]) {
        for (const Track::Sample& each : track.samples) add_edge(each.time);
        has_expired = has_expired || !track.expired.empty();
      }
      for (const auto& [member, flow] : flows_[i]) {
        if (!is_counter(i) || flows_.size() == 1 || flow.times.empty()) continue;
        add_edge(flow.times.first);
        add_edge(flow.times.last + 1);
      }
    }
    edges_.assign(edges.begin(), edges.end());
    for (std::size_t i = 0; i < flows_.size(); ++i) {
      if (is_level(i)) continue;
      if (flows_[i].size() * edges_.size() > 4 * query::kSeriesLinesMax)
        return {Errc::too_large, "the formula has too many series; select some"};
      for (auto& [member, flow] : flows_[i])
        flow = {flow.times, std::vector(edges_.size(), kNoValue)};
      query::SeriesRequest request = request_of(i, window_);
      request.bucket = piece_length();
      request.edges = edges_;
      DUNLIN_TRY(scan(i, request, [&](Flow& flow, const auto& group, const auto& totals) {
        has_expired = has_expired || group.has_expired;
        flow.cells.resize(edges_.size(), kNoValue);
        for (const auto& [start, cell] : group.buckets) {
          const auto at =
              static_cast<std::size_t>(std::ranges::lower_bound(edges_, start) - edges_.begin());
          flow.cells[at] = series::Datum::of(totals.value(0, cell)).as_number().value_or(kNoValue);
          if (group.cells[cell].unknown != 0) flow.unknown.insert(at);
        }
      }));
    }
    const bool has_levels = std::ranges::count(plan_.roles, Plan::Role::level) > 0;
    if (has_expired && !plan_.linear && (has_levels || periods_.bucket < series::kHourMicros))
      warn_of_retention();
    return {};
  }

  // Gives the flows their values in a cell. Returns the part of the cell that all counters cover,
  // or nothing if no flow has a value.
  std::optional<TimeSpan> set_flows(const Pair& pair, std::size_t cell) {
    const TimeSpan whole{edges_[cell], edges_[cell + 1] - 1};
    TimeSpan covered = whole;
    bool any = false;
    for (std::size_t i = 0; i < flows_.size(); ++i) {
      if (is_level(i)) continue;
      const Flow& flow = flows_[i][pair.members[i]];
      double& value = values_[formula_.operands[i].node];
      value = flow.cells.empty() ? kNoValue : flow.cells[cell];
      any = any || !std::isnan(value);
      if (is_counter(i)) covered = covered.intersection(flow.times);
      // An expired hour counts in its first cell, so a counter has none in the others.
      if (std::isnan(value) && !flow.unknown.contains(cell) &&
          (!is_counter(i) || flow.times.overlaps(whole)))
        value = 0;
    }
    const bool has_counter = std::ranges::count(plan_.roles, Plan::Role::counter) > 0;
    return any || (has_counter && !covered.empty()) ? std::optional(covered) : std::nullopt;
  }

  void compute(Output& output) override {
    const Pair& pair = *output.pair;
    output.history = {};
    for (std::size_t i = 0; i < flows_.size(); ++i) {
      if (!is_level(i)) output.history.extend(flows_[i][pair.members[i]].times);
    }
    std::vector<std::span<const Track::Sample>> rest(tracks_.size());
    std::vector<double> levels(tracks_.size(), kNoValue);
    for (std::size_t i = 0; i < rest.size(); ++i) rest[i] = tracks_[i][pair.members[i]].samples;
    for (std::size_t cell = 0; cell + 1 < edges_.size();) {
      const TimeSpan piece = piece_at(edges_[cell]);
      std::vector<Total> totals(values_.size());
      bool has_flows = false, has_lost = false;
      for (; cell + 1 < edges_.size() && edges_[cell] <= piece.last; ++cell) {
        for (std::size_t i = 0; i < rest.size(); ++i) {
          for (; !rest[i].empty() && rest[i][0].time <= edges_[cell]; rest[i] = rest[i].subspan(1))
            levels[i] = rest[i][0].value;
          values_[formula_.operands[i].node] = levels[i];
        }
        const std::optional<TimeSpan> covered = set_flows(pair, cell);
        if (!add_cell(cell, covered.has_value(), totals)) {
          has_lost = has_lost || covered;
          continue;
        }
        has_flows = true;
        if (!covered->empty()) cover(output, covered->first, covered->last + 1);
      }
      if (has_flows) add_piece(output, piece, totals);
      // With `buckets_`, cover() warns of a piece that has lost only a part.
      if (has_lost && use_ != Use::latest &&
          (buckets_ == nullptr || (!has_flows && piece.first < horizon_)))
        warn_of_lost_amount(piece.first);
    }
  }

  // Adds a cell to the totals of the terms. Returns false if its flows do not count.
  bool add_cell(std::size_t cell, bool has_flows, std::vector<Total>& totals) {
    formula_.compute(values_);
    const auto is_flow = [this](std::size_t node) { return plan_.sorts[node] == Plan::Sort::flow; };
    bool counts = has_flows;
    for (std::size_t node = 0; node < values_.size(); ++node)
      counts = counts && !(is_term_[node] != 0 && is_flow(node) && std::isnan(values_[node]));
    const auto micros = static_cast<double>(
        std::min(edges_[cell + 1], std::max(now_, edges_[cell] + 1)) - edges_[cell]);
    for (std::size_t node = 0; node < values_.size(); ++node) {
      if (is_term_[node] == 0 || (is_flow(node) ? !counts : std::isnan(values_[node]))) continue;
      totals[node].sum += values_[node] * (is_flow(node) ? 1 : micros);
      totals[node].micros += micros;
    }
    return counts;
  }

  void add_piece(Output& output, TimeSpan piece, const std::vector<Total>& totals) {
    for (std::size_t node = 0; node < values_.size(); ++node) {
      values_[node] =
          totals[node].sum / (plan_.sorts[node] == Plan::Sort::level ? totals[node].micros : 1);
    }
    const double value = formula_.compute(values_, is_term_);
    if (std::isnan(value)) return;
    const bool is_outside = use_ == Use::aggregates && piece.first < request_.time_min;
    add_reading(output, piece.first, value, is_outside);
    if (use_ != Use::aggregates || divides_) return;
    const UtcMicros end = std::min(piece.last + 1, std::max(now_, piece.first + 1));
    const TimeSpan bucket = request_.bucket > 0 ? request_.bucket_at(piece.first) : kAllTimes;
    if (!plan_.holds()) {
      if (std::min(bucket.last, request_.time_max) < std::min(end - 1, output.pair->newest - 1))
        warn_of_divided_periods();
      return;
    }
    add_reading(output, end, kNoValue, true);
    if (piece.first > std::max({bucket.first, request_.time_min, job_.range.first}) &&
        asks({"auto", "mean", "time_mean"}) && !asks({"min", "max"}))
      warn(
          "The mean of quotients is not the quotient of the totals. For that, give the formula "
          "periods as long as the buckets. The answer has means of",
          plan_.period + " in " + value_.stream.name);
  }

  void warn_of_divided_periods() const {
    warn(
        "A formula has one value for each period, which counts at the start of the period. The "
        "buckets or the range divide these periods of",
        plan_.period + " in " + value_.stream.name);
  }

  const bool divides_;  // the buckets and the range divide the periods
  query::SeriesRequest periods_;
  std::vector<double> values_;  // by node
  std::vector<char> is_term_;   // by node
  double width_ = 0;            // of a window, in microseconds
  std::vector<UtcMicros> edges_;
  std::vector<Tracks> tracks_;                      // by operand
  std::vector<std::map<std::size_t, Flow>> flows_;  // by operand and member
};

}  // namespace

std::unique_ptr<Evaluation> evaluate_periods(const Evaluation::Question& question) {
  return std::make_unique<PeriodEvaluation>(question);
}

}  // namespace dunlin::formulas
