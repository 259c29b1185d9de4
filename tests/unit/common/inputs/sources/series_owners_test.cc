#include "common/inputs/sources/series_owners.h"

#include <gtest/gtest.h>

#include "common/core/log/tags.h"
#include "common/ingest/streams.h"
#include "tests/support/temp_dir.h"

namespace dunlin::inputs {
namespace {

class SeriesOwnersTest : public ::testing::Test {
 protected:
  static std::string poller(const std::string& host, const std::string& keys = "") {
    return "[[input]]\ntype = 'http_poller'\nurl = 'http://" + host + "/'\n" + keys + "\n";
  }

  // Restarts the node with a configuration. Its first `old` inputs have stored readings before.
  void start(const std::string& toml, std::size_t old = 0) {
    if (owners_) owners_->save();
    Result<config::Document> document = config::Document::parse(toml, "test.toml", {});
    inputs_ = read_inputs(document->root());
    EXPECT_EQ(document->errors(), std::vector<std::string>());
    owners_ = std::make_unique<SeriesOwners>();
    owners_->recognise(inputs_, dir_.path(),
                       [&](const ConfiguredInput& each) { return &each < inputs_.data() + old; });
  }

  // Stores one reading of an input, and returns its tags.
  std::string store(std::size_t input, const char* field = "power",
                    const std::string& sensor = "") {
    const StreamSchema schema{inputs_.at(input).stream,
                              {{"sensor", FieldType::tag}, {field, FieldType::float64}}};
    Rows rows(2);
    rows.begin_row(1);
    sensor.empty() ? rows.add_missing() : rows.add_text(sensor);
    rows.add_real(1);
    const auto tagged = owners_->separate(inputs_[input].number, schema, rows);
    return tags_text(tags_of(tagged.value_or(schema).fields, rows, 0));
  }

  // Returns whether a token may write one reading.
  bool admits(const std::string& stream, const Tags& tags, const char* field = "power",
              UtcMicros time = 1) {
    StreamSchema schema{stream, {{field, FieldType::float64}}};
    Rows rows(tags.size() + 1);
    rows.begin_row(time);
    rows.add_real(1);
    for (const auto& [key, value] : tags) {
      schema.fields.push_back({key, FieldType::tag});
      rows.add_text(value);
    }
    const Result<void> result =
        owners_->admit({"script", schema, rows, 1}, [&] { return Result<bool>(has_written_); });
    EXPECT_TRUE(result.ok() || result.error().reason == kSensorOfInput);
    return result.ok();
  }

