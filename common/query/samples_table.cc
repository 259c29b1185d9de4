#include "common/query/samples_table.h"

#include <array>
#include <charconv>
#include <cmath>
#include <cstring>

#include "common/base/text.h"
#include "common/query/constraints.h"
#include "common/query/time_scan.h"

namespace dunlin::query {

namespace {

// Column numbers of the table `samples`. A `stream_<name>` table has no column `stream`, so its
// columns begin with `node`.
enum Key : int { kStream, kNode, kName, kEpoch, kSeq, kRow, kTime, kField, kValue };

// Returns the SQL declarations of the fixed columns that start every stream table.
std::string common_columns(bool names) {
  return std::string("node TEXT, ") + (names ? "name TEXT, " : "") +
         "epoch TEXT, seq INTEGER, \"row\" INTEGER, time INTEGER";
}

struct ReadingsTable : sqlite3_vtab {
  SamplesContext* context = nullptr;
  std::optional<std::string> stream;  // a key of Catalog::tables(); empty for the table `samples`
  bool names = true;
  bool is_samples() const { return !stream; }
  int key_of(int column) const {
    const int key = is_samples() ? column : column + kNode;
    return key >= kName && !names ? key + 1 : key;
  }
};

struct ReadingsCursor : sqlite3_vtab_cursor {
  explicit ReadingsCursor(SamplesContext& context)
      : scan(*context.db, context.segments_decoded),
        by_time(*context.db, context.segments_decoded) {}

