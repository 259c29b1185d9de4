#include "common/query/sql/samples_table.h"

#include <cstring>
#include <nlohmann/json.hpp>
#include <set>

#include "common/base/text/text.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/repeat_marks.h"
#include "common/query/aggregate_scan.h"
#include "common/query/sql/constraints.h"
#include "common/query/sql/latest_table.h"
#include "common/query/sql/shown_words.h"
#include "common/query/sql/table_function.h"
#include "common/series/datum.h"
#include "common/series/rollups/withheld.h"
#include "common/series/scan/time_scan.h"
#include "common/series/warnings/estimated_times.h"
#include "common/series/warnings/hidden_columns.h"
#include "common/series/warnings/long_integers.h"
#include "common/series/warnings/repeats.h"

namespace dunlin::query {

namespace {

// What a column of a table shows. kOfStream + n stands for the column n of the Catalog::Stream.
enum Key : int {
  kStream,
  kNode,
  kName,
  kEpoch,
  kSeq,
  kRow,
  kTime,
  kBucket,
  kAggregate,
  kField,
  kValue,
  kTags,
  kNanos,
  kOfStream
};

constexpr std::string_view kTablePrefix = "stream_";
constexpr std::string_view kAsStored = "stored";  // the argument that leaves texts as they are

struct ReadingsTable : sqlite3_vtab {
  Snapshot* context = nullptr;
  std::optional<std::string> stream = {};  // a key of Catalog::tables(); empty for `samples`
  std::vector<int> keys = {};              // the Key of each column
  std::vector<std::string> names = {};
  std::string declaration = {};
  // The columns of a computed value. The value itself lives only as long as a transaction.
  std::shared_ptr<const Catalog::Stream> computed = {};

  bool is_samples() const { return !stream; }
  const Catalog::Stream& columns() const {
    return computed ? *computed : context->catalog->tables().at(*stream);
  }
  int key_of(int column) const {
    return column < 0 ? kValue : keys[static_cast<std::size_t>(column)];
  }
  void add(int key, const std::string& name, std::string_view type, bool hidden = false) {
    declaration += keys.empty() ? "CREATE TABLE x(" : ", ";
    declaration += double_quoted(name) + " " + std::string(type) + (hidden ? " HIDDEN" : "");
    // SQLite sorts faster without a collation. It declares a stream's table anew after a rename.
    if (key == kName && (!stream || context->catalog->has_former_names()))
      declaration += std::string(" COLLATE ") + kDeviceCollation;
    keys.push_back(key);
    names.push_back(name);
  }
  // Returns the keys that a statement reads. The last bit of `used` stands for all further columns.
  std::vector<bool> keys_in(std::uint64_t used) const {
    std::vector<bool> flags(kOfStream + keys.size());
    for (std::size_t column = 0; column < keys.size(); ++column) {
      if (column >= 63 && context->read_columns && !context->read_columns->contains(names[column]))
        continue;
      if ((used >> std::min<std::size_t>(column, 63) & 1) != 0)
        flags[static_cast<std::size_t>(keys[column])] = true;
    }
    return flags;
  }
};

// The state of a cursor over a table with arguments, or over a computed value.
struct BucketRows {
  enum class Form { buckets, latest, rows };
  BucketRows(Snapshot& context, SeriesRequest asked, ChosenFields chosen)
      : read_set(context.read_set), request(std::move(asked)), fields(std::move(chosen)) {
    if (request.stored) fields.show_all_as_stored();
  }

  Result<void> open(Snapshot& context, Form form) {
    using Use = ComputedValue::Use;
    if (form == Form::buckets) {
      scan.emplace(context, request, fields);
    } else if (const ComputedValue* const value = ComputedValues::of(context, *fields.stream)) {
      DUNLIN_ASSIGN(computed,
                    value->open(context, request, form == Form::rows ? Use::rows : Use::latest));
    } else {
      fields.shows_words = [](std::size_t) { return true; };
      latest.emplace(context, request, fields,
                     SeriesCursor::Hints{.order = SeriesCursor::Order::latest});
      present.emplace(context, request, fields);
    }
    return {};
  }

  // Each reading of the next batch makes a bucket.
  Result<void> next_computed() {
    DUNLIN_ASSIGN(batch, computed->next());
    series = batch != nullptr ? &of_latest : nullptr;
    if (batch == nullptr) return {};
    const Series& found = computed->series(batch->series);
    of_latest = {found.log, found.tags};
    for (std::size_t row = 0; row < batch->size(); ++row) {
      of_latest.buckets.emplace_hint(of_latest.buckets.end(), batch->times[row], row);
      of_latest.cells.push_back({.has_row = batch->fields[0].has(row)});
    }
    return {};
  }

  // Moves `series` to the next one, or to null. Latest values make one bucket, at their newest
  // time.
  Result<void> next_series() {
    if (computed) return next_computed();
    if (scan) {
      DUNLIN_ASSIGN(series, scan->next());
      return {};
    }
    DUNLIN_ASSIGN(const bool more, latest->next_group());
    series = more ? &of_latest : nullptr;
    if (!more) return {};
    const Series& found = *latest->group().front();
    of_latest = {found.log, found.tags, {}, ScanFilter::kLowest};
    DUNLIN_ASSIGN(points, present->of(*latest, found));
    for (const Point& point : points) {
      of_latest.buckets[0] = 0;
      of_latest.cells.push_back({.has_row = point.exists()});
      if (point.exists()) of_latest.first_time = std::max(of_latest.first_time, point.time);
    }
    return {};
  }
  Value value(std::size_t cell) {
    if (computed) return batch->fields[0][cell].value();
    return scan ? scan->value(0, cell) : points[cell].value;
  }
  UtcMicros time() const {
    return request.bucket == 0 && !computed ? series->first_time : bucket->first;
  }

  ReadSet& read_set;
  const SeriesRequest request;
  ChosenFields fields;
  std::optional<AggregateScan> scan;
  std::optional<SeriesCursor> latest;
  std::optional<PresentValues> present;
  std::unique_ptr<ComputedCursor> computed;
  const Batch* batch = nullptr;       // of `computed`
  std::span<const NearValue> points;  // the latest values of `series`
  GroupBuckets of_latest;
  const GroupBuckets* series = nullptr;
  std::map<UtcMicros, std::size_t>::const_iterator bucket = {};
  std::optional<Tags> tags = {};  // those of `series`, once a statement has read one
};

// The rows of some buckets in a row. A join asks for one bucket after the other, and a scan for
// each would take a hundred times as long.
struct BucketWindow {
  using Rows = std::multimap<UtcMicros, std::vector<Value>>;  // the values are by Key
  TimeSpan times = {};
  std::int64_t buckets = 0;  // how many the last scan has read
  Rows rows = {};
};

struct ReadingsCursor : sqlite3_vtab_cursor {
  explicit ReadingsCursor(Snapshot& context) : scan(context), by_time(context) {}

