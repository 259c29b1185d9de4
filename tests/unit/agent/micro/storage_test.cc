#include "tests/unit/agent/micro/rig.h"

namespace dunlin::test {
namespace {

class MicroStorage : public testing::Test, public MicroRig {
 protected:
  void SetUp() override { ASSERT_EQ(boot(), DUNLIN_MICRO_OK); }
};

TEST_F(MicroStorage, AFullRingDeclaresExactlyItsOldestReadings) {
  append_many(3000);
  EXPECT_EQ(status().pending, 3000U);
  const Outcome outcome = audit();
  EXPECT_GT(outcome.arrived, 700U);
  EXPECT_EQ(outcome.untimed, 0U);
  EXPECT_EQ(status().lost, outcome.lost);
  EXPECT_EQ(gateway.logs[gateway.epochs.at(0)].entries.begin()->first, outcome.lost + 1);
}

TEST_F(MicroStorage, RestartsWithoutReadingsDoNotWrite) {
  append_many(10);
  boot();
  const Bytes image = flash.bytes;
  for (int i = 0; i < 10; ++i) ASSERT_EQ(i % 2 == 0 ? boot() : wake(), DUNLIN_MICRO_OK);
  EXPECT_TRUE(flash.bytes == image);
  EXPECT_EQ(audit().estimated, 10U);
}

TEST_F(MicroStorage, DaysWithoutAGatewayShareTheNightsEvenly) {
  constexpr uint64_t kHourMs = 3'600'000;
  append_many(1);
  deliver();
  for (const uint64_t hours : {3U, 9U, 6U, 1U}) {
    pass(14 * kHourMs);
    ASSERT_EQ(boot(), DUNLIN_MICRO_OK);
    for (uint64_t hour = 0; hour < hours; ++hour) {
      pass(kHourMs);
      append_many(1);
    }
  }
  const Outcome outcome = audit();
  EXPECT_EQ(outcome.untimed, 0U);
  EXPECT_EQ(outcome.estimated, 18U);
  EXPECT_LT(outcome.error_max_ms, 60'000);
}

TEST_F(MicroStorage, HundredsOfBootsLossesAndSchemasFitAndWearTheFlashEvenly) {
  for (uint64_t round = 0; round < 200 && !HasFailure(); ++round) {
    install_firmware(round);
    ASSERT_EQ(boot(), DUNLIN_MICRO_OK);
    append_many(2);
    const uint32_t victim = last_programmed;
    append_many(1);
    flash.bytes[victim] ^= 1;
    excuse(victim, 1);
    excuse(last_programmed, 1);
    deliver();
  }
  const Outcome outcome = audit();
  EXPECT_GE(outcome.arrived, 200U);
  EXPECT_GE(outcome.lost, 200U);
  EXPECT_EQ(status().lost, outcome.lost);
  EXPECT_EQ(gateway.epochs.size(), 1U);
  const auto [least, most] = std::minmax_element(flash.erases.begin(), flash.erases.end());
  std::printf("each sector was erased %u to %u times\n", *least, *most);
  EXPECT_GT(*least, 10U);
  EXPECT_LE(*most, *least + 1);
}

TEST(MicroCatalog, RefusesNewStreamsWhenFullUntilAGatewayAnswers) {
  MicroRig rig({262144, 4096, 1});
  dunlin_micro_result result = DUNLIN_MICRO_OK;
  for (uint64_t version = 0; version < 100 && result == DUNLIN_MICRO_OK; ++version) {
    rig.install_firmware(version);
    rig.boot();
    result = rig.append();
  }
  EXPECT_EQ(result, DUNLIN_MICRO_CATALOG_FULL);
  rig.deliver();
  EXPECT_EQ(rig.gateway.report.inputs.value().refused, 1U);
  rig.append_many(1);
  EXPECT_EQ(rig.audit().lost, 0U);
}

// Each start leaves a reading and its TimeAnchor.
void start_often(MicroRig& rig, int starts) {
  while (starts-- > 0) {
    rig.boot();
    rig.append_many(1);
    ASSERT_EQ(rig.set_time(), DUNLIN_MICRO_OK);
  }
}

const ModelGateway::Log& control_log(MicroRig& rig) {
  return rig.gateway.logs[rig.gateway.epochs.back().control()];
}

void blank_gateway(MicroRig& rig) {
  for (auto& [id, log] : rig.gateway.logs) log = {};
}

TEST(MicroAnchors, OnlyTheNewestReadingOvertakesThousands) {
  MicroRig rig({4 << 20, 4096, 1});
  start_often(rig, 2000);
  rig.append(1);  // its Define follows all anchors
  const uint64_t start_ms = rig.clock_ms;
  rig.connect();
  rig.talk(20);
  EXPECT_EQ(rig.gateway.arrivals.at(0).first, 2001U);
  rig.flash.bytes_read = 0;
  EXPECT_TRUE(rig.talk(2400));
  EXPECT_LT(rig.clock_ms - start_ms, 10'000U);
  EXPECT_LT(rig.flash.bytes_read, 2000U * 8192);
  EXPECT_EQ(rig.audit().arrived, 2001U);
}

TEST(MicroAnchors, DroppedOnesAreDeclaredAndTheOthersDateTheirReadings) {
  MicroRig rig;
  start_often(rig, 100);
  const MicroRig::Outcome outcome = rig.audit();
  EXPECT_GT(outcome.arrived, 15U);
  EXPECT_EQ(rig.status().lost, outcome.lost);
  EXPECT_GT(control_log(rig).declared_at.size(), 50U);
  EXPECT_EQ(control_log(rig).known.intervals().size(), 1U);
}

TEST(MicroAnchors, TheyRefillARestoredGatewayOverALossyLink) {
  MicroRig rig({262144, 4096, 1});
  for (int round = 0; round < 6; ++round) {
    start_often(rig, 10);
    rig.deliver();
  }
  blank_gateway(rig);
  rig.link_loss_percent = 20;
  EXPECT_EQ(rig.audit().arrived, 60U);
}

TEST(MicroAnchors, OneDamagedRecordLosesNone) {
  for (uint32_t back = 0; back < 350; back += 25) {
    MicroRig rig;
    start_often(rig, 1);
    rig.flash.bytes[rig.last_programmed - back] ^= 1;
    rig.excuse(0, 1);
    start_often(rig, 1);
    EXPECT_EQ(rig.audit().untimed, 0U);
  }
}

TEST(MicroImage, AnOldOneIsNoticedByAnEntryOfTrack0ThatTheRingHasDropped) {
  MicroRig rig;
  rig.boot();
  const Bytes image = rig.flash.bytes;
  start_often(rig, 1);
  rig.deliver();
  rig.gateway.logs[rig.gateway.epochs.at(0)] = {};
  rig.flash.bytes = image;
  start_often(rig, 50);
  rig.deliver();
  EXPECT_EQ(rig.gateway.epochs.size(), 2U);
}

TEST(MicroCatalog, ReadingsWithoutADefineHoldNoOthersBack) {
  MicroRig rig({1 << 20, 4096, 1});
  dunlin_micro_field fields[] = {{"n", DUNLIN_MICRO_INTEGER}, {"n", DUNLIN_MICRO_INTEGER}};
  const dunlin_micro_stream streams[] = {{"steady", fields, 1}, {"changing", fields + 1, 1}};
  const dunlin_micro_value value = dunlin_micro_integer(1);
  rig.config.streams = streams;
  for (int version = 0; version < 40; ++version) {
    fields[1].unit = version % 2 == 0 ? "m" : "s";
    rig.boot();
    for (const size_t stream : {1U, 0U})
      ASSERT_EQ(dunlin_micro_append(rig.agent(), stream, &value, 1), DUNLIN_MICRO_OK);
    rig.deliver();
  }
  blank_gateway(rig);
  rig.deliver();
  std::map<std::string, int> counts;
  for (const auto& [seq, entry] : rig.gateway.logs[rig.gateway.epochs.at(0)].entries) {
    const Entry& define = control_log(rig).entries.at(std::get<Samples>(entry.ops[0]).stream);
    counts[std::get<Define>(define.ops[0]).schema.name] += 1;
  }
  EXPECT_EQ(counts["steady"], 40);
  EXPECT_GT(counts["changing"], 20);
  EXPECT_LT(counts["changing"], 40);
  EXPECT_EQ(rig.status().lost, 0U);
}

TEST(MicroDamage, AFlippedBitCostsAtMostItsPage) {
  for (uint64_t seed = 0; seed < 60 && !HasFailure(); ++seed) {
    SCOPED_TRACE(seed);
    MicroRig rig({32768, 4096, 1U << seed % 6}, seed);
    rig.boot();
    rig.append_many(150);
    auto address = static_cast<uint32_t>(rig.random.below(rig.last_programmed));
    if (seed % 2 == 0)
      address =
          address % (seed % 4 == 0 ? 16 : 400) + MicroRig::kPage;  // header, checkpoint or catalog
    rig.append_many(1);  // damage to the last record looks like a power cut
    rig.flash.bytes[address] ^= static_cast<uint8_t>(1U << rig.random.below(8));
    if (seed % 4 != 0) rig.excuse(address, 1);
    ASSERT_EQ(rig.wake(), DUNLIN_MICRO_OK);
    rig.append_many(5);
    rig.audit();
  }
}

TEST(MicroDamage, ADestroyedSectorCostsOnlyItsReadings) {
  for (uint32_t age = 1; age < 8; ++age) {
    SCOPED_TRACE(age);
    MicroRig rig({32768, 4096, 32}, age);
    rig.boot();
    rig.append_many(800);
    const uint32_t address = (rig.last_programmed / 4096 + 8 - age) % 8 * 4096;
    std::fill_n(&rig.flash.bytes[address], 4096, static_cast<uint8_t>(age % 2 == 0 ? 0 : 0xff));
    rig.excuse(address, 4096);
    ASSERT_EQ(rig.boot(), DUNLIN_MICRO_OK);
    rig.append_many(5);
    rig.audit();
  }
}

TEST_F(MicroStorage, ASentReadingKeepsItsNumberWhenItsRecordDecays) {
  deliver();
  append_many(1);
  const uint32_t victim = last_programmed;
  pass(1000);
  while (send() == 0) continue;
  ASSERT_EQ(gateway.arrivals.size(), 1U);
  flash.bytes[victim] ^= 1;
  boot();
  append_many(1);
  EXPECT_EQ(audit().arrived, 2U);
}

TEST_F(MicroStorage, AWeakBitBehindTheLastRecordCostsNothing) {
  append_many(1);
  boot();
  size_t end = flash.bytes.size();
  while (flash.bytes[end - 1] == 0xff) --end;
  boot();
  wake();
  set_time();
  append_many(1);
  flash.bytes[end] &= 0x6f;
  wake();
  EXPECT_EQ(status().utc_ms, gateway.utc_ms);
  append_many(1);
  EXPECT_EQ(audit().arrived, 3U);
}

TEST_F(MicroStorage, WornSectorsAreLeftOut) {
  for (int round = 0; round < 12; ++round) {
    if (round == 4) flash.worn_sectors = {0, 4, 5};
    flash.wear_is_reported = round < 8;
    append_many(250);
    ASSERT_EQ(wake(), DUNLIN_MICRO_OK);
    deliver();
  }
  EXPECT_EQ(audit().arrived, 3000U);
}

TEST_F(MicroStorage, AFailedFlashIsReportedAndTriedAgain) {
  append_many(10);
  flash.worn_sectors = {0, 1, 2, 3, 4, 5, 6, 7};
  EXPECT_EQ(append(), DUNLIN_MICRO_FLASH_FAILED);
  connect();
  EXPECT_FALSE(talk(10));
  EXPECT_EQ(gateway.report.inputs.value().problems.at(0).code, "storage_failed");
  flash.worn_sectors.clear();
  append_many(1);
  EXPECT_EQ(audit().arrived, 11U);
  EXPECT_TRUE(gateway.report.inputs.value().problems.empty());
}

TEST_F(MicroStorage, FailingWritesDoNotEatTheRing) {
  append_many(50);
  flash.program_bytes_max = 16;  // only headers succeed
  for (int i = 0; i < 40; ++i) boot();
  flash.program_bytes_max = 64;
  ASSERT_EQ(boot(), DUNLIN_MICRO_OK);
  for (int i = 0; i < 5; ++i) {
    append_many(10);
    ASSERT_EQ(wake(), DUNLIN_MICRO_OK);
  }
  EXPECT_EQ(audit().arrived, 100U);
}

TEST_F(MicroStorage, BrownoutsDoNotEatTheRing) {
  append_many(50);
  for (uint64_t i = 0; i < 1500; ++i) {
    flash.cut_after(i % 3);
    boot();
    flash.power_up();
  }
  ASSERT_EQ(boot(), DUNLIN_MICRO_OK);
  const Outcome outcome = audit();
  EXPECT_EQ(outcome.arrived + outcome.lost, 50U);
}

TEST(MicroWear, ALargeRingPassesManyWornSectorsInARow) {
  MicroRig rig({.size = 1 << 20});
  rig.flash.worn_sectors = {1, 2, 3, 4, 5, 6, 7, 8};
  rig.boot();
  rig.append_many(300);
  EXPECT_EQ(rig.audit().arrived, 300U);
}

TEST_F(MicroStorage, AnUnwritableFlashIsReportedWhileConnectedAndAfterABoot) {
  deliver();
  append_many(10);
  flash.program_bytes_max = 0;
  for (const bool boots : {false, true}) {
    if (boots) {
      EXPECT_EQ(boot(), DUNLIN_MICRO_FLASH_FAILED);
      connect();
    }
    gateway.report = {};
    EXPECT_FALSE(talk(20));
    EXPECT_EQ(status().error, DUNLIN_MICRO_FLASH_FAILED);
    ASSERT_EQ(gateway.report.inputs.value().problems.size(), 1U);
    EXPECT_EQ(gateway.report.inputs->problems[0].code, "storage_failed");
  }
  flash.program_bytes_max = 64;
  EXPECT_TRUE(talk(100));
  EXPECT_TRUE(gateway.report.inputs.value().problems.empty());
  EXPECT_EQ(audit().arrived, 10U);
}

TEST_F(MicroStorage, AFailedSetTimeLeavesTheTimeToTheGateway) {
  append_many(3);
  flash.program_bytes_max = 0;
  EXPECT_EQ(set_time(), DUNLIN_MICRO_FLASH_FAILED);
  flash.program_bytes_max = 64;
  append_many(3);
  EXPECT_EQ(audit().untimed, 0U);
}

TEST_F(MicroStorage, ABrokerWithoutGatewaysCostsLittleFlash) {
  config.send_interval_s = 1;
  ASSERT_EQ(wake(), DUNLIN_MICRO_OK);
  deliver();
  link_loss_percent = 100;
  for (int i = 0; i < 300; ++i) {
    append_many(1);
    while (send() == 0) continue;
  }
  link_loss_percent = 0;
  EXPECT_EQ(audit().arrived, 300U);
}

TEST_F(MicroStorage, AFailedReadLosesNothing) {
  for (uint64_t round = 0; round < 600 && !HasFailure(); ++round) {
    flash.reads_until_failure = random.below(round % 3 == 0 ? 400 : round % 3 == 1 ? 10 : 100);
    if (round % 30 == 0) install_firmware(round);
    if (round % 3 == 0) round % 2 == 0 ? boot() : wake();
    for (int i = 0; i < 3; ++i) append();
    if (round % 3 == 2) deliver();
  }
  EXPECT_EQ(audit().lost, 0U);
  EXPECT_EQ(gateway.epochs.size(), 1U);
}

TEST(MicroImage, AnOldOneBeginsANewEpochAndNeverForks) {
  for (const uint64_t later : {0U, 5U, 20U, 50U, 2000U}) {
    SCOPED_TRACE(later);
    MicroRig rig;
    rig.boot();
    rig.append_many(10);
    rig.deliver();
    const Bytes image = rig.flash.bytes;
    rig.append_many(20);
    rig.deliver();
    rig.flash.bytes = image;
    rig.boot();
    rig.append_many(later);
    rig.excuse(0, rig.port.flash_size);
    rig.deliver();
    rig.append_many(7);
    EXPECT_EQ(rig.audit().arrived, 37U);
    EXPECT_EQ(rig.gateway.epochs.size(), 2U);
  }
}

TEST_F(MicroStorage, AnErasedFlashBeginsANewEpoch) {
  append_many(10);
  deliver();
  flash.bytes.assign(flash.bytes.size(), 0xff);
  boot();
  append_many(20);
  EXPECT_EQ(audit().arrived, 30U);
  EXPECT_EQ(gateway.epochs.size(), 2U);
}

TEST(MicroImage, AnotherKeyDeclaresTheUndeliveredReadingsDespiteAPowerCut) {
  for (uint64_t operations = 0; operations < 16; ++operations) {
    MicroRig rig({}, operations);
    rig.boot();
    rig.append_many(10);
    rig.deliver();
    rig.append_many(4);
    rig.excuse(0, rig.port.flash_size);
    rig.identity.public_key.back() ^= 1;
    rig.install_credentials();
    rig.flash.cut_after(operations);
    rig.boot();
    rig.flash.power_up();
    rig.boot();
    rig.append_many(3);
    EXPECT_EQ(rig.audit().lost, 4U);
  }
}

TEST(MicroImage, AnotherLayoutStaysUntouched) {
  MicroRig rig({65536, 4096, 4});
  rig.boot();
  rig.append_many(10);
  const Bytes image = rig.flash.bytes;
  for (uint32_t* const size : {&rig.port.flash_size, &rig.port.program_size}) {
    *size /= 2;
    EXPECT_EQ(rig.boot(), DUNLIN_MICRO_OTHER_LAYOUT);
    EXPECT_EQ(rig.append(), DUNLIN_MICRO_OTHER_LAYOUT);
    *size *= 2;
  }
  EXPECT_TRUE(rig.flash.bytes == image);
  rig.boot();
  EXPECT_EQ(rig.audit().arrived, 10U);
}

// Returns for how many days a flash keeps four numbers a minute.
double days_in(uint32_t size, uint32_t program_size, dunlin_micro_type type, bool sleeps) {
  const uint8_t decimals = type == DUNLIN_MICRO_DECIMAL ? 2 : 0;
  const dunlin_micro_field fields[] = {{"temperature", type, decimals, "Cel"},
                                       {"humidity", type, decimals, "%"},
                                       {"pressure", type, decimals, "hPa"},
                                       {"battery", type, decimals, "V"}};
  const dunlin_micro_value values[] = {dunlin_micro_number(21.53), dunlin_micro_number(61.27),
                                       dunlin_micro_number(1013.26), dunlin_micro_number(3.71)};
  const dunlin_micro_stream stream{"air", fields, 4};
  Board board({size, 4096, program_size}, 1);
  board.config = {&board.port, &board.credentials, &stream, 1, 600, 0, sleeps, sleeps};
  board.open();
  dunlin_micro_set_time(board.agent(), 1'760'000'000'000);
  while (board.flash.erases[0] < 2) {
    board.clock_ms += 60'000;
    if (sleeps) board.open();
    if (dunlin_micro_append(board.agent(), 0, values, 4) != DUNLIN_MICRO_OK) return 0;
  }
  return static_cast<double>(board.clock_ms) / 86'400'000 * (size - 4096) /
         size;  // one sector is erased
}

TEST(MicroCapacity, AMegabyteKeepsTwoWeeksOfFourNumbersAMinute) {
  for (const uint32_t program_size : {1U, 4U, 8U, 16U, 32U}) {
    const double decimals = days_in(1 << 20, program_size, DUNLIN_MICRO_DECIMAL, false);
    const double doubles = days_in(1 << 20, program_size, DUNLIN_MICRO_REAL, false);
    std::printf("program size %2u: %.1f days of decimals, %.1f of doubles\n", program_size,
                decimals, doubles);
    EXPECT_GE(decimals, 14);
    EXPECT_GE(doubles, program_size == 1 ? 14 : 10);
  }
}

TEST(MicroCapacity, AColdStartTakesAboutAKilobyte) {
  for (const bool time_first : {true, false}) {
    MicroRig rig({1 << 20, 4096, 1});
    for (int start = 0; start < 200; ++start) {
      rig.boot();
      if (time_first) rig.set_time();
      rig.append_many(1);
      rig.set_time();
    }
    std::printf("a cold start with one reading: %u bytes\n", rig.last_programmed / 200);
    EXPECT_EQ(rig.flash.erases.back(), 0U);
    EXPECT_LT(rig.last_programmed / 200, time_first ? 700U : 1100U);
  }
}

TEST(MicroCapacity, DeepSleepTakesNoFlash) {
  EXPECT_EQ(days_in(32768, 1, DUNLIN_MICRO_DECIMAL, true),
            days_in(32768, 1, DUNLIN_MICRO_DECIMAL, false));
  EXPECT_EQ(days_in(32768, 16, DUNLIN_MICRO_REAL, true),
            days_in(32768, 16, DUNLIN_MICRO_REAL, false));
}

}  // namespace
}  // namespace dunlin::test
