// Loads the catalog from a log database.
//
// Each node declares the schemas of its own streams, and nobody coordinates them. The catalog joins
// these declarations into one set of streams and SQL tables. Catalog::Builder takes these steps:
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

// Hides the fields that a schema has only because of corrections of devices outside the scope.
// They keep their places, because rollups refer to them.
void hide_foreign_fields(const DeviceScope& scope, Catalog::Shape& shape) {
  std::set<int> visible;
  const auto is_in_scope = [&scope](const std::string& node) { return scope.has(node); };
  for (const Catalog::Step& step : shape.steps) {
    const std::vector<std::string>& nodes = step.correction->nodes;  // empty: all devices
    if (nodes.empty() || std::ranges::any_of(nodes, is_in_scope))
      visible.insert(step.fields.begin(), step.fields.end());
  }
  for (std::size_t i = shape.as_written().size(); i < shape.fields.size(); ++i) {
    if (!visible.contains(static_cast<int>(i))) shape.fields[i].name = "";
  }
}

// Returns whether a limited client may read a stream. Reports quote the fleet's rules and settings.
bool is_for_customers(std::string_view stream) {
  if (stream == kRepeatMarks || stream == kImportMarks) return true;
  return !is_internal_stream(summarised_stream(stream));
}

// ---- sharing ----

using CatalogFingerprint = std::vector<std::uint64_t>;

// Returns the counts and hashes of all rows that a catalog is made from.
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

// The large catalogs in use. Queries, compaction, the status and each sink would otherwise have a
// copy each. Nobody waits for the load of another, whose thread may have idle priority.
// Thread-safe. It is a template because only Catalog may name its type Data.
template <typename Data>
class LiveCatalogs {
 public:
  // Returns a catalog with the same sources as `wanted`, which need not be loaded yet, or null.
  std::shared_ptr<const Data> find(const CatalogFingerprint& fingerprint,
                                   const Replacements& replaced, const Data& wanted) {
    const std::lock_guard lock(mutex_);
    return find_locked(fingerprint, replaced, wanted);
  }

  // Adds and returns a loaded catalog. If another thread has added an equal one meanwhile, returns
  // that one instead.
  std::shared_ptr<const Data> add(const CatalogFingerprint& fingerprint,
                                  const Replacements& replaced,
                                  const std::shared_ptr<const Data>& loaded) {
    const std::lock_guard lock(mutex_);
    if (auto known = find_locked(fingerprint, replaced, *loaded)) return known;
    all_.push_back({fingerprint, replaced, loaded});
    return loaded;
  }

 private:
  struct Live {
    CatalogFingerprint fingerprint;
    Replacements replaced;
    std::weak_ptr<const Data> data;  // the catalog ends with its last user
  };

  std::shared_ptr<const Data> find_locked(const CatalogFingerprint& fingerprint,
                                          const Replacements& replaced, const Data& wanted) {
    std::erase_if(all_, [](const Live& each) { return each.data.expired(); });
    for (const Live& each : all_) {
      if (each.fingerprint != fingerprint || each.replaced != replaced) continue;
      std::shared_ptr<const Data> data = each.data.lock();
      if (data == nullptr || data->has_history != wanted.has_history) continue;
      if (*data->corrections == *wanted.corrections) return data;
    }
    return nullptr;
  }

  std::mutex mutex_;
  std::vector<Live> all_;
};

}  // namespace

class Catalog::Builder {
 public:
  // `catalog` must have its scope and its corrections already.
  explicit Builder(Data& catalog) : catalog_(catalog) {}

  // Makes build() skip the streams that `sql` does not mention, if that saves much time.
  Result<void> narrow(storage::Connection& db, const std::string& sql) {
    constexpr std::int64_t kManyDefinitions = 500;
    // Which definitions exceed a node's quota depends on all of them. So we may skip some only if
    // all surely fit. A field takes at least six bytes, so `cost` is at least definition_cost().
    const char* const may_skip =
        "SELECT max(n) > ?1 AND max(cost) <= ?2 FROM (SELECT count(*) AS n,"
        " sum(256 + 17 * length(definition)) AS cost FROM streams GROUP BY node)";
    const auto quota = static_cast<std::int64_t>(kOriginDefinitionsMax);
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(may_skip, kManyDefinitions, quota));
    DUNLIN_TRY(select.step());
    catalog_.partial = select.integer(0) != 0;

