#include "common/series/scan/archive_scan.h"

#include <cmath>
#include <numeric>

#include "common/base/time/wall_clock.h"
#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

// Compares the node's readings with those of the archives, for each series, field and bucket. Where
// an archive has more, it delivers the difference. So nothing counts twice, and the cursor reads
// the node's own readings as always.
class ArchiveScan {
 public:
  ArchiveScan(SeriesSet& set, const SeriesCursor::Hints& hints, std::vector<Archive> archives);
  Result<void> read(TimeSpan times);
  const std::string& failure() const { return failure_; }  // of some archive, or empty
  // Makes read() keep what it finds until release().
  void hold_back() { held_.emplace(); }
  Result<void> release();
  // Returns whether some archive has delivered all readings that a gap may stand for.
  Result<bool> fills(const ChunkIndex::FoundGap& found);

 private:
  struct Key {
    std::string_view node;
    std::string tags;
    std::size_t field;
    UtcMicros bucket;
    auto operator<=>(const Key&) const = default;
  };
  struct Share {
    const Catalog::Log* log = nullptr;
    UtcMicros time = kAllTimes.last;
    Totals totals = {}, own = {};
  };
  using Shares = std::map<Key, Share>;
  struct Source {
    Archive archive;
    std::map<LogId, IntervalSet> whole = {};
    std::set<std::string_view> nodes = {};  // that it has lines of
    bool failed = false;
  };

  const Catalog::Log& log_of(const Archive::Line& line);
  void take_fuller(Source& source, const std::vector<Archive::Line>& lines, Shares& fullest);
  Result<void> count_own(TimeSpan times, Shares& shares);
  Result<void> deliver(const Key& key, const Share& share);
  Result<void> deliver(const Rollup& rollup);
  Result<const std::vector<TimeSpan>*> lacking(const Source& source, const NodeId& node);

  SeriesSet& set_;
  Snapshot& context_;
  const SeriesCursor::Hints& hints_;
  std::vector<Source> sources_;
  Archive::Question question_;
  std::map<std::pair<const Source*, NodeId>, std::vector<TimeSpan>> lacking_;
  std::optional<std::vector<Rollup>> held_;
  int splits_left_ = 32;
  std::string failure_;
};

ArchiveScan::ArchiveScan(SeriesSet& set, const SeriesCursor::Hints& hints,
                         std::vector<Archive> archives)
    : set_(set), context_(set.context()), hints_(hints) {
  const Selector& selector = set.selector();
  question_ = {.stream = set.fields().stream->declared,
               .where = selector.where,
               .bucket = hints.buckets->step};
  std::set<std::string> fields, tags, nodes;
  for (std::size_t i = 0; i < set.width(); ++i) fields.insert(set.fields().column(i).declared);
  for (const Catalog::Column& column : set.fields().stream->columns) {
    if (column.is_tag) tags.insert(column.declared);
  }
  if (!selector.nodes.empty() || !selector.names.empty()) {
    // An archive knows the authors, and not which board has replaced which.
    for (const ChunkIndex::Log& each : set.index().logs())
      nodes.insert(each.log->log.node.to_string());
    if (nodes.empty() && selector.names.empty())
      nodes.insert(selector.nodes.begin(), selector.nodes.end());
    if (nodes.empty()) return;
  }
  if (std::ranges::any_of(selector.where, [](const auto& each) { return each.values.empty(); }))
    return;
  question_.fields.assign(fields.begin(), fields.end());
  question_.tags.assign(tags.begin(), tags.end());
  question_.nodes.assign(nodes.begin(), nodes.end());
  for (Archive& each : archives) sources_.push_back({std::move(each)});
}

const Catalog::Log& ArchiveScan::log_of(const Archive::Line& line) {
  if (const Result<NodeId> node = NodeId::from_string(line.node); node.ok()) {
    if (const auto logs = context_.catalog->logs_of(*node); !logs.empty()) return logs.front();
  }
  const auto [known, fresh] = context_.archived_devices.try_emplace(line.node);
  if (fresh) std::tie(known->second.node, known->second.name) = std::tie(line.node, line.name);
  return known->second;
}

