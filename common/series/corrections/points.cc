#include "common/series/corrections/points.h"

#include <bit>

#include "common/series/datum.h"

namespace dunlin::series {

namespace {

// Returns whether a correction has deleted an entry, as the undo of an import does. Its points
// replace no others.
bool is_withdrawn(const Catalog::Log& log, const Catalog::Shape& shape, Seq seq, UtcMicros time) {
  return std::ranges::any_of(shape.steps, [&](const Catalog::Step& step) {
    const Correction& each = *step.correction;
    const auto entries = each.entries.find(log.log);
    return entries != each.entries.end() && entries->second.contains(seq) &&
           each.action == Correction::Action::remove && each.tags.empty() &&
           each.condition.empty() && each.times().contains(time);
  });
}

// Converts a value for a field that may have another type.
SegmentRows::Value value_for(const Field& to, const Field& from, SegmentRows::Value value) {
  if (value.tag != CellTag::integer) return value;
  const std::uint8_t has = from.type == FieldType::decimal ? from.decimals : 0;
  const std::uint8_t needs = to.type == FieldType::decimal ? to.decimals : 0;
  std::int64_t scaled = value.number;
  bool fits = has <= needs;
  for (int digits = has; fits && digits < needs; ++digits)
    fits = !__builtin_mul_overflow(scaled, std::int64_t{10}, &scaled);
  if (fits) return {CellTag::integer, scaled};
  return {CellTag::real, std::bit_cast<std::int64_t>(decimal_value(value.number, has))};
}

constexpr auto kPointOf = [](const auto& write) {
  return std::tuple(write.time, write.nanos, write.series);
};

}  // namespace

WantedFields PointReplay::everything(const WantedFields& of_stream) {
  return {.stream = of_stream.stream, .entries = true, .table = of_stream.table, .rows = true};
}

PointReplay::PointReplay(Corrector& corrector, const Catalog::Log& log, SegmentRows& own,
                         const OnRewrite& on_rewrite)
    : corrector_(corrector), on_rewrite_(on_rewrite) {
  list(sources_.emplace_back(Source{&log, &own}), writes_);
  std::ranges::sort(writes_, {}, kPointOf);
  std::set<const Catalog::Stream*> streams;
  for (const SegmentRows::Part& part : own.parts()) streams.insert(part.columns->shape->stream);
  for (const Catalog::Stream* const stream : streams) {
    const bool has_periods = stream->name.starts_with('@');  // summaries reach beyond their times
    for (const Correction* const each : stream->corrections) {
      if (has_periods || needs(each->times())) corrections_.push_back(each);
    }
  }
  std::ranges::sort(corrections_);
  corrections_.erase(std::unique(corrections_.begin(), corrections_.end()), corrections_.end());
}

void PointReplay::list(Source& source, std::vector<Write>& out) {
  std::map<const SegmentRows::Columns*, std::vector<std::uint64_t>> hashes;
  for (const SegmentRows::Part& part : source.rows->parts()) {
    const SegmentRows::Columns& columns = *part.columns;
    if (part.seq > source.log->last) continue;
    std::vector<std::uint64_t>& series = hashes[&columns];
    if (series.empty()) series = columns.series_hashes(columns.shape->stream->name, false);
    for (std::size_t row = part.begin; row < part.end; ++row) {
      const std::optional<UtcMicros> time = part.time(row);
      out.push_back({time.value_or(0), columns.nanos(row),
                     time && columns.is_point(row) ? series[row] : 0, &source, &columns, row});
    }
  }
}

bool PointReplay::needs(TimeSpan times) const {
  const auto first = std::ranges::lower_bound(writes_, times.first, {}, &Write::time);
  return replaced_ < writes_.size() && first != writes_.end() && first->time <= times.last;
}

// The tracks of one epoch grow at the same time, so only the clocks order their entries. The
// same holds for entries that a repair has moved.
bool PointReplay::is_earlier(const Write& a, const Write& b) {
  const Catalog::Log *const x = a.source->log, *const y = b.source->log;
  const auto clock = [this](const Write& write) {
    const Result<UtcMicros> found = corrector_.clock_of(*write.source->log, write.seq());
    if (!found.ok()) failure_ = found.error();
    return found.ok() ? *found : 0;
  };
  const auto moved = [this](const Write& write) -> std::optional<Hlc> {
    const auto found = corrector_.moved(*write.source->log, {write.seq(), write.seq()});
    if (!found.ok()) failure_ = found.error();
    if (!found.ok() || found->empty()) return std::nullopt;
    return found->front().second;
  };
  if (x->log.node == y->log.node) {
    const std::optional<Hlc> of_a = moved(a), of_b = moved(b);
    if (of_a && of_b && *of_a != *of_b) return *of_a < *of_b;
    if (of_a && !of_b) return micros_of(*of_a) < clock(b);
    if (of_b && !of_a) return clock(a) <= micros_of(*of_b);
  }
  if (x == y) {
    return std::tie(a.columns->entries[a.row], a.columns->numbers[a.row],
                    a.columns->shape->written) < std::tie(b.columns->entries[b.row],
                                                          b.columns->numbers[b.row],
                                                          b.columns->shape->written);
  }
  if (x->log.epoch != y->log.epoch || x->log.node != y->log.node)
    return std::pair(x->began, x) < std::pair(y->began, y);
  return std::pair(clock(a), x) < std::pair(clock(b), y);
}

// Returns a number for the name of each field, or -1 for a tag and for the nanoseconds.
const std::vector<int>& PointReplay::names_of(const SegmentRows::Columns& columns) {
  const Catalog::Shape& shape = *columns.shape;
  const std::size_t count = std::min(columns.fields.size(), shape.fields.size());
  std::vector<int>& names = names_of_[{&shape, count}];
  for (std::size_t i = names.size(); i < count; ++i) {
    const bool is_value =
        shape.fields[i].type != FieldType::tag && static_cast<int>(i) != shape.nanos_field;
    names.push_back(is_value ? names_.try_emplace(shape.key_of(i), names_.size()).first->second
                             : -1);
  }
  return names;
}

int PointReplay::place_in(const Write& write, int name) {
  const std::vector<int>& names = names_of(*write.columns);
  const auto found = std::ranges::find(names, name);
  return found == names.end() ? -1 : static_cast<int>(found - names.begin());
}

// Without corrections, most duplicates cannot change an own write. So the memory stays bounded,
// however often a client has sent the same points.
bool PointReplay::matters(const Write& other, Write& own) {
  if (!corrections_.empty()) return true;
  if (own.gone) return false;
  const bool later = is_earlier(own, other);
  bool fills = false, replaces_all = later;
  const std::vector<int>& names = names_of(*own.columns);
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (names[i] < 0 || (!later && own.has(i))) continue;
    const int place = place_in(other, names[i]);
    replaces_all = replaces_all && place >= 0;
    fills = fills || (place >= 0 && other.has(static_cast<std::size_t>(place)));
  }
  own.gone = replaces_all;
  replaced_ += own.gone ? 1 : 0;
  // Each schema has a say in heirs_among().
  return later || fills || other.columns->shape != own.columns->shape ||
         other.source->log->log.node != own.source->log->log.node;
}

