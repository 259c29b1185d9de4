#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/ids.h"
#include "common/base/time/time.h"
#include "dunlin/overflow.h"

namespace dunlin::replication {

// Configures a track (one of a node's parallel logs): when buffered readings are flushed, its size
// limit, and what happens at that limit.
struct TrackPolicy {
  std::string name = "samples";
  Track track = kSamplesTrack;
  std::uint32_t flush_readings = 1000;
  std::uint32_t flush_bytes = 40 * 1024;  // flush at this many buffered bytes, before compression
  Duration flush_interval = std::chrono::seconds(5);
  std::uint64_t bytes_max = 0;  // limit on this log's stored bytes; 0: no limit of its own
  Overflow overflow = Overflow::drop_oldest;
  bool urgent = false;  // as in TrackOptions
};
// Returns the number of the track (parallel log) with this name: 1 for "samples", else a hash of
// the name. The number therefore does not depend on the order of tracks in the configuration.
Track track_of(std::string_view name);

struct OriginOptions {
  std::string name;  // the node's name
  std::vector<TrackPolicy> tracks{TrackPolicy{}};
  std::map<std::string, std::string> stream_tracks;  // stream name -> track name
  std::uint64_t boot = 0;               // number of the current boot, for provisional times
  std::string boot_id = {};             // the kernel's id of this boot
  bool hardware_clock = false;          // the board has kept its time since the previous boot
  std::uint64_t storage_bytes_max = 0;  // size limit of the database; 0: none
  std::uint64_t disk_free_min = 0;
  // Appends must wait while more than this many uncompressed bytes are not yet on disk.
  std::size_t unwritten_bytes_max = 64 * 1024;
  bool has_broker = true;  // without one, a node that knows no other node is alone with its logs
  // In a group: the database is exactly as this node has closed it, so it is no restored copy.
  bool untouched = false;
  // Limits `untouched`: a rollback of the whole disk may have brought that state back.
  bool maybe_rolled_back = false;
  // The streams that end with imported readings. They cannot be silent before a live reading.
  std::set<std::string> imported_streams = {};
};

}  // namespace dunlin::replication