void ArchiveScan::take_fuller(Source& source, const std::vector<Archive::Line>& lines,
                              Shares& fullest) {
  Shares shares;
  for (const Archive::Line& line : lines) {
    const Catalog::Log& log = log_of(line);
    source.nodes.insert(log.node);
    Totals totals{line.count, line.count, line.min, line.max};
    totals.sum.add(line.sum);
    const UtcMicros time = std::clamp(line.time, question_.time_min, question_.time_max);
    for (std::size_t i = 0; i < set_.width(); ++i) {
      if (set_.fields().column(i).declared != line.field) continue;
      Share& share = shares[{log.node, tags_json(line.tags), i, hints_.buckets->at(time).first}];
      share.log = &log;
      share.time = std::min(share.time, time);
      share.totals.add(totals);
    }
  }
  fullest.merge(shares);
  for (const auto& [key, share] : shares) {
    if (share.totals.count > fullest[key].totals.count) fullest[key] = share;
  }
}

Result<void> ArchiveScan::count_own(TimeSpan times, Shares& shares) {
  std::optional<SeriesCursor> own;
  Totals unused;
  const auto totals_of = [&](std::uint32_t id, std::size_t field, TimeSpan bucket) -> Totals& {
    const Series& series = own->series(id);
    const auto found = shares.find({series.log->node, series.tags, field, bucket.first});
    return found == shares.end() ? unused : found->second.own;
  };
  SeriesCursor::Hints hints = hints_;
  hints.joined = false;
  hints.accepts = [&](const Rollup& rollup) {
    return !times.overlaps(rollup.times) ||
           (times.contains(rollup.times) && hints_.accepts(rollup));
  };
  hints.early = [&](const Batch& batch) -> Result<void> {
    for (std::size_t begin = 0, end = 0; begin < batch.size(); begin = end) {
      const TimeSpan bucket = hints_.buckets->at(batch.times[begin]);
      const std::uint32_t id = batch.series_at(begin);
      end = begin + 1;
      while (end < batch.size() && batch.series_at(end) == id && bucket.contains(batch.times[end]))
        ++end;
      for (std::size_t i = 0; i < set_.width(); ++i)
        batch.fields[i].add_to(totals_of(id, i, bucket), begin, end);
    }
    for (const Rollup& each : batch.rollups) {
      const TimeSpan bucket = hints_.buckets->at(std::max(each.time(), times.first));
      totals_of(batch.series, each.field, bucket).add(each.totals);
    }
    return {};
  };
  Selector selector = set_.selector();
  selector.time_min = times.first;
  selector.time_max = times.last;
  selector.nanos_min = Selector().nanos_min;
  selector.nanos_max = Selector().nanos_max;
  // The outer cursor gives the warnings.
  Snapshot local;
  local.db = context_.db;
  local.catalog = context_.catalog;
  local.expired = context_.expired;
  const Result<void> done = own.emplace(local, selector, set_.fields(), hints).read_all();
  own.reset();
  return done;
}

Result<void> ArchiveScan::deliver(const Key& key, const Share& share) {
  if (share.totals.numbers <= share.own.numbers) return {};
  DUNLIN_ASSIGN(const Series* const series, set_.find(*share.log, key.tags));
  if (series == nullptr) return {};
  const std::uint64_t count = share.totals.numbers - share.own.numbers;
  Rollup rollup{
      .field = key.field, .times = {share.time, share.time}, .from = {share.log, 0, series->id}};
  rollup.totals = {count, count, share.totals.min, share.totals.max};
  const double sum = share.totals.sum.value() - share.own.sum.value();
  if (std::abs(sum) < 0x1p53 && sum == std::trunc(sum)) {
    rollup.totals.sum.add(static_cast<std::int64_t>(sum), 0);
  } else {
    rollup.totals.sum.add(sum);
  }
  if (!held_) return deliver(rollup);
  held_->push_back(rollup);
  return {};
}

