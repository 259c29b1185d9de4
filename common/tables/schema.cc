#include "common/tables/schema.h"

#include <algorithm>
#include <set>
#include <tuple>

#include "common/storage/row_values.h"
#include "common/storage/sandbox/sandbox.h"
#include "common/tables/fleet_schema.h"
#include "common/tables/operator_mark.h"

namespace dunlin::tables {

namespace {

using Kind = Alteration::Kind;

// Maximum number of columns per table, below SQLite's limit of 2,000. Nodes that reach this limit
// could disagree on which columns they keep, so local statements have a much lower limit.
constexpr std::size_t kColumnsMax = 1900;

// Returns null unless the table is one of those that manage the fleet.
const FleetTable* as_fleet_table(const Table& table) {
  for (const FleetTable& each : kFleetTables) {
    if (table.built_in() && each.name == table.definition.name) return &each;
  }
  return nullptr;
}

// Something that wants a name.
struct Claim {
  enum Rank { ordinary, agreed, of_operator, fixed };
  std::string wanted;
  UtcMicros time = 0;
  DefinitionId id = 0;
  std::string* name = nullptr;
  Rank rank = ordinary;   // the higher one wins a collision, even against older claims
  bool reserved = false;  // nothing gets this name
};

// If several claims want one name, the first gets it and the others get NAME_ID.
void give_names(std::vector<Claim> all) {
  std::ranges::sort(all, [](const Claim& a, const Claim& b) {
    return std::tie(a.wanted, b.rank, a.time, a.id) < std::tie(b.wanted, a.rank, b.time, b.id);
  });
  bool taken = false;
  for (std::size_t i = 0; i < all.size(); ++i) {
    taken = taken && all[i - 1].wanted == all[i].wanted;
    const bool gets = !taken && !all[i].reserved;
    *all[i].name = all[i].wanted + (gets ? "" : "_" + hex_id(all[i].id));
    taken = taken || gets;
  }
}

template <typename Matches>
Table* find_in(const TableList& tables, const Matches& matches) {
  for (const auto& table : tables) {
    if (matches(*table)) return table.get();
  }
  return nullptr;
}

}  // namespace

bool Table::is_register() const {
  if (const FleetTable* const fleet = as_fleet_table(*this)) return fleet->replaces_rows;
  return built_in() && name == "kv";
}

bool Table::is_administered() const {
  const FleetTable* const fleet = as_fleet_table(*this);
  return fleet != nullptr && fleet->administered;
}

Track Table::track() const {
  const FleetTable* const fleet = as_fleet_table(*this);
  return fleet != nullptr && !fleet->reaches_devices ? kManagementTrack : kTablesTrack;
}

std::optional<std::size_t> Table::column(DefinitionId column) const {
  for (std::size_t i = 0; i < sql_columns.size(); ++i) {
    if (sql_columns[i].id == column) return i;
  }
  return std::nullopt;
}

std::optional<std::size_t> Table::column(std::string_view sql_name) const {
  for (std::size_t i = 0; i < shown; ++i) {
    if (sql_columns[i].name == sql_name) return i;
  }
  return std::nullopt;
}

NamedIds Table::named_ids() const {
  NamedIds all;
  for (const TableDefinition::Key& key : definition.key)
    all.emplace_back(key.name, key_id(id, all.size()));
  for (std::size_t i = 0; i < shown; ++i) all.emplace_back(sql_columns[i].name, sql_columns[i].id);
  return all;
}

std::string Table::name_of(DefinitionId of) const {
  if (const DefinitionId position = of - key_id(id, 0); position < definition.key.size())
    return definition.key[static_cast<std::size_t>(position)].name;
  if (const auto found = column(of)) return sql_columns[*found].name;
  for (const auto& each : dropped) {
    if (each.second.id == of) return each.second.name;
  }
  return "?";
}

std::string Table::text_of(const Expression& expression) const {
  std::vector<std::string> names;
  const std::size_t keys = definition.key.size();
  for (const Expression::Operand& operand : expression.operands) {
    const std::size_t place = operand.place.value_or(0);
    names.push_back(!operand.place ? "NULL"
                                   : sql_name(place < keys ? definition.key[place].name
                                                           : sql_columns[place - keys].name));
  }
  return with_names(expression.text, names);
}

std::string Table::key_condition() const {
  std::string sql;
  for (std::size_t i = 0; i < definition.key.size(); ++i)
    sql += (i == 0 ? "\"" : " AND \"") + definition.key[i].name + "\" = ?" + std::to_string(i + 1);
  return sql;
}

// Derives the tables and views from the definitions.
class Schema::Builder {
 public:
  explicit Builder(Schema& schema) : schema_(schema) {
    for (const auto& [id, stored] : schema.stored_) all_.push_back(&stored);
    // Built-in definitions all have the time 0, and keep their order.
    std::ranges::sort(all_, {}, [](const Stored* each) {
      return std::pair(each->time, each->time == 0 ? DefinitionId{each->number} : each->id);
    });
  }

