#include "common/series/point_merger.h"

#include <algorithm>
#include <bit>
#include <tuple>

#include "common/storage/row_values.h"

namespace dunlin::query {

namespace {

using Columns = SegmentRows::Columns;

// FNV-1a, and the finaliser of SplitMix64, so that sums of these hashes do not collide.
std::uint64_t hash_of(std::string_view key, std::string_view value) {
  std::uint64_t hash = 0xcbf29ce484222325;
  for (const std::string_view text : {key, std::string_view("\xff"), value}) {
    for (const char c : text) hash = (hash ^ static_cast<unsigned char>(c)) * 0x100000001b3;
  }
  hash = (hash ^ (hash >> 30)) * 0xbf58476d1ce4e5b9;
  hash = (hash ^ (hash >> 27)) * 0x94d049bb133111eb;
  return hash ^ (hash >> 31);
}

bool overlap(const auto& a, const auto& b) {
  return a.time_min <= b.time_max && b.time_min <= a.time_max;
}

std::size_t fields_in(const Columns& columns) {
  return std::min(columns.fields.size(), columns.shape->as_written().size());
}

Tags written_tags(const Columns& columns, std::size_t row) {
  Tags tags;
  for (std::size_t i = 0; i < fields_in(columns); ++i) {
    const Field& field = columns.shape->as_written()[i];
    if (field.type == FieldType::tag && !columns.fields[i].tag_value(row).empty())
      tags.emplace_back(field.name, columns.fields[i].tag_value(row));
  }
  std::ranges::sort(tags);
  return tags;
}

bool is_value(const Columns& columns, std::size_t field) {
  return columns.shape->fields[field].type != FieldType::tag &&
         static_cast<int>(field) != columns.shape->nanos_field;
}

// One write of a point.
struct Write {
  std::uint64_t series;
  UtcMicros time;
  std::int64_t nanos;
  Seq seq;
  std::size_t place;  // counts the points of the source in their order
  const Columns* columns;
  std::size_t row;

  auto point() const { return std::tuple(series, time, nanos); }
};

// Returns the series of each reading.
std::vector<std::uint64_t> series_in(const Columns& columns) {
  std::vector<std::uint64_t> series(columns.times.size(), hash_of({}, columns.shape->written));
  std::vector<std::uint64_t> hashes;
  for (std::size_t i = 0; i < fields_in(columns); ++i) {
    const Field& tag = columns.shape->as_written()[i];
    if (tag.type != FieldType::tag) continue;
    const CellColumn& cells = columns.fields[i].cells();
    hashes.clear();
    for (const std::string_view value : cells.dictionary)
      hashes.push_back(value.empty() ? 0 : hash_of(tag.name, value));
    for (std::size_t row = 0, text = 0; row < series.size(); ++row) {
      if (cells.tag(row) == CellTag::text)
        series[row] += hashes[static_cast<std::size_t>(cells.texts[text++])];
    }
  }
  return series;
}

// Returns the valid writes of points, sorted by point and then by their order in the log. Leaves
// out the times that `only` lacks, unless that is null.
std::vector<Write> writes_in(const SegmentRows& rows, const Catalog::Log& log,
                             const std::vector<UtcMicros>* only = nullptr) {
  std::vector<Write> writes;
  std::map<const Columns*, std::vector<std::uint64_t>> series;
  for (const SegmentRows::Part& part : rows.parts()) {
    const Columns& columns = *part.columns;
    const auto database = static_cast<std::size_t>(columns.shape->database_tag);
    if (database >= fields_in(columns) || part.seq > log.last) continue;
    std::vector<std::uint64_t>& of_rows = series[&columns];
    if (of_rows.empty()) of_rows = series_in(columns);
    for (std::size_t row = part.begin; row < part.end; ++row) {
      const std::optional<UtcMicros> time = part.time(row);
      if (!time || columns.fields[database].tag_value(row).empty()) continue;
      if (only != nullptr && !std::ranges::binary_search(*only, *time)) continue;
      writes.push_back({of_rows[row], *time, columns.nanos(row), part.seq_at(row), writes.size(),
                        &columns, row});
    }
  }
  std::ranges::sort(writes, {}, [](const Write& write) {
    return std::tuple(write.point(), write.seq, write.place);
  });
  return writes;
}

// Returns whether a correction has deleted the entry of a write, as the undo of an import does.
// Such a write replaces no other.
bool is_withdrawn(const Write& write, const Catalog::Log& log) {
  return std::ranges::any_of(write.columns->shape->steps, [&](const Catalog::Step& step) {
    const Correction& each = *step.correction;
    const auto entries = each.entries.find(log.log);
    return entries != each.entries.end() && entries->second.contains(write.seq) &&
           each.action == Correction::Action::remove && each.tags.empty() &&
           each.condition.empty() && each.time_min <= write.time && write.time <= each.time_max;
  });
}

// Converts a value for a field that may have another type.
SegmentRows::Value value_for(const Field& to, const Field& from, const FieldColumn& column,
                             std::size_t row) {
  const CellTag tag = column.tag(row);
  if (tag == CellTag::text) return {tag, 0, std::string(column.text(row))};
  if (tag == CellTag::real) return {tag, std::bit_cast<std::int64_t>(column.real(row))};
  if (tag != CellTag::integer) return {tag};
  const std::uint8_t has = from.type == FieldType::decimal ? from.decimals : 0;
  const std::uint8_t needs = to.type == FieldType::decimal ? to.decimals : 0;
  std::int64_t scaled = column.integer(row);
  bool fits = has <= needs;
  for (int digits = has; fits && digits < needs; ++digits)
    fits = !__builtin_mul_overflow(scaled, std::int64_t{10}, &scaled);
  if (fits) return {tag, scaled};
  return {CellTag::real, std::bit_cast<std::int64_t>(decimal_value(column.integer(row), has))};
}

// Works out what the duplicates change in the writes of one source.
class Duplicates {
 public:
  // Orders the writes of different sources. Only chunks of one block can share an entry.
  struct Origin {
    const Catalog::Log* log;
    std::uint64_t definition;
    std::int64_t key;  // Source::key()
    bool released;
  };

