#include "control_log.h"

namespace dunlin::micro {

namespace {

// Returns the name and fields of a Define, and nothing of another operation.
Bytes schema_of(const Bytes& operation) {
  Reader in(operation);
  in.array();
  in.require(in.number() == Catalog::kDefine);
  in.skip(2);
  return in.rest();
}

}  // namespace

Hash Catalog::Entry::after() const {
  uint8_t buffer[20];
  Writer entry(buffer, sizeof buffer);
  entry.array(3).number(seq).number(stamp).array(1);
  return hash_of(before, hash_of(entry.written(), operation));
}

bool Catalog::next(Entry& entry) const {
  const uint8_t* const start =
      entry.stored.size == 0 ? data_ + kHeader : entry.stored.data + entry.stored.size;
  const Bytes rest{start, static_cast<size_t>(data_ + size_ - start)};
  Reader in(rest);
  Entry read{in.number(), in.number(), {}, {}, {}};
  in.bytes_into(read.before.data, sizeof read.before);
  read.operation = in.bytes();
  read.stored = in.since(rest);
  if (in.ok()) entry = read;
  return in.ok();
}

Catalog::Entry Catalog::find(uint64_t seq) const {
  for (Entry entry{}; next(entry);) {
    if (entry.seq == seq) return entry;
  }
  return {};
}

Catalog::Entry Catalog::newest() const {
  Entry entry{};
  while (next(entry)) continue;
  return entry;
}

uint64_t Catalog::head() const {
  return newest().seq;
}

uint64_t Catalog::id_of(const Bytes& schema) const {
  uint64_t id = 0;
  for (Entry entry{}; next(entry);) {
    const Bytes defined = schema_of(entry.operation);
    if (equal(Reader(defined).item().content, Reader(schema).item().content))
      id = equal(defined, schema) ? entry.seq : 0;
  }
  return id;
}

bool Catalog::adopt(size_t size, const LogId& log) {
  size_ = size > kHeader && size <= kBytesMax ? size : kHeader;
  if (same_hash(find(1).before, chain_start(log))) return true;
  size_ = kHeader;
  memset(data_, 0, kHeader);
  return false;
}

bool Catalog::add(const Entry& entry) {
  Writer out(data_ + size_, kBytesMax - size_);
  out.number(entry.seq).number(entry.stamp).bytes(entry.before).bytes(entry.operation);
  if (out.ok()) size_ += out.size();
  return out.ok();
}

void Catalog::restart(const LogId& log, const Bytes& open) {
  size_ = kHeader;
  add({1, 1, chain_start(log), open, {}});
}

bool Catalog::forget_one(uint64_t acked, bool defines) {
  for (Entry entry{}; next(entry) && entry.seq <= acked;) {
    if (entry.seq == 1 || (entry.code() == kDefine) != defines) continue;
    const auto offset = static_cast<size_t>(entry.stored.data - data_);
    size_ -= entry.stored.size;
    memmove(data_ + offset, data_ + offset + entry.stored.size, size_ - offset);
    return true;
  }
  return false;
}

bool Catalog::append(const Bytes& operation, uint64_t utc_ms, uint64_t acked) {
  const Entry last = newest();
  const Entry entry{last.seq + 1, next_stamp(last.stamp, utc_ms), last.after(), operation, {}};
  // If this forgets the newest entry, it may forget all but Open, and then any operation fits.
  while (!add(entry)) {
    if (!forget_one(acked, false) && !forget_one(acked, true)) return false;
  }
  return true;
}

}  // namespace dunlin::micro
