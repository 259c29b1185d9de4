#pragma once

#include "hash_chain.h"

namespace dunlin::micro {

// The record of one reading, which is one entry of the log.
struct Reading {
  uint16_t seq;     // the low bits of the sequence number
  uint64_t stream;  // the id of its Define
  uint64_t boot;    // 0 if its time is UTC
  uint64_t step;    // its time in milliseconds, minus that of the previous reading
  Bytes cells;      // in canonical CBOR

  static Reading parse(const Bytes& record);
  void write(Writer& out) const;
  size_t cell_count() const;
};

// The end of the log of readings, with all that the next entry depends on.
struct Chain {
  uint64_t head, stamp, time_ms;
  Hash hash;

  void append(const Reading& reading);
  void append_without_hash(const Reading& reading);
};

// Consecutive readings in memory, which become one segment.
class Batch {
 public:
  static constexpr size_t kReadingsMax = 96;

  void restart(const Chain& before);
  // Adds the next reading, whose entry has the hash `after`. Drops the oldest ones to make room.
  void add(const Bytes& record, const Hash& after);
  void drop_oldest();
  // Writes the payload of the segment ("Columns" in wire_format.md). Makes `out` fail if it is
  // full.
  void write_columns(Writer& out) const;

  size_t count() const { return count_; }
  uint64_t first() const { return before_.head + 1; }
  uint64_t last() const { return before_.head + count_; }
  const Hash& before() const { return before_.hash; }
  const Hash& after() const { return after_; }
  // Lends the memory for another use, until the next restart().
  Writer scratch() { return {records_, sizeof records_}; }

  // Visits the readings in order: all, or those of the shape of `like`.
  class Cursor {
   public:
    explicit Cursor(const Batch& batch, const Reading* like = nullptr);
    bool next();
    Reader::Item cell(size_t field) const;

    Reading reading{};
    Chain chain;  // without a valid hash

   private:
    Reader records_;
    const Reading* like_;
  };

 private:
  Chain before_{};
  Hash after_{};
  size_t count_ = 0, size_ = 0;
  uint8_t records_[1280] = {};  // each has one byte for its size
};

// Writes the payload of a segment of one entry, whose one operation holds no readings.
void write_raw_columns(Writer& out, const Bytes& operation, uint64_t stamp);

}  // namespace dunlin::micro
