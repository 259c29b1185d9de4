// Checks the records of a peer, and adds those readings that history lacks
// (docs/internals/history.md, "Copying").
//
// A transfer either copies whole entries of a log, or fills one gap. The peer answers in pages, and
// Transfer::take() stores each page. The records arrive in this order:
//
//   1. Ranges say which entries history has taken in. From then on, queries and compaction skip
//      those entries if they also arrive signed.
//   2. Chunks have the readings of these entries, or their rollups.
//   3. Gaps say which readings the peer lacks, too.
//
// Three rules hold throughout:
//
//   - No reading counts twice. Raw readings have an identity, so we can skip those that we have.
//     Rollups have none. Where a rollup may count a reading again, we write a gap instead.
//   - No loss is silent. The gap that caused the transfer stays until the last page. The same
//     transaction replaces it with gaps for all readings that are still missing.
//   - The peer's records lack the author's signature. So we check each against its description,
//     and add the peer to its senders. A revocation of the peer can then find the record.
#include "common/series/rollups/rolled_points.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/row_values.h"
#include "gateway/history/copy.h"

namespace dunlin::gateway::history {

namespace {

using storage::loaded;
using storage::SeriesKey;

Error bad_record(const std::string& what) {
  return {Errc::malformed, "it has sent " + what};
}

Error history_changed() {
  return {Errc::backpressure, "the history has changed during the copy"};
}

bool is_subset(const IntervalSet& part, const IntervalSet& whole) {
  return (part - whole).empty();
}

// Returns the smallest interval that contains a set. The set must not be empty.
Interval bounds_of(const IntervalSet& entries) {
  return {*entries.first(), *entries.last()};
}

TimeSpan hour_from(UtcMicros start) {
  return {start, saturating_add(start, series::kHourMicros - 1)};
}

Result<void> add_sender(storage::Senders& senders, const NodeId& peer) {
  constexpr std::size_t kSendersMax = 256;
  senders.insert(peer);
  if (senders.size() > kSendersMax) return bad_record("a record with too many senders");
  return {};
}

// Returns whether tags are spelled exactly as tags_json() writes them. The text is the key of a
// series, so another spelling would give one series two keys.
bool is_canonical_tags(const std::string& json) {
  const Result<Tags> tags = tags_from_json(json);
  return tags.ok() && tags_json(*tags) == json;
}

bool is_same_rollup(const ChunkInfo& own, const ChunkRecord& record) {
  if (own.has_readings()) return false;
  return own.times == record.times && own.entries == record.entries &&
         own.readings == record.readings && own.definition == record.definition;
}

// Returns whether the body of a record of rollups has the times and the number of readings that
// the record claims.
bool rollups_match_description(const ChunkRecord& record) {
  // Trimming decodes the body and describes it anew. No hour may lie before the claimed times.
  const UtcMicros before_first = saturating_add(record.times.first, -1);
  const auto trimmed = trim_rollups(record, before_first);
  if (!trimmed.ok()) return false;
  const auto& [rest, removed_times] = *trimmed;
  if (!removed_times.empty()) return false;
  return record.times.contains(rest.times) && rest.readings == record.readings;
}

// Returns the clocks of some entries of a range. Each clock holds until the next one, so the first
// entry gets the last clock at or before it.
storage::EntryClocks clocks_within(const storage::EntryClocks& all, Interval entries) {
  storage::EntryClocks clocks;
  for (const auto& [seq, clock] : all) {
    if (seq <= entries.first) clocks.clear();
    if (seq <= entries.last) clocks.emplace_back(std::max(seq, entries.first), clock);
  }
  return clocks;
}

// Returns whether both lists have a clock for an entry, and these clocks differ.
bool clocks_differ(const storage::EntryClocks& ours, const storage::EntryClocks& theirs, Seq seq) {
  const auto seq_of = &storage::EntryClocks::value_type::first;
  const auto own = std::ranges::find(ours, seq, seq_of);
  const auto other = std::ranges::find(theirs, seq, seq_of);
  return own != ours.end() && other != theirs.end() && *own != *other;
}

// Turns some entries of a peer's range into a range of our history.
storage::EntryRange adopt_range(const storage::EntryRange& range, Interval entries, Job::Now now) {
  constexpr Duration kAgeMax = std::chrono::hours(100 * 366 * 24);
  storage::EntryRange part = range;
  part.entries = entries;

  // A range does not say how many readings each entry has, so the part gets a proportional share.
  const double share =
      static_cast<double>(entries.size()) / static_cast<double>(range.entries.size());
  part.readings = static_cast<std::uint64_t>(static_cast<double>(range.readings) * share);

  // The peer sends the range's age, so that the copy expires with its original. The limits keep
  // absurd numbers from overflowing.
  const Duration age = std::clamp(range.arrived, Duration(), kAgeMax);
  const UtcMicros latest_arrival = std::max<UtcMicros>(now.utc - age.count(), 0);
  part.arrived = now.running - age;
  part.arrived_utc = std::clamp<UtcMicros>(range.arrived_utc, -kAgeMax.count(), latest_arrival);

  // A range knows only the hash before its own first entry.
  if (entries.first != range.entries.first) part.before = {};
  return part;
}

// The catalog may leave out definitions that no stored reading uses. Removes the mark `unused` from
// those that a page needs, so that the next catalog loads them. Returns whether there are any.
Result<bool> recall_definitions(Job& job, const Catalog::Log& log, const RecordPage& page) {
  const bool lacks_definitions = log.over_quota || log.purged;
  if (!lacks_definitions) return false;
  DUNLIN_ASSIGN(const auto unused, storage::unused_definitions(job.db, log.log.node));
  std::vector<std::uint64_t> ids;
  for (const RecordPage::Chunk& chunk : page.chunks) {
    const std::uint64_t id = chunk.record.definition;
    if (storage::has_definition(unused, log.log.epoch, id)) ids.push_back(id);
  }
  if (ids.empty()) return false;
  job.write([id = log.log, ids](History& to) { return storage::mark_used(to.db(), id, ids); });
  return true;
}

// New points may replace stored ones. Makes compaction resolve the chunks again that may have such
// points.
Result<void> invalidate_related(Job& job, const ChunkRecord& record) {
  const Result<std::vector<SeriesInfo>> related = job.related(record.key());
  if (!related.ok()) {
    // A correction that cannot be applied also keeps readers from using the related chunks.
    if (related.error().code == Errc::invalid_argument) return {};
    return related.error();
  }
  const TimeSpan times = record.times;
  for (const SeriesInfo& series : *related)
    job.write([id = series.id, times](History& to) { return to.invalidate(id, times); });
  return {};
}

// Returns whether history has a gap of the same kind that covers the times and entries of `gap`.
Result<bool> has_covering_gap(const History& history, const Gap& gap) {
  const std::string_view node = as_text(gap.series.node.bytes);
  const std::int64_t author_key = storage::tag_key(gap.series.stream, node, "");
  const std::int64_t series_key = storage::tag_key(gap.series.stream, node, gap.series.tags);
  const char* const sql =
      "SELECT record, id FROM history_gaps"
      " WHERE author = ?1 AND time_min <= ?2 AND time_max >= ?3 AND series = ?4";
  DUNLIN_ASSIGN(const auto candidates,
                history.select<Gap>(sql, author_key, gap.times.first, gap.times.last, series_key));
  for (const Gap& known : candidates) {
    if (known.series != gap.series || known.log != gap.log) continue;
    if (known.reason != gap.reason || known.rolled_up != gap.rolled_up) continue;
    if (known.entries.first <= gap.entries.first && gap.entries.last <= known.entries.last)
      return true;
  }
  return false;
}

// Adds a gap, but keeps repeated transfers from multiplying it.
void add_unless_known(Job& job, Gap gap) {
  if (gap.at <= 0 || gap.at > job.now.utc) gap.at = job.now.utc;
  // The test runs in the transaction, because only there can it see the uncommitted gaps.
  job.write([gap](History& to) -> Result<void> {
    DUNLIN_ASSIGN(const bool known, has_covering_gap(to, gap));
    if (known) return {};
    return to.add(gap);
  });
}

// Returns whether a row has the same cells in its tags as the row before it.
bool repeats_tags(const ChunkRows& rows, const std::vector<Field>& fields, std::size_t row) {
  if (row == 0) return false;
  const std::size_t columns = std::min(fields.size(), rows.columns.size());
  for (std::size_t i = 0; i < columns; ++i) {
    if (fields[i].type != FieldType::tag) continue;
    const ChunkRows::Column& cells = rows.columns[i];
    if (cells.tags[row] != cells.tags[row - 1]) return false;
    if (cells.values[row] != cells.values[row - 1]) return false;
  }
  return true;
}

}  // namespace

void set_missing(Job& job, const LogId& log, const IntervalSet& entries, TimeSpan times) {
  const Gap like{.series = {log.node, "", ""},
                 .times = times.empty() ? kAllTimes : times,
                 .reason = Gap::Reason::missing,
                 .at = job.now.utc,
                 .log = log};
  job.write([like, entries](History& to) -> Result<void> {
    Gap gap = like;
    DUNLIN_ASSIGN(const auto known, gaps_of(to, gap.series.node, ""));
    for (const Gap& each : known) {
      if (awaits_copy(each) && each.log == gap.log) DUNLIN_TRY(to.remove(each));
    }
    for (const Interval& each : entries.intervals()) {
      gap.entries = each;
      DUNLIN_TRY(to.add(gap));
    }
    return {};
  });
}

Result<void> take_back(Job& job, const LogId& log, const IntervalSet& entries, TimeSpan times) {
  if (entries.empty()) return {};
  DUNLIN_ASSIGN(const LocalLog local, LocalLog::read(job, log));
  for (const Interval& each : entries.intervals())
    job.write([id = local.id, log, each](History& to) { return to.remove_entries(id, log, each); });
  times.extend(local.missing_times);
  set_missing(job, log, local.missing + entries, times);
  return job.commit();
}

// One of our chunks that may have some readings of a peer's record.
struct Transfer::Neighbour {
  SeriesInfo series;
  ChunkInfo chunk;
};

// The raw readings of a record, with the time and the tags of each row.
struct Transfer::Decoded {
  // Tells a reading from all others of its log and stream, on every gateway.
  struct Identity {
    Seq entry;
    std::int64_t rank;
    std::size_t tags_hash;
    auto operator<=>(const Identity&) const = default;
  };

