// Runs the queries of a Reader on one SQLite connection.
//
// The connection has log.db as `main`, tables.db attached as `tables`, and a virtual table for each
// stream of the catalog. The node writes both files meanwhile. So a statement takes these steps:
//
//   1. Catch up with tables.db: its views, the replaced devices, the labels and the corrections.
//   2. Begin a read transaction, and reload the catalog until it matches that snapshot.
//   3. Compile the statement, check its names, and rewrite it for times and words.
//   4. Run it within its limits, and end the transaction.
//
// A cached statement reads only replicated tables, so it needs only the views and the last step.
// A scan without SQL takes the first two steps, and then gives the snapshot to its caller.
//
// Three rules hold throughout:
//
//   - A user's SQL compiles and runs only while `Access::trusted` is false, so it can only read.
//   - The virtual tables point into the catalog. It is replaced only while no statement runs.
//   - A limited reader has a catalog with only its devices, and may read only virtual tables.
#include "common/query/query.h"

#include <sys/stat.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <mutex>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/request_budget.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/summary_stream.h"
#include "common/query/computed.h"
#include "common/query/sql/case_check.h"
#include "common/query/sql/column_types.h"
#include "common/query/sql/default_zone.h"
#include "common/query/sql/device_check.h"
#include "common/query/sql/labels_table.h"
#include "common/query/sql/latest_table.h"
#include "common/query/sql/samples_table.h"
#include "common/query/sql/series_functions.h"
#include "common/query/sql/series_table.h"
#include "common/query/sql/statement.h"
#include "common/query/sql/table_function.h"
#include "common/query/sql/time_rewrite.h"
#include "common/query/sql/word_rewrite.h"
#include "common/series/metadata.h"
#include "common/series/scan/scan_cache.h"
#include "common/series/shared_for_file.h"
#include "common/series/time_functions.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/meta.h"
#include "common/storage/sandbox/heap_watch.h"
#include "common/storage/sandbox/sandbox.h"
#include "common/storage/sandbox/views.h"
#include "common/storage/tables_off.h"

namespace dunlin::query {

namespace {

// The size of the page cache also says how much memory a sort may use before it spills to a
// temporary file. A scan without SQL sorts nothing, and reads most pages only once.
constexpr int kSqlCacheKibibytes = 8000, kScanCacheKibibytes = 512;
constexpr std::size_t kStatementBytesMax = 16 * 1024;
// SQLite needs quadratic time to learn tables. Of more than these, it gets only the needed ones.
constexpr std::size_t kManyTables = 500;

constexpr int kWaitShare = 2;  // wall time may be this multiple of the CPU time limit
constexpr int kFilesMax = 10;  // SQLite attaches at most this many files

// ---- what a statement may do ----

// Tells SQLite's authorizer whose statement it sees, and collects what that statement reads.
struct Access {
  // False while a user's statement is prepared or runs. The authorizer stays installed and reads
  // this flag, because replacing an authorizer would expire our own prepared statements.
  bool trusted = true;
  bool beyond_tables = false;  // the statement reads more than the replicated tables
  // If this is set, a statement may read only the tables of its streams.
  const Catalog* partial = nullptr;
  ReadColumns* reads = nullptr;  // if this is set, it collects them
};

// Returns whether an SQL function is one of present_*(), which follow renames and replacements.
bool is_present_function(const char* name) {
  return sqlite3_strnicmp(name, "present_", 8) == 0;
}

// Returns whether an SQL function looks up streams or devices itself. The authorizer does not
// learn what such a function reads.
bool reads_on_its_own(const char* function) {
  return is_present_function(function) || sqlite3_stricmp(function, "value_at") == 0;
}

// Returns whether an action needs no more than a partial catalog.
bool suffices(const Catalog& partial, const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_FUNCTION) return !reads_on_its_own(action.second);
  if (action.code == SQLITE_PRAGMA) return false;  // some pragmas list the streams
  if (action.code != SQLITE_READ) return true;

  const std::string table = lower(action.first);
  if (table == "sqlite_master") return true;  // SQLite reads it when a virtual table is declared
  if (partial.tables().contains(table)) return true;
  // A stream is also a table under its plain name, unless that name has a fixed meaning.
  return partial.tables().contains("stream_" + table) && !storage::is_built_in_table(table);
}

// Returns whether an action needs more than the replicated tables.
bool goes_beyond_tables(const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_READ) return sqlite3_stricmp(action.schema, "tables") != 0;
  if (action.code == SQLITE_FUNCTION) return reads_on_its_own(action.second);
  return action.code == SQLITE_PRAGMA;
}

// Notes what a user's statement reads. Returns false if the catalog does not suffice for that.
bool note_action(Access& access, const storage::Sandbox::Action& action) {
  if (access.partial != nullptr && !suffices(*access.partial, action)) return false;
  if (goes_beyond_tables(action)) access.beyond_tables = true;
  const bool reads_column =
      action.code == SQLITE_READ && action.schema != nullptr && action.second != nullptr;
  if (reads_column && access.reads != nullptr)
    access.reads->insert({action.schema, action.first, action.second});
  return true;
}

// Returns whether a limited reader may do this.
bool suits_limited_reader(const Access& access, const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_PRAGMA) return false;
  if (access.reads == nullptr) return true;  // the user's statement has compiled, so this is ours
  // The functions present_*() know all devices.
  if (action.code == SQLITE_FUNCTION) return !is_present_function(action.second);
  if (action.code != SQLITE_READ) return true;
  // The rowid of a reading counts the readings of all devices. SQLite itself reads that of
  // sqlite_master when a virtual table is declared.
  const bool is_rowid = sqlite3_stricmp(action.second, "rowid") == 0;
  return !is_rowid || sqlite3_stricmp(action.first, "sqlite_master") == 0;
}

// Refuses a statement that opens a stored table. Only virtual tables follow the catalog. This asks
// the compiled program, because the authorizer is not told of each table in a join.
Result<void> check_only_readings(storage::Sandbox& db, const storage::Statement& statement) {
  const Error refused{Errc::untrusted,
                      "you are limited to some devices, so you can read only the tables of "
                      "readings, and device_labels"};
  Result<storage::Statement> program =
      db.prepare(std::string("EXPLAIN ") + sqlite3_sql(statement.raw()));
  if (!program.ok()) return refused;
  DUNLIN_FOR_EACH_ROW(*program) {
    const std::string_view opcode = program->text(1);
    if (opcode == "OpenRead" || opcode == "ReopenIdx") return refused;
  }
  return {};
}

// ---- compiling ----

// Returns the last SQLite error, mapping failures caused by the user's SQL to `invalid_argument`.
Error statement_error(sqlite3* db, std::string_view sql = {}) {
  Error error = storage::sqlite_error(db, "SQL");
  const int code = sqlite3_errcode(db);
  if (code == SQLITE_READONLY || code == SQLITE_TOOBIG || code == SQLITE_CONSTRAINT ||
      code == SQLITE_NOMEM) {
    error.code = Errc::invalid_argument;
  }
  error.context = sqlite3_errmsg(db);
  return storage::in_plain_words(db, std::move(error), sql);
}

// Compiles one statement of a user. Refuses it unless it only reads.
Result<storage::Statement> prepare_one(storage::Sandbox& db, const std::string& sql) {
  if (sql.size() > kStatementBytesMax)
    return {Errc::invalid_argument, "the SQL is longer than 16 KiB"};
  if (sql.find('\0') != std::string::npos)
    return {Errc::invalid_argument, "the SQL has a zero byte"};
  Result<storage::Statement> statement = db.compile(sql);
  if (!statement.ok()) {
    // Without an error of SQLite, the sandbox itself has refused the text.
    if (sqlite3_errcode(db.raw()) == SQLITE_OK) return statement.error();
    return statement_error(db.raw(), sql);
  }
  if (sqlite3_stmt_readonly(statement->raw()) == 0)
    return {Errc::invalid_argument, "only statements that read are allowed"};
  return statement;
}

