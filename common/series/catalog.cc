#include "common/series/catalog.h"

#include <algorithm>
#include <functional>
#include <mutex>
#include <numeric>
#include <set>
#include <tuple>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "common/base/text.h"
#include "common/core/codec/checksum.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/internal_stream.h"
#include "common/core/log/points.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/stream_quota.h"
#include "common/core/log/summary_stream.h"
#include "common/series/corrections/corrector.h"
#include "common/series/metadata.h"
#include "common/storage/anchors.h"
#include "common/storage/history.h"
#include "common/storage/row_values.h"
#include "common/storage/unused_definitions.h"

namespace dunlin::series {

namespace {

// The fixed columns of stream tables and exports. A field with one of these names is renamed.
constexpr const char* kFixedColumns[] = {"node", "name",   "epoch",   "seq",        "row",
                                         "time", "device", "$bucket", "$aggregate", "$surplus"};

std::string sql_name_of(std::string name) {
  std::ranges::replace(name, '\0', '_');
  return name.empty() ? "_" : name;
}

// Finds the names that differ from another one only in case.
class NameSpellings {
 public:
  void add(std::string_view name) {
    const auto [first, fresh] = first_.try_emplace(lower(name), name);
    if (!fresh && first->second != name) ambiguous_.insert(first->first);
  }
  // Returns a name that SQL can tell from all others.
  std::string distinct(std::string_view name) const {
    return !ambiguous_.empty() && ambiguous_.contains(lower(name)) ? Catalog::mark_capitals(name)
                                                                   : std::string(name);
  }

 private:
  std::map<std::string, std::string> first_;
  std::set<std::string> ambiguous_;
};

// Returns the SQL column of each field. A field whose name is taken, by a fixed column or by an
// earlier field, gets a suffix such as _2.
std::vector<std::string> sql_columns_of(const std::vector<Field>& fields,
                                        const NameSpellings& spellings) {
  std::set<std::string> taken(std::begin(kFixedColumns), std::end(kFixedColumns));
  std::vector<std::string> columns;
  for (const Field& field : fields) {
    std::string name = sql_name_of(spellings.distinct(field.name));
    if (field.type == FieldType::tag || lower(name).ends_with("_tag"))
      name = Catalog::tag_column(name);
    columns.push_back(taken.insert(lower(name)).second ? std::move(name) : "");
  }
  std::map<std::string, int> suffixes;
  for (std::size_t i = 0; i < fields.size(); ++i) {
    if (!columns[i].empty()) continue;
    const std::string name = sql_name_of(spellings.distinct(fields[i].name));
    int& suffix = suffixes.try_emplace(lower(name), 1).first->second;
    do {
      columns[i] = name + "_" + std::to_string(++suffix);
    } while (!taken.insert(lower(columns[i])).second);
  }
  return columns;
}

const char* sql_type(FieldType type) {
  switch (type) {
    case FieldType::float64:
    case FieldType::decimal:
      return "REAL";
    case FieldType::int64:
    case FieldType::boolean:
      return "INTEGER";
    case FieldType::text:
    case FieldType::tag:
      return "TEXT";
  }
  return "";
}

Result<NodeId> read_node(const storage::Statement& select, int column) {
  NodeId node;
  const ByteView bytes = select.blob(column);
  if (bytes.size() != node.bytes.size()) return {Errc::corrupt, "a node id has the wrong size"};
  std::copy(bytes.begin(), bytes.end(), node.bytes.begin());
  return node;
}

Epoch read_epoch(const storage::Statement& select, int column) {
  return Epoch{static_cast<std::uint64_t>(select.integer(column))};
}

// Calls `take` for the rows of a query whose first two columns are node and epoch, in that order.
// `sql` selects the nodes after ?1. If `take` returns false, the node's other rows are not read.
Result<void> read_by_node(
    storage::Connection& db, const char* sql,
    const std::function<Result<bool>(const storage::Statement&, const NodeId&)>& take) {
  DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
  Bytes after{0};
  select.with(after);
  DUNLIN_FOR_EACH_ROW(select) {
    DUNLIN_ASSIGN(const NodeId node, read_node(select, 0));
    DUNLIN_ASSIGN(const bool has_room, take(select, node));
    if (has_room) continue;
    select.reset();
    after.assign(node.bytes.begin(), node.bytes.end());
    select.with(after);
  }
  return {};
}

// The schemas that a purge has left without readings. They stay in the catalog, for outputs and
// gaps, but do not affect the names and types of the others.
using PurgedShapes = std::unordered_set<const Catalog::Shape*>;
// The schemas without readings, for whatever reason. They get only the columns that are left.
using UnusedShapes = std::unordered_set<const Catalog::Shape*>;

// Makes the columns of one stream or table from the schemas that nodes have declared for it.
class ColumnLayout {
 public:
  // Call it once for each schema of a node, and for one node after the other.
  void add(const NodeId& node, Catalog::Shape& shape) { declared_.emplace_back(node, &shape); }

