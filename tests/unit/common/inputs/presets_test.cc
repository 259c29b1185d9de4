#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <nlohmann/json.hpp>
#include <set>

#include "common/inputs/reading_filter.h"
#include "tests/support/fake_sink.h"

namespace dunlin::inputs {
namespace {

class Presets : public testing::Test {
 protected:
  using Lines = std::vector<std::string>;

  void add(const std::string& preset, const std::string& keys = "") {
    auto made = test::make_input(
        "preset = '" + preset + "'\n" +
        (preset == "ecowitt" ? "listen = '127.0.0.1:8088'\n" : "url = 'mqtt://a'\n") + keys);
    ASSERT_EQ(made.errors, Lines());
    inputs_.push_back(std::move(made.input));
  }

  // Offers a message to all inputs. Returns "SENSOR: FIELD=VALUE UNIT, ..." for each reading.
  Lines send(const Input::Sample& sample) {
    test::FakeSink sink;
    for (const auto& input : inputs_) (void)input->take_sample(sample, sink);
    Lines lines;
    for (const auto& batch : sink.batches()) {
      for (const Field& field : batch.schema.fields)
        fields_[batch.schema.name + "." + field.name] = field;
      for (std::size_t row = 0; row < batch.rows.size(); ++row) lines.push_back(line(batch, row));
    }
    for (const auto& report : sink.reports()) lines.push_back("error: " + report.error.context);
    return lines;
  }

  static std::string line(const test::FakeSink::Batch& batch, std::size_t row) {
    std::string out;
    std::set<std::string> values;
    for (std::size_t i = 0; i < batch.rows.fields(); ++i) {
      const Field& field = batch.schema.fields[i];
      const Cell& cell = batch.rows.cell(row, i);
      const std::string text = cell.kind == Cell::Kind::text ? std::string(batch.rows.text(cell))
                                                             : spelling_of({field, cell, {}});
      if (field.type == FieldType::tag && field.name != "station") {
        out += text + ":";
      } else if (!text.empty()) {
        values.insert(field.name + "=" + text + (field.unit.empty() ? "" : " " + field.unit));
      }
    }
    for (const std::string& value : values) out += (out.ends_with(':') ? " " : ", ") + value;
    return out;
  }

  void play_samples() {
    for (const char* const name : {"zigbee2mqtt", "tasmota", "shelly", "esphome", "ecowitt"})
      add(name);
    std::ifstream file(DUNLIN_SOURCE_DIR "/tests/support/preset_messages.json");
    for (const auto& each : nlohmann::json::parse(file)) {
      const auto& payload = each["payload"];
      const Input::Sample sample{payload.is_string() ? payload.get<std::string>() : payload.dump(),
                                 each.value("topic", "")};
      EXPECT_EQ(send(sample), each["stored"].get<Lines>()) << sample.topic;
    }
  }

  std::vector<std::unique_ptr<Input>> inputs_;
  std::map<std::string, Field> fields_;
};

TEST_F(Presets, StoreWhatDevicesSend) {
  play_samples();
  for (const auto& input : inputs_) EXPECT_EQ(input->unmatched(1), Lines());
}

TEST_F(Presets, DescribeTheirFields) {
  play_samples();
  for (const std::string stream : {"zigbee2mqtt", "shelly", "esphome"}) {
    EXPECT_THAT(fields_[stream + ".contact"].states,
                testing::Contains(StateName{"true", "Closed"}));
    EXPECT_EQ(fields_[stream + ".contact"].kind, FieldKind::state);
    EXPECT_EQ(fields_[stream + ".energy"].kind, FieldKind::counter);
  }
  EXPECT_EQ(fields_["tasmota.dew_point"].label, "Dew point");
  EXPECT_EQ(fields_["zigbee2mqtt.voc_ppb"].label, "VOC");
  EXPECT_EQ(fields_["esphome.water_m3"].kind, FieldKind::counter);
  EXPECT_EQ(fields_["ecowitt.wind_direction"].kind, FieldKind::direction);
}

TEST_F(Presets, YieldToTheKeysOfTheUser) {
  add("tasmota", R"(stream = "home"
map = [{from = "ENERGY.Today", to = "today"}]
units.temperature = "°F"
clean.power.scale = 2
clean.powr.max = 1)");
  EXPECT_EQ(send({R"({"ENERGY":{"Today":1,"Power":4},"A":{"Temperature":5},"TempUnit":"C"})",
                  "tele/a/SENSOR"}),
            (Lines{"a: power=8 W, today=1", "a/A: temperature=41 °F"}));
  EXPECT_EQ(fields_["home.power"].label, "Power");
  EXPECT_EQ(inputs_.at(0)->unmatched(1), Lines{"powr"});
}

TEST_F(Presets, NeverMixUnitsInAField) {
  add("esphome");
  const std::string topic = "a/sensor/temperature/state",
                    config = "homeassistant/sensor/a/t/config";
  EXPECT_EQ(send({"70", topic}), Lines{"a: temperature_raw=70"});
  send({R"({"unit_of_meas":"mV","stat_t":")" + topic + "\"}", config});
  EXPECT_EQ(send({"70", topic}), Lines{"a: temperature_mV=70 mV"});
  send({R"({"unit_of_meas":"°F","stat_t":")" + topic + "\"}", config});
  EXPECT_THAT(send({std::string(10'000, '['), config}),
              testing::ElementsAre(testing::HasSubstr("not JSON")));
  EXPECT_EQ(send({"70", topic}), Lines{"a: temperature=21.11 Cel"});
}

TEST_F(Presets, IgnoreTheClockOfAStation) {
  add("ecowitt");
  EXPECT_EQ(send({"dateutc=2000-01-01+00:00:00&tempf=41", ""}),
            Lines{"Outdoor: temperature=5 Cel"});
}

TEST_F(Presets, NameAStationWhateverCameBefore) {
  add("ecowitt");
  for (int i = 0; i < 70; ++i) send({"tempf=1&PASSKEY=" + std::to_string(i), ""});
  EXPECT_EQ(send({"PASSKEY=hunter2&tempf=41", ""}),
            Lines{"Outdoor: station=880b, temperature=5 Cel"});
  EXPECT_EQ(fields_["ecowitt.station"].type, FieldType::tag);
}

TEST_F(Presets, ReportAnAnnouncedTopicThatTheyDoNotRead) {
  add("esphome");
  EXPECT_THAT(send({R"({"stat_t":"my/own"})", "homeassistant/sensor/a/t/config"}),
              testing::ElementsAre(testing::HasSubstr("does not read it")));
}

TEST_F(Presets, TheirKeysAreChecked) {
  for (const std::string keys :
       {"map = [{to = 'a'}]", "map = [{from = '*', to = '{2}'}]", "map = [{from = '{a'}]",
        "map = [{from = 'a', unit = '{announced.u}'}]", "units.a = 'V'", "clean.a.kind = 'gauge'",
        "clean.a.label = ''", "clean.a.states.1 = ''", "clean.a = {type = 'tag', label = 'A'}"})
    EXPECT_EQ(test::make_input("type = 'stdin'\n" + keys).errors.size(), 1u) << keys;
}

}  // namespace
}  // namespace dunlin::inputs