// Returns whether a statement may read readings or the names of streams. No correction touches the
// reports, so devices can be managed without them.
bool needs_corrections(const SqlOutline& outline, const Catalog& catalog,
                       const ComputedValues& computed) {
  static const std::set<std::string_view> kReaders = {"samples", "series",   "latest",
                                                      "gaps",    "value_at", "present_stream"};
  for (const storage::Word& word : outline.words) {
    if (kReaders.contains(word.text) || computed.formulas().contains(word.text)) return true;
    if (catalog.tables().contains("stream_" + word.text)) return true;
    if (catalog.tables().contains(word.text) && word.text != "stream_@reports") return true;
  }
  return false;
}

// Returns whether a parameter is a text that spells a time. Such a parameter may change how the
// statement is rewritten, so the cache of statements must stay out of it.
bool spells_times(std::span<const Value> parameters) {
  for (const Value& parameter : parameters) {
    const auto* const text = std::get_if<std::string>(&parameter);
    if (text != nullptr && spells_time(*text)) return true;
  }
  return false;
}

// Returns the texts among the literals and parameters of a statement.
std::vector<std::string> constant_texts(const SqlOutline& outline,
                                        std::span<const Value> parameters) {
  std::vector<std::string> texts;
  for (const storage::Word& word : outline.words) {
    if (outline.sql[word.begin] == '\'') texts.push_back(name_in(outline.sql, word));
  }
  for (const Value& parameter : parameters) {
    if (const auto* const text = std::get_if<std::string>(&parameter)) texts.push_back(*text);
  }
  return texts;
}

// ---- parameters and results ----

// Binds a Value without copying it, so the value must last while the statement runs.
struct Binder {
  sqlite3_stmt* stmt;
  int index;

  int operator()(std::monostate) const { return sqlite3_bind_null(stmt, index); }
  int operator()(std::int64_t value) const { return sqlite3_bind_int64(stmt, index, value); }
  int operator()(double value) const { return sqlite3_bind_double(stmt, index, value); }
  int operator()(const std::string& value) const {
    return sqlite3_bind_text64(stmt, index, value.data(), value.size(), SQLITE_STATIC, SQLITE_UTF8);
  }
  int operator()(const Bytes& value) const {
    // An empty vector may have a null pointer, which SQLite would bind as NULL.
    if (value.empty()) return sqlite3_bind_zeroblob(stmt, index, 0);
    return sqlite3_bind_blob64(stmt, index, value.data(), value.size(), SQLITE_STATIC);
  }
};

Result<void> bind(sqlite3* db, sqlite3_stmt* stmt, std::span<const Value> parameters) {
  const int wanted = sqlite3_bind_parameter_count(stmt);
  if (parameters.size() != static_cast<std::size_t>(wanted)) {
    return {Errc::invalid_argument, "the statement has " + std::to_string(wanted) +
                                        " parameters, but " + std::to_string(parameters.size()) +
                                        " were given"};
  }
  for (int i = 0; i < wanted; ++i) {
    const Value& value = parameters[static_cast<std::size_t>(i)];
    if (std::visit(Binder{stmt, i + 1}, value) != SQLITE_OK) return statement_error(db);
  }
  return {};
}

// The result is valid until the statement takes its next step.
ValueView view_of_cell(sqlite3_value* value) {
  const int type = sqlite3_value_type(value);
  if (type == SQLITE_INTEGER) return std::int64_t{sqlite3_value_int64(value)};
  if (type == SQLITE_FLOAT) return sqlite3_value_double(value);
  if (type == SQLITE_NULL) return {};
  const auto* data = static_cast<const std::uint8_t*>(sqlite3_value_blob(value));
  const int size = data == nullptr ? 0 : sqlite3_value_bytes(value);
  const ByteView bytes(data, static_cast<std::size_t>(size));
  return type == SQLITE_TEXT ? ValueView(as_text(bytes)) : ValueView(bytes);
}

// Copies a value to the end of a row. Returns the size of its text or blob.
std::size_t append_value(std::vector<Value>& row, sqlite3_value* value) {
  const ValueView view = view_of_cell(value);
  row.push_back(copy_of(view));
  if (const auto* text = std::get_if<std::string_view>(&view)) return text->size();
  const auto* blob = std::get_if<ByteView>(&view);
  return blob == nullptr ? 0 : blob->size();
}

// Copies the rows of a statement into `table`. Takes the code of its first step, and returns that
// of its last. A full table goes to `take` and starts anew. Without `take`, it is `truncated`.
Result<int> copy_rows(sqlite3_stmt* stmt, int code, const QueryLimits& limits, Table& table,
                      const Reader::TakeRows& take) {
  const int columns = static_cast<int>(table.columns.size());
  std::size_t bytes = 0;
  for (; code == SQLITE_ROW; code = sqlite3_step(stmt)) {
    std::vector<Value> row;
    row.reserve(table.columns.size());
    for (int i = 0; i < columns; ++i) {
      // A row beyond the limit is dropped, so we stop copying its values, which may be large.
      if (!take && bytes > limits.bytes_max) break;
      bytes += sizeof(Value) + append_value(row, sqlite3_column_value(stmt, i));
    }

    const bool is_full = table.rows.size() == limits.rows_max || bytes > limits.bytes_max;
    if (is_full && !take) {
      table.truncated = true;
      break;
    }
    if (is_full) {
      DUNLIN_TRY(take(table));
      table.rows.clear();
      bytes = 0;
    }
    table.rows.push_back(std::move(row));
  }
  return code;
}

// ---- noticing changes ----

// Runs a statement that gives one number, such as PRAGMA data_version.
Result<std::int64_t> read_version(storage::Statement& select) {
  DUNLIN_TRY(select.step());
  const std::int64_t version = select.integer(0);
  select.reset();
  return version;
}

// A catalog is out of date when one of these numbers changes. The defaults match no database.
struct CatalogCounts {
  std::int64_t definitions = -1;
  std::int64_t logs = -1;
  std::int64_t anchors = -1;
  std::int64_t redefined = -1;  // storage::note_redefined() raises it, as after a revocation
  std::int64_t schema_version = -1;
  std::int64_t names_hash = -1;  // of the names of all nodes
  bool operator==(const CatalogCounts&) const = default;
};

// The readers of a file share its whole catalog, which is large if there are many streams.
struct NewestCatalog {
  std::mutex mutex;
  CatalogCounts counts;
  Replacements replacements;
  std::unique_ptr<const Catalog> catalog;
};

// Widens `span` by the times of a stream's expired readings, as far as rollups or archives can
// still answer for them.
Result<void> add_expired_times(Snapshot& context, const std::string& stream,
                               std::optional<Reader::Span>& span) {
  ChunkIndex index(context);
  DUNLIN_TRY(index.start({.wanted = {stream}, .timed = true}));
  DUNLIN_ASSIGN(const auto gaps, index.gaps(kAllTimes));
  for (const ChunkIndex::FoundGap& found : gaps) {
    const storage::Gap& gap = found.gap;
    // An expired reading counts at the start of its hour.
    const UtcMicros first = gap.rolled_up ? whole_hours(gap.times).first : gap.times.first;
    const UtcMicros last = gap.times.last;
    const bool is_archived =
        context.archives != nullptr && gap.is_retention() && !is_open_end(first);
    if (!gap.rolled_up && !is_archived) continue;
    if (!span) span = Reader::Span{first, last};
    span->first = std::min(span->first, first);
    span->last = std::max(span->last, last);
  }
  return {};
}

}  // namespace

struct Reader::Impl {
  // A user's statement that is ready to run.
  struct Prepared {
    storage::Statement statement;
    std::vector<std::string> columns = {};  // as the user has written them
    ColumnTypes types = {};
  };

