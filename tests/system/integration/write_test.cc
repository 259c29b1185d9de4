// Writes to real agents and gateways as the clients of InfluxDB do.
//
// check: medium -- Write.ATokenTakesOnlyItsShare* Write.APurgeGives*
#include <gmock/gmock.h>

#include <atomic>
#include <thread>

#include "common/base/time/wall_clock.h"
#include "tests/support/corrections.h"
#include "tests/support/eventually.h"
#include "tests/support/fleet.h"
#include "tests/support/small_disk.h"

namespace dunlin {
namespace {

using test::eventually;
using test::Member;
using testing::HasSubstr;

// The status is 0 without an answer.
test::HttpReply post(const Member& member, const std::string& path, const std::string& body) {
  const Result<test::HttpReply> reply = test::http_post(member.http_port(), path, body);
  return reply.ok() ? *reply : test::HttpReply();
}

// Returns points of ten series, whose values compress badly.
std::string points(std::int64_t first, std::int64_t count) {
  std::string lines;
  for (std::int64_t i = first; i < first + count; ++i) {
    lines += "cpu,host=h" + std::to_string(i % 10) + " n=" + std::to_string(i) +
             "i,noise=" + std::to_string(i * 7919 % 100'003 * (i % 9973)) + "i " +
             std::to_string(1'700'000'000 + i / 10) + "\n";
  }
  return lines;
}
const std::string kSeconds = "/write?db=home&precision=s";

TEST(Write, ShortRequestsThatExpandExceedTheirBudget) {
  DUNLIN_FLEET(fleet);
  const Member* const members[] = {&fleet.add_agent("mast"), &fleet.add_gateway()};
  DUNLIN_ASSERT_OK(fleet.start());
  const nlohmann::json fan{{"t", std::string(60'000, 'x')}, {"r", std::vector<int>(5000, 1)}};
  std::string grows = "WITH a0(x) AS (SELECT '" + std::string(8000, 'x') + "')";
  for (int i = 0; i < 12; ++i)
    grows +=
        ", a" + std::to_string(i + 1) + "(x) AS (SELECT x+x+x+x FROM a" + std::to_string(i) + ")";
  for (const Member* member : members) {
    EXPECT_EQ(post(*member, "/v1/readings?stream=s&each=r&tags=t", fan.dump()).status, 413);
    EXPECT_EQ(post(*member, "/v1/sql", nlohmann::json{{"sql", grows + " SELECT x FROM a12"}}.dump())
                  .status,
              413);
    EXPECT_EQ(post(*member, kSeconds, points(0, 10)).status, 204);
    EXPECT_EQ(post(*member, "/v1/sql", R"({"sql": "SELECT * FROM cpu"})").status, 200);
    EXPECT_THAT(member->get("/v1/status").body, HasSubstr("share of the memory for requests"));
  }
}

TEST(Write, AnAgentBuffersPointsThatReplaceEachOtherOnItsGateway) {
  DUNLIN_FLEET(fleet);
  Member& agent = fleet.add_agent("mast");
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_EQ(agent.get("/ping").status, 204);
  EXPECT_EQ(agent.get_json("/health")["status"], "pass");
  for (int again = 0; again < 2; ++again)
    EXPECT_EQ(post(agent, kSeconds, points(0, 3000)).status, 204);
  EXPECT_EQ(post(agent, "/api/v2/write?bucket=home&precision=ms", "cpu,host=h0 n=-5i 1700000000000")
                .status,
            204);
  EXPECT_EQ(post(agent, "/write?db=other",
                 "cpu,host=h0 n=1i 1700000000000000000\n"
                 "cpu,host=h0 n=2i 1700000000000000001")
                .status,
            204);
  agent.kill();
  DUNLIN_ASSERT_OK(agent.start());
  Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(gateway.start());
  for (const Member* member : {&agent, &gateway}) {
    EXPECT_TRUE(eventually([&] {
      return member->sql_integer("SELECT sum(n) FROM cpu") == 3000 * 2999 / 2 - 5 + 1 + 2;
    }));
    EXPECT_EQ(member->sql_integer("SELECT count(noise) FROM cpu WHERE _db = 'home'"), 3000);
    EXPECT_EQ(member->sql_integer("SELECT CAST(sum(n) AS INTEGER) FROM cpu('1h', 'count')"), 3002);
  }
}

TEST(Write, ABadLineIsNamedAndTheOthersAreStored) {
  const test::TempDir folder;
  Member gateway(folder, {.name = "home", .gateway = true});
  DUNLIN_ASSERT_OK(gateway.start());
  const test::HttpReply reply = post(gateway, "/write?db=home", "a v=1 1000\na v\na v=3 3000");
  EXPECT_EQ(reply.status, 400);
  EXPECT_THAT(reply.body, HasSubstr("partial write: unable to parse line 2, column 4"));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM a"), 2);
  EXPECT_THAT(gateway.get("/v1/status").body, HasSubstr("lines_refused"));
  EXPECT_EQ(post(gateway, "/write?db=home", "n Time=1i 1005\nn Time=2i 1003").status, 204);
  EXPECT_EQ(gateway.sql_integer("SELECT value FROM latest('n', 'Time')"), 1);
  EXPECT_THAT(gateway.get("/query?db=home&epoch=ns&q=SELECT+*+FROM+n").body,
              HasSubstr(R"(["time","Time"],"values":[[1003,2],[1005,1]])"));
  EXPECT_EQ(gateway.dunlin({"reading", "export", "n", "--format", "line"}).text,
            "n,_db=home Time=2i 1003\nn,_db=home Time=1i 1005\n");
  EXPECT_EQ(post(gateway, "/write", "a v=1").status, 400);
  EXPECT_EQ(post(gateway, "/write?db=home", "").status, 204);
  EXPECT_EQ(post(gateway, "/v1/readings?stream=b", R"({"time": "2026-01-01", "v": 1})").status,
            200);
  EXPECT_EQ(gateway.sql_integer("SELECT time FROM b"), 1'767'225'600'000'000);
}

TEST(Write, ABodyOf25MbTakesLittleMemory) {
  const test::TempDir folder;
  Member agent(folder, {.name = "mast"});
  DUNLIN_ASSERT_OK(agent.start());
  ASSERT_EQ(post(agent, kSeconds, points(0, 5000)).status, 204);
  const std::uint64_t before = agent.peak_rss();
  std::string body;
  std::int64_t count = 0;
  for (; body.size() < 25'000'000; ++count)
    body += "log text=\"" + std::string(1000, 'x') + "\" " + std::to_string(count) + "\n";
  ASSERT_EQ(post(agent, kSeconds, body).status, 204);
  EXPECT_LT(agent.peak_rss() - before, 8U << 20);
  EXPECT_EQ(agent.sql_integer("SELECT count(*) FROM log"), count);
}

TEST(Write, AKillLosesNothingThatGotA204) {
  const test::TempDir folder;
  Member gateway(folder, {.name = "home", .gateway = true});
  constexpr std::int64_t kClients = 4, kBatch = 7, kApart = 1'000'000;
  std::atomic<std::int64_t> confirmed[kClients] = {};
  for (std::int64_t round = 1; round <= 4; ++round) {
    DUNLIN_ASSERT_OK(gateway.start());
    std::vector<std::jthread> clients;
    for (std::int64_t client = 0; client < kClients; ++client) {
      // Like Telegraf, a client repeats the batch that got no answer.
      clients.emplace_back([&, client] {
        std::atomic<std::int64_t>& done = confirmed[client];
        while (post(gateway, kSeconds, points(client * kApart + done, kBatch)).status == 204)
          done += kBatch;
      });
    }
    EXPECT_TRUE(eventually([&] { return confirmed[0] > round * 30 * kBatch; }));
    gateway.kill();
  }
  DUNLIN_ASSERT_OK(gateway.start());
  for (std::int64_t client = 0; client < kClients; ++client) {
    EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM cpu WHERE n - " +
                                  std::to_string(client * kApart) + " BETWEEN 0 AND " +
                                  std::to_string(confirmed[client] - 1)),
              confirmed[client]);
  }
}

TEST(Write, ANearlyFullDiskRefusesClientsButKeepsTheReadingsOfInputs) {
  const test::TempDir folder;
  DUNLIN_SMALL_DISK(disk, folder.file("disk"), 256 << 20);
  Member gateway(folder, {.name = "home",
                          .gateway = true,
                          .storage_keys = "min_free_bytes = '160MiB'\n",
                          .more = "[[input]]\ntype = 'host'\ninterval = '100ms'\n",
                          .data_dir = folder.file("disk/data")});
  DUNLIN_ASSERT_OK(gateway.start());
  disk.fill_up_to(150 << 20);
  EXPECT_EQ(post(gateway, kSeconds, points(0, 10)).status, 507);
  const std::string later =
      "SELECT count(*) FROM stream_host WHERE time > " + std::to_string(utc_now());
  EXPECT_TRUE(eventually([&] { return gateway.sql_integer(later) > 0; }));
  EXPECT_EQ(gateway.get("/health").status, 503);
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM streams WHERE name = 'cpu'"), 0);
}

TEST(Write, AThousandSparseFieldsAndManyMeasurementsReachAGateway) {
  DUNLIN_FLEET(fleet);
  Member& agent = fleet.add_agent("mast");
  Member& gateway = fleet.add_gateway();
  DUNLIN_ASSERT_OK(fleet.start());
  std::string wide, many;
  for (int i = 0; i < 1100; ++i) {
    const std::string n = std::to_string(i);
    if (i % 10 == 0) wide += "state,entity=e" + n + " value=1i";
    wide += ",detail" + n + (i % 10 == 9 ? "=2i 10\n" : "=2i");
    if (i < 501) many += "sensor.e" + n + " value=" + n + "i 10\n";
  }
  for (Member* const member : {&agent, &gateway}) {
    ASSERT_EQ(post(*member, kSeconds, wide).status, 204);
    ASSERT_EQ(post(*member, kSeconds, "state,entity=e900 more=3i 10").status, 204);
    ASSERT_EQ(member->stop(), 0);
    DUNLIN_ASSERT_OK(member->start());
    // After a restart, the writer does not know which definitions these points have.
    ASSERT_EQ(post(*member, kSeconds, "state,entity=e10 value=5i 10\nstate,entity=e900 value=5i 10")
                  .status,
              204);
  }
  ASSERT_TRUE(
      eventually([&] { return gateway.sql_integer("SELECT sum(value) FROM state") == 2 * 118; }));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM state"), 2 * 110);
  EXPECT_EQ(gateway.sql_integer("SELECT sum(value * detail900 * more) FROM state"), 2 * 30);
  ASSERT_EQ(post(gateway, kSeconds, many).status, 204);
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM latest('*')"), 2 * 1211 + 501);
  EXPECT_EQ(
      gateway.sql_integer("SELECT sum(value) FROM \"sensor.e7\", (SELECT 1 FROM nodes LIMIT 1)"),
      7);
  EXPECT_THAT(gateway.get("/v1/fields").body,
              testing::AllOf(HasSubstr("detail500"), HasSubstr("detail1099")));
}

TEST(Write, ALaterFieldJoinsItsPointInAStreamOfManyVersions) {
  const test::TempDir folder;
  Member gateway(folder, {.name = "home", .gateway = true});
  DUNLIN_ASSERT_OK(gateway.start());
  std::string wide = "w,s=wide v=1";
  for (int i = 0; i < 200; ++i) wide += ",g" + std::to_string(i) + "=1";
  ASSERT_EQ(post(gateway, kSeconds, wide + " 1").status, 204);
  for (int i = 0; i < 45; ++i) {
    const std::string n = std::to_string(i);
    ASSERT_EQ(post(gateway, kSeconds, "w,s=" + n + " f" + n + "=1 1").status, 204);
  }
  ASSERT_EQ(post(gateway, kSeconds, "w,s=3 late=1 1").status, 204);
  EXPECT_EQ(gateway.sql_integer("SELECT count(f3 + late) FROM w"), 1);
}

TEST(Write, ATokenLeavesColumnsToTheOtherWritersOfAStream) {
  const test::TempDir folder;
  Member gateway(folder, {.name = "home", .gateway = true, .storage_keys = "max_bytes = '1GiB'\n"});
  DUNLIN_ASSERT_OK(gateway.start());
  const std::string printed = gateway.dunlin({"token", "add", "garden", "--write"}).text;
  const std::size_t at = printed.find("dunlin_");
  const std::string thief = kSeconds + "&p=" + printed.substr(at, printed.find('\n', at) - at);
  const auto lines = [](int first, int end) {
    std::string text;
    for (int i = first; i < end; ++i) {
      text += (i % 100 == 0 ? "w f" : ",f") + std::to_string(i) + "=1";
      if (i % 100 == 99) text += " " + std::to_string(i) + "\n";
    }
    return text;
  };
  ASSERT_EQ(post(gateway, kSeconds, lines(0, 1000)).status, 204);
  ASSERT_EQ(gateway.stop(), 0);
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_THAT(post(gateway, thief, lines(2000, 3400)).body, HasSubstr("garden has used up"));
  ASSERT_EQ(post(gateway, kSeconds, "w hum=3i 1000").status, 204);
  EXPECT_EQ(gateway.sql_integer("SELECT sum(hum) FROM w"), 3);

  test::purge(gateway,
              test::correct(gateway, R"({"action":"delete","streams":["w"],"from":2000000000})"));
  ASSERT_TRUE(eventually([&] {
    return gateway.sql_integer("SELECT count(*) FROM meta WHERE key GLOB 'purged *'") > 0;
  }));
  ASSERT_EQ(gateway.stop(), 0);
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_EQ(post(gateway, kSeconds, lines(1000, 1400)).status, 204);
  EXPECT_EQ(gateway.sql_integer("SELECT count(f1399) FROM w"), 1);
}

TEST(Write, APurgeGivesTheQuotaOfAStreamBack) {
  const test::TempDir folder;
  // With a bound, compaction does not wait for an idle processor.
  Member gateway(folder, {.name = "home", .gateway = true, .storage_keys = "max_bytes = '1GiB'\n"});
  DUNLIN_ASSERT_OK(gateway.start());
  const auto takes = [&](const std::string& lines) {
    return post(gateway, kSeconds, lines).status == 204;
  };
  const auto field = [](int i) { return std::to_string(i) + std::string(120, 'f') + "=1"; };
  std::string wide = field(0);
  for (int i = 1; i < 150; ++i) wide += "," + field(i);
  ASSERT_TRUE(takes("air t=1 1\njunk0 " + wide + "\njunk1 " + wide));
  for (int i = 300; takes("junk" + std::to_string(i % 2) + " " + field(i / 2));)
    ASSERT_LT(++i, 500);
  const std::string more = "air t=1," + wide + " 2\nsoil " + wide;
  ASSERT_FALSE(takes(more));

  test::purge(gateway,
              test::correct(gateway, R"({"action":"delete","streams":["junk0","junk1"]})"));
  ASSERT_TRUE(eventually([&] {
    return gateway.sql_integer("SELECT count(*) FROM meta WHERE key GLOB 'unused *'") > 0;
  }));
  ASSERT_EQ(gateway.stop(), 0);
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(takes(more + "\njunk0 n=7i"));
  EXPECT_EQ(gateway.sql_integer("SELECT count(t) + (SELECT sum(n) FROM junk0) FROM air"), 2 + 7);
}

TEST(Write, ATokenLeavesNoEffectOnNamesTypesAndImports) {
  const test::TempDir folder;
  Member gateway(folder, {.name = "home", .gateway = true, .storage_keys = "max_bytes = '1GiB'\n"});
  DUNLIN_ASSERT_OK(gateway.start());
  const std::string printed = gateway.dunlin({"token", "add", "garden", "--write"}).text;
  const std::size_t at = printed.find("dunlin_");
  const std::string token = printed.substr(at, printed.find('\n', at) - at);
  ASSERT_EQ(post(gateway, kSeconds, "door state=\"open\" 1\nAir Temp=7i 1").status, 204);
  ASSERT_EQ(
      post(gateway, kSeconds + "&p=" + token, "door state=1 2\nAir temp=1 2\nair v=1 2").status,
      204);
  ASSERT_EQ(post(gateway, kSeconds, "Air Temp=7i 1").status, 204);  // it must not adopt `temp`
  EXPECT_THAT(gateway.dunlin({"sql", "SELECT state FROM door"}).text, HasSubstr("1.0"));
  test::purge(gateway,
              test::correct(gateway, R"({"action":"delete","streams":["door","Air","air"],)"
                                     R"("from":2000000})"));
  ASSERT_TRUE(
      eventually([&] { return gateway.sql_integer("SELECT count(state) FROM door") == 1; }));
  EXPECT_EQ(gateway.sql_integer("SELECT Temp FROM Air"), 7);

  const std::string import = "/v1/imports?db=old&policy=";
  ASSERT_EQ(post(gateway, import + "week&p=" + token, "").status, 200);
  EXPECT_EQ(post(gateway, import + "year&p=" + token, "").status, 400);
  const test::HttpReply own = post(gateway, import + "month", "");
  EXPECT_EQ(own.status, 200);
  EXPECT_THAT(own.body, HasSubstr("week"));
}

TEST(Write, ATokenTakesOnlyItsShareOfStreamsAndFields) {
  DUNLIN_FLEET(fleet);  // in a fleet, each start of a gateway begins an epoch
  Member& gateway = fleet.add_gateway({.manages = true});
  DUNLIN_ASSERT_OK(fleet.start());
  const auto writer = [&](const std::string& name) {
    const std::string printed = gateway.dunlin({"token", "add", name, "--write"}).text;
    const std::size_t at = printed.find("dunlin_");
    const std::string path = kSeconds + "&p=" + printed.substr(at, printed.find('\n', at) - at);
    return [&gateway, path](const std::string& lines) {
      return post(gateway, path, lines).status == 204;
    };
  };
  const auto house = writer("house"), thief = writer("garden");
  const auto fields = [](int first, int end) {
    std::string text = " v=1";
    for (int i = first; i < end; ++i)
      text += ",f" + std::to_string(i) + std::string(119, 'f') + "=1";
    return text;
  };
  ASSERT_TRUE(house("air t=1,u=5 1"));
  ASSERT_TRUE(thief("air v=1 1"));
  EXPECT_EQ(gateway.sql_integer("SELECT count(t + u + v) FROM air"), 1) << "it is one point";
  ASSERT_TRUE(house("air t=1,u=5 1"));
  ASSERT_TRUE(thief("air" + fields(0, 252) + " 2"));
  ASSERT_TRUE(house("tank t=1,u=5 1") && thief("tank" + fields(0, 64) + " 2"));
  ASSERT_EQ(post(gateway, kSeconds, "tank t=3 1").status, 204);
  EXPECT_EQ(gateway.sql_integer("SELECT count(t + u) FROM tank"), 1);
  ASSERT_TRUE(house("tank w=1 2"));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM tank"), 2) << "a wide point is one row, too";
  for (int version = 0; version < 3; ++version) {
    std::string lines;
    for (int i = 0; i < 50; ++i)
      lines += "a" + std::string(static_cast<std::size_t>(i), '*') +
               fields(version == 0 ? 0 : 240, 240 + version) + "\n";
    ASSERT_EQ(thief(lines), version < 2);
  }
  EXPECT_TRUE(eventually([&] {
    return gateway.get("/v1/status").body.find("token garden exceeds") != std::string::npos;
  }));
  for (const std::string name : {"soil", "pond"}) {
    ASSERT_EQ(gateway.stop(), 0);
    DUNLIN_ASSERT_OK(gateway.start());
    EXPECT_TRUE(house("air t=2," + name + "=1 1\n" + name + fields(0, 250)));
    EXPECT_FALSE(thief("more" + fields(0, 250)));
  }
  EXPECT_THAT(
      gateway.dunlin({"reading", "delete", "--token", "garden", "--from", "1h", "--dry-run"}).text,
      HasSubstr("Backdated"));
  EXPECT_THAT(gateway.dunlin({"reading", "delete", "--token", "garden", "--yes"}).text,
              testing::AllOf(HasSubstr("also written to \"air\""), HasSubstr("To undo")));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM \"stream_a*\""), 0);
  EXPECT_EQ(gateway.sql_integer("SELECT CAST(sum(t + u + v + pond) AS INTEGER) FROM air"), 9);
}

TEST(Write, AFullDiskIsAServerErrorUntilThereIsRoom) {
  const test::TempDir folder;
  DUNLIN_SMALL_DISK(disk, folder.file("disk"), 48 << 20);
  Member gateway(folder, {.name = "home",
                          .gateway = true,
                          .storage_keys = "min_free_bytes = '1MiB'\n",
                          .data_dir = folder.file("disk/data")});
  DUNLIN_ASSERT_OK(gateway.start());
  ASSERT_EQ(post(gateway, kSeconds, points(0, 1000)).status, 204);
  disk.fill();
  std::int64_t stored = 1000;
  int status = 0;
  while (stored < 1'000'000 &&
         (status = post(gateway, kSeconds, points(stored, 1000)).status) == 204)
    stored += 1000;
  EXPECT_EQ(status, 507);
  EXPECT_EQ(gateway.get("/health").status, 503);
  disk.empty();
  // These points differ from the refused ones, which must not appear.
  EXPECT_TRUE(
      eventually([&] { return post(gateway, kSeconds, points(stored + 1000, 1000)).status == 204; },
                 std::chrono::seconds(60)));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM cpu"), stored + 1000);
}

}  // namespace
}  // namespace dunlin
