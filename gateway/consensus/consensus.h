#pragma once

#include "common/runtime/tables/agreement.h"
#include "gateway/consensus/etcd.h"
#include "gateway/consensus/health.h"

namespace dunlin::gateway {

// Returns what a TableService needs to write agreed tables through etcd, and to fold what etcd
// decided (common/doc/tables.md, "Agreed tables"). Returns an empty function without `etcd`.
// `health` must outlive the service.
runtime::StartAgreement consensus_through(const std::optional<Etcd>& etcd, const std::string& fleet,
                                          ConsensusHealth& health);

}  // namespace dunlin::gateway