  ChunkRows rows;
  std::optional<UtcMicros> started = {};     // add it to a row's time; nothing if UTC is unknown
  std::vector<std::string> tags = {};        // one for each run of rows with equal tags
  std::vector<std::size_t> tags_index = {};  // for each row, its place in `tags`

  std::size_t size() const { return rows.times.size(); }
  Seq entry(std::size_t row) const { return loaded(rows.entries[row]); }
  const std::string& tags_of(std::size_t row) const { return tags[tags_index[row]]; }

  // Returns the UTC of a row as a span. A row without UTC may be of any time.
  TimeSpan time(std::size_t row) const {
    if (!started) return kAllTimes;
    const UtcMicros utc = saturating_add(rows.times[row], *started);
    return {utc, utc};
  }

  Identity identity(std::size_t row) const {
    return {entry(row), rows.ranks[row], std::hash<std::string>()(tags_of(row))};
  }

  // Returns whether a record of rollups, made of these entries, may count a row.
  bool is_within(std::size_t row, const ChunkRecord& rollups, const IntervalSet& entries) const {
    if (!entries.contains(entry(row))) return false;
    return rollups.times.overlaps(time(row)) && tags_of(row) == rollups.tags;
  }

  // Returns whether the rows have the definition, number, entries and times that a record claims.
  // Queries choose chunks by these claims, so a false one would hide readings.
  bool matches(const ChunkRecord& record, const series::Boots& boots) const {
    if (rows.shape.stream != record.definition || rows.shape.boot != record.boot) return false;
    if (size() != record.readings || !std::ranges::is_sorted(rows.times)) return false;
    const auto [first, last] = std::ranges::minmax(rows.entries);
    if (Interval{loaded(first), loaded(last)} != record.entries) return false;
    if (std::ranges::min(rows.ranks) < 0) return false;

    // Readings without a boot are in UTC already.
    if (!record.boot && started != 0) return false;
    if (!started) return true;
    // `started` comes from the record's first time, so only the last time can differ.
    if (time(size() - 1).last != record.times.last) return false;
    // If we have the boot's anchor, the peer must have dated the readings as we would.
    const std::optional<std::int64_t> offset = boots.final_offset(record.boot);
    return !offset || time(0).first == saturating_add(rows.times[0], *offset);
  }

