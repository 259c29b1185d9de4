#include "control_log.h"

namespace dunlin::micro {

namespace {

// Returns the name and fields of a Define, and nothing of another operation.
Bytes schema_of(const Bytes& operation) {
  Reader in(operation);
  in.array();
  in.require(in.number() == ControlEntry::kDefine);
  in.skip(2);
  return in.rest();
}

}  // namespace

bool ControlEntry::parse(const Bytes& bytes) {
  Reader in(bytes);
  seq = in.number();
  stamp = in.number();
  in.bytes_into(before.data, sizeof before);
  operation = in.bytes();
  stored = in.since(bytes);
  return in.ok();
}

void ControlEntry::write(Writer& out) const {
  out.number(seq).number(stamp).bytes(before).bytes(operation);
}

Hash ControlEntry::after() const {
  uint8_t buffer[20];
  Writer entry(buffer, sizeof buffer);
  entry.array(3).number(seq).number(stamp).array(1);
  return hash_of(before, hash_of(entry.written(), operation));
}

bool Catalog::next(ControlEntry& entry) const {
  const uint8_t* const start =
      entry.stored.size == 0 ? data_ : entry.stored.data + entry.stored.size;
  return entry.parse({start, static_cast<size_t>(data_ + size_ - start)});
}

bool Catalog::find(uint64_t seq, ControlEntry& entry) const {
  for (entry.stored = {}; next(entry);) {
    if (entry.seq == seq) return true;
  }
  return false;
}

uint64_t Catalog::id_of(const Bytes& schema) const {
  uint64_t id = 0;
  for (ControlEntry entry{}; next(entry);) {
    const Bytes defined = schema_of(entry.operation);
    if (equal(Reader(defined).item().content, Reader(schema).item().content))
      id = equal(defined, schema) ? entry.seq : 0;
  }
  return id;
}

uint64_t Catalog::adopt(size_t size, const LogId& log) {
  size_ = size <= kBytesMax ? size : 0;
  uint64_t newest = 0;
  for (ControlEntry entry{}; next(entry); newest = entry.seq) {
    if (newest == 0 && !same_hash(entry.before, chain_start(log))) break;
  }
  return newest;
}

bool Catalog::forget_one(uint64_t acked, const StreamIds& in_use) {
  for (ControlEntry entry{}; next(entry) && entry.seq <= acked;) {
    bool needed = entry.seq == 1;
    for (const uint64_t id : in_use) needed = needed || id == entry.seq;
    if (needed) continue;
    const auto offset = static_cast<size_t>(entry.stored.data - data_);
    size_ -= entry.stored.size;
    memmove(data_ + offset, data_ + offset + entry.stored.size, size_ - offset);
    return true;
  }
  return false;
}

bool Catalog::append(const ControlEntry& entry, uint64_t acked, const StreamIds& in_use) {
  do {
    Writer out(data_ + size_, kBytesMax - size_);
    entry.write(out);
    if (!out.ok()) continue;
    size_ += out.size();
    return true;
  } while (forget_one(acked, in_use));
  return false;
}

}  // namespace dunlin::micro