  const ReadingsTable& table() const { return *static_cast<const ReadingsTable*>(pVtab); }
  SegmentScan scan;
  TimeScan by_time;
  std::optional<BucketRows> buckets;
  std::map<std::string, BucketWindow> windows;  // by all of a question but its time
  std::size_t window_values = 0;                // about how many values they hold
  // The remaining rows, if a window answers the question.
  std::optional<std::pair<BucketWindow::Rows::iterator, BucketWindow::Rows::iterator>> from_window;
  bool ordered = false;  // whether to return the readings in time order
  bool newest_first = false;
  bool as_stored = false;
  bool at_end = true;
  // Rows outside of this range cannot match.
  std::int64_t time_min = ScanFilter::kLowest, time_max = ScanFilter::kHighest;
  bool timed = false;
  ReadingPlace reading;
  // The readings of the current batch up to this index (exclusive) are known to match the query, so
  // the scan need not test them one by one.
  std::size_t quick_end = 0;
  std::size_t field = 0;
  std::size_t fields = 0;  // number of fields and tags of the current reading
  // The last question whose withheld readings were noted. A join repeats it for each outer row.
  std::optional<
      std::tuple<std::optional<std::string>, std::optional<std::string>, UtcMicros, UtcMicros>>
      noted;
  std::optional<std::string> first_device;  // the first one that a question has named
  // The last question that was checked for points of two gateways.
  std::optional<
      std::tuple<std::optional<std::string>, std::vector<TagCondition>, UtcMicros, UtcMicros>>
      summed;
  std::set<const Field*> noted_units;
  // What each column that is both a tag and a field of numbers has shown so far, by Key.
  struct Shown {
    bool text = false, number = false;
  };
  std::map<int, Shown> mixed;
};

// Warns once such a column has shown both a text and a number.
void note_mixed(ReadingsCursor& cursor, int key, bool is_text) {
  const auto found = cursor.mixed.find(key);
  if (found == cursor.mixed.end() || cursor.as_stored) return;
  ReadingsCursor::Shown& shown = found->second;
  (is_text ? shown.text : shown.number) = true;
  if (!shown.text || !shown.number) return;
  cursor.mixed.erase(found);
  cursor.table().context->read_set.warn(
      Warning::Code::mixed,
      "A column mixes texts and numbers, because a tag has the name of a field. SQL sums a word as "
      "0, "
      "and sorts it above all numbers. latest() and series() show only the field",
      cursor.table().columns().columns[static_cast<std::size_t>(key - kOfStream)].declared);
}

int fail(sqlite3_vtab* vtab, const Error& error) {
  return fail_table(vtab, *static_cast<ReadingsTable*>(vtab)->context, error);
}

// ---- Declaring the tables ----
// Hidden columns come first, because SQLite says only for 63 columns whether a statement reads
// them.

int declare(sqlite3* db, ReadingsTable table, sqlite3_vtab** out) {
  // The table only reads this database, so views and triggers may use it.
  sqlite3_vtab_config(db, SQLITE_VTAB_INNOCUOUS);
  // The limit for the values of a query also applies to this text, which may be longer.
  const int length_max = sqlite3_limit(db, SQLITE_LIMIT_LENGTH, INT32_MAX);
  const int code = sqlite3_declare_vtab(db, (std::exchange(table.declaration, {}) + ")").c_str());
  sqlite3_limit(db, SQLITE_LIMIT_LENGTH, length_max);
  if (table.names.size() <= 63) table.names = {};
  if (code == SQLITE_OK) *out = new ReadingsTable(std::move(table));
  return code;
}

// Adds the columns that say where in a log a reading is, except those whose names are `taken`.
void add_places(ReadingsTable& table, bool hidden, const std::set<std::string>& taken = {}) {
  for (const auto& [key, name] :
       {std::pair(kNode, "node"), std::pair(kName, "device"), std::pair(kEpoch, "epoch"),
        std::pair(kSeq, "seq"), std::pair(kRow, "row")}) {
    if (taken.contains(name)) continue;
    table.add(key, name, key < kSeq ? "TEXT" : "INTEGER", hidden);
  }
}

int connect_samples(sqlite3* db, void* context, int, const char* const*, sqlite3_vtab** out,
                    char**) {
  ReadingsTable table{{}, static_cast<Snapshot*>(context)};
  table.add(kBucket, "$form", "", true);
  table.add(kStream, "stream", "TEXT");
  add_places(table, false);
  table.add(kTime, "time", "INTEGER");
  table.add(kField, "field", "TEXT");
  table.add(kValue, "value", "");
  table.add(kTags, "tags", "TEXT");
  table.add(kNanos, "_ns", "INTEGER", true);
  return declare(db, std::move(table), out);
}

// Returns the names of a stream's columns in the table that has the stream's own name. Adds them to
// `taken`, in lower case, which has the names that they cannot have.
std::vector<std::string> plain_names(const Catalog::Stream& stream, std::set<std::string>& taken) {
  std::vector<std::string> names;
  for (const Catalog::Column& column : stream.columns)
    names.push_back(taken.insert(lower(column.name)).second ? column.name : "");
  for (std::size_t i = 0; i < names.size(); ++i) {
    const Catalog::Column& column = stream.columns[i];
    const std::string& own = column.declared;
    if (!names[i].empty() && (!column.same_name || column.marked || column.name.ends_with("_tag") ||
                              lower(own) == lower(column.name)))
      continue;
    if (own.empty() || own.find('\0') != std::string::npos) continue;
    for (const std::string& name : {own, column.is_tag ? own + "_tag" : own}) {
      if (!taken.insert(lower(name)).second) continue;
      names[i] = name;
      break;
    }
    for (int suffix = 2; names[i].empty(); ++suffix) {
      const std::string name = own + "_" + std::to_string(suffix);
      if (taken.insert(lower(name)).second) names[i] = name;
    }
  }
  return names;
}

void add_stream_columns(ReadingsTable& table, const Catalog::Stream& stream, bool plain) {
  const std::vector<Catalog::Column>& columns = stream.columns;
  table.add(kBucket, "$bucket", "", true);
  table.add(kAggregate, "$aggregate", "", true);
  // There are six kinds of options, so a seventh one is always refused.
  std::string option = "$surplus";
  for (int i = 0; i < 6; ++i) {
    table.add(kAggregate, option, "", true);
    const auto is_taken = [&option](const auto& c) { return lower(c.declared) == option; };
    do {
      option += '$';
    } while (std::ranges::any_of(columns, is_taken));
  }
  const auto add_column = [&](std::size_t i, const std::string& shown) {
    table.add(kOfStream + static_cast<int>(i), shown, columns[i].type);
  };
  if (!plain) {
    add_places(table, false);
    table.add(kName, device_column_of(stream), "TEXT", true);
    table.add(kTime, "time", "INTEGER");
    for (std::size_t i = 0; i < columns.size(); ++i) add_column(i, columns[i].name);
    return;
  }
  std::set<std::string> taken{"time", "device", "node", "$bucket", "$aggregate", "$surplus"};
  const std::vector<std::string> names = plain_names(stream, taken);
  taken.erase("node");
  add_places(table, true, taken);
  table.add(kName, device_column_of(stream), "TEXT", true);
  table.add(kTime, "time", "INTEGER");
  table.add(kName, "device", "TEXT");
  for (const bool tags : {true, false}) {
    for (std::size_t i = 0; i < columns.size(); ++i) {
      if (columns[i].is_tag == tags) add_column(i, names[i]);
    }
  }
}

int connect_stream(sqlite3* db, void* context, int, const char* const* arguments,
                   sqlite3_vtab** out, char** error) {
  const std::string name = arguments[0];
  const bool plain = !name.starts_with(kTablePrefix);
  ReadingsTable table{{}, static_cast<Snapshot*>(context)};
  table.stream = plain ? std::string(kTablePrefix) + name : name;
  if (!table.context->catalog->tables().contains(*table.stream)) {
    const auto found =
        ComputedValues::find(*table.context, table.stream->substr(kTablePrefix.size()));
    if (!found.ok() || *found == nullptr) {
      *error = sqlite3_mprintf(
          "%s", (found.ok() ? "no such table: " + name : found.error().context).c_str());
      return SQLITE_ERROR;
    }
    table.computed = std::make_shared<Catalog::Stream>((*found)->table);
  }
  add_stream_columns(table, table.columns(), plain);
  return declare(db, std::move(table), out);
}

int disconnect(sqlite3_vtab* vtab) {
  delete static_cast<ReadingsTable*>(vtab);
  return SQLITE_OK;
}

// ---- Query planning ----
// SQLite hands our plan to the scan as a number and a text. The number (idxNum) is the order of the
// rows. The text (idxStr) is a bit mask of the columns that the statement reads, followed by a
// blank, a Key and an operator for each WHERE constraint.

enum LineOrder : int { kByLog, kNewestFirst, kOldestFirst };

// Estimates the fraction of readings that satisfy a constraint. Returns 0 if the scan cannot use
// the constraint.
double share_left(const ReadingsTable& table, int key, char op) {
  if (key >= kOfStream) {
    const auto& column = table.columns().columns[static_cast<std::size_t>(key - kOfStream)];
    return op == '=' && column.is_tag && column.same_name ? 0.01 : 0;
  }
  switch (key) {
    case kStream:
      return op == '=' ? 0.2 : 0;
    case kNode:
    case kName:
      return op == '=' ? 0.05 : 0;
    case kEpoch:
    case kBucket:
    case kAggregate:
      return op == '=' ? 0.5 : 0;
    case kSeq:
      return op == '=' ? 1e-4 : op != 0 ? 0.3 : 0;
    case kTime:
      return op == '=' ? 1e-3 : op != 0 ? 0.3 : 0;
    default:
      return 0;
  }
}

// Returns whether the statement gives the table the literal argument 'stored'.
bool plans_as_stored([[maybe_unused]] const ReadingsTable& table,
                     [[maybe_unused]] const sqlite3_index_info* info) {
#ifdef SQLITE_INDEX_CONSTRAINT_LIMIT
  for (int i = 0; i < info->nConstraint; ++i) {
    sqlite3_value* value = nullptr;
    if (operator_of(info->aConstraint[i].op) == '=' &&
        table.key_of(info->aConstraint[i].iColumn) == kBucket &&
        sqlite3_vtab_rhs_value(const_cast<sqlite3_index_info*>(info), i, &value) == SQLITE_OK &&
        value != nullptr && text_of(value) == kAsStored)
      return true;
  }
#endif
  return false;
}

// Chooses the order in which the scan returns rows. The scan handles ORDER BY time itself only if
// that needs little memory: the statement has a small LIMIT or reads no field, like max(time).
int order_of(const ReadingsTable& table, const sqlite3_index_info* info) {
  constexpr int kLimitMax = 256;
  if (table.computed || info->nOrderBy != 1 || table.key_of(info->aOrderBy[0].iColumn) != kTime)
    return kByLog;
  const std::vector<bool> used = table.keys_in(info->colUsed);
  if (used[kBucket] && !plans_as_stored(table, info)) return kByLog;
  bool small = std::count(used.begin() + kField, used.end(), true) == 0;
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
  std::string plan = std::to_string(info->colUsed);
  int arguments = 0;
  bool has_argument = false;
  for (int i = 0; i < info->nConstraint; ++i) {
    const auto& constraint = info->aConstraint[i];
    // `tag IS 'x'` selects like `=`. constrain() ignores it for NULL.
    const bool is = constraint.op == SQLITE_INDEX_CONSTRAINT_IS;
    const char op = is ? '=' : operator_of(constraint.op);
    if (op == 0) continue;
    const int key = table.key_of(constraint.iColumn);
    if (is && key < kOfStream) continue;
    const bool argument = (key == kBucket || key == kAggregate) && op == '=';
    // Reject a join order in which the table that supplies an argument is read later.
    if (argument && !constraint.usable) return SQLITE_CONSTRAINT;
    const double left = constraint.usable ? share_left(table, key, op) : 0;
    if (left <= 0) continue;
    if ((key <= kEpoch || key >= kOfStream) && !compares_plainly(info, i, key == kName)) continue;
    rows *= left;
    has_argument = has_argument || argument;
    plan += ' ' + std::to_string(key) + (is ? 'i' : op);
    info->aConstraintUsage[i].argvIndex = ++arguments;
    info->aConstraintUsage[i].omit = argument ? 1 : 0;
  }
  // SQLite also plans each side of an OR alone, without the arguments.
  if (!has_argument && table.keys_in(info->colUsed)[kBucket]) return SQLITE_CONSTRAINT;
  info->idxNum = order_of(table, info);
  info->orderByConsumed = info->idxNum != kByLog;
  info->estimatedRows = static_cast<sqlite3_int64>(rows) + 1;
  info->estimatedCost = 1000 + rows;  // every scan decodes at least one segment
  info->idxStr = sqlite3_mprintf("%s", plan.c_str());
  info->needToFreeIdxStr = 1;
  return info->idxStr == nullptr ? SQLITE_NOMEM : SQLITE_OK;
}

// ---- Filtering ----

// What a statement asks of a table.
struct Question {
  ScanFilter filter;
  std::optional<std::string> node, name, epoch;
  std::optional<std::string> bucket;
  std::vector<std::string> options;  // the further arguments
  std::vector<bool> used;            // by Key
  bool possible = true;              // false if no row can match
  Result<void> valid;
};

void constrain(const ReadingsTable& table, int key, char op, sqlite3_value* value, Question& out) {
  ScanFilter& filter = out.filter;
  bool possible = true;
  if (key == kBucket) {
    out.bucket = out.bucket ? *out.bucket + "', '" + text_of(value) : text_of(value);
  } else if (key == kAggregate) {
    out.options.push_back(text_of(value));
  } else if (key >= kOfStream) {
    std::optional<std::string> tag;
    possible = equal_text(tag, value) || op == 'i';
    const auto& column = table.columns().columns[static_cast<std::size_t>(key - kOfStream)];
    if (tag) filter.tags.push_back({column.declared, {*tag}});
  } else if (key == kSeq) {
    possible = narrow(filter.seq_min, filter.seq_max, op, value);
  } else if (key == kTime) {
    filter.timed = true;
    if (out.valid.ok()) out.valid = check_time_bound(value);
    possible = narrow(filter.time_min, filter.time_max, op, value);
  } else if (key == kName) {
    std::optional<std::string> name;
    possible = equal_text(name, value);
    // SQLite tests each condition again, so one of several names is enough here.
    if (name) out.name = table.context->catalog->present_name(*name);
  } else {
    possible = equal_text(key == kStream ? filter.wanted.stream
                          : key == kNode ? out.node
                                         : out.epoch,
                          value);
  }
  out.possible = out.possible && possible;
}

Question question_of(const ReadingsTable& table, const char* plan, sqlite3_value** values) {
  Question question;
  WantedFields& wanted = question.filter.wanted;
  wanted.stream = table.stream;
  wanted.table = !table.is_samples();
  char* rest = nullptr;
  question.used = table.keys_in(std::strtoull(plan, &rest, 10));
  const std::vector<bool>& used = question.used;
  for (; *rest != 0; ++rest, ++values) {
    const auto key = static_cast<int>(std::strtol(rest, &rest, 10));
    constrain(table, key, *rest, *values, question);
  }
  if (!used[kValue] && !used[kNanos]) wanted.columns.assign(used.begin() + kOfStream, used.end());
  while (wanted.columns.size() > 1 && !wanted.columns.back()) wanted.columns.pop_back();
  wanted.times = used[kTime];
  wanted.entries = used[kSeq];
  wanted.tags = used[kTags];
  wanted.rows = used[kRow];
  if (question.node || question.name)
    question.filter.devices = {question.node ? *question.node : *question.name};
  question.filter.logs = [node = question.node, name = question.name,
                          epoch = question.epoch](const Catalog::Log& log) {
    return (!node || *node == log.node) && (!name || *name == log.name) &&
           (!epoch || *epoch == log.epoch);
  };
  return question;
}

// ---- Tables with arguments ----

// Returns whether one of the chosen fields has a value in the current bucket.
bool has_values(const BucketRows& rows) {
  for (std::size_t i = 0; i < rows.fields.columns.size(); ++i) {
    if (rows.series->cells[rows.bucket->second + i].has_row) return true;
  }
  return false;
}

Result<void> next_bucket(ReadingsCursor& cursor) {
  BucketRows& rows = *cursor.buckets;
  if (rows.series != nullptr) ++rows.bucket;
  while (rows.series == nullptr || rows.bucket == rows.series->buckets.end() || !has_values(rows)) {
    if (rows.series != nullptr && rows.bucket != rows.series->buckets.end()) {
      ++rows.bucket;
      continue;
    }
    cursor.at_end = true;
    DUNLIN_TRY(rows.next_series());
    if (rows.series == nullptr) return {};
    rows.bucket = rows.series->buckets.begin();
    rows.tags.reset();
  }
  cursor.at_end = false;
  return {};
}

// Reads the arguments of a table, and the conditions on its tags.
Result<SeriesRequest> request_of(const ReadingsTable& table, const Question& question) {
  const std::string bucket = question.bucket.value_or(question.options.empty() ? "all" : "");
  if (bucket == "latest" &&
      std::ranges::count(question.options, kAsStored) < std::ssize(question.options))
    return {Errc::invalid_argument, "'latest' takes no aggregate"};
  SeriesRequest request;
  request.stream = table.columns().declared;
  const bool whole = bucket == "latest" || bucket == "all";
  if (const Result<void> set = whole ? Result<void>() : request.set_buckets(bucket); !set.ok())
    return {Errc::invalid_argument, set.error().context + "; or use 'latest' or 'all'"};
  DUNLIN_TRY(read_arguments(whole ? "" : bucket, question.options, request));
  if (table.computed) DUNLIN_TRY(default_to_own_zone(*table.context, request));
  request.default_to_auto();
  if (request.group_by && std::erase(*request.group_by, device_column_of(table.columns())) > 0)
    request.by_device = true;
  DUNLIN_TRY(resolve_tags(request, table.columns()));
  request.where = question.filter.tags;
  if (!request.group_by) return request;
  // SQLite tests each condition again, so the rows must keep what the conditions name.
  request.by_device = request.by_device || question.node || question.name;
  for (const TagCondition& condition : request.where) request.group_by->push_back(condition.key);
  return request;
}

Result<void> start_buckets(ReadingsCursor& cursor, const Question& question) {
  const ReadingsTable& table = cursor.table();
  const bool is_latest = question.bucket == "latest";
  DUNLIN_ASSIGN(SeriesRequest request, request_of(table, question));
  if (!is_latest) {
    request.time_min = question.filter.time_min;
    request.time_max = question.filter.time_max;
  }
  if (!question.possible || !select_buckets(request)) return {};
  if (question.node) request.nodes = {*question.node};
  if (question.name) request.names = {*question.name};

  ChosenFields fields{&table.columns(), {}, true};
  const std::vector<Catalog::Column>& columns = fields.stream->columns;
  // Where a name is also a field, a series without such a tag shows the field, and may match.
  for (TagCondition& condition : request.where) {
    const auto also_field = [&](const auto& c) {
      return c.is_field && c.declared == condition.key;
    };
    if (std::ranges::any_of(columns, also_field)) condition.values.emplace_back();
  }
  for (const bool all : {is_latest, true}) {
    fields.columns.clear();
    for (std::size_t i = 0; i < columns.size(); ++i) {
      if (columns[i].is_field && (all || question.used[kOfStream + i])) fields.columns.push_back(i);
    }
    if (std::ranges::any_of(fields.columns, [&](std::size_t i) { return !columns[i].is_tag; }))
      break;
  }
  using enum BucketRows::Form;
  cursor.buckets.emplace(*table.context, std::move(request), std::move(fields));
  DUNLIN_TRY(cursor.buckets->open(*table.context, is_latest         ? latest
                                                  : question.bucket ? buckets
                                                                    : rows));
  return next_bucket(cursor);
}

// Passes the value of a column to `out`, unless it is NULL.
Result<void> show_bucket(ReadingsCursor& cursor, int key, const auto& out) {
  BucketRows& rows = *cursor.buckets;
  const GroupBuckets& series = *rows.series;
  if ((key == kNode || key == kName) && series.log != nullptr)
    out(key == kNode ? series.log->node : series.log->name);
  if (key == kTime) out(rows.time());
  if (key < kOfStream) return {};
  const auto index = static_cast<std::size_t>(key - kOfStream);
  if (const Catalog::Column& column = rows.fields.stream->columns[index]; column.is_tag) {
    if (!rows.tags) {
      DUNLIN_ASSIGN(rows.tags, tags_from_json(series.tags));
    }
    for (const auto& [name, value] : *rows.tags) {
      if (name == column.declared) {
        note_mixed(cursor, key, true);
        out(value);
        return {};
      }
    }
  }
  const auto& chosen = rows.fields.columns;
  const auto found = std::ranges::lower_bound(chosen, index);
  if (found == chosen.end() || *found != index) return {};
  const std::size_t at = rows.bucket->second + static_cast<std::size_t>(found - chosen.begin());
  const Value value = rows.value(at);
  const Catalog::Column& shown = rows.fields.stream->columns[index];
  const auto* const word = std::get_if<std::string>(&value);
  if (word != nullptr && rows.latest && !rows.request.stored && shown.has_numbers &&
      !shown.is_tag && !cursor.table().context->words->show(shown.declared, *word))
    return {};
  // A device may store this tag as a text field. One of its texts would mislabel the series.
  const bool is_text = !rows.fields.stream->columns[index].has_numbers ||
                       (at < series.totals.size() ? series.totals[at].numbers == 0
                                                  : std::holds_alternative<std::string>(value));
  if (!is_text || !rows.fields.stream->columns[index].is_tag) {
    if (!std::holds_alternative<std::monostate>(value)) note_mixed(cursor, key, false);
    std::visit(out, value);
  } else if (std::holds_alternative<std::string>(value)) {
    rows.read_set.warn(
        Warning::Code::incomplete,
        "A field of texts is NULL, because other readings have a tag of that name. latest() and "
        "series() show the field",
        rows.fields.stream->columns[index].declared);
  }
  return {};
}

// Fills a window with the rows of its times. Leaves it without times if they are too many.
Result<void> read_window(ReadingsCursor& cursor, Question question, BucketWindow& window) {
  constexpr std::size_t kRowsMax = 16'000;
  question.filter.time_min = window.times.first;
  question.filter.time_max = window.times.last;
  const auto width = static_cast<std::size_t>(
      std::find(question.used.rbegin(), question.used.rend(), true).base() - question.used.begin());
  DUNLIN_TRY(start_buckets(cursor, question));
  while (!cursor.at_end && window.rows.size() < kRowsMax) {
    std::vector<Value> row(width);
    for (std::size_t key = 0; key < width; ++key) {
      if (!question.used[key]) continue;
      DUNLIN_TRY(
          show_bucket(cursor, static_cast<int>(key), [&](const auto& value) { row[key] = value; }));
    }
    window.rows.emplace(cursor.buckets->bucket->first, std::move(row));
    cursor.window_values += width;
    DUNLIN_TRY(next_bucket(cursor));
  }
  if (!cursor.at_end) window = {};
  cursor.at_end = true;
  cursor.buckets.reset();
  return {};
}

// Answers a question for one bucket from a window, which grows while the times move forward.
// Returns false if the question needs a scan of its own.
Result<bool> start_from_window(ReadingsCursor& cursor, const Question& question) {
  constexpr std::size_t kValuesMax = 200'000, kFewRows = 500;
  constexpr std::int64_t kNearBuckets = 64, kBucketsMax = 4096;
  const UtcMicros time = question.filter.time_min;
  if (!question.possible || time != question.filter.time_max || is_open_end(time)) return false;
  std::string key;
  const auto add = [&key](const std::optional<std::string>& text) {
    key += text ? std::to_string(text->size()) + ":" + *text : "-";
  };
  for (const auto* const text : {&question.bucket, &question.node, &question.name}) add(*text);
  for (const std::string& option : question.options) add(option);
  for (const TagCondition& tag : question.filter.tags) {
    add(tag.key);
    add(tag.values[0]);
  }
  for (const bool used : question.used) key += used ? '+' : '-';
  if (cursor.window_values > kValuesMax) {
    cursor.windows.clear();
    cursor.window_values = 0;
  }
  const auto [entry, is_new] = cursor.windows.try_emplace(key);
  if (is_new) cursor.window_values += key.size();
  BucketWindow& window = entry->second;
  if (window.buckets < 2 || !window.times.contains(time)) {
    DUNLIN_ASSIGN(const SeriesRequest request, request_of(cursor.table(), question));
    if (request.bucket == 0 || request.bucket > kTimeLimit / kBucketsMax) return false;
    const bool follows = window.buckets > 0 && time > window.times.last &&
                         time - window.times.last <= kNearBuckets * request.bucket;
    const std::int64_t growth = window.rows.size() < kFewRows ? 4 : 1;
    const std::int64_t buckets = follows ? std::min(window.buckets * growth, kBucketsMax) : 1;
    if (!window.rows.empty())
      cursor.window_values -= window.rows.size() * window.rows.begin()->second.size();
    window = {{time, time + (buckets - 1) * request.bucket}, buckets};
    if (follows) DUNLIN_TRY(read_window(cursor, question, window));
    if (window.buckets < 2) return false;
  }
  const auto [begin, end] = window.rows.equal_range(time);
  cursor.from_window.emplace(begin, end);
  cursor.at_end = begin == end;
  return true;
}

// ---- Cursors ----

int open_cursor(sqlite3_vtab* vtab, sqlite3_vtab_cursor** out) {
  const auto& table = *static_cast<ReadingsTable*>(vtab);
  auto* const cursor = new ReadingsCursor(*table.context);
  *out = cursor;
  if (table.is_samples()) return SQLITE_OK;
  for (int key = kOfStream; const Catalog::Column& each : table.columns().columns) {
    if (each.is_tag && each.has_numbers) cursor->mixed.try_emplace(key);
    ++key;
  }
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
      reading = {&cursor.scan.log(), cursor.scan.source(), &part, part.begin};
      if (!cursor.timed) cursor.quick_end = part.end;
    }
  } while (!in_range(cursor));
  return {};
}

