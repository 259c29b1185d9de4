#include "common/formats/json_reader.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace dunlin::formats {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::SizeIs;

JsonReader reader(const std::string& toml, const std::string& time = "") {
  auto document = config::Document::parse(toml, "test.toml", {});
  EXPECT_TRUE(document.ok());
  JsonReader out = JsonReader::from(document->root(), time);
  EXPECT_THAT(document->errors(), IsEmpty());
  return out;
}

std::string shown(const Reading& reading) {
  std::string out = reading.stream;
  if (reading.time_us) out += " @" + std::to_string(*reading.time_us);
  for (const NamedValue& value : reading.values) {
    out += " " + value.field.name + ":" + std::string(to_string(value.field.type)) + "=";
    switch (value.cell.kind) {
      case Cell::Kind::missing:
        out += "-";
        break;
      case Cell::Kind::integer:
        out += std::to_string(value.cell.integer);
        break;
      case Cell::Kind::real:
        out += std::to_string(value.cell.real).substr(0, 6);
        break;
      case Cell::Kind::boolean:
        out += value.cell.boolean ? "true" : "false";
        break;
      case Cell::Kind::text:
        out += value.text;
        break;
    }
  }
  return out + (reading.complaint ? " (" + reading.complaint->message() + ")" : "");
}

// Parses a JSON document and returns its readings, one per line, or the error.
std::string shown(const JsonReader& json, std::string_view text, bool wrapped = false) {
  std::vector<Reading> readings;
  const auto result = json.read(text, "s", wrapped, readings);
  EXPECT_EQ(result.ok(), !readings.empty());
  if (!result.ok()) return result.error().message();
  std::string out;
  for (const Reading& reading : readings) out += (out.empty() ? "" : "\n") + shown(reading);
  return out;
}

TEST(JsonReader, ReadsAZigbee2MqttMessage) {
  EXPECT_EQ(
      shown(reader(""),
            R"({"battery":100,"contact":true,"humidity":45.2,"last_seen":"2026-01-01T00:00:00Z",
                     "linkquality":null,"temperature":21,"update":{"state":"idle"}})"),
      "s battery:double=100.00 contact:bool=true humidity:double=45.200 "
      "linkquality:text=- temperature:double=21.000 update.state:text=idle");
}

TEST(JsonReader, ReadsATasmotaMessage) {
  EXPECT_EQ(shown(reader(""),
                  R"({"Time":"2026-01-01T00:00:00","AM2301":{"Temperature":21.5,"Humidity":40},
                     "TempUnit":"C"})"),
            "s AM2301.Temperature:double=21.500 AM2301.Humidity:double=40.000 TempUnit:text=C");
}

TEST(JsonReader, ReadsPlainValuesAndArrays) {
  EXPECT_EQ(shown(reader(""), "21.5"), "s value:double=21.500");
  EXPECT_EQ(shown(reader(""), "true"), "s value:bool=true");
  EXPECT_EQ(shown(reader(""), "[1,2]"), "s 0:double=1.0000 1:double=2.0000");
}

TEST(JsonReader, MappingsSelectFieldsAndSetTheirTypes) {
  const JsonReader json = reader(R"(
time = "Time"
[fields]
"AM2301.Temperature" = "temperature:decimal(2):Cel"
"/AM2301/Humidity" = "humidity:decimal(1):%"
count = "n:int64"
on = "on:bool"
note = "note"
"a.b" = "dotted:double"
)");
  EXPECT_EQ(
      shown(json, R"({"Time":"2026-01-01T00:00:00","AM2301":{"Temperature":21.5,"Humidity":40},
                            "count":7.0,"on":"ON","note":"x","other":1,"a.b":"2.5"})"),
      "s @1767225600000000 temperature:decimal=2150 humidity:decimal=400 n:int64=7 "
      "on:bool=true note:text=x dotted:double=2.5000");
  EXPECT_EQ(shown(json, R"({"count":null,"on":false})"), "s n:int64=- on:bool=false");
  EXPECT_THAT(shown(json, R"({"other":1})"), HasSubstr("has no value to store"));
}