  // Fills `out` and the placements of the schemas. Adds the nodes that lose columns to `crowded`.
  void build(bool table, const PurgedShapes& purged, const UnusedShapes& unused,
             Catalog::Stream& out, std::set<NodeId>& crowded) const {
    std::map<const Catalog::Shape*, Names> names;
    std::set<std::string> keys;
    NameSpellings spellings;
    for (const auto& [node, shape] : declared_) {
      if (!names.try_emplace(shape).second || !table || purged.contains(shape)) continue;
      for (const Field& field : shape->fields) spellings.add(field.name);
    }
    for (auto& [shape, own] : names) {
      own = names_of(*shape, table, spellings);
      for (std::size_t i = 0; i < own.size(); ++i) {
        if (shape->shows(i)) keys.insert(own[i].key);
      }
    }
    if (keys.size() > Catalog::kColumnsMax) keys = fair_share(names, unused, crowded);
    out.columns.reserve(keys.size());
    std::map<std::string, std::size_t> column_of_key;
    std::set<std::size_t> only_purged;  // columns
    for (const auto& [node, shape] : declared_) {
      const Names own = std::exchange(names[shape], {});
      for (std::size_t i = 0; i < own.size(); ++i) {
        if (!keys.contains(own[i].key) || !shape->shows(i)) continue;
        const char* const type = sql_type(shape->fields[i].type);
        const auto [at, fresh] = column_of_key.try_emplace(own[i].key, out.columns.size());
        const Field& field = shape->fields[i];
        if (fresh) out.columns.push_back({own[i].shown, type, field.name});
        (table ? shape->in_table : shape->in_stream).add(at->second, i);
        Catalog::Column& column = out.columns[at->second];
        bool first = fresh;
        if (purged.contains(shape)) {
          if (fresh) only_purged.insert(at->second);
          if (!only_purged.contains(at->second)) continue;
        } else if (only_purged.erase(at->second) > 0) {
          column = {own[i].shown, type, field.name};
          first = true;
        }
        column.same_name = column.same_name && column.declared == field.name;
        (field.type == FieldType::tag ? column.is_tag : column.is_field) = true;
        column.has_numbers = column.has_numbers || field.type <= FieldType::decimal;
        if (first) column.marked = spellings.distinct(field.name) != field.name;
        // Two nodes or schema versions give this field different types. Declare the SQL column as
        // NUMERIC, so that its numbers still compare as numbers.
        if (column.type != type) column.type = "NUMERIC";
      }
    }
    out.columns.shrink_to_fit();
    if (!table) set_traits(purged);
  }

 private:
  void set_traits(const PurgedShapes& purged) const {
    struct Declared {
      bool number = false, tag = false;
      std::set<std::string_view> units;
    };
    std::set<Catalog::Shape*> all;
    for (const auto& [node, shape] : declared_) all.insert(shape);
    std::map<std::string_view, Declared> by_name;
    for (const Catalog::Shape* const shape : all) {
      if (purged.contains(shape)) continue;
      for (const Field& field : shape->fields) {
        Declared& as = by_name[field.name];
        as.number = as.number || field.type <= FieldType::decimal;
        as.tag = as.tag || field.type == FieldType::tag;
        if (!field.unit.empty()) as.units.insert(field.unit);
      }
      for (const auto& [place, unit] : shape->joined_units)
        by_name[shape->fields[static_cast<std::size_t>(place)].name].units.insert(unit);
    }
    for (Catalog::Shape* const shape : all) {
      for (const Field& field : shape->fields) {
        const Declared& as = by_name[field.name];
        // Our own streams have fixed types, which no device may change for the others.
        const bool fixed = shape->written.starts_with('@') && !shape->summary;
        const bool number =
            fixed || purged.contains(shape) ? field.type <= FieldType::decimal : as.number;
        shape->traits.push_back({number && !as.tag, as.units.size() > 1});
      }
    }
  }

  struct Name {
    std::string shown, key;  // fields with the same key share a column
  };
  using Names = std::vector<Name>;

  static Names names_of(const Catalog::Shape& shape, bool table, const NameSpellings& spellings) {
    Names names;
    if (table) {
      for (const std::string& column : sql_columns_of(shape.fields, spellings))
        names.push_back({column, lower(column)});
    } else {
      for (const Field& field : shape.fields) names.push_back({field.name, field.name});
    }
    return names;
  }

  // Takes the first column of every node, then the second of every node, and so on.
  std::set<std::string> fair_share(const std::map<const Catalog::Shape*, Names>& names,
                                   const UnusedShapes& unused, std::set<NodeId>& crowded) const {
    std::vector<std::tuple<std::size_t, std::string_view, NodeId>> by_rank;
    std::set<std::string_view> of_node;
    for (std::size_t i = 0; i < declared_.size(); ++i) {
      const auto& [node, shape] = declared_[i];
      if (i > 0 && declared_[i - 1].first != node) of_node.clear();
      for (const Name& name : names.at(shape)) {
        if (unused.contains(shape)) {
          by_rank.emplace_back(SIZE_MAX, name.key, node);
        } else if (of_node.insert(name.key).second) {
          by_rank.emplace_back(of_node.size(), name.key, node);
        }
      }
    }
    std::ranges::sort(by_rank);
    std::set<std::string> keys;
    for (const auto& [rank, key, node] : by_rank) {
      if (keys.size() < Catalog::kColumnsMax) keys.emplace(key);
      if (rank != SIZE_MAX && !keys.contains(std::string(key))) crowded.insert(node);
    }
    return keys;
  }

