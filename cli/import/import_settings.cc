#include "cli/import/import_settings.h"

#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <ctime>

#include "cli/import/input_file.h"
#include "cli/import/json_file.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/core/log/points.h"
#include "common/formats/csv_survey.h"

namespace dunlin::cli {

namespace {

using formats::CsvFormat;
using formats::CsvSurvey;

std::string toml_text(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    // "$${" keeps a column's name from naming a variable.
    if (c == '{' && out.ends_with('$')) out += '$';
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + '"';
}

// Calls `read` with the options as the table of an input, and returns its result or the first
// error.
template <typename Made>
Result<Made> read_as_input(const ImportOptions& wanted, const auto& read) {
  std::string toml = "type = 'file'\nformat = " + toml_text(wanted.format) +
                     "\nfile = " + toml_text(wanted.file) + "\n";
  for (const auto& [key, value] : wanted.keys)
    toml += key + " = " + (key == "header" || key == "skip_rows" ? value : toml_text(value)) + "\n";
  std::string tags, fixed_tags;
  for (const std::string& tag : wanted.tags) {
    const std::size_t cut = tag.find('=');
    if (cut == tag.npos) {
      tags += toml_text(tag) + ",";
    } else {
      fixed_tags += toml_text(tag.substr(0, cut)) + " = " + toml_text(tag.substr(cut + 1)) + "\n";
    }
  }
  if (!tags.empty()) toml += "tags = [" + tags + "]\n";
  toml += "[fixed_tags]\n" + fixed_tags;
  if (!wanted.columns.empty()) toml += wanted.format == "csv" ? "[columns]\n" : "[fields]\n";
  for (const std::string& column : wanted.columns) {
    const std::size_t cut = std::min(column.find('='), column.size());
    toml += toml_text(column.substr(0, cut)) + " = " +
            toml_text(column.substr(std::min(cut + 1, column.size()))) + "\n";
  }
  DUNLIN_ASSIGN(config::Document document, config::Document::parse(toml, "options", {}));
  return read(document);
}

Result<CsvFormat> csv_format_of(const ImportOptions& wanted) {
  return read_as_input<CsvFormat>(
      wanted, [](config::Document& document) { return CsvFormat::from(document.root(), true); });
}

// Returns the rows of the file. Sets `failure` if they cannot be read.
formats::FileRows rows_of(const ImportOptions& wanted,
                          formats::LineSplitter::CsvDelimiter delimiter, Result<void>& failure) {
  return [&, delimiter = std::move(delimiter)](const std::function<bool(std::string_view)>& take) {
    const Result<std::unique_ptr<InputFile>> file = InputFile::open(wanted.file);
    const Result<void> read = file.ok()
                                  ? (*file)->read_rows(delimiter,
                                                       [&](const Result<std::string_view>& row) {
                                                         return !row.ok() || take(*row);
                                                       })
                                  : file.error();
    if (!read.ok()) failure = read;
  };
}

// Makes tags of the device and the database in a file of `dunlin reading export`.
Result<void> add_tags_of_export(ImportOptions& wanted, const std::vector<std::string>& names) {
  const bool has_database = std::ranges::count(names, kDatabaseTag) > 0;
  if (has_database && !wanted.database.empty())
    return {Errc::invalid_argument,
            "--database cannot replace the column _db of CSV; export with --format line"};
  const auto add = [&](std::string_view tag) {
    if (std::ranges::count(wanted.tags, std::string(tag)) == 0) wanted.tags.emplace_back(tag);
  };
  add(names[1]);
  if (has_database) add(kDatabaseTag);
  return {};
}

// Makes a tag of the column that tells the sensors of Home Assistant apart, unless an option names
// it.
void add_tag_of_entities(ImportOptions& wanted, const std::vector<std::string>& names) {
  const std::string tag = "entity_id";
  const auto names_it = [&](const std::string& option) {
    return lower(option.substr(0, option.find('='))) == tag;
  };
  if (std::ranges::count(names, tag) > 0 && std::ranges::none_of(wanted.tags, names_it) &&
      std::ranges::none_of(wanted.columns, names_it))
    wanted.tags.push_back(tag);
}

// Returns the format that fits the survey's example of a time.
std::string pattern_of(const CsvSurvey& survey, const CsvFormat& format) {
  std::string time = survey.time_example;
  formats::take_zone_suffix(time);
  if (!survey.date_order || format.time_format.parse(time).ok()) return format.time_pattern;
  const std::string pattern = formats::date_pattern(time, *survey.date_order);
  return pattern.empty() ? format.time_pattern : pattern;
}

// Gives local times the user's zone, unless the user or the file has named one. The first time does
// not tell whether later ones are local, so it only decides whether to say so.
void fill_in_zone(ImportOptions& wanted, const std::optional<formats::StatedZone>& stated,
                  bool is_local, ImportSurvey& found) {
  if (wanted.keys.contains("timezone")) return;
  if (stated) {
    if (is_local) found.notes.push_back("zone: " + stated->name + ", as the file states");
    if (stated->is_exact) wanted.keys["timezone"] = stated->name;
    return;
  }
  const auto pattern = wanted.keys.find("time_format");
  const bool says_utc = pattern != wanted.keys.end() &&
                        (pattern->second.ends_with('Z') || pattern->second.ends_with("UTC") ||
                         pattern->second.ends_with("GMT"));
  wanted.keys["timezone"] = says_utc ? "UTC" : user_zone();
  if (is_local && !says_utc)
    found.notes.push_back("zone: " + wanted.keys["timezone"] +
                          ", which is yours. If the file has another one, add --timezone.");
}

Result<void> take_time(ImportOptions& wanted, const CsvSurvey& survey, const CsvFormat& format,
                       ImportSurvey& found) {
  const std::string pattern = pattern_of(survey, format);
  if (wanted.keys.try_emplace("time", survey.time).second || pattern != format.time_pattern)
    found.notes.push_back("time: " + survey.time + ", read as \"" + pattern + "\"");
  if (wanted.format != "csv") wanted.keys["time_format"] = pattern;
  std::string time = survey.time_example;
  const bool each_has_zone = formats::take_zone_suffix(time) || survey.zone_cell;
  if (each_has_zone && wanted.format == "csv") return {};
  DUNLIN_ASSIGN(const formats::TimeFormat times, formats::TimeFormat::from(pattern));
  const bool is_unclear = wanted.format != "csv" && survey.zone && !survey.zone->is_exact;
  if ((each_has_zone || is_unclear) && times.is_local(time) && !wanted.keys.contains("timezone"))
    return {Errc::invalid_argument,
            "the readings name their zones; name the zone of their times with --timezone"};
  fill_in_zone(wanted, survey.zone, times.is_local(time), found);
  return {};
}

Result<void> survey_csv(ImportOptions& wanted, ImportSurvey& found) {
  DUNLIN_ASSIGN(const CsvFormat format, csv_format_of(wanted));
  Result<void> failure;
  const auto delimiter = [&](std::string_view line, bool) {
    return format.delimiter.value_or(formats::delimiter_of(line));
  };
  const Result<CsvSurvey> surveyed =
      CsvSurvey::of(rows_of(wanted, delimiter, failure), format, CsvSurvey::Time::required);
  DUNLIN_TRY(failure);
  if (!surveyed.ok() && surveyed.error().code == Errc::config)
    return {Errc::invalid_argument, surveyed.error().context};
  DUNLIN_ASSIGN(const CsvSurvey survey, surveyed);
  const bool is_export =
      survey.skip_rows == 0 && wanted.columns.empty() && formats::begins_like_export(survey.names);
  found.is_empty_export = is_export && !survey.has_rows;
  if (found.is_empty_export) return {};
  if (!survey.has_rows) return {Errc::truncated, wanted.name + " has no row with a time"};
  if (is_export) DUNLIN_TRY(add_tags_of_export(wanted, survey.names));
  if (!survey.is_export) add_tag_of_entities(wanted, survey.names);
  wanted.keys["skip_rows"] = std::to_string(survey.skip_rows);
  wanted.keys["header"] = survey.header ? "true" : "false";
  if (survey.delimiter == '\t' && !format.decimal_comma)
    found.doubtful_number = survey.numbers.unconfirmed();
  return take_time(wanted, survey, format, found);
}

Result<void> survey_json(ImportOptions& wanted, ImportSurvey& found) {
  DUNLIN_ASSIGN(CsvFormat format, csv_format_of(wanted));
  format.delimiter = ',';
  format.decimal_comma = false;
  format.states_header = true;
  format.tags.clear();
  Result<void> failure;
  const std::vector<JsonSample> samples = json_samples(rows_of(wanted, {}, failure));
  DUNLIN_TRY(failure);
  for (const JsonSample& sample : samples) {
    const auto rows = [&](const std::function<bool(std::string_view)>& take) {
      (void)std::ranges::all_of(sample.rows, take);
    };
    const Result<CsvSurvey> survey = CsvSurvey::of(rows, format, CsvSurvey::Time::required);
    if (!survey.ok() && survey.error().code == Errc::config)
      return {Errc::invalid_argument, survey.error().context};
    if (!survey.ok() || !survey->has_rows) continue;
    if (formats::find_column(survey->names, survey->time) == survey->names.size())
      return {Errc::invalid_argument,
              "the time is spread over the members " + survey->time + "; join them into one"};
    if (!sample.each.empty()) wanted.keys.try_emplace("each", sample.each);
    add_tag_of_entities(wanted, survey->names);
    return take_time(wanted, *survey, format, found);
  }
  if (!samples.empty() && format.time.empty())
    return {Errc::not_found, "cannot find a member with times; name it with --time"};
  fill_in_zone(wanted, formats::zone_named_in(format.time), true, found);
  return {};
}

}  // namespace

std::string user_zone() {
  std::string name = environment_variable("TZ");
  if (name.starts_with(':')) name.erase(0, 1);
  if (const std::size_t at = name.find("zoneinfo/"); at != name.npos) name.erase(0, at + 9);
  if (name.empty() || name == "/etc/localtime") name = local_zone_name();
  if (name.empty()) return ::access("/etc/localtime", R_OK) == 0 ? "local" : "UTC";
  if (name == "Etc/UTC") return "UTC";
  if (name.find_first_of("0123456789") == name.npos || name.find_first_of(",/") != name.npos ||
      (!name.starts_with("UTC") && !name.starts_with("GMT") && TimeZone::from(name).ok()))
    return name;
  // The C library knows rules such as JST-9 and UTC+5, whose offsets count westwards.
  ::tzset();
  const std::time_t now = std::time(nullptr);
  std::tm local{};
  char offset[8] = "UTC";
  if (::localtime_r(&now, &local) != nullptr && local.tm_gmtoff != 0)
    std::strftime(offset, sizeof offset, "%z", &local);
  return offset;
}

Result<std::unique_ptr<inputs::Input>> make_import_input(const ImportOptions& options) {
  using Made = std::unique_ptr<inputs::Input>;
  return read_as_input<Made>(options, [](config::Document& document) -> Result<Made> {
    Result<Made> input = inputs::make_input(document.root());
    const std::vector<std::string> errors = document.errors();
    if (errors.empty()) return input;
    return {Errc::invalid_argument, errors.front()};
  });
}

Result<ImportSurvey> complete_settings(ImportOptions& options) {
  ImportSurvey found;
  // Report wrong options before anything that follows from them.
  ImportOptions timed = options;
  if (options.format != "senml") timed.keys.try_emplace("time", "time");
  DUNLIN_TRY(make_import_input(timed));
  if (options.format == "csv") DUNLIN_TRY(survey_csv(options, found));
  if (options.format == "json") DUNLIN_TRY(survey_json(options, found));
  if (options.format == "regex") fill_in_zone(options, std::nullopt, true, found);
  if (!options.database.empty())
    options.tags.push_back(std::string(kDatabaseTag) + "=" + database_name(options.database));
  return found;
}

}  // namespace dunlin::cli
