#pragma once

#include <algorithm>
#include <array>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "common/base/time/time.h"
#include "common/core/log/entry.h"
#include "common/core/log/limits.h"
#include "common/series/boots.h"
#include "common/series/corrections/correction.h"
#include "common/series/corrections/replacements.h"
#include "common/series/device_labels.h"
#include "common/storage/sqlite.h"

namespace dunlin::series {

struct CorrectionCache;

// The metadata that queries need: a database's streams, their SQL columns, and the logs that hold
// readings. Immutable once loaded. Queries hold pointers into it, so it must outlive them.
class Catalog {
 public:
  struct Column {
    std::string name;
    std::string type;  // SQL type; NUMERIC when versions or nodes disagree
    // The name in the first schema. In a table, `name` may have a suffix or marked capitals.
    std::string declared = {};
    bool same_name = true;  // all schemas have declared it under that name
    // A column is both if versions or nodes disagree.
    bool is_tag = false, is_field = false;
    bool has_numbers = false;  // some version or node declares it as int64, double or decimal
    bool marked = false;       // `name` has marked capitals
  };

  struct Shape;

  // The readings of all nodes under one name. Either a stream, whose columns are its fields, or a
  // table `stream_<name>`. SQL ignores case, so tables and columns whose names would differ only in
  // case get the names of mark_capitals().
  struct Stream {
    std::string name;
    // In the order of their declarations: by node, then by log, then by stream version.
    std::vector<Column> columns;
    bool dropped = false;  // a correction has deleted all readings, but later ones may exist
    // The logs that define it, as ascending half-open ranges of indexes in logs().
    std::vector<std::pair<std::size_t, std::size_t>> logs = {};
    std::string declared = {};              // the name of the stream, also in a table
    std::vector<const Shape*> shapes = {};  // the schemas of those logs, each once
    // A table does not have these members.
    std::vector<const Correction*> corrections = {};  // those in force, in their order
    bool joins = false;  // they may give different written series the same names
    const Stream* table = nullptr;
    // For each device (Log::node), the schemas that may give its fields a kind. The first one that
    // does so counts. Newer versions come first, and those of tokens last.
    std::map<std::string, std::vector<const Shape*>> kind_sources = {};
  };
  // Puts ^ before each capital, as in "^Temp". A name in lower case stays as it is.
  static std::string mark_capitals(std::string_view name);
  // Returns the SQL column of a tag. `device` and `node` always identify the author of a reading,
  // so these tags become `device_tag` and `node_tag`, and those in turn get another suffix.
  static std::string tag_column(const std::string& name);

  // Says which field of a schema each column shows. Its size depends only on the schema.
  class Placement {
   public:
    // Returns the index of a column's field, or -1 if the schema has none for that column.
    int field_at(std::size_t column) const {
      if (column < places_.size() && places_[column].first == column) return places_[column].second;
      const auto found = std::ranges::lower_bound(places_, column, {}, &Place::first);
      return found != places_.end() && found->first == column ? found->second : -1;
    }
    void add(std::size_t column, std::size_t field);

   private:
    using Place = std::pair<std::uint16_t, std::uint16_t>;  // column and field
    std::vector<Place> places_;                             // sorted
  };

  // The places of the fields that every summary of withheld readings has (log/summary_stream.h).
  struct SummaryPlaces {
    std::size_t seconds, readings, epoch, first, last, bytes;
  };
  // The places of count, min, max and sum of one summarised field; -1 for none.
  using TotalsPlaces = std::array<int, 4>;
  static TotalsPlaces totals_places(const std::vector<Field>& summary, const std::string& field);

  // A correction, with the places of its names among the fields of one schema; -1 for none.
  struct Step {
    const Correction* correction = nullptr;
    // Follows Correction::columns. A rename of a field has none, unless it joins the first of
    // these two into the second.
    std::vector<int> fields = {};
    std::vector<int> tags = {};  // follows Correction::tags
    // Only in a schema of summaries. It follows Correction::columns, or has the field that a rename
    // joins into another.
    std::vector<TotalsPlaces> totals = {};

    static Step of(const Correction& correction, const std::vector<Field>& fields);
  };

  // One version of a stream's schema. Nodes that declare identical fields share one Shape.
  struct Shape {
    const Stream *stream = nullptr, *table = nullptr;
    std::vector<Field> fields;
    Placement in_stream, in_table;
    int database_tag = -1, nanos_field = -1;  // the places of `_db` and `_ns` (log/points.h), or -1
    // What all schemas of the stream together say about each field.
    struct Traits {
      bool numeric = false;        // some declare it as a number, and none as a tag
      bool several_units = false;  // they disagree on its unit
    };
    std::vector<Traits> traits = {};
    bool suggests_kinds = false;  // a field has a kind, or the name of a direction
    // Set in a schema of summaries. It gets the corrections of the summarised stream.
    std::optional<SummaryPlaces> summary = {};