  // Opening, and the clock.
  Result<void> configure(storage::Connection file);
  bool is_limited() const { return !allowed_labels.empty(); }
  void start_clock(const QueryLimits& limits);
  void restart_clock();
  bool expired();

  // All steps of a statement.
  Result<Table> query_in_budget(const std::string& sql, std::span<const Value> parameters,
                                const QueryLimits& limits, const TakeRows& take);
  Result<Table> query(const std::string& sql, std::span<const Value> parameters,
                      const QueryLimits& limits, const TakeRows& take);
  Result<Table> query_in_transaction(const std::string& sql, std::span<const Value> parameters,
                                     const QueryLimits& limits, const TakeRows& take);
  Result<Table> prepare_and_execute(const std::string& sql, std::span<const Value> parameters,
                                    const QueryLimits& limits, const TakeRows& take);

  // Step 1: catch up with tables.db.
  void attach_tables();
  Result<void> update_views();
  Result<std::map<std::string, std::string>> recreate_views();
  Result<void> follow_tables();
  Result<void> read_fleet_tables();
  void set_scope(DeviceScope fresh);
  Result<void> await_corrections(Duration wait);

  // Step 2: begin a transaction with its catalog.
  Result<void> begin_for(const std::string& sql);
  Result<void> begin_current(int kibibytes, const std::string* sql = nullptr);
  void end();
  void invalidate_catalog();
  Result<bool> catalog_is_current();
  Result<CatalogCounts> count();
  Result<void> reload_catalog(const std::string* only_for);
  Result<void> replace_catalog(const std::string* only_for);
  Result<std::unique_ptr<const Catalog>> load_catalog(const CatalogCounts& now,
                                                      const std::string* only_for);
  Result<std::unique_ptr<const Catalog>> load_shared_catalog(const CatalogCounts& now,
                                                             const std::string* only_for);
  Result<void> register_named(const std::string& sql, std::span<const Value> parameters);

  // Step 3: compile.
  Result<Prepared> prepare(std::string sql, std::span<const Value> parameters);
  Result<storage::Statement> compile_noting_reads(const std::string& sql, ReadColumns& reads);
  bool hides_tables(const std::string& sql) const;
  SqlOutline outline_of(const std::string& sql, const RewrittenSql& rewritten = {}) const;
  bool has_stream(const std::string& name) const {
    return catalog->tables().contains("stream_" + name) || computed.formulas().contains(name);
  }
  std::string prefer_streams(std::string sql);
  Result<void> check_names(const SqlOutline& outline);
  Result<void> check_streams(const SqlOutline& outline, bool compiles);
  Result<void> add_word_rewrite(const SqlOutline& outline, Operands& operands,
                                const Prepared& prepared, RewrittenSql& rewritten);
  Result<void> apply_rewrite(const RewrittenSql& rewritten, std::string& sql, Prepared& prepared);
  Result<void> replace_views(const std::map<std::string, std::string>& texts);
  void read_only_the_ends(const std::string& sql, Prepared& prepared);

  // Step 4: run.
  Result<Table> execute(const Prepared& prepared, std::span<const Value> parameters,
                        const QueryLimits& limits, const TakeRows& take);
  Result<void> collect(const Prepared& prepared, const QueryLimits& limits, Table& table,
                       const TakeRows& take);
  void describe_columns(const Prepared& prepared, Table& table);
  Result<int> send_rows(sqlite3_stmt* stmt, int code, const std::vector<std::string>& columns);
  Error cause_of_failure(const QueryLimits& limits);

  // The running statement.
  Access access;
  Instant began{};
  std::chrono::nanoseconds used_before{};  // the thread's processor time at `began`
  std::chrono::nanoseconds time_max{};
  bool timed_out = false;
  bool runs_saved_sql = false;
  std::string zone;        // of the user, or ""
  bool executing = false;  // a user's statement runs, so its time counts
  std::stop_token stop;
  RowSink* sink = nullptr;   // set during stream_rows()
  ColumnTypes column_types;  // they stay until the next statement
  ShownWords shown_words;
  // A sort first runs without skip_word(). Its first word ends that attempt.
  enum class Attempt : std::uint8_t { allowed, running, ruled_out };
  Attempt without_words = Attempt::ruled_out;
  bool must_start_over() const { return without_words == Attempt::running && shown_words.any(); }

  // The catalog, and the state of log.db that it shows.
  std::unique_ptr<const Catalog> catalog;
  std::string catalog_sql;           // the statement for which a partial catalog was loaded
  std::set<std::string> registered;  // the tables of the catalog that SQLite knows
  std::set<std::string> registered_computed;
  CatalogCounts counts;
  std::int64_t data_version = -1;     // when the catalog was last found current
  std::uint64_t catalog_changes = 0;  // likewise; see storage::count_catalog_changes()

  // What we have read from tables.db.
  std::string tables_path;
  ino_t tables_inode = 0;            // of the file that is open; 0 for none
  std::int64_t tables_version = -1;  // its data_version when we read the next four members
  Replacements replacements;
  Metadata metadata;
  DeviceLabels labels;
  ComputedValues computed;
  std::int64_t views_version = -1;           // its schema_version when we created the views
  std::map<std::string, std::string> views;  // the texts by name
  std::set<std::string> weak_names;          // the tables and views that cannot win over a stream

  // A limited reader sees only the devices with one of some labels.
  std::set<std::string> allowed_labels;
  DeviceScope visible;
  // Such a reader has tables.db on this connection, where no statement of a user can reach it.
  storage::Connection tables_apart;

  // Corrections.
  std::shared_ptr<const Corrections> corrections = std::make_shared<Corrections>();
  std::optional<CorrectionWatch> watch;
  Result<void> corrections_known;  // an error keeps the present statement from the readings
  bool originals = false;          // the catalog leaves out the corrections

  Archives archives;
  Snapshot context;

  // Member order matters: the connection must close after the statements below are destroyed, and
  // before the members above, which its virtual tables use.
  storage::Sandbox db;
  int cache_kibibytes = 0;
  std::shared_ptr<NewestCatalog> newest;
  std::shared_ptr<SharedHeadIndex> head_index;
  storage::Statement select_data_version, select_counts, select_names;
  storage::Statement select_tables_version, select_views_version;
  // Caches statements that read only replicated tables, keyed by their SQL. Such statements do not
  // need the catalog of streams.
  std::map<std::string, Prepared> table_queries;
};

// ---- opening, and the clock ----

Result<void> Reader::Impl::configure(storage::Connection file) {
  using storage::Sandbox;
  Sandbox::Rules rules;
  rules.access = [this] { return access.trusted ? Sandbox::Access::own : Sandbox::Access::read; };
  rules.allows = [this](const Sandbox::Action& action) {
    if (is_limited() && !suits_limited_reader(access, action)) return false;
    return note_action(access, action);
  };
  rules.expired = [this] { return executing && (must_start_over() || expired()); };
  for (const AggregateType& type : aggregate_types()) {
    if (type.input == AggregateType::Input::numbers) rules.functions.push_back(type.name);
  }
  rules.functions.insert(rules.functions.end(), {"first", "last", "mean", kSkipWord});
  DUNLIN_ASSIGN(db, Sandbox::enter(std::move(file), std::move(rules)));

  context.db = &db;
  context.metadata = &metadata;
  context.labels = &labels;
  context.computed = &computed;
  context.words = &shown_words;
  context.expired = [this] { return expired(); };
  DUNLIN_TRY(register_device_collation(context));
  DUNLIN_TRY(register_samples(context));
  DUNLIN_TRY(register_series(context));
  DUNLIN_TRY(register_latest(context));
  DUNLIN_TRY(register_device_labels(context));
  DUNLIN_TRY(register_series_functions(context));
  DUNLIN_TRY(register_skip_word(context));
  DUNLIN_TRY(register_time_functions(db));
  DUNLIN_TRY(register_replacements(db, replacements));

  DUNLIN_ASSIGN(select_data_version, db.prepare("PRAGMA data_version"));
  DUNLIN_ASSIGN(select_counts,
                db.prepare("SELECT (SELECT count(*) FROM streams), (SELECT count(*) FROM logs),"
                           " (SELECT count(*) FROM anchors),"
                           " (SELECT value FROM meta WHERE key = 'redefined')"));
  DUNLIN_ASSIGN(select_names, db.prepare("SELECT node || name FROM nodes ORDER BY node"));
  return db.execute("PRAGMA query_only = ON");
}

