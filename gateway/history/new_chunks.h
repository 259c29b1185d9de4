#pragma once

#include "gateway/history/job.h"
#include "gateway/history/sorter.h"

namespace dunlin::gateway::history {

struct NewChunks {
  storage::Senders senders = {};
  // Chunks may be written resolved. Then the job must have no uncommitted changes of the log's
  // node.
  bool resolves = false;
  bool eagerly = false;  // as in due_merges()
};

// Adds the sorter's readings to the job's next transaction, and frees their memory. Returns the
// stream to blame if some series are beyond the quota.
//
// Where readings meet no correction, revocation or other write of their points, their chunks are
// resolved at once, and their series stays clean. They also take in the stored chunks that they
// would merge with. The chunks of other readings are left to settle().
Result<std::optional<Appended::Crowded>> add_new_chunks(Job& job, const Catalog::Log& log,
                                                        Sorter& sorter, const NewChunks& how);

}  // namespace dunlin::gateway::history
