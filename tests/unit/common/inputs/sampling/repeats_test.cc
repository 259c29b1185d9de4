#include "common/inputs/sampling/repeats.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/ingest/streams.h"
#include "common/inputs/sampling/sampler.h"
#include "common/node/node.h"
#include "tests/support/eventually.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

// Sends messages with their own times through a sampler, and asks the log what counts.
class RepeatedMessages : public ::testing::Test {
 protected:
  struct Value {
    std::int64_t minute;  // from `start_`
    std::int64_t n;
    std::string room = "hall";
  };
  using Messages = std::vector<std::vector<Value>>;
  static constexpr UtcMicros kMinute = 60'000'000;

  RepeatedMessages() { gate_.open(*database_, node::Node::of(*database_)); }

  // Starts a new run of an input of this type.
  void send(const Messages& messages, const std::string& type = "serial") {
    struct Sender final : Input {
      Sender(Messages sent, UtcMicros zero) : all(std::move(sent)), start(zero) {}
      Result<void> run(InputSink& sink, std::stop_token) override {
        SelfDefiningStreams streams;
        for (const std::vector<Value>& message : all) {
          for (const Value& value : message) {
            Reading reading{.stream = "s", .time_us = start + value.minute * kMinute};
            reading.add_tag("room", value.room);
            reading.add_integer("n", value.n);
            DUNLIN_TRY(streams.add(reading, {sink.now().time_us}, sink));
          }
          DUNLIN_TRY(streams.flush(sink));
        }
        return {};
      }
      const Messages all;
      const UtcMicros start;
    };
    Sampler sampler(gate_);
    sampler.start(type, std::make_unique<Sender>(messages, start_));
    ASSERT_TRUE(test::eventually([&] { return sampler.states().at(0).state == "ended"; }));
  }

  std::string ask(const std::string& sql) {
    EXPECT_TRUE(database_->flush(std::chrono::seconds(60)).ok());
    return std::get<std::string>(database_->query(sql).value().rows.at(0).at(0));
  }
  std::string values() {
    return ask("SELECT group_concat(n, ' ') FROM (SELECT n FROM stream_s ORDER BY time, n)");
  }

  const UtcMicros start_ = node::Node::now().utc / (60 * kMinute) * (60 * kMinute);
  test::TempDir folder_;
  const std::unique_ptr<LogDatabase> database_ =
      LogDatabase::open({{.name = "test", .data_dir = folder_.file("data")}}).value();
  DatabaseGate gate_;
};

TEST_F(RepeatedMessages, OverlappingBacklogsCountOnce) {
  send({{{-9, 1}, {-8, 2}}, {{-9, 1}, {-8, 2}, {-7, 3}}, {{-8, 2}}, {{-7, 3}}, {{-6, 4}}});
  EXPECT_EQ(values(), "1 2 3 4");
  send({{{-9, 1}}, {{-8, 2}, {-7, 3}}, {{-6, 4}, {-5, 5}}});
  EXPECT_EQ(values(), "1 2 3 4 5");
}

TEST_F(RepeatedMessages, CopiesWithinABatchCountOnce) {
  send({{{-9, 1}, {-8, 2}, {-8, 2}, {-9, 1}, {-8, 2}, {-8, 2}, {-7, 3}}});
  EXPECT_EQ(values(), "1 2 2 3");
}

TEST_F(RepeatedMessages, EventsWithinOneTickAllCount) {
  send({{{-9, 1}},
        {{-9, 0}},
        {{-9, 1}},
        {{-9, 1}, {-20, 7, "attic"}},
        {{-9, 1}, {-30, 8, "attic"}}});
  EXPECT_EQ(values(), "8 7 0 1 1 1 1");
}

TEST_F(RepeatedMessages, ASensorWithAWrongClockLosesNoEvent) {
  send({{{180, 1}}, {{180, 2}}, {{181, 3}, {181, 4}, {200, 5}}, {{3001, 6}}, {{3001, 7}}});
  EXPECT_EQ(values(), "1 2 3 4 5 6 7");
}

TEST_F(RepeatedMessages, APolledStateCountsOnce) {
  send({{{-9, 1}}, {{-9, 1}}, {{-9, 2}}, {{-8, 2}}, {{-8, 2}}}, "http_poller");
  send({{{-8, 2}}}, "http_poller");
  EXPECT_EQ(values(), "1 2 2");
}

TEST_F(RepeatedMessages, APolledListRevisesItsPast) {
  send({{{-120, 1}, {-60, 2}}, {{-120, 1}, {-60, 3}}, {{-60, 4}}}, "http_poller");
  EXPECT_EQ(values(), "1 4");
  send({{{-120, 5}, {-60, 2}}}, "http_poller");
  EXPECT_EQ(values(), "5 2");
}

TEST_F(RepeatedMessages, EventsOfOneTimeInAPolledListAllCount) {
  const std::vector<Value> later{{-9, 1}, {-8, 4}, {-9, 3}};
  send({{{-9, 1}, {-8, 2}}, later, later}, "http_poller");
  EXPECT_EQ(values(), "1 3 4");
}

TEST_F(RepeatedMessages, ARevisionReplacesAForecastInItsSeries) {
  send({{{-120, 1}}});
  const std::vector<Value> first{{-60, 2}, {120, 3}, {180, 4}},
      second{{-60, 5}, {120, 3}, {180, 6}};
  send({first, first, second});
  EXPECT_EQ(values(), "1 5 3 6");
  send({first, {{120, 7}}}, "http_poller");
  EXPECT_EQ(values(), "1 2 7 4");
  EXPECT_EQ(ask("SELECT group_concat(DISTINCT tags) || count(*) FROM samples WHERE stream = 's'"),
            R"({"room":"hall"}4)");
}

TEST_F(RepeatedMessages, TheLastRevisionOfABatchWins) {
  send({{{120, 1}, {180, 2}}, {{120, 3}, {180, 4}, {120, 1}, {180, 2}}, {{1440, 5}, {1440, 6}}});
  EXPECT_EQ(values(), "1 2 6");
}

TEST(Repeats, ASourceThatMovesOnNeedsOneLookup) {
  const StreamSchema schema{"s", {{"n", FieldType::int64}}};
  Repeats repeats({.time_us = 100}, /*polls=*/false);
  const auto compares = [&](UtcMicros time) {
    Rows rows(1);
    rows.begin_row(time);
    rows.add_integer(1);
    return repeats.plan(schema, rows, false).compares;
  };
  EXPECT_TRUE(compares(10));
  repeats.found_no_copies();
  EXPECT_FALSE(compares(11));
  EXPECT_FALSE(compares(11));
  EXPECT_TRUE(compares(10));
  EXPECT_FALSE(compares(12));
}

}  // namespace
}  // namespace dunlin::inputs
