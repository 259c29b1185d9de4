#pragma once

#include <memory>
#include <string>
#include <vector>

#include "cli/import/import_readings.h"
#include "common/inputs/input.h"

// An import runs the input `file`. These functions derive its settings.
namespace dunlin::cli {

// Returns the zone of the variable TZ, or else of this machine, as TimeZone::from() takes it.
std::string user_zone();

struct ImportSurvey {
  bool is_empty_export = false;
  std::vector<std::string> notes = {};  // sentences on what was found and filled in
  std::string doubtful_number = {};     // such as 1.012, if it counts as a fraction by mere custom
};
// Fills in what the user has left open: the time, its zone, and the tags of an export. Returns an
// error that tells the user what to do if the file is ambiguous, or has no times.
Result<ImportSurvey> complete_settings(ImportOptions& options);

Result<std::unique_ptr<inputs::Input>> make_import_input(const ImportOptions& options);

}  // namespace dunlin::cli
