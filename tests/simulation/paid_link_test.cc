// Tests agents on a link that is paid by the byte. DUNLIN_MONTHS=1 makes the long runs last a whole
// month, and prints their figures.
//
// check: medium
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <numeric>

#include "common/core/codec/moved_lineage.h"
#include "common/core/codec/segment_codec.h"
#include "common/core/log/limits.h"
#include "common/core/log/repeat_marks.h"
#include "common/core/log/summary_stream.h"
#include "tests/simulation/scenario.h"
#include "tests/simulation/seeds.h"

namespace dunlin::simulation {
namespace {

using namespace std::chrono_literals;
using replication::LinkOrder;
using replication::PeerState;
using Funds = replication::LinkTrouble::Funds;

const bool kWholeMonths = std::getenv("DUNLIN_MONTHS") != nullptr;
const Track kAlarmTrack = replication::track_of("alarms");
const StreamSchema kAirSchema{"air",
                              {{"temperature", FieldType::decimal, "Cel", 2},
                               {"humidity", FieldType::decimal, "%", 1},
                               {"light", FieldType::int64, ""},
                               {"battery", FieldType::decimal, "V", 3}}};

// The stream "air" as a node stores it, with the temperature alone.
struct StoredAir {
  struct Summary {
    std::int64_t time, seconds, readings, first, last, count, min, max, sum;
  };
  std::map<std::int64_t, std::int64_t> raw;                      // by time
  std::map<Seq, std::map<std::int64_t, std::int64_t>> withheld;  // by entry, and then by time
  std::vector<Summary> summaries;
  int marks = 0;  // the rows of "@repeats"

  explicit StoredAir(SimNode& node) {
    for (const LogId& log : node.store()->logs()) {
      if (log.track != kSamplesTrack && log.track != kWithheldTrack && log.track != kSummariesTrack)
        continue;
      std::set<Seq> seen;
      const auto segments = node.store()->read(log, {1, kSeqMax}, kSeqMax).value();
      for (const StoredSegment& segment : segments) {
        const auto entries = decode_entries(parse_segment(segment.bytes).value()).value();
        for (const Entry& entry : entries) {
          if (seen.insert(entry.seq).second) add(log.track, entry);
        }
      }
    }
  }
  void add(Track track, const Entry& entry) {
    for (const Op& op : entry.ops) {
      const Rows& rows = std::get<Samples>(op).rows;
      for (std::size_t row = 0; row < rows.size(); ++row) {
        const auto at = [&](std::size_t field) { return rows.cell(row, field).integer; };
        if (rows.fields() == repeat_marks_schema().fields.size()) {
          marks += 1;
        } else if (track == kSummariesTrack) {
          summaries.push_back(
              {rows.time(row), at(0), at(1), at(3), at(4), at(6), at(7), at(8), at(9)});
        } else {
          EXPECT_TRUE((track == kSamplesTrack ? raw : withheld[entry.seq])
                          .emplace(rows.time(row), at(0))
                          .second);
        }
      }
    }
  }
  // Returns the count and the sum of the readings, whichever form they have.
  std::pair<std::int64_t, std::int64_t> totals() const {
    std::pair<std::int64_t, std::int64_t> all{std::ssize(raw), 0};
    for (const auto& [time, value] : raw) all.second += value;
    for (const Summary& each : summaries) all = {all.first + each.count, all.second + each.sum};
    return all;
  }
};

std::vector<Op> control_ops_of(SimNode& node) {
  std::vector<Op> ops;
  for (const LogId& log : node.store()->logs()) {
    if (log.track != kControlTrack) continue;
    const auto segments = node.store()->read(log, {1, kSeqMax}, kSeqMax).value();
    for (const StoredSegment& segment : segments) {
      const auto entries = decode_entries(parse_segment(segment.bytes).value()).value();
      for (const Entry& entry : entries) ops.insert(ops.end(), entry.ops.begin(), entry.ops.end());
    }
  }
  return ops;
}

class PaidLink : public testing::Test {
 protected:
  PaidLink() {
    options_.agents = 1;
    options_.light = true;
    options_.link = {.delay_min = 40ms, .delay_max = 40ms};
    options_.paid_link = LinkModel{};
    options_.pacing.billing_day = 16;  // nine hours after the start of the simulation
    options_.space_every = 10min;
    options_.origin.tracks.push_back(
        {.name = "alarms", .track = kAlarmTrack, .flush_readings = 1, .urgent = true});
    options_.origin.stream_tracks["alarm"] = "alarms";
  }
  void TearDown() override { EXPECT_THAT(cluster_->problems(), testing::IsEmpty()); }

