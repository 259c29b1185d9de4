#include "common/node/disk_shares.h"

#include <algorithm>

namespace dunlin::node {

ProblemList::Excess excess_of_writer(const Writer& writer, const NodeId& self, std::string thing) {
  const std::string device = "the node " + writer.node.to_string();
  ProblemList::Excess out{device, std::move(thing),
                          "If the readings are junk, revoke their writer. Then delete and purge "
                          "them with `dunlin reading delete " +
                              std::string(writer.token.empty() ? "--device" : "--token") +
                              "`. Otherwise make room."};
  if (writer.node != self) out.node = writer.node;
  if (!writer.token.empty())
    out.client =
        "the token " + (out.node ? foreign_text(writer.token) + " of " + device : writer.token);
  return out;
}

void DiskShares::Meter::decay(Instant now) {
  const std::int64_t periods = (now - halved) / period;
  if (periods <= 0) return;
  halved = now;
  total = 0;
  for (auto& [writer, each] : bytes) {
    each >>= std::min<std::int64_t>(periods, 63);
    total += each;
  }
  std::erase_if(bytes, [](const auto& each) { return each.second == 0; });
}

void DiskShares::Meter::add(const Writer& writer, std::uint64_t more, Instant now) {
  decay(now);
  bytes[writer] += more;
  total += more;
}

std::uint64_t DiskShares::Meter::of(const Writer& writer) const {
  const auto found = bytes.find(writer);
  return found == bytes.end() ? 0 : found->second;
}

void DiskShares::charge(const Writer& writer, Kind kind, std::uint64_t bytes, Instant now) {
  const std::lock_guard lock(mutex_);
  if (kind == Kind::metadata) return metadata_.add(writer, bytes, now);
  burst_.add(writer, bytes, now);
  daily_.add(writer, bytes, now);
}

void DiskShares::refuse(std::optional<Writer> writer) {
  const std::lock_guard lock(mutex_);
  refused_ = std::move(writer);
}

Result<void> DiskShares::admit(const Writer& writer, Kind kind, const Room& room, Instant now) {
  // No share is smaller, so that nobody is blamed when another program fills the disk.
  constexpr std::uint64_t kShareMin = 4 << 20;
  const std::lock_guard lock(mutex_);
  for (Meter* const meter : {&burst_, &daily_, &metadata_}) meter->decay(now);
  if (kind == Kind::metadata) {
    const std::uint64_t all = room.bound > 0 ? std::min(room.bound, room.free) : room.free;
    if (metadata_.of(writer) <= std::max(all / 32, kShareMin)) return {};
    return Error{Errc::storage_full, "a node has used up today's share of metadata", kDiskShare};
  }
  if (writer == refused_)
    return {Errc::storage_full, "max_bytes is reached, and this writer has used up today's share"};
  // A file that is too large for another reason stalls no write, since waiting would not help.
  const std::uint64_t slack =
      std::max<std::uint64_t>(room.bound / 4, 2 << 20) * (burst_.is_heavy(writer) ? 1 : 2);
  if (room.bound > 0 && room.logged > slack && room.used > room.bound + slack)
    return Error{Errc::backpressure,
                 "readings arrive faster than max_bytes can make room; try again", kWriteStall};
  const bool bound_makes_room = room.used <= room.bound && room.bound < room.used + room.free;
  if (!bound_makes_room && room.free < room.used / 15 && daily_.is_heavy(writer) &&
      daily_.of(writer) > std::max(room.free, kShareMin))
    return Error{Errc::storage_full, "the disk is nearly full, and the rest is for other writers",
                 kDiskShare};
  // Compaction writes fresh segments twice more before it frees them: to the WAL, and as chunks.
  const auto fresh = std::min<std::uint64_t>({room.logged, burst_.total, 128 << 20});
  if (fresh > kShareMin / 2 && room.free < room.used / 15 + 2 * fresh && burst_.is_heavy(writer) &&
      burst_.of(writer) > kShareMin)
    return Error{Errc::backpressure, "compaction needs the rest of the disk; try again",
                 kWriteStall};
  return {};
}

}  // namespace dunlin::node
