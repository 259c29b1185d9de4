#pragma once

#include <span>
#include <string>
#include <vector>

#include "common/base/os/file_descriptor.h"
#include "dunlin/bytes.h"
#include "dunlin/result.h"

namespace dunlin::storage {

// A list of records in a small mapped file (docs/reference/log_format.md, "The journal"). Each
// change is atomic and survives the end of the process, without a system call. Nothing is synced,
// so a power cut may leave an earlier list, or only its first records. For one thread at a time.
class MappedRecords {
 public:
  // Opens the file, or creates it. A damaged file has no records. The file grows to at most
  // `bytes_max`, and its records take at most half of that. Errors: `io`, `storage_full`, and
  // `unsupported` if a later release has written it.
  static Result<MappedRecords> open(const std::string& path, std::size_t bytes_max);
  MappedRecords(MappedRecords&& other) noexcept;
  ~MappedRecords();

  // Returns the records, oldest first. The views last until the next change.
  std::vector<ByteView> records() const;
  // These two return false, and change nothing, if the file or the disk has no room.
  [[nodiscard]] bool append(ByteView record);
  // The new records may be views of the present ones. Few records touch only the first page.
  [[nodiscard]] bool replace(std::span<const ByteView> records);

  // Returns the bytes that the records take in the file.
  std::size_t used_bytes() const { return end_ - start_; }
  // Returns a number that a copy of this file does not share.
  std::uint64_t identity() const;

 private:
  MappedRecords(FileDescriptor file, std::size_t bytes_max);
  Result<void> map(std::size_t bytes);
  bool make_room(std::size_t bytes);
  std::size_t scan(std::vector<ByteView>& records) const;
  void begin_list(std::size_t at, std::span<const ByteView> records);
  std::size_t put(std::size_t at, ByteView record, std::uint32_t generation);

  FileDescriptor file_;
  std::size_t bytes_max_;
  std::span<std::uint8_t> map_;
  std::size_t start_ = 0, end_ = 0;
  std::uint32_t generation_ = 0;
};

}  // namespace dunlin::storage
