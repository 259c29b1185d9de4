#include "tests/bench/tables.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <filesystem>
#include <functional>
#include <map>
#include <thread>

#include "common/base/time/wall_clock.h"
#include "common/node/log_database.h"
#include "common/node/node.h"
#include "common/query/query.h"
#include "common/storage/logs/log_store.h"
#include "common/tables/service/table_service.h"
#include "tests/bench/byte_counter.h"
#include "tests/bench/fleet.h"
#include "tests/support/segment_maker.h"
#include "tests/support/temp_dir.h"

namespace {
std::atomic<std::uint32_t> sync_delay_us = 0;
}

// Replaces the C library's function in this process, to imitate a slower disk.
extern "C" int fdatasync(int fd) {
  std::this_thread::sleep_for(std::chrono::microseconds(sync_delay_us));
  return static_cast<int>(::syscall(SYS_fdatasync, fd));
}

namespace dunlin::bench {

namespace {

using std::chrono::steady_clock;

constexpr const char* kStock =
    "CREATE TABLE stock(id INTEGER PRIMARY KEY, amount INTEGER, place TEXT)";
constexpr std::int64_t kRows = 100;  // rows in a large transaction

// Each statement below affects `rows` consecutive ids, starting at the parameter ?1.
std::string insert_of(std::int64_t rows) {
  std::string sql = "INSERT INTO stock VALUES";
  for (std::int64_t i = 0; i < rows; ++i)
    sql += (i == 0 ? "(?1 + " : ", (?1 + ") + std::to_string(i) + ", 0, 'shelf')";
  return sql;
}
std::string update_of(std::int64_t rows) {
  return "UPDATE stock SET amount = amount + 1 WHERE id >= ?1 AND id < ?1 + " +
         std::to_string(rows);
}

double seconds_since(steady_clock::time_point begin) {
  return std::chrono::duration<double>(steady_clock::now() - begin).count();
}

double at_rank(std::vector<double> values, double rank) {
  std::sort(values.begin(), values.end());
  return values[static_cast<std::size_t>(rank * static_cast<double>(values.size() - 1))];
}

// Returns whether the query yields 1. Returns false on errors, such as a table not yet created.
bool holds(storage::Connection& db, const std::string& question) {
  const Result<std::int64_t> answer = db.query_integer(question);
  return answer.ok() && *answer == 1;
}

using Call = std::function<Result<void>(std::int64_t n)>;

// Calls both functions `calls` times in turn, in several rounds. Returns the speed of `measured` as
// a multiple of the speed of `plain`, from the median round.
Result<double> speed(std::int64_t calls, const Call& measured, const Call& plain) {
  constexpr std::int64_t kRounds = 15;
  std::vector<double> ratios;
  for (std::int64_t round = 0; round < kRounds; ++round) {
    double took[2] = {};
    for (const int side : {0, 1}) {
      const auto begin = steady_clock::now();
      for (std::int64_t n = round * calls; n < (round + 1) * calls; ++n)
        DUNLIN_TRY((side == 0 ? measured : plain)(n));
      took[side] = seconds_since(begin);
    }
    ratios.push_back(took[1] / took[0]);
  }
  return at_rank(std::move(ratios), 0.5);
}

// A node with tables and without a broker.
class LocalNode {
 public:
  explicit LocalNode(const test::TempDir& folder) : data_dir_(folder.file("node")) {}

  Result<void> start() {
    DUNLIN_ASSIGN(database_,
                  LogDatabase::open(
                      {{.name = "bench", .data_dir = data_dir_, .bytes_max = 0}, Role::gateway}));
    tables_ = tables::TableService::start(node::Node::of(*database_), data_dir_);
    return {};
  }
  Result<void> write(const std::string& sql, std::int64_t parameter) {
    const auto written = tables_->write(sql, {parameter});
    return written.ok() ? Result<void>{} : written.error();
  }
  Result<void> define(const std::string& sql) {
    const auto written = tables_->write(sql, {});
    return written.ok() ? Result<void>{} : written.error();
  }
  // Stops the node and puts segments of other nodes into its log.
  Result<void> add(std::vector<SegmentRecord> segments) {
    const Result<NodeId> node = NodeId::from_string(database_->node_id());
    tables_.reset();
    database_.reset();
    if (!node.ok()) return node.error();
    const auto verifier = security::make_mbedtls_verifier();
    DUNLIN_ASSIGN(storage::LogStore store,
                  storage::LogStore::open({.path = file("log.db")}, *node, *verifier, nullptr));
    DUNLIN_TRY(store.load());
    DUNLIN_TRY(store.commit({.segments = std::move(segments)}));
    return {};
  }
  std::string file(const std::string& name) const { return data_dir_ + "/" + name; }
  // Returns the size of a database in bytes, including pages that are still in its WAL.
  Result<double> size(const std::string& name) const {
    DUNLIN_ASSIGN(storage::Connection db,
                  storage::Connection::open(file(name), SQLITE_OPEN_READONLY));
    DUNLIN_ASSIGN(const std::int64_t pages, db.query_integer("PRAGMA page_count"));
    DUNLIN_ASSIGN(const std::int64_t page_bytes, db.query_integer("PRAGMA page_size"));
    return static_cast<double>(pages * page_bytes);
  }