// In the table `samples`, moves to the first field from `cursor.field` on that is not a tag. The
// marks of imports and repeats are no measurements, and appear only in their own tables.
bool finds_field(ReadingsCursor& cursor) {
  const std::string& stream = cursor.reading.part->columns->shape->stream->name;
  if (stream == kImportMarks || stream == kRepeatMarks) return false;
  const std::vector<Field>& fields = cursor.reading.part->columns->shape->fields;
  const int nanos = cursor.reading.part->columns->shape->nanos_field;
  while (cursor.field < cursor.fields &&
         (fields[cursor.field].type == FieldType::tag || static_cast<int>(cursor.field) == nanos ||
          !cursor.reading.part->columns->shape->shows(cursor.field)))
    ++cursor.field;
  return cursor.field < cursor.fields;
}

Result<void> note_gaps(ReadingsCursor& cursor, bool of_retention) {
  ChunkIndex& index = cursor.ordered ? cursor.by_time.index() : cursor.scan.index();
  DUNLIN_ASSIGN(const std::vector<ChunkIndex::FoundGap> gaps, index.gaps(index.times()));
  for (const ChunkIndex::FoundGap& each : gaps) {
    if (of_retention || !each.gap.is_retention()) index.note(each);
  }
  return {};
}

// Moves to the next reading that yields at least one result row.
Result<void> next_line(ReadingsCursor& cursor) {
  do {
    DUNLIN_TRY(next_reading(cursor));
    if (cursor.at_end) return cursor.newest_first ? note_gaps(cursor, true) : Result<void>();
    const SegmentRows::Columns& columns = *cursor.reading.part->columns;
    cursor.field = 0;
    cursor.fields = std::min(columns.fields.size(), columns.shape->fields.size());
  } while (cursor.table().is_samples() && !finds_field(cursor));
  return {};
}

