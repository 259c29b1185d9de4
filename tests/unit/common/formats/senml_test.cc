#include "common/formats/senml.h"

#include <gtest/gtest.h>

namespace dunlin::formats {
namespace {

constexpr std::int64_t kNow = 1'700'000'000'000'000;

std::string shown(std::string_view json) {
  std::vector<Reading> readings;
  const Result<void> read = read_senml(json, "pack", kNow, readings);
  if (!read.ok()) return std::string(to_string(read.error().code));
  std::string out;
  for (const Reading& reading : readings) {
    out += reading.stream + (reading.time_us ? " " + std::to_string(*reading.time_us - kNow) : "");
    for (const NamedValue& value : reading.values) {
      out += " " + value.field.name + "=" +
             (value.cell.kind == Cell::Kind::text ? value.text : std::to_string(value.cell.real)) +
             value.field.unit;
    }
    out += "\n";
  }
  return out;
}

TEST(Senml, ABaseHoldsForTheRecordsThatFollow) {
  EXPECT_EQ(shown(R"([{"bn":"urn:dev:ow:10e2:","bt":1.7e9,"bu":"A","n":"current","v":1.5},
                      {"n":"volt","u":"V","v":120.1},{"n":"note","vs":"ok","t":-5}])"),
            "urn:dev:ow:10e2 0 current=1.500000A volt=120.100000V\n"
            "urn:dev:ow:10e2 -5000000 note=okA\n");
  EXPECT_EQ(shown(R"([{"bn":"meter/","bv":100,"bs":10},{"n":"e","v":1,"s":2,"u":"Wh"}])"),
            "meter e=101.000000Wh e_sum=12.000000\n");
}

TEST(Senml, ASingleRecordNamesTheStream) {
  EXPECT_EQ(shown(R"([{"n":"urn:dev:mac:0b","u":"Cel","v":23.1}])"),
            "urn:dev:mac:0b value=23.100000Cel\n");
  EXPECT_EQ(shown(R"([{"v":1,"t":-60}])"), "pack -60000000 value=1.000000\n");
}

TEST(Senml, UnitsTellRecordsOfOneNameApart) {
  const std::string expected =
      "buoy value=9.000000Cel value_lat=54.000000lat value_%EL=80.000000%EL\n";
  EXPECT_EQ(shown(R"([{"bn":"buoy","bu":"Cel","v":9},{"u":"lat","v":54},{"u":"%EL","v":80}])"),
            expected);
  EXPECT_EQ(shown(R"([{"n":"buoy","u":"Cel","v":9},{"n":"buoy","u":"lat","v":54},
                      {"n":"buoy","u":"%EL","v":80}])"),
            expected);
  // Neither the order nor the times decide.
  EXPECT_EQ(shown(R"([{"bn":"a:","n":"x","u":"V","v":1,"t":-1},{"n":"x","u":"A","v":2,"s":3}])"),
            "a -1000000 x_V=1.000000V\na x_A=2.000000A x_A_sum=3.000000\n");
}

TEST(Senml, AFurtherQuantityHasItsNameInAPackOfItsOwn) {
  EXPECT_EQ(shown(R"([{"n":"buoy","u":"lat","v":54}])"), "buoy value_lat=54.000000lat\n");
  EXPECT_EQ(shown(R"([{"bn":"buoy","bu":"Cel","u":"V","v":3}])"), "buoy value_V=3.000000V\n");
}

TEST(Senml, ANameWithOneQuantityStaysPlain) {
  EXPECT_EQ(shown(R"([{"bn":"a:","n":"north","u":"lat","v":1},{"n":"t","u":"K","v":2},
                      {"n":"t","t":-1,"v":3},{"n":"t","u":"Cel"}])"),
            "a north=1.000000lat t=2.000000K\na -1000000 t=3.000000\n");
  EXPECT_EQ(shown(R"([{"bn":"t","bu":"K","v":1},{"bn":"latitude","u":"lat","v":2}])"),
            "t value=1.000000K\nlatitude value=2.000000lat\n");
}

TEST(Senml, ABadValueDoesNotAffectOthers) {
  std::vector<Reading> readings;
  ASSERT_TRUE(read_senml(R"([{"bn":"a/","n":"t","v":"err"},{"n":"h","v":45},{"n":"p","v":null}])",
                         "pack", kNow, readings)
                  .ok());
  ASSERT_EQ(readings.size(), 1u);
  ASSERT_EQ(readings[0].values.size(), 3u);
  EXPECT_EQ(readings[0].values[0].cell.kind, Cell::Kind::missing);
  EXPECT_EQ(readings[0].values[1].cell.real, 45);
  EXPECT_EQ(readings[0].values[2].cell.kind, Cell::Kind::missing);
  ASSERT_TRUE(readings[0].complaint);
  EXPECT_NE(readings[0].complaint->context.find("\"t\""), std::string::npos);
}

TEST(Senml, RefusesInvalidPacks) {
  for (const char* text : {"", "{}", "[1]", R"([{"n":5,"v":1}])"}) {
    EXPECT_EQ(shown(text), "malformed") << text;
  }
  EXPECT_EQ(shown(R"([{"n":"a","v":1},{"bver":11}])"), "unsupported");
  EXPECT_EQ(shown(R"([{"n":"a","v":1,"new_":1}])"), "unsupported");
}

}  // namespace
}  // namespace dunlin::formats
