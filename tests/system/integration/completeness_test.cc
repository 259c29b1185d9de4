// An answer says which readings it lacks. Uses real programs and mosquitto.
#include <gmock/gmock.h>

#include <future>

#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/client/node_client.h"
#include "dunlin/database.h"
#include "tests/support/warnings.h"
#include "tests/system/integration/desk.h"

namespace dunlin {
namespace {

using nlohmann::json;
using test::eventually;
using test::Member;
using testing::HasSubstr;
using testing::Not;

bool becomes_complete(const Member& gateway) {
  return eventually([&] { return gateway.get_json("/v1/completeness")["complete"] == true; });
}

TEST(Completeness, NamesAnAgentThatCatchesUpDuringAQuery) {
  DUNLIN_FLEET(fleet);
  Member &gateway = fleet.add_gateway(), &pond = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(pond.say("air t=1i\n") && eventually([&] { return gateway.readings() == 1; }));
  pond.stop();
  ASSERT_TRUE(eventually([&] { return gateway.get_json("/v1/completeness")["silent"] == 1; }));

  // The output is larger than the pipe, so the query lasts until we read on.
  const std::string command = test::built_program("dunlin") + " sql -o csv --data-dir " +
                              gateway.data_dir() +
                              " 'WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 4000)"
                              " SELECT t, hex(zeroblob(50)) FROM air, n' 2>&1";
  std::FILE* const pipe = ::popen(command.c_str(), "r");
  ASSERT_TRUE(pipe != nullptr && std::fgetc(pipe) == 't');
  EXPECT_TRUE(pond.start().ok() && becomes_complete(gateway));
  std::string rest;
  for (int c = 0; (c = std::fgetc(pipe)) != EOF;) {
    if (c != '0') rest += static_cast<char>(c);
  }
  EXPECT_EQ(::pclose(pipe), 0);
  EXPECT_THAT(rest, HasSubstr("pond is silent"));
  EXPECT_EQ(gateway.get_json("/v1/completeness?snapshot=none")["complete"], false);

  // A node that hangs does not keep its files from answering.
  gateway.process().kill(SIGSTOP);
  EXPECT_EQ(gateway.dunlin({"sql", "-o", "csv", "SELECT 1 AS n"}).text, "n\r\n1\r\n");
  gateway.process().kill(SIGCONT);
}

TEST(Completeness, NamesAStoppedAgentAndWaitsForIt) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  Member& gateway = desk.gateway;
  Member &pond = fleet.add_agent("pond"), &shed = fleet.add_agent("shed");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(pond.say("air t=1i\n") && shed.say("air t=2i\nsoil t=3i\n"));
  ASSERT_TRUE(eventually([&] { return gateway.readings() == 3; }) && becomes_complete(gateway));
  const std::string count = "SELECT count(*) AS n FROM air";
  const auto asks = [&](const std::string& sql, const std::string& option = "--timeout=1s") {
    return gateway.dunlin({"sql", sql, "--json", option});
  };
  EXPECT_THAT(asks(count).text, Not(HasSubstr("Note")));
  EXPECT_FALSE(gateway.get_json("/v1/series?stream=air").contains("completeness"));
  EXPECT_EQ(gateway.get_json("/v1/completeness?stream=air")["covered"], 2);

  const std::int64_t last = gateway.sql_integer("SELECT time FROM air WHERE device = 'pond'");
  pond.stop();
  json said;
  ASSERT_TRUE(eventually([&] {
    said = gateway.get_json("/v1/series?stream=air")["completeness"];
    return said.is_object();
  }));
  EXPECT_EQ(said["devices"], 2);
  EXPECT_EQ(said["covered"], 1);
  EXPECT_EQ(said["may_change_from_us"], last);
  EXPECT_EQ(said["gaps"][0]["node"], pond.node());
  const std::string silent = "1 of 2 devices. pond is silent since " + utc_second_text(last);
  EXPECT_THAT(asks(count).text, HasSubstr(silent));
  EXPECT_THAT(asks("SELECT * FROM latest('air')").text, HasSubstr(silent));
  EXPECT_THAT(gateway.dunlin({"reading", "export", "air"}).text, HasSubstr(silent));
  EXPECT_THAT(gateway.get("/query?db=any&q=SELECT+t+FROM+air").body, HasSubstr(silent));
  const client::NodeClient node(client::socket_transport(gateway.data_dir() + "/dunlin.sock", ""),
                                "");
  EXPECT_THAT(node.send({"GET", "/v1/series?stream=air&format=csv"})->headers["dunlin-incomplete"],
              HasSubstr(silent));
  EXPECT_THAT(
      test::texts_of(SharedTables::connect(gateway.data_dir())->query(count).value().warnings),
      testing::ElementsAre(HasSubstr(silent)));
  EXPECT_THAT(gateway.command({"sql", count}).text, HasSubstr(silent));
  EXPECT_THAT(asks(count, "--as-of=" + std::to_string(utc_now())).text, HasSubstr(silent));
  const std::string url = "http://127.0.0.1:" + std::to_string(gateway.http_port());
  const Member::Printed remote =
      gateway.run("dunlin", {"sql", "--url", url, count, "--wait-complete=200ms"});
  EXPECT_THAT(remote.text, HasSubstr(silent));
  EXPECT_EQ(remote.code, 3);
  EXPECT_EQ(gateway.dunlin({"reading", "export", "air", "--wait-complete=200ms"}).code, 3);

