#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dunlin/result.h"
#include "gateway/server/host/files.h"

namespace dunlin::image {

// The four partitions of every disk: boot, root-a, root-b, data. They start at 1 MiB and their
// sizes are multiples of 1 MiB.
struct Layout {
  static constexpr std::uint64_t kAlign = 1 << 20;
  static constexpr int kCount = 4;
  enum Partition { boot, root_a, root_b, data };

  host::Extent partitions[kCount];
  std::uint64_t size = 0;  // size of the disk
};

struct Sizes {
  std::uint64_t boot = 0, root = 0, data = 0;
};
Layout layout_of(const Sizes& sizes);

// Makes a disk with an MBR. Derives the disk's id from `seed`, so that the result is reproducible.
Result<void> make_disk(const std::string& file, const Layout& layout, const std::string& seed);

// Reads the layout from a disk's partition table. Returns `malformed` when the disk was not made
// from a Dunlin image.
Result<Layout> read_layout(const std::string& file);

// Derives a UUID, version 4, from a seed.
std::string uuid_of(const std::string& seed);

// Compress and decompress images. The file name decides on the format: .img is not compressed,
// .img.zst is fast, and .img.xz is smallest. Return `invalid_argument` for other names. Compressed
// files get mode 0600, because an image may contain a device's key.
Result<void> check_name(const std::string& path);
Result<void> compress(const std::string& disk, const std::string& out);
// Decompresses an image into a new sparse file.
Result<void> decompress(const std::string& image, const std::string& disk);

}  // namespace dunlin::image
