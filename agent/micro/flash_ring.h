#pragma once

#include "cbor_io.h"

namespace dunlin::micro {

// A ring of records with checksums in NOR flash (docs/internals/micro.md). It erases the sectors in
// turn, and programs no byte twice. A position counts bytes since the first lap, so it never
// repeats.
class FlashRing {
 public:
  static constexpr uint32_t kPage = 4096;
  static constexpr size_t kSmallMax = 250;  // bytes of any record but a catalog

  enum class Kind : uint8_t { page = 3, reading = 5, control = 6, checkpoint = 9, catalog = 10 };
  struct Record {
    Kind kind;
    size_t size;
    uint64_t position;
  };

  explicit FlashRing(const dunlin_micro_port& port) : port_(port) {}
  static bool supports(const dunlin_micro_port& port);

  // Finds the end of the records.
  Result mount();
  // Reads the first valid record at or after `position`, and moves `position` behind it. Copies up
  // to kSmallMax bytes. Returns false at the end.
  bool next(uint64_t& position, Record& record, uint8_t* body);
  // Reads the record at `position`, and copies up to `capacity` bytes. Returns whether it is valid.
  bool load(uint64_t position, Record& record, uint8_t* body, size_t capacity);
  // Returns the record's position, or 0 if the page is full or has not stored the record.
  uint64_t append(Kind kind, const Bytes& body);
  // Moves on to the next page, and erases the oldest sector if need be.
  bool begin_page();
  // Gives up the sectors after that of `position`. They are erased again before their next use.
  void end_with_block_of(uint64_t position) { end_ = lesser(end_, block_of(position) + block()); }

  // Once a read has failed, records may seem damaged. So the ring writes nothing until mount().
  bool read_failed() const { return read_failed_; }
  bool ends_torn() const { return ends_torn_; }
  uint64_t begin() const;
  uint64_t end() const { return end_; }
  uint32_t size() const { return port_.flash_size; }
  uint32_t blocks() const { return size() / block(); }
  // Returns the start of the bytes that are erased together with `position`.
  uint64_t block_of(uint64_t position) const { return position & ~uint64_t{block() - 1}; }

 private:
  static constexpr uint32_t kChunk = 64;
  static constexpr uint64_t kNowhere = ~uint64_t{0};

  uint32_t block() const { return port_.erase_size > kPage ? port_.erase_size : kPage; }
  uint32_t address_of(uint64_t position) const;
  uint32_t stored_size(size_t body) const;
  uint8_t byte_at(uint64_t position);
  bool is_blank(uint64_t position, uint32_t size);
  Result find_newest_header();
  uint64_t end_of_records(uint64_t page_start);
  bool write(Kind kind, const Bytes& body);

  const dunlin_micro_port& port_;
  uint64_t end_ = 0;
  uint64_t cached_ = kNowhere;
  uint8_t cache_[kChunk] = {};
  bool read_failed_ = false;
  bool ends_torn_ = false;
};

}  // namespace dunlin::micro
