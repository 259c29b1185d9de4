#include "common/fleet/update/blobs.h"

#include <dirent.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"

namespace dunlin::update {

namespace {

constexpr char kPart[] = ".part";
// A power cut loses at most this much of a download.
constexpr std::uint64_t kSyncEvery = 256 * 1024;

std::optional<std::uint64_t> size_of(const std::string& path) {
  struct stat status{};
  if (::stat(path.c_str(), &status) != 0) return std::nullopt;
  return static_cast<std::uint64_t>(status.st_size);
}

}  // namespace

std::optional<std::uint64_t> Blobs::size(const Hash& hash) const {
  return size_of(path(hash));
}

std::uint64_t Blobs::received(const Hash& hash) const {
  return size_of(path(hash) + kPart).value_or(0);
}

Result<void> Blobs::append(const Blob& blob, std::uint64_t offset, ByteView bytes) {
  if (size(blob.hash) || offset != received(blob.hash)) return {};
  const std::string part = path(blob.hash) + kPart;
  (void)::mkdir(folder_.c_str(), 0700);
  const FileDescriptor fd(::open(part.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
  if (fd.get() < 0) return os_error(part);
  for (ByteView rest = bytes; !rest.empty();) {
    const ssize_t written = ::write(fd.get(), rest.data(), rest.size());
    if (written <= 0) return os_error(part);
    rest = rest.subspan(static_cast<std::size_t>(written));
  }
  const std::uint64_t end = offset + bytes.size();
  const bool syncs = end >= blob.size || end / kSyncEvery != offset / kSyncEvery;
  if (syncs && ::fdatasync(fd.get()) != 0) return os_error(part);
  if (end < blob.size) return {};
  DUNLIN_ASSIGN(const MappedFile content, MappedFile::open(part));
  if (sha256(content.bytes()) != blob.hash) {
    (void)::unlink(part.c_str());
    return {Errc::bad_hash, "a file of the release arrived with other content than was signed"};
  }
  if (::rename(part.c_str(), path(blob.hash).c_str()) != 0) return os_error(part);
  return sync_folder(folder_);
}

void Blobs::keep_only(const std::set<Hash>& kept, Duration age) {
  const std::unique_ptr<DIR, int (*)(DIR*)> folder(::opendir(folder_.c_str()), ::closedir);
  if (!folder) return;
  while (const dirent* const entry = ::readdir(folder.get())) {
    const Result<Hash> hash = hash_from(std::string_view(entry->d_name).substr(0, 64));
    const std::string file = folder_ + "/" + entry->d_name;
    struct stat status{};
    if (!hash.ok() || kept.contains(*hash) || ::stat(file.c_str(), &status) != 0) continue;
    if (age == Duration() || std::chrono::seconds(status.st_mtime) + age < Duration(utc_now()))
      (void)::unlink(file.c_str());
  }
}

}  // namespace dunlin::update
