#pragma once

#include <memory>
#include <optional>
#include <string>

#include "dunlin/bytes.h"

namespace dunlin::update {

// All functions of this file return `not_found`, `storage_full` or `io`, and name the path.

// A file or partition, mapped into memory for reading. Nobody may shorten the file meanwhile.
class MappedFile {
 public:
  MappedFile() = default;
  // Maps the first `size` bytes, or else the whole file.
  static Result<MappedFile> open(const std::string& path, std::optional<std::size_t> size = {});
  ByteView bytes() const { return {static_cast<const std::uint8_t*>(start_.get()), size_}; }

 private:
  std::shared_ptr<void> start_;
  std::size_t size_ = 0;
};

struct Range {
  std::uint64_t offset = 0;
  std::size_t size_max = 0;
};
// Reads a part of a regular file. Refuses links, pipes and devices, so that root can read a file
// that another user controls.
Result<Bytes> read_part(const std::string& path, Range range);

// Replaces a file atomically and durably. The new file gets `mode`.
Result<void> replace_file(const std::string& path, std::string_view text, unsigned mode = 0600);
// Writes a file or partition in place, waits for the disk, and reads the bytes back from it. Skips
// blocks that have the right content. This spares the flash, and leaves the tables of a FAT file
// system alone unless the size changes. A new file gets `mode`.
Result<void> overwrite(const std::string& path, ByteView content, unsigned mode = 0644);

}  // namespace dunlin::update
