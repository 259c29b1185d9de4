#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "common/base/config/table.h"
#include "common/formats/reading.h"
#include "dunlin/stream.h"

namespace dunlin::formats {

// A field as "name:type:unit", the form of [input.columns] and [input.fields]:
// "temperature:decimal(2):Cel", "humidity:double", "door:bool". The unit is optional and may
// contain colons.
struct FieldSpec {
  Field field;
  bool inferred = false;  // the user gave no type, so the driver guesses it from the values
};
Result<FieldSpec> parse_field_spec(std::string_view text);
// Parses a type, such as "decimal(2)", into the field.
Result<void> parse_field_type(std::string_view text, Field& field);

// Checks a field name: 1 to 128 bytes of UTF-8 without control characters.
Result<void> check_field_name(std::string_view name);
// Checks the name of a point's stream. It is like that of a field, but must not look like one of
// Dunlin's own streams.
Result<void> check_measurement(std::string_view name);

// Reads the key `tags` of an [[input]], which names the parts of the source that say which sensor
// measured. If the source offers only the tags `allowed`, any other name is a configuration error.
std::vector<std::string> tags_key(config::Table& table,
                                  const std::vector<std::string>& allowed = {});

// Parses `text` as the type of `value`'s field, and rounds decimals to the field's resolution.
// Returns `malformed` if the text does not fit that type; `value` then holds the text with a
// guessed type. As an exception, non-numeric text in a numeric field becomes a missing value,
// because averages would count the text as 0. A tag keeps any text, even "NA" or "007".
Result<void> read_value(std::string_view text, NamedValue& value);

// Parses `text` into `value` and sets value.field.type to the guessed type: int64, float64 or text.
// A number with up to nine digits after the point stays exact: "21.5" becomes the int64 215 with
// cell.decimals = 1. Words such as "NA" become a missing value.
void guess_value(std::string_view text, NamedValue& value);

// Parses a text that its source has put in quotes. It becomes a number of the type that
// guess_value() chooses, unless that would lose digits or leading zeros, as with "007". It also
// stays text if it looks like a phone number or a hexadecimal id, such as "+4930" or "12e3".
void guess_quoted_value(std::string_view text, NamedValue& value);

// Parses a boolean: t, T, true, True, TRUE, 1, or the same spellings of false.
Result<bool> parse_boolean(std::string_view text);

}  // namespace dunlin::formats
