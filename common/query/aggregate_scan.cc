#include "common/query/aggregate_scan.h"

#include <numeric>

#include "common/base/time/wall_clock.h"
#include "common/series/rollups/withheld.h"
#include "common/series/warnings/repeats.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

constexpr int kHoldingInputs = bit_of(Input::weighted) | bit_of(Input::states);

// Turns `group_by` into labels. A label has the node, if devices stay apart, and the tags as JSON.
SeriesRequest with_labels(SeriesRequest request) {
  if (!request.group_by) return request;
  request.label = [kept = *request.group_by, by_device = request.by_device](
                      const SeriesName& series) -> Result<std::optional<std::string>> {
    Result<Tags> tags = tags_from_json(series.tags);
    if (!tags.ok()) return storage::as_corrupt(tags.error());
    std::erase_if(*tags, [&](const auto& tag) { return std::ranges::count(kept, tag.first) == 0; });
    return std::optional(std::string(by_device ? series.node : "") + tags_json(*tags));
  };
  return request;
}

// Returns the buckets for archives, or nothing if those cannot answer the request. They count
// buckets from 1970 in UTC, so several of theirs may make up one of ours.
std::optional<SeriesCursor::Hints::Buckets> archive_buckets(BucketLayout& layout) {
  const SeriesRequest& request = layout.request;
  std::int64_t step = request.bucket > 0 ? request.bucket : kDayMicros;
  if (request.has_calendar()) {
    const bool hours =
        request.has_whole_hours(request.time_min) && request.has_whole_hours(request.time_max);
    const std::int64_t unit = !request.zone ? kDayMicros : kHourMicros / (hours ? 1 : 4);
    step = std::gcd(std::gcd(step, request.offset), unit);
  }
  if (step % 1000 != 0 || !request.edges.empty()) return std::nullopt;
  return {{step, std::bind_front(&BucketLayout::bucket_at, &layout)}};
}

// Returns whether all aggregates pick one value, so that the changes of a state can answer them.
bool picks_values(const SeriesRequest& request) {
  return !request.aggregates.empty() &&
         std::ranges::all_of(request.aggregates, [](const Aggregate& each) {
           const std::string_view name = each.type->name;
           return each.is_auto() || name == "first" || name == "last" || name == "min" ||
                  name == "max";
         });
}

bool uses_held_values(const Aggregate& aggregate) {
  const std::string_view name = aggregate.type->name;
  return name == "mean" || name == "min" || name == "max";
}

}  // namespace

AggregateScan::AggregateScan(Snapshot& context, SeriesRequest request, ChosenFields fields)
    : context_(context),
      fields_(std::move(fields)),
      computed_(ComputedValues::of(context, *fields_.stream)),
      request_(with_labels(with_choices(std::move(request)))),
      layout_(request_, fields_.columns.size()),
      shared_(layout_, context.read_set) {
  if (request_.stored) fields_.show_all_as_stored();
  shared_.computed = computed_ != nullptr;
  shared_.by_default = plain_mean_ && (named_inputs_ & kHoldingInputs) == 0;
  if (layout_.needs(Input::counter))
    shared_.counters = &counters_.emplace(context, request_, fields_);
}

// ---- kinds ----

// Appends each aggregate that `auto` may stand for, and the mean of a computed value that holds.
SeriesRequest AggregateScan::with_choices(SeriesRequest request) {
  named_ = request.aggregates.size();
  for (const Aggregate& each : request.aggregates) named_inputs_ |= bit_of(each.type->input);
  ComputedValue::Traits traits{.kind = FieldKind::unknown, .holds = false};
  if (computed_ != nullptr) traits = computed_->traits(context_).value_or(traits);
  if (request.has_auto()) {
    std::set<FieldKind> possible = kinds_.emplace(context_, fields_, traits.kind).possible(request);
    if (*possible.rbegin() == FieldKind::measurement) kinds_.reset();
    if (possible.size() > 1 && request.group_by) possible.insert(FieldKind::measurement);
    for (const FieldKind kind : possible) {
      request.aggregates.push_back(aggregate_for(kind));
      if (kind == FieldKind::measurement && computed_ == nullptr) {
        plain_mean_ = request.aggregates.size() - 1;
        request.aggregates.push_back(*parse_aggregate("time_mean"));
      }
      choices_[kind] = request.aggregates.size() - 1;
    }
  }
  if (traits.holds && std::ranges::any_of(request.aggregates, uses_held_values)) {
    held_mean_ = request.aggregates.size();
    request.aggregates.push_back(*parse_aggregate("time_mean"));
    named_inputs_ |= bit_of(Input::weighted);
  }
  return request;
}

