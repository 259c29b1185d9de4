#include "cli/import/import_lines.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "cli/import/annotated_csv.h"
#include "cli/import/field_joiner.h"
#include "cli/import/point_line.h"
#include "common/base/text/json.h"
#include "common/core/log/points.h"
#include "common/query/output/export_format.h"

namespace dunlin::cli {

namespace {

// Each database has a line in the report, and so costs memory.
constexpr std::size_t kDatabasesMax = 1000;

// Returns a value of JSON as line protocol has it; "" for null.
Result<std::string> line_value_of(const nlohmann::ordered_json& value) {
  if (value.is_structured()) return {Errc::malformed, "a value is an object or an array"};
  if (value.is_string()) return query::quoted_line_text(value.get_ref<const std::string&>());
  return value.is_null() ? "" : value.dump() + (value.is_number_integer() ? "i" : "");
}

// Converts a line of `dunlin reading export --format jsonl` to that of `--format line`. Returns
// false if the line has no value.
Result<bool> convert_json_line(std::string_view text, std::string& line) try {
  if (text.find_first_not_of(" \t\r") == text.npos) return false;
  const auto reading = parse_json<nlohmann::ordered_json>(text);
  const auto tags = reading.value("tags", std::map<std::string, std::string>());
  const nlohmann::ordered_json& fields = reading.at("fields");
  const nlohmann::ordered_json& micros = reading.at("time");
  std::int64_t time = 0;
  if (!micros.is_number_integer() || !fields.is_object() || std::abs(micros.get<double>()) > 9.2e15)
    return {Errc::malformed, "the line has no fields, or no time between the years 1679 and 2261"};
  time = micros.get<std::int64_t>() * 1000;
  line = query::escaped_measurement(reading.at("stream").get<std::string>());
  std::string device = reading.value("name", "");
  if (device.empty()) device = reading.value("node", "");
  // The points of a series must all get the same tag, also if only some have a field of its name.
  const bool is_point = tags.contains(std::string(kDatabaseTag));
  const auto is_taken = [&](const std::string& key) {
    return tags.contains(key) || (!is_point && fields.contains(key));
  };
  std::string device_key = is_taken("name") ? "device_name" : "name";
  while (is_taken(device_key)) device_key += "_2";
  if (!device.empty()) line += "," + device_key + "=" + query::escaped_line_key(device);
  for (const auto& [key, value] : tags)
    line += "," + query::escaped_line_key(key) + "=" + query::escaped_line_key(value);
  char separator = ' ';
  for (const auto& [key, value] : fields.items()) {
    if (key == kNanosField && (is_point || value == 0)) {
      if (value.is_number_integer()) time += value.get<std::int64_t>() % 1000;
      continue;
    }
    DUNLIN_ASSIGN(const std::string written, line_value_of(value));
    if (!written.empty())
      line += std::exchange(separator, ',') + query::escaped_field_key(key) + "=" + written;
  }
  line += " " + std::to_string(time);
  return separator == ',';
} catch (const nlohmann::json::exception&) {
  return {Errc::malformed, "the line is not one of `dunlin reading export --format jsonl`"};
}

// Returns whether a text begins with an object, or with a list of objects.
bool begins_like_json(std::string_view text) {
  const auto take = [&](char wanted) {
    text.remove_prefix(std::min(text.find_first_not_of(" \t\r\n"), text.size()));
    const bool found = text.starts_with(wanted);
    if (found) text.remove_prefix(1);
    return found;
  };
  take('[');
  return take('{') && take('"');
}

// Returns whether the first line has the form of an export, whose times count microseconds.
bool is_exported_json(std::string_view text) {
  constexpr double kMicrosMin = 1e14, kMicrosMax = 1e16;  // of the years 1973 and 2286
  const nlohmann::json line = parse_json(text.substr(0, text.find('\n')));
  if (!line.is_object() || !line.contains("stream") || !line.contains("fields") ||
      !line.contains("time"))
    return false;
  const double time = line["time"].is_number_integer() ? line["time"].get<double>() : 0;
  return (line.contains("node") && !line["time"].is_string()) ||
         (time >= kMicrosMin && time < kMicrosMax);
}

class LineImport {
 public:
  LineImport(InputFile& file, const LineOptions& options, Destination destination,
             LineReport& report)
      : file_(file),
        options_(options),
        report_(report),
        destination_(destination),
        uploader_(std::move(destination), report.counts),
        joiner_(options.format == FileFormat::annotated_csv ? FieldJoiner::Order::any
                                                            : FieldJoiner::Order::by_series,
                std::bind_front(&LineImport::send_point, this)) {}