// Warns if the rows of a question have one point from two gateways.
Result<void> note_twin_rows(ReadingsCursor& cursor, const Question& question) {
  // IN and joins ask for one device after the other.
  const std::optional<std::string>& device = question.node ? question.node : question.name;
  if (!cursor.first_device) cursor.first_device = device;
  if (device && device == cursor.first_device) return {};
  const ScanFilter& asked = question.filter;
  const std::tuple key(asked.wanted.stream, asked.tags, asked.time_min, asked.time_max);
  if (std::exchange(cursor.summed, key) == key) return {};
  Snapshot& context = *cursor.table().context;
  const auto& all = asked.wanted.table ? context.catalog->tables() : context.catalog->streams();
  const auto [begin, end] = asked.wanted.stream ? all.equal_range(*asked.wanted.stream)
                                                : std::pair(all.begin(), all.end());
  for (auto stream = begin; stream != end; ++stream) {
    ChosenFields fields{&stream->second, {}, asked.wanted.table};
    for (const bool any : {!fields.table, true}) {
      for (std::size_t i = 0; i < fields.stream->columns.size(); ++i) {
        if (fields.stream->columns[i].is_field && (any || question.used[kOfStream + i]))
          fields.columns.push_back(i);
      }
      if (!fields.columns.empty()) break;
    }
    DUNLIN_TRY(
        note_twins(context, {{}, {}, asked.tags, asked.time_min, asked.time_max}, fields, false));
  }
  return {};
}

