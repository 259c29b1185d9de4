// Moves readings from the head into chunks.
#include "common/core/codec/segment_codec.h"
#include "common/core/codec/wrapping.h"
#include "common/storage/row_values.h"
#include "gateway/history/new_chunks.h"

namespace dunlin::gateway::history {

namespace {

using storage::loaded;
using storage::SeriesKey;

// The readings and clocks of a segment. The sorter has their cells.
struct SegmentColumns {
  Hash before = {};
  Seq first = 0;
  std::vector<Sorter::Columns> columns;
  // The batches with readings in the order of the log, each with the place of its columns.
  std::vector<std::pair<Sorter::Batch, std::size_t>> batches;
  std::vector<Hlc> clocks;  // of each entry
};

// A relative clock counts from the last time of its entry's first batch in UTC.
Result<void> read_clocks(ColumnReader& in, SegmentColumns& out) {
  DUNLIN_ASSIGN(ColumnReader::Clocks clocks, in.clocks());
  Seq anchored = 0;
  for (const auto& [batch, place] : out.batches) {
    if (clocks.mode != HlcMode::relative) break;
    if (batch.shape.boot || std::exchange(anchored, batch.seq) == batch.seq) continue;
    const std::int64_t time = out.columns[place].times[batch.end - 1];
    std::int64_t& millis = clocks.millis[static_cast<std::size_t>(batch.seq - out.first)];
    millis = wrapping_add(millis, time / 1000 - (time % 1000 < 0 ? 1 : 0));
  }
  for (std::size_t i = 0; i < clocks.millis.size(); ++i) {
    const std::uint64_t millis = to_unsigned(clocks.millis[i]);
    if (millis >> 48 != 0) return in.malformed("clock beyond 48 bits");
    out.clocks.push_back(Hlc::of(millis, static_cast<std::uint16_t>(clocks.counters[i])));
  }
  return {};
}

Result<SegmentColumns> read_segment(ByteView body, Sorter& sorter) {
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(body));
  DUNLIN_ASSIGN(const Bytes payload, payload_of(header));
  ColumnReader in(payload, static_cast<std::size_t>(header.last - header.first + 1));
  DUNLIN_ASSIGN(const std::vector<ColumnReader::Operation> operations, in.operations());
  SegmentColumns out{header.before, header.first, {}, {}, {}};
  std::vector<ColumnReader::SamplesColumns> common(in.shapes().size());
  CellColumn cells;
  sorter.clear_columns();
  for (std::size_t i = 0; i < common.size(); ++i) {
    DUNLIN_TRY(in.samples(i, common[i]));
    out.columns.push_back(sorter.begin_columns(std::move(common[i].times)));
    for (std::uint64_t field = 0; field < in.shapes()[i].fields && common[i].rows > 0; ++field) {
      DUNLIN_TRY(in.field(common[i].rows, cells));
      sorter.add_column(cells, common[i].rows);
    }
  }
  std::vector<std::size_t> batches_before(common.size()), rows_before(common.size());
  for (const ColumnReader::Operation& op : operations) {
    if (op.shape == ColumnReader::kRaw) continue;
    const ColumnShape& shape = in.shapes()[op.shape];
    const std::size_t nth = batches_before[op.shape]++, begin = rows_before[op.shape];
    rows_before[op.shape] += static_cast<std::size_t>(common[op.shape].counts[nth]);
    Sorter::Batch batch{
        {shape.stream, {}, shape.fields}, begin, rows_before[op.shape], header.first + op.entry};
    if (shape.has_boot) batch.shape.boot = to_unsigned(common[op.shape].boots[nth]);
    if (batch.end > batch.begin) out.batches.emplace_back(batch, op.shape);
  }
  DUNLIN_TRY(read_clocks(in, out));
  DUNLIN_TRY(in.end());
  return out;
}

bool is_defined(const Catalog::Log& log, const SegmentColumns& segment) {
  return std::ranges::all_of(segment.batches, [&log](const auto& each) {
    return log.definitions->contains(each.first.shape.stream);
  });
}

using Ranges = std::vector<std::pair<storage::EntryRange, storage::EntryClocks>>;

// Gives the sorter the entries of a segment that are not `covered`, and extends the ranges by them.
// `like` has what all ranges share.
void sort_segment(const SegmentColumns& segment, const IntervalSet& covered,
                  const storage::EntryRange& like, Sorter& sorter, Ranges& ranges) {
  // Followers rebuild the entries of a range, and retention judges them, together.
  constexpr std::size_t kRangeEntriesMax = 8192, kRangeReadingsMax = 125'000;
  auto batch = segment.batches.begin();
  for (std::size_t i = 0; i < segment.clocks.size(); ++i) {
    const Seq seq = segment.first + i;
    while (batch != segment.batches.end() && batch->first.seq < seq) ++batch;
    if (covered.contains(seq)) continue;
    if (ranges.empty() || ranges.back().first.entries.last + 1 != seq ||
        (i == 0 && (ranges.back().second.size() >= kRangeEntriesMax ||
                    ranges.back().first.readings >= kRangeReadingsMax))) {
      storage::EntryRange& added = ranges.emplace_back(like, storage::EntryClocks()).first;
      added.entries.first = seq;
      if (i == 0) added.before = segment.before;
    }
    auto& [current, clocks] = ranges.back();
    current.entries.last = seq;
    clocks.emplace_back(seq, segment.clocks[i]);
    for (; batch != segment.batches.end() && batch->first.seq == seq; ++batch) {
      current.times.extend(sorter.add(segment.columns[batch->second], batch->first));
      current.readings += batch->first.end - batch->first.begin;
    }
  }
}

// Gives the sorter the readings of a chunk, and returns their UTC.
Result<TimeSpan> sort_chunk(ByteView body, Sorter& sorter) {
  DUNLIN_ASSIGN(ChunkReader in, ChunkReader::open(body));
  IntColumn written, entries, ranks;
  DUNLIN_TRY(in.integers(written));
  DUNLIN_TRY(in.integers(entries));
  DUNLIN_TRY(in.ranks(entries, ranks));
  const Sorter::Columns columns = sorter.begin_columns(std::move(written));
  CellColumn cells;
  Bytes buffer;
  for (std::uint64_t field = 0; field < in.shape().fields; ++field) {
    DUNLIN_TRY(in.field(cells, buffer));
    sorter.add_column(cells, in.rows());
  }
  TimeSpan times;
  for (std::size_t row = 0; row < in.rows(); ++row)
    times.extend(sorter.add(columns, {in.shape(), row, row + 1, loaded(entries[row]), ranks[row]}));
  return times;
}

}  // namespace

