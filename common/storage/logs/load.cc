// Loads a node's persistent state at start-up.
#include <algorithm>

#include "common/core/codec/entry_codec.h"
#include "common/core/codec/log_state_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/logs/anchors.h"
#include "common/storage/logs/log_store.h"
#include "common/storage/meta.h"
#include "common/storage/row_values.h"

namespace dunlin::storage {

namespace {

// Adds the latest definition of each stream that only former epochs of a node have, with the id 0.
// Takes the fields from unused definitions, except from the latest one of a stream with readings.
// Also adds the earlier versions that readings use, for the quota and for sparse streams.
Result<void> review_own_streams(Connection& db, const NodeId& node, Contents& contents) {
  struct Latest {
    std::uint64_t version = 0;
    Bytes definition;
    bool used = false, present = false;     // true of any version
    std::map<std::uint64_t, Bytes> former;  // by version
  };
  std::map<std::pair<std::string, std::string>, Latest> latest;  // by name and token
  DUNLIN_ASSIGN(const DefinitionIds unused, unused_definitions(db, node));
  DUNLIN_ASSIGN(
      Statement select,
      db.prepare("SELECT name, version, definition, epoch, id FROM streams WHERE node = ?1",
                 node.bytes));
  DUNLIN_FOR_EACH_ROW(select) {
    const ByteView bytes = select.blob(2);
    const std::string token(split_define(bytes).token);
    Latest& known = latest[{std::string(select.text(0)), token}];
    if (!has_definition(unused, Epoch{loaded(select.integer(3))}, loaded(select.integer(4)))) {
      known.used = true;
      known.former.try_emplace(loaded(select.integer(1)), bytes.begin(), bytes.end());
    }
    if (!known.definition.empty() && loaded(select.integer(1)) <= known.version) continue;
    known.version = loaded(select.integer(1));
    known.definition.assign(bytes.begin(), bytes.end());
  }
  for (Define& define : contents.own_streams) {
    Latest& known = latest[{define.schema.name, define.token}];
    known.present = true;
    if (has_definition(unused, contents.epoch, define.id) &&
        (!known.used || define.version < known.version))
      define.schema.fields.clear();
    if (!define.schema.fields.empty()) known.former.erase(define.version);
  }
  for (auto& [key, known] : latest) {
    if (!known.present) known.former[known.version] = std::move(known.definition);
    for (const auto& [version, bytes] : known.former) {
      Result<Op> op = decode_op(bytes);
      auto* const define = op.ok() ? std::get_if<Define>(&*op) : nullptr;
      if (define == nullptr) return {Errc::corrupt, "cannot read the definition of a stream"};
      define->id = 0;
      if (!known.used) define->schema = {key.first, {}};
      contents.own_streams.push_back(std::move(*define));
    }
  }
  return {};
}

}  // namespace

Result<void> LogStore::load_rows() {
  DUNLIN_ASSIGN(arrivals_, Arrivals::load(db_));
  DUNLIN_ASSIGN(const std::int64_t newest,
                db_.query_integer("SELECT ifnull(max(id), 0) FROM segments"));
  last_segment_ = std::max(newest, arrivals_.newest());
  DUNLIN_ASSIGN(Statement select,
                db_.prepare("SELECT id, node, epoch, track, bytes, segments, state FROM logs"));
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const LogId log, read_log_id(select, 1));
    Result<LogState> state = decode_log_state(log, select.blob(6));
    if (!state.ok()) return as_corrupt(state.error());
    LogRow row{select.integer(0), *std::move(state), loaded(select.integer(4)),
               loaded(select.integer(5))};
    merger_.opened(log, row.segments, row.bytes);
    adopt(std::move(row));
  }
  return {};
}

