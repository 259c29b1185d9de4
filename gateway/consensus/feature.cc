#include "gateway/feature.h"

#include "common/api/read/queries.h"
#include "gateway/consensus/consensus.h"

namespace dunlin::gateway {

Feature consensus_feature(config::Table& root) {
  const std::optional<Etcd> etcd = Etcd::read(root);
  const auto health = std::make_shared<ConsensusHealth>();
  return {.prepare =
              [=](Setup& setup) {
                setup.agreement = consensus_through(etcd, setup.database.fleet, *health);
              },
          .start = [=](Context& context) -> Result<void> {
            if (!etcd) return {};
            api_of(context).queries().allow_agreed_writes(tables::Agreement::kWaitingMax);
            context.on_metrics(std::bind_front(&ConsensusHealth::add_metrics, health));
            context.on_status(std::bind_front(&ConsensusHealth::add_problems, health));
            return {};
          }};
}

}  // namespace dunlin::gateway
