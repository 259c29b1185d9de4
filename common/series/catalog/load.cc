// Loads the catalog from a log database.
//
// Each node declares the schemas of its own streams, and nobody coordinates them. The catalog joins
// these declarations into one set of streams and SQL tables. Loading takes these steps:
//
//   1. It reads the logs, with the present names of their devices and their revocations.
//   2. It reads the definitions, node by node, until a node's quota is full. Equal schemas share
//      one Shape. Corrections rename its stream and fields, and may add fields.
//   3. It makes the columns of each stream, names the tables, and makes their columns.
//   4. It reads the anchors, which date the readings of a boot.
//   5. It links the logs with their definitions, and builds the indexes.
//
// Three rules hold throughout:
//
//   - One node cannot crowd out the others. Each has its own quota of definitions and anchors, and
//     a fair share of a stream's columns.
//   - A field keeps its place in its schema, because stored readings and rollups refer to places.
//     A field that must disappear only loses its name.
//   - A loaded catalog never changes, so threads can share it.
#include <algorithm>
#include <functional>
#include <mutex>
#include <numeric>
#include <set>
#include <tuple>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "common/base/text/text.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/stream_quota.h"
#include "common/core/log/summary_stream.h"
#include "common/series/catalog.h"
#include "common/series/catalog/column_layout.h"
#include "common/series/catalog/corrected_shape.h"
#include "common/series/catalog/rows.h"
#include "common/series/catalog/sql_names.h"
#include "common/series/metadata.h"
#include "common/storage/history/history.h"
#include "common/storage/history/unused_definitions.h"
#include "common/storage/logs/anchors.h"

namespace dunlin::series {

// Says what a catalog leaves out on purpose: what a limited client must not see, and the streams
// that the statement of a partial catalog does not mention.
class CatalogFilter {
 public:
  // `scope` must outlive the filter.
  explicit CatalogFilter(const DeviceScope& scope) : scope_(scope) {}

  // Leaves out the streams that `sql` does not mention, if that saves much time.
  Result<void> narrow(storage::Connection& db, const std::string& sql,
                      const Corrections& corrections);
  // If this is true, all definitions fit the quotas of their nodes.
  bool is_partial() const { return mentions_.has_value(); }

  bool hides(const NodeId& node) const {
    return scope_.is_limited() && !scope_.has(node.to_string());
  }
  // Returns whether the catalog needs the stream of a definition.
  bool wants(const DefinitionRow& row) const;
  // Hides the fields that a schema has only because of corrections of devices outside the scope.
  // They keep their places, because rollups refer to them.
  void hide_foreign_fields(Catalog::Shape& shape) const;

 private:
  const DeviceScope& scope_;
  std::optional<std::string> mentions_;  // the SQL of a partial catalog, in lower case
};

namespace {

// Returns whether a limited client may read a stream. Reports quote the fleet's rules and settings.
bool is_for_customers(std::string_view stream) {
  if (stream == kRepeatMarks || stream == kImportMarks) return true;
  return !is_internal_stream(summarised_stream(stream));
}

}  // namespace

Result<void> CatalogFilter::narrow(storage::Connection& db, const std::string& sql,
                                   const Corrections& corrections) {
  constexpr std::int64_t kManyDefinitions = 500;
  // Which definitions exceed a node's quota depends on all of them. So we may skip some only if
  // all surely fit. A field takes at least six bytes, so `cost` is at least definition_cost().
  const char* const may_skip =
      "SELECT max(n) > ?1 AND max(cost) <= ?2 FROM (SELECT count(*) AS n,"
      " sum(256 + 17 * length(definition)) AS cost FROM streams GROUP BY node)";
  const auto quota = static_cast<std::int64_t>(kOriginDefinitionsMax);
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(may_skip, kManyDefinitions, quota));
  DUNLIN_TRY(select.step());
  if (select.integer(0) == 0) return {};

  // Definitions have the names under which they were written. The SQL may instead have a name
  // with marked capitals, or the new name of a renamed stream.
  std::string mentions = lower(sql);
  std::string unmarked = mentions;
  if (std::erase(unmarked, '^') > 0) mentions += " " + unmarked;
  for (const Correction& correction : corrections) {
    if (correction.action != Correction::Action::rename_stream) continue;
    for (const std::string& former : correction.streams) mentions += " " + lower(former);
  }
  mentions_ = std::move(mentions);
  return {};
}

bool CatalogFilter::wants(const DefinitionRow& row) const {
  if (scope_.is_limited() && !is_for_customers(row.stream())) return false;
  // Any query may need the marks of repeated readings for its warnings.
  if (!mentions_ || row.stream() == kRepeatMarks) return true;
  return mentions_->find(lower(summarised_stream(row.stream()))) != std::string::npos;
}

void CatalogFilter::hide_foreign_fields(Catalog::Shape& shape) const {
  if (!scope_.is_limited()) return;
  std::set<int> visible;
  const auto is_in_scope = [this](const std::string& node) { return scope_.has(node); };
  for (const Catalog::Step& step : shape.steps) {
    const std::vector<std::string>& nodes = step.correction->nodes;  // empty: all devices
    if (nodes.empty() || std::ranges::any_of(nodes, is_in_scope))
      visible.insert(step.fields.begin(), step.fields.end());
  }
  for (std::size_t i = shape.as_written().size(); i < shape.fields.size(); ++i) {
    if (!visible.contains(static_cast<int>(i))) shape.fields[i].name = "";
  }
}

