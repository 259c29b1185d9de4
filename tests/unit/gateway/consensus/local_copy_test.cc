#include "gateway/consensus/local_copy.h"

#include "tests/unit/gateway/consensus/agreed_tables.h"

namespace dunlin::gateway {
namespace {

// The gateway `south_` has a row of `north_` from its log, and etcd has not shown that row yet.
class LocalCopyTest : public testing::Test {
 protected:
  LocalCopyTest() { south_.pull(north_); }

  AgreedTables north_{1}, south_{2};
  const tables::Change door_ = north_.decide("INSERT INTO locks(name, n) VALUES('door', 1)");
};

TEST_F(LocalCopyTest, ARowFromALogIsMissingUntilEtcdShowsIt) {
  EXPECT_TRUE(north_.copy().confirmed());
  EXPECT_FALSE(south_.copy().confirmed());
  EXPECT_EQ(south_.copy().first_missing(), "") << "it may be newer than etcd's last answer";
  ASSERT_TRUE(south_.copy().begin_check(false).ok());
  EXPECT_EQ(south_.copy().first_missing(), "revision 2 of locks [door]");
  const std::size_t logged = south_.log().size();
  south_.adopt(door_);
  EXPECT_TRUE(south_.copy().confirmed());
  EXPECT_EQ(south_.log().size(), logged) << "a known row is not logged again";
}

TEST_F(LocalCopyTest, AnOlderStateInEtcdConfirmsNothing) {
  north_.decide("UPDATE locks SET n = 2");
  south_.pull(north_);
  ASSERT_TRUE(south_.copy().begin_check(false).ok());
  south_.adopt(door_);
  EXPECT_EQ(south_.query("SELECT n FROM locks"), "2\n");
  EXPECT_EQ(south_.copy().revision_of_missing().value(), 3U);
}

TEST_F(LocalCopyTest, RecoveryWritesDefinitionsAndThenRowsWithANewRevision) {
  LocalCopy& copy = south_.copy();
  ASSERT_TRUE(copy.begin_check(true).ok());
  const tables::Change definitions = copy.snapshot_of_missing(50).value();
  EXPECT_TRUE(definitions.parts.empty());
  south_.adopt(definitions);
  south_.adopt(copy.snapshot_of_missing(51).value());
  EXPECT_TRUE(copy.confirmed());
  EXPECT_EQ(south_.query("SELECT name, n, revision FROM locks"), "door|1|51\n");
}

TEST_F(LocalCopyTest, EtcdCannotWriteAnOrdinaryTable) {
  tables::Change forged = door_;
  forged.parts[0].table = south_.tables().store().schema().find_name("kv")->id;
  std::size_t taken = 0;
  EXPECT_EQ(south_.copy().adopt({&forged, 1}, taken).error().code, Errc::malformed);
}

}  // namespace
}  // namespace dunlin::gateway