Result<void> start(ReadingsCursor& cursor, int order, Question question) {
  DUNLIN_TRY(question.valid);
  cursor.as_stored = question.bucket == kAsStored && question.options.empty();
  if (cursor.as_stored) question.bucket.reset();
  if (question.bucket && cursor.table().is_samples())
    return {Errc::invalid_argument, "the only argument of samples is 'stored'"};
  if (question.bucket || !question.options.empty() || cursor.table().computed) {
    DUNLIN_ASSIGN(const bool started, start_from_window(cursor, question));
    return started ? Result<void>() : start_buckets(cursor, question);
  }
  if (!question.possible) return {};
  ScanFilter& filter = question.filter;
  const auto listed = [](const std::optional<std::string>& name) {
    return name ? std::span(&*name, 1) : std::span<const std::string>();
  };
  const ReadSet::Scan scan{listed(filter.wanted.stream),
                           listed(question.node ? question.node : question.name), filter.time_min,
                           filter.time_max};
  cursor.table().context->read_set.add(scan);
  warn_of_estimated_times(*cursor.table().context, scan);
  if (filter.wanted.table && filter.wanted.stream) {
    Snapshot& context = *cursor.table().context;
    const auto table = context.catalog->tables().find(*filter.wanted.stream);
    if (table != context.catalog->tables().end()) warn_of_hidden_columns(context, table->second);
  }
  const std::tuple asked(filter.wanted.stream, question.node ? question.node : question.name,
                         filter.time_min, filter.time_max);
  if (!filter.tags.empty() || std::exchange(cursor.noted, asked) != asked) {
    DUNLIN_TRY(note_withheld(*cursor.table().context, filter));
    DUNLIN_TRY(note_repeats(*cursor.table().context, filter));
  }
  if (order == kByLog && cursor.table().context->hides_devices())
    DUNLIN_TRY(note_twin_rows(cursor, question));
  cursor.timed = filter.timed;
  cursor.time_min = filter.time_min;
  cursor.time_max = filter.time_max;
  cursor.ordered = order != kByLog;
  cursor.newest_first = order == kNewestFirst;
  const auto by_time =
      order == kNewestFirst ? TimeScan::Order::newest_first : TimeScan::Order::oldest_first;
  DUNLIN_TRY(cursor.ordered ? cursor.by_time.start(std::move(filter), by_time)
                            : cursor.scan.start(std::move(filter)));
  // A question for the newest readings misses the deleted ones only if it reads to the end.
  DUNLIN_TRY(note_gaps(cursor, !cursor.newest_first));
  return next_line(cursor);
}

