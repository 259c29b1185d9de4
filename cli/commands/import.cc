// The command import: puts a file into a table or into streams.
#include <unistd.h>

#include <cstdio>
#include <filesystem>
#include <span>

#include "cli/client/selection.h"
#include "cli/commands/node_command.h"
#include "cli/import/import_lines.h"
#include "cli/import/import_readings.h"
#include "cli/import/json_file.h"
#include "cli/import/point_line.h"
#include "cli/import/table_file.h"
#include "cli/import/table_guess.h"
#include "common/base/os/files.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/daemon/print_sql.h"
#include "common/formats/field_spec.h"
#include "common/formats/text.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kImportValuesMax = 2000;  // maximum number of values in one INSERT
constexpr std::size_t kPreviewTableRows = 5;

class RowImport {
 public:
  RowImport(SharedTables& tables, const std::string& table, const std::vector<std::string>& header)
      : tables_(tables), columns_(header.size()) {
    for (const std::string& name : header) {
      const std::string comma = places_.empty() ? "" : ", ", column = double_quoted(name);
      insert_ += comma + column;
      places_ += comma + "?";
      update_ += comma + column + " = excluded." + column;
    }
    insert_ = "INSERT INTO " + double_quoted(table) + "(" + insert_ + ") VALUES";
  }

  // Imports rows until the first one that the table refuses. The rows before it stay imported.
  Result<void> run(const std::vector<SqlValues>& all) {
    SqlValues values;
    for (const SqlValues& row : all) {
      values.insert(values.end(), row.begin(), row.end());
      if (values.size() >= kImportValuesMax) DUNLIN_TRY(write(std::exchange(values, {})));
    }
    return write(values);
  }

  std::size_t rows = 0;  // rows imported so far
  std::vector<SharedTables::Written> writes;

 private:
  // Inserts rows. If the write is refused, retries each half, until the parts fit into a log entry
  // or the invalid row is found.
  Result<void> write(std::span<const SqlValue> values) {
    const std::size_t count = values.size() / columns_;
    if (count == 0) return {};
    std::string sql = insert_;
    for (std::size_t i = 0; i < count; ++i) sql += (i == 0 ? "(" : ", (") + places_ + ")";
    const auto written = tables_.write(sql + " ON CONFLICT DO UPDATE SET " + update_,
                                       SqlValues(values.begin(), values.end()));
    if (written.ok()) {
      rows += count;
      report_progress(count_of(rows, "row"));
      writes.push_back(*written);
      return {};
    }
    const Errc code = written.error().code;
    if (count == 1 || code == Errc::timeout || code == Errc::closed || code == Errc::backpressure)
      return written.error();
    DUNLIN_TRY(write(values.first(count / 2 * columns_)));
    return write(values.subspan(count / 2 * columns_));
  }

  SharedTables& tables_;
  const std::size_t columns_;
  std::string insert_, places_, update_;
};

// Shows the first rows of a file, and returns a CREATE TABLE that fits all its rows.
Result<std::string> preview_table(const NodeArguments& args, const std::vector<std::string>& names,
                                  const std::vector<SqlValues>& rows) {
  SqlResult first;
  first.columns = names;
  TableGuess guess(names);
  for (const SqlValues& row : rows) {
    guess.add(row);
    if (first.rows.size() < kPreviewTableRows) first.rows.push_back(row);
  }
  const std::string create = guess.create_statement(args.table);
  daemon::print_line("The table does not exist. This definition fits the " +
                     count_of(rows.size(), "row") + " of the file:\n\n" + create + ";\n");
  DUNLIN_TRY(daemon::print_result(first, "text"));
  if (!guess.has_key())
    std::puts(
        "\nThe file has no key, so rows get generated ids, and a second import doubles them.");
  std::puts("\nFor other types or another key, create the table with `dunlin sql` first.");
  return create;
}

