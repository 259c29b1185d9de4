#pragma once

#include <cstddef>
#include <cstdint>

#include "common/base/random.h"
#include "dunlin/stream.h"

namespace dunlin::inputs {

// Generates the benchmark series, which models the four sensors of a greenhouse.
//
//   temperature decimal(2) Cel, humidity decimal(1) %, light decimal(1) lx, battery decimal(3) V
//
// Light follows the sun from 6:00 to 18:00 UTC behind drifting clouds. Temperature follows light
// and weather with some hours of delay; humidity moves the opposite way. The battery falls from
// 4.15 V to 3.3 V within about three months of one reading a second, and is then replaced. All
// values have the noise of real sensors: a few units of the last digit, for light 0.2 %. Integer
// arithmetic gives the same series for one seed on every platform.
class Greenhouse {
 public:
  struct Options {
    std::uint64_t seed = 1;
    std::int64_t start_us = 1'767'225'600'000'000;  // 2026-01-01T00:00:00Z
    std::int64_t period_us = 1'000'000;             // a reading is up to 2 ms early or late
  };
  explicit Greenhouse(const Options& options);

  static StreamSchema schema(const std::string& stream = "greenhouse_model");

  // Appends the next `n` readings to `out`, which must have four fields. Takes some tens of
  // nanoseconds for each reading.
  void next(std::size_t n, Rows& out);

 private:
  // A simulated value that approaches its target in equal steps, one for each reading. It is scaled
  // by 65536, so that a step can be smaller than the sensor's resolution.
  struct Line {
    std::int64_t value = 0;
    std::int64_t step = 0;
    void aim(std::int64_t target);
    std::int64_t advance() { return (value += step) >> 16; }
  };

  void update();

  Options options_;
  Random random_;
  std::uint64_t count_ = 0;
  std::int64_t cloud_ = 45'000;  // share of sunlight that passes the clouds; 65536 = all
  std::int64_t weather_ = 0;     // the weather's effect on temperature, in 0.01 Cel
  std::int64_t moisture_ = 0;    // offset of the humidity, in 0.1 %
  // The temperature, which follows sun and weather with a delay. 65536 stands for 0.01 Cel.
  std::int64_t warmth_ = 1600 << 16;
  std::int64_t charge_ = 4150 << 16;  // battery voltage; 65536 stands for 1 mV
  Line temperature_, humidity_, light_;
};

}  // namespace dunlin::inputs
