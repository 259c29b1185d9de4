#pragma once

#include <cstddef>

#include "common/core/log/points.h"
#include "dunlin/stream.h"

// Every node that stores a log keeps the log's stream definitions in memory, in all their versions.
// These quotas bound that memory for each origin, in the bytes of definition_cost(). On a gateway,
// definitions that no stored reading uses do not count (storage/history/unused_definitions.h).
namespace dunlin {

// The most tags and fields that a writer may give a stream. That leaves some columns to others.
inline constexpr std::size_t kWriterFieldsMax = 1500;
// An input defines no more than this in one run, so that one sensor leaves room for the others.
inline constexpr std::size_t kInputDefinitionsMax = 4 << 20;
// A node refuses readings that need further definitions in its own log.
inline constexpr std::size_t kOwnDefinitionsMax = 8 << 20;
// Streams that only a message names, such as the ids of passing cars, may fill this much of an
// input's quota. The rest is left for streams that the configuration names, and for new fields.
inline constexpr std::size_t kInputNewStreamsMax = kInputDefinitionsMax / 8 * 7;
// Returns whether a writer may hold `own` of a node's quota, of which `all` is then taken. It
// always leaves a quarter of what the other writers have left. This limits each token, and those
// streams of the inputs.
inline bool is_within_share(std::size_t own, std::size_t all) {
  return all + own / 3 <= kOwnDefinitionsMax;
}
inline constexpr char kDefinitionsShare[] = "definitions_share";  // the reason of a token's refusal
// Queries, rules and sinks ignore the further definitions of one node, counted over all its epochs.
inline constexpr std::size_t kOriginDefinitionsMax = 12 << 20;
// Definitions of a schema that the node has had before take no quota, but 8 bytes of memory each.
inline constexpr std::size_t kRepeatedDefinitionsMax = 2'000'000;

inline std::size_t definition_cost(const Field& field) {
  std::size_t cost = 96 + field.name.size() + field.unit.size() + field.label.size();
  for (const StateName& state : field.states) cost += 64 + state.value.size() + state.name.size();
  return cost;
}

// Returns about how many bytes of memory one version of a stream takes. Clients of InfluxDB may
// make a measurement for each sensor, so the first 4 KiB of a definition of points count a quarter.
inline std::size_t definition_cost(const StreamSchema& schema) {
  std::size_t cost = 256 + schema.name.size();
  for (const Field& field : schema.fields) cost += definition_cost(field);
  return defines_points(schema) ? cost - std::min<std::size_t>(cost, 4096) / 4 * 3 : cost;
}

}  // namespace dunlin
