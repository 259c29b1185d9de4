#pragma once

#include "common/query/samples_table.h"

namespace dunlin::query {

// The newest values of each device, as a table-valued function:
//
//   latest(stream [, fields]) -> (time, node, name, field, value)
//
//   SELECT name, field, value FROM latest('air', 'temperature, humidity')
//
// `fields` is a comma-separated list; the default '*' selects all fields. The result has one row
// per device and field, sorted by device name, device id and field position.
//
// A device may report its fields in separate readings, so the function searches each device's
// kLatestReadings most recent readings of the stream. Fields with no value in those readings are
// omitted. Readings without a UTC timestamp are ignored.
inline constexpr std::size_t kLatestReadings = 100;

// Registers the SQL function latest().
Result<void> register_latest(SamplesContext& context);

}  // namespace dunlin::query
