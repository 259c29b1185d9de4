#include "common/series/series.h"

#include <algorithm>

#include "common/base/text.h"
#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"
#include "common/series/summary.h"
#include "common/series/withheld.h"
#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

constexpr std::size_t kNewestBytesMax = 64 << 20;

// Returns a - b, clamped to the int64 range.
std::int64_t saturating_sub(std::int64_t a, std::int64_t b) {
  std::int64_t out = 0;
  if (!__builtin_sub_overflow(a, b, &out)) return out;
  return b > 0 ? ScanFilter::kLowest : ScanFilter::kHighest;
}

bool selects(const std::vector<std::string>& wanted, const std::string& name) {
  return wanted.empty() || std::ranges::count(wanted, name) > 0;
}

// Returns whether one pass over a log is likely to be faster than one for each stream. Without
// blocks all segments are loose, so that pass is long.
bool has_many_streams(const Catalog& catalog, const Catalog::Log& log) {
  return log.definitions->size() > (catalog.has_blocks() ? 32U : 256U);
}

std::optional<std::size_t> nanos_column(const Catalog::Stream& stream) {
  const auto found = std::ranges::find(stream.columns, kNanosField, &Catalog::Column::name);
  if (found == stream.columns.end()) return std::nullopt;
  return static_cast<std::size_t>(found - stream.columns.begin());
}

// Returns the mean of a period, from the newest count, min, max and sum of a field.
std::optional<Point> mean_of(std::span<const Point> totals) {
  double numbers[4] = {};
  for (std::size_t i = 0; i < totals.size(); ++i) {
    const auto* const integer = std::get_if<std::int64_t>(&totals[i].value);
    const auto* const real = std::get_if<double>(&totals[i].value);
    if (integer == nullptr && real == nullptr) return std::nullopt;
    numbers[i] = integer != nullptr ? static_cast<double>(*integer) : *real;
  }
  if (!(numbers[0] >= 1)) return std::nullopt;
  Point mean = totals[1];  // a constant value keeps its type
  if (numbers[1] != numbers[2]) mean.value = numbers[3] / numbers[0];
  return mean;
}

}  // namespace

Result<ChosenFields> choose_fields(const Catalog& catalog, const std::string& stream,
                                   const std::vector<std::string>& names) {
  const auto found = catalog.streams().find(stream);
  if (found == catalog.streams().end())
    return Error{Errc::invalid_argument, "there is no stream '" + stream + "'", kNoSuchStream};
  const std::vector<Catalog::Column>& columns = found->second.columns;
  ChosenFields chosen{&found->second, {}};
  for (std::size_t i = 0; i < columns.size() && names.empty(); ++i) {
    if (columns[i].is_field && columns[i].name != kNanosField) chosen.columns.push_back(i);
  }
  for (const std::string& name : names) {
    const auto column = std::ranges::find(columns, name, &Catalog::Column::name);
    if (column == columns.end() || !column->is_field) {
      return Error{Errc::invalid_argument,
                   "the stream '" + stream + "' has no field '" + name + "'" +
                       (column == columns.end() ? "" : ", but a tag of that name"),
                   kNoSuchStream};
    }
    chosen.columns.push_back(static_cast<std::size_t>(column - columns.begin()));
  }
  return chosen;
}

SeriesScan::SeriesScan(SamplesContext& context, SeriesRequest request, ChosenFields fields,
                       Wanted wanted)
    : context_(context),
      request_(std::move(request)),
      fields_(std::move(fields)),
      latest_(wanted == Wanted::latest),
      nanos_(nanos_column(*fields_.stream)),
      whole_min_(saturating_sub(request_.time_min, nanos_ && request_.nanos_min > 0 ? -1 : 0)),
      whole_max_(saturating_sub(request_.time_max, request_.nanos_max < 999 && nanos_ ? 1 : 0)),
      scan_(*context.db, context.segments_decoded) {}