  std::vector<std::pair<NodeId, Catalog::Shape*>> declared_;
};

int place_of(const std::vector<Field>& fields, const std::string& name) {
  const auto found = std::ranges::find(fields, name, &Field::name);
  return found == fields.end() || name.empty() ? -1 : static_cast<int>(found - fields.begin());
}

constexpr const char* kTotalsSuffixes[] = {kCountSuffix, kMinSuffix, kMaxSuffix, kSumSuffix};

std::optional<Catalog::SummaryPlaces> summary_places(const StreamSchema& schema) {
  bool valid = schema.name.starts_with(kSummaryPrefix);
  const auto at = [&](const char* name) {
    const int place = valid ? place_of(schema.fields, name) : -1;
    valid = place >= 0 && schema.fields[static_cast<std::size_t>(place)].type == FieldType::int64;
    return static_cast<std::size_t>(place);
  };
  const Catalog::SummaryPlaces places{at(kSummarySeconds), at(kSummaryReadings), at(kSummaryEpoch),
                                      at(kSummaryFirst),   at(kSummaryLast),     at(kSummaryBytes)};
  return valid ? std::optional(places) : std::nullopt;
}

// Gives the newest step of a schema of summaries its totals, and follows the rename of a field.
void place_totals(Catalog::Shape& shape) {
  Catalog::Step& step = shape.steps.back();
  const Correction& correction = *step.correction;
  shape.corrected.assign(shape.fields.size(), true);
  for (const Correction::Column& column : correction.columns)
    step.totals.push_back(Catalog::totals_places(shape.fields, column.declared));
  if (correction.action != Correction::Action::rename_field) return;
  const Catalog::TotalsPlaces from = Catalog::totals_places(shape.fields, correction.old_name);
  if (from[0] < 0 || correction.old_name == correction.new_name) return;
  const bool joins = Catalog::totals_places(shape.fields, correction.new_name)[0] >= 0;
  for (std::size_t i = 0; i < from.size(); ++i) {
    if (from[i] < 0) continue;
    shape.fields[static_cast<std::size_t>(from[i])].name =
        joins ? "" : correction.new_name + kTotalsSuffixes[i];
  }
  if (joins) step.totals = {from};
}

// Adds a correction of its stream to a schema, and gives it the fields that the correction leaves.
void add_step(const Correction& correction, Catalog::Shape& shape) {
  std::vector<Field>& fields = shape.fields;
  if (shape.written_fields.empty()) shape.written_fields = fields;
  const std::size_t before = fields.size();
  for (const Correction::Assignment& each : correction.set) {
    const Correction::Column& column = *correction.column(each.column);
    if (place_of(fields, column.declared) >= 0 || (shape.summary && !correction.sets_tags()))
      continue;
    fields.push_back({column.declared, correction.sets_tags()     ? FieldType::tag
                                       : column.type == "TEXT"    ? FieldType::text
                                       : column.type == "INTEGER" ? FieldType::int64
                                                                  : FieldType::float64});
  }
  // The added fields keep their places after an undo, because summaries may refer to them.
  if (correction.undone) {
    for (std::size_t i = before; i < fields.size() && correction.sets_tags(); ++i)
      fields[i].name = "";
    return;
  }
  Catalog::Step& step = shape.steps.emplace_back(Catalog::Step::of(correction, fields));
  const int from = place_of(fields, correction.old_name),
            to = place_of(fields, correction.new_name);
  if (correction.action == Correction::Action::rename_field && from >= 0 && from != to) {
    Field& field = fields[static_cast<std::size_t>(from)];
    field.name = to < 0 ? correction.new_name : "";
    if (to >= 0) {
      step.fields = {from, to};
      Field& joined = fields[static_cast<std::size_t>(to)];
      if (joined.kind == FieldKind::unknown) joined.kind = field.kind;
      for (auto& [place, unit] : shape.joined_units) place = place == from ? to : place;
      if (!field.unit.empty()) shape.joined_units.emplace_back(to, field.unit);
    }
  }
  shape.corrected.resize(fields.size());
  for (const int field : step.fields) {
    if (field >= 0) shape.corrected[static_cast<std::size_t>(field)] = true;
  }
  if (shape.summary) place_totals(shape);
}

// Hides the fields that a schema has only because of corrections of devices outside the scope.
// They keep their places, because rollups refer to them.
void hide_foreign_fields(const DeviceScope& scope, Catalog::Shape& shape) {
  std::set<int> own;
  for (const Catalog::Step& step : shape.steps) {
    const std::vector<std::string>& nodes = step.correction->nodes;
    if (nodes.empty() || std::ranges::any_of(nodes, std::bind_front(&DeviceScope::has, &scope)))
      own.insert(step.fields.begin(), step.fields.end());
  }
  for (std::size_t i = shape.as_written().size(); i < shape.fields.size(); ++i) {
    if (!own.contains(static_cast<int>(i))) shape.fields[i].name = "";
  }
}

// Returns whether a limited client may read a stream. Reports quote the fleet's rules and settings.
bool is_for_customers(std::string_view stream) {
  return !is_internal_stream(summarised_stream(stream)) || stream == kRepeatMarks ||
         stream == kImportMarks;
}

// Returns the counts and hashes of all rows that a catalog is made from.
Result<std::vector<std::uint64_t>> catalog_fingerprint(storage::Connection& db) {
  std::vector<std::uint64_t> out;
  for (const char* const sql :
       {"SELECT node, epoch, id, definition FROM streams",
        "SELECT node, epoch, boot, seq, utc - monotonic FROM anchors",
        "SELECT node, name FROM nodes", "SELECT operation FROM revocations",
        "SELECT key, value FROM meta WHERE key GLOB 'unused *' OR key GLOB 'purged *'",
        ("SELECT id, node, epoch, track,"
         " iif(track = 0, (SELECT min(first) FROM segments WHERE log = l.id), 0) FROM logs l")}) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare(sql));
    std::uint64_t count = 0, hash = 0;
    DUNLIN_FOR_EACH_ROW(select) {
      count += 1;
      for (int i = 0; i < sqlite3_column_count(select.raw()); ++i)
        hash = xxh64(select.blob(i), hash);
    }
    out.insert(out.end(), {count, hash});
  }
  return out;
}

// The large catalogs in use. Queries, compaction, the status and each sink would otherwise have a
// copy each. Nobody waits for the load of another, whose thread may have idle priority.
// Thread-safe.
template <typename Data>
class LiveCatalogs {
 public:
  // Returns a catalog with the same sources as `wanted`. If there is none, it returns null, or adds
  // and returns `wanted` if that is `loaded`.
  std::shared_ptr<const Data> find(const std::vector<std::uint64_t>& fingerprint,
                                   const Replacements& replaced,
                                   const std::shared_ptr<const Data>& wanted, bool loaded) {
    const std::lock_guard lock(mutex_);
    std::erase_if(all_, [](const Live& each) { return each.data.expired(); });
    for (const Live& each : all_) {
      if (each.fingerprint != fingerprint || each.replaced != replaced) continue;
      auto data = each.data.lock();
      if (data != nullptr && data->has_history == wanted->has_history &&
          *data->corrections == *wanted->corrections)
        return data;
    }
    if (!loaded) return nullptr;
    all_.push_back({fingerprint, replaced, wanted});
    return wanted;
  }

 private:
  struct Live {
    std::vector<std::uint64_t> fingerprint;
    Replacements replaced;
    std::weak_ptr<const Data> data;
  };
  std::mutex mutex_;
  std::vector<Live> all_;
};

}  // namespace

Catalog::Catalog(std::shared_ptr<const Data> data) : data_(std::move(data)) {}
Catalog::~Catalog() = default;

std::unique_ptr<const Catalog> Catalog::share() const {
  return std::unique_ptr<const Catalog>(new Catalog(data_));
}