Result<Appended> append_segments(Job& job, const Catalog::Log& log, const HeadRange& range) {
  DUNLIN_TRY(job.begin_with(log.log.node));
  DUNLIN_ASSIGN(storage::Coverage covered, job.history.coverage(log.id));
  DUNLIN_ASSIGN(storage::Statement select, job.db.cached(R"sql(
SELECT id, first, last, body FROM segments INDEXED BY segments_head
WHERE compacted = 0 AND log = ?1 AND (first, last) > (?2, ?3) AND id <= ?4
ORDER BY first, last LIMIT 1)sql"));
  const storage::EntryRange like{
      .log = log.log, .arrived = job.now.running, .arrived_utc = job.now.utc};
  Sorter sorter(log);
  Ranges ranges;
  Appended out;
  std::size_t bytes = 0, clock_bytes = 0;
  for (Interval at{range.from, 0};;) {
    DUNLIN_ASSIGN(const bool found,
                  select.with(log.id, at.first, at.last, range.arrived_by).step());
    if (!found) break;
    const std::int64_t id = select.integer(0);
    at = {loaded(select.integer(1)), loaded(select.integer(2))};
    const Bytes body(select.blob(3).begin(), select.blob(3).end());
    select.reset();  // an open statement blocks checkpoints
    if (sorter.is_full(clock_bytes) ||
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
    const Result<SegmentColumns> segment = read_segment(body, sorter);
    if (!segment.ok()) out.failure = segment.error();
    if (!segment.ok() || !is_defined(log, *segment)) continue;
    bytes += body.size();
    clock_bytes += segment->clocks.size() * sizeof(storage::EntryClocks::value_type);
    sort_segment(*segment, covered.entries, like, sorter, ranges);
    covered.entries.insert(at);
  }
  DUNLIN_ASSIGN(
      out.crowded,
      add_new_chunks(job, log, sorter, {.resolves = true, .eagerly = range.ends && !out.next}));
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
      Sorter sorter(*log);
      DUNLIN_ASSIGN(const TimeSpan times, sort_chunk(record->body, sorter));
      DUNLIN_TRY(add_new_chunks(job, *log, sorter, {.senders = chunk.senders}));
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