// The nodes whose certificates were revoked, and what still counts of their logs.
struct RevokedNodes {
  std::map<NodeId, Revoke> revocations;
  std::set<Catalog::Origin> counting_epochs;  // the epochs in which readings count

  bool has(const NodeId& node) const { return revocations.contains(node); }
  // Returns whether a revocation has left no reading of an epoch.
  bool voids(const Catalog::Origin& origin) const {
    return has(origin.node) && !counting_epochs.contains(origin);
  }
};

// Fills Data::logs, with the present names of their devices and their revocations, and
// Data::present_names. The logs have no definitions or boots yet.
Result<RevokedNodes> read_log_list(storage::Connection& db, const Replacements& replaced,
                                   const CatalogFilter& filter, Catalog::Data& catalog);

// Sets Log::began, which decides between points of the same time in different logs. The logs must
// have their definitions.
Result<void> order_logs(storage::Connection& db, std::vector<Catalog::Log>& logs);

namespace {

using NamesOfNodes = std::map<std::string, std::string>;  // by the node's id

Result<NamesOfNodes> read_names_of_nodes(storage::Connection& db) {
  NamesOfNodes names;
  DUNLIN_ASSIGN(storage::Statement select, db.prepare("SELECT node, name FROM nodes"));
  DUNLIN_FOR_EACH_ROW(select) {
    names[std::string(select.text(0))] = select.text(1);
  }
  return names;
}

// Sets the texts that queries show. The logs of a replaced board show as those of its successor.
void name_log(const Replacements& replaced, NamesOfNodes& names, Catalog::Log& log) {
  const std::string author = log.log.node.to_string();
  log.node = replaced.present(author);
  log.name = replaced.name_of(log.node, names[log.node]);
  log.epoch = epoch_text(log.log.epoch);
  const auto renamed = replaced.renamed.find(log.node);
  if (renamed != replaced.renamed.end()) {
    log.names = renamed->second;
    log.names.insert(log.names.begin(), DeviceName{names[author]});
  }
}

Seq last_that_counts(const std::map<NodeId, Revoke>& revocations, const LogId& log) {
  const auto revoked = revocations.find(log.node);
  if (revoked == revocations.end()) return kSeqMax;
  const Revoke::End* end = revoked->second.end_of(log);
  return end != nullptr ? end->last : 0;
}

// Sets Log::stamp. The points of a device replace each other across its logs. So all these logs
// get one stamp, which changes if any of them is revoked or joins the device.
void stamp_logs(std::vector<Catalog::Log>& logs) {
  std::map<std::string, std::uint64_t> stamp_of_device;
  for (const Catalog::Log& log : logs) {
    const bool is_revoked = log.last < kSeqMax;
    const bool is_replaced = log.node != log.log.node.to_string();
    if (is_revoked || is_replaced)
      stamp_of_device[log.node] += xxh64(as_bytes(log.log.to_string()), log.last);
  }
  for (Catalog::Log& log : logs) {
    const auto found = stamp_of_device.find(log.node);
    if (found != stamp_of_device.end()) log.stamp = found->second;
  }
}

// Returns the clock of the first stored entry in track 0 of a log's epoch, or 0 if it is unknown.
Result<std::uint64_t> first_clock_of_epoch(storage::Connection& db, const LogId& log) {
  constexpr std::uint64_t kUnknown = 0;
  const char* const sql =
      "SELECT body FROM logs l JOIN segments s ON s.log = l.id WHERE"
      " node = ?1 AND epoch = ?2 AND track = 0 ORDER BY first LIMIT 1";
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, log.node.bytes, log.epoch.value));
  DUNLIN_ASSIGN(const bool found, select.step());
  if (!found) return kUnknown;
  const Result<SegmentHeader> header = parse_segment(select.blob(0));
  if (!header.ok()) return kUnknown;
  const auto entries = decode_entries(*header);
  if (!entries.ok()) return kUnknown;
  return entries->front().hlc.value;
}

}  // namespace

Result<RevokedNodes> read_log_list(storage::Connection& db, const Replacements& replaced,
                                   const CatalogFilter& filter, Catalog::Data& catalog) {
  RevokedNodes revoked;
  DUNLIN_ASSIGN(revoked.revocations, storage::read_revocations(db));
  DUNLIN_ASSIGN(NamesOfNodes names, read_names_of_nodes(db));
  DUNLIN_ASSIGN(storage::Statement select,
                db.prepare("SELECT id, node, epoch, track FROM logs"
                           " WHERE track <> 0 ORDER BY node, epoch, track"));
  DUNLIN_FOR_EACH_ROW(select) {
    Catalog::Log log{.id = select.integer(0), .log = {}, .node = {}, .epoch = {}};
    DUNLIN_ASSIGN(log.log.node, read_node(select, 1));
    if (filter.hides(log.log.node)) continue;
    log.log.epoch = read_epoch(select, 2);
    log.log.track.value = static_cast<std::uint64_t>(select.integer(3));
    name_log(replaced, names, log);
    log.last = last_that_counts(revoked.revocations, log.log);
    if (log.last > 0 && !holds_tables(log.log.track))
      revoked.counting_epochs.insert({log.log.node, log.log.epoch});
    catalog.logs.push_back(std::move(log));
  }
  for (const Catalog::Log& log : catalog.logs) {
    for (const std::string& former : replaced.former_names(log.name))
      catalog.present_names[former] = log.name;
  }
  stamp_logs(catalog.logs);
  return revoked;
}

