#pragma once

#include "mqtt_messages.h"

namespace dunlin::micro {

// Accepts the years 2024 to 2199.
constexpr bool is_plausible_utc(uint64_t ms) {
  return ms >= 1704067200000 && ms < 7258118400000;
}

// The entries of one log that wait to be sent. It forgets its oldest interval when it is full, and
// a later Ack brings that back.
class SendQueue {
 public:
  void clear() { count_ = 0; }
  void add_newest(const Interval& entries);
  void erase(const Interval& entries);
  bool empty() const { return count_ == 0; }
  bool contains(uint64_t seq) const;
  const Interval& newest() const { return intervals_[count_ - 1]; }

 private:
  static constexpr size_t kCapacity = 8;
  Interval intervals_[kCapacity];
  size_t count_ = 0;
};

// Delivers the logs during one connection (docs/internals/micro.md). The agent reports, a gateway
// answers with an Ack, and the agent pushes what the Ack lacks. All times are those of the port's
// clock.
class Session {
 public:
  Session(const dunlin_micro_config& config, Store& store, Outbox& outbox, Health& health)
      : config_(config), store_(store), outbox_(outbox), health_(health) {}

  void restart();
  void restart_clock() {
    asks_for_time_ = true;
    restart();
  }
  void flush();
  void stop_asking_for_time() {
    asks_for_time_ = false;
    link_.time_queries = 0;
  }
  Result set_utc_offset(uint64_t offset, uint64_t uncertainty_ms);
  Result receive(const Bytes& gateway_key, const Bytes& payload);
  // Does the most urgent work, which may put a message into the empty outbox.
  Result step();
  // Returns when step() has work.
  uint64_t deadline() const;

  bool confirmed() const { return link_.confirmed && link_.epoch == store_.state().epoch; }
  bool settled() const;

 private:
  static constexpr uint64_t kNever = ~uint64_t{0};
  static constexpr uint32_t kFirstRetryMs = 3000;
  static constexpr uint8_t kWindow = 16;       // segments between two Acks
  static constexpr uint8_t kAnchorsAhead = 8;  // of the newest readings
  enum class Task : uint8_t { hello, time_reply, time_query, release, push, report, none };

  uint64_t due(Task task) const;
  uint64_t report_due() const;
  bool has_queued() const;
  bool awaits_time() const;
  Result ask_for_time();
  Result release();
  Result push();
  Result push_control(const Interval& wanted);
  Result push_readings();
  Result declare(uint8_t track, Interval gone);
  uint64_t trim_batch(uint64_t& unreadable);
  void note_push(uint8_t track, uint64_t first);
  void report();
  Result on_ack(const Bytes& gateway_key, const Envelope& envelope, const Reader& list);
  Result is_our_branch(const Held (&held)[2], bool& ours);
  void plan(const Held (&held)[2]);
  void note_progress(const Held (&held)[2]);
  Result on_time_reply(const Bytes& gateway_key, const Envelope& envelope, uint64_t utc_ms);

  const dunlin_micro_config& config_;
  Store& store_;
  Outbox& outbox_;
  Health& health_;
  bool asks_for_time_ = true;

  struct Connection {
    uint64_t epoch;
    bool confirmed;    // an Ack has shown that no other copy of the flash continued our logs
    bool awaits_ack;   // no Ack has covered everything up to the last report
    bool plans;        // the next Ack fills the queues
    bool must_report;  // as soon as the queues or the window are empty
    bool may_declare;  // the gateway knows all our earlier losses
    bool released;     // for the report that is due
    uint8_t window, unanswered, time_queries;
    uint8_t anchors_left;  // until the newest readings have their turn
    uint32_t retry_ms;
    uint32_t first_retry_ms;  // longer by the time that the first Ack took
    SendQueue queues[2];
    Interval unreadable;        // waits to be declared, unless `last` is 0
    uint64_t control_queued;    // the head of track 0 when the queue was filled
    uint64_t control_planned;   // the same at the last plan
    uint64_t needs_max;         // the gateway may lack the next entry of track 0 for long
    uint64_t last_lacking;      // at the gateway, of the acknowledged entries of track 0
    uint64_t tip;               // a Continuation may follow this entry
    uint64_t oldest_pushed[2];  // of each track, since the last plan
    uint64_t reported_sent, reported_position, most_held;
    uint64_t hello_at, release_at, report_at, time_at;
    uint64_t greeted_at, reported_at, spoke_at, asked_at;
    uint64_t time_request, their_request;
    NodeId gateway, asker;
  } link_{};
};

}  // namespace dunlin::micro
