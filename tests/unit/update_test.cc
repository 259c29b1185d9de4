// Tests releases, their transfer, and their installation into the slots of an image.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>

#include "agent/updater/image_slots.h"
#include "agent/updater/installer.h"
#include "common/base/random.h"
#include "common/fleet/update/patch.h"
#include "common/fleet/update/transfer.h"
#include "common/security/bundle.h"
#include "gateway/server/host/files.h"
#include "tests/support/temp_dir.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::update {
namespace {

using testing::HasSubstr;

struct SigningFleet {
  Bytes sign(const Release& release, const std::string& role = "operator",
             const std::string& cell = "") {
    const auto certificate =
        authority.issue(key->public_key(), {"coast", cell, role, "signer"}, {0, kUtcDay}).value();
    return sign_release(release, *key, {authority.certificate().der(), certificate.der()}).value();
  }
  NodeId id() const { return authority.certificate().node(); }

  security::Authority authority =
      security::Authority::create(security::NodeKey::generate().value(), "coast", {0, kUtcDay})
          .value();
  std::unique_ptr<security::NodeKey> key = security::NodeKey::generate().value();
};

Release small_release() {
  return {"image/qemu-arm64",
          "0.2.0",
          1'700'000'000'000'000,
          false,
          {{"root", false, 4096, {1}, {{2}, 900}, {{{3}, {{4}, 30}}}}}};
}

std::string noise(std::size_t size, std::uint64_t seed) {
  Random random(seed);
  std::string text(size, '\0');
  for (char& each : text) each = static_cast<char>(random.below(256));
  return text;
}

TEST(Release, HasItsGoldenBytes) {
  struct Constant final : Signer {
    const NodeId& node() const override { return id; }
    const Bytes& public_key() const override { return none; }
    Result<Signature> sign(ByteView message) override {
      Signature signature{};
      std::ranges::copy(sha256(message), signature.begin());
      return signature;
    }
    NodeId id;
    Bytes none;
  } signer;
  const Piece piece{{{9}}, {{2}, 900}, 896, {1, 2, 3, 4}};
  auto stored = test::expect_golden(
      "release.txt", "A release's manifest and a piece of a download (docs/internals/updates.md).",
      {{"manifest", "one file with one patch; no certificates; r is the hash of what is signed",
        sign_release(small_release(), signer, {}).value()},
       {"piece", "the last four bytes of a blob", write_piece(piece)}});
  EXPECT_EQ(read_release(stored["manifest"]).value(), small_release());
  EXPECT_EQ(read_piece(stored["piece"]).value(), piece);
}

TEST(Release, IsRefusedWithAByteChangedOrMissing) {
  SigningFleet fleet;
  Bytes bytes = fleet.sign(small_release());
  EXPECT_EQ(open_release(bytes, fleet.id()).value().signer, fleet.key->node());
  // Damage each of the first 200 bytes, where the signed body begins, and then every seventh byte.
  for (std::size_t i = 0; i < bytes.size(); i += i < 200 ? 1 : 7) {
    EXPECT_FALSE(open_release(ByteView(bytes).first(i), fleet.id()).ok()) << i;
    const auto bit = static_cast<std::uint8_t>(1U << i % 8);
    bytes[i] ^= bit;
    EXPECT_FALSE(open_release(bytes, fleet.id()).ok()) << i;
    bytes[i] ^= bit;
  }
}

TEST(Release, CannotNameAFileOutsideItsSlot) {
  const auto key = security::NodeKey::generate().value();
  for (const char* name : {"", "/etc/passwd", "../a/kernel", "lib/../../a", "lib/", "release"}) {
    Release release = small_release();
    release.files[0].name = name;
    EXPECT_FALSE(sign_release(release, *key, {}).ok()) << name;
  }
}

TEST(ReleaseDownload, ResumesAndTurnsToAnotherGatewayWhenOneIsSilent) {
  const test::TempDir folder;
  const std::string content = noise(3 * kPieceBytes + 5, 1);
  const Blob blob{sha256(as_bytes(content)), content.size()};
  Blobs gateway(folder.file("gateway")), device(folder.file("device"));
  ASSERT_TRUE(gateway.append(blob, 0, as_bytes(content)).ok());
  Instant now{};
  std::size_t carried = 0;
  const auto exchange = [&](Download& download, const NodeId& alive) {
    const std::optional<Piece> request = download.request(blob, now);
    ASSERT_TRUE(request);
    EXPECT_FALSE(download.request(blob, now)) << "only one request is under way";
    const Result<Piece> reply = answer(*request, gateway, alive);
    if (!reply.ok()) return void(now = download.due());
    carried += reply->bytes.size();
    for (int copy = 0; copy < 2; ++copy) ASSERT_TRUE(download.take(*reply).ok());
  };
  Download before(device), after(device);
  for (int i = 0; i < 2; ++i) exchange(before, {{1}});
  EXPECT_EQ(device.received(blob.hash), kPieceBytes);
  for (int i = 0; i < 2; ++i) exchange(after, {{1}});
  for (int i = 0; i < 4; ++i) exchange(after, {{2}});
  EXPECT_EQ(device.size(blob.hash), content.size());
  EXPECT_EQ(carried, content.size());
}

TEST(ReleaseDownload, DropsForgedAndOversizedBlobs) {
  const test::TempDir folder;
  Blobs device(folder.file("device"));
  Download download(device);
  const Blob blob{sha256(as_bytes("good")), 4};
  ASSERT_TRUE(download.request(blob, {}));
  EXPECT_TRUE(download.take({{{1}}, {blob.hash, 5000}, 0, Bytes(100)}).ok());
  EXPECT_EQ(device.received(blob.hash), 0U);
  EXPECT_EQ(download.take({{{1}}, blob, 0, {'e', 'v', 'i', 'l'}}).error().code, Errc::bad_hash);
  EXPECT_TRUE(std::filesystem::is_empty(device.folder()));
}

// A device whose partitions are files, and whose boot partition is a folder.
class ImageUpdate : public ::testing::Test {
 protected:
  using Files = std::map<std::string, std::string>;

