#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "dunlin/result.h"

namespace dunlin::host {

// Helpers for whole files of any size. Every error names the path. Missing parent folders are
// created.
Result<std::string> read_file(const std::string& path);
Result<void> write_file(const std::string& path, std::string_view content, unsigned mode = 0644);
Result<void> copy_file(const std::string& from, const std::string& to, unsigned mode = 0644);
Result<void> make_folder(const std::string& path);

// Return `size` bytes from `offset` on, or their SHA-256 in hex; `truncated` when the file is
// shorter.
struct Extent {
  std::uint64_t offset = 0, size = 0;
};
Result<std::string> read_file(const std::string& path, Extent extent);
Result<std::string> hash_of(const std::string& path, Extent extent);
Result<std::string> hash_of(const std::string& path);
Result<std::uint64_t> size_of(const std::string& path);

// A temporary folder, which is removed with its content.
class WorkFolder {
 public:
  static Result<WorkFolder> make();
  WorkFolder(WorkFolder&& other) noexcept : path_(std::move(other.path_)) { other.path_.clear(); }
  WorkFolder& operator=(WorkFolder&& other) noexcept {
    path_.swap(other.path_);
    return *this;
  }
  ~WorkFolder();
  std::string file(std::string_view name) const { return path_ + "/" + std::string(name); }

 private:
  explicit WorkFolder(std::string path) : path_(std::move(path)) {}
  std::string path_;
};

}  // namespace dunlin::host
