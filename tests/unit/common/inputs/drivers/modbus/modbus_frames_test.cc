#include "common/inputs/drivers/modbus/modbus_frames.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>

#include "common/formats/crc16.h"

namespace dunlin::inputs {
namespace {

ModbusRequest holding(int address, int count = 1, int slave = 1) {
  return {slave, ModbusTable::holding, address, count, {}};
}

// The example of simplymodbus.ca for function 3.
TEST(ModbusFrames, RtuFindsTheAnswerAfterNoiseAndRefusesEachFlippedBit) {
  const Bytes answer = *from_hex("110306ae415652434049ad");
  ModbusFrames frames(true);
  EXPECT_EQ(to_hex(frames.request(holding(0x6b, 3, 17), {})), "1103006b00037687");
  for (std::size_t bit = 0; bit < 8 * answer.size(); ++bit) {
    Bytes flipped = answer;
    flipped[bit / 8] ^= static_cast<std::uint8_t>(1 << bit % 8);
    EXPECT_FALSE(frames.receive(flipped).answer) << bit;
  }
  EXPECT_FALSE(frames.receive(ByteView(answer).first(5)).answer);
  const auto heard = frames.receive(ByteView(answer).subspan(5));
  ASSERT_TRUE(heard.answer);
  EXPECT_THAT(heard.answer->words, testing::ElementsAre(0xae41, 0x5652, 0x4340));
}

TEST(ModbusFrames, TcpSkipsTheAnswerToAnEarlierTransaction) {
  ModbusFrames frames(false);
  EXPECT_EQ(to_hex(frames.request(holding(7, 1, 0), {})), "000100000006000300070001");
  EXPECT_FALSE(frames.receive(*from_hex("00010000000500")).answer);
  frames.request(holding(8, 1, 0), {});
  EXPECT_FALSE(frames.receive(*from_hex("03020007")).answer);
  const auto heard = frames.receive(*from_hex("0002000000050003020008"));
  ASSERT_TRUE(heard.answer);
  EXPECT_THAT(heard.answer->words, testing::ElementsAre(8));
  EXPECT_TRUE(frames.receive(as_bytes("HTTP/1.1 400")).broken);
}

TEST(ModbusFrames, RtuForgetsALostRequestWhileThePollsGoOn) {
  const auto at = [](int seconds) { return ModbusFrames::Time(std::chrono::seconds(seconds)); };
  const Bytes answer = *from_hex("110306ae415652434049ad");
  ModbusFrames frames(true);
  frames.request(holding(0, 3, 17), at(0));
  for (int second = 1; second < 20; ++second) {
    frames.request(holding(second, 3, 17), at(second));
    EXPECT_TRUE(frames.receive(answer).ambiguous);
  }
  frames.forget_before(at(1));
  frames.request(holding(20, 3, 17), at(20));
  EXPECT_TRUE(frames.receive(answer).answer);
}

// Each register holds its address. The slave loses some requests, and answers others at any time.
TEST(ModbusFrames, RtuNeverTakesALateAnswerForOtherRegisters) {
  std::mt19937 random(82);
  ModbusFrames frames(true);
  std::deque<Bytes> on_their_way;
  int taken = 0, ambiguous = 0;
  for (int step = 0; step < 20'000; ++step) {
    const auto address = static_cast<std::uint8_t>(random() % 3);
    const std::uint8_t count = random() % 4 == 0 ? 2 : 1;
    frames.request(holding(address, count), {});
    Bytes answer{1, 3, static_cast<std::uint8_t>(2 * count), 0, address};
    answer.resize(3u + 2u * count);
    const std::uint16_t crc = formats::crc16(answer, 0xffff);
    answer.insert(answer.end(), {std::uint8_t(crc), std::uint8_t(crc >> 8)});
    if (random() % 10 != 0) on_their_way.push_back(answer);
    for (; !on_their_way.empty() && random() % 4 != 0; on_their_way.pop_front()) {
      const auto heard = frames.receive(on_their_way.front());
      ambiguous += heard.ambiguous;
      if (!heard.answer) continue;
      ASSERT_EQ(heard.answer->words.at(0), address) << step;
      ++taken;
    }
  }
  EXPECT_GT(taken, 5'000);
  EXPECT_GT(ambiguous, 1'000);
}

}  // namespace
}  // namespace dunlin::inputs
