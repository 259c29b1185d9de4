// Moves readings from the head into chunks.
#include <unordered_map>
#include <unordered_set>

#include "common/core/codec/segment_codec.h"
#include "common/storage/row_values.h"
#include "gateway/history/series_room.h"

namespace dunlin::gateway::history {

namespace {

using storage::loaded;
using storage::SeriesKey;

// One step holds about this much in memory, or six times as much for a log with very many series.
constexpr std::size_t kSorterMemory = 12 << 20;
constexpr std::size_t kIndexedTagsBytesMax = 4096;

// Sorts readings of one log into their series, and makes chunks of them.
class Sorter {
 public:
  Sorter(Job& job, const Catalog::Log& log, storage::Senders senders = {})
      : job_(job), log_(log), senders_(std::move(senders)) {}

  // The log must define the stream. `rank` is that of a single reading, if it has one already.
  // Returns the UTC of the readings.
  TimeSpan add(Seq seq, const Samples& samples, std::optional<std::int64_t> rank = {});
  std::size_t memory() const { return memory_; }
  Result<void> finish(Appended& out);

 private:
  struct Series {
    Seq seq = 0;            // the last entry with its readings
    std::int64_t rank = 0;  // their number there
    std::optional<bool> indexed = {};
  };
  struct Stream {
    std::unordered_map<std::string, Series> series;  // by tags
  };
  // Readings with the same cells in their tags.
  struct Group {
    std::pair<const std::string, Series>* series;
    std::vector<std::uint32_t> rows = {};
  };
  // The readings of one shape.
  struct Shaped {
    explicit Shaped(const ChunkShape& shape) : rows(shape) {}
    ChunkRows rows;
    const Catalog::Shape* schema = nullptr;
    std::optional<UtcMicros> started;
    std::vector<std::size_t> tags, fields;
    std::unordered_map<std::string, std::uint32_t> by_cells;
    std::vector<Group> groups;
  };

  Shaped& shaped_for(const Samples& samples);
  std::uint32_t group_of(Shaped& shaped, const Rows& rows, std::size_t row);
  Result<void> add_series(const Shaped& shaped, const std::string& tags,
                          std::span<std::uint32_t> order, std::span<const SeriesInfo> related);
  static Appended::Crowded widest_tag(const Shaped& shaped);

