#include "common/core/replication/origin/origin.h"

#include <algorithm>

#include "common/base/check.h"
#include "common/base/time/backoff.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/moved_lineage.h"
#include "common/core/log/chain.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/limits.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/stream_quota.h"
#include "common/core/log/summary_stream.h"
#include "common/core/replication/origin/anchors.h"

namespace dunlin::replication {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;

// Upper bound of the bytes that each stream adds to an entry, apart from its readings. Used to
// estimate the size of an entry while readings are added.
constexpr std::size_t kSamplesOverhead = 32;

// The minimum time between writes, so that under load many entries share a signature and a commit.
// A write starts earlier when kWriteBytes of entries are waiting.
constexpr Duration kWriteSpacing = milliseconds(2);
constexpr std::size_t kWriteBytes = 64 * 1024;
// Tags make readings several times larger, and compress well only among many readings. So while
// full entries of tagged readings wait, the limits above and that of unwritten bytes are higher.
constexpr std::size_t kBulkBytesMin = 16 * 1024;
constexpr Duration kBulkWriteSpacing = milliseconds(25);
constexpr std::size_t kBulkWriteBytes = 200 * 1024;
constexpr std::size_t kBulkUnwrittenFactor = 8;
// The node logs a warning if readings are still not on disk this long after their flush deadline.
constexpr Duration kLate = seconds(1);
constexpr Backoff kWriteRetry{seconds(1), seconds(30)};
// After losing its database, a node closes the old logs that only gateways still store. It closes
// at most this many, because peers accept only a limited number of logs from one node.
constexpr std::ptrdiff_t kLogsNamedMax = 192;
// A peer begins at most this many epochs as a precaution. A board that boots every few minutes
// would otherwise reach the limit on logs within weeks.
constexpr std::ptrdiff_t kPeerEpochsMax = 1500;
// A script in a new container can never rule out a rollback. It must leave epochs for real
// restores.
constexpr std::ptrdiff_t kUntouchedPeerEpochsMax = 1000;

Hash hash_of_schema(const StreamSchema& schema) {
  return sha256(encode_entry({0, {}, {Define{0, 0, schema}}}));
}

bool pays_for_former_epochs(const Define& define) {
  return !define.token.empty() || defines_points(define.schema);
}

// A stream takes kilobytes of memory however few fields it has, so its first version has a minimum.
std::size_t quota_taken_by(const Define& define) {
  constexpr std::size_t kStreamCostMin = 300;
  return std::max(definition_cost(define.schema), define.version == 1 ? kStreamCostMin : 0);
}

// The mapping of a sparse stream only lists its tags and fields, for the other writers to see.
void list_sparse_fields(const Define& define, StreamMapping& mapping) {
  std::vector<Field>& all = mapping.latest.schema.fields;
  for (const Field& field : define.schema.fields) {
    if (std::ranges::find(all, field.name, &Field::name) == all.end()) all.push_back(field);
  }
}

// Returns how many tags and fields all writers have given a stream, before and after an append.
// Returns zeros if the writers are too few or too small to crowd each other out.
std::pair<std::size_t, std::size_t> count_shared_columns(
    const std::map<std::pair<std::string, std::string>, StreamMapping>& streams,
    const Append& append) {
  const auto first = streams.lower_bound({append.schema.name, ""});
  auto end = first;
  std::size_t sum = append.schema.fields.size();
  bool shared = false;
  for (; end != streams.end() && end->first.first == append.schema.name; ++end) {
    sum += end->second.latest.schema.fields.size();
    shared = shared || end->first.second != append.token;
  }
  if (!shared || sum <= kWriterFieldsMax) return {};
  std::set<std::string_view> names;
  for (auto at = first; at != end; ++at) {
    for (const Field& field : at->second.latest.schema.fields) names.insert(field.name);
  }
  const std::size_t before = names.size();
  for (const Field& field : append.schema.fields) names.insert(field.name);
  return {before, names.size()};
}

bool has_tags(const StreamSchema& schema) {
  return std::ranges::count(schema.fields, FieldType::tag, &Field::type) > 0;
}

// Returns whether one of an origin's tracks has a large entry of tagged readings as its newest
// unwritten one.
bool has_bulk(const auto& tracks, const std::vector<Define>& defines) {
  return std::ranges::any_of(tracks, [&](const auto& track) {
    if (track.cut.empty() || track.cut.links.back().canonical_bytes < kBulkBytesMin) return false;
    const auto* samples = std::get_if<Samples>(&track.cut.entries.back().ops.front());
    if (samples == nullptr) return false;
    const auto define = std::ranges::find(defines, samples->stream, &Define::id);
    return define != defines.end() && has_tags(define->schema);
  });
}

// Adds the payload {"no_room":"010"} to the refusal of a stream's next version. It has a 1 for each
// incoming field that is new or changes its type or unit. `mapped` may be null.
Error with_unfit_fields(Error error, const StreamSchema& incoming, const StreamSchema& stored,
                        const StreamMapping* mapped) {
  if (error.code != Errc::too_large || stored.fields.empty()) return error;
  std::string unfit(incoming.fields.size(), '0');
  for (std::size_t i = 0; i < unfit.size(); ++i) {
    const auto old = std::ranges::find(stored.fields, incoming.fields[i].name, &Field::name);
    if (old == stored.fields.end()) {
      unfit[i] = '1';
    } else if (mapped != nullptr) {
      const Field& next = mapped->latest.schema.fields[mapped->positions[i]];
      if (next.type != old->type || next.decimals != old->decimals || next.unit != old->unit)
        unfit[i] = '1';
    }
  }
  error.payload = R"({"no_room":")" + unfit + "\"}";
  return error;
}

}  // namespace

Track track_of(std::string_view name) {
  if (name == "samples") return kSamplesTrack;
  const Hash hash = sha256(as_bytes(name));
  // Track numbers below 16 are reserved for built-in tracks.
  return Track{16 + (std::uint64_t{hash[0]} << 24 | std::uint64_t{hash[1]} << 16 |
                     std::uint64_t{hash[2]} << 8 | hash[3])};
}

Origin::Origin(Context& context, Uplink& uplink, OriginOptions options)
    : c_(context), uplink_(uplink), options_(std::move(options)) {}

