#pragma once

#include "hash_chain.h"

namespace dunlin::micro {

// An entry of track 0. It has one operation.
struct ControlEntry {
  enum Code : uint8_t { kOpen = 0, kDefine = 2, kLost = 7, kTimeAnchor = 8 };

  uint64_t seq, stamp;
  Hash before;
  Bytes operation;
  Bytes stored;  // all of the above

  // Reads the entry at the start of `bytes`. Returns false if there is none.
  bool parse(const Bytes& bytes);
  void write(Writer& out) const;
  Hash after() const;
  uint8_t code() const { return operation.size > 1 ? operation.data[1] : 0xff; }
};

// The entries that must outlast the ring, Open and the Defines, in the bytes that the flash stores.
class Catalog {
 public:
  static constexpr size_t kBytesMax = 2048;
  using StreamIds = uint64_t[DUNLIN_MICRO_STREAMS_MAX];

  void clear() { size_ = 0; }
  // To make room, it forgets the oldest Defines up to `acked` that are not `in_use`. Returns false
  // if that is not enough.
  bool append(const ControlEntry& entry, uint64_t acked, const StreamIds& in_use);

  // Advances `entry`, which begins as {}. Returns false at the end.
  bool next(ControlEntry& entry) const;
  bool find(uint64_t seq, ControlEntry& entry) const;
  // Returns the id of a stream's latest Define if that has this name and these fields, else 0.
  uint64_t id_of(const Bytes& schema) const;

  Bytes bytes() const { return {data_, size_}; }
  // To load a catalog, fill buffer() and call adopt(). That returns the number of the newest entry,
  // or 0 if the catalog does not belong to `log`.
  uint8_t* buffer() { return data_; }
  uint64_t adopt(size_t size, const LogId& log);

 private:
  bool forget_one(uint64_t acked, const StreamIds& in_use);

  size_t size_ = 0;
  uint8_t data_[kBytesMax] = {};
};

}  // namespace dunlin::micro