Result<void> ArchiveScan::deliver(const Rollup& rollup) {
  Batch batch = set_.new_batch();
  batch.series = rollup.from.series;
  batch.rollups.push_back(rollup);
  return hints_.early(batch);
}

Result<void> ArchiveScan::release() {
  for (const Rollup& each : *held_) DUNLIN_TRY(deliver(each));
  return {};
}

Result<void> ArchiveScan::read(TimeSpan times) {
  DUNLIN_TRY(context_.check_time());
  question_.time_min = times.first;
  question_.time_max = times.last;
  Shares shares;
  for (Source& source : sources_) {
    if (source.failed) continue;
    Archive::Answer answer = source.archive.ask(question_);
    if (answer.cut) {
      // The node has rollups of whole hours, so those must stay in one part.
      const std::int64_t unit = hints_.expired ? kHourMicros : question_.bucket;
      const auto [low, high] = std::ranges::minmax(answer.lines, {}, &Archive::Line::time);
      const UtcMicros middle = std::midpoint(low.time, high.time) / unit * unit + unit;
      if (middle <= times.first || middle > times.last || --splits_left_ < 0)
        return {Errc::too_large, "the result has too many lines; select fewer series or times"};
      answer = {};
      shares.clear();
      DUNLIN_TRY(read({times.first, middle - 1}));
      return read({middle, times.last});
    }
    if (!answer.failure.empty()) {
      context_.read_set.warn(Warning::Code::incomplete, "Older readings may be missing, because",
                             answer.failure);
      source.failed = true;
      failure_ = answer.failure;
    }
    if (source.whole.empty()) source.whole = std::move(answer.whole);
    take_fuller(source, answer.lines, shares);
  }
  if (!shares.empty()) DUNLIN_TRY(count_own(times, shares));
  for (const auto& [key, share] : shares) DUNLIN_TRY(deliver(key, share));
  return {};
}

// Returns the times of a node's entries that an archive does not have whole.
Result<const std::vector<TimeSpan>*> ArchiveScan::lacking(const Source& source,
                                                          const NodeId& node) {
  const auto [known, fresh] = lacking_.try_emplace({&source, node});
  for (const Catalog::Log& log : context_.catalog->logs_of(node)) {
    if (!fresh || log.last == 0 || holds_tables(log.log.track) || !set_.index().find(log.id))
      continue;
    const auto whole = source.whole.find(log.log);
    const IntervalSet others =
        (whole == source.whole.end() ? IntervalSet() : whole->second).complement({1, log.last});
    DUNLIN_ASSIGN(storage::Statement select,
                  context_.db->cached("SELECT time_min, time_max FROM log_spans"
                                      " WHERE log = ?1 AND last >= ?2 AND first <= ?3"));
    for (const Interval& entries : others.intervals()) {
      select.with(log.id, entries.first, entries.last);
      DUNLIN_FOR_EACH_ROW(select) {
        known->second.push_back({select.integer(0), select.integer(1)});
      }
    }
  }
  return &std::as_const(known->second);
}

Result<bool> ArchiveScan::fills(const ChunkIndex::FoundGap& found) {
  const storage::Gap& gap = found.gap;
  const TimeSpan times = gap.times.intersection(set_.selector().range());
  for (const Source& source : sources_) {
    // An archive without any line may have a retention of its own.
    if (source.failed || found.log == nullptr || !source.nodes.contains(found.log->node)) continue;
    if (gap.log &&
        !(source.whole.contains(*gap.log) && source.whole.at(*gap.log).contains(gap.entries)))
      continue;
    DUNLIN_ASSIGN(const auto* const spans, lacking(source, gap.series.node));
    if (std::ranges::none_of(*spans, [times](TimeSpan each) { return each.overlaps(times); }))
      return true;
  }
  return false;
}