Result<void> PointReplay::add(const Catalog::Log& log, SegmentRows& neighbour) {
  Source source{&log, &neighbour};
  std::vector<Write> others;
  list(source, others);
  std::map<const SegmentRows::Columns*, std::vector<std::pair<std::size_t, UtcMicros>>> taken;
  for (const Write& other : others) {
    if (other.series == 0) continue;
    const bool may_join = other.columns->shape->stream->joins && !corrections_.empty();
    const auto equal = [&](auto key) {
      return std::span<Write>(std::ranges::lower_bound(writes_, key(other), {}, key),
                              std::ranges::upper_bound(writes_, key(other), {}, key));
    };
    const std::span<Write> same = may_join ? equal(std::mem_fn(&Write::time)) : equal(kPointOf);
    // Segments may overlap each other and chunks.
    const auto is_itself = [&](const Write& own) {
      return own.source->log == &log && !is_earlier(own, other) && !is_earlier(other, own);
    };
    if (std::ranges::any_of(same, is_itself)) continue;
    bool wanted = false;
    for (Write& own : same) wanted = matters(other, own) || wanted;
    if (wanted) taken[other.columns].emplace_back(other.row, other.time);
  }
  for (const auto& [columns, rows] : taken) {
    copies_.emplace_back().assign(*columns, rows);
    sources_.push_back({&log, &copies_.back()});
  }
  return failure_ ? Result<void>(*failure_) : Result<void>();
}

