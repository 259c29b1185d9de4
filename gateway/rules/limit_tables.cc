#include "gateway/rules/limit_tables.h"

#include <algorithm>

#include "common/base/data_files.h"
#include "common/rules/alert_state.h"
#include "common/storage/sqlite.h"

namespace dunlin::gateway {

namespace {

std::string as_identifier(std::string_view name) {
  std::string quoted = "\"";
  for (const char c : name) quoted.append(c == '"' ? 2 : 1, c);
  return quoted + "\"";
}

Result<std::shared_ptr<const Lineage>> read_present_lineage(const std::string& data_dir) {
  const std::string log = log_file_in(data_dir);
  DUNLIN_ASSIGN(const auto corrections, series::CorrectionWatch(log).get());
  DUNLIN_ASSIGN(Lineage::Source source, Lineage::Source::read(log, *corrections));
  return std::make_shared<const Lineage>(std::move(source));
}

}  // namespace

Result<LimitTables::Column> LimitTables::read_column(const std::string& data_dir,
                                                     const rules::Condition::Limit& limit) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(tables_file_in(data_dir), SQLITE_OPEN_READONLY));
  const std::string table = as_identifier(limit.table);
  DUNLIN_ASSIGN(storage::Statement columns, db.prepare("PRAGMA table_info(" + table + ")"));
  Column column;
  std::string keys;
  bool has_column = false;
  DUNLIN_FOR_EACH_ROW(columns) {
    const std::string name(columns.text(1));
    has_column = has_column || sqlite3_stricmp(name.c_str(), limit.column.c_str()) == 0;
    if (columns.integer(5) == 0) continue;
    column.key.push_back(name);
    keys += ", " + as_identifier(name);
  }
  if (keys.empty()) return {Errc::not_found, "there is no shared table " + limit.table};
  if (!has_column)
    return {Errc::not_found, "the table " + limit.table + " has no column " + limit.column};
  DUNLIN_ASSIGN(storage::Statement rows,
                db.prepare("SELECT " + as_identifier(limit.column) + keys + " FROM " + table));
  std::int64_t count = 0;
  DUNLIN_FOR_EACH_ROW(rows) {
    if (++count > kRowsMax)
      return {Errc::too_large, "the table " + limit.table + " has more than 100,000 rows"};
    const int type = sqlite3_column_type(rows.raw(), 0);
    if (type == SQLITE_NULL || type == SQLITE_BLOB) continue;
    std::vector<std::string> key;
    for (int i = 1; i <= std::ssize(column.key); ++i) key.emplace_back(rows.text(i));
    column.rows[key] = type == SQLITE_TEXT ? SqlValue(std::string(rows.text(0)))
                                           : SqlValue(sqlite3_column_double(rows.raw(), 0));
  }
  return column;
}

LimitTables LimitTables::read(const std::string& data_dir, const rules::Condition& condition,
                              std::shared_ptr<const Lineage> lineage) {
  LimitTables tables;
  if (!condition.has_limits()) return tables;
  tables.condition_ = condition;
  const auto names =
      lineage != nullptr ? Result(std::move(lineage)) : read_present_lineage(data_dir);
  if (names.ok()) tables.lineage_ = *names;
  if (!names.ok()) tables.error_ = names.error().context;
  Result<series::Replacements> devices = series::Replacements::beside(log_file_in(data_dir));
  if (devices.ok()) tables.devices_ = *std::move(devices);
  if (!devices.ok()) tables.error_ = devices.error().context;
  for (const rules::Condition::Comparison& each : condition.comparisons) {
    if (!each.limit || tables.columns_.contains({each.limit->table, each.limit->column})) continue;
    Result<Column> column = read_column(data_dir, *each.limit);
    if (column.ok()) tables.columns_[{each.limit->table, each.limit->column}] = *std::move(column);
    if (!column.ok()) tables.error_ = column.error().context;
  }
  return tables;
}

rules::Condition::FindLimit LimitTables::for_device(std::string device, std::string node) const {
  device = devices_.present_name(device);
  std::vector<std::string> names = devices_.former_names(device);
  names.push_back(std::move(device));
  std::ranges::reverse(names);
  auto find = [this, names = std::move(names)](const rules::Condition::Limit& limit,
                                               const Tags& tags) -> const SqlValue* {
    const auto column = columns_.find({limit.table, limit.column});
    if (column == columns_.end()) return nullptr;
    for (const std::string_view device_name : names) {
      std::vector<std::string> key;
      for (const std::string& name : column->second.key) {
        const std::string_view tag = tag_value(tags, name);
        key.emplace_back(tag.empty() && name == "device" ? device_name : tag);
      }
      const auto row = column->second.rows.find(key);
      if (row != column->second.rows.end()) return &row->second;
    }
    return nullptr;
  };
  return [this, find = std::move(find), node = std::move(node)](
             const rules::Condition::Limit& limit, const Tags& tags) {
    const SqlValue* found = find(limit, tags);
    if (found != nullptr || lineage_ == nullptr || lineage_->version() == 0) return found;
    for (const std::string& key :
         lineage_->all_former({condition_, node, rules::series_key(tags)})) {
      if (found == nullptr) found = find(limit, rules::tags_of_series(key));
    }
    return found;
  };
}

}  // namespace dunlin::gateway
