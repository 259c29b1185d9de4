#include "agent/posted.h"

#include <algorithm>

#include "common/formats/field_spec.h"
#include "common/formats/text.h"
#include "common/log/limits.h"
#include "common/node/new_rows.h"
#include "common/node/node.h"

namespace dunlin::agent {

namespace {

constexpr auto kDurableWithin = std::chrono::seconds(20);

// Returns whether readings that no gateway has received may already fill half of the log's storage
// limit.
bool is_half_full(const node::NodeReport& report, const DatabaseOptions& options) {
  const std::uint64_t used = report.disk.database_bytes, free = report.disk.disk_free;
  std::uint64_t room = used + free - std::min(free, options.disk_free_min);
  if (options.bytes_max > 0) room = std::min(room, options.bytes_max);
  for (const TrackOptions& track : options.tracks) {
    if (track.bytes_max > 0) room = std::min(room, track.bytes_max);
  }
  std::uint64_t unacked = 0;
  for (const auto& node : report.nodes) {
    for (const auto& log : node.logs) unacked += log.unacked_entries;
  }
  return std::min<std::uint64_t>(used, unacked * kEntryBytesMax) > room / 2;
}

}  // namespace

Result<std::size_t> store_posted(Database& database, const DatabaseOptions& options,
                                 const inputs::Sampler::OnReadings& on_readings,
                                 std::stop_token stop, feature::PostedReadings posted) {
  if (stream_name_from(posted.schema.name) != posted.schema.name)
    return {Errc::invalid_argument,
            "a stream cannot have this name; use " + stream_name_from(posted.schema.name)};
  for (const Field& field : posted.schema.fields) DUNLIN_TRY(check_field_name(field.name));
  DUNLIN_ASSIGN(const NodeId self, NodeId::from_string(database.node_id()));
  DUNLIN_TRY(node::check_tags(database.path(), self, posted.schema));
  Rows& rows = posted.rows;
  std::size_t stored = rows.size();
  const Moment now = node::Node::now();
  const auto uptime = std::chrono::duration_cast<Duration>(now.mono.time_since_epoch()).count();
  for (std::size_t row = 0; !posted.timed && row < rows.size(); ++row)
    rows.set_time(row, now.synchronised ? now.utc : uptime);
  const bool since_boot = !posted.timed && !now.synchronised;
  if (on_readings) on_readings(posted.schema, rows, since_boot);
  if (since_boot) {
    DUNLIN_TRY(database.append_since_boot(posted.schema, std::move(rows), stop));
  } else if (posted.skip_known) {
    DUNLIN_TRY(database.flush(kDurableWithin));
    if (is_half_full(database.node().report(), options))
      return {Errc::storage_full, "half of the agent's log holds readings that no gateway has yet"};
    DUNLIN_ASSIGN(stored, database.append_new(posted.schema, std::move(rows), stop, posted.copies));
  } else {
    DUNLIN_TRY(database.append(posted.schema, std::move(rows), stop));
  }
  const Result<void> flushed = database.flush(kDurableWithin);
  if (flushed.ok()) return stored;
  return {flushed.error().code,
          "the readings are not on the disk yet, but may get there: " + flushed.error().context};
}

}  // namespace dunlin::agent