Result<void> order_logs(storage::Connection& db, std::vector<Catalog::Log>& logs) {
  // It takes a segment for each log, so we do it only for the devices with points in several logs.
  const auto has_points = [](const auto& definition) { return definition.second->has_points(); };
  std::map<std::string_view, std::vector<Catalog::Log*>> by_device;
  for (Catalog::Log& log : logs) {
    if (holds_tables(log.log.track)) continue;
    if (std::ranges::any_of(*log.definitions, has_points)) by_device[log.node].push_back(&log);
  }
  for (const auto& [device, own] : by_device) {
    if (own.size() < 2) continue;
    for (Catalog::Log* const log : own) {
      DUNLIN_ASSIGN(log->began, first_clock_of_epoch(db, log->log));
    }
  }
  return {};
}

// Counts the definitions of one node against its quota (log/stream_quota.h). Compaction marks those
// without readings as unused, and they get only the room that the others leave.
class DefinitionQuota {
 public:
  // Reads the node's marks. `all_fit` promises that no definition exceeds the quota.
  static Result<DefinitionQuota> open(storage::Connection& db, const NodeId& node, bool all_fit);

  bool is_unused(const DefinitionRow& row) const {
    return storage::has_definition(unused_, row.epoch(), row.id());
  }
  bool is_purged(const DefinitionRow& row) const {
    return storage::has_definition(purged_, row.epoch(), row.id());
  }

  // What some definitions of one node have cost so far.
  struct Usage {
    std::size_t cost = 0;     // of the different schemas
    std::size_t repeats = 0;  // how many definitions have a schema that the node has had before
    bool fits() const;
  };

  // Returns what the used definitions, or the unused ones, are charged to.
  Usage& usage(bool unused) { return unused ? with_unused_ : used_; }

 private:
  Result<void> reserve_for_used(storage::Connection& db, const NodeId& node);

  storage::DefinitionIds unused_, purged_;
  Usage used_, with_unused_;  // the second begins with all used definitions
};

bool DefinitionQuota::Usage::fits() const {
  return cost <= kOriginDefinitionsMax && repeats <= kRepeatedDefinitionsMax;
}

Result<DefinitionQuota> DefinitionQuota::open(storage::Connection& db, const NodeId& node,
                                              bool all_fit) {
  DefinitionQuota quota;
  DUNLIN_ASSIGN(quota.unused_, storage::unused_definitions(db, node));
  if (quota.unused_.empty()) return quota;
  DUNLIN_ASSIGN(quota.purged_, storage::purged_definitions(db, node));
  if (!all_fit) DUNLIN_TRY(quota.reserve_for_used(db, node));
  return quota;
}

// Charges all used definitions to `with_unused_` in advance. Otherwise an unused definition could
// take the room of a used one that comes later.
Result<void> DefinitionQuota::reserve_for_used(storage::Connection& db, const NodeId& node) {
  const char* const sql = "SELECT node, epoch, id, definition FROM streams WHERE node = ?1";
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, node.bytes));
  std::unordered_set<std::string> seen;
  DUNLIN_FOR_EACH_ROW(select) {
    if (!with_unused_.fits()) return {};
    const DefinitionRow row(select);
    if (is_unused(row)) continue;
    if (seen.insert(row.schema_key()).second) {
      DUNLIN_ASSIGN(const StreamSchema schema, row.decode_schema(node));
      with_unused_.cost += definition_cost(schema);
    } else {
      with_unused_.repeats += 1;
    }
  }
  return {};
}

using ShapeIndex = std::uint32_t;  // a place in Data::shapes

// Makes one Shape of each different schema, whichever nodes declare it. Fills Data::shapes, and
// adds their streams to Data::streams, as yet without columns.
class ShapePool {
 public:
  // All arguments must outlive the pool. It notes in `empty` which schemas have no readings.
  ShapePool(const CatalogFilter& filter, Catalog::Data& catalog, EmptyShapes& empty)
      : filter_(filter), catalog_(catalog), empty_(empty) {}

  // `key` is a DefinitionRow::schema_key().
  std::optional<ShapeIndex> find(const std::string& key) const;
  // Adds a new schema under the names that the corrections give it.
  ShapeIndex add(std::string key, const StreamSchema& schema, bool unused);
  // Notes that a schema has readings. One used definition of any node shows that.
  void mark_used(ShapeIndex index);

 private:
  const CatalogFilter& filter_;
  Catalog::Data& catalog_;
  EmptyShapes& empty_;
  std::unordered_map<std::string, ShapeIndex> index_of_key_;
};

