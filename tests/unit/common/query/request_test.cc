#include "common/query/request.h"

#include <gtest/gtest.h>

#include "common/base/time/time_parser.h"

namespace dunlin::query {
namespace {

// Returns the start and the hours of the bucket around a time of UTC. The expected values are from
// zdump and date.
void expect_bucket(const char* length, const char* zone, const char* time, const char* start,
                   double hours) {
  SCOPED_TRACE(std::string(length) + " in " + zone + " at " + time);
  SeriesRequest request;
  ASSERT_TRUE(read_arguments(length, {zone}, request).ok());
  const TimeSpan bucket = request.bucket_at(*TimeParser().parse(time));
  EXPECT_EQ(bucket.first, *TimeParser().parse(start));
  EXPECT_EQ(static_cast<double>(bucket.last + 1 - bucket.first) / 3600e6, hours);
  EXPECT_EQ(request.start_of(bucket.first), bucket.first);
  EXPECT_EQ(request.start_of(bucket.last), bucket.first);
}

TEST(CalendarBuckets, FollowLocalTimeAcrossDaylightSaving) {
  expect_bucket("1d", "Europe/Berlin", "2025-10-26 12:00", "2025-10-25 22:00", 25);
  expect_bucket("1d", "Europe/Berlin", "2025-03-30 12:00", "2025-03-29 23:00", 23);
  expect_bucket("1h", "Europe/Berlin", "2025-10-26 01:30", "2025-10-26 01:00", 1);
  expect_bucket("1w", "Europe/Berlin", "2025-10-26 22:59", "2025-10-19 22:00", 169);
  expect_bucket("1w", "UTC", "2026-01-01 12:00", "2025-12-29 00:00", 168);
  expect_bucket("1mo", "Europe/Berlin", "2025-10-31 22:59", "2025-09-30 22:00", 31 * 24 + 1);
  expect_bucket("1mo", "UTC", "1968-02-29 12:00", "1968-02-01 00:00", 29 * 24);
  expect_bucket("3mo", "America/New_York", "2025-04-01 03:00", "2025-01-01 05:00", 90 * 24 - 1);
  expect_bucket("1y", "Europe/Berlin", "2023-12-31 23:00", "2023-12-31 23:00", 366 * 24);
}

TEST(CalendarBuckets, CopeWithHalfHoursAndMissingMidnights) {
  expect_bucket("1d", "Asia/Kolkata", "2025-06-01 12:00", "2025-05-31 18:30", 24);
  expect_bucket("1h", "Asia/Kathmandu", "2025-06-01 12:00", "2025-06-01 11:15", 1);
  expect_bucket("1d", "Australia/Lord_Howe", "2025-10-05 00:00", "2025-10-04 13:30", 23.5);
  expect_bucket("1d", "America/Sao_Paulo", "2018-11-04 12:00", "2018-11-04 03:00", 23);
  expect_bucket("1d", "America/Sao_Paulo", "2019-02-17 02:30", "2019-02-16 02:00", 25);
  expect_bucket("1d", "America/Havana", "2023-11-05 05:30", "2023-11-05 04:00", 25);
  expect_bucket("1d", "Pacific/Apia", "2011-12-30 10:00", "2011-12-30 10:00", 24);
}

TEST(BucketArguments, RefuseWhatTheyCannotFollow) {
  const auto accepts = [](const char* bucket, const std::vector<std::string>& options) {
    SeriesRequest request;
    return read_arguments(bucket, options, request).ok();
  };
  EXPECT_TRUE(accepts("1d", {"percentile(99.9)", "+05:30", "linear", "hold=5m", "by=room"}));
  for (const char* bucket : {"0mo", "1.5mo", "-1y", "mo", "1us"})
    EXPECT_FALSE(accepts(bucket, {})) << bucket;
  for (const char* option : {"percentile", "percentile(101)", "percentile()", "mean(1)", "zero",
                             "Europe/Atlantis", "hold=0", "fill=zero", ""})
    EXPECT_FALSE(accepts("1d", {option})) << option;
  EXPECT_FALSE(accepts("1d", {"min", "max"}));
  EXPECT_FALSE(accepts("", {"previous"}));
  EXPECT_FALSE(accepts("", {"Europe/Berlin"}));
}

}  // namespace
}  // namespace dunlin::query
