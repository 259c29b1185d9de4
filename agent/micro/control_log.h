#pragma once

#include "hash_chain.h"

namespace dunlin::micro {

// The entries of track 0 that the agent still has, in the bytes that it stores in the flash. Each
// entry has one operation.
class Catalog {
 public:
  static constexpr size_t kBytesMax = 2048;
  enum Code : uint8_t { kOpen = 0, kDefine = 2, kLost = 7, kTimeAnchor = 8 };

  struct Entry {
    uint64_t seq, stamp;
    Hash before;
    Bytes operation;
    Bytes stored;  // all of the above
    Hash after() const;
    uint8_t code() const { return operation.size > 1 ? operation.data[1] : 0xff; }
  };

  void restart(const LogId& log, const Bytes& open);
  // Appends an entry. To make room, it forgets entries up to `acked`, and Defines last of all.
  // Returns false if that is not enough.
  bool append(const Bytes& operation, uint64_t utc_ms, uint64_t acked);

  // Advances `entry`, which begins as {}. Returns false and leaves it as it is at the end.
  bool next(Entry& entry) const;
  Entry find(uint64_t seq) const;  // its `seq` is 0 if there is none
  Entry newest() const;
  uint64_t head() const;
  // Returns the id of a stream's latest Define if that has this name and these fields, else 0.
  uint64_t id_of(const Bytes& schema) const;

  uint64_t lost() const { return Reader({data_, kHeader}).big_endian(kHeader); }
  void count_lost(uint64_t readings) {
    Writer(data_, kHeader).big_endian(lost() + readings, kHeader);
  }

  Bytes bytes() const { return {data_, size_}; }
  // To load a catalog, fill buffer() and call adopt(), which returns whether it belongs to `log`.
  uint8_t* buffer() { return data_; }
  bool adopt(size_t size, const LogId& log);

 private:
  static constexpr size_t kHeader = 8;
  bool forget_one(uint64_t acked, bool defines);
  bool add(const Entry& entry);

  size_t size_ = kHeader;
  uint8_t data_[kBytesMax] = {};
};

}  // namespace dunlin::micro
