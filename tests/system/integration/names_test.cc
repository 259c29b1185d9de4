// Devices and sensors go by the names that people give them. Uses real programs and mosquitto.
#include <gmock/gmock.h>

#include <fstream>

#include "common/api/status/replaced_nodes.h"
#include "common/base/time/wall_clock.h"
#include "common/inputs/sampling/silent_series.h"
#include "tests/support/lone_gateway.h"
#include "tests/system/integration/desk.h"
#include "tests/system/integration/receivers.h"

namespace dunlin {
namespace {

using nlohmann::json;
using test::Desk;
using test::eventually;
using test::Member;
using testing::HasSubstr;
using testing::Not;

// Returns the answer, with the HTTP status as a further member.
json posted_to(const Member& gateway, const std::string& path, const json& body) {
  const test::HttpReply reply = test::http_post(gateway.http_port(), path, body.dump()).value();
  json answer = json::parse(reply.body);
  answer["status"] = reply.status;
  return answer;
}

std::string rows_at(const Member& gateway, const std::string& sql) {
  const json answer = posted_to(gateway, "/v1/sql", {{"sql", sql}});
  return answer.value("rows", answer).dump();
}

TEST(Names, AnOfflineDeviceKeepsAllThatItsFormerNameHad) {
  DUNLIN_FLEET(fleet);
  const Desk desk(fleet);
  Member &gateway = desk.gateway, &pi = fleet.add_agent("pi"), &lake = fleet.add_agent("lake");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(pi.say("air t=1\n") && lake.say("air t=2\n"));
  ASSERT_TRUE(desk.sees({"sql", "SELECT sum(t) + 100 FROM air"}, "103"));
  ASSERT_TRUE(desk.does({"sql",
                         "CREATE TABLE most(device TEXT PRIMARY KEY, t REAL);"
                         "INSERT INTO most VALUES('pi', 0)"}));
  ASSERT_TRUE(desk.does({"sql",
                         "INSERT INTO fleet_rules(name, condition, scope)"
                         " VALUES('warm', 'air.t > limit(most.t)', 'device:pi')"}));
  ASSERT_TRUE(desk.does({"rule", "silence", "warm", "--device", "pi", "--for", "1h"}));
  ASSERT_TRUE(desk.does({"sql", "DELETE FROM air WHERE device <> 'pi'"}));
  ASSERT_EQ(posted_to(gateway, "/v1/metadata",
                      {{"stream", "air"}, {"device", "pi"}, {"label", "Probe"}})["status"],
            200);
  pi.stop();

  EXPECT_THAT(gateway.dunlin({"device", "rename", "pi", "LAKE"}).text,
              HasSubstr("belongs to the device lake"));
  ASSERT_TRUE(desk.does({"device", "rename", "pi", "pond"}));
  EXPECT_THAT(gateway.dunlin({"device", "rename", "lake", "pi"}).text,
              HasSubstr("belongs to the device pond"));
  for (const std::string from :
       {"air", "air WHERE device = 'pi'", "air WHERE device IN ('pi', 'pond')",
        "samples WHERE stream = 'air' AND device = 'pi'",
        "air WHERE device = 'pi' OR (device = 'pond' AND t > 0)",
        "(SELECT a.device FROM most CROSS JOIN air('1h') a ON a.device = most.device)",
        "latest('air') WHERE device = 'pi'", "air('1h') WHERE device IN ('pi', 'pond')",
        "series('air', 't', '1h') WHERE device IN ('pi', 'pond')"})
    EXPECT_EQ(rows_at(gateway, "SELECT device FROM " + from), R"([["pond"]])") << from;
  EXPECT_EQ(rows_at(gateway, "SELECT device FROM air WHERE device <> 'pi'"), "[]");
  EXPECT_THAT(gateway.dunlin({"sql", "DELETE FROM air WHERE device <> 'pi'"}).text,
              HasSubstr("is called pond now"));
  for (const char* path :
       {"/v1/series?stream=air&device=pi", "/v1/metadata", "/v1/devices", "/metrics",
        "/query?db=x&q=SELECT+t+FROM+air+WHERE+device='pi'+GROUP+BY+device",
        "/query?db=x&q=SELECT+t+FROM+air+WHERE+_device=~/%5Epi$/+GROUP+BY+device"})
    EXPECT_THAT(gateway.get(path).body, HasSubstr("\"pond\"")) << path;
  EXPECT_THAT(gateway.dunlin({"reading", "export", "air", "--device", "pi"}).text,
              HasSubstr("pond,1"));
  EXPECT_TRUE(eventually([&] {
    return gateway.get("/v1/timeline?kind=member").body.find("from pi") != std::string::npos;
  }));

  DUNLIN_ASSERT_OK(pi.start());
  ASSERT_TRUE(pi.say("air t=3\n"));
  EXPECT_TRUE(desk.sees({"rule", "list"}, "pond (Probe) [silenced]"));
  EXPECT_THAT(gateway.get("/v1/rules").body, HasSubstr("device:pond"));
  ASSERT_TRUE(desk.does({"rule", "unsilence", "warm", "--device", "pond"}));

  // The successor gets the name, and may take the first one back.
  pi.stop();
  ASSERT_TRUE(desk.does({"device", "replace", pi.node(), "lake"}));
  // The deletion above must still spare the first reading.
  EXPECT_EQ(rows_at(gateway, "SELECT device FROM air WHERE device = 'pi' AND t = 1"),
            R"([["pond"]])");
  EXPECT_THAT(gateway.get("/v1/series?stream=air&node=" + pi.node()).body, HasSubstr("\"pond\""));
  ASSERT_TRUE(desk.does({"device", "rename", "pond", "pi"}));
  EXPECT_EQ(rows_at(gateway, "SELECT DISTINCT device FROM air WHERE device = 'pond'"),
            R"([["pi"]])");
}

TEST(Names, AlertsNameTheSensorUntilItIsRetired) {
  DUNLIN_FLEET(fleet);
  const test::Webhook webhook;
  const Desk desk(fleet);
  Member &gateway = desk.gateway, &shop = fleet.add_agent("shop");
  gateway.configure([&](Member::Options& options) { options.more = webhook.channel("ops"); });
  DUNLIN_ASSERT_OK(fleet.start());
  const auto describe = [&](json members) {
    members.update({{"stream", "cold"}, {"device", "shop"}, {"tags", {{"id", "a"}}}});
    return posted_to(gateway, "/v1/metadata", members)["status"];
  };
  ASSERT_EQ(describe({{"label", "Freezer"}, {"room", "Bakery"}}), 200);
  ASSERT_EQ(describe({{"field", "temperature"}, {"unit", "Cel"}}), 200);
  EXPECT_EQ(describe({{"field", "temperature"}, {"retired", true}}), 400);
  ASSERT_TRUE(
      desk.does({"rule", "add", "warm", "cold.temperature > -12 for 1s", "--notify", "ops"}));
  const std::string sentence = "Freezer (Bakery) is at −9 °C, above −12 °C for 1 second.";
  ASSERT_TRUE(test::after_replication(
      [&] { return shop.say("cold,id=a temperature=-9\n") && !webhook.alerts().empty(); }));
  EXPECT_THAT(webhook.alerts()[0].value("text", ""),
              testing::StartsWith("FIRING warm: " + sentence));
  for (const char* path : {"/v1/alerts", "/v1/status", "/v1/episodes?rule=warm"})
    EXPECT_TRUE(eventually([&] {
      return gateway.get_json(path).dump().find(sentence) != std::string::npos;
    })) << path;
  ASSERT_TRUE(desk.does({"rule", "add", "mute", "cold missing for 1s", "--notify", "ops"}));
  ASSERT_TRUE(
      desk.sees({"rule", "list"}, R"(missing for 1s,fleet,ops,"",firing,1,Freezer (Bakery))"));

  ASSERT_EQ(describe({{"retired", true}}), 200);
  EXPECT_THAT(gateway.get("/v1/metadata").body,
              HasSubstr(R"("Freezer",null,null,null,null,"Bakery",1])"));
  EXPECT_THAT(gateway.dunlin({"rule", "list", "-o", "csv"}).text, Not(HasSubstr(",firing,1")));
  EXPECT_TRUE(
      eventually([&] { return webhook.heard().find("warm withdrawn") != std::string::npos; }));
  EXPECT_TRUE(eventually([&] { return gateway.get_json("/v1/status")["attention"] == 0; }));
  EXPECT_THAT(gateway.get("/v1/alerts").body, Not(HasSubstr("Freezer")));
  EXPECT_GT(gateway.sql_integer("SELECT count(*) FROM cold"), 0);
  ASSERT_EQ(describe({{"retired", nullptr}}), 200);
  EXPECT_TRUE(eventually([&] { return gateway.get_json("/v1/alerts")["rows"].size() == 2; }));
}

TEST(Names, ARetiredSensorMayBeSilent) {
  const test::TempDir folder;
  Member gateway(folder, test::lone_gateway(folder));
  DUNLIN_ASSERT_OK(gateway.start());
  const std::string left(60, 'l');
  ASSERT_TRUE(gateway.say("cold,unit=" + left + " t=1\ncold,unit=right t=2\n"));
  ASSERT_TRUE(eventually([&] { return gateway.readings() == 2; }));
  inputs::SilentSeries series;
  const auto reports = [&](int minute, const std::string& unit) {
    Rows rows(1);
    rows.begin_row(0);
    rows.add_text(unit);
    series.take({"cold", {{"unit", FieldType::tag}}}, rows, Instant(std::chrono::minutes(minute)));
  };
  for (const int minute : {0, 20}) {
    reports(minute, left);
    reports(minute, "right");
  }
  reports(100, "new");
  node::NodeReport report;
  report.nodes.emplace_back().node = NodeId::from_string(gateway.node()).value();
  report.nodes[0].name = "home";
  report.nodes[0].inputs.silent["cold"] = 4000;
  const Problem notice = series.check(Instant(std::chrono::minutes(100))).at(0);
  report.nodes[0].inputs.problems.push_back({notice.code, notice.data});
  report.self = report.nodes[0].node;
  report.problems = {notice};
  const auto after_retiring = [&](const std::string& unit) {
    posted_to(gateway, "/v1/metadata",
              {{"stream", "cold"}, {"tags", {{"unit", unit}}}, {"retired", true}});
    return api::in_service(report, gateway.database());
  };
  const auto one = after_retiring(left), both = after_retiring("right");
  EXPECT_EQ(one.problems.at(0).cause,
            R"(1 series has had no reading for more than an hour: "cold" with "unit=right".)");
  EXPECT_EQ(one.nodes[0].inputs.problems.at(0).cause,
            R"({"count":1,"series":[["cold",{"unit":"right"}]]})");
  EXPECT_EQ(one.nodes[0].inputs.silent.size(), 1U);
  EXPECT_TRUE(both.problems.empty());
  EXPECT_TRUE(both.nodes[0].inputs.problems.empty() && both.nodes[0].inputs.silent.empty());
}

class AttachedHistory : public testing::Test {
 protected:
  void SetUp() override { DUNLIN_ASSERT_OK(gateway_.start()); }
  // Stores lines whose times are minutes. Points go into a database, as those of an import do.
  void stores(const std::vector<std::pair<std::string, int>>& lines, bool points = false) {
    std::string text;
    for (const auto& [line, minute] : lines)
      text += line + " " + std::to_string(began_ + minute * 60'000'000LL) + "\n";
    if (points) {
      ASSERT_EQ(
          test::http_post(gateway_.http_port(), "/write?db=old&precision=u", text).value().status,
          204);
      return;
    }
    const std::int64_t before = gateway_.sql_integer(kCount);
    ASSERT_TRUE(gateway_.say(text));
    ASSERT_TRUE(
        eventually([&] { return gateway_.sql_integer(kCount) == before + std::ssize(lines); }));
  }
  json attach(const std::string& stream, const json& tags, json more = json::object()) {
    more["sensor"] = {{"stream", "zig"}, {"device", "home"}, {"tags", {{"id", "a"}}}};
    more["history"] = {{"stream", stream}, {"device", more.value("on", "home")}, {"tags", tags}};
    more.erase("on");
    return posted_to(gateway_, "/v1/sensors/attach", more);
  }
  void describe(const json& row) {
    ASSERT_EQ(posted_to(gateway_, "/v1/metadata", row)["status"], 200);
  }
  std::string values() {
    return rows_at(gateway_, "SELECT CAST(t AS INT) FROM zig WHERE id = 'a' ORDER BY time");
  }
  std::string all() {
    return rows_at(gateway_,
                   "SELECT stream, tags, field, time, value FROM samples WHERE value NOT NULL AND "
                   "stream NOT LIKE "
                   "'@%' ORDER BY 1, 2, 3, 4");
  }
  json undo(const json& made) {
    return posted_to(gateway_, "/v1/corrections/undo", {{"id", made.at("id")}});
  }