// A device that only an archive knows has declared nothing, and takes the first possible kind.
const Aggregate& AggregateScan::aggregate_of(FieldKind kind) const {
  const auto found = choices_.find(kind);
  return request_.aggregates[(found != choices_.end() ? found : choices_.begin())->second];
}

const Aggregate& AggregateScan::chosen(std::size_t cell) const {
  return aggregate_of(current_->choices.empty() ? FieldKind::measurement
                                                : current_->choices[cell % layout_.fields].kind);
}

void AggregateScan::find_kinds(const Series& series, Member& found) {
  found.kinds = kinds_->of(*series.log, series.tags);
  for (std::size_t i = found.group->choices.size(); i < layout_.fields; ++i)
    found.group->choices.push_back({found.kinds[i]});
}

// Gives each field of a group the kind of the series that have values in it.
void AggregateScan::choose_kinds(const Batch& batch, Member& of_series) {
  const auto choose = [&](std::size_t field) {
    const FieldKind kind = std::exchange(of_series.kinds[field], FieldKind::unknown);
    if (kind == FieldKind::unknown) return;
    GroupBuckets::Choice& choice = of_series.group->choices[field];
    const bool differs = choice.has_values && choice.kind != kind;
    choice = {differs ? FieldKind::measurement : kind, true, differs || choice.mixed};
    if (differs)
      context_.read_set.warn(Warning::Code::mixed,
                             "A group joins series of different kinds, so it shows the mean of",
                             fields_.column(field).name);
  };
  for (const Rollup& rollup : batch.rollups) choose(rollup.field);
  for (std::size_t i = 0; i < layout_.fields; ++i) {
    for (std::size_t row = 0; row < batch.size() && of_series.kinds[i] != FieldKind::unknown;
         ++row) {
      if (batch.fields[i].has(row)) choose(i);
    }
  }
}

// ---- passes ----

Result<void> AggregateScan::start() {
  for (const Aggregate& aggregate : std::span(request_.aggregates).first(named_)) {
    if (request_.fill == SeriesRequest::Fill::linear && !aggregate.type->linear)
      return {Errc::invalid_argument, aggregate.type->name + " takes no linear fill"};
  }
  if (computed_ != nullptr) return read_computed();
  if (request_.hold > 0 && !layout_.holds() && !layout_.fills) {
    return {Errc::invalid_argument,
            "hold applies only to means over time, integral, durations, and a previous or linear "
            "fill"};
  }
  const bool names_holding = layout_.holds() && !shared_.by_default;
  DUNLIN_TRY(
      note_twins(context_, request_, fields_, names_holding || layout_.needs(Input::counter)));
  if (layout_.inputs == bit_of(Input::totals) && !layout_.fills) {
    open_totals();
    return {};
  }
  by_key_.emplace();
  orders_totals_ = layout_.holds() && layout_.needs(Input::totals);
  const bool has_second_pass =
      layout_.needs(Input::totals) && (!orders_totals_ || has_other_totals());
  open_ordered();
  if (!has_second_pass && !names_holding) return {};
  const ReadSet at_start = context_.read_set;
  DUNLIN_TRY(cursor_->read_all());
  finish_all();
  if (has_second_pass) DUNLIN_TRY(read_other_totals(at_start));
  cursor_.reset();
  return {};
}

// Returns whether summaries or archives may have totals of readings that the node lacks.
bool AggregateScan::has_other_totals() const {
  const auto takes = [this](const Archive& each) { return each.takes(fields_.stream->declared); };
  WantedFields wanted;
  wanted.stream = fields_.stream->name;
  wanted.table = fields_.table;
  return summaries_of(*context_.catalog, wanted) != nullptr ||
         (context_.archives != nullptr && std::ranges::any_of(*context_.archives, takes));
}

