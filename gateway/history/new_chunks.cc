#include "gateway/history/new_chunks.h"

#include <numeric>
#include <unordered_set>

#include "common/storage/history/resolved_series.h"
#include "gateway/history/derived.h"
#include "gateway/history/merges.h"
#include "gateway/history/series_room.h"

namespace dunlin::gateway::history {

namespace {

using storage::ResolvedSeries;
using storage::SeriesKey;
using Group = Sorter::Group;
using Layout = Sorter::Layout;

constexpr std::size_t kIndexedTagsBytesMax = 4096;

// Returns the sorted order of all rows. It is cheapest if the rows from `earlier` on come first.
std::vector<std::uint32_t> order_of(const ChunkRows& rows, std::size_t earlier = 0) {
  std::vector<std::uint32_t> order(rows.times.size());
  const auto later = order.end() - static_cast<std::ptrdiff_t>(earlier);
  std::iota(order.begin(), later, static_cast<std::uint32_t>(earlier));
  std::iota(later, order.end(), 0U);
  sort_rows(rows, order);
  return order;
}

// Makes the resolved chunks of one series. Its functions return false if settle() must do that.
class Resolution {
 public:
  // `out.series` is the stored series, or has the id 0.
  Resolution(Job& job, const Catalog::Log& log, Sorter& sorter, ResolvedSeries& out)
      : job_(job), log_(log), sorter_(sorter), out_(out) {}
  // `groups` are sorted by their first times.
  Result<bool> run(std::span<Group* const> groups, bool eagerly);

 private:
  ChunkInfo estimate(const Group& group) const;
  bool is_plain(const ChunkInfo& info) const;
  Result<bool> overlaps_others(TimeSpan times, const Merge& own) const;
  Result<void> choose_replaced(const Group& group, bool eagerly, bool may_replace);
  Result<bool> add(const Group& group);

