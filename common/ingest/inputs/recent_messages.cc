#include "common/ingest/inputs/recent_messages.h"

#include "common/base/sha256.h"

namespace dunlin::inputs {

std::uint64_t short_hash(std::string_view text) {
  const auto digest = sha256(as_bytes(text));
  std::uint64_t hash = 0;
  for (std::size_t i = 0; i < sizeof hash; ++i) hash = hash << 8 | digest[i];
  return hash;
}

RecentMessages::Kind RecentMessages::note(const Message& message, const Reading& timed) {
  const Seen now{short_hash(message.source), short_hash(message.payload), *timed.time_us,
                 message.arrival};
  const std::int64_t shift = timed.repeats_after.value_or(Duration()).count();
  Kind kind = Kind::unseen;
  bool others = false, later = false;  // describe the source's messages since the equal one
  for (const Seen& seen : seen_) {
    if (seen.source != now.source) continue;
    if (seen.payload != now.payload) {
      others = true;
      later = later || seen.time > now.time;
      continue;
    }
    // When daylight saving ends, a steady sensor sends the same message again an hour later.
    if (shift > 0 ? !others && now.arrival - seen.arrival < shift / 2 : !others || later)
      return Kind::redelivered;
    kind = Kind::recurring;
    break;
  }
  if (seen_.size() == kMessagesMax) seen_.pop_back();
  seen_.push_front(now);
  return kind;
}

}  // namespace dunlin::inputs
