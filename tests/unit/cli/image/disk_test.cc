#include "cli/image/disk.h"

#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>

#include "gateway/server/host/command.h"
#include "gateway/server/host/files.h"
#include "tests/support/temp_dir.h"

namespace dunlin::image {

namespace {

constexpr std::uint64_t kMiB = 1 << 20;

TEST(Disk, PartitionsFollowEachOtherInFullMebibytes) {
  const Layout layout = layout_of({64 * kMiB, 10 * kMiB + 1, 3 * kMiB});
  EXPECT_EQ(layout.partitions[Layout::boot].offset, kMiB);
  EXPECT_EQ(layout.partitions[Layout::root_a].offset, 65 * kMiB);
  EXPECT_EQ(layout.partitions[Layout::root_a].size, 11 * kMiB);
  EXPECT_EQ(layout.partitions[Layout::root_b].offset, 76 * kMiB);
  EXPECT_EQ(layout.partitions[Layout::data].offset, 87 * kMiB);
  EXPECT_EQ(layout.size, 90 * kMiB);
}

TEST(Disk, TheTableReadsBackAndHasAPartitionThatDesktopsMount) {
  const test::TempDir folder;
  const Layout layout = layout_of({4 * kMiB, 4 * kMiB, 4 * kMiB});
  const std::string file = folder.file("disk.img"), again = folder.file("again.img");
  ASSERT_TRUE(make_disk(file, layout, "seed").ok());
  ASSERT_TRUE(make_disk(again, layout, "seed").ok());
  EXPECT_EQ(host::read_file(file).value(), host::read_file(again).value());
  const Layout read = read_layout(file).value();
  EXPECT_EQ(read.size, layout.size);
  for (int i = 0; i < Layout::kCount; ++i) {
    EXPECT_EQ(read.partitions[i].offset, layout.partitions[i].offset);
    EXPECT_EQ(read.partitions[i].size, layout.partitions[i].size);
  }
  EXPECT_EQ(host::read_file(file, {450, 1}).value(), "\x0c");  // the type of partition 1 is FAT32
}

// Runs the initrd's function grow_data on a file of this size.
void grow_on_card(const std::string& file, std::uint64_t size) {
  std::filesystem::resize_file(file, size);
  const std::string script = R"sh(
eval "$(sed -n '/^grow_data()/,/^}/p' "$0/firmware-profiles/base/initrd/init")"
blockdev() { echo $(($(stat -c %s "$2") / 512)); }
grow_data "$1")sh";
  EXPECT_TRUE(host::run({{"sh", "-c", script, DUNLIN_SOURCE_DIR, file}}).ok());
}

TEST(Disk, TheDataPartitionGrowsWithTheCardAndNeverShrinks) {
  const test::TempDir folder;
  const Layout layout = layout_of({4 * kMiB, 4 * kMiB, 4 * kMiB});
  const std::string file = folder.file("card");
  ASSERT_TRUE(make_disk(file, layout, "seed").ok());
  const std::string before = host::read_file(file, {0, 512}).value();
  const auto end_on = [&](std::uint64_t size) {
    grow_on_card(file, size);
    const host::Extent data = read_layout(file).value().partitions[Layout::data];
    return data.offset + data.size;
  };
  EXPECT_EQ(end_on(layout.size), layout.size);
  EXPECT_EQ(end_on(32'000 * kMiB), 30'000 * kMiB);
  EXPECT_EQ(end_on(31'000 * kMiB), 30'000 * kMiB);
  EXPECT_EQ(end_on(3 * kMiB * kMiB), (2 * kMiB - 1) * kMiB);
  EXPECT_EQ(host::read_file(file, {0, 506}).value(), before.substr(0, 506));
}

TEST(Disk, TheDataPartitionDoesNotGrowInAForeignTable) {
  const test::TempDir folder;
  const std::string file = folder.write("card", std::string(512, '\0'));
  grow_on_card(file, 100 * kMiB);
  EXPECT_EQ(host::read_file(file, {0, 512}).value(), std::string(512, '\0'));
}

TEST(Disk, RefusesADiskWithoutOurPartitionTable) {
  const test::TempDir folder;
  EXPECT_FALSE(read_layout(folder.write("empty.img", std::string(kMiB, '\0'))).ok());
  EXPECT_FALSE(read_layout(folder.file("missing.img")).ok());
}

TEST(Disk, UuidsHaveVersion4) {
  EXPECT_EQ(uuid_of("a").size(), 36U);
  EXPECT_EQ(uuid_of("a")[14], '4');
  EXPECT_EQ(uuid_of("a")[19], 'a');
  EXPECT_NE(uuid_of("a"), uuid_of("b"));
}

unsigned mode_of(const std::string& path) {
  struct stat status{};
  return ::stat(path.c_str(), &status) == 0 ? status.st_mode & 0777 : 0;
}

TEST(Compress, OnlyTheOwnerCanReadAnImageAndItsUnpackedDisk) {
  for (const char* name : {"a.img", "a.img.zst", "a.img.xz"}) {
    const test::TempDir folder;
    const std::string disk = folder.file("disk.img"), image = folder.file(name);
    ASSERT_TRUE(host::write_file(disk, "key").ok());
    ASSERT_TRUE(host::write_file(image, "an older one, for all to read").ok());
    ASSERT_TRUE(compress(disk, image).ok()) << name;
    EXPECT_EQ(mode_of(image), 0600U) << name;

    ::chmod(image.c_str(), 0644);
    const std::string again = folder.file("again.disk");
    ASSERT_TRUE(decompress(image, again).ok()) << name;
    EXPECT_EQ(mode_of(again), 0600U) << name;
    EXPECT_EQ(host::read_file(again).value(), "key") << name;
  }
}

TEST(Compress, RefusesUnknownFileExtensions) {
  EXPECT_EQ(compress("disk", "a.iso").error().code, Errc::invalid_argument);
  EXPECT_EQ(decompress("a.iso", "disk").error().code, Errc::invalid_argument);
}

}  // namespace

}  // namespace dunlin::image