  // Says whether a correction came between two duplicates.
  using Separated = std::function<bool(const Write& own, const Write& other, const Origin& from)>;

  // Looks only at the pairs that are not `separated`; with `across`, only at those that are.
  Duplicates(const SegmentRows& rows, Origin origin, Separated separated = {}, bool across = false)
      : rows_(rows),
        origin_(origin),
        separated_(std::move(separated)),
        across_(across),
        moves_(!origin.released && !across),
        own_(writes_in(rows, *origin.log)) {
    for (const Write& write : own_) times_.push_back(write.time);
    std::ranges::sort(times_);
    if (!across && std::ranges::adjacent_find(own_, {}, &Write::point) != own_.end())
      compare(own_, origin);
  }

  bool has_survivors() const { return gone_ < own_.size(); }

  void compare(const SegmentRows& neighbour, const Origin& from) {
    compare(writes_in(neighbour, *from.log, &times_), from);
  }

  // `rows` are the same readings as those of the constructor, but may lack fields.
  void apply(SegmentRows& rows) {
    std::vector<SegmentRows::Change> changes;
    for (auto& [i, state] : states_) {
      const Write& write = own_[i];
      SegmentRows::Change change{rows_.index_of(*write.columns), write.row, true, {}};
      for (std::size_t field = 0; field < state.size(); ++field) {
        if (!is_value(*write.columns, field)) continue;
        Slot& slot = state[field];
        const bool has = write.columns->fields[field].tag(write.row) != CellTag::missing;
        if (slot.replaced) slot.value = {};
        if (!slot.replaced && (has || slot.taken)) change.drop = false;
        if (slot.replaced ? has : slot.taken.has_value())
          change.values.emplace_back(field, std::move(slot.value));
      }
      changes.push_back(std::move(change));
    }
    rows.change(std::move(changes));
  }

 private:
  using Order =
      std::tuple<std::uint64_t, const Catalog::Log*, Seq, std::uint64_t, std::int64_t, std::size_t>;
  struct Slot {
    bool replaced = false;       // a later duplicate shows this field
    std::optional<Order> taken;  // of the duplicate whose `value` fills a gap
    SegmentRows::Value value;
  };

  static Order order_of(const Write& write, const Origin& from) {
    return {from.log->began, from.log, write.seq, from.definition, std::abs(from.key), write.place};
  }

  // Returns for each field of `own` the same field of `other`, or -1.
  const std::vector<int>& fields_of(const Columns& own, const Columns& other) {
    const auto [known, fresh] = fields_.try_emplace({own.shape, other.shape});
    const std::vector<Field>& fields = other.shape->as_written();
    for (std::size_t i = 0; fresh && i < own.shape->as_written().size(); ++i) {
      const auto same = std::ranges::find(fields, own.shape->as_written()[i].name, &Field::name);
      const bool found = same != fields.end() && same->type != FieldType::tag;
      known->second.push_back(found ? static_cast<int>(same - fields.begin()) : -1);
    }
    return known->second;
  }

