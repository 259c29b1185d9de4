#include "common/series/scan/chunk_index.h"

#include <algorithm>
#include <set>

#include "common/core/log/points.h"
#include "common/series/scan/scan_cache.h"
#include "common/storage/logs/expired.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

using storage::SeriesInfo;

bool has_as_field(const Catalog::Shape& shape, const std::vector<TagCondition>& conditions) {
  return std::ranges::any_of(conditions, [&shape](const TagCondition& condition) {
    const auto field = std::ranges::find(shape.fields, condition.key, &Field::name);
    return field != shape.fields.end() && field->type != FieldType::tag;
  });
}

// Returns whether corrections may give a series another value of a tag than the index has.
bool is_retagged(const Catalog::Shape& shape, const std::string& key) {
  return std::ranges::any_of(shape.steps, [&key](const Catalog::Step& step) {
    const Correction& correction = *step.correction;
    const auto is_set = [&](const Correction::Assignment& each) {
      return correction.column(each.column)->declared == key;
    };
    return correction.new_name == key || std::ranges::any_of(correction.set, is_set);
  });
}

}  // namespace

Result<void> ChunkIndex::start(ScanFilter filter) {
  const Catalog& catalog = *snapshot_->catalog;
  filter_ = std::move(filter);
  if (!resolver_ || !resolver_->serves(filter_.wanted))
    resolver_ = std::make_unique<Resolver>(*snapshot_, filter_.wanted, true);
  resolver_->allow_replaced_points(filter_.as_written);
  shown_series_ = 0;
  logs_.clear();
  by_id_.clear();
  written_.clear();
  has_tag_as_field_ = false;
  const auto& streams = filter_.wanted.table ? catalog.tables() : catalog.streams();
  const auto found = filter_.wanted.stream ? streams.find(*filter_.wanted.stream) : streams.end();
  stream_ = found == streams.end() ? nullptr : &found->second;
  tags_as_written_ =
      stream_ != nullptr && std::ranges::any_of(stream_->columns, &Catalog::Column::is_tag);
  if (filter_.wanted.stream && stream_ == nullptr) return {};
  for (std::size_t i = 0; stream_ != nullptr && i < stream_->shapes.size(); ++i) {
    const Catalog::Shape* const shape = stream_->shapes[i];
    written_.emplace(shape->written, shape);
    has_tag_as_field_ = has_tag_as_field_ || has_as_field(*shape, filter_.tags);
    tags_as_written_ = tags_as_written_ && !shape->stream->joins;
  }
  const auto add = [this](const Catalog::Log& log) {
    if (std::optional<Log> selected = select(log)) logs_.push_back(*std::move(selected));
  };
  DUNLIN_ASSIGN(const auto candidates, find_candidates());
  if (candidates) {
    for (const Catalog::Log* const log : *candidates) add(*log);
  } else if (stream_ == nullptr) {
    std::ranges::for_each(catalog.logs(), add);
  } else {
    for (const auto& [first, end] : stream_->logs)
      std::ranges::for_each(std::span(catalog.logs()).subspan(first, end - first), add);
  }
  for (Log& log : logs_) by_id_.emplace_back(log.log->id, &log);
  std::ranges::sort(by_id_);
  return catalog.has_history() ? find_heads() : Result<void>();
}

// Returns nothing if the filter excludes the log by its device or its streams.
std::optional<ChunkIndex::Log> ChunkIndex::select(const Catalog::Log& log) const {
  // The log of tables shares the definitions of its epoch, but has no readings.
  if (holds_tables(log.log.track) || (filter_.logs && !filter_.logs(log))) return std::nullopt;
  Log selected{&log};
  if (stream_ != nullptr) selected.ids = Catalog::definitions_of(*stream_, log);
  if (filter_.wanted.stream && selected.ids.empty()) return std::nullopt;
  return selected;
}

const HeadIndex* ChunkIndex::head_index() const {
  if (!snapshot_->cache || !tags_as_written_ || has_tag_as_field_) return nullptr;
  return snapshot_->cache->head_index(*snapshot_->db);
}

