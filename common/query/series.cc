#include "common/query/series.h"

#include <algorithm>
#include <map>

#include "common/query/series_table.h"
#include "common/query/summary_reader.h"
#include "common/query/table_function.h"
#include "common/storage/rollbacks.h"

namespace dunlin::query {

namespace {

// Returns a - b, clamped to the int64 range.
std::int64_t saturating_sub(std::int64_t a, std::int64_t b) {
  std::int64_t out = 0;
  if (!__builtin_sub_overflow(a, b, &out)) return out;
  return b > 0 ? ScanFilter::kLowest : ScanFilter::kHighest;
}

// Computes the result rows for one call of the SQL function series().
class Series {
 public:
  Series(SamplesContext& context, const SeriesQuery& query) : c_(context), query_(query) {}

  Result<std::vector<SeriesLine>> lines() {
    DUNLIN_ASSIGN(ChosenFields chosen, choose_fields(*c_.catalog, query_.stream, query_.fields));
    stream_ = chosen.stream;
    columns_ = std::move(chosen.columns);
    ScanFilter readings = filter();
    const bool whole_hours = query_.bucket > 0 && query_.bucket % kHourMicros == 0;
    if (c_.summaries == nullptr || !whole_hours || query_.ends ||
        query_.fill == SeriesQuery::Fill::previous) {
      DUNLIN_TRY(add_readings(readings));
      return sorted();
    }
    Result<void> added = c_.summaries->start();
    if (added.ok()) {
      added = add_summaries();
      c_.summaries->end();
    }
    if (!added.ok()) {
      const Errc code = added.error().code;
      if (code == Errc::timeout || code == Errc::invalid_argument || code == Errc::too_large)
        return added.error();
      // The summaries failed, so aggregate the raw readings. The next query reopens their file.
      c_.summaries = nullptr;
      buckets_.clear();
      last_ = nullptr;
      DUNLIN_TRY(add_readings(readings));
      return sorted();
    }
    if (const UtcMicros begin = c_.summaries->begin(); begin > readings.time_min) {
      ScanFilter earlier = readings;
      earlier.time_max = std::min(begin - 1, readings.time_max);
      DUNLIN_TRY(add_readings(earlier));
      readings.time_min = begin;
    }
    readings.taken = &summarised_;
    if (readings.time_min <= readings.time_max) DUNLIN_TRY(add_readings(readings));
    return sorted();
  }

 private:
  // Consecutive readings of a segment.
  struct Run {
    const Catalog::Log& log;
    const SegmentRows::Part& part;  // the batch that contains the first reading
    std::size_t begin = 0, end = 0;
  };
  struct Key {
    std::int64_t time;
    std::string_view node;
    auto operator<=>(const Key&) const = default;
  };
  struct Bucket {
    const Catalog::Log* log = nullptr;
    std::vector<Aggregate> fields;  // one aggregate for each requested field
  };

  ScanFilter filter() const {
    ScanFilter filter;
    filter.wanted.stream = query_.stream;
    filter.wanted.columns.resize(stream_->columns.size());
    for (const std::size_t column : columns_) filter.wanted.columns[column] = true;
    filter.node = query_.node;
    filter.name = query_.name;
    filter.timed = true;
    filter.time_min = query_.time_min;
    filter.time_max = query_.time_max;
    return filter;
  }

  Result<void> add_readings(const ScanFilter& filter) {
    low_ = filter.time_min;
    high_ = filter.time_max;
    SegmentScan scan(*c_.db, c_.segments_decoded);
    scan.start(*c_.catalog, filter);
    std::int64_t segment = -1;
    while (true) {
      DUNLIN_ASSIGN(const bool found, scan.next());
      if (!found) return {};
      if (std::exchange(segment, scan.segment_id()) != scan.segment_id() && c_.expired())
        return {Errc::timeout, "the query took too long"};
      const SegmentRows::Part part = scan.part();
      DUNLIN_TRY(add({scan.log(), part, part.begin, scan.take_adjacent()}));
    }
  }

  // Adds the precomputed hourly summaries to the buckets. Notes which log entries they cover, so
  // that the scan of the segments does not count those entries again.
  Result<void> add_summaries() {
    DUNLIN_ASSIGN(const auto rollbacks, storage::read_rollbacks(*c_.db));
    for (const Catalog::Log& log : c_.catalog->logs()) {
      if (query_.node && *query_.node != log.node) continue;
      if (query_.name && *query_.name != log.name) continue;
      DUNLIN_ASSIGN(const SummaryReader::Log* summary, c_.summaries->find(log, rollbacks));
      if (summary == nullptr) continue;
      summarised_.emplace(log.id, &summary->taken);
      for (std::size_t i = 0; i < columns_.size(); ++i) {
        const std::string* field = field_name(log, columns_[i]);
        if (field == nullptr) continue;
        DUNLIN_TRY(c_.summaries->read(
            *summary, {query_.stream, *field}, {query_.time_min, query_.time_max},
            [&](UtcMicros hour, const Totals& totals) -> Result<void> {
              DUNLIN_ASSIGN(Bucket * bucket, bucket_of(log, query_.start_of(hour)));
              bucket->fields[i].add(totals);
              return {};
            }));
      }
      if (c_.expired()) return {Errc::timeout, "the query took too long"};
    }
    return {};
  }

