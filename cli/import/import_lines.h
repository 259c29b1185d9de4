#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>

#include "cli/import/input_file.h"
#include "cli/import/uploader.h"

namespace dunlin::cli {

// `line_protocol` includes the output of `influx_inspect export`. `json_lines` is that of
// `dunlin reading export`, whose values have exact types, and `json` is any other JSON.
enum class FileFormat { csv, json, line_protocol, annotated_csv, json_lines };
// Recognises a format by the first bytes of a file.
FileFormat format_of_file(std::string_view start);

struct LineOptions {
  FileFormat format = FileFormat::line_protocol;  // neither `csv` nor `json`
  // Replaces the database that the file names. The file's retention policies keep their names. A
  // policy in this name, as in "home/year", is for points of `autogen` or without a policy.
  std::string database = {};
  std::string default_policy = {};  // the file's retention policy that becomes the default one
  std::string precision = {};  // of line protocol: s, ms, us or ns; "" means ns, if that is likely
  // Gets the share of the work that is done, if known, and the number of values that were read.
  std::function<void(std::optional<double> fraction, std::uint64_t values)> on_progress = {};
};

struct LineReport {
  struct Found {
    std::uint64_t readings = 0, values = 0;
  };
  std::map<std::string, Found> databases;  // "" has the readings without a database
  std::uint64_t internal_lines = 0;        // left out, because they are InfluxDB's own statistics
  LineCounts counts;
  bool names_policies = false;  // the file itself names a policy other than `autogen`
};

// Sends a file to a node as line protocol. Joins the fields of points, and passes readings without
// a database on as they are. Counts bad lines, and goes on. Fills `report` even after an error.
// Stops with an error before it would merge two retention policies or databases.
Result<void> import_lines(InputFile& file, const LineOptions& options, Destination destination,
                          LineReport& report);

}  // namespace dunlin::cli
