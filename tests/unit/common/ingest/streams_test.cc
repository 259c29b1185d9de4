#include "common/ingest/streams.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/formats/line_protocol.h"
#include "tests/support/fake_sink.h"

namespace dunlin::ingest {
namespace {

using namespace formats;

using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;

Reading reading(std::string_view line) {
  Reading out;
  EXPECT_TRUE(parse_line(line, TimeUnit::micros, out).ok()) << line;
  return out;
}

class SelfDefiningStreamsTest : public ::testing::Test {
 protected:
  Result<void> add(std::string_view line) { return add(reading(line), {42, false}); }
  Result<void> add(Reading reading, const Stamp& stamp) {
    Result<void> added = streams_.add(reading, stamp, sink_);
    complaint_ = reading.complaint;
    return added;
  }
  test::FakeSink sink_;
  SelfDefiningStreams streams_{SelfDefiningStreams::Times::believed};
  std::optional<Error> complaint_;  // the error of the last reading
};

TEST_F(SelfDefiningStreamsTest, WritesOneOrderedBatchPerStream) {
  ASSERT_TRUE(add("a x=1 1").ok());
  ASSERT_TRUE(add("b y=1i 2").ok());
  ASSERT_TRUE(add("a x=2").ok());
  EXPECT_THAT(sink_.batches(), IsEmpty());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.batches(), SizeIs(2));
  EXPECT_THAT(sink_.lines(), ElementsAre("a 1 x=1", "a 42 x=2", "b 2 y=1"));
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.batches(), SizeIs(2));
}

TEST_F(SelfDefiningStreamsTest, TheFirstValidLabelStays) {
  for (const char* label : {"\xff", "", "Energy", "Other", ""}) {
    Reading labelled = reading("a x=1");
    labelled.values[0].field.label = label;
    ASSERT_TRUE(add(labelled, {42, false}).ok());
    EXPECT_EQ(complaint_.has_value(), label[0] == '\xff');
  }
  ASSERT_TRUE(streams_.flush(sink_).ok());
  ASSERT_THAT(sink_.batches(), SizeIs(2));
  EXPECT_EQ(sink_.batches()[0].schema.fields[0].label, "");
  EXPECT_EQ(sink_.batches()[1].schema.fields[0].label, "Energy");
}

TEST_F(SelfDefiningStreamsTest, FieldsKeepTheirPlace) {
  ASSERT_TRUE(add("a x=1,y=2 1").ok());
  ASSERT_TRUE(add("a y=3 2").ok());
  ASSERT_TRUE(add("a z=t,y=4,x=5 3").ok());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("a 1 x=1 y=2", "a 2 y=3", "a 3 x=5 y=4 z=true"));
  const auto batches = sink_.batches();
  ASSERT_THAT(batches, SizeIs(2));  // the new field starts a new version of the schema
  EXPECT_THAT(batches[0].schema.fields, SizeIs(2));
  EXPECT_THAT(batches[1].schema.fields, SizeIs(3));
}

TEST_F(SelfDefiningStreamsTest, AValueMayBeOfAnotherTypeThanTheOneBefore) {
  ASSERT_TRUE(add("a x=1i,y=1 1").ok());
  ASSERT_TRUE(add("a x=1.5,y=2 2").ok());
  ASSERT_TRUE(add("a x=\"off\",y=3 3").ok());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("a 1 x=1 y=1", "a 2 x=1.5 y=2", "a 3 x='off' y=3"));
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(SelfDefiningStreamsTest, ABadValueDoesNotAffectOthers) {
  Reading mixed;
  mixed.stream = "a";
  mixed.add_real("x", 1);
  mixed.add_real("bad\nname", 2);
  mixed.add_text("picture", std::string(SelfDefiningStreams::kTextBytesMax + 1, 'x'));
  mixed.add_real("y", 3);
  Reading recorded = mixed;
  EXPECT_EQ(streams_.add(recorded, {42, false}, sink_).error().code, Errc::too_large);
  SelfDefiningStreams live;  // a sensor cannot send its reading again
  ASSERT_TRUE(live.add(mixed, {42, false}, sink_).ok());
  ASSERT_TRUE(live.flush(sink_).ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("a 42 x=1 y=3"));
  EXPECT_TRUE(mixed.complaint);
}

