#pragma once

#include <string>

#include "common/query/query.h"
#include "common/query/reading.h"
#include "dunlin/tables.h"

namespace dunlin::query {

// Escapes control characters to prevent terminal escape injection. A newline becomes \n.
std::string printable(const std::string& text);
// Escapes the control characters of CSV, JSON or lines of text as JSON does, such as \u001b. Keeps
// tabs and line ends.
std::string for_terminal(std::string_view text);

// Formats a result as an aligned text table with a header. Numbers are right-aligned, NULL is
// blank, and control characters are escaped. Columns such as `time` or `max(time)` appear as
// "2026-11-22T09:30:00.250Z". A footer indicates if the result was truncated.
std::string format_text(const Table& table);

// Formats CSV (RFC 4180) with a header line. NULL is an empty field, an empty text is "". Blobs are
// hex text. Texts that look like formulas get an apostrophe; see escape_formula().
std::string format_csv(const Table& table);

// Formats {"columns":[...],"rows":[[...],...],"truncated":bool}. NULL and non-finite numbers are
// null, blobs are hex text, and bytes that are not UTF-8 become U+FFFD.
std::string format_json(const Table& table);

// Formats {"changed":N,"entry":N}, and the members of a table if the write returned one.
std::string format_json(const SharedTables::Written& written);

// Formats {"time":...,"stream":...,"node":...,"name":...,"fields":{...}} on one line.
std::string format_json(const Reading& reading);
// Formats a value without quotes or escapes. NULL gives an empty text.
std::string plain_text(const Value& value);

// Formats a result incrementally. Concatenating the output of each part() and of end() gives the
// same text as format_csv() or format_json().
class PartFormatter {
 public:
  explicit PartFormatter(bool json) : json_(json) {}
  std::string part(const Table& rows);
  std::string end(bool truncated = false) const;

 private:
  const bool json_;
  bool first_ = true;
  bool empty_ = true;
};

}  // namespace dunlin::query