const std::string& Catalog::Log::name_at(UtcMicros time) const {
  if (names.empty()) return name;
  return std::prev(std::find_if(names.begin() + 1, names.end(),
                                [time](const DeviceName& each) { return each.since > time; }))
      ->name;
}

std::string_view Catalog::present_name(std::string_view name) const {
  const auto found = data_->present_names.find(name);
  return found == data_->present_names.end() ? name : found->second;
}

CorrectionCache& Catalog::correction_cache() const {
  if (!correction_cache_) correction_cache_ = std::make_unique<CorrectionCache>();
  return *correction_cache_;
}

std::string Catalog::tag_column(const std::string& name) {
  std::string stem = lower(name);
  while (stem.ends_with("_tag")) stem.resize(stem.size() - 4);
  return stem == "device" || stem == "node" ? name + "_tag" : name;
}

std::string Catalog::mark_capitals(std::string_view name) {
  std::string marked;
  for (const char c : name) {
    if (c >= 'A' && c <= 'Z') marked += '^';
    marked += c;
  }
  return marked;
}

Catalog::TotalsPlaces Catalog::totals_places(const std::vector<Field>& summary,
                                             const std::string& field) {
  TotalsPlaces places;
  for (std::size_t i = 0; i < places.size(); ++i)
    places[i] = place_of(summary, field + kTotalsSuffixes[i]);
  return places;
}

Catalog::Step Catalog::Step::of(const Correction& correction, const std::vector<Field>& fields) {
  Step step{&correction};
  for (const Correction::Column& column : correction.columns)
    step.fields.push_back(place_of(fields, column.declared));
  for (const TagCondition& tag : correction.tags) {
    const int place = place_of(fields, tag.key);
    const bool is_tag =
        place >= 0 && fields[static_cast<std::size_t>(place)].type == FieldType::tag;
    step.tags.push_back(is_tag ? place : -1);
  }
  return step;
}

const Catalog::Log* Catalog::find(const LogId& log) const {
  // The logs are in SQLite's order, which takes the epoch for a signed number.
  const auto key = [](const LogId& id) {
    return std::tuple(id.node, storage::stored(id.epoch.value), storage::stored(id.track.value));
  };
  const auto found = std::ranges::lower_bound(data_->logs, key(log), {},
                                              [&](const Log& each) { return key(each.log); });
  return found != data_->logs.end() && found->log == log ? &*found : nullptr;
}

std::pair<const Catalog::Log*, const Catalog::Shape*> Catalog::find(
    const NodeId& node, std::string_view written) const {
  const auto stream = data_->by_written_name.find(written);
  if (stream == data_->by_written_name.end()) return {};
  const auto own = std::ranges::lower_bound(data_->logs, node, {},
                                            [](const Log& each) { return each.log.node; });
  const auto first = static_cast<std::size_t>(own - data_->logs.begin());
  const auto& ranges = stream->second->logs;
  const auto end_of = [](const auto& each) { return each.second; };
  for (auto at = std::ranges::upper_bound(ranges, first, {}, end_of); at != ranges.end(); ++at) {
    for (std::size_t i = std::max(first, at->first); i < at->second; ++i) {
      const Log& log = data_->logs[i];
      if (log.log.node != node) return {};
      for (const std::uint32_t place : log.definitions->places_in(stream->second->table)) {
        const Shape* const shape = log.definitions->shape_at(place);
        if (shape->written == written) return {&log, shape};
      }
    }
  }
  return {};
}

std::vector<std::pair<std::size_t, std::uint64_t>> Catalog::definitions_of(
    const Stream& stream) const {
  std::vector<std::pair<std::size_t, std::uint64_t>> found;
  for (const auto& [first, end] : stream.logs) {
    for (std::size_t i = first; i < end; ++i) {
      for (const std::uint64_t id : definitions_of(stream, data_->logs[i]))
        found.emplace_back(i, id);
    }
  }
  return found;
}

std::vector<std::uint64_t> Catalog::definitions_of(const Stream& stream, const Log& log) {
  std::vector<std::uint64_t> found;
  const bool is_table = stream.table == nullptr;
  const Definitions& all = *log.definitions;
  for (const std::uint32_t place : all.places_in(is_table ? &stream : stream.table)) {
    if (is_table || all.shape_at(place)->stream == &stream) found.push_back(all.id_at(place));
  }
  return found;
}

std::vector<const Catalog::Log*> Catalog::logs_of_device(std::string_view id_or_name) const {
  const auto matches = [id_or_name](const std::vector<const Log*>& sorted, std::string Log::*key) {
    return std::span(std::ranges::lower_bound(sorted, id_or_name, {}, key),
                     std::ranges::upper_bound(sorted, id_or_name, {}, key));
  };
  std::vector<const Log*> found;
  std::ranges::set_union(matches(data_->by_node, &Log::node), matches(data_->by_name, &Log::name),
                         std::back_inserter(found));
  return found;
}

Catalog::Definitions::Iterator Catalog::Definitions::find(std::uint64_t id) const {
  if (ids_.empty())
    return id >= 1 && id <= size() ? Iterator{this, static_cast<std::size_t>(id - 1)} : end();
  const auto found = std::ranges::lower_bound(ids_, id);
  if (found == ids_.end() || *found != id) return end();
  return {this, static_cast<std::size_t>(found - ids_.begin())};
}

std::span<const std::uint32_t> Catalog::Definitions::places_in(const Stream* table) const {
  const auto table_at = [this](std::uint32_t place) { return shape_at(place)->table; };
  return {std::ranges::lower_bound(by_table_, table, {}, table_at),
          std::ranges::upper_bound(by_table_, table, {}, table_at)};
}

std::span<const Catalog::Log> Catalog::logs_of(const NodeId& author) const {
  const auto node_of = [](const Log& each) { return each.log.node; };
  return {std::ranges::lower_bound(data_->logs, author, {}, node_of),
          std::ranges::upper_bound(data_->logs, author, {}, node_of)};
}

void Catalog::Placement::add(std::size_t column, std::size_t field) {
  const Place place(static_cast<std::uint16_t>(column), static_cast<std::uint16_t>(field));
  places_.insert(std::ranges::upper_bound(places_, place), place);
}

