#pragma once

#include <map>
#include <vector>

#include "common/core/replication/io.h"

namespace dunlin::simulation {

// The distribution of some values.
struct Spread {
  std::size_t count = 0;
  double p50 = 0, p99 = 0, max = 0;
};
Spread spread_of(std::vector<double> values);

// Records when each segment of readings was created, and when it became durable on the gateways.
class Arrivals {
 public:
  // Records the creation of the segments in `write`, ignoring retried writes. `gateways` is the
  // number of gateways that should receive them.
  void cut(Instant now, const replication::Write& write, std::size_t gateways);
  void arrived(Instant now, const replication::Replicated& replicated);

  std::uint64_t segments() const { return segments_.size(); }
  std::uint64_t readings() const { return readings_; }  // segments that were created
  std::uint64_t at_one() const { return at_one_; }      // segments on at least one gateway
  std::uint64_t at_all() const { return at_all_; }      // segments on all gateways
  // Remembers all segments created so far, so that marked_missing() can count those that some
  // gateway still lacks.
  void mark();
  std::size_t marked_missing() const { return marked_missing_; }

  // Returns the latency in seconds from a segment's creation until a gateway first stored it.
  // Covers the delivered segments created between `from` and `to`.
  Spread lag(Instant from, Instant to) const;

 private:
  struct Segment {
    Instant cut;
    Duration lag{-1};
    std::uint32_t readings = 0;
    std::uint16_t gateways = 0;
    std::uint16_t seen = 0;
  };
  struct End {
    Seq last;
    std::size_t segment;
  };

  std::vector<Segment> segments_;  // in the order of their creation
  std::map<LogId, std::vector<End>> logs_;
  std::uint64_t readings_ = 0, at_one_ = 0, at_all_ = 0;
  std::size_t marked_ = 0, marked_missing_ = 0;
};

}  // namespace dunlin::simulation