// Reads the totals in a pass of their own. Where they count other values than the first pass, those
// have no mean over time.
Result<void> AggregateScan::read_other_totals(const ReadSet& at_start) {
  // Whatever the default mean lacks, this pass finds or reports.
  if (shared_.by_default && layout_.inputs == (bit_of(Input::totals) | bit_of(Input::weighted)))
    context_.read_set = at_start;
  std::vector<std::vector<Totals>> ordered;
  for (GroupBuckets& group : groups_)
    ordered.push_back(std::exchange(group.totals, std::vector<Totals>(group.totals.size())));
  open_totals();
  DUNLIN_TRY(cursor_->read_all());
  for (std::size_t i = 0; i < ordered.size() && shared_.by_default; ++i) {
    GroupBuckets& group = groups_[i];
    for (std::size_t cell = 0; cell < ordered[i].size(); ++cell) {
      if (ordered[i][cell].count != group.totals[cell].count) group.held[cell] = {};
    }
  }
  return {};
}

Result<void> AggregateScan::read_computed() {
  by_key_.emplace();
  DUNLIN_ASSIGN(computed_cursor_,
                computed_->open(context_, request_, ComputedValue::Use::aggregates));
  while (true) {
    DUNLIN_ASSIGN(const Batch* const batch, computed_cursor_->next());
    if (batch == nullptr) break;
    DUNLIN_TRY(add_ordered(*batch));
    const UtcMicros time = batch->size() > 0 ? batch->times[0] : batch->rollups[0].time();
    if (layout_.needs(Input::totals) && request_.range().contains(time))
      DUNLIN_TRY(add_totals(*batch));
  }
  finish_all();
  return {};
}

AggregateScan::Member& AggregateScan::member(std::uint32_t series) {
  if (series >= members_.size()) members_.resize(series + 1);
  Member& found = members_[series];
  if (found.group != nullptr) return found;
  const Series& of = cursor_ ? cursor_->series(series) : computed_cursor_->series(series);
  GroupBuckets*& group =
      by_key_ ? (*by_key_)[request_.label ? of.label : of.log->node + of.tags] : found.group;
  if (group == nullptr) {
    group = &groups_.emplace_back(GroupBuckets{of.log, of.tags, of.label});
    if (request_.group_by) group->tags = of.label.substr(of.label.find('{'));
    if (request_.group_by && !request_.by_device) group->log = nullptr;
    group->before.resize(layout_.fills ? layout_.fields : 0);
    group->after.resize(layout_.fills ? layout_.fields : 0);
  }
  found.group = group;
  if (kinds_) find_kinds(of, found);
  return found;
}

// ---- totals ----

void AggregateScan::open_totals() {
  const auto accepts = [this](const Rollup& rollup) {
    if (request_.range().overlaps(rollup.times)) return layout_.fits(rollup.times);
    // Without buckets, the answer has the time of the first reading, which only a chunk's first
    // rollup knows.
    return request_.bucket > 0 || rollup.times.first > request_.time_max;
  };
  cursor_.emplace(
      context_, request_, fields_,
      SeriesCursor::Hints{.order = SeriesCursor::Order::any,
                          .early = std::bind_front(&AggregateScan::add_totals, this),
                          .accepts = accepts,
                          .hourly = request_.bucket == 0 || request_.bucket >= kHourMicros,
                          .expired = true,
                          .resolution = request_.bucket > 0 ? request_.bucket : kHourMicros,
                          .states = picks_values(request_),
                          .joined = true,
                          .buckets = archive_buckets(layout_)});
}

Result<void> AggregateScan::add_totals(const Batch& batch) {
  for (std::size_t begin = 0, end = 0; begin < batch.size(); begin = end) {
    end = batch.end_of_series(begin);
    add_rows(batch, begin, end);
  }
  add_rollups(batch, kAllTimes);
  return layout_.check_size();
}

// Adds readings of one series to the totals.
void AggregateScan::add_rows(const Batch& batch, std::size_t begin, std::size_t end) {
  if (begin == end) return;
  GroupBuckets& group = *member(batch.series_at(begin)).group;
  for (std::size_t stop = begin; begin < end; begin = stop) {
    UtcMicros earliest = batch.times[begin];
    const TimeSpan bucket = layout_.bucket_at(earliest);
    for (stop = begin + 1; stop < end && bucket.contains(batch.times[stop]); ++stop)
      earliest = std::min(earliest, batch.times[stop]);
    const std::size_t cell = layout_.cell_at(group, earliest);
    for (std::size_t i = 0; i < layout_.fields; ++i)
      batch.fields[i].add_to(group.totals[cell + i], begin, stop);
  }
}