class Catalog::Builder {
 public:
  explicit Builder(Data& catalog) : catalog_(catalog) {}

  // Makes read_streams() skip the streams that `sql` does not mention, if that saves much time.
  Result<void> narrow(storage::Connection& db, const std::string& sql) {
    constexpr std::int64_t kManyDefinitions = 500;
    // A field takes at least six bytes, so this sum is no less than the definition_cost(). Which
    // definitions exceed a node's quota depends on all of them.
    DUNLIN_ASSIGN(
        storage::Statement select,
        db.prepare("SELECT max(n) > ?1 AND max(cost) <= ?2 FROM (SELECT count(*) AS n,"
                   " sum(256 + 17 * length(definition)) AS cost FROM streams GROUP BY node)",
                   kManyDefinitions, static_cast<std::int64_t>(kOriginDefinitionsMax)));
    DUNLIN_TRY(select.step());
    catalog_.partial = select.integer(0) != 0;
    mentions_ = lower(sql);
    if (std::string plain = mentions_; std::erase(plain, '^') > 0) mentions_ += " " + plain;
    for (const Correction& correction : *catalog_.corrections) {
      if (correction.action != Correction::Action::rename_stream) continue;
      for (const std::string& former : correction.streams) mentions_ += " " + lower(former);
    }
    return {};
  }

  // Needs the revocations and the logs.
  Result<void> read_streams(storage::Connection& db) {
    DUNLIN_TRY(read_by_node(db,
                            "SELECT node, epoch, id, definition, name, version FROM streams"
                            " WHERE node > ?1 ORDER BY node, epoch, id",
                            std::bind_front(&Builder::read_definition, this, std::ref(db))));
    finish_epoch();
    shapes_.clear();
    account_ = {};
    build_columns(false, stream_layouts_, catalog_.streams);
    name_tables();
    for (auto& each : catalog_.definitions) {
      Definitions& all = each.second;
      all.by_table_.resize(all.size());
      std::iota(all.by_table_.begin(), all.by_table_.end(), 0U);
      std::ranges::stable_sort(all.by_table_, {},
                               [&all](std::uint32_t place) { return all.shape_at(place)->table; });
    }
    build_columns(true, table_layouts_, catalog_.tables);
    return {};
  }

  Result<void> read_anchors(storage::Connection& db) {
    std::map<NodeId, std::size_t> counts;
    const auto take = [&](const storage::Statement& select, const NodeId& node) -> Result<bool> {
      if (is_hidden(node)) return false;
      if (++counts[node] > kBootsMax) {
        catalog_.over_quota.insert(node);
        return false;
      }
      const auto boot = static_cast<std::uint64_t>(select.integer(2));
      Boots& boots = catalog_.boots[{node, read_epoch(select, 1)}];
      const Boots::Boot first{select.integer(3), select.integer(4) != storage::kProvisionalSeq};
      const UtcMicros utc = select.integer(5);
      const auto uncertainty = static_cast<std::int64_t>(
          std::min<std::uint64_t>(storage::loaded(select.integer(6)), kLatestUtc));
      boots.by_number.try_emplace(boot, first);
      if (std::cmp_greater_equal(uncertainty, TimeAnchor::kEstimateUs))
        boots.estimated.push_back({utc - uncertainty, saturating_add(utc, uncertainty)});
      return true;
    };
    return read_by_node(db,
                        "SELECT node, epoch, boot, utc - monotonic, seq, utc, uncertainty"
                        " FROM anchors WHERE node > ?1 ORDER BY node, epoch, boot, seq",
                        take);
  }

  Result<void> read_revocations(storage::Connection& db) {
    DUNLIN_ASSIGN(revoked_, storage::read_revocations(db));
    return {};
  }

  Result<void> read_names(storage::Connection& db) {
    DUNLIN_ASSIGN(storage::Statement select, db.prepare("SELECT node, name FROM nodes"));
    DUNLIN_FOR_EACH_ROW(select) {
      names_of_nodes_[std::string(select.text(0))] = select.text(1);
    }
    return {};
  }

  Result<void> read_logs(storage::Connection& db, const Replacements& replaced) {
    std::map<std::string, std::uint64_t> stamps;
    DUNLIN_ASSIGN(storage::Statement select,
                  db.prepare("SELECT id, node, epoch, track FROM logs"
                             " WHERE track <> 0 ORDER BY node, epoch, track"));
    DUNLIN_FOR_EACH_ROW(select) {
      Log log{.id = select.integer(0), .log = {}, .node = {}, .epoch = {}};
      DUNLIN_ASSIGN(log.log.node, read_node(select, 1));
      if (is_hidden(log.log.node)) continue;
      log.log.epoch = read_epoch(select, 2);
      log.log.track.value = static_cast<std::uint64_t>(select.integer(3));
      log.node = replaced.present(log.log.node.to_string());
      log.name = replaced.name_of(log.node, names_of_nodes_[log.node]);
      if (const auto all = replaced.renamed.find(log.node); all != replaced.renamed.end()) {
        log.names = all->second;
        log.names.insert(log.names.begin(), DeviceName{names_of_nodes_[log.log.node.to_string()]});
      }
      log.epoch = epoch_text(log.log.epoch);
      log.last = last_that_counts(log.log);
      if (log.last > 0 && !holds_tables(log.log.track))
        counting_.insert({log.log.node, log.log.epoch});
      if (log.last < kSeqMax || log.node != log.log.node.to_string())
        stamps[log.node] += xxh64(as_bytes(log.log.to_string()), log.last);
      catalog_.logs.push_back(std::move(log));
    }
    for (const Log& log : catalog_.logs) {
      for (const std::string& former : replaced.former_names(log.name))
        catalog_.present_names[former] = log.name;
    }
    for (Log& log : catalog_.logs) log.stamp = stamps.contains(log.node) ? stamps[log.node] : 0;
    return {};
  }