  void run() {
    each<Alteration>([&](const Stored& stored, const Alteration& c) { note_fate(stored, c); });
    each<TableDefinition>([&](const Stored& s, const TableDefinition& t) { add_table(s, t); });
    each<ColumnDefinition>([&](const Stored& s, const ColumnDefinition& c) { add_column(s, c); });
    for (const auto& [id, table] : tables_) finish_columns(*table);
    each<Alteration>([&](const Stored& s, const Alteration& c) { add_attribute(s, c); });
    fit_views();
    name_tables();
    each<IndexDefinition>([&](const Stored& s, const IndexDefinition& i) { add_unnamed(s, i); });
    each<Alteration>([&](const Stored& s, const Alteration& c) { add_clause(s, c); });
    std::ranges::stable_sort(schema_.migrations_, {}, &Alteration::number);
  }

 private:
  struct Fate {
    std::optional<UtcMicros> dropped;  // the newest stamp that an author of a drop saw
    bool hidden = false;
    const Stored* rename = nullptr;
  };

  template <typename Type, typename Visit>
  void each(const Visit& visit) {
    for (const Stored* stored : all_) {
      if (const auto* found = std::get_if<Type>(&stored->definition)) visit(*stored, *found);
    }
  }
  static const Alteration& change_of(const Stored& stored) {
    return std::get<Alteration>(stored.definition);
  }

  void note_fate(const Stored& stored, const Alteration& change) {
    if (change.kind > Kind::rename) return;
    Fate& fate = fates_[change.ids[0]];
    if (change.kind == Kind::drop) {
      fate.dropped = std::max(fate.dropped.value_or(0), static_cast<UtcMicros>(change.number));
    } else if (change.kind == Kind::hide) {
      fate.hidden = true;
    } else {
      // Of two renames that did not know each other, the later one wins.
      if (fate.rename == nullptr || change.number >= change_of(*fate.rename).number)
        fate.rename = &stored;
      if (change.ids[0] == change.table) former_names_[change.name] = change.table;
    }
  }

  Claim claim_of(DefinitionId id, std::string_view defined, UtcMicros time, std::string* name) {
    const Stored* const rename = fates_[id].rename;
    if (rename == nullptr) return {std::string(defined), time, id, name};
    return {change_of(*rename).name, rename->time, id, name};
  }

  void add_table(const Stored& stored, const TableDefinition& definition) {
    auto table = std::make_unique<Table>();
    table->number = stored.number;
    table->id = stored.id;
    table->time = stored.time;
    table->definition = definition;
    table->key_defaults.resize(definition.key.size());
    table->name = table->wanted = claim_of(stored.id, definition.name, 0, nullptr).wanted;
    table->dropped_seen = fates_[stored.id].dropped;
    tables_[stored.id] = table.get();
    if (!table->dropped_seen) former_names_[definition.name] = stored.id;
    (table->dropped_seen ? schema_.dropped_ : schema_.tables_).push_back(std::move(table));
  }

