#include "common/inputs/cleaning/recent_messages.h"

#include <istream>
#include <ostream>

#include "common/base/sha256.h"
#include "common/ingest/repeated_hour.h"

namespace dunlin::inputs {

namespace {

std::uint64_t values_hash_of(const Reading& reading) {
  std::uint64_t hash = 0;
  for (const NamedValue& value : reading.values) {
    const Cell& cell = value.cell;
    hash = hash * 31 + std::hash<std::string>()(value.text);
    if (cell.kind == Cell::Kind::integer) hash += static_cast<std::uint64_t>(cell.integer);
    if (cell.kind == Cell::Kind::real) hash += std::hash<double>()(cell.real);
    if (cell.kind == Cell::Kind::boolean && cell.boolean) ++hash;
  }
  return hash;
}

std::uint64_t field_bits_of(const Reading& reading) {
  std::uint64_t bits = 0;
  for (const NamedValue& value : reading.values) {
    if (!value.is_tag())
      bits |= std::uint64_t{1} << std::hash<std::string>()(value.field.name) % 64;
  }
  return bits;
}

}  // namespace

std::uint64_t short_hash(std::string_view text) {
  const auto digest = sha256(as_bytes(text));
  std::uint64_t hash = 0;
  for (std::size_t i = 0; i < sizeof hash; ++i) hash = hash << 8 | digest[i];
  return hash;
}

RecentMessages::Kind RecentMessages::classify(const Seen& now) const {
  const Seen *equal = nullptr, *before = nullptr;       // `before` precedes `equal` in its series
  bool others = false, later = false, earlier = false;  // describe the series since `equal`
  bool elsewhere = false;                               // another source has sent the same reading
  for (const Seen& seen : seen_) {
    elsewhere = elsewhere || (seen.payload == now.payload && seen.series == now.series);
    const bool overlaps = seen.series == 0 || now.series == 0 ||
                          (seen.series == now.series && (seen.fields & now.fields) != 0);
    if (seen.source != now.source || !overlaps) continue;
    if (equal != nullptr) {
      before = &seen;
      break;
    }
    if (seen.payload == now.payload) equal = &seen;
    others = others || equal == nullptr;
    later = later || seen.time > now.time;
    earlier = earlier || seen.time < now.time;
  }
  if (equal == nullptr) return elsewhere ? Kind::recurring : Kind::unseen;
  if (now.shift == 0) return !others || later ? Kind::redelivered : Kind::recurring;
  // When daylight saving ends, a steady sensor sends the same message again an hour later.
  if (now.arrival - equal->arrival >= now.shift / 2) return Kind::recurring;
  if (now.arrival - now.time < now.shift / 2 && (!others || later)) return Kind::redelivered;
  // In a backlog, only the order tells. A second pass would not skip the start of the hour.
  const bool hourly = before != nullptr && now.time - before->time == now.shift;
  const bool skips = later && !earlier && before != nullptr && before->shift != 0 &&
                     before->time < now.time && before->values != now.values;
  return (others ? skips : !hourly) ? Kind::redelivered : Kind::recurring;
}

RecentMessages::Kind RecentMessages::note(const Message& message, const Reading& timed) {
  const bool is_list = message.payload.find_first_of("[\n") < message.payload.size() - 1;
  const Seen now{short_hash(message.source),
                 short_hash(message.payload),
                 values_hash_of(timed),
                 is_list ? 0 : ingest::series_hash_of(timed),
                 field_bits_of(timed),
                 *timed.time_us,
                 message.arrival,
                 timed.repeats_after.value_or(Duration()).count()};
  const Kind kind = classify(now);
  if (kind == Kind::redelivered) return kind;
  if (seen_.size() == kMessagesMax) seen_.pop_back();
  seen_.push_front(now);
  return kind;
}

void RecentMessages::forget(const Message& message) {
  if (!seen_.empty() && seen_.front().source == short_hash(message.source) &&
      seen_.front().payload == short_hash(message.payload))
    seen_.pop_front();
}

void RecentMessages::save(std::ostream& out) const {
  out << seen_.size() << '\n';
  for (const Seen& each : seen_) {
    out << each.source << ' ' << each.payload << ' ' << each.values << ' ' << each.series << ' '
        << each.fields << ' ' << each.time << ' ' << each.arrival << ' ' << each.shift << '\n';
  }
}

void RecentMessages::restore(std::istream& in) {
  seen_.clear();
  std::size_t left = 0;
  for (in >> left; left > 0 && seen_.size() < kMessagesMax; --left) {
    Seen each{};
    in >> each.source >> each.payload >> each.values >> each.series >> each.fields >> each.time >>
        each.arrival >> each.shift;
    if (!in) return;
    seen_.push_back(each);
  }
}

}  // namespace dunlin::inputs
