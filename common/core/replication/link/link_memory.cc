#include "common/core/replication/link/link_memory.h"

#include <array>

#include "common/core/codec/log_state_codec.h"

namespace dunlin::replication {

namespace {

constexpr std::uint64_t kLinkMemoryItems = 11;

auto numbers_of(auto& m) {
  return std::array{&m.time,        &m.month_end, &m.used_bytes, &m.previous_bytes,
                    &m.extra_bytes, &m.free_from, &m.free_until, &m.excess_bytes};
}

}  // namespace

Bytes encode_link_memory(const LinkMemory& memory) {
  Bytes out;
  CborWriter w(out);
  w.array(kLinkMemoryItems);
  for (const std::uint64_t* number : numbers_of(memory)) w.uint(*number);
  w.boolean(memory.withholds);
  w.array(memory.summarised.size());
  for (const auto& [epoch, last] : memory.summarised) {
    w.array(2);
    w.uint(epoch.value);
    w.uint(last);
  }
  w.array(memory.released.size());
  for (const auto& [epoch, entries] : memory.released) {
    w.array(2);
    w.uint(epoch.value);
    encode_intervals(w, entries);
  }
  return out;
}

Result<LinkMemory> decode_link_memory(ByteView bytes) {
  LinkMemory memory;
  CborReader r(bytes);
  DUNLIN_ASSIGN(const std::uint64_t items, r.array());
  if (items < kLinkMemoryItems) return r.error(Errc::malformed, "too few items");
  for (std::uint64_t* number : numbers_of(memory)) {
    DUNLIN_ASSIGN(*number, r.uint());
  }
  DUNLIN_ASSIGN(memory.withholds, r.boolean());
  DUNLIN_ASSIGN(const std::uint64_t logs, r.array());
  for (std::uint64_t i = 0; i < logs; ++i) {
    DUNLIN_TRY(r.array_of(2));
    DUNLIN_ASSIGN(const std::uint64_t epoch, r.uint());
    DUNLIN_ASSIGN(memory.summarised[Epoch{epoch}], r.uint());
  }
  DUNLIN_ASSIGN(const std::uint64_t epochs, r.array());
  for (std::uint64_t i = 0; i < epochs; ++i) {
    DUNLIN_TRY(r.array_of(2));
    DUNLIN_ASSIGN(const std::uint64_t epoch, r.uint());
    DUNLIN_ASSIGN(memory.released[Epoch{epoch}], decode_intervals(r));
  }
  return memory;
}

}  // namespace dunlin::replication