  void SetUp() override {
    put("run/dunlin/disk", folder_.file("disk"));
    put("run/dunlin/serial", "1234-ABCD");
    put("etc/dunlin/target", "image/qemu-arm64\n");
    put("boot/boot.scr", "");
    put("boot/device.bundle", "releases-from: " + fleet_.id().to_string() + "\n");
    for (const auto& [name, text] : old_) put(name == "root" ? "disk2" : "boot/a/" + name, text);
    put("disk3", "");
    put("data/update/request", "");
    EXPECT_TRUE(boot("a").choose("a").ok());
  }
  void put(const std::string& name, std::string_view text) {
    ASSERT_TRUE(host::write_file(folder_.file(name), text).ok());
  }
  std::string text(const std::string& name) { return host::read_file(folder_.file(name)).value(); }
  updater::Slots& boot(const std::string& slot) {
    put("run/dunlin/slot", slot);
    slots_.emplace(updater::ImageSlots::open(folder_.file("")).value());
    installer_.emplace(*slots_, "0.2.0", folder_.file("data"));
    EXPECT_TRUE(installer_->start(slot).ok());
    return *slots_;
  }
  Blob downloaded(ByteView bytes) {
    put("data/update/" + to_hex(sha256(bytes)), as_text(bytes));
    return {sha256(bytes), bytes.size()};
  }
  static std::string squashfs(std::uint64_t seed) {
    const std::string size("\0\0\1\0\0\0\0\0", 8);
    return noise(65536, 1).replace(40, 8, size).replace(5000, 100, noise(100, seed));
  }
  Release release_of(const Files& files, UtcMicros time = 100) {
    Release release{"image/qemu-arm64", "0.2.0", time};
    for (const auto& [name, content] : files) {
      const ByteView bytes = as_bytes(content), base = as_bytes(old_.at(name));
      release.files.push_back({name,
                               false,
                               bytes.size(),
                               sha256(bytes),
                               downloaded(make_patch(bytes, {}).value()),
                               {{sha256(base), downloaded(make_patch(bytes, {base}).value())}}});
    }
    return release;
  }
  // Acts as the agent, and returns the status that the agent sees afterwards.
  Status ask(const std::string& step, const std::string& rollout, ByteView manifest = {}) {
    put("data/update/request", write_request({step, rollout, downloaded(manifest).hash}));
    EXPECT_TRUE(installer_->step().ok());
    return read_status(text("run/dunlin/update-status"));
  }
  std::string choice() { return text("boot/slot.env").substr(0, 12); }

