// Follows Microsoft's "FAT: General Overview of On-Disk Format", version 1.03.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>

#include "cli/card/card.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"

namespace dunlin::card {

namespace {

class FatWipe {
 public:
  explicit FatWipe(const std::string& path)
      : path_(path), disk_(::open(path.c_str(), O_RDWR | O_EXCL | O_CLOEXEC)) {}

  Result<void> run() {
    if (disk_.get() < 0) return os_error(path_);
    DUNLIN_TRY(read_tables());
    while (!folders_.empty()) {
      const std::string entries = std::move(folders_.back());
      folders_.pop_back();
      DUNLIN_TRY(visit(entries));
    }
    for (std::size_t cluster = 2; cluster < used_.size(); ++cluster) {
      // Leave bad and lost clusters alone.
      if (used_[cluster] == cluster_bytes_ || (used_[cluster] == 0 && next(cluster) != 0)) continue;
      const std::uint64_t at = offset_of(cluster) + used_[cluster];
      const std::string zeros(cluster_bytes_ - used_[cluster], '\0');
      DUNLIN_ASSIGN(const std::string rest, read(at, zeros.size()));
      if (rest != zeros && ::pwrite(disk_.get(), zeros.data(), zeros.size(),
                                    static_cast<off_t>(at)) != std::ssize(zeros))
        return os_error(path_);
    }
    return ::fsync(disk_.get()) == 0 ? Result<void>() : os_error(path_);
  }

 private:
  static std::size_t number(std::string_view bytes, std::size_t at, std::size_t size) {
    std::size_t value = 0;
    while (size-- > 0) value = value << 8 | static_cast<unsigned char>(bytes[at + size]);
    return value;
  }
  Error damaged() const { return {Errc::malformed, path_ + " is no sound FAT16 or FAT32"}; }
  std::uint64_t offset_of(std::uint64_t cluster) const {
    return data_ + (cluster - 2) * cluster_bytes_;
  }
  std::size_t next(std::size_t cluster) const {
    return number(table_, cluster * width_, width_) & 0x0fffffff;
  }

  Result<std::string> read(std::uint64_t at, std::size_t size) const {
    std::string bytes(size, '\0');
    if (::pread(disk_.get(), bytes.data(), size, static_cast<off_t>(at)) != std::ssize(bytes))
      return {Errc::io, "cannot read " + path_};
    return bytes;
  }

  Result<void> read_tables() {
    DUNLIN_ASSIGN(const std::string boot, read(0, 512));
    constexpr std::uint64_t kSector = 512, kClustersMax = 1 << 22;
    width_ = number(boot, 22, 2) == 0 ? 4 : 2;
    cluster_bytes_ = 512 * number(boot, 13, 1);
    const std::uint64_t table = kSector * number(boot, 14, 2);
    const std::uint64_t table_bytes = kSector * number(boot, width_ == 4 ? 36 : 22, width_);
    const std::uint64_t root = table + number(boot, 16, 1) * table_bytes;
    const std::size_t root_bytes = 32 * number(boot, 17, 2), few = number(boot, 19, 2);
    const std::uint64_t end = kSector * (few != 0 ? few : number(boot, 32, 4));
    data_ = root + root_bytes;
    if (number(boot, 11, 2) != kSector || cluster_bytes_ == 0 || data_ % kSector != 0 ||
        end <= data_)
      return damaged();
    const std::uint64_t clusters = (end - data_) / cluster_bytes_;
    if (clusters < 4085 || clusters > kClustersMax || (clusters + 2) * width_ > table_bytes)
      return damaged();
    used_.resize(static_cast<std::size_t>(clusters + 2));
    DUNLIN_ASSIGN(table_, read(table, used_.size() * width_));
    if (width_ == 4) return follow(number(boot, 44, 4), kFolder);
    DUNLIN_ASSIGN(folders_.emplace_back(), read(root, root_bytes));
    return {};
  }

  // Notes the used bytes of a file's clusters. Queues the entries of a folder.
  Result<void> follow(std::size_t cluster, std::size_t size) {
    const bool folder = size == kFolder;
    if (folder) folders_.emplace_back();
    for (; cluster >= 2 && cluster < used_.size(); cluster = next(cluster)) {
      if (used_[cluster] != 0 || size == 0) return damaged();
      used_[cluster] = std::min(size, cluster_bytes_);
      size -= used_[cluster];
      if (!folder) continue;
      DUNLIN_ASSIGN(const std::string entries, read(offset_of(cluster), cluster_bytes_));
      folders_.back() += entries;
    }
    return folder || size == 0 ? Result<void>() : damaged();
  }

  Result<void> visit(std::string_view entries) {
    constexpr std::size_t kLabelOrLongName = 0x08, kDirectory = 0x10;
    for (; !entries.empty() && entries[0] != '\0'; entries.remove_prefix(32)) {
      const std::size_t kind = number(entries, 11, 1);
      if (entries[0] == '\xe5' || entries[0] == '.' || (kind & kLabelOrLongName) != 0) continue;
      DUNLIN_TRY(follow(number(entries, 20, width_ - 2) << 16 | number(entries, 26, 2),
                        (kind & kDirectory) != 0 ? kFolder : number(entries, 28, 4)));
    }
    return {};
  }

  static constexpr std::size_t kFolder = SIZE_MAX;  // in place of a size

  const std::string path_;
  const FileDescriptor disk_;
  std::size_t width_ = 0, cluster_bytes_ = 0;  // bytes of an entry of the table, and of a cluster
  std::uint64_t data_ = 0;                     // offset of the first cluster
  std::string table_;
  std::vector<std::size_t> used_;     // bytes in use, by cluster
  std::vector<std::string> folders_;  // the entries of folders that are not visited yet
};

}  // namespace

Result<void> wipe_free_space(const std::string& partition) {
  return FatWipe(partition).run();
}

}  // namespace dunlin::card