// Returns the declared type of each named column, or nothing for a column that the table lacks.
Result<std::vector<std::optional<std::string>>> types_of(SharedTables& tables,
                                                         const std::string& table,
                                                         const std::vector<std::string>& names) {
  DUNLIN_ASSIGN(const SqlResult columns,
                tables.query("SELECT lower(name), type FROM pragma_table_info(?, 'tables')",
                             {SqlValue(table)}));
  std::vector<std::optional<std::string>> types(names.size());
  for (std::size_t i = 0; i < names.size(); ++i) {
    for (const SqlValues& column : columns.rows) {
      if (column[0] == SqlValue(lower(names[i]))) types[i] = query::plain_text(column[1]);
    }
  }
  return types;
}

// The options that are no keys of an input.
struct FileArguments {
  std::vector<std::string> files;
  std::string encoding, format, precision, default_policy;
  bool again = false, force = false;
  TableFile::Options table;
};

Result<int> import_rows(const NodeArguments& args, const ImportOptions& options,
                        const FileArguments& given) {
  const auto in_file = [&](const Error& error) {
    return Error{error.code, args.file + ": " + error.context};
  };
  DUNLIN_ASSIGN(const std::unique_ptr<InputFile> input, InputFile::open(args.file, given.encoding));
  const Result<TableFile> file = TableFile::read(*input, given.table);
  if (!file.ok()) return in_file(file.error());
  DUNLIN_ASSIGN(const auto tables, open_tables(args.node));
  const Result<SqlResult> found =
      tables->query("SELECT * FROM tables." + double_quoted(args.table) + " LIMIT 0");
  if (!found.ok() && found.error().code != Errc::invalid_argument) return found.error();
  const std::vector<std::string> names = columns_for_headings(file->headings());
  DUNLIN_ASSIGN(const auto types, types_of(*tables, args.table, names));
  const Result<std::vector<SqlValues>> rows = file->values(types);
  if (!rows.ok()) return in_file(rows.error());
  std::string create;
  if (!found.ok()) {
    DUNLIN_ASSIGN(create, preview_table(args, names, *rows));
    DUNLIN_TRY(tables->dry_run(create));
  }
  if (options.dry_run) {
    std::puts("Nothing was stored, because of --dry-run.");
    return kOk;
  }
  RowImport job(*tables, args.table, names);
  if (!create.empty()) {
    DUNLIN_ASSIGN(const bool confirmed,
                  options.yes ? true : confirms("Create this table for the whole fleet?"));
    if (!confirmed) return kFailure;
    DUNLIN_ASSIGN(job.writes.emplace_back(), tables->write(create));
  }
  const Result<void> done = job.run(*rows);
  std::printf("%s imported\n", count_of(job.rows, "row").c_str());
  if (!done.ok())
    return {done.error().code, args.file + ", row " + std::to_string(job.rows + 1) +
                                   " after the header: " + done.error().context};
  for (const SharedTables::Written& each : job.writes)
    DUNLIN_TRY(wait_if_requested(args, *tables, each));
  return kOk;
}

// A tag with which an export may have named the device of a reading.
struct DeviceTag {
  std::string stream, database, key, device;
  auto operator<=>(const DeviceTag&) const = default;
};
using DeviceTimes = std::map<DeviceTag, std::set<UtcMicros>>;

bool is_device_key(std::string_view key) {
  return key == "name" || key.starts_with("device_name");
}

DeviceTimes device_times_of(const StreamSchema& schema, const Rows& rows) {
  DeviceTimes found;
  for (std::size_t row = 0; row < rows.size(); ++row) {
    DeviceTag tag{schema.name, "", "", ""};
    for (std::size_t i = 0; i < rows.fields(); ++i) {
      const Field& field = schema.fields[i];
      const Cell& cell = rows.cell(row, i);
      if (field.type != FieldType::tag || cell.kind != Cell::Kind::text) continue;
      if (field.name == kDatabaseTag) tag.database = rows.text(cell);
      // Each export of an imported export has a longer key.
      if (!is_device_key(field.name) || field.name.size() < tag.key.size()) continue;
      tag.key = field.name;
      tag.device = rows.text(cell);
    }
    if (!tag.key.empty()) found[tag].insert(rows.time(row));
  }
  return found;
}

