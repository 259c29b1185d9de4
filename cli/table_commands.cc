// The commands sql, history, outbox, watch and events (docs/tables.md).
#include <poll.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "cli/node_commands.h"
#include "common/base/files.h"
#include "common/query/statement.h"
#include "common/runtime/print_sql.h"
#include "common/runtime/tables/history.h"
#include "common/storage/row_values.h"

namespace dunlin::cli {

namespace {

Result<int> print_rows(const Result<SqlResult>& rows, const NodeArguments& asked) {
  DUNLIN_TRY(runtime::print_result(rows, asked.format));
  return kOk;
}

// Rebuilds the tables as they were at --as-of in a temporary folder, and queries them.
Result<void> query_as_of(const NodeArguments& asked, SharedTables& tables, const std::string& sql) {
  const bool number = asked.as_of.find_first_not_of("0123456789") == std::string::npos;
  DUNLIN_ASSIGN(
      const SqlResult time,
      tables.query(number ? "SELECT CAST(? AS INTEGER)" : "SELECT time_of(?)", {asked.as_of}));
  // `history` prints times in milliseconds, so a time given as text includes its whole millisecond.
  const UtcMicros until = std::get<std::int64_t>(time.rows[0][0]) + (number ? 0 : 999);
  std::error_code ignored;
  std::string folder = std::filesystem::temp_directory_path(ignored) / "dunlin-XXXXXX";
  if (::mkdtemp(folder.data()) == nullptr)
    return {Errc::io, "cannot make a folder in TMPDIR: " + last_os_error()};
  const std::string file = folder + "/tables.db";
  Result<void> done = runtime::build_tables_as_of(asked.data_dir, until, file);
  if (done.ok()) done = runtime::print_query(asked.data_dir + "/log.db", sql, asked.format, file);
  std::filesystem::remove_all(folder, ignored);
  return done;
}

Result<int> run_sql(const NodeArguments& asked) {
  DUNLIN_ASSIGN(const std::string sql, text_or_input(asked));
  const auto tables = SharedTables::connect(asked.data_dir);
  if (query::statement_of(sql).kind == query::Statement::Kind::reads) {
    DUNLIN_TRY(asked.as_of.empty()
                   ? runtime::print_query(asked.data_dir + "/log.db", sql, asked.format)
                   : query_as_of(asked, *tables, sql));
    return kOk;
  }
  if (!asked.as_of.empty()) return {Errc::invalid_argument, "--as-of works only with SELECT"};
  if (asked.dry_run) return print_rows(tables->dry_run(sql), asked);
  DUNLIN_ASSIGN(const SharedTables::Written written, tables->write(sql));
  DUNLIN_TRY(wait_as_asked(asked, *tables, written));
  runtime::print_written(storage::stored(written.rows), storage::stored(written.entry),
                         asked.format);
  return kOk;
}

Result<int> print_history(const NodeArguments& asked) {
  return print_rows(runtime::row_history(asked.data_dir, asked.table, asked.key), asked);
}

Result<int> print_outbox(const NodeArguments& asked) {
  return print_rows(runtime::outbox(asked.data_dir), asked);
}

// Waits briefly. Returns whether the process that reads our output has closed the pipe.
bool output_ended(int wait_ms) {
  pollfd out{STDOUT_FILENO, 0, 0};
  return std::fflush(stdout) != 0 || ::poll(&out, 1, wait_ms) > 0;
}

// Prints the changes of a table. Reads tables.db directly, so the node need not be running.
Result<int> watch_table(const NodeArguments& asked) {
  const auto tables = SharedTables::connect(asked.data_dir);
  std::string cursor = asked.cursor;
  for (bool begun = false;; begun = true) {
    Result<RowEvents> read = tables->watch(asked.table, cursor);
    if (!read.ok() && read.error().code == Errc::compacted) read = tables->watch(asked.table, "");
    // Only an error in the first read is fatal. Later reads can fail temporarily while the node
    // rebuilds its tables.
    if (!read.ok() && !begun) return read.error();
    const bool news = read.ok() && !read->events.empty();
    if (read.ok()) cursor = read->cursor;
    for (std::size_t i = 0; news && i < read->events.size(); ++i)
      std::puts(read->events[i].json.c_str());
    if (output_ended(news ? 0 : 50)) return kOk;
  }
}

Result<int> print_events(const NodeArguments& asked) {
  const auto tables = SharedTables::connect(asked.data_dir);
  DUNLIN_TRY(tables->on_event([](const Event& event) {
    const nlohmann::json line{
        {"kind", to_string(event.kind)}, {"subject", event.subject}, {"detail", event.detail}};
    std::puts(line.dump().c_str());
    std::fflush(stdout);
  }));
  while (!output_ended(-1)) continue;
  return kOk;
}

}  // namespace

void add_table_commands(CLI::App& app, Command& chosen) {
  NodeCommand sql(app, chosen, "sql", "Query readings and tables, or change tables", run_sql);
  sql.with_text("statement", "SQL (default: standard input)")
      .with("--as-of", &NodeArguments::as_of,
            "Read the tables as they were at this time in UTC, such as '2026-11-22 10:30'")
      .with_format()
      .with_wait();
  sql.app->add_flag("--dry-run", sql.arguments->dry_run,
                    "Show what would change, and write nothing");
  NodeCommand(app, chosen, "history", "List the writes to a row, with author and time",
              print_history)
      .with("table", &NodeArguments::table, "Name of the table")
      .with("key", &NodeArguments::key,
            "Primary key of the row; for several columns, such as 'van, 7'")
      .with_format();
  NodeCommand(app, chosen, "outbox", "List the writes that no gateway holds yet", print_outbox)
      .with_format();
  NodeCommand(app, chosen, "watch", "Print each change of a table as a line of JSON", watch_table)
      .with("table", &NodeArguments::table, "Name of the table")
      .with("--after", &NodeArguments::cursor, "Begin after the event with this id");
  NodeCommand(app, chosen, "events", "Print events of peers and tables as lines of JSON",
              print_events);
}

}  // namespace dunlin::cli
