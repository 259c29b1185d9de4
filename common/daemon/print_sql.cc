#include "common/daemon/print_sql.h"

#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <climits>
#include <cstdio>
#include <cstring>
#include <filesystem>

#include "common/base/data_files.h"
#include "common/base/text/text.h"
#include "common/client/lateness.h"
#include "common/node/process_clock.h"
#include "common/query/output/format_table.h"
#include "common/series/warnings/read_set.h"

namespace dunlin::daemon {

namespace {

// Limits for exports. A running query blocks checkpoints, so the database's WAL keeps growing.
constexpr auto kExportMax = std::chrono::minutes(10);
constexpr std::uint64_t kExportWalBytesMax = 8 * 1024 * 1024;  // twice the WAL's usual size

std::string for_stdout(std::string_view text) {
  static const bool terminal = ::isatty(STDOUT_FILENO) != 0;
  return terminal ? query::for_terminal(text) : std::string(text);
}

// Writes to stdout. Fails at `deadline`, or if a slow consumer holds the query open for so long
// that the database's WAL grows too large.
Result<void> print(std::string_view text, std::chrono::steady_clock::time_point deadline,
                   const std::string& database) {
  while (!text.empty()) {
    if (std::chrono::steady_clock::now() > deadline)
      return {Errc::timeout, "the reader of the output took too long"};
    pollfd out{STDOUT_FILENO, POLLOUT, 0};
    if (::poll(&out, 1, 1000) == 0) {
      std::error_code none;
      const std::uintmax_t wal = std::filesystem::file_size(database + "-wal", none);
      if (!none && wal > kExportWalBytesMax)
        return {
            Errc::backpressure,
            "the reader of the output is so slow that the database grows; write to a file first"};
      continue;
    }
    // A writable pipe accepts PIPE_BUF bytes without blocking.
    const ssize_t taken =
        ::write(STDOUT_FILENO, text.data(), std::min<std::size_t>(text.size(), PIPE_BUF));
    if (taken > 0) text.remove_prefix(static_cast<std::size_t>(taken));
    if (taken < 0 && errno != EINTR && errno != EAGAIN)
      return {Errc::io, std::string("cannot write to standard output: ") + std::strerror(errno)};
  }
  return {};
}

Result<void> print_streamed(const std::string& format, const ProduceRows& produce,
                            const std::function<Result<void>(std::string_view)>& out) {
  bool begun = false;
  query::RowWriter writer(query::RowWriter::format_named(format), [&](const std::string& part) {
    begun = true;
    return out(part);
  });
  Result<void> done = produce(writer);
  if (done.ok()) done = out(writer.finish() + (format == "json" ? "\n" : ""));
  if (done.ok() || !begun) return done;
  std::fflush(stdout);
  std::fputs("\nThe result is incomplete.\n", stderr);
  return done;
}

}  // namespace

void print_text(std::string_view text) {
  const std::string shown = for_stdout(text);
  std::fwrite(shown.data(), 1, shown.size(), stdout);
}

void print_line(std::string_view text) {
  print_text(std::string(text) + '\n');
}

Result<void> print_result(const Result<SqlResult>& result, const std::string& format) {
  if (!result.ok()) return result.error();
  const std::string text = format == "json"  ? query::format_json(*result) + "\n"
                           : format == "csv" ? query::format_csv(*result)
                                             : query::format_text(*result);
  print_text(text);
  if (!result->truncated || format != "csv") return {};
  return {Errc::too_large, "the result has only its first " + count_of(result->rows.size(), "row")};
}

Result<void> print_query(const std::string& data_dir, const std::string& sql,
                         const std::string& format) {
  node::process_clock::follow(data_dir);
  const std::string database = log_file_in(data_dir), name = "the node in " + data_dir;
  DUNLIN_ASSIGN(query::Reader reader, query::Reader::open(database));
  const client::NodeClient running(client::socket_transport(data_dir + "/" + kCommandSocket, name),
                                   name);
  const node::Lateness lateness = client::remote_lateness(running, data_dir);
  DUNLIN_TRY(print_query(reader, database, sql, format));
  const std::string late = reader.read_set().empty() ? "" : lateness(reader);
  if (!late.empty()) query::print_warning({Warning::Code::incomplete, late});
  return {};
}

Result<void> print_query(query::Reader& reader, const std::string& database, const std::string& sql,
                         const std::string& format) {
  const auto deadline = std::chrono::steady_clock::now() + kExportMax;
  reader.read_set() = {};
  DUNLIN_TRY(print_streamed(
      format, [&](query::RowSink& sink) { return reader.stream_rows(sql, {}, sink, kExportMax); },
      [&](std::string_view text) { return print(for_stdout(text), deadline, database); }));
  std::ranges::for_each(reader.read_set().warnings(), query::print_warning);
  return {};
}

Result<void> print_rows(const std::string& format, const ProduceRows& produce) {
  return print_streamed(format, produce, [](std::string_view text) -> Result<void> {
    print_text(text);
    if (std::ferror(stdout) == 0) return {};
    return {Errc::io, std::string("cannot write to standard output: ") + std::strerror(errno)};
  });
}

void print_written(const SharedTables::Written& written, const std::string& format) {
  if (format == "json") {
    std::printf("%s\n", query::format_json(written).c_str());
  } else if (!written.returned.columns.empty()) {
    (void)print_result(written.returned, format);
  } else {
    std::printf("%s changed\n", count_of(written.rows, "row").c_str());
  }
}

}  // namespace dunlin::daemon
