#pragma once

#include <string>
#include <string_view>

namespace dunlin::simulation {

// Simulates the scenario "append", "outage" or "reflash" with one agent and one gateway. Returns a
// transcript with one message per line, as shown in docs/internals/replication.md.
std::string protocol_transcript(std::string_view name);

}  // namespace dunlin::simulation
