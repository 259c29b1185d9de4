#pragma once

#include <string>

#include "tests/simulation/scale/fleet.h"

namespace dunlin::simulation {

// These functions format a run's results as a terminal table or as an HTML page with plots. The
// page embeds all numbers as JSON in the element "run".
std::string fleet_text(const FleetRun& run);
std::string fleet_page(const FleetRun& run, const std::string& command);
// Prints the results as JSON lines on standard output (tests/bench/figures.h).
void print_figures(const FleetRun& run);

}  // namespace dunlin::simulation
