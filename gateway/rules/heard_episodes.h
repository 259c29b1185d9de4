#pragma once

#include <vector>

#include "common/core/codec/cbor.h"
#include "common/rules/alert_state.h"
#include "gateway/rules/backtest.h"

namespace dunlin::gateway {

// Remembers of which episodes of one series a channel has heard, because the table fleet_alerts has
// only the last message. Its size is bounded. If in doubt, an episode counts as heard.
class HeardEpisodes {
 public:
  // Takes the channel's last message about the present state. It may be the same as before.
  void hear(const rules::Alert& notified, UtcMicros now);
  // Takes its last message about a backlog, which covers the time from the id to the end.
  void hear_late(const rules::Alert& notified, UtcMicros now);

  // Returns those of some ended episodes, in the order of time, that no message has covered. The
  // times of the messages may be off by `slack`.
  std::vector<PastEpisode> unheard(std::vector<PastEpisode> episodes, Duration slack) const;

  // Returns whether a message was new since the last call.
  bool take_change() { return std::exchange(changed_, false); }
  void save(CborWriter& writer) const;
  static Result<HeardEpisodes> restore(CborReader& reader);

 private:
  struct Message {
    UtcMicros began = 0, ended = 0;
    // The message also stands for the last `earlier` episodes between `after` and `began`.
    UtcMicros after = 0;
    std::int64_t earlier = 0;
  };
  void add(const Message& message);

  std::vector<Message> messages_;    // without `last_`
  Message last_;                     // about the present state; it never ends while the rule fires
  std::int64_t id_ = 0, count_ = 0;  // of the episode of `last_`
  UtcMicros recorded_ = 0, late_recorded_ = 0;  // these identify the last message of each kind
  bool changed_ = false;
};

}  // namespace dunlin::gateway