namespace {

// Finds the fields `_db` and `_ns`, which make the readings of a schema points.
void place_point_fields(const StreamSchema& schema, Catalog::Shape& shape) {
  // Two summaries of one series and time add up, whereas points would replace each other.
  if (shape.summary) return;
  for (std::size_t i = 0; i < schema.fields.size(); ++i) {
    const Field& field = schema.fields[i];
    const int place = static_cast<int>(i);
    if (field.name == kDatabaseTag && field.type == FieldType::tag) shape.database_tag = place;
    if (field.name == kNanosField && field.type == FieldType::int64) shape.nanos_field = place;
  }
  if (!shape.has_points()) shape.nanos_field = -1;
}

bool suggests_kind(const Field& field) {
  return field.kind != FieldKind::unknown || names_a_direction(field.name);
}

// Returns the stream of a new schema, and notes the schema's corrections in it.
const Catalog::Stream& add_to_stream(const Catalog::Shape& shape, const CorrectedStream& corrected,
                                     Catalog::Data& catalog) {
  Catalog::Stream& stream = catalog.streams[corrected.name];
  const bool existed = !stream.name.empty();
  stream.name = corrected.name;
  stream.declared = corrected.name;
  if (corrected.dropped) stream.dropped = true;

  // A second written name means that a rename has joined two streams.
  const bool is_new_name = catalog.by_written_name.emplace(shape.written, &stream).second;
  if (corrected.retagged || (existed && is_new_name)) stream.joins = true;

  // Both lists point into one vector, so the order of addresses is that of the corrections.
  const std::vector<const Correction*> earlier = std::exchange(stream.corrections, {});
  std::ranges::set_union(earlier, corrected.in_force, std::back_inserter(stream.corrections));
  return stream;
}

}  // namespace

std::optional<ShapeIndex> ShapePool::find(const std::string& key) const {
  const auto found = index_of_key_.find(key);
  if (found == index_of_key_.end()) return std::nullopt;
  return found->second;
}

ShapeIndex ShapePool::add(std::string key, const StreamSchema& schema, bool unused) {
  const auto index = static_cast<ShapeIndex>(catalog_.shapes.size());
  index_of_key_.emplace(std::move(key), index);
  Catalog::Shape& shape = catalog_.shapes.emplace_back();
  shape.written = schema.name;
  shape.fields = schema.fields;
  shape.summary = summary_places(schema);

  // Summaries get the corrections of the stream that they summarise, and follow its renames.
  const std::string_view written = shape.summary ? summarised_stream(schema.name) : schema.name;
  CorrectedStream corrected = apply_corrections(*catalog_.corrections, written, shape);
  if (shape.summary) corrected.name = summary_stream_of(corrected.name);
  if (corrected.purged) empty_.purged.insert(&shape);  // until a used definition has it
  if (unused) empty_.unused.insert(&shape);
  filter_.hide_foreign_fields(shape);

  shape.stream = &add_to_stream(shape, corrected, catalog_);
  shape.suggests_kinds =
      !corrected.name.starts_with('@') && std::ranges::any_of(shape.fields, suggests_kind);
  place_point_fields(schema, shape);
  return index;
}

void ShapePool::mark_used(ShapeIndex index) {
  empty_.purged.erase(&catalog_.shapes[index]);
  empty_.unused.erase(&catalog_.shapes[index]);
}

// Decides which schemas of a device give its fields their kinds, if they disagree.
class KindRanking {
 public:
  // Notes a definition, whose schema is at `index`. Call it in the order of the definitions.
  void add(const DefinitionRow& row, const ShapeOfNode& declared, ShapeIndex index, bool unused);
  // Fills Stream::kind_sources. A board inherits the kinds of the boards that it has replaced.
  void fill(const Replacements& replaced, const EmptyShapes& empty, Catalog::Data& catalog) const;

 private:
  // A schema of a node that may give its fields a kind.
  struct KindSource {
    NodeId node;
    ShapeIndex shape;
    auto operator<=>(const KindSource&) const = default;
  };

  // Says who has declared such a schema. Later values win over earlier ones.
  enum class Standing : std::uint8_t {
    unused,       // a token, whose definition has no readings
    later_token,  // a token that names a direction which another token has named first
    token,
    node,
  };

  struct KindRank {
    Standing standing = Standing::unused;
    std::int64_t order = 0;  // within one standing, the greatest wins
    auto operator<=>(const KindRank&) const = default;
  };

  struct FieldOfNode {
    NodeId node;
    std::string stream, field;
    auto operator<=>(const FieldOfNode&) const = default;
  };

  KindRank rank_of(const DefinitionRow& row, const ShapeOfNode& declared, bool unused);
  bool claim_directions(const ShapeOfNode& declared, std::string_view token);

  std::map<KindSource, KindRank> ranks_;
  std::map<FieldOfNode, std::string> first_tokens_;  // the first token that has declared a field
};

void KindRanking::add(const DefinitionRow& row, const ShapeOfNode& declared, ShapeIndex index,
                      bool unused) {
  if (!declared.shape->suggests_kinds) return;
  // A node may declare one schema several times. Its best rank counts.
  const KindRank rank = rank_of(row, declared, unused);
  KindRank& best = ranks_[{declared.node, index}];
  best = std::max(best, rank);
}

// Returns how much a definition counts for the kinds of its fields. Newer versions win.
KindRanking::KindRank KindRanking::rank_of(const DefinitionRow& row, const ShapeOfNode& declared,
                                           bool unused) {
  if (row.token().empty()) return {Standing::node, row.version()};
  if (unused) return {Standing::unused, row.version()};
  if (claim_directions(declared, row.token())) return {Standing::token, row.version()};
  // `ranks_` only grows, so the earlier one of two such definitions wins.
  return {Standing::later_token, -std::ssize(ranks_)};
}

// Among tokens, the first one that has a field decides whether it is a direction. Gives a token
// the unclaimed fields of a schema that name a direction. Returns whether it has them all.
bool KindRanking::claim_directions(const ShapeOfNode& declared, std::string_view token) {
  bool has_all = true;
  for (const Field& field : declared.shape->fields) {
    if (!names_a_direction(field.name)) continue;
    FieldOfNode key{declared.node, declared.shape->stream->name, field.name};
    const std::string& first = first_tokens_.try_emplace(std::move(key), token).first->second;
    if (first != token) has_all = false;
  }
  return has_all;
}

