#include "common/fleet/question.h"

#include <gtest/gtest.h>

#include "common/fleet/input_settings.h"
#include "tests/support/rfc9180_key.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::fleet {
namespace {

using security::NodeKey;

Question test_of_board(const NodeKey& gateway) {
  return {Question::Kind::test,     "board", {{"input.board", "{type = \"thermal\"}"}},
          std::chrono::seconds(10), {7},     5,
          gateway.public_key()};
}

TEST(Question, OpensTheGoldenVectors) {
  const auto key = test::rfc9180_key();
  const auto stored = test::read_golden("questions.txt");
  const Question question = test_of_board(*key);
  EXPECT_EQ(open_question(stored.at("question"), {}, *key).value(), question);
  EXPECT_EQ(open_answer(question, stored.at("answer"), *key).value(), "{}");
  const std::string password = "encrypted:" + to_hex(stored.at("password")) + ":mqtt://broker";
  EXPECT_EQ(decrypt_password(*key, password).value(), "sesame");
  EXPECT_FALSE(decrypt_password(*key, password + "2").ok());
}

TEST(Question, ADeviceAnswersOnlyThoseWhoMayManageIt) {
  auto authority =
      security::Authority::create(NodeKey::generate().value(), "hill", {0, kLatestUtc / 100})
          .value();
  const auto device = NodeKey::generate().value(), gateway = NodeKey::generate().value();
  const Recipient recipient{device->node(), "north", authority.certificate()};
  const auto asked_by = [&](const std::string& role, const std::string& cell, bool manages) {
    const auto certificate = authority.issue(gateway->public_key(),
                                             {"hill", cell, role, "asker", manages}, {0, kUtcDay});
    return seal_question(test_of_board(*gateway), device->public_key(), *gateway,
                         certificate->der())
        .value();
  };
  const Bytes message = asked_by("gateway", "north", true);
  EXPECT_EQ(open_question(message, recipient, *device).value().signer, gateway->node());
  EXPECT_FALSE(open_question(message, recipient, *gateway).ok()) << "it is for another device";
  EXPECT_FALSE(open_message(message, recipient).ok()) << "it is no desired state";
  EXPECT_FALSE(open_question(asked_by("gateway", "north", false), recipient, *device).ok());
  EXPECT_FALSE(open_question(asked_by("gateway", "south", true), recipient, *device).ok());
  EXPECT_FALSE(open_question(asked_by("agent", "north", true), recipient, *device).ok());
}

TEST(Question, AnAnswerFitsOnlyItsQuestion) {
  const auto gateway = NodeKey::generate().value();
  Question question = test_of_board(*gateway);
  const Bytes answer = seal_answer(question, "{}").value();
  EXPECT_TRUE(open_answer(question, answer, *gateway).ok());
  question.id[0] ^= 1;
  EXPECT_FALSE(open_answer(question, answer, *gateway).ok());
}

TEST(InputSettings, NoReadablePasswordEntersATable) {
  for (const auto& [key, value] :
       Settings{{"input.a.password", "x"},
                {"input.\"b\".\"password\"", "x"},
                {"input.c", "{password = 'x'}"},
                {"input.d", "{password = 1234}"},
                {"input.e", "{password = 'x'"},
                {"input.f.url", "mqtt://u:x@broker"},
                {"input.h.path", "/a?b=1&appid=x"},
                {"input.g", "{url = 'http://plug/cm?user=u&password=x'}"}})
    EXPECT_FALSE(check_no_password(key, value).ok()) << key;
  EXPECT_TRUE(check_no_password(
                  "input.a", "{url = 'http://plug/cm?bypass=1&key={password}', password = '***'}")
                  .ok());
}

TEST(InputSettings, AnOperatorKeepsAddressesAsTheyAre) {
  const std::string present = "{url = 'tcp://a', slave = 1}";
  EXPECT_TRUE(check_for_operator("input.m", "{slave = 2, url = 'tcp://a'}", present).ok());
  EXPECT_TRUE(check_for_operator("input.m.slave", "2", "").ok());
  EXPECT_FALSE(check_for_operator("input.m", "{url = 'tcp://b'}", present).ok());
  EXPECT_FALSE(check_for_operator("input.m", "{port = '/dev/ttyUSB0'}", present).ok());
  EXPECT_FALSE(check_for_operator("input.m", "{url = 'a'}", "{url = 'a', path = '/b'}").ok());
  EXPECT_FALSE(check_for_operator("input.m", "{allow = ['0.0.0.0/0']}", "{allow = ['::1']}").ok());
  EXPECT_FALSE(check_for_operator("input.m.username", "", "").ok());
  EXPECT_FALSE(check_for_operator("input.m.\"url\"", "tcp://a", "").ok());
}

}  // namespace
}  // namespace dunlin::fleet