TEST(JsonReader, ABadValueDoesNotAffectOthers) {
  const JsonReader json = reader("[fields]\nt = \"t:decimal(1)\"\nn = \"n:int64\"\n", "time");
  EXPECT_THAT(shown(json, R"({"t":"hot","n":5})"),
              AllOf(HasSubstr("s t:decimal=- n:int64=5 ("), HasSubstr("\"hot\" is not a decimal")));
  EXPECT_THAT(shown(json, R"({"t":1e300,"n":5})"), HasSubstr("t:double=10000"));
  EXPECT_THAT(shown(json, R"({"t":[1],"n":5})"),
              AllOf(HasSubstr("s n:int64=5 ("), HasSubstr("not a single value")));
  EXPECT_THAT(shown(json, R"({"t":21.5,"n":7.5})"), HasSubstr("s t:decimal=215 n:int64=75 ("));
  EXPECT_THAT(shown(json, R"({"time":"soon","n":5})"),
              AllOf(HasSubstr("s n:int64=5 ("), HasSubstr("not a time")));
  EXPECT_THAT(shown(json, R"({"time":true,"n":5})"), HasSubstr("neither"));
}

TEST(JsonReader, NumbersMayHaveLeadingZeros) {
  EXPECT_EQ(shown(reader(""), R"({"a":0001.005,"b": -00.5,"c":1002,"d":":007"})"),
            "s a:double=1.0050 b:double=-0.500 c:double=1002.0 d:text=:007");
}

TEST(JsonReader, InvalidNumbersAreMissing) {
  const JsonReader json = reader("");
  EXPECT_EQ(shown(json, R"({"a":17.3,"b":{"c":nan,"d":-Infinity},"e":"nan, \" NaN"})"),
            "s a:double=17.300 b.c:text=- b.d:text=- e:text=nan, \" NaN");
  EXPECT_EQ(shown(json, "nan"), "s value:text=-");
  EXPECT_EQ(shown(json, R"({"a": ,"b":":,","c":})"), "s a:text=- b:text=:, c:text=-");
  EXPECT_EQ(shown(json, R"({"state":"unavailable"})"), "s state:text=-");
}

TEST(JsonReader, PlainTextIsAValue) {
  for (const char* text : {"ON", "online", "2024.2.1", "door open"}) {
    EXPECT_EQ(shown(reader(""), text), "s value:text=" + std::string(text));
  }
  EXPECT_EQ(shown(reader("[fields]\nvalue = \"open:bool\"\n"), "ON"), "s open:bool=true");
}

TEST(JsonReader, NumbersThatADoubleWouldRoundStayWhole) {
  EXPECT_EQ(shown(reader(""), R"({"id":9007199254740993,"n":5})"),
            "s id:int64=9007199254740993 n:double=5.0000");
  EXPECT_EQ(shown(reader(""), R"({"sim":12345678901234567890})"),
            "s sim:text=12345678901234567890");
}

TEST(JsonReader, NumbersInQuotesAreNumbersUnlessTheyWouldChange) {
  const std::pair<std::string, std::string> kCases[] = {
      {"9.5", "double=9.5000"},
      {"-41", "double=-41.00"},
      {"0", "double=0.0000"},
      {" 1", "double=1.0000"},
      {"+0.25", "double=0.2500"},
      {"1.5e3", "double=1500.0"},
      {"0.30000000000000004", "double=0.3000"},
      {"8000000000000000123", "int64=8000000000000000123"}};
  for (const auto& [text, wanted] : kCases)
    EXPECT_EQ(shown(reader(""), "{\"v\":\"" + text + "\"}"), "s v:" + wanted);
  for (const std::string text : {"007", "-01", "09.5", "+4930123", "12e3", "0x1f", " 01", "1,5",
                                 "89000000000000000011", "3.14159265358979323846"})
    EXPECT_EQ(shown(reader(""), "{\"v\":\"" + text + "\"}"), "s v:text=" + text);
}

TEST(JsonReader, LongIdsWithoutQuotesKeepAllDigits) {
  for (const char* keys : {"", "fields.sim = 'sim:text'"}) {
    EXPECT_EQ(shown(reader(keys), R"({"sim":89000000000000000011})"),
              "s sim:text=89000000000000000011");
  }
  EXPECT_EQ(shown(reader(""), "-89000000000000000011"), "s value:text=-89000000000000000011");
}