  void add_column(const Stored& stored, const ColumnDefinition& definition) {
    Table& table = *tables_.at(definition.table);
    const Fate& fate = fates_[stored.id];
    const std::string_view first = definition.name;
    if (definition.incarnation == 0) first_names_.try_emplace({table.id, first}, stored.id);
    const std::string name = claim_of(stored.id, first, 0, nullptr).wanted;
    const Table::Column column{name, name, stored.id, stored.time, fate.dropped.value_or(0)};
    if (fate.dropped) return table.dropped.push_back({{stored.number, definition}, column});
    const auto place =
        static_cast<std::ptrdiff_t>(fate.hidden ? table.columns.size() : table.shown++);
    table.columns.insert(table.columns.begin() + place, {stored.number, definition});
    table.sql_columns.insert(table.sql_columns.begin() + place, column);
  }

  void finish_columns(Table& table) {
    std::vector<Claim> claims;
    const auto& defined = std::get<TableDefinition>(*schema_.definition(table.id)).key;
    for (std::size_t i = 0; i < defined.size(); ++i) {
      const DefinitionId id = key_id(table.id, i);
      first_names_[{table.id, defined[i].name}] = id;
      claims.push_back(claim_of(id, defined[i].name, 0, &table.definition.key[i].name));
      claims.back().rank = Claim::fixed;
    }
    for (std::size_t i = 0; i < table.shown; ++i) {
      Table::Column& column = table.sql_columns[i];
      claims.push_back(claim_of(column.id, column.wanted, column.time, &column.name));
    }
    give_names(std::move(claims));
  }

  // Handles the alterations that other ones build on.
  void add_attribute(const Stored& stored, const Alteration& change) {
    if (change.kind == Kind::migration) schema_.migrations_.push_back(change);
    if (change.kind == Kind::view && !fates_[stored.id].dropped)
      schema_.views_.push_back({stored.id, "", change.name, change.text});
    if (change.kind < Kind::not_null || change.kind > Kind::collate) return;
    Table& table = *tables_.at(change.table);
    const DefinitionId position = change.ids[0] - key_id(table.id, 0);
    if (position < table.key_defaults.size() && change.kind == Kind::default_value)
      table.key_defaults[static_cast<std::size_t>(position)] = change.text;
    const std::optional<std::size_t> place = table.column(change.ids[0]);
    if (!place) return;
    Table::Column& column = table.sql_columns[*place];
    if (change.kind == Kind::not_null) column.not_null = true;
    if (change.kind == Kind::default_value) column.default_sql = change.text;
    if (change.kind == Kind::collate) column.collation = change.name;
  }

  bool is_operators(const View& view) const {
    return has_operator_mark(schema_.definition(view.id));
  }

  // The operator's views get their room first.
  void fit_views() {
    constexpr std::size_t kViewsBytesMax = 128 << 10, kViewOverhead = 100;
    std::ranges::stable_sort(schema_.views_, {}, [&](const View& v) { return !is_operators(v); });
    std::size_t bytes = 0;
    for (View& view : schema_.views_) {
      bytes += kViewOverhead + view.text.size();
      view.fits = bytes <= kViewsBytesMax;
    }
  }

  void name_tables() {
    std::vector<Claim> claims;
    for (const auto& table : schema_.tables_) {
      Claim& claim =
          claims.emplace_back(claim_of(table->id, table->wanted, table->time, &table->name));
      // If an ordinary table took the name of an agreed one, writes to that name would bypass etcd.
      if (table->definition.agreed()) claim.rank = Claim::agreed;
      if (table->definition.writers == Writers::fleet_operator) claim.rank = Claim::of_operator;
      if (table->built_in()) claim.rank = Claim::fixed;
      claim.reserved = storage::could_be_hidden(claim.wanted);
    }
    // SQLite looks for a view first, so a view would also hide the tables of log.db.
    for (View& view : schema_.views_) {
      claims.push_back({view.wanted, *schema_.time_of(view.id), view.id, &view.name,
                        is_operators(view) ? Claim::of_operator : Claim::ordinary,
                        storage::is_built_in_table(view.wanted)});
    }
    give_names(std::move(claims));
  }

  // Returns the present names of columns; nothing if one of them was dropped.
  static std::optional<std::vector<std::string>> names_of(const Table& table,
                                                          const std::vector<DefinitionId>& ids) {
    const NamedIds all = table.named_ids();
    std::vector<std::string> names;
    for (const DefinitionId id : ids) {
      const auto found = std::ranges::find(all, id, &NamedIds::value_type::second);
      if (found == all.end()) return std::nullopt;
      names.push_back(found->first);
    }
    return names;
  }

