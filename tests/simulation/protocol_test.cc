// The transcripts in replication.md are what the simulator prints.
#include "tests/simulation/protocol.h"

#include <gtest/gtest.h>

#include <fstream>
#include <sstream>

namespace dunlin::simulation {
namespace {

// Returns the lines between the command that prints a transcript and the end of its code block.
std::string documented(const std::string& command) {
  std::ifstream page(DUNLIN_SOURCE_DIR "/docs/internals/replication.md");
  std::string line;
  while (std::getline(page, line) && line != "$ " + command) continue;
  std::string block;
  while (std::getline(page, line) && line != "```") block += line + "\n";
  return block;
}

class ProtocolTranscript : public testing::TestWithParam<const char*> {};

TEST_P(ProtocolTranscript, IsInTheDocument) {
  const std::string command = std::string("dunlin-sim transcript ") + GetParam();
  EXPECT_EQ(documented(command), protocol_transcript(GetParam()))
      << "If this change of the protocol is intended, put the output of `" << command
      << "` into docs/internals/replication.md.";
}
INSTANTIATE_TEST_SUITE_P(Of, ProtocolTranscript, testing::Values("append", "outage", "reflash"),
                         [](const auto& of) { return std::string(of.param); });

}  // namespace
}  // namespace dunlin::simulation