// Adds the rollups that count in some times to the totals.
void AggregateScan::add_rollups(const Batch& batch, TimeSpan times) {
  if (batch.rollups.empty()) return;
  GroupBuckets& group = *member(batch.series).group;
  TimeSpan bucket;
  std::size_t cell = 0;
  for (const Rollup& rollup : batch.rollups) {
    const auto add_at = [&](UtcMicros time) {
      if (!bucket.contains(time) || time < group.first_time) {
        bucket = layout_.bucket_at(time);
        cell = layout_.cell_at(group, time);
      }
      group.totals[cell + rollup.field].add(rollup.totals);
    };
    if (rollup.state) {
      if (!layout_.is_full()) rollup.spread(request_.range(), request_.bucket, add_at);
    } else if (times.contains(rollup.time())) {
      add_at(std::max(layout_.place(group, rollup), request_.time_min));
    }
  }
}

// ---- in the order of time ----

void AggregateScan::open_ordered() {
  const bool carries = layout_.holds() || layout_.fills;
  const bool linear = request_.fill == SeriesRequest::Fill::linear;
  SeriesCursor::Hints hints{
      .order = SeriesCursor::Order::by_series,
      .early = std::bind_front(&AggregateScan::add_ordered, this),
      .accepts = [this](const Rollup& each) { return WindowState::accepts(shared_, each); },
      .hourly = request_.bucket == 0 || request_.bucket >= kHourMicros || !request_.edges.empty(),
      .holds = layout_.holds(),
      .counts_words = shared_.by_default && !layout_.ends,
      .fields_apart = true,
      .expired = true,
      .resolution = request_.bucket > 0 ? request_.bucket : kHourMicros,
      .states = picks_values(request_),
      .before = {carries ? 1U : 0U, shared_.hold},
      .after = {linear ? 1U : 0U, shared_.hold},
      .silent_series = carries};
  if (!layout_.holds() || !layout_.needs(Input::counter)) {
    hints.join = [this](UtcMicros time) {
      if (!shared_.range.contains(time)) return time;
      return std::min(layout_.bucket_at(time).last, shared_.range.last);
    };
  }
  // An expired hour at the end of the range holds beyond it, unless a raw reading follows.
  if (layout_.holds() && !linear && context_.catalog->has_history() &&
      whole_hours(request_.range()).last != request_.time_max)
    hints.after = {1, kHourMicros};
  // Whether a value has ended depends on the one before it, and on when the next one comes.
  if (layout_.holds() && shared_.follows_rhythm()) {
    hints.before = {2};
    hints.after = {1};
    hints.rhythms = true;
  }
  Selector selector = request_;
  if (layout_.needs(Input::counter)) CounterState::add_neighbours(selector, hints);
  cursor_.emplace(context_, std::move(selector), fields_, std::move(hints));
}

Result<void> AggregateScan::add_ordered(const Batch& batch) {
  Member& of_series = member(batch.series);
  std::vector<WindowState>& states = of_series.states;
  if (states.empty()) {
    states_ += layout_.fields;
    if (states_ > kSeriesLinesMax / 2)
      return {Errc::too_large, "the result has too many series; select some, or fewer fields"};
    states.reserve(layout_.fields);
    for (std::size_t i = 0; i < layout_.fields; ++i) {
      Inputs inputs = layout_.inputs;
      if (choices_.size() > 1)
        inputs = static_cast<Inputs>(named_inputs_ |
                                     bit_of(aggregate_of(of_series.kinds[i]).type->input));
      states.emplace_back(
          FieldCells(shared_, *of_series.group, i, fields_.column(i).name, inputs),
          cursor_ ? cursor_->series(batch.series) : computed_cursor_->series(batch.series),
          cursor_ ? cursor_->rhythm_before(batch.series, i) : Rhythm());
    }
  }
  if (choices_.size() > 1 && request_.group_by) choose_kinds(batch, of_series);
  batch.in_order(
      [&](std::size_t begin, std::size_t end) {
        for (WindowState& state : states) state.add(batch, begin, end);
      },
      [&](const Rollup& rollup) { states[rollup.field].add(rollup); });
  if (orders_totals_) {
    const auto row_after = [&batch](UtcMicros time) {
      return static_cast<std::size_t>(std::ranges::upper_bound(batch.times, time) -
                                      batch.times.begin());
    };
    add_rows(batch, row_after(shared_.range.first - 1), row_after(shared_.range.last));
    add_rollups(batch, shared_.range);
  }
  return layout_.check_size();
}