  void add_index(Table& table, Table::Index index) {
    if (fates_[index.id].dropped) return;
    if (index.name.empty()) {
      index.name = table.name;
      for (const std::string& column : index.columns) index.name += "_" + column;
      index.name = index.name.substr(0, 58) + (index.unique ? "_key" : "_index");
    }
    const IndexDefinition unique{table.id, true, index.columns};
    if (index.unique && std::ranges::count(table.unique, unique) == 0) {
      table.unique.push_back(unique);
      table.twins.emplace_back();
    }
    table.indexes.push_back(std::move(index));
  }

  void add_unnamed(const Stored& stored, const IndexDefinition& index) {
    Table& table = *tables_.at(index.table);
    std::vector<DefinitionId> ids;
    for (const std::string& name : index.columns) ids.push_back(first_names_[{table.id, name}]);
    if (const auto names = names_of(table, ids))
      add_index(table, {stored.id, "", index.unique, *names});
  }

  static Expression expression_of(const Table& table, const Stored& stored) {
    Expression out{stored.id, change_of(stored).text, {}};
    const std::size_t keys = table.definition.key.size();
    for (const DefinitionId id : change_of(stored).ids) {
      Expression::Operand& operand = out.operands.emplace_back();
      if (const DefinitionId position = id - key_id(table.id, 0); position < keys) {
        operand.place = static_cast<std::size_t>(position);
        operand.type = table.definition.key[*operand.place].type;
      } else if (const auto place = table.column(id)) {
        operand = {keys + *place,
                   table.columns[*place].definition.type,
                   {},
                   table.sql_columns[*place].collation};
      }
      for (const auto& [column, named] : table.dropped) {
        if (named.id == id)
          operand = {{}, column.definition.type, column.definition.fallback, named.collation};
      }
    }
    return out;
  }

  // A foreign key names its parent. If no table has that name, it follows a rename.
  Table::ForeignKey foreign_key_of(const Stored& stored, std::vector<std::string> columns) {
    const Alteration& change = change_of(stored);
    const auto actions = static_cast<std::size_t>(change.number & ~kOperatorMark);
    const Table* parent = schema_.find_name(change.name);
    if (parent == nullptr) parent = schema_.find(former_names_[change.name]);
    Table::ForeignKey key{std::move(columns), parent != nullptr ? parent->name : change.name,
                          actions % 5, actions / 5};
    if (parent == nullptr) return key;
    const auto is_key = [&](const TableDefinition& table) {
      std::string names;
      for (const TableDefinition::Key& part : table.key) names += part.name + ",";
      return change.text.empty() || change.text + "," == names;
    };
    // A foreign key restricts the deletes in its parent.
    const bool allowed = parent->definition.writers != Writers::fleet_operator ||
                         has_operator_mark(&stored.definition);
    key.valid = allowed && !parent->built_in() && !parent->definition.agreed() &&
                parent->definition.key.size() == key.columns.size() &&
                (is_key(parent->definition) ||
                 is_key(std::get<TableDefinition>(*schema_.definition(parent->id))));
    return key;
  }

  void add_clause(const Stored& stored, const Alteration& change) {
    if (change.table == 0) return;
    Table& table = *tables_.at(change.table);
    if (change.kind == Kind::fill) {
      const std::optional<std::size_t> target = table.column(change.ids[0]);
      if (!target) return;
      table.fills.push_back(expression_of(table, stored));
      table.fills.back().type = table.columns[*target].definition.type;
    }
    const auto names = names_of(table, change.ids);
    if (!names) return;
    if (change.kind == Kind::index || change.kind == Kind::unique)
      add_index(table, {stored.id, change.name, change.kind == Kind::unique, *names});
    if (change.kind == Kind::check) table.checks.push_back(expression_of(table, stored));
    if (change.kind != Kind::foreign_key) return;
    // If the operator and another node have made the same key, it counts once.
    const DefinitionId marked = id_of(with_operator_mark(change));
    if (marked == stored.id || schema_.definition(marked) == nullptr)
      table.foreign_keys.push_back(foreign_key_of(stored, *names));
  }

