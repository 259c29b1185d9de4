#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "dunlin/stream.h"

// The key of a row is the sum of tag_key() over its tags, so it depends neither on their order nor
// on the stream. A row without tags has the key 0. Keys may differ between releases, and a client
// could make two of them equal. So no file may keep a key, and no right may depend on one.
namespace dunlin::ingest {

std::uint64_t name_hash(std::string_view name);
// Returns what a tag adds to the key of its row. `name` is a name_hash().
std::uint64_t tag_key(std::uint64_t name, std::string_view value);

// Gives a batch the keys of its rows, unless it has them or does not fit the schema. Call it once
// where several consumers follow.
void add_series_keys(const StreamSchema& schema, Rows& rows);

// The keys of a batch's rows. Takes them from the batch, or else computes them. The batch must fit
// the schema, and must not change while this object is in use.
class SeriesKeys {
 public:
  SeriesKeys(const StreamSchema& schema, const Rows& rows);
  SeriesKeys(const SeriesKeys&) = delete;
  SeriesKeys& operator=(const SeriesKeys&) = delete;

  bool has_tags(std::size_t row) const { return keys_[row] != 0; }
  // Returns a hash of the stream and the tags.
  std::uint64_t series(std::size_t row) const { return stream_ + keys_[row]; }

 private:
  const std::uint64_t stream_;
  std::vector<std::uint64_t> computed_;
  std::span<const std::uint64_t> keys_;
};

// Gives the rows missing values in further fields. They keep their keys and read positions.
void widen(Rows& rows, std::size_t fields);
// Sets a tag that a row lacks, and updates the row's key. `name` is a name_hash().
void add_tag(Rows& rows, std::size_t row, std::size_t field, std::uint64_t name,
             std::string_view value);

}  // namespace dunlin::ingest