TEST(JsonReader, TheRootHasTheValuesAndOtherMembersMayLieOutside) {
  const JsonReader json = reader("root = 'up.data'\ntags = ['ids.eui', 'up.data.probe']", "at");
  EXPECT_EQ(shown(json, R"({"at":1700000000,"ids":{"eui":"0A"},"tags":{"x":"y"},
                            "up":{"rssi":-60,"data":{"t":2,"probe":1}}})"),
            "s @1700000000000000 ids.eui:tag=0A up.data.probe:tag=1 t:double=2.0000");
  EXPECT_THAT(shown(json, R"({"join":{}})"), HasSubstr("no member \"up.data\""));
  EXPECT_EQ(shown(reader("root = 'data'\n[fields]\nt = 't'\n'rx.0' = 'rssi'"),
                  R"({"rx":[-60],"data":{"t":2}})"),
            "s t:double=2.0000 rssi:double=-60.00");
}

TEST(JsonReader, ElementsOfAnArrayAreReadings) {
  const JsonReader json = reader("name = \"id\"\ntime = \"at\"\n");
  EXPECT_EQ(shown(json, R"([{"id":"attic","at":1700000000,"t":1},{"id":7,"t":2},{"id":"x"}])"),
            "attic @1700000000000000 t:double=1.0000\n"
            "7 t:double=2.0000 (malformed: the JSON has no value to store)");
  const JsonReader nested = reader("each = \"data.list\"\nname = \"mac\"\ntime = \"at\"\n");
  EXPECT_EQ(shown(nested, R"({"at":1700000000,"data":{"list":[{"mac":"a","t":1},{"mac":"b","t":2,
                              "at":1700000001}]}})"),
            "a @1700000000000000 t:double=1.0000\nb @1700000001000000 t:double=2.0000");
}

TEST(JsonReader, IgnoresWholeObjectsAndTakesPointers) {
  const JsonReader json = reader("ignore = ['wifi', 'list', '/a/b']\nname = '/a/id'\n");
  EXPECT_EQ(shown(json, R"({"wifi":{"rssi":-60},"list":[1],"a":{"b":1,"c":2,"id":"x"}})"),
            "x a.c:double=2.0000");
}

TEST(JsonReader, ElementsGetMappedMembersOfTheirDocument) {
  const JsonReader json = reader("each = 'all'\n[fields]\nt = 't'\nvolts = 'volts'\n");
  EXPECT_EQ(shown(json, R"({"volts":3,"all":[{"t":1},{"t":2,"volts":4}]})"),
            "s t:double=1.0000 volts:double=3.0000\ns t:double=2.0000 volts:double=4.0000");
  EXPECT_THAT(shown(json, R"({"volts":3,"all":5})"), HasSubstr("not an array"));
}

TEST(JsonReader, ReportsMembersThatNoMessageHasHad) {
  for (const std::string key : {"name", "each", "time"})
    EXPECT_THAT(shown(reader(key + " = 'typo'"), R"({"t":1})"), HasSubstr("`" + key + "` names"));
  const JsonReader json = reader("[fields]\nt = 't'\ntypo = 'h'\n");
  for (int i = 1; i < 100; ++i) ASSERT_EQ(shown(json, R"({"t":1})"), "s t:double=1.0000");
  EXPECT_THAT(shown(json, R"({"t":1})"), HasSubstr("\"typo\", which no message has had"));
}

TEST(JsonReader, WrappedLinesNameTheirStream) {
  const JsonReader json = reader("", "time");
  EXPECT_EQ(shown(json, R"({"stream":"x y","time":1700000000,"fields":{"a":1}})", true),
            "x_y @1700000000000000 a:double=1.0000");
  EXPECT_EQ(shown(json, R"({"time":"2026-01-01T00:00:00Z","a":1})", true),
            "s @1767225600000000 a:double=1.0000");
  EXPECT_THAT(shown(json, R"({"stream":true,"fields":{"a":1}})", true), HasSubstr("not a text"));
}

TEST(JsonReader, ReadsTimesInTheConfiguredFormat) {
  EXPECT_EQ(shown(reader("time_format = \"unix\"", "t"), R"({"t":1700000000.25,"a":1})"),
            "s @1700000000250000 a:double=1.0000");
  EXPECT_EQ(shown(reader("time_format = \"unix_ms\"", "t"), R"({"t":1700000000250,"a":1})"),
            "s @1700000000250000 a:double=1.0000");
}

