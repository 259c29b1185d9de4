#pragma once

#include <cstdint>
#include <string>

#include "dunlin/result.h"

namespace dunlin::image {

// Returns a folder as an initial RAM disk for the kernel ("newc",
// Documentation/driver-api/early-userspace/buffer-format.rst). Contains folders, files and links in
// the order of their names, owned by root and with the same timestamp, so that the archive is
// reproducible.
Result<std::string> write_cpio(const std::string& folder, std::uint32_t time);

}  // namespace dunlin::image
