#include "common/api/write/posted_columns.h"

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "common/core/log/points.h"
#include "common/formats/field_spec.h"
#include "common/formats/text.h"

namespace dunlin::api {

using feature::PostedReadings;

namespace {

using nlohmann::json;

constexpr double kYear10000 = 253'402'300'800e6;  // in microseconds
constexpr std::size_t kPostedRowsMax = 1000;

// Stores 21.5 as an exact decimal, which takes less room than a double. A field that the client has
// declared as decimal takes more digits.
FieldType add_number(double number, const Field& declared, Rows& rows) {
  const bool exact = declared.type == FieldType::decimal || declared.type == FieldType::int64;
  const int decimals_max = exact ? 18 : declared.type == FieldType::text ? 6 : -1;
  double scale = 1;
  for (int decimals = 0; decimals <= decimals_max; ++decimals, scale *= 10) {
    if (std::abs(number) * (exact ? scale : 1e6) >= 1e15) break;
    if (std::round(number * scale) / scale != number) continue;
    rows.add_decimal(std::llround(number * scale), decimals - declared.decimals);
    return FieldType::decimal;
  }
  rows.add_real(number);
  return FieldType::float64;
}

bool is_int64(const json& value) {
  return value.is_number_unsigned() ? value.get<std::uint64_t>() <= INT64_MAX
                                    : value.is_number_integer();
}

// Adds a value to the last row, and gives the field the value's type. The log widens that type if
// other rows need it.
Result<void> add_value(const json& value, const Field& declared, Field& field, Rows& rows) {
  if (value.is_null()) {
    rows.add_missing();
  } else if (declared.type == FieldType::tag) {
    if (value.is_structured() || value.is_number_float())
      return {Errc::invalid_argument, "write the value of the tag " + field.name + " as a text"};
    rows.add_text(value.is_string() ? value.get<std::string>() : value.dump());
  } else if (value.is_boolean()) {
    rows.add_boolean(value.get<bool>());
    field.type = FieldType::boolean;
  } else if (is_int64(value)) {
    rows.add_decimal(value.get<std::int64_t>(), -declared.decimals);
    field.type = FieldType::int64;
  } else if (value.is_number_unsigned()) {
    rows.add_text(value.dump());  // a double would lose digits of so large an integer
  } else if (value.is_number()) {
    field.type = add_number(value.get<double>(), declared, rows);
  } else if (value.is_string()) {
    rows.add_text(value.get<std::string>());
  } else {
    return {Errc::invalid_argument, field.name + " must be a number, a text, true, false or null"};
  }
  return {};
}

// Converts a posted time to microseconds. `unit` is empty if the client named none.
Result<UtcMicros> posted_time(const json& value, const std::string& unit) {
  // Seconds and milliseconds up to the year 2286 are below this number. As microseconds, they would
  // lie in the first 116 days of 1970.
  constexpr std::int64_t kAmbiguousMax = 10'000'000'000'000;
  const std::int64_t factor = unit == "s" ? 1'000'000 : unit == "ms" ? 1000 : 1;
  if (!is_int64(value)) return {Errc::invalid_argument, "time must be a whole number since 1970"};
  const std::int64_t time = value.get<std::int64_t>() / (unit == "ns" ? 1000 : 1);
  if (std::abs(static_cast<double>(time)) * static_cast<double>(factor) >= kYear10000 ||
      (unit.empty() && time >= 0 && time < kAmbiguousMax))
    return {Errc::invalid_argument,
            "the time " + value.dump() + " does not seem to count " + (unit.empty() ? "us" : unit) +
                R"( since 1970; set "precision" to "s", "ms", "us" or "ns")"};
  return time * factor;
}

// Makes tags of the columns that the key `tags` names.
Result<void> mark_tags(const json& body, std::vector<Field>& declared, std::vector<Field>& fields) {
  if (body.contains("tags") && !body["tags"].is_array())
    return {Errc::invalid_argument, R"(tags must name columns, as in "tags": ["room"])"};
  for (const std::string& name : body.value("tags", std::vector<std::string>())) {
    const auto field = std::ranges::find(fields, name, &Field::name);
    if (field == fields.end())
      return {Errc::invalid_argument, "tags names " + name + ", which is not among the columns"};
    *field = {name, FieldType::tag};
    declared[static_cast<std::size_t>(field - fields.begin())] = *field;
  }
  if (std::ranges::all_of(declared, [](const Field& f) { return f.type == FieldType::tag; }))
    return {Errc::invalid_argument, "send at least one field beside the tags"};
  return {};
}

bool is_point(const StreamSchema& schema) {
  return std::ranges::count(schema.fields, kDatabaseTag, &Field::name) > 0;
}

Result<void> check_nanos(const json& value, const Field& declared) {
  const bool fits =
      value.is_null() || (value.is_number_unsigned() && value.get<std::uint64_t>() <= 999);
  if (fits && declared.type != FieldType::tag) return {};
  return {Errc::invalid_argument, "_ns is a field with the nanoseconds of a point, from 0 to 999"};
}

// Throws if a key is missing or has the wrong type.
Result<PostedColumns> posted_in(const json& body) {
  static const json::array_t kNoCopies;
  if (body.size() > 3 + body.count("units") + body.count("skip_known") + body.count("copies") +
                        body.count("precision") + body.count("types") + body.count("tags"))
    return {
        Errc::invalid_argument,
        "the keys are stream, columns, rows, tags, units, types, precision, skip_known and copies"};
  const std::string unit = body.value("precision", "");
  if (!unit.empty() && unit != "s" && unit != "ms" && unit != "us" && unit != "ns")
    return {Errc::invalid_argument, "precision is s, ms, us or ns"};
  PostedReadings posted{.schema = {body.at("stream").get<std::string>()},
                        .skip_known = body.value("skip_known", false)};
  for (const json& count :
       body.contains("copies") ? body["copies"].get_ref<const json::array_t&>() : kNoCopies) {
    if (!count.is_number_unsigned())
      return {Errc::invalid_argument, "copies must be whole numbers"};
    posted.copies.push_back(count.get<std::uint32_t>());
  }
  const auto columns = body.at("columns").get<std::vector<std::string>>();
  auto units = body.value("units", std::map<std::string, std::string>());
  const bool timed = !columns.empty() && columns[0] == "time";
  if (!unit.empty() && !timed)
    return {Errc::invalid_argument, "precision needs time as the first column"};
  const std::size_t first = timed ? 1 : 0;
  std::vector<Field>& fields = posted.schema.fields;
  for (std::size_t i = first; i < columns.size(); ++i) {
    if (columns[i] == "time" && !(timed && body.contains("types")))
      return {Errc::invalid_argument, "time must be the first column"};
    fields.push_back({columns[i], FieldType::text, units[columns[i]]});
  }
  const auto& rows = body.at("rows").get_ref<const json::array_t&>();
  if (fields.empty() || rows.size() > kPostedRowsMax)
    return {Errc::invalid_argument, "send at least one field, and at most 1000 rows"};
  std::vector<Field> declared = fields;
  const auto types = body.value("types", std::vector<std::string>());
  if (body.contains("types") && (types.size() != fields.size() || body.contains("units")))
    return {Errc::invalid_argument, "types needs one type for each field, and replaces units"};
  for (std::size_t i = 0; i < types.size(); ++i) {
    const Result<formats::FieldSpec> spec = formats::parse_field_spec("field:" + types[i]);
    if (!spec.ok()) return {Errc::invalid_argument, spec.error().context};
    declared[i] = {fields[i].name, spec->field.type, spec->field.unit, spec->field.decimals};
  }
  DUNLIN_TRY(mark_tags(body, declared, fields));
  posted.rows = Rows(fields.size());
  for (const json& row : rows) {
    if (!row.is_array() || row.size() != columns.size())
      return {Errc::invalid_argument, "each row must have one value for each column"};
    DUNLIN_ASSIGN(const UtcMicros time, timed ? posted_time(row[0], unit) : Result<UtcMicros>(0));
    posted.rows.begin_row(time);
    for (std::size_t i = 0; i < fields.size(); ++i) {
      if (fields[i].name == kNanosField && is_point(posted.schema))
        DUNLIN_TRY(check_nanos(row[first + i], declared[i]));
      DUNLIN_TRY(add_value(row[first + i], declared[i], fields[i], posted.rows));
    }
  }
  if (!types.empty()) fields = declared;
  const std::string& name = posted.schema.name;
  DUNLIN_TRY(is_point(posted.schema) ? formats::check_measurement(name) : check_stream_name(name));
  for (const Field& field : fields) DUNLIN_TRY(formats::check_field_name(field.name));
  return PostedColumns{std::move(posted), timed};
}

}  // namespace

Result<PostedColumns> parse_posted_columns(const std::string& body) {
  return posted_columns_in(parse_json(body));
}

Result<PostedColumns> posted_columns_in(const json& body) {
  try {
    return posted_in(body);
  } catch (const json::exception&) {
    return {Errc::invalid_argument,
            R"(write the body like {"stream": "air", "columns": ["temp"], "rows": [[21.5]]})"};
  }
}

bool is_posted_columns(const std::string& body) {
  const json outer = parse_json(body);
  return outer.is_discarded() || outer.contains("columns") || outer.contains("rows");
}

Result<void> check_stream_name(const std::string& name) {
  if (formats::stream_name_from(name) == name) return {};
  return {Errc::invalid_argument,
          "a stream cannot have this name; use " + formats::stream_name_from(name)};
}

}  // namespace dunlin::api
