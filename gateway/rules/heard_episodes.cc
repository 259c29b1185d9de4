#include "gateway/rules/heard_episodes.h"

#include <algorithm>

namespace dunlin::gateway {

namespace {

constexpr std::size_t kHeardMessagesMax = 8;
// A gateway that sees a message later than this may have missed those before it.
constexpr Duration kSeenWithin = std::chrono::minutes(1);
constexpr std::int64_t kAllEarlier = 1 << 30;

}  // namespace

void HeardEpisodes::hear(const rules::Alert& notified, UtcMicros now) {
  if (std::exchange(recorded_, notified.recorded) == notified.recorded) return;
  changed_ = true;
  const rules::Episode& episode = notified.episode;
  const UtcMicros ended = notified.state == rules::State::firing ? kLatestUtc
                          : episode.ended != 0                   ? episode.ended
                                                                 : notified.recorded;
  const std::int64_t skipped = episode.count - 1 - std::exchange(count_, episode.count);
  if (std::exchange(id_, episode.id) == episode.id) {
    last_.ended = ended;
    return;
  }
  // A device without a clock knows no beginning.
  const UtcMicros began = episode.began != 0 ? episode.began : last_.began;
  if (last_.ended == kLatestUtc) last_.ended = began;
  if (last_.ended != 0) add(last_);
  const bool has_followed = now - notified.recorded <= kSeenWithin.count();
  last_ = {began, ended, last_.ended,
           has_followed ? std::clamp<std::int64_t>(skipped, 0, kAllEarlier) : kAllEarlier};
}

void HeardEpisodes::hear_late(const rules::Alert& notified, UtcMicros now) {
  if (std::exchange(late_recorded_, notified.recorded) == notified.recorded) return;
  changed_ = true;
  const bool has_followed = now - notified.recorded <= kSeenWithin.count();
  add({notified.episode.id, notified.episode.ended, 0, has_followed ? 0 : kAllEarlier});
}

void HeardEpisodes::add(const Message& message) {
  messages_.insert(std::ranges::upper_bound(messages_, message.began, {}, &Message::began),
                   message);
  if (messages_.size() <= kHeardMessagesMax) return;
  const Message second = messages_[1];
  messages_.erase(messages_.begin() + 1);
  Message& first = messages_[0];
  first.ended = std::max(first.ended, second.ended);
  if (second.earlier == 0) return;
  first.after = std::min(first.after, second.after);
  first.earlier = std::max(first.earlier, second.earlier);
}

std::vector<PastEpisode> HeardEpisodes::unheard(std::vector<PastEpisode> episodes,
                                                Duration slack) const {
  std::vector<Message> all = messages_;
  if (last_.ended != 0) all.push_back(last_);
  for (const Message& message : all) {
    std::erase_if(episodes, [&](const PastEpisode& each) {
      return each.began - slack.count() <= message.ended &&
             each.ended + slack.count() >= message.began;
    });
  }
  for (const Message& message : all) {
    const auto first = std::ranges::upper_bound(episodes, message.after, {}, &PastEpisode::ended);
    const auto end = std::ranges::lower_bound(episodes, message.began, {}, &PastEpisode::ended);
    if (first < end)
      episodes.erase(end - std::min<std::int64_t>(message.earlier, end - first), end);
  }
  return episodes;
}

void HeardEpisodes::save(CborWriter& writer) const {
  writer.array(4 * (messages_.size() + 2));
  for (const std::int64_t number : {id_, count_, recorded_, late_recorded_}) writer.integer(number);
  const auto write = [&](const Message& each) {
    for (const std::int64_t number : {each.began, each.ended, each.after, each.earlier})
      writer.integer(number);
  };
  write(last_);
  std::ranges::for_each(messages_, write);
}

Result<HeardEpisodes> HeardEpisodes::restore(CborReader& reader) {
  DUNLIN_ASSIGN(const std::uint64_t count, reader.array());
  if (count % 4 != 0 || count < 8) return reader.error(Errc::malformed, "wrong size");
  std::vector<std::int64_t> numbers(count);
  for (std::int64_t& each : numbers) {
    DUNLIN_ASSIGN(const std::int64_t number, reader.integer());
    each = std::clamp<std::int64_t>(number, 0, kLatestUtc);
  }
  const auto message_at = [&](std::size_t i) {
    return Message{numbers[i], numbers[i + 1], numbers[i + 2], numbers[i + 3]};
  };
  HeardEpisodes heard;
  heard.id_ = numbers[0];
  heard.count_ = numbers[1];
  heard.recorded_ = numbers[2];
  heard.late_recorded_ = numbers[3];
  heard.last_ = message_at(4);
  for (std::size_t i = 8; i < numbers.size(); i += 4) heard.add(message_at(i));
  return heard;
}

}  // namespace dunlin::gateway
