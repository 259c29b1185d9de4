// Runs scripts that change the schema, and migrations.
#include <algorithm>

#include "common/base/text/text.h"
#include "common/core/log/limits.h"
#include "common/query/dialect/dialect.h"
#include "common/sql/tree.h"
#include "common/sql/words.h"
#include "common/storage/sandbox/heap_watch.h"
#include "common/tables/change_applier.h"
#include "common/tables/constraint_errors.h"
#include "common/tables/layout.h"
#include "common/tables/operator_mark.h"
#include "common/tables/parse_definitions.h"
#include "common/tables/tables.h"
#include "common/tables/write_times.h"

namespace dunlin::tables {

// Runs the statements one after the other, and gathers one Change. Other nodes apply its
// definitions first and its rows afterwards. If it has both, this node undoes the statements and
// applies the Change in the same way, so that all nodes end alike.
class Tables::Script {
 public:
  Script(Tables& tables, const Sql& sql, UtcMicros now)
      : tables_(tables),
        store_(*tables.store_),
        schema_(store_.schema()),
        sql_(sql),
        change_{.time = std::clamp<UtcMicros>(now, 1, kGatewayStamps - 1)} {}
  ~Script() { tables_.next_id_ = own_id_.value_or(tables_.next_id_); }
  Script(const Script&) = delete;
  Script& operator=(const Script&) = delete;

  Result<Change> run() {
    DUNLIN_ASSIGN(const std::int64_t used, store_.used_by(tables_.self_.log.node));
    std::map<DefinitionId, std::size_t> invalid = invalid_keys();
    for (const auto& table : schema_.tables()) former_names_.insert(table->name);
    for (const View& each : schema_.views()) former_names_.insert(each.name);
    DUNLIN_TRY(store_.db().execute("SAVEPOINT script"));
    const std::vector<std::string_view> statements = sql::split_statements(sql_.text);
    for (auto at = statements.begin(); at != statements.end();) {
      const auto end = std::find_if(at + 1, statements.end(), is_migration);
      const char* const stop =
          end == statements.end() ? sql_.text.data() + sql_.text.size() : end->data();
      DUNLIN_TRY(is_migration(*at) ? migrate(*at, {at + 1, end}, {at->data() + at->size(), stop})
                                   : run_all({at, end}));
      at = end;
    }
    DUNLIN_TRY(tables_.check_end(sql_));
    for (const auto& [id, count] : invalid_keys()) {
      if (count <= invalid[id]) continue;
      return {Errc::invalid_argument,
              schema_.find(id)->name +
                  ": a foreign key must name the PRIMARY KEY of a table that is not built in or"
                  " agreed, and only the operator refers to a table with WRITERS operator"};
    }
    DUNLIN_TRY(check_references());
    DUNLIN_TRY(tables_.check_quota(used, change_));
    if (!rows_.empty()) DUNLIN_TRY(apply_again());
    if (!change_.definitions.empty())
      store_.note(Event::Kind::schema, tables_.self_.log.node.to_string());
    return change_;
  }

 private:
  using Statements = std::span<const std::string_view>;
  using Kind = Alteration::Kind;
  struct Row {
    Change::Row row;  // without cells
    std::map<DefinitionId, Change::Cell> cells;
  };

  static std::string verb_of(std::string_view statement) {
    return sql::next_word(statement).value_or(sql::Word()).text;
  }
  static bool is_migration(std::string_view statement) { return verb_of(statement) == "migration"; }

  // Counts the invalid foreign keys of each table.
  std::map<DefinitionId, std::size_t> invalid_keys() const {
    std::map<DefinitionId, std::size_t> count;
    for (const auto& table : schema_.tables()) {
      for (const Table::ForeignKey& key : table->foreign_keys)
        count[table->id] += key.valid ? 0U : 1U;
    }
    return count;
  }

