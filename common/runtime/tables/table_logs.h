#pragma once

#include <memory>
#include <optional>

#include "common/security/bundle.h"
#include "common/storage/feed.h"
#include "common/table/access.h"

namespace dunlin::runtime {

// Reads a node's log.db, and says which changes of the tables count. The node may run meanwhile.
// Not thread-safe.
class TableLogs {
 public:
  static Result<std::unique_ptr<TableLogs>> open(const std::string& data_dir);

  // Returns the log's author and its rights, which its certificate says. Returns nothing while this
  // node lacks the certificate.
  Result<std::optional<table::Author>> author_of(const LogId& log);
  // Returns the last entry that counts: the last stored one, or an earlier one if the log's node
  // was revoked.
  Result<Seq> last_of(const storage::FeedLog& log);

  storage::LogFiles files;

 private:
  std::optional<security::Membership> membership_;  // nothing in an open fleet
};

}  // namespace dunlin::runtime
