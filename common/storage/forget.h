#pragma once

#include <functional>
#include <string>

#include "common/log/log_id.h"
#include "common/log/stored.h"
#include "dunlin/result.h"

namespace dunlin::storage {

// An agent's "interest" setting says which other nodes' logs it replicates. These functions delete
// the logs that it no longer wants after the setting changes. The table `meta` records the last
// setting (`interest`) and the nodes whose logs must never be deleted this way (`own_nodes`), such
// as this device under a former key.

// Returns the recorded interest; "" if none was recorded or the file does not exist.
Result<std::string> noted_interest(const std::string& path);

// Records which logs this node replicates (its interest); the database may be open. The first call
// also protects all nodes that already have logs in the file from forget_logs().
Result<void> note_interest(const std::string& path, const NodeId& self,
                           const std::string& interest);

// Deletes the `unwanted` logs of other nodes if the recorded interest differs from `interest`. The
// database must not be open. The replica can fetch deleted logs again later. `unwanted` gets what
// is known of the log's node, or just its id.
// Returns the number of deleted logs; 0 if the file does not exist. Each log is a transaction, so
// the next call continues after an error. Returns an error when LogStore::open has to repair the
// file first. Calls `on_progress` repeatedly, also within a log.
Result<std::size_t> forget_logs(
    const std::string& path, const NodeId& self, const std::string& interest,
    const std::function<bool(const LogId&, const KnownNode&)>& unwanted,
    std::function<void()> on_progress = [] {});

}  // namespace dunlin::storage
