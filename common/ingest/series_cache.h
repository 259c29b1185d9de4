#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "common/formats/reading.h"

namespace dunlin::ingest {

// Remembers what formats::parse_series() has made of the start of a line, up to its first unescaped
// blank. That depends only on these bytes and the database, and never on a schema or a right. So
// all requests and inputs of a process share one cache, and nothing in it can become stale.
//
// The series lie in one block of memory, which only grows at its end. An empty block replaces a
// full one. It is four times as large, up to the bound. Thread-safe; lookups take no lock.
class SeriesCache {
  class Block;

 public:
  static constexpr std::size_t kAgentBytes = 768 << 10, kGatewayBytes = 16 << 20;

  // Returns the cache of the process. Its bound is kAgentBytes at first.
  static SeriesCache& shared();
  // Forgets all series, and sets a bound of at most kGatewayBytes. With 0, no series is found.
  void reset(std::size_t bytes_max);
  std::size_t bytes() const;

  struct Series {
    std::size_t head_size = 0;  // the bytes of the line before the blank
    std::uint64_t key = 0;      // see series_keys.h
    // Series with the same id have the same stream, and the same names of tags in the same order.
    std::uint64_t names_id = 0;
    std::span<const std::uint16_t> sizes;  // of the tags' values
    std::string_view text;                 // the tags' values, one after the other
  };

  // Finds the series of one writer's lines. For one thread at a time.
  class Reader {
   public:
    // Returns the series of a line, and parses and remembers it if it is new. Returns null if the
    // start of the line is malformed or very long. The result is valid until the next call of
    // find() or release().
    const Series* find(std::string_view line, std::string_view database);
    // Returns the stream and the tags' names of the last series, each with a line feed after it.
    std::string_view names() const;
    // Lets go of the block, which the cache may replace meanwhile. Call it before waiting.
    void release() { block_.reset(); }

   private:
    void hold(std::shared_ptr<Block> block);
    std::uint32_t learn(std::string_view line, std::size_t head_size, std::string_view database,
                        std::uint64_t hash);

    std::shared_ptr<Block> block_;
    std::uint32_t block_number_ = 0;
    // The record after the last one found. Most writers repeat their series in the same order.
    std::uint32_t predicted_ = 0;
    bool in_order_ = false;  // the last prediction would have been right
    Series series_;
    // These keep their memory between the calls of learn().
    formats::Reading reading_;
    std::string names_, text_;
    std::vector<std::uint16_t> sizes_;
  };

 private:
  // Returns the present block, or a new one if that lacks the room, or null. Needs the mutex.
  std::shared_ptr<Block> block_with_room(std::size_t bytes);

  mutable std::mutex mutex_;  // guards the members and all additions to a block
  std::size_t bytes_max_ = kAgentBytes;
  std::shared_ptr<Block> block_;
  std::uint32_t blocks_ = 0;
};

}  // namespace dunlin::ingest