  static constexpr char kCount[] = "SELECT count(value) FROM samples WHERE stream = 'zig'";
  const test::TempDir folder_;
  Member gateway_{folder_, test::lone_gateway(folder_)};
  const UtcMicros began_ = (utc_now() / kUtcDay - 2) * kUtcDay;
};

TEST_F(AttachedHistory, AnImportJoinsUpToTheSensorsOwnReadings) {
  stores({{"zig,id=a t=10", 130}, {"zig,id=a t=20", 150}, {"zig,id=b t=99", 130}});
  stores({{"°C,entity=cold value=1", 0},
          {"°C,entity=cold value=2", 125},
          {"°C,entity=cold value=3", 140}},
         true);
  const json tags{{"entity", "cold"}, {"_db", "old"}}, fields{{"fields", {{"value", "t"}}}};
  const std::string before = all();
  describe({{"stream", "zig"}, {"field", "t"}, {"unit", "Cel"}});
  describe({{"stream", "°C"}, {"field", "value"}, {"unit", "°F"}});
  describe({{"stream", "°C"}, {"retired", true}});
  EXPECT_THAT(attach("°C", tags).value("detail", ""), HasSubstr("say which field"));
  EXPECT_THAT(attach("°C", tags, fields).value("detail", ""), HasSubstr("in °F, but"));
  EXPECT_THAT(attach("°C", tags, {{"on", "pond"}}).value("detail", ""),
              HasSubstr("import it on home"));
  describe({{"stream", "°C"}, {"field", "value"}, {"unit", "°C"}});
  EXPECT_EQ(attach("°C", tags, {{"fields", {{"value", "t"}}}, {"dry_run", true}})["readings"], 2);
  EXPECT_EQ(all(), before);

  const json made = attach("°C", tags, fields);
  ASSERT_EQ(made["status"], 200) << made;
  EXPECT_EQ(made["overlap_from"], began_ + 130 * 60'000'000LL);
  EXPECT_EQ(values(), "[[1],[2],[10],[20]]");
  EXPECT_EQ(rows_at(gateway_,
                    "SELECT count, CAST(sum AS INT) FROM series('zig', 't', '1d') ORDER BY tags"),
            "[[4,33],[1,99]]");
  EXPECT_THAT(attach("°C", tags, fields).value("detail", ""), HasSubstr("must begin before"));
  EXPECT_EQ(rows_at(gateway_, "SELECT count(*) FROM \"°C\""), "[[3]]");
  EXPECT_THAT(gateway_.get("/v1/metadata").body, Not(HasSubstr(R"(["zig","","","",)")));
  EXPECT_EQ(gateway_.get_json("/v1/corrections")["rows"].size(), 0U);
  EXPECT_EQ(undo(made)["status"], 200);
  EXPECT_EQ(all(), before);

  // InfluxDB often has one measurement for each field, with the same tags.
  ASSERT_EQ(attach("°C", tags, fields)["status"], 200);
  stores({{"zig,id=a wet=50", 160}});
  stores({{"wet,entity=cold wet=40", 0}}, true);
  EXPECT_EQ(attach("wet", tags)["readings"], 1);
  EXPECT_EQ(rows_at(gateway_, "SELECT count(t), count(wet) FROM zig WHERE id = 'a'"), "[[4,2]]");
}

TEST_F(AttachedHistory, OtherSensorsKeepTheirFieldsAndValues) {
  stores({{"zig,id=a t=10", 100},
          {"zig,id=gone temp=5", 50},
          {"zig,id=gone temp=6", 110},
          {"zig,id=b temp=99", 50}});
  stores({{"°C,entity=cold value=1", 0}, {"°C,entity=warm value=77", 0}}, true);
  const std::string before = all();
  describe({{"stream", "zig"}, {"tags", {{"id", "gone"}}}, {"label", "Freezer"}, {"room", "Hall"}});
  const json former = attach("zig", {{"id", "gone"}}, {{"fields", {{"temp", "t"}}}});
  ASSERT_EQ(former["status"], 200) << former;
  EXPECT_THAT(gateway_.get("/v1/metadata").body,
              HasSubstr(R"("{\"id\":\"a\"}","","Freezer",null,null,null,null,"Hall")"));
  EXPECT_EQ(values(), "[[5],[10]]");
  const json tags{{"entity", "cold"}, {"_db", "old"}};
  const json imported = attach("°C", tags, {{"fields", {{"value", "t"}}}});
  ASSERT_EQ(imported["status"], 200) << imported;
  EXPECT_EQ(rows_at(gateway_, "SELECT count(*) FROM \"°C\""), "[[2]]");
  EXPECT_EQ(values(), "[[1],[5],[10]]");
  EXPECT_EQ(rows_at(gateway_,
                    "SELECT field, CAST(value AS INT) FROM samples WHERE value NOT NULL AND stream "
                    "= 'zig' AND tags "
                    "<> '{\"id\":\"a\"}' ORDER BY 2"),
            R"([["temp",6],["temp",99]])");
  EXPECT_EQ(undo(imported)["status"], 200);
  EXPECT_EQ(undo(former)["status"], 200);
  EXPECT_EQ(all(), before);
}

TEST_F(AttachedHistory, ACopyKeepsTheSensorsTypesAndIsAnImport) {
  stores({{"zig,id=a t=true", 100}});
  stores({{"door,entity=x value=1,t=7", 0}, {"door,entity=x value=0", 10}}, true);
  const json tags{{"entity", "x"}, {"_db", "old"}};
  EXPECT_THAT(attach("door", tags).value("detail", ""), HasSubstr("other values than 0 and 1"));
  const json made = attach("door", tags, {{"fields", {{"value", "t"}}}});
  ASSERT_EQ(made["status"], 200) << made;
  EXPECT_EQ(values(), "[[1],[0],[1]]");
  EXPECT_THAT(gateway_.get("/v1/fields").body, HasSubstr(R"(["zig","t","bool")"));
  gateway_.dunlin({"reading", "delete", "--import", made["id"].get<std::string>(), "--yes"});
  EXPECT_EQ(values(), "[[1]]");
}

TEST_F(AttachedHistory, AnotherMetersReadingIsNoConsumption) {
  stores({{"zig,id=a t=5000", 100},
          {"zig,id=a t=5001", 110},
          {"zig,id=other t=1", 0},
          {"zig,id=other t=3", 50},
          {"zig,id=same t=4990", 0},
          {"zig,id=same t=4995", 50},
          {"zig,id=later t=1", 200}});
  describe({{"stream", "zig"}, {"field", "t"}, {"kind", "counter"}});
  EXPECT_THAT(attach("zig", {{"id", "other"}}).value("detail", ""),
              HasSubstr("count as consumption"));
  EXPECT_THAT(attach("zig", {{"id", "later"}}).value("detail", ""), HasSubstr("must begin before"));
  EXPECT_EQ(attach("zig", {{"id", "same"}})["readings"], 2);
}

}  // namespace
}  // namespace dunlin
