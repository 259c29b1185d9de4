// The command import: puts a file into a table or into streams.
#include <sqlite3.h>
#include <unistd.h>

#include <cmath>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <span>

#include "cli/client/selection.h"
#include "cli/commands/node_command.h"
#include "cli/import/import_lines.h"
#include "cli/import/import_readings.h"
#include "cli/import/point_line.h"
#include "cli/import/table_guess.h"
#include "common/base/os/files.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/daemon/print_sql.h"
#include "common/formats/csv_layout.h"
#include "common/formats/field_spec.h"
#include "common/formats/text.h"

namespace dunlin::cli {

namespace {

constexpr std::size_t kImportValuesMax = 2000;  // maximum number of values in one INSERT
constexpr std::size_t kRecordBytesMax = 128 * 1024;
constexpr std::size_t kPreviewTableRows = 5;
constexpr char kOtherWidth[] = "the row has another number of fields than the header";

// Converts an unquoted CSV field to an SQL value. It becomes a number only if the conversion
// round-trips exactly, so 007 stays text.
SqlValue bare_value(const std::string& text) {
  if (text.empty()) return {};
  const std::int64_t integer = std::strtoll(text.c_str(), nullptr, 10);
  if (std::to_string(integer) == text) return integer;
  const double real = std::strtod(text.c_str(), nullptr);
  char again[32];
  if (std::isfinite(real) && text == sqlite3_snprintf(sizeof again, again, "%!.15g", real))
    return real;
  return text;
}

// Turns a number such as 1,50 into 1.50, and leaves other texts alone.
std::string with_decimal_point(const std::string& text) {
  std::string number = text;
  std::ranges::replace(number, ',', '.');
  return is_decimal_text(number) ? number : text;
}

// Returns whether the point may as well separate thousands, as in 1.200.
bool has_ambiguous_point(std::string_view text) {
  if (text.starts_with('-')) text.remove_prefix(1);
  return is_decimal_text(text) && text[0] != '0' && text.size() <= 7 && text.size() > 4 &&
         text[text.size() - 4] == '.';
}

struct TableFile {
  std::ifstream in;
  std::optional<char> delimiter = {};       // the header decides
  std::set<std::size_t> text_columns = {};  // their commas are never decimal commas
};

// Reads a record of RFC 4180, as `sql --format csv` writes it: an empty field without quotes is
// NULL. Skips empty lines, and returns no fields at the end.
Result<SqlValues> read_record(TableFile& file) {
  std::istream& in = file.in;
  while (in.peek() == '\n' || in.peek() == '\r') in.get();
  SqlValues fields;
  if (in.eof()) return fields;
  formats::CsvRow row(formats::CsvRow::Blanks::keep);
  std::string record;
  Result<void> split;
  // A quoted cell may go on in the next line.
  for (std::string line; (record.empty() || row.unclosed()) && std::getline(in, line);) {
    if (!file.delimiter) file.delimiter = formats::delimiter_of(line);
    const bool may_end = record.empty() || line.find('"') != line.npos;
    record += record.empty() ? line : '\n' + line;
    if (record.size() > kRecordBytesMax)
      return {Errc::malformed, "a quote is not closed, or the row is longer than 128 KiB"};
    if (may_end)
      split = row.split(std::string_view(record).substr(0, record.find_last_not_of('\r') + 1),
                        *file.delimiter);
  }
  if (in.bad()) return {Errc::io, "cannot read the file"};
  DUNLIN_TRY(split);
  if (!is_utf8(record)) return {Errc::malformed, "save the file with the encoding UTF-8"};
  for (std::size_t i = 0; i < row.cells().size(); ++i) {
    std::string text(unescape_formula(row.cells()[i]));
    if (const std::string bare(formats::without_blanks(text));
        !row.is_quoted(i) && !file.text_columns.contains(i) &&
        number_from<double>(with_decimal_point(bare)))
      text = bare;
    const bool decimal_comma = file.delimiter == ';' && !file.text_columns.contains(i);
    if (decimal_comma && !row.is_quoted(i) && has_ambiguous_point(text))
      return {Errc::malformed, text +
                                   " is ambiguous in a file with semicolons; use decimal commas "
                                   "and no separator for thousands"};
    fields.push_back(row.is_quoted(i)
                         ? SqlValue(text)
                         : bare_value(decimal_comma ? with_decimal_point(text) : text));
  }
  return fields;
}

class RowImport {
 public:
  RowImport(SharedTables& tables, const std::string& table, const SqlValues& header)
      : tables_(tables), columns_(header.size()) {
    for (const SqlValue& name : header) {
      const std::string comma = places_.empty() ? "" : ", ",
                        column = double_quoted(query::plain_text(name));
      insert_ += comma + column;
      places_ += comma + "?";
      update_ += comma + column + " = excluded." + column;
    }
    insert_ = "INSERT INTO " + double_quoted(table) + "(" + insert_ + ") VALUES";
  }

