#pragma once

#include <functional>
#include <string>

#include "common/core/log/log_id.h"
#include "common/core/log/stored.h"
#include "dunlin/result.h"

namespace dunlin::storage {

// An agent's "interest" setting says which other nodes' logs it replicates. These functions delete
// the logs that it no longer wants after the setting changes. The table `meta` records the last
// setting (`interest`) and the nodes whose logs must never be deleted this way (`own_nodes`), such
// as this device under a previous key.

// Returns the stored `interest` setting; "" if there is none or the file does not exist.
Result<std::string> noted_interest(const std::string& path);

// Records which logs this node replicates (its interest); the database may be open. The first call
// also protects all nodes that already have logs in the file from forget_logs().
Result<void> note_interest(const std::string& path, const NodeId& self,
                           const std::string& interest);

// If the `interest` setting has changed, deletes other nodes' logs that match the predicate
// `unwanted`. Its node argument may have only the id set. The database must be closed.
// Returns the number of deleted logs (0 if there is no file), or an error if LogStore::open must
// repair the file first. Uses one transaction per log, so a retry resumes after an error. Calls
// `on_progress` regularly.
Result<std::size_t> forget_logs(
    const std::string& path, const NodeId& self, const std::string& interest,
    const std::function<bool(const LogId&, const KnownNode&)>& unwanted,
    std::function<void()> on_progress = [] {});

}  // namespace dunlin::storage