TEST_F(SelfDefiningStreamsTest, AClockThatIsNotSetIsMarkedAndNotBelieved) {
  constexpr std::int64_t kPresent = 1'700'000'000'000'000, kOneDay = 86'400'000'000;
  const auto taken = [&](SelfDefiningStreams::Times times, std::int64_t said, Stamp now) {
    SelfDefiningStreams streams(times);
    test::FakeSink sink;
    Reading one = reading("a x=1 " + std::to_string(said));
    if (!streams.add(one, now, sink).ok()) return std::string("refused");
    EXPECT_TRUE(streams.flush(sink).ok());
    EXPECT_EQ(one.complaint.has_value(), sink.lines()[0].find("device_time") != std::string::npos);
    return sink.lines()[0];
  };
  using Times = SelfDefiningStreams::Times;
  const Stamp now{kPresent, false};
  const std::string at_now = "a " + std::to_string(kPresent) + " x=1 device_time=";
  EXPECT_EQ(taken(Times::live, 17'000'000, now), at_now + "17000000");
  EXPECT_EQ(taken(Times::live, kPresent + 91 * kOneDay, now),
            at_now + std::to_string(kPresent + 91 * kOneDay));
  for (const Times times : {Times::live, Times::recorded}) {
    EXPECT_EQ(taken(times, kPresent + 89 * kOneDay, now),
              "a " + std::to_string(kPresent + 89 * kOneDay) + " x=1");
  }
  EXPECT_EQ(taken(Times::live, kPresent - 900 * kOneDay, now),
            "a " + std::to_string(kPresent - 900 * kOneDay) + " x=1");
  EXPECT_EQ(taken(Times::recorded, 17'000'000, now), "refused");
  EXPECT_EQ(taken(Times::recorded, kPresent + 91 * kOneDay, now), "refused");
  EXPECT_EQ(taken(Times::recorded, 0, now), "a 0 x=1");
  EXPECT_EQ(taken(Times::recorded, 200 * kOneDay, now),
            "a " + std::to_string(200 * kOneDay) + " x=1");
  EXPECT_EQ(taken(Times::recorded, -900 * kOneDay, now),
            "a " + std::to_string(-900 * kOneDay) + " x=1");
  // A machine whose clock is not set accepts the timestamp, because it cannot tell whether that
  // time is in the future.
  EXPECT_EQ(taken(Times::live, kPresent, {5, true}), "a " + std::to_string(kPresent) + " x=1");
}

