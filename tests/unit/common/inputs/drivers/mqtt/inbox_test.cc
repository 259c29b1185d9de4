#include "common/inputs/drivers/mqtt/inbox.h"

#include <gtest/gtest.h>

#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

TEST(Inbox, TheNextRunGetsTheUnstoredMessagesAndKnowsRepetitions) {
  const test::TempDir folder;
  const std::string path = folder.file("inbox");
  Inbox killed;
  ASSERT_TRUE(killed.open(path).value().empty());
  killed.add(1, "held", as_bytes("1"), {10, true}, true);
  for (std::uint16_t packet = 2; packet <= 500; ++packet)
    killed.remove({killed.add(packet, "rain", as_bytes("tip"), {20})});
  killed.add(501, "door", as_bytes("open"), {30});

  Inbox next;
  const std::vector<Inbox::Message> left = next.open(path).value();
  ASSERT_EQ(left.size(), 2u);
  EXPECT_EQ(std::tie(left[0].topic, left[0].stamp.provisional), std::tuple("held", true));
  EXPECT_EQ(std::tie(left[1].payload, left[1].stamp.time_us), std::tuple("open", 30));
  EXPECT_EQ(std::tie(left[0].delayed, left[1].delayed), std::tuple(true, false));
  EXPECT_TRUE(next.knows(499, "rain", as_bytes("tip")));
  EXPECT_TRUE(next.knows(501, "door", as_bytes("open")));
  EXPECT_FALSE(next.knows(501, "door", as_bytes("shut")));
  EXPECT_FALSE(next.knows(502, "rain", as_bytes("tip")));

  next.remove({left[0].number});
  next.close();
  const std::vector<Inbox::Message> last = next.open(path).value();
  ASSERT_EQ(last.size(), 1u);
  next.remove({last[0].number});
  next.close();
  EXPECT_FALSE(std::filesystem::exists(path));
}

}  // namespace
}  // namespace dunlin::inputs
