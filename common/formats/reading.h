#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "common/base/time/time.h"
#include "dunlin/result.h"
#include "dunlin/stream.h"

namespace dunlin::formats {

// A value with its name and type.
struct NamedValue {
  Field field;
  Cell cell;  // the value, unless it is text
  // The value, if it is text. A number whose type was guessed may have its spelling here.
  std::string text;

  bool is_tag() const { return field.type == FieldType::tag; }
};

// In Reading::repeats_after, says that the source has given a local time of an unknown zone.
inline constexpr Duration kZoneUnknown = Duration::min();
// A sensor's clock that was never set begins in 1970 or 2000, so it stays below this time, 2001.
inline constexpr UtcMicros kClockSetAfter = 978'307'200'000'000;

// A reading from a self-describing source, such as a line of line protocol or a JSON object.
struct Reading {
  std::string stream;
  std::optional<std::int64_t> time_us;    // if absent, the reading gets the current time
  std::vector<NamedValue> values;         // tags and fields
  std::optional<SourcePosition> reached;  // the read position in the source after this reading
  // Why a value or the time could not be used as received. The rest of the reading is stored. The
  // caller, who knows the line or topic, reports the complaint.
  std::optional<Error> complaint;
  // Set for a local time near the end of daylight saving, until ingest::RepeatedHour has chosen its
  // occurrence. See TimeZone::to_utc().
  std::optional<Duration> repeats_after = {};

  // Returns whether the source's time needs the key `timezone`. `time_us` takes it for UTC, if set.
  bool lacks_zone() const { return repeats_after == kZoneUnknown; }
  bool has_tags() const {
    return std::ranges::any_of(
        values, [](const NamedValue& each) { return each.is_tag() && !each.text.empty(); });
  }
  void clear() {
    stream.clear();
    time_us.reset();
    repeats_after.reset();
    values.clear();
    reached.reset();
    complaint.reset();
  }
  // Appends an error to `complaint`. Earlier errors stay, so that a field that is always invalid
  // does not hide errors in other fields.
  void complain(const Error& error) {
    constexpr std::size_t kBytes = 256;
    if (!complaint) {
      complaint = error;
    } else if (complaint->context.size() < kBytes) {
      complaint->context += "; " + error.context;
    }
    if (complaint->reason.empty()) complaint->reason = error.reason;
  }
  NamedValue& add(std::string_view name, FieldType type) {
    NamedValue& value = values.emplace_back();
    value.field.name = name;
    value.field.type = type;
    return value;
  }
  // Adds a field without a value.
  void add_missing(std::string_view name) { add(name, FieldType::text); }
  void add_real(std::string_view name, double value) {
    Cell& cell = add(name, FieldType::float64).cell;
    cell.kind = Cell::Kind::real;
    cell.real = value;
  }
  void add_integer(std::string_view name, std::int64_t value) {
    Cell& cell = add(name, FieldType::int64).cell;
    cell.kind = Cell::Kind::integer;
    cell.integer = value;
  }
  void add_boolean(std::string_view name, bool value) {
    Cell& cell = add(name, FieldType::boolean).cell;
    cell.kind = Cell::Kind::boolean;
    cell.boolean = value;
  }
  void add_text(std::string_view name, std::string value) {
    NamedValue& named = add(name, FieldType::text);
    named.cell.kind = Cell::Kind::text;
    named.text = std::move(value);
  }
  // Adds a tag. An empty value means that the reading has no such tag.
  void add_tag(std::string_view name, std::string_view value) {
    NamedValue& named = add(name, FieldType::tag);
    named.cell.kind = value.empty() ? Cell::Kind::missing : Cell::Kind::text;
    named.text = value;
  }
  void prepend_tag(std::string_view name, std::string_view value) {
    add_tag(name, value);
    std::rotate(values.begin(), values.end() - 1, values.end());
  }
  // Adds a decimal: `mantissa` / 10^`decimals`.
  void add_decimal(std::string_view name, std::int64_t mantissa, std::uint8_t decimals,
                   std::string_view unit) {
    NamedValue& value = add(name, FieldType::decimal);
    value.field.decimals = decimals;
    value.field.unit = unit;
    value.cell.kind = Cell::Kind::integer;
    value.cell.integer = mantissa;
  }
};

}  // namespace dunlin::formats