  void compare(const std::vector<Write>& others, const Origin& from) {
    for (auto begin = others.begin(), end = begin; begin != others.end(); begin = end) {
      while (end != others.end() && end->point() == begin->point()) ++end;
      const auto first = std::ranges::lower_bound(own_, begin->point(), {}, &Write::point);
      for (auto i = static_cast<std::size_t>(first - own_.begin());
           i < own_.size() && own_[i].point() == begin->point(); ++i) {
        // The latest duplicate usually ends the loop, unless this write is the latest.
        for (auto other = end; other != begin && compare(i, *--other, from);) {
        }
      }
    }
  }

  // Returns whether the own write number `i` may still show a value.
  bool compare(std::size_t i, const Write& other, const Origin& from) {
    const Write& own = own_[i];
    // A segment has whole entries, so another source can only repeat the same readings.
    const bool same = from.key == origin_.key ? other.place == own.place && !across_
                                              : from.log == origin_.log && other.seq == own.seq &&
                                                    (from.key > 0 || origin_.key > 0);
    if (same || (separated_ && separated_(own, other, from) != across_)) return true;
    std::vector<Slot>& state = states_.try_emplace(i, fields_in(*own.columns)).first->second;
    if (state.empty()) return false;
    const Order order = order_of(other, from);
    const bool later = order > order_of(own, origin_);
    const std::vector<int>& places = fields_of(*own.columns, *other.columns);
    bool survives = false;
    for (std::size_t field = 0; field < state.size(); ++field) {
      Slot& slot = state[field];
      if (slot.replaced || !is_value(*own.columns, field)) continue;
      const bool has = own.columns->fields[field].tag(own.row) != CellTag::missing;
      const auto place = static_cast<std::size_t>(places[field]);
      const FieldColumn* const column =
          place < fields_in(*other.columns) ? &other.columns->fields[place] : nullptr;
      const bool other_has = column != nullptr && column->tag(other.row) != CellTag::missing;
      slot.replaced = moves_ ? later && column != nullptr
                             : other_has && (later || (!from.released && !across_));
      survives = survives || (!slot.replaced && (moves_ || has));
      if (later || !moves_ || has || !other_has || (slot.taken && *slot.taken > order)) continue;
      slot.taken = order;
      slot.value = value_for(own.columns->shape->fields[field], other.columns->shape->fields[place],
                             *column, other.row);
    }
    if (survives) return true;
    state = {};
    gone_ += 1;
    return false;
  }

  const SegmentRows& rows_;
  const Origin origin_;
  const Separated separated_;
  const bool across_;
  const bool moves_;  // the latest duplicate takes the values that it lacks from earlier ones
  const std::vector<Write> own_;
  std::vector<UtcMicros> times_;  // of `own_`, sorted
  // Has the writes with duplicates, by their index in `own_`. No slots mean that a write is gone.
  std::map<std::size_t, std::vector<Slot>> states_;
  std::size_t gone_ = 0;
  std::map<std::pair<const Catalog::Shape*, const Catalog::Shape*>, std::vector<int>> fields_;
};

}  // namespace

PointMerger::PointMerger(storage::Connection& db, const Catalog& catalog,
                         const WantedFields& wanted)
    : db_(db),
      catalog_(catalog),
      all_{.stream = wanted.stream, .columns = {}, .entries = true, .table = wanted.table},
      only_tags_{.stream = wanted.stream, .columns = {false}, .tags = true, .table = wanted.table},
      chunks_(db),
      segments_(db),
      corrector_(db, catalog) {
  for (const Catalog::Log& log : catalog.logs()) devices_[log.node].logs.push_back(&log);
}

bool PointMerger::serves(const Catalog& catalog, const WantedFields& wanted) const {
  return &catalog == &catalog_ && wanted.stream == all_.stream && wanted.table == all_.table;
}

// ---- where points are ----

Result<PointMerger::Device*> PointMerger::device_of(const Catalog::Log& log) {
  Device& device = devices_.at(log.node);
  if (device.listed) return &device;
  for (const Catalog::Log* const each : device.logs) {
    DUNLIN_TRY(list_segments(*each, device));
    if (catalog_.has_blocks()) DUNLIN_TRY(list_blocks(*each, device));
  }
  device.listed = true;
  return &device;
}

Result<void> PointMerger::list_segments(const Catalog::Log& log, Device& out) {
  ChunkIndex::Log points{&log};
  for (const auto& [id, shape] : *log.definitions) {
    if (shape->has_points() && all_.includes(*shape)) points.ids.push_back(id);
  }
  if (points.ids.empty()) return {};
  const auto anchored = [&log](const std::string& extreme) {
    const std::string column = "time_" + extreme;
    if (log.boots->empty()) return column;
    return extreme + "(" + column + ", ifnull((SELECT " + extreme + "(a." + column +
           ") FROM anchored_spans a WHERE a.segment = s.id), " + column + "))";
  };
  DUNLIN_ASSIGN(storage::Statement select,
                db_.cached("SELECT id, first, last, streams, " + anchored("min") + ", " +
                           anchored("max") + " FROM segments s INDEXED BY " +
                           (catalog_.has_blocks() ? "segments_head WHERE streams <> x'' AND"
                                                  : "segments_by_log WHERE") +
                           " log = ?1 AND first <= ?2"));
  select.with(log.id, log.last);
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const bool has, has_stream(select.blob(3), points));
    if (!has) continue;
    out.mixed.push_back(
        {{.log = &log,
          .id = select.integer(0),
          .time_min = select.integer(4),
          .time_max = select.integer(5)},
         Interval{storage::loaded(select.integer(1)), storage::loaded(select.integer(2))}});
  }
  return {};
}