TEST_F(SelfDefiningStreamsTest, TellsAWrongTimeZoneFromAForecast) {
  struct Sink : test::FakeSink {
    void doubt_times(const std::string&) override { doubts += 1; }
    int doubts = 0;
  };
  // Sends a message each minute, whose readings are so many hours ahead.
  const auto doubts = [](const std::vector<std::int64_t>& hours) {
    SelfDefiningStreams streams;
    Sink sink;
    for (std::int64_t minute = 0; minute < 3; ++minute) {
      const Stamp now{1'700'000'000'000'000 + minute * 60'000'000};
      for (const std::int64_t hour : hours) {
        Reading one = reading("a x=1 " + std::to_string(now.time_us + hour * 3'600'000'000));
        EXPECT_TRUE(streams.add(one, now, sink).ok());
      }
      EXPECT_TRUE(streams.flush(sink).ok());
    }
    return sink.doubts;
  };
  EXPECT_EQ(doubts({2}), 3);
  EXPECT_EQ(doubts({0, 1, 2, 3}), 0);
  EXPECT_EQ(doubts({24}), 0);
}

TEST_F(SelfDefiningStreamsTest, StampsSinceBootKeepApart) {
  ASSERT_TRUE(add(reading("a x=1"), {5, true}).ok());
  ASSERT_TRUE(add(reading("a x=2 9"), {6, true}).ok());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  const auto batches = sink_.batches();
  ASSERT_THAT(batches, SizeIs(2));
  EXPECT_TRUE(batches[0].provisional);
  EXPECT_FALSE(batches[1].provisional);
  EXPECT_EQ(batches[1].rows.time(0), 9);
}

TEST_F(SelfDefiningStreamsTest, BoundsTextsFieldsStreamsAndBatches) {
  Reading big;
  big.stream = "big";
  big.add_text("x", std::string(SelfDefiningStreams::kTextBytesMax + 1, 'x'));
  EXPECT_EQ(streams_.add(big, {}, sink_).error().code, Errc::too_large);
  Reading wide;
  wide.stream = "wide";
  for (int i = 0; i < 257; ++i) wide.add_real("f" + std::to_string(i), 1);
  ASSERT_TRUE(streams_.add(wide, {}, sink_).ok());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_EQ(sink_.batches().at(0).schema.fields.size(), 256u);
  EXPECT_TRUE(wide.complaint);
  int streams = 0;
  while (streams < 20'000 && add("s" + std::to_string(streams) + " x=1").ok()) ++streams;
  EXPECT_GT(streams, 5'000);
  EXPECT_EQ(add("one_more x=1").error().reason, kTooManyStreams);
  EXPECT_TRUE(add("s1 x=1,further=2").ok()) << "known streams keep room for new fields";
  for (std::size_t i = 0; i < 2 * SelfDefiningStreams::kBatchRowsMax; ++i) {
    ASSERT_TRUE(add("s1 x=1").ok());
  }
  for (const auto& batch : sink_.batches()) {
    EXPECT_LE(batch.rows.size(), SelfDefiningStreams::kBatchRowsMax);
  }
}

TEST_F(SelfDefiningStreamsTest, ReturnsTheErrorOfAClosedLog) {
  sink_.set_refuse([](const StreamSchema&) -> Result<void> { return {Errc::closed, "stopping"}; });
  ASSERT_TRUE(add("a x=1").ok());
  EXPECT_EQ(streams_.flush(sink_).error().code, Errc::closed);
  EXPECT_THAT(sink_.reports(), IsEmpty());
}

TEST_F(SelfDefiningStreamsTest, OtherRefusalsAreReported) {
  sink_.set_refuse(
      [](const StreamSchema&) -> Result<void> { return {Errc::storage_full, "full"}; });
  ASSERT_TRUE(add("a x=1").ok());
  EXPECT_TRUE(streams_.flush(sink_).ok());
  ASSERT_THAT(sink_.reports(), SizeIs(1));
  EXPECT_EQ(sink_.reports()[0].where, "a");
}

TEST_F(SelfDefiningStreamsTest, KnownFieldsGoOnWhenTheQuotaIsUsedUp) {
  std::string fields = " x=1";
  for (int i = 0; i < 250; ++i) fields += "," + std::string(120, 'f') + std::to_string(i) + "=1";
  int streams = 0;
  while (streams < 100 && add("s" + std::to_string(streams) + fields).ok()) ++streams;
  EXPECT_LT(streams, 100);
  EXPECT_TRUE(add("s0 x=2").ok());
}

TEST_F(SelfDefiningStreamsTest, TagsInAnyOrderAndNumberShareABatch) {
  for (const char* line : {"a,r=1,s=2 x=1 1", "a,s=3,r=4 x=2 2", "a,s=5 x=3 3", "a x=4 4"})
    ASSERT_TRUE(add(line).ok());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.lines(), ElementsAre("a 1 r='1' s='2' x=1", "a 2 r='4' s='3' x=2",
                                         "a 3 s='5' x=3", "a 4 x=4"));
  ASSERT_THAT(sink_.batches(), SizeIs(1));
  EXPECT_EQ(sink_.batches()[0].schema.fields[1], (Field{"s", FieldType::tag}));
}

TEST_F(SelfDefiningStreamsTest, AFieldGivesItsNameToATag) {
  for (const char* line : {"a x=1 1", "a,x=k x=2 2", "a x=3 3", "a,x=l x=4,x_1=5 4"})
    ASSERT_TRUE(add(line).ok());
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.lines(),
              ElementsAre("a 1 x=1", "a 2 x='k' x_1=2", "a 3 x_1=3", "a 4 x='l' x_1=5 x_2=4"));
  ASSERT_THAT(sink_.batches(), SizeIs(3));
  EXPECT_EQ(sink_.batches()[1].schema.fields[0], (Field{"x", FieldType::tag}));
}

TEST_F(SelfDefiningStreamsTest, AReadingIsNeverStoredWithoutOneOfItsTags) {
  EXPECT_EQ(add("a,r=" + std::string(17'000, 'k') + " x=1 1").error().code, Errc::too_large);
  EXPECT_EQ(add("a," + std::string(200, 'r') + "=k x=1 1").error().code, Errc::too_large);
  ASSERT_TRUE(streams_.flush(sink_).ok());
  EXPECT_THAT(sink_.lines(), IsEmpty());
}

}  // namespace
}  // namespace dunlin::ingest