// Returns until when the last value of a series holds at most. `newest` is the time of the last
// reading of the answer, or for the default mean that of the series.
UtcMicros AggregateScan::end_of_holding(std::optional<UtcMicros> newest) const {
  if (!request_.asks_for_all_time() || (request_.hold > 0 && !shared_.by_default))
    return shared_.now;
  const UtcMicros end = newest.value_or(shared_.range.first);
  return std::min(request_.bucket > 0 ? request_.bucket_at(end).last + 1 : end, shared_.now);
}

void AggregateScan::finish_all() {
  std::optional<UtcMicros> newest;
  for (const Member& each : members_) {
    for (const WindowState& state : each.states) newest = std::max(newest, state.last_time());
  }
  for (Member& each : std::exchange(members_, {})) finish(each, newest);
}

void AggregateScan::finish(Member& of_series, std::optional<UtcMicros> newest) {
  states_ -= of_series.states.size();
  for (WindowState& state : std::exchange(of_series.states, {}))
    state.finish(end_of_holding(shared_.by_default ? state.last_time() : newest));
}

// ---- results ----

Result<GroupBuckets*> AggregateScan::read_group() {
  if (!cursor_) return by_key_->empty() ? nullptr : by_key_->extract(by_key_->begin()).mapped();
  DUNLIN_ASSIGN(const bool more, cursor_->next_group());
  if (!more) return nullptr;
  DUNLIN_TRY(cursor_->read_group());
  for (const Series* const series : cursor_->group()) finish(member(series->id), {});
  return member(cursor_->group().front()->id).group;
}

Result<const GroupBuckets*> AggregateScan::next() {
  if (!std::exchange(started_, true)) DUNLIN_TRY(start());
  if (current_ != nullptr) layout_.release(*current_);
  DUNLIN_ASSIGN(current_, read_group());
  if (counters_) DUNLIN_TRY(counters_->outcome());
  if (current_ == nullptr) return nullptr;
  DUNLIN_TRY(layout_.check_size());
  for (std::size_t cell = 0; cell < current_->cells.size(); ++cell) {
    layout_.finish(*current_, cell, layout_.inputs);
    if (layout_.needs(Input::totals) && current_->totals[cell].count > 0)
      current_->cells[cell].has_row = true;
  }
  if (request_.bucket > 0 && request_.fill != SeriesRequest::Fill::none) {
    DUNLIN_TRY(context_.check_time());
    for (std::size_t field = 0; field < layout_.fields; ++field) DUNLIN_TRY(fill(field));
  }
  return static_cast<const GroupBuckets*>(current_);
}

Value AggregateScan::value(std::size_t aggregate, std::size_t cell) const {
  const Aggregate& named = request_.aggregates[aggregate];
  const Aggregate& asked = named.is_auto() ? chosen(cell) : named;
  const AggregateType& type = *asked.type;
  if (held_mean_ && uses_held_values(asked)) {
    if (Value held = held_value(type.name, cell); held.index() != 0) return held;
  }
  if (named.is_auto() && type.input == Input::weighted && !has_mean_over_time(cell))
    return value(*plain_mean_, cell);
  if (type.input == Input::first) return current_->first[cell].value;
  if (type.input == Input::last) return current_->last[cell].value;
  if ((current_->cells[cell].unknown & bit_of(type.input)) != 0) return {};
  const std::vector<const Aggregate*>& slots = layout_.accumulated;
  const auto slot = static_cast<std::size_t>(std::ranges::find(slots, &asked) - slots.begin());
  Value found = type.input == Input::totals ? type.of_totals(current_->totals[cell])
                : type.input == Input::weighted
                    ? type.of_held(current_->held[cell])
                    : current_->slots[cell * slots.size() + slot].result;
  if (found.index() != 0 || !layout_.fills) return found;
  if (!type.linear && request_.fill == SeriesRequest::Fill::linear) return {};
  const std::optional<double> filled = Datum::of(current_->last[cell].value).as_number();
  if (filled && type.filled == AggregateType::Filled::value && !current_->last[cell].exists())
    return *filled;
  const bool stands = filled && request_.fill == SeriesRequest::Fill::previous;
  return stands && type.filled == AggregateType::Filled::zero ? 0.0 : Value();
}