  // Fills `tags` and `tags_index`. Returns false if a row is of another series than the record, or
  // if the tags take too much memory.
  bool read_tags(const ChunkRecord& record, const std::vector<Field>& fields) {
    constexpr std::size_t kLongTagsBytes = 4096;
    constexpr std::size_t kAllTagsBytesMax = 16 << 20;
    const bool mixed = record.key().is_mixed();
    std::size_t bytes = 0;
    for (std::size_t row = 0; row < size(); ++row) {
      if (!repeats_tags(rows, fields, row)) {
        Rows one(rows.columns.size());
        rows.copy_row(row, one);
        std::string json = tags_json(dunlin::tags_of(fields, one, 0));
        if (!mixed && json != record.tags) return false;
        // Long tags belong to no indexed series, so their hash will do.
        if (json.size() > kLongTagsBytes) json = to_hex(sha256(as_bytes(json)));
        bytes += json.size();
        if (bytes > kAllTagsBytesMax) return false;
        tags.push_back(std::move(json));
      }
      tags_index.push_back(tags.size() - 1);
    }
    return true;
  }
};

// What we have of the readings that a peer's rollups may count. Hours are given by their starts.
struct Transfer::HeldHours {
  std::map<UtcMicros, std::uint64_t> readings;
  std::set<UtcMicros> unsure;                            // their numbers may include other readings
  std::map<std::int64_t, std::set<UtcMicros>> of_chunk;  // by the id of a chunk
  bool untimed = false;                                  // some readings may belong to any hour

  void add(std::int64_t chunk, UtcMicros hour, std::uint64_t count) {
    readings[hour] += count;
    of_chunk[chunk].insert(hour);
  }

  // Counts those of our raw readings that the rollups `theirs`, made of `entries`, may count.
  void add_readings(std::int64_t chunk, const Decoded& ours, const ChunkRecord& theirs,
                    const IntervalSet& entries) {
    for (std::size_t row = 0; row < ours.size(); ++row) {
      if (!ours.is_within(row, theirs, entries)) continue;
      if (!ours.started) {
        untimed = true;
        continue;
      }
      const UtcMicros time = ours.time(row).first;
      if (!series::is_open_end(time)) add(chunk, series::start_of_hour(time), 1);
    }
  }