  // `text` is all between `head` and the next migration.
  Result<void> migrate(std::string_view head, Statements statements, std::string_view text) {
    const std::vector<sql::Word> words = sql::words_of(head);
    const auto number = number_from<std::uint64_t>(words.size() == 3 ? words[1].text : "");
    if (number.value_or(0) == 0 || !words[2].quoted)
      return {Errc::invalid_argument, "write MIGRATION 1 'name'; with a number above 0"};
    const Alteration marker{Kind::migration,
                            0,
                            {},
                            std::string(head.substr(words[2].begin + 1, words[2].text.size())),
                            migration_hash(text),
                            *number};
    DUNLIN_TRY(check_definition(marker));
    bool taken = false;
    for (const Alteration& applied : schema_.migrations()) {
      if (applied.number == marker.number && applied.text == marker.text) return {};
      taken = taken || applied.number == marker.number;
    }
    if (taken)
      return {Errc::exists,
              "migration " + words[1].text +
                  " was applied with other statements; put the change into a new file"};
    // Two nodes that apply the migration give the same ids to its rows.
    const std::int64_t id = std::exchange(
        tables_.next_id_,
        first_id(id_of(Alteration{Kind::migration, 0, {}, "", marker.text, *number})));
    own_id_ = own_id_.value_or(id);
    DUNLIN_TRY(run_all(statements));
    return define({marker});
  }

  static Error too_many_definitions() {
    return {Errc::too_large, "the definitions take more than 47 KiB; split the script"};
  }

  // Each definition costs more than the one before. So refuse at once statements that create more
  // new names than one change can have.
  Result<void> check_new_names(Statements statements) const {
    constexpr std::size_t kDefinitionBytesMin = 16;
    if (statements.size() < 1000) return {};
    std::set<std::string> names = former_names_;
    for (const auto& table : schema_.tables()) {
      for (const Table::Index& index : table->indexes) names.insert(index.name);
    }
    std::size_t bytes = 0;
    for (const std::string_view statement : statements) {
      if (verb_of(statement) != "create") continue;
      const std::vector<sql::Word> words = sql::words_of(statement, 7);
      std::size_t at = sql::is(words, 1, "unique") ? 3 : 2;
      if (sql::is(words, at, "if")) at += 3;
      if (at < words.size() && names.insert(words[at].text).second)
        bytes += kDefinitionBytesMin + words[at].text.size();
    }
    return bytes > kEntryOpsBytesMax ? Result<void>(too_many_definitions()) : Result<void>();
  }

  Result<void> run_all(Statements statements) {
    DUNLIN_TRY(check_new_names(statements));
    fresh_.clear();
    for (const std::string_view statement : statements) {
      const std::string verb = verb_of(statement);
      const bool defines = verb == "create" || verb == "alter" || verb == "drop";
      if (defines || (verb == "update" && !fresh_.empty())) DUNLIN_TRY(write_rows());
      std::vector<Definition> made;
      if (defines) {
        // Only a view is respelled, because nothing converts the times of a CHECK or a DEFAULT.
        DUNLIN_ASSIGN(const std::string text, query::in_sqlite_spelling(std::string(statement)));
        if (text != statement && repeats_view(statement)) continue;
        DUNLIN_ASSIGN(made, parse_definitions(text, schema_));
      } else if (verb == "update" && !fresh_.empty()) {
        DUNLIN_ASSIGN(made, fills_of(statement));
      }
      if (own_id_ && made.empty() && !defines && copies_rows(statement)) {
        DUNLIN_TRY(copy_rows(statement));
      } else if (!defines && made.empty()) {
        pending_ += std::string(statement) + ";";
      }
      for (const Definition& each : made) {
        if (verb == "alter" && std::holds_alternative<ColumnDefinition>(each))
          fresh_.insert(id_of(each));
      }
      DUNLIN_TRY(define(std::move(made)));
    }
    return write_rows();
  }

  // Returns whether a statement creates a view that exists in the spelling of 0.5.0. That version
  // stored a view as it was written, but without the keyword INTERVAL.
  bool repeats_view(std::string_view statement) const {
    const std::size_t head = sql::end_of_view_name(statement);
    if (head == 0) return false;
    const View* const view =
        schema_.find_view(sql::words_of(statement.substr(0, head)).back().text);
    const auto tokens_of = [](std::string_view text) {
      std::vector<std::string_view> tokens;
      for (const sql::Word& word : sql::words_of(text)) {
        if (!word.is("interval")) tokens.push_back(text.substr(word.begin, word.end - word.begin));
      }
      return tokens;
    };
    return view != nullptr && tokens_of(view->text) == tokens_of(statement.substr(head));
  }