  // Returns the field name that this log declares for an SQL column, or null if it has none.
  const std::string* field_name(const Catalog::Log& log, std::size_t column) const {
    for (const auto& [id, shape] : *log.definitions) {
      const int field = shape->stream == stream_ ? shape->field_at(column) : -1;
      if (field >= 0) return &shape->fields[static_cast<std::size_t>(field)].name;
    }
    return nullptr;
  }

  // Splits consecutive readings at the bucket boundaries and adds each piece to its bucket.
  Result<void> add(const Run& run) {
    const std::vector<std::int64_t>& times = run.part.columns->times;
    const std::int64_t started = *run.part.started;
    for (std::size_t begin = run.begin; begin < run.end;) {
      const std::optional<UtcMicros> time = run.part.time(begin);
      if (!time || *time < low_ || *time > high_) {
        ++begin;
        continue;
      }
      std::int64_t low = low_, high = high_;
      std::int64_t start = 0;
      if (query_.bucket > 0) {
        start = query_.start_of(*time);
        low = std::max(low, start);
        if (std::int64_t last = 0; !__builtin_add_overflow(start, query_.bucket - 1, &last))
          high = std::min(high, last);
      }
      low = saturating_sub(low, started);
      high = saturating_sub(high, started);
      std::size_t end = begin + 1;
      while (end < run.end && times[end] >= low && times[end] <= high) ++end;
      DUNLIN_TRY(add(run, start, begin, end));
      begin = end;
    }
    return {};
  }

  Result<void> add(const Run& run, std::int64_t start, std::size_t begin, std::size_t end) {
    DUNLIN_ASSIGN(Bucket * bucket, bucket_of(run.log, start));
    const Catalog::Shape& shape = *run.part.columns->shape;
    for (std::size_t i = 0; i < columns_.size(); ++i) {
      const int field = shape.field_at(columns_[i]);
      const auto at = static_cast<std::size_t>(field);
      if (field < 0 || at >= run.part.columns->fields.size()) continue;
      bucket->fields[i].add(run.part.columns->fields[at], shape.fields[at], run.part, begin, end);
    }
    return {};
  }

  Result<Bucket*> bucket_of(const Catalog::Log& log, std::int64_t start) {
    const Key key{start, log.node};
    if (last_ != nullptr && key == last_key_) return last_;
    last_ = &buckets_[key];
    last_key_ = key;
    if (last_->log == nullptr) {
      last_->log = &log;
      last_->fields.resize(columns_.size());
    }
    if (buckets_.size() * columns_.size() > kSeriesLinesMax)
      return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
    return last_;
  }

  Result<std::vector<SeriesLine>> sorted() {
    std::vector<SeriesLine> out;
    for (auto& [key, bucket] : buckets_) {
      for (std::size_t i = 0; i < columns_.size(); ++i) {
        Aggregate& values = bucket.fields[i];
        if (values.count == 0) continue;
        const std::int64_t time = query_.bucket > 0 ? key.time : values.first_time;
        out.push_back({time, bucket.log, stream_->columns[columns_[i]].name, std::move(values)});
      }
    }
    if (query_.bucket == 0) std::ranges::stable_sort(out, {}, &SeriesLine::time);
    if (query_.bucket == 0 || query_.fill == SeriesQuery::Fill::none) return out;
    return filled(std::move(out));
  }

  // Fills gaps by adding rows for empty time buckets, separately for each node and field.
  Result<std::vector<SeriesLine>> filled(std::vector<SeriesLine> lines) const {
    std::map<std::pair<std::string_view, std::string_view>, const SeriesLine*> former;
    std::vector<SeriesLine> added;
    for (const SeriesLine& line : lines) {
      const SeriesLine*& before = former[{line.log->node, line.field}];
      for (std::int64_t time = before == nullptr ? line.time : before->time + query_.bucket;
           time < line.time; time += query_.bucket) {
        if (lines.size() + added.size() >= kSeriesLinesMax)
          return {Errc::too_large, "the result has more than a million lines; use a longer bucket"};
        SeriesLine& gap = added.emplace_back(SeriesLine{time, line.log, line.field, {}});
        if (query_.fill == SeriesQuery::Fill::previous) gap.values.last = before->values.last;
      }
      before = &line;
    }
    lines.insert(lines.end(), std::make_move_iterator(added.begin()),
                 std::make_move_iterator(added.end()));
    std::ranges::stable_sort(lines, {}, [](const SeriesLine& line) {
      return std::pair(line.time, std::string_view(line.log->node));
    });
    return lines;
  }

  SamplesContext& c_;
  const SeriesQuery& query_;
  const Catalog::Stream* stream_ = nullptr;
  std::vector<std::size_t> columns_;  // the columns that the query asks for
  std::int64_t low_ = 0, high_ = 0;   // the time range of the current scan
  // The entries that the hourly summaries already cover, by logs.id.
  std::map<std::int64_t, const IntervalSet*> summarised_;
  std::map<Key, Bucket> buckets_;
  Key last_key_{};  // caches the last bucket, which the next readings usually share
  Bucket* last_ = nullptr;
};

}  // namespace

std::int64_t SeriesQuery::start_of(UtcMicros time) const {
  const std::int64_t rest = time % bucket;
  return saturating_sub(time - rest, rest < 0 ? bucket : 0);
}

Result<std::vector<SeriesLine>> series_lines(SamplesContext& context, const SeriesQuery& query) {
  return Series(context, query).lines();
}

}  // namespace dunlin::query