Result<void> Origin::start(const Moment& now, const std::vector<Define>& streams,
                           const std::vector<Lost>& lost, std::vector<UnanchoredBoot> unanchored) {
  started_ = now.mono;
  unanchored_ = std::move(unanchored);
  const auto open_track = [&](OwnTrack& own) {
    own.log = {c_.self(), c_.epoch, own.policy.track};
    const LogState& state = c_.table.log(own.log).state;
    own.next_seq = state.head() + 1;
    own.hash = state.head() == 0 ? chain_start(own.log) : state.head_hash();
  };
  for (const Lost& declared : lost)
    lost_[{c_.self(), declared.epoch, declared.track}] = declared.ranges;
  control_.policy.track = kControlTrack;
  open_track(control_);
  for (const TrackPolicy& policy : options_.tracks) {
    tracks_.emplace_back().policy = policy;
    open_track(tracks_.back());
  }
  const auto [begin, end] = c_.table.of(c_.self());
  const auto is_withheld = [](const auto& log) { return log.first.track == kWithheldTrack; };
  if (c_.budget.exists() || std::any_of(begin, end, is_withheld)) {
    // Nobody acknowledges withheld readings, so their track must never refuse new ones.
    tracks_.emplace_back().policy = {.name = "@withheld", .track = kWithheldTrack};
    open_track(tracks_.back());
    tracks_.emplace_back().policy = {.name = "@summaries",
                                     .track = kSummariesTrack,
                                     .overflow = options_.tracks.front().overflow};
    open_track(tracks_.back());
  }
  for (const Track track : {kManagementTrack, kTablesTrack}) {
    tracks_.emplace_back().policy = {.name = "tables", .track = track};
    open_track(tracks_.back());
  }
  const bool alone = !options_.has_broker && c_.table.nodes.size() <= 1;
  perhaps_copied_ = uplink_.confirmed() && control_.next_seq > 1 && !alone;
  // A gateway fetches only readings of its former epochs back, and a backup may lack some.
  const auto has_readings = [](const OwnTrack& own) {
    return !holds_tables(own.policy.track) && own.next_seq > 1;
  };
  if (c_.in_group) {
    const auto [first, last] = c_.table.of(c_.self());
    const auto is_control = [](const auto& log) { return log.first.track == kControlTrack; };
    perhaps_copied_ = false;
    epoch_wanted_ = control_.next_seq > 1 && (!options_.untouched || options_.maybe_rolled_back) &&
                    std::count_if(first, last, is_control) <
                        (options_.untouched ? kUntouchedPeerEpochsMax : kPeerEpochsMax);
  } else if (c_.role == Role::gateway && std::ranges::any_of(tracks_, has_readings)) {
    epoch_wanted_ = std::exchange(perhaps_copied_, false);
  }
  for (const Define& define : streams) {
    const bool unused = define.schema.fields.empty();
    if (!unused && !define.schema.name.starts_with(kSummaryPrefix) &&
        !options_.imported_streams.contains(define.schema.name))
      c_.inputs.took(define.schema.name, now.mono);
    const auto [known, fresh] = streams_.try_emplace({define.schema.name, define.token});
    Define& latest = known->second.latest;
    if (fresh || define.version > latest.version) latest = define;
    // A gateway begins many epochs, so each defines a stream only with its first reading.
    if (epoch_wanted_ || latest.schema.fields.empty()) latest.id = 0;
    if (!unused && pays_for_former_epochs(define)) charge(define);
    if (epoch_wanted_ || define.id == 0) continue;
    last_stream_id_ = std::max(last_stream_id_, define.id);
    if (unused) continue;
    defines_.push_back(define);
    if (!pays_for_former_epochs(define)) charge(define);
  }
  for (const auto& [name, known] : streams_) {
    if (known.latest.id == 0 && !known.latest.schema.fields.empty() &&
        !pays_for_former_epochs(known.latest))
      charge(known.latest);
  }
  resume_sparse(streams);
  const bool renamed =
      std::exchange(c_.table.nodes[c_.self()], {c_.signer.public_key(), options_.name}).name !=
      options_.name;
  const bool begins_epoch = control_.next_seq == 1;
  if (begins_epoch || renamed)
    cut_entry(now, control_, {Open{c_.signer.public_key(), options_.name}});
  if (begins_epoch) {
    for (OwnTrack& track : tracks_) track.in_run = true;
    // Streams keep their ids, because readings of former epochs may still move or get summaries.
    for (const Define& define : defines_) cut_entry(now, control_, {define});
  }
  start_write(now);
  return {};
}

void Origin::resume_sparse(const std::vector<Define>& streams) {
  std::map<std::pair<std::string, std::string>, std::vector<const Define*>> by_writer;
  for (const Define& define : streams)
    by_writer[{define.schema.name, define.token}].push_back(&define);
  for (auto& [key, versions] : by_writer) {
    std::ranges::stable_sort(versions, {}, &Define::version);
    if (versions.size() < 2 || !SparseStream::is_sparse(versions)) continue;
    for (const Define* const stored : versions) {
      Define define = *stored;
      if (epoch_wanted_) define.id = 0;
      sparse_[key].add(define);
      list_sparse_fields(define, streams_[key]);
    }
  }
}

// ---- from readings to entries ----

Origin::OwnTrack& Origin::track_for(const std::string& stream) {
  const auto named = options_.stream_tracks.find(stream);
  if (named != options_.stream_tracks.end()) {
    for (OwnTrack& own : tracks_) {
      if (own.policy.name == named->second) return own;
    }
  }
  return tracks_.front();
}

Samples& Origin::pending_samples(OwnTrack& track, const Define& define,
                                 std::optional<std::uint64_t> boot) {
  // A reading must not overtake one with another definition, because rules and points go by order.
  const bool joins = std::exchange(track.pending_ids[define.schema.name], define.id) == define.id;
  for (auto it = track.pending.rbegin(); joins && it != track.pending.rend(); ++it) {
    if (it->stream == define.id && it->boot == boot) return *it;
  }
  track.pending.push_back({define.id, boot, 0, Rows(define.schema.fields.size())});
  track.pending_bytes += kSamplesOverhead;
  unwritten_bytes_ += kSamplesOverhead;
  return track.pending.back();
}

Result<void> Origin::append(const Moment& now, const Append& append) {
  Result<void> taken = take(now, append);
  if (!taken.ok() && taken.error().code != Errc::backpressure) {
    // The refused readings will never be written. Mark this append as finished, so that a flush
    // does not wait for it.
    last_ticket_ = std::max(last_ticket_, append.ticket);
    report_durable();
    c_.inputs.refused(append.rows.size());
    c_.stats.readings_refused[to_string(taken.error().code)] += append.rows.size();
  }
  if (taken.ok() && append.import == 0) c_.inputs.took(append.schema.name, now.mono);
  return taken;
}