// Takes the measurement or the next tag from a series of line protocol, and unescapes it.
std::string take_series_part(std::string_view& series) {
  const std::size_t size = find_unescaped(series, ',');
  std::string part;
  for (const char c : series.substr(0, size)) {
    if (part.ends_with('\\') && (c == ',' || c == ' ' || c == '=' || c == '"')) part.pop_back();
    part += c;
  }
  series.remove_prefix(std::min(size + 1, series.size()));
  return part;
}

DeviceTimes device_times_of(const std::string& database, std::string_view batch) {
  DeviceTimes found;
  if (batch.find(",name=") == batch.npos && batch.find(",device_name") == batch.npos) return found;
  for (PointLine line; !batch.empty();) {
    const Result<std::size_t> size = split_point_line(batch, line);
    batch.remove_prefix(size.ok() ? *size : std::min(batch.find('\n'), batch.size() - 1) + 1);
    if (!size.ok() || !line.time) continue;
    const UtcMicros time = *line.time / 1000 - (*line.time % 1000 < 0 ? 1 : 0);
    const std::string stream = take_series_part(line.series);
    while (!line.series.empty()) {
      const std::string tag = take_series_part(line.series);
      const std::size_t cut = tag.find('=');
      if (is_device_key(tag.substr(0, cut)))
        found[{stream, database, tag.substr(0, cut), tag.substr(cut + 1)}].insert(time);
    }
  }
  return found;
}

// The connection of an import to its node, which marks the readings so that they can be deleted.
class ImportTarget {
 public:
  // `fingerprint` tells this import from others, and is the same when the import resumes.
  ImportTarget(std::string fingerprint, bool force)
      : fingerprint_(std::move(fingerprint)), force_(force) {}

  bool is_open() const { return node_ != nullptr; }
  Result<void> open(const NodeArguments& args, Needs needs) {
    DUNLIN_ASSIGN(const Target target, find_node(args.named, needs));
    DUNLIN_ASSIGN(node_, open_node(target));
    // A token for writing may not ask for the node's id.
    const Result<nlohmann::json> status = node_->ask("/v1/status");
    node_id_ = status.ok() ? status->value("self", "") : target.describe();
    if (status.ok()) {
      DUNLIN_ASSIGN(const std::vector<StatusRow> nodes, nodes_in_status(*status));
      for (const StatusRow& each : nodes) {
        is_agent_ = is_agent_ || (each.node == node_id_ && each.role != "gateway");
        devices_.insert(each.node);
        devices_.insert(each.name);
      }
    }
    id_ = to_hex(sha256({as_bytes(node_id_), as_bytes(fingerprint_)})).substr(0, 15);
    return {};
  }
  bool skips_known() const { return !force_; }

  // See Destination::begin.
  Result<std::string> begin(const std::string& database, const std::string& policy) const {
    DUNLIN_ASSIGN(const nlohmann::json answer,
                  node_->call("POST",
                              "/v1/imports?db=" + client::escaped(database) + "&policy=" +
                                  client::escaped(policy) + (force_ ? "&force=true" : ""),
                              nlohmann::json::object()));
    if (answer.contains("warning"))
      std::fprintf(stderr, "Warning: %s\n",
                   query::printable(answer.at("warning").get<std::string>()).c_str());
    return answer.at("db").get<std::string>();
  }