  Job& job_;
  const Catalog::Log& log_;
  Sorter& sorter_;
  ResolvedSeries& out_;
  series::StoredSeries stored_;
  NewestValues newest_;
};

// Describes the readings of a group as one chunk.
ChunkInfo Resolution::estimate(const Group& group) const {
  const ChunkShape& shape = group.layout->shape;
  ChunkInfo info{{log_.log, shape.stream, shape.boot, group.utc(), {}, group.rows}};
  info.bytes = group.used / 2;
  info.stamp = 0;
  return info;
}

// Returns whether the readings of a chunk show as they were written.
bool Resolution::is_plain(const ChunkInfo& info) const {
  const std::optional<series::Chunk> chunk = job_.resolver().chunk(stored_, info);
  return chunk && chunk->resolved && info.stamp == 0 && !info.has_patch;
}

Result<bool> Resolution::overlaps_others(TimeSpan times, const Merge& own) const {
  const SeriesInfo& series = out_.series;
  if (series.id == 0 || series.time_max < times.first) return false;
  History::Page page{series.id, series.span_max, times, false, std::ssize(own) + 1};
  DUNLIN_ASSIGN(const std::vector<ChunkInfo> found, job_.history.next(page));
  return std::ranges::any_of(found, [&own](const ChunkInfo& each) {
    return std::ranges::count(own, each.id, &ChunkInfo::id) == 0;
  });
}

// Finds the stored chunks that merge with a group, and makes the series dirty for other merges.
Result<void> Resolution::choose_replaced(const Group& group, bool eagerly, bool may_replace) {
  DUNLIN_ASSIGN(std::vector<ChunkInfo> chunks, chunks_around(job_, out_.series, group.utc()));
  const ChunkInfo* const fresh = &chunks.emplace_back(estimate(group));
  for (Merge& merge : due_merges(job_, out_.series, chunks, eagerly)) {
    TimeSpan times;
    for (const ChunkInfo* const each : merge) times.extend(each->times);
    bool replaces = may_replace && std::erase(merge, fresh) > 0;
    std::uint64_t overlapped = 0, their_readings = 0;
    for (const ChunkInfo* const each : merge) {
      replaces = replaces && is_plain(*each);
      if (!each->times.overlaps(fresh->times)) continue;
      overlapped += 1;
      their_readings += each->readings;
    }
    // A few late readings must not rewrite all chunks between them.
    replaces = replaces && (overlapped <= 1 || their_readings <= 8 * fresh->readings);
    if (replaces) {
      DUNLIN_ASSIGN(const bool shared, overlaps_others(times, merge));
      replaces = !shared;
    }
    if (!replaces) {
      out_.series.dirty.extend(times);
      continue;
    }
    for (const ChunkInfo* const each : merge) out_.replaced.push_back(*each);
  }
  return {};
}

Result<bool> Resolution::add(const Group& group) {
  const Layout& layout = *group.layout;
  ChunkRows rows(layout.shape);
  sorter_.unpack(group, rows);
  for (const ChunkInfo& each : out_.replaced) {
    // settle() deals with damage.
    const Result<ChunkRecord> record = job_.history.record(each);
    const Result<ChunkReader> reader =
        record.ok() ? ChunkReader::open(record->body) : record.error();
    if (!reader.ok() || reader->shape() != layout.shape || !rows.add_chunk(*reader).ok())
      return false;
  }
  const std::vector<std::uint32_t> order = order_of(rows, group.rows);
  const auto time_of = [&rows](std::uint32_t row) { return rows.times[row]; };
  if (layout.schema->has_points() && std::ranges::adjacent_find(order, {}, time_of) != order.end())
    return false;
  const ChunkRecord like{{.log = log_.log}, out_.series.key.stream, out_.series.key.tags};
  std::vector<ChunkRecord> records = make_chunks(like, rows, order, layout.started);
  const std::size_t first = out_.added.size();
  out_.added.resize(first + records.size());
  series::SegmentRows decoded;
  for (std::size_t i = records.size(); i-- > 0;) {
    series::Chunk chunk{{records[i]}, stored_, &log_, layout.schema};
    chunk.info.stamp = 0;
    if (series::stamp_of(chunk) != 0) return false;
    ResolvedSeries::Chunk& added = out_.added[first + i];
    added.record = storage::encode_record(records[i]);
    added.record.shrink_to_fit();
    DUNLIN_TRY(decoded.decode_chunk(std::move(records[i].body), log_, kValues));
    added.hours = describe(decoded, chunk.info);
    add_newest(chunk, decoded, newest_);
    added.info = std::move(chunk.info);
  }
  return true;
}

Result<bool> Resolution::run(std::span<Group* const> groups, bool eagerly) {
  SeriesInfo& series = out_.series;
  if (log_.stamp != 0 || log_.last != kSeqMax || !series.dirty.empty() ||
      groups[0]->layout->schema->stream->joins)
    return false;
  // settle() reports a correction that cannot be applied.
  const Result<std::optional<series::StoredSeries>> stored = job_.open(series);
  if (!stored.ok() || !*stored) return false;
  stored_ = **stored;
  if (series.id != 0) {
    std::optional<NewestValues> known = stored_newest(job_, series, stored_.stamp());
    if (!known) return false;
    newest_ = *std::move(known);
  }
  for (std::size_t i = 0; i < groups.size(); ++i) {
    const Group& group = *groups[i];
    if ((i > 0 && groups[i - 1]->utc().last >= group.utc().first) || !is_plain(estimate(group)))
      return false;
    if (series.id != 0 && job_.options.merges)
      DUNLIN_TRY(choose_replaced(group, eagerly, groups.size() == 1));
    if (!out_.replaced.empty()) break;
    DUNLIN_ASSIGN(const bool overlaps, overlaps_others(group.utc(), {}));
    if (overlaps) return false;
  }
  for (const Group* const group : groups) {
    DUNLIN_ASSIGN(const bool added, add(*group));
    if (!added) return false;
  }
  series.stamp = stored_.stamp();
  series.content = SeriesInfo::Content::readings;
  series.newest = encode_newest(std::move(newest_));
  return true;
}

class ChunkMaker {
 public:
  ChunkMaker(Job& job, const Catalog::Log& log, Sorter& sorter, const NewChunks& how)
      : job_(job), log_(log), sorter_(sorter), how_(how), fates_(sorter.series_count()) {}
  Result<std::optional<Appended::Crowded>> run();