Result<LogStore::Contents> LogStore::load() {
  Contents contents{
      .epoch = epoch_, .logs = {}, .nodes = {}, .own_streams = {}, .own_lost = {}, .own_hlc = {}};
  for (const auto& [log, row] : rows_) contents.logs.push_back(row.state);

  DUNLIN_ASSIGN(Statement nodes, db_.prepare("SELECT node, public_key, name, certificate, state"
                                             " FROM nodes LEFT JOIN log_presence USING(node)"));
  DUNLIN_FOR_EACH_ROW(nodes) {
    KnownNode known;
    const ByteView id = nodes.blob(0);
    if (id.size() != known.node.bytes.size())
      return {Errc::corrupt, "a node id has the wrong size"};
    std::copy(id.begin(), id.end(), known.node.bytes.begin());
    const ByteView key = nodes.blob(1);
    known.public_key.assign(key.begin(), key.end());
    known.name = nodes.text(2);
    const ByteView certificate = nodes.blob(3);
    known.certificate.assign(certificate.begin(), certificate.end());
    const ByteView presence = nodes.blob(4);
    known.presence.assign(presence.begin(), presence.end());
    contents.nodes.push_back(std::move(known));
  }

  for (const auto& [log, row] : rows_) {
    // A gateway has an epoch for each start, and declares nothing lost in them.
    if (log.node == node_ && log.track == kControlTrack && (!has_history_ || log.epoch == epoch_))
      DUNLIN_TRY(load_own_control(row, contents));
  }
  if (has_history_) DUNLIN_TRY(review_own_streams(db_, node_, contents));
  for (const auto& [log, row] : rows_) {
    if (!is_own(log) || row.state.head() == 0) continue;
    DUNLIN_ASSIGN(const std::vector<StoredSegment> newest,
                  read(log, {row.state.head(), row.state.head()}, 0));
    if (newest.empty()) continue;
    const Result<SegmentHeader> header = parse_segment(newest.front().bytes);
    if (!header.ok()) return as_corrupt(header.error());
    const Result<DecodedSegment> decoded = decode_segment(*header);
    if (!decoded.ok()) return as_corrupt(decoded.error());
    contents.own_hlc = std::max(contents.own_hlc, decoded->info.hlc_last);
  }
  DUNLIN_ASSIGN(const std::uint64_t kept_hlc, read_meta_number(db_, "hlc"));
  contents.own_hlc = std::max(contents.own_hlc, Hlc{kept_hlc});
  own_hlc_ = std::max(own_hlc_, contents.own_hlc);
  hlc_at_start_ = own_hlc_;
  DUNLIN_ASSIGN(contents.unanchored, read_unanchored(db_));
  DUNLIN_ASSIGN(const std::string link, read_meta(db_, "link"));
  const Result<Bytes> bytes = from_hex(link);
  contents.link =
      bytes.ok() ? *bytes : Bytes(link.begin(), link.end());  // the replica reports damage
  DUNLIN_ASSIGN(Statement forks, db_.prepare("SELECT DISTINCT node, epoch, track FROM logs"
                                             " JOIN forks ON log = logs.id"));
  DUNLIN_FOR_EACH_ROW(forks) {
    DUNLIN_ASSIGN(const LogId log, read_log_id(forks, 0));
    contents.forked.push_back(log);
  }
  DUNLIN_ASSIGN(Statement revocations,
                db_.prepare("SELECT operation, hlc FROM revocations UNION ALL"
                            " SELECT operation, hlc + part FROM log_revocation_parts"));
  DUNLIN_FOR_EACH_ROW(revocations) {
    DUNLIN_ASSIGN(const Revoke revoke, revocation_of(revocations.blob(0)));
    contents.revocations.emplace_back(Hlc{loaded(revocations.integer(1))}, revoke);
  }
  return contents;
}

Result<void> LogStore::load_own_control(const LogRow& row, Contents& contents) {
  const auto covered = [](const Lost& lost) {
    Seq sum = 0;
    for (const LostRange& range : lost.ranges) sum += range.last - range.first + 1;
    return sum;
  };
  const bool present = row.state.id().epoch == epoch_;
  const LogState* const control = state({node_, epoch_, kControlTrack});
  const bool inherits = control == nullptr || control->head() == 0;
  select_oldest_.with(row.id, 1, 1);
  DUNLIN_FOR_EACH_ROW(select_oldest_) {
    DUNLIN_ASSIGN(const std::vector<Entry> entries, entries_of(select_oldest_.blob(4)));
    for (const Entry& entry : entries) {
      for (const Op& op : entry.ops) {
        if (const auto* define = std::get_if<Define>(&op)) {
          if (present) contents.own_streams.push_back(*define);
          if (inherits) contents.inherit(*define);
        }
        const auto* lost = std::get_if<Lost>(&op);
        if (lost == nullptr) continue;
        // A node reports the entries that it has lost, and each report includes the earlier ones.
        // So keep only the report that covers the most entries.
        auto& known = contents.own_lost;
        const auto same = std::find_if(known.begin(), known.end(), [&](const Lost& other) {
          return other.epoch == lost->epoch && other.track == lost->track;
        });
        if (same == known.end()) {
          known.push_back(*lost);
        } else if (covered(*lost) >= covered(*same)) {
          *same = *lost;
        }
      }
    }
  }
  return {};
}

}  // namespace dunlin::storage
