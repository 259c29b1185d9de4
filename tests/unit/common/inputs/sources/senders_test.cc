#include "common/inputs/sources/senders.h"

#include <gtest/gtest.h>

#include "common/core/log/tags.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

class SendersTest : public ::testing::Test {
 protected:
  SendersTest() { restart(); }
  void restart() {
    senders_.reset();
    senders_.emplace(InputSink::Home{.memory = dir_.file("input")},
                     [this](const std::string& address) { return macs_[address]; });
  }

  // Sends a value at a minute of the test, and returns the tags that it gets.
  std::string send(double minute, const std::string& from, double value,
                   const std::string& field = "t", const std::string& id = "") {
    const UtcMicros now = 1'800'000'000'000'000 + static_cast<std::int64_t>(minute * 60e6);
    Reading reading{.stream = "air"};
    if (!id.empty()) reading.add_tag("id", id);
    reading.add_real(field, value);
    const auto add = [&] { return streams_.add(reading, {now, false}, sink_); };
    EXPECT_TRUE(senders_.value().separate(streams_, from, now, add, path_).ok() &&
                streams_.flush(sink_).ok());
    const test::FakeSink::Batch batch = sink_.batches().back();
    return tags_text(tags_of(batch.schema.fields, batch.rows, 0));
  }

  test::TempDir dir_;
  test::FakeSink sink_;
  SelfDefiningStreams streams_;
  std::map<std::string, std::string> macs_;
  std::string path_;
  std::optional<Senders> senders_;
};

TEST_F(SendersTest, ASecondSenderGetsATagThatSurvivesARestart) {
  EXPECT_EQ(send(0, "a", 21), "");
  EXPECT_EQ(send(0.1, "b", 21), "sender=b");
  restart();
  EXPECT_EQ(send(5, "b", 21), "sender=b");
  EXPECT_EQ(send(5.1, "a", 21), "");
}

TEST_F(SendersTest, EachPathIsASenderOfItsOwn) {
  macs_ = {{"a", "hub"}, {"b", "hub"}};
  for (const double minute : {0, 100, 200}) {
    const std::string address = minute < 200 ? "a" : "b";
    path_ = "/hall";
    EXPECT_EQ(send(minute, address, 21), "");
    path_ = "/kitchen";
    EXPECT_EQ(send(minute + 0.001, address, 22), "sender=kitchen");
    restart();
  }
}

TEST_F(SendersTest, OtherFieldsAndOwnTagsNeedNoTag) {
  EXPECT_EQ(send(0, "a", 21), "");
  EXPECT_EQ(send(1, "b", 3, "rain"), "");
  EXPECT_EQ(send(2, "a", 21, "t", "7"), "id=7");
  EXPECT_EQ(send(3, "c", 90, "t", "7"), "id=7");
}

TEST_F(SendersTest, EachSensorKeepsItsSeriesAtANewAddress) {
  for (const double minute : {0, 10, 20}) {
    EXPECT_EQ(send(minute, "a", -18), "");
    EXPECT_EQ(send(minute + 1, "b", 22), "sender=b");
  }
  restart();
  EXPECT_EQ(send(60, "c", 23), "sender=b");
  EXPECT_EQ(send(61, "d", -17), "");
  EXPECT_EQ(send(70, "c", 23), "sender=b");
}

TEST_F(SendersTest, ASensorThatReportsEarlyAfterARebootReturnsToItsSeries) {
  for (const double minute : {0, 10, 20}) EXPECT_EQ(send(minute, "a", 21), "");
  EXPECT_EQ(send(22, "b", 21), "sender=b");
  EXPECT_EQ(send(32, "b", 21), "");
}

TEST_F(SendersTest, ANewSensorDoesNotContinueADeadOneWithOtherValues) {
  for (const double minute : {0, 10, 20}) EXPECT_EQ(send(minute, "a", -18), "");
  for (const double minute : {900, 910}) EXPECT_EQ(send(minute, "b", 22), "sender=b");
}

TEST_F(SendersTest, ASensorThatWasOnlyAwayGetsItsSeriesBack) {
  for (const double minute : {0, 10, 20}) EXPECT_EQ(send(minute, "a", 21), "");
  EXPECT_EQ(send(40, "b", 22), "");
  for (const double minute : {50, 60, 70}) {
    EXPECT_EQ(send(minute, "a", 21), "");
    EXPECT_EQ(send(minute + 5, "b", 22), "sender=b");
  }
}

TEST_F(SendersTest, MacAddressesTellAlikeSensorsApartThroughASwap) {
  macs_ = {{"a", "one"}, {"b", "two"}, {"c", "three"}};
  EXPECT_EQ(send(0, "a", 21), "");
  EXPECT_EQ(send(30, "b", 21), "sender=b");
  std::swap(macs_["a"], macs_["b"]);
  for (const double minute : {60, 70}) {
    EXPECT_EQ(send(minute, "a", 21), "sender=b");
    EXPECT_EQ(send(minute + 1, "b", 21), "");
  }
  EXPECT_EQ(send(900, "c", 21), "sender=c");
}

TEST_F(SendersTest, SensorsBehindOneRepeaterStayApart) {
  macs_ = {{"a", "repeater"}, {"b", "repeater"}};
  for (const double minute : {0, 10, 20}) EXPECT_EQ(send(minute, "a", -18), "");
  for (const double minute : {30, 40}) {
    EXPECT_EQ(send(minute, "a", -18), "");
    EXPECT_EQ(send(minute + 3, "b", 22), "sender=b");
  }
}

}  // namespace
}  // namespace dunlin::inputs
