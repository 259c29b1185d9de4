#pragma once

#include <functional>
#include <optional>

#include "common/core/replication/receive/table_log_quota.h"
#include "common/series/follow/follower.h"
#include "common/tables/access.h"

namespace dunlin::tables {

// Reads log.db to determine which logged table changes are authorised. The node may be running
// concurrently. Not thread-safe.
class TableLogs {
 public:
  // Returns the role in a node's certificate, or nothing without a valid one. `stored` is the
  // certificate in log.db, and may be empty.
  using RoleOf = std::function<std::optional<Role>(const NodeId& node, ByteView stored)>;
  // Without `role_of`, reads the fleet's certificates from `data_dir`. Without `limits`, authors
  // have no quota.
  static Result<TableLogs> open(const std::string& data_dir,
                                std::optional<replication::TableLogLimits> limits = {},
                                RoleOf role_of = {});

  // Returns the log's author, with the permissions granted by its certificate. Returns nothing if
  // the certificate has not arrived yet.
  Result<std::optional<Author>> author_of(const LogId& log);

  series::Follower follower;  // follows the logs of table changes
  bool open_fleet = false;    // the fleet has no certificates

 private:
  explicit TableLogs(series::Follower logs) : follower(std::move(logs)) {}

  std::optional<replication::TableLogLimits> limits_;
  RoleOf role_of_;
  bool in_group_ = false;
};

}  // namespace dunlin::tables
