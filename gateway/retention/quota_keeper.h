#pragma once

#include "common/node/quotas.h"
#include "gateway/feature.h"

namespace dunlin::gateway::retention {

// The section [quota] of the configuration. 0 stands for the default.
struct QuotaConfig {
  static QuotaConfig read(config::Table table);
  std::uint64_t bytes_per_day = 0, series = 0;
};

// Keeps the node's quotas in step with the clock and the room, carries them over a restart, and
// names the writers that come near them (docs/internals/history.md#quotas).
class QuotaKeeper {
 public:
  QuotaKeeper(Context& context, QuotaConfig config);

  // Return the quota of each token and device. `room` is the most that the database may take.
  std::uint64_t bytes_per_day(std::uint64_t room) const;
  std::uint64_t series() const;

  // Call it about once a second, from one thread.
  void tick(std::uint64_t room);

 private:
  Result<void> load();
  Result<void> save();
  bool is_revoked(const Writer& writer) const;

  Context& context_;
  const QuotaConfig config_;
  node::Quotas& quotas_;
  UtcMicros drained_at_;
  node::Quotas::Used saved_;
};

}  // namespace dunlin::gateway::retention
