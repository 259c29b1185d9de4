#include "common/tables/recorder.h"

namespace dunlin::tables {

namespace {

void mark_named(Recorder::Row& row, const std::vector<std::string>& names) {
  for (const std::string& name : names) {
    if (const auto column = row.table->column(name)) row.named[*column] = true;
  }
}

}  // namespace

Recorder::Recorder(sqlite3* db, Schema& schema) : db_(db), schema_(schema) {
  const auto hook = [](void* self, sqlite3*, int action, const char*, const char* table,
                       sqlite3_int64,
                       sqlite3_int64) { static_cast<Recorder*>(self)->on_change(action, table); };
  sqlite3_preupdate_hook(db, hook, this);
}

Recorder::~Recorder() {
  sqlite3_preupdate_hook(db_, nullptr, nullptr);
}

Result<void> Recorder::check() const {
  if (failure_ == SQLITE_OK) return {};
  return {(failure_ & 0xff) == SQLITE_CORRUPT ? Errc::corrupt : Errc::io,
          std::string("cannot read a changed row: ") + sqlite3_errstr(failure_)};
}

Value Recorder::read(ReadColumn get, std::size_t column, Type type) {
  sqlite3_value* found = nullptr;
  const int code = get(db_, static_cast<int>(column), &found);
  if (code != SQLITE_OK) failure_ = code;
  if (code != SQLITE_OK || found == nullptr) return {};
  Value value = read_value(found);
  // SQLite stores a whole number in a REAL column as an integer.
  return type == Type::real ? as_real(value) : std::move(value);
}

Recorder::Row& Recorder::touch(Table& table, ReadColumn get, bool existed) {
  std::vector<Value> key;
  for (const TableDefinition::Key& part : table.definition.key)
    key.push_back(read(get, key.size(), part.type));
  const auto [place, fresh] = rows_.try_emplace({table.number, encode_key(key)});
  Row& row = place->second;
  if (!fresh) return row;
  row.table = &table;
  row.key = std::move(key);
  row.named.resize(table.columns.size());
  bytes_ += sizeof(Row) + 2 * place->first.second.size();
  if (!existed) return row;
  std::vector<Value>& before = row.before.emplace();
  for (const MergeColumn& column : table.columns) {
    if (before.size() == table.shown) break;
    before.push_back(
        read(sqlite3_preupdate_old, row.key.size() + before.size(), column.definition.type));
    bytes_ += sizeof(Value) + before.back().bytes.size();
  }
  return row;
}

// Remembers the best value of each MAX and MIN column, which a later statement must not undo.
void Recorder::note_extremes(Row& row) {
  for (std::size_t i = 0; i < row.table->shown; ++i) {
    const ColumnDefinition& column = row.table->columns[i].definition;
    if (!row.named[i] || (column.rule != Rule::max && column.rule != Rule::min)) continue;
    Value value = read(sqlite3_preupdate_new, row.key.size() + i, column.type);
    if (value.is_null()) continue;
    Value& best = row.extremes.try_emplace(i, value).first->second;
    if ((best < value) == (column.rule == Rule::max)) best = std::move(value);
  }
}

void Recorder::on_change(int action, const char* name) {
  Table* const table = schema_.find_name(name);
  if (table == nullptr) return;  // the guard lets statements change replicated tables only
  Row* const old_row =
      action == SQLITE_INSERT ? nullptr : &touch(*table, sqlite3_preupdate_old, true);
  if (old_row != nullptr) old_row->exists = false;
  if (action == SQLITE_DELETE) return;
  Row& row = touch(*table, sqlite3_preupdate_new, false);
  row.exists = true;
  const std::optional<InsertForm>& insert = statement_->insert;
  if (action == SQLITE_UPDATE) mark_named(row, statement_->updated);
  // A row that takes the place of another one replaces all its columns.
  row.replaced = row.replaced || (&row != old_row && row.before);
  if (action == SQLITE_INSERT && (!insert || insert->whole_row))
    row.named.assign(row.named.size(), true);
  if (action == SQLITE_INSERT && insert) mark_named(row, insert->columns);
  note_extremes(row);
  if (action != SQLITE_INSERT) return;
  last_id_ = table->definition.has_id() ? std::optional(row.key[0].number) : std::nullopt;
}

}  // namespace dunlin::tables