int code_of(ReadingsCursor& cursor, const Result<void>& moved) {
  if (moved.ok()) return SQLITE_OK;
  cursor.at_end = true;
  return fail(cursor.pVtab, moved.error());
}

int filter(sqlite3_vtab_cursor* base, int order, const char* plan, int, sqlite3_value** values) {
  auto& cursor = *static_cast<ReadingsCursor*>(base);
  cursor.at_end = true;
  cursor.reading = {};
  cursor.quick_end = 0;
  cursor.buckets.reset();
  cursor.from_window.reset();
  return code_of(cursor, start(cursor, order, question_of(cursor.table(), plan, values)));
}

int next(sqlite3_vtab_cursor* base) {
  auto& cursor = *static_cast<ReadingsCursor*>(base);
  if (cursor.buckets) return code_of(cursor, next_bucket(cursor));
  if (cursor.from_window) {
    ++cursor.from_window->first;
    cursor.at_end = cursor.from_window->first == cursor.from_window->second;
    return SQLITE_OK;
  }
  if (cursor.table().is_samples()) {
    cursor.field += 1;
    if (finds_field(cursor)) return SQLITE_OK;
  } else if (cursor.reading.at + 1 < cursor.quick_end) {
    cursor.reading.at += 1;
    return SQLITE_OK;
  }
  return code_of(cursor, next_line(cursor));
}