void Reader::Impl::start_clock(const QueryLimits& limits) {
  context.failure.reset();
  context.cut = false;
  timed_out = false;
  time_max = limits.time_max;
  restart_clock();
}

void Reader::Impl::restart_clock() {
  began = steady_now();
  used_before = thread_processor_time();
}

// Returns whether the query must end.
bool Reader::Impl::expired() {
  // Reading the processor time needs a system call. It cannot exceed the wall time, so we test
  // that first.
  const auto passed = steady_now() - began;
  if (passed < time_max) {
    timed_out = false;
  } else if (passed >= kWaitShare * time_max) {
    timed_out = true;
  } else {
    timed_out = thread_processor_time() - used_before >= time_max;
  }
  return timed_out || stop.stop_requested() || RequestBudget::exhausted() ||
         storage::HeapWatch::interrupts();
}

// ---- all steps of a statement ----

// If the request's budget has ended the statement, returns the budget's error in place of SQLite's.
Result<Table> Reader::Impl::query_in_budget(const std::string& sql,
                                            std::span<const Value> parameters,
                                            const QueryLimits& limits, const TakeRows& take) {
  const RequestBudget::Scope scope;
  const storage::HeapWatch heap;
  DUNLIN_ASSIGN(const std::string zoned, with_default_zone(sql, parameters, zone));
  Result<Table> table = query(without_interval_keywords(zoned), parameters, limits, take);
  if (!table.ok()) DUNLIN_TRY(storage::HeapWatch::outcome());
  DUNLIN_TRY(RequestBudget::outcome());
  return table;
}

Result<Table> Reader::Impl::query(const std::string& sql, std::span<const Value> parameters,
                                  const QueryLimits& limits, const TakeRows& take) {
  // Both calls empty the cache of statements if the schema of the tables has changed.
  attach_tables();
  (void)update_views();  // a query that needs a view will report it as missing
  const auto cached = table_queries.find(sql);
  if (cached != table_queries.end() && !spells_times(parameters)) {
    access.trusted = false;
    Result<Table> table = execute(cached->second, parameters, limits, take);
    access.trusted = true;
    return table;
  }

  // We do not wait for pending corrections yet, because the statement may not need them.
  DUNLIN_TRY(follow_tables());
  corrections_known = await_corrections({});
  DUNLIN_TRY(begin_for(sql));
  Result<Table> table = query_in_transaction(sql, parameters, limits, take);
  context.read_columns.reset();
  end();

  // If the statement needs pending corrections, wait outside of the transaction and start over.
  if (!table.ok() && table.error().reason == kCorrectionsPending) {
    DUNLIN_TRY(await_corrections(std::min<Duration>(limits.time_max, CorrectionWatch::kUsualWait)));
    return query(sql, parameters, limits, take);
  }
  return table;
}

Result<Table> Reader::Impl::query_in_transaction(const std::string& sql,
                                                 std::span<const Value> parameters,
                                                 const QueryLimits& limits, const TakeRows& take) {
  DUNLIN_TRY(register_named(sql, parameters));
  access.trusted = false;
  Result<Table> table = prepare_and_execute(prefer_streams(sql), parameters, limits, take);
  access.trusted = true;
  return table;
}

// Compiles and runs a statement. Caches it if it reads nothing but replicated tables.
Result<Table> Reader::Impl::prepare_and_execute(const std::string& sql,
                                                std::span<const Value> parameters,
                                                const QueryLimits& limits, const TakeRows& take) {
  constexpr std::size_t kCachedMax = 16;
  constexpr int kCachedBytesMax = 16 << 10;  // size limit for one cached statement
  // The authorizer sets this flag, too, while the statement compiles.
  access.beyond_tables = hides_tables(sql) || spells_times(parameters);
  without_words = Attempt::allowed;
  DUNLIN_ASSIGN(Prepared prepared, prepare(sql, parameters));
  Result<Table> table = execute(prepared, parameters, limits, take);
  const bool starts_over = must_start_over();
  without_words = Attempt::ruled_out;
  if (starts_over) {
    DUNLIN_ASSIGN(prepared, prepare(sql, parameters));
    table = execute(prepared, parameters, limits, take);
  }
  if (!table.ok() || access.beyond_tables) return table;

  const int bytes = sqlite3_stmt_status(prepared.statement.raw(), SQLITE_STMTSTATUS_MEMUSED, 0);
  if (bytes <= kCachedBytesMax) {
    if (table_queries.size() == kCachedMax) table_queries.clear();
    table_queries[sql] = std::move(prepared);
  }
  return table;
}

// ---- step 1: catch up with tables.db ----

// Attaches tables.db, or reattaches it if the file was replaced since the last query. If log.db and
// tables.db both have a table of some name, the unqualified name means the one in log.db.
void Reader::Impl::attach_tables() {
  struct stat info{};
  const bool usable =
      ::stat(tables_path.c_str(), &info) == 0 && !storage::tables_are_off(tables_path);
  const ino_t inode = usable ? info.st_ino : 0;
  if (inode == tables_inode) return;

  // Statements and versions of the old file say nothing about the new one.
  table_queries.clear();
  tables_version = -1;
  select_tables_version = {};
  views_version = -1;
  select_views_version = {};

  if (is_limited()) {
    Result<storage::Connection> opened = storage::open_for_reading(tables_path);
    tables_inode = opened.ok() ? inode : 0;
    if (opened.ok()) tables_apart = *std::move(opened);
    // The reader sees no device until it has read the labels of the new file.
    set_scope(DeviceLabels().scope());
    return;
  }

  // At all other times the limit is 0, so no statement can attach a file.
  if (tables_inode != 0) (void)db.execute("DETACH tables");
  sqlite3_limit(db.raw(), SQLITE_LIMIT_ATTACHED, kFilesMax);
  // Ignore a failure here: a query that needs the tables will report them as missing.
  const bool attached = inode != 0 && storage::attach(db, tables_path, "tables").ok();
  tables_inode = attached ? inode : 0;
  sqlite3_limit(db.raw(), SQLITE_LIMIT_ATTACHED, 0);
}

// Creates the shared views anew if the schema of the tables has changed since the last query.
Result<void> Reader::Impl::update_views() {
  if (tables_inode == 0 || is_limited()) return {};
  if (!select_views_version.prepared()) {
    DUNLIN_ASSIGN(select_views_version, db.prepare("PRAGMA tables.schema_version"));
  }
  DUNLIN_ASSIGN(const std::int64_t version, read_version(select_views_version));
  if (version == views_version) return {};

  table_queries.clear();
  // Reading a table makes SQLite load the new schema.
  DUNLIN_TRY(db.execute("SELECT 1 FROM tables.sqlite_schema LIMIT 1"));
  DUNLIN_ASSIGN(const auto names, storage::shared_names(db, "tables"));
  weak_names.clear();
  for (const auto& [name, of_operator] : names) {
    if (!of_operator) weak_names.insert(name);
  }

  // The views are temporary, but `query_only` forbids even those.
  DUNLIN_TRY(db.execute("PRAGMA query_only = OFF"));
  const auto created = recreate_views();
  if (created.ok()) {
    views = *created;
    views_version = version;
  } else {
    (void)storage::drop_views(db);  // the next query tries again, and must find none of them
  }
  return db.execute("PRAGMA query_only = ON");
}