  Result<void> run() {
    const Result<void> done = send_all();
    const Result<void> answered = uploader_.await_answer();
    return done.ok() ? answered : done;
  }

 private:
  Result<void> send_all() {
    while (true) {
      DUNLIN_ASSIGN(const std::string_view ahead, file_.peek());
      if (ahead.empty()) break;
      const std::string_view text = ahead.substr(0, InputFile::kRecordBytesMax);
      number_ = file_.line();
      const bool native = options_.format == FileFormat::line_protocol;
      const Result<std::size_t> size = native ? read_line(text) : read_row(text);
      if (!size.ok() && size.error().code == Errc::unsupported)
        return {Errc::malformed, "line " + std::to_string(number_) + ": " + size.error().context};
      const bool has_values = !size.ok() || !line_.fields.empty();
      if (has_values && !file_.decoded().ok() &&
          text.substr(0, size.value_or(text.find('\n'))).contains(kUndecodable)) {
        refuse(std::string("the line has bytes of another encoding") + kEncodingAdvice);
        if (size.ok()) file_.skip(*size - 1);
        DUNLIN_TRY(file_.skip_line());
        continue;
      }
      if (!size.ok() || (*size == text.size() && ahead.size() > text.size())) {
        refuse(size.ok() ? "the line is longer than 256 KiB" : size.error().context);
        DUNLIN_TRY(file_.skip_line());
        continue;
      }
      if (!line_.fields.empty()) DUNLIN_TRY(take_line());
      file_.skip(*size);
    }
    DUNLIN_TRY(joiner_.finish());
    DUNLIN_TRY(uploader_.finish());
    if (options_.default_policy.empty() || has_default_policy_) return {};
    return {Errc::invalid_argument, "the file has no retention policy " + options_.default_policy +
                                        ", so none became the default one"};
  }

  // The next two functions put the values of the first record of `text` into `line_`, and return
  // the record's size.
  Result<std::size_t> read_line(std::string_view text) {
    line_.fields.clear();
    const std::size_t end = text.find('\n');
    const std::string_view first = text.substr(0, end);
    const std::size_t start = first.find_first_not_of(" \t\r");
    if (start == first.npos || first[start] == '#' || (in_ddl_ && first.starts_with("CREATE "))) {
      const std::string_view trimmed = first.substr(0, first.find_last_not_of('\r') + 1);
      read_comment(trimmed);
      if (const Result<void> listed = read_ddl(trimmed); !listed.ok())
        return {Errc::unsupported, listed.error().context};
      return end == text.npos ? text.size() : end + 1;
    }
    DUNLIN_ASSIGN(const std::size_t size, split_point_line(text, line_));
    // InfluxDB ends every line, so this one may have lost digits of its time.
    if (!file_database_.empty() && text[size - 1] != '\n' && size < InputFile::kRecordBytesMax)
      return {Errc::truncated, "the file ends in the middle of this line, so it is incomplete"};
    return size;
  }

  Result<std::size_t> read_row(std::string_view text) {
    line_.fields.clear();
    const bool csv = options_.format == FileFormat::annotated_csv;
    const std::string_view row = text.substr(0, csv ? csv_row_size(text) : text.find('\n'));
    DUNLIN_ASSIGN(const bool has_values,
                  csv ? csv_.convert(row, converted_) : convert_json_line(row, converted_));
    if (has_values) DUNLIN_TRY(split_point_line(converted_, line_));
    return std::min(row.size() + 1, text.size());
  }

  // Follows the comments with which `influx_inspect export` structures its output.
  void read_comment(std::string_view comment) {
    if (comment == "# DDL" || comment == "# DML") in_ddl_ = comment == "# DDL";
    const std::size_t colon = comment.find(':');
    const std::string_view key = comment.substr(0, colon);
    if (colon == comment.npos || !key.starts_with("# CONTEXT-")) return;
    std::string_view value = comment.substr(colon + 1);
    while (value.starts_with(' ')) value.remove_prefix(1);
    if (key == "# CONTEXT-DATABASE") file_database_ = value;
    if (key == "# CONTEXT-RETENTION-POLICY") file_policy_ = value;
    series_.clear();
  }