// Returns the few logs that can have the filter's devices or tags, or nothing if they are many.
Result<std::optional<std::set<const Catalog::Log*>>> ChunkIndex::find_candidates() {
  constexpr std::size_t kAuthorsMax = 256;
  const Catalog& catalog = *snapshot_->catalog;
  std::optional<std::set<const Catalog::Log*>> logs(std::in_place);
  for (const std::string& device : filter_.devices) {
    for (const Catalog::Log* const log : catalog.logs_of_device(device)) logs->insert(log);
  }
  if (!filter_.devices.empty()) return logs;
  // An archive may fill gaps with series that no index has any more.
  if (filter_.tags.empty() || head_index() == nullptr ||
      (snapshot_->archives != nullptr && snapshot_->cache->has_gaps))
    return {std::nullopt};
  DUNLIN_ASSIGN(const TagCondition* const condition, best_condition());
  std::set<NodeId> authors;
  if (condition == nullptr || !head_index()->add_authors(*condition, kAuthorsMax, authors))
    return {std::nullopt};
  DUNLIN_ASSIGN(storage::Statement stored, snapshot_->db->cached(R"sql(
SELECT node FROM history_tags CROSS JOIN history_series ON id = series WHERE key = ?1
UNION ALL SELECT node FROM history_series WHERE mixed AND stream = ?2)sql"));
  std::size_t rows = 0;
  for (const auto& [stream, shape] : written_) {
    for (const std::string& value : condition->values) {
      stored.with(storage::tag_key(stream, condition->key, value), stream);
      DUNLIN_FOR_EACH_ROW(stored) {
        NodeId author;
        if (++rows > kAuthorsMax || stored.blob(0).size() != author.bytes.size())
          return {std::nullopt};
        std::ranges::copy(stored.blob(0), author.bytes.begin());
        authors.insert(author);
      }
    }
  }
  for (const NodeId& author : authors) {
    for (const Catalog::Log& log : catalog.logs_of(author)) logs->insert(&log);
  }
  return logs;
}

const std::vector<std::string_view>* ChunkIndex::head_series(Log& log) {
  if (log.head_series) return &*log.head_series;
  if (head_index() == nullptr) return nullptr;
  const HeadIndex::Log* const indexed = head_index()->find(log.log->id);
  if (indexed != nullptr && !indexed->complete) return nullptr;
  std::vector<std::string_view>& all = log.head_series.emplace();
  const auto lacks_tags = [&log](std::uint64_t id) {
    return std::ranges::count(log.log->definitions->at(id)->as_written(), FieldType::tag,
                              &Field::type) == 0;
  };
  if (std::ranges::any_of(log.ids, lacks_tags)) all.emplace_back("{}");
  for (std::size_t i = 0; indexed != nullptr && i < indexed->series.size(); ++i) {
    if (std::ranges::binary_search(log.ids, indexed->series[i].first))
      all.emplace_back(indexed->series[i].second);
  }
  std::erase_if(all, [this](std::string_view tags) {
    const Result<bool> wanted = has_tags(tags);
    return wanted.ok() && !*wanted;
  });
  return &all;
}

// Retention writes a gap with each record of rollups.
bool ChunkIndex::may_find_rollups() const {
  return filter_.rollups && snapshot_->catalog->has_history() &&
         (!snapshot_->cache || snapshot_->cache->has_gaps);
}

ChunkIndex::Log* ChunkIndex::find(std::int64_t log) {
  const auto found =
      std::ranges::lower_bound(by_id_, log, {}, &decltype(by_id_)::value_type::first);
  return found != by_id_.end() && found->first == log ? found->second : nullptr;
}

const Catalog::Log* ChunkIndex::log_of(const NodeId& author) const {
  const auto found = std::ranges::lower_bound(logs_, author, {},
                                              [](const Log& each) { return each.log->log.node; });
  return found != logs_.end() && found->log->log.node == author ? found->log : nullptr;
}

// In a large fleet, one statement for all logs is cheaper than one for each log. It jumps from
// log to log, whereas DISTINCT would visit each segment.
Result<void> ChunkIndex::find_heads() {
  constexpr std::size_t kFewLogs = 16;
  const bool none = snapshot_->cache && !snapshot_->cache->has_head;
  if (logs_.size() <= kFewLogs + snapshot_->catalog->logs().size() / 16 && !none) return {};
  if (!none && head_index() != nullptr) {
    for (Log& log : logs_) log.has_head = head_series(log) == nullptr || !log.head_series->empty();
    return {};
  }
  for (Log& log : logs_) log.has_head = false;
  if (none) return {};
  DUNLIN_ASSIGN(storage::Statement select, snapshot_->db->cached(R"sql(
WITH RECURSIVE heads(id) AS (SELECT 0 UNION ALL
  SELECT (SELECT log FROM segments INDEXED BY segments_head
    WHERE compacted = 0 AND readings > 0 AND log > heads.id ORDER BY log LIMIT 1)
  FROM heads WHERE id IS NOT NULL)
SELECT id FROM heads WHERE id > 0)sql"));
  DUNLIN_FOR_EACH_ROW(select) {
    if (Log* const log = find(select.integer(0))) log->has_head = true;
  }
  return {};
}

Result<IntervalSet> ChunkIndex::compacted_entries(Log& log) {
  if (!snapshot_->catalog->has_history()) return IntervalSet();
  if (log.compacted) return *log.compacted;
  DUNLIN_ASSIGN(storage::Coverage found, storage::History(*snapshot_->db).coverage(log.log->id));
  return log.compacted.emplace(std::move(found.entries));
}

// ---- series ----

// Returns the condition that the fewest series fulfil, or null if the index can find none.
Result<const TagCondition*> ChunkIndex::best_condition() {
  const TagCondition* best = nullptr;
  std::int64_t fewest = 0;
  for (const TagCondition& condition : filter_.tags) {
    const auto differs = [&](const auto& each) { return is_retagged(*each.second, condition.key); };
    if (std::ranges::count(condition.values, "") > 0 || std::ranges::any_of(written_, differs))
      continue;
    if (filter_.tags.size() == 1) return &condition;
    DUNLIN_ASSIGN(storage::Statement count,
                  snapshot_->db->cached("SELECT count(*) FROM"
                                        " (SELECT 1 FROM history_tags WHERE key = ?1 LIMIT 2000)"));
    std::int64_t series = 0;
    for (const auto& [stream, shape] : written_) {
      for (const std::string& value : condition.values) {
        DUNLIN_TRY(count.with(storage::tag_key(stream, condition.key, value)).step());
        series += count.integer(0);
        count.reset();
      }
    }
    if (best != nullptr && series >= fewest) continue;
    best = &condition;
    fewest = series;
  }
  return best;
}

// Calls `take` unless the filter excludes the series by its author, stream or times.
Result<void> ChunkIndex::offer(const SeriesInfo& info, const TakeStored& take) {
  const Catalog::Log* const log = log_of(info.key.node);
  const auto known = written_.find(info.key.stream);
  const Catalog::Shape* shape = known == written_.end() ? nullptr : known->second;
  if (!filter_.wanted.stream)
    shape = snapshot_->catalog->find(info.key.node, info.key.stream).second;
  if (log == nullptr || shape == nullptr) return {};
  // An expired reading on the full hour counts just after it.
  const UtcMicros newest = saturating_add(info.time_max, filter_.rollups ? 1 : 0);
  if (newest < filter_.time_min && info.key.tags != storage::SeriesKey::kUntimed) return {};
  DUNLIN_ASSIGN(StoredSeries series, resolver_->series(info, *log, *shape));
  const auto least = filter_.rollups ? SeriesInfo::Content::rollups : SeriesInfo::Content::readings;
  if (info.content < least && info.dirty.empty() && info.stamp == series.stamp()) return {};
  return take(info, series);
}

Result<void> ChunkIndex::for_each_indexed(bool by_tags, const TakeStored& take) {
  if (!snapshot_->catalog->has_history()) return {};
  const storage::History history(*snapshot_->db);
  const auto pass_on = [&](const SeriesInfo& info) {
    return info.key.is_mixed() ? Result<void>() : offer(info, take);
  };
  DUNLIN_ASSIGN(const TagCondition* const indexed, best_condition());
  if (indexed != nullptr && by_tags && filter_.wanted.stream) {
    for (const auto& [stream, shape] : written_) {
      std::set<std::int64_t> keys;
      for (const std::string& value : indexed->values)
        keys.insert(storage::tag_key(stream, indexed->key, value));
      // A series has only one of the values, but two of its tags may have the same key.
      std::set<std::int64_t> seen;
      const auto once = [&](const SeriesInfo& info) {
        return keys.size() == 1 || seen.insert(info.id).second ? pass_on(info) : Result<void>();
      };
      for (const std::int64_t key : keys) {
        DUNLIN_TRY(history.for_each<SeriesInfo>(
            once,
            "SELECT record FROM history_tags CROSS JOIN history_series ON id = series"
            " WHERE key = ?1 AND stream = ?2",
            key, stream));
      }
    }
    return {};
  }
  // A search for one node costs as much as passing over this many series of other streams.
  constexpr std::int64_t kSeriesPerSearch = 16;
  if (written_.size() == 1 && std::ssize(logs_) > kSeriesPerSearch) {
    DUNLIN_ASSIGN(const std::int64_t all,
                  snapshot_->db->cached_integer("SELECT ifnull(max(id), 0) FROM history_series"));
    if (all <= kSeriesPerSearch * std::ssize(logs_))
      return history.for_each<SeriesInfo>(pass_on,
                                          "SELECT record FROM history_series INDEXED BY "
                                          "history_series_by_node WHERE stream = ?1 ORDER BY node",
                                          written_.begin()->first);
  }
  for (std::size_t i = 0; i < logs_.size(); ++i) {
    const NodeId& node = logs_[i].log->log.node;
    if (i > 0 && logs_[i - 1].log->log.node == node) continue;
    if (!filter_.wanted.stream) {
      DUNLIN_TRY(history.for_each<SeriesInfo>(
          pass_on, "SELECT record FROM history_series WHERE node = ?1", node.bytes));
    }
    for (const auto& [stream, shape] : written_) {
      DUNLIN_TRY(history.for_each<SeriesInfo>(
          pass_on, "SELECT record FROM history_series WHERE node = ?1 AND stream = ?2", node.bytes,
          stream));
    }
  }
  return {};
}

Result<bool> ChunkIndex::has_tags(std::string_view json) const {
  if (filter_.tags.empty()) return true;
  const Result<Tags> tags = tags_from_json(json);
  if (!tags.ok()) return storage::as_corrupt(tags.error());
  return matches(*tags, filter_.tags);
}

Result<void> ChunkIndex::for_each_series(const TakeSeries& take) {
  const bool has_fields = std::ranges::count(filter_.wanted.columns, true) > 0;
  return for_each_indexed(true, [&](const SeriesInfo& info, StoredSeries& series) -> Result<void> {
    ByteView newest;
    if (filter_.as_written && has_fields && info.dirty.empty() && info.stamp == series.stamp())
      newest = info.newest;
    if (series.stamp() == series.log->stamp) {
      DUNLIN_ASSIGN(const bool wanted, has_tags(info.key.tags));
      return wanted ? take(series, info.key.tags, newest) : Result<void>();
    }
    const std::vector<Tags>& outcomes = series.corrections->outcomes;
    for (const Tags& outcome : outcomes) {
      if (!matches(outcome, filter_.tags)) continue;
      if (outcomes.size() > 1) series.only = &outcome;
      // A point in the head may replace the newest one, and a correction may then delete it.
      DUNLIN_ASSIGN(const bool unknown,
                    newest.empty() || outcomes.size() > 1
                        ? true
                        : resolver_->overlaps_head(series, {kAllTimes.first, series.time_max}));
      DUNLIN_TRY(take(series, tags_json(outcome), unknown ? ByteView() : newest));
    }
    return {};
  });
}

Result<std::vector<StoredSeries>> ChunkIndex::series() {
  std::vector<StoredSeries> found;
  if (!snapshot_->catalog->has_history()) return found;
  const TakeStored take = [&](const SeriesInfo& info, StoredSeries& series) -> Result<void> {
    bool wanted = series.mixed || has_tag_as_field_;
    if (series.corrections) {
      for (const Tags& each : series.corrections->outcomes)
        wanted = wanted || matches(each, filter_.tags);
    } else if (!wanted) {
      DUNLIN_ASSIGN(wanted, has_tags(info.key.tags));
    }
    if (wanted && (series.untimed || !filter_.untimed)) found.push_back(std::move(series));
    return {};
  };
  if (!snapshot_->cache || snapshot_->cache->has_mixed_series) {
    DUNLIN_TRY(storage::History(*snapshot_->db)
                   .for_each<SeriesInfo>([&](const SeriesInfo& info) { return offer(info, take); },
                                         "SELECT record FROM history_series WHERE mixed"));
  }
  if (!filter_.only_unindexed && !filter_.untimed)
    DUNLIN_TRY(for_each_indexed(!has_tag_as_field_, take));
  std::ranges::stable_sort(found, {}, &StoredSeries::log);
  if (filter_.choose_series) DUNLIN_TRY(filter_.choose_series(found));
  return found;
}

// ---- chunks ----

Result<bool> ChunkIndex::next_chunks(const StoredSeries& series, storage::History::Page& page,
                                     std::vector<Chunk>& out) {
  using State = storage::ChunkInfo::State;
  out.clear();
  DUNLIN_ASSIGN(std::vector<storage::ChunkInfo> found, storage::History(*snapshot_->db).next(page));
  for (storage::ChunkInfo& each : found) {
    if (storage::stored(each.entries.last) < filter_.seq_min ||
        storage::stored(each.entries.first) > filter_.seq_max ||
        (!each.has_readings() && !filter_.rollups))
      continue;
    std::optional<Chunk> chunk = resolver_->chunk(series, std::move(each));
    if (!chunk || find(chunk->log->id) == nullptr) continue;
    const storage::ChunkInfo& info = chunk->info;
    if (series.untimed && filter_.timed && !chunk->log->boots->offset(info.boot)) continue;
    // Only with a correction, or in a sparse stream, can a point bring back a shadowed one.
    const bool wide = chunk->shape->stream->columns.size() > kNarrowFieldsMax;
    const bool may_change =
        info.stamp != 0 || ((info.state != State::shadowed || wide) && !filter_.as_written);
    if (chunk->resolved && chunk->has_readings() && chunk->shape->has_points() && may_change) {
      DUNLIN_ASSIGN(const bool overlaps, resolver_->overlaps_head(series, info.times));
      chunk->resolved = !overlaps;
    }
    if (chunk->resolved && chunk->has_readings()) {
      if (info.state == State::late) resolver_->note_gap(*chunk, storage::Gap::Reason::late);
      if (info.state != State::visible) continue;
      if (series.only != nullptr &&
          (info.shown_tags.empty() ? *series.only != series.corrections->tags
                                   : tags_json(*series.only) != info.shown_tags))
        continue;
    }
    out.push_back(*std::move(chunk));
  }
  return std::ssize(found) == page.limit;
}

Result<const Tags*> ChunkIndex::shown_tags(const Chunk& chunk) {
  const bool as_written = chunk.info.shown_tags.empty();
  if (as_written && shown_series_ == chunk.series.id) return &std::as_const(shown_tags_);
  std::string json = chunk.info.shown_tags;
  if (as_written) {
    DUNLIN_ASSIGN(std::optional<SeriesInfo> info,
                  storage::History(*snapshot_->db).series(chunk.series.id));
    if (!info) return {Errc::corrupt, "a series of the history is missing"};
    json = std::move(info->key.tags);
  }
  Result<Tags> tags = tags_from_json(json);
  if (!tags.ok()) return storage::as_corrupt(tags.error());
  shown_tags_ = *std::move(tags);
  shown_series_ = as_written ? chunk.series.id : 0;
  return &std::as_const(shown_tags_);
}

Result<void> ChunkIndex::decode(const Chunk& chunk, const WantedFields& wanted, SegmentRows& out) {
  snapshot_->segments_decoded += 1;
  const Result<void> read = resolver_->read(chunk, wanted, out);
  if (read.ok() || read.error().code != Errc::corrupt) return read;
  resolver_->note_gap(chunk, storage::Gap::Reason::damaged);
  out.clear();
  return {};
}

Result<void> ChunkIndex::decode(const HeadSegment& segment, SegmentRows& out) {
  snapshot_->segments_decoded += 1;
  return resolver_->read(segment, filter_.wanted, out);
}

Result<Bytes> ChunkIndex::hours(const Chunk& chunk) {
  if (chunk.resolved && chunk.info.has_hours && chunk.has_readings()) {
    Result<Bytes> cached =
        storage::History(*snapshot_->db).derived(chunk.info, storage::History::Derived::hours);
    if (cached.ok() || cached.error().code != Errc::corrupt) return cached;
  }
  if (chunk.has_readings()) return Bytes();
  DUNLIN_ASSIGN(std::vector<TaggedHours> all, resolver_->rollups(chunk));
  for (TaggedHours& each : all) {
    if (chunk.series.only == nullptr || each.tags == *chunk.series.only)
      return std::move(each.hours);
  }
  return Bytes();
}

Result<void> ChunkIndex::for_each_rollup(
    const std::function<Result<void>(const Chunk&, const TaggedHours&)>& take) {
  ChunkQueue queue(*this, {times()});
  DUNLIN_ASSIGN(const std::vector<StoredSeries> all, series());
  for (const StoredSeries& each : all) queue.add(each);
  for (std::vector<Chunk> chunks; !queue.empty();) {
    DUNLIN_TRY(snapshot_->check_time());
    DUNLIN_TRY(queue.pop(chunks));
    for (const Chunk& chunk : chunks) {
      if (chunk.has_readings()) continue;
      DUNLIN_ASSIGN(const std::vector<TaggedHours> found, resolver_->rollups(chunk));
      for (const TaggedHours& each : found) {
        if (!each.hours.empty() && matches(each.tags, filter_.tags)) DUNLIN_TRY(take(chunk, each));
      }
    }
  }
  return {};
}

// ---- gaps ----

bool is_dropped(const storage::Gap& gap, const Corrections& corrections) {
  return gap.at > 0 && std::ranges::any_of(corrections, [&gap](const Correction& each) {
           return each.purged && each.drops_streams() && each.time > gap.at &&
                  std::ranges::binary_search(each.streams, gap.series.stream);
         });
}

Result<std::vector<ChunkIndex::FoundGap>> ChunkIndex::gaps(TimeSpan times) {
  const Catalog& catalog = *snapshot_->catalog;
  std::vector<FoundGap> out;
  if (filter_.timed) times.first = std::max(times.first, kAllTimes.first + 1);
  if (filter_.untimed) times.last = kAllTimes.first;
  if (!catalog.has_history()) {
    for (const Log& each : logs_) {
      if (is_kept_whole(each.log->log.track)) continue;
      DUNLIN_ASSIGN(const auto gone, storage::read_expired(*snapshot_->db, each.log->id));
      const auto is_gone = [&gone](std::uint64_t id) {
        return (gone.streams & storage::ExpiredReadings::bit_of(id)) != 0;
      };
      if (gone.times.overlaps(times) &&
          (each.ids.empty() || std::ranges::any_of(each.ids, is_gone)))
        out.push_back({{.times = gone.times}, each.log, "", {}});
    }
    return out;
  }
  if (snapshot_->cache && !snapshot_->cache->has_gaps) return out;
  std::vector<std::optional<std::string>> streams(1);
  if (filter_.wanted.stream) streams = {""};
  for (const auto& [name, shape] : written_) streams.emplace_back(name);
  for (const std::optional<std::string>& stream : streams) {
    DUNLIN_ASSIGN(const auto stored, storage::History(*snapshot_->db).gaps(stream, times));
    for (const storage::Gap& gap : stored) {
      if (gap.rolled_up && filter_.rollups) continue;
      const storage::SeriesKey& key = gap.series;
      if (catalog.scope().is_limited() && !catalog.scope().has(key.node.to_string())) continue;
      // A gap may be all that is left of a series, so its author need not be among `logs_`.
      const auto logs = catalog.logs_of(key.node);
      const auto selected = std::ranges::find_if(
          logs, [this](const Catalog::Log& each) { return select(each).has_value(); });
      const Catalog::Log* const log = selected == logs.end() ? nullptr : &*selected;
      // Without the author's definitions, nobody can say which streams it has.
      if (log == nullptr && !logs.empty() &&
          !(logs[0].over_quota && (!filter_.logs || filter_.logs(logs[0]))))
        continue;
      const Catalog::Shape* const shape = catalog.find(key.node, key.stream).second;
      FoundGap found{gap, log, shape != nullptr ? shape->stream->name : key.stream, {}};
      const auto drops = [&gap](const Catalog::Step& step) {
        return step.correction->drops_streams() && step.correction->time > gap.at;
      };
      if (shape != nullptr && gap.at > 0 && std::ranges::any_of(shape->steps, drops)) continue;
      if (shape == nullptr && is_dropped(gap, catalog.corrections())) continue;
      if (log != nullptr && shape != nullptr && !key.tags.empty() && !key.is_mixed()) {
        DUNLIN_ASSIGN(const auto series, resolver_->corrector().series(*log, *shape, key.tags));
        for (const Tags& each : series->outcomes) {
          if (has_tag_as_field_ || matches(each, filter_.tags))
            found.tags.push_back(tags_json(each));
        }
        if (found.tags.empty()) continue;
      }
      out.push_back(std::move(found));
    }
  }
  return out;
}

void ChunkIndex::note(const FoundGap& found) {
  snapshot_->read_set.add_gap(
      found.gap, found.stream,
      found.log != nullptr ? found.log->name : found.gap.series.node.to_string());
}

// ---- the queue ----

void ChunkQueue::add(const StoredSeries& series, std::uint32_t owner, UtcMicros from) {
  const TimeSpan times =
      series.untimed ? kAllTimes : options_.times.intersection({from, series.time_max});
  if (times.empty()) return;
  const std::int64_t limit = options_.newest_first ? 2 : options_.interleaved ? 8 : 256;
  push({series,
        owner,
        {series.id, series.span_max, times, options_.newest_first, series.untimed ? -1 : limit},
        {kAllTimes.first, series.untimed ? kAllTimes.last : series.time_max},
        {0, --added_}});
}

void ChunkQueue::push(Waiting waiting) {
  if (options_.interleaved)
    waiting.turn.first = options_.newest_first ? waiting.rest.last : ~waiting.rest.first;
  waiting_.push_back(std::move(waiting));
  std::ranges::push_heap(waiting_, {}, &Waiting::turn);
}

void ChunkQueue::skip() {
  std::ranges::pop_heap(waiting_, {}, &Waiting::turn);
  waiting_.pop_back();
}

Result<void> ChunkQueue::pop(std::vector<Chunk>& out) {
  Waiting next = waiting_.front();
  skip();
  DUNLIN_ASSIGN(const bool more, index_->next_chunks(next.series, next.page, out));
  if (!more) return {};
  const UtcMicros reached = next.page.after->first;
  if (options_.newest_first) {
    next.rest.last = reached;
  } else if (next.series.span_max < kAllTimes.last) {
    next.rest.first = saturating_add(reached, -next.series.span_max);
  }
  next.page.limit = std::min<std::int64_t>(4 * next.page.limit, 256);
  push(std::move(next));
  return {};
}

}  // namespace dunlin::series
