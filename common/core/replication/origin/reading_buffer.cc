#include "common/core/replication/origin/reading_buffer.h"

#include <algorithm>
#include <utility>

#include "common/core/log/import_marks.h"
#include "common/core/log/limits.h"
#include "common/core/log/repeat_marks.h"

namespace dunlin::replication {

namespace {

// Upper bound of the bytes that each stream adds to an entry, apart from its readings. Used to
// estimate the size of an entry while readings are added.
constexpr std::size_t kSamplesOverhead = 32;

}  // namespace

OwnTrack& ReadingBuffer::home_of(const std::string& stream) {
  const auto named = options_.stream_tracks.find(stream);
  if (named != options_.stream_tracks.end()) {
    for (OwnTrack& own : tracks_.data()) {
      if (own.policy().name == named->second) return own;
    }
  }
  return tracks_.data().front();
}

Result<void> ReadingBuffer::add(const Moment& now, const Append& append, OwnTrack& home,
                                std::optional<std::uint64_t> boot) {
  DUNLIN_ASSIGN(const StreamTable::Mapped mapped, streams_.map(now, append));
  // All checks are done. From here on nothing fails.
  epochs_.expect_readings();
  last_ticket_ = std::max(last_ticket_, append.ticket);
  if (mapped.mapping != nullptr)
    add_run(now, append,
            {*mapped.mapping, append.rows, mapped.sizes, mapped.stream, 0, append.rows.size(), 0},
            home, boot);
  for (std::size_t i = 0; i < mapped.sparse.places.size(); ++i) {
    const auto [index, row] = mapped.sparse.places[i];
    const SparseStream::Batch& batch = mapped.sparse.batches[index];
    add_run(now, append, {batch.mapping, batch.rows, batch.sizes, mapped.stream, row, row + 1, i},
            home, boot);
  }
  return {};
}

// Returns whether readings go to the track of withheld readings instead of their usual one.
bool ReadingBuffer::withholds(const Append& append, const OwnTrack& home, const Define& define) {
  return c_.budget.memory().withholds && !home.policy().urgent && append.import == 0 &&
         append.schema.name != kRepeatMarks && streams_.has_ample_room() &&
         streams_.with_summaries(define.id) != nullptr;
}

Samples& ReadingBuffer::samples_for(Pending& pending, const RowRun& run,
                                    std::optional<std::uint64_t> boot) {
  const Define& define = run.mapping.latest;
  if (pending.newest.size() <= run.stream) pending.newest.resize(run.stream + 1);
  std::uint32_t& newest = pending.newest[run.stream];
  // A reading must not overtake one with another definition, because rules and points go by order.
  if (newest < pending.streams.size() && pending.streams[newest] == run.stream &&
      pending.samples[newest].stream == define.id) {
    for (std::size_t i = newest + std::size_t{1}; i-- > 0;) {
      Samples& samples = pending.samples[i];
      if (samples.stream == define.id && samples.boot == boot) return samples;
    }
  }
  newest = static_cast<std::uint32_t>(pending.samples.size());
  pending.streams.push_back(run.stream);
  pending.samples.push_back({define.id, boot, 0, Rows(define.schema.fields.size())});
  pending.bytes += kSamplesOverhead;
  return pending.samples.back();
}

void ReadingBuffer::add_run(const Moment& now, const Append& append, const RowRun& run,
                            OwnTrack& home, std::optional<std::uint64_t> boot) {
  const StreamMapping& mapping = run.mapping;
  const TrackPolicy& policy = home.policy();
  OwnTrack& track =
      withholds(append, home, mapping.latest) ? tracks_.owner_of(kWithheldTrack) : home;
  Pending& pending = pending_[track.index()];
  if (append.import != pending.import ||
      (append.import != 0 && append.schema.name != pending.imported_stream)) {
    cut(now, track);
    pending.import = append.import;
    pending.imported_stream = append.schema.name;
  }
  // The mark of an import counts as a reading. Its bytes fit into the reserve of an entry.
  const std::size_t readings_max = std::min<std::size_t>(
      policy.flush_readings, append.import != 0 ? kEntryReadingsMax - 1 : SIZE_MAX);
  const auto is_full = [&] {
    return pending.readings >= readings_max || pending.bytes >= policy.flush_bytes;
  };
  const auto has_room_for = [&](std::size_t row) {
    return pending.bytes + run.sizes[row] + kSamplesOverhead <= kEntryOpsBytesMax;
  };
  // Each round adds the rows that go into one entry.
  for (std::size_t end = run.begin; end < run.end;) {
    const std::size_t begin = end;
    if (!has_room_for(begin)) cut(now, track);
    Samples& samples = samples_for(pending, run, boot);
    do {
      pending.readings += 1;
      pending.bytes += run.sizes[end++];
    } while (end < run.end && !is_full() && has_room_for(end));
    add_rows(mapping, run.rows, begin, end, samples);
    const std::size_t first = run.origin + begin - run.begin, last = first + (end - begin - 1);
    if (pending.appended.first_ticket == 0) pending.appended.first_ticket = append.ticket;
    if (append.first_row != 0)
      pending.appended.rows.insert({append.first_row + first, append.first_row + last});
    if (!append.rows.source().empty())
      pending.reached[append.rows.source()] = append.rows.reached(last);
    if (is_full()) cut(now, track);
  }
  const Instant due = (append.since == Instant{} ? now.mono : append.since) + policy.flush_interval;
  if (pending.readings > 0) pending.appended.add({.due = due});
}

void ReadingBuffer::cut(const Moment& now, OwnTrack& track) {
  Pending& pending = pending_[track.index()];
  if (pending.samples.empty()) return;
  pending.appended.add({.due = now.mono});
  if (pending.import != 0) pending.samples.push_back(import_mark(pending, track.log().track));
  std::vector<Op> ops;
  ops.reserve(pending.samples.size());
  for (Samples& samples : pending.samples) ops.emplace_back(std::move(samples));
  pending.samples.clear();
  pending.streams.clear();
  pending.readings = pending.bytes = 0;
  tracks_.cut_readings(now, track, std::move(ops), std::exchange(pending.appended, {}),
                       std::exchange(pending.reached, {}));
}

Samples ReadingBuffer::import_mark(const Pending& pending, Track track) const {
  std::int64_t first = INT64_MAX, last = INT64_MIN;
  for (const Samples& samples : pending.samples) {
    first = std::min(first, std::ranges::min(samples.rows.times()));
    last = std::max(last, std::ranges::max(samples.rows.times()));
  }
  const Define& marks = *streams_.own_latest(kImportMarks);
  Samples mark{marks.id, {}, first, Rows(marks.schema.fields.size())};
  mark.rows.begin_row(first);
  mark.rows.add_integer(pending.import);
  mark.rows.add_integer(static_cast<std::int64_t>(track.value));
  mark.rows.add_text(pending.imported_stream);
  mark.rows.add_integer(last);
  return mark;
}

void ReadingBuffer::on_deadline(const Moment& now) {
  for (OwnTrack& track : tracks_.data()) {
    if (pending_[track.index()].appended.due.value_or(Instant::max()) <= now.mono) cut(now, track);
  }
}

std::optional<Instant> ReadingBuffer::next_deadline() const {
  std::optional<Instant> next;
  for (const Pending& pending : pending_) {
    if (const std::optional<Instant> due = pending.appended.due)
      next = std::min(*due, next.value_or(*due));
  }
  return next;
}

std::size_t ReadingBuffer::unwritten_bytes() const {
  std::size_t bytes = tracks_.cut_bytes() + writer_.bytes();
  for (const Pending& pending : pending_) bytes += pending.bytes;
  return bytes;
}

void ReadingBuffer::give_up(Ticket ticket) {
  last_ticket_ = std::max(last_ticket_, ticket);
  report_durable();
}

void ReadingBuffer::report_durable() {
  Ticket durable = last_ticket_;
  const auto wait_for = [&](Ticket first) {
    if (first != 0) durable = std::min(durable, first - 1);
  };
  for (const Pending& pending : pending_) wait_for(pending.appended.first_ticket);
  wait_for(tracks_.first_ticket());
  wait_for(writer_.first_ticket());
  if (durable <= durable_ticket_) return;
  durable_ticket_ = durable;
  c_.outputs.emplace_back(Durable{durable});
}

}  // namespace dunlin::replication
