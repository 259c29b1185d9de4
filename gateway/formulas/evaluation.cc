#include "gateway/formulas/evaluation.h"

#include <cmath>

#include "common/base/time/wall_clock.h"

namespace dunlin::formulas {

Evaluation::Evaluation(const Question& question)
    : context_(question.context),
      value_(question.value),
      formula_(question.value.formula),
      plan_(question.plan),
      request_(question.request),
      use_(question.use),
      now_(utc_now()) {}

Result<void> Evaluation::select_series() {
  for (const Pair& pair : plan_.pairs) {
    const auto is_its_name = [&](const std::string& name) {
      return context_.catalog->present_name(name) == pair.device;
    };
    if ((!request_.nodes.empty() && std::ranges::count(request_.nodes, pair.node) == 0) ||
        (!request_.names.empty() && std::ranges::none_of(request_.names, is_its_name)) ||
        !series::matches(pair.tags, request_.where))
      continue;
    series::Series made{pair.log, tags_json(pair.tags)};
    if (request_.label) {
      DUNLIN_ASSIGN(const auto label, request_.label({pair.node, pair.device, made.tags}));
      if (!label) continue;
      made.label = *label;
    }
    made.id = static_cast<std::uint32_t>(outputs_.size());
    outputs_.push_back({std::move(made), &pair});
  }
  return {};
}

Result<void> Evaluation::start() {
  DUNLIN_TRY(select_series());
  std::vector<std::map<std::string, UtcMicros>> present(formula_.operands.size());
  for (std::size_t i = 0; i < present.size() && use_ == Use::latest; ++i) {
    std::vector<double> values;
    DUNLIN_ASSIGN(const Members members,
                  members_of(context_, formula_.operands[i], value_.fields[i], &values));
    // The newest time of a computed value may be that of a forecast.
    const UtcMicros end = Value::of(context_, value_.fields[i]) ? now_ : series::kTimeLimit;
    for (const Member& each : members) present[i][each.key()] = std::min(each.newest, end);
  }
  std::map<JobKey, std::vector<std::uint32_t>> jobs;
  for (const Output& output : outputs_) {
    std::vector<UtcMicros> latest;
    for (std::size_t i = 0; i < present.size() && use_ == Use::latest; ++i) {
      const std::size_t member = output.pair->members[i];
      latest.push_back(member == Pair::kAbsent ? 0 : present[i][plan_.members[i][member].key()]);
    }
    jobs[job_key(*output.pair, latest)].push_back(output.series.id);
  }
  for (auto& [key, outputs] : jobs) {
    const TimeSpan range = use_ == Use::latest ? TimeSpan{key.first, key.last} : request_.range();
    jobs_.push_back(
        {std::move(outputs), range.intersection({-series::kTimeLimit, series::kTimeLimit})});
  }
  return {};
}

Result<bool> Evaluation::next_window() {
  computed_ = 0;
  window_.first = window_.last + 1;
  while (job_.outputs.empty() || window_.first > job_.range.last) {
    for (const std::uint32_t each : std::exchange(job_.outputs, {})) end_bucket(outputs_[each]);
    if (jobs_.empty()) return false;
    job_ = std::move(jobs_.front());
    jobs_.pop_front();
    if (!job_.range.empty()) DUNLIN_TRY(begin_job());
    window_.first = job_.range.first;
  }
  DUNLIN_TRY(read_window());
  return true;
}

Result<const series::Batch*> Evaluation::next() {
  while (ready_.empty()) {
    DUNLIN_TRY(context_.check_time());
    if (computed_ == job_.outputs.size()) {
      DUNLIN_ASSIGN(const bool more, next_window());
      if (!more) return nullptr;
    }
    appends_ = false;
    compute(outputs_[job_.outputs[computed_++]]);
  }
  batch_ = std::move(ready_.front());
  ready_.pop_front();
  return static_cast<const series::Batch*>(&batch_);
}

bool Evaluation::asks(std::initializer_list<std::string_view> aggregates) const {
  return std::ranges::any_of(request_.aggregates, [&](const query::Aggregate& each) {
    return std::ranges::count(aggregates, each.type->name) > 0;
  });
}

// ---- operands ----

std::set<std::size_t> Evaluation::members_in_job(std::size_t operand) const {
  std::set<std::size_t> members;
  for (const std::uint32_t each : job_.outputs)
    members.insert(outputs_[each].pair->members[operand]);
  members.erase(Pair::kAbsent);
  return members;
}

query::SeriesRequest Evaluation::request_of(std::size_t operand, TimeSpan times) const {
  query::SeriesRequest request =
      request_for(plan_.members[operand], members_in_job(operand), times);
  request.local = request_.local;
  if (Value::of(context_, value_.fields[operand])) request.hold = request_.hold;
  return request;
}

Result<Tracks> Evaluation::read_tracks(TrackReader& reader, std::size_t operand,
                                       TrackReader::Needs needs, std::int64_t resolution) {
  const bool may_rest = formula_.operands[operand].may_rest;
  needs.amounts = plan_.roles[operand] == Plan::Role::amount;
  const bool is_computed = Value::of(context_, value_.fields[operand]) != nullptr;
  // The readings and the latest value of a formula with one field are those of the field.
  needs.rhythms = !needs.amounts && !is_computed && !may_rest && request_.hold == 0 &&
                  (use_ == Use::aggregates || formula_.operands.size() > 1);
  needs.before = needs.amounts ? 0 : may_rest ? UsualPause::kPauses + 1 : needs.rhythms ? 2 : 1;
  if (needs.rhythms) needs.after = 1;
  query::SeriesRequest request = request_of(operand, window_);
  if (!is_computed) request.bucket = resolution;
  DUNLIN_ASSIGN(Tracks tracks, reader.read(value_.fields[operand], request, needs));
  if (needs.amounts) return tracks;
  for (auto& [member, track] : tracks) {
    if (needs.rhythms) track.end_silent_value(now_);
    if (!is_computed && (may_rest || request_.hold > 0))
      track.end_old_values(request_.hold, may_rest);
  }
  if (use_ != Use::latest) end_before_forecasts(operand, tracks);
  return tracks;
}

// The newest value holds until the present, although another field may go on, as prices do.
void Evaluation::end_before_forecasts(std::size_t operand, Tracks& tracks) const {
  constexpr std::int64_t kClockErrorMax = series::kHourMicros / 12;
  for (const std::uint32_t each : job_.outputs) {
    const Pair& pair = *outputs_[each].pair;
    const auto track = tracks.find(pair.members[operand]);
    if (track == tracks.end() || track->second.samples.empty()) continue;
    const Track::Sample last = track->second.samples.back();
    const UtcMicros end = std::max(now_, last.time) + 1;
    if (pair.newest > end + kClockErrorMax && !std::isnan(last.value) &&
        last.time >= plan_.members[operand][track->first].newest)
      track->second.samples.push_back({end, kNoValue, 0});
  }
}

// ---- results ----

void Evaluation::add_reading(const Output& output, UtcMicros time, double value, bool alone) {
  constexpr std::size_t kBatchRows = 4096;
  if (use_ != Use::aggregates && std::isnan(value)) return;
  if (use_ == Use::latest) ready_.clear();
  if (ready_.empty() || !appends_ || alone || ready_.back().size() == kBatchRows)
    ready_.push_back({.fields = std::vector<series::ValueColumn>(1), .series = output.series.id});
  appends_ = !alone;
  series::Batch& batch = ready_.back();
  batch.times.push_back(time);
  batch.from.push_back({output.series.log, 0, output.series.id});
  batch.fields[0].append(std::isnan(value) ? series::Datum() : series::Datum::of_real(value));
}

void Evaluation::add_rollup(const Output& output, series::Rollup rollup) {
  rollup.from = {output.series.log, 0, output.series.id};
  ready_.push_back({.fields = std::vector<series::ValueColumn>(1),
                    .rollups = {std::move(rollup)},
                    .series = output.series.id});
  appends_ = false;
}

void Evaluation::cover(Output& output, UtcMicros from, UtcMicros to) {
  if (buckets_ == nullptr) return;
  if (buckets_ == &request_) {
    from = std::max(from, request_.time_min);
    to = std::min(to - 1, request_.time_max) + 1;
  }
  while (from < to) {
    if (!output.bucket.contains(from)) {
      end_bucket(output);
      output.bucket = buckets_->bucket > 0 ? buckets_->bucket_at(from) : kAllTimes;
    }
    const UtcMicros end = std::min(to - 1, output.bucket.last) + 1;
    output.covered.extend({from, end - 1});
    output.covered_micros += static_cast<double>(end - from);
    from = end < to ? buckets_->start_of(to - 1) : to;  // the buckets between them are whole
  }
}

void Evaluation::end_bucket(Output& output) const {
  constexpr double kWholeShare = 0.99;
  TimeSpan expected = std::exchange(output.bucket, {});
  const TimeSpan covered = std::exchange(output.covered, {});
  const double micros = std::exchange(output.covered_micros, 0);
  if (covered.empty()) return;
  if (buckets_ == &request_) expected = expected.intersection(request_.range());
  if (series::is_open_end(expected.first)) expected.first = covered.first;
  expected.last = series::is_open_end(expected.last)
                      ? covered.last
                      : std::min(expected.last, std::max(horizon_, covered.last));
  expected = expected.intersection(output.history);
  if (micros < kWholeShare * static_cast<double>(expected.last - expected.first + 1))
    context_.read_set.warn(Warning::Code::incomplete,
                           "A formula counts only a part of some periods, because one of its "
                           "fields has no readings for the rest. These periods begin at",
                           utc_second_text(expected.first));
}

void Evaluation::warn(const std::string& sentence, const std::string& example) const {
  context_.read_set.warn(Warning::Code::approximate, sentence, example);
}

void Evaluation::warn_of_retention() const {
  warn("Retention has left only hourly rollups of some readings, so the answer is an estimate of",
       value_.stream.name);
}

void Evaluation::warn_of_lost_amount(UtcMicros time) const {
  static const std::string kSentence =
      "A formula leaves out amounts at whose time another field has no value. Their times are";
  if (context_.read_set.has_room(kSentence))
    context_.read_set.warn(
        Warning::Code::incomplete, kSentence, utc_second_text(time),
        {"sum", "If they are amounts with different times, write sum(FIELD, 1h)."});
}

}  // namespace dunlin::formulas
