#include "common/inputs/sampling/sampler.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <atomic>

#include "common/base/os/files.h"
#include "common/base/os/stop_event.h"
#include "common/core/log/points.h"
#include "common/ingest/streams.h"
#include "common/inputs/schedule.h"
#include "common/node/node.h"
#include "common/query/query.h"
#include "common/security/keys.h"
#include "tests/support/compaction.h"
#include "tests/support/eventually.h"
#include "tests/support/fake_sink.h"
#include "tests/support/log_file.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

using namespace std::chrono_literals;
using ::testing::ElementsAre;
using ::testing::Ge;
using ::testing::Pair;

const StreamSchema kSchema{"numbers", {{"n", FieldType::int64, "", 0}}};

Result<void> say(InputSink& sink, std::int64_t n) {
  Rows rows(1);
  rows.begin_row(sink.now().time_us);
  rows.add_integer(n);
  return sink.append(kSchema, std::move(rows), false);
}

// Records what the test's drivers have done. Outlives them all.
struct Seen {
  std::atomic<int> runs = 0, appended = 0, answers = 0;
  std::atomic<Errc> last = Errc::malformed;
};

// A driver that opens a pipe without a writer, which blocks in the kernel.
class Hanging final : public Input {
 public:
  Hanging(std::string pipe, std::shared_ptr<Seen> seen)
      : pipe_(std::move(pipe)), seen_(std::move(seen)) {}
  Result<void> run(InputSink& sink, std::stop_token stop) override {
    ++seen_->runs;
    while (!stop.stop_requested()) {
      sink.waiting(1ms);
      const Result<std::string> text = read_small_file(pipe_);
      sink.waiting(std::nullopt);
      const Result<void> said = say(sink, text.ok() ? 1 : 0);
      seen_->last = said.ok() ? Errc::exists : said.error().code;
      ++seen_->answers;
    }
    return {};
  }

 private:
  const std::string pipe_;
  const std::shared_ptr<Seen> seen_;
};

class Failing final : public Input {
 public:
  explicit Failing(std::shared_ptr<Seen> seen) : seen_(std::move(seen)) {}
  Result<void> run(InputSink&, std::stop_token) override {
    ++seen_->runs;
    return {Errc::io, "no such wire"};
  }

 private:
  const std::shared_ptr<Seen> seen_;
};

class Good final : public Input {
 public:
  explicit Good(std::shared_ptr<Seen> seen) : seen_(std::move(seen)) {}
  Result<void> run(InputSink& sink, std::stop_token stop) override {
    return run_every(1ms, stop, [&] {
      const SensorWait wait(sink, 1ms);
      Result<void> said = say(sink, 7);
      if (said.ok()) ++seen_->appended;
      return said;
    });
  }

 private:
  const std::shared_ptr<Seen> seen_;
};

class SamplerTest : public ::testing::Test {
 protected:
  SamplerTest() {
    auto opened = LogDatabase::open({{.name = "test", .data_dir = folder_.file("data")}});
    EXPECT_TRUE(opened.ok());
    database_ = *std::move(opened);
    gate_.open(*database_, node::Node::of(*database_));
    EXPECT_EQ(::mkfifo(pipe_.c_str(), 0600), 0);
  }
  // Unblocks one driver that is waiting to open the pipe.
  void answer() const { FileDescriptor(::open(pipe_.c_str(), O_WRONLY | O_CLOEXEC)); }

  test::TempDir folder_;
  const std::string pipe_ = folder_.file("sensor");
  std::unique_ptr<LogDatabase> database_;
  DatabaseGate gate_;
  const std::shared_ptr<Seen> hanging_ = std::make_shared<Seen>();
  const std::shared_ptr<Seen> failing_ = std::make_shared<Seen>();
  const std::shared_ptr<Seen> good_ = std::make_shared<Seen>();
};