  // Gives the logs their definitions and boots, and removes the logs that have no definitions yet.
  void link_logs() {
    for (Log& log : catalog_.logs) {
      const Origin origin{log.log.node, log.log.epoch};
      log.over_quota = cut_off_.contains(origin.node);
      log.purged = with_purged_.contains(origin);
      if (!log.over_quota && !log.purged && !revoked_.contains(origin.node) &&
          !catalog_.definitions.contains(origin))
        continue;
      log.definitions = &catalog_.definitions[origin];
      static const Boots kNoBoots;
      const auto boots = catalog_.boots.find(origin);
      log.boots = boots != catalog_.boots.end() ? &boots->second : &kNoBoots;
      log.corrected = std::ranges::any_of(
          *log.definitions, [](const auto& each) { return !each.second->steps.empty(); });
    }
    std::erase_if(catalog_.logs, [](const Log& log) { return log.definitions == nullptr; });
    for (std::size_t i = 0; i < catalog_.logs.size(); ++i) {
      if (!catalog_.logs[i].boots->estimated.empty()) catalog_.with_estimates.push_back(i);
      catalog_.by_node.push_back(&catalog_.logs[i]);
    }
    catalog_.by_name = catalog_.by_node;
    std::ranges::stable_sort(catalog_.by_node, {}, &Log::node);
    std::ranges::stable_sort(catalog_.by_name, {}, &Log::name);
    std::unordered_set<const Shape*> listed;
    std::unordered_map<const Stream*, Stream*> writable;
    for (auto* const all : {&catalog_.streams, &catalog_.tables}) {
      for (auto& [name, stream] : *all) writable[&stream] = &stream;
    }
    for (std::size_t i = 0; i < catalog_.logs.size(); ++i) {
      for (const auto& [id, shape] : *catalog_.logs[i].definitions) {
        const bool is_new = listed.insert(shape).second;
        for (const Stream* const stream : {shape->stream, shape->table}) {
          if (is_new) writable[stream]->shapes.push_back(shape);
          auto& ranges = writable[stream]->logs;
          if (ranges.empty() || ranges.back().second < i) ranges.emplace_back(i, i);
          ranges.back().second = i + 1;
        }
      }
    }
  }

  // Fills Stream::kind_sources. A board inherits the kinds of the boards that it has replaced.
  void rank_kind_sources(const Replacements& replaced) {
    std::vector<std::tuple<int, bool, std::int64_t, std::uint32_t, std::string>> ranked;
    for (const auto& [source, rank] : kind_ranks_) {
      const std::string node = source.first.to_string(), present = replaced.present(node);
      ranked.emplace_back(rank.first, node == present, rank.second, source.second, present);
    }
    std::sort(ranked.rbegin(), ranked.rend());
    for (const auto& [standing, in_service, version, place, node] : ranked) {
      const Shape& shape = catalog_.shapes[place];
      if (!purged_.contains(&shape))
        catalog_.streams.at(shape.stream->name).kind_sources[node].push_back(&shape);
    }
  }

  // Finds out when the epochs began, for the devices that have points in several logs.
  Result<void> order_logs(storage::Connection& db) {
    std::map<std::string_view, std::vector<Log*>> by_node;
    for (Log& log : catalog_.logs) {
      const auto has_points = [](const auto& each) { return each.second->has_points(); };
      if (!holds_tables(log.log.track) && std::ranges::any_of(*log.definitions, has_points))
        by_node[log.node].push_back(&log);
    }
    std::erase_if(by_node, [](const auto& each) { return each.second.size() < 2; });
    for (const auto& [node, logs] : by_node) {
      for (Log* const log : logs) {
        DUNLIN_ASSIGN(storage::Statement select,
                      db.prepare("SELECT body FROM logs l JOIN segments s ON s.log = l.id WHERE"
                                 " node = ?1 AND epoch = ?2 AND track = 0 ORDER BY first LIMIT 1",
                                 log->log.node.bytes, log->log.epoch.value));
        DUNLIN_ASSIGN(const bool found, select.step());
        const Result<SegmentHeader> header = parse_segment(found ? select.blob(0) : ByteView());
        const auto entries = header.ok() ? decode_entries(*header) : header.error();
        if (entries.ok()) log->began = entries->front().hlc.value;
      }
    }
    return {};
  }

 private:
  // What some definitions of one node have cost so far.
  struct Usage {
    std::size_t cost = 0, repeats = 0;
    bool fits() const {
      return cost <= kOriginDefinitionsMax && repeats <= kRepeatedDefinitionsMax;
    }
  };
  struct Account {
    std::optional<NodeId> node = {};
    storage::DefinitionIds unused = {}, purged = {};
    // `with_unused` begins with all used definitions, so the others get only the room that is left.
    Usage used = {}, with_unused = {};
    std::unordered_set<const Shape*> shapes = {};
    std::map<std::string, std::size_t> writers = {};  // a number for each token
  };

  bool is_hidden(const NodeId& node) const {
    return catalog_.scope.is_limited() && !catalog_.scope.has(node.to_string());
  }

  // The next three functions take a row of the table `streams`.
  bool is_unused(const storage::Statement& row) const {
    return storage::has_definition(account_.unused, read_epoch(row, 1),
                                   storage::loaded(row.integer(2)));
  }

  static std::string schema_key(const storage::Statement& row) {
    return std::string(split_define(row.blob(3)).schema);
  }

  Result<StreamSchema> read_schema(const storage::Statement& row) const {
    Result<Op> op = decode_op(row.blob(3));
    if (auto* const define = op.ok() ? std::get_if<Define>(&*op) : nullptr)
      return std::move(define->schema);
    return {Errc::corrupt, "cannot read the definition of stream " +
                               std::to_string(row.integer(2)) + " of node " +
                               account_.node->to_string()};
  }

  Result<void> open_account(storage::Connection& db, const NodeId& node) {
    account_ = {node};
    DUNLIN_ASSIGN(account_.unused, storage::unused_definitions(db, node));
    if (account_.unused.empty()) return {};
    DUNLIN_ASSIGN(account_.purged, storage::purged_definitions(db, node));
    if (catalog_.partial) return {};  // all definitions fit
    DUNLIN_ASSIGN(
        storage::Statement select,
        db.prepare("SELECT node, epoch, id, definition FROM streams WHERE node = ?1", node.bytes));
    std::unordered_set<std::string> seen;
    DUNLIN_FOR_EACH_ROW(select) {
      if (!account_.with_unused.fits()) return {};
      if (is_unused(select)) continue;
      if (seen.insert(schema_key(select)).second) {
        DUNLIN_ASSIGN(const StreamSchema schema, read_schema(select));
        account_.with_unused.cost += definition_cost(schema);
      } else {
        account_.with_unused.repeats += 1;
      }
    }
    return {};
  }

