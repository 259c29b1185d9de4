#include "cli/image/stage.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "cli/image/profile.h"
#include "gateway/server/host/files.h"
#include "tests/support/temp_dir.h"
#include "tests/unit/cli/image/stand_in.h"

namespace dunlin::image {

namespace {

TEST(Stage, TakesOnlyFilesFromPackages) {
  const test::TempDir cache, folder;
  const test::StandIn unpack("mmdebstrap",
                             "for root; do case $root in /*) break ;; esac; done\n"
                             "mkdir -p \"$root/etc/apt\" \"$root/var/cache/apt/archives\"\n"
                             "touch \"$root/etc/apt/sources.list\" \"$root/etc/stray\"\n");
  const Packages packages =
      Packages::unpack({"arm64", {"main"}, {"busybox"}, cache.path().string()}).value();
  Stage stage(folder.file("stage"), packages);
  const Result<void> added = stage.add_file("etc/stray", "etc/stray");
  ASSERT_FALSE(added.ok());
  EXPECT_EQ(added.error().code, Errc::not_found);
  EXPECT_THAT(added.error().context, ::testing::HasSubstr("etc/stray"));
  EXPECT_TRUE(stage.taken().empty());
}

TEST(Stage, TakesWhatIconvNeedsForTheFileOfACard) {
  const test::TempDir cache, folder;
  const test::StandIn unpack("mmdebstrap", R"(
    for root; do case $root in /*) break ;; esac; done
    gconv=$root/package/usr/lib/aarch64-linux-gnu/gconv
    mkdir -p "$root/etc/apt" "$root/var/cache/apt/archives" "$root/package/DEBIAN" "$gconv"
    touch "$root/etc/apt/sources.list"
    cd "$gconv" && touch gconv-modules CP1252.so ISO8859-1.so ISO8859-15.so UTF-16.so UTF-32.so
    chmod 755 "$root/package/DEBIAN"
    printf 'Package: libc6\nVersion: 1\nArchitecture: arm64\n' >"$root/package/DEBIAN/control"
    dpkg-deb -b "$root/package" "$root/var/cache/apt/archives/libc6_1_arm64.deb"
    mv "$root/package/usr" "$root"
  )");
  const Packages packages =
      Packages::unpack({"arm64", {"main"}, {"libc6"}, cache.path().string()}).value();
  const Recipe recipe = load_recipe(DUNLIN_SOURCE_DIR "/firmware-profiles", "qemu-arm64").value();
  Stage stage(folder.file("stage"), packages);
  for (const std::string& each : recipe.files) {
    if (!each.contains("gconv")) continue;
    EXPECT_TRUE(stage.add_files(each).ok()) << each;
  }
  for (const std::string each : {"gconv-modules", "CP1252.so", "UTF-16.so"})
    EXPECT_TRUE(std::filesystem::exists(stage.path("usr/lib/aarch64-linux-gnu/gconv/" + each)));
}

namespace fs = std::filesystem;

void fill(const test::TempDir& folder) {
  fs::create_directories(folder.path() / "bin");
  folder.write("init", "#!/bin/sh\n");
  fs::permissions(folder.file("init"), fs::perms(0755));
  fs::create_symlink("busybox", folder.path() / "bin/sh");
}

TEST(Cpio, HasFoldersFilesAndLinksInNameOrder) {
  const test::TempDir folder;
  fill(folder);
  const std::string archive = write_cpio(folder.path().string(), 0x11223344).value();
  std::string head(archive.substr(0, 110));
  // The cpio header of the directory "bin": inode 1, mode 0755, owner root, mtime 0x11223344, and
  // name length 4 including the NUL.
  EXPECT_EQ(head,
            "070701"
            "00000001"
            "000041ed"
            "00000000"
            "00000000"
            "00000001"
            "11223344"
            "00000000"
            "00000000"
            "00000000"
            "00000000"
            "00000000"
            "00000004"
            "00000000");
  EXPECT_EQ(archive.substr(110, 4), std::string("bin\0", 4));
  EXPECT_EQ(archive.size() % 4, 0U);
  const std::size_t link = archive.find("bin/sh"), file = archive.find("init");
  EXPECT_LT(link, file);
  EXPECT_EQ(archive.substr(link + 6 + 4, 7), "busybox");
  EXPECT_NE(archive.find("#!/bin/sh\n", file), std::string::npos);
  EXPECT_NE(archive.find("TRAILER!!!"), std::string::npos);
}

TEST(Cpio, TheSameFolderGivesTheSameBytes) {
  const test::TempDir one, other;
  fill(one);
  fill(other);
  EXPECT_EQ(write_cpio(one.path().string(), 1).value(),
            write_cpio(other.path().string(), 1).value());
  other.write("init", "#!/bin/ash\n");
  EXPECT_NE(write_cpio(one.path().string(), 1).value(),
            write_cpio(other.path().string(), 1).value());
}

}  // namespace

}  // namespace dunlin::image
