#include "gateway/consensus/proposal.h"

#include "tests/unit/gateway/consensus/agreed_tables.h"

namespace dunlin::gateway {
namespace {

class ProposalTest : public testing::Test {
 protected:
  ProposalTest() { north_.decide("INSERT INTO locks(name, owner, n) VALUES('door', 'ada', 1)"); }
  Error refusal(const std::string& sql) { return north_.proposal(sql).error(); }

  static constexpr const char* kDoor =
      R"({"present":{"name":"door","owner":"ada","n":1,"revision":2}})";
  AgreedTables north_{1};
};

TEST_F(ProposalTest, ChangesNothingUntilItIsAdopted) {
  const Proposal proposal = north_.proposal("UPDATE locks SET n = 5 IF REVISION 2").value();
  EXPECT_EQ(proposal.rows, 1U);
  EXPECT_EQ(north_.query("SELECT n, revision FROM locks"), "1|2\n");
  north_.adopt(proposal.change);
  EXPECT_EQ(north_.query("SELECT owner, n, revision FROM locks"), "ada|5|3\n");
  EXPECT_TRUE(north_.proposal("UPDATE locks SET n = 5")->empty());
}

TEST_F(ProposalTest, AConflictCarriesThePresentRow) {
  const Error stale = refusal("UPDATE locks SET n = -1 IF REVISION 1");
  EXPECT_EQ(stale.code, Errc::stale) << "it comes before the broken CHECK";
  EXPECT_EQ(stale.payload, kDoor);
  EXPECT_EQ(refusal("DELETE FROM locks WHERE name = 'gate' IF REVISION 2").payload,
            R"({"present":null})");
  const Error taken = refusal("INSERT INTO locks(name) VALUES('door')");
  EXPECT_EQ(taken.reason, tables::kDuplicateKey);
  EXPECT_EQ(taken.payload, kDoor);
}

TEST_F(ProposalTest, KeepsConstraintsAndLimits) {
  EXPECT_EQ(refusal("UPDATE locks SET n = n - 2").code, Errc::invalid_argument);
  const Error twin = refusal("INSERT INTO locks(name, owner) VALUES('gate', 'ada')");
  EXPECT_EQ(twin.code, Errc::exists);
  EXPECT_EQ(twin.payload, "") << "the row that was touched last is not the one in the way";
  EXPECT_EQ(refusal("UPDATE locks SET n = 2; INSERT INTO kv VALUES('a', 1)").code,
            Errc::invalid_argument);
  EXPECT_EQ(refusal("WITH RECURSIVE r(i) AS (SELECT 0 UNION SELECT i + 1 FROM r WHERE i < 100)"
                    " INSERT INTO locks(name) SELECT i FROM r")
                .code,
            Errc::too_large);
}

}  // namespace
}  // namespace dunlin::gateway