  const test::TempDir folder_;
  SigningFleet fleet_;
  const Files old_{{"kernel", "k"}, {"initrd", "i"}, {"arguments", "quiet"}, {"root", squashfs(2)}};
  const Files new_{{"kernel", "k"}, {"initrd", "j"}, {"arguments", "quiet"}, {"root", squashfs(3)}};
  std::optional<updater::ImageSlots> slots_;
  std::optional<updater::Installer> installer_;
};

TEST_F(ImageUpdate, NeedsOnlyPatchesAndIsKeptOnlyByTheNewSlot) {
  const Bytes manifest = fleet_.sign(release_of(new_));
  const Status plan = ask("plan", "r1", manifest);
  ASSERT_EQ(plan.needs.size(), 2U) << plan.detail;
  EXPECT_LT(plan.needs[0].size + plan.needs[1].size, 300U);
  EXPECT_EQ(ask("install", "r1", manifest).state, "installed");
  EXPECT_EQ(text("disk3"), new_.at("root"));
  EXPECT_EQ(text("boot/b/arguments.env"), "bootargs=quiet dunlin.boot=1234-ABCD dunlin.slot=b\n");
  EXPECT_EQ(ask("keep", "r1").state, "installed");
  EXPECT_EQ(choice(), "slot=a\ntry=b");
  boot("b");
  EXPECT_EQ(choice(), "slot=a\ntry=n");
  EXPECT_EQ(ask("install", "r2", fleet_.sign(release_of(old_, 200))).state, "trying");
  EXPECT_EQ(ask("keep", "r1").state, "kept");
  EXPECT_EQ(choice(), "slot=b\ntry=n");
  EXPECT_THAT(ask("install", "r3", fleet_.sign(release_of(old_, 99))).detail,
              HasSubstr("signed before"));
  EXPECT_THAT(ask("plan", "r4", manifest).detail, HasSubstr("runs this version already"));
}

TEST_F(ImageUpdate, IsTriedOnlyOnce) {
  const Bytes manifest = fleet_.sign(release_of(new_));
  ASSERT_EQ(ask("install", "r1", manifest).state, "installed");
  boot("b");
  EXPECT_THAT(boot("a").status().detail, HasSubstr("restarted during the trial"));
  EXPECT_EQ(ask("install", "r1", manifest).state, "failed");
  EXPECT_EQ(choice(), "slot=a\ntry=n");
}

TEST_F(ImageUpdate, RefusesForeignOlderAndTamperedReleasesBeforeItWrites) {
  const Release good = release_of(new_);
  Release other_class = good, older = good;
  other_class.target = "image/x86_64-pc";
  older.version = "0.1.10";
  Bytes tampered = fleet_.sign(good);
  tampered[40] ^= 1;
  const std::vector<std::pair<Bytes, std::string>> refused = {
      {SigningFleet().sign(good), "another fleet"},
      {fleet_.sign(good, "gateway", "north"), "not the fleet's operator"},
      {fleet_.sign(good, "operator", "north"), "not the fleet's operator"},
      {fleet_.sign(other_class), "is for image/x86_64-pc"},
      {fleet_.sign(older), "is older than 0.2.0"},
      {tampered, "changed after it was signed"}};
  int count = 0;
  for (const auto& [manifest, reason] : refused) {
    EXPECT_THAT(ask("install", std::to_string(++count), manifest).detail, HasSubstr(reason));
    EXPECT_FALSE(std::filesystem::exists(folder_.file("boot/b"))) << reason;
  }
  EXPECT_EQ(ask("plan", "lower", fleet_.sign(older)).reason, "lower_version");
  EXPECT_EQ(ask("plan", "other", fleet_.sign(other_class)).reason, "other_target");
  older.downgrade = true;
  EXPECT_EQ(ask("plan", "meant", fleet_.sign(older)).state, "planned");

  put("data/update/" + to_hex(good.files.back().patches[0].blob.hash), "forged by the agent");
  EXPECT_THAT(ask("install", "blob", fleet_.sign(good)).detail, HasSubstr("was changed after"));
  EXPECT_EQ(text("disk2"), old_.at("root"));
  EXPECT_EQ(text("disk3"), "");
  EXPECT_EQ(choice(), "slot=a\ntry=n");
}

TEST_F(ImageUpdate, TrustsThePinnedFleetAndNotTheFilesThatTheAgentAdded) {
  SigningFleet thief;
  const auto certificate = thief.authority.issue(thief.key->public_key(),
                                                 {"coast", "north", "agent", "x"}, {0, kUtcDay});
  const std::string bundle = security::write_bundle(
      {{*certificate, thief.authority.certificate(), {}}, thief.key->to_pem().value()});
  put("boot/device.bundle", text("boot/device.bundle") + bundle);
  EXPECT_EQ(slots_->authority().value(), fleet_.id());
  EXPECT_TRUE(security::read_bundle(text("boot/device.bundle")).ok());
  put("boot/device.bundle", "releases-from: \n" + bundle);
  EXPECT_FALSE(slots_->authority().ok());
  put("boot/device.bundle", bundle);  // a person has moved the device to another fleet
  EXPECT_EQ(slots_->authority().value(), thief.id());
}

TEST(UpdateStatus, FitsIntoOneSector) {
  const std::string much(2000, 'x');
  const Duration week = std::chrono::hours(7 * 24);
  EXPECT_LE(write_status({"installed", much, "a", week, week, much}).size(), updater::kRecordBytes);
}

}  // namespace
}  // namespace dunlin::update