 private:
  enum class Fate : std::uint8_t { open, indexed, crowded };

  Result<Fate> add_series(const Group& first);
  Result<void> add_mixed(const Layout& layout, std::span<Group* const> groups);
  Result<void> add_unresolved(const Layout& layout, const ChunkRows& rows, const std::string& tags,
                              std::span<const SeriesInfo> related);
  Appended::Crowded widest_tag(const Layout& layout, std::span<Group* const> groups) const;

  Job& job_;
  const Catalog::Log& log_;
  Sorter& sorter_;
  const NewChunks& how_;
  std::vector<Fate> fates_;  // by series
  SeriesRoom room_{job_, log_.log};
  std::deque<ResolvedSeries> resolved_;
  std::size_t resolved_bytes_ = 0;
};

// Late readings get a chunk for each stored chunk that they fall into. So a few of them, spread
// over a year, do not make compaction rewrite that year.
Result<void> ChunkMaker::add_unresolved(const Layout& layout, const ChunkRows& rows,
                                        const std::string& tags,
                                        std::span<const SeriesInfo> related) {
  const std::vector<std::uint32_t> all = order_of(rows);
  const auto time_of = [&](std::uint32_t row) {
    return saturating_add(rows.times[row], layout.started.value_or(0));
  };
  const storage::ChunkMeta meta{
      .log = log_.log, .times = {job_.now.utc, job_.now.utc}, .senders = how_.senders};
  const ChunkRecord like{meta, layout.schema->written, tags};
  for (std::span order(all); !order.empty();) {
    TimeSpan times{time_of(order.front()), time_of(order.back())};
    std::vector<std::int64_t> overlapped;
    for (const SeriesInfo& each : related) {
      if (each.time_max < times.first) continue;
      History::Page page{each.id, each.span_max, times, false, 1};
      DUNLIN_ASSIGN(const std::vector<ChunkInfo> next, job_.history.next(page));
      if (next.empty()) continue;
      times.last = std::min(times.last, next[0].times.last);
      if (layout.schema->has_points()) overlapped.push_back(each.id);
    }
    const std::span some(order.begin(), std::ranges::upper_bound(order, times.last, {}, time_of));
    times.last = time_of(some.back());
    for (const std::int64_t id : overlapped)
      job_.write([id, times](History& to) { return to.invalidate(id, times); });
    add_chunks(job_, like, rows, some, layout.started);
    order = order.subspan(some.size());
  }
  return {};
}

// Adds all readings of a series whose UTC is known, unless the index has no room for it.
Result<ChunkMaker::Fate> ChunkMaker::add_series(const Group& first) {
  const SeriesKey key{log_.log.node, first.layout->schema->written,
                      std::string(sorter_.tags_json(first))};
  // A correction that cannot be applied also keeps readers from using the related chunks.
  Result<std::vector<SeriesInfo>> related = job_.related(key);
  if (!related.ok() && related.error().code != Errc::invalid_argument) return related.error();
  const bool resolves = how_.resolves && related.ok();
  if (!related.ok()) related = std::vector<SeriesInfo>();
  const auto own = std::ranges::find(*related, key, &SeriesInfo::key);
  if (own == related->end()) {
    DUNLIN_ASSIGN(const bool has_room, room_.take(first.layout->shape.stream));
    if (!has_room) return Fate::crowded;
  }
  std::vector<Group*> groups;
  for (Group* each = sorter_.first_group(first.series); each != nullptr; each = each->next) {
    if (each->layout->started) groups.push_back(each);
  }
  std::ranges::sort(groups, {}, [](const Group* each) {
    return std::pair(each->utc().first, each->layout->number);
  });
  ResolvedSeries made{own == related->end() ? SeriesInfo{0, key} : *own};
  DUNLIN_ASSIGN(const bool resolved,
                resolves ? Resolution(job_, log_, sorter_, made).run(groups, how_.eagerly) : false);
  for (Group* const group : groups) {
    if (!resolved) {
      ChunkRows rows(group->layout->shape);
      sorter_.unpack(*group, rows);
      DUNLIN_TRY(add_unresolved(*group->layout, rows, key.tags, *related));
    }
    group->packed = Bytes();
  }
  if (!resolved) return Fate::indexed;
  constexpr std::size_t kIndexBytes = 600;
  for (const ResolvedSeries::Chunk& each : made.added)
    resolved_bytes_ += kIndexBytes + each.record.size() + each.hours.size();
  resolved_.push_back(std::move(made));
  return Fate::indexed;
}

Result<void> ChunkMaker::add_mixed(const Layout& layout, std::span<Group* const> groups) {
  while (!groups.empty()) {
    ChunkRows rows(layout.shape);
    for (; !groups.empty() &&
           layout.unpacked_bytes(rows.times.size()) + rows.text_bytes < Sorter::kUnpackedBytesMax;
         groups = groups.subspan(1)) {
      sorter_.unpack(*groups.front(), rows);
      groups.front()->packed = Bytes();
    }
    DUNLIN_TRY(add_unresolved(layout, rows,
                              layout.started ? SeriesKey::kOverflow : SeriesKey::kUntimed, {}));
  }
  return {};
}

Appended::Crowded ChunkMaker::widest_tag(const Layout& layout,
                                         std::span<Group* const> groups) const {
  std::vector<std::unordered_set<std::uint32_t>> values(layout.tags.size());
  for (const Group* const group : groups) {
    for (std::size_t i = 0; const std::uint32_t number : sorter_.tag_numbers(*group)) {
      if (number != 0) values[i].insert(number);
      ++i;
    }
  }
  Appended::Crowded most{.stream = layout.schema->written};
  for (std::size_t i = 0; i < values.size(); ++i) {
    const std::string& name = layout.schema->as_written()[layout.tags[i]].name;
    most = std::max(most, {values[i].size(), most.stream, name});
  }
  return most;
}

Result<std::optional<Appended::Crowded>> ChunkMaker::run() {
  std::optional<Appended::Crowded> crowded;
  for (const auto& [shape, layout] : sorter_.layouts()) {
    std::vector<Group*> mixed;
    bool is_crowded = false;
    for (Group* const group : layout.groups) {
      if (layout.started && sorter_.tags_json(*group).size() <= kIndexedTagsBytesMax) {
        Fate& fate = fates_[group->series];
        if (fate == Fate::open) {
          DUNLIN_ASSIGN(fate, add_series(*group));
        }
        if (fate == Fate::indexed) continue;
        is_crowded = true;
      }
      mixed.push_back(group);
    }
    if (is_crowded) crowded = std::max(crowded, std::optional(widest_tag(layout, mixed)));
    DUNLIN_TRY(add_mixed(layout, mixed));
  }
  if (!resolved_.empty()) {
    job_.write([all = std::move(resolved_)](History& to) { return storage::add_resolved(to, all); },
               resolved_bytes_);
  }
  return crowded;
}

}  // namespace

Result<std::optional<Appended::Crowded>> add_new_chunks(Job& job, const Catalog::Log& log,
                                                        Sorter& sorter, const NewChunks& how) {
  return ChunkMaker(job, log, sorter, how).run();
}

}  // namespace dunlin::gateway::history