ScanFilter SeriesScan::filter() const {
  ScanFilter filter;
  filter.wanted.stream = fields_.stream->name;
  filter.wanted.table = fields_.table;
  filter.wanted.columns.resize(fields_.stream->columns.size() + 1);
  for (const std::size_t column : fields_.columns) filter.wanted.columns[column] = true;
  if (divert_ || latest_ || request_.ends
          ? nanos_.has_value()
          : whole_min_ != request_.time_min || whole_max_ != request_.time_max)
    filter.wanted.columns[*nanos_] = true;
  filter.wanted.tags = true;
  filter.wanted.entries = latest_ || request_.ends;
  filter.logs = [this](const Catalog::Log& log) {
    return selects(request_.nodes, log.node) && selects(request_.names, log.name);
  };
  filter.tags = request_.where;
  filter.timed = true;
  filter.time_min = request_.time_min;
  filter.time_max = request_.time_max;
  filter.only_unindexed = true;
  filter.as_written = latest_;  // the last write of a value wins anyway
  filter.summaries = for_timeline_ || (!filter.wanted.entries && request_.bucket > 0 &&
                                       request_.has_whole_hours(request_.time_max));
  return filter;
}

void SeriesScan::note_touched(UtcMicros first, UtcMicros last) {
  touched_ = {first, last};
  context_.touched.add({std::span(&fields_.stream->name, 1),
                        request_.nodes.empty() ? request_.names : request_.nodes, first, last});
}

Result<SeriesValues*> SeriesScan::next() {
  if (!std::exchange(started_, true)) {
    DUNLIN_TRY(start());
    finish_groups();
  }
  if (next_ > 0) {
    held_ -= groups_[next_ - 1].values.buckets.size() * fields_.columns.size();
    groups_[next_ - 1] = {};
  }
  if (next_ == groups_.size()) return nullptr;
  if (next_ == complete_) DUNLIN_TRY(read_batch());
  if (groups_[next_].summarised.second != nullptr) DUNLIN_TRY(note_latest(groups_[next_]));
  return &groups_[next_++].values;
}

Result<void> SeriesScan::check_time() const {
  if (context_.expired()) return {Errc::timeout, "the query took too long"};
  return {};
}

Result<void> SeriesScan::start() {
  if (!for_timeline_ && !nested_)
    note_touched(latest_ ? request_.time_max : request_.time_min, request_.time_max);
  SegmentScan::Enough enough;
  // Only without tags can a log's newest segments tell that no other series exists.
  if (latest_ && std::ranges::none_of(fields_.stream->columns, &Catalog::Column::is_tag))
    enough = std::bind_front(&SeriesScan::knows_latest, this);
  if (!latest_) DUNLIN_TRY(read_summaries());
  ScanFilter wanted = filter();
  wanted.wanted.entries = wanted.wanted.entries || !hidden_.empty();
  DUNLIN_TRY(scan_.start(*context_.catalog, std::move(wanted), enough));
  // A timeline answers NULL where it would need deleted readings.
  const bool needs_readings =
      !latest_ && !for_timeline_ && (divert_ || !scan_.index().filter().summaries);
  if (needs_readings && !context_.touched.expired) {
    DUNLIN_ASSIGN(context_.touched.expired, scan_.index().has_released());
  }
  for (ChunkIndex::Log& log : scan_.index().logs()) {
    if (!read_together_ || !has_many_streams(*context_.catalog, *log.log)) continue;
    log.loose = false;
    log.unindexed = false;
  }
  of_chunks_ = scan_.index().filter().wanted;
  of_chunks_.tags = false;
  DUNLIN_TRY(scan_.index().for_each_series([this](const auto& series) -> Result<void> {
    DUNLIN_ASSIGN(Group* const group, group_of(*series.log->log, series.tags));
    if (group == nullptr) return {};
    // The index may find a series twice, because keys of tags are not unique.
    if (!request_.where.empty() && std::ranges::count(group->indexed, series.id, &Indexed::id) > 0)
      return {};
    Indexed& indexed = group->indexed.emplace_back(Indexed{series.log, series.id, {}});
    if (!latest_ || series.last > series.log->log->last || newest_bytes_ > kNewestBytesMax)
      return {};
    indexed.newest.assign(series.newest.begin(), series.newest.end());
    newest_bytes_ += series.newest.size();
    return {};
  }));
  if (for_timeline_) return {};
  DUNLIN_TRY(read_unsorted(scan_));
  return latest_ ? read_summaries() : Result<void>();
}