  // Returns no fills for an ordinary UPDATE, which also reports any mistake.
  Result<std::vector<Definition>> fills_of(std::string_view update) {
    DUNLIN_ASSIGN(const std::string spelt, query::in_sqlite_spelling(std::string(update)));
    Result<sql::Tree> tree = sql::Tree::statement(spelt);
    std::vector<Definition> fills;
    if (tree.ok() && spelt == update) fills = parse_fills(*tree, schema_, fresh_);
    if (fills.empty()) return fills;
    DUNLIN_TRY(check_rounded(tree->root()));
    // A fill has only SQLite's functions, so an UPDATE with conversions is an ordinary one.
    DUNLIN_ASSIGN(const auto times,
                  convert_times(store_, *std::move(tree), parameters_of(sql_), true));
    if (!times.statement.empty()) fills.clear();
    if (!fills.empty()) DUNLIN_TRY(check_no_dates(spelt));
    return fills;
  }

  // Only the rows tell whether a column without a type has dates. A fill cannot follow them as an
  // ordinary UPDATE does, because nodes of all versions must derive the same definition, and
  // compute the same rows. So we refuse a fill whose result would differ for a row of this node.
  Result<void> check_no_dates(const std::string& update) {
    DUNLIN_ASSIGN(sql::Tree written, sql::Tree::statement(update));
    const std::string table(written.root().first->name_of(sql::Role::table));
    const std::string plain = assigned_values(written);
    DUNLIN_ASSIGN(const auto times, convert_times(store_, std::move(written), {}));
    if (times.statement.empty()) return {};
    DUNLIN_ASSIGN(const sql::Tree converted, sql::Tree::statement(times.statement));
    tables_.guard_.enter(nullptr, tables_.rehearsing_);
    const Result<bool> differs =
        tables_.has_row({"SELECT 1 FROM " + double_quoted(table) + " WHERE " + plain + " IS NOT " +
                         assigned_values(converted)});
    if (differs.ok() && !*differs) return {};
    if (!differs.ok() && differs.error().code != Errc::invalid_argument) return differs.error();
    return {Errc::invalid_argument,
            (differs.ok() ? "" : differs.error().context + "; ") +
                "an UPDATE that fills a new column takes the dates in " + table +
                " as texts, and would compute with their years; write date(x, '+7 days'), "
                "julianday(x) or datetime(x)"};
  }

  // Returns a row value with all that an UPDATE assigns, or with NULLs where it leaves a row alone.
  static std::string assigned_values(const sql::Tree& update) {
    const sql::Node* const where = update.root().child(sql::Role::where);
    std::string values;
    for (const sql::Node* const setting : update.root().children(sql::Role::setting)) {
      values.append(values.empty() ? "(CASE WHEN " : ", CASE WHEN ")
          .append(where == nullptr ? "1" : update.with_parentheses(*where))
          .append(" THEN ")
          .append(update.with_parentheses(*setting->child(sql::Role::value)))
          .append(" END");
    }
    return values + ")";
  }

  // Each node computes a fill itself, and C libraries differ in the last digit of some functions.
  static Result<void> check_rounded(sql::Node& fill) {
    constexpr std::string_view kInexact =
        " acos acosh asin asinh atan atan2 atanh cos cosh exp ln log log10 log2 pow power sin sinh"
        " tan tanh ";
    std::string inexact;
    sql::walk(fill, [&](const sql::Node& node) {
      if (!inexact.empty() || node.kind != sql::Kind::call) return inexact.empty();
      if (kInexact.contains(' ' + std::string(node.name) + ' ')) inexact = node.name;
      return node.name != "round";
    });
    if (inexact.empty()) return {};
    return {Errc::invalid_argument,
            "the last digit of " + inexact +
                "() may differ between nodes; put it inside round(..., 6) to fill a column"};
  }

  static bool copies_rows(std::string_view statement) {
    return sql::has_keyword(statement, "into") && sql::has_keyword(statement, "from");
  }

