#include "common/api/ballast.h"

#include <fcntl.h>

#include <filesystem>

namespace dunlin::api {

Ballast::Ballast(std::string folder, std::uint64_t free_min)
    : folder_(std::move(folder)), free_min_(free_min) {
  release_if_full();
}

void Ballast::release_if_full() {
  const std::lock_guard lock(mutex_);
  std::error_code unknown;
  const std::uint64_t free = std::filesystem::space(folder_, unknown).available;
  const std::uint64_t bytes = free_min_ / 8;
  if (unknown || bytes == 0) return;
  if (file_.get() >= 0 && free < bytes) file_.reset();
  if (file_.get() < 0 && free / 2 >= free_min_) {
    file_.reset(::open(folder_.c_str(), O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600));
    if (::fallocate(file_.get(), 0, 0, static_cast<off_t>(bytes)) != 0) file_.reset();
  }
}

}  // namespace dunlin::api