// Sends new fields beside known ones, more of them than a stream can hold.
class Inventive final : public Input {
 public:
  Result<void> run(InputSink& sink, std::stop_token) override {
    SelfDefiningStreams streams;
    for (int i = 0; i < 10; ++i) {
      Reading one{.stream = "full"};
      if (i == 7) one.add_tag("room", "attic");
      for (int j = 0; j < (i % 5 == 0 ? 1 : 250); ++j)
        one.add_integer("new" + std::to_string(250 * i + j), -1);
      one.add_integer(i < 9 ? "f0" : "f1", 2);
      DUNLIN_TRY(streams.add(one, {1'700'000'000'000'000 + i, false}, sink));
    }
    return streams.flush(sink);
  }
};

class SamplerWithoutRoom : public SamplerTest {
 protected:
  Result<void> define(const std::string& stream, std::size_t fields) {
    StreamSchema schema{stream, {}};
    for (std::size_t i = 0; i < fields; ++i)
      schema.fields.push_back({"f" + std::to_string(i), FieldType::int64});
    return database_->append(schema, Rows(fields));
  }
  void expect_known_fields() {
    Sampler sampler(gate_);
    ConfiguredInput input{"a", "a", std::make_unique<Inventive>()};
    sampler.start(input, "");
    ASSERT_TRUE(test::eventually([&] { return sampler.states().at(0).state == "ended"; }));
    EXPECT_THAT(sampler.states().at(0).error, ::testing::HasSubstr("dropped new"));
    ASSERT_TRUE(database_->flush(60s).ok());
    // Only the reading with the new tag is missing.
    const auto sums = database_->query(
        "SELECT 1 FROM (SELECT sum(f0) a, sum(f1) b FROM \"full\") WHERE a = 16 AND b = 2");
    ASSERT_TRUE(sums.ok()) << sums.error().message();
    EXPECT_EQ(sums->rows.size(), 1u);
  }
};

TEST_F(SamplerWithoutRoom, StoresTheKnownFieldsOfAFullStream) {
  ASSERT_TRUE(define("full", 256).ok());
  EXPECT_EQ(define("full", 257).error().code, Errc::invalid_argument);
  for (int first = 250; first < 1500; first += 250) {
    StreamSchema schema{"full", {}};
    Rows rows(250);
    rows.begin_row(first);
    for (int i = first; i < first + 250; ++i) {
      schema.fields.push_back({"f" + std::to_string(i), FieldType::int64});
      rows.add_integer(0);
    }
    ASSERT_TRUE(database_->append(schema, rows).ok());
  }
  expect_known_fields();
}

TEST_F(SamplerWithoutRoom, StoresTheKnownFieldsWhenTheQuotaIsUsedUp) {
  ASSERT_TRUE(define("full", 100).ok());
  int streams = 0;
  while (define("s" + std::to_string(streams), 90).ok()) ASSERT_LT(++streams, 2000);
  expect_known_fields();
}

TEST_F(SamplerTest, HidesTheValuesOfVariablesInErrors) {
  for (const char* const value : {"wire", "tcp://wire:502/s"}) {
    auto document = config::Document::parse("url = '${AT}/such'", "a.toml", {{"AT", value}});
    ConfiguredInput input{"a", "a", std::make_unique<Failing>(failing_),
                          document->root().contents()};
    Sampler sampler(gate_);
    sampler.start(input, "");
    ASSERT_TRUE(test::eventually([&] { return !sampler.states().at(0).error.empty(); }));
    EXPECT_EQ(sampler.states().at(0).error, "no such ***");
  }
}

TEST_F(SamplerTest, CountsTheCopiesThatMayBeNewReadings) {
  struct Doubting final : Input {
    Result<void> run(InputSink& sink, std::stop_token) override {
      Rows rows(1);
      rows.begin_row(1'700'000'000'000'000);
      rows.add_integer(7);
      for (const bool doubts : {true, false, true, true}) {
        DUNLIN_TRY(sink.position("flush"));
        sink.doubt_copies(doubts);
        DUNLIN_TRY(sink.append_new(kSchema, rows));
      }
      return {};
    }
  };
  Sampler sampler(gate_);
  sampler.start("mqtt", std::make_unique<Doubting>());
  ASSERT_TRUE(test::eventually([&] { return sampler.states().at(0).state == "ended"; }));
  sampler.supervise();
  EXPECT_THAT(node::Node::of(*database_).problems().all(),
              ::testing::Contains(
                  ::testing::Field(&Problem::cause, ::testing::HasSubstr("took 2 readings"))));
}

TEST_F(SamplerTest, ReportsTheReadingsThatARollupMayCount) {
  struct Repeating final : Input {
    static Rows rows_at(std::initializer_list<std::int64_t> times) {
      Rows rows(1);
      for (const std::int64_t time : times) {
        rows.begin_row(1'700'000'000'000'000 + time);
        rows.add_integer(7);
      }
      return rows;
    }
    Result<void> run(InputSink& sink, std::stop_token) override {
      EXPECT_TRUE(sink.append_new(kSchema, rows_at({1, 2, 99})).ok());
      return {};
    }
  };
  LogDatabaseOptions options{{.name = "hub", .data_dir = folder_.file("hub")}};
  options.role = Role::gateway;
  auto hub = LogDatabase::open(options).value();
  ASSERT_TRUE(hub->append(kSchema, Repeating::rows_at({1, 2})).ok());
  ASSERT_TRUE(hub->flush(60s).ok());
  const std::string path = hub->path();
  const NodeId id = *NodeId::from_string(hub->node_id());
  hub.reset();
  {
    const auto verifier = security::make_mbedtls_verifier();
    auto store = storage::LogStore::open({.path = path, .fresh_epoch = Epoch{1}, .history = true},
                                         id, *verifier, nullptr);
    ASSERT_TRUE(test::roll_up_until(*store).ok());
  }
  hub = LogDatabase::open(options).value();
  EXPECT_EQ(hub->append_new(kSchema, Repeating::rows_at({1, 2, 50})).error().payload,
            R"({"stored":1,"uncertain":2})");
  DatabaseGate gate;
  gate.open(*hub, node::Node::of(*hub));
  Sampler sampler(gate);
  sampler.start("file", std::make_unique<Repeating>());
  EXPECT_TRUE(test::eventually([&] {
    sampler.supervise();
    return sampler.counts().errors["file"] == 2 &&
           std::ranges::count(node::Node::of(*hub).problems().all(),
                              std::string("readings_refused"), &Problem::code) == 1;
  }));
}

TEST_F(SamplerTest, ReportsHangingAndFailedInputsWhileOthersContinue) {
  Sampler sampler(gate_);
  sampler.start("w1", std::make_unique<Hanging>(pipe_, hanging_));
  sampler.start("serial", std::make_unique<Failing>(failing_));
  sampler.start("host", std::make_unique<Good>(good_));
  ASSERT_TRUE(test::eventually([&] {
    sampler.supervise();
    return sampler.counts().down ==
           std::map<std::string, std::uint64_t>{{"host", 0}, {"serial", 1}, {"w1", 1}};
  }));
  sampler.supervise();  // the hang is reported only once
  EXPECT_THAT(sampler.counts().errors, ElementsAre(Pair("serial", Ge(1U)), Pair("w1", 1U)));
  const int before = good_->appended;
  EXPECT_TRUE(test::eventually([&] { return good_->appended > before + 3; }));

  answer();  // the driver hangs again
  EXPECT_TRUE(test::eventually([&] { return hanging_->answers == 1; }));
  EXPECT_EQ(hanging_->last, Errc::exists);
  EXPECT_TRUE(test::eventually([&] {
    sampler.supervise();
    return sampler.counts().errors.at("w1") == 2;
  }));
  // The failed driver runs again.
  EXPECT_TRUE(test::eventually([&] { return failing_->runs >= 2; }));

  sampler.stop(10ms);
  answer();
}

TEST_F(SamplerTest, AbandonsAHangingDriverSafely) {
  {
    Sampler sampler(gate_);
    sampler.start("w1", std::make_unique<Hanging>(pipe_, hanging_));
    sampler.start("host", std::make_unique<Good>(good_));
    ASSERT_TRUE(test::eventually([&] { return hanging_->runs == 1 && good_->appended > 0; }));
    sampler.stop(10ms);
  }
  const int taken = good_->appended;
  EXPECT_TRUE(database_->flush(10s).ok());
  database_->close();
  database_.reset();
  answer();  // unblocks the driver after the database is gone
  EXPECT_TRUE(test::eventually([&] { return hanging_->answers == 1; }));
  EXPECT_EQ(hanging_->last, Errc::closed);
  EXPECT_EQ(good_->appended, taken);
}

TEST_F(SamplerTest, AnInputOutlivesADatabaseThatClosesUnderIt) {
  struct Once final : Input {
    Result<void> run(InputSink& sink, std::stop_token) override {
      return unless_closed(say(sink, 1));
    }
  };
  database_->close();
  Sampler sampler(gate_);
  sampler.start("host", std::make_unique<Once>());
  ASSERT_TRUE(test::eventually([&] { return sampler.counts().down.at("host") == 1; }));
  const auto other =
      LogDatabase::open({{.name = "test", .data_dir = folder_.file("other")}}).value();
  gate_.open(*other, node::Node::of(*other));
  EXPECT_TRUE(test::eventually([&] { return other->query("SELECT * FROM stream_numbers").ok(); }));
  sampler.stop();
}

TEST_F(SamplerTest, AFinishedInputIsNotDown) {
  class Short final : public Input {
    Result<void> run(InputSink& sink, std::stop_token) override { return say(sink, 1); }
  };
  Sampler sampler(gate_);
  sampler.start("csv", std::make_unique<Short>());
  sampler.supervise();
  EXPECT_THAT(sampler.counts().down, ElementsAre(Pair("csv", 0)));
  sampler.stop();
  sampler.stop();
}

TEST_F(SamplerTest, ALostConnectionIsNoRefusedValue) {
  class Unreached final : public Input {
    Result<void> run(InputSink& sink, std::stop_token) override {
      sink.report("mqtt://broker", {Errc::not_connected, "Connection refused"});
      return {};
    }
  };
  const test::LogFile log;
  Sampler sampler(gate_);
  sampler.start("mqtt", std::make_unique<Unreached>());
  ASSERT_TRUE(test::eventually([&] { return log.said("input_ended") == 1; }));
  sampler.stop();
  EXPECT_EQ(log.said("input_not_connected"), 1);
  EXPECT_EQ(log.said("input_malformed") + log.said("input_refused"), 0);
}

TEST_F(SamplerTest, OneWarningDoesNotHideAnother) {
  class Faulty final : public Input {
    Result<void> run(InputSink& sink, std::stop_token) override {
      for (int line = 1; line <= 100; ++line) {
        sink.report("a.csv:" + std::to_string(line), {Errc::malformed, "no number"});
        sink.report("b.csv:" + std::to_string(line), {Errc::malformed, "no time"});
        sink.report("c.sock client " + std::to_string(line) + ":1", {Errc::malformed, "no field"});
        const std::string n = std::to_string(line);
        sink.report("10.0.0.1:" + n + " datagram " + n + ":1, stream s" + n,
                    {Errc::malformed, "no tag"});
      }
      sink.report("a.csv:101", {Errc::too_large, "a long line"});
      return {};
    }
  };
  const test::LogFile log;
  Sampler sampler(gate_);
  sampler.start("csv", std::make_unique<Faulty>());
  ASSERT_TRUE(test::eventually([&] { return log.said("input_ended") == 1; }));
  EXPECT_EQ(log.said("a.csv:1 "), 1);
  EXPECT_EQ(log.said("b.csv:1 "), 1);
  EXPECT_EQ(log.said("a long line"), 1);
  EXPECT_EQ(log.said("no field"), 1);
  EXPECT_EQ(log.said("no tag"), 1);
  EXPECT_EQ(log.said("input_malformed"), 5);
  EXPECT_EQ(sampler.counts().errors.at("csv"), 401U);
  sampler.stop();
}

TEST_F(SamplerTest, TheStatusSaysWhatTheCleaningNeeds) {
  std::string lines = "air t=127,h=\"n/a here\"\nair t=20,h=48\n";
  for (int i = 0; i < 110; ++i) {
    lines += "car" + std::to_string(i) + " t=1";
    for (int field = 0; field < 200; ++field)
      lines += "," + std::string(100, 'f') + std::to_string(field) + "=1";
    lines += "\n";
  }
  const std::string file = folder_.write("lines", lines + "air t=21,wind=3\ncellar t=11.5\n");
  Sampler sampler(gate_);
  sampler.start("file",
                test::make_input("type = 'file'\nformat = 'line_protocol'\nfile = '" + file +
                                 "'\nstreams = ['*', 'cellar']\n"
                                 "clean = {t.max = 85, typo.min = 0}\n")
                    .input);
  const auto stored = [&](const std::string& sql) {
    (void)database_->flush(1s);
    const auto table = query::Reader::open(database_->path()).value().query(sql, {}, {});
    return table.ok() && table->rows.size() == 1;
  };
  // An emulator needs up to a minute for these 22,000 fields.
  ASSERT_TRUE(test::eventually([&] { return stored("SELECT t FROM cellar"); }, 3min));
  EXPECT_TRUE(stored("SELECT 1 FROM air WHERE wind = 3"));
  sampler.supervise();
  std::vector<std::string> codes;
  for (const Problem& problem : node::Node::of(*database_).problems().all())
    codes.push_back(problem.code);
  EXPECT_THAT(codes,
              ::testing::IsSupersetOf({"no_effect", "bad_configuration", "readings_refused"}));
  EXPECT_EQ(std::ranges::count(codes, "readings_refused"),
            1);  // a word among numbers is no problem
  EXPECT_THAT(sampler.counts().out_of_range, ElementsAre(Pair("file", 1)));
}

// A driver that stores some readings and then waits.
class Talker final : public Input {
 public:
  explicit Talker(int readings) : readings_(readings) {}
  Result<void> run(InputSink& sink, std::stop_token stop) override {
    const StreamSchema schema{"air", {{"temperature", FieldType::int64, "Cel", 0}}};
    for (int i = 0; i < readings_; ++i) {
      Rows rows(1);
      rows.begin_row(i);
      rows.add_integer(i);
      DUNLIN_TRY(sink.append(schema, std::move(rows), false));
    }
    (void)wait_for(stop, std::chrono::hours(1));
    return {};
  }

 private:
  int readings_;
};

TEST(SamplerFlushTest, TheFirstReadingOfAnInputIsFlushedAtOnce) {
  const test::TempDir folder;
  LogDatabaseOptions options;
  options.name = "sampled";
  options.data_dir = folder.file("data");
  options.tracks[0].flush_interval = std::chrono::hours(1);
  const auto database = LogDatabase::open(std::move(options)).value();
  DatabaseGate gate;
  gate.open(*database, node::Node::of(*database));
  Sampler sampler(gate);
  sampler.start("talker", std::make_unique<Talker>(3));
  const auto stored = [&] {
    query::Reader reader = query::Reader::open(database->path()).value();
    return std::get<std::int64_t>(
        reader.query("SELECT count(*) FROM samples", {}, {}).value().rows[0][0]);
  };
  EXPECT_TRUE(test::eventually([&] { return stored() > 0; }));
  EXPECT_EQ(stored(), 1);
  sampler.stop();
  database->close();
  EXPECT_EQ(stored(), 3);
}

}  // namespace
}  // namespace dunlin::inputs