  // Counts the hours of our rollups that overlap the rollups `theirs`. We cannot take an hour
  // apart. So its number is unsure unless all its entries and times lie within theirs.
  Result<void> add_rollups(std::int64_t chunk, const ChunkRecord& ours, const ChunkRecord& theirs,
                           bool entries_within) {
    DUNLIN_ASSIGN(const auto body, series::RollupBody::of_record(ours.body));
    DUNLIN_ASSIGN(const auto hours, series::decode_hours(body.series[0].hours));
    for (const auto& [start, hour] : hours) {
      const TimeSpan times = hour.fields.empty() ? hour_from(start) : hour.times();
      if (!theirs.times.overlaps(times)) continue;
      add(chunk, start, hour.readings);
      if (!entries_within || !theirs.times.contains(times)) unsure.insert(start);
    }
    return {};
  }
};

// ---- pages ----

Result<void> Transfer::take(Job& job, RecordPage page) {
  log_ = job.catalog.find(fetch_.log);
  peer_entries_ = std::move(page.covered);
  DUNLIN_ASSIGN(const std::uint64_t rollbacks, Job::count_rollbacks(job.db));
  const Versions versions{.peer_generation = page.generation, .own_rollbacks = rollbacks};
  DUNLIN_TRY(check_page(page, versions));
  if (!began_) {
    began_ = versions;
    DUNLIN_TRY(begin(job));
  }

  // Signed entries may have arrived since the last page. They need no copy any more.
  DUNLIN_ASSIGN(local_, LocalLog::read(job, fetch_.log));
  if (!gap_) fetch_.entries = (fetch_.entries & local_.missing) - local_.whole();
  if (fetch_.entries.empty()) return history_changed();

  // The job's catalog cannot change. The cursor stays, so a later job gets the same page again.
  DUNLIN_ASSIGN(const bool recalled, recall_definitions(job, *log_, page));
  if (recalled) return job.commit();

  for (const RecordPage::Range& range : page.ranges) DUNLIN_TRY(take_range(job, range));
  for (RecordPage::Chunk& chunk : page.chunks) DUNLIN_TRY(take_chunk(job, std::move(chunk)));
  for (Gap& gap : page.gaps) take_gap(std::move(gap));
  fetch_.cursor = page.next;
  if (is_done()) DUNLIN_TRY(finish(job));
  return job.commit();
}

// Returns an error unless a page continues the earlier ones.
Result<void> Transfer::check_page(const RecordPage& page, const Versions& versions) const {
  constexpr std::size_t kGapsMax = 100'000;
  if (log_ == nullptr) return history_changed();
  // A new generation voids the cursor, and a rollback may have removed what we have stored.
  if (began_ && *began_ != versions) return history_changed();
  if (!is_subset(fetch_.entries, peer_entries_)) return history_changed();
  // Gaps wait in memory for the last page, so their number needs a limit.
  if (page.next <= fetch_.cursor || gaps_.size() > kGapsMax)
    return bad_record("pages without an end");
  return {};
}

// Prepares history for the first page.
Result<void> Transfer::begin(Job& job) {
  DUNLIN_ASSIGN(local_, LocalLog::read(job, fetch_.log));
  // Nobody knows how far an interrupted copy has come, so it starts over.
  if (!gap_) DUNLIN_TRY(take_back(job, fetch_.log, local_.partial & fetch_.entries));
  // We compare the peer's records only with ranges and chunks, so the head must become history.
  DUNLIN_TRY(append_head(job, *log_));
  if (gap_) return settle(job);
  return {};
}

// Replaces the gap that caused the transfer with gaps for the readings that are still missing.
Result<void> Transfer::finish(Job& job) {
  if (!is_subset(fetch_.entries, local_.coverage.entries)) return bad_record("too few ranges");
  if (gap_) {
    // A gap that has changed meanwhile may stand for further readings, so it stays.
    job.write([gap = *gap_](History& to) {
      return to.db().run("DELETE FROM history_gaps WHERE id = ?1 AND record = ?2", gap.id,
                         storage::encode_record(gap));
    });
  } else {
    set_missing(job, fetch_.log, local_.missing - fetch_.entries, local_.missing_times);
  }
  for (const Gap& gap : gaps_) add_unless_known(job, gap);
  for (const auto& [key, gap] : left_out_) add_unless_known(job, gap);
  return {};
}

// ---- ranges ----

// Stores the parts of a peer's range that we have asked for, and that history lacks.
Result<void> Transfer::take_range(Job& job, const RecordPage::Range& given) {
  const storage::EntryRange& range = given.range;
  if (range.log != fetch_.log || range.entries.first == 0 || range.readings > kSeqMax)
    return bad_record("an invalid range of entries");

  const IntervalSet requested = fetch_.entries & to_set(range.entries);
  const IntervalSet absent = requested - local_.coverage.entries;
  for (const Interval& entries : absent.intervals()) {
    DUNLIN_TRY(check_branch(job, given, entries.first - 1));
    storage::EntryRange part = adopt_range(range, entries, job.now);
    DUNLIN_TRY(add_sender(part.senders, peer_));
    const storage::EntryClocks clocks = clocks_within(given.clocks, entries);
    job.write([id = log_->id, part, clocks](History& to) { return to.add(id, part, clocks); });
    stored_times_.extend(range.times);
  }
  local_.coverage.entries.insert(absent);
  // We once had the released entries. If damage has destroyed their range, chunks may be left.
  fresh_.insert(absent - local_.state.released());
  return {};
}

// Writes a gap if the peer has another branch of the log than we have. Two branches differ in the
// hash and in the clock of an entry. `shared` is the entry after which the copy begins.
Result<void> Transfer::check_branch(Job& job, const RecordPage::Range& theirs, Seq shared) {
  // A hash of zeros is unknown, and proves nothing.
  const Hash* const our_hash = local_.state.hash_after(theirs.range.entries.first - 1);
  const Hash& their_hash = theirs.range.before;
  const bool has_hashes = our_hash != nullptr && *our_hash != Hash() && their_hash != Hash();
  bool forked = has_hashes && *our_hash != their_hash;

  // The clocks of a thinned range are not exact, so they prove nothing either.
  DUNLIN_ASSIGN(const auto ours, job.history.ranges(log_->id, {shared, shared}));
  if (!ours.empty() && !ours[0].thinned && !theirs.range.thinned) {
    DUNLIN_ASSIGN(const auto our_clocks, job.history.clocks(log_->id, ours[0]));
    if (clocks_differ(our_clocks, theirs.clocks, shared)) forked = true;
  }
  if (!forked) return {};

  // Our branch stays. The gap names no log, so no later copy tries to fill it.
  Gap gap{.series = {fetch_.log.node, "", ""},
          .times = local_.coverage.times,
          .reason = Gap::Reason::missing};
  gap.times.extend(theirs.range.times);
  add_unless_known(job, gap);
  return {};
}

// ---- chunks ----

Result<void> Transfer::take_chunk(Job& job, RecordPage::Chunk chunk) {
  ChunkRecord& record = chunk.record;
  DUNLIN_TRY(add_sender(record.senders, peer_));
  DUNLIN_TRY(check_series(record));
  if (!fetch_.entries.intersects(record.entries)) return {};

  // We can pick the requested entries from raw readings, but a rollup brings all that it counts.
  // Entries after the end of a revoked log count nowhere.
  const IntervalSet& candidates = record.rollup ? peer_entries_ : fetch_.entries;
  const Seq last = std::min(record.entries.last, log_->last);
  const IntervalSet counted = candidates & to_set({record.entries.first, last});
  // Entries outside of the coverage could still arrive signed, and would count twice.
  if (!is_subset(counted, local_.coverage.entries)) return history_changed();

  // We have no reading of a new chunk, so it needs no comparison with our chunks.
  const bool is_new = !chunk.rewritten && is_subset(counted, fresh_);
  if (!record.rollup) return take_readings(job, record, is_new);

  if (!rollups_match_description(record))
    return bad_record("rollups that contradict their description");
  if (!record.times.overlaps(fetch_.times)) return {};
  if (is_new) return store(job, std::move(record));
  return merge_rollup(job, std::move(chunk));
}

// Returns an error unless a record is of a valid series that we have asked for.
Result<void> Transfer::check_series(const ChunkRecord& record) const {
  const auto definition = log_->definitions->find(record.definition);
  if (definition == log_->definitions->end())
    return {Errc::not_found, "it has sent readings whose definition this gateway lacks"};
  const Catalog::Shape& schema = *definition->second;

  const bool requested = record.log == fetch_.log && may_match(record.key(), fetch_);
  const bool consistent = record.stream == schema.written && record.entries.first != 0;
  if (requested && consistent) {
    // Mixed series never get rollups.
    const bool mixed = record.tags == SeriesKey::kOverflow || record.tags == SeriesKey::kUntimed;
    const bool has_valid_tags = mixed ? !record.rollup : is_canonical_tags(record.tags);
    if (has_valid_tags) return {};
  }
  return bad_record("a chunk of another series");
}

// Decodes raw readings, and checks all that their record says about them.
Result<Transfer::Decoded> Transfer::decode(const ChunkRecord& record) const {
  if (!log_->definitions->contains(record.definition)) return history_changed();
  Result<ChunkRows> rows = ChunkRows::decode(record.body);
  if (!rows.ok() || rows->times.empty()) return bad_record("a chunk that cannot be decoded");

  Decoded decoded{*std::move(rows)};
  decoded.started = started_of(record, decoded.rows);
  const std::vector<Field>& fields = log_->definitions->at(record.definition)->as_written();
  if (!decoded.matches(record, *log_->boots) || !decoded.read_tags(record, fields))
    return bad_record("a chunk whose readings contradict its description");
  return decoded;
}

// Returns the stored chunks that may have readings of a record.
Result<Transfer::Neighbours> Transfer::neighbours(Job& job, const ChunkRecord& record) const {
  // The job reads only committed chunks, and those of this page must count, too.
  DUNLIN_TRY(job.commit());

  // One gateway may have put a reading into a mixed series, and the other into its own series. So a
  // mixed record meets all series of its stream, and any other meets the mixed ones and its own.
  const bool mixed = record.key().is_mixed();
  const char* const sql =
      mixed ? "SELECT record FROM history_series WHERE node = ?1 AND stream = ?2"
            : "SELECT record FROM history_series WHERE +node = ?1 AND stream = ?2 AND mixed";
  DUNLIN_ASSIGN(auto candidates,
                job.history.select<SeriesInfo>(sql, record.log.node.bytes, record.stream));
  DUNLIN_ASSIGN(const auto own, job.history.series(record.key()));
  if (own && !mixed) candidates.push_back(*own);

  Neighbours found;
  for (const SeriesInfo& series : candidates) {
    // The times of an untimed chunk say only when it came, so they rule nothing out.
    storage::ChunkMeta extent = record;
    if (record.tags == SeriesKey::kUntimed || series.key.tags == SeriesKey::kUntimed)
      extent.times = kAllTimes;
    DUNLIN_ASSIGN(const auto chunks, job.history.chunks(series, extent.times));
    for (const ChunkInfo& chunk : chunks) {
      if (may_share(chunk, extent)) found.push_back({series, chunk});
    }
  }
  return found;
}

// Returns the times of which our retention has left nothing. Filling a gap must not undo that,
// so this function records that part of the record as expired.
Result<TimeSpan> Transfer::erased_times(Job& job, const ChunkRecord& record) const {
  TimeSpan erased;
  if (!gap_) return erased;
  DUNLIN_ASSIGN(const auto gaps, gaps_of(job.history, record.log.node, record.stream));
  for (const Gap& gap : gaps) {
    if (!gap.is_retention() || gap.rolled_up) continue;
    if (gap.times.last > job.now.utc || gap.series.tags != record.tags) continue;
    // Expiry has passed over the damaged times without noticing them, so its gap may not name
    // them. But it takes the oldest readings first, so all earlier times are erased, too.
    erased.extend({kAllTimes.first, gap.times.last});
  }
  const TimeSpan refused = erased.intersection(record.times).intersection(fetch_.times);
  if (!refused.empty()) add_unless_known(job, {.series = record.key(), .times = refused});
  return erased;
}

// Adds a checked record to history.
Result<void> Transfer::store(Job& job, ChunkRecord record) {
  const Catalog::Shape& schema = *log_->definitions->at(record.definition);
  if (schema.has_points()) DUNLIN_TRY(invalidate_related(job, record));

  // The times of the ranges must cover all readings whose UTC is known.
  const TimeSpan times = record.times;
  const TimeSpan covered = gap_ ? local_.coverage.times : stored_times_;
  if (record.tags != SeriesKey::kUntimed && !covered.contains(times)) {
    job.write([id = log_->id, entries = record.entries, times](History& to) {
      return to.extend_times(id, entries, times);
    });
    stored_times_.extend(times);
  }
  job.add(std::move(record));
  return {};
}

// ---- raw readings ----

// Stores those readings of a record that we have asked for, and that we surely lack.
Result<void> Transfer::take_readings(Job& job, const ChunkRecord& record, bool is_new) {
  DUNLIN_ASSIGN(const Decoded given, decode(record));
  DUNLIN_ASSIGN(const Neighbours stored, is_new ? Neighbours() : neighbours(job, record));
  DUNLIN_ASSIGN(const TimeSpan erased, erased_times(job, record));

  std::set<Decoded::Identity> known;
  for (const auto& [series, chunk] : stored) {
    if (!chunk.has_readings()) continue;
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> own, job.read(series, chunk));
    if (!own) continue;  // it was damaged, so we lack its readings
    DUNLIN_ASSIGN(const Decoded ours, decode(*own));
    for (std::size_t row = 0; row < ours.size(); ++row) known.insert(ours.identity(row));
  }

