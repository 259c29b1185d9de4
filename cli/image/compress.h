#pragma once

#include <string>

#include "dunlin/result.h"

namespace dunlin::image {

// Compress and decompress images. The file name decides on the format: .img is not compressed,
// .img.zst is fast, and .img.xz is smallest. Return `invalid_argument` for other names. Compressed
// files get mode 0600, because an image may contain a device's key.
Result<void> check_name(const std::string& path);
Result<void> compress(const std::string& disk, const std::string& out);
// Decompresses an image into a new sparse file.
Result<void> decompress(const std::string& image, const std::string& disk);

}  // namespace dunlin::image
