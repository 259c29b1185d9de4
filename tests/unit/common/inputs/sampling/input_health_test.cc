#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>

#include "common/ingest/streams.h"
#include "common/inputs/sampling/sampler.h"
#include "common/node/node.h"
#include "tests/support/eventually.h"
#include "tests/support/log_file.h"
#include "tests/support/manual_clock.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

using namespace std::chrono_literals;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

// Runs one input, whose driver the test plays on its own thread.
class InputHealth : public ::testing::Test {
 protected:
  class Puppet final : public Input {
   public:
    explicit Puppet(InputHealth& test) : test_(test) {}
    Result<void> run(InputSink& sink, std::stop_token stop) override {
      if (test_.broken_) return {Errc::not_connected, "no answer"};
      test_.sink_ = &sink;
      wait_for(stop, 1h);
      return {};
    }

   private:
    InputHealth& test_;
  };

  InputHealth() { gate_.open(*database_, node()); }
  node::Node& node() { return node::Node::of(*database_); }

  void restart(const std::string& settings, Duration sleep_max = {}) {
    sampler_.emplace(gate_);
    sink_ = nullptr;
    std::vector<ConfiguredInput> inputs;
    inputs.push_back(
        {"mqtt", "a", std::make_unique<Puppet>(*this), settings, sleep_max, {}, "meter"});
    sampler_->apply(inputs, folder_.file("data"), true);
    ASSERT_TRUE(test::eventually([&] { return sink_ != nullptr || broken_; }));
  }
  void deliver(std::int64_t power) {
    SelfDefiningStreams streams;
    Reading reading{.stream = "meter"};
    reading.add_integer("power", power);
    ASSERT_TRUE(streams.add(reading, sink_.load()->now(), *sink_).ok());
    ASSERT_TRUE(streams.flush(*sink_).ok());
  }
  void complain(Errc code) {
    for (int i = 0; i < 3; ++i) sink_.load()->report("mqtt", {code, "trouble"});
  }
  fleet::InputState state() { return sampler_->states().at(0); }
  std::vector<std::string> problems() {
    sampler_->supervise();
    std::vector<std::string> causes;
    for (const Problem& each : node().problems().all()) {
      if (each.cause.starts_with("The input")) causes.push_back(each.code + ": " + each.cause);
    }
    return causes;
  }
  bool reports_silence() { return node().report().nodes.at(0).inputs.silent.contains("meter"); }

  test::ManualClock clock_;
  const test::LogFile log_;
  test::TempDir folder_;
  const std::unique_ptr<LogDatabase> database_ =
      LogDatabase::open({{.name = "test", .data_dir = folder_.file("data")}}).value();
  DatabaseGate gate_;
  std::atomic<InputSink*> sink_ = nullptr;
  std::atomic<bool> broken_ = false;
  std::optional<Sampler> sampler_;
};

TEST_F(InputHealth, WaitsForTheFirstReadingAndThenMayBeQuiet) {
  restart("door");
  EXPECT_EQ(state().state, "waiting");
  EXPECT_EQ(state().awaited_stream, "meter");
  EXPECT_THAT(problems(), IsEmpty());
  clock_.advance(11min);
  EXPECT_THAT(problems(), ElementsAre("input_failing: The input a (mqtt) fails: no first reading "
                                      "has come within 10 minutes."));
  deliver(1);
  deliver(1500);
  clock_.advance(5s);
  EXPECT_EQ(state(), (fleet::InputState{"a", "mqtt", "ok", "", {}, 2, "meter  power=1500", 5s}));
  EXPECT_THAT(problems(), IsEmpty());

  restart("door");
  clock_.advance(72h);
  EXPECT_EQ(state(), (fleet::InputState{"a", "mqtt", "ok"}));
  EXPECT_THAT(problems(), IsEmpty());
  restart("another door");
  EXPECT_EQ(state().state, "waiting");
  sink_.load()->may_be_quiet(25h);
  clock_.advance(24h);
  EXPECT_THAT(problems(), IsEmpty());
}

TEST_F(InputHealth, AnInverterMaySleepForANightButNoLonger) {
  restart("inverter", 16h);
  deliver(1500);
  ASSERT_TRUE(test::eventually([&] { return reports_silence(); }));
  restart("inverter", 16h);
  clock_.advance(15h);
  complain(Errc::timeout);
  EXPECT_EQ(state().state, "sleeping");
  EXPECT_THAT(problems(), IsEmpty());
  EXPECT_FALSE(reports_silence());
  EXPECT_EQ(log_.said("trouble"), 0);
  EXPECT_EQ(sampler_->counts().down.at("mqtt"), 0U);
  deliver(10);
  EXPECT_EQ(state().state, "ok");
  EXPECT_THAT(problems(), IsEmpty());

  clock_.advance(17h);
  EXPECT_EQ(state().state, "failing");
  EXPECT_THAT(problems(), ElementsAre(HasSubstr("no reading has come for 16 hours")));
  deliver(10);
  clock_.advance(1h);
  complain(Errc::malformed);
  EXPECT_EQ(state().state, "failing") << "sleep does not excuse bad data";
}

TEST_F(InputHealth, AnOverdueInputStaysSoUntilItsNextReading) {
  for (const char* const why : {"no first reading", "no reading has come for 16 hours"}) {
    restart("inverter", 16h);
    EXPECT_THAT(problems(), IsEmpty());
    clock_.advance(17h);
    EXPECT_THAT(problems(), ElementsAre(HasSubstr(why)));
    EXPECT_THAT(problems(), ElementsAre(HasSubstr(why))) << "this check has saved the file";
    restart("inverter", 16h);
    EXPECT_THAT(problems(), ElementsAre(HasSubstr(why)));
    deliver(10);
    EXPECT_THAT(problems(), IsEmpty());
  }
}

TEST_F(InputHealth, ARefusedLoginIsShownAndIsNoSleep) {
  restart("inverter", 16h);
  sink_.load()->report("mqtt", {Errc::untrusted, "not authorized"});
  sink_.load()->waiting(5s);
  clock_.advance(6s);
  EXPECT_EQ(state().state, "failing");
  EXPECT_EQ(state().error, "not authorized");
}

TEST_F(InputHealth, ARetryKeepsTheProblemUntilAReadingComes) {
  broken_ = true;
  restart("meter");
  ASSERT_TRUE(test::eventually([&] { return state().state == "failing"; }));
  broken_ = false;
  ASSERT_TRUE(test::eventually([&] { return sink_ != nullptr; }));
  EXPECT_THAT(problems(), ElementsAre("input_failing: The input a (mqtt) fails: no answer"));
  for (int minute = 0; minute < 20; ++minute) {
    complain(Errc::timeout);
    clock_.advance(61s);
  }
  EXPECT_EQ(log_.said("trouble"), 1);
  deliver(1);
  EXPECT_EQ(state().state, "ok");
}

}  // namespace
}  // namespace dunlin::inputs