  std::vector<std::uint32_t> lacking;
  for (std::uint32_t row = 0; row < given.size(); ++row) {
    const Seq entry = given.entry(row);
    const storage::ChunkMeta reading{
        .log = record.log, .times = given.time(row), .entries = {entry, entry}};
    const std::string& tags = given.tags_of(row);
    if (!is_requested(reading, tags) || erased.contains(reading.times)) continue;
    // Inserting also drops a reading that the peer's record has twice.
    if (!known.insert(given.identity(row)).second) continue;
    if (rollup_may_count(stored, reading, tags)) {
      leave_out(record, reading.times);
    } else {
      lacking.push_back(row);
    }
  }

  if (lacking.empty()) return {};
  if (lacking.size() == record.readings) return store(job, record);
  return store(job, storage::record_of(record, given.rows, lacking, given.started));
}

// The peer sends whole chunks, so they may have readings beyond the request.
bool Transfer::is_requested(const storage::ChunkMeta& reading, const std::string& tags) const {
  if (!fetch_.entries.contains(reading.entries)) return false;
  if (!fetch_.times.overlaps(reading.times)) return false;
  return fetch_.tags.empty() || tags == fetch_.tags;
}

// Returns whether one of our rollups may count a reading already.
bool Transfer::rollup_may_count(const Neighbours& stored, const storage::ChunkMeta& reading,
                                const std::string& tags) {
  for (const auto& [series, chunk] : stored) {
    if (!chunk.has_readings() && may_share(chunk, reading) && series.key.tags == tags) return true;
  }
  return false;
}