Result<void> PointMerger::list_blocks(const Catalog::Log& log, Device& out) {
  DUNLIN_ASSIGN(storage::Statement select,
                db_.cached("SELECT id, last, time_min, time_max, state, unindexed FROM log_blocks"
                           " WHERE log = ?1 AND first <= ?2 AND state < 3"));
  select.with(log.id, log.last);
  DUNLIN_FOR_EACH_ROW(select) {
    const auto state = static_cast<storage::BlockState>(select.integer(4));
    if (state == storage::BlockState::summary) continue;
    Block& block = out.blocks.emplace_back(
        Block{&log, select.integer(0), std::min(storage::loaded(select.integer(1)), log.last),
              select.integer(2), select.integer(3), state != storage::BlockState::live});
    if (select.integer(5) == 0 || block.released) continue;
    DUNLIN_TRY(list_chunks(block, storage::kUnindexed));
    out.mixed.insert(out.mixed.end(), block.chunks.begin(), block.chunks.end());
  }
  return {};
}

Result<void> PointMerger::list_chunks(Block& block, std::int64_t series) {
  if (block.series == series) return {};
  if (!select_chunks_.prepared()) {
    DUNLIN_ASSIGN(select_chunks_,
                  db_.cached("SELECT id, definition, time_min, time_max, last, part, start, size"
                             " FROM log_chunks WHERE block = ?1 AND series = ?2 AND part <> 0"));
  }
  block.chunks.clear();
  storage::Statement& row = select_chunks_.with(block.id, series);
  DUNLIN_FOR_EACH_ROW(row) {
    const auto shape = block.log->definitions->find(storage::loaded(row.integer(1)));
    if (shape == block.log->definitions->end() || !shape->second->has_points() ||
        !all_.includes(*shape->second))
      continue;
    const bool cut = storage::loaded(row.integer(4)) > block.last;
    block.chunks.push_back({{block.log,
                             shape->second,
                             row.integer(0),
                             series,
                             row.integer(2),
                             row.integer(3),
                             cut ? std::optional(block.last) : std::nullopt,
                             block.released,
                             row.integer(5),
                             row.integer(6),
                             row.integer(7),
                             {},
                             shape->first}});
  }
  block.series = series;
  return {};
}

Result<std::int64_t> PointMerger::id_in(const Catalog::Log& log, std::uint64_t hash) {
  Series& series = series_.at(hash);
  if (const auto known = series.ids.find(log.id); known != series.ids.end()) return known->second;
  if (!select_id_.prepared()) {
    DUNLIN_ASSIGN(select_id_,
                  db_.cached("SELECT s.id FROM series_tags t CROSS JOIN series_index s ON s.id ="
                             " t.series WHERE t.key = ?1 AND s.log = ?2 AND s.stream = ?3"
                             " AND s.tags = ?4"));
  }
  select_id_.with(storage::series_key(log.id, series.stream, series.tags), log.id, series.stream,
                  series.tags);
  DUNLIN_ASSIGN(const bool found, select_id_.step());
  const std::int64_t id = found ? select_id_.integer(0) : 0;
  select_id_.reset();
  return series.ids[log.id] = id;
}