  // Fails if the node still has the readings from which a batch was exported. They lack the tag of
  // their device, so the node would take the batch for new. Tries each device's first and last
  // time. Only warns if the node does not say what it has.
  Result<void> refuse_own_export(const DeviceTimes& batch) {
    if (!force_ && devices_.empty() && !batch.empty() && !std::exchange(warned_, true))
      std::fputs(
          "Warning: if this file is an export of this fleet, the import doubles the readings that "
          "the node still has. Only a client that may read can check that.\n",
          stderr);
    for (const auto& [tag, times] : batch) {
      if (force_ || !devices_.contains(tag.device)) continue;
      for (const UtcMicros time : {*times.begin(), *times.rbegin()}) {
        nlohmann::json request{
            {"stream", tag.stream}, {"from", time}, {"to", time + 1}, {"last", 1}};
        request["devices"].push_back(tag.device);
        request["tags"][tag.key].push_back("");
        request["tags"][std::string(kDatabaseTag)].push_back(database_name(tag.database));
        const Result<client::Answer> page =
            node_->send({"POST", "/v1/export",
                         request.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace)});
        if (!page.ok() && page.error().code == Errc::invalid_argument) break;  // no such stream
        if (!page.ok()) return page.error();
        if (parse_json(page->body.substr(0, page->body.find('\n'))).at("rows") == 0) continue;
        return {Errc::invalid_argument,
                "the file looks like an export of this fleet: " + formats::excerpt(tag.stream) +
                    " has a reading of " + formats::excerpt(tag.device) + " at " + utc_text(time) +
                    " already, which the import would double. Import only the missing times, or "
                    "add --force"};
      }
    }
    return {};
  }

  Result<nlohmann::json> post(const std::string& parameters, std::string body,
                              decltype(client::Request::headers) headers) {
    DUNLIN_ASSIGN(const client::Answer sent,
                  node_->send({"POST", "/v1/readings?import=" + id_ + parameters, std::move(body),
                               std::move(headers)}));
    nlohmann::json answer = parse_json(sent.body);
    includes_known_ = includes_known_ || answer.contains("includes_known");
    marked_ = answer.contains("marked");
    stored_ = stored_ || answer.at("stored") != 0;
    uncertain_ += answer.value("uncertain", 0U);
    return answer;
  }
  std::uint64_t uncertain() const { return uncertain_; }

  void print_advice() const {
    if (includes_known_)
      std::puts("This token may not read, so readings that the node had already count as stored.");
    if (!marked_) return;
    std::printf("To undo this import, run%s: dunlin reading delete --import %s\n",
                is_agent_ ? " on a gateway" : "", id_.c_str());
    if (is_agent_ && !stored_)
      std::puts("If a gateway has deleted these readings, add --force to store them again.");
  }

 private:
  const std::string fingerprint_;
  const bool force_;
  std::shared_ptr<NodeClient> node_;
  std::string node_id_, id_;
  std::set<std::string> devices_;  // the names and ids that the node knows
  std::uint64_t uncertain_ = 0;
  bool is_agent_ = false, marked_ = false, stored_ = false, includes_known_ = false,
       warned_ = false;
};

// Sends readings to the node. Returns how many were new.
Result<std::size_t> post_new(ImportTarget& target, const StreamSchema& schema, const Rows& rows,
                             const std::vector<std::uint32_t>& copies) {
  DUNLIN_TRY(target.refuse_own_export(device_times_of(schema, rows)));
  nlohmann::json body = client::posted_readings(schema, rows, 0, rows.size());
  body["skip_known"] = target.skips_known();
  body["copies"] = copies;
  DUNLIN_ASSIGN(const nlohmann::json answer,
                target.post("", body.dump(), {{"Content-Type", "application/json"}}));
  return answer.at("stored").get<std::size_t>();
}

// Copies a pipe or a compressed file, because an import reads it several times.
Result<TemporaryFile> plain_copy_of(InputFile& file) {
  DUNLIN_ASSIGN(TemporaryFile copy, make_temporary_file());
  while (true) {
    DUNLIN_ASSIGN(const std::string_view text, file.peek());
    DUNLIN_TRY(file.decoded());
    if (text.empty()) return {std::move(copy)};
    if (std::fwrite(text.data(), 1, text.size(), copy.get()) != text.size() ||
        std::fflush(copy.get()) != 0)
      return temporary_file_error();
    file.skip(text.size());
  }
}