int at_end(sqlite3_vtab_cursor* base) {
  return static_cast<ReadingsCursor*>(base)->at_end ? 1 : 0;
}

// Returns a stable, unique row id, which SQLite needs to remove duplicates when it evaluates OR.
// The id is that of the segment or chunk * 2^20 plus the index of the value in it. Their size
// limits keep that index below 2^20. Buckets need no id; see best_index(). The readings of a
// computed value get a hash.
int rowid(sqlite3_vtab_cursor* base, sqlite3_int64* out) {
  const auto& cursor = *static_cast<ReadingsCursor*>(base);
  *out = 0;
  if (cursor.buckets && cursor.buckets->computed) {
    const GroupBuckets& series = *cursor.buckets->series;
    *out = static_cast<sqlite3_int64>(std::hash<std::string>()(series.log->node + series.tags) +
                                      static_cast<std::uint64_t>(cursor.buckets->time()));
  }
  if (cursor.buckets || cursor.from_window) return SQLITE_OK;
  const SegmentRows::Part& part = *cursor.reading.part;
  const std::uint64_t cell = part.cells +
                             (cursor.reading.at - part.begin) * (part.columns->fields.size() + 1) +
                             cursor.field;
  *out = cursor.reading.source * (std::int64_t{1} << 20) + static_cast<std::int64_t>(cell);
  return SQLITE_OK;
}

// Passes text to SQLite without a copy. The text must outlive the statement, as the catalog does.
void result_static(sqlite3_context* out, const std::string& text) {
  sqlite3_result_text(out, text.data(), static_cast<int>(text.size()), SQLITE_STATIC);
}

void result_text(sqlite3_context* out, std::string_view text) {
  sqlite3_result_text(out, text.empty() ? "" : text.data(), static_cast<int>(text.size()),
                      SQLITE_TRANSIENT);
}

// Returns the digits of a huge integer, such as an id, if SQLite would round it; else "".
std::string digits_at_risk(const FieldColumn& column, std::size_t row, const Field& declared,
                           const Datum& value, bool has_affinity) {
  if (value.kind == Datum::Kind::integer)  // a column of doubles rounds it in GROUP BY
    return has_affinity && declared.type == FieldType::float64 && column.tag(row) != CellTag::text
               ? std::to_string(value.integer)
               : "";
  if (column.tag(row) != CellTag::text || declared.type == FieldType::decimal) return "";
  const std::string_view text = column.text(row);
  return text.find_first_not_of("0123456789") == text.npos ? std::string(text) : "";
}

// Passes a word among numbers to SQLite if the statement shows those of its column.
void result_word(sqlite3_context* out, const ReadingsTable& table, int key, std::string_view word) {
  const std::string_view source =
      key < kOfStream ? std::string_view(kSamplesSource)
                      : table.columns().columns[static_cast<std::size_t>(key - kOfStream)].declared;
  if (table.context->words->show(source, word)) result_text(out, word);
}

void result_cell(sqlite3_context* out, ReadingsCursor& cursor, int key, std::size_t field) {
  const SegmentRows::Columns& columns = *cursor.reading.part->columns;
  const FieldColumn& column = columns.fields[field];
  const Field& declared = columns.shape->fields[field];
  const Catalog::Shape::Traits traits = columns.shape->traits[field];
  const std::size_t row = cursor.reading.at;
  if (declared.type == FieldType::tag && column.tag_value(row).empty()) return;
  const Datum value = exact_meaning_of(column, row, declared, traits.numeric && !cursor.as_stored);
  if (value.is_null()) {
    if (column.tag(row) == CellTag::text) result_word(out, cursor.table(), key, column.text(row));
    return;
  }
  if (!cursor.mixed.empty()) note_mixed(cursor, key, value.kind == Datum::Kind::text);
  if (traits.several_units && cursor.noted_units.insert(&declared).second)
    cursor.table().context->note_unit(*columns.shape, field);
  if (value.kind == Datum::Kind::text) return result_text(out, value.text());
  if (value.number() >= 0x1p53 && !cursor.as_stored) {
    const std::string digits = digits_at_risk(column, row, declared, value, key >= kOfStream);
    if (!digits.empty()) return result_text(out, digits);
  }
  value.kind == Datum::Kind::real ? sqlite3_result_double(out, value.real)
                                  : sqlite3_result_int64(out, value.integer);
}

