#pragma once

#include "common/query/sql/samples_table.h"
#include "common/series/cursor.h"

namespace dunlin::query {

// The newest values of each series, as a table-valued function:
//
//   latest(stream [, fields [, 'stored']]) -> (time, node, device, field, value, stream, tags)
//
//   SELECT device, field, value FROM latest('air', 'temperature, humidity')
//
// `fields` is a comma-separated list; the default '*' selects all fields. The result has one row
// for each series and field, sorted by device name, device id, tags and field position. `tags` is a
// JSON object. The stream '*' stands for all streams.
//
// Each field has its own newest value, because a sensor may report its fields in separate readings.
// Readings without a UTC timestamp are ignored, and so are those that are dated ahead. A word
// among numbers counts as a value, but is NULL unless Snapshot::words shows it.

// Gives the newest values that are not dated ahead, such as this hour's price in a list that
// reaches into tomorrow. A time is ahead if neither this machine's clock nor that of the reading's
// device has reached it. The values of a live sensor (dated_ahead.h) also count if they are a
// little ahead, or while this machine's clock is probably behind.
class PresentValues {
 public:
  // `context` must outlive the object. The other arguments are those of the cursor.
  PresentValues(Snapshot& context, series::Selector selector, ChosenFields fields);

  // Returns what SeriesCursor::latest() would return without the readings that are dated ahead. The
  // result is valid until the next call, or until the cursor moves. Errors are those of the cursor.
  Result<std::span<const NearValue>> of(SeriesCursor& cursor, const Series& series);

 private:
  Result<UtcMicros> present_of(const Catalog::Log& log);
  Result<std::span<const NearValue>> newest_until(const Series& series, UtcMicros end);
  Result<bool> is_live(const Series& series, std::size_t field, const NearValue& newest);

  Snapshot& context_;
  series::Selector selector_;
  const ChosenFields fields_;
  const UtcMicros now_;
  std::map<const Catalog::Log*, UtcMicros> clocks_;
  // The answers of newest_until() for one device, by their end and by tags.
  std::string device_;
  std::map<UtcMicros, std::map<std::string, std::vector<NearValue>>> of_device_;
};

// Registers the SQL function latest().
Result<void> register_latest(Snapshot& context);

}  // namespace dunlin::query