  Job& job_;
  const Catalog::Log& log_;
  const storage::Senders senders_;
  std::map<ChunkShape, Shaped> shapes_;
  std::map<std::string, Stream> streams_;
  SeriesRoom room_{job_, log_.log};
  std::size_t memory_ = 0;
  std::string cells_;
};

Sorter::Shaped& Sorter::shaped_for(const Samples& samples) {
  const auto [at, fresh] = shapes_.try_emplace(ChunkShape::of(samples), ChunkShape::of(samples));
  Shaped& shaped = at->second;
  if (!fresh) return shaped;
  shaped.schema = log_.definitions->at(samples.stream);
  const std::vector<Field>& declared = shaped.schema->as_written();
  for (std::size_t i = 0; i < samples.rows.fields(); ++i) {
    const bool tag = i < declared.size() && declared[i].type == FieldType::tag;
    shaped.rows.columns[i].by_group = tag;
    (tag ? shaped.tags : shaped.fields).push_back(i);
  }
  shaped.started = log_.boots->final_offset(samples.boot);
  memory_ += sizeof(Shaped) + samples.rows.fields() * 128;
  return shaped;
}

std::uint32_t Sorter::group_of(Shaped& shaped, const Rows& rows, std::size_t row) {
  cells_.clear();
  for (const std::size_t tag : shaped.tags) {
    const Cell& cell = rows.cell(row, tag);
    if (cell.kind == Cell::Kind::text) cells_ += rows.text(cell);
    cells_ += '\xff';  // never occurs in UTF-8
  }
  const auto [group, fresh] =
      shaped.by_cells.try_emplace(cells_, static_cast<std::uint32_t>(shaped.groups.size()));
  if (!fresh) return group->second;
  for (const std::size_t tag : shaped.tags) shaped.rows.add_cell(tag, rows, rows.cell(row, tag));
  std::string json = tags_json(tags_of(shaped.schema->as_written(), rows, row));
  memory_ += 600 + 3 * json.size();
  shaped.groups.push_back(
      {&*streams_[shaped.schema->written].series.try_emplace(std::move(json)).first});
  return group->second;
}

TimeSpan Sorter::add(Seq seq, const Samples& samples, std::optional<std::int64_t> rank) {
  Shaped& shaped = shaped_for(samples);
  ChunkRows& to = shaped.rows;
  const Rows& rows = samples.rows;
  const std::size_t text_bytes = to.text_bytes;
  TimeSpan times;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    to.groups.push_back(group_of(shaped, rows, row));
    Group& group = shaped.groups[to.groups.back()];
    Series& series = group.series->second;
    if (std::exchange(series.seq, seq) != seq) series.rank = 0;
    const std::size_t before = group.rows.empty() ? SIZE_MAX : group.rows.back();
    group.rows.push_back(static_cast<std::uint32_t>(to.times.size()));
    times.extend({rows.time(row), rows.time(row)});
    to.times.push_back(rows.time(row));
    to.entries.push_back(storage::stored(seq));
    to.ranks.push_back(rank.value_or(series.rank++));
    for (const std::size_t field : shaped.fields)
      to.add_cell(field, rows, rows.cell(row, field), before);
  }
  memory_ += rows.size() * (32 + 9 * shaped.fields.size()) + to.text_bytes - text_bytes;
  if (!shaped.started) return {};
  return {saturating_add(times.first, *shaped.started),
          saturating_add(times.last, *shaped.started)};
}

// Late readings get a chunk for each stored chunk that they fall into. So a few of them, spread
// over a year, do not make compaction rewrite that year.
Result<void> Sorter::add_series(const Shaped& shaped, const std::string& tags,
                                std::span<std::uint32_t> order,
                                std::span<const SeriesInfo> related) {
  sort_rows(shaped.rows, order);
  const auto time_of = [&shaped](std::uint32_t row) {
    return saturating_add(shaped.rows.times[row], shaped.started.value_or(0));
  };
  const storage::ChunkMeta meta{
      .log = log_.log, .times = {job_.now.utc, job_.now.utc}, .senders = senders_};
  const ChunkRecord like{meta, shaped.schema->written, tags};
  while (!order.empty()) {
    TimeSpan times{time_of(order.front()), time_of(order.back())};
    std::vector<std::int64_t> overlapped;
    for (const SeriesInfo& each : related) {
      if (each.time_max < times.first) continue;
      History::Page page{each.id, each.span_max, times, false, 1};
      DUNLIN_ASSIGN(const std::vector<ChunkInfo> next, job_.history.next(page));
      if (next.empty()) continue;
      times.last = std::min(times.last, next[0].times.last);
      if (shaped.schema->has_points()) overlapped.push_back(each.id);
    }
    const std::span<std::uint32_t> some(order.begin(),
                                        std::ranges::upper_bound(order, times.last, {}, time_of));
    times.last = time_of(some.back());
    for (const std::int64_t id : overlapped)
      job_.write([id, times](History& to) { return to.invalidate(id, times); });
    add_chunks(job_, like, shaped.rows, some, shaped.started);
    order = order.subspan(some.size());
  }
  return {};
}

Appended::Crowded Sorter::widest_tag(const Shaped& shaped) {
  Appended::Crowded most{.stream = shaped.schema->written};
  for (const std::size_t tag : shaped.tags) {
    const ChunkRows::Column& column = shaped.rows.columns[tag];
    std::unordered_set<std::string_view> values;
    for (std::size_t i = 0; i < column.tags.size(); ++i) {
      if (column.tags[i] == CellTag::text)
        values.insert(shaped.rows.texts[static_cast<std::size_t>(column.values[i])]);
    }
    most = std::max(most, {values.size(), most.stream, shaped.schema->as_written()[tag].name});
  }
  return most;
}

Result<void> Sorter::finish(Appended& out) {
  for (; !shapes_.empty(); shapes_.erase(shapes_.begin())) {
    Shaped& shaped = shapes_.begin()->second;
    std::vector<std::uint32_t> mixed;
    bool crowded = false;
    for (Group& group : shaped.groups) {
      auto& [tags, series] = *group.series;
      if (shaped.started && tags.size() <= kIndexedTagsBytesMax) {
        const SeriesKey key{log_.log.node, shaped.schema->written, tags};
        // A correction that cannot be applied also keeps readers from using the related chunks.
        Result<std::vector<SeriesInfo>> related = job_.related(key);
        if (!related.ok() && related.error().code != Errc::invalid_argument) return related.error();
        if (!related.ok()) related = std::vector<SeriesInfo>();
        if (std::ranges::count(*related, key, &SeriesInfo::key) > 0) series.indexed = true;
        if (!series.indexed) {
          DUNLIN_ASSIGN(series.indexed, room_.take(shapes_.begin()->first.stream));
        }
        if (*series.indexed) {
          DUNLIN_TRY(add_series(shaped, tags, group.rows, *related));
          continue;
        }
        crowded = true;
      }
      mixed.insert(mixed.end(), group.rows.begin(), group.rows.end());
    }
    if (crowded) out.crowded = std::max(out.crowded, std::optional(widest_tag(shaped)));
    DUNLIN_TRY(
        add_series(shaped, shaped.started ? SeriesKey::kOverflow : SeriesKey::kUntimed, mixed, {}));
  }
  return {};
}

const Samples* readings_in(const Op& op) {
  const auto* const samples = std::get_if<Samples>(&op);
  return samples != nullptr && !samples->rows.empty() ? samples : nullptr;
}

bool is_defined(const Catalog::Log& log, const std::vector<Entry>& entries) {
  return std::ranges::all_of(entries, [&log](const Entry& entry) {
    return std::ranges::all_of(entry.ops, [&log](const Op& op) {
      return readings_in(op) == nullptr || log.definitions->contains(readings_in(op)->stream);
    });
  });
}

}  // namespace

