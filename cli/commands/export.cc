// The command export: prints the readings of a stream for other programs.
#include <unistd.h>

#include <cstdio>
#include <utility>

#include "cli/client/stream_reader.h"
#include "cli/commands/completeness.h"
#include "common/base/files.h"
#include "common/base/text.h"
#include "common/base/time_zone.h"
#include "common/ingest/formats/export_format.h"
#include "common/node/daemon/print_sql.h"

namespace dunlin::cli {

namespace {

struct ExportOptions {
  StreamReader::Periods periods;
  std::string from, to, timezone, format = "csv", compression = "none";
  std::vector<std::string> devices, tags;
};

Result<void> print_compressed(const std::string& text, const std::string& compression) {
  daemon::print_text(query::compressed(text, compression));
  if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return {};
  return {Errc::io, "cannot write to standard output: " + last_os_error()};
}

Result<StreamReader::Selection> selection_of(const ExportOptions& options, const TimeZone& zone) {
  StreamReader::Selection selection{.devices = options.devices};
  DUNLIN_ASSIGN(selection.where, tag_conditions_from(options.tags));
  if (!options.from.empty()) {
    DUNLIN_ASSIGN(selection.from, time_from(options.from, zone));
  }
  if (!options.to.empty()) {
    DUNLIN_ASSIGN(selection.to, time_from(options.to, zone));
  }
  if (selection.from >= selection.to)
    return {Errc::invalid_argument, "--from must be earlier than --to"};
  if (options.periods.every.empty()) return selection;
  if (!query::SeriesRequest().set_buckets(options.periods.every).ok())
    return {Errc::invalid_argument, "write --every like 10s, 15m, 1h, 1d, 1w, 1mo or 1y"};
  selection.periods = options.periods;
  selection.periods->zone = options.timezone;
  return selection;
}

query::ReadSet question_of(const std::string& stream, const StreamReader::Selection& selection,
                           const std::optional<TimeZone>& zone) {
  UtcMicros first = query::is_open_end(selection.from) ? INT64_MIN : selection.from;
  UtcMicros last = query::is_open_end(selection.to) ? INT64_MAX : selection.to - 1;
  // A period that the range cuts counts as a whole.
  if (query::SeriesRequest periods;
      selection.periods && periods.set_buckets(selection.periods->every, zone).ok()) {
    if (first != INT64_MIN) first = periods.bucket_at(first).first;
    if (last != INT64_MAX) last = periods.bucket_at(last).last;
  }
  query::ReadSet question;
  question.add({std::span(&stream, 1), selection.devices, first, last});
  return question;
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

Result<int> export_readings(const ExportOptions& options, const NodeArguments& args) {
  if (options.compression != "none" && ::isatty(STDOUT_FILENO) != 0)
    return {Errc::invalid_argument, "compressed output is not readable; add > FILE"};
  std::optional<TimeZone> zone;
  if (!options.timezone.empty()) {
    DUNLIN_ASSIGN(zone, TimeZone::from(options.timezone));
  }
  DUNLIN_ASSIGN(const RowSource source, open_rows(args.node, args.original));
  DUNLIN_ASSIGN(StreamReader reader, StreamReader::open(source, args.stream));
  DUNLIN_ASSIGN(const StreamReader::Selection selection,
                selection_of(options, zone.value_or(TimeZone())));
  CompletenessCheck completeness(args);
  DUNLIN_TRY(completeness.ask(question_of(args.stream, selection, zone)));
  if (completeness.waits()) {  // further devices or fields may have arrived
    DUNLIN_ASSIGN(reader, StreamReader::open(source, args.stream));
  }
  query::ExportFormat format(args.format == "json" ? "jsonl" : options.format, reader.fields(),
                             zone);
  if (reader.has_one_device()) format.omit_device_of_points();
  std::string text = format.header();  // not printed yet; compression works better on large parts
  std::int64_t rows = 0;
  const auto line_of = [&](const query::Reading& reading) -> Result<std::string> {
    if (!format.has_all_of(reading)) return stream_has_changed();
    return format.line(reading);
  };
  DUNLIN_TRY(reader.read(selection, line_of, [&](std::string_view line) -> Result<void> {
    if (++rows % 1000 == 0) report_progress(count_of(rows, "row"));
    text += line;
    if (text.size() < (options.compression == "none" ? 64U << 10 : 1U << 20)) return {};
    return print_compressed(std::exchange(text, {}), options.compression);
  }));
  DUNLIN_TRY(print_compressed(text, options.compression));
  if (rows == 0) std::fputs("The stream has no such readings in this time.\n", stderr);
  DUNLIN_ASSIGN(const auto node, open_tables(args.node));
  DUNLIN_TRY(warn_of_unknown_times(*node));
  return completeness.finish();
}

}  // namespace

void add_export_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<ExportOptions>();
  NodeCommand exporting =
      NodeCommand(app, chosen, "export",
                  "Print the readings of a stream, or their aggregates, for other "
                  "programs. The rows are sorted by device and time",
                  [options](const NodeArguments& args) { return export_readings(*options, args); })
          .with("stream", &NodeArguments::stream, "Name of the stream")
          .with_original()
          .with_json();
  add_wait_complete(exporting);
  CLI::App* const command = exporting.app;
  command->add_option("--from", options->from, "Begin at this time, or this long ago, such as 7d");
  command->add_option("--to", options->to, "End before this time, or this long ago");
  CLI::Option* const every = command->add_option(
      "--every", options->periods.every,
      "Print an aggregate of whole periods of this length, such as 1h, 1d, 1w, 1mo or 1y");
  command
      ->add_option("--aggregate", options->periods.aggregate,
                   "Print this in place of the mean: " + query::aggregate_names())
      ->needs(every);
  command
      ->add_option("--fill", options->periods.fill,
                   "Fill periods without readings: null, previous or linear")
      ->needs(every);
  command
      ->add_option("--hold", options->periods.hold,
                   "Let a value hold for at most this long, such as 15m (default: no limit)")
      ->needs(every);
  command
      ->add_option("--group-by", options->periods.group_by,
                   "Join the series that agree in this tag; repeat it for several")
      ->allow_extra_args(false)
      ->needs(every);
  command->add_option("--timezone", options->timezone,
                      "Read times, begin periods, and write CSV in this zone, such as "
                      "Europe/Berlin (default: UTC)");
  command->add_option("--device", options->devices, "Print only this device; repeat it for several")
      ->allow_extra_args(false);
  command
      ->add_option("--tag", options->tags,
                   "Print only series with this tag, such as room=kitchen; repeat it for several")
      ->allow_extra_args(false);
  command
      ->add_option("-o,--format", options->format,
                   "Print csv, jsonl, or line for InfluxDB (default: csv)")
      ->check(CLI::IsMember({"csv", "jsonl", "line"}));
  command->add_option("--compression", options->compression, "Compress with gzip or zstd")
      ->check(CLI::IsMember({"gzip", "zstd", "none"}));
}

}  // namespace dunlin::cli