Result<std::map<std::string, std::string>> Reader::Impl::recreate_views() {
  if (!views.empty()) DUNLIN_TRY(storage::drop_views(db));
  return storage::create_views(db, "tables");
}

// A damaged tables.db must not hide the readings, and the next query tries again. But a limited
// reader cannot know then which readings it may show.
Result<void> Reader::Impl::follow_tables() {
  const Result<void> read = read_fleet_tables();
  return is_limited() ? read : Result<void>();
}

// Reads the replacements, labels and metadata if tables.db has changed. Invalidates the catalog if
// a device was replaced or renamed, or has entered or left the scope.
Result<void> Reader::Impl::read_fleet_tables() {
  if (tables_inode == 0) return {};
  storage::Connection& file = is_limited() ? tables_apart : db;
  const std::string schema = is_limited() ? "main" : "tables";
  if (!select_tables_version.prepared()) {
    DUNLIN_ASSIGN(select_tables_version, file.prepare("PRAGMA " + schema + ".data_version"));
  }
  DUNLIN_ASSIGN(const std::int64_t version, read_version(select_tables_version));
  if (version == tables_version) return {};

  DUNLIN_ASSIGN(Replacements new_replacements, Replacements::read(file, schema));
  Result<DeviceLabels> new_labels = DeviceLabels::read(file, schema, new_replacements);
  Result<Metadata> new_metadata = Metadata::read(file, schema);
  const Result<bool> new_formulas = computed.read(file, schema);
  if (new_formulas.value_or(false)) invalidate_catalog();  // that declares their tables anew
  // After a failure the version stays, so the next query tries again.
  if (new_labels.ok() && new_metadata.ok() && new_formulas.ok()) tables_version = version;
  // Old labels might show a device that has lost its label. Old metadata can stay.
  labels = new_labels.ok() ? *std::move(new_labels) : DeviceLabels();
  if (new_metadata.ok()) metadata = *std::move(new_metadata);

  if (is_limited()) {
    labels = labels.only(allowed_labels);
    set_scope(labels.scope());
  }
  if (new_replacements != replacements) {
    replacements = std::move(new_replacements);
    invalidate_catalog();
  }
  return {};
}

void Reader::Impl::set_scope(DeviceScope fresh) {
  if (fresh == visible) return;
  visible = std::move(fresh);
  invalidate_catalog();
}

// Invalidates the catalog if readings were corrected. Returns the errors of CorrectionWatch::get().
Result<void> Reader::Impl::await_corrections(Duration wait) {
  if (originals) return {};
  DUNLIN_ASSIGN(const auto present, watch->get(wait));
  if (present == corrections) return {};
  // Another object may still have the same corrections.
  const auto previous = std::exchange(corrections, present);
  if (*previous != *present) invalidate_catalog();
  return {};
}

// ---- step 2: begin a transaction with its catalog ----

// Begins the transaction of a statement. Keeps a partial catalog if the statement compiles with it.
Result<void> Reader::Impl::begin_for(const std::string& sql) {
  // Only the authorizer can tell whether a partial catalog suffices, so it must see all tables.
  const std::string* const only_for = hides_tables(sql) ? nullptr : &sql;
  DUNLIN_TRY(begin_current(kSqlCacheKibibytes, only_for));
  if (!catalog->is_partial()) return {};

  access = {.trusted = false, .partial = catalog.get()};
  const bool compiles = prepare_one(db, sql).ok();
  access = {};
  if (compiles) return {};
  end();
  return begin_current(kSqlCacheKibibytes);
}

// Begins a read transaction, reloading the catalog until it matches the transaction's snapshot.
// With `sql`, the catalog may be partial.
Result<void> Reader::Impl::begin_current(int kibibytes, const std::string* sql) {
  if (cache_kibibytes != kibibytes) {
    cache_kibibytes = kibibytes;
    DUNLIN_TRY(db.run("PRAGMA cache_size = -" + std::to_string(kibibytes)));
  }
  // Limit the attempts. While many nodes join, each reload may already be out of date when it ends.
  constexpr int kAttempts = 8;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    // The index of the head must be older than the transaction.
    const std::shared_ptr<const HeadIndex> heads = head_index->get();
    DUNLIN_TRY(db.execute("BEGIN"));
    const Result<bool> current = catalog_is_current();
    const bool has_streams = !catalog->is_partial() || (sql != nullptr && *sql == catalog_sql);
    if (current.ok() && *current && has_streams) {
      if (!catalog->has_history()) return {};
      // Without a cache, the scans meet the error themselves if it concerns them.
      const auto cache = ScanCache::open(db, heads);
      if (cache.ok()) context.cache = *cache;
      return {};
    }
    end();
    if (!current.ok()) return current.error();

    // A partial catalog is quick to load, but serves one statement. A second statement gets the
    // whole catalog, which then lasts.
    const bool is_second_statement = *current && !catalog_sql.empty();
    DUNLIN_TRY(reload_catalog(is_second_statement ? nullptr : sql));
  }
  return db.execute("BEGIN");  // this query may miss the newest streams
}

// Ends the transaction, unless a failed statement already did.
void Reader::Impl::end() {
  context.cache.reset();
  computed.forget();
  if (!sqlite3_get_autocommit(db.raw())) (void)db.execute("ROLLBACK");
}

// Makes the next transaction reload the catalog, even if log.db has not changed.
void Reader::Impl::invalidate_catalog() {
  data_version = -1;
  counts = {};
}

// Returns whether the loaded catalog still matches the database. The cheapest tests come first.
Result<bool> Reader::Impl::catalog_is_current() {
  // SQLite changes this number when another connection commits.
  DUNLIN_ASSIGN(const std::int64_t version, read_version(select_data_version));
  if (version == data_version) return true;

  // Most commits add only readings. If the writer counts its other changes, we need not count rows.
  DUNLIN_ASSIGN(const std::uint64_t changes, storage::read_meta_number(db, "catalog"));
  DUNLIN_ASSIGN(const std::uint64_t redefined, storage::read_meta_number(db, "redefined"));
  const bool nothing_added = changes != 0 && changes == catalog_changes;
  // After invalidate_catalog(), this test fails, too.
  const bool nothing_redefined = std::cmp_equal(redefined, counts.redefined);
  if (!nothing_added || !nothing_redefined) {
    DUNLIN_ASSIGN(const CatalogCounts now, count());
    if (now != counts) return false;
  }
  catalog_changes = changes;
  data_version = version;
  return true;
}

Result<CatalogCounts> Reader::Impl::count() {
  DUNLIN_TRY(select_counts.step());
  CatalogCounts now{.definitions = select_counts.integer(0),
                    .logs = select_counts.integer(1),
                    .anchors = select_counts.integer(2),
                    .redefined = select_counts.integer(3)};
  select_counts.reset();
  DUNLIN_ASSIGN(now.schema_version, db.query_integer("PRAGMA main.user_version"));

  // A new name need not change any count, so we hash the names.
  std::size_t hash = 0;
  DUNLIN_FOR_EACH_ROW(select_names) {
    hash = hash * 31 + std::hash<std::string_view>{}(select_names.text(0));
  }
  now.names_hash = static_cast<std::int64_t>(hash);
  return now;
}

// Loads the catalog in a transaction of its own, so that it matches its counts.
Result<void> Reader::Impl::reload_catalog(const std::string* only_for) {
  DUNLIN_TRY(db.execute("BEGIN"));
  const Result<void> done = replace_catalog(only_for);
  end();
  return done;
}