Result<void> import_through_input(const NodeArguments& args, InputFile& file, ImportOptions options,
                                  ImportTarget& target) {
  options.file = options.name = args.file;
  if (!options.database.empty() && !options.dry_run) {
    DUNLIN_TRY(target.open(args, Needs::agent));
    DUNLIN_ASSIGN(options.database, target.begin(options.database, ""));
  }
  TemporaryFile copy;
  DUNLIN_ASSIGN(const std::string_view start, file.peek());
  if (options.format == "json" && begins_with_large_json(start)) {
    DUNLIN_ASSIGN(copy, make_temporary_file());
    DUNLIN_TRY(write_json_in_parts(file, copy.get()));
  } else if (!file.is_plain_file()) {
    DUNLIN_ASSIGN(copy, plain_copy_of(file));
  }
  if (copy) options.file = "/proc/self/fd/" + std::to_string(::fileno(copy.get()));
  std::optional<ProgressBar> bar(std::in_place);
  options.on_progress = [&](double fraction, std::uint64_t readings) {
    if (fraction >= 1) {
      bar.reset();
      target.print_advice();
    }
    if (bar) bar->draw(fraction, count_of(readings, "reading"));
  };
  const auto store = [&](const StreamSchema& schema, const Rows& rows,
                         const std::vector<std::uint32_t>& copies) -> Result<std::size_t> {
    if (!target.is_open()) DUNLIN_TRY(target.open(args, Needs::agent));
    return post_new(target, schema, rows, copies);
  };
  options.uncertain = [&target] { return target.uncertain(); };
  return import_readings(std::move(options), store);
}

Result<LineCounts> post_lines(ImportTarget& target, const Destination::Batch& batch) {
  const auto& [database, body, name, again] = batch;
  DUNLIN_TRY(target.refuse_own_export(device_times_of(database, body)));
  // Points replace themselves, but the node must look for plain readings that it has already.
  std::string parameters = "&precision=ns";
  if (!database.empty()) parameters += "&db=" + client::escaped(database);
  if (database.empty() && target.skips_known()) parameters += "&skip_known=true";
  decltype(client::Request::headers) headers{{"Content-Type", "text/plain"}};
  if (!name.empty()) headers.insert(headers.end(), {"Idempotency-Key", name});
  if (again) headers.insert(headers.end(), {"Cache-Control", "no-cache"});
  DUNLIN_ASSIGN(const nlohmann::json answer, target.post(parameters, body, std::move(headers)));
  LineCounts counts{.stored = answer.at("stored").get<std::uint64_t>(),
                    .refused = answer.at("refused").get<std::uint64_t>(),
                    .uncertain = answer.value("uncertain", 0U),
                    .repeated = answer.contains("repeated")};
  for (const nlohmann::json& each : answer.at("errors"))
    counts.name_error(each.at("line").get<std::uint64_t>(), each.at("error").get<std::string>());
  return counts;
}

Result<Destination> destination_of(const NodeArguments& args, ImportTarget& target, bool again) {
  DUNLIN_TRY(target.open(args, Needs::node));
  // Fail before the work if the node does not take readings. An empty body tells that.
  DUNLIN_TRY(post_lines(target, {"", "#\n"}));
  return Destination{.post = std::bind_front(post_lines, std::ref(target)),
                     .again = again,
                     .begin = std::bind_front(&ImportTarget::begin, &target)};
}