  // Adds a row of the table `streams`. Returns false if the node's further rows do not count.
  Result<bool> read_definition(storage::Connection& db, const storage::Statement& select,
                               const NodeId& node) {
    if (is_hidden(node)) return false;
    if (catalog_.scope.is_limited() && !is_for_customers(select.text(4))) return true;
    if (catalog_.partial && select.text(4) != kRepeatMarks &&
        mentions_.find(lower(summarised_stream(select.text(4)))) == mentions_.npos)
      return true;
    const Origin origin{node, read_epoch(select, 1)};
    if (revoked_.contains(node) && !counting_.contains(origin)) return true;
    if (account_.node != node) DUNLIN_TRY(open_account(db, node));
    const bool unused = is_unused(select);
    const std::uint64_t id = storage::loaded(select.integer(2));
    if (unused && storage::has_definition(account_.purged, origin.epoch, id)) {
      with_purged_.insert(origin);
      return true;
    }
    Usage& usage = unused ? account_.with_unused : account_.used;
    std::string key = schema_key(select);
    auto known = shapes_.find(key);
    Shape* shape = known != shapes_.end() ? &catalog_.shapes[known->second] : nullptr;
    StreamSchema schema;
    if (account_.shapes.contains(shape)) {
      usage.repeats += 1;
    } else if (usage.fits()) {
      DUNLIN_ASSIGN(schema, read_schema(select));
      usage.cost += definition_cost(schema);
    }
    if (!usage.fits()) {
      cut_off_.insert(node);
      if (!unused) catalog_.over_quota.insert(node);
      return unused;
    }
    if (shape == nullptr) {
      known =
          shapes_.emplace(std::move(key), static_cast<std::uint32_t>(catalog_.shapes.size())).first;
      shape = add_shape(schema);
      if (unused) unused_.insert(shape);
    }
    if (!unused) {
      purged_.erase(shape);
      unused_.erase(shape);
    }
    std::size_t& writer = account_.writers[std::string(split_define(select.blob(3)).token)];
    if (writer == 0) writer = ++writer_count_;
    if (account_.shapes.insert(shape).second) {
      stream_layouts_[shape->stream->name].add(node, *shape);
      declarations_.emplace_back(node, shape);
    }
    if (shape->suggests_kinds) {
      // Among tokens, the first one that has a field decides whether it is a direction.
      const bool own = split_define(select.blob(3)).token.empty();
      bool first = true;
      for (const Field& field : shape->fields) {
        if (own || unused || !names_a_direction(field.name)) continue;
        const auto owner =
            first_writers_.try_emplace({node, shape->stream->name, field.name}, writer);
        first = first && owner.first->second == writer;
      }
      std::pair<int, std::int64_t> rank(own ? 3 : unused ? 0 : 2, select.integer(5));
      if (!first) rank = {1, -std::ssize(kind_ranks_)};
      auto& best = kind_ranks_[{node, known->second}];
      best = std::max(best, rank);
    }
    if (origin != epoch_) finish_epoch();
    epoch_ = origin;
    of_epoch_.emplace_back(id, known->second);
    return true;
  }

  // Empties `layouts` on the way, so that the columns can use their memory.
  void build_columns(bool table, std::map<std::string, ColumnLayout>& layouts,
                     std::map<std::string, Stream>& out) {
    for (auto at = layouts.begin(); at != layouts.end(); at = layouts.erase(at))
      at->second.build(table, purged_, unused_, out.at(at->first), catalog_.over_quota);
  }

  void finish_epoch() {
    if (of_epoch_.empty()) return;
    std::ranges::sort(of_epoch_);  // SQLite takes ids for signed numbers
    const bool dense = of_epoch_.front().first == 1 && of_epoch_.back().first == of_epoch_.size();
    Definitions& out = catalog_.definitions[epoch_];
    out.all_ = &catalog_.shapes;
    out.shapes_.reserve(of_epoch_.size());
    for (const auto& [id, shape] : of_epoch_) {
      if (!dense) out.ids_.push_back(id);
      out.shapes_.push_back(shape);
    }
    of_epoch_.clear();
  }

  // Gives each stream a table. The summaries of a stream follow its name.
  void name_tables() {
    std::set<std::string_view> live;
    std::set<std::string> taken;
    for (const Shape& shape : catalog_.shapes) {
      if (purged_.empty() || purged_.contains(&shape)) continue;
      const std::string_view own = summarised_stream(shape.stream->name);
      if (live.insert(own).second) taken.insert(lower(own));
    }
    const auto gives_way = [&](std::string_view own) {
      return !live.contains(own) && taken.contains(lower(own));
    };
    NameSpellings spellings;
    for (const auto& [name, stream] : catalog_.streams) {
      if (gives_way(summarised_stream(name))) continue;
      spellings.add(summarised_stream(name));
      if (name.starts_with('@')) spellings.add(lower(name));  // our own names are always taken
    }
    for (Shape& shape : catalog_.shapes) {
      const std::string& name = shape.stream->name;
      const std::string_view own = summarised_stream(name);
      const std::string distinct =
          name.substr(0, name.size() - own.size()) +
          (gives_way(own) ? mark_capitals(own) + "^purged" : spellings.distinct(own));
      const std::string key = lower(sql_name_of("stream_" + distinct));
      const Stream table{key, {}, shape.stream->dropped, {}, name};
      shape.table = &catalog_.tables.try_emplace(key, table).first->second;
      catalog_.streams.at(name).table = shape.table;
    }
    for (const auto& [node, shape] : declarations_)
      table_layouts_[shape->table->name].add(node, *shape);
  }

  Seq last_that_counts(const LogId& log) const {
    const auto revoked = revoked_.find(log.node);
    if (revoked == revoked_.end()) return kSeqMax;
    const Revoke::End* end = revoked->second.end_of(log);
    return end != nullptr ? end->last : 0;
  }