Result<void> PointMerger::decode(const Source& source, const WantedFields& wanted,
                                 SegmentRows& out) {
  if (!source.entries) return chunks_.decode_as_written(source.chunk, wanted, out);
  return segments_.load(source.chunk.id, *source.chunk.log, *source.entries, wanted, out);
}

Result<const PointMerger::Digest*> PointMerger::digest_of(const Source& source) {
  if (const auto known = digests_.find(source.key()); known != digests_.end())
    return &known->second;
  const auto remember = [this](std::uint64_t hash, std::string_view stream, const Tags& tags) {
    cached_bytes_ +=
        200 + series_.emplace(hash, Series{stream, tags_json(tags)}).first->second.tags.size();
  };
  Digest digest;
  if (const ChunkIndex::Chunk& chunk = source.chunk; source.has_one_series()) {
    if (!select_tags_.prepared()) {
      DUNLIN_ASSIGN(select_tags_, db_.cached("SELECT tags FROM series_index WHERE id = ?1"));
    }
    DUNLIN_ASSIGN(const bool found, select_tags_.with(chunk.series).step());
    const Result<Tags> tags = tags_from_json(found ? select_tags_.text(0) : "");
    select_tags_.reset();
    if (!tags.ok()) return storage::as_corrupt(tags.error());
    std::uint64_t hash = hash_of({}, chunk.shape->written);
    for (const auto& [key, value] : *tags) hash += hash_of(key, value);
    if (!series_.contains(hash)) remember(hash, chunk.shape->written, *tags);
    digest.extents.push_back({hash, chunk.time_min, chunk.time_max});
  } else {
    SegmentRows rows;
    DUNLIN_TRY(decode(source, only_tags_, rows));
    for (const Write& write : writes_in(rows, *chunk.log)) {
      if (!digest.extents.empty() && digest.extents.back().series == write.series) {
        digest.repeats = digest.repeats || digest.extents.back().time_max == write.time;
        digest.extents.back().time_max = write.time;
        continue;
      }
      digest.extents.push_back({write.series, write.time, write.time});
      if (!series_.contains(write.series))
        remember(write.series, write.columns->shape->written,
                 written_tags(*write.columns, write.row));
    }
  }
  cached_bytes_ += 100 + digest.extents.size() * sizeof(Extent);
  return &(digests_[source.key()] = std::move(digest));
}

// Adds the indexed chunks of a block that overlap a source in series and time.
Result<void> PointMerger::add_chunks(const Source& own, Block& block, std::vector<Source>& out) {
  const auto add = [&](std::int64_t series, const auto& times) -> Result<void> {
    DUNLIN_TRY(list_chunks(block, series));
    for (const Source& other : block.chunks) {
      if (other.key() != own.key() && overlap(other.chunk, times)) out.push_back(other);
    }
    return {};
  };
  if (own.has_one_series() && block.log == own.chunk.log) return add(own.chunk.series, own.chunk);
  DUNLIN_ASSIGN(const Digest* const digest, digest_of(own));
  for (const Extent& extent : digest->extents) {
    if (!overlap(extent, block)) continue;
    DUNLIN_ASSIGN(const std::int64_t series, id_in(*block.log, extent.series));
    if (series != 0) DUNLIN_TRY(add(series, extent));
  }
  return {};
}

// Returns the other sources that overlap one in series and time, roughly the latest first.
Result<std::vector<PointMerger::Source>> PointMerger::overlaps_of(const Source& own) {
  DUNLIN_ASSIGN(Device* const device, device_of(*own.chunk.log));
  std::vector<Source> overlapping;
  for (Block& block : device->blocks) {
    if (overlap(block, own.chunk) && (own.chunk.released || !block.released))
      DUNLIN_TRY(add_chunks(own, block, overlapping));
  }
  for (const Source& other : device->mixed) {
    if (other.key() == own.key() || !overlap(other.chunk, own.chunk)) continue;
    DUNLIN_ASSIGN(const Digest* const ours, digest_of(own));
    DUNLIN_ASSIGN(const Digest* const theirs, digest_of(other));
    const auto is_shared = [theirs](const Extent& extent) {
      const auto same =
          std::ranges::lower_bound(theirs->extents, extent.series, {}, &Extent::series);
      return same != theirs->extents.end() && same->series == extent.series &&
             overlap(*same, extent);
    };
    if (std::ranges::any_of(ours->extents, is_shared)) overlapping.push_back(other);
  }
  std::ranges::reverse(overlapping);
  return overlapping;
}

