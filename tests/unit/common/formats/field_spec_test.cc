#include "common/formats/field_spec.h"

#include <gtest/gtest.h>

namespace dunlin::formats {
namespace {

TEST(FieldSpec, ParsesNameTypeAndUnit) {
  const FieldSpec spec = parse_field_spec("temperature:decimal(2):Cel").value();
  EXPECT_EQ(spec.field, (Field{"temperature", FieldType::decimal, "Cel", 2}));
  EXPECT_FALSE(spec.inferred);
  EXPECT_EQ(parse_field_spec("x:double").value().field, (Field{"x", FieldType::float64, "", 0}));
  EXPECT_EQ(parse_field_spec("x:int64:By:s").value().field.unit, "By:s");
  EXPECT_TRUE(parse_field_spec("x").value().inferred);
}

TEST(FieldSpec, RefusesInvalidSpecs) {
  for (const char* text : {"", ":double", "x:", "x:float", "x:decimal", "x:decimal()",
                           "x:decimal(19)", "x:decimal(-1)", "a\nb", "\xff:double"}) {
    EXPECT_FALSE(parse_field_spec(text).ok()) << text;
  }
  EXPECT_FALSE(parse_field_spec(std::string(129, 'a')).ok());
}

NamedValue value_of(Field field, std::string_view text) {
  NamedValue value;
  value.field = std::move(field);
  EXPECT_TRUE(read_value(text, value).ok()) << text;
  return value;
}

TEST(FieldSpec, ValuesFollowTheirType) {
  EXPECT_EQ(value_of({"a", FieldType::decimal, "", 2}, "21.5").cell.integer, 2150);
  EXPECT_EQ(value_of({"b", FieldType::int64, "", 0}, "12.0").cell.integer, 12);
  EXPECT_EQ(value_of({"c", FieldType::float64, "", 0}, "1e3").cell.real, 1000);
  EXPECT_TRUE(value_of({"d", FieldType::boolean, "", 0}, "true").cell.boolean);
  EXPECT_FALSE(value_of({"d", FieldType::boolean, "", 0}, "OFF").cell.boolean);
  EXPECT_EQ(value_of({"e", FieldType::text, "", 0}, "hi").text, "hi");
  for (const char* text : {"", "NaN", "-nan", "NA", "null", "-inf", "+INF"}) {
    EXPECT_EQ(value_of({"f", FieldType::decimal, "", 1}, text).cell.kind, Cell::Kind::missing);
  }
  // A printed double is rounded to the declared number of decimals.
  EXPECT_EQ(value_of({"g", FieldType::decimal, "", 2}, "21.499999999999999999999").cell.integer,
            2150);
}

TEST(FieldSpec, KeepsMismatchedValuesExceptTextInNumberFields) {
  const auto kept = [](FieldType type, std::uint8_t decimals, std::string_view text) {
    NamedValue value;
    value.field = {"a", type, "", decimals};
    EXPECT_FALSE(read_value(text, value).ok()) << text;
    return value;
  };
  EXPECT_EQ(kept(FieldType::float64, 0, "warm").cell.kind, Cell::Kind::missing);
  EXPECT_EQ(kept(FieldType::boolean, 0, "online").text, "online");
  EXPECT_EQ(kept(FieldType::text, 0, "\xff").cell.kind, Cell::Kind::missing);
  EXPECT_EQ(kept(FieldType::int64, 0, "12.5").cell.integer, 125);
  EXPECT_EQ(kept(FieldType::int64, 0, "12.5").cell.decimals, 1);
  EXPECT_EQ(kept(FieldType::boolean, 0, "21").cell.integer, 21);
  EXPECT_EQ(kept(FieldType::decimal, 18, "100").field.type, FieldType::int64);
}

TEST(FieldSpec, GuessesFollowTheText) {
  const auto guess = [](std::string_view text) {
    NamedValue value;
    guess_value(text, value);
    return std::string(to_string(value.field.type)) + " " + std::to_string(value.cell.integer) +
           " / " + std::to_string(value.cell.decimals);
  };
  EXPECT_EQ(guess("-21"), "int64 -21 / 0");
  EXPECT_EQ(guess("3.899"), "int64 3899 / 3");
  EXPECT_EQ(guess("NAN"), "text 0 / 0");
  NamedValue value;
  guess_value("1.0000000000001", value);
  EXPECT_EQ(value.cell.real, 1.0000000000001);
  guess_value("2024.2.1", value);
  EXPECT_EQ(value.text, "2024.2.1");
  guess_value("89490200001234567890", value);  // a SIM card's number must stay text
  EXPECT_EQ(value.text, "89490200001234567890");
  for (const char* text : {"unavailable", "Unknown", "--", "---", "#N/A"})
    EXPECT_EQ(guess(text), "text 0 / 0") << text;
  guess_value("--", value);
  EXPECT_EQ(value.cell.kind, Cell::Kind::missing);
}

}  // namespace
}  // namespace dunlin::formats
