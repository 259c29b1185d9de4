// The command export: prints the readings of a stream for other programs.
#include <cmath>
#include <cstdio>

#include "cli/commands/node_command.h"
#include "cli/node/stream_reader.h"
#include "common/base/files.h"
#include "common/base/time_zone.h"
#include "common/base/wall_clock.h"
#include "common/config/units.h"

namespace dunlin::cli {

namespace {

struct ExportOptions {
  std::string from, to, every, timezone, format = "csv";
  std::vector<std::string> devices;
};

// Escapes the characters of `special` for InfluxDB's line protocol, which cannot hold line breaks.
std::string escaped(const std::string& text, std::string_view special) {
  std::string out;
  for (const char c : text) {
    if (c == '\n' || special.find(c) != std::string_view::npos) out += '\\';
    out += c == '\n' ? 'n' : c;
  }
  return out;
}

std::string line_value(const SqlValue& value, FieldType type) {
  const std::string text = query::plain_text(value);
  if (std::holds_alternative<std::string>(value)) return '"' + escaped(text, "\"\\") + '"';
  if (std::holds_alternative<double>(value)) return text;
  if (type == FieldType::boolean) return text == "0" ? "false" : "true";
  return type == FieldType::int64 ? text + "i" : text;
}

// Maps the name of a field to its position in the stream.
using Positions = std::map<std::string, std::size_t>;

std::string line_of(const query::Reading& reading, const std::vector<Field>& fields,
                    const Positions& positions) {
  std::string values;
  for (const auto& [name, value] : reading.fields) {
    if (const auto* real = std::get_if<double>(&value); real != nullptr && !std::isfinite(*real))
      continue;
    values += (values.empty() ? " " : ",") + escaped(name, ",= ") + "=" +
              line_value(value, fields[positions.at(name)].type);
  }
  if (values.empty()) return "";  // line protocol requires at least one value
  return escaped(reading.stream, ", ") +
         ",name=" + escaped(reading.name.empty() ? reading.node : reading.name, ",= ") + values +
         " " + query::plain_text(reading.time) + "000\n";
}

// Converts a reading to a CSV row. UTC times have all six digits of the microseconds, so they stay
// exact. With a time zone, writes local times in the short form that spreadsheets understand.
SqlValues csv_row(const query::Reading& reading, const Positions& positions,
                  const std::optional<TimeZone>& zone) {
  UtcMicros time = std::get<std::int64_t>(reading.time);
  if (zone) time += zone->offset_at(time / 1'000'000) * 1'000'000;
  std::string text = utc_text(time);
  text.insert(text.size() - 1, std::to_string(1000 + (time % 1000 + 1000) % 1000).substr(1));
  if (zone) {
    text.erase(text.find(time % 1'000'000 == 0 ? '.' : 'Z'));
    std::ranges::replace(text, 'T', ' ');
  }
  SqlValues row{text, reading.name.empty() ? reading.node : reading.name};
  row.resize(2 + positions.size());
  for (const auto& [name, value] : reading.fields) row[2 + positions.at(name)] = value;
  return row;
}

Result<StreamReader::Selection> selection_of(const ExportOptions& options, SharedTables& node) {
  StreamReader::Selection selection{.devices = options.devices};
  const std::string zone = options.timezone.empty() ? "UTC" : options.timezone;
  if (!options.from.empty()) {
    DUNLIN_ASSIGN(selection.from, time_from(node, options.from, zone));
  }
  if (!options.to.empty()) {
    DUNLIN_ASSIGN(selection.to, time_from(node, options.to, zone));
  }
  if (selection.from >= selection.to)
    return {Errc::invalid_argument, "--from must be earlier than --to"};
  if (options.every.empty()) return selection;
  const Result<Duration> every = config::parse_duration(options.every);
  if (!every.ok() || every->count() == 0 || every->count() % 1000 != 0)
    return {Errc::invalid_argument, "write --every like 10s, 15m, 1h or 1d"};
  selection.every = *every;
  return selection;
}

Result<void> warn_of_unknown_times(SharedTables& node) {
  DUNLIN_ASSIGN(const SqlResult unknown,
                node.query("SELECT 1 FROM boot_spans WHERE segment NOT IN (SELECT segment FROM "
                           "anchored_spans) LIMIT 1"));
  if (!unknown.rows.empty())
    std::fputs(
        "The export leaves out readings whose time is unknown. `dunlin sql` finds them with WHERE "
        "time IS NULL.\n",
        stderr);
  return {};
}

Result<int> export_readings(const ExportOptions& options, const NodeArguments& asked) {
  std::optional<TimeZone> zone;
  if (!options.timezone.empty()) {
    DUNLIN_ASSIGN(zone, TimeZone::from(options.timezone));
  }
  DUNLIN_ASSIGN(const auto node, open_tables(asked.node));
  DUNLIN_ASSIGN(StreamReader reader, StreamReader::open(*node, asked.stream));
  DUNLIN_ASSIGN(const StreamReader::Selection selection, selection_of(options, *node));
  if (zone && selection.every.count() > 0 &&
      zone->offset_at(utc_now() / 1'000'000) * 1'000'000 % selection.every.count() != 0)
    std::fputs("The periods begin at the full hours and days of UTC, not of your zone.\n", stderr);
  const std::string format = asked.format == "json" ? "jsonl" : options.format;
  Positions positions;
  SqlResult table{{"time", "name"}, {}};
  for (const Field& field : reader.fields()) {
    positions.emplace(field.name, positions.size());
    table.columns.push_back(field.name == "name" || field.name == "time" ? field.name + "_2"
                                                                         : field.name);
  }
  query::PartFormatter csv(false);
  std::int64_t rows = 0;
  DUNLIN_TRY(reader.read(selection, [&](const query::Reading& reading) -> Result<void> {
    for (const auto& field : reading.fields) {
      if (!positions.contains(field.first))
        return {Errc::closed, "the stream got a new field during the export; export it again"};
    }
    if (format == "csv") table.rows = {csv_row(reading, positions, zone)};
    const std::string text = format == "csv"    ? csv.part(table)
                             : format == "line" ? line_of(reading, reader.fields(), positions)
                                                : query::format_json(reading) + "\n";
    if (++rows % 1000 == 0) report_progress(count_of(rows, "row"));
    if (std::fwrite(text.data(), 1, text.size(), stdout) == text.size()) return {};
    return {Errc::io, "cannot write to standard output: " + last_os_error()};
  }));
  if (rows == 0 && format == "csv") std::fputs(csv.part(table).c_str(), stdout);
  if (rows == 0) std::fputs("The stream has no readings in this time.\n", stderr);
  DUNLIN_TRY(warn_of_unknown_times(*node));
  return kOk;
}

}  // namespace

void add_export_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<ExportOptions>();
  CLI::App* const command = NodeCommand(app, chosen, "export",
                                        "Print the readings of a stream, or their means, for other "
                                        "programs. The rows are sorted by device and time",
                                        [options](const NodeArguments& asked) {
                                          return export_readings(*options, asked);
                                        })
                                .with("stream", &NodeArguments::stream, "Name of the stream")
                                .with_json()
                                .app;
  command->add_option("--from", options->from, "Begin at this time, or so long ago, such as 7d");
  command->add_option("--to", options->to, "End before this time, or so long ago");
  command->add_option("--every", options->every,
                      "Print the means of whole periods of this length, such as 1h");
  command->add_option(
      "--timezone", options->timezone,
      "Read times, and write them to CSV, in this zone, such as Europe/Berlin (default: UTC)");
  command->add_option("--device", options->devices, "Print only this device; repeat it for several")
      ->allow_extra_args(false);
  command
      ->add_option("-o,--format", options->format,
                   "Print csv, jsonl, or line for InfluxDB (default: csv)")
      ->check(CLI::IsMember({"csv", "jsonl", "line"}));
}

}  // namespace dunlin::cli
