#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <nlohmann/json.hpp>
#include <set>

#include "common/inputs/cleaning/reading_filter.h"
#include "tests/support/fake_sink.h"

namespace dunlin::inputs {
namespace {

class Presets : public testing::Test {
 protected:
  using Lines = std::vector<std::string>;

  void add(const std::string& preset, const std::string& keys = "") {
    auto made = test::make_input("preset = '" + preset + "'\n" +
                                 (preset == "ecowitt"         ? "listen = '127.0.0.1:8088'\n"
                                  : preset.starts_with("p1")  ? "port = 'a'\n"
                                  : preset.ends_with("_http") ? "url = 'http://a'\n"
                                                              : "url = 'mqtt://a'\n") +
                                 keys);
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

TEST_F(Presets, KeepAnEspHomeDeviceTogetherInAnyLanguage) {
  add("esphome");
  const auto announce = [&](const std::string& name, const std::string& members) {
    send({"{" + members + R"(,"stat_t":"bad/sensor/)" + name + "/state\"}",
          "homeassistant/sensor/bad/" + name + "/config"});
  };
  const std::string thermometer = R"("dev_cla":"temperature","unit_of_meas":"°C")";
  for (int again = 0; again < 2; ++again) announce("temperatur", thermometer);
  announce("chip", thermometer + R"(,"ent_cat":"diagnostic")");
  announce("feuchte", R"("dev_cla":"humidity","unit_of_meas":"%")");
  EXPECT_EQ(send({"21", "bad/sensor/temperatur/state"}), Lines{"bad: temperature=21 Cel"});
  EXPECT_EQ(send({"60", "bad/sensor/feuchte/state"}), Lines{"bad: humidity=60 %"});
  announce("boden", thermometer);  // two thermometers must not share a series
  EXPECT_EQ(send({"25", "bad/sensor/boden/state"}),
            Lines{"bad/boden temperature: temperature=25 Cel"});
}

TEST_F(Presets, ReadTheStatusOfAShellyOverHttp) {
  add("shelly_http");
  EXPECT_EQ(send({R"({"ble":{},"cloud":{"connected":true},"input:0":{"id":0,"state":false},
    "switch:0":{"id":0,"source":"init","output":true,"apower":8.9,"voltage":237.5,
      "aenergy":{"total":6532,"by_minute":[45.1,47.1,88.3],"minute_ts":1626935779},
      "temperature":{"tC":23.5,"tF":74.4}},
    "sys":{"mac":"A8032ABE54DC","uptime":5},"knx":{"a":1},"wifi":{"rssi":-58}})"}),
            Lines{"a: device_temperature=23.5 Cel, energy=6.532 kWh, input=false, power=8.9 W, "
                  "switch=true, voltage=237.5 V"});
}

// A telegram of a Belgian meter, with the CRC that the meter has sent.
const std::string kBelgianTelegram =
    "/FLU5\\253770234_A\r\n\r\n0-0:96.1.4(50213)\r\n0-0:96.1.1(3153414731313030303236393436)\r\n"
    "0-0:1.0.0(190919165430S)\r\n1-0:1.8.1(000031.250*kWh)\r\n1-0:1.8.2(000040.792*kWh)\r\n"
    "1-0:2.8.1(000061.957*kWh)\r\n1-0:2.8.2(000023.548*kWh)\r\n0-0:96.14.0(0001)\r\n"
    "1-0:1.7.0(00.342*kW)\r\n1-0:2.7.0(00.000*kW)\r\n1-0:32.7.0(236.7*V)\r\n1-0:31.7.0(002*A)\r\n"
    "0-0:96.3.10(1)\r\n0-0:17.0.0(999.9*kW)\r\n1-0:31.4.0(999*A)\r\n0-0:96.13.0()\r\n"
    "0-1:24.1.0(003)\r\n0-1:96.1.1(37464C4F32313139303035343533)\r\n0-1:24.4.0(1)\r\n"
    "0-1:24.2.3(190919165007S)(00001.315*m3)\r\n!BFE7\r\n";

TEST_F(Presets, ReadATelegramOfTheP1Port) {
  add("p1");
  const Lines lines = send({kBelgianTelegram.substr(100) + kBelgianTelegram});
  EXPECT_THAT(
      lines,
      testing::ElementsAre(testing::EndsWith(
          "current_l1=2 A, energy_tariff1=31.250 kWh, energy_tariff2=40.792 kWh, gas=1.315 m³, "
          "power=342 W, returned_energy_tariff1=61.957 kWh, returned_energy_tariff2=23.548 kWh, "
          "returned_power=0 W, tariff=1, voltage_l1=236.7 V")));
  for (const std::string counter : {"energy_tariff1", "returned_energy_tariff2", "gas"})
    EXPECT_EQ(fields_["p1." + counter].kind, FieldKind::counter) << counter;
  EXPECT_EQ(inputs_.at(0)->unmatched(1), Lines());
}

TEST_F(Presets, StoreNothingOfADamagedTelegram) {
  add("p1");
  const auto only_errors = testing::Each(testing::StartsWith("error: "));
  for (std::size_t at = 0; at + 2 < kBelgianTelegram.size(); ++at) {
    std::string damaged = kBelgianTelegram;
    damaged[at] ^= 1;
    EXPECT_THAT(send({damaged}), only_errors) << at;
  }
  const std::string cut = kBelgianTelegram.substr(0, kBelgianTelegram.find('!'));
  EXPECT_THAT(send({cut + "!\r\n"}), testing::ElementsAre(testing::HasSubstr("wrong CRC")));
  EXPECT_THAT(send({cut + kBelgianTelegram}),
              testing::ElementsAre(testing::HasSubstr("power=342"), testing::HasSubstr("cut off")));
}

TEST_F(Presets, ReadATelegramWithoutACrc) {
  add("p1_9600");
  std::string telegram =
      "/ISk5\\2MT382-1000\r\n\r\n1-0:1.8.1(12345.678*kWh)\r\n1-0:1.7.0(001.19*kW)\r\n"
      "0-1:96.1.0(3232323241424344313233343536373839)\r\n0-1:24.1.0(03)\r\n"
      "0-1:24.3.0(090212160000)(00)(60)(1)(0-1:24.2.1)(m3)\r\n(00001.001)\r\n0-1:24.4.0(1)\r\n!"
      "\r\n";
  EXPECT_THAT(send({telegram}), testing::ElementsAre(testing::EndsWith(
                                    "energy_tariff1=12345.678 kWh, gas=1.001 m³, power=1190 W")));
  telegram[telegram.find("345")] = '\0';  // a parity error
  EXPECT_THAT(send({telegram}), testing::ElementsAre(testing::HasSubstr("invalid characters")));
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