void SeriesScan::finish_groups() {
  by_node_ = {};
  by_cells_ = {};
  if (!request_.label) return;
  const auto label = request_.apart ? &SeriesValues::label : &SeriesValues::tags;
  std::vector<Group*> order;
  for (Group& group : groups_) order.push_back(&group);
  std::ranges::stable_sort(order, [&](const Group* a, const Group* b) {
    return request_.reversed ? b->values.*label < a->values.*label
                             : a->values.*label < b->values.*label;
  });
  std::deque<Group> sorted;
  for (Group* const group : order) sorted.push_back(std::move(*group));
  groups_ = std::move(sorted);
}

// Returns whether the nanoseconds of a reading put it outside the request's range.
bool SeriesScan::cuts_off(const Run& run, std::size_t row, UtcMicros time) const {
  const std::int64_t nanos = run.part.columns->nanos(row);
  return (time == request_.time_min && nanos < request_.nanos_min) ||
         (time == request_.time_max && nanos > request_.nanos_max);
}

// Returns the field of a schema that a chosen column shows, or -1.
int SeriesScan::field_in(const Catalog::Shape& shape, std::size_t chosen) const {
  const int field =
      (fields_.table ? shape.in_table : shape.in_stream).field_at(fields_.columns[chosen]);
  return field >= 0 && shape.fields[static_cast<std::size_t>(field)].type != FieldType::tag ? field
                                                                                            : -1;
}

// Returns whether all fields of a log's only series have values after `up_to`.
bool SeriesScan::knows_latest(const ChunkIndex::Log& log, UtcMicros up_to) const {
  const auto node = by_node_.find(log.log->node);
  if (node == by_node_.end()) return false;
  const auto group = node->second.find("{}");
  if (group == node->second.end() || group->second->values.last.empty()) return false;
  return std::ranges::all_of(log.ids, [&](std::uint64_t id) {
    const Catalog::Shape& shape = *log.log->definitions->at(id);
    for (std::size_t i = 0; i < fields_.columns.size(); ++i) {
      const Point& known = group->second->values.last[i];
      if (field_in(shape, i) >= 0 && (known.log == nullptr || known.time <= up_to)) return false;
    }
    return true;
  });
}

// ---- summaries of withheld readings ----

Result<void> SeriesScan::read_summaries() {
  const Catalog::Stream* const summaries =
      summaries_of(*context_.catalog, {.stream = fields_.stream->name, .table = fields_.table});
  if (summaries == nullptr || request_.raw_only) return {};
  if (latest_) return add_latest_means(*summaries);
  ScanFilter raw = filter();
  raw.time_min = touched_.first;
  raw.time_max = touched_.last;
  if (for_timeline_ || divert_) return note_withheld(context_, raw);
  return SummaryScan(context_).run(raw, true, [this](const PeriodSummary& summary) -> Result<bool> {
    DUNLIN_TRY(add_summary(summary));
    return !stopped_;
  });
}

// Returns the places of the totals of each chosen field.
const std::vector<Catalog::TotalsPlaces>& SeriesScan::totals_in(const Catalog::Shape& summary) {
  const auto [places, fresh] = totals_places_.try_emplace(&summary);
  for (std::size_t i = 0; fresh && i < fields_.columns.size(); ++i) {
    const Catalog::Column& column = fields_.stream->columns[fields_.columns[i]];
    std::string name = column.declared;
    // A table joins the fields whose names differ only in case.
    for (std::size_t at = 0; !column.same_name && at < summary.fields.size(); ++at) {
      if (lower(summary.fields[at].name) == lower(column.declared + kCountSuffix))
        name = summary.fields[at].name.substr(0, column.declared.size());
    }
    places->second.push_back(Catalog::totals_places(summary.fields, name));
  }
  return places->second;
}