  // An export lists its retention policies first, so a conflict shows before any point is stored.
  Result<void> read_ddl(std::string_view line) {
    constexpr std::string_view kCreate = "CREATE DATABASE ", kName = " WITH NAME ";
    if (!line.starts_with(kCreate) || line.find('\\') != line.npos) return {};
    std::string names(line.substr(kCreate.size()));
    std::erase(names, '"');
    const std::size_t cut = names.find(kName);
    if (cut == names.npos || names.substr(0, cut) == "_internal") return {};
    DUNLIN_TRY(target_of(names.substr(0, cut), names.substr(cut + kName.size())));
    return {};
  }

  // Returns the tag `_db` for the points of a retention policy. Fails if another policy has that
  // tag.
  Result<std::string> target_of(std::string database, std::string policy) {
    if (database.empty() && !policy.empty())
      database = options_.database.substr(0, options_.database.find('/'));
    if (database.empty() && !options_.default_policy.empty())
      return {Errc::invalid_argument,
              "the file names no retention policy; leave out --default-policy"};
    if (database.empty()) return database_name(options_.database);
    if (policy.empty()) policy = "autogen";
    const bool is_default = policy == options_.default_policy;
    report_.names_policies |= policy != "autogen";
    has_default_policy_ |= is_default;
    const std::string& wanted = options_.database.empty() ? database : options_.database;
    const bool names_policy = options_.database.find('/') != std::string::npos;
    if (names_policy && database_name(database, policy) != database &&
        !wanted.ends_with("/" + policy))
      return {Errc::invalid_argument, "the file has the retention policy " + policy +
                                          ", which --database " + wanted +
                                          " would merge with another one. Name only the database, "
                                          "and choose its default with --default-policy"};
    const std::string target = database_name(wanted, names_policy || is_default ? "" : policy);
    const std::string source = database + "/" + policy;
    const std::string& first = sources_.try_emplace(target, source).first->second;
    if (sources_.size() > kDatabasesMax)
      return {Errc::too_large, "the file names more than 1000 databases"};
    if (first == source) return target;
    return {Errc::invalid_argument,
            first + " and " + source + " would be merged into " + target +
                ". Export them one by one, and give one another name with --database"};
  }

  // Sets `database_` and `key_` for the series of `line_`.
  Result<void> set_series(const SortedSeries& sorted) {
    const std::string& tag = sorted.database;
    const std::size_t slash = tag.find('/');
    DUNLIN_ASSIGN(database_, tag.empty()
                                 ? target_of(file_database_, file_policy_)
                                 : target_of(tag.substr(0, slash),
                                             slash == tag.npos ? "" : tag.substr(slash + 1)));
    series_ = line_.series;
    key_ = database_ + "\n" + sorted.text;
    return {};
  }

