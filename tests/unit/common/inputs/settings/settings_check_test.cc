#include "common/inputs/settings/settings_check.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "common/base/config/table.h"

namespace dunlin::inputs {
namespace {

std::string sample_outline() {
  auto document = config::Document::parse(
      R"(
[broker]
url = "mqtts://ada:hunter2@example.org?key=hunter2"
username = "hunter2"
ca_file = "/etc/passwd"
[[input]]
type = "exec"
command = ["curl", "-u", "hunter2"]
stream = "${NAME:-hunter2}"
format = "csv"
delimiter = "\t"
[[input]]
type = "modbus"
port = "/dev/ttyUSB0"
register = [{field = "power:int64:W", address = 1}]
)",
      "agent.toml", {{"DUNLIN_TOKEN", "hunter2"}, {"DUNLIN_LINK__SEND_INTERVAL", "1h"}});
  return document->root().outline();
}

std::string refusal_by(const KnownDevice& device, const std::string& lines) {
  const fleet::Settings settings = fleet::settings_from(lines);
  const auto error = error_of_settings(device, {settings.begin(), settings.end()});
  return error ? error->text : "";
}

TEST(SettingsCheck, TheDevicesOwnPasswordDoesNotFollowTheAddress) {
  for (const std::string login : {"password = 'hunter2'", "password_file = '/a'"}) {
    const std::string own = "type = 'mqtt', topics = ['a'], username = 'u', " + login;
    const KnownDevice device{
        config::Document::parse("input = [{url = 'mqtts://a', " + own + "}]", "a", {})
            ->root()
            .outline()};
    EXPECT_EQ(refusal_by(device, "input.mqtt.url=mqtts://a\n"), "");
    for (const std::string url : {"mqtt://a", "mqtts://b", "mqtts://a:1"}) {
      config::Tree definition = definitions_of(device).at(0).second;
      definition.find("url")->text = url;
      for (const std::string& setting :
           {"input.mqtt.url=" + url, "input.mqtt=" + config::inline_toml(definition)})
        EXPECT_THAT(refusal_by(device, setting + "\n"), testing::HasSubstr("another address"))
            << setting;
    }
  }
}

TEST(SettingsCheck, RefusesAnInputThatRepeatsAnother) {
  const std::string own = "{preset = 'tasmota', url = 'mqtt://a'}";
  const KnownDevice in_file{
      config::Document::parse("input = [" + own + "]", "a", {})->root().outline()};
  const KnownDevice in_settings{.settings = fleet::settings_from("input.tasmota=" + own + "\n")};
  for (const KnownDevice& device : {in_file, in_settings}) {
    const auto refusal = [&](const std::string& name, const std::string& keys) {
      return refusal_by(device, "input." + name + "={" + keys + "}\n");
    };
    EXPECT_THAT(refusal("tasmota-2", "url = 'mqtt://a', preset = 'tasmota'"),
                testing::HasSubstr("tasmota and tasmota-2 would read the same sensors"));
    EXPECT_EQ(refusal("tasmota-2", "url = 'mqtt://b', preset = 'tasmota'"), "");
    EXPECT_EQ(refusal("tasmota-2", "url = 'mqtt://a', preset = 'tasmota', username = 'u'"), "");
    EXPECT_EQ(refusal("shelly", "url = 'mqtt://a', preset = 'shelly'"), "");
    EXPECT_EQ(refusal("tasmota", "url = 'mqtt://a', preset = 'tasmota'"), "");
  }
}

TEST(SettingsCheck, AcceptsASecondMeterInTheSameStream) {
  const KnownDevice device{
      .settings = fleet::settings_from("input.roof={type = 'http_poller', url = 'http://a/'}\n")};
  EXPECT_EQ(refusal_by(device, "input.shed={type = 'http_poller', url = 'http://b/'}\n"), "");
}

TEST(SettingsCheck, ADefinitionShowsSingleSettingsWithTheirTypesAndNoPreset) {
  const KnownDevice device{.settings =
                               fleet::settings_from("input.z.preset=zigbee2mqtt\ninput.z.url=mqtt:/"
                                                    "/a\ninput.z.topics=a,b\ninput.z.retained=1\n"
                                                    "input.z.protocol=4\ninput.z.scale=0.5\n")};
  EXPECT_EQ(config::inline_toml(definitions_of(device).at(0).second),
            R"({preset = "zigbee2mqtt", protocol = 4, retained = true, scale = 0.5, )"
            R"(topics = ["a", "b"], url = "mqtt://a"})");
}

TEST(SettingsCheck, AnEditedInputOfTheFilesGainsNoId) {
  const std::string own = "{preset = 'shelly_http', url = 'http://a', path = '/b?c=hunter2'}";
  const std::string outline =
      config::Document::parse("input = [" + own + "]", "a", {})->root().outline();
  EXPECT_THAT(outline, testing::Not(testing::HasSubstr("hunter2")));
  auto document = config::Document::from_outline(
      outline, {{"input.shelly_http", "{preset = 'shelly_http', url = 'http://a'}"}});
  EXPECT_FALSE(document->root().tables("input").at(0).has("id")) << "that would begin a new series";
}

TEST(SettingsCheck, FindsTheTyposThatADeviceIgnoresOrWouldStoreWrongly) {
  EXPECT_THAT(refusal_by({sample_outline()}, "input.modbsu.interval=1s\n"),
              testing::HasSubstr("did you mean \"modbus\""));
  const auto with_topics = [](const std::string& topics) {
    return refusal_by(
        {}, "input.z={preset = 'zigbee2mqtt', url = 'mqtt://a', topics = " + topics + "}\n");
  };
  for (const char* const merging : {"['z/#']", "['z/+']", "['z/a', 'z/b']"})
    EXPECT_THAT(with_topics(merging), testing::HasSubstr("{sensor#}")) << merging;
  for (const char* const apart : {"['z/{sensor#}']", "['z/a']"}) EXPECT_EQ(with_topics(apart), "");
}

TEST(SettingsCheck, NamesTheKeyOfAnErrorWhateverItsNameContains) {
  const auto errors = added_errors({}, {{"input.a", "{type = 'host', 'b] c: d' = 1}"}});
  ASSERT_EQ(errors.size(), 1U);
  EXPECT_EQ(key_error(errors[0]).key, "\"b] c: d\"");
  EXPECT_EQ(key_error(errors[0]).message, "unknown key");
}

TEST(SettingsCheck, APresetAddsAndNamesAnInput) {
  KnownDevice device;
  const std::string added = "input.plugs.preset=shelly\ninput.plugs.url=mqtt://a\n";
  EXPECT_EQ(refusal_by(device, added), "");
  device.outline =
      config::Document::parse("[[input]]\npreset = 'tasmota'\nurl = 'mqtt://a'", "a", {})
          ->root()
          .outline();
  EXPECT_EQ(refusal_by(device, added), "");
  EXPECT_EQ(refusal_by(device, "input.tasmota.clean.power.label=Load\n"), "");
  EXPECT_THAT(refusal_by(device, "input.a.preset=shely\n"), testing::HasSubstr("did you mean"));
}

TEST(SettingsCheck, AnOutlineHasNoSecretsAndLeadsToNoFile) {
  EXPECT_THAT(sample_outline(), testing::Not(testing::HasSubstr("hunter2")));
  auto document = config::Document::from_outline(sample_outline(), {});
  std::map<std::string, std::string> values;
  for (const auto& each : document->values()) values[each.key] = each.text + " " + each.source;
  EXPECT_EQ(values["broker.url"], "mqtts://***@example.org?*** agent.toml");
  EXPECT_EQ(values["input.exec.command"], "curl,***,*** agent.toml");
  EXPECT_EQ(values["input.exec.delimiter"], "\t agent.toml");
  EXPECT_EQ(values["link.send_interval"], "1h DUNLIN_LINK__SEND_INTERVAL");
  EXPECT_NE(document->root().table("broker").path("ca_file"), "/etc/passwd");
  for (const char* const hostile : {"0", "1Ta", "0?a", "0sa\n1sb"})
    EXPECT_FALSE(config::Document::from_outline(hostile, {}).ok()) << hostile;
}

TEST(SettingsCheck, TellsRightFromWrongHoweverLittleItKnows) {
  for (const KnownDevice& device :
       {KnownDevice(), KnownDevice{"", "inputs/exec,modbus"}, KnownDevice{sample_outline()}}) {
    for (const char* const right :
         {"link.disconnect=true", "input.exec.skip_rows=2", "input.modbus.baud=19200",
          "input.modbus.clean.power.scale=2", "input.board.type=thermal\ninput.board.hwmon=false",
          "track.samples.max_age=2d",
          "input.modbus.register.power.field=watts\ninput.modbus.register.power.type=s32"})
      EXPECT_EQ(refusal_by(device, right), "");
    for (const auto& [wrong, hint] : std::map<std::string, std::string>{
             {"log.levle=warn", "\"level\"?"},
             {"log.level=wran", "\"warn\"?"},
             {"input.exec.skip_row=2", "\"skip_rows\"?"},
             {"input.exec.register.a.field=a", "register: unknown key"},
             {"input.board.type=termal", "\"thermal\"?"},
             {"input.modbus.register.power.scale=2", "clean.FIELD.scale"},
             {"input.modbus.port=/dev/sda", "should be a serial port"},
             {"input.modbus.register.power.address=70000", "0 to 65535"}})
      EXPECT_THAT(refusal_by(device, wrong), testing::HasSubstr(hint)) << wrong;
  }
  for (const char* const wrong :
       {"input.modbus.clean.powr.scale=2", "input.modbus.clean.power.exponent=powr"})
    EXPECT_THAT(refusal_by({sample_outline()}, wrong), testing::HasSubstr("\"power\"?"));
  const std::string columns = "input.exec.columns.P=power\ninput.exec.tags=id\ninput.exec.clean.";
  EXPECT_THAT(refusal_by({sample_outline()}, columns + "P.max=1"),
              testing::HasSubstr("no such field"));
  EXPECT_EQ(refusal_by({sample_outline()}, columns + "id.drop=true"), "");
  EXPECT_THAT(refusal_by({"", "inputs/host"}, "input.hots.interval=1s"),
              testing::HasSubstr("\"host\"?"));
  EXPECT_THAT(refusal_by({sample_outline()}, "input.modbus.register.a.field=a"),
              testing::HasSubstr("address: missing"));
}

}  // namespace
}  // namespace dunlin::inputs
