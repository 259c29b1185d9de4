#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "dunlin/result.h"
#include "dunlin/stream.h"

namespace dunlin::cli {

struct ImportOptions {
  std::string file;
  bool dry_run = false, yes = false;
  std::map<std::string, std::string> keys = {};  // settings of the input `file`, such as "timezone"
  std::vector<std::string> columns = {};         // NAME=FIELD:TYPE:UNIT
  std::vector<std::string> tags = {};            // COLUMN, or KEY=VALUE for a fixed tag
  std::string database = {};                     // if not empty, the readings become its points
  std::string format = "csv";                    // or "json", "senml" or "regex"
  std::string name = {};                         // of the file for the user; default: `file`
  std::size_t further_files = 0;                 // the confirmation covers them, too
  std::function<void(bool yes)> on_answer = {};  // learns the answer to the confirmation
  // Runs before each batch is stored, and with the fraction 1 before the counts are printed.
  std::function<void(double fraction, std::uint64_t readings)> on_progress = {};
  // Returns how many readings the node has left out without knowing whether it has them.
  std::function<std::uint64_t()> uncertain = {};
};

// Stores the readings of a batch that the database lacks, and returns their number. `copies` gives,
// for each row, the number of identical rows in earlier batches.
using StoreNew = std::function<Result<std::size_t>(const StreamSchema& schema, Rows rows,
                                                   const std::vector<std::uint32_t>& copies)>;
// Shows what a file has, asks for confirmation, and passes the file's readings to `store`. In a
// file of `dunlin reading export`, the device and `_db` are tags. Returns `malformed` after storing
// the rest if some rows or values are invalid.
Result<void> import_readings(ImportOptions options, const StoreNew& store);

}  // namespace dunlin::cli
