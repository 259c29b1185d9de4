#pragma once

#include "common/tables/service/agreement.h"
#include "gateway/consensus/etcd.h"
#include "gateway/consensus/health.h"

namespace dunlin::gateway {

// Returns the factory with which a TableService writes agreed tables through etcd, and applies the
// writes of other gateways (docs/internals/tables.md, "Agreed tables"). Returns an empty function
// if `etcd` is empty. `health` must outlive the service.
tables::StartAgreement consensus_through(const std::optional<Etcd>& etcd, const std::string& fleet,
                                         ConsensusHealth& health);

}  // namespace dunlin::gateway