void KindRanking::fill(const Replacements& replaced, const EmptyShapes& empty,
                       Catalog::Data& catalog) const {
  // The members are in the order of their weight, and greater values win.
  struct Candidate {
    Standing standing;
    bool in_service;  // no other board has replaced the node
    std::int64_t order;
    ShapeIndex shape;
    std::string device;
    auto operator<=>(const Candidate&) const = default;
  };
  std::vector<Candidate> candidates;
  for (const auto& [source, rank] : ranks_) {
    const std::string node = source.node.to_string();
    const std::string device = replaced.present(node);
    candidates.push_back({rank.standing, node == device, rank.order, source.shape, device});
  }
  std::ranges::sort(candidates, std::greater());
  for (const Candidate& each : candidates) {
    const Catalog::Shape& shape = catalog.shapes[each.shape];
    if (empty.purged.contains(&shape)) continue;
    Catalog::Stream& stream = catalog.streams.at(shape.stream->name);
    stream.kind_sources[each.device].push_back(&shape);
  }
}

// What the definitions tell the later steps of loading.
struct Declarations {
  std::vector<ShapeOfNode> shapes;  // each schema of a node once, for one node after the other
  EmptyShapes empty;
  KindRanking kinds;
  std::set<NodeId> nodes_cut_off;  // some of their definitions have found no room
  std::set<Catalog::Origin> epochs_with_purged;
};

// Reads the table `streams`, node by node, until a node's quota is full. Fills Data::definitions
// and what a ShapePool fills. Returns `corrupt` when a definition cannot be decoded.
Result<Declarations> read_declarations(storage::Connection& db, const CatalogFilter& filter,
                                       const RevokedNodes& revoked, Catalog::Data& catalog);

namespace {

class DefinitionReader {
 public:
  DefinitionReader(const CatalogFilter& filter, const RevokedNodes& revoked, Catalog::Data& catalog,
                   Declarations& out)
      : filter_(filter),
        revoked_(revoked),
        catalog_(catalog),
        out_(out),
        pool_(filter, catalog, out.empty) {}

  // Adds a row of the table `streams`. Returns false if the node's further rows do not count.
  Result<bool> add(storage::Connection& db, const DefinitionRow& row, const NodeId& node) {
    if (filter_.hides(node)) return false;
    const Catalog::Origin origin{node, row.epoch()};
    if (!filter_.wants(row) || revoked_.voids(origin)) return true;

    if (node_ != node) {
      node_ = node;
      shapes_of_node_ = ShapeSet();
      DUNLIN_ASSIGN(quota_, DefinitionQuota::open(db, node, filter_.is_partial()));
    }
    const bool unused = quota_.is_unused(row);
    if (unused && quota_.is_purged(row)) {
      out_.epochs_with_purged.insert(origin);
      return true;
    }

    DUNLIN_ASSIGN(const std::optional<ShapeIndex> index, admit_schema(row, node, unused));
    if (!index) {
      out_.nodes_cut_off.insert(node);
      // An unused definition hides no readings, and the used ones after it may still fit.
      if (unused) return true;
      catalog_.over_quota.insert(node);
      return false;
    }

    const ShapeOfNode declared{node, &catalog_.shapes[*index]};
    if (shapes_of_node_.insert(*index).second) out_.shapes.push_back(declared);
    out_.kinds.add(row, declared, *index, unused);
    if (origin != epoch_) finish_epoch();
    epoch_ = origin;
    of_epoch_.push_back({row.id(), *index});
    return true;
  }

  // Moves the definitions of the epoch that was being read into the catalog.
  void finish_epoch() {
    if (of_epoch_.empty()) return;
    std::ranges::sort(of_epoch_);  // SQLite takes ids for signed numbers
    catalog_.definitions.try_emplace(epoch_, catalog_.shapes, of_epoch_);
    of_epoch_.clear();
  }

 private:
  using ShapeSet = std::unordered_set<ShapeIndex>;

  // Charges a definition to its node's quota. Returns its Shape, or nothing if the quota is full.
  Result<std::optional<ShapeIndex>> admit_schema(const DefinitionRow& row, const NodeId& node,
                                                 bool unused) {
    std::string key = row.schema_key();
    std::optional<ShapeIndex> index = pool_.find(key);

    // A node also pays for a schema that it shares, so its quota does not depend on other nodes.
    DefinitionQuota::Usage& usage = quota_.usage(unused);
    StreamSchema schema;
    if (index && shapes_of_node_.contains(*index)) {
      usage.repeats += 1;
    } else if (usage.fits()) {
      DUNLIN_ASSIGN(schema, row.decode_schema(node));
      usage.cost += definition_cost(schema);
    }
    if (!usage.fits()) return std::optional<ShapeIndex>();

    if (!index) index = pool_.add(std::move(key), schema, unused);
    if (!unused) pool_.mark_used(*index);
    return index;
  }

  const CatalogFilter& filter_;
  const RevokedNodes& revoked_;
  Catalog::Data& catalog_;
  Declarations& out_;
  ShapePool pool_;

  std::optional<NodeId> node_;  // the one that is being read
  DefinitionQuota quota_;
  ShapeSet shapes_of_node_;