void print_report(const std::string& file, const LineReport& report, bool dry_run) {
  const auto say = [](std::FILE* to, const std::string& text) {
    std::fprintf(to, "%s\n", query::printable(text).c_str());
  };
  const LineCounts& counts = report.counts;
  for (const auto& [line, why] : counts.errors)
    say(stderr, file + ":" + std::to_string(line) + ": " + why);
  for (const auto& [name, found] : report.databases) {
    say(stdout, file + ": " + count_of(found.readings, name.empty() ? "reading" : "point") +
                    " with " + count_of(found.values, "value") +
                    (name.empty() ? ", without a database" : " for the database " + name));
    const std::string base = name.substr(0, name.find('/'));
    if (!report.databases.contains(base))
      say(stdout, "  If InfluxDB lists this retention policy as the default, import with " +
                      (report.names_policies ? "--default-policy " + name.substr(base.size() + 1)
                                             : "--database " + base) +
                      ". Queries for " + base + " find the points only then.");
    if (name.empty())
      say(stdout, "  Data of InfluxDB needs --database, or it becomes plain readings.");
  }
  if (report.internal_lines > 0)
    say(stdout, "Left out " + count_of(report.internal_lines, "line") +
                    " of _internal, the statistics of InfluxDB itself.");
  if (dry_run) return say(stdout, "Nothing was stored, because of --dry-run.");
  // The node does not count the points that a write replaces.
  const bool has_points = counts.stored > 0 && report.databases.size() > report.databases.count("");
  std::string outcome = count_of(counts.stored, "reading was", "readings were") + " stored";
  if (counts.known > 0 || !has_points)
    outcome += ", and " + count_of(counts.known, "was", "were") + " already there";
  say(stdout, outcome + (has_points ? "; points replace their earlier copies" : ""));
}

Result<void> import_line_file(const NodeArguments& args, InputFile& file, FileFormat format,
                              const ImportOptions& options, const FileArguments& given,
                              ImportTarget& target) {
  Destination destination{
      .post = [](const Destination::Batch&) { return Result<LineCounts>(LineCounts()); }};
  if (!options.dry_run) {
    DUNLIN_ASSIGN(destination, destination_of(args, target, given.again || given.force));
  }
  LineReport report;
  std::optional<ProgressBar> bar(std::in_place);
  const auto draw = [&](std::optional<double> fraction, std::uint64_t values) {
    bar->draw(fraction, count_of(values, "value"));
  };
  const Result<void> done =
      import_lines(file, {format, options.database, given.default_policy, given.precision, draw},
                   std::move(destination), report);
  bar.reset();
  if (!done.ok() && done.error().code == Errc::invalid_argument && report.databases.empty())
    return done;
  target.print_advice();
  print_report(args.file, report, options.dry_run);
  if (!done.ok() || report.counts.refused == 0) return done;
  return {Errc::malformed, count_of(report.counts.refused, "line was", "lines were") +
                               " refused, entirely or in part"};
}

// Returns what an import's id is made of: the options, and the start and the size of the file.
std::string fingerprint_of(const NodeArguments& args, const ImportOptions& options,
                           const FileArguments& given, std::string_view start) {
  std::error_code no_size;  // a pipe
  const std::filesystem::path path = args.file;
  const nlohmann::json settings{options.keys,
                                options.columns,
                                options.tags,
                                options.database,
                                given.precision,
                                given.default_policy,
                                path.filename().string(),
                                std::filesystem::file_size(path, no_size)};
  return settings.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + given.format +
         std::string(start.substr(0, InputFile::kRecordBytesMax));
}