// ---- rollups ----

// Merges a peer's rollups with our chunks. Rollups can be split by hour, but not by entry. So each
// hour comes wholly from one side. The peer's hours fill those that we lack, and replace the holes,
// which are the hours that we hold in part.
Result<void> Transfer::merge_rollup(Job& job, RecordPage::Chunk chunk) {
  ChunkRecord& record = chunk.record;

  // Drop the hours that our retention has erased.
  DUNLIN_ASSIGN(const TimeSpan erased, erased_times(job, record));
  if (erased.contains(record.times)) return {};
  if (erased.contains(record.times.first)) {
    DUNLIN_ASSIGN(const auto trimmed, trim_rollups(record, erased.last));
    record = trimmed.first;
  }

  // Find out what we have of these hours.
  DUNLIN_ASSIGN(const Neighbours stored, neighbours(job, record));
  for (const Neighbour& own : stored) {
    if (is_same_rollup(own.chunk, record)) return {};
  }
  DUNLIN_ASSIGN(const HeldHours held, held_hours(job, record, stored));
  if (held.untimed) {
    // Any of the peer's hours may count our untimed readings again.
    leave_out(record, record.times);
    return {};
  }

  // Choose a side for each hour that we hold.
  DUNLIN_ASSIGN(const std::set<UtcMicros> holes, find_holes(chunk, held));
  std::set<UtcMicros> kept;
  for (const auto& [start, readings] : held.readings) {
    if (!holes.contains(start)) kept.insert(start);
  }
  // We remove our whole part of a hole, so we need its hour even beyond the requested times.
  TimeSpan wanted = fetch_.times;
  for (const UtcMicros start : holes) wanted.extend(hour_from(start));

  // Exchange our part of the holes for the peer's hours.
  DUNLIN_ASSIGN(std::vector<ChunkRecord> parts, split_rollups(record, kept));
  DUNLIN_TRY(clear_holes(job, record, stored, held, holes));
  for (ChunkRecord& part : parts) {
    if (!part.times.overlaps(wanted)) continue;
    // This gap tells queries that only rollups stand for the raw readings that we had.
    if (gap_ || !holes.empty())
      add_unless_known(job, {.series = part.key(), .times = part.times, .rolled_up = true});
    DUNLIN_TRY(store(job, std::move(part)));
  }
  return {};
}

