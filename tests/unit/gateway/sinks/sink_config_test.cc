#include "gateway/sinks/sink_config.h"

#include <gtest/gtest.h>

namespace dunlin::gateway {
namespace {

TEST(SinkStreams, SummariesFollowTheirStream) {
  SinkFilter filter;
  EXPECT_TRUE(filter.takes_stream("@summary/air"));
  filter.streams.patterns = {"air"};
  EXPECT_TRUE(filter.takes_stream("@summary/air"));
  EXPECT_FALSE(filter.takes_stream("@summary/soil"));
  filter.streams.patterns = {"*", "!@summary/*"};
  EXPECT_FALSE(filter.takes_stream("@summary/air"));
}

}  // namespace
}  // namespace dunlin::gateway
