#pragma once

#include "cli/client/client.h"
#include "common/base/time.h"
#include "common/base/time_zone.h"
#include "common/ingest/formats/format_table.h"
#include "dunlin/stream.h"
#include "dunlin/tables.h"

namespace dunlin::cli {

// Reads any number of readings of one stream. It fetches them in pages of bounded size, so a slow
// consumer does not keep a query open.
class StreamReader {
 public:
  // Returns `invalid_argument`, with a suggestion, if the node has no such stream.
  static Result<StreamReader> open(const RowSource& node, const std::string& stream);

  // Returns each tag and field that any device has declared, with the tags first. Fields with
  // several types count as doubles. A name that is a tag and a field appears once, as a tag.
  const std::vector<Field>& fields() const { return fields_; }
  bool has_one_device() const { return has_one_device_; }
  bool has_tag(const std::string& key) const;

  // The texts are those of SQL's series(). All but `every` may be empty.
  struct Periods {
    std::string every, zone = {}, aggregate = {}, fill = {}, hold = {};
    std::vector<std::string> group_by = {};  // tags; the groups span devices
  };
  struct Selection {
    UtcMicros from = -(1LL << 61), to = 1LL << 61;  // time range; `to` is exclusive
    std::optional<Periods> periods = {};    // if set, return an aggregate of each, not readings
    std::vector<std::string> devices = {};  // device names or ids; empty = all devices
    std::vector<query::TagCondition> where = {};
    std::size_t page_bytes_max = 32 << 20;  // only the readings of a single time may take more
  };
  using Format = std::function<Result<std::string>(const query::Reading&)>;
  using Write = std::function<Result<void>(std::string_view text)>;
  // Passes the text of each reading to `write`, device by device, and each device's in the order of
  // their times. `format` may see a reading several times. Returns `invalid_argument` for an
  // unknown device or tag.
  Result<void> read(const Selection& selection, const Format& format, const Write& write) const;
  // Returns up to `count` of the newest readings, the oldest first.
  Result<std::vector<query::Reading>> newest(std::int64_t count,
                                             const std::vector<query::TagCondition>& where) const;

 private:
  struct Source;
  struct Buckets;
  StreamReader(RowSource node, std::string stream)
      : node_(std::move(node)), stream_(std::move(stream)) {}
  Source source_of(const Buckets* buckets, const std::vector<query::TagCondition>& where) const;
  Result<Buckets> buckets_of(const Selection& selection) const;
  // An empty `id` stands for all devices. `buckets` may be null.
  Result<void> read_device(const std::string& id, const Selection& selection,
                           const Buckets* buckets, const Format& format, const Write& write) const;

  RowSource node_;
  std::string stream_;
  std::vector<Field> fields_;
  // Whether the table stream_NAME has exactly this stream, and a column of the same name for each
  // tag and field. Otherwise we read `samples`, which is several times slower.
  bool has_plain_table_ = true;
  bool has_one_device_ = false;
};

// Returns the error of an export that has met a tag or field that it did not know.
Error stream_has_changed();
// Converts options such as room=kitchen. Several values of one key mean any of them, and an empty
// value selects the series without that tag.
Result<std::vector<query::TagCondition>> tag_conditions_from(const std::vector<std::string>& pairs);
// Returns the names of all streams of a node.
Result<std::vector<std::string>> stream_names(const RowSource& node);
// Converts microseconds, a time in `zone` such as "2026-11-22 10:30", or an age such as "7d".
Result<UtcMicros> time_from(const std::string& text, const TimeZone& zone = {});

}  // namespace dunlin::cli