  Catalog::Origin epoch_{};                               // the one that is being read
  std::vector<Catalog::Definitions::Declared> of_epoch_;  // its definitions so far
};

}  // namespace

Result<Declarations> read_declarations(storage::Connection& db, const CatalogFilter& filter,
                                       const RevokedNodes& revoked, Catalog::Data& catalog) {
  const char* const sql =
      "SELECT node, epoch, id, definition, name, version FROM streams"
      " WHERE node > ?1 ORDER BY node, epoch, id";
  Declarations declarations;
  DefinitionReader reader(filter, revoked, catalog, declarations);
  const auto take = [&](const storage::Statement& select, const NodeId& node) {
    return reader.add(db, DefinitionRow(select), node);
  };
  DUNLIN_TRY(read_by_node(db, sql, take));
  reader.finish_epoch();
  return declarations;
}

// Makes the columns of each stream, gives it a table in Data::tables, and makes that table's
// columns. `declared` has each schema of a node once, for one node after the other.
void make_stream_tables(std::span<const ShapeOfNode> declared, const EmptyShapes& empty,
                        Catalog::Data& catalog);

namespace {

void build_columns(ColumnsOf target, std::span<const ShapeOfNode> declared,
                   const EmptyShapes& empty, Catalog::Data& catalog) {
  const bool of_tables = target == ColumnsOf::table;
  std::map<std::string, ColumnLayout> layouts;
  for (const ShapeOfNode& each : declared)
    layouts[(of_tables ? each.shape->table : each.shape->stream)->name].add(each);

  // Empties `layouts` on the way, so that the columns can use their memory.
  std::map<std::string, Catalog::Stream>& out = of_tables ? catalog.tables : catalog.streams;
  for (auto at = layouts.begin(); at != layouts.end(); at = layouts.erase(at)) {
    const auto& [name, layout] = *at;
    layout.build(target, empty, out.at(name), catalog.over_quota);
  }
}

// Returns the purged streams whose names differ only in case from that of a live stream. They
// leave the plain name to that stream, so purging a misspelt stream ends the ambiguity.
std::set<std::string_view> displaced_streams(const EmptyShapes& empty,
                                             const Catalog::Data& catalog) {
  if (empty.purged.empty()) return {};
  std::set<std::string_view> live;
  std::set<std::string> live_in_lower_case;
  for (const Catalog::Shape& shape : catalog.shapes) {
    if (empty.purged.contains(&shape)) continue;
    const std::string_view base = summarised_stream(shape.stream->name);
    if (live.insert(base).second) live_in_lower_case.insert(lower(base));
  }
  std::set<std::string_view> displaced;
  for (const auto& [name, stream] : catalog.streams) {
    const std::string_view base = summarised_stream(name);
    if (!live.contains(base) && live_in_lower_case.contains(lower(base))) displaced.insert(base);
  }
  return displaced;
}

// Gives each stream a table. The summaries of a stream follow its name.
void name_tables(const EmptyShapes& empty, Catalog::Data& catalog) {
  const std::set<std::string_view> displaced = displaced_streams(empty, catalog);
  NameSpellings spellings;
  for (const auto& [name, stream] : catalog.streams) {
    if (displaced.contains(summarised_stream(name))) continue;
    spellings.add(summarised_stream(name));
    if (name.starts_with('@')) spellings.add(lower(name));  // our own names are always taken
  }

  for (Catalog::Shape& shape : catalog.shapes) {
    const std::string& name = shape.stream->name;
    const std::string_view base = summarised_stream(name);
    const std::string prefix = name.substr(0, name.size() - base.size());
    const std::string distinct = displaced.contains(base) ? Catalog::mark_capitals(base) + "^purged"
                                                          : spellings.distinct(base);
    const std::string key = lower(sql_name_of("stream_" + prefix + distinct));
    const Catalog::Stream table{
        .name = key, .columns = {}, .dropped = shape.stream->dropped, .declared = name};
    shape.table = &catalog.tables.try_emplace(key, table).first->second;
    catalog.streams.at(name).table = shape.table;
  }
}

}  // namespace

void make_stream_tables(std::span<const ShapeOfNode> declared, const EmptyShapes& empty,
                        Catalog::Data& catalog) {
  build_columns(ColumnsOf::stream, declared, empty, catalog);
  name_tables(empty, catalog);
  for (auto& [origin, definitions] : catalog.definitions) definitions.index_by_table();
  build_columns(ColumnsOf::table, declared, empty, catalog);
}

// Fills Data::boots from the anchors, which date the readings of a boot. A node with more than
// Catalog::kBootsMax of them joins Data::over_quota.
Result<void> read_boot_list(storage::Connection& db, const CatalogFilter& filter,
                            Catalog::Data& catalog);

namespace {

// Takes a row of the query in read_boot_list().
void add_anchor(const storage::Statement& row, Boots& boots) {
  const auto boot = static_cast<std::uint64_t>(row.integer(2));
  const std::int64_t offset = row.integer(3);
  const bool anchored = row.integer(4) != storage::kProvisionalSeq;
  const UtcMicros utc = row.integer(5);
  const auto uncertainty = static_cast<std::int64_t>(
      std::min<std::uint64_t>(storage::loaded(row.integer(6)), kLatestUtc));

  // The first row of a boot dates it. A provisional row sorts last, so any real anchor wins.
  boots.by_number.try_emplace(boot, Boots::Boot{offset, anchored});
  if (std::cmp_greater_equal(uncertainty, TimeAnchor::kEstimateUs))
    boots.estimated.push_back({utc - uncertainty, saturating_add(utc, uncertainty)});
}

}  // namespace