  bool has_written_ = false;
  test::TempDir dir_;
  std::unique_ptr<SeriesOwners> owners_;
  std::vector<ConfiguredInput> inputs_;
};

TEST_F(SeriesOwnersTest, TwoNewMetersGetTheirIdsAsTags) {
  start(poller("a", "id = 'house'") + poller("b", "id = 'garage'"));
  EXPECT_EQ(store(0), "source=house");
  EXPECT_EQ(store(1), "source=garage");
  start(poller("b", "id = 'house'") + poller("a", "id = 'garage'"));  // DHCP has swapped them
  EXPECT_EQ(store(0), "source=house");
}

TEST_F(SeriesOwnersTest, TheFirstMeterKeepsItsSeries) {
  start(poller("a"));
  EXPECT_EQ(store(0), "");
  start(poller("b") + poller("a"));
  EXPECT_EQ(store(0), "source=http_poller-2");
  EXPECT_EQ(store(1), "");
  start(poller("c") + poller("b"));  // a new address
  EXPECT_EQ(store(1), "source=http_poller-2");
  EXPECT_EQ(store(0), "");
  start(poller("b", "id = 'garage'") + poller("c", "id = 'house'"));
  EXPECT_EQ(store(0), "source=http_poller-2");
  EXPECT_EQ(store(1), "");
  start(poller("b", "id = 'garage'") + poller("d", "id = 'shed'"));
  EXPECT_EQ(store(0), "source=http_poller-2");
  EXPECT_EQ(store(1), "source=shed");
}

TEST_F(SeriesOwnersTest, ASettledSeriesStillMeetsOtherInputsAndNewFields) {
  start(poller("a") + poller("b"), 2);
  EXPECT_EQ(store(1, "energy"), "");
  for (int i = 0; i < 3; ++i) EXPECT_EQ(store(0), "");
  for (int i = 0; i < 3; ++i) EXPECT_EQ(store(1), "source=http_poller-2");
  for (int i = 0; i < 3; ++i) EXPECT_EQ(store(0), "");
  EXPECT_EQ(store(0, "energy"), "source=http_poller");
  EXPECT_EQ(store(0), "source=http_poller");
}

TEST_F(SeriesOwnersTest, AMeterOfTheLastReleaseKeepsItsSeriesWhileItSleeps) {
  start(poller("a", "id = 'roof'") + poller("b", "id = 'shed'"), 1);
  EXPECT_EQ(store(1), "source=shed");
  EXPECT_EQ(store(0), "");
}

TEST_F(SeriesOwnersTest, OldInputsAreSeparatedOnlyWhereTheyStoreOneField) {
  start(poller("a", "id = 'a'") + poller("b", "id = 'b'"), 2);
  EXPECT_EQ(store(0, "power"), "");
  EXPECT_EQ(store(1, "flow"), "");
  EXPECT_EQ(store(1, "power"), "source=b");
  EXPECT_EQ(store(1, "flow"), "source=b");
}

TEST_F(SeriesOwnersTest, OnlyNamesakesOnTwoBrokersAreSeparated) {
  start("input = [{preset = 'tasmota', url = 'mqtt://a'}, {preset = 'tasmota', url = 'mqtt://b'}]");
  EXPECT_EQ(store(0, "power", "plug"), "sensor=plug");
  EXPECT_EQ(store(1, "power", "pump"), "sensor=pump");
  EXPECT_EQ(store(1, "power", "plug"), "sensor=plug, source=tasmota-2");
}

TEST_F(SeriesOwnersTest, NewInputsWithOtherFieldsGetNoTag) {
  start(poller("a", "fields.p = 'power'") + poller("b", "fields.f = 'flow'"));
  EXPECT_EQ(store(0, "power") + store(1, "flow"), "");
}

TEST_F(SeriesOwnersTest, AReplacementContinuesANamedStream) {
  start(poller("a", "id = 'old'\nstream = 'meter'"));
  EXPECT_EQ(store(0), "");
  start(poller("b", "id = 'new'\nstream = 'meter'"));
  EXPECT_EQ(store(0), "");
}

TEST_F(SeriesOwnersTest, ATokenCannotTakeAStreamBeforeItsFirstReading) {
  start(poller("a", "stream = 'meter'") +
        "[[input]]\ntype = 'mqtt'\nurl = 'mqtt://a'\ntopics = ['hall/{id}', 'any/+']\n");
  EXPECT_FALSE(admits("meter", {}));
  EXPECT_FALSE(admits("meter", {{"id", "door"}}));
  EXPECT_FALSE(admits("hall", {{"_db", "home"}}));
  EXPECT_FALSE(admits("hall", {{"id", "door"}}, "power", kUtcDay));
  EXPECT_TRUE(admits("hall", {{"id", "door"}})) << "another sensor, until the input stores it";
  EXPECT_TRUE(admits("mqtt", {}));
  EXPECT_TRUE(admits("any/a", {}));
}

TEST_F(SeriesOwnersTest, ATokenWritesOnlyOtherSensors) {
  const std::string toml = poller("a", "stream = 'meter'");
  start(toml);
  store(0, "power", "house");
  for (int run = 0; run < 2; ++run) {
    EXPECT_TRUE(admits("meter", {{"sensor", "shed"}}));
    has_written_ = true;
    EXPECT_FALSE(admits("meter", {{"sensor", "house"}}));
    EXPECT_FALSE(admits("meter", {{"sensor", "house"}}, "other"));
    EXPECT_FALSE(admits("meter", {{"_db", "home"}, {"sensor", "house"}}));
    EXPECT_FALSE(admits("meter", {{"sensor", "shed"}, {"power", "x"}}, "other"));
    EXPECT_FALSE(admits("meter", {{"sensor", "shed"}}, "power", kUtcDay));
    start(toml);
  }
  store(0);  // a sensor without tags is the whole stream
  EXPECT_FALSE(admits("meter", {{"sensor", "shed"}}));
}

TEST_F(SeriesOwnersTest, ATokenThatWasFirstLosesOnlyTheFieldsOfInputs) {
  has_written_ = true;
  start(poller("a", "id = 'house'") + poller("b", "id = 'garage'"));
  EXPECT_TRUE(admits("http_poller", {{"source", "house"}}));
  EXPECT_EQ(store(0), "source=house");
  EXPECT_FALSE(admits("http_poller", {{"source", "house"}}));
  EXPECT_TRUE(admits("http_poller", {{"source", "house"}}, "flow"));
  store(0, "water_leak");
  EXPECT_FALSE(admits("http_poller", {{"source", "house"}}, "waterLeak"));
  EXPECT_TRUE(admits("http_poller", {{"_db", "home"}, {"source", "house"}}));
}

TEST_F(SeriesOwnersTest, ATokenCannotSpellTheFieldOfAnInputWithOtherDots) {
  start(poller("a", "stream = 'home.meter'"));
  store(0, "l1.power");
  EXPECT_FALSE(admits("home", {}, "meter.l1.power"));
  EXPECT_FALSE(admits("home", {}, "meter"));
  EXPECT_FALSE(admits("home.meter.l1", {}, "power"));
  EXPECT_TRUE(admits("home", {}, "power"));
}

TEST_F(SeriesOwnersTest, TheOwnerOpensAStreamToTokens) {
  start(poller("a", "stream = 'meter'"));
  store(0);
  start(poller("a", "stream = 'meter'\njoin_sources = true"));
  EXPECT_TRUE(admits("meter", {}));
  start("");
  EXPECT_TRUE(admits("meter", {}));
}

}  // namespace
}  // namespace dunlin::inputs
