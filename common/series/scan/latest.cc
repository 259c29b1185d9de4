#include "common/series/scan/latest.h"

#include "common/core/log/points.h"
#include "common/core/log/summary_stream.h"
#include "common/series/rollups/withheld.h"
#include "common/series/scan/newest.h"
#include "common/storage/logs/expired.h"

namespace dunlin::series {

namespace {

// Returns the mean of a period, from the newest count, min, max and sum of a field.
std::optional<Point> mean_of(std::span<const NearValue> totals) {
  double numbers[4] = {};
  for (std::size_t i = 0; i < totals.size(); ++i) {
    const Datum total = Datum::of(totals[i].value);
    if (!total.is_number()) return std::nullopt;
    numbers[i] = total.number();
  }
  if (!(numbers[0] >= 1)) return std::nullopt;
  // A constant value keeps its type.
  return Point{totals[1].time, totals[1].from,
               numbers[1] == numbers[2] ? totals[1].value : Value(numbers[3] / numbers[0])};
}

// Returns whether the selector can match more series of one node than `found`.
bool allows_more_series(const SeriesSet& set, std::size_t found) {
  std::uint64_t possible = 1;
  for (const Catalog::Column& column : set.fields().stream->columns) {
    if (!column.is_tag) continue;
    const auto named = std::ranges::find(set.selector().where, column.declared, &TagCondition::key);
    if (named == set.selector().where.end()) return true;
    possible *= named->values.size();
    if (possible > found) return true;
  }
  return false;
}

// What retention has deleted of one author's stream on an agent.
struct Expired {
  ChunkIndex::FoundGap gap;
  std::optional<storage::ExpiredFields> fields;  // nothing if they are unknown
};

// Calls `take` for each author whose deleted readings may lie in the set's range.
Result<void> for_each_expired(SeriesSet& set,
                              const std::function<Result<void>(const Expired&)>& take) {
  const Catalog& catalog = *set.context().catalog;
  const std::string& stream = set.fields().stream->declared;
  if (catalog.has_history() || stream.starts_with('@')) return {};
  // The record has the names as they were written.
  const bool renamed = std::ranges::any_of(catalog.corrections(), [&](const Correction& each) {
    return !each.undone && each.is_standing() &&
           (each.new_name == stream || std::ranges::count(each.streams, stream) > 0);
  });
  DUNLIN_ASSIGN(const auto gaps, set.gaps(set.selector().range()));
  for (std::size_t i = 0; i < gaps.size(); ++i) {
    Expired expired{gaps[i], {}};
    const NodeId& author = gaps[i].log->log.node;
    while (i + 1 < gaps.size() && gaps[i + 1].log->log.node == author)
      expired.gap.gap.times.extend(gaps[++i].gap.times);
    if (!renamed) {
      DUNLIN_ASSIGN(expired.fields,
                    storage::read_expired_fields(*set.context().db, author, stream));
    }
    DUNLIN_TRY(take(expired));
  }
  return {};
}

void warn_of_unknown_losses(SeriesSet& set) {
  set.context().read_set.warn(
      Warning::Code::incomplete,
      "Retention has deleted older readings, so the answer omits any series or field without newer "
      "ones in",
      set.fields().stream->declared);
}

// Warns of the `lost` fields of a series that have none of the `values`, which may be empty.
void warn_of_losses(SeriesSet& set, const std::string& tags, const std::set<std::string>& lost,
                    std::span<const NearValue> values) {
  for (std::size_t i = 0; i < set.width(); ++i) {
    const std::string& field = set.fields().column(i).declared;
    if ((i < values.size() && values[i].exists()) || !lost.contains(field)) continue;
    set.context().read_set.warn(
        Warning::Code::incomplete, "Retention has deleted the last values of",
        set.fields().stream->declared + "." + field + (tags == "{}" ? "" : " " + tags));
  }
}

// Warns if retention has deleted all readings of a selected series. Closes the set if it may have.
Result<void> note_expired_series(SeriesSet& set) {
  return for_each_expired(set, [&set](const Expired& expired) -> Result<void> {
    const Catalog::Log& log = *expired.gap.log;
    const auto is_left = [&log](const Series& each) { return each.log->node == log.node; };
    const auto left = static_cast<std::size_t>(std::ranges::count_if(set.series(), is_left));
    if (!expired.fields) {
      if (left == 0) set.index().note(expired.gap);
      if (left > 0 && allows_more_series(set, left)) warn_of_unknown_losses(set);
      return {};
    }
    set.close();
    for (const auto& [text, lost] : *expired.fields) {
      DUNLIN_ASSIGN(const Series* const series, set.find(log, text));
      if (series != nullptr || set.context().cut) continue;
      DUNLIN_ASSIGN(const Tags tags, tags_from_json(text));
      if (!matches(tags, set.selector().where)) continue;
      if (set.selector().label) {
        DUNLIN_ASSIGN(const auto label, set.selector().label({log.node, log.name, text}));
        if (!label) continue;
      }
      left == 0 ? set.index().note(expired.gap) : warn_of_losses(set, text, lost, {});
    }
    return {};
  });
}

// Warns if retention has deleted all values of a field of these series. NearestValues warns of a
// series without any value.
Result<void> note_expired_fields(SeriesSet& set, NearestValues& values,
                                 std::span<Series* const> series) {
  const auto is_whole = [&values](const Series* each) {
    return std::ranges::all_of(values.of(*each), &NearValue::exists);
  };
  if (set.context().catalog->has_history() || std::ranges::all_of(series, is_whole)) return {};
  return for_each_expired(set, [&](const Expired& expired) -> Result<void> {
    for (const Series* const each : series) {
      if (each->log->node != expired.gap.log->node || is_whole(each)) continue;
      if (!expired.fields) {
        warn_of_unknown_losses(set);
      } else if (expired.fields->contains(each->tags)) {
        warn_of_losses(set, each->tags, expired.fields->at(each->tags), values.of(*each));
      }
    }
    return {};
  });
}

}  // namespace

Result<void> LatestValues::start(bool summaries) {
  summaries_ = summaries;
  // With tags, only the index of the head can tell that older segments have no other series.
  has_tags_ = std::ranges::any_of(set_.fields().stream->columns, &Catalog::Column::is_tag);
  DUNLIN_TRY(set_.open(has_tags_ && !set_.context().cache
                           ? SegmentScan::Enough()
                           : std::bind_front(&LatestValues::knows_all, this)));
  DUNLIN_TRY(values_.find_gaps());
  DUNLIN_TRY(read_head());
  return note_expired_series(set_);
}

Result<void> LatestValues::read_head() {
  DUNLIN_TRY(set_.read_head(set_.selector().range(), values_.head_reader()));
  const ChosenFields& fields = set_.fields();
  const Catalog::Stream* const summaries =
      summaries_of(*set_.context().catalog, {.stream = fields.stream->name, .table = fields.table});
  return summaries_ && summaries != nullptr ? add_means(*summaries) : Result<void>();
}

// Returns whether all fields of all series in a log's head have values after `up_to`.
bool LatestValues::knows_all(ChunkIndex::Log& log, UtcMicros up_to) {
  const auto is_known = [&](const Series* series) {
    return series == nullptr || std::ranges::none_of(log.ids, [&](std::uint64_t id) {
             return values_.may_improve(*series, {up_to, up_to}, log.log->definitions->at(id));
           });
  };
  if (!has_tags_) {
    const Result<Series*> series = set_.find(*log.log, "{}");
    return series.ok() && is_known(*series);
  }
  const std::vector<std::string_view>* const all = set_.index().head_series(log);
  return all != nullptr && std::ranges::all_of(*all, [&](std::string_view tags) {
           const std::optional<Series*> series = set_.found_before(*log.log, tags);
           return series && is_known(*series);
         });
}

// Offers the newest values that the index has, and says from when on chunks must be read.
Result<void> LatestValues::read_index(Series& series, Series::Indexed& indexed) {
  indexed.needed_from = ScanFilter::kLowest;
  if (indexed.newest.empty() || (merges_ && series.with_words != 0)) return {};
  Result<std::vector<Newest>> stored = decode_newest(indexed.newest);
  if (!stored.ok()) return {};  // damaged
  UtcMicros from = ScanFilter::kHighest;
  const Catalog::Shape* placed = nullptr;
  std::vector<std::pair<std::size_t, int>> places;  // the chosen fields that `placed` has
  for (auto& [log_id, definition, field, point] : *stored) {
    const ChunkIndex::Log* const selected = set_.index().find(log_id);
    if (selected == nullptr) return {};
    const Catalog::Log& log = *(point.from.log = selected->log);
    const auto found = log.definitions->find(definition);
    if (found == log.definitions->end()) continue;
    const Catalog::Shape& shape = *found->second;
    if (std::exchange(placed, &shape) != &shape) {
      places.clear();
      for (std::size_t i = 0; i < set_.width(); ++i) {
        if (const int place = set_.field_in(shape, i); place >= 0) places.emplace_back(i, place);
      }
    }
    for (const auto& [i, place] : places) {
      if (place != static_cast<int>(field)) continue;
      if (point.time > set_.selector().time_max) return {};
      if (point.time < set_.selector().time_min) continue;
      Datum value = Datum::of(point.value);
      const bool numeric = set_.is_numeric(shape, i);
      if (value.kind == Datum::Kind::text) {
        const Datum meant = meaning_of(value.text(), shape.fields[field], numeric);
        if (!meant.is_null() || !set_.keeps_word(i, value.text())) value = meant;
      }
      if (value.is_null()) {  // a word among numbers, or a text that is too long for the index
        from = std::min(from, numeric ? ScanFilter::kLowest : point.time);
        continue;
      }
      series.with_values |= std::uint64_t{1} << i % 64;
      DUNLIN_TRY(values_.offer(series, i, {{point.time, point.from, value.value()}, &shape}));
    }
  }
  indexed.needed_from = from;
  return {};
}

Result<void> LatestValues::complete(std::span<Series* const> series) {
  for (Series* const each : series) {
    for (Series::Indexed& indexed : each->indexed) DUNLIN_TRY(read_index(*each, indexed));
  }
  DUNLIN_TRY(values_.search_chunks(series));
  // The last write of a point wins without merging, unless it is a word, which counts as missing.
  const auto marks_points = [](const Catalog::Column& column) {
    return column.name == kDatabaseTag || column.name == kNanosField;
  };
  if (!merges_ && std::ranges::any_of(series, &Series::with_words) &&
      std::ranges::any_of(set_.fields().stream->columns, marks_points)) {
    merges_ = true;
    set_.merge_points();
    for (const Series& each : set_.series()) values_.forget(each);
    DUNLIN_TRY(read_head());
    return complete(series);
  }
  for (const Series* const each : series) {
    const std::span<const NearValue> found = values_.of(*each);
    for (std::size_t i = 0; i < found.size(); ++i) {
      if (found[i].shape != nullptr) set_.note_unit(*found[i].shape, i);
      if (found[i].exists() && found[i].value == Value()) set_.context().read_set.expired = true;
    }
    if (const auto newest = summarised_.find(each); newest != summarised_.end())
      DUNLIN_TRY(note_summaries(*each, newest->second));
  }
  return note_expired_fields(set_, values_, series);
}

// ---- withheld readings ----

// Offers the mean of each field's newest period as its latest value. Newer raw readings replace it.
Result<void> LatestValues::add_means(const Catalog::Stream& summaries) {
  ChosenFields chosen{&summaries, {}, set_.fields().table};
  const auto choose = [&](const std::string& name) {
    const auto found = std::ranges::find(summaries.columns, name, &Catalog::Column::declared);
    // The surplus column is in no schema, so it has no values.
    chosen.columns.push_back(static_cast<std::size_t>(found - summaries.columns.begin()));
  };
  for (std::size_t i = 0; i < set_.width(); ++i) {
    for (const char* const part : {kCountSuffix, kMinSuffix, kMaxSuffix, kSumSuffix})
      choose(set_.fields().column(i).declared + part);
  }
  choose(kSummarySeconds);
  const Selector& raw = set_.selector();
  // A period of up to a day may begin before the range and reach into it.
  const TimeSpan times{raw.time_min - (is_open_end(raw.time_min) ? 0 : kUtcDay), raw.time_max};
  SeriesSet set(set_.context(), {raw.nodes, raw.names, raw.where, times.first, times.last}, chosen,
                {.reach = times, .provenance = true, .expired = true, .latest = true});
  LatestValues latest(set);
  DUNLIN_TRY(latest.start(false));
  for (Series* const& series : set.ranked()) {
    DUNLIN_TRY(latest.complete({&series, 1}));
    DUNLIN_TRY(add_means(*series, latest.values_.of(*series)));
    latest.values_.forget(*series);
  }
  return {};
}

// `totals` has count, min, max and sum of each field, and then the length of the period.
Result<void> LatestValues::add_means(const Series& of_summaries,
                                     std::span<const NearValue> totals) {
  if (totals.empty() || !totals.back().exists()) return {};
  const UtcMicros time_min = set_.selector().time_min;
  const auto* const seconds = std::get_if<std::int64_t>(&totals.back().value);
  const UtcMicros length = std::clamp<UtcMicros>(seconds ? *seconds : 1, 1, 86'400) * 1'000'000;
  const auto end_of = [length](const Point& start) {
    return std::min(start.time, ScanFilter::kHighest - length) + length - 1;
  };
  if (end_of(totals.back()) < time_min) return {};
  DUNLIN_ASSIGN(Series* const series, set_.find(*of_summaries.log, of_summaries.tags));
  if (series == nullptr) return {};
  for (std::size_t i = 0; i < set_.width(); ++i) {
    std::optional<Point> mean = mean_of(totals.subspan(4 * i, 4));
    if (!mean || end_of(*mean) < time_min) continue;
    mean->time = std::max(mean->time, time_min);
    const std::span<const NearValue> known = values_.of(*series);
    if (known.empty() || !known[i].exists() || known[i].time < mean->time)
      DUNLIN_TRY(values_.offer(*series, i, {*mean}));
  }
  Summarised& newest = summarised_[series];
  if (totals.back().time >= newest.period.first)
    newest = {{totals.back().time, end_of(totals.back())}, of_summaries.log};
  return {};
}

// Says whether the latest values of a series are means, or older than its summaries.
Result<void> LatestValues::note_summaries(const Series& series, const Summarised& newest) {
  const Catalog::Log& log = *newest.log;
  ReadSet::Withheld& said = set_.context().read_set.withheld;
  bool means = false, older = false;
  const Point* raw = nullptr;  // a raw reading of the period or after it
  for (const Point& point : values_.of(series)) {
    if (!point.exists()) continue;
    const bool is_mean = point.from.log->log.track == kSummariesTrack;
    means = means || is_mean;
    older = older || point.time < newest.period.first;
    if (raw == nullptr && !is_mean && point.time >= newest.period.first) raw = &point;
  }
  said.means = said.means || means;
  if (means) ReadSet::Withheld::add(said.summarised, log.node, log.name);
  if (raw == nullptr && (older || !means)) ReadSet::Withheld::add(said.lacking, log.node, log.name);
  if (raw == nullptr || raw->time >= newest.period.last) return {};
  // The rest of the raw reading's period may have newer readings that are withheld.
  ScanFilter rest = set_.filter({raw->time, set_.selector().time_max});
  rest.logs = [&log](const Catalog::Log& each) { return each.log.node == log.log.node; };
  return note_withheld(set_.context(), rest);
}

}  // namespace dunlin::series