  void start() {
    cluster_.emplace(options_);
    agent().options().clock.battery = true;
    cluster_->watch([this](std::size_t node, const replication::Output& output) {
      if (const auto* stored = std::get_if<replication::Replicated>(&output); stored && node == 0) {
        if (stored->log.track == kAlarmTrack) alarm_arrived_ = cluster_->now();
        if (stored->log.track == kSamplesTrack && stored->earliest > 0)
          latest_ = std::max(latest_, Duration(gateway().moment().utc - stored->earliest));
      }
      const auto* notice = std::get_if<replication::Notice>(&output);
      if (notice && notice->kind == replication::Notice::Kind::lost && !may_lose_)
        ADD_FAILURE() << notice->detail;
      if (also_) also_(node, output);
    });
    cluster_->run_for(20'500ms);  // readings fall between the checks of the disk
  }
  SimNode& agent() { return cluster_->node(options_.gateways); }
  SimNode& gateway() { return cluster_->gateway(); }
  LinkModel& link() { return *agent().options().link; }
  replication::NodeStatus status_at(SimNode& node) {
    node.step(replication::DeadlinePassed{});
    const auto all = node.replica().status(node.moment());
    return *std::ranges::find(all, agent().id(), &replication::NodeStatus::node);
  }
  std::uint64_t lag() {
    std::uint64_t entries = 0;
    for (const auto& log : status_at(gateway()).logs)
      entries += log.missing_entries + log.lost_entries;
    return entries;
  }

  // Takes a reading in each period, with the noise of a cheap sensor and of its timer.
  void measure(Duration period, Duration length) {
    const auto noise = [&](std::int64_t width) {
      return static_cast<std::int64_t>(random_.below(static_cast<std::uint64_t>(width)));
    };
    for (Duration passed{}; passed < length; passed += period) {
      const std::int64_t values[] = {1960 + noise(40) + noise(40), 490 + noise(10) + noise(10),
                                     900 + noise(100), 3912};
      const Duration jitter(noise(1000));
      cluster_->run_for(jitter);
      agent().sample(kAirSchema, values);
      taken_ = {taken_.first + 1, taken_.second + values[0]};
      cluster_->run_for(period - jitter);
    }
  }
  // Returns how long an alarm takes to the gateway's disk, or an hour if it does not arrive.
  Duration alarm() {
    const Instant raised = cluster_->now();
    alarm_arrived_.reset();
    const std::int64_t value[] = {1};
    agent().sample({"alarm", {{"on", FieldType::int64, ""}}}, value);
    cluster_->run_until([&] { return alarm_arrived_.has_value(); }, 2min);
    return alarm_arrived_ ? *alarm_arrived_ - raised : 1h;
  }
  void restart() {
    cluster_->run_for(6s);
    cluster_->crash_for(options_.gateways, 1500ms, SimNode::Death::power);
    cluster_->run_for(2s);
  }
  void deliver() {
    agent().step(replication::Flush{});
    agent().step(replication::SendNow{});
    cluster_->run_for(2min);
  }
  // Returns the bill of `run`, scaled to 31 days.
  std::uint64_t monthly(const char* name, const std::function<void()>& run) {
    const std::uint64_t before = link().billed;
    const Instant began = cluster_->now();
    run();
    const auto length = static_cast<std::uint64_t>((cluster_->now() - began) / 1min);
    const std::uint64_t bytes = (link().billed - before) * 31 * 24 * 60 / length;
    if (kWholeMonths) std::printf("%s: %.2f MB a month\n", name, static_cast<double>(bytes) / 1e6);
    return bytes;
  }

  ClusterOptions options_;
  std::optional<Cluster> cluster_;
  Cluster::Watch also_;
  bool may_lose_ = false;
  Random random_{1};
  std::pair<std::int64_t, std::int64_t> taken_;  // the count and the sum of the temperatures
  std::optional<Instant> alarm_arrived_;
  Duration latest_{};  // the longest way of a raw reading to the gateway's disk
};

// ---- without a schedule ----

TEST_F(PaidLink, ALoneReadingCostsLittleMoreThanPlainMqtt) {
  options_.paid_link = LinkModel{.tls = false, .keep_alive = 270s};
  start();
  for (const Duration period : {10s, 60s}) {
    measure(period, 10min);
    const std::uint64_t bytes = monthly("sent at once", [&] { measure(period, 3h); });
    EXPECT_LT(bytes / static_cast<std::uint64_t>(31 * 24h / period), 262 * 5 / 4);
  }
  EXPECT_LT(latest_, 6s);
  EXPECT_EQ(status_at(gateway()).state, PeerState::up);
  EXPECT_LT(status_at(gateway()).inputs.silent.at("air"), 2 * 60u);
  cluster_->run_for(5min);
  for (const auto& log : status_at(agent()).logs) EXPECT_EQ(log.unacked_entries, 0u);
  EXPECT_EQ(StoredAir(gateway()).totals(), taken_);
}

TEST_F(PaidLink, AProgramThatWaitsGetsItsAckAtOnce) {
  start();
  measure(10s, 1min);
  const auto unacked = [&] {
    std::uint64_t entries = 0;
    for (const auto& log : status_at(agent()).logs) entries += log.unacked_entries;
    return entries;
  };
  ASSERT_GT(unacked(), 0u);
  EXPECT_FALSE(agent().replica().awaits_ack());
  agent().step(replication::SendNow{});
  cluster_->run_for(1500ms);
  EXPECT_EQ(unacked(), 0u);
}

TEST_F(PaidLink, QuietPushesSurviveALossyBus) {
  for_seeds(3, [&](std::uint64_t seed) {
    options_.seed = seed;
    options_.gateways = 2;
    options_.link = {.loss = 0.15, .keeps_qos1 = true, .duplicate = 0.1, .delay_max = 300ms};
    options_.pacing.send_interval = seed % 2 == 0 ? 1min : 0min;
    taken_ = {};
    start();
    measure(10s, 30min);
    cluster_->run_for(30min);
    EXPECT_GT(cluster_->sent(2, "continuation"), 10u);
    EXPECT_EQ(StoredAir(cluster_->node(0)).totals(), taken_);
    EXPECT_EQ(StoredAir(cluster_->node(1)).totals(), taken_);
  });
}

// The backlog takes about five minutes on this link, and a message of it four seconds.
TEST_F(PaidLink, ASlowLinkCarriesItsBacklogOnce) {
  options_.link = {.delay_min = 300ms, .delay_max = 300ms};
  options_.paid_link = LinkModel{.keep_alive = 270s, .bytes_per_second = 4000, .loss = 0.05};
  start();
  link().down_until = cluster_->now() + 5h;
  measure(5s, 5h);
  EXPECT_TRUE(cluster_->run_until(
      [&] { return gateway().replica().stats().readings_received == 3600; }, 10min));
  EXPECT_LE(gateway().replica().stats().duplicates, 4u);
}

TEST_F(PaidLink, CatchUpKeepsToItsRate) {
  options_.pacing.catch_up_bytes_per_second = 200;
  start();
  link().down_until = cluster_->now() + 2h;
  measure(5s, 2h);
  const std::uint64_t before = link().billed;
  cluster_->run_for(10min);
  EXPECT_THAT(link().billed - before, testing::AllOf(testing::Gt(100'000), testing::Lt(210'000)));
  cluster_->run_for(30min);
  EXPECT_EQ(StoredAir(gateway()).totals(), taken_);
  EXPECT_LE(gateway().replica().stats().duplicates, 4u);
}

// ---- with a send interval ----

TEST_F(PaidLink, AReadingAMinuteSentHourlyTakesLessThanTwoMegabytes) {
  options_.pacing.send_interval = 1h;
  options_.paid_link->nat_timeout = 5min;
  start();
  const Duration length = kWholeMonths ? 31 * 24h : 48h;
  EXPECT_LT(monthly("hourly", [&] { measure(1min, length); }), 2'000'000u);
  EXPECT_LE(latest_, 1h + 2s);
  EXPECT_EQ(link().connections, 1u);
  measure(1min, 30min);
  EXPECT_EQ(lag(), 0u);
  EXPECT_EQ(status_at(gateway()).state, PeerState::up);
  EXPECT_LT(alarm(), 1s);
  deliver();
  EXPECT_EQ(StoredAir(gateway()).totals(), taken_);
}

// JSON gives doubles, which take three times the bytes of decimals. tests/system/link has such
// a round.
TEST_F(PaidLink, DoublesSentHourlyTakeLessThanTwoMegabytes) {
  options_.pacing.send_interval = 1h;
  start();
  StreamSchema schema = kAirSchema;
  for (Field& field : schema.fields) field = {field.name, FieldType::float64, ""};
  std::size_t round = 0;
  also_ = [&](std::size_t, const replication::Output& output) {
    const auto* send = std::get_if<replication::Send>(&output);
    if (send && send->message == "continuation") round = send->payload.size();
  };
  const auto between = [&](std::uint64_t low, std::uint64_t width, double scale) {
    return static_cast<double>(low + random_.below(width) + random_.below(width)) / scale;
  };
  const auto run = [&] {
    for (int minute = 0; minute < (kWholeMonths ? 31 : 2) * 1440; ++minute) {
      Sensors::Batch batch{{schema, Rows(4)}, {}};
      batch.append.rows.begin_row(agent().moment().utc +
                                  static_cast<UtcMicros>(random_.below(1000)));
      for (const double value :
           {between(1951, 50, 100), between(489, 12, 10), between(900, 50, 1), 3.912})
        batch.append.rows.add_real(value);
      ASSERT_TRUE(agent().append(std::move(batch)).ok());
      cluster_->run_for(1min);
    }
  };
  EXPECT_LT(monthly("hourly doubles", run), 2'000'000u);
  if (kWholeMonths) std::printf("a round: %d bytes\n", static_cast<int>(round + 135));
  also_ = {};
}

TEST_F(PaidLink, ADeviceThatDisconnectsIsAsleepWhileItKeepsItsSchedule) {
  options_.pacing = {.send_interval = 6h, .disconnect = true};
  options_.real_stores = true;  // which remember when a gateway last heard a node
  start();
  measure(1min, 25h);
  EXPECT_EQ(link().connections, 5u);
  if (kWholeMonths) std::printf("a connection: %d bytes\n", static_cast<int>(link().billed / 5));
  EXPECT_EQ(agent().replica().link_mode(), replication::LinkMode::closed);
  EXPECT_EQ(status_at(gateway()).state, PeerState::asleep);
  EXPECT_LT(alarm(), 5s);
  cluster_->run_for(1min);
  cluster_->crash_for(0, 1s);
  cluster_->run_for(1min);
  EXPECT_EQ(status_at(gateway()).state, PeerState::asleep);
  link().down_until = cluster_->now() + 10h;
  measure(1min, 9h);
  EXPECT_EQ(status_at(gateway()).state, PeerState::down);
  measure(1min, 3h);
  EXPECT_EQ(status_at(gateway()).state, PeerState::asleep);
  deliver();
  EXPECT_EQ(StoredAir(gateway()).totals(), taken_);
}

TEST_F(PaidLink, TwoGatewaysDoNotFetchOneBacklogTwice) {
  options_.gateways = 2;
  options_.pacing.send_interval = 10min;
  start();
  link().down_until = cluster_->now() + 12h;
  measure(10s, 12h);
  cluster_->run_for(30min);
  EXPECT_EQ(StoredAir(cluster_->node(0)).totals(), taken_);
  EXPECT_EQ(StoredAir(cluster_->node(1)).totals(), taken_);
  const auto& traffic = agent().replica().stats().traffic;
  EXPECT_LT(traffic.at({false, replication::Lane::bulk, "segments"}).bytes, 4320u * 14);
}

// ---- with a budget ----

TEST_F(PaidLink, AnIdleDeviceTakesLessThanHalfAMegabyte) {
  options_.pacing.budget_bytes = 5'000'000;
  start();
  EXPECT_LT(monthly("idle", [&] { cluster_->run_for(31 * 24h); }), 500'000u);
  EXPECT_EQ(status_at(gateway()).state, PeerState::up);
  EXPECT_EQ(agent().replica().link_trouble(), replication::LinkTrouble{});
}

TEST_F(PaidLink, AnAlarmLeavesAtOnceAfterANatHasForgottenTheConnection) {
  options_.pacing.budget_bytes = 5'000'000;
  options_.paid_link->nat_timeout = 5min;
  start();
  cluster_->run_for(30min);
  EXPECT_LT(alarm(), 5s);
  EXPECT_EQ(link().connections, 2u);
  EXPECT_LT(monthly("idle behind a NAT", [&] { cluster_->run_for(31 * 24h); }), 1'000'000u);
}

TEST_F(PaidLink, AnIdleDeviceReturnsSoonAfterARestartOfTheBroker) {
  options_.pacing.budget_bytes = 5'000'000;
  start();
  cluster_->run_for(2min);
  cluster_->stop_broker_for(1s);
  cluster_->run_for(2min);
  EXPECT_EQ(link().connections, 2u);
}

TEST_F(PaidLink, OneLateReadingDoesNotStretchThePeriods) {
  options_.pacing.budget_bytes = 500'000;
  start();
  measure(1s, 2h);
  deliver();
  const std::size_t before = StoredAir(gateway()).summaries.size();
  agent().jump_clock(-72h);
  measure(1s, 1s);
  agent().jump_clock(72h);
  measure(1s, 10s);
  deliver();
  const auto summaries = StoredAir(gateway()).summaries;
  ASSERT_GT(summaries.size(), before);
  for (const auto& summary : summaries) EXPECT_LE(summary.seconds, 3600);
}

TEST_F(PaidLink, ReadingsThatFitStayRawAndGoAsOftenAsTheBudgetAllows) {
  options_.pacing.budget_bytes = 5'000'000;
  options_.paid_link->nat_timeout = 5min;
  start();
  measure(1min, 9h);
  latest_ = {};
  const std::uint64_t bytes =
      monthly("a reading a minute on 5 MB", [&] { measure(1min, kWholeMonths ? 30 * 24h : 48h); });
  EXPECT_THAT(bytes, testing::AllOf(testing::Gt(3'000'000), testing::Lt(4'500'000)));
  EXPECT_LT(latest_, 20min);
  EXPECT_EQ(agent().replica().link_trouble(), replication::LinkTrouble{});
  const std::uint64_t forecast = status_at(gateway()).link->forecast_bytes;
  EXPECT_THAT(forecast, testing::AllOf(testing::Gt(3'000'000), testing::Lt(4'600'000)));
  deliver();
  EXPECT_EQ(std::ssize(StoredAir(gateway()).raw), taken_.first);
}

TEST_F(PaidLink, AReadingASecondStaysWithinFiveMegabytes) {
  options_.pacing.budget_bytes = 5'000'000;
  options_.paid_link->nat_timeout = 5min;
  options_.origin.storage_bytes_max = 3'000'000;
  start();
  measure(1s, 9h);
  const std::uint64_t bytes = monthly("a reading a second on 5 MB", [&] {
    for (int day = 0; day < (kWholeMonths ? 29 : 1); ++day) {
      link().down_until = cluster_->now() + (day % 7 == 3 ? 20h : 2h);
      measure(1s, 1h);
      restart();
      measure(1s, 22h);
      EXPECT_LT(alarm(), 5s) << day;
      measure(1s, 1h);
    }
  });
  // A single day may have the raw readings of twelve hours on top.
  EXPECT_LT(bytes, kWholeMonths ? 5'000'000u : 7'500'000u);
  deliver();
  const StoredAir there(gateway());
  EXPECT_EQ(there.totals(), taken_);
  EXPECT_TRUE(there.withheld.empty());
  EXPECT_EQ(lag(), 0u);
  const auto at_gateway = status_at(gateway());
  EXPECT_TRUE(std::ranges::any_of(at_gateway.logs, &replication::LogStatus::reduced_readings));
  std::int64_t periods = 0;
  for (const auto& summary : there.summaries) periods += summary.seconds;
  if (kWholeMonths)
    std::printf("mean period: %d s\n", static_cast<int>(periods / std::ssize(there.summaries)));
  EXPECT_LE(periods / std::ssize(there.summaries), 120);

  // Fetch the oldest hour that the device has, which its disk bound would delete next.
  const StoredAir here(agent());
  const Interval hour{here.withheld.begin()->first, here.withheld.begin()->first + 719};
  LinkOrder order;
  order.release[agent().replica().epoch()].insert(hour);
  const std::uint64_t before = link().billed;
  link().down_until = cluster_->now() + 1h;
  agent().step(order);
  restart();
  measure(1s, 2h);
  EXPECT_LT(link().billed - before, 70'000u);
  // The last day of the month has no room for all of it, so the rest waits for the next month.
  if (kWholeMonths) measure(1s, 30h);
  EXPECT_EQ(StoredAir(gateway()).withheld,
            decltype(here.withheld)(here.withheld.begin(), here.withheld.upper_bound(hour.last)));
  EXPECT_EQ(lag(), 0u);
}

TEST_F(PaidLink, EachWithheldReadingHasOneSummaryWheneverThePowerFails) {
  for_seeds(2, [&](std::uint64_t seed) {
    options_.seed = seed;
    options_.real_stores = true;
    options_.pacing.budget_bytes = 1'000'000;
    options_.origin.tracks[0].flush_interval = 30s;
    also_ = [&](std::size_t node, const replication::Output& output) {
      const auto* write = std::get_if<replication::Write>(&output);
      const auto is_summary = [](const auto& each) {
        return each.info.log.track == kSummariesTrack;
      };
      if (node == 1 && write && std::ranges::any_of(write->segments, is_summary) &&
          random_.below(2) == 0)
        cluster_->after(Duration(random_.below(3000)),
                        [&] { cluster_->crash_for(1, 1ms, SimNode::Death::power); });
    };
    start();
    for (int round = 0; round < 10; ++round) {
      measure(1s, 20min);
      agent().step(replication::SendNow{});
      cluster_->run_for(20s);
    }
    also_ = {};
    deliver();
    const StoredAir here(agent());
    std::int64_t readings = 0;
    for (const auto& summary : StoredAir(gateway()).summaries) {
      std::vector<std::int64_t> values;
      for (auto seq = summary.first; seq <= summary.last; ++seq) {
        for (const auto& [time, value] : here.withheld.at(static_cast<Seq>(seq))) {
          if (time >= summary.time && time < summary.time + summary.seconds * 1'000'000)
            values.push_back(value);
        }
      }
      ASSERT_EQ(summary.count, std::ssize(values));
      EXPECT_EQ(summary.min, std::ranges::min(values));
      EXPECT_EQ(summary.max, std::ranges::max(values));
      EXPECT_EQ(summary.sum, std::accumulate(values.begin(), values.end(), std::int64_t{0}));
      readings += summary.readings;
    }
    EXPECT_GT(readings, 5000);
    for (const auto& [seq, entry] : here.withheld) readings -= std::ssize(entry);
    EXPECT_EQ(readings, 0);
  });
}

TEST_F(PaidLink, APowerCutOnAFullDiskDoesNotLoseWithheldReadingsInSilence) {
  options_.pacing.budget_bytes = 500'000;
  may_lose_ = true;
  bool deleted = false;
  also_ = [&](std::size_t node, const replication::Output& output) {
    const auto* write = std::get_if<replication::Write>(&output);
    if (node != 1 || write == nullptr) return;
    const bool summarises = std::ranges::any_of(
        write->segments, [](const auto& each) { return each.info.log.track == kSummariesTrack; });
    agent().options().disk.write_fails = summarises ? 1 : 0;
    for (const auto& each : write->releases)
      deleted |= !summarises && each.log.track == kWithheldTrack;
  };
  start();
  for (int i = 0; i < 10'000 && !agent().replica().link_trouble().withholds; ++i) measure(1s, 1s);
  measure(1s, 1min);
  deliver();
  ASSERT_TRUE(cluster_->run_until([&] { return deleted; }, 1h));
  cluster_->run_for(1s);
  cluster_->crash(1);
  also_ = {};
  agent().options().disk.write_fails = 0;
  cluster_->start(1);
  for (int round = 0; round < 3; ++round) deliver();
  EXPECT_EQ(StoredAir(gateway()).marks, 1);
}

TEST_F(PaidLink, AFreeLinkGetsEverythingAndCostsNothing) {
  options_.pacing.budget_bytes = 500'000;
  start();
  measure(1s, 3h);
  ASSERT_TRUE(agent().replica().link_trouble().withholds);
  const std::uint64_t used = status_at(agent()).link->used_bytes;
  agent().step(LinkOrder{.free_for = 1h});
  restart();
  measure(1s, 10min);
  cluster_->run_for(10s);
  const StoredAir here(agent()), there(gateway());
  EXPECT_EQ(there.withheld, here.withheld);
  EXPECT_EQ(there.raw, here.raw);
  EXPECT_LE(status_at(agent()).link->used_bytes, used + 4000);
  measure(1s, 3h);
  EXPECT_TRUE(agent().replica().link_trouble().withholds);
}

TEST_F(PaidLink, TheEndOfAFreeLinkStopsTheDelivery) {
  options_.pacing.budget_bytes = 500'000;
  options_.paid_link->bytes_per_second = 50;
  options_.receiver.chunk_bytes = 1000;
  start();
  measure(1s, 8h);
  agent().step(LinkOrder{.free_for = 5min});
  cluster_->run_for(3h);
  const std::size_t arrived = StoredAir(gateway()).withheld.size();
  EXPECT_GT(arrived, 0u);
  EXPECT_LT(arrived, StoredAir(agent()).withheld.size() / 2);
}

TEST_F(PaidLink, ARestoredDeviceSummarisesWhatItWithheldInItsFormerEpoch) {
  options_.pacing.budget_bytes = 500'000;
  start();
  measure(1s, 1min);
  cluster_->crash(1);
  const std::any backup = agent().backup();
  cluster_->start(1);
  measure(1s, 1min);
  deliver();
  cluster_->restore(1, backup);
  link().down_until = cluster_->now() + 1h;
  cluster_->start(1);
  measure(1s, 3h);
  deliver();
  deliver();
  EXPECT_GT(agent().replica().stats().epochs_begun, 0u);
  EXPECT_EQ(StoredAir(gateway()).marks, 0);
  std::map<Seq, std::size_t> lineages;  // the number of clocks, by the first moved entry
  for (const Op& op : control_ops_of(gateway())) {
    const auto clocks = moved_clocks_in(op);
    if (clocks && lineage_in(op).value().track == kWithheldTrack)
      lineages[lineage_in(op).value().first] = clocks->size();
  }
  std::size_t moved = 0;
  for (const auto& each : lineages) moved += each.second;
  EXPECT_GT(moved, 0u);
  EXPECT_LE(lineages.size(), 1 + moved / 50);
  // The first crash may have lost the readings of five seconds.
  EXPECT_THAT(taken_.first - StoredAir(gateway()).totals().first,
              testing::AllOf(testing::Ge(0), testing::Le(5)));
}

TEST_F(PaidLink, TwoImagesOfACardDoNotSummariseAReadingTwiceInSilence) {
  options_.pacing.budget_bytes = 500'000;
  start();
  measure(1s, 3h);
  cluster_->crash(1);
  const std::any backup = agent().backup();
  cluster_->start(1);
  deliver();
  cluster_->restore(1, backup);
  cluster_->start(1);
  for (int round = 0; round < 3; ++round) deliver();
  const auto defines_marks = [](const Op& op) {
    const auto* define = std::get_if<Define>(&op);
    return define != nullptr && define->schema.name == "@repeats";
  };
  const bool marked = std::ranges::any_of(control_ops_of(gateway()), defines_marks);
  EXPECT_TRUE(marked || StoredAir(gateway()).totals().first <= taken_.first);
}

TEST_F(PaidLink, TwoImagesOfACardDoNotWithholdUnderTheSameNumbersInSilence) {
  options_.pacing.budget_bytes = 500'000;
  start();
  measure(1s, 1min);
  cluster_->crash(1);
  const std::any backup = agent().backup();
  cluster_->start(1);
  measure(1s, 3h);
  deliver();
  cluster_->restore(1, backup);
  link().down_until = cluster_->now() + 30h;
  cluster_->start(1);
  measure(1s, 3h);
  cluster_->run_for(28h);
  for (int round = 0; round < 3; ++round) deliver();
  EXPECT_GT(StoredAir(gateway()).marks, 0);
}

TEST_F(PaidLink, NothingTakesItBeyondItsBudget) {
  for_seeds(6, [&](std::uint64_t seed) {
    options_.seed = seed;
    options_.pacing = {.budget_bytes = 600'000, .billing_day = 14, .disconnect = seed % 2 == 0};
    start();
    std::set<Funds> seen;
    // The link breaks, the agent crashes, its clock jumps, and alarms come, in a random mix.
    for (int hour = 0; hour < 300; ++hour) {
      if (random_.below(3) == 0) cluster_->bus().break_link(agent().client_id());
      if (random_.below(12) == 0) restart();
      if (random_.below(2) == 0) (void)alarm();
      agent().jump_clock(hour % 2 == 0 ? -1h : 1h);
      measure(10min, 1h);
      seen.insert(agent().replica().link_trouble().funds);
    }
    EXPECT_LE(link().billed, 600'000u);
    EXPECT_THAT(seen, testing::IsSupersetOf({Funds::low, Funds::empty}));
    EXPECT_EQ(alarm(), 1h);
    agent().step(LinkOrder{.extra_bytes = 200'000});
    cluster_->run_for(1min);
    EXPECT_LT(alarm(), 5s);
  });
}

TEST_F(PaidLink, ALinkThatBreaksAllTheTimeLeavesTheReserveForAlarms) {
  options_.pacing.budget_bytes = 5'000'000;
  start();
  const std::uint64_t bytes = monthly("breaking every five minutes", [&] {
    for (int i = 0; i < (kWholeMonths ? 30 : 4) * 288; ++i) {
      cluster_->bus().break_link(agent().client_id());
      measure(5min, 5min);
    }
  });
  // Over a few days, the first quick reconnects weigh more than in a month.
  EXPECT_LT(bytes, kWholeMonths ? 4'500'000u : 4'700'000u);
  EXPECT_LT(alarm(), 5s);
  deliver();
  EXPECT_EQ(StoredAir(gateway()).totals(), taken_);
}

// The agent also repeats its Hello, but only after a random delay of up to two seconds.
TEST_F(PaidLink, ABusyAgentReportsItsHeadsToARestartedGateway) {
  options_.origin.tracks.front().flush_readings = 1;
  start();
  for (int restart = 0; restart < 8; ++restart) {
    cluster_->run_for(5s);
    cluster_->crash(Cluster::kGateway);
    cluster_->run_for(5s);
    cluster_->start(Cluster::kGateway);
    measure(50ms, 600ms);
    EXPECT_TRUE(status_at(gateway()).live) << restart;
  }
}

// A gateway calls an answer complete if the agent has reported its heads and no entry is missing.
TEST_F(PaidLink, AReturningAgentSeemsCompleteOnlyWithAllItsReadings) {
  const auto entries_at = [&](SimNode& node) {
    std::uint64_t entries = 0;
    for (const auto& log : status_at(node).logs)
      entries += is_kept_whole(log.log.track) ? 0 : log.held_entries;
    return entries;
  };
  const auto seems_complete = [&] {
    const auto all = gateway().replica().status(gateway().moment());
    const auto its = std::ranges::find(all, agent().id(), &replication::NodeStatus::node);
    return its != all.end() && its->state == PeerState::up && its->live && lag() == 0;
  };
  const std::int64_t on[] = {1};
  start();
  for (const bool agent_restarts : {false, true, false}) {
    cluster_->crash(Cluster::kGateway);
    agent().sample({"alarm", {{"on", FieldType::int64, ""}}}, on);
    measure(1min, 3min);
    const std::uint64_t written = entries_at(agent());
    if (agent_restarts) cluster_->crash_for(cluster_->first_agent(), 2s);
    cluster_->start(Cluster::kGateway);
    for (Duration waited{}; !seems_complete() && waited < 8s; waited += 500us)
      cluster_->run_for(500us);
    EXPECT_TRUE(seems_complete()) << agent_restarts;
    EXPECT_EQ(entries_at(gateway()), written) << agent_restarts;
    cluster_->run_for(1min);
  }
}

}  // namespace
}  // namespace dunlin::simulation