// Returns the entries whose readings a peer's rollups may count.
IntervalSet Transfer::entries_counted_by(const ChunkRecord& rollups) const {
  return peer_entries_ & to_set(rollups.entries);
}

// Counts our readings in each hour of a peer's rollups.
Result<Transfer::HeldHours> Transfer::held_hours(Job& job, const ChunkRecord& record,
                                                 const Neighbours& stored) const {
  const IntervalSet counted = entries_counted_by(record);
  HeldHours held;
  for (const auto& [series, chunk] : stored) {
    DUNLIN_ASSIGN(const std::optional<ChunkRecord> own, job.read(series, chunk));
    if (!own) continue;
    if (own->rollup) {
      const IntervalSet own_entries = local_.coverage.entries & to_set(own->entries);
      DUNLIN_TRY(held.add_rollups(chunk.id, *own, record, is_subset(own_entries, counted)));
    } else {
      DUNLIN_ASSIGN(const Decoded ours, decode(*own));
      held.add_readings(chunk.id, ours, record, counted);
    }
  }
  return held;
}

// Returns the hours that we hold in part, and the peer's rollups whole. Leaves a gap in each hour
// of which either side may have readings that the other lacks.
Result<std::set<UtcMicros>> Transfer::find_holes(const RecordPage::Chunk& chunk,
                                                 const HeldHours& held) {
  const ChunkRecord& record = chunk.record;
  DUNLIN_ASSIGN(const auto body, series::RollupBody::of_record(record.body));
  DUNLIN_ASSIGN(const auto hours, series::decode_hours(body.series[0].hours));
  DUNLIN_ASSIGN(const auto points, series::RolledPoints::of_record(record));
  // Equal numbers prove nothing where readings were replaced or deleted.
  TimeSpan changed = points.merged;
  for (const auto& [correction, times] : body.followed) changed.extend(times);

  const TimeSpan copied_times = gap_ ? fetch_.times : stored_times_;
  std::set<UtcMicros> holes;
  std::vector<TimeSpan> incomplete;  // consecutive hours share a span
  for (const auto& [start, ours] : held.readings) {
    const TimeSpan times = hour_from(start).intersection(copied_times);
    if (times.empty()) continue;

    // If the peer's hour counts each of our readings, the two numbers show whether it has more.
    const std::uint64_t theirs = hours.contains(start) ? hours.at(start).readings : 0;
    const bool covers_ours = chunk.exhaustive && !held.unsure.contains(start);
    const bool is_changed = changed.overlaps(hour_from(start));
    const bool has_no_more = theirs == 0 || (covers_ours && theirs == ours);
    if (has_no_more && !is_changed) continue;
    if (covers_ours && (is_changed || theirs > ours)) {
      holes.insert(start);
      continue;
    }

    // Taking the peer's hour might lose some of our readings, so our hour stays.
    const bool continues = !incomplete.empty() && incomplete.back().last + 1 == times.first;
    if (!continues) incomplete.emplace_back();
    incomplete.back().extend(times);
  }
  for (const TimeSpan& times : incomplete) note_incomplete(record, times);
  return holes;
}

