#pragma once

#include "common/base/time.h"
#include "common/base/time_zone.h"
#include "common/formats/format_table.h"
#include "dunlin/stream.h"
#include "dunlin/tables.h"

namespace dunlin::cli {

// Reads any number of readings of one stream. It uses many small queries, so it stays within the
// limits of a node, and a slow consumer does not keep the node's database busy.
class StreamReader {
 public:
  // Returns `invalid_argument`, with a suggestion, if the node has no such stream.
  static Result<StreamReader> open(SharedTables& node, const std::string& stream);

  // Returns each field that any device has declared. Fields with several types count as doubles.
  const std::vector<Field>& fields() const { return fields_; }

  struct Selection {
    UtcMicros from = -(1LL << 61), to = 1LL << 61;  // time range; `to` is exclusive
    Duration every{0};  // if not 0, return the mean of each period of this length, not readings
    std::vector<std::string> devices = {};  // device names or ids; empty = all devices
  };
  using Take = std::function<Result<void>(const query::Reading&)>;
  // Passes the readings to `take` device by device, each device's in the order of their times.
  Result<void> read(const Selection& selection, const Take& take);
  // Returns up to `count` of the newest readings, the oldest first.
  Result<std::vector<query::Reading>> newest(std::int64_t count);

 private:
  StreamReader(SharedTables& node, std::string stream) : node_(node), stream_(std::move(stream)) {}
  Result<void> read_device(const std::string& id, const Selection& selection, const Take& take);

  SharedTables& node_;
  std::string stream_;
  std::vector<Field> fields_;
};

// Returns the names of all streams of a node.
Result<std::vector<std::string>> stream_names(SharedTables& node);
// Converts microseconds, a time in `zone` such as "2026-11-22 10:30", or an age such as "7d".
Result<UtcMicros> time_from(const std::string& text, const TimeZone& zone = {});

}  // namespace dunlin::cli
