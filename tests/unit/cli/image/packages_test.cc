#include "cli/image/packages.h"

#include <gmock/gmock.h>

#include "tests/unit/cli/image/stand_in.h"

namespace dunlin::image {

namespace {

TEST(Licences, AreReadFromACopyrightFileWithoutDuplicates) {
  EXPECT_THAT(licences("Format: x\nLicense: GPL-2+\n text\nLicense:  MIT\nLicense: GPL-2+\n"),
              ::testing::ElementsAre("GPL-2+", "MIT"));
  EXPECT_THAT(licences("This is GPL.\n"), ::testing::IsEmpty());
}

TEST(Control, NamesTheLibrariesOfDebian13) {
  EXPECT_THAT(
      needed_libraries("Package: x\nDepends: libssl3t64 (>= 3.0) | libssl3, passwd, zlib1g\n"
                       "Suggests: libpq5\n"),
      ::testing::ElementsAre("libssl3t64", "zlib1g"));
}

// A stub for mmdebstrap. Creates the root directory and records which APT sources were requested.
const std::string kUnpack =
    "for root; do case $root in /*) break ;; esac; done\n"
    "case $* in *security*) $REACHABLE || exit 1; more=security ;; esac\n"
    "mkdir -p \"$root/etc/apt\" \"$root/var/cache/apt/archives\"\n"
    "echo \"trixie$more\" >\"$root/etc/apt/sources.list\"\n";

TEST(Packages, SayWhetherTheyHaveDebiansSecurityUpdates) {
  for (const bool reachable : {true, false}) {
    const test::TempDir cache;
    const test::StandIn unpack(
        "mmdebstrap", std::string("REACHABLE=") + (reachable ? "true" : "false") + "\n" + kUnpack);
    const Packages::Wanted wanted{"arm64", {"main"}, {"busybox"}, cache.path().string()};
    for (int from_cache = 0; from_cache < 2; ++from_cache)
      EXPECT_EQ(Packages::unpack(wanted).value().has_security_updates(), reachable) << from_cache;
  }
}

TEST(Packages, MayBeUnpackedByTwoAtOnce) {
  const test::TempDir cache;
  // Simulate a concurrent process that finishes unpacking the same packages first.
  const test::StandIn unpack("mmdebstrap", "REACHABLE=true\n" + kUnpack +
                                               "first=${root%.*}\ncp -r \"$root\" \"$first\"\n"
                                               "echo >\"$first/contents\"\n");
  const Packages::Wanted wanted{"arm64", {"main"}, {"busybox"}, cache.path().string()};
  const Result<Packages> packages = Packages::unpack(wanted);
  ASSERT_TRUE(packages.ok()) << packages.error().message();
  EXPECT_TRUE(packages->has_security_updates());
  std::size_t folders = 0;
  for ([[maybe_unused]] const auto& each : std::filesystem::directory_iterator(cache.path()))
    ++folders;
  EXPECT_EQ(folders, 1U);
}

using ::testing::ElementsAre;
using ::testing::IsEmpty;

const Modules kModules(
    "kernel/fs/vfat.ko: kernel/fs/fat.ko\n"
    "kernel/fs/fat.ko:\n"
    "kernel/net/virtio_net.ko: kernel/net/net_failover.ko kernel/net/failover.ko\n"
    "kernel/net/net_failover.ko: kernel/net/failover.ko\n"
    "kernel/net/failover.ko:\n"
    "kernel/fs/ext4.ko: kernel/fs/jbd2.ko\n"
    "kernel/fs/jbd2.ko:\n"
    "kernel/crypto/crc32c_generic.ko:\n"
    "kernel/a.ko:\n"
    "kernel/b.ko:\n",
    "# comment\n"
    "softdep jbd2 pre: crc32c-generic\n"
    "softdep a pre: b post: nothing-of-ours\n"
    "softdep b pre: a\n",
    "kernel/drivers/rtc-pl031.ko\n");

std::vector<std::string> files(const std::vector<std::string>& names) {
  return kModules.files(names).value();
}

TEST(Modules, ComeAfterTheirDependencies) {
  EXPECT_THAT(files({"vfat"}), ElementsAre("kernel/fs/fat.ko", "kernel/fs/vfat.ko"));
  EXPECT_THAT(files({"virtio-net"}),
              ElementsAre("kernel/net/failover.ko", "kernel/net/net_failover.ko",
                          "kernel/net/virtio_net.ko"));
  EXPECT_THAT(files({"ext4"}), ElementsAre("kernel/crypto/crc32c_generic.ko", "kernel/fs/jbd2.ko",
                                           "kernel/fs/ext4.ko"));
}

TEST(Modules, AreListedOnce) {
  EXPECT_THAT(files({"fat", "vfat", "fat"}), ElementsAre("kernel/fs/fat.ko", "kernel/fs/vfat.ko"));
}

TEST(Modules, SoftDependenciesMayBeCircles) {
  EXPECT_THAT(files({"a"}), ElementsAre("kernel/b.ko", "kernel/a.ko"));
}

TEST(Modules, BuiltInModulesNeedNoFile) {
  EXPECT_THAT(files({"rtc_pl031"}), IsEmpty());
}

TEST(Modules, MayBeOptional) {
  EXPECT_THAT(files({"fat?", "gone?"}), ElementsAre("kernel/fs/fat.ko"));
}

TEST(Modules, AnUnknownNameIsAnError) {
  const auto none = kModules.files({"vfat", "vfatt"});
  ASSERT_FALSE(none.ok());
  EXPECT_EQ(none.error().message(), "not_found: the kernel has no module vfatt");
}

}  // namespace

}  // namespace dunlin::image
