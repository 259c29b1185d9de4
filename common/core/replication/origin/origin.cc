#include "common/core/replication/origin/origin.h"

#include <algorithm>

#include "common/core/log/import_marks.h"
#include "common/core/log/limits.h"
#include "common/core/log/summary_stream.h"

namespace dunlin::replication {

namespace {

// Entries of tagged readings wait longer for their write, so more of them may be unwritten.
constexpr std::size_t kBulkUnwrittenFactor = 8;
// After losing its database, a node closes the old logs that only gateways still store. It closes
// at most this many, because peers accept only a limited number of logs from one node.
constexpr std::ptrdiff_t kLogsNamedMax = 192;

}  // namespace

Origin::Origin(Context& context, Uplink& uplink, const OriginOptions& options)
    : c_(context),
      options_(options),
      tracks_(c_),
      streams_(c_, tracks_),
      epochs_(c_, uplink, tracks_, streams_, options_),
      writer_(c_, uplink, tracks_, streams_, epochs_),
      losses_(c_, tracks_),
      anchors_(c_, tracks_, epochs_, writer_, options_),
      buffer_(c_, tracks_, streams_, epochs_, writer_, options_),
      room_(c_, tracks_, writer_, losses_, options_),
      mover_(c_, tracks_, streams_, writer_, losses_, buffer_, room_) {}

void Origin::start(const Moment& now, const std::vector<Define>& streams,
                   const std::vector<Lost>& lost, std::vector<UnanchoredBoot> unanchored) {
  tracks_.start(options_.tracks);
  losses_.start(lost);
  anchors_.start(now, std::move(unanchored));
  buffer_.start();
  room_.start();
  streams_.start(streams, epochs_.start());
  for (const Define& define : streams) {
    const StreamSchema& schema = define.schema;
    if (!schema.fields.empty() && !schema.name.starts_with(kSummaryPrefix) &&
        !options_.imported_streams.contains(schema.name))
      c_.inputs.took(schema.name, now.mono);
  }
  epochs_.introduce(now);
  writer_.write_if_due(now);
}

Result<void> Origin::append(const Moment& now, const Append& append) {
  Result<void> taken = take(now, append);
  if (!taken.ok() && taken.error().code != Errc::backpressure) {
    buffer_.give_up(append.ticket);
    c_.inputs.refused(append.rows.size());
    c_.stats.readings_refused[to_string(taken.error().code)] += append.rows.size();
  }
  if (taken.ok() && append.import == 0) c_.inputs.took(append.schema.name, now.mono);
  return taken;
}

Result<void> Origin::take(const Moment& now, const Append& append) {
  OwnTrack& track = buffer_.home_of(append.schema.name);
  DUNLIN_TRY(room_.check_readings(track));
  const std::size_t unwritten = buffer_.unwritten_bytes(), most = options_.unwritten_bytes_max;
  if (unwritten > most && (unwritten > most * kBulkUnwrittenFactor || !has_tags(append.schema))) {
    if (writer_.failed()) return {Errc::storage_full, "readings cannot be written to the disk"};
    // Force a flush: several logs together can fill the buffer while none reaches its own limit.
    flush(now);
    return {Errc::backpressure, "too many readings wait for the disk"};
  }
  if (append.import != 0 && streams_.own_latest(kImportMarks) == nullptr) {
    const StreamSchema marks = import_marks_schema();
    DUNLIN_TRY(take(now, {marks, Rows(marks.fields.size())}));
  }
  const std::optional<std::uint64_t> boot =
      append.provisional ? std::optional(append.boot.value_or(options_.boot)) : std::nullopt;
  DUNLIN_TRY(buffer_.add(now, append, track, boot));
  if (boot == options_.boot) anchors_.took_provisional();
  c_.stats.readings_appended += append.rows.size();
  if (append.rows.empty()) buffer_.report_durable();
  writer_.write_if_due(now);
  return {};
}

void Origin::flush(const Moment& now) {
  for (OwnTrack& track : tracks_.data()) buffer_.cut(now, track);
  writer_.write_now(now);
}

Result<void> Origin::change(const Moment& now, const Change& change) {
  if (tracks_.has_change())
    return {Errc::backpressure, "another change of the tables is not durable yet"};
  if (change.op.cbor.size() > kEntryOpsBytesMax)
    return {Errc::too_large, "the change is larger than an entry"};
  DUNLIN_TRY(room_.check_change(change));
  OwnTrack& track = tracks_.owner_of(change.log.track);
  if (change.log != track.log() || !holds_tables(change.log.track))
    return {Errc::revoked, "the log " + change.log.to_string() + " has ended with its epoch"};
  tracks_.cut_change(now, track, change.op);
  c_.table_logs.add_own(change.op.cbor.size());
  expect_change(now);
  return {};
}

void Origin::expect_change(const Moment& now) {
  epochs_.expect_change();
  writer_.write_if_due(now);
}

void Origin::add_summaries(const Moment& now, const LogId& log, Interval entries,
                           std::vector<SummaryRows> summaries) {
  OwnTrack& track = tracks_.owner_of(kSummariesTrack);
  LinkMemory& memory = c_.budget.change();
  for (SummaryRows& each : summaries) {
    const Result<void> taken =
        buffer_.add(now, {std::move(each.schema), std::move(each.rows)}, track, each.boot);
    if (taken.ok()) continue;
    memory.released[log.epoch].insert(entries);
    c_.notice(Notice::Kind::storage_failed, c_.self(),
              "sending raw readings, because the log refuses their summaries: " +
                  taken.error().message());
  }
  buffer_.cut(now, track);
  memory.summarised[log.epoch] = entries.last;
  if (log.epoch != c_.epoch && entries.last >= c_.table.log(log).state.head())
    memory.summarised.erase(log.epoch);
  writer_.write_if_due(now);
}

// Closes old logs by recording their last entries in our metadata log. Also records again which of
// their entries were lost, because the metadata log with the first such record may be gone.
void Origin::end_logs(const Moment& now, const std::vector<Vector::Item>& logs) {
  std::vector<Op> ops;
  for (const Vector::Item& item : logs) {
    // Peers accept a limited number of logs per node, so leave room for this node's future logs.
    const auto [begin, end] = c_.table.of(c_.self());
    if (c_.table.find(item.log) == nullptr && std::distance(begin, end) >= kLogsNamedMax) continue;
    LogState& state = c_.table.log(item.log).state;
    if (state.sealed() && state.sealed()->last >= item.head) continue;
    state.seal(item.head, item.hash);
    ops.emplace_back(Seal{item.log.epoch, item.log.track, item.head, item.hash});
    losses_.repeat(now, item.log);
  }
  if (!ops.empty()) tracks_.cut(now, tracks_.control(), std::move(ops));
  writer_.write_if_due(now);
}

bool Origin::on_write_finished(const Moment& now, const WriteFinished& finished) {
  using enum OwnWriter::Finished;
  const OwnWriter::Finished outcome = writer_.on_write_finished(now, finished);
  if (outcome == disk_full) room_.enforce_bounds();
  if (outcome == stored) {
    buffer_.report_durable();
    writer_.write_if_due(now);
  }
  return outcome != foreign;
}

void Origin::on_acks_changed(const Moment& now) {
  room_.on_acks_changed();
  writer_.on_acks_changed(now);
}

void Origin::on_deadline(const Moment& now) {
  buffer_.on_deadline(now);
  writer_.on_deadline(now);
}

std::optional<Instant> Origin::next_deadline() const {
  const std::optional<Instant> flush = buffer_.next_deadline(), write = writer_.next_deadline();
  return flush && write ? std::min(flush, write) : flush ? flush : write;
}

}  // namespace dunlin::replication