Result<void> read_boot_list(storage::Connection& db, const CatalogFilter& filter,
                            Catalog::Data& catalog) {
  const char* const sql =
      "SELECT node, epoch, boot, utc - monotonic, seq, utc, uncertainty"
      " FROM anchors WHERE node > ?1 ORDER BY node, epoch, boot, seq";
  std::map<NodeId, std::size_t> counts;
  const auto take = [&](const storage::Statement& select, const NodeId& node) -> Result<bool> {
    if (filter.hides(node)) return false;
    if (++counts[node] > Catalog::kBootsMax) {
      catalog.over_quota.insert(node);
      return false;
    }
    add_anchor(select, catalog.boots[{node, read_epoch(select, 1)}]);
    return true;
  };
  return read_by_node(db, sql, take);
}

// Gives the logs their definitions and boots, and removes the logs that have no definitions yet.
// Then builds the indexes by device and by stream. They point into Data::logs, so no log may move
// afterwards.
void index_logs(const RevokedNodes& revoked, const Declarations& declarations,
                Catalog::Data& catalog);

namespace {

void link_logs(const RevokedNodes& revoked, const Declarations& declarations,
               Catalog::Data& catalog) {
  static const Boots kNoBoots;
  const auto has_steps = [](const auto& definition) { return !definition.second->steps.empty(); };
  for (Catalog::Log& log : catalog.logs) {
    const Catalog::Origin origin{log.log.node, log.log.epoch};
    log.over_quota = declarations.nodes_cut_off.contains(origin.node);
    log.purged = declarations.epochs_with_purged.contains(origin);
    // If we have left out definitions on purpose, the log stays even without any.
    const bool left_out = log.over_quota || log.purged || revoked.has(origin.node);
    if (!left_out && !catalog.definitions.contains(origin)) continue;

    log.definitions = &catalog.definitions[origin];
    const auto boots = catalog.boots.find(origin);
    log.boots = boots != catalog.boots.end() ? &boots->second : &kNoBoots;
    log.corrected = std::ranges::any_of(*log.definitions, has_steps);
  }
  std::erase_if(catalog.logs, [](const Catalog::Log& log) { return log.definitions == nullptr; });
}

void index_by_device(Catalog::Data& catalog) {
  for (std::size_t i = 0; i < catalog.logs.size(); ++i) {
    const Catalog::Log& log = catalog.logs[i];
    if (!log.boots->estimated.empty()) catalog.with_estimates.push_back(i);
    catalog.by_node.push_back(&log);
  }
  catalog.by_name = catalog.by_node;
  std::ranges::stable_sort(catalog.by_node, {}, &Catalog::Log::node);
  std::ranges::stable_sort(catalog.by_name, {}, &Catalog::Log::name);
}

// The indexes come in ascending order, so each extends the last range or begins a new one.
void add_log(std::size_t index, Catalog::Stream& stream) {
  const bool extends = !stream.logs.empty() && stream.logs.back().second >= index;
  if (extends) {
    stream.logs.back().second = index + 1;
  } else {
    stream.logs.emplace_back(index, index + 1);
  }
}

// Fills Stream::shapes and Stream::logs of all streams and tables.
void index_by_stream(Catalog::Data& catalog) {
  // A Shape has only const pointers to its stream and its table.
  std::unordered_map<const Catalog::Stream*, Catalog::Stream*> writable;
  for (auto& [name, stream] : catalog.streams) writable[&stream] = &stream;
  for (auto& [name, table] : catalog.tables) writable[&table] = &table;

  std::unordered_set<const Catalog::Shape*> listed;
  for (std::size_t i = 0; i < catalog.logs.size(); ++i) {
    for (const auto& [id, shape] : *catalog.logs[i].definitions) {
      const bool is_new = listed.insert(shape).second;
      for (Catalog::Stream* const stream : {writable[shape->stream], writable[shape->table]}) {
        if (is_new) stream->shapes.push_back(shape);
        add_log(i, *stream);
      }
    }
  }
}

}  // namespace

void index_logs(const RevokedNodes& revoked, const Declarations& declarations,
                Catalog::Data& catalog) {
  link_logs(revoked, declarations, catalog);
  index_by_device(catalog);
  index_by_stream(catalog);
}

using CatalogFingerprint = std::vector<std::uint64_t>;

// Returns the counts and hashes of all rows that a catalog is made from.
Result<CatalogFingerprint> catalog_fingerprint(storage::Connection& db);

// The large catalogs in use. Queries, compaction, the status and each sink would otherwise have a
// copy each. Nobody waits for the load of another, whose thread may have idle priority.
// Thread-safe.
class LiveCatalogs {
 public:
  using Data = Catalog::Data;

  // Returns a catalog with the same sources as `wanted`, which need not be loaded yet, or null.
  std::shared_ptr<const Data> find(const CatalogFingerprint& fingerprint,
                                   const Replacements& replaced, const Data& wanted);

  // Adds and returns a loaded catalog. If another thread has added an equal one meanwhile, returns
  // that one instead.
  std::shared_ptr<const Data> add(const CatalogFingerprint& fingerprint,
                                  const Replacements& replaced,
                                  const std::shared_ptr<const Data>& loaded);