TEST(JsonReader, ForeignBytesAreRefused) {
  const JsonReader json = reader("");
  for (const std::string& text :
       {std::string(), std::string("{"), std::string("{\"a\":1e999}"), std::string("{\"a\":NaNo}"),
        std::string("{\"a\":\"\xff\"}"), std::string(50'000, '['), std::string("{}"),
        std::string("\"a\" 5"), std::string("\0\0", 2), std::string("a\xff")}) {
    std::vector<Reading> readings;
    EXPECT_FALSE(json.read(text, "s", true, readings).ok()) << text.substr(0, 20);
  }
  std::string deep = "1", many = "[1";
  for (int i = 0; i < 20; ++i) deep = "{\"a\":" + deep + "}";
  for (int i = 0; i < 400; ++i) many += ",1";
  EXPECT_THAT(shown(json, deep), HasSubstr("too_large"));
  EXPECT_THAT(shown(json, many + "]"), AllOf(HasSubstr("255:double"), HasSubstr("too_large")));
}

TEST(JsonReader, EveryTruncationIsSurvived) {
  const std::string text =
      R"({"stream":"x","time":5,"fields":{"a":1.5,"b":"t\u00e4","c":[true,null]}})";
  const JsonReader json = reader("", "time");
  std::vector<Reading> readings;
  for (std::size_t n = 0; n < text.size(); ++n) {
    EXPECT_FALSE(json.read(text.substr(0, n), "s", true, readings).ok()) << n;
  }
  ASSERT_TRUE(json.read(text, "s", true, readings).ok());
  ASSERT_THAT(readings, SizeIs(1));
  EXPECT_THAT(readings[0].values, SizeIs(4));
}

TEST(JsonReader, WrongMappingsAreErrors) {
  auto document = config::Document::parse(
      "time_format = \"%Q\"\n[fields]\na = \"x:float\"\nb = \"\"\n", "test.toml", {});
  JsonReader::from(document->root(), "time");
  EXPECT_THAT(document->errors(),
              ElementsAre(HasSubstr("test.toml:3: [fields] a: unknown field type"),
                          HasSubstr("test.toml:4: [fields] b: a field has no name"),
                          HasSubstr("test.toml:1: time_format")));
}

TEST(JsonReader, MembersBecomeTagsWithAllTheirDigits) {
  const JsonReader json = reader("tags = ['model', 'sim.id']");
  EXPECT_EQ(shown(json, R"({"t":1,"model":"NA","sim":{"id":894900123456789012345678}})"),
            "s model:tag=NA sim.id:tag=894900123456789012345678 t:double=1.0000");
  EXPECT_EQ(shown(json, R"({"t":1,"model":null,"sim":{"id":9.0}})"),
            "s model:tag=- sim.id:tag=9 t:double=1.0000");
  EXPECT_THAT(shown(json, R"({"t":1,"model":[1]})"), HasSubstr("is not a single value"));
  EXPECT_THAT(shown(json, R"({"model":"a"})"), HasSubstr("no value to store"));
}

TEST(JsonReader, FindsTagsAroundTheValues) {
  EXPECT_EQ(
      shown(reader("each = 'all'\ntags = ['hub', 'id']"), R"({"hub":7,"all":[{"id":1,"t":2}]})"),
      "s hub:tag=7 id:tag=1 t:double=2.0000");
  EXPECT_EQ(shown(reader(""), R"({"tags":{"room":"hall"},"fields":{"t":2}})", true),
            "s room:tag=hall t:double=2.0000");
  EXPECT_EQ(shown(reader("[fields]\nid = 'probe:tag'\nt = 't'"), R"({"id":4,"t":2})"),
            "s probe:tag=4 t:double=2.0000");
}

TEST(JsonReader, ReportsATagThatNoMessageHasHad) {
  EXPECT_THAT(shown(reader("tags = ['chanel']"), R"({"channel":1,"t":2})"),
              HasSubstr("`tags` names \"chanel\", which no message has had"));
}

}  // namespace
}  // namespace dunlin::formats
