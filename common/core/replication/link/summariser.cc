#include "common/core/replication/link/summariser.h"

#include <algorithm>

#include "common/core/codec/columns.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/replication/origin/origin.h"

namespace dunlin::replication {

namespace {

// A batch ends when its table has this many totals, which take about 600 kB.
constexpr std::size_t kTotalsMax = 10'000;

std::uint64_t encoded_bytes(const std::vector<SummaryRows>& summaries) {
  std::vector<Entry> entries(1);
  for (const SummaryRows& each : summaries)
    entries[0].ops.emplace_back(Samples{entries[0].ops.size(), each.boot, 0, each.rows});
  return compress_columns(encode_columns(entries)).size();
}

}  // namespace

void Summariser::begin(Limits limits) {
  if (run_) return;
  run_bytes_ = 0;
  for (const auto& [epoch, summarised] : c_.budget.memory().summarised) {
    const LogId log{c_.self(), epoch, kWithheldTrack};
    const LogRecord* const record = c_.table.find(log);
    if (record == nullptr || record->state.head() <= summarised || origin_.mover().moves(log))
      continue;
    const Seq first = summarised + 1;
    run_ = Run{log, {first, record->state.head()}, limits, first, first, SummaryTable(period_)};
    return read();
  }
}

void Summariser::read() {
  run_->token = c_.next_token();
  c_.outputs.push_back(Read{run_->token, run_->log, {run_->next, run_->next}, 0});
}

bool Summariser::on_read_finished(const Moment& now, const ReadFinished& finished) {
  if (!run_ || run_->token != finished.token) return false;
  Run& run = *run_;
  const bool failed = !finished.segments.ok() && finished.segments.error().code != Errc::corrupt;
  if (failed)
    c_.notice(Notice::Kind::storage_failed, c_.self(), finished.segments.error().message());
  // The next run begins with this batch again. Entries that a repair moves get summaries in their
  // new log.
  if (failed || origin_.mover().moves(run.log) ||
      c_.table.log(run.log).state.head() < run.entries.last) {
    run_.reset();
    return true;
  }
  const Seq next = run.next;
  const Result<void> added = !finished.segments.ok() ? Result<void>(finished.segments.error())
                             : finished.segments->empty()
                                 ? Result<void>()  // a gateway has the entry
                                 : add(finished.segments->front());
  if (!added.ok())
    c_.notice(Notice::Kind::lost, c_.self(),
              "a damaged entry of " + run.log.to_string() +
                  " gets no summaries: " + added.error().message());
  if (!added.ok() || run.next == next) run.next += 1;
  const bool ends = run.next > run.entries.last;
  if (ends || run.table.size() >= kTotalsMax) write_batch(now);
  if (!ends) {
    read();
    return true;
  }
  // A log of a former epoch does not grow, so this goes on with the next log at most a few times.
  const Run done = *std::exchange(run_, {});
  if (done.log.epoch != c_.epoch) begin(done.limits);
  return true;
}

// Adds entries of the segment to the table, until the table is full.
Result<void> Summariser::add(const StoredSegment& segment) {
  Run& run = *run_;
  DUNLIN_ASSIGN(const SegmentHeader header, parse_segment(segment.bytes));
  DUNLIN_ASSIGN(const std::vector<Entry> entries, decode_entries(header));
  if (run.next < header.first || run.next > header.last) return {Errc::corrupt, "wrong entries"};
  for (const Entry& entry : entries) {
    if (entry.seq != run.next || entry.seq > run.entries.last) continue;
    for (const Op& op : entry.ops) {
      const auto* samples = std::get_if<Samples>(&op);
      const Define* const define =
          samples ? origin_.streams().with_summaries(samples->stream) : nullptr;
      if (define == nullptr) return {Errc::corrupt, "unknown stream"};
      run.table.add(*define, *samples);
      run.readings += samples->rows.size();
    }
    run.next += 1;
    run.stored_bytes += header.payload.size() / entries.size();
    // Each total takes at least a byte, so a table that is too large already cannot stay as it is.
    const std::uint64_t done = run.next - run.first;
    const std::uint64_t share = run.limits.bytes * done / run.entries.size();
    while (run.table.size() >= kTotalsMax && run.table.size() > share && run.table.coarsen()) {
    }
    if (run.table.size() >= kTotalsMax) break;
  }
  return {};
}

// Writes the batch with the shortest period that fits its share of the bytes. Summaries never take
// more than half of what their readings would.
void Summariser::write_batch(const Moment& now) {
  Run& run = *run_;
  const std::uint64_t raw = run.limits.millibytes_per_reading == 0
                                ? run.stored_bytes
                                : run.readings * run.limits.millibytes_per_reading / 1000;
  const SummaryTable::Batch batch{run.log.epoch, {run.first, run.next - 1}, raw};
  const std::uint64_t allowed =
      std::min(raw / 2, run.limits.bytes * batch.entries.size() / run.entries.size());
  std::vector<SummaryRows> summaries = run.table.rows(batch);
  std::uint64_t bytes = encoded_bytes(summaries);
  period_ = run.table.period();
  while (bytes > allowed && run.table.coarsen()) {
    std::vector<SummaryRows> coarser = run.table.rows(batch);
    const std::uint64_t fewer = encoded_bytes(coarser);
    // If nothing fits, one late reading must not stretch all periods for the sake of a few bytes.
    if (fewer > allowed && fewer > bytes - bytes / 5) continue;
    summaries = std::move(coarser);
    bytes = fewer;
    period_ = run.table.period();
  }
  // A full disk deletes entries to make room for their summaries, which a power cut then loses.
  const LogState& state = c_.table.log(run.log).state;
  IntervalSet gone = state.lost();
  gone.erase(state.held());
  if (gone.intersects(batch.entries)) {
    Rows mark(repeat_marks_schema().fields.size());
    mark.begin_row(now.utc);
    mark.add_text(kAllInDoubt);
    mark.add_integer(now.plausible() ? now.utc : INT64_MAX);
    summaries.push_back({.schema = repeat_marks_schema(), .boot = {}, .rows = std::move(mark)});
  }
  run_bytes_ += bytes;
  run.table = SummaryTable(period_);
  run.first = run.next;
  run.readings = run.stored_bytes = 0;
  origin_.add_summaries(now, run.log, batch.entries, std::move(summaries));
}

}  // namespace dunlin::replication
