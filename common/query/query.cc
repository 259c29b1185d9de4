#include "common/query/query.h"

#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <map>
#include <mutex>
#include <nlohmann/json.hpp>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/request_budget.h"
#include "common/base/text.h"
#include "common/base/wall_clock.h"
#include "common/core/log/summary_stream.h"
#include "common/query/sql/case_check.h"
#include "common/query/sql/column_types.h"
#include "common/query/sql/labels_table.h"
#include "common/query/sql/latest_table.h"
#include "common/query/sql/samples_table.h"
#include "common/query/sql/series_functions.h"
#include "common/query/sql/series_table.h"
#include "common/query/sql/statement.h"
#include "common/query/sql/table_function.h"
#include "common/query/sql/time_rewrite.h"
#include "common/series/scan/scan_cache.h"
#include "common/series/shared_for_file.h"
#include "common/series/time_functions.h"
#include "common/storage/log_file.h"
#include "common/storage/meta.h"
#include "common/storage/sandbox.h"
#include "common/storage/views.h"

namespace dunlin::query {

namespace {

// The size of the page cache also says how much memory a sort may use before it spills to a
// temporary file. A scan without SQL sorts nothing, and reads most pages only once.
constexpr int kSqlCacheKibibytes = 8000, kScanCacheKibibytes = 512;
constexpr std::size_t kStatementBytesMax = 16 * 1024;
// SQLite needs quadratic time to learn tables. Of more than these, it gets only the needed ones.
constexpr std::size_t kManyTables = 500;

// Limits SQLite's heap for the whole process, where no RequestBudget counts it, as in the library.
// The budgets of a daemon come on top, so its requests cannot take this memory from its writes.
constexpr std::int64_t kMemoryMax = 256 * 1024 * 1024;
constexpr int kWaitShare = 2;  // wall time may be this multiple of the CPU time limit
constexpr int kFilesMax = 10;  // SQLite attaches at most this many files

struct Access {
  // False while a user's statement is prepared or runs. The authorizer stays installed and reads
  // this flag, because replacing an authorizer would expire our own prepared statements.
  bool trusted = true;
  bool beyond_tables = false;  // the statement reads more than the replicated tables
  // If this is set, a statement may read only the tables of its streams.
  const Catalog* partial = nullptr;
  ReadColumns* reads = nullptr;  // if this is set, it collects them
};

// Returns whether an action needs no more than a partial catalog. Functions such as value_at() look
// up streams themselves, and some pragmas list them.
bool suffices(const Catalog& partial, int action, const char* first, const char* second) {
  if (action == SQLITE_FUNCTION)
    return sqlite3_strnicmp(second, "present_", 8) != 0 && sqlite3_stricmp(second, "value_at") != 0;
  if (action != SQLITE_READ) return action != SQLITE_PRAGMA;
  const std::string table = lower(first);
  if (table == "sqlite_master") return true;  // SQLite reads it when a virtual table is declared
  return partial.tables().contains(table) ||
         (partial.tables().contains("stream_" + table) && !storage::is_built_in_table(table));
}

// Notes what a user's statement reads. Returns false if the catalog does not suffice for that.
bool note_action(Access& access, const storage::Sandbox::Action& asked) {
  const auto& [action, first, second, schema, refusal] = asked;
  if (access.partial != nullptr && !suffices(*access.partial, action, first, second)) return false;
  if (action == SQLITE_PRAGMA || (action == SQLITE_READ && sqlite3_stricmp(schema, "tables") != 0))
    access.beyond_tables = true;
  if (action == SQLITE_FUNCTION &&
      (sqlite3_strnicmp(second, "present_", 8) == 0 || sqlite3_stricmp(second, "value_at") == 0))
    access.beyond_tables = true;
  if (action == SQLITE_READ && access.reads != nullptr && schema != nullptr && second != nullptr)
    access.reads->insert({schema, first, second});
  return true;
}

// Returns the last SQLite error, mapping failures caused by the user's SQL to `invalid_argument`.
Error statement_error(sqlite3* db) {
  Error error = storage::sqlite_error(db, "SQL");
  const int code = sqlite3_errcode(db);
  if (code == SQLITE_READONLY || code == SQLITE_TOOBIG || code == SQLITE_CONSTRAINT ||
      code == SQLITE_NOMEM) {
    error.code = Errc::invalid_argument;
  }
  // SQLite gives all the following errors one code, so only its own words tell them apart.
  const std::string_view said = sqlite3_errmsg(db);
  error.context = said;
  if (constexpr std::string_view kNoTable = "no such table: "; said.starts_with(kNoTable)) {
    error.reason = kNoSuchTable;
    error.payload = nlohmann::json{{"name", said.substr(kNoTable.size())}}.dump(
        -1, ' ', false, nlohmann::json::error_handler_t::replace);
  }
  if (said.starts_with("no such column")) error.reason = kNoSuchColumn;
  if (said.ends_with("syntax error")) error.reason = kSyntaxError;
  return error;
}

// Returns whether a limited reader may do this.
bool suits_limited_reader(const Access& access, const storage::Sandbox::Action& action) {
  if (action.code == SQLITE_PRAGMA) return false;
  if (access.reads == nullptr) return true;  // the user's statement has compiled, so this is ours
  // The functions present_*() know all devices, and the rowid of a reading counts all readings.
  // SQLite itself reads sqlite_master when a virtual table is declared.
  if (action.code == SQLITE_FUNCTION) return sqlite3_strnicmp(action.second, "present_", 8) != 0;
  return action.code != SQLITE_READ || sqlite3_stricmp(action.second, "rowid") != 0 ||
         sqlite3_stricmp(action.first, "sqlite_master") == 0;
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
    if (program->text(1) == "OpenRead" || program->text(1) == "ReopenIdx") return refused;
  }
  return {};
}

Result<storage::Statement> prepare_one(storage::Sandbox& db, const std::string& sql) {
  if (sql.size() > kStatementBytesMax)
    return {Errc::invalid_argument, "the SQL is longer than 16 KiB"};
  if (sql.find('\0') != std::string::npos)
    return {Errc::invalid_argument, "the SQL has a zero byte"};
  Result<storage::Statement> statement = db.compile(sql);
  if (!statement.ok())
    return sqlite3_errcode(db.raw()) == SQLITE_OK ? statement.error() : statement_error(db.raw());
  if (sqlite3_stmt_readonly(statement->raw()) == 0)
    return {Errc::invalid_argument, "only statements that read are allowed"};
  return statement;
}

// Returns whether a statement may read readings or the names of streams. No correction touches the
// reports, so devices can be managed without them.
bool needs_corrections(const SqlOutline& outline, const Catalog& catalog) {
  static const std::set<std::string_view> kReaders = {"samples", "series",   "latest",
                                                      "gaps",    "value_at", "present_stream"};
  return std::ranges::any_of(outline.words, [&](const storage::Word& word) {
    return kReaders.contains(word.text) || catalog.tables().contains("stream_" + word.text) ||
           (catalog.tables().contains(word.text) && word.text != "stream_@reports");
  });
}

bool spells_times(std::span<const Value> parameters) {
  return std::ranges::any_of(parameters, [](const Value& each) {
    return std::holds_alternative<std::string>(each) && spells_time(std::get<std::string>(each));
  });
}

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

ValueView view_of_cell(sqlite3_value* value) {
  const int type = sqlite3_value_type(value);
  if (type == SQLITE_INTEGER) return std::int64_t{sqlite3_value_int64(value)};
  if (type == SQLITE_FLOAT) return sqlite3_value_double(value);
  if (type == SQLITE_NULL) return {};
  const auto* data = static_cast<const std::uint8_t*>(sqlite3_value_blob(value));
  const ByteView bytes(data,
                       data == nullptr ? 0 : static_cast<std::size_t>(sqlite3_value_bytes(value)));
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

}  // namespace

struct Reader::Impl {
  Access access;
  Instant began{};  // when the current statement began
  std::chrono::nanoseconds used_before{}, time_max{};
  bool timed_out = false;
  bool executing = false;  // a user's statement runs, so its time counts
  std::stop_token stop;
  RowSink* sink = nullptr;  // set during stream_rows()
  std::unique_ptr<const Catalog> catalog;
  std::string tables_path;
  ino_t tables_file = 0;  // inode of the attached tables.db
  Replacements replacements;
  Metadata metadata;
  DeviceLabels labels;
  std::set<std::string> limit;  // the labels of a limited reader
  DeviceScope visible;          // the devices that have them
  // A limited reader has tables.db on this connection, where no statement of a user can reach it.
  storage::Connection tables_apart;
  std::shared_ptr<const Corrections> corrections = std::make_shared<Corrections>();
  std::optional<CorrectionWatch> watch;
  Result<void> corrections_known;    // an error keeps the present statement from the readings
  bool originals = false;            // the catalog leaves out the corrections
  std::int64_t tables_version = -1;  // the data_version of tables.db when we read the replacements
  Archives archives;
  Snapshot context;
  // Member order matters: the connection must close after the statements below are destroyed, and
  // before the members above, which its virtual tables use.
  storage::Sandbox db;
  std::int64_t data_version = -1;
  // We compare these numbers to find out whether the cached list of streams is out of date. They
  // count stream definitions, logs, anchors, and revocations or rollbacks. The last two are the
  // version of the schema and a hash of node names.
  using Counts = std::array<std::int64_t, 6>;
  Counts counts{-1};
  std::uint64_t catalog_changes = 0;  // see storage::count_catalog_changes()
  // The readers of a file share its whole catalog, which is large if there are many streams.
  struct Newest {
    std::mutex mutex;
    Counts counts{-1};
    Replacements replacements;
    std::unique_ptr<const Catalog> catalog;
  };
  std::shared_ptr<Newest> newest;
  std::shared_ptr<SharedHeadIndex> head_index;
  std::set<std::string> registered;  // the tables of the catalog that SQLite knows
  storage::Statement select_data_version, select_counts, select_names, select_tables_version;
  struct Prepared {
    storage::Statement statement;
    std::vector<std::string> columns = {};  // as the user has written them
    ColumnTypes types = {};
  };
  ColumnTypes column_types;  // of the running or last statement
  // Caches statements that read only replicated tables, keyed by their SQL. Such statements do not
  // need the catalog of streams.
  std::map<std::string, Prepared> table_queries;