// Sets `fingerprint` if it is empty, so that the files of one command are one import.
Result<int> import_file(const NodeArguments& args, ImportOptions options,
                        const FileArguments& given, std::string& fingerprint) {
  if (args.file == "-" && ::isatty(STDIN_FILENO) != 0)
    return {Errc::invalid_argument, "send the data through a pipe, or name a file"};
  if (!options.database.empty() && !formats::check_field_name(options.database).ok())
    return {Errc::invalid_argument, "the name of a database has up to 128 printable bytes"};
  DUNLIN_ASSIGN(const std::unique_ptr<InputFile> file, InputFile::open(args.file, given.encoding));
  DUNLIN_ASSIGN(const std::string_view start, file->peek());
  if (start.empty() && !(options.database.empty() && options.keys.empty()))
    return {Errc::invalid_argument, args.file + " is empty; check whether the export has failed"};
  FileFormat format = format_of_file(start);
  // The reader of JSON can then name a first line that is none.
  if (format == FileFormat::csv && lower(args.file).ends_with(".json")) format = FileFormat::json;
  options.format = !given.format.empty()              ? given.format
                   : options.keys.contains("pattern") ? "regex"
                   : format == FileFormat::csv        ? "csv"
                   : format != FileFormat::json       ? ""
                   : begins_like_senml(start)         ? "senml"
                                                      : "json";
  const bool is_native = options.format.empty();
  if (!is_native && (given.again || !given.precision.empty() || !given.default_policy.empty()))
    return {Errc::invalid_argument,
            "--default-policy, --precision and --again are not for CSV and JSON"};
  if (is_native && !(options.keys.empty() && options.columns.empty() && options.tags.empty()))
    return {Errc::invalid_argument, args.file +
                                        " names its streams, tags and times itself; leave out the "
                                        "options for CSV and JSON"};
  if (fingerprint.empty()) {
    fingerprint = fingerprint_of(args, options, given, start);
    for (std::size_t i = 1; i < given.files.size(); ++i) fingerprint += given.files[i];
  }
  ImportTarget target(fingerprint, given.force);
  const Result<void> done = is_native
                                ? import_line_file(args, *file, format, options, given, target)
                                : import_through_input(args, *file, options, target);
  if (target.uncertain() > 0) {
    std::printf(
        "%s left out. Retention has kept only rollups of their times, which may count "
        "them already. If they are new, import only them with --force. Or delete these "
        "hours, and import again.\n",
        count_of(target.uncertain(), "reading was", "readings were").c_str());
  }
  if (done.ok()) return kOk;
  if (done.error().code != Errc::storage_full) return done.error();
  return {Errc::storage_full, done.error().context +
                                  ". Import again when there is room, or when gateways have the "
                                  "agent's readings: it continues there"};
}

// Goes on after a file that is invalid, but not after a failure of the node.
Result<int> import_files(NodeArguments args, ImportOptions options, const FileArguments& given) {
  std::string fingerprint;
  std::size_t failed = 0;
  std::optional<bool> agreed;
  options.on_answer = [&](bool yes) { agreed = yes; };
  options.further_files = given.files.size();
  for (const std::string& file : given.files) {
    args.file = file;
    --options.further_files;
    const Result<int> done = import_file(args, options, given, fingerprint);
    if (given.files.size() == 1 || agreed == false) return done;
    options.yes = options.yes || agreed == true;
    if (done.ok()) continue;
    constexpr Errc kOfOneFile[] = {Errc::malformed, Errc::truncated, Errc::invalid_argument,
                                   Errc::not_found, Errc::config,    Errc::io};
    if (std::ranges::count(kOfOneFile, done.error().code) == 0) return done;
    std::fflush(stdout);
    std::fprintf(stderr, "%s\n", query::printable(file + ": " + done.error().context).c_str());
    ++failed;
  }
  if (failed == 0) return kOk;
  return {Errc::malformed, std::to_string(failed) + " of " + count_of(given.files.size(), "file") +
                               " could not be imported completely"};
}

constexpr std::pair<const char*, const char*> kReadingOptions[] = {
    {"--stream", "Store the readings in this stream (default: the name of the file)"},
    {"--time", "Take the times from this column (default: the one that looks like times)"},
    {"--time-format", "Read the times with this format, such as '%d.%m.%Y %H:%M'"},
    {"--timezone",
     "Read the times in this zone, such as Europe/Berlin (default: the file's, or yours)"},
    {"--column", "Take only this column, as 'NAME=FIELD:TYPE:UNIT'; repeat it for several"},
    {"--tag", "Tell sensors apart by this column, or add a fixed KEY=VALUE; repeat it for several"},
    {"--delimiter", "Split the lines at this character"},
    {"--decimal", "Read this character as the decimal point"},
    {"--header", "Say with true or false whether the first line names the columns"},
    {"--skip-rows", "Skip this many lines at the start"},
    {"--each", "Take the readings of JSON from this member, which is a list"},
    {"--root", "Take the values of JSON from this member"},
    {"--name", "Take the stream's name from this member of JSON"},
    {"--pattern", "Read lines of text with the named groups of this regular expression"}};

constexpr char kEncodingHelp[] =
    "Read the file in this encoding, such as windows-1252 (default: UTF-8)";