bool Origin::admits(const std::string& stream, bool may_be_new) const {
  const auto known = streams_.find({stream, ""});
  const std::size_t own = token_costs_.contains("") ? token_costs_.at("") : 0;
  return (known != streams_.end() && !known->second.latest.schema.fields.empty()) ||
         (may_be_new && is_within_share(own, defines_cost_));
}

Result<void> Origin::check_quota(const Append& append, std::size_t cost, bool sparse) {
  const bool in_share = is_within_share(token_costs_[append.token] + cost, defines_cost_ + cost);
  if (!append.token.empty() && !in_share)
    return Error{Errc::too_large,
                 "the token " + append.token +
                     " has used up its share of streams and fields, so it cannot add to " +
                     append.schema.name,
                 kDefinitionsShare};
  // Points and sparse streams leave room for the streams that the configuration names.
  if (sparse || defines_points(append.schema) ? !in_share
                                              : defines_cost_ + cost > kOwnDefinitionsMax)
    return {Errc::too_large,
            "this node has used up its quota of streams and fields, so it cannot add to " +
                append.schema.name +
                (c_.role == Role::gateway
                     ? "; delete and purge unwanted streams, then restart the gateway"
                     : "")};
  // Queries show 1,900 columns. Those beyond 1,500 are a reserve, of which a writer gets a
  // quarter of what the others have left. Its account for that has the key "token\nstream".
  constexpr std::size_t kShownMax = 1900;
  const auto [before, after] = count_shared_columns(streams_, append);
  const std::size_t settled = std::max(before, kWriterFieldsMax);
  if (after <= settled) return {};
  std::size_t& taken = token_costs_[append.token + '\n' + append.schema.name];
  if (after + 3 * (taken + after - settled) > kShownMax)
    return Error{Errc::too_large,
                 (append.token.empty() ? "this node" : "the token " + append.token) +
                     " has used up its share of the tags and fields of " + append.schema.name,
                 kDefinitionsShare};
  taken += after - settled;
  return {};
}

void Origin::charge(const Define& define) {
  const std::size_t cost = quota_taken_by(define);
  token_costs_[define.token] += cost;
  if (define.token.empty() || token_schemas_.insert(hash_of_schema(define.schema)).second)
    defines_cost_ += cost;
}

Result<void> Origin::take(const Moment& now, const Append& append) {
  OwnTrack& track = track_for(append.schema.name);
  const bool summaries_refused = c_.budget.memory().withholds && !track.policy.urgent &&
                                 owner_of({{}, {}, kSummariesTrack}).refusing;
  if (track.refusing || summaries_refused)
    return {Errc::storage_full, "the log has reached its disk bound and refuses new readings"};
  if (track.trimming) return {Errc::backpressure, "old readings are being deleted to make room"};
  if (unwritten_bytes_ >
      options_.unwritten_bytes_max * (has_tags(append.schema) ? kBulkUnwrittenFactor : 1)) {
    if (write_failed_) return {Errc::storage_full, "readings cannot be written to the disk"};
    // Force a flush: several logs together can fill the buffer while none reaches its own limit.
    flush(now);
    return {Errc::backpressure, "too many readings wait for the disk"};
  }
  if (append.import != 0 &&
      (!streams_.contains({kImportMarks, ""}) || streams_.at({kImportMarks, ""}).latest.id == 0)) {
    const StreamSchema marks = import_marks_schema();
    DUNLIN_TRY(take(now, {marks, Rows(marks.fields.size())}));
  }
  const std::optional<std::uint64_t> boot =
      append.provisional ? std::optional(append.boot.value_or(options_.boot)) : std::nullopt;
  DUNLIN_TRY(buffer(now, append, track, boot));
  has_provisional_ = has_provisional_ || boot == options_.boot;
  c_.stats.readings_appended += append.rows.size();
  if (append.rows.empty()) report_durable();
  start_write(now);
  return {};
}

// Returns whether readings go to the track of withheld readings instead of their usual one.
bool Origin::withholds(const Append& append, const OwnTrack& home, const Define& define) {
  return c_.budget.memory().withholds && !home.policy.urgent && append.import == 0 &&
         append.schema.name != kRepeatMarks && defines_cost_ < kOwnDefinitionsMax / 2 &&
         withheld_stream(define.id) != nullptr;
}

const Define* Origin::withheld_stream(std::uint64_t id) {
  const auto define = std::ranges::find(defines_, id, &Define::id);
  if (define == defines_.end()) return nullptr;
  const auto [known, fresh] = has_summaries_.try_emplace(id);
  if (fresh) known->second = summary_schema(define->schema).has_value();
  return known->second ? &*define : nullptr;
}

void Origin::add_summaries(const Moment& now, const LogId& log, Interval entries,
                           std::vector<SummaryRows> summaries) {
  OwnTrack& track = owner_of({{}, {}, kSummariesTrack});
  LinkMemory& memory = c_.budget.change();
  for (SummaryRows& each : summaries) {
    const Result<void> taken =
        buffer(now, {std::move(each.schema), std::move(each.rows)}, track, each.boot);
    if (taken.ok()) continue;
    memory.released[log.epoch].insert(entries);
    c_.notice(Notice::Kind::storage_failed, c_.self(),
              "sending raw readings, because the log refuses their summaries: " +
                  taken.error().message());
  }
  cut_pending(now, track);
  memory.summarised[log.epoch] = entries.last;
  if (log.epoch != c_.epoch && entries.last >= c_.table.log(log).state.head())
    memory.summarised.erase(log.epoch);
  start_write(now);
}