    // `stream` and `fields` have the names that corrections give them, and `fields` may end with
    // some that only corrections set. These members say how the stream was written.
    std::string written = {};
    std::vector<Field> written_fields = {};  // empty unless a correction names the stream
    std::vector<Step> steps = {};            // the same corrections for all schemas of `written`
    // The units of the fields that renames have joined into the field at some place.
    std::vector<std::pair<int, std::string>> joined_units = {};
    std::vector<bool> corrected = {};  // flags the fields that the steps read or set

    const std::vector<Field>& as_written() const {
      return written_fields.empty() ? fields : written_fields;
    }
    // Returns false for a field that was joined into another, and so has no values.
    bool shows(std::size_t field) const {
      return written_fields.empty() || !fields[field].name.empty();
    }
    // Returns the name of a field, or a name that no other has while a join has yet to empty it.
    std::string key_of(std::size_t field) const {
      if (shows(field) || field >= written_fields.size()) return fields[field].name;
      return '\xff' + written_fields[field].name;
    }
    bool has_points() const { return database_tag >= 0; }
    int field_at(std::size_t column) const { return in_stream.field_at(column); }
  };
  // Maps the id of each stream definition of an epoch to the schema that it declares. It reads like
  // a std::map, but takes 8 bytes for each, because a gateway has an epoch for each start.
  class Definitions {
   public:
    using value_type = std::pair<std::uint64_t, const Shape*>;
    struct Iterator {
      using value_type = Definitions::value_type;
      using difference_type = std::ptrdiff_t;
      struct Pointer {
        value_type value;
        const value_type* operator->() const { return &value; }
      };
      const Definitions* of;
      std::size_t place;

      value_type operator*() const { return {of->id_at(place), of->shape_at(place)}; }
      Pointer operator->() const { return {**this}; }
      Iterator& operator++() {
        ++place;
        return *this;
      }
      Iterator operator++(int) { return {of, place++}; }
      bool operator==(const Iterator&) const = default;
    };

    struct Declared {
      std::uint64_t id;
      std::uint32_t shape;  // an index in Data::shapes
      auto operator<=>(const Declared&) const = default;
    };

    Definitions() = default;
    // `all` must outlive this. `declared` is sorted and not empty, and has each id once.
    Definitions(const std::deque<Shape>& all, std::span<const Declared> declared);
    // Call it once the schemas have their tables, and before a search by stream or table.
    void index_by_table();

    std::size_t size() const { return shapes_.size(); }
    Iterator begin() const { return {this, 0}; }
    Iterator end() const { return {this, size()}; }
    Iterator find(std::uint64_t id) const;
    bool contains(std::uint64_t id) const { return find(id).place < size(); }
    const Shape* at(std::uint64_t id) const { return shape_at(find(id).place); }

   private:
    friend class Catalog;
    std::uint64_t id_at(std::size_t place) const { return ids_.empty() ? place + 1 : ids_[place]; }
    const Shape* shape_at(std::size_t place) const { return &(*all_)[shapes_.at(place)]; }
    std::span<const std::uint32_t> places_in(const Stream* table) const;

    const std::deque<Shape>* all_ = nullptr;
    std::vector<std::uint64_t> ids_;       // ascending; empty if they are 1, 2, 3 and so on
    std::vector<std::uint32_t> shapes_;    // indexes in `all_`
    std::vector<std::uint32_t> by_table_;  // all places, sorted by Shape::table
  };

  struct Log {
    std::int64_t id = 0;  // row id in the SQL table `logs`
    LogId log;
    // 32 hex digits. If the log's author was replaced, `node` and `name` are its successor's.
    std::string node;
    std::string name;   // the node's display name
    std::string epoch;  // 16 hex digits
    const Definitions* definitions = nullptr;
    const Boots* boots = nullptr;
    // If the node's certificate was revoked, queries ignore the entries after this one.
    Seq last = kSeqMax;
    // Orders the logs of a device: the clock (Hlc) at which the epoch began. 0 if that is needless.
    std::uint64_t began = 0;
    bool over_quota = false;  // some definitions of the node are left out, perhaps only unused ones
    bool purged = false;      // purged definitions of the epoch are left out
    bool corrected = false;   // some of the definitions have `steps`
    std::uint64_t stamp = 0;  // a hash of the device's revocations and replacements; 0 without any
    // All names of a renamed device, the oldest first. The first is the node's own. Else empty.
    std::vector<DeviceName> names = {};

    const std::string& name_at(UtcMicros time) const;
  };

  // The most columns of a stream or table. Beyond it, the nodes with the most fields lose columns.
  // Their fields then appear only in the table `samples`.
  static constexpr std::size_t kColumnsMax = 1900;  // SQLite allows 2,000

