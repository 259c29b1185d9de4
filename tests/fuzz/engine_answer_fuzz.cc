// Fuzzes what sinks read from ClickHouse, from Prometheus and from their own files of cursors.
#include "gateway/sinks/clickhouse/cursors.h"
#include "gateway/sinks/journal.h"
#include "gateway/sinks/prometheus/query.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  using namespace gateway;
  const std::string_view text = as_text(input);
  if (const auto rows = clickhouse::rows_of(text, 6); rows.ok()) {
    for (const clickhouse::Row& row : *rows) {
      (void)row.unhex(0);
      (void)row.number<double>(5);
    }
    clickhouse::Cursors::Claims all;
    (void)clickhouse::Cursors::parse(*rows, all);
    for (const auto& [log, claims] : all) {
      for (const auto& [written, claim] : claims) DUNLIN_CHECK(!claim.entries().contains(0));
    }
  }
  (void)remote_write::parse_answer(text);
  if (const auto journal = Journal::parse(text); journal.ok()) (void)journal->all();
}
