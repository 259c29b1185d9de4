// A sensor program that embeds Dunlin and needs no agent. It stores each number from standard input
// as a reading, after adding the offset under the shared key calibration/probe, which any node may
// set.
#include <chrono>
#include <cmath>

#include "dunlin/database.h"
#include "examples/example.h"

using namespace dunlin;
using namespace std::chrono_literals;

Result<void> run(const char* data_dir, const char* broker_url) {
  DUNLIN_ASSIGN(
      const auto database,
      Database::open(
          {.name = "probe", .tables = true, .data_dir = data_dir, .broker_url = broker_url}));
  DUNLIN_ASSIGN(const auto tables, SharedTables::open(*database));
  const StreamSchema air{"air", {{"temperature", FieldType::decimal, "Cel", 2}}};
  for (double measured = 0; std::cin >> measured;) {
    DUNLIN_ASSIGN(const auto offset, tables->get("calibration/probe"));
    Rows rows(1);
    rows.begin_row(std::chrono::system_clock::now().time_since_epoch() / 1us);
    rows.add_integer(std::llround(100 * (measured + std::atof(offset.value_or("0").c_str()))));
    DUNLIN_TRY(database->append(air, std::move(rows)));
    DUNLIN_TRY(database->flush(5s));
  }
  return {};
}

int main(int argc, char** argv) {
  return argc == 3 ? finish(run(argv[1], argv[2])) : usage("example-sensor DATA_DIR BROKER_URL");
}
