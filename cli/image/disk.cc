#include "cli/image/disk.h"

#include <sys/stat.h>
#include <unistd.h>

#include <nlohmann/json.hpp>

#include "common/base/os/files.h"
#include "common/base/sha256.h"
#include "common/base/text/json.h"
#include "dunlin/bytes.h"
#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"

namespace dunlin::image {

namespace {

constexpr std::uint64_t kSector = 512;

std::uint64_t aligned(std::uint64_t size) {
  return (size + Layout::kAlign - 1) / Layout::kAlign * Layout::kAlign;
}

// Returns the sfdisk script that creates the partition table.
std::string script(const Layout& layout, const std::string& seed) {
  std::string text = "label: dos\nlabel-id: 0x" + uuid_of(seed + " disk").substr(0, 8) + "\n";
  for (int i = 0; i < Layout::kCount; ++i) {
    const host::Extent& each = layout.partitions[i];
    text += "start=" + std::to_string(each.offset / kSector) +
            ", size=" + std::to_string(each.size / kSector);
    // Desktops mount a plain FAT32 partition, but hide an EFI system partition.
    text += i == Layout::boot ? ", type=c, bootable\n" : ", type=83\n";
  }
  return text;
}

// Sets mode 0600, because a disk may contain a device's key or token. The compression tools keep
// the mode.
Result<void> keep_private(const std::string& path) {
  if (::chmod(path.c_str(), 0600) != 0) return os_error(path);
  return {};
}

}  // namespace

std::string uuid_of(const std::string& seed) {
  std::string hex = to_hex(sha256(as_bytes(seed))).substr(0, 32);
  hex[12] = '4';
  hex[16] = 'a';
  for (const std::size_t at : {8U, 13U, 18U, 23U}) hex.insert(at, "-");
  return hex;
}

Layout layout_of(const Sizes& sizes) {
  Layout layout;
  std::uint64_t at = Layout::kAlign;
  const std::uint64_t each[] = {sizes.boot, sizes.root, sizes.root, sizes.data};
  for (int i = 0; i < Layout::kCount; ++i) {
    layout.partitions[i] = {at, aligned(each[i])};
    at += layout.partitions[i].size;
  }
  layout.size = at;
  return layout;
}

Result<void> make_disk(const std::string& file, const Layout& layout, const std::string& seed) {
  DUNLIN_TRY(host::write_file(file, ""));
  if (::truncate(file.c_str(), static_cast<off_t>(layout.size)) != 0) return os_error(file);
  DUNLIN_TRY(host::run({.argv = {"sfdisk", "--quiet", file}, .stdin_text = script(layout, seed)}));
  return {};
}

Result<Layout> read_layout(const std::string& file) {
  DUNLIN_ASSIGN(const std::string text, host::run({{"sfdisk", "--json", file}}));
  Layout layout;
  DUNLIN_ASSIGN(layout.size, host::size_of(file));
  try {
    const nlohmann::json partitions = parse_json(text)["partitiontable"]["partitions"];
    if (partitions.size() != Layout::kCount)
      return {Errc::malformed, file + " does not have the four partitions of an image"};
    for (int i = 0; i < Layout::kCount; ++i) {
      const nlohmann::json& each = partitions[std::size_t(i)];
      const std::uint64_t start = each.at("start"), size = each.at("size");
      layout.partitions[i] = {start * kSector, size * kSector};
    }
  } catch (const nlohmann::json::exception& error) {
    return {Errc::malformed, file + ": " + error.what()};
  }
  return layout;
}

Result<void> check_name(const std::string& path) {
  if (path.ends_with(".img") || path.ends_with(".img.zst") || path.ends_with(".img.xz")) return {};
  return {Errc::invalid_argument,
          path + ": an image must be named NAME.img, NAME.img.zst or NAME.img.xz"};
}

Result<void> compress(const std::string& disk, const std::string& out) {
  DUNLIN_TRY(check_name(out));
  DUNLIN_TRY(keep_private(disk));
  if (out.ends_with(".img")) {
    DUNLIN_TRY(host::run({{"cp", "--sparse=always", "--remove-destination", disk, out}}));
  } else if (out.ends_with(".zst")) {
    DUNLIN_TRY(host::run({{"zstd", "-q", "-f", "-12", "-T0", disk, "-o", out}}));
  } else {
    // Use one thread, so that the bytes do not depend on the machine.
    DUNLIN_TRY(host::run({{"xz", "-q", "-f", "-k", "-6", "-T1", disk}}));
    DUNLIN_TRY(host::run({{"mv", "-f", disk + ".xz", out}}));
  }
  return keep_private(out);
}

Result<void> decompress(const std::string& image, const std::string& disk) {
  DUNLIN_TRY(check_name(image));
  if (image.ends_with(".img")) {
    DUNLIN_TRY(host::run({{"cp", "--sparse=always", image, disk}}));
  } else if (image.ends_with(".zst")) {
    DUNLIN_TRY(host::run({{"zstd", "-q", "-f", "-d", "--sparse", image, "-o", disk}}));
  } else {
    DUNLIN_TRY(host::run({{"cp", image, disk + ".xz"}}));
    DUNLIN_TRY(host::run({{"xz", "-q", "-f", "-d", disk + ".xz"}}));
  }
  return keep_private(disk);
}

}  // namespace dunlin::image