  // Runs an INSERT of a migration that reads other rows. Two nodes may find different rows, to
  // which they would give the same ids.
  Result<void> copy_rows(std::string_view statement) {
    DUNLIN_TRY(write_rows());
    const std::int64_t id = tables_.next_id_;
    pending_ = statement;
    DUNLIN_TRY(write_rows());
    if (tables_.next_id_ == id) return {};
    return {
        Errc::invalid_argument,
        "a migration cannot generate ids for rows that it reads from a table, because two nodes "
        "may apply it to different rows; select the id too, or insert the rows with `dunlin sql`"};
  }

  Result<void> check_no_stream(const std::string& name) {
    // A script may drop a table or a view and create it again, whatever devices have written since.
    if (name.empty() || !tables_.is_stream_ || former_names_.contains(name)) return {};
    DUNLIN_ASSIGN(const bool taken, tables_.is_stream_(store_.db(), name));
    if (!taken) return {};
    return {Errc::exists, "a stream has the name '" + name +
                              "' already; choose another one, or rename or drop the stream"};
  }

  void mark(Alteration& change) const {
    change = with_operator_mark(std::move(change));
    // An equal view may have been dropped.
    while (change.kind == Kind::view && schema_.definition(id_of(change)) != nullptr)
      ++change.number;
  }

  Result<void> define(std::vector<Definition> made) {
    if (made.empty()) return {};
    if (!tables_.self_.may_define)
      return {Errc::untrusted,
              "this node may not define tables; run the statement at a server of the fleet"};
    tables_.statements_.clear();
    for (Definition& definition : made) {
      if (schema_.is_agreed(definition) != tables_.rehearsing_)
        return tables_.rehearsing_ ? mixes_tables() : needs_consensus();
      DUNLIN_TRY(check_no_stream(table_name_in(definition)));
      const Table* const table = schema_.find(table_of(definition));
      if (table != nullptr && table->is_administered() && !sql_.administers)
        return needs_administrator(*table);
      auto* const change = std::get_if<Alteration>(&definition);
      if (change != nullptr && tables_.self_.role == Role::fleet_operator) mark(*change);
      if (table != nullptr) tables_.running_.changed.insert(table->name);
      if (change != nullptr && change->kind == Kind::view)
        tables_.running_.changed.insert(change->name);
      if (change != nullptr && change->kind == Kind::drop && table != nullptr) {
        DUNLIN_ASSIGN(const UtcMicros seen, store_.newest_stamp(*table));
        change->number = static_cast<std::uint64_t>(seen);
      }
      // Times order the columns and the fills, so count on from the last one, whatever the clock
      // says.
      UtcMicros time =
          change_.definitions.empty() ? change_.time : change_.definitions.back().time + 1;
      if (table != nullptr) {
        for (const Table::Column& column : table->sql_columns)
          time = std::max(time, column.time + 1);
        for (const Expression& fill : table->fills)
          time = std::max(time, *schema_.time_of(fill.id) + 1);
      }
      time = std::min(time, kGatewayStamps - 1);
      DUNLIN_TRY(store_.define(definition, time, tables_.self_));
      change_.definitions.push_back({definition, time});
      CborWriter writer(encoded_);
      encode_definition(writer, definition);
      if (encoded_.size() > kEntryOpsBytesMax) return too_many_definitions();
    }
    DUNLIN_ASSIGN(const Store::Settled settled, store_.settle());
    if (settled.freed) tables_.dropped_ = true;
    const auto is_fill = [](const Definition& each) {
      return std::holds_alternative<Alteration>(each) &&
             std::get<Alteration>(each).kind == Kind::fill;
    };
    const bool fills = std::ranges::any_of(made, is_fill);
    if (settled.failed_fill && fills) return *settled.failed_fill;
    for (const Definition& definition : made) DUNLIN_TRY(check_rows(definition, fills));
    return {};
  }

  Result<void> refuse_rows(const std::string& query, Error error) {
    DUNLIN_ASSIGN(const std::int64_t found,
                  store_.db().query_integer("SELECT EXISTS(" + query + ")"));
    return found != 0 ? Result<void>(std::move(error)) : Result<void>();
  }
  static std::string rows_of(const Table& table) {
    return "SELECT 1 FROM main.\"" + table.name + "\" WHERE true";
  }

