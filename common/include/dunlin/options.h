#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "dunlin/group.h"
#include "dunlin/interest.h"
#include "dunlin/link.h"
#include "dunlin/overflow.h"
#include "dunlin/transport.h"

namespace dunlin {

// Batching and retention settings of a track, one of a node's parallel logs. Buffered readings are
// written as one log entry as soon as any of the three flush limits is reached.
struct TrackOptions {
  std::string name = "samples";
  std::uint32_t flush_readings = 1000;    // flush when this many readings are buffered
  std::uint32_t flush_bytes = 40 * 1024;  // flush when this many bytes are buffered
  // Flush when the oldest buffered reading has waited this long.
  std::chrono::microseconds flush_interval{5'000'000};
  std::uint64_t bytes_max = 0;                // limit on the track's stored bytes; 0 = none
  std::chrono::microseconds age_max{0};       // how long to keep readings; 0 = for ever
  Overflow overflow = Overflow::drop_oldest;  // what happens when storage is full
  // The agent sends readings of this track at once, whatever LinkOptions says, and never withholds
  // them. With a budget, the reserve pays for them.
  bool urgent = false;
};

// Makes an agent replicate the logs of the named node, even from another cell (group of agents).
struct FollowOptions {
  std::string node{};
  std::string track{};  // the node's log to replicate; empty = all its logs
};

// The options of Database::open(). Most programs set only `data_dir`, and perhaps `group`.
struct DatabaseOptions {
  // The name under which others see this node. A new folder gets HOST-FOLDER by default.
  std::string name{};
  std::string data_dir{};  // the folder with the node's key and data; it is created if necessary
  // With a key, the node is a peer, and replicates without a server. Its folder stays that of a
  // peer, so without the key it runs alone.
  GroupOptions group{};
  // The MQTT broker of a fleet. A folder that `dunlin join` has written knows its broker already.
  std::string broker_url{};
  // The size limit, at which the node drops its oldest readings; 0 = none. By default, a node with
  // neither fleet nor group drops nothing, and returns `storage_full` on a full disk. Other nodes
  // keep to a tenth of the disk, between 64 MiB and 1 GiB. Their tables and unconfirmed readings
  // may exceed that while half of the disk stays free.
  std::optional<std::uint64_t> bytes_max{};

  // ---- Storage ----

  // With less free space, a device drops the readings that a gateway has. Below a quarter of it,
  // the disk counts as full.
  std::uint64_t disk_free_min = 16 * 1024 * 1024;
  // How many bytes of the shared tables one device may fill. Peers, gateways, the operator, and the
  // nodes of a fleet without certificates may fill 128 times as much. Use one value on all nodes.
  std::uint64_t table_quota = 8 * 1024 * 1024;
  std::vector<TrackOptions> tracks{TrackOptions{}};  // a peer takes only the limits for flushing
  // Maps a stream's name to the track that stores it. Other streams go to the first track.
  std::map<std::string, std::string> stream_tracks{};

  // ---- Only in a fleet. A joined folder has `name`, `fleet` and `cells` in its certificate. ----

  std::string fleet = "default";
  std::vector<std::string> cells{"default"};
  bool tables = true;  // false saves a paid link the changes of all tables; readings still work
  // Whose readings to replicate beside the own ones. open() deletes those outside this scope.
  InterestScope interest = InterestScope::own;
  std::vector<FollowOptions> follows{};
  // The node may delete a reading once `archive_acks` gateways have acknowledged it. If
  // `archive_gateways` lists node ids, only those gateways count.
  std::vector<std::string> archive_gateways{};
  std::size_t archive_acks = 1;
  LinkOptions link{};
  // MQTT's keep-alive. 0 chooses 20 s on a gateway, 270 s on a device, and 18 h if `link` is paced.
  std::chrono::seconds keep_alive{0};
  // Settings for the broker connection. open() sets the fields `url`, `client_id`, `seed` and
  // `keep_alive` itself.
  TransportOptions transport{};
};

}  // namespace dunlin