  // Other streams, other devices and the past are not affected.
  for (const std::string& sql :
       {count + " WHERE device = 'shed'", std::string("SELECT * FROM soil"),
        "SELECT * FROM air('1h', 'increase') WHERE time < " + std::to_string(last - kUtcDay),
        count + " WHERE time < " + std::to_string(last - kUtcDay)}) {
    const Member::Printed printed = asks(sql, "--wait-complete=20s");
    EXPECT_THAT(printed.text, Not(HasSubstr("Note"))) << sql;
    EXPECT_EQ(printed.code, 0) << printed.text;
  }

  // The agent takes a reading while the gateway is away, and leaves again.
  gateway.stop();
  DUNLIN_ASSERT_OK(pond.start());
  ASSERT_TRUE(pond.say("air t=4i\n") && eventually([&] { return pond.readings() == 2; }));
  pond.stop();
  EXPECT_THAT(asks(count).text, HasSubstr("not running"));
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_THAT(asks(count).text, HasSubstr("pond is silent"));
  auto report = std::async(std::launch::async, [&] { return asks(count, "--wait-complete=1min"); });
  DUNLIN_ASSERT_OK(pond.start());
  const Member::Printed waited = report.get();
  EXPECT_EQ(waited.text, "{\"columns\":[\"n\"],\"rows\":[[3]],\"truncated\":false}\n");
  EXPECT_EQ(waited.code, 0);

