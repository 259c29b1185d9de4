#include "common/storage/logs/merge_policy.h"

#include <algorithm>

#include "common/core/codec/segment_codec.h"
#include "common/core/log/limits.h"

namespace dunlin::storage {

namespace {

// Only segments below this encoded size count as small enough to merge. A full segment of typical
// sensor data is at least three times as large.
constexpr std::uint64_t kSmallBytes = 6 * 1024;
constexpr std::uint64_t kSmallEntries = kSegmentEntriesMax / 4;
// The bytes that every segment spends on its header and signature.
constexpr std::uint64_t kFixedBytes = 180;
// Bounds for one merge, which limit the work and memory of a step.
constexpr std::uint64_t kMergeBodyBytes = 32 * 1024;  // this size excludes headers and signatures
constexpr std::uint64_t kMergeInputBytes = 256 * 1024;

std::uint64_t body_bytes(const StoredSpan& span) {
  return span.bytes - std::min(span.bytes, kFixedBytes);
}

// Measures a segment's size in readings plus entries. Unlike bytes, this total is unchanged by
// merging.
std::uint64_t weight(const StoredSpan& span) {
  return span.readings + span.entries();
}

// A range [begin, end) of consecutive segments that are candidates for merging.
struct Group {
  std::size_t begin;
  std::size_t end;
};

// Returns how many segments from the front of a group fit into one segment.
std::size_t fitting(std::span<const StoredSpan> group, std::optional<Duration> span_max) {
  std::uint64_t body = 0;
  std::uint64_t input = 0;
  std::uint64_t entries = 0;
  std::optional<UtcMicros> low, high;
  std::size_t n = 0;
  for (; n < group.size(); ++n) {
    const StoredSpan& span = group[n];
    body += body_bytes(span);
    input += span.bytes;
    entries += span.entries();
    if (span.time_min <= span.time_max) {
      low = std::min(low.value_or(span.time_min), span.time_min);
      high = std::max(high.value_or(span.time_max), span.time_max);
    }
    const bool too_long = span_max && low &&
                          static_cast<std::uint64_t>(*high) - static_cast<std::uint64_t>(*low) >
                              static_cast<std::uint64_t>(span_max->count());
    if (body > kMergeBodyBytes || input > kMergeInputBytes || entries > kSegmentEntriesMax ||
        too_long) {
      break;
    }
  }
  return n;
}

// Divides consecutive segments into groups to merge, oldest first. While the log can still grow
// there, a large segment is not grouped with a few small newer ones, because it would be rewritten
// for every small addition.
std::vector<Group> groups_of(std::span<const StoredSpan> spans, Group run, bool grows) {
  if (!grows) return {run};
  std::vector<Group> groups;
  std::size_t end = run.end;
  std::uint64_t newer = 0;
  for (std::size_t at = run.end; at > run.begin; --at) {
    const std::uint64_t own = weight(spans[at - 1]);
    if (at < end && own > newer) {
      groups.push_back({at, end});
      end = at;
    }
    newer += own;
  }
  groups.push_back({run.begin, end});
  std::reverse(groups.begin(), groups.end());
  return groups;
}

}  // namespace

bool StoredSpan::small() const {
  return bytes < kSmallBytes && entries() < kSmallEntries;
}

MergeChoice choose_merge(std::span<const StoredSpan> spans, bool tail, std::size_t fan_in,
                         std::optional<Duration> span_max) {
  MergeChoice choice;
  // Set once the scan meets segments that can only be merged later. From then on, the position at
  // which the next scan resumes stays where it is.
  bool waiting = false;
  for (std::size_t at = 0; at < spans.size();) {
    if (!spans[at].small() || spans[at].on_its_way) {
      waiting = waiting || (spans[at].on_its_way && tail);
      if (!waiting) choice.resume = spans[at].last + 1;
      ++at;
      continue;
    }
    Group run{at, at + 1};
    const auto follows = [&] {
      return run.end < spans.size() && spans[run.end].small() &&
             spans[run.end].first == spans[run.end - 1].last + 1;
    };
    while (follows() && spans[run.end].acked == spans[at].acked && !spans[run.end].on_its_way)
      ++run.end;
    const bool at_end = run.end == spans.size();
    const bool grows = at_end || follows();
    if (!waiting) choice.resume = spans[at].first;
    // These small segments may continue beyond the scanned part of the log, so leave them to the
    // next scan.
    if (at_end && !tail && run.begin > 0) return choice;
    const std::size_t enough = grows ? fan_in : std::max<std::size_t>(2, fan_in / 8);
    for (const Group& group : groups_of(spans, run, grows)) {
      std::uint64_t body = 0;
      for (std::size_t i = group.begin; i < group.end; ++i) body += body_bytes(spans[i]);
      if (group.end - group.begin < enough && body <= kMergeBodyBytes) continue;
      for (std::size_t from = group.begin; from < group.end; ++from) {
        const std::size_t n = fitting(spans.subspan(from, group.end - from), span_max);
        if (n >= 2) {
          choice.begin = from;
          choice.end = from + n;
          return choice;
        }
      }
    }
    at = run.end;
    waiting = waiting || (grows && tail);
    if (at < spans.size() && !waiting) choice.resume = spans[at].first;
    if (at_end && !tail) choice.resume = spans.back().first;
  }
  return choice;
}

std::vector<std::size_t> contained(std::span<const StoredSpan> spans) {
  std::vector<std::size_t> found;
  Seq reached = 0;  // the highest sequence number in the segments examined so far
  for (std::size_t i = 0; i < spans.size(); ++i) {
    const bool by_next = i + 1 < spans.size() && spans[i + 1].first == spans[i].first;
    if (spans[i].last <= reached || by_next) found.push_back(i);
    reached = std::max(reached, spans[i].last);
  }
  return found;
}

void MergeQueue::add(const LogId& log, std::uint64_t segments, std::uint64_t bytes) {
  // Assume that the log was merged before the restart, unless it has many segments of small
  // average size.
  const bool worthwhile = segments >= fan_in_ && bytes / segments < kSmallBytes;
  if (!worthwhile) return;
  marks_[log] = {};
  due_.insert(log);
}

void MergeQueue::stored(const LogId& log, Seq first, std::uint64_t bytes) {
  Mark& mark = marks_.try_emplace(log, Mark{.from = first}).first->second;
  // If the new segment lies before the start of the next merge scan, move that start back. Go
  // far enough to include the preceding segment, which may merge with the new one.
  if (first < mark.from) mark.from = first > kSegmentEntriesMax ? first - kSegmentEntriesMax : 1;
  if (bytes < kSmallBytes && ++mark.fresh >= fan_in_) due_.insert(log);
}

void MergeQueue::rolled_back(const LogId& log, Seq last) {
  if (const auto mark = marks_.find(log); mark != marks_.end())
    mark->second.from = std::min(mark->second.from, last + 1);
}

void MergeQueue::looked(const LogId& log, Seq resume, bool over) {
  Mark& mark = marks_[log];
  mark.from = resume;
  if (!over) return;
  mark.fresh = 0;
  due_.erase(log);
}

}  // namespace dunlin::storage