  // Imports rows until the first invalid one. The rows before that one stay imported.
  Result<void> run(TableFile& file) {
    SqlValues values;
    while (true) {
      const Result<SqlValues> row = read_record(file);
      const bool good = row.ok() && row->size() == columns_;
      if (good) values.insert(values.end(), row->begin(), row->end());
      if (!good || values.size() >= kImportValuesMax) DUNLIN_TRY(write(std::exchange(values, {})));
      if (!row.ok()) return row.error();
      if (row->empty()) return {};
      if (!good) return {Errc::malformed, kOtherWidth};
    }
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

// Shows the first rows of a file, and returns a CREATE TABLE that fits all its rows. Leaves `file`
// where it was.
Result<std::string> preview_table(const NodeArguments& args, const SqlValues& header,
                                  TableFile& file) {
  std::istream& in = file.in;
  in.clear();  // the header may have ended the file
  const std::streampos start = in.tellg();
  if (start < 0) return {Errc::invalid_argument, "create the table first, or import a plain file"};
  SqlResult first;
  for (const SqlValue& name : header) first.columns.push_back(query::plain_text(name));
  TableGuess guess(first.columns);
  std::size_t rows = 0;
  for (;; ++rows) {
    const Result<SqlValues> row = read_record(file);
    if (row.ok() && row->empty()) break;
    if (!row.ok() || row->size() != header.size())
      return {Errc::malformed,
              args.file + ", row " + std::to_string(rows + 1) +
                  " after the header: " + (row.ok() ? kOtherWidth : row.error().context)};
    guess.add(*row);
    if (rows < kPreviewTableRows) first.rows.push_back(*row);
  }
  in.clear();
  in.seekg(start);
  const std::string create = guess.create_statement(args.table);
  daemon::print_line("The table does not exist. This definition fits the " + count_of(rows, "row") +
                     " of the file:\n\n" + create + ";\n");
  DUNLIN_TRY(daemon::print_result(first, "text"));
  if (!guess.has_key())
    std::puts(
        "\nThe file has no key, so rows get generated ids, and a second import doubles them.");
  std::puts("\nFor other types or another key, create the table with `dunlin sql` first.");
  return create;
}

// Returns the places in `header` of the table's columns of the type TEXT.
Result<std::set<std::size_t>> text_columns_of(SharedTables& tables, const std::string& table,
                                              const SqlValues& header) {
  DUNLIN_ASSIGN(
      const SqlResult texts,
      tables.query("SELECT lower(name) FROM pragma_table_info(?, 'tables') WHERE type = 'TEXT'",
                   {SqlValue(table)}));
  std::set<std::size_t> places;
  for (std::size_t i = 0; i < header.size(); ++i) {
    const SqlValues name{SqlValue(lower(query::plain_text(header[i])))};
    if (std::ranges::count(texts.rows, name) > 0) places.insert(i);
  }
  return places;
}

Result<int> import_rows(const NodeArguments& args, const ImportOptions& options) {
  DUNLIN_ASSIGN(const Target node, find_node(args.named, Needs::node));
  TableFile file{std::ifstream(args.file, std::ios::binary)};
  if (!file.in) return {Errc::io, "cannot open " + args.file + ": " + last_os_error()};
  if (file.in.peek() == 0xef) file.in.ignore(3);  // a byte-order mark
  DUNLIN_ASSIGN(SqlValues header, read_record(file));
  if (header.empty()) return {Errc::malformed, args.file + " is empty"};
  DUNLIN_ASSIGN(const auto tables, open_tables(node));
  const Result<SqlResult> found =
      tables->query("SELECT * FROM tables." + double_quoted(args.table) + " LIMIT 0");
  if (!found.ok() && found.error().code != Errc::invalid_argument) return found.error();
  for (SqlValue& name : header) {
    const std::string heading = query::plain_text(name);
    if (!found.ok() || std::ranges::count(found->columns, heading) == 0)
      name = column_for_heading(heading);
  }
  std::string create;
  if (!found.ok()) {
    DUNLIN_ASSIGN(create, preview_table(args, header, file));
    DUNLIN_TRY(tables->dry_run(create));
  }
  if (options.dry_run) {
    std::puts("Nothing was stored, because of --dry-run.");
    return kOk;
  }
  RowImport job(*tables, args.table, header);
  if (!create.empty()) {
    DUNLIN_ASSIGN(const bool confirmed,
                  options.yes ? true : confirms("Create this table for the whole fleet?"));
    if (!confirmed) return kFailure;
    DUNLIN_ASSIGN(job.writes.emplace_back(), tables->write(create));
  }
  if (file.delimiter == ';') {
    DUNLIN_ASSIGN(file.text_columns, text_columns_of(*tables, args.table, header));
  }
  const Result<void> done = job.run(file);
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

// Copies a pipe or a compressed file, because an import reads CSV twice.
Result<TemporaryFile> plain_copy_of(InputFile& file) {
  DUNLIN_ASSIGN(TemporaryFile copy, make_temporary_file());
  while (true) {
    DUNLIN_ASSIGN(const std::string_view text, file.peek());
    if (text.empty()) return {std::move(copy)};
    if (std::fwrite(text.data(), 1, text.size(), copy.get()) != text.size() ||
        std::fflush(copy.get()) != 0)
      return temporary_file_error();
    file.skip(text.size());
  }
}

Result<void> import_csv(const NodeArguments& args, InputFile& file, ImportOptions options,
                        ImportTarget& target) {
  options.file = options.name = args.file;
  if (!options.database.empty() && !options.dry_run) {
    DUNLIN_TRY(target.open(args, Needs::agent));
    DUNLIN_ASSIGN(options.database, target.begin(options.database, ""));
  }
  TemporaryFile copy;
  if (!file.is_plain_file()) {
    DUNLIN_ASSIGN(copy, plain_copy_of(file));
    options.file = "/proc/self/fd/" + std::to_string(::fileno(copy.get()));
  }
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

// The options beside those of CSV.
struct LineArguments {
  std::vector<std::string> files;
  std::string precision, default_policy;
  bool again = false, force = false;
};

Result<void> import_line_file(const NodeArguments& args, InputFile& file, FileFormat format,
                              const ImportOptions& options, const LineArguments& given,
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
                           const LineArguments& given, std::string_view start) {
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
  return settings.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) +
         std::string(start.substr(0, InputFile::kRecordBytesMax));
}

// Sets `fingerprint` if it is empty, so that the files of one command are one import.
Result<int> import_file(const NodeArguments& args, const ImportOptions& options,
                        const LineArguments& given, std::string& fingerprint) {
  if (args.file == "-" && ::isatty(STDIN_FILENO) != 0)
    return {Errc::invalid_argument, "send the data through a pipe, or name a file"};
  if (!options.database.empty() && !formats::check_field_name(options.database).ok())
    return {Errc::invalid_argument, "the name of a database has up to 128 printable bytes"};
  DUNLIN_ASSIGN(const std::unique_ptr<InputFile> file, InputFile::open(args.file));
  DUNLIN_ASSIGN(const std::string_view start, file->peek());
  if (start.empty() && !options.database.empty())
    return {Errc::invalid_argument, args.file + " is empty; check whether the export has failed"};
  const FileFormat format = format_of_file(start);
  if (format == FileFormat::csv &&
      (given.again || !given.precision.empty() || !given.default_policy.empty()))
    return {Errc::invalid_argument, "--default-policy, --precision and --again are not for CSV"};
  if (format != FileFormat::csv &&
      !(options.keys.empty() && options.columns.empty() && options.tags.empty()))
    return {Errc::invalid_argument, args.file +
                                        " names its streams, tags and times itself; leave out the "
                                        "options for CSV"};
  if (fingerprint.empty()) {
    fingerprint = fingerprint_of(args, options, given, start);
    for (std::size_t i = 1; i < given.files.size(); ++i) fingerprint += given.files[i];
  }
  ImportTarget target(fingerprint, given.force);
  const Result<void> done = format == FileFormat::csv
                                ? import_csv(args, *file, options, target)
                                : import_line_file(args, *file, format, options, given, target);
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
Result<int> import_files(NodeArguments args, ImportOptions options, const LineArguments& given) {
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
    {"--timezone", "Read the times in this zone, such as Europe/Berlin (default: UTC)"},
    {"--column", "Take only this column, as 'NAME=FIELD:TYPE:UNIT'; repeat it for several"},
    {"--tag", "Tell sensors apart by this column, or add a fixed KEY=VALUE; repeat it for several"},
    {"--delimiter", "Split the lines at this character"},
    {"--decimal", "Read this character as the decimal point"},
    {"--header", "Say with true or false whether the first line names the columns"},
    {"--skip-rows", "Skip this many lines at the start"}};

}  // namespace

void add_import_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<ImportOptions>();
  const auto lines = std::make_shared<LineArguments>();
  const auto run = [options, lines](const NodeArguments& args) {
    return import_files(args, *options, *lines);
  };
  NodeCommand command(noun(app, "reading"), chosen, "import",
                      "Import readings from files. It reads CSV, line "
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
    command.app->add_option(name)->description(help)->each(add)->take_all()->group("For CSV");
  }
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
  command.app->add_flag("--yes", options->yes, "Do not ask for confirmation before storing CSV");

  NodeCommand rows(
      noun(app, "table"), chosen, "import", "Insert or update rows from a CSV file",
      [options](const NodeArguments& args) { return import_rows(args, *options); }, Needs::nothing);
  rows.with("table", &NodeArguments::table, "Name of the table, which may be new")
      .with("file", &NodeArguments::file, "CSV file whose first line names the columns")
      .with_wait();
  rows.app->add_flag("--dry-run", options->dry_run, "Show what the file has, and store nothing");
  rows.app->add_flag("--yes", options->yes, "Do not ask before creating the table");
}

}  // namespace dunlin::cli