    // Definitions have the names under which they were written. The SQL may instead have a name
    // with marked capitals, or the new name of a renamed stream.
    mentions_ = lower(sql);
    std::string unmarked = mentions_;
    if (std::erase(unmarked, '^') > 0) mentions_ += " " + unmarked;
    for (const Correction& correction : *catalog_.corrections) {
      if (correction.action != Correction::Action::rename_stream) continue;
      for (const std::string& former : correction.streams) mentions_ += " " + lower(former);
    }
    return {};
  }

  // Takes the steps that the top of this file lists.
  Result<void> build(storage::Connection& db, const Replacements& replaced) {
    DUNLIN_ASSIGN(revoked_, storage::read_revocations(db));
    DUNLIN_TRY(read_names(db));
    DUNLIN_TRY(read_logs(db, replaced));

    DUNLIN_TRY(read_definitions(db));

    build_columns(ColumnsOf::stream, stream_layouts_, catalog_.streams);
    name_tables();
    index_definitions_by_table();
    build_columns(ColumnsOf::table, table_layouts_, catalog_.tables);

    DUNLIN_TRY(read_anchors(db));

    link_logs();
    index_logs();
    list_logs_of_streams();
    rank_kind_sources(replaced);
    return order_logs(db);
  }

 private:
  using ShapeIndex = std::uint32_t;  // a place in Data::shapes

  // What some definitions of one node have cost so far.
  struct Usage {
    std::size_t cost = 0;     // of the different schemas
    std::size_t repeats = 0;  // how many definitions have a schema that the node has had before
    bool fits() const {
      return cost <= kOriginDefinitionsMax && repeats <= kRepeatedDefinitionsMax;
    }
  };

  // What we know of the node whose definitions are being read.
  struct Account {
    std::optional<NodeId> node = {};
    // Compaction has given these marks (storage/history/unused_definitions.h).
    storage::DefinitionIds unused = {}, purged = {};
    // `with_unused` begins with all used definitions, so the others get only the room that is left.
    Usage used = {}, with_unused = {};
    std::unordered_set<const Shape*> shapes = {};
    std::map<std::string, std::size_t> writers = {};  // a number for each token
  };

  struct EpochDefinition {
    std::uint64_t id;
    ShapeIndex shape;
    auto operator<=>(const EpochDefinition&) const = default;
  };

  // A schema of a node that may give its fields a kind.
  struct KindSource {
    NodeId node;
    ShapeIndex shape;
    auto operator<=>(const KindSource&) const = default;
  };

  // Says who has declared such a schema. Later values win over earlier ones.
  enum class Standing {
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

  bool is_hidden(const NodeId& node) const {
    return catalog_.scope.is_limited() && !catalog_.scope.has(node.to_string());
  }

  // ---- step 1: logs ----

  Result<void> read_names(storage::Connection& db) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare("SELECT node, name FROM nodes"));
    DUNLIN_FOR_EACH_ROW(select) {
      names_of_nodes_[std::string(select.text(0))] = select.text(1);
    }
    return {};
  }

  Result<void> read_logs(storage::Connection& db, const Replacements& replaced) {
    DUNLIN_ASSIGN(storage::Statement select,
                  db.prepare("SELECT id, node, epoch, track FROM logs"
                             " WHERE track <> 0 ORDER BY node, epoch, track"));
    DUNLIN_FOR_EACH_ROW(select) {
      Log log{.id = select.integer(0), .log = {}, .node = {}, .epoch = {}};
      DUNLIN_ASSIGN(log.log.node, read_node(select, 1));
      if (is_hidden(log.log.node)) continue;
      log.log.epoch = read_epoch(select, 2);
      log.log.track.value = static_cast<std::uint64_t>(select.integer(3));
      name_log(replaced, log);
      log.last = last_that_counts(log.log);
      if (log.last > 0 && !holds_tables(log.log.track))
        counting_epochs_.insert({log.log.node, log.log.epoch});
      catalog_.logs.push_back(std::move(log));
    }
    for (const Log& log : catalog_.logs) {
      for (const std::string& former : replaced.former_names(log.name))
        catalog_.present_names[former] = log.name;
    }
    stamp_logs();
    return {};
  }

  // Sets the texts that queries show. The logs of a replaced board show as those of its successor.
  void name_log(const Replacements& replaced, Log& log) {
    const std::string author = log.log.node.to_string();
    log.node = replaced.present(author);
    log.name = replaced.name_of(log.node, names_of_nodes_[log.node]);
    log.epoch = epoch_text(log.log.epoch);
    const auto renamed = replaced.renamed.find(log.node);
    if (renamed != replaced.renamed.end()) {
      log.names = renamed->second;
      log.names.insert(log.names.begin(), DeviceName{names_of_nodes_[author]});
    }
  }

  Seq last_that_counts(const LogId& log) const {
    const auto revoked = revoked_.find(log.node);
    if (revoked == revoked_.end()) return kSeqMax;
    const Revoke::End* end = revoked->second.end_of(log);
    return end != nullptr ? end->last : 0;
  }

  // Sets Log::stamp. The points of a device replace each other across its logs. So all these logs
  // get one stamp, which changes if any of them is revoked or joins the device.
  void stamp_logs() {
    std::map<std::string, std::uint64_t> stamp_of_device;
    for (const Log& log : catalog_.logs) {
      const bool is_revoked = log.last < kSeqMax;
      const bool is_replaced = log.node != log.log.node.to_string();
      if (is_revoked || is_replaced)
        stamp_of_device[log.node] += xxh64(as_bytes(log.log.to_string()), log.last);
    }
    for (Log& log : catalog_.logs) {
      const auto found = stamp_of_device.find(log.node);
      if (found != stamp_of_device.end()) log.stamp = found->second;
    }
  }

  // ---- step 2: definitions ----

  Result<void> read_definitions(storage::Connection& db) {
    const char* const sql =
        "SELECT node, epoch, id, definition, name, version FROM streams"
        " WHERE node > ?1 ORDER BY node, epoch, id";
    const auto take = [&](const storage::Statement& select, const NodeId& node) {
      return read_definition(db, DefinitionRow(select), node);
    };
    DUNLIN_TRY(read_by_node(db, sql, take));
    finish_epoch();
    // The next steps can use this memory.
    shape_of_key_.clear();
    account_ = {};
    return {};
  }

  // Adds a row of the table `streams`. Returns false if the node's further rows do not count.
  Result<bool> read_definition(storage::Connection& db, const DefinitionRow& row,
                               const NodeId& node) {
    if (is_hidden(node)) return false;
    if (!is_wanted(row)) return true;
    const Origin origin{node, row.epoch()};
    if (revoked_.contains(node) && !counting_epochs_.contains(origin)) return true;

    if (account_.node != node) DUNLIN_TRY(open_account(db, node));
    const bool unused = is_unused(row);
    if (unused && storage::has_definition(account_.purged, origin.epoch, row.id())) {
      epochs_with_purged_.insert(origin);
      return true;
    }

    DUNLIN_ASSIGN(const std::optional<ShapeIndex> index, admit_schema(row, unused));
    if (!index) {
      nodes_cut_off_.insert(node);
      // An unused definition hides no readings, and the used ones after it may still fit.
      if (unused) return true;
      catalog_.over_quota.insert(node);
      return false;
    }

    declare(row, *index, unused);
    if (origin != epoch_) finish_epoch();
    epoch_ = origin;
    of_epoch_.push_back({row.id(), *index});
    return true;
  }

  // Returns whether a limited or partial catalog needs the stream of a definition.
  bool is_wanted(const DefinitionRow& row) const {
    if (catalog_.scope.is_limited() && !is_for_customers(row.stream())) return false;
    // Any query may need the marks of repeated readings for its warnings.
    if (!catalog_.partial || row.stream() == kRepeatMarks) return true;
    return mentions_.find(lower(summarised_stream(row.stream()))) != std::string::npos;
  }

  bool is_unused(const DefinitionRow& row) const {
    return storage::has_definition(account_.unused, row.epoch(), row.id());
  }

  // Begins with the definitions of another node.
  Result<void> open_account(storage::Connection& db, const NodeId& node) {
    account_ = {node};
    DUNLIN_ASSIGN(account_.unused, storage::unused_definitions(db, node));
    if (account_.unused.empty()) return {};
    DUNLIN_ASSIGN(account_.purged, storage::purged_definitions(db, node));
    if (catalog_.partial) return {};  // all definitions fit
    return reserve_for_used(db, node);
  }

  // Charges all used definitions to `with_unused` in advance. Otherwise an unused definition could
  // take the room of a used one that comes later.
  Result<void> reserve_for_used(storage::Connection& db, const NodeId& node) {
    const char* const sql = "SELECT node, epoch, id, definition FROM streams WHERE node = ?1";
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql, node.bytes));
    Usage& usage = account_.with_unused;
    std::unordered_set<std::string> seen;
    DUNLIN_FOR_EACH_ROW(select) {
      if (!usage.fits()) return {};
      const DefinitionRow row(select);
      if (is_unused(row)) continue;
      if (seen.insert(row.schema_key()).second) {
        DUNLIN_ASSIGN(const StreamSchema schema, row.decode_schema(node));
        usage.cost += definition_cost(schema);
      } else {
        usage.repeats += 1;
      }
    }
    return {};
  }

  // Charges a definition to its node's quota. Returns its Shape, or nothing if the quota is full.
  Result<std::optional<ShapeIndex>> admit_schema(const DefinitionRow& row, bool unused) {
    std::string key = row.schema_key();
    std::optional<ShapeIndex> index;
    if (const auto known = shape_of_key_.find(key); known != shape_of_key_.end())
      index = known->second;

    // A node also pays for a schema that it shares, so its quota does not depend on other nodes.
    Usage& usage = unused ? account_.with_unused : account_.used;
    const bool is_repeat = index && account_.shapes.contains(&catalog_.shapes[*index]);
    StreamSchema schema;
    if (is_repeat) {
      usage.repeats += 1;
    } else if (usage.fits()) {
      DUNLIN_ASSIGN(schema, row.decode_schema(*account_.node));
      usage.cost += definition_cost(schema);
    }
    if (!usage.fits()) return std::optional<ShapeIndex>();

    if (!index) {
      index = static_cast<ShapeIndex>(catalog_.shapes.size());
      shape_of_key_.emplace(std::move(key), *index);
      const Shape& shape = add_shape(schema);
      if (unused) empty_.unused.insert(&shape);
    }
    // One used definition of any node shows that the schema has readings.
    if (!unused) {
      empty_.purged.erase(&catalog_.shapes[*index]);
      empty_.unused.erase(&catalog_.shapes[*index]);
    }
    return index;
  }

  // Adds a new schema under the names that the corrections give it.
  const Shape& add_shape(const StreamSchema& schema) {
    Shape& shape = catalog_.shapes.emplace_back();
    shape.written = schema.name;
    shape.fields = schema.fields;
    shape.summary = summary_places(schema);

    // Summaries get the corrections of the stream that they summarise, and follow its renames.
    const std::string_view written = shape.summary ? summarised_stream(schema.name) : schema.name;
    CorrectedStream corrected = apply_corrections(*catalog_.corrections, written, shape);
    if (shape.summary) corrected.name = summary_stream_of(corrected.name);
    if (corrected.purged) empty_.purged.insert(&shape);  // until a used definition has it
    if (catalog_.scope.is_limited()) hide_foreign_fields(catalog_.scope, shape);

    shape.stream = &add_to_stream(shape, corrected);
    shape.suggests_kinds =
        !corrected.name.starts_with('@') && std::ranges::any_of(shape.fields, suggests_kind);
    place_point_fields(schema, shape);
    return shape;
  }

  // Returns the stream of a new schema, and notes the schema's corrections in it.
  const Stream& add_to_stream(const Shape& shape, const CorrectedStream& corrected) {
    Stream& stream = catalog_.streams[corrected.name];
    const bool existed = !stream.name.empty();
    stream.name = corrected.name;
    stream.declared = corrected.name;
    if (corrected.dropped) stream.dropped = true;

    // A second written name means that a rename has joined two streams.
    const bool is_new_name = catalog_.by_written_name.emplace(shape.written, &stream).second;
    if (corrected.retagged || (existed && is_new_name)) stream.joins = true;

    // Both lists point into one vector, so the order of addresses is that of the corrections.
    const std::vector<const Correction*> earlier = std::exchange(stream.corrections, {});
    std::ranges::set_union(earlier, corrected.in_force, std::back_inserter(stream.corrections));
    return stream;
  }

  // Notes that the current node uses a schema.
  void declare(const DefinitionRow& row, ShapeIndex index, bool unused) {
    Shape& shape = catalog_.shapes[index];
    std::size_t& writer = account_.writers[std::string(row.token())];
    if (writer == 0) writer = ++writer_count_;

    if (account_.shapes.insert(&shape).second) {
      const ShapeOfNode declared{*account_.node, &shape};
      stream_layouts_[shape.stream->name].add(declared);
      declarations_.push_back(declared);  // for the tables, which have no names yet
    }
    if (shape.suggests_kinds) {
      // A node may declare one schema several times. Its best rank counts.
      const KindRank rank = kind_rank_of(row, shape, writer, unused);
      KindRank& best = kind_ranks_[{*account_.node, index}];
      best = std::max(best, rank);
    }
  }

  // Returns how much a definition counts for the kinds of its fields. Newer versions win.
  KindRank kind_rank_of(const DefinitionRow& row, const Shape& shape, std::size_t writer,
                        bool unused) {
    if (row.token().empty()) return {Standing::node, row.version()};
    if (unused) return {Standing::unused, row.version()};
    if (claim_directions(shape, writer)) return {Standing::token, row.version()};
    // `kind_ranks_` only grows, so the earlier one of two such definitions wins.
    return {Standing::later_token, -std::ssize(kind_ranks_)};
  }

  // Among tokens, the first one that has a field decides whether it is a direction. Gives a writer
  // the unclaimed fields of a schema that name a direction. Returns whether it has them all.
  bool claim_directions(const Shape& shape, std::size_t writer) {
    bool has_all = true;
    for (const Field& field : shape.fields) {
      if (!names_a_direction(field.name)) continue;
      FieldOfNode key{*account_.node, shape.stream->name, field.name};
      const std::size_t first = first_writers_.try_emplace(std::move(key), writer).first->second;
      if (first != writer) has_all = false;
    }
    return has_all;
  }

  // Moves the definitions of the epoch that was being read into the catalog.
  void finish_epoch() {
    if (of_epoch_.empty()) return;
    std::ranges::sort(of_epoch_);  // SQLite takes ids for signed numbers
    // Ids are unique, so these two show whether they are 1, 2, 3 and so on. Those take no memory.
    const bool dense = of_epoch_.front().id == 1 && of_epoch_.back().id == of_epoch_.size();
    Definitions& out = catalog_.definitions[epoch_];
    out.all_ = &catalog_.shapes;
    out.shapes_.reserve(of_epoch_.size());
    for (const EpochDefinition& each : of_epoch_) {
      if (!dense) out.ids_.push_back(each.id);
      out.shapes_.push_back(each.shape);
    }
    of_epoch_.clear();
  }

  // ---- step 3: columns and tables ----

  // Empties `layouts` on the way, so that the columns can use their memory.
  void build_columns(ColumnsOf target, std::map<std::string, ColumnLayout>& layouts,
                     std::map<std::string, Stream>& out) {
    for (auto at = layouts.begin(); at != layouts.end(); at = layouts.erase(at)) {
      const auto& [name, layout] = *at;
      layout.build(target, empty_, out.at(name), catalog_.over_quota);
    }
  }

  // Gives each stream a table. The summaries of a stream follow its name.
  void name_tables() {
    const std::set<std::string_view> displaced = displaced_streams();
    NameSpellings spellings;
    for (const auto& [name, stream] : catalog_.streams) {
      if (displaced.contains(summarised_stream(name))) continue;
      spellings.add(summarised_stream(name));
      if (name.starts_with('@')) spellings.add(lower(name));  // our own names are always taken
    }

    for (Shape& shape : catalog_.shapes) {
      const std::string& name = shape.stream->name;
      const std::string_view base = summarised_stream(name);
      const std::string prefix = name.substr(0, name.size() - base.size());
      const std::string distinct =
          displaced.contains(base) ? mark_capitals(base) + "^purged" : spellings.distinct(base);
      const std::string key = lower(sql_name_of("stream_" + prefix + distinct));
      const Stream table{
          .name = key, .columns = {}, .dropped = shape.stream->dropped, .declared = name};
      shape.table = &catalog_.tables.try_emplace(key, table).first->second;
      catalog_.streams.at(name).table = shape.table;
    }
    for (const ShapeOfNode& each : declarations_) table_layouts_[each.shape->table->name].add(each);
  }

  // Returns the purged streams whose names differ only in case from that of a live stream. They
  // leave the plain name to that stream, so purging a misspelt stream ends the ambiguity.
  std::set<std::string_view> displaced_streams() const {
    if (empty_.purged.empty()) return {};
    std::set<std::string_view> live;
    std::set<std::string> live_in_lower_case;
    for (const Shape& shape : catalog_.shapes) {
      if (empty_.purged.contains(&shape)) continue;
      const std::string_view base = summarised_stream(shape.stream->name);
      if (live.insert(base).second) live_in_lower_case.insert(lower(base));
    }
    std::set<std::string_view> displaced;
    for (const auto& [name, stream] : catalog_.streams) {
      const std::string_view base = summarised_stream(name);
      if (!live.contains(base) && live_in_lower_case.contains(lower(base))) displaced.insert(base);
    }
    return displaced;
  }

  // Builds the index of Definitions::places_in(). The sort is stable, so the ids of each table stay
  // in ascending order.
  void index_definitions_by_table() {
    for (auto& each : catalog_.definitions) {
      Definitions& all = each.second;
      all.by_table_.resize(all.size());
      std::iota(all.by_table_.begin(), all.by_table_.end(), 0U);
      const auto table_at = [&all](std::uint32_t place) { return all.shape_at(place)->table; };
      std::ranges::stable_sort(all.by_table_, {}, table_at);
    }
  }

  // ---- step 4: anchors ----

  Result<void> read_anchors(storage::Connection& db) {
    const char* const sql =
        "SELECT node, epoch, boot, utc - monotonic, seq, utc, uncertainty"
        " FROM anchors WHERE node > ?1 ORDER BY node, epoch, boot, seq";
    std::map<NodeId, std::size_t> counts;
    const auto take = [&](const storage::Statement& select, const NodeId& node) -> Result<bool> {
      if (is_hidden(node)) return false;
      if (++counts[node] > kBootsMax) {
        catalog_.over_quota.insert(node);
        return false;
      }
      add_anchor(select, catalog_.boots[{node, read_epoch(select, 1)}]);
      return true;
    };
    return read_by_node(db, sql, take);
  }

  // Takes a row of the query in read_anchors().
  static void add_anchor(const storage::Statement& row, Boots& boots) {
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

  // ---- step 5: links and indexes ----

  // Gives the logs their definitions and boots, and removes the logs that have no definitions yet.
  void link_logs() {
    static const Boots kNoBoots;
    const auto has_steps = [](const auto& definition) { return !definition.second->steps.empty(); };
    for (Log& log : catalog_.logs) {
      const Origin origin{log.log.node, log.log.epoch};
      log.over_quota = nodes_cut_off_.contains(origin.node);
      log.purged = epochs_with_purged_.contains(origin);
      // If we have left out definitions on purpose, the log stays even without any.
      const bool left_out = log.over_quota || log.purged || revoked_.contains(origin.node);
      if (!left_out && !catalog_.definitions.contains(origin)) continue;

      log.definitions = &catalog_.definitions[origin];
      const auto boots = catalog_.boots.find(origin);
      log.boots = boots != catalog_.boots.end() ? &boots->second : &kNoBoots;
      log.corrected = std::ranges::any_of(*log.definitions, has_steps);
    }
    std::erase_if(catalog_.logs, [](const Log& log) { return log.definitions == nullptr; });
  }

  // The indexes point into `logs`, so no log may move from here on.
  void index_logs() {
    for (std::size_t i = 0; i < catalog_.logs.size(); ++i) {
      const Log& log = catalog_.logs[i];
      if (!log.boots->estimated.empty()) catalog_.with_estimates.push_back(i);
      catalog_.by_node.push_back(&log);
    }
    catalog_.by_name = catalog_.by_node;
    std::ranges::stable_sort(catalog_.by_node, {}, &Log::node);
    std::ranges::stable_sort(catalog_.by_name, {}, &Log::name);
  }

  // Fills Stream::shapes and Stream::logs of all streams and tables.
  void list_logs_of_streams() {
    // A Shape has only const pointers to its stream and its table.
    std::unordered_map<const Stream*, Stream*> writable;
    for (auto& [name, stream] : catalog_.streams) writable[&stream] = &stream;
    for (auto& [name, table] : catalog_.tables) writable[&table] = &table;

    std::unordered_set<const Shape*> listed;
    for (std::size_t i = 0; i < catalog_.logs.size(); ++i) {
      for (const auto& [id, shape] : *catalog_.logs[i].definitions) {
        const bool is_new = listed.insert(shape).second;
        for (Stream* const stream : {writable[shape->stream], writable[shape->table]}) {
          if (is_new) stream->shapes.push_back(shape);
          add_log(i, *stream);
        }
      }
    }
  }

  // The indexes come in ascending order, so each extends the last range or begins a new one.
  static void add_log(std::size_t index, Stream& stream) {
    const bool extends = !stream.logs.empty() && stream.logs.back().second >= index;
    if (extends) {
      stream.logs.back().second = index + 1;
    } else {
      stream.logs.emplace_back(index, index + 1);
    }
  }

  // Fills Stream::kind_sources. A board inherits the kinds of the boards that it has replaced.
  void rank_kind_sources(const Replacements& replaced) {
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
    for (const auto& [source, rank] : kind_ranks_) {
      const std::string node = source.node.to_string();
      const std::string device = replaced.present(node);
      candidates.push_back({rank.standing, node == device, rank.order, source.shape, device});
    }
    std::ranges::sort(candidates, std::greater());
    for (const Candidate& each : candidates) {
      const Shape& shape = catalog_.shapes[each.shape];
      if (empty_.purged.contains(&shape)) continue;
      Stream& stream = catalog_.streams.at(shape.stream->name);
      stream.kind_sources[each.device].push_back(&shape);
    }
  }

  // Sets Log::began, which decides between points of the same time in different logs. That takes a
  // segment for each log, so we do it only for the devices that have points in several logs.
  Result<void> order_logs(storage::Connection& db) {
    const auto has_points = [](const auto& definition) { return definition.second->has_points(); };
    std::map<std::string_view, std::vector<Log*>> by_device;
    for (Log& log : catalog_.logs) {
      if (holds_tables(log.log.track)) continue;
      if (std::ranges::any_of(*log.definitions, has_points)) by_device[log.node].push_back(&log);
    }
    for (const auto& [device, logs] : by_device) {
      if (logs.size() < 2) continue;
      for (Log* const log : logs) {
        DUNLIN_ASSIGN(log->began, first_clock_of_epoch(db, log->log));
      }
    }
    return {};
  }

  // Returns the clock of the first stored entry in track 0 of a log's epoch, or 0 if it is unknown.
  static Result<std::uint64_t> first_clock_of_epoch(storage::Connection& db, const LogId& log) {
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

  Data& catalog_;
  std::string mentions_;  // the SQL of a partial catalog, in lower case

  // Step 1 fills these members.
  std::map<NodeId, Revoke> revoked_;
  std::map<std::string, std::string> names_of_nodes_;
  std::set<Origin> counting_epochs_;  // the epochs in which readings count

  // Only step 2 uses these members.
  Account account_;
  Origin epoch_{};                         // the one that is being read
  std::vector<EpochDefinition> of_epoch_;  // its definitions so far
  // Lets nodes that declare identical streams share one Shape, by DefinitionRow::schema_key().
  std::unordered_map<std::string, ShapeIndex> shape_of_key_;
  std::size_t writer_count_ = 0;
  std::map<FieldOfNode, std::size_t> first_writers_;  // the first token that has declared a field

  // Step 2 leaves these members to the later steps.
  EmptyShapes empty_;
  std::set<NodeId> nodes_cut_off_;  // some of their definitions have found no room
  std::set<Origin> epochs_with_purged_;
  std::vector<ShapeOfNode> declarations_;
  std::map<std::string, ColumnLayout> stream_layouts_, table_layouts_;
  std::map<KindSource, KindRank> kind_ranks_;
};

Result<std::unique_ptr<const Catalog>> Catalog::load(storage::Connection& db,
                                                     const Replacements& replaced,
                                                     std::shared_ptr<const Corrections> corrections,
                                                     const std::string* only_for,
                                                     const DeviceScope& scope) {
  static LiveCatalogs<Data> live;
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
  Builder builder(*data);
  if (only_for != nullptr) DUNLIN_TRY(builder.narrow(db, *only_for));

  // A small catalog is not worth sharing. A partial or limited one would not serve other readers.
  const bool shares = is_large.integer(0) != 0 && !data->partial && !scope.is_limited();
  if (!shares) {
    DUNLIN_TRY(builder.build(db, replaced));
    return catalog_of(data);
  }
  DUNLIN_ASSIGN(const CatalogFingerprint fingerprint, catalog_fingerprint(db));
  if (auto known = live.find(fingerprint, replaced, *data)) return catalog_of(std::move(known));
  DUNLIN_TRY(builder.build(db, replaced));
  return catalog_of(live.add(fingerprint, replaced, data));
}

}  // namespace dunlin::series