// Checks readings, and adds them to the pending ones. `home` is the usual track of their stream.
Result<void> Origin::buffer(const Moment& now, const Append& append, OwnTrack& home,
                            std::optional<std::uint64_t> boot) {
  const Rows& rows = append.rows;
  const std::pair key(append.schema.name, append.token);
  if (const auto sparse = sparse_.find(key); sparse != sparse_.end())
    return buffer_sparse(now, append, sparse->second, home, boot);
  auto known = streams_.find(key);
  const bool inherited = known != streams_.end() && known->second.latest.id == 0;
  const auto for_other_writers = [&](const auto& visit) {
    for (auto at = streams_.lower_bound({key.first, ""});
         at != streams_.end() && at->first.first == key.first; ++at) {
      if (at != known) visit(at->second);
    }
  };
  std::optional<StreamMapping> fresh;
  if (known == streams_.end() || known->second.incoming != append.schema ||
      !holds(known->second, rows)) {
    Define latest = known == streams_.end() ? Define{0, 1, {}, append.token} : known->second.latest;
    if (!rows.empty() && SparseStream::outgrows(latest, append.schema)) {
      SparseStream sparse;
      for (const Define& each : defines_) {
        if (each.schema.name == key.first && each.token == key.second) sparse.add(each);
      }
      sparse.continue_from(latest);
      DUNLIN_TRY(buffer_sparse(now, append, sparse, home, boot));
      sparse_.emplace(key, std::move(sparse));
      return {};
    }
    if (inherited) latest.id = last_stream_id_ + 1;
    std::vector<const Define*> others;
    for_other_writers([&](const StreamMapping& other) { others.push_back(&other.latest); });
    // Others must not be able to spend much of this writer's share.
    const bool adopts = token_costs_[append.token] < kOwnDefinitionsMax / 8 &&
                        defines_cost_ < kOwnDefinitionsMax / 2;
    Result<StreamMapping> mapped = map_shared_stream(
        append.schema, rows, latest, last_stream_id_ + 1, std::move(others), adopts);
    if (!mapped.ok())
      return with_unfit_fields(mapped.error(), append.schema, latest.schema, nullptr);
    fresh = *std::move(mapped);
    if (fresh->defines && known != streams_.end()) reuse_definition(*fresh, defines_);
  }
  DUNLIN_ASSIGN(const std::vector<std::size_t> sizes,
                row_sizes(fresh ? *fresh : known->second, rows));
  if (fresh && fresh->defines) {
    const Result<void> afforded =
        check_quota(append, quota_taken_by(fresh->latest), /*sparse=*/false);
    if (!afforded.ok() && known != streams_.end())
      return with_unfit_fields(afforded.error(), append.schema, known->second.latest.schema,
                               &*fresh);
    DUNLIN_TRY(afforded);
  }
  // All checks are done. From here on nothing fails.
  if (c_.role == Role::gateway && std::exchange(perhaps_copied_, false)) epoch_wanted_ = true;
  if (fresh) {
    if (fresh->labels_dropped)
      c_.notice(Notice::Kind::labels_dropped, c_.self(), append.schema.name);
    if (fresh->latest.id > last_stream_id_) {
      add_definition(now, *fresh);
      for_other_writers([](StreamMapping& other) { other.incoming = {}; });  // they map anew
      // Without rows, only the definition makes a flush wait for this append.
      if (rows.empty() && control_.cut_ticket == 0) control_.cut_ticket = append.ticket;
    }
    known = streams_.insert_or_assign(key, *std::move(fresh)).first;
  }
  last_ticket_ = std::max(last_ticket_, append.ticket);
  add_rows(now, append, {known->second, rows, sizes, 0, rows.size(), 0}, home, boot);
  return {};
}

Result<void> Origin::buffer_sparse(const Moment& now, const Append& append, SparseStream& stream,
                                   OwnTrack& home, std::optional<std::uint64_t> boot) {
  const auto afford = [&](std::size_t cost) { return check_quota(append, cost, /*sparse=*/true); };
  const Result<SparseStream::Mapped> mapped =
      stream.map(append.schema, append.rows, last_stream_id_, afford);
  if (!mapped.ok()) {
    const auto known = streams_.find({append.schema.name, append.token});
    if (known == streams_.end()) return mapped.error();
    return with_unfit_fields(mapped.error(), append.schema, known->second.latest.schema, nullptr);
  }
  if (c_.role == Role::gateway && std::exchange(perhaps_copied_, false)) epoch_wanted_ = true;
  for (const SparseStream::Batch& batch : mapped->batches) {
    if (batch.mapping.labels_dropped)
      c_.notice(Notice::Kind::labels_dropped, c_.self(), append.schema.name);
    if (batch.mapping.latest.id <= last_stream_id_) continue;
    add_definition(now, batch.mapping);
    list_sparse_fields(batch.mapping.latest, streams_[{append.schema.name, append.token}]);
  }
  last_ticket_ = std::max(last_ticket_, append.ticket);
  for (std::size_t i = 0; i < mapped->places.size(); ++i) {
    const auto [index, row] = mapped->places[i];
    const SparseStream::Batch& batch = mapped->batches[index];
    add_rows(now, append, {batch.mapping, batch.rows, batch.sizes, row, row + 1, i}, home, boot);
  }
  return {};
}

void Origin::add_definition(const Moment& now, const StreamMapping& mapping) {
  last_stream_id_ = mapping.latest.id;
  defines_.push_back(mapping.latest);
  if (mapping.defines) charge(mapping.latest);
  cut_entry(now, control_, {mapping.latest});
}

void Origin::add_rows(const Moment& now, const Append& append, const RowRun& run, OwnTrack& home,
                      std::optional<std::uint64_t> boot) {
  const StreamMapping& mapping = run.mapping;
  OwnTrack& track =
      withholds(append, home, mapping.latest) ? owner_of({{}, {}, kWithheldTrack}) : home;
  if (append.import != track.import ||
      (append.import != 0 && append.schema.name != track.imported_stream)) {
    cut_pending(now, track);
    track.import = append.import;
    track.imported_stream = append.schema.name;
  }
  // The mark of an import counts as a reading. Its bytes fit into the reserve of an entry.
  const std::size_t readings_max = std::min<std::size_t>(
      home.policy.flush_readings, append.import != 0 ? kEntryReadingsMax - 1 : SIZE_MAX);
  Samples* samples = nullptr;
  std::size_t numbered = run.begin;
  const auto number_rows_before = [&](std::size_t end) {
    const Seq offset = append.first_row + run.origin - run.begin;
    if (append.first_row != 0 && numbered < end)
      track.pending_rows.insert({offset + numbered, offset + end - 1});
    numbered = end;
  };
  for (std::size_t row = run.begin; row < run.end; ++row) {
    const std::size_t bytes = run.sizes[row];
    if (track.pending_bytes + bytes + kSamplesOverhead > kEntryOpsBytesMax) {
      number_rows_before(row);
      cut_pending(now, track);
      samples = nullptr;
    }
    if (samples == nullptr) samples = &pending_samples(track, mapping.latest, boot);
    if (track.pending_ticket == 0) track.pending_ticket = append.ticket;
    add_row(mapping, run.rows, row, *samples);
    if (!append.rows.source().empty())
      track.reached[append.rows.source()] = append.rows.reached(run.origin + row - run.begin);
    track.pending_readings += 1;
    track.pending_bytes += bytes;
    unwritten_bytes_ += bytes;
    if (track.pending_readings >= readings_max || track.pending_bytes >= home.policy.flush_bytes) {
      number_rows_before(row + 1);
      cut_pending(now, track);
      samples = nullptr;
    }
  }
  number_rows_before(run.end);
  const Instant due =
      (append.since == Instant{} ? now.mono : append.since) + home.policy.flush_interval;
  if (track.pending_readings > 0) track.flush_at = std::min(due, track.flush_at.value_or(due));
}

