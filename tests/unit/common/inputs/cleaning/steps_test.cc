#include "common/inputs/cleaning/steps.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>

#include "common/inputs/trial/trial.h"
#include "common/storage/sqlite.h"
#include "tests/support/fake_sink.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

// Returns what `test` prints for one input, without its id and without times.
std::vector<std::string> tried(const std::string& keys, const daemon::TestOptions& options) {
  auto document = config::Document::parse("[[input]]\nid = 'i'\n" + keys, "test.toml", {});
  if (!document.ok()) return {document.error().context};
  std::vector<ConfiguredInput> inputs = read_inputs(document->root());
  std::vector<std::string> lines = document->errors();
  if (!lines.empty()) return lines;
  const Result<bool> works = try_inputs(std::move(inputs), options, [&](const std::string& line) {
    lines.push_back(line.substr(line[3] == '2' ? line.find("  ") + 2 : 3));
  });
  if (!works.ok()) lines.push_back(works.error().context);
  return lines;
}

std::vector<std::string> cleaned(const std::string& keys, const std::string& message) {
  return tried("type = 'stdin'\n" + keys, {.message = message});
}

TEST(Steps, WorkTheSameForEveryFormat) {
  const std::string steps =
      "where = 'raw < 9000'\nmissing = 999\n[input.clean.raw]\nscale = 0.1\noffset = -40\n"
      "max = 85\nrename = 't'\nunit = 'Cel'\n";
  const auto messages = [](const std::string& before, const std::string& after) {
    std::string all;
    for (const char* raw : {"615", "999", "1670", "9000"}) all += before + raw + after + "\n";
    return all;
  };
  const std::pair<std::string, std::string> kFormats[] = {
      {"", messages("{\"raw\": \"", "\"}")},
      {"format = 'csv'\nheader = true\n", "raw\n" + messages("", "")},
      {"format = 'line_protocol'\n", messages("stdin raw=", "")},
      {"format = 'number'\nfield = 'raw:int64'\n", messages("", "")}};
  for (const auto& [format, text] : kFormats) {
    EXPECT_THAT(cleaned(format + steps, text),
                ElementsAre("stdin  t=21.5 Cel", "stdin  (no values)", "stdin  (no values)",
                            HasSubstr("is listed in `missing`"), HasSubstr("is above max = 85"),
                            HasSubstr("does not meet `raw < 9000`")))
        << format;
  }
}

TEST(Steps, AlsoCleanInputsWithoutAFormat) {
  EXPECT_THAT(tried("type = 'model'\nspeed = 0\nreadings = 1\nfixed_tags.site = 'north'\n"
                    "[input.clean.temperature]\nrename = 'kelvin'\noffset = 273.15\nmin = 200\n",
                    {}),
              ElementsAre(testing::AllOf(HasSubstr("{site=north}"), HasSubstr("  kelvin=2"))));
}

TEST(Steps, ADeclaredTypeConverts) {
  const std::string types =
      "clean = {a.type = 'text', b.type = 'decimal(1)', c.type = 'tag', d.type = 'bool',"
      " e.type = 'int64', f.type = 'double'}\nmax = 100\n";
  EXPECT_THAT(cleaned(types, R"({"a":"120.50","b":"09.54","c":100000,"d":"ON","e":true,"f":"x"})"),
              ElementsAre("stdin{c=100000}  a=\"120.50\"  b=9.5  d=true  e=1",
                          HasSubstr("f = \"x\" is not a number")));
  EXPECT_THAT(cleaned("format = 'csv'\nclean.column_4.type = 'text'", R"("9.5","007",007,007)"),
              ElementsAre(R"(stdin  column_1=9.5  column_2="007"  column_3=7  column_4="007")"));
}

TEST(Steps, TextsAndTagsKeepTheSpellingOfJsonNumbers) {
  const std::string types =
      "clean = {a.type = 'text', b.type = 'tag', c.type = 'text', d.type = 'bool',"
      " e.type = 'int64'}\n";
  EXPECT_THAT(
      cleaned(types, R"({"x1":[7,1.1],"a":1.50,"b":1.10,"c":-1.500,"d":1.0,"e":2.0,"f":2.50})"),
      ElementsAre(R"(stdin{b=1.10}  x1.0=7  x1.1=1.1  a="1.50"  c="-1.500"  d=true  e=2  f=2.5)"));
}

TEST(Steps, TakeThePowerOfTenFromAnotherField) {
  const std::string sunspec = "missing = -32768\nclean = {w.exponent = 'sf', sf.drop = true}\n";
  EXPECT_THAT(
      cleaned(sunspec, R"([{"sf":-1,"w":2345},{"w":7,"sf":2},{"w":7,"sf":-32768},{"w":7}])"),
      ElementsAre("stdin  w=234.5", "stdin  w=700", "stdin  (no values)", "stdin  (no values)",
                  HasSubstr("w = 7 needs an integer")));
}

TEST(Steps, TwoFieldsMayGetOneName) {
  EXPECT_THAT(cleaned("clean = {c.rename = 't', k = {rename = 't', offset = -273.15}}",
                      R"([{"c":1,"k":null},{"c":null,"k":275.15},{"c":3,"k":4}])"),
              ElementsAre("stdin  t=1", "stdin  t=2", "stdin  t=3", HasSubstr("two values")));
}