Result<void> Reader::Impl::replace_catalog(const std::string* only_for) {
  DUNLIN_ASSIGN(const CatalogCounts now, count());
  DUNLIN_ASSIGN(std::unique_ptr<const Catalog> fresh, load_catalog(now, only_for));

  // The virtual tables point into the old catalog, so they must go before it does.
  for (const std::string& name : registered) DUNLIN_TRY(register_table(context, name, false));
  registered.clear();
  for (const std::string& name : std::exchange(registered_computed, {}))
    DUNLIN_TRY(register_table(context, name, false));
  catalog = std::move(fresh);
  context.catalog = catalog.get();

  // Of a large catalog, register_named() adds the tables when a statement needs them.
  if (catalog->is_partial() || catalog->tables().size() <= kManyTables) {
    for (const auto& [name, table] : catalog->tables()) {
      registered.insert(name);
      DUNLIN_TRY(register_table(context, name, true));
    }
  }
  for (const auto& [name, formula] : computed.formulas()) {
    if (catalog->is_partial() || catalog->tables().contains("stream_" + name)) continue;
    DUNLIN_TRY(register_table(context, *registered_computed.insert("stream_" + name).first, true));
  }
  counts = now;
  catalog_sql = only_for != nullptr ? *only_for : "";
  return {};
}

Result<std::unique_ptr<const Catalog>> Reader::Impl::load_catalog(const CatalogCounts& now,
                                                                  const std::string* only_for) {
  constexpr std::int64_t kFewDefinitions = 500;
  // The catalog outlives the request, so the node pays for it. The quotas of definitions bound it.
  const RequestBudget::Scope of_the_node(nullptr);
  const std::shared_ptr<const Corrections> applied = originals ? nullptr : corrections;
  if (visible.is_limited()) return Catalog::load(db, replacements, applied, nullptr, visible);
  if (originals || now.definitions <= kFewDefinitions)
    return Catalog::load(db, replacements, applied, only_for);
  return load_shared_catalog(now, only_for);
}

// Takes the catalog that another reader of this file has loaded, or loads it for all of them.
Result<std::unique_ptr<const Catalog>> Reader::Impl::load_shared_catalog(
    const CatalogCounts& now, const std::string* only_for) {
  // We hold the lock while we load, so that the other readers do not load the same catalog.
  const std::lock_guard lock(newest->mutex);
  const bool is_current = newest->catalog != nullptr && newest->counts == now &&
                          newest->replacements == replacements &&
                          newest->catalog->corrections() == *corrections;
  if (is_current) return newest->catalog->share();

  newest->catalog.reset();
  DUNLIN_ASSIGN(std::unique_ptr<const Catalog> fresh,
                Catalog::load(db, replacements, corrections, only_for));
  if (!fresh->is_partial()) {
    newest->counts = now;
    newest->replacements = replacements;
    newest->catalog = fresh->share();
  }
  return {std::move(fresh)};
}

// Gives SQLite the tables of a large catalog that a statement may need. Any word of the statement
// may name one, and a needless table does no harm.
Result<void> Reader::Impl::register_named(const std::string& sql,
                                          std::span<const Value> parameters) {
  if (registered.size() == catalog->tables().size()) return {};
  if (sql.size() > kStatementBytesMax) return {};  // prepare_one() will refuse it

  std::set<std::string> words;
  for (const auto& word : outline_of(sql).words) words.insert(lower(word.text));
  for (const Value& each : parameters) {  // for pragma_table_info(?)
    if (const auto* const text = std::get_if<std::string>(&each)) words.insert(lower(*text));
  }
  for (const std::string& word : words) {
    for (const std::string& name : {word, "stream_" + word}) {
      if (!catalog->tables().contains(name)) continue;
      const bool is_new = registered.insert(name).second;
      if (is_new) DUNLIN_TRY(register_table(context, name, true));
    }
  }
  return {};
}

// ---- step 3: compile ----

// Compiles a user's statement with the conversions that its times and words need. Refuses it if
// SQLite would answer another question than it asks.
Result<Reader::Impl::Prepared> Reader::Impl::prepare(std::string sql,
                                                     std::span<const Value> parameters) {
  ReadColumns reads;
  Result<storage::Statement> statement = compile_noting_reads(sql, reads);
  if (sql.size() > kStatementBytesMax) return statement.error();

  // Check the names before we report an error of SQLite, because they may explain it better.
  const SqlOutline outline = outline_of(sql);
  DUNLIN_TRY(check_names(outline));
  // Errors about names and syntax have a reason. Any of them may be about a stream.
  const bool may_name_streams =
      statement.ok() ? access.beyond_tables : !statement.error().reason.empty();
  if (may_name_streams) DUNLIN_TRY(check_streams(outline, statement.ok()));
  if (!statement.ok()) {
    Error error = statement.error();
    if (const std::string advice = advice_on_spelling(outline);
        !advice.empty() && error.reason != kNoSuchTable)
      error.context += "; " + advice;
    return error;
  }

  // SQLite names a column after its expression, so we take the names before any rewrite.
  Prepared prepared{*std::move(statement)};
  for (int i = 0; i < sqlite3_column_count(prepared.statement.raw()); ++i)
    prepared.columns.emplace_back(sqlite3_column_name(prepared.statement.raw(), i));

  const FindColumn find = column_finder(context, reads, constant_texts(outline, parameters));
  Operands operands(outline, parameters, find);
  const auto is_device = [this](const std::string& name) {
    return !catalog->logs_of_device(catalog->present_name(name)).empty();
  };
  DUNLIN_TRY(check_device_names(outline, operands, is_device, &context.read_set, runs_saved_sql));
  DUNLIN_ASSIGN(RewrittenSql rewritten,
                rewrite_times(outline, operands, &context.read_set, runs_saved_sql, zone));
  prepared.types = result_types(outline, operands, prepared.columns);
  if (rewritten.has_times) access.beyond_tables = true;  // keeps the statement out of the cache
  if (rewritten.statement.empty() && rewritten.views.empty()) {
    DUNLIN_TRY(add_word_rewrite(outline, operands, prepared, rewritten));
  } else {
    // A sort key is repeated with its conversions, so the words come second.
    const SqlOutline converted = outline_of(sql, rewritten);
    Operands of_converted(converted, parameters, find);
    DUNLIN_TRY(add_word_rewrite(converted, of_converted, prepared, rewritten));
  }
  DUNLIN_TRY(apply_rewrite(rewritten, sql, prepared));

  read_only_the_ends(sql, prepared);
  // This check comes last, because it must see the program that will run.
  if (is_limited()) DUNLIN_TRY(check_only_readings(db, prepared.statement));
  return prepared;
}

// Compiles a statement, and tells `reads` and the scans which columns it reads.
Result<storage::Statement> Reader::Impl::compile_noting_reads(const std::string& sql,
                                                              ReadColumns& reads) {
  access.reads = &reads;
  Result<storage::Statement> statement = prepare_one(db, sql);
  access.reads = nullptr;
  // The scans may rely on the list only if it is complete.
  if (!hides_tables(sql)) {
    context.read_columns.emplace();
    for (const auto& [schema, table, column] : reads) context.read_columns->insert(column);
  }
  return statement;
}

// Returns whether the authorizer may miss a table of a statement. SQLite may not report one that is
// joined with USING or NATURAL, also in a view. A wrong `true` only turns shortcuts off.
bool Reader::Impl::hides_tables(const std::string& sql) const {
  const std::string text = lower(sql);
  const auto mentions = [&](const std::string& word) { return text.find(word) != text.npos; };
  if (mentions("using") || mentions("natural")) return true;
  for (const auto& [name, definition] : views) {
    if (mentions(name)) return true;
  }
  return false;
}

// Takes the texts of `rewritten` in place of the original ones.
SqlOutline Reader::Impl::outline_of(const std::string& sql, const RewrittenSql& rewritten) const {
  const std::string& text = rewritten.statement.empty() ? sql : rewritten.statement;
  return outline_with_views(text, [&](const std::string& name) -> const std::string* {
    if (const auto changed = rewritten.views.find(name); changed != rewritten.views.end())
      return &changed->second;
    const auto view = views.find(name);
    return view == views.end() ? nullptr : &view->second;
  });
}