 private:
  const std::string data_dir_;
  std::unique_ptr<LogDatabase> database_;
  std::unique_ptr<tables::TableService> tables_;
};

Result<storage::Connection> open_plain(const test::TempDir& folder) {
  DUNLIN_ASSIGN(storage::Connection db,
                storage::Connection::open(folder.file("plain.db"),
                                          SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE));
  DUNLIN_TRY(db.execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL"));
  DUNLIN_TRY(db.execute(kStock));
  return db;
}

Result<void> measure_writes(Figures& out) {
  test::TempDir folder;
  LocalNode node(folder);
  DUNLIN_TRY(node.start());
  DUNLIN_TRY(node.define(kStock));
  DUNLIN_ASSIGN(storage::Connection plain, open_plain(folder));
  constexpr std::int64_t kCalls = 100;
  for (const std::int64_t rows : {kRows, std::int64_t{1}}) {
    for (const bool inserts : {true, false}) {
      const std::string sql = inserts ? insert_of(rows) : update_of(rows);
      const std::int64_t first = rows == 1 ? 1'000'000 : 0;
      DUNLIN_ASSIGN(storage::Statement statement, plain.prepare(sql));
      DUNLIN_ASSIGN(const double ratio,
                    speed(
                        kCalls, [&](std::int64_t n) { return node.write(sql, first + n * rows); },
                        [&](std::int64_t n) { return statement.bind(1, first + n * rows).run(); }));
      out.push_back({.figure = "writes_by_sqlite",
                     .value = ratio,
                     .unit = "1",
                     .system = "dunlin/sqlite",
                     .mode = inserts ? "insert" : "update",
                     .batch = static_cast<std::uint64_t>(rows),
                     .higher_is_better = true});
    }
  }
  return {};
}

// Measures plain SQLite while its session extension records the changed rows. That is the
// usual way to record them, and shows what recording alone costs.
Result<void> measure_recording(Figures& out) {
  const test::TempDir one, other;
  DUNLIN_ASSIGN(storage::Connection recorded, open_plain(one));
  DUNLIN_ASSIGN(storage::Connection plain, open_plain(other));
  for (const bool inserts : {true, false}) {
    const std::string sql = inserts ? insert_of(kRows) : update_of(kRows);
    DUNLIN_ASSIGN(storage::Statement with, recorded.prepare(sql));
    DUNLIN_ASSIGN(storage::Statement without, plain.prepare(sql));
    const auto record = [&](std::int64_t n) -> Result<void> {
      DUNLIN_TRY(recorded.execute("BEGIN"));
      sqlite3_session* session = nullptr;
      if (sqlite3session_create(recorded.raw(), "main", &session) != SQLITE_OK)
        return {Errc::io, "cannot create a session"};
      const std::shared_ptr<sqlite3_session> owner(session, sqlite3session_delete);
      sqlite3session_attach(session, nullptr);
      DUNLIN_TRY(with.bind(1, n * kRows).run());
      int size = 0;
      void* changes = nullptr;
      sqlite3session_changeset(session, &size, &changes);
      sqlite3_free(changes);
      if (size == 0) return {Errc::io, "the session recorded nothing"};
      return recorded.execute("COMMIT");
    };
    DUNLIN_ASSIGN(const double ratio, speed(100, record, [&](std::int64_t n) {
                    return without.bind(1, n * kRows).run();
                  }));
    out.push_back({.figure = "recording_by_sqlite",
                   .value = ratio,
                   .unit = "1",
                   .system = "session/sqlite",
                   .mode = inserts ? "insert" : "update",
                   .batch = kRows});
  }
  return {};
}

// Runs a query and fetches every column of every row, as an application would.
Result<void> read_all(storage::Connection& db, const std::string& sql) {
  DUNLIN_ASSIGN(storage::Statement statement, db.prepare(sql));
  while (true) {
    DUNLIN_ASSIGN(const bool more, statement.step());
    if (!more) return {};
    for (int i = 0; i < sqlite3_column_count(statement.raw()); ++i) {
      if (sqlite3_column_type(statement.raw(), i) == SQLITE_TEXT) {
        (void)statement.text(i);
      } else {
        (void)statement.integer(i);
      }
    }
  }
}

Result<void> measure_reads(Figures& out) {
  test::TempDir folder;
  LocalNode node(folder);
  DUNLIN_TRY(node.start());
  DUNLIN_TRY(node.define(kStock));
  DUNLIN_ASSIGN(storage::Connection plain, open_plain(folder));
  const std::string insert = insert_of(kRows);
  DUNLIN_ASSIGN(storage::Statement statement, plain.prepare(insert));
  for (std::int64_t first = 0; first < 50'000; first += kRows) {
    DUNLIN_TRY(node.write(insert, first));
    DUNLIN_TRY(statement.bind(1, first).run());
  }
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(node.file("log.db")));
  DUNLIN_ASSIGN(storage::Connection file,
                storage::Connection::open(node.file("tables.db"), SQLITE_OPEN_READONLY));
  struct Lookup {
    std::string mode, sql;
    std::int64_t calls;
  };
  for (const Lookup& question :
       {Lookup{"row", "SELECT amount, place FROM stock WHERE id = 4711", 1000},
        Lookup{"hundred_rows", "SELECT * FROM stock WHERE id BETWEEN 4700 AND 4799", 300},
        Lookup{"sum_of_all", "SELECT place, sum(amount) FROM stock GROUP BY place", 10}}) {
    const Call ask_plain = [&](std::int64_t) { return read_all(plain, question.sql); };
    const Call ask_file = [&](std::int64_t) { return read_all(file, question.sql); };
    const Call ask_reader = [&](std::int64_t) {
      const auto table = reader.query(question.sql);
      return table.ok() ? Result<void>{} : table.error();
    };
    for (const bool direct : {true, false}) {
      DUNLIN_ASSIGN(const double ratio,
                    speed(question.calls, direct ? ask_file : ask_reader, ask_plain));
      out.push_back({.figure = "reads_by_sqlite",
                     .value = ratio,
                     .unit = "1",
                     .system = direct ? "tables.db/sqlite" : "query::Reader/sqlite",
                     .mode = question.mode,
                     .higher_is_better = true});
    }
  }
  return {};
}

// Two agents that share a table. One changes a row, and the other waits until it sees the change.
class TwoAgents {
 public:
  Result<void> start() {
    DUNLIN_ASSIGN(fleet_, start_fleet(false));
    DUNLIN_ASSIGN(wire_, ByteCounter::start(fleet_->broker().port()));
    fleet_->add_gateway();
    writer_ = &fleet_->add_agent(
        "writer",
        {.broker_url = "mqtt://127.0.0.1:" + std::to_string(wire_->port()), .more = "[tables]\n"});
    const test::Member& reader = fleet_->add_agent("reader", {.more = "[tables]\n"});
    DUNLIN_TRY(fleet_->start());
    DUNLIN_ASSIGN(
        seen_, storage::Connection::open(reader.data_dir() + "/tables.db", SQLITE_OPEN_READONLY));
    return {};
  }
  // Runs `sql` on one agent. Returns the milliseconds until the query `question` yields 1 on the
  // other agent.
  Result<double> change(const std::string& sql, const std::string& question) {
    const auto begin = steady_clock::now();
    const auto written = SharedTables::connect(writer_->data_dir())->write(sql);
    if (!written.ok()) return written.error();
    while (!holds(seen_, question)) {
      if (seconds_since(begin) > 20) return {Errc::timeout, "a change did not arrive: " + sql};
      std::this_thread::sleep_for(std::chrono::microseconds(100));
    }
    return 1000 * seconds_since(begin);
  }
  std::uint64_t wire_bytes() const { return wire_->bytes(); }

