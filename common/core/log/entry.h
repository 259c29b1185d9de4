#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "common/base/sha256.h"
#include "common/core/log/log_id.h"
#include "dunlin/stream.h"

namespace dunlin {

// Hybrid logical clock: 48 bits of milliseconds since 1970 and a 16-bit counter (Kulkarni et al.
// 2014).
struct Hlc {
  std::uint64_t value = 0;
  std::uint64_t millis() const { return value >> 16; }
  std::uint16_t counter() const { return static_cast<std::uint16_t>(value); }
  static Hlc of(std::uint64_t millis, std::uint16_t counter) { return {millis << 16 | counter}; }
  auto operator<=>(const Hlc&) const = default;
};

// ---- Operations. Each has a number, its code on the wire, which never changes. ----

// The first entry of a node's metadata log (its control track). It publishes the node's public key.
// Anyone can verify the key, because the node's id is a hash of it.
struct Open {
  static constexpr std::uint64_t kCode = 0;
  Bytes public_key;  // the node's key, as a DER-encoded SubjectPublicKeyInfo
  std::string name;  // the node's display name
  bool operator==(const Open&) const = default;
};

// Permanently closes another log of the same node at entry `last`.
struct Seal {
  static constexpr std::uint64_t kCode = 1;
  Epoch epoch;
  Track track;
  Seq last = 0;
  Hash hash{};
  bool operator==(const Seal&) const = default;
};

// Defines one version of a stream's schema. Readings refer to that version by `id`. A node never
// reuses an id within one generation of its logs (an epoch).
struct Define {
  static constexpr std::uint64_t kCode = 2;
  std::uint64_t id = 0;
  std::uint64_t version = 1;  // counts the stream's schema versions, from 1
  StreamSchema schema;
  // The name of the access token whose readings use this definition, or "". Each token has its own
  // versions of a stream, so every stored reading has a known writer (log/writer.h).
  std::string token = {};
  // The places of the fields that the writer has only adopted from others, in ascending order.
  Bytes adopted = {};
  bool operator==(const Define&) const = default;
};

// Readings of one stream. In memory, rows have absolute times. The encoding stores each time as an
// offset from `base`.
struct Samples {
  static constexpr std::uint64_t kCode = 3;
  std::uint64_t stream = 0;  // id of the stream's definition
  std::optional<std::uint64_t>
      boot;  // if set, times are provisional, and the anchor of this boot corrects them
  // The time from which the rows' offsets count, in microseconds. Writers use the first row's time.
  std::int64_t base = 0;
  Rows rows;
  bool operator==(const Samples&) const = default;
};

// A range of entries that their author dropped before enough gateways had stored them. Each Lost
// operation lists all such ranges of one log, including those reported earlier.
struct LostRange {
  Seq first = 0;
  Seq last = 0;
  Hash before{};               // hash of the entry just before the range
  Hash after{};                // hash of the last entry
  std::uint64_t readings = 0;  // readings in the dropped entries
  bool operator==(const LostRange&) const = default;
};
struct Lost {
  static constexpr std::uint64_t kCode = 7;
  Epoch epoch;
  Track track;
  std::vector<LostRange> ranges;  // sorted and without overlaps
  bool operator==(const Lost&) const = default;
};

// Maps the provisional times of one boot to UTC.
struct TimeAnchor {
  static constexpr std::uint64_t kCode = 8;
  static constexpr std::uint64_t kCodeWithEpoch = 12;
  // An anchor that is at least this uncertain is an estimate for a boot that ended without one.
  static constexpr std::uint64_t kEstimateUs = 30'000'000;
  std::uint64_t boot = 0;         // number of the boot, as counted by this database
  std::string boot_id;            // the kernel's id of that boot; may be empty
  std::int64_t monotonic_us = 0;  // a provisional time
  std::int64_t utc_us = 0;        // the same instant in UTC
  std::uint64_t uncertainty_us = 0;
  std::optional<Epoch> epoch = {};  // the former epoch that has the readings; else the anchor's own
  bool operator==(const TimeAnchor&) const = default;
};

// Removes a node from the fleet; only the fleet's authority may write this operation. Each log in
// `ends` stays valid up to entry `last`, whose hash must be `hash`. All other logs of the node
// become invalid. Further items for a log name lower entries, which prove the part before a gap.
// A later Revoke for the same node replaces this one.
//
// A long list of ends comes in `parts` entries with consecutive stamps. Any part ends the node's
// membership, but only all of them decide about its logs. With `parts` = 0, it decides nothing.
struct Revoke {
  static constexpr std::uint64_t kCode = 9;
  struct End {
    Epoch epoch;
    Track track;
    Seq last = 0;
    Hash hash{};
    bool operator==(const End&) const = default;
  };
  NodeId node;
  std::vector<End> ends;  // sorted by epoch and track if there are more than kRevokeEndsMax
  std::uint64_t part = 0, parts = 1;

  bool whole() const { return parts == 1; }
  // Returns the stamp of the first part, given that of this one; 0 without parts.
  Hlc stamp(Hlc own) const { return Hlc{parts == 0 ? 0 : own.value - part}; }
  // Divides a whole revocation into parts that fit into an entry each.
  std::vector<Revoke> split() const;
  // Reverses split().
  static Revoke join(const std::vector<Revoke>& all);
  // Returns the last valid entry of one of the revoked node's logs, or null if no entry is valid.
  const End* end_of(const LogId& log) const;
  bool operator==(const Revoke&) const = default;
};

// An operation from a newer protocol version, with a new code or with new fields. Replicas store,
// hash and forward it without interpreting it.
struct UnknownOp {
  std::uint64_t code = 0;
  Bytes cbor;  // the whole operation in canonical CBOR
  bool operator==(const UnknownOp&) const = default;
};
// An operation on shared tables (common/core/codec/table_ops.h). The log does not interpret it
// either.
using TableOp = UnknownOp;

using Op = std::variant<Open, Seal, Define, Samples, Lost, TimeAnchor, Revoke, UnknownOp>;

// One numbered record of a log. Every replica applies all of its operations or none.
struct Entry {
  Seq seq = 0;
  Hlc hlc;
  std::vector<Op> ops;
  bool operator==(const Entry&) const = default;
};

// Returns the number of readings in all Samples of the entry.
std::uint64_t count_readings(const Entry& entry);
std::uint64_t count_unknown(const Entry& entry);

}  // namespace dunlin