Result<void> SeriesScan::add_summary(const PeriodSummary& summary) {
  if (summary.form == PeriodSummary::Form::raw) return {};
  DUNLIN_ASSIGN(Group* const group, group_of(summary.log, tags_json(summary.tags)));
  if (group == nullptr) return {};
  Touched::Withheld& said = context_.touched.withheld;
  const auto name_in = [&summary](Touched::Withheld::Devices& devices) {
    Touched::Withheld::add(devices, summary.log.node, summary.log.name);
  };
  const bool counts = summary.form == PeriodSummary::Form::summary;
  if (!counts || summary.corrected || request_.ends) name_in(said.lacking);
  said.corrected = said.corrected || summary.corrected;
  if (!counts) return {};
  if (summary.withheld->present.intersects(summary.entries))
    hidden_[summary.withheld->log].insert(summary.entries);
  name_in(said.summarised);
  const SeriesRequest::Bucket around = request_.bucket > 0
                                           ? request_.bucket_at(summary.first)
                                           : SeriesRequest::Bucket{0, ScanFilter::kHighest};
  if (summary.first < request_.time_min || summary.last > std::min(around.last, request_.time_max))
    said.cut_seconds = std::max(said.cut_seconds, (summary.last - summary.first + 1) / 1'000'000);
  if (summary.first < request_.time_min) return {};
  group->values.first_time = std::min(group->values.first_time, summary.first);
  DUNLIN_ASSIGN(const std::size_t bucket, bucket_of(*group, around.first));
  const std::vector<Catalog::TotalsPlaces>& places = totals_in(summary.shape);
  for (std::size_t i = 0; i < places.size(); ++i) {
    group->values.totals[bucket + i].add(summary.totals(places[i]));
    // Summaries leave out texts.
    if (places[i][0] < 0 && fields_.stream->columns[fields_.columns[i]].type == "TEXT")
      name_in(said.lacking);
  }
  return {};
}

