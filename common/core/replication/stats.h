#pragma once

#include <map>
#include <string>

#include "common/base/time/time.h"
#include "common/core/replication/messages.h"

namespace dunlin::replication {

// Totals since the replica was created.
struct Stats {
  struct Traffic {
    std::uint64_t messages = 0, bytes = 0;
  };
  struct TrafficKey {
    bool received = false;
    Lane lane = Lane::live;
    std::string_view message;
    auto operator<=>(const TrafficKey&) const = default;
  };
  std::map<TrafficKey, Traffic> traffic;
  std::map<std::string_view, std::uint64_t> refused;  // refused messages and segments, by reason
  // Refused segments that were stored for an operator to inspect, by reason.
  std::map<std::string_view, std::uint64_t> quarantined;
  // Entries that this node dropped for lack of space, by the overflow policy that dropped them.
  std::map<std::string_view, std::uint64_t> lost_entries;
  // Other nodes' readings that retention deleted, by Retire::Reason.
  std::map<std::string_view, std::uint64_t> retired_readings;
  std::uint64_t entries_appended = 0, readings_appended = 0;
  // Readings that the log refused for good, by error code.
  std::map<std::string_view, std::uint64_t> readings_refused;
  std::uint64_t flushes_late = 0;  // writes still unfinished a second after their flush deadline
  Duration flush_late_max{};       // the longest time by which a write missed its flush deadline
  std::uint64_t entries_received = 0, readings_received = 0;
  std::uint64_t decoded_bytes = 0;        // uncompressed size of the received segments
  std::uint64_t duplicates = 0;           // received segments that were already stored
  std::uint64_t signatures_verified = 0;  // segments whose signature had to be checked
  std::uint64_t forks = 0;
  std::uint64_t branches = 0;       // how often one of our logs conflicted with a gateway's copy
  std::uint64_t epochs_begun = 0;   // how often a fork made this node start new logs
  std::uint64_t entries_moved = 0;  // entries moved from a forked log to a new one
  std::uint64_t clones = 0;         // announcements that revealed two machines with the same key
  bool had_other_database = false;  // a gateway has named a log of ours that we did not know
  struct Unknown {
    std::uint64_t messages = 0;
    std::uint64_t fields = 0;      // unknown fields in known messages
    std::uint64_t operations = 0;  // unknown operations in accepted segments
  };
  Unknown unknown;                 // ignored data from peers with a newer protocol version
  std::uint64_t live_skipped = 0;  // new segments not sent because too many bytes were in flight
  std::uint64_t vectors_equal = 0, vectors_different = 0;
  std::uint64_t suppressed = 0;  // broadcasts of log hashes that another node made unnecessary
};

// Tracks the health of the sensor inputs: refused readings, and when each stream last had a
// reading.
class InputStats {
 public:
  // Records the time of a stream's latest reading. Also call it at startup for each known stream,
  // so that streams that never deliver are reported as silent.
  void took(const std::string& stream, Instant now) { last_[stream] = now; }
  // Leaves a stream out of the reports until its next reading.
  void forget(const std::string& stream) { last_.erase(stream); }
  void refused(std::uint64_t readings) { refused_ += readings; }
  void failing(std::vector<std::string> types) { failing_ = std::move(types); }
  void problems(std::vector<Vector::Problem> problems) {
    problems_ = std::move(problems);
    has_had_problems_ = true;
  }
  bool has_had_problems() const { return has_had_problems_; }

  // Returns these statistics in the form that is sent to gateways. If not all streams fit, includes
  // those that have been silent longest.
  Vector::Inputs at(Instant now) const;
  // Like at(), and remembers the result as what the gateways know.
  Vector::Inputs report(Instant now);
  // Returns whether more has changed since report() than the length of silences. A stream that
  // begins or ends a silence of kSilentSeconds is news.
  bool has_news(Instant now) const;
  static constexpr std::uint64_t kSilentSeconds = 300;

 private:
  std::uint64_t refused_ = 0;
  std::map<std::string, Instant> last_;
  std::vector<std::string> failing_;
  std::vector<Vector::Problem> problems_;
  bool has_had_problems_ = false;
  std::optional<Vector::Inputs> reported_;
};

}  // namespace dunlin::replication