  Result<void> check_unique(const Table& table, const std::vector<std::string>& names) {
    std::string query = rows_of(table);
    for (const std::string& name : names) query += " AND \"" + name + "\" NOT NULL";
    return refuse_rows(
        query + " GROUP BY " + quoted_list(names) + " HAVING count(*) > 1",
        {Errc::exists, "rows of " + table.name + " have equal values in " + quoted_list(names)});
  }

  // Refuses a constraint that the present rows break, as SQLite does.
  Result<void> check_rows(const Definition& definition, bool filled) {
    const auto* const change = std::get_if<Alteration>(&definition);
    // The operator's view may displace those of others, which the status then reports.
    const auto lacks_room = [&](const View& each) {
      return !each.fits &&
             (!has_operator_mark(&definition) || has_operator_mark(schema_.definition(each.id)));
    };
    if (change != nullptr && change->kind == Kind::view &&
        std::ranges::any_of(schema_.views(), lacks_room))
      return {Errc::too_large, "all views together take more than 128 KiB; drop some"};
    const Table* const table = change != nullptr ? schema_.find(change->table) : nullptr;
    if (table == nullptr) return {};
    std::vector<std::string> names;
    for (const DefinitionId id : change->ids) names.push_back(table->name_of(id));
    if (change->kind == Kind::unique) return check_unique(*table, names);
    if (change->kind == Kind::fill || change->kind == Kind::foreign_key)
      referring_.emplace(table->id, change->ids[0]);
    if (change->kind == Kind::fill) return check_filled(*table, names[0]);
    for (const Expression& check : table->checks) {
      if (check.id == id_of(definition)) return check_holds(*table, check);
    }
    if (filled || (change->kind != Kind::not_null && change->kind != Kind::default_value) ||
        !table->column(change->ids[0]))
      return {};
    return refuse_rows(
        rows_of(*table) + " AND \"" + names[0] + "\" IS NULL",
        {Errc::invalid_argument,
         table->name + " has rows, so a new column needs a constant DEFAULT for NOT NULL, and"
                       " cannot have another kind of DEFAULT"});
  }

  Result<void> check_holds(const Table& table, const Expression& check) {
    const std::string text = table.text_of(check);
    tables_.guard_.enter(nullptr, tables_.rehearsing_);  // starts the time limit anew
    DUNLIN_ASSIGN(const bool broken,
                  tables_.has_row({rows_of(table) + " AND (" + text + ") IS FALSE"}));
    if (!broken) return {};
    return breaks_check("each row of " + table.name, text);
  }

  Result<void> check_filled(const Table& table, const std::string& column) {
    for (const Expression& check : table.checks) {
      if (mentions(table.text_of(check), column)) DUNLIN_TRY(check_holds(table, check));
    }
    for (const IndexDefinition& index : table.unique) {
      if (std::ranges::count(index.columns, column) > 0)
        DUNLIN_TRY(check_unique(table, index.columns));
    }
    return {};
  }

  // Checks the foreign keys of the columns that got their values from a fill or a DEFAULT.
  Result<void> check_references() {
    for (const auto& [id, column] : referring_) {
      const Table* const table = schema_.find(id);
      if (table == nullptr || tables_.running_.allows_orphans) continue;
      for (const Table::ForeignKey& key : table->foreign_keys) {
        if (key.valid && std::ranges::count(key.columns, table->name_of(column)) > 0)
          DUNLIN_TRY(refuse_rows(orphans_query(*table, key, schema_), orphan_error()));
      }
    }
    return {};
  }

  // Runs the statements since the last definition, and adds their rows to those of earlier ones.
  Result<void> write_rows() {
    if (pending_.empty()) return {};
    const Sql sql{std::exchange(pending_, {}), sql_.values, "", sql_.administers};
    DUNLIN_ASSIGN(const Change written, tables_.record({&sql, 1}, change_.time));
    change_.as_agent = change_.as_agent || written.as_agent;
    for (const Change::Part& part : written.parts) {
      const Table& table = *schema_.find(part.table);
      if (table.track() != kTablesTrack || tables_.rehearsing_)
        return {Errc::invalid_argument,
                "change the rows of " + table.name + " in a write of their own"};
      tables_.running_.changed.insert(table.name);
      for (const Change::Row& row : part.rows) DUNLIN_TRY(gather(table, part, row));
    }
    return {};
  }

