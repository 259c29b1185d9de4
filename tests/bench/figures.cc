#include "tests/bench/figures.h"

#include <atomic>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "common/base/version.h"

namespace dunlin::bench {
namespace {

std::atomic<bool> any_bound_missed = false;

bool misses_bound(const Figure& figure) {
  if (!figure.bound) return false;
  // The negation lets NaN miss, too.
  return !(figure.higher_is_better ? figure.value >= *figure.bound : figure.value <= *figure.bound);
}

}  // namespace

bool missed_a_bound() {
  return any_bound_missed;
}

void print(const Figure& figure) {
  nlohmann::ordered_json line;
  line["figure"] = figure.figure;
  line["value"] = figure.value;
  line["unit"] = figure.unit;
  line["system"] = figure.system;
  if (!figure.mode.empty()) line["mode"] = figure.mode;
  if (figure.batch != 0) line["batch"] = figure.batch;
  if (!figure.dataset.empty()) line["dataset"] = figure.dataset;
  if (!figure.side.empty()) line["side"] = figure.side;
  if (!figure.profile.empty()) line["profile"] = figure.profile;
  line["revision"] = kRevision;
  if (figure.bound) line["bound"] = *figure.bound;
  line["better"] = figure.higher_is_better ? "higher" : "lower";
  if (!figure.note.empty()) line["note"] = figure.note;
  std::printf("%s\n", line.dump().c_str());
  std::fflush(stdout);
  if (!misses_bound(figure)) return;
  any_bound_missed = true;
  std::fprintf(stderr, "missed: %s is %g %s, and its bound is %g\n", figure.figure.c_str(),
               figure.value, figure.unit.c_str(), *figure.bound);
}

}  // namespace dunlin::bench