// ---- merging readings ----

Result<bool> PointMerger::has_overlaps(const ChunkIndex::Chunk& chunk) {
  limit_caches();
  DUNLIN_ASSIGN(const std::vector<Source> overlapping, overlaps_of({chunk}));
  return !overlapping.empty();
}

Result<bool> PointMerger::merge(const ChunkIndex::Chunk& chunk, SegmentRows& rows) {
  limit_caches();
  if (rows.parts().empty()) return false;
  const Source own{chunk};
  if (own.has_one_series()) return merge(own, rows.repeats_times(), rows);
  DUNLIN_ASSIGN(const Digest* const digest, digest_of(own));
  return merge(own, digest->repeats, rows);
}

Result<bool> PointMerger::merge(std::int64_t segment, const Catalog::Log& log, Interval entries,
                                SegmentRows& rows) {
  limit_caches();
  Source own{{.log = &log,
              .id = segment,
              .time_min = ScanFilter::kHighest,
              .time_max = ScanFilter::kLowest},
             entries};
  DUNLIN_ASSIGN(const Digest* const digest, digest_of(own));
  for (const Extent& extent : digest->extents) {
    own.chunk.time_min = std::min(own.chunk.time_min, extent.time_min);
    own.chunk.time_max = std::max(own.chunk.time_max, extent.time_max);
  }
  return digest->extents.empty() ? false : merge(own, digest->repeats, rows);
}

void PointMerger::limit_caches() {
  constexpr std::size_t kCachedBytesMax = 4 << 20;
  if (cached_bytes_ <= kCachedBytesMax) return;
  digests_.clear();
  series_.clear();
  cached_bytes_ = 0;
}

Result<bool> PointMerger::merge(const Source& own, bool repeats, SegmentRows& rows) {
  DUNLIN_ASSIGN(const std::vector<Source> overlapping, overlaps_of(own));
  if (overlapping.empty() && !repeats) return false;
  const auto origin_of = [](const Source& source) {
    return Duplicates::Origin{source.chunk.log, source.chunk.definition, source.key(),
                              source.chunk.released};
  };
  SegmentRows whole, other;
  const auto compare_overlapping = [&](Duplicates& duplicates) -> Result<void> {
    for (const Source& neighbour : overlapping) {
      if (!duplicates.has_survivors()) break;
      DUNLIN_TRY(decode(neighbour, all_, other));
      duplicates.compare(other, origin_of(neighbour));
    }
    return {};
  };
  DUNLIN_TRY(decode(own, all_, whole));
  const Catalog::Log& log = *own.chunk.log;
  const bool corrects = std::ranges::any_of(
      whole.parts(), [](const auto& part) { return !part.columns->shape->steps.empty(); });
  std::optional<Error> failure;
  const auto generation = [&](const Write& write, const Catalog::Log& of, const Tags& tags) {
    const Result<std::size_t> found =
        corrector_.generation(of, *write.columns->shape, write.seq, write.time, tags);
    if (!found.ok()) failure = found.error();
    return found.ok() ? *found : 0;
  };
  const Duplicates::Separated separated = [&](const Write& ours, const Write& theirs,
                                              const Duplicates::Origin& from) {
    const Tags tags = written_tags(*theirs.columns, theirs.row);  // corrections may change ours
    return generation(ours, log, tags) != generation(theirs, *from.log, tags) ||
           is_withdrawn(ours, log) || is_withdrawn(theirs, *from.log);
  };
  const Duplicates::Separated replaces = [&](const Write& ours, const Write& theirs,
                                             const Duplicates::Origin& from) {
    return separated(ours, theirs, from) && !is_withdrawn(theirs, *from.log);
  };
  Duplicates together(whole, origin_of(own), corrects ? separated : nullptr);
  DUNLIN_TRY(compare_overlapping(together));
  if (corrects) DUNLIN_TRY(decode(own, all_, rows));
  together.apply(rows);
  if (!corrects) return false;

  Duplicates across(rows, origin_of(own), replaces, true);
  DUNLIN_TRY(corrector_.apply(log, rows));
  across.compare(whole, origin_of(own));
  DUNLIN_TRY(compare_overlapping(across));
  across.apply(rows);
  return failure ? Result<bool>(*failure) : true;
}

}  // namespace dunlin::query
