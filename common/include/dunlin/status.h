#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

namespace dunlin {

// Another node of the group or fleet.
struct Peer {
  std::string id;  // 32 hex digits
  std::string name;
  std::string role;  // "peer", "agent" or "gateway"
  bool online = false;
  std::int64_t last_seen_us = 0;  // microseconds since 1970 UTC; 0 if never
  std::uint64_t lag_entries = 0;  // how many of its log entries this node knows of, but lacks
};

// The state of the node behind a handle.
struct Statistics {
  std::string id;  // 32 hex digits
  std::string name;
  std::uint64_t log_bytes = 0;   // the size that DatabaseOptions::bytes_max limits
  std::uint64_t free_bytes = 0;  // on its disk
  std::uint64_t peers_online = 0;
  std::uint64_t lag_entries = 0;      // the sum for all peers
  std::uint64_t unacked_entries = 0;  // in a fleet: its own log entries that no gateway has
  std::uint64_t lost_readings = 0;    // its own, which it has dropped before their delivery
  std::vector<std::string> problems;  // each as a cause and advice, as `dunlin status` shows them
};

enum class LogLevel { debug, info, warning, error };
// Passes the library's log to a callback, for the whole process. A line looks like
// "event=peer_up node=3bc0...". Any thread may make the call, but only one at a time. The callback
// must return soon, and must neither throw nor call the library. Without one, warnings and errors
// go to standard error. The former callback does not run after this call.
void set_log_callback(std::function<void(LogLevel, std::string_view line)> callback,
                      LogLevel least = LogLevel::info);

}  // namespace dunlin