 private:
  std::unique_ptr<test::Fleet> fleet_;
  std::unique_ptr<ByteCounter> wire_;
  test::Member* writer_ = nullptr;
  storage::Connection seen_;
};

Result<void> measure_cell(Figures& out) {
  TwoAgents agents;
  DUNLIN_TRY(agents.start());
  DUNLIN_TRY(agents.change("CREATE TABLE stock(id BLOB PRIMARY KEY, amount INTEGER)",
                           "SELECT count(*) = 0 FROM stock"));
  DUNLIN_TRY(agents.change(
      "INSERT INTO stock WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 100)"
      " SELECT randomblob(8), 0 FROM n",
      "SELECT count(*) = 100 FROM stock"));
  std::vector<double> latencies;
  for (int i = 1; i <= 1000; ++i) {
    const std::string amount = std::to_string(i);
    DUNLIN_ASSIGN(const double took,
                  agents.change("UPDATE stock SET amount = " + amount +
                                    " WHERE id = (SELECT min(id) FROM stock)",
                                "SELECT amount = " + amount + " FROM stock ORDER BY id LIMIT 1"));
    latencies.push_back(took);
  }
  for (const auto& [name, rank, bound] : {std::tuple{"visible_p50", 0.5, std::optional<double>()},
                                          std::tuple{"visible_p99", 0.99, std::optional(25.0)}}) {
    out.push_back({.figure = name,
                   .value = at_rank(latencies, rank),
                   .unit = "ms",
                   .system = "dunlin",
                   .bound = bound});
  }
  constexpr int kTransactions = 200;
  const std::uint64_t before = agents.wire_bytes();
  for (int i = 1; i <= kTransactions; ++i) {
    const std::string low = std::to_string(i * 100'000);
    DUNLIN_TRY(agents.change("UPDATE stock SET amount = " + low + " + abs(random() % 100000)",
                             "SELECT min(amount) >= " + low + " FROM stock"));
  }
  out.push_back({.figure = "wire_bytes_per_changed_row",
                 .value = static_cast<double>(agents.wire_bytes() - before) / kTransactions / 100,
                 .unit = "B",
                 .system = "dunlin",
                 .batch = 100,
                 .bound = 40.0});
  return {};
}

// Starts a node, and returns the seconds until its table `stock` has `rows` rows.
Result<double> time_to_join(test::Member& node, std::int64_t rows) {
  const auto begin = steady_clock::now();
  DUNLIN_TRY(node.start());
  const std::string question = "SELECT count(*) = " + std::to_string(rows) + " FROM stock";
  while (seconds_since(begin) < 120) {
    auto seen = storage::Connection::open(node.data_dir() + "/tables.db", SQLITE_OPEN_READONLY);
    if (seen.ok() && holds(*seen, question)) return seconds_since(begin);
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  return {Errc::timeout, node.name() + " does not get the table"};
}

// Measures how long a new agent and a new gateway take to get a table that a gateway wrote.
Result<void> measure_newcomers(bool tls, Figures& out) {
  constexpr std::int64_t kTableRows = 100'000, kEach = 500;
  DUNLIN_ASSIGN(const std::unique_ptr<test::Fleet> fleet, start_fleet(tls));
  const test::Member& first = fleet->add_gateway({.manages = true});
  DUNLIN_TRY(fleet->start());
  const auto tables = SharedTables::connect(first.data_dir());
  DUNLIN_TRY(tables->write(kStock));
  for (std::int64_t from = 0; from < kTableRows; from += kEach) {
    DUNLIN_TRY(tables->write(
        "INSERT INTO stock WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " +
        std::to_string(kEach) + ") SELECT i + " + std::to_string(from) +
        ", random() % 1000, hex(randomblob(16)) FROM n"));
  }
  for (const bool agent : {true, false}) {
    test::Member& node = agent ? fleet->add_agent("new", {.more = "[tables]\n"})
                               : fleet->add_gateway({.name = "second"});
    DUNLIN_ASSIGN(const double took, time_to_join(node, kTableRows));
    out.push_back({.figure = "newcomer_has_table",
                   .value = took,
                   .unit = "s",
                   .system = agent ? "agent" : "gateway",
                   .mode = tls ? "tls" : "open",
                   .bound = 5.0});
  }
  return {};
}

// Makes the log of a device that inserts rows and then updates each of them.
Result<std::vector<SegmentRecord>> make_backlog(std::int64_t changes) {
  test::TempDir folder;
  test::SegmentMaker device;
  DUNLIN_ASSIGN(const auto tables, tables::Tables::open(folder.file("tables.db"),
                                                        {.log = device.log(kTablesTrack)}, {}));
  std::vector<SegmentRecord> segments{device.open()};
  const auto add = [&](const Result<tables::Written>& written) -> Result<void> {
    if (!written.ok()) return written.error();
    segments.push_back(device.change(*written->op));
    return tables->commit(segments.size() - 1);
  };
  DUNLIN_TRY(add(tables->define(kStock, utc_now())));
  for (const std::string& sql : {insert_of(kRows), update_of(kRows)}) {
    for (std::int64_t first = 0; first < changes / 2; first += kRows)
      DUNLIN_TRY(add(tables->write(tables::Sql{sql, {first}}, utc_now())));
  }
  return segments;
}

Result<void> measure_backlog(Figures& out) {
  constexpr std::int64_t kChanges = 100'000;
  test::TempDir folder;
  LocalNode node(folder);
  DUNLIN_TRY(node.start());
  DUNLIN_ASSIGN(std::vector<SegmentRecord> segments, make_backlog(kChanges));
  DUNLIN_TRY(node.add(std::move(segments)));
  DUNLIN_ASSIGN(storage::Connection seen,
                storage::Connection::open(node.file("tables.db"), SQLITE_OPEN_READONLY));
  const std::string last =
      "SELECT amount FROM stock WHERE id = " + std::to_string(kChanges / 2 - 1);
  const auto begin = steady_clock::now();
  DUNLIN_TRY(node.start());
  double longest = 0;
  for (std::int64_t n = 0; !holds(seen, last); ++n) {
    if (seconds_since(begin) > 120) return {Errc::timeout, "the backlog is not applied"};
    const auto asked = steady_clock::now();
    DUNLIN_TRY(node.write("INSERT OR REPLACE INTO kv VALUES('beside', ?1)", n));
    longest = std::max(longest, seconds_since(asked));
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  out.push_back({.figure = "applied_rows_per_second",
                 .value = static_cast<double>(kChanges) / seconds_since(begin),
                 .unit = "1/s",
                 .system = "dunlin",
                 .batch = kRows,
                 .bound = 50'000.0,
                 .higher_is_better = true});
  out.push_back({.figure = "longest_write_beside",
                 .value = 1000 * longest,
                 .unit = "ms",
                 .system = "dunlin",
                 .bound = 100.0});
  return {};
}

// Measures how log.db and tables.db grow under repeated updates. Compares their sizes after a tenth
// of the updates with their sizes at the end.
Result<void> measure_growth(std::uint64_t updates, Figures& out) {
  constexpr std::int64_t kTableRows = 1000;
  test::TempDir folder;
  LocalNode node(folder);
  DUNLIN_TRY(node.start());
  DUNLIN_TRY(node.define(kStock));
  const std::string insert = insert_of(kRows);
  for (std::int64_t first = 0; first < kTableRows; first += kRows)
    DUNLIN_TRY(node.write(insert, first));
  const std::string update =
      "UPDATE stock SET amount = random() % 100000 WHERE id >= ?1 AND id < ?1 + 100";
  const std::int64_t transactions = static_cast<std::int64_t>(updates) / kRows;
  std::map<std::string, double> early{{"log.db", 0}, {"tables.db", 0}};
  for (std::int64_t n = 0; n < transactions; ++n) {
    for (auto& [name, size] : early) {
      if (n != transactions / 10) continue;
      DUNLIN_ASSIGN(size, node.size(name));
    }
    DUNLIN_TRY(node.write(update, n * kRows % kTableRows));
  }
  for (const auto& [name, size] : early) {
    DUNLIN_ASSIGN(const double end, node.size(name));
    out.push_back({.figure = "growth_after_a_tenth",
                   .value = end / size,
                   .unit = "1",
                   .system = name,
                   .bound = 1.1});
    out.push_back({.figure = "bytes_in_the_end", .value = end, .unit = "B", .system = name});
  }
  return {};
}

}  // namespace

Result<Figures> run_tables(const TablesOptions& options) {
  Figures out;
  sync_delay_us = options.sync_delay_us;
  const auto wanted = [&](const char* part) {
    return options.parts.empty() || options.parts.contains(part);
  };
  if (wanted("writes")) DUNLIN_TRY(measure_writes(out));
  if (wanted("writes")) DUNLIN_TRY(measure_recording(out));
  if (wanted("reads")) DUNLIN_TRY(measure_reads(out));
  if (wanted("cell")) DUNLIN_TRY(measure_cell(out));
  if (wanted("backlog")) DUNLIN_TRY(measure_backlog(out));
  for (const bool tls : {false, true}) {
    if (wanted("newcomer")) DUNLIN_TRY(measure_newcomers(tls, out));
  }
  if (wanted("growth")) DUNLIN_TRY(measure_growth(options.updates, out));
  return out;
}

}  // namespace dunlin::bench
