#pragma once

#include <string>

#include "common/core/replication/io.h"

namespace dunlin::simulation {

// Formats a virtual time as seconds, at full precision.
std::string stamp(Instant at);
// Formats a replica's output as human-readable text.
std::string describe(const replication::Output& output);
// Adds one output of a replica to a running, order-dependent hash.
std::uint64_t mix(std::uint64_t hash, const replication::Output& output);

}  // namespace dunlin::simulation