// Learns which writes a correction has deleted, and which series the others have now.
void PointReplay::refresh(bool purged) {
  std::vector<Write> present;
  for (Source& source : sources_) list(source, present);
  std::map<const SegmentRows::Columns*, std::vector<const Write*>> by_row;
  for (const Write& each : present) {
    std::vector<const Write*>& rows = by_row[each.columns];
    rows.resize(each.columns->rows);
    rows[each.row] = &each;
  }
  for (Write& write : writes_) {
    if (write.gone) continue;
    const std::vector<const Write*>& rows = by_row[write.columns];
    write.gone = rows.empty() || rows[write.row] == nullptr;
    write.purged = write.gone && purged;
    if (!write.gone) write.series = rows[write.row]->series;
  }
}

// Returns whether a schema has the fields of another in suitable types, and further ones.
bool PointReplay::can_hold(const Write& wide, const Write& narrow) {
  const Catalog::Shape &to = *wide.columns->shape, &from = *narrow.columns->shape;
  const std::vector<int>& names = names_of(*narrow.columns);
  const auto is_value = [](int name) { return name >= 0; };
  if (wide.source->log->log.node != narrow.source->log->log.node || to.written != from.written ||
      std::ranges::count_if(names_of(*wide.columns), is_value) <=
          std::ranges::count_if(names, is_value))
    return false;
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (names[i] < 0) continue;
    const int place = place_in(wide, names[i]);
    if (place < 0) return false;
    const FieldType has = to.fields[static_cast<std::size_t>(place)].type,
                    needs = from.fields[i].type;
    if (has > FieldType::decimal && has != needs) return false;
  }
  return true;
}

// Returns the writes of a point that may keep values. Both lists have the latest first. Only the
// schemas decide, so that each segment and chunk comes to the same result.
std::vector<PointReplay::Write*> PointReplay::heirs_among(std::span<Write* const> writes) {
  constexpr std::size_t kSchemasMax = 16;
  std::vector<Write*> latest;  // of each node and schema
  for (Write* const write : writes) {
    const auto is_alike = [write](const Write* other) {
      return other->columns->shape == write->columns->shape &&
             other->source->log->log.node == write->source->log->log.node;
    };
    if (std::ranges::none_of(latest, is_alike)) latest.push_back(write);
    if (latest.size() > kSchemasMax) return {writes.begin(), writes.end()};
  }
  if (latest.size() == 1) return latest;
  std::vector<Write*> heirs;
  for (auto at = latest.begin(); at != latest.end(); ++at) {
    const auto replaces = [&](const Write* later) {
      return std::ranges::all_of(names_of(*(*at)->columns),
                                 [&](int name) { return name < 0 || place_in(*later, name) >= 0; });
    };
    const auto holds = [&](const Write* earlier) { return can_hold(*earlier, **at); };
    if (std::none_of(latest.begin(), at, replaces) && std::none_of(at + 1, latest.end(), holds))
      heirs.push_back(*at);
  }
  return heirs;
}

