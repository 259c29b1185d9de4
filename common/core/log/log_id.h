#pragma once

#include <compare>
#include <functional>
#include <string>

#include "common/base/ids.h"

namespace dunlin {

// Identifies a log. The epoch distinguishes successive databases of a node; the track selects one
// of its parallel logs. Sequence numbers in a log start at 1 and are never reused.
struct LogId {
  NodeId node;
  Epoch epoch;
  Track track;

  auto operator<=>(const LogId&) const = default;
  LogId control() const { return {node, epoch, kControlTrack}; }
  std::string to_string() const;  // "<node>/<epoch as 16 hex digits>/<track>"
  // Reverses to_string(). Returns `malformed` for any other text.
  static Result<LogId> from_string(std::string_view text);
};

// Returns the bytes that stand for a log's id in hashes and signatures: the node id (16 bytes),
// then the epoch and the track (8 bytes each, big endian).
std::array<std::uint8_t, 32> log_id_bytes(const LogId& log);

}  // namespace dunlin

template <>
struct std::hash<dunlin::LogId> {
  std::size_t operator()(const dunlin::LogId& log) const noexcept {
    return std::hash<dunlin::NodeId>{}(log.node) ^
           static_cast<std::size_t>((log.epoch.value * 0x9e3779b97f4a7c15ULL) ^ log.track.value);
  }
};
