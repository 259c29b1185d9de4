#pragma once

#include <functional>

#include "common/base/shared_tables.h"
#include "common/query/query.h"
#include "dunlin/result.h"

namespace dunlin::daemon {

// Output helpers for the command-line tools. They print to stdout; `format` is text, csv or json.

// Prints text that may come from other nodes. Escapes its control characters for a terminal; files
// and pipes get the exact bytes. print_line() adds a line end.
void print_text(std::string_view text);
void print_line(std::string_view text);

// Prints a result, or returns its error. Returns `too_large` after a truncated result in CSV, which
// cannot say so itself.
Result<void> print_result(const Result<SqlResult>& result, const std::string& format);
// Prints the rows that a function passes to its sink, as they come.
using ProduceRows = std::function<Result<void>(query::RowSink& sink)>;
Result<void> print_rows(const std::string& format, const ProduceRows& produce);
// Runs a query on the files of a node, and prints all its rows and notes.
Result<void> print_query(const std::string& data_dir, const std::string& sql,
                         const std::string& format);
// Does the same with a reader of `database`, but leaves the note about late readings to the caller.
Result<void> print_query(query::Reader& reader, const std::string& database, const std::string& sql,
                         const std::string& format);
void print_written(const SharedTables::Written& written, const std::string& format);

}  // namespace dunlin::daemon
