#pragma once

#include <deque>
#include <iosfwd>
#include <string_view>

#include "common/formats/reading.h"
#include "common/inputs/format_names.h"

namespace dunlin::inputs {

// Recognises a message that a sensor, a broker or the network delivers again. That works only for
// messages with their own time. For one thread.
class RecentMessages {
 public:
  static constexpr std::size_t kMessagesMax = 2048;

  struct Message {
    std::string_view source;  // the topic or the sender
    std::string_view payload;
    UtcMicros arrival = 0;
  };
  enum class Kind {
    unseen,
    redelivered,
    recurring,  // equals an earlier message, but may be a new event: on, off, on in one second
  };
  // Classifies and remembers a message. `timed` is its first reading with a time.
  Kind note(const Message& message, const Reading& timed);
  // Forgets a message that was not stored, so that its repetition counts as unseen.
  void forget(const Message& message);
  bool empty() const { return seen_.empty(); }

  // These two functions carry the messages over a restart. A damaged text makes the stream fail.
  void save(std::ostream& out) const;
  void restore(std::istream& in);

 private:
  struct Seen {
    std::uint64_t source, payload, values;  // hashes
    std::uint64_t series;                   // a hash, or 0 if the message may have several series
    std::uint64_t fields;                   // a Bloom filter of their names
    UtcMicros time, arrival;
    std::int64_t shift;  // not 0 in the hour that repeats when daylight saving ends
  };
  Kind classify(const Seen& now) const;

  std::deque<Seen> seen_;  // the newest comes first
};

// Returns 64 bits of the SHA-256 of a text.
std::uint64_t short_hash(std::string_view text);

}  // namespace dunlin::inputs
