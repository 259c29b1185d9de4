// Tests the key, the announcements and the frames of a group.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <numeric>

#include "common/node/group/key.h"
#include "dunlin/group.h"
#include "tests/support/vectors/golden.h"

namespace dunlin::group {
namespace {

using testing::HasSubstr;

template <std::size_t N>
std::array<std::uint8_t, N> counting(std::uint8_t first) {
  std::array<std::uint8_t, N> bytes{};
  std::iota(bytes.begin(), bytes.end(), first);
  return bytes;
}

const Greeting kGreeting{NodeId{counting<16>(0xa0)}, 0x0102030405060708, {.port = 7382}, 3};
const Address kSender = *Address::parse("192.168.1.20", 0);

Key fixed_key() {
  return *Key::parse(Key::text_of(counting<32>(0)));
}

// tests/system/group/stranger_test.py checks the derived keys with Python's own cryptography.
TEST(GroupFormats, KeepTheirBytes) {
  const std::string text = Key::text_of(counting<32>(0));
  const Key::Challenge answer = fixed_key().answer(counting<16>(0x40));
  const std::vector<Contact> contacts{{kGreeting.node, *Address::parse("10.0.0.7", 7382)},
                                      {kGreeting.node, *Address::parse("fd00::1", 40000)}};
  test::expect_golden(
      "group.txt", "The links and announcements of a group.",
      {{"key", "the text of the key 00 01 ... 1f", Bytes(text.begin(), text.end())},
       {"answer", "that key's answer to the challenge 40 41 ... 4f",
        Bytes(answer.begin(), answer.end())},
       {"greeting", "the frame of node a0...af, instance 0102...08, on [::]:7382, with 3 links",
        encode_frame({Frame::Kind::greeting, encode_greeting(kGreeting)})},
       {"announcement", "that greeting from 192.168.1.20, with the nonce 80 81 ... 8b",
        fixed_key().seal(kGreeting, kSender, counting<12>(0x80))},
       {"contacts", "a frame with that node at 10.0.0.7:7382 and [fd00::1]:40000",
        encode_frame({Frame::Kind::contacts, encode_contacts(contacts)})}});
  EXPECT_EQ(*decode_contacts(encode_contacts(contacts)), contacts);
}

TEST(GroupKey, IsNeverAPasswordAndShowsEachTypingError) {
  const std::string key = make_group_key();
  EXPECT_NE(key, make_group_key());
  EXPECT_TRUE(Key::parse(" " + key + "\r\n").ok());
  EXPECT_THAT(Key::parse("correct horse").error().context, HasSubstr("password"));
  EXPECT_FALSE(Key::parse("dunlin-group-" + std::string(72, '0')).ok());
  for (std::size_t at = 0; at < key.size(); ++at) {
    std::string wrong = key;
    wrong[at] = wrong[at] == '1' ? '2' : '1';
    EXPECT_FALSE(Key::parse(wrong).ok()) << at;
    const Result<Key> cut = Key::parse(key.substr(0, at));
    ASSERT_FALSE(cut.ok()) << at;
    EXPECT_THAT(cut.error().context, testing::Not(HasSubstr(key.substr(13, 8))));
  }
}

TEST(GroupAnnouncement, OpensOnlyUnchangedWithItsKeyAndFromItsSender) {
  const Key key = fixed_key();
  const Bytes sealed = key.seal(kGreeting, kSender, counting<12>(1));
  EXPECT_EQ(key.open(sealed, {kSender.ip, 50000}), kGreeting);
  EXPECT_EQ(key.open(sealed, *Address::parse("192.168.1.21", 0)), std::nullopt);
  EXPECT_EQ(Key::parse(make_group_key())->open(sealed, kSender), std::nullopt);
  for (std::size_t at = 0; at < sealed.size(); ++at) {
    Bytes changed = sealed;
    changed[at] ^= 1;
    EXPECT_EQ(key.open(changed, kSender), std::nullopt) << at;
    EXPECT_EQ(key.open(ByteView(sealed).first(at), kSender), std::nullopt) << at;
  }
}

TEST(GroupFrames, WaitForTheirEndAndRefuseAHugeLength) {
  const Frame frame{Frame::Kind::message, Bytes(70'000, 7)};
  const Bytes bytes = encode_frame(frame);
  for (const std::size_t size : {std::size_t{0}, std::size_t{3}, bytes.size() - 1}) {
    ByteView part = ByteView(bytes).first(size);
    EXPECT_EQ(*take_frame(part), std::nullopt);
    EXPECT_EQ(part.size(), size);
  }
  ByteView whole = bytes;
  EXPECT_EQ(*take_frame(whole), frame);
  EXPECT_TRUE(whole.empty());
  const Bytes huge{2, 0x10, 0, 1};
  ByteView view = huge;
  EXPECT_EQ(take_frame(view).error().code, Errc::too_large);
}

}  // namespace
}  // namespace dunlin::group