// Puts `main.` before each stream that a table or view with a weak name would hide. Otherwise a
// node without the operator's rights could change what the name of a stream means.
std::string Reader::Impl::prefer_streams(std::string sql) {
  if (weak_names.empty() || sql.size() > kStatementBytesMax) return sql;
  const SqlOutline outline(sql);
  // Going backwards keeps the offsets of the earlier words valid.
  for (auto at = outline.tables.rbegin(); at != outline.tables.rend(); ++at) {
    const storage::Word& word = outline.words[*at];
    if (!weak_names.contains(word.text)) continue;
    const bool has_schema = outline.is(*at - 1, ".");
    if (has_schema || outline.subqueries.contains(word.text)) continue;
    if (has_stream(word.text)) sql.insert(word.begin, " main.");
  }
  return sql;
}

// Refuses a weak name that hides a stream where prefer_streams() cannot reach it, as in a view.
Result<void> Reader::Impl::check_names(const SqlOutline& outline) {
  for (const std::size_t at : outline.tables) {
    const std::string& name = outline.words[at].text;
    if (!weak_names.contains(name) || outline.is(at - 1, ".")) continue;
    access.beyond_tables = true;  // the stream may still come, so do not cache the statement
    if (!has_stream(name)) continue;
    const char* const schema = views.contains(name) ? "temp." : "tables.";
    return {Errc::invalid_argument, "both a stream and a shared table or view have the name " +
                                        name + "; write stream_" + name + " or " + schema + name};
  }
  return {};
}

// Refuses a statement that needs pending corrections, or that spells a stream ambiguously.
Result<void> Reader::Impl::check_streams(const SqlOutline& outline, bool compiles) {
  // A correction may also be the rename that the statement needs to compile.
  if (!corrections_known.ok() && (!compiles || needs_corrections(outline, *catalog, computed)))
    return corrections_known.error();

  const auto is_ordinary = [this](const std::string& table) {
    // Without a column, this call only tests whether the table exists. It fails for views.
    const int code = sqlite3_table_column_metadata(db.raw(), nullptr, table.c_str(), nullptr,
                                                   nullptr, nullptr, nullptr, nullptr, nullptr);
    return code == SQLITE_OK || table == "nodes";
  };
  return check_case(outline, *catalog, is_ordinary);
}

// Chooses the words that the tables show, and adds the changes for them to `rewritten`.
Result<void> Reader::Impl::add_word_rewrite(const SqlOutline& outline, Operands& operands,
                                            const Prepared& prepared, RewrittenSql& rewritten) {
  shown_words.start({});
  if (!access.beyond_tables) return {};
  DUNLIN_ASSIGN(RewrittenWords words, rewrite_words(outline, operands, prepared.columns));
  // Unknown operands may lack their skip_word().
  if (operands.too_deep()) return {Errc::invalid_argument, "the statement is nested too deeply"};
  shown_words.start(std::move(words.shown));
  if (words.sorts_first && without_words == Attempt::allowed) {
    without_words = Attempt::running;
    return {};
  }
  if (!words.sql.statement.empty()) rewritten.statement = std::move(words.sql.statement);
  for (auto& [name, text] : words.sql.views) rewritten.views[name] = std::move(text);
  return {};
}

// Compiles a statement again if a rewrite has changed it or one of its views. Updates `sql`.
Result<void> Reader::Impl::apply_rewrite(const RewrittenSql& rewritten, std::string& sql,
                                         Prepared& prepared) {
  if (rewritten.statement.empty() && rewritten.views.empty()) return {};
  if (!rewritten.views.empty()) DUNLIN_TRY(replace_views(rewritten.views));
  if (!rewritten.statement.empty()) sql = rewritten.statement;
  Result<storage::Statement> statement = db.compile(sql);
  if (!statement.ok()) return db.blame(statement.error());
  prepared.statement = *std::move(statement);
  return {};
}

// Replaces shared views until the transaction ends. Its rollback brings the old ones back.
Result<void> Reader::Impl::replace_views(const std::map<std::string, std::string>& texts) {
  // No error may return early, because the user's statement must not inherit these rights.
  access.trusted = true;
  Result<void> done = db.execute("PRAGMA query_only = OFF");
  for (const auto& [name, text] : texts) {
    if (done.ok()) done = db.run("DROP VIEW temp." + double_quoted(name));
    if (done.ok()) done = db.run("CREATE TEMP VIEW " + double_quoted(name) + text);
  }
  const Result<void> locked = db.execute("PRAGMA query_only = ON");
  access.trusted = false;
  return done.ok() ? locked : done;
}

// Lets SELECT min(time), max(time) read two readings in place of all. Both forms give the same
// answer, so the first one stays if the faster one does not compile.
void Reader::Impl::read_only_the_ends(const std::string& sql, Prepared& prepared) {
  const auto has_readings = [this](const std::string& table) {
    if (table == "samples") return true;
    return catalog->tables().contains(table) || catalog->tables().contains("stream_" + table);
  };
  const std::optional<std::string> faster = from_both_ends(sql, has_readings);
  if (!faster) return;
  Result<storage::Statement> statement = prepare_one(db, *faster);
  if (statement.ok()) prepared.statement = *std::move(statement);
}

// ---- step 4: run ----

Result<Table> Reader::Impl::execute(const Prepared& prepared, std::span<const Value> parameters,
                                    const QueryLimits& limits, const TakeRows& take) {
  Table table;
  sqlite3_stmt* const stmt = prepared.statement.raw();
  DUNLIN_TRY(bind(db.raw(), stmt, parameters));
  start_clock(limits);
  executing = true;
  const Result<void> collected = collect(prepared, limits, table, take);
  sqlite3_reset(stmt);  // a cached statement that has not run to its end would keep its snapshot
  executing = false;
  if (!collected.ok()) return collected.error();
  return table;
}

// Runs a statement, and passes its rows to the sink if there is one, or else to `table`.
Result<void> Reader::Impl::collect(const Prepared& prepared, const QueryLimits& limits,
                                   Table& table, const TakeRows& take) {
  sqlite3_stmt* const stmt = prepared.statement.raw();
  // SQLite may recompile the statement in its first step, which can add result columns.
  int code = sqlite3_step(stmt);
  if (must_start_over()) return {};
  describe_columns(prepared, table);
  if (sink != nullptr) {
    DUNLIN_ASSIGN(code, send_rows(stmt, code, table.columns));
  } else {
    DUNLIN_ASSIGN(code, copy_rows(stmt, code, limits, table, take));
  }
  if (code == SQLITE_DONE || table.truncated) return {};
  return cause_of_failure(limits);
}

// Sets the names and types of the result's columns.
void Reader::Impl::describe_columns(const Prepared& prepared, Table& table) {
  sqlite3_stmt* const stmt = prepared.statement.raw();
  const int columns = sqlite3_column_count(stmt);
  if (columns == std::ssize(prepared.columns)) {
    table.columns = prepared.columns;
    column_types = prepared.types;
    return;
  }
  // A table has changed since we prepared the statement, so our names and types no longer fit.
  for (int i = 0; i < columns; ++i) table.columns.emplace_back(sqlite3_column_name(stmt, i));
  column_types = ColumnTypes(table.columns.size());
}

// Works like copy_rows(), but passes the rows to the sink without copying them.
Result<int> Reader::Impl::send_rows(sqlite3_stmt* stmt, int code,
                                    const std::vector<std::string>& columns) {
  sink->describe(column_types);
  sink->begin(columns);
  std::vector<ValueView> cells(columns.size());
  for (; code == SQLITE_ROW; code = sqlite3_step(stmt)) {
    for (std::size_t i = 0; i < cells.size(); ++i)
      cells[i] = view_of_cell(sqlite3_column_value(stmt, static_cast<int>(i)));
    DUNLIN_ASSIGN(const bool delivered, sink->add(cells));
    if (delivered) restart_clock();  // the time limit holds for each part
  }
  return code;
}