  const ReadingsTable& table() const { return *static_cast<const ReadingsTable*>(pVtab); }
  SegmentScan scan;
  TimeScan by_time;
  bool ordered = false;  // whether to return the readings in time order
  bool at_end = true;
  // Rows outside of this range cannot match.
  std::int64_t time_min = ScanFilter::kLowest, time_max = ScanFilter::kHighest;
  bool timed = false;
  ReadingPlace reading;
  // The readings of the current batch up to this index (exclusive) are known to match the query, so
  // the scan need not test them one by one.
  std::size_t quick_end = 0;
  std::size_t field = 0;
  std::size_t fields = 0;  // number of result rows that the current reading yields
};

int fail(sqlite3_vtab* vtab, const Error& error) {
  return fail_table(vtab, *static_cast<ReadingsTable*>(vtab)->context, error);
}

int declare(sqlite3* db, const std::string& declaration, ReadingsTable table, sqlite3_vtab** out) {
  // The table only reads this database, so views and triggers may use it.
  sqlite3_vtab_config(db, SQLITE_VTAB_INNOCUOUS);
  const int code = sqlite3_declare_vtab(db, declaration.c_str());
  if (code == SQLITE_OK) *out = new ReadingsTable(std::move(table));
  return code;
}

int connect_samples(sqlite3* db, void* context, int, const char* const*, sqlite3_vtab** out,
                    char**) {
  auto* shared = static_cast<SamplesContext*>(context);
  return declare(
      db,
      "CREATE TABLE samples(stream TEXT, " + common_columns(shared->names) + ", field TEXT, value)",
      {{}, shared, {}, shared->names}, out);
}

int connect_stream(sqlite3* db, void* aux, int, const char* const* arguments, sqlite3_vtab** out,
                   char**) {
  auto* context = static_cast<SamplesContext*>(aux);
  const auto found = context->catalog->tables().find(arguments[0]);
  if (found == context->catalog->tables().end()) return SQLITE_ERROR;
  std::string sql = "CREATE TABLE x(" + common_columns(context->names);
  for (const Catalog::Column& column : found->second.columns)
    sql += ", " + double_quoted(column.name) + " " + column.type;
  // The limit for the values of a query also applies to this text, which may be longer.
  const int length_max = sqlite3_limit(db, SQLITE_LIMIT_LENGTH, INT32_MAX);
  const int code = declare(db, sql + ")", {{}, context, found->first, context->names}, out);
  sqlite3_limit(db, SQLITE_LIMIT_LENGTH, length_max);
  return code;
}

int disconnect(sqlite3_vtab* vtab) {
  delete static_cast<ReadingsTable*>(vtab);
  return SQLITE_OK;
}

// ---- Query planning ----
// SQLite hands our plan to the scan as a number and a text. The number (idxNum) is the order of the
// rows. The text (idxStr) is a bit mask of the columns that the statement reads, followed by two
// characters for each WHERE constraint: its column and its operator.

enum LineOrder : int { kByLog, kNewestFirst, kOldestFirst };

// Estimates the fraction of readings that satisfy a constraint. Returns 0 if the scan cannot use
// the constraint.
double share_left(int key, char op) {
  switch (key) {
    case kStream:
      return op == '=' ? 0.2 : 0;
    case kNode:
    case kName:
      return op == '=' ? 0.05 : 0;
    case kEpoch:
      return op == '=' ? 0.5 : 0;
    case kSeq:
      return op == '=' ? 1e-4 : op != 0 ? 0.3 : 0;
    case kTime:
      return op == '=' ? 1e-3 : op != 0 ? 0.3 : 0;
    default:
      return 0;
  }
}

// Chooses the order in which the scan returns rows. The scan handles ORDER BY time itself only if
// that needs little memory: the statement has a small LIMIT or reads no field, like max(time).
int order_of(const ReadingsTable& table, const sqlite3_index_info* info) {
  constexpr int kLimitMax = 256;
  const auto key = [&](int column) { return column < 0 ? kValue : table.key_of(column); };
  if (info->nOrderBy != 1 || key(info->aOrderBy[0].iColumn) != kTime) return kByLog;
  bool small = true;
  for (int column = 0; column < 64; ++column)
    small = small && ((info->colUsed >> column & 1) == 0 || (column < 63 && key(column) < kField));
#ifdef SQLITE_INDEX_CONSTRAINT_LIMIT
  for (int i = 0; i < info->nConstraint; ++i) {
    sqlite3_value* limit = nullptr;
    if (info->aConstraint[i].op == SQLITE_INDEX_CONSTRAINT_LIMIT &&
        sqlite3_vtab_rhs_value(const_cast<sqlite3_index_info*>(info), i, &limit) == SQLITE_OK &&
        limit != nullptr)
      small = small || sqlite3_value_int64(limit) <= kLimitMax;
  }
#endif
  if (!small) return kByLog;
  return info->aOrderBy[0].desc != 0 ? kNewestFirst : kOldestFirst;
}

int best_index(sqlite3_vtab* vtab, sqlite3_index_info* info) {
  const auto& table = *static_cast<const ReadingsTable*>(vtab);
  double rows = table.is_samples() ? 4e6 : 1e6;
  std::string plan = std::to_string(info->colUsed) + ' ';
  int arguments = 0;
  for (int i = 0; i < info->nConstraint; ++i) {
    const auto& constraint = info->aConstraint[i];
    const int key = constraint.iColumn < 0 ? kValue : table.key_of(constraint.iColumn);
    const char op = operator_of(constraint.op);
    const double left = constraint.usable ? share_left(key, op) : 0;
    if (left <= 0) continue;
    // We compare text byte by byte, so SQLite has to apply any other collation.
    if (key <= kEpoch && std::strcmp(sqlite3_vtab_collation(info, i), "BINARY") != 0) continue;
    rows *= left;
    plan += static_cast<char>('0' + key);
    plan += op;
    info->aConstraintUsage[i].argvIndex = ++arguments;
  }
  info->idxNum = order_of(table, info);
  info->orderByConsumed = info->idxNum != kByLog;
  info->estimatedRows = static_cast<sqlite3_int64>(rows) + 1;
  info->estimatedCost = 1000 + rows;  // every scan decodes at least one segment
  info->idxStr = sqlite3_mprintf("%s", plan.c_str());
  info->needToFreeIdxStr = 1;
  return info->idxStr == nullptr ? SQLITE_NOMEM : SQLITE_OK;
}

// ---- Filtering ----

// Returns which columns of the stream a statement reads.
std::vector<bool> columns_of(const ReadingsTable& table, std::uint64_t used) {
  // In a `stream_<name>` table, the fields follow the fixed columns and begin at this index.
  const int first = kField - kNode - (table.names ? 0 : 1);
  std::vector<bool> wanted(Catalog::kColumnsMax, used >> 63 != 0);
  for (int column = first; column < 63; ++column)
    wanted[static_cast<std::size_t>(column - first)] = (used >> column & 1) != 0;
  while (wanted.size() > 1 && !wanted.back()) wanted.pop_back();
  return wanted;
}

// Builds a scan filter from the query plan's constraints. Returns nothing if no row can match.
std::optional<ScanFilter> filter_of(const ReadingsTable& table, const char* plan,
                                    sqlite3_value** values) {
  ScanFilter filter;
  filter.wanted.stream = table.stream;
  filter.wanted.table = !table.is_samples();
  char* constraints = nullptr;
  const std::uint64_t used = std::strtoull(plan, &constraints, 10);
  if (!table.is_samples()) {
    filter.wanted.columns = columns_of(table, used);
  } else if ((used >> (table.names ? kValue : kValue - 1) & 1) == 0) {
    filter.wanted.columns = {false};
  }
  for (plan = constraints + 1; plan != nullptr && *plan != 0; plan += 2, ++values) {
    bool possible = true;
    switch (plan[0] - '0') {
      case kStream:
        possible = equal_text(filter.wanted.stream, *values);
        break;
      case kNode:
        possible = equal_text(filter.node, *values);
        break;
      case kName:
        possible = equal_text(filter.name, *values);
        break;
      case kEpoch:
        possible = equal_text(filter.epoch, *values);
        break;
      case kSeq:
        possible = narrow(filter.seq_min, filter.seq_max, plan[1], *values);
        break;
      case kTime:
        filter.timed = true;
        possible = narrow(filter.time_min, filter.time_max, plan[1], *values);
        break;
      default:
        break;
    }
    if (!possible) return std::nullopt;
  }
  const int time = table.is_samples() ? kTime : kTime - kNode;
  filter.wanted.times = filter.timed || (used >> (table.names ? time : time - 1) & 1) != 0;
  return filter;
}

// ---- Cursors ----

int open_cursor(sqlite3_vtab* vtab, sqlite3_vtab_cursor** out) {
  *out = new ReadingsCursor(*static_cast<ReadingsTable*>(vtab)->context);
  return SQLITE_OK;
}

int close_cursor(sqlite3_vtab_cursor* base) {
  delete static_cast<ReadingsCursor*>(base);
  return SQLITE_OK;
}

// Returns whether the current reading satisfies the query's time range, if there is one.
bool in_range(const ReadingsCursor& cursor) {
  if (!cursor.timed) return true;
  const std::optional<UtcMicros> time = cursor.reading.part->time(cursor.reading.at);
  return time && *time >= cursor.time_min && *time <= cursor.time_max;
}

// Moves to the next reading, or to the end.
Result<void> next_reading(ReadingsCursor& cursor) {
  if (cursor.ordered) {
    DUNLIN_ASSIGN(const bool found, cursor.by_time.next());
    cursor.at_end = !found;
    if (found) cursor.reading = cursor.by_time.place();
    return {};
  }
  ReadingPlace& reading = cursor.reading;
  do {
    if (reading.part == nullptr || ++reading.at >= reading.part->end) {
      DUNLIN_ASSIGN(const bool found, cursor.scan.next());
      cursor.at_end = !found;
      if (!found) return {};
      const SegmentRows::Part& part = cursor.scan.part();
      reading = {&cursor.scan.log(), cursor.scan.segment_id(), &part, part.begin};
      if (!cursor.timed) cursor.quick_end = part.end;
    }
  } while (!in_range(cursor));
  return {};
}

// Moves to the next reading that yields at least one result row.
int next_line(ReadingsCursor& cursor) {
  do {
    const Result<void> moved = next_reading(cursor);
    if (!moved.ok()) {
      cursor.at_end = true;
      return fail(cursor.pVtab, moved.error());
    }
    if (cursor.at_end) return SQLITE_OK;
    const SegmentRows::Columns& columns = *cursor.reading.part->columns;
    cursor.field = 0;
    cursor.fields = std::min(columns.fields.size(), columns.shape->fields.size());
  } while (cursor.table().is_samples() && cursor.fields == 0);
  return SQLITE_OK;
}

int filter(sqlite3_vtab_cursor* base, int order, const char* plan, int, sqlite3_value** values) {
  auto& cursor = *static_cast<ReadingsCursor*>(base);
  cursor.at_end = true;
  cursor.reading = {};
  cursor.quick_end = 0;
  std::optional<ScanFilter> wanted = filter_of(cursor.table(), plan, values);
  if (!wanted) return SQLITE_OK;
  cursor.timed = wanted->timed;
  cursor.time_min = wanted->time_min;
  cursor.time_max = wanted->time_max;
  cursor.ordered = order != kByLog;
  const Catalog& catalog = *cursor.table().context->catalog;
  if (cursor.ordered) {
    const Result<void> started = cursor.by_time.start(
        catalog, *std::move(wanted),
        order == kNewestFirst ? TimeScan::Order::newest_first : TimeScan::Order::oldest_first);
    if (!started.ok()) return fail(base->pVtab, started.error());
  } else {
    cursor.scan.start(catalog, *std::move(wanted));
  }
  return next_line(cursor);
}

int next(sqlite3_vtab_cursor* base) {
  auto& cursor = *static_cast<ReadingsCursor*>(base);
  if (cursor.table().is_samples() && ++cursor.field < cursor.fields) return SQLITE_OK;
  if (cursor.reading.at + 1 < cursor.quick_end) {
    cursor.reading.at += 1;
    cursor.field = 0;
    return SQLITE_OK;
  }
  return next_line(cursor);
}

int at_end(sqlite3_vtab_cursor* base) {
  return static_cast<ReadingsCursor*>(base)->at_end ? 1 : 0;
}

// Returns a stable, unique row id, which SQLite needs to remove duplicates when it evaluates OR.
// The id is the segment id * 2^20 plus the index of the value in the segment. The size limit of a
// decoded segment keeps that index below 2^20.
int rowid(sqlite3_vtab_cursor* base, sqlite3_int64* out) {
  const auto& cursor = *static_cast<ReadingsCursor*>(base);
  const SegmentRows::Part& part = *cursor.reading.part;
  const std::uint64_t cell = part.cells +
                             (cursor.reading.at - part.begin) * (part.columns->fields.size() + 1) +
                             cursor.field;
  *out = cursor.reading.segment * (std::int64_t{1} << 20) + static_cast<std::int64_t>(cell);
  return SQLITE_OK;
}

// Passes text to SQLite without a copy. The text must outlive the statement, as the catalog does.
void result_static(sqlite3_context* out, const std::string& text) {
  sqlite3_result_text(out, text.data(), static_cast<int>(text.size()), SQLITE_STATIC);
}

void result_text(sqlite3_context* out, std::string_view text, const Field& declared) {
  const char* const end = text.data() + text.size();
  double number = 0;
  // A decimal with more digits than its field allows was stored as text.
  if (declared.type == FieldType::decimal && std::from_chars(text.data(), end, number).ptr == end &&
      std::isfinite(number))
    return sqlite3_result_double(out, number);
  sqlite3_result_text(out, text.data(), static_cast<int>(text.size()), SQLITE_TRANSIENT);
}

void result_cell(sqlite3_context* out, const FieldColumn& column, std::size_t row,
                 const Field& declared) {
  switch (column.tag(row)) {
    case CellTag::missing:
      return;  // the result stays NULL
    case CellTag::integer:
      if (declared.type == FieldType::decimal) {
        return sqlite3_result_double(out, decimal_value(column.integer(row), declared.decimals));
      }
      return sqlite3_result_int64(out, column.integer(row));
    case CellTag::real:
      return sqlite3_result_double(out, column.real(row));
    case CellTag::no:
    case CellTag::yes:
      return sqlite3_result_int(out, column.tag(row) == CellTag::yes ? 1 : 0);
    case CellTag::text:
      return result_text(out, column.text(row), declared);
  }
}

int column(sqlite3_vtab_cursor* base, sqlite3_context* out, int number) {
  const auto& cursor = *static_cast<ReadingsCursor*>(base);
  const ReadingPlace& reading = cursor.reading;
  const SegmentRows::Part& part = *reading.part;
  const SegmentRows::Columns& columns = *part.columns;
  const std::vector<Field>& fields = columns.shape->fields;
  const int key = cursor.table().key_of(number);
  if (!cursor.table().is_samples() && key >= kField) {
    const int field = columns.shape->in_table.field_at(static_cast<std::size_t>(key - kField));
    const auto at = static_cast<std::size_t>(field);
    if (field >= 0 && at < cursor.fields)
      result_cell(out, columns.fields[at], reading.at, fields[at]);
    return SQLITE_OK;
  }
  switch (key) {
    case kStream:
      result_static(out, columns.shape->stream->name);
      break;
    case kNode:
      result_static(out, reading.log->node);
      break;
    case kName:
      result_static(out, reading.log->name);
      break;
    case kEpoch:
      result_static(out, reading.log->epoch);
      break;
    case kSeq:
      sqlite3_result_int64(out, static_cast<std::int64_t>(part.seq));
      break;
    case kRow:
      sqlite3_result_int64(out, static_cast<std::int64_t>(part.row + reading.at - part.begin));
      break;
    case kTime:
      if (const auto time = part.time(reading.at)) sqlite3_result_int64(out, *time);
      break;
    case kField:
      result_static(out, fields[cursor.field].name);
      break;
    case kValue:
      result_cell(out, columns.fields[cursor.field], reading.at, fields[cursor.field]);
      break;
    default:
      break;
  }
  return SQLITE_OK;
}

void is_present_definition(sqlite3_context* out, int, sqlite3_value** values) {
  const Catalog& catalog = *static_cast<SamplesContext*>(sqlite3_user_data(out))->catalog;
  NodeId node;
  const void* const bytes = sqlite3_value_blob(values[0]);
  if (bytes == nullptr || sqlite3_value_bytes(values[0]) != std::ssize(node.bytes)) return;
  std::memcpy(node.bytes.data(), bytes, node.bytes.size());
  const auto number = [&](int i) {
    return static_cast<std::uint64_t>(sqlite3_value_int64(values[i]));
  };
  sqlite3_result_int(out, catalog.has_definition(node, Epoch{number(1)}, number(2)) ? 1 : 0);
}

using Connect = int (*)(sqlite3*, void*, int, const char* const*, sqlite3_vtab**, char**);

// Without xCreate, SQLite offers the module itself as a table, and connects it at its first use.
sqlite3_module module_of(Connect connect) {
  sqlite3_module module{};
  module.xConnect = connect;
  module.xBestIndex = best_index;
  module.xDisconnect = disconnect;
  module.xDestroy = disconnect;
  module.xOpen = open_cursor;
  module.xClose = close_cursor;
  module.xFilter = filter;
  module.xNext = next;
  module.xEof = at_end;
  module.xColumn = column;
  module.xRowid = rowid;
  return module;
}

}  // namespace

int fail_table(sqlite3_vtab* table, SamplesContext& context, const Error& error) {
  context.failure = error;
  sqlite3_free(table->zErrMsg);
  table->zErrMsg = sqlite3_mprintf("%s", error.message().c_str());
  switch (error.code) {
    case Errc::corrupt:
      return SQLITE_CORRUPT_VTAB;
    case Errc::timeout:
      return SQLITE_INTERRUPT;
    default:
      return SQLITE_ERROR;
  }
}

Result<void> register_samples(SamplesContext& context) {
  static const sqlite3_module samples = module_of(connect_samples);
  sqlite3* db = context.db->raw();
  if (sqlite3_create_module(db, "samples", &samples, &context) != SQLITE_OK ||
      sqlite3_create_function(db, "present_definition", 3, SQLITE_UTF8, &context,
                              is_present_definition, nullptr, nullptr) != SQLITE_OK)
    return storage::sqlite_error(db, "cannot register the table samples");
  return {};
}

Result<void> use_catalog(SamplesContext& context, const Catalog& catalog) {
  static const sqlite3_module streams = module_of(connect_stream);
  sqlite3* db = context.db->raw();
  if (context.catalog != nullptr) {
    for (const auto& [name, table] : context.catalog->tables())
      sqlite3_create_module(db, name.c_str(), nullptr, nullptr);
  }
  context.catalog = &catalog;
  for (const auto& [name, table] : catalog.tables()) {
    if (sqlite3_create_module(db, name.c_str(), &streams, &context) != SQLITE_OK)
      return storage::sqlite_error(db, "cannot register the table of a stream");
  }
  return {};
}

}  // namespace dunlin::query
