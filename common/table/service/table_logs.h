#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "common/replication/table_log_quota.h"
#include "common/storage/feed.h"
#include "common/table/access.h"

namespace dunlin::table {

// Reads log.db to determine which logged table changes are authorised. The node may be running
// concurrently. Not thread-safe.
class TableLogs {
 public:
  // Returns the role in a node's certificate, or nothing without a valid one. `stored` is the
  // certificate in log.db, and may be empty.
  using RoleOf = std::function<std::optional<Role>(const NodeId& node, ByteView stored)>;
  // Without `role_of`, reads the fleet's certificates from `data_dir`. Without `limits`, authors
  // have no quota.
  static Result<std::unique_ptr<TableLogs>> open(
      const std::string& data_dir, std::optional<replication::TableLogLimits> limits = {},
      RoleOf role_of = {});

  // Returns the log's author, with the permissions granted by its certificate. Returns nothing if
  // the certificate has not arrived yet.
  Result<std::optional<Author>> author_of(const LogId& log);
  // Returns the sequence number of the log's last valid entry. This is the last stored entry,
  // unless revoking the author's certificate cut the log short.
  Result<Seq> last_of(const storage::FeedLog& log);

  storage::LogFiles files;

 private:
  std::optional<replication::TableLogLimits> limits_;
  RoleOf role_of_;
};

}  // namespace dunlin::table
