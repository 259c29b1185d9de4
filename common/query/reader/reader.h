#pragma once

#include <sys/stat.h>

#include <map>
#include <mutex>

#include "common/query/computed.h"
#include "common/query/plan/plans_table.h"
#include "common/query/query.h"
#include "common/query/reader/access.h"
#include "common/query/sql/shown_words.h"
#include "common/query/sql/statement.h"
#include "common/query/types/word_rewrite.h"
#include "common/series/corrections/correction.h"
#include "common/series/metadata.h"
#include "common/series/scan/head_index.h"

// Runs the queries of a Reader on one SQLite connection.
//
// The connection has log.db as `main`, tables.db attached as `tables`, and a virtual table for each
// stream of the catalog. The node writes both files meanwhile. So a statement takes these steps:
//
//   1. Catch up with tables.db: its views, the replaced devices, the labels and the corrections.
//   2. Begin a read transaction, and reload the catalog until it matches that snapshot.
//   3. Compile the statement, check its names, rewrite it for times and words, and plan it.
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

namespace dunlin::query {

// The size of the page cache also says how much memory a sort may use before it spills to a
// temporary file. A scan without SQL sorts nothing, and reads most pages only once.
inline constexpr int kSqlCacheKibibytes = 8000, kScanCacheKibibytes = 512;
inline constexpr std::size_t kStatementBytesMax = std::size_t{16} * 1024;

// Returns the last SQLite error, mapping failures caused by the user's SQL to `invalid_argument`.
Error statement_error(sqlite3* db, std::string_view sql = {});
// Compiles one statement of a user. Refuses it unless it only reads.
Result<storage::Statement> prepare_one(storage::Sandbox& db, const std::string& sql);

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

struct Reader::Impl {
  // A user's statement that is ready to run.
  struct Prepared {
    storage::Statement statement;
    std::vector<std::string> columns = {};  // as the user has written them
    ColumnTypes types = {};
    std::size_t parameters = 0;                   // of the user's text
    std::optional<plan::DirectScan> direct = {};  // if it is set, `statement` gives its arguments
  };
  using ViewTexts = std::map<std::string, std::string>;  // by name

  // Opening, and the clock.
  Result<void> configure(storage::Connection file);
  bool is_limited() const { return !allowed_labels.empty(); }
  void start_clock(const QueryLimits& limits);
  void restart_clock();
  bool expired();
  Error reached_limit() const;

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
  Result<StatementTrees> parse(const std::string& sql, std::span<const Value> parameters);
  FindView view_finder() const;
  bool has_stream(const std::string& name) const {
    return catalog->tables().contains("stream_" + name) || computed.formulas().contains(name);
  }
  std::string prefer_streams(const StatementTrees& trees) const;
  Result<void> check_names(const StatementTrees& trees);
  Result<void> check_streams(const StatementTrees& trees, bool compiles);
  Result<void> check_and_convert(Types& types);
  Result<WordPlan> choose_words(Types& types, const Prepared& prepared);
  Result<void> apply_rewrite(const RewrittenSql& rewritten, const std::string& sql,
                             Prepared& prepared);
  Result<void> replace_views(const ViewTexts& texts);
  Result<void> choose_way(Types& types, const RewrittenSql& rewritten,
                          std::span<const Value> parameters, const FindColumn& find,
                          Prepared& prepared);
  bool read_only_the_ends(const sql::Tree& tree, Prepared& prepared);
  Result<void> plan_rewritten(const std::string& sql, const ViewTexts& changed_views,
                              std::span<const Value> parameters, const FindColumn& find,
                              Prepared& prepared);
  Result<void> use_plans(Types& types, const FindView& find_view, std::span<const Value> parameters,
                         Prepared& prepared);
  Result<void> drop_plans();

  // Step 4: run.
  Result<Table> execute(const Prepared& prepared, std::span<const Value> parameters,
                        const QueryLimits& limits, const TakeRows& take);
  Result<void> collect(const Prepared& prepared, const QueryLimits& limits, Table& table,
                       const TakeRows& take);
  void describe_columns(const Prepared& prepared, Table& table);
  class RowTaker;
  Result<void> take_steps(sqlite3_stmt* stmt, int code, RowTaker& taker);
  Result<void> take_batches(const plan::DirectScan& scan, sqlite3_stmt* arguments, RowTaker& taker);
  Error scan_failure(const Error& error);
  Error cause_of_failure();

  // The running statement.
  Access access;
  Instant began{};
  std::chrono::nanoseconds used_before{};  // the thread's processor time at `began`
  bool timed_out = false;
  bool starved = false;  // by the wall clock
  bool runs_saved_sql = false;
  std::string zone;        // of the user, or ""
  bool executing = false;  // a user's statement runs, so its time counts
  std::stop_token stop;
  RowSink* sink = nullptr;   // set during stream_rows()
  ColumnTypes column_types;  // they stay until the next statement
  ShownWords shown_words;
  plan::Plans plans;
  ViewTexts unplanned_views;      // the former texts of those that now read plans
  bool keeps_plain_rows = false;  // only in tests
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

}  // namespace dunlin::query
