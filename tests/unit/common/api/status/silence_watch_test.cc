#include "common/api/status/silence_watch.h"

#include <gmock/gmock.h>

#include <map>
#include <memory>
#include <string>

#include "common/fleet/silent_sensors.h"
#include "tests/support/temp_dir.h"
#include "tests/unit/common/storage/fleet_fixture.h"

namespace dunlin::api {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;
using testing::IsEmpty;
using testing::Pair;

class SilenceWatchTest : public testing::Test {
 protected:
  SilenceWatchTest() {
    report_.now = {Instant(1h), 1'800'000'000'000'000};
    report_.nodes.push_back({.state = replication::PeerState::up});
    report_.nodes[0].node.bytes[0] = 1;
    last_ = report_.now.utc - Duration(2h).count();
    restart();
  }
  void restart() {
    const auto last_reading = [this](const SilenceWatch::Sensor&, const std::string&) {
      ++questions_;
      return Result<std::optional<UtcMicros>>(last_);
    };
    watch_ = std::make_unique<SilenceWatch>(last_reading, dir_.file("silent_sensors"));
  }
  replication::Vector::Inputs& said() { return report_.nodes[0].inputs; }
  // Lets time pass, and returns the seconds of each stream and of each series' tags.
  std::map<std::string, std::uint64_t> scrape_after(Duration time) {
    report_.now.mono += time;
    report_.now.utc += time.count();
    node::NodeReport report = report_;
    telemetry::MetricsPage page;
    watch_->add_to(page, report);
    std::map<std::string, std::uint64_t> found = report.nodes[0].inputs.silent;
    for (const auto& [value, labels] : page.families[0].samples)
      found[labels[2].second] = static_cast<std::uint64_t>(value);
    unlisted_ = page.families[1].samples[0].first;
    return found;
  }

  node::NodeReport report_;
  std::optional<UtcMicros> last_;
  int questions_ = 0;
  double unlisted_ = 0;
  test::TempDir dir_;
  std::unique_ptr<SilenceWatch> watch_;
};

TEST_F(SilenceWatchTest, ASilenceOutlastsTheRestartOfItsDeviceAndEndsWithAReading) {
  said().silent = {{"water", 7200}};
  said().problems = {
      {fleet::kSensorSilent, fleet::SilentSensors{3, {{"cold", {{"unit", "left"}}}}}.encode()}};
  EXPECT_THAT(scrape_after(0s), ElementsAre(Pair("unit=left", 3601), Pair("water", 7200)));
  EXPECT_EQ(unlisted_, 2);
  EXPECT_EQ(questions_, 0);

  said() = {.silent = {{"water", 5}}};
  EXPECT_THAT(scrape_after(100s), ElementsAre(Pair("unit=left", 7300), Pair("water", 7300)));
  EXPECT_THAT(scrape_after(15s), ElementsAre(Pair("unit=left", 7315), Pair("water", 7315)));
  EXPECT_EQ(questions_, 2);

  last_ = report_.now.utc;
  EXPECT_THAT(scrape_after(60s), ElementsAre(Pair("water", 5)));
}

TEST_F(SilenceWatchTest, ASilenceOutlastsAPowerCutOfDeviceAndGateway) {
  said().silent = {{"water", 7200}};
  said().problems = {
      {fleet::kSensorSilent, fleet::SilentSensors{1, {{"cold", {{"unit", "a b"}}}}}.encode()}};
  scrape_after(0s);
  said() = {};
  restart();
  EXPECT_THAT(scrape_after(100s), ElementsAre(Pair("unit=a b", 7300), Pair("water", 7300)));

  last_ = report_.now.utc;
  restart();
  EXPECT_THAT(scrape_after(1s), IsEmpty());
  last_ = 0;
  restart();
  EXPECT_THAT(scrape_after(1s), IsEmpty()) << "the end was saved";
}

TEST_F(SilenceWatchTest, ForgetsARetiredSensor) {
  said().silent = {{"water", 7200}};
  scrape_after(0s);
  said() = {};
  last_.reset();
  EXPECT_THAT(scrape_after(1s), IsEmpty());
}

TEST_F(SilenceWatchTest, OneDeviceCannotTakeAllRoom) {
  for (int i = 0; i < 300; ++i) {
    said().silent = {{"stream" + std::to_string(i), 7200}};
    scrape_after(1ms);
  }
  said() = {};
  EXPECT_EQ(scrape_after(1ms).size(), SilenceWatch::kSensorsOfNodeMax);
}

class StoredSilenceTest : public storage::fleet::FleetTest {};

TEST_F(StoredSilenceTest, FindsTheLastReadingOfAStreamAndOfASeries) {
  storage::fleet::Origin origin(*store_, 1);
  origin.define(1, 1,
                {"cold", {{"unit", FieldType::tag, "", 0}, {"t", FieldType::decimal, "", 1}}});
  Samples samples{.stream = 1, .boot = {}, .base = kStart, .rows = Rows(2)};
  for (const auto& [unit, time] :
       {std::pair("left", kStart), std::pair("right", kStart + kSecond)}) {
    samples.rows.begin_row(time);
    samples.rows.add_text(unit);
    samples.rows.add_integer(-180);
  }
  origin.append({samples});
  origin.flush();
  const auto last = [&](const char* stream, const char* tags) {
    const auto read = SilenceWatch::stored_in(path_)({origin.log().node, stream, tags}, "node");
    return read.ok() ? read->value_or(0) : -1;
  };
  EXPECT_EQ(last("cold", R"({"unit":"left"})"), kStart);
  EXPECT_EQ(last("cold", ""), kStart + kSecond);
  EXPECT_EQ(last("cold", R"({"unit":"other"})"), 0);
  EXPECT_EQ(last("warm", ""), 0);
}

}  // namespace
}  // namespace dunlin::api
