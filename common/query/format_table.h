#pragma once

#include <string>

#include "common/query/query.h"

namespace dunlin::query {

// Escapes control characters, so that no stored text can steer a terminal. A newline becomes \n.
std::string printable(const std::string& text);

// Formats a result for people: aligned columns with a header, numbers to the right, NULL blank, and
// microseconds in a column like `time` or `max(time)` as "2026-11-22T09:30:00.250Z". Cells are
// printable(). A last line reports omitted rows.
std::string format_text(const Table& table);

// Formats CSV (RFC 4180) with a header line. NULL is an empty field, an empty text is "". Blobs are
// hex text.
std::string format_csv(const Table& table);

// Formats {"columns":[...],"rows":[[...],...],"truncated":bool}. NULL and non-finite numbers are
// null, blobs are hex text, and bytes that are not UTF-8 become U+FFFD.
std::string format_json(const Table& table);

// Formats a result that arrives in parts. All parts and end() together equal the output of
// format_csv() or format_json().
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