TEST(Steps, ScalingIsExact) {
  std::mt19937 random(1);
  for (int i = 0; i < 50; ++i) {
    const auto below = [&](unsigned limit) { return static_cast<std::int64_t>(random() % limit); };
    const std::int64_t raw = below(200'000) - 100'000, scale = below(999) + 1, offset = below(5000);
    const std::string keys = "scale = " + std::to_string(scale) + "e-3\noffset = -" +
                             std::to_string(offset) + "e-2\nformat = 'number'\n";
    const double wanted = static_cast<double>(raw * scale - offset * 10) / 1000;
    for (const char* field : {"field = 'v:int64'", "field = 'v:double'"}) {
      const std::string line = cleaned(keys + field, std::to_string(raw)).at(0);
      EXPECT_EQ(std::stod(line.substr(line.find('=') + 1)), wanted) << keys << raw;
    }
  }
}

TEST(Steps, ConditionsAgreeWithSqlite) {
  sqlite3* db = nullptr;
  ASSERT_EQ(sqlite3_open(":memory:", &db), SQLITE_OK);
  std::mt19937 random(2);
  const std::function<std::string(int)> condition = [&](int depth) -> std::string {
    const char* const kSigns[] = {"<", " <= ", "=", " == ", " != ", ">", ">="};
    if (depth == 0 || random() % 3 == 0)
      return std::string(random() % 2 ? "a" : "b") + kSigns[random() % 7] +
             std::to_string(random() % 3);
    const std::string both =
        condition(depth - 1) + (random() % 2 ? " and " : " or ") + condition(depth - 1);
    return random() % 2 ? "(" + both + ")" : both;
  };
  for (int i = 0; i < 300; ++i) {
    const std::string text = condition(3), a = std::to_string(random() % 3);
    Reading reading;
    reading.add_tag("a", a);
    reading.add_decimal("b", 10, 1, "");
    const std::string sql = "SELECT " + text + " FROM (SELECT " + a + " AS a, 1.0 AS b)";
    sqlite3_stmt* select = nullptr;
    sqlite3_prepare_v2(db, sql.c_str(), -1, &select, nullptr);
    EXPECT_EQ(sqlite3_step(select), SQLITE_ROW) << sql;
    EXPECT_EQ(ReadingFilter::parse(text).value().matches(reading),
              sqlite3_column_int(select, 0) == 1)
        << sql;
    sqlite3_finalize(select);
  }
  sqlite3_close(db);
}

TEST(Steps, AnAbsentFieldEqualsTheEmptyText) {
  for (const char* met : {"type != TPMS", "type = ''"})
    EXPECT_TRUE(ReadingFilter::parse(met).value().matches({})) << met;
  for (const char* unmet : {"type = TPMS", "rssi < 0", "rssi >= 0", "rssi = 0"})
    EXPECT_FALSE(ReadingFilter::parse(unmet).value().matches({})) << unmet;
}

TEST(Steps, TheLastPatternOfStreamsDecides) {
  const std::string message = R"([{"id":"garden","t":1},{"id":"c1","t":2},{"id":"cellar","t":3}])";
  EXPECT_THAT(cleaned("name = 'id'\nstreams = ['!c*', 'cellar']", message),
              ElementsAre("garden  t=1", "cellar  t=3", HasSubstr("dropped in c1")));
  EXPECT_THAT(cleaned("name = 'id'\nstreams = 'garden'\nclean.typo.max = 1", message),
              ElementsAre("garden  t=1", HasSubstr("c1"), HasSubstr("cellar"),
                          HasSubstr("names typo, which no reading had")));
}

TEST(Steps, ANamedStreamIsStoredHoweverManyOthersCame) {
  std::string lines;
  for (int i = 0; i < 110; ++i) {
    lines += "c" + std::to_string(i) + " x=1";
    for (int field = 0; i < 100 && field < 200; ++field)
      lines += "," + std::string(100, 'f') + std::to_string(field) + "=1";
    lines += "\n";
  }
  const test::TempDir folder;
  const std::string file = folder.write("cars", lines + "attic t=1\ncellar t=11.5\n");
  test::FakeSink sink;
  auto made = test::make_input("type = 'file'\nformat = 'line_protocol'\ndecimals = 0\nfile = '" +
                               file + "'\nstreams = ['*', 'cellar']\n");
  ASSERT_TRUE(test::InputRun(sink, std::move(made.input)).wait().ok());
  EXPECT_EQ(sink.batches().back().schema.name, "cellar");
  EXPECT_THAT(sink.reports().back().error.context, HasSubstr("\"attic\" is dropped"));
}

TEST(Steps, BadSettingsNameTheirLine) {
  for (const char* bad :
       {"where = 'a'", "where = 'a < x'", "where = '(a = 1'", "where = 'a = 1 && b = 2'",
        "drop_where = 'id = c*'", "streams = ['!']", "scale = 0", "offset = 'x'", "min = 'x'",
        "missing = [true]", "clean.t = 1", "clean.t.type = 'float'", "clean.t.rename = ''",
        "clean.t.exponent = 't'", "clean.t = {min = 2, max = 1}", "clean.t.maxx = 1"})
    EXPECT_THAT(cleaned(bad, "1"), ElementsAre(HasSubstr("test.toml:4: "))) << bad;
}

TEST(Steps, ASampleMessageOfMqttNeedsAMatchingTopic) {
  const std::string mqtt = "type = 'mqtt'\nurl = 'mqtt://127.0.0.1:1'\ntopics = ['home/{room}']\n";
  EXPECT_THAT(tried(mqtt, {.message = "21.5", .topic = "home/hall"}),
              ElementsAre("home{room=hall}  value=21.5"));
  EXPECT_THAT(tried(mqtt, {.message = "1"}), ElementsAre(HasSubstr("--topic")));
  EXPECT_THAT(tried(mqtt, {.message = "1", .topic = "x"}), ElementsAre(HasSubstr("not match")));
}

}  // namespace
}  // namespace dunlin::inputs