// A fill decides on the buckets without readings.
bool AggregateScan::has_mean_over_time(std::size_t cell) const {
  const GroupBuckets& group = *current_;
  return group.held[cell].micros > 0 &&
         (group.cells[cell].unknown & bit_of(Input::weighted)) == 0 &&
         (group.choices.empty() || !group.choices[cell % layout_.fields].mixed) &&
         (request_.fill == SeriesRequest::Fill::none || group.totals[cell].count > 0);
}

// Returns NULL if no value holds in the bucket.
Value AggregateScan::held_value(std::string_view aggregate, std::size_t cell) const {
  const Totals& totals = current_->totals[cell];
  if (totals.min > totals.max) return {};
  if (aggregate != "mean") return aggregate == "min" ? totals.min : totals.max;
  return value(*held_mean_, cell);
}

// Gives a row to each bucket of the range up to the present. A range without a start begins with
// the first row that the field has. If it has no end either, it ends with the last one.
Result<void> AggregateScan::fill(std::size_t field) {
  GroupBuckets& group = *current_;
  TimeSpan rows;                  // the starts of the first and the last row
  std::vector<std::size_t> read;  // the cells with readings; back() is next
  for (const auto& [start, index] : group.buckets) {
    if (group.cells[index + field].has_row) rows = {std::min(rows.first, start), start};
    if (layout_.fills && group.last[index + field].exists()) read.push_back(index + field);
  }
  std::ranges::reverse(read);
  Point before = layout_.fills ? group.before[field] : Point();
  if (rows.empty() && !before.exists()) return {};
  const bool is_open = is_open_end(request_.time_min);
  const UtcMicros end = is_open && is_open_end(request_.time_max)
                            ? rows.last
                            : std::max(rows.last, std::min(request_.time_max, utc_now()));
  for (UtcMicros start = is_open ? rows.first : request_.start_of(request_.time_min);
       start <= end && !is_open_end(start); start = layout_.bucket_at(start).last + 1) {
    if (group.hourly.covers(layout_.bucket_at(start), request_.time_min)) {
      const auto known = group.buckets.find(start);
      if (known == group.buckets.end() || !group.cells[known->second + field].has_row) continue;
    }
    const std::size_t cell = layout_.cell_at(group, start) + field;
    DUNLIN_TRY(layout_.check_size());
    group.cells[cell].has_row = true;
    if (!read.empty() && read.back() == cell) {
      before = group.last[cell];
      read.pop_back();
    } else if (layout_.fills) {
      const Point& after = read.empty() ? group.after[field] : group.first[read.back()];
      group.first[cell].value = group.last[cell].value = value_between(before, after, start);
    }
  }
  return {};
}

Value AggregateScan::value_between(const Point& before, const Point& after, UtcMicros time) const {
  if (!before.exists()) return {};
  if (request_.fill == SeriesRequest::Fill::previous)
    return time - before.time < shared_.hold ? before.value : Value();
  const auto from = Datum::of(before.value).as_number(), to = Datum::of(after.value).as_number();
  if (!from || !to || after.time - before.time > shared_.hold) return {};
  if (time <= before.time) return *from;  // an expired hour reaches into the bucket
  return std::lerp(
      *from, *to,
      static_cast<double>(time - before.time) / static_cast<double>(after.time - before.time));
}

Result<void> resolve_tags(SeriesRequest& request, const Catalog::Stream& stream) {
  const auto is_tag = [&stream](const std::string& name) {
    return std::ranges::any_of(stream.columns, [&name](const Catalog::Column& column) {
      return column.is_tag && (column.name == name || column.declared == name);
    });
  };
  if (request.group_by) {
    // Any device can write a tag `device`, so that tag must not end the grouping by devices. Only
    // the tables of SQL have another name for it.
    request.by_device =
        request.by_device || std::ranges::count(*request.group_by, std::string("device")) > 0;
    if (!is_tag("device") || stream.name != stream.declared)
      std::erase(*request.group_by, "device");
    for (std::string& name : *request.group_by) {
      const auto column = std::ranges::find(stream.columns, name, &Catalog::Column::name);
      if (column != stream.columns.end()) name = column->declared;
    }
  }
  std::vector<std::string> tags = request.group_by.value_or(std::vector<std::string>());
  for (const TagCondition& condition : request.where) tags.push_back(condition.key);
  for (const std::string& tag : tags) {
    if (is_tag(tag)) continue;
    return Error{Errc::invalid_argument,
                 "the stream '" + request.stream + "' has no tag '" + tag + "'", kNoSuchStream};
  }
  return {};
}

}  // namespace dunlin::query