Result<void> Origin::change(const Moment& now, const Change& change) {
  if (change_) return {Errc::backpressure, "another change of the tables is not durable yet"};
  if (change.op.cbor.size() > kEntryOpsBytesMax)
    return {Errc::too_large, "the change is larger than an entry"};
  const bool full = excess() > 0 && std::ranges::all_of(tracks_, [](const OwnTrack& track) {
                      return track.refusing || is_kept_whole(track.policy.track);
                    });
  // An offline agent cannot free what its snapshot replaces, because no gateway has acknowledged
  // it.
  const bool frees = change.passes_limit ||
                     (change.of_snapshot && (!awaits_acks() || !c_.peers.gateways().empty()));
  // Only a snapshot frees the logs, and it may take two thirds of their size. So that room stays.
  const std::uint64_t reserve = options_.disk_free_min / 2;
  const std::uint64_t snapshot = used_.own_tables.value_or(0) / 3 * 2;
  const bool needs_rest = snapshot > kEntryOpsBytesMax && used_.room(reserve) < snapshot;
  if (write_failed_ || ((full || needs_rest) && !frees))
    return {Errc::storage_full, "the disk has no room for changes of the tables"};
  if (c_.table_logs.refuses_own() && !frees)
    return {Errc::storage_full,
            std::string("changes of tables take half of the size limit, and the rest is for "
                        "readings; delete a third of the rows, or raise max_bytes") +
                (awaits_acks() ? ", or wait until a gateway has the changes" : "")};
  OwnTrack& track = owner_of(change.log);
  if (change.log != track.log || !holds_tables(track.log.track))
    return {Errc::revoked, "the log " + change.log.to_string() + " has ended with its epoch"};
  cut_entry(now, track, {change.op});
  c_.table_logs.add_own(change.op.cbor.size());
  change_ = Changed{track.log, track.next_seq - 1};
  expect_change(now);
  return {};
}

void Origin::expect_change(const Moment& now) {
  epoch_wanted_ = std::exchange(perhaps_copied_, false) || epoch_wanted_;
  start_write(now);
}

void Origin::flush(const Moment& now) {
  for (OwnTrack& track : tracks_) cut_pending(now, track);
  wrote_at_ = now.mono - kBulkWriteSpacing;  // the caller waits
  start_write(now);
}

void Origin::cut_pending(const Moment& now, OwnTrack& track) {
  const Instant due = std::min(now.mono, track.flush_at.value_or(now.mono));
  track.flush_at.reset();
  if (track.pending.empty()) return;
  track.cut_due = std::min(due, track.cut_due.value_or(due));
  for (const auto& [source, position] : track.reached) reached_[source] = position;
  track.reached.clear();
  if (track.import != 0) track.pending.push_back(import_mark(track));
  std::vector<Op> ops;
  for (Samples& samples : track.pending) ops.emplace_back(std::move(samples));
  track.pending.clear();
  track.pending_ids.clear();
  unwritten_bytes_ -= track.pending_bytes;
  track.pending_readings = 0;
  track.pending_bytes = 0;
  if (track.cut_ticket == 0) track.cut_ticket = track.pending_ticket;
  track.pending_ticket = 0;
  track.cut_rows.insert(std::exchange(track.pending_rows, {}));
  cut_entry(now, track, std::move(ops));
}

Samples Origin::import_mark(const OwnTrack& track) const {
  std::int64_t first = INT64_MAX, last = INT64_MIN;
  for (const Samples& samples : track.pending) {
    first = std::min(first, std::ranges::min(samples.rows.times()));
    last = std::max(last, std::ranges::max(samples.rows.times()));
  }
  const Define& marks = streams_.at({kImportMarks, ""}).latest;
  Samples mark{marks.id, {}, first, Rows(marks.schema.fields.size())};
  mark.rows.begin_row(first);
  mark.rows.add_integer(track.import);
  mark.rows.add_integer(static_cast<std::int64_t>(track.log.track.value));
  mark.rows.add_text(track.imported_stream);
  mark.rows.add_integer(last);
  return mark;
}

void Origin::cut_entry(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                       std::optional<EntryId> moved) {
  Entry entry{track.next_seq, c_.clock.next(now), std::move(ops)};
  const Result<ChainLink> link = track.cut.add(std::move(entry), track.hash);
  // Adding the entry cannot fail, because we overestimated its size while buffering its readings.
  DUNLIN_CHECK(link.ok());
  entries_cut_ += 1;
  track.hash = link->after;
  unwritten_bytes_ += link->canonical_bytes;
  cut_bytes_ += link->canonical_bytes;
  advance(now, track, 1, moved);
}

// Uses up sequence numbers. Writes their lineage, unless their ids follow from the last one.
void Origin::advance(const Moment& now, OwnTrack& track, Seq entries,
                     std::optional<EntryId> moved) {
  const Seq first = std::exchange(track.next_seq, track.next_seq + entries);
  first_written_.try_emplace(track.log, first);
  if (c_.role != Role::agent || track.log.track == kControlTrack) return;
  const bool follows = moved ? moved == track.next_moved : track.in_run;
  track.in_run = !moved;
  track.next_moved = moved;
  if (moved) track.next_moved->position += entries;
  if (follows) return;
  // The entry's hash tells runs apart on a board that draws the same nonce after each start.
  const Lineage lineage{track.log.track, first,
                        moved.value_or(EntryId{xxh64(track.hash, c_.nonce.value), first})};
  runs_[track.log] = lineage;
  track.lineage_at = control_.next_seq;
  cut_entry(now, control_, {moved ? moved_lineage_op(lineage, {}) : lineage_op(lineage)});
}

// ---- from entries to durable segments ----

