#include "common/query/plan/plans_table.h"

#include <array>

#include "common/query/sql/table_function.h"

namespace dunlin::query::plan {

namespace {

constexpr int kHiddenColumns = kArgumentsMax + 1, kSlotsOfType = 48;
constexpr std::array<std::string_view, 7> kDeclaredTypes = {  // by SlotType
    "TEXT", "TEXT", "TEXT", "INTEGER", "REAL", "NUMERIC", ""};
constexpr int kTableColumns = kHiddenColumns + kSlotsOfType * int{kDeclaredTypes.size()};

SlotType type_at(int column) {
  return static_cast<SlotType>((column - kHiddenColumns) / kSlotsOfType);
}

struct PlansTable : sqlite3_vtab {
  Plans* plans = nullptr;
};

struct PlanCursor : sqlite3_vtab_cursor {
  Plans& plans() const { return *static_cast<PlansTable*>(pVtab)->plans; }

  std::unique_ptr<BatchSource> source;
  const RowBatch* batch = nullptr;
  std::size_t row = 0;
  std::array<std::uint16_t, kTableColumns> places = {};  // in a batch, by column
};

int connect(sqlite3* db, void* plans, int, const char* const*, sqlite3_vtab** out, char**) {
  std::string sql = "CREATE TABLE x(";
  for (int column = 0; column < kTableColumns; ++column) {
    sql += (column == 0 ? "" : ",") + slot_name(column) + " ";
    if (column < kHiddenColumns) {
      sql += "HIDDEN";
      continue;
    }
    sql += kDeclaredTypes[static_cast<std::size_t>(type_at(column))];
    if (type_at(column) == SlotType::renamed_device)
      sql += std::string(" COLLATE ") + kDeviceCollation;
  }
  sqlite3_vtab_config(db, SQLITE_VTAB_INNOCUOUS);  // views may use it, because it only reads
  const int code = sqlite3_declare_vtab(db, (sql + ")").c_str());
  if (code == SQLITE_OK) *out = new PlansTable{{}, static_cast<Plans*>(plans)};
  return code;
}

int refuse(sqlite3_vtab* vtab) {
  sqlite3_free(vtab->zErrMsg);
  vtab->zErrMsg = sqlite3_mprintf("no such table: %s", kPlansTable);
  return SQLITE_ERROR;
}

bool narrows_scan(sqlite3_index_info* info, int at) {
  const auto& constraint = info->aConstraint[at];
  if (constraint.usable == 0 || constraint.iColumn < kHiddenColumns) return false;
  const SlotType type = type_at(constraint.iColumn);
  return type <= SlotType::renamed_device &&
         (constraint.op == SQLITE_INDEX_CONSTRAINT_EQ ||
          constraint.op == SQLITE_INDEX_CONSTRAINT_IS) &&
         compares_plainly(info, at, type == SlotType::renamed_device);
}

// The scan gets the hidden columns in their order, and then the values of the columns in idxStr.
int best_index(sqlite3_vtab* vtab, sqlite3_index_info* info) {
  constexpr int kOmittedMax = 16;  // SQLite tests later constraints again, whatever we say
  if (static_cast<PlansTable*>(vtab)->plans->all.empty()) return refuse(vtab);
  int values = 0;
  for (int i = 0; i < info->nConstraint; ++i) {
    const auto& constraint = info->aConstraint[i];
    if (constraint.op != SQLITE_INDEX_CONSTRAINT_EQ || constraint.iColumn >= kHiddenColumns)
      continue;
    if (constraint.usable == 0) return SQLITE_CONSTRAINT;
    if (i >= kOmittedMax) return refuse(vtab);
    info->aConstraintUsage[i] = {constraint.iColumn + 1, 1};
    ++values;
  }
  if (values == 0) return SQLITE_CONSTRAINT;  // SQLite also plans each side of an OR alone

  std::string narrowed;
  for (int i = 0; i < info->nConstraint; ++i) {
    if (!narrows_scan(info, i)) continue;
    narrowed += ' ' + std::to_string(info->aConstraint[i].iColumn);
    info->aConstraintUsage[i].argvIndex = ++values;
  }
  // Two narrow scans must cost more than a whole one, because no rowid could unite their rows.
  info->estimatedCost = narrowed.empty() ? 1e6 : 8e5;
  info->estimatedRows = 10'000;
  info->idxStr = sqlite3_mprintf("%s", narrowed.c_str());
  info->needToFreeIdxStr = 1;
  return info->idxStr == nullptr ? SQLITE_NOMEM : SQLITE_OK;
}

// SQLite tests the condition again, so this may ignore it.
void narrow_choice(RowChoice& choice, const Catalog& catalog, ScanColumn column,
                   sqlite3_value* value) {
  if (sqlite3_value_type(value) != SQLITE_TEXT) return;
  const std::string text = text_of(value);
  if (column.kind == ScanColumn::Kind::of_stream)
    choice.tags.push_back({choice.table->columns[column.index].declared, {text}});
  if (column.kind == ScanColumn::Kind::node && !choice.node) choice.node = text;
  if (column.kind == ScanColumn::Kind::device && !choice.device)
    choice.device = catalog.present_name(text);
}

Result<void> next_batch(PlanCursor& cursor) {
  cursor.batch = nullptr;
  cursor.row = 0;
  if (cursor.source == nullptr) return {};
  DUNLIN_ASSIGN(cursor.batch, cursor.source->next());
  return {};
}

Result<void> start(PlanCursor& cursor, const char* narrowed, std::span<sqlite3_value*> values) {
  series::Snapshot& context = *cursor.plans().context;
  const auto place = static_cast<std::size_t>(sqlite3_value_int64(values[0]));
  if (place >= cursor.plans().all.size()) return {Errc::invalid_argument, "the plan has ended"};
  const ColumnPlan& plan = cursor.plans().all[place];
  for (std::uint16_t i = 0; const int column : plan.shown_in) {
    if (column >= 0) cursor.places.at(static_cast<std::size_t>(column)) = i;
    ++i;
  }

  RowChoice choice = plan.choice;
  const auto labels = static_cast<std::size_t>(std::ranges::count(std::string_view(narrowed), ' '));
  for (sqlite3_value* const value : values.last(labels)) {
    char* rest = nullptr;
    const std::size_t shown = cursor.places.at(std::strtoul(narrowed, &rest, 10));
    narrowed = rest;
    narrow_choice(choice, *context.catalog, plan.columns[shown - (plan.has_totals ? 1 : 0)], value);
  }
  cursor.source.reset();
  DUNLIN_ASSIGN(cursor.source, open_plan(context, plan, std::move(choice), values.subspan(1)));
  return next_batch(cursor);
}

int code_of(PlanCursor& cursor, const Result<void>& moved) {
  if (moved.ok()) return SQLITE_OK;
  cursor.batch = nullptr;
  return fail_table(cursor.pVtab, *cursor.plans().context, moved.error());
}

int filter(sqlite3_vtab_cursor* base, int, const char* narrowed, int given,
           sqlite3_value** values) {
  auto& cursor = *static_cast<PlanCursor*>(base);
  return code_of(cursor, start(cursor, narrowed, {values, static_cast<std::size_t>(given)}));
}

int next(sqlite3_vtab_cursor* base) {
  auto& cursor = *static_cast<PlanCursor*>(base);
  return ++cursor.row < cursor.batch->rows ? SQLITE_OK : code_of(cursor, next_batch(cursor));
}

int column(sqlite3_vtab_cursor* base, sqlite3_context* out, int number) {
  const auto& cursor = *static_cast<PlanCursor*>(base);
  if (number < kHiddenColumns) return SQLITE_OK;
  const ValueView value =
      cursor.batch->columns[cursor.places[static_cast<std::size_t>(number)]][cursor.row];
  if (const auto* const real = std::get_if<double>(&value)) {
    sqlite3_result_double(out, *real);
  } else if (const auto* const integer = std::get_if<std::int64_t>(&value)) {
    sqlite3_result_int64(out, *integer);
  } else if (const auto* const text = std::get_if<std::string_view>(&value)) {
    sqlite3_result_text64(out, text->empty() ? "" : text->data(), text->size(), SQLITE_TRANSIENT,
                          SQLITE_UTF8);
  } else if (const auto* const blob = std::get_if<ByteView>(&value)) {
    sqlite3_result_blob64(out, blob->data(), blob->size(), SQLITE_TRANSIENT);
  }
  return SQLITE_OK;
}

// Without xCreate, SQLite offers the module itself as a table.
sqlite3_module plans_module() {
  sqlite3_module module{};
  module.xConnect = connect;
  module.xBestIndex = best_index;
  module.xDisconnect = [](sqlite3_vtab* vtab) {
    delete static_cast<PlansTable*>(vtab);
    return SQLITE_OK;
  };
  module.xOpen = [](sqlite3_vtab*, sqlite3_vtab_cursor** out) {
    *out = new PlanCursor();
    return SQLITE_OK;
  };
  module.xClose = [](sqlite3_vtab_cursor* base) {
    delete static_cast<PlanCursor*>(base);
    return SQLITE_OK;
  };
  module.xFilter = filter;
  module.xNext = next;
  module.xEof = [](sqlite3_vtab_cursor* base) {
    return static_cast<PlanCursor*>(base)->batch == nullptr ? 1 : 0;
  };
  module.xColumn = column;
  module.xRowid = [](sqlite3_vtab_cursor*, sqlite3_int64*) { return SQLITE_ERROR; };
  return module;
}

}  // namespace

Result<void> register_plans_table(Plans& plans) {
  static const sqlite3_module module = plans_module();
  sqlite3* const db = plans.context->db->raw();
  plans.cache = TotalsCache::of(*plans.context->db);
  if (sqlite3_create_module(db, kPlansTable, &module, &plans) == SQLITE_OK) return {};
  return storage::sqlite_error(db, "cannot register the table of plans");
}

SlotType slot_type_of(std::string_view declared) {
  const auto found = std::find(kDeclaredTypes.begin() + static_cast<int>(SlotType::text),
                               kDeclaredTypes.end() - 1, declared);
  return static_cast<SlotType>(found - kDeclaredTypes.begin());
}

std::optional<int> free_slot(SlotType type, std::span<const int> taken) {
  const int first = kHiddenColumns + static_cast<int>(type) * kSlotsOfType;
  for (int column = first; column < first + kSlotsOfType; ++column) {
    if (std::ranges::count(taken, column) == 0) return column;
  }
  return std::nullopt;
}

std::string slot_name(int column) {
  return "c" + std::to_string(column);
}

}  // namespace dunlin::query::plan
