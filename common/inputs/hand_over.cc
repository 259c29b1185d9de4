#include "common/inputs/hand_over.h"

#include <utility>

#include "common/ingest/streams.h"

namespace dunlin::inputs {

namespace {

// Passes rows one by one through the sink's cleaning steps.
Result<void> hand_over_readings(InputSink& sink, const StreamSchema& schema, const Rows& rows,
                                bool provisional, const std::string& where) {
  SelfDefiningStreams streams;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    Reading reading{.stream = schema.name};
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const Cell& cell = rows.cell(row, i);
      const std::string_view text = cell.kind == Cell::Kind::text ? rows.text(cell) : "";
      reading.values.push_back({schema.fields[i], cell, std::string(text)});
    }
    const Result<void> added = streams.add(reading, {rows.time(row), provisional}, sink);
    if (!added.ok() && added.error().code == Errc::closed) return added;
    if (!added.ok()) reading.complain(added.error());
    if (reading.complaint) sink.report(where, *reading.complaint);
  }
  return streams.flush(sink);
}

}  // namespace

Result<void> hand_over(InputSink& sink, const StreamSchema& schema, Rows rows, bool provisional,
                       const std::string& where) {
  if (rows.empty()) return {};
  if (sink.cleans()) return hand_over_readings(sink, schema, rows, provisional, where);
  Result<void> result = sink.append(schema, std::move(rows), provisional);
  if (result.ok() || result.error().code == Errc::closed) return result;
  sink.report(where, result.error());
  return {};
}

}  // namespace dunlin::inputs