int column(sqlite3_vtab_cursor* base, sqlite3_context* out, int number) {
  auto& cursor = *static_cast<ReadingsCursor*>(base);
  const int key = cursor.table().key_of(number);
  if (cursor.buckets) return code_of(cursor, show_bucket(cursor, key, ShowValue{out}));
  if (cursor.from_window) {
    const std::vector<Value>& row = cursor.from_window->first->second;
    if (key < std::ssize(row)) std::visit(ShowValue{out}, row[static_cast<std::size_t>(key)]);
    return SQLITE_OK;
  }
  const ReadingPlace& reading = cursor.reading;
  const SegmentRows::Part& part = *reading.part;
  const SegmentRows::Columns& columns = *part.columns;
  const std::vector<Field>& fields = columns.shape->fields;
  if (key >= kOfStream) {
    const int field = columns.shape->in_table.field_at(static_cast<std::size_t>(key - kOfStream));
    const auto at = static_cast<std::size_t>(field);
    if (field >= 0 && at < cursor.fields) result_cell(out, cursor, key, at);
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
      sqlite3_result_int64(out, static_cast<std::int64_t>(part.seq_at(reading.at)));
      break;
    case kRow:
      sqlite3_result_int64(out, static_cast<std::int64_t>(part.row_at(reading.at)));
      break;
    case kTime:
      if (const auto time = part.time(reading.at)) sqlite3_result_int64(out, *time);
      break;
    case kField:
      result_static(out, fields[cursor.field].name);
      break;
    case kValue:
      result_cell(out, cursor, key, cursor.field);
      break;
    case kNanos:
      if (const auto at = static_cast<std::size_t>(columns.shape->nanos_field); at < cursor.fields)
        result_cell(out, cursor, key, at);
      break;
    case kTags:
      ShowValue{out}(tags_json(columns.tags(reading.at)));
      break;
    default:
      break;
  }
  return SQLITE_OK;
}

// Returns the schema for the arguments node, epoch and id, or null.
const Catalog::Shape* shape_in(sqlite3_context* out, sqlite3_value** values) {
  const Catalog& catalog = *static_cast<Snapshot*>(sqlite3_user_data(out))->catalog;
  NodeId node;
  const void* const bytes = sqlite3_value_blob(values[0]);
  if (bytes == nullptr || sqlite3_value_bytes(values[0]) != std::ssize(node.bytes)) return nullptr;
  std::memcpy(node.bytes.data(), bytes, node.bytes.size());
  const auto number = [&](int i) {
    return static_cast<std::uint64_t>(sqlite3_value_int64(values[i]));
  };
  return catalog.definition(node, Epoch{number(1)}, number(2));
}

void is_present_definition(sqlite3_context* out, int, sqlite3_value** values) {
  sqlite3_result_int(out, shape_in(out, values) != nullptr ? 1 : 0);
}

void present_stream(sqlite3_context* out, int, sqlite3_value** values) {
  if (const Catalog::Shape* const shape = shape_in(out, values))
    result_static(out, shape->stream->name);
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

// Ordinary tables win over virtual ones anyway, so this lists only virtual tables.
bool has_plain_table(std::string_view name) {
  for (const std::string_view prefix : {"stream_", "sqlite_", "pragma_", "json_", "jsonb_"}) {
    if (name.starts_with(prefix)) return false;
  }
  return !name.empty() && name != "samples" && name != "series" && name != "latest" &&
         name != "gaps" && name != "device_labels";
}

std::string device_column_of(const Catalog::Stream& table) {
  std::string name = "_device";
  const auto is_taken = [&name](const Catalog::Column& each) {
    return each.declared.starts_with('_') && lower(each.declared) == name;
  };
  while (std::ranges::any_of(table.columns, is_taken)) name.insert(0, "_");
  return name;
}

std::vector<TableColumn> columns_of(const Catalog::Stream& table, bool prefixed) {
  using Of = Correction::Column::Kind;
  const std::map<int, Of> fixed{{kNode, Of::node},
                                {kName, Of::device},
                                {kEpoch, Of::epoch},
                                {kSeq, Of::seq},
                                {kTime, Of::time}};
  Snapshot context;
  ReadingsTable declared{{}, &context};
  add_stream_columns(declared, table, !prefixed);
  std::vector<TableColumn> out;
  for (std::size_t i = 0; i < declared.keys.size(); ++i) {
    const int key = declared.keys[i];
    if (fixed.contains(key))
      out.push_back({{declared.names[i], fixed.at(key), "", key < kSeq ? "TEXT" : "INTEGER"}});
    if (key < kOfStream) continue;
    const Catalog::Column& column = table.columns[static_cast<std::size_t>(key - kOfStream)];
    const bool converts = column.type == "NUMERIC" && column.has_numbers && !column.is_tag;
    out.push_back({{declared.names[i], column.is_tag ? Of::tag : Of::field, column.declared,
                    converts ? "REAL" : column.type},
                   column.is_tag && column.is_field,
                   column.same_name});
  }
  return out;
}

int fail_table(sqlite3_vtab* table, Snapshot& context, const Error& error) {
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

Result<void> register_samples(Snapshot& context) {
  static const sqlite3_module samples = module_of(connect_samples);
  sqlite3* db = context.db->raw();
  const auto add = [&](const char* name, auto function) {
    return sqlite3_create_function(db, name, 3, SQLITE_UTF8, &context, function, nullptr,
                                   nullptr) == SQLITE_OK;
  };
  if (sqlite3_create_module(db, "samples", &samples, &context) != SQLITE_OK ||
      !add("present_definition", is_present_definition) || !add("present_stream", present_stream))
    return storage::sqlite_error(db, "cannot register the table samples");
  return {};
}

Result<void> register_table(Snapshot& context, const std::string& name, bool present) {
  static const sqlite3_module streams = module_of(connect_stream);
  const sqlite3_module* const module = present ? &streams : nullptr;
  sqlite3* db = context.db->raw();
  const char* const plain = name.c_str() + kTablePrefix.size();
  if (sqlite3_create_module(db, name.c_str(), module, &context) != SQLITE_OK ||
      (has_plain_table(plain) && sqlite3_create_module(db, plain, module, &context) != SQLITE_OK))
    return storage::sqlite_error(db, "cannot register the table of a stream");
  return {};
}

}  // namespace dunlin::query