// Returns why a statement has failed. SQLite knows only that we have interrupted it, or that a
// virtual table has failed, so our own reasons come first.
Error Reader::Impl::cause_of_failure(const QueryLimits& limits) {
  if (stop.stop_requested()) return {Errc::closed, "the program is stopping"};
  if (timed_out) {
    return {Errc::timeout,
            "the query took more than " + std::to_string(limits.time_max.count()) + " ms"};
  }
  if (context.failure) return *context.failure;
  return statement_error(db.raw());
}

// ---- Reader ----

Reader::Reader(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Reader::Reader(Reader&&) noexcept = default;
Reader& Reader::operator=(Reader&&) noexcept = default;
Reader::~Reader() = default;

Result<Reader> Reader::open(const std::string& path, const std::string& tables,
                            std::set<std::string> labels) {
  auto impl = std::make_unique<Impl>();
  DUNLIN_ASSIGN(storage::Connection file, storage::open_log_file(path));
  impl->newest = shared_for_file<NewestCatalog>(path);
  impl->head_index = shared_for_file<SharedHeadIndex>(path);
  impl->watch.emplace(path, tables);
  impl->allowed_labels = std::move(labels);
  // A limited reader sees no device until it has read the labels.
  if (impl->is_limited()) impl->visible = DeviceLabels().scope();
  impl->tables_path =
      tables.empty() ? std::filesystem::path(path).replace_filename(kTablesFile).string() : tables;
  DUNLIN_TRY(impl->configure(std::move(file)));

  // An empty statement names no stream, so a large catalog waits for the first query.
  const std::string no_statement;
  DUNLIN_TRY(impl->reload_catalog(&no_statement));
  return Reader(std::move(impl));
}

Result<Table> Reader::query(const std::string& sql, std::span<const Value> parameters,
                            const QueryLimits& limits) {
  Result<Table> table = impl_->query_in_budget(sql, parameters, limits, {});
  if (!table.ok()) return table;
  table->warnings = read_set().warnings();
  for (const ColumnType& type : column_types()) table->types.push_back(type.name);
  return table;
}

Result<void> Reader::export_rows(const std::string& sql, std::chrono::milliseconds time_max,
                                 const TakeRows& take, std::span<const Value> parameters) {
  const QueryLimits part{.rows_max = 1'000, .bytes_max = 1 << 20, .time_max = time_max};
  DUNLIN_ASSIGN(const Table last, impl_->query_in_budget(sql, parameters, part, take));
  return take(last);
}

Result<void> Reader::stream_rows(const std::string& sql, std::span<const Value> parameters,
                                 RowSink& sink, std::chrono::milliseconds time_max) {
  impl_->sink = &sink;
  const Result<Table> done = impl_->query_in_budget(sql, parameters, {.time_max = time_max}, {});
  impl_->sink = nullptr;
  return done.ok() ? Result<void>() : done.error();
}

Result<std::optional<Reader::Span>> Reader::span_of(const std::string& stream) {
  std::set<std::string> streams{stream};
  DUNLIN_TRY(scan(QueryLimits().time_max, [&](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(const ComputedValue* const computed, ComputedValues::find(context, stream));
    if (computed != nullptr) streams = computed->reads;
    // The summaries of withheld readings are a stream of their own.
    for (const std::string& each : std::set(streams)) {
      if (context.catalog->streams().contains(summary_stream_of(each)))
        streams.insert(summary_stream_of(each));
    }
    return {};
  }));
  std::optional<Span> all;
  for (const std::string& each : streams) {
    DUNLIN_ASSIGN(const std::optional<Span> one, span_of_one(each));
    if (one && all) all = {std::min(all->first, one->first), std::max(all->last, one->last)};
    if (!all) all = one;
  }
  return all;
}

Result<std::optional<Reader::Span>> Reader::span_of_one(const std::string& stream) {
  // This query is ours, so it must not add warnings to the caller's answer.
  const ReadSet asked = read_set();
  const Value parameters[] = {stream};
  DUNLIN_ASSIGN(const Table readings,
                query("SELECT min(time), max(time) FROM samples WHERE stream = ?", parameters));
  read_set() = asked;

  // Without readings, both times are NULL.
  std::optional<Span> span;
  const std::vector<Value>& times = readings.rows[0];
  if (const auto* first = std::get_if<std::int64_t>(&times[0]))
    span = {*first, std::get<std::int64_t>(times[1])};
  const auto widen = [&](Snapshot& context) { return add_expired_times(context, stream, span); };
  DUNLIN_TRY(scan(QueryLimits().time_max, widen));
  return span;
}

Result<Table> Reader::series(const SeriesRequest& request, const QueryLimits& limits) {
  Table table;
  DUNLIN_TRY(scan(limits.time_max, [&](Snapshot& context) -> Result<void> {
    DUNLIN_ASSIGN(table, series_table(context, request, limits.rows_max));
    return {};
  }));
  return table;
}

Result<void> Reader::scan(std::chrono::milliseconds time_max,
                          const std::function<Result<void>(Snapshot&)>& read) {
  // Unlike SQL, a scan is always about readings, so it waits for pending corrections at once.
  DUNLIN_TRY(impl_->await_corrections(std::min<Duration>(time_max, CorrectionWatch::kUsualWait)));
  impl_->attach_tables();
  DUNLIN_TRY(impl_->follow_tables());
  DUNLIN_TRY(impl_->begin_current(kScanCacheKibibytes));
  impl_->start_clock({.time_max = time_max});
  const Result<void> done = read(impl_->context);
  impl_->end();
  // Cursors report every interruption as a timeout, so these two causes come first.
  DUNLIN_TRY(RequestBudget::outcome());
  if (impl_->stop.stop_requested()) return {Errc::closed, "the program is stopping"};
  return done;
}

void Reader::restart_clock() {
  impl_->restart_clock();
}

void Reader::use_archives(Archives archives) {
  if (impl_->is_limited()) return;
  for (Archive& each : archives) {
    // Moving the start of the query keeps the wait for an archive out of its time.
    each.ask = [ask = each.ask, impl = impl_.get()](const Archive::Question& question) {
      const Instant asked = steady_now();
      Archive::Answer answer = ask(question);
      impl->began += steady_now() - asked;
      return answer;
    };
  }
  impl_->archives = std::move(archives);
  (void)show_originals(impl_->originals);  // this call decides whether queries ask them
}

Result<void> Reader::show_originals(bool shown) {
  if (shown && impl_->is_limited())
    return {Errc::untrusted,
            "you are limited to some devices, so you can read only corrected readings"};
  // Archives have only corrected readings.
  const bool asks_archives = !shown && !impl_->archives.empty();
  impl_->context.archives = asks_archives ? &impl_->archives : nullptr;
  // Without corrections, both catalogs are the same.
  if (shown != impl_->originals && !impl_->corrections->empty()) impl_->invalidate_catalog();
  impl_->originals = shown;
  return {};
}

void Reader::run_saved_sql(bool saved) {
  impl_->runs_saved_sql = saved;
}

void Reader::use_zone(std::string zone) {
  impl_->zone = std::move(zone);
}

void Reader::limit_series(std::size_t series_max) {
  impl_->context.series_max = series_max;
}

bool Reader::has_cut_series() const {
  return impl_->context.cut;
}

void Reader::stop_at(std::stop_token stop) {
  impl_->stop = std::move(stop);
}

const ColumnTypes& Reader::column_types() const {
  return impl_->column_types;
}

ReadSet& Reader::read_set() {
  return impl_->context.read_set;
}

const Catalog& Reader::catalog() const {
  return *impl_->catalog;
}

std::uint64_t Reader::segments_decoded() const {
  return impl_->context.segments_decoded;
}

}  // namespace dunlin::query
