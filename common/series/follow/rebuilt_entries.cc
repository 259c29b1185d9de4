#include "common/series/follow/rebuilt_entries.h"

#include "common/storage/row_values.h"

namespace dunlin::series {

namespace {

using storage::EntryRange;

Seq last_entry_of(const EntryRange& range) {
  return range.entries.last;
}

Seq entry_of(const SegmentRows::Picked& reading) {
  return storage::loaded(reading.rows->entries[reading.row]);
}

bool share_entries(Interval a, Interval b) {
  return a.first <= b.last && b.first <= a.last;
}

// Calls `take` for each chunk that may have readings of some ranges, until it returns false.
template <typename Take>
Result<void> for_each_chunk_of(const storage::History& history, const LogId& log,
                               std::span<const EntryRange> ranges, const Take& take) {
  IntervalSet entries;
  TimeSpan times;
  for (const EntryRange& range : ranges) {
    entries.insert(range.entries);
    times.extend(range.times);
  }
  bool wanted = true;
  const auto of_series = [&](const storage::SeriesInfo& series) -> Result<void> {
    const bool untimed = series.key.tags == storage::SeriesKey::kUntimed;
    storage::History::Page page{series.id, series.span_max, untimed ? kAllTimes : times, false,
                                256};
    for (bool more = !page.times.empty(); more && wanted;) {
      DUNLIN_ASSIGN(const std::vector<storage::ChunkInfo> chunks, history.next(page));
      for (const storage::ChunkInfo& chunk : chunks) {
        if (wanted && chunk.log == log && chunk.has_readings() &&
            entries.intersects(chunk.entries)) {
          DUNLIN_ASSIGN(wanted, take(series, chunk));
        }
      }
      more = std::ssize(chunks) == page.limit;
    }
    return {};
  };
  return history.for_each<storage::SeriesInfo>(
      of_series, "SELECT record FROM history_series WHERE node = ?1", log.node.bytes);
}

// Returns the gaps that may concern a log. Those of one stream and reason become one.
Result<std::vector<storage::Gap>> gaps_of_log(const storage::History& history, const LogId& log) {
  DUNLIN_ASSIGN(const std::vector<storage::Gap> all, history.gaps_of_author(log.node));
  std::map<std::tuple<std::string, storage::Gap::Reason, Interval>, storage::Gap> joined;
  for (storage::Gap gap : all) {
    if (gap.log.value_or(log) != log) continue;
    if (gap.times.last == kAllTimes.first) gap.times = kAllTimes;  // the readings had no time
    joined.try_emplace({gap.series.stream, gap.reason, gap.log ? gap.entries : Interval()}, gap)
        .first->second.times.extend(gap.times);
  }
  std::vector<storage::Gap> out;
  for (auto& [key, gap] : joined) out.push_back(std::move(gap));
  return out;
}

// Returns how many readings the chunks have of each range.
Result<std::vector<std::uint64_t>> count_by_range(const storage::History& history, const LogId& log,
                                                  std::span<const EntryRange> ranges) {
  std::vector<std::uint64_t> counts(ranges.size());
  const auto add = [&](Interval entries, std::uint64_t readings) {
    const auto range = std::ranges::lower_bound(ranges, entries.last, {}, last_entry_of);
    if (range == ranges.end() || entries.first < range->entries.first) return false;
    counts[static_cast<std::size_t>(range - ranges.begin())] += readings;
    return true;
  };
  IntColumn entries;
  const auto take = [&](const auto&, const storage::ChunkInfo& chunk) -> Result<bool> {
    if (add(chunk.entries, chunk.readings)) return true;
    const Result<storage::ChunkRecord> record = history.record(chunk);
    if (!record.ok() && record.error().code == Errc::corrupt) return true;
    if (!record.ok()) return record.error();
    DUNLIN_ASSIGN(ChunkReader reader, ChunkReader::open(record->body));
    DUNLIN_TRY(reader.skip());
    DUNLIN_TRY(reader.integers(entries));
    for (const std::int64_t seq : entries) add({storage::loaded(seq), storage::loaded(seq)}, 1);
    return true;
  };
  DUNLIN_TRY(for_each_chunk_of(history, log, ranges, take));
  return counts;
}

}  // namespace

std::optional<Hlc> clock_in(const storage::EntryClocks& clocks, Seq seq) {
  const auto after = std::ranges::upper_bound(clocks, seq, {}, &std::pair<Seq, Hlc>::first);
  return after == clocks.begin() ? std::nullopt : std::optional(after[-1].second);
}

// A gap of retention names only times, and readings of these times may come later. So the number of
// readings decides whether a range has lost any.
Result<std::vector<IncompleteEntries>> find_incomplete(const storage::History& history,
                                                       const FollowedLog& log,
                                                       const IntervalSet& entries) {
  std::vector<IncompleteEntries> out;
  DUNLIN_ASSIGN(const std::vector<storage::Gap> gaps, gaps_of_log(history, log.log));
  if (gaps.empty()) return out;
  const auto may_lack = [&gaps](const EntryRange& range) {
    Lack lack;
    for (const storage::Gap& gap : gaps) {
      if (gap.log
              ? !share_entries(gap.entries, range.entries)
              : range.readings == 0 || (gap.times != kAllTimes && !gap.times.overlaps(range.times)))
        continue;
      lack.streams.insert(gap.series.stream);
      lack.may_return = lack.may_return || gap.log;
    }
    return lack;
  };
  DUNLIN_ASSIGN(std::vector<EntryRange> ranges,
                history.ranges(log.id, {*entries.first(), *entries.last()}));
  std::erase_if(ranges, [&](const EntryRange& range) {
    return !entries.intersects(range.entries) || may_lack(range).streams.empty();
  });
  if (ranges.empty()) return out;
  DUNLIN_ASSIGN(const auto counts, count_by_range(history, log.log, ranges));
  for (std::size_t i = 0; i < ranges.size(); ++i) {
    if (counts[i] == ranges[i].readings && counts[i] > 0) continue;
    Lack lack = may_lack(ranges[i]);
    if (out.empty() || out.back().lack != lack) out.push_back({{}, std::move(lack)});
    out.back().entries.insert(ranges[i].entries);
  }
  const IntervalSet others = entries.complement({1, kSeqMax});
  for (IncompleteEntries& each : out) each.entries.erase(others);
  return out;
}

std::size_t RebuiltEntries::add(const ChunkRows& chunk) {
  ChunkRows& to = rows_.try_emplace(chunk.shape, chunk.shape).first->second;
  std::vector<std::int64_t> texts(chunk.texts.size(), -1);
  std::size_t bytes = 0;
  for (std::size_t row = 0; row < chunk.times.size(); ++row) {
    if (!entries_.contains(storage::loaded(chunk.entries[row]))) continue;
    order_.push_back({&to, to.times.size()});
    to.times.push_back(chunk.times[row]);
    to.entries.push_back(chunk.entries[row]);
    to.ranks.push_back(chunk.ranks[row]);
    bytes += 40 + 9 * chunk.columns.size();
    for (std::size_t i = 0; i < chunk.columns.size(); ++i) {
      std::int64_t& value = to.columns[i].values.emplace_back(chunk.columns[i].values[row]);
      if (to.columns[i].tags.emplace_back(chunk.columns[i].tags[row]) != CellTag::text) continue;
      const auto text = static_cast<std::size_t>(value);
      if (texts[text] < 0) {
        texts[text] = std::ssize(to.texts);
        bytes += sizeof(std::string) + to.texts.emplace_back(chunk.texts[text]).size();
      }
      value = texts[text];
    }
  }
  return bytes;
}

Result<bool> RebuiltEntries::read_chunks(const storage::History& history, const FollowedLog& log,
                                         std::size_t bytes_max) {
  std::size_t bytes = 0;
  const auto take = [&](const storage::SeriesInfo& series,
                        const storage::ChunkInfo& chunk) -> Result<bool> {
    if (!entries_.intersects(chunk.entries)) return true;
    const Result<storage::ChunkRecord> record = history.record(chunk);
    if (!record.ok() && record.error().code != Errc::corrupt) return record.error();
    if (!record.ok()) {
      incomplete_.push_back({{}, {{series.key.stream}, true}});
      incomplete_.back().entries.insert(chunk.entries);
      return true;
    }
    DUNLIN_ASSIGN(const ChunkRows rows, ChunkRows::decode(record->body));
    return (bytes += add(rows)) <= bytes_max;
  };
  DUNLIN_TRY(for_each_chunk_of(history, log.log, ranges_, take));
  return bytes <= bytes_max;
}

Result<std::shared_ptr<const RebuiltEntries>> RebuiltEntries::load(const storage::History& history,
                                                                   const FollowedLog& log,
                                                                   IntervalSet wanted,
                                                                   std::size_t bytes_max) {
  constexpr std::size_t kUsualReadingBytes = 80;
  std::vector<EntryRange> ranges;
  Seq end = 0;
  const IntervalSet others = wanted.complement({1, kSeqMax});
  for (std::uint64_t room = bytes_max / kUsualReadingBytes + 1; room > 0 && end < *wanted.last();) {
    const Seq seq = others.first_absent(end + 1);
    DUNLIN_ASSIGN(const std::vector<EntryRange> found, history.ranges(log.id, {seq, seq}));
    if (found.empty() || found[0].entries.last < seq)
      return {Errc::corrupt, "the history lacks a range of the log " + log.log.to_string()};
    const EntryRange& range = ranges.emplace_back(found[0]);
    const std::uint64_t each = std::max<std::uint64_t>(range.readings / range.entries.size(), 1);
    end =
        range.readings == 0 ? range.entries.last : std::min(range.entries.last, seq + room / each);
    room -= std::min(room, 1 + each * (end - seq + 1));
  }
  for (;; end = *wanted.first() + (end - *wanted.first()) / 2) {
    if (end < kSeqMax) wanted.erase(Interval{end + 1, kSeqMax});
    std::erase_if(ranges, [end](const EntryRange& range) { return range.entries.first > end; });
    const auto out = std::make_shared<RebuiltEntries>();
    out->log_ = log.id;
    out->entries_ = wanted;
    out->ranges_ = ranges;
    DUNLIN_ASSIGN(const bool fits,
                  out->read_chunks(history, log, wanted.count() > 1 ? bytes_max : SIZE_MAX));
    if (!fits) continue;
    std::ranges::stable_sort(out->order_, {}, [](const SegmentRows::Picked& each) {
      const ChunkRows& rows = *each.rows;
      return std::tie(rows.entries[each.row], rows.shape, rows.times[each.row],
                      rows.ranks[each.row]);
    });
    for (const EntryRange& range : ranges) {
      DUNLIN_ASSIGN(const storage::EntryClocks clocks, history.clocks(log.id, range));
      for (const auto& [seq, clock] : clocks) {
        if (seq <= range.entries.last)
          out->clocks_.emplace_back(std::max(seq, range.entries.first), clock);
      }
    }
    DUNLIN_ASSIGN(const auto incomplete, find_incomplete(history, log, wanted));
    out->incomplete_.insert(out->incomplete_.end(), incomplete.begin(), incomplete.end());
    return {std::shared_ptr<const RebuiltEntries>(out)};
  }
}

std::span<const SegmentRows::Picked> RebuiltEntries::readings(Interval entries) const {
  return {std::ranges::lower_bound(order_, entries.first, {}, entry_of),
          std::ranges::upper_bound(order_, entries.last, {}, entry_of)};
}

FollowedSegment RebuiltEntries::segment(Interval within) const {
  constexpr std::size_t kBytesMax = 256 << 10;
  const EntryRange& range = *std::ranges::lower_bound(ranges_, within.first, {}, last_entry_of);
  within.last =
      std::min({within.last, range.entries.last, entries_.first_absent(within.first) - 1});
  std::size_t bytes = 0;
  for (const SegmentRows::Picked& each : readings(within)) {
    // Retention takes the oldest entries whole. They go apart, so that nobody claims to have them.
    if (bytes == 0 && entry_of(each) > within.first) {
      within.last = entry_of(each) - 1;
      break;
    }
    bytes += 16 * (1 + each.rows->columns.size());
    for (const ChunkRows::Column& column : each.rows->columns) {
      if (column.tags[each.row] == CellTag::text)
        bytes += each.rows->texts[static_cast<std::size_t>(column.values[each.row])].size();
    }
    if (bytes < kBytesMax) continue;
    within.last = entry_of(each);
    break;
  }
  FollowedSegment out{.interval = within,
                      .readings = readings(within).size(),
                      .rebuilt = shared_from_this(),
                      .times = range.times,
                      .continues = within.last < *entries_.last()};
  out.fresh.insert(within);
  for (const auto& [entries, lack] : incomplete_) {
    if (!entries.intersects(within)) continue;
    out.lack.streams.insert(lack.streams.begin(), lack.streams.end());
    out.lack.may_return = out.lack.may_return || lack.may_return;
  }
  return out;
}

std::vector<Entry> RebuiltEntries::entries(Interval entries) const {
  std::vector<Entry> out;
  const ChunkRows* last = nullptr;
  for (const SegmentRows::Picked& each : readings(entries)) {
    const ChunkRows& rows = *each.rows;
    if (const Seq seq = entry_of(each); out.empty() || out.back().seq != seq)
      out.push_back({seq, clock_in(clocks_, seq).value_or(Hlc()), {}});
    std::vector<Op>& ops = out.back().ops;
    if (std::exchange(last, &rows) != &rows || ops.empty()) {
      ops.emplace_back(Samples{rows.shape.stream, rows.shape.boot, rows.times[each.row],
                               Rows(rows.columns.size())});
    }
    rows.copy_row(each.row, std::get<Samples>(ops.back()).rows);
  }
  return out;
}

}  // namespace dunlin::series