// Encodes the finished but unwritten entries as signed segments. An error changes nothing.
Result<Origin::OwnWrite> Origin::build_write() {
  OwnWrite write;
  const auto build = [&](const OwnTrack& track, Seq needs) -> Result<void> {
    if (track.cut.empty()) return {};
    const LogState& state = c_.table.log(track.log).state;
    DUNLIN_CHECK(track.after_loss || track.cut.entries.front().seq == state.head() + 1);
    const Hash before =
        track.after_loss.value_or(state.head() == 0 ? chain_start(track.log) : state.head_hash());
    DUNLIN_ASSIGN(std::vector<SegmentRecord> built,
                  build_segments(track.log, before, needs, track.cut, c_.signer));
    std::move(built.begin(), built.end(), std::back_inserter(write.segments));
    return {};
  };
  DUNLIN_TRY(build(control_, 0));
  // Each segment names the entry of our metadata log that a receiver must have first. Readings need
  // the newest entry, for the stream definitions. Table changes need only our key and their
  // lineage.
  for (const OwnTrack& track : tracks_)
    DUNLIN_TRY(
        build(track, holds_tables(track.policy.track) ? track.lineage_at : control_.next_seq - 1));
  return write;
}

void Origin::take_cut(OwnTrack& track, OwnWrite& write) {
  for (const ChainLink& link : track.cut.links) write.canonical_bytes += link.canonical_bytes;
  track.cut.clear();
  track.after_loss.reset();
  if (track.cut_ticket != 0 && (write.first_ticket == 0 || track.cut_ticket < write.first_ticket)) {
    write.first_ticket = track.cut_ticket;
  }
  track.cut_ticket = 0;
  write.rows.insert(std::exchange(track.cut_rows, {}));
  if (track.cut_due) write.due = std::min(*track.cut_due, write.due.value_or(*track.cut_due));
  track.cut_due.reset();
}

bool Origin::has_work() const {
  return !control_.cut.empty() || !releases_.empty() || !rollbacks_.empty() ||
         c_.budget.write_due() ||
         std::any_of(tracks_.begin(), tracks_.end(),
                     [](const OwnTrack& t) { return !t.cut.empty(); });
}

void Origin::start_write(const Moment& now) {
  // An extra write to free disk space can exist only while a failed write waits for that space.
  DUNLIN_CHECK(!relief_ || write_);
  const bool waiting = !releases_.empty() || (write_ && !write_->releases.empty());
  if (write_ && write_failed_ && disk_full_ && !relief_ && waiting) return start_relief();
  if (write_ || write_failed_) return;
  if (epoch_wanted_) switch_epoch(now);
  if (!has_work() && !(acks_due_ && *acks_due_ <= now.mono)) return;
  // Write a table change without delay, because its caller is waiting. A delay would gain nothing,
  // because only one change can be pending at a time.
  const bool urgent = change_ && !owner_of(change_->log).cut.empty();
  const bool bulk = has_bulk(tracks_, defines_);
  if (!urgent && cut_bytes_ < (bulk ? kBulkWriteBytes : kWriteBytes) &&
      now.mono < wrote_at_ + (bulk ? kBulkWriteSpacing : kWriteSpacing))
    return;
  Result<OwnWrite> write = build_write();
  if (!write.ok()) return on_write_failed(now, write.error());
  write->token = c_.next_token();
  write->releases = std::exchange(releases_, {});
  write->rollbacks = std::exchange(rollbacks_, {});
  write->epoch = std::exchange(fresh_epoch_, {});
  for (const SegmentRecord& segment : write->segments) {
    if (segment.info.log.track == kWithheldTrack &&
        !c_.budget.memory().summarised.contains(c_.epoch))
      c_.budget.change().summarised[c_.epoch] = 0;
  }
  write->link = c_.budget.take_memory();
  write->entries_cut = entries_cut_;
  for (const auto& [source, position] : reached_) write->sources.push_back({source, position});
  reached_.clear();
  write->segments.insert(write->segments.begin(), kept_.begin(), kept_.end());
  kept_.clear();
  take_cut(control_, *write);
  for (OwnTrack& track : tracks_) take_cut(track, *write);
  write_ = *std::move(write);
  wrote_at_ = now.mono;
  cut_bytes_ = 0;
  emit(*write_);
}

// After a write failed on a full disk, frees space by committing the pending deletions separately.
//
// The same commit must record the deleted readings as lost, in our metadata log. A log may have no
// gap, so the commit also takes the metadata entries of the failed write.
//
// Truncations of logs stay in the failed write, because that write copies the truncated entries.
void Origin::start_relief() {
  const auto is_control = [&](const SegmentRecord& s) { return s.info.log == control_.log; };
  // A gateway's retention declares nothing lost, and its full disk refuses even metadata.
  const bool declares = c_.role == Role::agent;
  OwnWrite relief;
  if (declares)
    std::ranges::copy_if(write_->segments, std::back_inserter(relief.segments), is_control);
  if (declares && !control_.cut.empty()) {
    const LogState& state = c_.table.log(control_.log).state;
    const Hash before = !relief.segments.empty() ? relief.segments.back().info.after
                        : state.head() == 0      ? chain_start(control_.log)
                                                 : state.head_hash();
    Result<std::vector<SegmentRecord>> built =
        build_segments(control_.log, before, 0, control_.cut, c_.signer);
    if (!built.ok()) return;
    std::move(built->begin(), built->end(), std::back_inserter(relief.segments));
    take_cut(control_, relief);
  }
  if (declares) {
    std::erase_if(write_->segments, is_control);
    relief.epoch = std::exchange(write_->epoch, {});
  }
  relief.token = c_.next_token();
  relief.releases = std::exchange(write_->releases, {});
  relief.releases.insert(relief.releases.end(), releases_.begin(), releases_.end());
  releases_.clear();
  relief_ = std::move(relief);
  write_failed_ = false;
  emit(*relief_);
}

void Origin::emit(const OwnWrite& write) {
  Write out{{.segments = write.segments,
             .releases = write.releases,
             .rollbacks = write.rollbacks,
             .sources = write.sources,
             .epoch = write.epoch,
             .link = write.link},
            write.token};
  out.rows = write.rows;
  for (const SegmentRecord& segment : write.segments) uplink_.written(segment.info);
  if (acks_due_) {
    // Store each log's set of acknowledged entries even if it is empty, because a gateway may have
    // withdrawn its acknowledgements.
    for (const auto& [id, log] : c_.table.logs) {
      if (c_.delivers(id) && log.state.head() > 0) out.acks.push_back({id, log.state.acked()});
    }
    acks_due_.reset();
  }
  c_.outputs.push_back(std::move(out));
}

