#include "common/fleet/update/files.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"

namespace dunlin::update {

namespace {

constexpr std::size_t kBlockBytes = 128 * 1024;

// Returns the offsets of the blocks in which a file differs from `content`.
std::vector<std::size_t> differing_blocks(int fd, ByteView content) {
  std::vector<std::size_t> offsets;
  Bytes block(std::min(kBlockBytes, content.size()));
  for (std::size_t at = 0; at < content.size(); at += kBlockBytes) {
    const ByteView wanted = content.subspan(at, std::min(kBlockBytes, content.size() - at));
    const ssize_t got = ::pread(fd, block.data(), wanted.size(), static_cast<off_t>(at));
    if (got != std::ssize(wanted) || as_text(wanted) != as_text(block).substr(0, wanted.size()))
      offsets.push_back(at);
  }
  return offsets;
}

}  // namespace

Result<MappedFile> MappedFile::open(const std::string& path, std::optional<std::size_t> size) {
  const FileDescriptor fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const off_t end = fd.get() < 0 ? -1 : ::lseek(fd.get(), 0, SEEK_END);
  if (end < 0) return os_error(path);
  MappedFile file;
  file.size_ = static_cast<std::size_t>(
      std::min<std::uint64_t>(size.value_or(SIZE_MAX), static_cast<std::uint64_t>(end)));
  if (file.size_ == 0) return file;
  void* const start = ::mmap(nullptr, file.size_, PROT_READ, MAP_SHARED, fd.get(), 0);
  if (start == MAP_FAILED) return os_error(path);
  file.start_.reset(start, [length = file.size_](void* mapped) { ::munmap(mapped, length); });
  return file;
}

Result<Bytes> read_part(const std::string& path, Range range) {
  const FileDescriptor fd(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
  struct stat status{};
  if (fd.get() < 0 || ::fstat(fd.get(), &status) != 0) return os_error(path);
  if (!S_ISREG(status.st_mode)) return {Errc::io, path + " is not a regular file"};
  const auto size = static_cast<std::uint64_t>(status.st_size);
  if (range.offset >= size) return Bytes();
  Bytes part(
      static_cast<std::size_t>(std::min<std::uint64_t>(range.size_max, size - range.offset)));
  const ssize_t got = ::pread(fd.get(), part.data(), part.size(), static_cast<off_t>(range.offset));
  if (got < 0) return os_error(path);
  part.resize(static_cast<std::size_t>(got));
  return part;
}

Result<void> replace_file(const std::string& path, std::string_view text, unsigned mode) {
  const std::string next = path + ".new";
  DUNLIN_TRY(overwrite(next, as_bytes(text), mode));
  if (::rename(next.c_str(), path.c_str()) != 0) return os_error(path);
  return sync_folder_of(path);
}

Result<void> overwrite(const std::string& path, ByteView content, unsigned mode) {
  const FileDescriptor file(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, mode));
  const int fd = file.get();
  struct stat status{};
  if (fd < 0 || ::fstat(fd, &status) != 0) return os_error(path);
  const std::vector<std::size_t> offsets = differing_blocks(fd, content);
  for (const std::size_t block : offsets) {
    const std::size_t end = std::min(block + kBlockBytes, content.size());
    for (std::size_t at = block; at < end;) {
      const ssize_t written = ::pwrite(fd, &content[at], end - at, static_cast<off_t>(at));
      if (written <= 0) return os_error(path);
      at += static_cast<std::size_t>(written);
    }
  }
  const auto size = static_cast<off_t>(content.size());
  if (S_ISREG(status.st_mode) && status.st_size > size && ::ftruncate(fd, size) != 0)
    return os_error(path);
  if (::fsync(fd) != 0) return os_error(path);
  if (offsets.empty()) return {};
  (void)::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
  if (differing_blocks(fd, content).empty()) return {};
  return {Errc::io, path + " does not read back as it was written; the disk may be worn out"};
}

}  // namespace dunlin::update
