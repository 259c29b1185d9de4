// Cuts the power at random bytes of programs and erases. DUNLIN_MICRO_CUTS sets the number of cuts,
// and DUNLIN_MICRO_SEED the first seed. Each seed is the life of one device.
//
// check: long DUNLIN_MICRO_CUTS=100000
#include "tests/unit/agent/micro/rig.h"

namespace dunlin::test {
namespace {

constexpr NorFlash::Geometry kGeometries[] = {
    {32768, 4096, 1}, {32768, 256, 4},     {65536, 2048, 8},   {65536, 8192, 16},
    {45056, 1024, 2}, {131072, 16384, 32}, {524288, 65536, 32}};

uint64_t number_from(const char* variable, uint64_t otherwise) {
  const char* const text = std::getenv(variable);
  return text == nullptr ? otherwise : std::stoull(text);
}

class Life : public MicroRig {
 public:
  static constexpr uint64_t kCuts = 200;

  explicit Life(uint64_t seed)
      : MicroRig(kGeometries[seed % std::size(kGeometries)], seed), has_outages(seed % 2 == 0) {
    flash.weak_bits = seed % 3 != 0;
    flash.ecc = !flash.weak_bits && port.program_size >= 8;
    link_loss_percent = random.below(3) * 10;
    config.send_interval_s = random.below(2) == 0 ? 0 : 60;
    if (random.below(2) == 0) port.random(port.context, flash.bytes.data(), flash.bytes.size());
  }

  void run() {
    for (uint64_t cut = 0; cut < kCuts && !testing::Test::HasFailure(); ++cut) {
      online_ = !has_outages || cut % 100 > 70;
      if (random.below(has_calendar_ ? 100 : 20) == 0) install_firmware(random.below(9));
      power_up_until_cut();
      expect_stored(boot());
      if (has_calendar_ && flash.powered()) expect_stored(set_time());
      for (int steps = 0; flash.powered() && steps < 5000; ++steps) act();
      ASSERT_FALSE(flash.powered()) << "the agent has stopped writing";
      if (!online_ || cut % 8 != 0) continue;
      flash.power_up();
      expect_stored(boot());
      deliver();
    }
    flash.power_up();
    expect_stored(boot());
  }

  const bool has_outages;  // they are long enough to overflow the smaller rings

 private:
  // Half of the cuts come so soon that they hit the recovery from the previous one.
  void power_up_until_cut() {
    flash.power_up();
    const bool in_erase = random.below(16) == 0;
    if (in_erase) flash.cut_in_next_erase();
    flash.cut_after(random.below(in_erase ? 400 : random.below(2) == 0 ? 6 : 80));
  }

  void expect_stored(dunlin_micro_result result) {
    if (!flash.powered()) return;
    if (has_outages && result == DUNLIN_MICRO_CATALOG_FULL) return deliver();
    EXPECT_EQ(result, DUNLIN_MICRO_OK) << flash.violation;
  }

  void act() {
    const uint64_t choice = random.below(40);
    if (choice == 0) {
      expect_stored(set_time());
    } else if (choice < 3) {
      pass(random.below(600'000));
      power_up_until_cut();
      expect_stored(wake());
    } else if (choice < 8 && online_) {
      if (choice == 3 || !status().confirmed) connect();
      talk(random.below(30));
    } else {
      expect_stored(append(choice % 2));
    }
  }

  // A device that always knows the time writes no anchors, so more cuts hit its readings.
  const bool has_calendar_ = random.below(2) == 0;
  bool online_ = true;
};

TEST(MicroPowerCuts, EachDurableReadingArrivesOnceOrIsDeclaredLost) {
  const uint64_t first = number_from("DUNLIN_MICRO_SEED", 0);
  const uint64_t lives = number_from("DUNLIN_MICRO_CUTS", 2800) / Life::kCuts;
  uint64_t arrived = 0, lost = 0;
  for (uint64_t seed = first; seed < first + lives && !HasFailure(); ++seed) {
    SCOPED_TRACE("DUNLIN_MICRO_SEED=" + std::to_string(seed));
    Life life(seed);
    life.run();
    const MicroRig::Outcome outcome = life.audit();
    EXPECT_EQ(life.gateway.epochs.size(), 1U);
    EXPECT_GT(outcome.arrived, 0U);
    EXPECT_TRUE(life.has_outages || outcome.lost == 0);
    arrived += outcome.arrived;
    lost += outcome.lost;
  }
  std::cout << lives * Life::kCuts << " cuts: " << arrived << " readings arrived, and " << lost
            << " overflowed\n";
}

// Lets two cuts in a row leave records that seem complete, but may read differently later.
TEST(MicroPowerCuts, RecordsWithWeakBitsDoNoHarm) {
  const uint64_t first = number_from("DUNLIN_MICRO_SEED", 0);
  const uint64_t rounds = number_from("DUNLIN_MICRO_CUTS", 2800) / 10;
  for (uint64_t seed = first; seed < first + rounds && !HasFailure(); ++seed) {
    SCOPED_TRACE("DUNLIN_MICRO_SEED=" + std::to_string(seed));
    MicroRig rig({}, seed);
    rig.flash.weak_bits = rig.flash.cuts_late = true;
    rig.boot();
    rig.append_many(1 + seed % 3);
    for (int cut = 0; cut < 2; ++cut) {
      rig.flash.cut_after(rig.random.below(cut == 0 ? 10 : 14));
      if (cut > 0 || seed % 2 == 0) rig.boot();
      while (rig.flash.powered())
        rig.random.below(4) == 0 ? rig.set_time() : rig.append(rig.random.below(2));
      rig.flash.power_up();
    }
    rig.boot();
    for (int wakes = 0; wakes < 3; ++wakes) {
      rig.pass(60'000);
      rig.flash.power_up();
      rig.wake();
      if (wakes > 0) rig.deliver();
      rig.append_many(1);
    }
    rig.audit();
    EXPECT_EQ(rig.gateway.epochs.size(), 1U);
  }
}

}  // namespace
}  // namespace dunlin::test