bool Origin::on_write_finished(const Moment& now, const WriteFinished& finished) {
  const bool relieved = relief_ && relief_->token == finished.token;
  if (!relieved && (!write_ || write_->token != finished.token)) return false;
  if (!finished.outcomes.ok()) {
    on_write_failed(now, finished.outcomes.error());
    disk_full_ = finished.outcomes.error().code == Errc::storage_full;
    if (disk_full_) enforce_bounds();
    return true;
  }
  write_failed_ = false;
  retry_after_ = Duration{};
  const OwnWrite done = *std::exchange(relieved ? relief_ : write_, std::nullopt);
  if (done.late) c_.stats.flush_late_max = std::max(c_.stats.flush_late_max, now.mono - *done.due);
  became_durable(done, *finished.outcomes);
  uplink_.push(now, done.segments);
  if (relieved) {
    emit(*write_);
    return true;  // the deletions freed space, so retry the write
  }
  disk_full_ = false;
  entries_stored_ = done.entries_cut;
  report_durable();
  start_write(now);
  return true;
}

// Schedules a retry of the failed write with the same bytes. Callers keep waiting for its entries.
void Origin::on_write_failed(const Moment& now, const Error& error) {
  write_failed_ = true;
  retry_after_ = kWriteRetry.after(retry_after_);
  retry_at_ = now.mono + retry_after_;
  acks_due_ = now.mono;
  c_.notice(Notice::Kind::storage_failed, c_.self(), error.message());
}

void Origin::became_durable(const OwnWrite& write, const std::vector<WriteOutcome>& outcomes) {
  DUNLIN_CHECK(outcomes.size() == write.segments.size());
  unwritten_bytes_ -= std::min(unwritten_bytes_, write.canonical_bytes);
  for (const Rollback& rollback : write.rollbacks) {
    c_.table.log(rollback.log).state.roll_back(rollback.last, rollback.hash);
    uplink_.rolled_back(rollback.log, rollback.last);
    if (holds_tables(rollback.log.track)) c_.outputs.push_back(TablesBehind{});
  }
  if (write.epoch || !write.rollbacks.empty()) move_pending_ = false;
  for (std::size_t i = 0; i < write.segments.size(); ++i) {
    const SegmentInfo& info = write.segments[i].info;
    LogRecord& log = c_.table.log(info.log);
    if (outcomes[i].kind == WriteOutcome::Kind::fork) {
      c_.stats.forks += 1;
      c_.notice(Notice::Kind::fork, c_.self(),
                "own log " + info.log.to_string() + " has two branches on this disk");
      continue;
    }
    log.state.admit(info);
    if (change_ && change_->log == info.log && info.first <= change_->seq &&
        change_->seq <= info.last)
      c_.outputs.push_back(*std::exchange(change_, std::nullopt));
    c_.stats.entries_appended += info.last - info.first + 1;
    for (const Entry& entry : write.segments[i].control) {
      for (const Op& op : entry.ops) {
        if (const auto* lost = std::get_if<Lost>(&op))
          c_.table.log({c_.self(), lost->epoch, lost->track}).state.declare_lost(lost->ranges);
      }
    }
  }
  for (const Release& release : write.releases) {
    c_.table.log(release.log).state.release(release.interval, release.before, release.after);
    leaving_[release.log].erase(release.interval);
  }
}

void Origin::report_durable() {
  Ticket durable = last_ticket_;
  const auto wait_for = [&](Ticket first) {
    if (first != 0) durable = std::min(durable, first - 1);
  };
  for (const OwnTrack& track : tracks_) {
    wait_for(track.cut_ticket);
    wait_for(track.pending_ticket);
  }
  wait_for(control_.cut_ticket);
  if (write_) wait_for(write_->first_ticket);
  if (durable <= durable_ticket_) return;
  durable_ticket_ = durable;
  c_.outputs.push_back(Durable{durable});
}

// ---- epochs ----

void Origin::begin_epoch(const Moment& now) {
  move_pending_ = true;
  if (!std::exchange(epoch_wanted_, true)) {
    c_.stats.epochs_begun += 1;
    c_.notice(Notice::Kind::epoch_begun, c_.self(),
              "a new epoch follows " + control_.log.to_string());
  }
  start_write(now);
}

// Replaces each of this node's logs with a fresh one (a new epoch). Unwritten entries move to the
// new logs and get new numbers, which is safe because no peer has seen them. Streams keep their
// ids, so the moved entries still refer to the right streams.
void Origin::switch_epoch(const Moment& now) {
  epoch_wanted_ = false;
  // A board without a source of randomness may draw the same numbers after each start.
  while (c_.table.find({c_.self(), c_.epoch, kControlTrack}) != nullptr)
    c_.epoch = Epoch{c_.random.next()};
  fresh_epoch_ = c_.epoch;
  const auto start_over = [&](OwnTrack& track) {
    const Chain cut = std::exchange(track.cut, {});
    for (const ChainLink& link : cut.links) unwritten_bytes_ -= link.canonical_bytes;
    track.log.epoch = c_.epoch;
    track.next_seq = track.lineage_at = 1;
    track.in_run = true;
    track.next_moved.reset();
    track.after_loss.reset();
    track.hash = chain_start(track.log);
    return cut.entries;
  };
  cut_bytes_ = 0;
  const Epoch former_epoch = control_.log.epoch;
  const std::vector<Entry> control = start_over(control_);
  cut_entry(now, control_, {Open{c_.signer.public_key(), options_.name}});
  for (const Define& define : defines_) cut_entry(now, control_, {define});
  for (const Entry& entry : control) {
    cut_again(now, control_, entry.ops);
    // The anchor moves to the new epoch, but its written readings stay in the former one.
    const auto* const anchor = std::get_if<TimeAnchor>(&entry.ops.front());
    if (anchor != nullptr && !anchor->epoch) cut_former_anchors(now, *anchor, {former_epoch});
  }
  for (OwnTrack& track : tracks_) {
    const LogId former = track.log;
    for (const Entry& entry : start_over(track)) {
      if (change_ && change_->log == former && change_->seq == entry.seq) {
        change_.reset();
        c_.outputs.push_back(Changed{former, 0});
      } else {
        cut_again(now, track, entry.ops);
      }
    }
  }
  anchored_ = false;
  uplink_.confirm(now);
}