// Removes our part of the hours that the peer's `record` is about to fill. Does not commit, so no
// query sees these hours empty.
Result<void> Transfer::clear_holes(Job& job, const ChunkRecord& record, const Neighbours& stored,
                                   const HeldHours& held, const std::set<UtcMicros>& holes) {
  for (const auto& [series, chunk] : stored) {
    if (!held.of_chunk.contains(chunk.id)) continue;
    std::set<UtcMicros> hours = held.of_chunk.at(chunk.id);
    std::erase_if(hours, [&holes](UtcMicros start) { return !holes.contains(start); });
    if (hours.empty()) continue;

    DUNLIN_ASSIGN(const std::optional<ChunkRecord> own, job.read(series, chunk));
    if (!own) continue;
    DUNLIN_ASSIGN(std::vector<ChunkRecord> rest, without_hours(*own, hours, record));
    job.remove(chunk);
    for (ChunkRecord& each : rest) job.add(std::move(each));
  }
  return {};
}

// Returns what remains of one of our records when the rollups `theirs` take over some hours. Raw
// readings in these hours remain if those rollups cannot count them.
Result<std::vector<ChunkRecord>> Transfer::without_hours(const ChunkRecord& own,
                                                         const std::set<UtcMicros>& hours,
                                                         const ChunkRecord& theirs) const {
  if (own.rollup) return split_rollups(own, hours);

  const IntervalSet counted = entries_counted_by(theirs);
  DUNLIN_ASSIGN(const Decoded ours, decode(own));
  std::vector<std::uint32_t> staying;
  for (std::uint32_t row = 0; row < ours.size(); ++row) {
    const UtcMicros time = ours.time(row).first;
    const bool is_replaced = ours.is_within(row, theirs, counted) && !series::is_open_end(time) &&
                             hours.contains(series::start_of_hour(time));
    if (!is_replaced) staying.push_back(row);
  }
  std::vector<ChunkRecord> rest;
  if (!staying.empty()) rest.push_back(storage::record_of(own, ours.rows, staying, ours.started));
  return rest;
}

// ---- gaps ----

// Keeps the part of a peer's gap that concerns the request.
void Transfer::take_gap(Gap gap) {
  if (awaits_copy(gap) || !may_match(gap.series, fetch_)) return;
  if (gap.log && *gap.log != fetch_.log) return;
  // Where we have taken rollups, merge_rollup() has written such a gap.
  if (gap_ && gap.rolled_up) return;

  // Narrow the series. An empty stream or empty tags stand for any.
  const bool untimed = gap.series.tags == SeriesKey::kUntimed;
  gap.series.node = fetch_.log.node;
  if (!untimed && !is_canonical_tags(gap.series.tags)) gap.series.tags = fetch_.tags;
  if (gap.series.stream.empty()) gap.series.stream = fetch_.stream;

  // Narrow the times and entries. A gap without a log names no entries, so only the times of the
  // copied ranges say which part of it concerns us.
  const bool by_ranges = !gap_ && !gap.log && !stored_times_.empty();
  if (!untimed) gap.times = gap.times.intersection(by_ranges ? stored_times_ : fetch_.times);
  const IntervalSet entries = gap.log ? fetch_.entries & to_set(gap.entries) : fetch_.entries;
  if (gap.times.empty() || entries.empty()) return;

  // A third gateway may still have what this peer has let expire, so our gap keeps its reason.
  if (gap_) {
    gap.reason = gap_->reason;
    gap.at = gap_->at;
  }
  // To ask another peer for the readings later, we need their log and entries.
  const bool may_be_filled = gap_ || gap.log || gap.reason == Gap::Reason::damaged;
  if (may_be_filled) {
    gap.log = fetch_.log;
    gap.entries = bounds_of(entries);
  } else {
    gap.entries = {};
  }
  gaps_.push_back(std::move(gap));
}

// Returns a gap for some times of a record's series, which a later copy may fill.
Gap Transfer::gap_for(const ChunkRecord& record, TimeSpan times) const {
  return {.series = record.key(),
          .times = times,
          .reason = gap_ ? gap_->reason : Gap::Reason::missing,
          .at = gap_ ? gap_->at : 0,
          .log = record.log,
          .entries = bounds_of(fetch_.entries)};
}

// Gives some hours a gap of their own. If there are too many, they share one for their series.
void Transfer::note_incomplete(const ChunkRecord& record, TimeSpan times) {
  constexpr std::size_t kSeparateGapsMax = 10'000;
  if (gaps_.size() < kSeparateGapsMax) {
    gaps_.push_back(gap_for(record, times));
  } else {
    leave_out(record, times);
  }
}

// Notes that we have not taken some readings of a record. One gap for each series covers them all.
void Transfer::leave_out(const ChunkRecord& record, TimeSpan times) {
  Gap& gap = left_out_.try_emplace(record.key(), gap_for(record, {})).first->second;
  gap.times.extend(times.intersection(fetch_.times));
}

}  // namespace dunlin::gateway::history