  Shape* add_shape(const StreamSchema& schema) {
    Shape& shape = catalog_.shapes.emplace_back();
    shape.written = schema.name;
    shape.fields = schema.fields;
    shape.summary = summary_places(schema);
    std::string name(shape.summary ? summarised_stream(schema.name) : schema.name);
    bool dropped = false, retagged = false;
    std::vector<const Correction*> in_force;
    for (const Correction& correction : *catalog_.corrections) {
      if ((correction.undone && correction.set.empty()) ||
          !std::ranges::binary_search(correction.streams, name))
        continue;
      if (correction.purged) purged_.insert(&shape);  // until a used definition has it
      dropped = dropped || correction.drops_streams();
      const int renamed = place_of(shape.fields, correction.old_name);
      if (!correction.undone) {
        in_force.push_back(&correction);
        retagged = retagged || correction.sets_tags() ||
                   (renamed >= 0 &&
                    shape.fields[static_cast<std::size_t>(renamed)].type == FieldType::tag);
      }
      if (correction.action == Correction::Action::rename_stream) {
        name = correction.new_name;
      } else {
        add_step(correction, shape);
      }
    }
    if (catalog_.scope.is_limited()) hide_foreign_fields(catalog_.scope, shape);
    if (shape.summary) name = summary_stream_of(name);
    Stream& stream = catalog_.streams[name];
    const bool has_new_name = catalog_.by_written_name.emplace(shape.written, &stream).second;
    std::ranges::set_union(std::exchange(stream.corrections, {}), in_force,
                           std::back_inserter(stream.corrections));
    stream.joins = stream.joins || retagged || (has_new_name && !stream.name.empty());
    stream.name = stream.declared = name;
    stream.dropped = stream.dropped || dropped;
    shape.stream = &stream;
    shape.suggests_kinds =
        !name.starts_with('@') && std::ranges::any_of(shape.fields, [](const Field& field) {
          return field.kind != FieldKind::unknown || names_a_direction(field.name);
        });
    for (int i = 0; const Field& field : schema.fields) {
      if (field.name == kDatabaseTag && field.type == FieldType::tag) shape.database_tag = i;
      if (field.name == kNanosField && field.type == FieldType::int64) shape.nanos_field = i;
      ++i;
    }
    // Two summaries of one series and time add up, whereas points would replace each other.
    if (shape.summary) shape.database_tag = -1;
    if (!shape.has_points()) shape.nanos_field = -1;
    return &shape;
  }

  Data& catalog_;
  // Lets nodes that declare identical streams share one schema object, by schema_key().
  std::unordered_map<std::string, std::uint32_t> shapes_;
  Origin epoch_{};                                                 // the one that is being read
  std::vector<std::pair<std::uint64_t, std::uint32_t>> of_epoch_;  // its ids and schemas
  std::set<Origin> with_purged_;
  // For a node and a schema: the standing of its writer, and its rank among those of that standing.
  std::map<std::pair<NodeId, std::uint32_t>, std::pair<int, std::int64_t>> kind_ranks_;
  // The number of the first token that has declared a field, by node, stream and field.
  std::map<std::tuple<NodeId, std::string, std::string>, std::size_t> first_writers_;
  std::map<std::string, ColumnLayout> stream_layouts_, table_layouts_;
  std::vector<std::pair<NodeId, Shape*>> declarations_;
  std::string mentions_;  // the SQL of a partial catalog, in lower case
  Account account_;
  PurgedShapes purged_;
  UnusedShapes unused_;
  std::size_t writer_count_ = 0;
  std::set<NodeId> cut_off_;   // the nodes of which some definitions were left out
  std::set<Origin> counting_;  // the epochs in which readings count
  std::map<NodeId, Revoke> revoked_;
  std::map<std::string, std::string> names_of_nodes_;
};

Result<std::unique_ptr<const Catalog>> Catalog::load(storage::Connection& db,
                                                     const Replacements& replaced,
                                                     std::shared_ptr<const Corrections> corrections,
                                                     const std::string* only_for,
                                                     const DeviceScope& scope) {
  const auto catalog = std::make_shared<Data>();
  catalog->scope = scope;
  catalog->corrections = corrections ? std::move(corrections) : std::make_shared<Corrections>();
  // While this statement runs, all reads see one state of the database.
  DUNLIN_ASSIGN(storage::Statement is_large, db.prepare("SELECT count(*) > 500 FROM streams"));
  DUNLIN_TRY(is_large.step());
  DUNLIN_ASSIGN(catalog->has_history, storage::has_history(db));
  Builder builder(*catalog);
  if (only_for != nullptr) DUNLIN_TRY(builder.narrow(db, *only_for));
  static LiveCatalogs<Data> live;
  const bool shares = is_large.integer(0) != 0 && !catalog->partial && !scope.is_limited();
  std::vector<std::uint64_t> fingerprint;
  if (shares) {
    DUNLIN_ASSIGN(fingerprint, catalog_fingerprint(db));
    if (auto known = live.find(fingerprint, replaced, catalog, false))
      return std::unique_ptr<const Catalog>(new Catalog(std::move(known)));
  }
  DUNLIN_TRY(builder.read_revocations(db));
  DUNLIN_TRY(builder.read_names(db));
  DUNLIN_TRY(builder.read_logs(db, replaced));
  DUNLIN_TRY(builder.read_streams(db));
  DUNLIN_TRY(builder.read_anchors(db));
  builder.link_logs();
  builder.rank_kind_sources(replaced);
  DUNLIN_TRY(builder.order_logs(db));
  return std::unique_ptr<const Catalog>(
      new Catalog(shares ? live.find(fingerprint, replaced, catalog, true) : catalog));
}

const Catalog::Shape* Catalog::definition(const NodeId& node, Epoch epoch, std::uint64_t id) const {
  const auto found = data_->definitions.find({node, epoch});
  return found != data_->definitions.end() && found->second.contains(id) ? found->second.at(id)
                                                                         : nullptr;
}

}  // namespace dunlin::series
