#pragma once

#include <set>

#include "common/fleet/update/files.h"
#include "common/fleet/update/release.h"

namespace dunlin::update {

// A folder of blobs. A blob arrives in order, in the file HASH.part. It gets the name HASH only
// when its content has that hash, so an interrupted transfer resumes and a forged one is dropped.
// Only one thread at a time may change the folder.
class Blobs {
 public:
  explicit Blobs(std::string folder) : folder_(std::move(folder)) {}

  const std::string& folder() const { return folder_; }
  std::string path(const Hash& hash) const { return folder_ + "/" + to_hex(hash); }
  // Returns the size of a complete blob, or nothing.
  std::optional<std::uint64_t> size(const Hash& hash) const;
  // Returns how many bytes of an incomplete blob have arrived.
  std::uint64_t received(const Hash& hash) const;
  // Adds bytes to an incomplete blob. Ignores them unless `offset` equals received(). Returns
  // `bad_hash`, and forgets the blob, if the last bytes show that it is not the expected one.
  Result<void> append(const Blob& blob, std::uint64_t offset, ByteView bytes);
  // Deletes all blobs that are not in `kept` and have not changed for `age`.
  void keep_only(const std::set<Hash>& kept, Duration age = {});

 private:
  std::string folder_;
};

}  // namespace dunlin::update