// Copies the operations of an old entry into a new entry of the current log. Omits the node's key
// and stream definitions, because the new logs already begin with those, and the old lineage.
void Origin::cut_again(const Moment& now, OwnTrack& track, std::vector<Op> ops,
                       std::optional<EntryId> moved) {
  std::erase_if(ops, [](const Op& op) {
    return std::holds_alternative<Open>(op) || std::holds_alternative<Define>(op) || lineage_in(op);
  });
  if (!ops.empty()) cut_entry(now, track, std::move(ops), moved);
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
    repeat_losses(now, item.log);
  }
  if (!ops.empty()) cut_entry(now, control_, std::move(ops));
  start_write(now);
}

// ---- time ----

void Origin::check_clock(const Moment& now) {
  mark_misdated(now);
  write_anchors(now);
  mark_unconfirmed(now);
}

void Origin::write_anchors(const Moment& now) {
  if (!now.synchronised() || (unanchored_.empty() && (anchored_ || !has_provisional_))) return;
  if (c_.role == Role::gateway && std::exchange(perhaps_copied_, false)) epoch_wanted_ = true;
  const auto write = [&](const TimeAnchor& anchor, const std::set<Epoch>& epochs) {
    // Readings of a former epoch may still move into the current one.
    cut_entry(now, control_, {anchor});
    cut_former_anchors(now, anchor, epochs);
  };
  std::vector<UnanchoredBoot> ended = std::exchange(unanchored_, {});
  AnchoredBoot present{now.utc - (now.mono - started_).count(), now.anchor_offset,
                       options_.hardware_clock};
  std::optional<std::set<Epoch>> earlier_runs;  // of this boot
  if (!ended.empty() && ended.back().boot == options_.boot) {
    present.began = std::min(present.began,
                             saturating_add(ended.back().times.first, now.anchor_offset.count()));
    earlier_runs = std::move(ended.back().epochs);
    ended.pop_back();
  }
  const std::vector<TimeAnchor> estimates = estimate_anchors(ended, present);
  for (std::size_t i = 0; i < ended.size(); ++i) write(estimates[i], ended[i].epochs);

  if (earlier_runs || (has_provisional_ && !anchored_)) {
    if (!anchor_)
      anchor_ = {options_.boot, options_.boot_id, now.utc - now.anchor_offset.count(), now.utc,
                 static_cast<std::uint64_t>(now.uncertainty.count())};
    write(*anchor_, earlier_runs.value_or(std::set<Epoch>()));
    anchored_ = true;
  }
  start_write(now);
}

// The power may fail before anything confirms the clock, so each mark reaches into the future. The
// marks grow with the run, and a year needs about forty.
void Origin::mark_unconfirmed(const Moment& now) {
  const bool backed =
      options_.hardware_clock && std::chrono::abs(now.anchor_offset) <= NodeClock::kDriftMax;
  if (now.source != ClockSource::unconfirmed || backed || c_.stats.readings_appended == 0 ||
      (marked_until_ && now.mono < *marked_until_))
    return;
  const Duration run = now.mono - started_;
  const Duration ahead = std::max<Duration>(run / 4, std::chrono::hours(1));
  const Duration back = now.mono - marked_until_.value_or(started_);
  marked_until_ = now.mono + ahead;
  mark_approximate(now, {now.utc - (back + NodeClock::kDriftMax).count(), now.utc + ahead.count()},
                   now.anchor_offset);
}

// Stored times never move. So if a confirmation shows that the clock was wrong, both the stored and
// the true times of this run are approximate.
void Origin::mark_misdated(const Moment& now) {
  const bool unchecked =
      now.source == ClockSource::unconfirmed || now.source == ClockSource::hardware;
  const std::optional<Duration> before = std::exchange(
      unconfirmed_offset_, unchecked ? std::optional(now.anchor_offset) : std::nullopt);
  if (!before || unchecked || c_.stats.readings_appended == 0) return;
  const Duration error = now.anchor_offset - *before;
  if (std::chrono::abs(error) <= NodeClock::kDriftMax) return;
  const UtcMicros last = now.utc - std::min<std::int64_t>(error.count(), 0);
  mark_approximate(now, {last - (now.mono - started_ + std::chrono::abs(error)).count(), last},
                   *before);
}

// Writes an uncertain anchor. It moves no reading, because only a boot's first anchor does.
void Origin::mark_approximate(const Moment& now, TimeSpan times, Duration anchor_offset) {
  const std::int64_t half = (times.last - times.first) / 2;
  const UtcMicros middle = times.last - half;
  cut_entry(now, control_,
            {TimeAnchor{options_.boot, options_.boot_id, middle - anchor_offset.count(), middle,
                        static_cast<std::uint64_t>(half)}});
  start_write(now);
}

// Writes an anchor for each of these epochs that is a former one.
void Origin::cut_former_anchors(const Moment& now, TimeAnchor anchor,
                                const std::set<Epoch>& epochs) {
  for (const Epoch epoch : epochs) {
    anchor.epoch = epoch;
    if (epoch != c_.epoch) cut_entry(now, control_, {anchor});
  }
}

void Origin::on_deadline(const Moment& now) {
  for (OwnTrack& track : tracks_) {
    if (track.flush_at && *track.flush_at <= now.mono) cut_pending(now, track);
  }
  if (write_ && write_->due && !write_->late && *write_->due + kLate <= now.mono) {
    write_->late = true;
    c_.stats.flushes_late += 1;
    c_.notice(
        Notice::Kind::flush_late, c_.self(),
        "a write is late, so a power cut would lose more readings than flush_interval allows");
  }
  if (write_failed_ && retry_at_ <= now.mono) {
    write_failed_ = false;
    if (relief_) {
      emit(*relief_);
    } else if (write_) {
      emit(*write_);
    }
  }
  start_write(now);
}

std::optional<Instant> Origin::next_deadline() const {
  std::optional<Instant> next;
  const auto sooner = [&](Instant at) { next = std::min(next.value_or(at), at); };
  for (const OwnTrack& track : tracks_) {
    if (track.flush_at) sooner(*track.flush_at);
  }
  if (write_failed_) sooner(retry_at_);
  if (write_ && write_->due && !write_->late) sooner(*write_->due + kLate);
  if (!write_ && !write_failed_) {
    if (has_work())
      sooner(wrote_at_ + (has_bulk(tracks_, defines_) ? kBulkWriteSpacing : kWriteSpacing));
    // Acknowledgements wait for the next write, if entries are waiting for it.
    if (acks_due_ && !has_work()) sooner(*acks_due_);
  }
  return next;
}

}  // namespace dunlin::replication