// Offers the mean of each field's newest period as its latest value. Newer raw readings replace it.
Result<void> SeriesScan::add_latest_means(const Catalog::Stream& summaries) {
  constexpr const char* kParts[] = {kCountSuffix, kMinSuffix, kMaxSuffix, kSumSuffix};
  ChosenFields chosen{&summaries, {}, fields_.table};
  const auto choose = [&](const std::string& name) {
    const auto found = std::ranges::find(summaries.columns, name, &Catalog::Column::declared);
    // The surplus column is in no schema, so it has no values.
    chosen.columns.push_back(static_cast<std::size_t>(found - summaries.columns.begin()));
  };
  for (const std::size_t column : fields_.columns) {
    for (const char* const part : kParts) choose(fields_.stream->columns[column].declared + part);
  }
  choose(kSummarySeconds);
  SeriesScan scan(context_,
                  {.stream = summaries.name,
                   .nodes = request_.nodes,
                   .names = request_.names,
                   .where = request_.where,
                   // A period of up to a day may begin before the range and reach into it.
                   .time_min = request_.time_min - (is_open_end(request_.time_min) ? 0 : kUtcDay),
                   .time_max = request_.time_max,
                   .raw_only = true},
                  chosen, Wanted::latest);
  scan.nested_ = true;
  while (true) {
    DUNLIN_ASSIGN(const SeriesValues* const series, scan.next());
    if (series == nullptr) return {};
    if (series->last.empty() || series->last.back().log == nullptr) continue;
    const auto* const seconds = std::get_if<std::int64_t>(&series->last.back().value);
    const UtcMicros length = std::clamp<UtcMicros>(seconds ? *seconds : 1, 1, 86'400) * 1'000'000;
    const auto end_of = [length](const Point& start) {
      return std::min(start.time, ScanFilter::kHighest - length) + length - 1;
    };
    if (end_of(series->last.back()) < request_.time_min) continue;
    DUNLIN_ASSIGN(Group* const group, group_of(*series->log, series->tags));
    if (group == nullptr) continue;
    DUNLIN_TRY(bucket_of(*group, 0));
    for (std::size_t i = 0; i < fields_.columns.size(); ++i) {
      std::optional<Point> mean = mean_of(std::span(series->last).subspan(4 * i, 4));
      if (!mean || end_of(*mean) < request_.time_min) continue;
      mean->time = std::max(mean->time, request_.time_min);
      Point& known = group->values.last[i];
      if (known.log == nullptr || known.time < mean->time) known = *mean;
    }
    group->summarised =
        std::max(group->summarised, std::pair(series->last.back().time, series->log));
    group->summarised_until = std::max(group->summarised_until, end_of(series->last.back()));
  }
}

// Says whether the latest values of a complete group are means, or older than its summaries.
Result<void> SeriesScan::note_latest(const Group& group) {
  const auto& [newest, log] = group.summarised;
  Touched::Withheld& said = context_.touched.withheld;
  bool means = false, older = false;
  for (const Point& point : group.values.last) {
    if (point.log == nullptr) continue;
    means = means || point.log->log.track == kSummariesTrack;
    older = older || point.time < newest;
  }
  const auto raw = std::ranges::find_if(group.values.last, [&](const Point& point) {
    return point.log != nullptr && point.log->log.track != kSummariesTrack &&
           point.time >= group.summarised.first;
  });
  const bool has_raw = raw != group.values.last.end();
  said.means = said.means || means;
  if (means) Touched::Withheld::add(said.summarised, log->node, log->name);
  if (!has_raw && (older || !means)) Touched::Withheld::add(said.lacking, log->node, log->name);
  if (!has_raw || raw->time >= group.summarised_until) return {};
  // The rest of the raw reading's period may have newer readings that are withheld.
  ScanFilter rest = filter();
  rest.logs = [&node = log->log.node](const Catalog::Log& each) { return each.log.node == node; };
  rest.time_min = raw->time;
  return note_withheld(context_, rest);
}

bool SeriesScan::hides(const Catalog::Log& log, Interval entries) const {
  const auto hidden = hidden_.find(&log);
  return hidden != hidden_.end() && hidden->second.intersects(entries);
}

// ---- finding the group of a series ----

Result<SeriesScan::Group*> SeriesScan::group_of(const Catalog::Log& log, std::string_view json) {
  std::string kept;
  if (stopped_) return nullptr;
  if (request_.label) {
    DUNLIN_ASSIGN(std::optional<std::string> label, request_.label({log.node, log.name, json}));
    if (!label) return nullptr;
    kept = *std::move(label);
    if (!request_.apart) json = kept;
  } else if (request_.group_by) {
    Result<Tags> tags = tags_from_json(json);
    if (!tags.ok()) return storage::as_corrupt(tags.error());
    std::erase_if(*tags, [this](const auto& tag) {
      return std::ranges::count(*request_.group_by, tag.first) == 0;
    });
    kept = tags_json(*tags);
    json = kept;
  }
  const bool by_device = request_.label ? request_.apart : !request_.group_by || request_.by_device;
  auto& of_node = by_node_[by_device ? std::string_view(log.node) : ""];
  if (const auto found = of_node.find(json); found != of_node.end()) return found->second;
  if (context_.series_max > 0 && groups_.size() == context_.series_max) {
    context_.cut = true;
    return nullptr;
  }
  if (groups_.size() == kSeriesLinesMax / 2)
    return {Errc::too_large, "the result has too many series; select some by their tags or time"};
  Group& group = groups_.emplace_back(Group{{by_device ? &log : nullptr, std::string(json)}});
  if (request_.label && request_.apart) group.values.label = std::move(kept);
  of_node.emplace(group.values.tags, &group);
  return &group;
}

// Returns the group of a reading, or null if its series does not match. `tags` are the fields of
// the reading's schema that are tags.
Result<SeriesScan::Group*> SeriesScan::group_of(const Run& run, std::span<const std::size_t> tags,
                                                std::size_t row) {
  constexpr std::size_t kRememberedMax = 100'000;
  const SegmentRows::Columns& columns = *run.part.columns;
  const void* const schema[] = {&run.log, columns.shape};
  cells_.assign(reinterpret_cast<const char*>(schema), sizeof schema);
  for (const std::size_t field : tags) {
    cells_ += columns.fields[field].tag_value(row);
    cells_ += '\xff';  // never occurs in UTF-8
  }
  if (const auto known = by_cells_.find(cells_); known != by_cells_.end()) return known->second;
  Group* group = nullptr;
  if (const Tags found = columns.tags(row); matches(found, request_.where)) {
    DUNLIN_ASSIGN(group, group_of(run.log, tags_json(found)));
  }
  if (by_cells_.size() < kRememberedMax && !context_.cut) by_cells_.emplace(cells_, group);
  return group;
}

// ---- adding readings ----

Result<void> SeriesScan::read_unsorted(SegmentScan& scan) {
  for (std::int64_t source = 0; !stopped_;) {
    DUNLIN_ASSIGN(const bool found, scan.next());
    if (!found) break;
    if (std::exchange(source, scan.source()) != scan.source()) DUNLIN_TRY(check_time());
    const SegmentRows::Part part = scan.part();
    DUNLIN_TRY(add_sorting({scan.log(), part, part.begin, scan.take_adjacent()}));
  }
  return {};
}

Result<void> SeriesScan::read_together(std::deque<SeriesScan>& scans) {
  if (scans.size() < 2) return {};
  std::unordered_map<const Catalog::Stream*, SeriesScan*> by_stream;
  for (SeriesScan& each : scans) {
    by_stream[each.fields_.stream] = &each;
    each.read_together_ = true;
  }
  SamplesContext& context = scans.front().context_;
  ScanFilter all = scans.front().filter();
  all.wanted.stream.reset();
  all.wanted.columns.clear();
  all.logs = [&context, selected = all.logs](const Catalog::Log& log) {
    return has_many_streams(*context.catalog, log) && selected(log);
  };
  SegmentScan scan(*context.db, context.segments_decoded);
  DUNLIN_TRY(scan.start(*context.catalog, std::move(all)));
  for (std::int64_t source = 0;;) {
    DUNLIN_ASSIGN(const bool found, scan.next());
    if (!found) return {};
    if (std::exchange(source, scan.source()) != scan.source())
      DUNLIN_TRY(scans.front().check_time());
    const SegmentRows::Part part = scan.part();
    const auto owner = by_stream.find(part.columns->shape->stream);
    if (owner == by_stream.end()) continue;
    DUNLIN_TRY(owner->second->add_sorting({scan.log(), part, part.begin, scan.take_adjacent()}));
  }
}

// Adds readings of any series.
Result<void> SeriesScan::add_sorting(const Run& run) {
  const SegmentRows::Columns& columns = *run.part.columns;
  std::vector<std::size_t> tags;
  bool one_series = true;
  for (std::size_t i = 0; i < std::min(columns.fields.size(), columns.shape->fields.size()); ++i) {
    if (columns.shape->fields[i].type != FieldType::tag) continue;
    tags.push_back(i);
    const CellColumn& cells = columns.fields[i].cells();
    one_series = one_series && cells.only && cells.dictionary.size() <= 1;
  }
  for (std::size_t begin = run.begin, end = 0; begin < run.end; begin = end) {
    end = one_series ? run.end : begin + 1;
    if (const std::optional<UtcMicros> time = run.part.time(begin);
        !one_series && (!time || *time < request_.time_min || *time > request_.time_max))
      continue;
    DUNLIN_ASSIGN(Group* const group, group_of(run, tags, begin));
    if (group != nullptr) DUNLIN_TRY(add(*group, {run.log, run.part, begin, end}));
  }
  return {};
}

// Adds consecutive readings of one series, without those that summaries stand in for.
Result<void> SeriesScan::add(Group& group, const Run& run) {
  if (divert_) return divert_(group, run);
  const auto hidden = hidden_.find(&run.log);
  if (hidden == hidden_.end()) return add_shown(group, run);
  for (std::size_t begin = run.begin, end = begin; begin < run.end; begin = ++end) {
    while (end < run.end && !hidden->second.contains(run.part.seq_at(end))) ++end;
    DUNLIN_TRY(add_shown(group, {run.log, run.part, begin, end}));
  }
  return {};
}

// Splits the readings at the bucket boundaries, and adds each piece.
Result<void> SeriesScan::add_shown(Group& group, const Run& run) {
  const SegmentRows::Columns& columns = *run.part.columns;
  const std::int64_t started = *run.part.started;
  SeriesValues& values = group.values;
  for (std::size_t begin = run.begin, end = 0; begin < run.end; begin = end) {
    end = begin + 1;
    const std::optional<UtcMicros> time = run.part.time(begin);
    if (!time || *time < request_.time_min || *time > request_.time_max) continue;
    if ((*time < whole_min_ || *time > whole_max_) && cuts_off(run, begin, *time)) continue;
    std::int64_t start = 0, low = whole_min_, high = whole_max_;
    if (request_.bucket > 0) {
      const SeriesRequest::Bucket around = request_.bucket_at(*time);
      start = around.first;
      low = std::max(low, start);
      high = std::min(high, around.last);
    }
    low = saturating_sub(low, started);
    high = saturating_sub(high, started);
    std::int64_t earliest = columns.times[begin];
    for (; end < run.end && columns.times[end] >= low && columns.times[end] <= high; ++end)
      earliest = std::min(earliest, columns.times[end]);
    values.first_time = std::min(values.first_time, earliest + started);
    DUNLIN_ASSIGN(const std::size_t bucket, bucket_of(group, start));
    for (std::size_t i = 0; i < fields_.columns.size(); ++i) {
      const auto field = static_cast<std::size_t>(field_in(*columns.shape, i));
      if (field >= columns.fields.size()) continue;
      if (!latest_) {
        values.totals[bucket + i].add(columns.fields[field], columns.shape->fields[field], begin,
                                      end);
      }
      const FieldValues piece{run.log, run.part, field, begin, end};
      if (request_.ends) values.first[bucket + i].take_earliest(piece);
      if (request_.ends || latest_) values.last[bucket + i].take_latest(piece);
    }
  }
  return {};
}

Result<std::size_t> SeriesScan::bucket_of(Group& group, UtcMicros start) {
  SeriesValues& values = group.values;
  if (!values.buckets.empty() && values.buckets.rbegin()->first == start)
    return values.buckets.rbegin()->second;
  const std::size_t at = values.buckets.size() * fields_.columns.size();
  const std::size_t index = values.buckets.try_emplace(values.buckets.end(), start, at)->second;
  const std::size_t size = values.buckets.size() * fields_.columns.size();
  held_ += size - at;
  if (held_ > kSeriesLinesMax)
    return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
  if (!latest_) values.totals.resize(size);
  if (request_.ends) values.first.resize(size);
  if (request_.ends || latest_) values.last.resize(size);
  return index;
}

// ---- indexed series ----

// Completes the next groups. Takes more of them at a time while they are small.
Result<void> SeriesScan::read_batch() {
  constexpr std::size_t kBatchTotals = 32 * 1024, kBatchMax = 4096;
  const std::size_t held_before = held_;
  struct Pending {
    Group* group;
    UtcMicros from;  // earlier chunks do not matter
  };
  std::map<const ChunkIndex::Log*, std::map<std::int64_t, Pending>> wanted;
  for (std::size_t taken = 0; taken < batch_ && complete_ < groups_.size(); ++taken) {
    Group& group = groups_[complete_++];
    for (const Indexed& series : group.indexed) {
      DUNLIN_ASSIGN(const std::optional<UtcMicros> from, add_newest(group, series));
      if (from) wanted[series.log][series.id] = {&group, *from};
    }
  }
  // Keep the blocks of a log only while consecutive batches need them.
  std::erase_if(blocks_, [&wanted](const auto& each) { return !wanted.contains(each.first); });
  for (const auto& [log, groups] : wanted) {
    if (!blocks_.contains(log)) {
      DUNLIN_ASSIGN(blocks_[log], scan_.index().blocks(*log));
    }
    std::vector<std::int64_t> series;
    UtcMicros earliest = ScanFilter::kHighest;
    for (const auto& [id, pending] : groups) {
      series.push_back(id);
      earliest = std::min(earliest, pending.from);
    }
    const std::vector<ChunkIndex::Block>& newest_first = blocks_[log];
    for (std::size_t i = 0; i < newest_first.size(); ++i) {
      const ChunkIndex::Block* const block =
          &newest_first[latest_ ? i : newest_first.size() - 1 - i];
      if (block->time_max < earliest) continue;
      DUNLIN_TRY(check_time());
      DUNLIN_ASSIGN(const auto chunks, scan_.index().chunks(*block, series));
      for (const ChunkIndex::Chunk& chunk : chunks) {
        const Pending& pending = groups.at(chunk.series);
        if (chunk.time_max >= pending.from && !(latest_ && knows_later(*pending.group, chunk)))
          DUNLIN_TRY(add_chunk(*pending.group, chunk));
      }
    }
    if (wanted.size() > 1) blocks_.erase(log);
  }
  const std::size_t added = std::max<std::size_t>(held_ - held_before, 1);
  batch_ =
      std::clamp<std::size_t>(batch_ * kBatchTotals / added, 1, std::min(4 * batch_, kBatchMax));
  return {};
}

// Returns whether all fields of a chunk have later values than it can hold.
bool SeriesScan::knows_later(const Group& group, const ChunkIndex::Chunk& chunk) const {
  const std::vector<Point>& last = group.values.last;
  for (std::size_t i = 0; i < fields_.columns.size(); ++i) {
    if (field_in(*chunk.shape, i) >= 0 &&
        (last.empty() || last[i].log == nullptr || last[i].time <= chunk.time_max))
      return false;
  }
  return true;
}

// Adds the newest values that the index has. Returns the time from which chunks must be read, if
// any.
Result<std::optional<UtcMicros>> SeriesScan::add_newest(Group& group, const Indexed& series) {
  if (series.newest.empty()) return std::optional(ScanFilter::kLowest);
  std::optional<UtcMicros> from;
  const Catalog::Log& log = *series.log->log;
  const Result<std::vector<Newest>> values = decode_newest(series.newest, log);
  if (!values.ok()) return std::optional(ScanFilter::kLowest);  // damaged
  for (const Newest& newest : *values) {
    const auto shape = log.definitions->find(newest.definition);
    for (std::size_t i = 0; i < fields_.columns.size() && shape != log.definitions->end(); ++i) {
      if (field_in(*shape->second, i) != static_cast<int>(newest.field)) continue;
      if (newest.point.time > request_.time_max) return std::optional(ScanFilter::kLowest);
      if (newest.point.time < request_.time_min) continue;
      if (std::holds_alternative<std::monostate>(newest.point.value)) {
        from = std::min(from.value_or(newest.point.time), newest.point.time);
        continue;
      }
      DUNLIN_TRY(bucket_of(group, 0));
      Point& known = group.values.last[i];
      if (known.log == nullptr || known.order() < newest.point.order()) known = newest.point;
    }
  }
  return from;
}

Result<void> SeriesScan::add_chunk(Group& group, const ChunkIndex::Chunk& chunk) {
  const bool summarises = request_.has_whole_hours(chunk.time_min) &&
                          request_.has_whole_hours(chunk.time_max) && !latest_ && !request_.ends &&
                          !hides(*chunk.log, chunk.entries);
  const bool begins_whole =
      chunk.time_min >= whole_min_ ||
      (request_.bucket > 0 && whole_min_ == request_.time_min && whole_min_ % kHourMicros == 0);
  const bool ends_whole =
      chunk.time_max <= whole_max_ || (request_.bucket > 0 && whole_max_ == request_.time_max &&
                                       whole_max_ % kHourMicros == kHourMicros - 1);
  const bool usable = summarises && begins_whole && ends_whole && !chunk.cut;
  // A released chunk keeps its readings until its summary is written.
  if (!chunk.hours.empty() && (usable || (chunk.released && summarises))) {
    const Result<ByteView> hours = storage::short_checked(chunk.hours);
    DUNLIN_ASSIGN(const bool stale, scan_.index().has_stale_hours(chunk));
    if (hours.ok() && !stale) return add_hours(group, chunk, *hours);
    if (!hours.ok() && chunk.released) return hours.error();
  }
  if (chunk.part == 0) return {};
  DUNLIN_TRY(scan_.index().decode(chunk, of_chunks_, rows_));
  context_.segments_decoded += 1;
  for (const SegmentRows::Part& part : rows_.parts()) {
    if (part.started) DUNLIN_TRY(add(group, {*chunk.log, part, part.begin, part.end}));
  }
  return {};
}

Result<void> SeriesScan::add_hours(Group& group, const ChunkIndex::Chunk& chunk, ByteView hours) {
  group.values.first_time = std::min(group.values.first_time, chunk.time_min);
  const UtcMicros earliest = saturating_sub(request_.time_min, kHourMicros - 1);
  for (std::size_t i = 0; i < fields_.columns.size(); ++i) {
    const int field = field_in(*chunk.shape, i);
    if (field < 0) continue;
    const auto take = [&](UtcMicros hour, const Totals& totals) -> Result<void> {
      if (hour < earliest || hour > request_.time_max) return {};
      if (request_.bucket > 0 && (hour < recent_.first || hour > recent_.last))
        recent_ = request_.bucket_at(hour);
      DUNLIN_ASSIGN(const std::size_t bucket,
                    bucket_of(group, request_.bucket > 0 ? recent_.first : 0));
      group.values.totals[bucket + i].add(totals);
      return {};
    };
    DUNLIN_TRY(read_hours(hours, static_cast<std::size_t>(field), take));
  }
  return {};
}

}  // namespace dunlin::query
