#pragma once

#include <vector>

#include "common/core/log/signer.h"
#include "common/core/log/stored.h"

namespace dunlin::replication {

// Encodes the `wanted` entries of this node's stored segments in as few bytes as it can. It merges
// small segments, and cuts off other entries. `segments` belong to one log and come newest first,
// as storage returns them; so does the result. A segment that does not verify stays as it is,
// because our signature would make its damage look true.
std::vector<StoredSegment> repack(const std::vector<StoredSegment>& segments, Interval wanted,
                                  Signer& signer, Verifier& verifier);

}  // namespace dunlin::replication