  std::map<std::string, std::string> views;  // the texts by name
  std::set<std::string> weak_names;          // the tables and views that cannot win over a stream
  std::int64_t views_version = -1;  // the schema_version of tables.db when we created the views
  storage::Statement select_views_version;

  Result<void> update_views();
  std::string prefer_streams(std::string sql);
  Result<void> check_names(const SqlOutline& outline);
  bool hides_tables(const std::string& sql) const;
  SqlOutline outline_of(const std::string& sql) const;
  Result<void> replace_views(const std::map<std::string, std::string>& texts);
  Result<Prepared> prepare(std::string sql, std::span<const Value> parameters);
  void start_clock(const QueryLimits& limits);
  bool expired();
  Result<Table> query_in_budget(const std::string& sql, std::span<const Value> parameters,
                                const QueryLimits& limits, const TakeRows& take);
  Result<void> configure(storage::Connection file);
  void attach_tables();
  Result<void> read_replacements();
  Result<void> follow_tables();
  void set_scope(DeviceScope fresh);
  Result<void> await_corrections(Duration wait);
  Result<Counts> count();
  Result<bool> catalog_is_current();
  Result<std::unique_ptr<const Catalog>> load_catalog(const Counts& now,
                                                      const std::string* only_for);
  Result<void> register_named(const std::string& sql, std::span<const Value> parameters);
  Result<void> reload_catalog(const std::string* only_for);
  Result<void> begin_current(int kibibytes, const std::string* sql = nullptr);
  Result<void> begin_for(const std::string& sql);
  std::string catalog_sql;  // the statement for which a partial catalog was loaded
  int cache_kibibytes = 0;
  void end();
  Result<void> collect(const Prepared& prepared, const QueryLimits& limits, Table& table,
                       const TakeRows& take);
  Result<Table> execute(const Prepared& prepared, std::span<const Value> parameters,
                        const QueryLimits& limits, const TakeRows& take);
  Result<Table> run(const std::string& sql, std::span<const Value> parameters,
                    const QueryLimits& limits, const TakeRows& take);
  Result<Table> query(const std::string& sql, std::span<const Value> parameters,
                      const QueryLimits& limits, const TakeRows& take);
};

// Returns whether the query must end. Tests wall time first, since CPU time needs a syscall.
bool Reader::Impl::expired() {
  const auto passed = steady_now() - began;
  timed_out = passed >= time_max && (passed >= kWaitShare * time_max ||
                                     thread_processor_time() - used_before >= time_max);
  return timed_out || stop.stop_requested() || RequestBudget::exhausted();
}

Result<void> Reader::Impl::configure(storage::Connection file) {
  using storage::Sandbox;
  Sandbox::Rules rules{
      .access = [this] { return access.trusted ? Sandbox::Access::own : Sandbox::Access::read; },
      .allows =
          [this](const Sandbox::Action& action) {
            return (limit.empty() || suits_limited_reader(access, action)) &&
                   note_action(access, action);
          },
      .expired = [this] { return executing && expired(); }};
  for (const AggregateType& type : aggregate_types()) {
    if (type.input == AggregateType::Input::numbers) rules.functions.push_back(type.name);
  }
  DUNLIN_ASSIGN(db, Sandbox::enter(std::move(file), std::move(rules)));
  context.db = &db;
  context.metadata = &metadata;
  context.labels = &labels;
  context.expired = [this] { return expired(); };
  DUNLIN_TRY(register_device_collation(context));
  DUNLIN_TRY(register_samples(context));
  DUNLIN_TRY(register_series(context));
  DUNLIN_TRY(register_latest(context));
  DUNLIN_TRY(register_device_labels(context));
  DUNLIN_TRY(register_series_functions(context));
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

// Attaches tables.db, or reattaches it if the file was replaced since the last query. If log.db and
// tables.db both have a table of some name, the unqualified name means the one in log.db.
void Reader::Impl::attach_tables() {
  const std::string& file = tables_path;
  struct stat info {};
  const ino_t now = ::stat(file.c_str(), &info) == 0 ? info.st_ino : 0;
  if (now == tables_file) return;
  table_queries.clear();
  tables_version = -1;
  select_tables_version = {};
  views_version = -1;
  select_views_version = {};
  if (!limit.empty()) {
    Result<storage::Connection> opened = storage::open_for_reading(file);
    tables_file = opened.ok() ? now : 0;
    if (opened.ok()) tables_apart = *std::move(opened);
    return set_scope(DeviceLabels().scope());
  }
  if (tables_file != 0) (void)db.execute("DETACH tables");
  sqlite3_limit(db.raw(), SQLITE_LIMIT_ATTACHED, kFilesMax);
  // Ignore a failure here: a query that needs the tables will report them as missing.
  tables_file = now != 0 && storage::attach(db, file, "tables").ok() ? now : 0;
  sqlite3_limit(db.raw(), SQLITE_LIMIT_ATTACHED, 0);
}

// Creates the shared views anew if the schema of the tables has changed since the last query.
Result<void> Reader::Impl::update_views() {
  if (tables_file == 0 || !limit.empty()) return {};
  if (!select_views_version.prepared()) {
    DUNLIN_ASSIGN(select_views_version, db.prepare("PRAGMA tables.schema_version"));
  }
  DUNLIN_TRY(select_views_version.step());
  const std::int64_t version = select_views_version.integer(0);
  select_views_version.reset();
  if (version == views_version) return {};
  table_queries.clear();
  // Reading a table makes SQLite load the new schema.
  DUNLIN_TRY(db.execute("SELECT 1 FROM tables.sqlite_schema LIMIT 1"));
  DUNLIN_ASSIGN(const auto names, storage::shared_names(db, "tables"));
  weak_names.clear();
  for (const auto& [name, of_operator] : names) {
    if (!of_operator) weak_names.insert(name);
  }
  DUNLIN_TRY(db.execute("PRAGMA query_only = OFF"));
  const Result<void> dropped = views.empty() ? Result<void>() : storage::drop_views(db);
  const auto created = dropped.ok() ? storage::create_views(db, "tables") : dropped.error();
  if (created.ok()) views = *created;
  if (created.ok()) views_version = version;
  if (!created.ok()) (void)storage::drop_views(db);
  return db.execute("PRAGMA query_only = ON");
}

// SQLite's authorizer may not report a table that is joined with USING or NATURAL, also in a view.
bool Reader::Impl::hides_tables(const std::string& sql) const {
  const std::string text = lower(sql);
  const auto has = [&](const std::string& word) { return text.find(word) != text.npos; };
  return has("using") || has("natural") ||
         std::ranges::any_of(views, [&](const auto& view) { return has(view.first); });
}

SqlOutline Reader::Impl::outline_of(const std::string& sql) const {
  return outline_with_views(sql, [this](const std::string& name) {
    const auto view = views.find(name);
    return view == views.end() ? nullptr : &view->second;
  });
}

// Puts `main.` before each stream that a table or view with a weak name would hide.
std::string Reader::Impl::prefer_streams(std::string sql) {
  if (weak_names.empty() || sql.size() > kStatementBytesMax) return sql;
  const SqlOutline outline(sql);
  for (auto at = outline.tables.rbegin(); at != outline.tables.rend(); ++at) {
    const std::string& name = outline.words[*at].text;
    if (!weak_names.contains(name) || outline.is(*at - 1, ".") ||
        outline.subqueries.contains(name) || !catalog->tables().contains("stream_" + name))
      continue;
    sql.insert(outline.words[*at].begin, " main.");
  }
  return sql;
}

// Refuses such a name where prefer_streams() cannot reach it, as in a view.
Result<void> Reader::Impl::check_names(const SqlOutline& outline) {
  for (const std::size_t at : outline.tables) {
    const std::string& name = outline.words[at].text;
    if (!weak_names.contains(name) || outline.is(at - 1, ".")) continue;
    access.beyond_tables = true;  // the stream may still come, so do not cache the statement
    if (!catalog->tables().contains("stream_" + name)) continue;
    return {Errc::invalid_argument, "both a stream and a shared table or view have the name " +
                                        name + "; write stream_" + name + " or " +
                                        (views.contains(name) ? "temp." : "tables.") + name};
  }
  return {};
}

// Replaces shared views until the transaction ends.
Result<void> Reader::Impl::replace_views(const std::map<std::string, std::string>& texts) {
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

// Compiles a user's statement with the conversions that its times need. Refuses it if SQLite would
// answer another question than it asks.
Result<Reader::Impl::Prepared> Reader::Impl::prepare(std::string sql,
                                                     std::span<const Value> parameters) {
  ReadColumns reads;
  access.reads = &reads;
  Result<storage::Statement> statement = prepare_one(db, sql);
  access.reads = nullptr;
  if (!hides_tables(sql)) {
    context.read_columns.emplace();
    for (const auto& read : reads) context.read_columns->insert(read[2]);
  }
  if (sql.size() > kStatementBytesMax) return statement.error();
  const SqlOutline outline = outline_of(sql);
  DUNLIN_TRY(check_names(outline));
  if (statement.ok() ? access.beyond_tables : !statement.error().reason.empty()) {
    // A correction may also be the rename that the statement needs to compile.
    if (!corrections_known.ok() && (!statement.ok() || needs_corrections(outline, *catalog)))
      return corrections_known.error();
    const auto is_ordinary = [this](const std::string& table) {
      return sqlite3_table_column_metadata(db.raw(), nullptr, table.c_str(), nullptr, nullptr,
                                           nullptr, nullptr, nullptr, nullptr) == SQLITE_OK ||
             table == "nodes";
    };
    DUNLIN_TRY(check_case(outline, *catalog, is_ordinary));
  }
  if (!statement.ok()) return statement.error();
  Prepared prepared{*std::move(statement)};
  for (int i = 0; i < sqlite3_column_count(prepared.statement.raw()); ++i)
    prepared.columns.emplace_back(sqlite3_column_name(prepared.statement.raw(), i));
  Operands operands(outline, parameters, column_finder(context, reads));
  DUNLIN_ASSIGN(const RewrittenSql rewritten, rewrite_times(outline, operands, &context.read_set));
  prepared.types = result_types(outline, operands, prepared.columns);
  access.beyond_tables = access.beyond_tables || rewritten.has_times;
  if (!rewritten.views.empty()) DUNLIN_TRY(replace_views(rewritten.views));
  if (!rewritten.statement.empty()) sql = rewritten.statement;
  if (!rewritten.statement.empty() || !rewritten.views.empty()) {
    statement = db.compile(sql);
    if (!statement.ok()) return db.blame(statement.error());
    prepared.statement = *std::move(statement);
  }
  const auto has_readings = [this](const std::string& table) {
    return table == "samples" || catalog->tables().contains(table) ||
           catalog->tables().contains("stream_" + table);
  };
  if (const std::optional<std::string> faster = from_both_ends(sql, has_readings)) {
    if (Result<storage::Statement> other = prepare_one(db, *faster); other.ok())
      prepared.statement = *std::move(other);
  }
  if (!limit.empty()) DUNLIN_TRY(check_only_readings(db, prepared.statement));
  return prepared;
}

void Reader::Impl::set_scope(DeviceScope fresh) {
  if (fresh == visible) return;
  visible = std::move(fresh);
  data_version = -1;
  counts.fill(-1);
}

// Makes the next transaction reload the catalog if a device was replaced or renamed since the last
// query, or has entered or left the scope. Also reads the labels and the metadata.
Result<void> Reader::Impl::read_replacements() {
  if (tables_file == 0) return {};
  storage::Connection& file = limit.empty() ? db : tables_apart;
  const std::string schema = limit.empty() ? "tables" : "main";
  if (!select_tables_version.prepared()) {
    DUNLIN_ASSIGN(select_tables_version, file.prepare("PRAGMA " + schema + ".data_version"));
  }
  DUNLIN_TRY(select_tables_version.step());
  const std::int64_t version = select_tables_version.integer(0);
  select_tables_version.reset();
  if (version == tables_version) return {};
  DUNLIN_ASSIGN(Replacements fresh, Replacements::read(file, schema));
  Result<DeviceLabels> labelled = DeviceLabels::read(file, schema, fresh);
  labels = labelled.ok() ? *std::move(labelled) : DeviceLabels();
  if (Result<Metadata> described = Metadata::read(file, schema); described.ok()) {
    metadata = *std::move(described);
    if (labelled.ok()) tables_version = version;
  }
  if (!limit.empty()) {
    labels = labels.only(limit);
    set_scope(labels.scope());
  }
  if (fresh == replacements) return {};
  replacements = std::move(fresh);
  data_version = -1;
  counts.fill(-1);
  return {};
}

// A damaged tables.db must not hide the readings, and the next query tries again. But a limited
// reader cannot know then which readings it may show.
Result<void> Reader::Impl::follow_tables() {
  const Result<void> read = read_replacements();
  return limit.empty() ? Result<void>() : read;
}

// Makes the next transaction reload the catalog if readings were corrected. Returns the errors of
// CorrectionWatch::get().
Result<void> Reader::Impl::await_corrections(Duration wait) {
  if (originals) return {};
  DUNLIN_ASSIGN(const auto present, watch->get(wait));
  if (present == corrections || *std::exchange(corrections, present) == *present) return {};
  data_version = -1;
  counts.fill(-1);
  return {};
}

Result<Reader::Impl::Counts> Reader::Impl::count() {
  DUNLIN_TRY(select_counts.step());
  Counts now{};
  for (int i = 0; i < 4; ++i) now[static_cast<std::size_t>(i)] = select_counts.integer(i);
  select_counts.reset();
  DUNLIN_ASSIGN(now[4], db.query_integer("PRAGMA main.user_version"));
  std::size_t names = 0;
  DUNLIN_FOR_EACH_ROW(select_names) {
    names = names * 31 + std::hash<std::string_view>{}(select_names.text(0));
  }
  now.back() = static_cast<std::int64_t>(names);
  return now;
}

// Returns whether the loaded catalog still matches the database. Skips the comparison if no other
// connection has committed since the last check.
Result<bool> Reader::Impl::catalog_is_current() {
  DUNLIN_TRY(select_data_version.step());
  const std::int64_t version = select_data_version.integer(0);
  select_data_version.reset();
  if (version == data_version) return true;
  DUNLIN_ASSIGN(const std::uint64_t changes, storage::read_meta_number(db, "catalog"));
  DUNLIN_ASSIGN(const std::uint64_t redefined, storage::read_meta_number(db, "redefined"));
  if (changes == 0 || changes != catalog_changes || std::cmp_not_equal(redefined, counts[3])) {
    DUNLIN_ASSIGN(const auto now, count());
    if (now != counts) return false;
  }
  catalog_changes = changes;
  data_version = version;
  return true;
}

Result<std::unique_ptr<const Catalog>> Reader::Impl::load_catalog(const Counts& now,
                                                                  const std::string* only_for) {
  const RequestBudget::Scope of_the_node(nullptr);  // the quotas of definitions bound it
  constexpr std::int64_t kFewDefinitions = 500;
  if (visible.is_limited())
    return Catalog::load(db, replacements, originals ? nullptr : corrections, nullptr, visible);
  if (originals || now[0] <= kFewDefinitions)
    return Catalog::load(db, replacements, originals ? nullptr : corrections, only_for);
  const std::lock_guard lock(newest->mutex);
  if (newest->catalog != nullptr && newest->counts == now && newest->replacements == replacements &&
      newest->catalog->corrections() == *corrections)
    return newest->catalog->share();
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

// Gives SQLite the tables of a large catalog that a statement may need.
Result<void> Reader::Impl::register_named(const std::string& sql,
                                          std::span<const Value> parameters) {
  if (registered.size() == catalog->tables().size() || sql.size() > kStatementBytesMax) return {};
  std::set<std::string> words;
  for (const auto& word : outline_of(sql).words) words.insert(lower(word.text));
  for (const Value& each : parameters) {  // for pragma_table_info(?)
    if (const auto* const text = std::get_if<std::string>(&each)) words.insert(lower(*text));
  }
  for (const std::string& word : words) {
    for (const std::string& name : {word, "stream_" + word}) {
      if (catalog->tables().contains(name) && registered.insert(name).second)
        DUNLIN_TRY(register_table(context, name, true));
    }
  }
  return {};
}

Result<void> Reader::Impl::reload_catalog(const std::string* only_for) {
  DUNLIN_TRY(db.execute("BEGIN"));
  const auto reload = [&]() -> Result<void> {
    DUNLIN_ASSIGN(const auto now, count());
    DUNLIN_ASSIGN(std::unique_ptr<const Catalog> fresh, load_catalog(now, only_for));
    for (const std::string& name : registered) DUNLIN_TRY(register_table(context, name, false));
    registered.clear();
    catalog = std::move(fresh);
    context.catalog = catalog.get();
    if (catalog->is_partial() || catalog->tables().size() <= kManyTables) {
      for (const auto& table : catalog->tables())
        DUNLIN_TRY(register_table(context, *registered.insert(table.first).first, true));
    }
    counts = now;
    catalog_sql = only_for != nullptr ? *only_for : "";
    return {};
  };
  const Result<void> done = reload();
  end();
  return done;
}

// Begins a read transaction, reloading the catalog until it matches the transaction's snapshot.
// With `sql`, the catalog may be partial. A second statement gets a whole one, which then lasts.
Result<void> Reader::Impl::begin_current(int kibibytes, const std::string* sql) {
  if (std::exchange(cache_kibibytes, kibibytes) != kibibytes)
    DUNLIN_TRY(db.run("PRAGMA cache_size = -" + std::to_string(kibibytes)));
  // Limit the attempts. While many nodes join, each reload may already be out of date when it ends.
  constexpr int kAttempts = 8;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    const std::shared_ptr<const HeadIndex> heads = head_index->get();
    DUNLIN_TRY(db.execute("BEGIN"));
    const Result<bool> current = catalog_is_current();
    const bool serves = !catalog->is_partial() || (sql != nullptr && *sql == catalog_sql);
    if (current.ok() && *current && serves) {
      if (!catalog->has_history()) return {};
      // Without a cache, the scans meet the error themselves if it concerns them.
      if (const auto cache = ScanCache::open(db, heads); cache.ok()) context.cache = *cache;
      return {};
    }
    end();
    if (!current.ok()) return current.error();
    DUNLIN_TRY(reload_catalog(!*current || catalog_sql.empty() ? sql : nullptr));
  }
  return db.execute("BEGIN");  // this query may miss the newest streams
}

// Begins the transaction of a statement. Keeps a partial catalog if the statement compiles with it.
Result<void> Reader::Impl::begin_for(const std::string& sql) {
  DUNLIN_TRY(begin_current(kSqlCacheKibibytes, hides_tables(sql) ? nullptr : &sql));
  if (!catalog->is_partial()) return {};
  access = {.trusted = false, .partial = catalog.get()};
  const bool compiles = prepare_one(db, sql).ok();
  access = {};
  if (compiles) return {};
  end();
  return begin_current(kSqlCacheKibibytes);
}

// Ends the transaction, unless a failed statement already did.
void Reader::Impl::end() {
  context.cache.reset();
  if (!sqlite3_get_autocommit(db.raw())) (void)db.execute("ROLLBACK");
}

Result<void> Reader::Impl::collect(const Prepared& prepared, const QueryLimits& limits,
                                   Table& table, const TakeRows& take) {
  sqlite3_stmt* const stmt = prepared.statement.raw();
  // SQLite may recompile the statement in this call, which can add result columns.
  int code = sqlite3_step(stmt);
  const int columns = sqlite3_column_count(stmt);
  const bool as_prepared = columns == std::ssize(prepared.columns);
  table.columns = as_prepared ? prepared.columns : std::vector<std::string>();
  for (int i = 0; i < columns && !as_prepared; ++i)
    table.columns.emplace_back(sqlite3_column_name(stmt, i));
  column_types = as_prepared ? prepared.types : ColumnTypes(table.columns.size());
  if (sink != nullptr) {
    sink->describe(column_types);
    sink->begin(table.columns);
    std::vector<ValueView> cells(table.columns.size());
    for (; code == SQLITE_ROW; code = sqlite3_step(stmt)) {
      for (int i = 0; i < columns; ++i)
        cells[static_cast<std::size_t>(i)] = view_of_cell(sqlite3_column_value(stmt, i));
      DUNLIN_ASSIGN(const bool delivered, sink->add(cells));
      if (!delivered) continue;
      began = steady_now();
      used_before = thread_processor_time();
    }
  }
  std::size_t bytes = 0;
  for (; code == SQLITE_ROW; code = sqlite3_step(stmt)) {
    std::vector<Value> row;
    row.reserve(static_cast<std::size_t>(columns));
    for (int i = 0; i < columns && (take || bytes <= limits.bytes_max); ++i)
      bytes += sizeof(Value) + append_value(row, sqlite3_column_value(stmt, i));
    if (table.rows.size() == limits.rows_max || bytes > limits.bytes_max) {
      table.truncated = !take;
      if (!take) return {};
      DUNLIN_TRY(take(table));
      table.rows.clear();
      bytes = 0;
    }
    table.rows.push_back(std::move(row));
  }
  if (code == SQLITE_DONE) return {};
  if (stop.stop_requested()) return {Errc::closed, "the program is stopping"};
  if (timed_out) {
    return {Errc::timeout,
            "the query took more than " + std::to_string(limits.time_max.count()) + " ms"};
  }
  if (context.failure) return *context.failure;
  return statement_error(db.raw());
}

Result<Table> Reader::Impl::run(const std::string& sql, std::span<const Value> parameters,
                                const QueryLimits& limits, const TakeRows& take) {
  constexpr std::size_t kCachedMax = 16;
  constexpr int kCachedBytesMax = 16 << 10;  // size limit for one cached statement
  // We cache only statements that read nothing but replicated tables.
  access.beyond_tables = hides_tables(sql) || spells_times(parameters);
  DUNLIN_ASSIGN(Prepared prepared, prepare(sql, parameters));
  Result<Table> table = execute(prepared, parameters, limits, take);
  if (table.ok() && !access.beyond_tables &&
      sqlite3_stmt_status(prepared.statement.raw(), SQLITE_STMTSTATUS_MEMUSED, 0) <=
          kCachedBytesMax) {
    if (table_queries.size() == kCachedMax) table_queries.clear();
    table_queries[sql] = std::move(prepared);
  }
  return table;
}

void Reader::Impl::start_clock(const QueryLimits& limits) {
  context.failure.reset();
  context.cut = false;
  timed_out = false;
  began = steady_now();
  used_before = thread_processor_time();
  time_max = limits.time_max;
}

Result<Table> Reader::Impl::execute(const Prepared& prepared, std::span<const Value> parameters,
                                    const QueryLimits& limits, const TakeRows& take) {
  Table table;
  sqlite3_stmt* const stmt = prepared.statement.raw();
  DUNLIN_TRY(bind(db.raw(), stmt, parameters));
  start_clock(limits);
  executing = true;
  const Result<void> collected = collect(prepared, limits, table, take);
  sqlite3_reset(stmt);
  executing = false;
  if (!collected.ok()) return collected.error();
  return table;
}

Reader::Reader(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Reader::Reader(Reader&&) noexcept = default;
Reader& Reader::operator=(Reader&&) noexcept = default;
Reader::~Reader() = default;

Result<Reader> Reader::open(const std::string& path, const std::string& tables,
                            std::set<std::string> labels) {
  sqlite3_hard_heap_limit64(kMemoryMax + RequestBudget::memory_of_all());
  auto impl = std::make_unique<Impl>();
  DUNLIN_ASSIGN(storage::Connection file, storage::open_log_file(path));
  impl->newest = shared_for_file<Impl::Newest>(path);
  impl->head_index = shared_for_file<SharedHeadIndex>(path);
  impl->watch.emplace(path, tables);
  impl->limit = std::move(labels);
  if (!impl->limit.empty()) impl->visible = DeviceLabels().scope();
  impl->tables_path =
      tables.empty() ? std::filesystem::path(path).replace_filename(kTablesFile).string() : tables;
  DUNLIN_TRY(impl->configure(std::move(file)));
  const std::string no_statement;
  DUNLIN_TRY(impl->reload_catalog(&no_statement));
  return Reader(std::move(impl));
}

Result<Table> Reader::Impl::query(const std::string& sql, std::span<const Value> parameters,
                                  const QueryLimits& limits, const TakeRows& take) {
  attach_tables();
  (void)update_views();  // a query that needs a view will report it as missing
  if (const auto cached = table_queries.find(sql);
      cached != table_queries.end() && !spells_times(parameters)) {
    access.trusted = false;
    Result<Table> table = execute(cached->second, parameters, limits, take);
    access.trusted = true;
    return table;
  }
  DUNLIN_TRY(follow_tables());
  corrections_known = await_corrections({});
  DUNLIN_TRY(begin_for(sql));
  const Result<void> named = register_named(sql, parameters);
  access.trusted = false;
  Result<Table> table = named.ok() ? run(prefer_streams(sql), parameters, limits, take)
                                   : Result<Table>(named.error());
  access.trusted = true;
  context.read_columns.reset();
  end();
  if (!table.ok() && table.error().reason == kCorrectionsPending) {
    DUNLIN_TRY(await_corrections(std::min<Duration>(limits.time_max, CorrectionWatch::kUsualWait)));
    return query(sql, parameters, limits, take);
  }
  return table;
}

Result<Table> Reader::Impl::query_in_budget(const std::string& sql,
                                            std::span<const Value> parameters,
                                            const QueryLimits& limits, const TakeRows& take) {
  const RequestBudget::Scope scope;
  Result<Table> table = query(without_interval_keywords(sql), parameters, limits, take);
  DUNLIN_TRY(RequestBudget::outcome());
  return table;
}

Result<Table> Reader::query(const std::string& sql, std::span<const Value> parameters,
                            const QueryLimits& limits) {
  Result<Table> table = impl_->query_in_budget(sql, parameters, limits, {});
  if (table.ok()) table->warnings = read_set().warnings();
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
  DUNLIN_ASSIGN(const std::optional<Span> raw, span_of_one(stream));
  const std::string name = summary_stream_of(stream);
  if (!impl_->catalog->streams().contains(name)) return raw;
  DUNLIN_ASSIGN(const std::optional<Span> summarised, span_of_one(name));
  if (!raw || !summarised) return raw ? raw : summarised;
  return std::optional(
      Span{std::min(raw->first, summarised->first), std::max(raw->last, summarised->last)});
}

Result<std::optional<Reader::Span>> Reader::span_of_one(const std::string& stream) {
  const Value value[] = {stream};
  std::optional<Span> span;
  const ReadSet asked = read_set();
  DUNLIN_ASSIGN(const Table readings,
                query("SELECT min(time), max(time) FROM samples WHERE stream = ?", value));
  read_set() = asked;
  if (const auto* first = std::get_if<std::int64_t>(&readings.rows[0][0]))
    span = {*first, std::get<std::int64_t>(readings.rows[0][1])};
  DUNLIN_TRY(scan(QueryLimits().time_max, [&](Snapshot& context) -> Result<void> {
    ChunkIndex index(context);
    if (const auto started = index.start({.wanted = {stream}, .timed = true}); !started.ok())
      return started;
    const auto gaps = index.gaps(kAllTimes);
    if (!gaps.ok()) return gaps.error();
    for (const ChunkIndex::FoundGap& each : *gaps) {
      // An expired reading counts at the start of its hour.
      const UtcMicros first =
          (each.gap.rolled_up ? whole_hours(each.gap.times) : each.gap.times).first;
      const UtcMicros last = each.gap.times.last;
      if (each.gap.rolled_up ||
          (context.archives != nullptr && each.gap.is_retention() && !is_open_end(first)))
        span = span ? Span{std::min(first, span->first), std::max(last, span->last)}
                    : Span{first, last};
    }
    return {};
  }));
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
  DUNLIN_TRY(impl_->await_corrections(std::min<Duration>(time_max, CorrectionWatch::kUsualWait)));
  impl_->attach_tables();
  DUNLIN_TRY(impl_->follow_tables());
  DUNLIN_TRY(impl_->begin_current(kScanCacheKibibytes));
  impl_->start_clock({.time_max = time_max});
  const Result<void> done = read(impl_->context);
  impl_->end();
  DUNLIN_TRY(RequestBudget::outcome());
  if (impl_->stop.stop_requested()) return {Errc::closed, "the program is stopping"};
  return done;
}

void Reader::restart_clock() {
  impl_->began = steady_now();
  impl_->used_before = thread_processor_time();
}

void Reader::use_archives(Archives archives) {
  if (!impl_->limit.empty()) return;
  for (Archive& each : archives) {
    each.ask = [ask = each.ask, impl = impl_.get()](const Archive::Question& question) {
      const Instant asked = steady_now();
      Archive::Answer answer = ask(question);
      impl->began += steady_now() - asked;
      return answer;
    };
  }
  impl_->archives = std::move(archives);
  (void)show_originals(impl_->originals);
}

Result<void> Reader::show_originals(bool shown) {
  if (shown && !impl_->limit.empty())
    return {Errc::untrusted,
            "you are limited to some devices, so you can read only corrected readings"};
  // Archives have only corrected readings.
  impl_->context.archives = shown || impl_->archives.empty() ? nullptr : &impl_->archives;
  if (std::exchange(impl_->originals, shown) == shown || impl_->corrections->empty()) return {};
  impl_->data_version = -1;
  impl_->counts.fill(-1);
  return {};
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