  Schema& schema_;
  std::vector<const Stored*> all_;
  std::map<DefinitionId, Fate> fates_;
  std::map<DefinitionId, Table*> tables_;  // also the dropped ones
  std::map<std::string, DefinitionId> former_names_;
  // For each table and name, the first column that was defined with that name.
  std::map<std::pair<DefinitionId, std::string_view>, DefinitionId> first_names_;
};

std::optional<TableList> Schema::derive() {
  if (!std::exchange(changed_, false)) return std::nullopt;
  TableList former = std::exchange(tables_, {});
  dropped_.clear();
  views_.clear();
  migrations_.clear();
  Builder(*this).run();
  return former;
}

Table* Schema::find(DefinitionId id) const {
  return find_in(tables_, [&](const Table& table) { return table.id == id; });
}

Table* Schema::find_even_dropped(DefinitionId id) const {
  Table* const found = find(id);
  return found != nullptr ? found : find_in(dropped_, [&](const Table& t) { return t.id == id; });
}

Table* Schema::find_number(std::uint32_t number) const {
  return find_in(tables_, [&](const Table& table) { return table.number == number; });
}

Table* Schema::find_name(std::string_view sql_name) const {
  return find_in(tables_, [&](const Table& table) { return table.name == sql_name; });
}

const View* Schema::find_view(std::string_view name) const {
  const auto found = std::ranges::find(views_, name, &View::name);
  return found != views_.end() ? &*found : nullptr;
}

bool Schema::has_foreign_keys() const {
  return find_in(tables_, [](const Table& t) { return !t.foreign_keys.empty(); }) != nullptr;
}

bool Schema::is_agreed(const Definition& definition) const {
  const Definition* const owner = std::holds_alternative<TableDefinition>(definition)
                                      ? &definition
                                      : this->definition(table_of(definition));
  const auto* const table = std::get_if<TableDefinition>(owner);
  return table != nullptr && table->agreed();
}

std::optional<UtcMicros> Schema::time_of(DefinitionId id) const {
  const auto found = stored_.find(id);
  return found != stored_.end() ? std::optional(found->second.time) : std::nullopt;
}

const Definition* Schema::definition(DefinitionId id) const {
  const auto found = stored_.find(id);
  return found != stored_.end() ? &found->second.definition : nullptr;
}

std::uint64_t Schema::next_rename(DefinitionId id) const {
  std::uint64_t next = 0;
  for (const auto& [ignored, stored] : stored_) {
    const auto* const change = std::get_if<Alteration>(&stored.definition);
    if (change != nullptr && change->kind == Kind::rename && change->ids[0] == id)
      next = std::max(next, change->number + 1);
  }
  return next;
}

Result<void> Schema::load() {
  stored_.clear();
  widths_.clear();
  DUNLIN_ASSIGN(storage::Statement select,
                db_->prepare("SELECT number, id, time, definition FROM dunlin_definitions"));
  DUNLIN_FOR_EACH_ROW(select) {
    CborReader reader(select.blob(3));
    Result<Definition> read = decode_definition(reader);
    if (!read.ok()) return storage::as_corrupt(read.error());
    const DefinitionId id = storage::loaded(select.integer(1));
    if (std::holds_alternative<ColumnDefinition>(*read)) ++widths_[table_of(*read)];
    stored_[id] = {static_cast<std::uint32_t>(select.integer(0)), id, select.integer(2),
                   *std::move(read)};
  }
  for (const auto& [id, stored] : stored_) {
    const DefinitionId table = table_of(stored.definition);
    if (table != 0 && std::get_if<TableDefinition>(definition(table)) == nullptr)
      return {Errc::corrupt, "a definition without its table"};
  }
  changed_ = true;
  derive();
  return {};
}

// The checks look only at definitions, and never at what was dropped or renamed. So every node
// comes to the same result.
Result<void> Schema::check(const Definition& checked, UtcMicros time) const {
  if (const auto* const created = std::get_if<TableDefinition>(&checked)) {
    for (const std::string& text : created->checks) DUNLIN_TRY(storage::check_expression(text));
    return {};
  }
  const DefinitionId id = table_of(checked);
  const auto* const change = std::get_if<Alteration>(&checked);
  if (change != nullptr && id == 0) return check(*change);
  const auto* const table = std::get_if<TableDefinition>(definition(id));
  if (table == nullptr) return {Errc::not_found, "a definition of an unknown table"};
  const auto refuse = [&](const std::string& why) {
    return Error{Errc::invalid_argument, table->name + why};
  };
  // Any gateway may make definitions, which must not break the management of the fleet.
  const bool built_in = time_of(id) == 0 && time > 0;
  if (change != nullptr) {
    if (built_in) return refuse(" is built in, and cannot be changed");
    if (!table->agreed()) return check(*change);
    return refuse(
        " is an agreed table. Such a table has no DROP, RENAME, foreign key, COLLATE or computed"
        " DEFAULT, and its NOT NULL needs a DEFAULT");
  }
  if (const auto* index = std::get_if<IndexDefinition>(&checked)) {
    if (index->unique && built_in) return refuse(" is built in, and takes no UNIQUE index");
    return {};
  }
  const auto& column = std::get<ColumnDefinition>(checked);
  if (built_in) return refuse(" is built in, and takes no further columns");
  if (column.incarnation == 0 &&
      std::ranges::count(table->key, column.name, &TableDefinition::Key::name) > 0)
    return refuse("." + column.name + " is in the key");
  if (column.rule != Rule::latest && (table->rule == RowRule::versions || table->agreed()))
    return refuse("." + column.name + ": MERGE " + (table->agreed() ? "agreed" : "versions") +
                  " decides whole rows, so a column has no rule of its own");
  if (widths_.contains(id) && widths_.at(id) >= kColumnsMax)
    return refuse(" has had 1900 columns already");
  return {};
}

Result<void> Schema::check(const Alteration& change) const {
  const auto* const table = std::get_if<TableDefinition>(definition(change.table));
  for (const DefinitionId id : change.ids) {
    const bool first = id == change.ids[0];
    if (table != nullptr && id - key_id(change.table, 0) < table->key.size()) {
      if (change.kind == Kind::rename && table->writers == Writers::owner)
        return {Errc::invalid_argument, "the key of a table with WRITERS owner keeps its names"};
      if (change.kind > Kind::fill || change.kind == Kind::rename || !first) continue;
      return {Errc::invalid_argument, "a column of the key cannot be dropped"};
    }
    const Definition* const target = definition(id);
    if (target == nullptr) return {Errc::not_found, "a change of an unknown column"};
    const auto* const column = std::get_if<ColumnDefinition>(target);
    const bool fits = column != nullptr || change.kind == Kind::drop ||
                      (change.kind == Kind::rename && id == change.table);
    if (!fits || table_of(*target) != change.table ||
        (change.kind == Kind::fill && first && column->rule != Rule::latest))
      return {Errc::invalid_argument, "a change does not fit what it changes"};
  }
  if (change.kind == Kind::view) return storage::check_view(change.text);
  if (change.kind == Kind::default_value) return storage::check_default(change.text);
  if (change.kind != Kind::fill && change.kind != Kind::check) return {};
  return storage::check_expression(change.text);
}

Result<bool> Schema::add(const Definition& added, UtcMicros time) {
  const DefinitionId id = id_of(added);
  if (const auto known = stored_.find(id); known != stored_.end()) {
    if (known->second.time <= time) return false;
    DUNLIN_TRY(db_->run("UPDATE dunlin_definitions SET time = ?2 WHERE id = ?1", id, time));
    known->second.time = time;
    changed_ = true;
    return false;
  }
  DUNLIN_TRY(check(added, time));
  Bytes canonical;
  CborWriter writer(canonical);
  encode_definition(writer, added);
  DUNLIN_TRY(db_->run("INSERT INTO dunlin_definitions(id, time, definition) VALUES(?1, ?2, ?3)", id,
                      time, canonical));
  stored_[id] = {static_cast<std::uint32_t>(sqlite3_last_insert_rowid(db_->raw())), id, time,
                 added};
  if (std::holds_alternative<ColumnDefinition>(added)) ++widths_[table_of(added)];
  changed_ = true;
  return true;
}

}  // namespace dunlin::tables