  Result<void> take_line() {
    if (file_database_ == "_internal") {
      ++report_.internal_lines;
      return {};
    }
    if (line_.series != series_ || series_.empty()) {
      const Result<SortedSeries> sorted = sort_series(line_.series);
      if (!sorted.ok()) {
        refuse(sorted.error().context);
        return {};
      }
      DUNLIN_TRY(set_series(*sorted));
    }
    // An import that made times up would store other readings each time it runs.
    std::int64_t time = 0;
    if (!line_.time || __builtin_mul_overflow(*line_.time, nanos_per_tick_, &time)) {
      refuse(line_.time ? "the time is out of range" : "the line has no timestamp");
      return {};
    }
    // Seconds, milliseconds and microseconds of our days would all lie before May 1970.
    if (values_ == 0 && options_.format == FileFormat::line_protocol && file_database_.empty() &&
        options_.precision.empty() && time > 0 && time < 10'000'000'000'000'000)
      return {Errc::invalid_argument, "the time " + std::to_string(time) + " in line " +
                                          std::to_string(number_) +
                                          " does not seem to count nanoseconds; name its unit "
                                          "with --precision"};
    values_ += line_.fields.size();
    count_step();
    if (database_.empty()) {
      const std::string_view last = line_.fields.back();
      const std::string_view fields(line_.fields.front().data(), last.data() + last.size());
      return send({"", line_.series, fields, time, number_}, line_.fields.size());
    }
    for (const std::string_view field : line_.fields)
      DUNLIN_TRY(joiner_.add({key_, time, field, number_}));
    return {};
  }

  Result<void> send_point(const FieldJoiner::Fields& point, std::size_t values) {
    const std::size_t cut = point.series.rfind('\n');
    count_step();
    return send({point.series.substr(0, cut), point.series.substr(cut + 1), point.text, point.time,
                 point.line},
                values);
  }

  // Returns the name under which the node takes the points of `target`.
  Result<std::string> announce(const std::string& target) {
    if (!destination_.begin || target.empty()) return target;
    DUNLIN_TRY(uploader_.await_answer());  // the node gets one request at a time
    const auto source = sources_.find(target);
    const bool names_policy = options_.database.find('/') != std::string::npos;
    return destination_.begin(
        names_policy ? options_.database : target,
        source == sources_.end() ? "" : source->second.substr(source->second.find('/') + 1));
  }

  Result<void> send(Uploader::Line line, std::size_t values) {
    if (found_ == nullptr || found_->first != line.database) {
      const std::string target(line.database);
      if (!report_.databases.contains(target)) {
        DUNLIN_ASSIGN(posted_as_[target], announce(target));
      }
      found_ = &*report_.databases.try_emplace(target).first;
    }
    line.database = posted_as_.at(found_->first);
    found_->second.readings += 1;
    found_->second.values += values;
    return uploader_.add(line);
  }

  void refuse(const std::string& why) {
    report_.counts.refused += 1;
    report_.counts.name_error(number_, why);
  }

  // Reading and sending each count as half of the work.
  void count_step() {
    if (++steps_ % 4096 != 0 || !options_.on_progress) return;
    std::optional<double> fraction = file_.fraction();
    if (fraction) *fraction *= (1 + joiner_.fraction()) / 2;
    options_.on_progress(fraction, values_);
  }

  InputFile& file_;
  const LineOptions& options_;
  LineReport& report_;
  const std::int64_t nanos_per_tick_ = options_.precision == "s"    ? 1'000'000'000
                                       : options_.precision == "ms" ? 1'000'000
                                       : options_.precision == "us" ? 1000
                                                                    : 1;
  const Destination destination_;
  Uploader uploader_;
  FieldJoiner joiner_;
  AnnotatedCsv csv_;
  std::string file_database_, file_policy_;
  bool in_ddl_ = false, has_default_policy_ = false;
  std::map<std::string, std::string> sources_;    // the file's DATABASE/POLICY for each tag `_db`
  std::map<std::string, std::string> posted_as_;  // the results of announce()

  // The present record, and its line in the file.
  std::string converted_;
  PointLine line_;
  std::uint64_t number_ = 0;
  // The series of the last record, its database, and both as the joiner's key.
  std::string series_, database_, key_;
  std::pair<const std::string, LineReport::Found>* found_ = nullptr;  // of the last sent line
  std::uint64_t values_ = 0, steps_ = 0;
};

}  // namespace

FileFormat format_of_file(std::string_view start) {
  constexpr int kTriedLinesMax = 20;
  int tried = 0;
  for (PointLine line; !start.empty() && tried < kTriedLinesMax;) {
    const std::string_view first = start.substr(0, start.find('\n'));
    const auto begins = [&](std::initializer_list<std::string_view> words) {
      return tried == 0 && std::ranges::any_of(words, [&](std::string_view word) {
               return first.starts_with(word);
             });
    };
    if (begins({"#datatype", "#group,", "#group ", "#default,", "#constant ", ",result,table,"}))
      return FileFormat::annotated_csv;
    if (begins({"# INFLUXDB EXPORT", "# DDL", "# DML"})) return FileFormat::line_protocol;
    if (tried == 0 && begins_like_json(start))
      return is_exported_json(start.substr(start.find('{'))) ? FileFormat::json_lines
                                                             : FileFormat::json;
    if (!first.starts_with('#') && first.find_first_not_of(" \t\r") != first.npos) {
      if (split_point_line(start, line).ok() && sort_series(line.series).ok())
        return FileFormat::line_protocol;
      ++tried;
    }
    start.remove_prefix(std::min(first.size() + 1, start.size()));
  }
  return tried == 0 ? FileFormat::line_protocol : FileFormat::csv;
}

Result<void> import_lines(InputFile& file, const LineOptions& options, Destination destination,
                          LineReport& report) {
  if (options.format == FileFormat::annotated_csv && options.database.empty())
    return {Errc::invalid_argument,
            "annotated CSV does not name its bucket; name it with --database"};
  if (options.format != FileFormat::line_protocol && !options.precision.empty())
    return {Errc::invalid_argument, "--precision is only for line protocol"};
  return LineImport(file, options, std::move(destination), report).run();
}

}  // namespace dunlin::cli