  static constexpr std::size_t kBootsMax = 100'000;  // of one node; further boots have no time

  // One epoch of a node. Its logs share their definitions and boots.
  struct Origin {
    NodeId node;
    Epoch epoch;
    auto operator<=>(const Origin&) const = default;
  };

  // All that a catalog knows. The parts in catalog/ fill it, and nobody else can reach it.
  struct Data {
    std::map<std::string, Stream> streams, tables;
    std::set<NodeId> over_quota;
    bool has_history = false, partial = false;
    DeviceScope scope;
    std::deque<Shape> shapes;
    std::map<std::string_view, const Stream*> by_written_name;
    std::map<Origin, Definitions> definitions;
    std::map<Origin, Boots> boots;
    std::vector<Log> logs;
    std::vector<const Log*> by_node, by_name;                       // all logs, sorted
    std::map<std::string, std::string, std::less<>> present_names;  // by former name
    std::vector<std::size_t> with_estimates;
    std::shared_ptr<const Corrections> corrections;
  };

  // Builds the catalog from the tables `streams`, `anchors` and `logs` and the view `nodes`.
  // Leaves out definitions beyond a node's quota (log/stream_quota.h), purged ones, and those of a
  // revoked node's epochs in which no reading counts. Returns `corrupt` when a stream definition
  // cannot be decoded.
  //
  // With `only_for`, a database of very many streams gives a partial catalog. That has only the
  // streams whose names occur in this SQL, and serves only statements that read their tables.
  //
  // With a limited `scope`, the catalog has nothing of other devices, and no reports. Scans find
  // readings only through the catalog, so this is what keeps a limited client from them.
  static Result<std::unique_ptr<const Catalog>> load(
      storage::Connection& db, const Replacements& replaced = {},
      std::shared_ptr<const Corrections> corrections = {}, const std::string* only_for = nullptr,
      const DeviceScope& scope = {});
  // Returns a catalog for another thread. Both share all their memory but the correction_cache().
  std::unique_ptr<const Catalog> share() const;
  ~Catalog();
  Catalog(const Catalog&) = delete;
  Catalog& operator=(const Catalog&) = delete;

  // Returns the streams, keyed by name.
  const std::map<std::string, Stream>& streams() const { return data_->streams; }
  // Returns the logs of readings whose stream definitions are known, sorted by their LogId.
  const std::vector<Log>& logs() const { return data_->logs; }
  std::span<const Log> logs_of(const NodeId& author) const;
  // Returns the logs whose `node` or `name` is this text, in the order of logs(). O(log n).
  std::vector<const Log*> logs_of_device(std::string_view id_or_name) const;
  // Returns the present name of the device that has had `name`. Any other name stays as it is. The
  // result lives as long as `name` and the catalog.
  std::string_view present_name(std::string_view name) const;
  bool has_former_names() const { return !data_->present_names.empty(); }
  // Returns one of these logs, or null. O(log n).
  const Log* find(const LogId& log) const;
  // Returns any log and schema in which a node has written a stream, or nulls.
  std::pair<const Log*, const Shape*> find(const NodeId& node, std::string_view written) const;
  // Returns the definitions of a stream or table in ascending order: the index of a log in logs(),
  // and the definition's id.
  std::vector<std::pair<std::size_t, std::uint64_t>> definitions_of(const Stream& stream) const;
  // Returns the ids of one log's definitions of a stream or table, in ascending order.
  static std::vector<std::uint64_t> definitions_of(const Stream& stream, const Log& log);
  // Returns the tables `stream_<name>`, keyed by their names, which are in lower case.
  const std::map<std::string, Stream>& tables() const { return data_->tables; }
  // Returns the nodes of which definitions, anchors or columns are left out for lack of room.
  const std::set<NodeId>& over_quota() const { return data_->over_quota; }
  // Returns the places in logs() of those that have estimated times.
  const std::vector<std::size_t>& with_estimates() const { return data_->with_estimates; }
  // Returns whether the database has the tables of history (storage/history/history.h).
  bool has_history() const { return data_->has_history; }
  bool is_partial() const { return data_->partial; }
  const DeviceScope& scope() const { return data_->scope; }
  // Returns the schema of a row of the table `streams`, or null if the catalog leaves it out.
  const Shape* definition(const NodeId& node, Epoch epoch, std::uint64_t id) const;
  const Corrections& corrections() const { return *data_->corrections; }  // also the undone ones
  // Only Corrector may use this, and only on one thread.
  CorrectionCache& correction_cache() const;

 private:
  explicit Catalog(std::shared_ptr<const Data> data);

  std::shared_ptr<const Data> data_;
  mutable std::unique_ptr<CorrectionCache> correction_cache_;
};

}  // namespace dunlin::series