 private:
  struct Live {
    CatalogFingerprint fingerprint;
    Replacements replaced;
    std::weak_ptr<const Data> data;  // the catalog ends with its last user
  };

  std::shared_ptr<const Data> find_locked(const CatalogFingerprint& fingerprint,
                                          const Replacements& replaced, const Data& wanted);

  std::mutex mutex_;
  std::vector<Live> all_;
};

Result<CatalogFingerprint> catalog_fingerprint(storage::Connection& db) {
  constexpr const char* kSources[] = {
      "SELECT node, epoch, id, definition FROM streams",
      "SELECT node, epoch, boot, seq, utc - monotonic FROM anchors", "SELECT node, name FROM nodes",
      "SELECT operation FROM revocations",
      "SELECT key, value FROM meta WHERE key GLOB 'unused *' OR key GLOB 'purged *'",
      // The first segment of track 0 gives Log::began.
      ("SELECT id, node, epoch, track,"
       " iif(track = 0, (SELECT min(first) FROM segments WHERE log = l.id), 0) FROM logs l")};
  CatalogFingerprint fingerprint;
  for (const char* const sql : kSources) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
    std::uint64_t count = 0;
    std::uint64_t hash = 0;
    DUNLIN_FOR_EACH_ROW(select) {
      count += 1;
      for (int i = 0; i < sqlite3_column_count(select.raw()); ++i)
        hash = xxh64(select.blob(i), hash);
    }
    fingerprint.insert(fingerprint.end(), {count, hash});
  }
  return fingerprint;
}

std::shared_ptr<const Catalog::Data> LiveCatalogs::find(const CatalogFingerprint& fingerprint,
                                                        const Replacements& replaced,
                                                        const Data& wanted) {
  const std::lock_guard lock(mutex_);
  return find_locked(fingerprint, replaced, wanted);
}

std::shared_ptr<const Catalog::Data> LiveCatalogs::add(const CatalogFingerprint& fingerprint,
                                                       const Replacements& replaced,
                                                       const std::shared_ptr<const Data>& loaded) {
  const std::lock_guard lock(mutex_);
  if (auto known = find_locked(fingerprint, replaced, *loaded)) return known;
  all_.push_back({fingerprint, replaced, loaded});
  return loaded;
}

std::shared_ptr<const Catalog::Data> LiveCatalogs::find_locked(
    const CatalogFingerprint& fingerprint, const Replacements& replaced, const Data& wanted) {
  std::erase_if(all_, [](const Live& each) { return each.data.expired(); });
  for (const Live& each : all_) {
    if (each.fingerprint != fingerprint || each.replaced != replaced) continue;
    std::shared_ptr<const Data> data = each.data.lock();
    if (data == nullptr || data->has_history != wanted.has_history) continue;
    if (*data->corrections == *wanted.corrections) return data;
  }
  return nullptr;
}

namespace {

// Takes the steps that the top of this file lists. `catalog` has its scope and its corrections.
Result<void> build_catalog(storage::Connection& db, const Replacements& replaced,
                           const CatalogFilter& filter, Catalog::Data& catalog) {
  DUNLIN_ASSIGN(const RevokedNodes revoked, read_log_list(db, replaced, filter, catalog));
  DUNLIN_ASSIGN(const Declarations declarations, read_declarations(db, filter, revoked, catalog));
  make_stream_tables(declarations.shapes, declarations.empty, catalog);
  DUNLIN_TRY(read_boot_list(db, filter, catalog));
  index_logs(revoked, declarations, catalog);
  declarations.kinds.fill(replaced, declarations.empty, catalog);
  return order_logs(db, catalog.logs);
}

}  // namespace

Result<std::unique_ptr<const Catalog>> Catalog::load(storage::Connection& db,
                                                     const Replacements& replaced,
                                                     std::shared_ptr<const Corrections> corrections,
                                                     const std::string* only_for,
                                                     const DeviceScope& scope) {
  static LiveCatalogs live;
  const auto catalog_of = [](std::shared_ptr<const Data> loaded) {
    return std::unique_ptr<const Catalog>(new Catalog(std::move(loaded)));
  };
  const auto data = std::make_shared<Data>();
  data->scope = scope;
  data->corrections = corrections ? std::move(corrections) : std::make_shared<Corrections>();

  // This statement stays open until we return. Meanwhile all reads see one state of the database.
  DUNLIN_ASSIGN(storage::Statement is_large, db.prepare("SELECT count(*) > 500 FROM streams"));
  DUNLIN_TRY(is_large.step());
  DUNLIN_ASSIGN(data->has_history, storage::has_history(db));
  CatalogFilter filter(scope);
  if (only_for != nullptr) DUNLIN_TRY(filter.narrow(db, *only_for, *data->corrections));
  data->partial = filter.is_partial();

  // A small catalog is not worth sharing. A partial or limited one would not serve other readers.
  const bool shares = is_large.integer(0) != 0 && !data->partial && !scope.is_limited();
  if (!shares) {
    DUNLIN_TRY(build_catalog(db, replaced, filter, *data));
    return catalog_of(data);
  }
  DUNLIN_ASSIGN(const CatalogFingerprint fingerprint, catalog_fingerprint(db));
  if (auto known = live.find(fingerprint, replaced, *data)) return catalog_of(std::move(known));
  DUNLIN_TRY(build_catalog(db, replaced, filter, *data));
  return catalog_of(live.add(fingerprint, replaced, data));
}

}  // namespace dunlin::series
