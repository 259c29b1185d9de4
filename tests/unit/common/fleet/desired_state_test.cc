#include "common/fleet/desired_state.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/fleet/report.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::fleet {
namespace {

using security::Authority;
using security::NodeKey;

DesiredMessage full_message() {
  constexpr UtcMicros kTime = 1'700'000'000'000'000;
  return {.device = {{7}},
          .revision = kTime,
          .time = kTime,
          .state = {{{"input.host.interval", "10s"}},
                    kTime,
                    {{"warm", "freezer.temperature > -15 for 10m", "siren"}},
                    {{"c1", "restart-input", "modbus", "ada@desk", kTime + 3'600'000'000}},
                    Update{"r1", "ab", std::chrono::minutes(5), std::chrono::minutes(15)}}};
}

class DesiredStateTest : public ::testing::Test {
 protected:
  static Authority authority() {
    return Authority::create(NodeKey::generate().value(), "mountain", {0, kLatestUtc / 100})
        .value();
  }
  Bytes signed_by(const std::string& role, const std::string& cell, bool manages,
                  Authority* issuer = nullptr) {
    const security::Member member{"mountain", cell, role, "signer", manages};
    const auto certificate =
        (issuer != nullptr ? *issuer : authority_).issue(key_->public_key(), member, {0, kUtcDay});
    return sign_message(full_message(), *key_, certificate->der()).value();
  }
  std::string alert_state(ByteView bytes) const {
    const Result<DesiredMessage> opened = open_message(bytes, recipient_);
    return opened.ok() ? "ok" : std::string(to_string(opened.error().code));
  }

  Authority authority_ = authority();
  const std::unique_ptr<NodeKey> key_ = NodeKey::generate().value();
  Recipient recipient_{{{7}}, "north", authority_.certificate()};
};

TEST_F(DesiredStateTest, ADeviceAcceptsTheOperatorAndGatewaysWithTheRight) {
  DesiredMessage expected = full_message();
  expected.signer = key_->node();
  EXPECT_EQ(open_message(signed_by("gateway", "south,north", true), recipient_).value(), expected);
  EXPECT_EQ(alert_state(signed_by("operator", "", false)), "ok");
}

TEST_F(DesiredStateTest, ADeviceRefusesEverybodyElse) {
  EXPECT_EQ(alert_state(signed_by("gateway", "north", false)), "untrusted");
  EXPECT_EQ(alert_state(signed_by("gateway", "south", true)), "untrusted");
  EXPECT_EQ(alert_state(signed_by("agent", "north", true)), "untrusted");
  EXPECT_EQ(alert_state(signed_by("broker", "north", false)), "untrusted");
  Authority foreign = authority();
  EXPECT_EQ(alert_state(signed_by("gateway", "north", true, &foreign)), "untrusted");
  EXPECT_EQ(alert_state(sign_message(full_message(), *key_, {}).value()), "untrusted");
  // A broker knows the gateway's certificate, but not its key.
  const auto genuine = authority_.issue(
      key_->public_key(), {"mountain", "north", "gateway", "signer", true}, {0, kUtcDay});
  EXPECT_EQ(
      alert_state(sign_message(full_message(), **NodeKey::generate(), genuine->der()).value()),
      "bad_signature");
  recipient_.device = {{8}};
  EXPECT_EQ(alert_state(signed_by("gateway", "north", true)), "untrusted");
}

TEST_F(DesiredStateTest, RefusesEachTruncationAndAFlippedBitInEachByteOfTheState) {
  Bytes bytes = signed_by("gateway", "north", true);
  for (std::size_t size = 0; size < bytes.size(); ++size)
    EXPECT_NE(alert_state(ByteView(bytes).first(size)), "ok") << size;
  for (std::size_t at = 0; at < 200; ++at) {
    bytes[at] ^= 1;
    EXPECT_NE(alert_state(bytes), "ok") << at;
    bytes[at] ^= 1;
  }
}

TEST_F(DesiredStateTest, MatchesTheGoldenBytes) {
  struct Unsigned final : Signer {
    const NodeId& node() const override { return id; }
    const Bytes& public_key() const override { return key; }
    Result<Signature> sign(ByteView) override { return Signature{}; }
    NodeId id;
    Bytes key;
  } nobody;
  const auto stored = test::expect_golden(
      "desired_state.txt",
      "Desired states (docs/internals/management.md), with a signature of zeros.",
      {{"empty", "nothing is wanted", sign_message({{{7}}, 1}, nobody, {}).value()},
       {"full", "a setting, a rule, a command and an update",
        sign_message(full_message(), nobody, {}).value()}});
  recipient_.authority.reset();
  EXPECT_EQ(open_message(stored.at("full"), recipient_).value(), full_message());
}

TEST_F(DesiredStateTest, SkipsTheItemsOfLaterReleases) {
  Bytes body{0x84, 0x50, 7}, message;
  body.resize(18);
  for (const int byte : {1, 0, 0x88, 0x80, 9, 0x80, 0x80, 0xf6, 0x40, 0x81, 1, 0x60})
    body.push_back(static_cast<std::uint8_t>(byte));
  CborWriter writer(message);
  writer.array(4);
  writer.uint(1);
  for (const Bytes& part : {body, Bytes(), Bytes(64)}) writer.bytes(part);
  recipient_.authority.reset();
  EXPECT_EQ(open_message(message, recipient_).value().state, DesiredState{.settings_time = 9});
}

TEST_F(DesiredStateTest, AStateAboveTheLimitIsNotSigned) {
  DesiredMessage message = full_message();
  message.state.settings["log.level"].resize(kDesiredBytesMax, 'x');
  EXPECT_EQ(sign_message(message, *key_, {}).error().code, Errc::too_large);
}

TEST(RevisionTest, OneMessageCannotUseUpTheRevisions) {
  const std::int64_t stolen = highest_revision_after(0);
  EXPECT_GT(highest_revision_after(stolen), stolen);
  EXPECT_LT(stolen, kRevisionMax / 8);
  EXPECT_EQ(highest_revision_after(std::numeric_limits<std::int64_t>::max()), kRevisionMax);
}

TEST(ReportTest, ARowHoldsOnlyShortUtf8) {
  std::string umlauts = "x";
  while (umlauts.size() < 2000) umlauts += "ä";
  const Rows row = report_row({"command", "\xff!", "done", umlauts}, 1);
  EXPECT_EQ(row.text(row.cell(0, 1)), "?!");
  EXPECT_EQ(row.text(row.cell(0, 3)), umlauts.substr(0, kDetailBytesMax - 1));
}

}  // namespace
}  // namespace dunlin::fleet
