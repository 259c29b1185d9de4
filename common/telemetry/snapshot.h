#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time.h"

namespace dunlin::telemetry {

// The state of a program at one instant, as plain values. Each scrape fills in a Snapshot, and
// `Metrics` turns it into text. Totals count from the start of the process. Every label value must
// come from a set that the program bounds (reasons, message kinds, configured inputs), never from
// untrusted input.
struct Snapshot {
  struct Total {
    std::string label;
    std::uint64_t total = 0;
  };
  struct Node {
    std::string node;  // 32 hex digits
    std::string cell;
    std::string role;   // "agent", "gateway"
    std::string state;  // "up", "stale", "down"
    std::uint64_t lag_entries = 0;
    Duration lag{0};
    UtcMicros last_seen = 0;            // when we last heard from the node; 0 = never
    std::optional<Duration> skew = {};  // how far the node's clock is ahead of ours, if known
    std::string name = {};
    std::uint64_t lost_entries = 0;  // entries that the node says it has dropped
    UtcMicros certified_until = 0;   // 0 = no known certificate
    struct Storage {
      std::uint64_t log_bytes = 0;
      std::uint64_t free_bytes = 0;
      std::uint64_t written_bytes = 0;
    };
    std::optional<Storage> storage = {};     // the disk usage that the node last reported
    std::uint64_t readings_refused = 0;      // refused readings, as the node last reported them
    std::vector<Total> streams_silent = {};  // by stream: seconds since its last reading
  };
  // Resources of this process, as reported by the kernel.
  struct Process {
    std::uint64_t resident_bytes = 0;
    double cpu_seconds = 0;
    std::uint64_t open_files = 0;
    double started = 0;  // when the process started, as Unix time
  };
  struct Queue {
    std::string name;
    std::uint64_t items = 0;
    std::uint64_t bytes = 0;
  };
  struct MessageBytes {
    std::string direction;
    std::string lane;
    std::string message;
    std::uint64_t total = 0;
  };

  // A gateway's connection to an engine (docs/internals/sinks.md).
  struct Sink {
    std::string name, type;
    bool up = false;
    std::string error = {};      // why the sink is down; "" until its first attempt has ended
    std::string problem = {};    // why the sink recently failed to deliver readings or a table
    std::uint64_t gateways = 0;  // number of gateways that feed the engine, including this one
    Duration lag{0};
    std::uint64_t waiting_entries = 0, replay_entries = 0, skipped_entries = 0, lost_entries = 0;
    std::uint64_t readings = 0, refused_readings = 0, failures = 0;
  };

  // The newest value of a field of a device.
  struct Reading {
    std::string node;  // 32 hex digits
    std::string name;  // the node's name
    std::string stream;
    std::string field;
    double value = 0;
    UtcMicros time = 0;
  };

  std::vector<Node> nodes;  // every known node except this one
  Duration oldest_gap_age{0};

  std::vector<Total> entries;   // numbers of log entries "appended", "received" and "sent"
  std::vector<Total> readings;  // numbers of readings "appended", "received" and "sent"
  std::vector<MessageBytes> bytes;
  // How often this node compared its logs with a peer's, by outcome: "equal" or "different".
  std::vector<Total> gossip_rounds;
  std::uint64_t suppressed = 0;
  std::vector<Queue> queues;

  std::uint64_t log_bytes = 0;
  std::uint64_t log_entries = 0;
  std::optional<std::uint64_t> disk_free_bytes;
  std::uint64_t bytes_written = 0;
  std::uint64_t segments_merged = 0;

  std::vector<Total> lost_entries;      // entries dropped from a full log, by overflow policy
  std::vector<Total> retired_readings;  // other nodes' readings deleted by retention, by reason
  std::uint64_t flushes_late = 0;
  Duration flush_late_max{};
  std::uint64_t signatures_verified = 0;
  std::vector<Total> quarantined;  // quarantined segments, by reason
  std::uint64_t quarantine_items = 0;
  std::uint64_t forks = 0;
  std::uint64_t clones = 0;
  std::uint64_t branches = 0;
  std::uint64_t epochs_begun = 0;
  std::uint64_t entries_moved = 0;
  std::vector<Total> messages_refused;  // refused messages, counted by reason
  std::uint64_t mutes = 0;
  std::vector<Total> http_refused;  // refused HTTPS requests, by reason
  std::vector<Total> unknown;       // ignored protocol extensions: "message", "field", "operation"
  std::vector<Total> readings_refused;  // refused readings, counted by reason
  std::vector<Total> input_errors;      // malformed lines and files, counted by type of input
  std::vector<Total> inputs_down;       // failed or hanging inputs, counted by type

  std::vector<Reading> newest;  // latest values of the configured fields
  // How many configured values or fields the /metrics page leaves out, by reason.
  std::vector<Total> newest_unlisted;

  std::vector<Sink> sinks;
  // The state of a gateway's agreed tables.
  struct Consensus {
    bool available = false, halted = false;
    std::uint64_t revision = 0;
    std::vector<Total> writes = {};  // numbers of writes, by outcome
    std::string error = {};          // why writes fail at present
  };
  std::optional<Consensus> consensus;

  UtcMicros certified_until = 0;  // 0 = no certificate
  Process process;
  bool broker_connected = false;
  std::vector<Total> broker_failures;  // failed or lost broker connections, counted by reason
  bool broker_exposed = false;
  bool http_exposed = false;
  bool store_writable = false;
};

// Fills in the sinks and the consensus of a gateway. Any thread may call it.
using AddEngines = std::function<void(Snapshot&)>;

}  // namespace dunlin::telemetry