// `writes` are those of one point, the latest first. A value moves to the latest heir whose schema
// has its field.
void PointReplay::merge_point(std::span<Write* const> writes, bool copy) {
  struct Holder {
    Write* write = nullptr;
    std::size_t field = 0;
    bool filled = false;
    Value last = {};  // only for `on_rewrite_`
  };
  const std::vector<Write*> heirs = heirs_among(writes);
  Write* const first = heirs.front();
  std::vector<Holder> holders;
  const auto offer_fields = [&](Write* write) {
    const std::vector<int>& names = names_of(*write->columns);
    holders.resize(names_.size());
    for (std::size_t i = 0; i < names.size(); ++i) {
      if (names[i] >= 0 && holders[static_cast<std::size_t>(names[i])].write == nullptr)
        holders[static_cast<std::size_t>(names[i])] = {write, i};
    }
  };
  std::ranges::for_each(heirs, offer_fields);
  for (Write* const write : writes) {
    offer_fields(write);  // a correction may have added columns to only some writes of a schema
    Source& source = *write->source;
    write->change = source.changes.size();
    source.changes.push_back({source.rows->index_of(*write->columns), write->row, false, {}});
    write->gone = write != first;
    write->heir = write->gone ? first : nullptr;
  }
  const auto change_of = [](const Write* write) -> SegmentRows::Change& {
    return write->source->changes[write->change];
  };
  for (Write* const write : writes) {
    const std::vector<int>& names = names_of(*write->columns);
    for (std::size_t i = 0; i < names.size(); ++i) {
      if (names[i] < 0 || !write->has(i)) continue;
      Holder& holder = holders[static_cast<std::size_t>(names[i])];
      const bool wins = !std::exchange(holder.filled, true);
      if (on_rewrite_) {
        const Catalog::Shape& shape = *write->columns->shape;
        const Catalog::Log& log = *write->source->log;
        Value value = stored_value(write->columns->fields[i], write->row, shape.fields[i]);
        if (wins) {
          holder.last = std::move(value);
        } else {
          on_rewrite_({shape.stream->name, log.name, log.log, write->seq(), value != holder.last,
                       log.names});
        }
      }
      if (holder.write == write) continue;
      if (copy && wins) {
        write->gone = false;
      } else {
        change_of(write).values.emplace_back(i, SegmentRows::Value());
      }
      if (!wins) continue;
      change_of(holder.write)
          .values.emplace_back(
              holder.field,
              value_for(holder.write->columns->shape->fields[holder.field],
                        write->columns->shape->fields[i], write->columns->value(i, write->row)));
    }
  }
  for (const Holder& holder : holders) {
    if (!holder.filled) continue;
    holder.write->gone = false;
    if (holder.write != first &&
        holder.write->source->log->log.node == first->source->log->log.node &&
        holder.write->columns->shape->written == first->columns->shape->written)
      split_ = first->columns->shape->stream;
  }
  for (const Write* const write : writes) change_of(write).drop = write->gone;
}

// Merges the duplicates that were written before a correction, or all.
Result<void> PointReplay::merge(const Correction* before, bool copy) {
  const TimeSpan times = before != nullptr ? before->times() : kAllTimes;
  std::vector<Write*> same_time, point;
  auto next = std::ranges::lower_bound(writes_, times.first, {}, &Write::time);
  while (next != writes_.end() && next->time <= times.last) {
    same_time.clear();
    for (const UtcMicros time = next->time; next != writes_.end() && next->time == time; ++next) {
      if (!next->gone && next->series != 0) same_time.push_back(&*next);
    }
    std::ranges::sort(same_time, {}, [](const Write* each) { return kPointOf(*each); });
    for (auto begin = same_time.begin(), end = begin; begin != same_time.end(); begin = end) {
      while (end != same_time.end() && kPointOf(**end) == kPointOf(**begin)) ++end;
      if (end - begin < 2) continue;
      point.clear();
      for (Write* const each : std::span(begin, end)) {
        const Catalog::Log& log = *each->source->log;
        const Catalog::Shape& shape = *each->columns->shape;
        if (is_withdrawn(log, shape, each->seq(), each->time)) continue;
        DUNLIN_ASSIGN(
            const bool covered,
            before == nullptr ? true : corrector_.covers(*before, log, shape, each->seq()));
        if (covered) point.push_back(each);
      }
      std::ranges::stable_sort(point, [this](auto* a, auto* b) { return is_earlier(*b, *a); });
      if (point.size() > 1) merge_point(point, copy);
    }
  }
  for (Source& source : sources_) source.rows->change(std::exchange(source.changes, {}));
  return failure_ ? Result<void>(*failure_) : Result<void>();
}

Result<std::vector<std::size_t>> PointReplay::run(bool copy) {
  for (Write& own : writes_) own.gone = false;
  for (std::size_t i = 1; i < sources_.size(); ++i) list(sources_[i], writes_);
  std::ranges::stable_sort(writes_, {}, &Write::time);
  for (const Correction* const correction : corrections_) {
    if (!correction->is_standing()) DUNLIN_TRY(merge(correction, false));
    bool changed = false;
    for (const Source& source : sources_) {
      const std::size_t known = source.rows->changes();
      DUNLIN_TRY(corrector_.apply(*source.log, *source.rows, correction));
      changed = changed || source.rows->changes() > known;
    }
    if (changed) refresh(correction->purged);
  }
  DUNLIN_TRY(merge(nullptr, copy));
  std::vector<std::size_t> purged;
  for (const Write& write : writes_) {
    const Write* last = &write;
    while (last->gone && !last->purged && last->heir != nullptr) last = last->heir;
    if (last->purged && write.source == &sources_.front()) purged.push_back(write.row);
  }
  return purged;
}

}  // namespace dunlin::series
