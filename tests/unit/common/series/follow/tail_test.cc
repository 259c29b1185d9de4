#include "common/series/follow/tail.h"

#include "common/query/output/format_table.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::storage::fleet {
namespace {

class TailTest : public FleetTest {
 protected:
  TailTest() { origin_.define(1, 1, {"air", {{"t", FieldType::int64}}}); }

  void add(std::uint64_t stream, std::int64_t value) {
    origin_.append({integers(stream, {{kStart, {value}}})});
  }
  // Returns the streams and values of all new readings.
  static std::string news(series::Tail& tail) {
    std::string text;
    do {
      const std::vector<series::Reading> readings = tail.next().value();
      for (const series::Reading& each : readings)
        text += each.stream + "=" + query::plain_text(each.fields.at(0).second) + " ";
    } while (tail.has_more());
    return text;
  }

  Origin origin_{*store_, 7};
};

TEST_F(TailTest, ReturnsLateReadingsOnceAndSkipsStoredOnes) {
  for (int value = 1; value <= 4; ++value) add(1, value);
  origin_.store(2, 2);
  const auto tail = series::Tail::open(path_, "").value();
  EXPECT_EQ(news(*tail), "");
  origin_.store(4, 4);
  EXPECT_EQ(news(*tail), "air=4 ");
  origin_.store(1, 3);
  EXPECT_EQ(news(*tail), "air=1 air=3 ");
  EXPECT_EQ(news(*tail), "");
}

TEST_F(TailTest, KeepsTheDigitsOfALongIntegerAmongDecimals) {
  origin_.define(2, 1, {"meter", {{"v", FieldType::decimal, "", 1}}});
  const auto tail = series::Tail::open(path_, "").value();
  add(2, 90'071'992'547'409'930);
  origin_.flush();
  EXPECT_EQ(news(*tail), "meter=9007199254740993 ");
}

TEST_F(TailTest, KeepsTheReadingsOfANodeUntilItIsSelectedOrSkipped) {
  const std::set<NodeId> node{origin_.log().node};
  const auto tail = series::Tail::open(path_, "").value();
  const auto read_after_skips = [&](int skips) {
    tail->select({});
    add(1, skips);
    origin_.flush();
    EXPECT_EQ(news(*tail), "");
    for (int i = 0; i < skips; ++i) tail->skip_waiting();
    tail->select(node);
    return news(*tail);
  };
  EXPECT_EQ(read_after_skips(0), "air=0 ");
  EXPECT_EQ(read_after_skips(1), "air=1 ");
  EXPECT_EQ(read_after_skips(2), "");
  EXPECT_EQ(read_after_skips(1), "air=1 ");
}

TEST_F(TailTest, ReadsALogThatBeganWhileItsNodeWasNotSelected) {
  Origin other{*store_, 8};
  other.define(1, 1, {"soil", {{"t", FieldType::int64}}});
  const auto tail = series::Tail::open(path_, "").value();
  tail->select({other.log().node});
  other.append({integers(1, {{kStart, {1}}})});
  other.flush();
  EXPECT_EQ(news(*tail), "soil=1 ");
  add(1, 2);
  origin_.flush();
  EXPECT_EQ(news(*tail), "");
  tail->skip_waiting();
  tail->skip_waiting();
  tail->select({origin_.log().node});
  add(1, 3);
  origin_.flush();
  EXPECT_EQ(news(*tail), "air=3 ");
}

TEST_F(TailTest, WaitsForTheDefinitionOfTheChosenStream) {
  const auto tail = series::Tail::open(path_, "soil").value();
  add(1, 1);
  add(2, 2);
  origin_.flush();
  EXPECT_EQ(news(*tail), "");
  origin_.define(2, 1, {"soil", {{"t", FieldType::int64}}});
  EXPECT_EQ(news(*tail), "soil=2 ");
}

}  // namespace
}  // namespace dunlin::storage::fleet