  // A new gateway has only the broker's word that the agent exists.
  pond.stop();
  gateway.stop();
  Member& second = fleet.add_gateway({.name = "second"});
  DUNLIN_ASSERT_OK(second.start());
  EXPECT_TRUE(eventually([&] {
    said = second.get_json("/v1/completeness?stream=air&device=pond&to=2020-01-01");
    return said["silent"] == 1 && said["may_change_from_us"] == 0;
  })) << said;
  second.stop();

  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_TRUE(desk.does({"device", "replace", "pond", "shed"}));
  EXPECT_TRUE(eventually([&] {
    said = gateway.get_json("/v1/completeness?stream=air&device=pond");
    return said["complete"] == true;
  })) << said;
}

TEST(Completeness, TheLibraryNamesALateDeviceOnEveryRoute) {
  DUNLIN_OPEN_FLEET(fleet);
  const test::TempDir folder;
  DUNLIN_ASSERT_OK(fleet.add_gateway().start());
  auto database = Database::open({.data_dir = folder.path(),
                                  .broker_url = fleet.broker().url(),
                                  .interest = InterestScope::fleet});
  auto second = Database::connect(folder.path());
  const auto connected = SharedTables::connect(folder.path());
  const auto remote =
      client::remote_tables({client::socket_transport(folder.file("dunlin.sock"), ""), ""}, "");
  Member& pond = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(pond.start());
  std::string lines;
  UtcMicros time = utc_now() - kUtcDay;
  for (const char* value : {"100", "101", "-1", "-2", "0"})
    lines += std::string("meter n=") + value + "i " + std::to_string(time += 1'000'000) + "\n";
  ASSERT_TRUE(pond.say(lines));
  ASSERT_TRUE(eventually([&] {
    const Result<SqlResult> all = database->query("SELECT n FROM meter");
    return all.ok() && all->rows.size() == 5 && all->warnings.empty();
  }));
  pond.stop();

  const std::string sql = "SELECT * FROM meter('1h', 'increase')";
  ASSERT_TRUE(eventually([&] { return database->query(sql).value().warnings.size() == 2; }));
  const std::vector<std::string> warnings = test::texts_of(database->query(sql).value().warnings);
  EXPECT_THAT(warnings, testing::ElementsAre(HasSubstr("pond is silent"),
                                             testing::ContainsRegex("counter.*approximate")));
  EXPECT_EQ(test::texts_of(second->query(sql).value().warnings), warnings);
  for (SharedTables* const tables : {connected.get(), remote.get()}) {
    EXPECT_EQ(test::texts_of(tables->query(sql).value().warnings), warnings);
    EXPECT_THAT(test::texts_of(tables->query("SELECT * FROM kv").value().warnings),
                testing::IsEmpty());
  }
  const std::string printed = pond.run("dunlin", {"sql", "--data-dir", folder.path(), sql}).text;
  for (const std::string& warning : warnings) {
    EXPECT_THAT(printed, HasSubstr(warning));
    EXPECT_EQ(printed.find(warning), printed.rfind(warning));
  }

  DUNLIN_ASSERT_OK(database->close());
  const auto stopped = testing::ElementsAre(HasSubstr("not running"), warnings.back());
  EXPECT_THAT(test::texts_of(connected->query(sql).value().warnings), stopped);
}

TEST(Completeness, LongAnswersOmitNoWarning) {
  DUNLIN_OPEN_FLEET(fleet);
  Member &gateway = fleet.add_gateway(), &pond = fleet.add_agent("pond"),
         &shed = fleet.add_agent("shed");
  DUNLIN_ASSERT_OK(fleet.start());
  std::string lines;
  for (int i = 0; i < 500; ++i)
    lines += "soil t=\"" + std::string(200, 'x') + "\" " + std::to_string(utc_now() - kUtcDay + i) +
             "\n";
  ASSERT_TRUE(pond.say("air t=1i\n") && shed.say(lines));
  ASSERT_TRUE(eventually([&] { return gateway.readings() == 501; }) && becomes_complete(gateway));
  pond.stop();
  ASSERT_TRUE(eventually([&] { return gateway.get_json("/v1/completeness")["silent"] == 1; }));

  const auto transport = client::socket_transport(gateway.data_dir() + "/dunlin.sock", "");
  for (const bool influx : {false, true}) {
    client::Answer answer;
    const auto ends_well = [&](const std::string& first, const std::string& second,
                               const std::string& more) {
      const std::string text =
          "SELECT t FROM " + first + (influx ? ";" : " UNION ALL") + " SELECT t FROM " + second;
      client::Request request{"POST", "/v1/sql?format=csv" + more, json{{"sql", text}}.dump()};
      if (influx) request = {"GET", "/query?db=any&q=" + client::escaped(text) + more};
      request.headers = {{"Accept", "text/csv"}};
      answer = {};
      return transport(request, answer, [] { return true; }).ok();
    };
    EXPECT_TRUE(ends_well("air", "soil", ""));
    EXPECT_THAT(answer.headers["dunlin-incomplete"], HasSubstr("pond is silent"));
    EXPECT_FALSE(ends_well("soil", "air", ""));
    EXPECT_NE(answer.body.find("pond is silent"), std::string::npos);
    EXPECT_TRUE(ends_well("soil", "air", "&completeness=header"));
  }
  EXPECT_THAT(gateway.get("/query?db=any&chunked=true&chunk_size=1&q=SELECT+t+FROM+air").body,
              HasSubstr("pond is silent"));
}

TEST(Completeness, CountsTheReadingsThatAnAgentLost) {
  DUNLIN_FLEET(fleet);
  Member& gateway = fleet.add_gateway();
  Member& pond = fleet.add_agent("pond", {.storage_keys = "max_bytes = \"1MiB\"\n"});
  DUNLIN_ASSERT_OK(fleet.start());
  // Reading n has the time kStart + n seconds, and does not compress well.
  constexpr std::int64_t kStart = 1'700'000'000'000'000, kSecond = 1'000'000, kAll = 12'000;
  const auto says = [&](std::int64_t first, std::int64_t last) {
    std::string lines;
    for (std::int64_t n = first; n <= last; ++n) {
      lines += "air n=" + std::to_string(n) + "i,noise=\"";
      for (std::uint64_t i = 1; i <= 12; ++i)
        lines += std::to_string(static_cast<std::uint64_t>(n) * i * i * i * 0x9e3779b97f4a7c15);
      lines += "\" " + std::to_string(kStart + n * kSecond) + "\n";
    }
    return pond.say(lines) &&
           eventually([&] { return pond.sql_integer("SELECT max(n) FROM air") == last; });
  };
  ASSERT_TRUE(says(1, 100) && eventually([&] { return gateway.readings() == 100; }));
  gateway.stop();
  ASSERT_TRUE(says(101, kAll));
  DUNLIN_ASSERT_OK(gateway.start());
  json said;
  ASSERT_TRUE(eventually([&] {
    said = gateway.get_json("/v1/completeness?stream=air");
    return said["lost_readings"] > 0 && said["may_change_from_us"].is_null();
  })) << said;

  const std::int64_t lost = kAll - gateway.readings();
  EXPECT_EQ(said["lost_readings"], lost);
  EXPECT_EQ(said["gaps"][0]["after_us"], kStart + 100 * kSecond);
  EXPECT_EQ(said["gaps"][0]["before_us"], kStart + (101 + lost) * kSecond);
  const Member::Printed all =
      gateway.dunlin({"sql", "SELECT count(*) FROM air", "--wait-complete"});
  EXPECT_THAT(all.text, HasSubstr("pond lost " + std::to_string(lost) + " readings between"));
  EXPECT_EQ(all.code, 0);
  const std::string gaps = gateway.dunlin({"fleet", "gaps"}).text;
  EXPECT_THAT(gaps, HasSubstr("pond has dropped " + count_of(lost, "reading")));
  EXPECT_THAT(gaps, Not(HasSubstr("No entries are missing")));
  for (const std::string& sql :
       {"SELECT count(*) FROM air WHERE time <= " + std::to_string(kStart + 100 * kSecond),
        "SELECT count(*) FROM air WHERE time >= " + std::to_string(kStart + kAll * kSecond),
        std::string("SELECT n FROM air('latest')")})
    EXPECT_THAT(gateway.dunlin({"sql", sql}).text, Not(HasSubstr("Note"))) << sql;
}

}  // namespace
}  // namespace dunlin
