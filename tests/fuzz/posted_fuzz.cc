// Fuzzes the body of POST /v1/readings. Accepted rows must have one value for each field.
#include "common/api/write/posted_columns.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  const auto posted = api::parse_posted_columns(std::string(as_text(input)));
  if (!posted.ok()) return;
  const Rows& rows = posted->readings.rows;
  DUNLIN_CHECK(rows.fields() > 0 && rows.fields() == posted->readings.schema.fields.size());
  for (std::size_t row = 0; row < rows.size(); ++row) {
    const Cell& last = rows.cell(row, rows.fields() - 1);
    DUNLIN_CHECK(last.kind != Cell::Kind::text || rows.text(last).size() < input.size());
  }
}
