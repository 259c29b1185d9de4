// The command import: puts the rows of a CSV file into a table (docs/tables.md, "Import rows").
#include <sqlite3.h>

#include <cmath>
#include <cstdio>
#include <fstream>
#include <span>

#include "cli/node_commands.h"
#include "common/base/files.h"
#include "common/base/utf8.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kImportValuesMax = 2000;  // values in one INSERT
constexpr std::size_t kRecordBytesMax = 128 * 1024;

// Converts an unquoted CSV field to an SQL value. It becomes a number only if the conversion
// round-trips exactly, so 007 stays text.
SqlValue bare_value(const std::string& text) {
  if (text.empty()) return {};
  const std::int64_t integer = std::strtoll(text.c_str(), nullptr, 10);
  if (std::to_string(integer) == text) return integer;
  const double real = std::strtod(text.c_str(), nullptr);
  char again[32];
  if (std::isfinite(real) && text == sqlite3_snprintf(sizeof again, again, "%!.15g", real))
    return real;
  return text;
}

// Reads a record of RFC 4180, as `sql --format csv` writes it: an empty field without quotes is
// NULL. Skips empty lines, and returns no fields at the end.
Result<SqlValues> read_record(std::istream& in) {
  while (in.peek() == '\n' || in.peek() == '\r') in.get();
  SqlValues fields;
  if (in.eof()) return fields;
  std::string text;
  bool has_quotes = false, open = false;
  for (std::size_t bytes = 0; bytes < kRecordBytesMax; ++bytes) {
    const int c = in.get();
    if (in.bad()) return {Errc::io, "cannot read the file"};
    if (c == EOF && open) break;
    if (c == '"' && open && in.peek() == '"') {
      text += static_cast<char>(in.get());
    } else if (c == '"' && (open || text.empty())) {
      open = !open, has_quotes = true;
    } else if (!open && (c == ',' || c == '\n' || c == '\r' || c == EOF)) {
      if (!is_utf8(text)) return {Errc::malformed, "save the file with the encoding UTF-8"};
      fields.push_back(has_quotes ? SqlValue(text) : bare_value(text));
      if (c != ',') return fields;
      text.clear(), has_quotes = false;
    } else {
      text += static_cast<char>(c);
    }
  }
  return {Errc::malformed, "a quote is not closed, or the row is longer than 128 KiB"};
}

std::string sql_name(const SqlValue& name) {
  const auto* const text = std::get_if<std::string>(&name);
  std::string sql;
  for (const char c : text != nullptr ? *text : std::string()) sql.append(c == '"' ? 2 : 1, c);
  return '"' + sql + '"';
}

class RowImport {
 public:
  RowImport(SharedTables& tables, const std::string& table, const SqlValues& header)
      : tables_(tables), columns_(header.size()) {
    for (const SqlValue& name : header) {
      const std::string comma = places_.empty() ? "" : ", ", column = sql_name(name);
      insert_ += comma + column;
      places_ += comma + "?";
      update_ += comma + column + " = excluded." + column;
    }
    insert_ = "INSERT INTO " + sql_name(table) + "(" + insert_ + ") VALUES";
  }

  // Imports rows until the first invalid one. The rows before that one stay imported.
  Result<void> run(std::istream& in) {
    SqlValues values;
    while (true) {
      const Result<SqlValues> row = read_record(in);
      const bool good = row.ok() && row->size() == columns_;
      if (good) values.insert(values.end(), row->begin(), row->end());
      if (!good || values.size() >= kImportValuesMax) DUNLIN_TRY(write(std::exchange(values, {})));
      if (!row.ok()) return row.error();
      if (row->empty()) return {};
      if (!good) return {Errc::malformed, "the row has another number of fields than the header"};
    }
  }

  std::size_t rows = 0;  // imported so far
  std::vector<SharedTables::Written> writes;

 private:
  // Inserts rows. If the write is refused, retries each half, until the parts fit into a log entry
  // or the invalid row is found.
  Result<void> write(std::span<const SqlValue> values) {
    const std::size_t count = values.size() / columns_;
    if (count == 0) return {};
    std::string sql = insert_;
    for (std::size_t i = 0; i < count; ++i) sql += (i == 0 ? "(" : ", (") + places_ + ")";
    const auto written = tables_.write(sql + " ON CONFLICT DO UPDATE SET " + update_,
                                       SqlValues(values.begin(), values.end()));
    if (written.ok()) {
      rows += count;
      writes.push_back(*written);
      return {};
    }
    const Errc code = written.error().code;
    if (count == 1 || code == Errc::timeout || code == Errc::closed || code == Errc::backpressure)
      return written.error();
    DUNLIN_TRY(write(values.first(count / 2 * columns_)));
    return write(values.subspan(count / 2 * columns_));
  }

  SharedTables& tables_;
  const std::size_t columns_;
  std::string insert_, places_, update_;
};

Result<int> import_rows(const NodeArguments& asked) {
  std::ifstream in(asked.file, std::ios::binary);
  if (!in) return {Errc::io, "cannot open " + asked.file + ": " + last_os_error()};
  if (in.peek() == 0xef) in.ignore(3);  // a byte-order mark
  DUNLIN_ASSIGN(const SqlValues header, read_record(in));
  if (header.empty()) return {Errc::malformed, asked.file + " is empty"};
  if (sql_name(header[0]).find_first_of(";\t") != std::string::npos)
    return {Errc::malformed, asked.file + " must separate its fields with commas"};
  const auto tables = SharedTables::connect(asked.data_dir);
  RowImport job(*tables, asked.table, header);
  const Result<void> done = job.run(in);
  std::printf("%zu rows imported\n", job.rows);
  if (!done.ok())
    return {done.error().code, asked.file + ", row " + std::to_string(job.rows + 1) +
                                   " after the header: " + done.error().context};
  for (const SharedTables::Written& each : job.writes)
    DUNLIN_TRY(wait_as_asked(asked, *tables, each));
  return kOk;
}

}  // namespace

void add_import_command(CLI::App& app, Command& chosen) {
  NodeCommand(app, chosen, "import", "Insert or update the rows of a CSV file in a table",
              import_rows)
      .with("table", &NodeArguments::table, "Name of the table")
      .with("file", &NodeArguments::file, "CSV file whose first line names the columns")
      .with_wait();
}

}  // namespace dunlin::cli
