#include "common/security/board.h"

#include <gtest/gtest.h>

#include "common/base/os/files.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"
#include "tests/support/temp_dir.h"

namespace dunlin::security {
namespace {

class CopiedBoard : public testing::Test {
 protected:
  Bundle certify(const NodeKey& key, const std::string& role = "agent") {
    return {{authority_.issue(key.public_key(), {"farm", "north", role, "barn"}, kValid).value(),
             authority_.certificate(),
             {"mqtts://broker:8883", ""}},
            key.to_pem().value()};
  }
  std::unique_ptr<NodeKey> own_key() const {
    return NodeKey::load_or_create(key_file(dir_)).value();
  }
  void admit() { ASSERT_TRUE(install(certify(*own_key()), dir_).ok()); }
  // Returns the node that runs after this start.
  NodeId start(const std::string& serial, const std::string& name = "barn") {
    board_ = recognise_copy(dir_, {serial, name, name}).value();
    return own_key()->node();
  }

  static constexpr Validity kValid{0, 4'000'000'000'000'000};
  Authority authority_ = Authority::create(NodeKey::generate().value(), "farm", kValid).value();
  const test::TempDir folder_;
  const std::string dir_ = folder_.path();
  Board board_;
};

TEST_F(CopiedBoard, IgnoresPlaceholdersAndContainers) {
  std::filesystem::create_directories(folder_.file("sys/class/dmi/id"));
  std::filesystem::create_directories(folder_.file("run"));
  ::unsetenv("KUBERNETES_SERVICE_HOST");
  for (const char* const junk : {"To be filled by O.E.M.", "Default string", "0123456789", "N/A",
                                 " ", "00000000", "FFFFFFF1", "Type2 - Board Serial Number"}) {
    folder_.write("sys/class/dmi/id/board_serial", junk);
    EXPECT_EQ(board_serial(dir_), "") << junk;
  }
  const std::string file = folder_.write("sys/class/dmi/id/board_serial", "/PF-3K9Z2/ \n");
  publish_board_serial(dir_);
  std::filesystem::remove(file);
  EXPECT_EQ(board_serial(dir_), "dmi:pf3k9z2");
  std::filesystem::create_directories(folder_.file("sys/firmware/devicetree/base"));
  folder_.write("sys/firmware/devicetree/base/serial-number",
                std::string("00000000a3f29c41") + '\0');
  EXPECT_EQ(board_serial(dir_), "dt:a3f29c41");
  folder_.write(".dockerenv", "");
  EXPECT_EQ(board_serial(dir_), "");
}

TEST_F(CopiedBoard, NeedsProof) {
  const NodeId first = start("");
  EXPECT_EQ(start("dmi:1"), first);
  EXPECT_EQ(start("dt:2"), first);
  EXPECT_EQ(start("dt:2", "shed"), first) << "a rename";
  EXPECT_EQ(start("", "shed"), first);
  ASSERT_TRUE(recognise_copy(dir_, {"", "", "another-host-name"}).ok());
  EXPECT_EQ(own_key()->node(), first);
  const NodeId second = start("dt:3", "");
  EXPECT_NE(second, first);
  EXPECT_NE(start("", "house"), second);
  EXPECT_TRUE(board_.had(first) && board_.had(second));
}

TEST_F(CopiedBoard, AMacAddressProvesOnlyTheSameBoard) {
  const NodeId first = start("mac:1", "");
  EXPECT_EQ(start("mac:1", "pond"), first);
  admit();
  EXPECT_EQ(start("mac:1", "lake"), first);
  EXPECT_EQ(start("mac:2", "lake"), first);
  const NodeId second = start("mac:2", "shed");
  EXPECT_NE(second, first);
  EXPECT_EQ(start("mac:2", "house"), second);
}

TEST_F(CopiedBoard, WaitsUntilItIsBackOrApproved) {
  admit();
  const NodeId first = start("dt:1"), second = start("dt:2");
  EXPECT_EQ(start("dt:2"), second);
  EXPECT_NE(start("dt:3"), second);
  EXPECT_TRUE(board_.waits);
  EXPECT_EQ(start("dt:1"), first);
  EXPECT_NE(start("", "house"), first);
  EXPECT_EQ(start("", "barn"), first);
  EXPECT_FALSE(board_.waits || board_.had(first));
  const NodeId approved = start("dt:2");
  admit();
  EXPECT_EQ(start("dt:2"), approved);
  EXPECT_FALSE(board_.waits || std::filesystem::exists(original_key_file(dir_)));
  EXPECT_NE(start("dt:1"), first);
  EXPECT_EQ(board_.original.node, approved.to_string());
}

TEST_F(CopiedBoard, SurvivesAPowerCut) {
  admit();
  const NodeId first = start("dt:1");
  const std::string before = read_small_file(folder_.file("board")).value();
  const auto undo_rename = [&] {
    std::filesystem::rename(key_file(dir_), folder_.file("next.key"));
    std::filesystem::copy(original_key_file(dir_), key_file(dir_));
  };
  const NodeId second = start("dt:2");
  undo_rename();
  EXPECT_EQ(start("dt:2"), second);
  undo_rename();
  folder_.write("board", before);
  EXPECT_NE(start("dt:2"), first);
  EXPECT_TRUE(board_.waits);
}

TEST_F(CopiedBoard, IsNeverAGateway) {
  ASSERT_TRUE(install(certify(*own_key(), "gateway"), dir_).ok());
  const NodeId first = start("dt:1");
  EXPECT_EQ(start("dt:2"), first);
}

}  // namespace
}  // namespace dunlin::security