Result<Appended> append_segments(Job& job, const Catalog::Log& log, const HeadRange& range) {
  constexpr std::size_t kRangeEntriesMax = 8192;
  DUNLIN_ASSIGN(storage::Coverage covered, job.history.coverage(log.id));
  DUNLIN_ASSIGN(storage::Statement select, job.db.cached(R"sql(
SELECT id, first, last, body FROM segments INDEXED BY segments_head
WHERE compacted = 0 AND log = ?1 AND (first, last) > (?2, ?3) AND id <= ?4
ORDER BY first, last LIMIT 1)sql"));
  Sorter sorter(job, log);
  std::vector<std::pair<storage::EntryRange, storage::EntryClocks>> ranges;
  Appended out;
  std::uint64_t readings = 0, bytes = 0;
  for (Interval at{range.from, 0};;) {
    DUNLIN_ASSIGN(const bool found,
                  select.with(log.id, at.first, at.last, range.arrived_by).step());
    if (!found) break;
    const std::int64_t id = select.integer(0);
    at = {loaded(select.integer(1)), loaded(select.integer(2))};
    const Bytes body(select.blob(3).begin(), select.blob(3).end());
    select.reset();  // an open statement blocks checkpoints
    if (sorter.memory() >= (readings < range.readings_full ? 6 : 1) * kSorterMemory ||
        (job.options.bytes_max > 0 && bytes > job.options.bytes_max / 16)) {
      out.next = at.first;
      break;
    }
    if (covered.entries.contains(at)) {
      job.write([id, at](History& to) {
        return to.db().run(
            "UPDATE segments SET compacted = 1 WHERE id = ?1 AND first = ?2 AND last = ?3", id,
            at.first, at.last);
      });
      continue;
    }
    const Result<SegmentHeader> header = parse_segment(body);
    const Result<std::vector<Entry>> entries =
        header.ok() ? decode_entries(*header) : header.error();
    if (!entries.ok()) out.failure = entries.error();
    if (!entries.ok() || !is_defined(log, *entries)) continue;
    bytes += body.size();
    for (const Entry& entry : *entries) {
      if (covered.entries.contains(entry.seq)) continue;
      if (ranges.empty() || ranges.back().first.entries.last + 1 != entry.seq ||
          (entry.seq == at.first && ranges.back().second.size() >= kRangeEntriesMax)) {
        ranges.emplace_back().first = {.log = log.log,
                                       .entries = {entry.seq, entry.seq},
                                       .arrived = job.now.running,
                                       .arrived_utc = job.now.utc,
                                       .before = entry.seq == at.first ? header->before : Hash()};
      }
      auto& [current, clocks] = ranges.back();
      current.entries.last = entry.seq;
      clocks.emplace_back(entry.seq, entry.hlc);
      for (const Op& op : entry.ops) {
        const Samples* const samples = readings_in(op);
        if (samples == nullptr) continue;
        current.times.extend(sorter.add(entry.seq, *samples));
        current.readings += samples->rows.size();
        readings += samples->rows.size();
      }
    }
    covered.entries.insert(at);
  }
  DUNLIN_TRY(sorter.finish(out));
  for (auto& each : ranges)
    job.write([id = log.id, added = std::move(each)](History& to) {
      return to.add(id, added.first, added.second);
    });
  return out;
}

Result<void> place_untimed(Job& job) {
  DUNLIN_ASSIGN(const auto all,
                job.history.select<SeriesInfo>("SELECT record FROM history_series WHERE mixed"));
  for (const SeriesInfo& series : all) {
    if (series.key.tags != SeriesKey::kUntimed) continue;
    DUNLIN_ASSIGN(const std::vector<ChunkInfo> chunks, job.history.chunks(series));
    for (const ChunkInfo& chunk : chunks) {
      const Catalog::Log* const log = job.catalog.find(chunk.log);
      if (log == nullptr || !log->boots->final_offset(chunk.boot.value_or(0)) ||
          !log->definitions->contains(chunk.definition))
        continue;
      DUNLIN_ASSIGN(const std::optional<ChunkRecord> record, job.read(series, chunk));
      if (!record) continue;
      DUNLIN_ASSIGN(const ChunkRows rows, ChunkRows::decode(record->body));
      Sorter sorter(job, *log, chunk.senders);
      TimeSpan times;
      for (std::size_t row = 0; row < rows.times.size(); ++row) {
        Samples one{chunk.definition, chunk.boot, 0, Rows(rows.columns.size())};
        rows.copy_row(row, one.rows);
        times.extend(sorter.add(loaded(rows.entries[row]), one, rows.ranks[row]));
      }
      Appended ignored;
      DUNLIN_TRY(sorter.finish(ignored));
      job.remove(chunk);
      job.write([log, entries = chunk.entries, times](History& to) {
        return to.extend_times(log->id, entries, times);
      });
      DUNLIN_TRY(job.commit_if_large());
    }
  }
  return job.commit();
}

}  // namespace dunlin::gateway::history