// Returns the times before the first readings reached the gateway.
Result<TimeSpan> times_before_history(storage::Connection& db) {
  DUNLIN_ASSIGN(const auto first,
                storage::History(db).select<storage::EntryRange>(
                    "SELECT record FROM history_ranges ORDER BY arrived LIMIT 1"));
  return TimeSpan{-kTimeLimit, first.empty() ? utc_now() : first[0].arrived_utc};
}

// Returns the times of the range for which archives may have more than the node.
TimeSpan times_to_ask(TimeSpan range, TimeSpan before, std::span<const ChunkIndex::FoundGap> gaps) {
  TimeSpan times;
  times.extend(before.intersection(range));
  for (const ChunkIndex::FoundGap& each : gaps) times.extend(each.gap.times.intersection(range));
  return times;
}

}  // namespace

Result<void> read_archives(SeriesSet& set, const SeriesCursor::Hints& given,
                           std::vector<ChunkIndex::FoundGap>& gaps) {
  Snapshot& context = set.context();
  if (context.archives == nullptr || set.width() == 0) return {};
  const std::string& stream = set.fields().stream->declared;
  Archives archives = *context.archives;
  std::erase_if(archives, [&stream](const Archive& each) { return !each.takes(stream); });
  if (archives.empty()) return {};
  const TimeSpan range = set.selector().range().intersection({-kTimeLimit, kTimeLimit});
  TimeSpan before;
  if (std::ranges::any_of(archives, [](const Archive& each) { return each.is_older(); })) {
    DUNLIN_ASSIGN(before, times_before_history(*context.db));
  }
  bool answered = given.buckets.has_value();
  for (std::size_t i = 0; i < set.width(); ++i) {
    if (set.fields().column(i).type == "TEXT" || set.fields().stored.contains(i)) answered = false;
  }
  // Where buckets cut hours, archives are more exact than rollups, but the two do not add up. So
  // archives answer only if they have all that the rollups have.
  SeriesCursor::Hints hints = given;
  const bool finer = hints.expired && hints.buckets && hints.buckets->step % kHourMicros != 0;
  std::vector<ChunkIndex::FoundGap> asked = gaps;
  if (finer) {
    set.index().use_rollups(hints.expired = false);
    DUNLIN_ASSIGN(asked, set.gaps(range));
    set.index().use_rollups(true);
  }
  if (!answered && !times_to_ask(range, before, gaps).empty()) {
    context.read_set.warn(
        Warning::Code::incomplete,
        "A sink may have older readings, but answers only count, mean, min, max and sum of the "
        "numbers in",
        stream);
  }
  const TimeSpan times = times_to_ask(range, before, asked);
  if (hints.buckets && !times.empty()) {
    ArchiveScan scan(set, hints, std::move(archives));
    if (finer) scan.hold_back();
    ReadSet unasked = context.read_set;
    DUNLIN_TRY(scan.read(hints.expired ? range.intersection(whole_hours(times)) : times));
    bool replaces = true;  // the rollups
    for (ChunkIndex::FoundGap& each : std::exchange(asked, {})) {
      DUNLIN_ASSIGN(const bool filled, answered ? scan.fills(each) : false);
      replaces = replaces && (filled || !each.gap.rolled_up);
      if (!filled) asked.push_back(std::move(each));
    }
    const bool used = !finer || replaces;
    if (used) gaps = std::move(asked);
    // Where the rollups leave no gap, the failure of an archive costs only resolution.
    if (!used && times_to_ask(range, before, gaps).empty()) {
      context.read_set = std::move(unasked);
      if (!scan.failure().empty())
        context.read_set.warn(Warning::Code::approximate, "Finer values may be missing, because",
                              scan.failure());
    }
    if (used && finer) {
      set.index().use_rollups(false);
      DUNLIN_TRY(scan.release());
    }
    answered = answered && used && scan.failure().empty();
  }
  if (!answered && before.overlaps(range))
    context.read_set.add_gap({.times = before, .reason = storage::Gap::Reason::missing}, stream,
                             "");
  return {};
}

}  // namespace dunlin::series