void add_table_options(CLI::App& app, const std::shared_ptr<FileArguments>& given) {
  app.add_option("--encoding", given->encoding, kEncodingHelp);
  app.add_option_function<std::string>(
         "--delimiter", [given](const std::string& text) { given->table.delimiter = text[0]; },
         "Split the lines at this character")
      ->check([](const std::string& text) -> std::string {
        return text.size() == 1 && text != "\"" ? "" : "write one character, and no quote";
      });
  app.add_option_function<std::string>(
         "--decimal",
         [given](const std::string& text) { given->table.decimal_comma = text == ","; },
         "Read this character as the decimal point")
      ->check([](const std::string& text) -> std::string {
        return text == "." || text == "," ? "" : "write . or ,";
      });
  app.add_option("--dates", given->table.dates,
                 "Read ambiguous dates as dmy, mdy or ymd, or keep all dates as text")
      ->check(CLI::IsMember({"dmy", "mdy", "ymd", "text"}));
  app.add_option("--skip-rows", given->table.skip_rows, "Skip this many lines at the start")
      ->check(CLI::NonNegativeNumber);
}

}  // namespace

void add_import_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<ImportOptions>();
  const auto lines = std::make_shared<FileArguments>();
  const auto run = [options, lines](const NodeArguments& args) {
    return import_files(args, *options, *lines);
  };
  NodeCommand command(noun(app, "reading"), chosen, "import",
                      "Import readings from files. It reads CSV, JSON, SenML, line "
                      "protocol, and the exports of InfluxDB and of Dunlin, also with gzip or "
                      "zstd. The same import again resumes, and doubles nothing",
                      run, Needs::nothing);
  command.app->add_option("file", lines->files, "Files to import, or - for standard input")
      ->required();
  for (const auto& [name, help] : kReadingOptions) {
    std::string key = name + 2;
    std::ranges::replace(key, '-', '_');
    const auto add = [options, key](const std::string& value) {
      if (key == "column") {
        options->columns.push_back(value);
      } else if (key == "tag") {
        options->tags.push_back(value);
      } else {
        options->keys[key] = value;
      }
    };
    command.app->add_option(name)->description(help)->each(add)->take_all()->group(
        "For CSV and JSON");
  }
  command.app
      ->add_option("--format", lines->format,
                   "Read the file as csv, json or senml (default: what it looks like)")
      ->check(CLI::IsMember({"csv", "json", "senml"}));
  command.app->add_option("--encoding", lines->encoding, kEncodingHelp);
  command.app->add_option("--database", options->database,
                          "Store points of this database or bucket, whichever the file names");
  command.app->add_option("--default-policy", lines->default_policy,
                          "Make this retention policy of the file the default one");
  command.app
      ->add_option("--precision", lines->precision,
                   "Read the times of line protocol as s, ms, us or ns (default: ns)")
      ->check(CLI::IsMember({"s", "ms", "us", "ns"}));
  command.app->add_flag("--again", lines->again, "Store again what an earlier import has stored");
  command.app->add_flag("--force", lines->force,
                        "Also store readings that the node has, after a gateway has deleted them");
  command.app->add_flag("--dry-run", options->dry_run, "Show what the file has, and store nothing");
  command.app->add_flag("--yes", options->yes,
                        "Do not ask for confirmation before storing CSV or JSON");

  NodeCommand rows(
      noun(app, "table"), chosen, "import", "Insert or update rows from a CSV file",
      [options, lines](const NodeArguments& args) { return import_rows(args, *options, *lines); },
      Needs::node);
  rows.with("table", &NodeArguments::table, "Name of the table, which may be new")
      .with("file", &NodeArguments::file, "CSV file whose header names the columns")
      .with_wait();
  add_table_options(*rows.app, lines);
  rows.app->add_flag("--dry-run", options->dry_run, "Show what the file has, and store nothing");
  rows.app->add_flag("--yes", options->yes, "Do not ask before creating the table");
}

}  // namespace dunlin::cli
