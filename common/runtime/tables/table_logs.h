#pragma once

#include <memory>
#include <optional>

#include "common/security/bundle.h"
#include "common/storage/feed.h"
#include "common/table/access.h"

namespace dunlin::runtime {

// Reads log.db to determine which logged table changes are authorised. The node may be running
// concurrently. Not thread-safe.
class TableLogs {
 public:
  static Result<std::unique_ptr<TableLogs>> open(const std::string& data_dir);

  // Returns the log's author, with the permissions granted by its certificate. Returns nothing if
  // the certificate has not arrived yet.
  Result<std::optional<table::Author>> author_of(const LogId& log);
  // Returns the sequence number of the log's last valid entry. This is the last stored entry,
  // unless revoking the author's certificate cut the log short.
  Result<Seq> last_of(const storage::FeedLog& log);

  storage::LogFiles files;

 private:
  std::optional<security::Membership> membership_;  // empty if the fleet uses no certificates
};

}  // namespace dunlin::runtime
