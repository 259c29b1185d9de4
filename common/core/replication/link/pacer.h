#pragma once

#include <map>
#include <optional>
#include <vector>

#include "common/base/time/backoff.h"
#include "common/core/replication/link/summariser.h"
#include "common/core/replication/send/responder.h"
#include "common/core/replication/send/uplink.h"

namespace dunlin::replication {

// As Transport::Mode.
enum class LinkMode : std::uint8_t { closed, open, kept_open };

// What needs a person's attention on an agent's link.
struct LinkTrouble {
  enum class Funds : std::uint8_t { enough, low, reserve, empty } funds = Funds::enough;
  bool withholds = false;
  bool operator==(const LinkTrouble&) const = default;
};

// Decides when an agent with a send interval or a budget connects, when it sends, and whether it
// withholds readings (docs/internals/links.md).
//
// The agent works in **rounds**. A round flushes, summarises the withheld entries, and has the
// Uplink send what is new as soon as a gateway is in reach. Rounds go on during an outage.
class Pacer {
 public:
  Pacer(Context& context, Origin& origin, Uplink& uplink, const Responder& responder,
        const LinkOptions& options);

  void start(const Moment& now);
  // Returns the capability by which gateways know the longest pause of this agent; "" if unpaced.
  std::string capability() const;

  void on_link_up(const Moment& now);
  void on_link_down(const Moment& now, bool was_up);
  void on_gateway_up() { send_due_ = report_due_ = true; }
  void on_used(const Moment& now, const LinkUsed& used);
  void on_order(const Moment& now, const LinkOrder& order);
  void on_written(const Moment& now, const std::vector<SegmentRecord>& segments);
  bool on_read_finished(const Moment& now, const ReadFinished& finished) {
    return summariser_.on_read_finished(now, finished);
  }
  // Sends everything that waits for a round now, and asks for Acks.
  void hurry(const Moment& now);

  // Does what is due. Call it after each step.
  void tick(const Moment& now);
  std::optional<Instant> next_deadline() const { return wake_; }
  LinkMode mode() const { return mode_; }
  LinkTrouble trouble() const;
  bool round_runs() const { return hurried_ || phase_ != Phase::waiting; }

 private:
  // Measures how many bytes a reading of one track takes on the link, by merging recent segments.
  struct Gauge {
    std::vector<StoredSegment> sample;  // newest first
    std::uint64_t readings = 0, bytes = 0;
    std::uint64_t millibytes_per_reading = 0;
    bool settled = false;  // a full sample has been measured
  };
  enum class Phase { waiting, flushing, summarising, storing };

  std::uint64_t link_bytes_of(const SegmentRecord& segment);
  bool keeps_open(Instant now) const;
  std::uint64_t rate(Instant now) const;
  Duration time_for(Instant now, std::uint64_t bytes) const;
  Duration longest_wait(Instant now) const;
  bool in_reserve() const;
  bool checks_in() const;
  bool sleeps() const { return !c_.budget.free() && (options_.disconnect || in_reserve()); }

  void choose_form(const Moment& now);
  Instant round_at(Instant now) const;
  void advance_round(const Moment& now);
  void summarise(const Moment& now);
  void send(const Moment& now);
  Duration next_contact(Instant now) const;
  bool wants_link(const Moment& now);
  bool has_errand() const;
  void retry_later(Instant now);
  bool reached(Instant now, Instant at);

  Context& c_;
  Origin& origin_;
  Uplink& uplink_;
  const Responder& responder_;
  const LinkOptions options_;
  Summariser summariser_;
  std::optional<Instant> wake_;

  // Readings
  std::map<Track, Gauge> gauges_;
  std::optional<Instant> written_at_;  // when the last reading for a round was written
  Instant drained_at_{}, summarised_at_{};

  // Rounds
  Phase phase_ = Phase::waiting;
  Instant round_began_{}, phase_began_{};
  std::uint64_t awaited_entries_ = 0;  // the round goes on when so many entries are stored
  std::uint64_t pending_bytes_ = 0;    // readings since the last round, in bytes on the link
  bool hurried_ = false;
  bool idle_ = false;        // the last round had no readings
  bool send_due_ = false;    // a round has ended, and waits for a gateway
  bool report_due_ = false;  // the next send must come with a report
  // What a round costs beside its segments and keep-alives. It is a moving average.
  std::uint64_t overhead_bytes_ = 0;
  struct Sent {
    Instant at;
    std::uint64_t overhead_bytes = 0;  // all bytes since the start, less those of segments
  };
  std::optional<Sent> sent_;

  // The connection
  LinkMode mode_ = LinkMode::open;
  Instant retry_at_{};
  Duration retry_after_{};
  int early_attempts_ = 0;  // alarms that have cut the back-off short since the last send
  std::uint64_t bytes_at_attempt_ = 0;
  std::optional<Instant> connected_at_;
  Instant active_at_{};  // a sleeping agent stays connected for a while after this
};

}  // namespace dunlin::replication
