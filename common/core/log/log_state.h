#pragma once

#include <optional>
#include <vector>

#include "common/core/log/interval_set.h"
#include "common/core/log/segment.h"

namespace dunlin {

// Tracks which entries of one log this node stores and which it lacks.
//
//   runs      contiguous ranges of held entries, with the chain hashes at both ends
//   lost      reported as lost by the log's author (another node may still have a copy)
//   released  once held, then deleted by retention
//   acked     acknowledged by gateways (only for logs that this node writes)
//   head      the highest sequence number that a signed segment proves
//   sealed    the final entry, if the author has closed the log
//   missing() = [1..head] minus held, lost and released
//
// Invariants: runs are sorted, disjoint and not adjacent; head >= every run's last.
class LogState {
 public:
  struct Run {
    Seq first = 0;
    Seq last = 0;
    Hash before{};  // hash of the entry just before the range
    Hash after{};   // hash of the last entry
    bool operator==(const Run&) const = default;
  };

  struct Sealed {
    Seq last;
    Hash hash;  // hash of the last entry
    bool operator==(const Sealed&) const = default;
  };

  // How an incoming segment relates to the stored entries.
  enum class Fit {
    fresh,     // all entries are new, and the hashes match the adjacent stored entries
    covered,   // all entries were stored before; the caller must compare the hashes
    overlaps,  // some entries are stored already; the caller must compare their hashes
    fork,      // the segment's hash chain conflicts with an adjacent stored entry
  };

  LogState() = default;
  explicit LogState(LogId id) : id_(id) {}

  const LogId& id() const { return id_; }
  Seq head() const { return head_; }
  const Hash& head_hash() const { return head_hash_; }
  const std::vector<Run>& runs() const { return runs_; }
  const IntervalSet& lost() const { return lost_; }
  const IntervalSet& released() const { return released_; }
  const IntervalSet& acked() const { return acked_; }
  std::uint64_t lost_readings() const { return lost_readings_; }
  const std::optional<Sealed>& sealed() const { return sealed_; }

  IntervalSet held() const;
  IntervalSet missing() const;
  std::uint64_t missing_count() const { return missing().count(); }
  // Returns the largest n such that none of [1..n] is missing.
  Seq complete() const;

  // Measures fragmentation: the number of contiguous ranges of stored or deleted entries. The size
  // of this object, in memory and on disk, grows with that number.
  std::size_t pieces() const;
  // Returns whether `interval` touches a range of stored or deleted entries. If so, storing the
  // interval does not fragment the log further.
  bool joins(Interval interval) const;

  Fit fit(const SegmentInfo& segment) const;
  // Compares the hashes at both ends of a segment with the adjacent stored entries. Returns the
  // sequence number at which they disagree, or nothing.
  std::optional<Seq> misfit(const SegmentInfo& segment) const;
  // Returns the hash of the entry just before `first`, if a range of stored entries starts at
  // `first`; else null. This hash is verified, so a segment that ends with it needs no signature
  // check.
  const Hash* hash_before(Seq first) const;
  // Returns the last range of stored entries that ends before `seq`; null if there is none.
  const Run* last_run_before(Seq seq) const;
  // Returns the hash of entry `last` if a range of stored entries ends there; else null.
  const Hash* hash_after(Seq last) const;

  // Adds the entries of a segment. fit() must have returned `fresh` or `overlaps`. After
  // `overlaps`, the caller must first check that the overlapping entries have equal hashes.
  void admit(const SegmentInfo& segment);
  // Records that retention deleted the entries of an interval. `before` is the hash of the entry
  // that precedes the interval, and `after` is the hash of the interval's last entry.
  void release(Interval interval, const Hash& before, const Hash& after);
  // Replaces the set of entries that gateways have acknowledged.
  void acknowledge(IntervalSet durable) { acked_ = std::move(durable); }
  // Records the ranges that the log's author reported as lost. Idempotent and order-independent.
  void declare_lost(const std::vector<LostRange>& ranges);
  // Truncates the log after entry `last`, whose hash is `hash`. A closed log stays closed.
  // - The count of lost readings may be too high afterwards, unless no lost entry remains.
  // - In a log of table changes, entries that retention had deleted count as missing again.
  void roll_back(Seq last, const Hash& hash);
  // Marks the log as closed at entry `last`. If called repeatedly, the greatest `last` wins.
  void seal(Seq last, const Hash& hash);

  // The raw fields of a LogState, for deserialisation and tests.
  struct Parts {
    std::vector<Run> runs;
    IntervalSet lost;
    IntervalSet released;
    IntervalSet acked;
    std::uint64_t lost_readings = 0;
    Seq head = 0;
    Hash head_hash{};
    std::optional<Sealed> sealed;
  };
  static LogState from_parts(LogId id, Parts parts);

  bool operator==(const LogState&) const = default;

 private:
  LogId id_;
  std::vector<Run> runs_;
  IntervalSet lost_;
  IntervalSet released_;
  IntervalSet acked_;
  std::uint64_t lost_readings_ = 0;
  Seq head_ = 0;
  Hash head_hash_{};
  std::optional<Sealed> sealed_;
};

}  // namespace dunlin
