#include "common/api/reading_endpoints.h"

#include <gtest/gtest.h>

namespace dunlin::api {
namespace {

// Returns the stored time of a posted one, or nothing if the body is refused.
std::optional<UtcMicros> time_of_posted(const std::string& time, const std::string& unit = "") {
  const auto posted =
      parse_posted_readings(R"({"stream": "air", "columns": ["time", "t"], "rows": [[)" + time +
                            ", 1]]" + (unit.empty() ? "}" : R"(, "time_unit": ")" + unit + "\"}"));
  return posted.ok() ? std::optional(posted->rows.time(0)) : std::nullopt;
}

TEST(PostedReadings, ATimeInAnotherUnitIsRefusedUnlessTheUnitIsNamed) {
  constexpr UtcMicros kTime = 1'800'000'000'000'000;
  EXPECT_EQ(time_of_posted("1800000000000000"), kTime);
  for (const auto& [time, unit] : {std::pair("1800000000", "s"), std::pair("1800000000000", "ms"),
                                   std::pair("1800000000000000000", "ns")}) {
    EXPECT_EQ(time_of_posted(time), std::nullopt) << unit;
    EXPECT_EQ(time_of_posted(time, unit), kTime) << unit;
  }
  EXPECT_EQ(time_of_posted("5", "us"), 5);
  EXPECT_EQ(time_of_posted("1800000000000", "s"), std::nullopt);
  EXPECT_EQ(time_of_posted("1800000000", "seconds"), std::nullopt);
}

}  // namespace
}  // namespace dunlin::api