  Result<void> gather(const Table& table, const Change::Part& part, const Change::Row& row) {
    Row& all = rows_[table.id].try_emplace(encode_key(row.key), Row{row, {}}).first->second;
    if (std::exchange(all.row.generation, row.generation) != row.generation) all.cells.clear();
    all.row.cells.clear();
    // A second node may apply the migration much later. Its rows must not undo changes since then.
    const bool seed = own_id_ && all.row.seen == 0 && table.definition.rule != RowRule::versions;
    for (Change::Cell cell : row.cells) {
      DefinitionId id = part.columns[cell.column];
      const std::optional<std::size_t> column = table.column(id);
      fresh_.erase(id);
      if (own_id_ && cell.added != 0)
        return {Errc::invalid_argument,
                "a migration cannot change a COUNTER, because two nodes may"
                " apply it; change it in a write of its own"};
      if (seed && column && table.columns[*column].definition.rule == Rule::latest)
        id = weak_id(id);
      cell.added = counter_difference(cell.added, counter_difference(0, all.cells[id].added));
      all.cells[id] = std::move(cell);
    }
    return {};
  }

  Result<void> apply_again() {
    std::size_t count = 0;
    for (auto& [id, rows] : rows_) {
      const Table* const table = schema_.find(id);
      if (table == nullptr) continue;
      std::set<DefinitionId> ids;
      for (const auto& [key, row] : rows) {
        for (const auto& [column, cell] : row.cells) {
          if (table->column(column) || table->column(weak_id(column))) ids.insert(column);
        }
      }
      Change::Part& part =
          change_.parts.emplace_back(Change::Part{id, {ids.begin(), ids.end()}, {}});
      for (auto& [key, row] : rows) {
        Change::Row& out = part.rows.emplace_back(std::move(row.row));
        for (std::uint32_t i = 0; i < part.columns.size(); ++i) {
          const auto cell = row.cells.find(part.columns[i]);
          if (cell != row.cells.end()) out.cells.emplace_back(cell->second).column = i;
        }
      }
      count += rows.size();
    }
    if (count > kChangeRowsMax)
      return {Errc::too_large, "the write changes more than 1000 rows; split it"};
    const TableOp op = encode_change(change_);
    if (op.cbor.size() > kEntryOpsBytesMax) return {};  // finish() refuses it
    DUNLIN_TRY(store_.db().execute("ROLLBACK TO script"));
    store_.begin_transaction();
    tables_.statements_.clear();
    DUNLIN_TRY(store_.reload());
    DUNLIN_ASSIGN(const auto outcome,
                  ChangeApplier(store_, tables_.repeats_, tables_.self_).apply({.cbor = op.cbor}));
    if (outcome == ChangeApplier::Outcome::applied) return {};
    return {Errc::invalid_argument, "other nodes would refuse this script; split it"};
  }

  Tables& tables_;
  Store& store_;
  Schema& schema_;
  const Sql& sql_;
  Change change_;
  Bytes encoded_;                       // the definitions of `change_`
  std::set<std::string> former_names_;  // of the tables and views before the script
  std::string pending_;           // the statements that change rows, since the last definition
  std::set<DefinitionId> fresh_;  // the added columns that no statement has written yet
  std::set<std::pair<DefinitionId, DefinitionId>> referring_;  // tables and columns
  std::map<DefinitionId, std::map<Bytes, Row>> rows_;          // by table and encode_key()
  std::optional<std::int64_t> own_id_;  // from the first migration on: the node's own next id
};

Result<Written> Tables::define(const Sql& script, UtcMicros now) {
  const storage::HeapWatch heap;
  DUNLIN_TRY(check_complete());
  DUNLIN_TRY(begin(Scope::structure));
  guard_.enter(nullptr, rehearsing_);  // starts the time limit for has_row()
  guard_.leave();
  return finish(Script(*this, script, now).run());
}

}  // namespace dunlin::tables
