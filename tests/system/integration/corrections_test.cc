// Corrections through the command line, in a fleet of real programs.
//
// check: medium -- Corrections.UndoExactly*
#include <gmock/gmock.h>

#include <filesystem>
#include <thread>

#include "common/base/time/wall_clock.h"
#include "common/client/node_client.h"
#include "tests/support/faketime.h"
#include "tests/system/integration/desk.h"
#include "tests/system/integration/shell.h"

namespace dunlin {
namespace {

using test::after_replication;
using test::eventually;
using test::Member;
using testing::HasSubstr;
using testing::Not;

// Returns the last word of the line that has `before`.
std::string word_after(const std::string& text, const std::string& before) {
  const std::size_t at = text.find(before);
  if (at == text.npos) return "no " + before + " in " + text;
  return text.substr(at + before.size(), text.find('\n', at) - at - before.size());
}

// Returns the sorted values of the field `t`, such as "1 2 3".
std::string values_at(const Member& member, const std::string& stream = "air") {
  const query::Table table = member.sql(
      "SELECT ifnull(group_concat(t, ' '), '') FROM (SELECT t FROM " + stream + " ORDER BY t)");
  return table.rows.empty() ? "no table" : std::get<std::string>(table.rows[0][0]);
}

testing::AssertionResult comes_to_have(const Member& member, const std::string& values) {
  if (after_replication([&] { return values_at(member) == values; }))
    return testing::AssertionSuccess();
  return testing::AssertionFailure() << member.name() << " has " << values_at(member);
}

TEST(Corrections, InfluxQlWarnsOfAWrongClock) {
  const std::string library = test::faketime_library();
  if (library.empty() && !std::getenv("CI")) GTEST_SKIP() << "faketime is not installed";
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  Member& pond = fleet.add_agent("pond", {.environment = {"LD_PRELOAD=" + library, "FAKETIME=+1h",
                                                          "FAKETIME_DONT_FAKE_MONOTONIC=1"}});
  DUNLIN_ASSERT_OK(fleet.start());
  const auto socket_of = [](const Member& member) {
    return client::NodeClient(client::socket_transport(member.data_dir() + "/dunlin.sock", ""), "");
  };
  ASSERT_TRUE(eventually([&] {
    return socket_of(pond).send({"POST", "/write?db=one&precision=s", "air t=1i 1700000000"}).ok();
  }));
  ASSERT_TRUE(comes_to_have(desk.gateway, "1"));
  EXPECT_THAT(socket_of(desk.gateway).send({"POST", "/query?db=one&q=DELETE%20FROM%20air"})->body,
              HasSubstr("The clock of pond"));
}

TEST(Corrections, SurviveAPartitionARestoreAndANewGateway) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  Member &first = desk.gateway, &second = fleet.add_gateway({.name = "second"});
  Member& pond = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  ASSERT_TRUE(pond.say("air t=1i\nair t=127i\n"));
  ASSERT_TRUE(comes_to_have(first, "1 127") && comes_to_have(second, "1 127"));
  const std::vector<std::string> deletion{"reading", "delete",  "air",
                                          "--where", "t > 100", "--yes"};
  EXPECT_THAT(second.dunlin(deletion).text, HasSubstr("manage"));
  EXPECT_THAT(pond.dunlin(deletion).text, HasSubstr("on a gateway"));
  EXPECT_THAT(pond.dunlin({"sql", "DELETE FROM air"}).text, HasSubstr("on a gateway"));
  EXPECT_THAT(first.dunlin({"reading", "delete", "air"}).text,
              HasSubstr("would affect 2 readings"));
  const std::string backup = fleet.folder().file("backup");
  ASSERT_EQ(second.dunlin({"snapshot", "save", backup}).code, 0);

  fleet.broker().stop();
  ASSERT_TRUE(pond.say("air t=2i\nair t=128i\n") && comes_to_have(pond, "1 2 127 128"));
  const Member::Printed made = first.dunlin(deletion);
  EXPECT_THAT(made.text, HasSubstr("affects 1 reading."));
  EXPECT_EQ(values_at(first), "1");
  DUNLIN_ASSERT_OK(fleet.broker().restart());
  EXPECT_TRUE(comes_to_have(first, "1 2") && comes_to_have(second, "1 2"));
  ASSERT_TRUE(pond.say("air t=129i\n"));
  EXPECT_TRUE(comes_to_have(first, "1 2 129") && comes_to_have(second, "1 2 129"));

  // One backup is older than the correction, and the other has it.
  const std::string later = fleet.folder().file("later");
  ASSERT_EQ(first.dunlin({"snapshot", "save", later}).code, 0);
  for (const auto& [member, folder] : {std::pair(&first, later), std::pair(&second, backup)}) {
    member->kill();
    std::filesystem::remove_all(member->data_dir());
    ASSERT_EQ(member->dunlin({"snapshot", "restore", folder}).code, 0);
  }
  DUNLIN_ASSERT_OK(first.start());
  EXPECT_TRUE(comes_to_have(first, "1 2 129"));
  Member& third = fleet.add_gateway({.name = "third"});
  DUNLIN_ASSERT_OK(fleet.start());
  EXPECT_TRUE(comes_to_have(second, "1 2 129") && comes_to_have(third, "1 2 129"));
  EXPECT_THAT(third.dunlin({"reading", "export", "air", "--original"}).text, HasSubstr(",128"));

  const std::string id = word_after(made.text, "dunlin correction undo ");
  EXPECT_NE(third.dunlin({"correction", "undo", id}).code, 0);
  EXPECT_TRUE(desk.does({"correction", "undo", id, "--reason", "it was hot"}));
  EXPECT_TRUE(comes_to_have(third, "1 2 127 128 129"));
  EXPECT_THAT(third.dunlin({"correction", "list"}).text, HasSubstr("it was hot"));
}

TEST(Corrections, UndoExactlyAResumedImportOfAnAgent) {
  DUNLIN_FLEET(fleet);
  const test::Desk desk(fleet);
  Member &gateway = desk.gateway, &pond = fleet.add_agent("pond");
  DUNLIN_ASSERT_OK(fleet.start());
  // The imported readings surround the present, so their times do not tell them from live ones.
  constexpr std::int64_t kRows = 4000;
  std::string lines;
  for (std::int64_t i = 0; i < kRows; ++i)
    lines += "air t=-1i,pad=\"" + std::string(700, 'x') + "\" " +
             std::to_string((utc_now() + (i - kRows / 2) * 1'000'000) * 1000) + "\n";
  // The first attempt ends after its first batch, in a damaged part of the compressed data.
  fleet.folder().write("air.lp", lines);
  const std::string import = " | dunlin reading import --data-dir " + pond.data_dir() + " - ";
  const auto sh = std::bind_front(run_shell, std::cref(fleet.folder()));
  std::int64_t live = 0;
  std::jthread sensor([&](const std::stop_token& stop) {
    while (!stop.stop_requested() && live < 2000 && pond.say("air t=1i\n")) ++live;
  });
  const std::string cut = sh("(head -n 3990 air.lp | gzip; printf '\\037\\213damaged')" + import);
  EXPECT_THAT(cut, HasSubstr("exit 1"));
  const std::string resumed = sh("gzip <air.lp" + import);
  sensor = {};
  const std::string id = word_after(resumed, "on a gateway: dunlin reading delete --import ");
  const auto has = [&](std::int64_t imported) {
    return after_replication([&] {
      return gateway.sql_integer("SELECT count(*) FROM air WHERE t = -1") == imported &&
             gateway.sql_integer("SELECT count(*) FROM air WHERE t = 1") == live;
    });
  };
  ASSERT_TRUE(has(kRows)) << cut << resumed;
  EXPECT_THAT(resumed, testing::ContainsRegex(" [1-9][0-9]* were already there"));

  EXPECT_THAT(gateway.dunlin({"reading", "delete", "--import", id, "--yes"}).text,
              HasSubstr("affects 4000 readings"));
  EXPECT_TRUE(has(0));
  EXPECT_THAT(sh("gzip <air.lp" + import), HasSubstr("add --force"));
  EXPECT_THAT(sh("gzip <air.lp" + import + "--force"), HasSubstr("4000 readings were stored"));
  EXPECT_TRUE(has(kRows));
}

class LoneGateway : public testing::Test {
 protected:
  void SetUp() override { DUNLIN_ASSERT_OK(gateway_.start()); }
  std::string sh(const std::string& script) const {
    return run_shell(folder_, "export DUNLIN_DIR=" + gateway_.data_dir() + "\n" + script);
  }

  const test::TempDir folder_;
  Member gateway_{folder_, {.name = "home", .gateway = true, .anonymous_writes = false}};
};

TEST_F(LoneGateway, ImportsAFileAgainAfterItsUndo) {
  folder_.write("air.csv", "time,t\n2026-03-02 08:00,1\n2026-03-02 08:10,2\n");
  folder_.write("old.lp", "soil t=5i 1700000000000000000\n");
  folder_.write("soil.lp", "soil t=3i 1700000000000000000\nsoil t=4i 1700000001000000000\n");
  sh("dunlin reading import --database home old.lp");
  for (const auto& [stream, import, with, without] :
       {std::tuple("air", "dunlin reading import air.csv --yes", "1 2", ""),
        std::tuple("soil", "dunlin reading import soil.lp --database home", "3 4", "5")}) {
    const std::string undo = word_after(sh(import), "To undo this import, run: ");
    EXPECT_EQ(values_at(gateway_, stream), with);
    EXPECT_THAT(sh(undo + " --yes"), HasSubstr("affects 2 readings"));
    EXPECT_EQ(values_at(gateway_, stream), without);
    EXPECT_THAT(sh(import), HasSubstr("2 readings were stored"));
    EXPECT_EQ(values_at(gateway_, stream), with);
  }
}

TEST_F(LoneGateway, KnowsAnImportedFileAgainAfterItsReadingsWereChanged) {
  const std::string import = "dunlin reading import rooms.csv --tag room --yes";
  sh("printf '%s\\n' time,room,t '2026-03-01 08:00,a,1' '2026-03-01 08:00,b,2' > rooms.csv");
  sh(import);
  for (const char* change :
       {"stream rename rooms --tag room=a z --yes", "sql 'UPDATE rooms SET t = t + 5'",
        "stream rename rooms house --yes"}) {
    sh(std::string("dunlin ") + change);
    EXPECT_THAT(sh(import), HasSubstr("2 were already there")) << change;
  }
  EXPECT_THAT(sh("dunlin reading delete house --where '' --yes 2>&1 || true"),
              HasSubstr("is empty"));
  sh("dunlin sql \"INSERT INTO fleet_corrections(id, action) VALUES ('typed', 'erase')\"");
  EXPECT_THAT(sh("dunlin status || true"), HasSubstr("cannot read a correction"));
}

TEST_F(LoneGateway, UndoesAnImportWhoseStreamWasRenamed) {
  folder_.write("air.csv", "time,t\n2026-03-02 08:00,1\n2026-03-02 08:10,2\n");
  sh("echo 'climate t=7i 1700000000000000000' | dunlin reading import -");
  const std::string undo = word_after(sh("dunlin reading import air.csv --yes"), "import, run: ");
  sh("dunlin stream rename air room --yes");
  sh("dunlin stream rename room climate --yes");
  const std::string undone = sh(undo + " --yes");
  EXPECT_THAT(undone, HasSubstr("affects 2 readings"));
  EXPECT_EQ(values_at(gateway_, "climate"), "7");

  sh("dunlin correction undo " + word_after(undone, "correction undo "));
  EXPECT_THAT(sh("dunlin correction list"), testing::ContainsRegex("undone.* 20[0-9][0-9]-"));
}

TEST_F(LoneGateway, PurgesAnUndoneImport) {
  folder_.write("air.csv", "time,t\n2026-03-02 08:00,1\n2026-03-02 08:10,2\n");
  const std::string undo = word_after(sh("dunlin reading import air.csv --yes"), "import, run: ");
  const std::string purge =
      "dunlin correction purge " + word_after(sh(undo + " --yes"), "correction undo ");
  EXPECT_THAT(sh(purge + " </dev/null"), HasSubstr("use --yes"));
  EXPECT_THAT(sh(purge + " --yes"), Not(HasSubstr("exit")));
  EXPECT_TRUE(eventually([&] {
    return sh("dunlin reading export air --original").find("2026") == std::string::npos;
  }));
}

TEST_F(LoneGateway, WarnsOfARenameThatJoinsPoints) {
  sh(R"(printf '%s 1700000000000000000\n' {p,q}',s='{a,b}' v=1,w=2' |
          dunlin reading import - --database home)");
  for (const std::string joins : {"--tag s=a b", "--field v w", "q"})
    EXPECT_THAT(sh("dunlin stream rename p " + joins + " --dry-run"), HasSubstr("This joins"));
  for (const std::string fresh : {"--tag s=a c", "--field v x", "r"})
    EXPECT_THAT(sh("dunlin stream rename p " + fresh + " --yes"), testing::Not(HasSubstr("join")));
}

TEST_F(LoneGateway, RenamesUpdatesAndDropsStreams) {
  sh(R"(printf '%s 1700000000000000000\n' 'air,room=kitchn temp=1i' 'air,room=hall temp=2i' \
          'car'{1..12}' p=1' | dunlin reading import -
        dunlin stream rename air --tag room=kitchn kitchen --yes
        dunlin stream rename air --field temp t --yes
        dunlin stream rename air climate --yes)");
  const std::string update = "dunlin sql \"UPDATE climate SET t = t * 10 WHERE room = 'kitchen'\"";
  EXPECT_THAT(sh(update + " --dry-run"), HasSubstr("would affect 1 reading"));
  EXPECT_THAT(sh(update + " --reason 'a & b'"), HasSubstr("dunlin correction undo "));
  EXPECT_EQ(values_at(gateway_, "climate"), "2 10");
  EXPECT_THAT(sh("dunlin correction list"), HasSubstr("a & b"));
  EXPECT_EQ(sh("dunlin sql --original -o csv 'SELECT sum(temp) AS t FROM air' | tr -d '\\r'"),
            "t\n3\n");

  const auto lists = [&] {
    return sh("dunlin stream list") + gateway_.get("/query?db=any&q=SHOW+MEASUREMENTS").body +
           gateway_.get("/query?db=any&q=SHOW+SERIES").body +
           gateway_.get("/query?db=any&q=SHOW+FIELD+KEYS").body;
  };
  EXPECT_THAT(
      sh("dunlin reading delete 'car*' --yes; dunlin reading delete climate --tag room=hall --yes"),
      Not(HasSubstr("exit")));
  EXPECT_THAT(lists(),
              testing::AllOf(HasSubstr("kitchen"), Not(HasSubstr("car")), Not(HasSubstr("hall"))));
  sh("dunlin reading append car9 p=2");
  EXPECT_THAT(lists(), testing::AllOf(HasSubstr("car9"), Not(HasSubstr("car1"))));
}

TEST_F(LoneGateway, InfluxQlDeletesOnlyPointsAndNeedsTheRightToWrite) {
  sh(R"(echo 'air t=1i 1700000000000000000' | dunlin reading import -
        echo 'air t=2i 1700000000000000000' | dunlin reading import - --database one
        echo 'air t=3i 1700000000000000000' | dunlin reading import - --database two)");
  const std::string drop = "/query?db=one&q=DROP+MEASUREMENT+air";
  std::string token = sh("dunlin token add both --read --write 2>/dev/null");
  token.pop_back();
  for (const std::string& target : {drop, drop + "&p=" + token}) {
    EXPECT_EQ(test::http_post(gateway_.http_port(), target, "")->status,
              target == drop ? 401 : 403);
    EXPECT_NE(gateway_.get(target).status, 200);
  }
  const client::NodeClient socket(
      client::socket_transport(gateway_.data_dir() + "/dunlin.sock", ""), "");
  EXPECT_FALSE(socket.send({"GET", "/query?db=one&q=DROP%20MEASUREMENT%20air"}).ok());
  EXPECT_EQ(values_at(gateway_), "1 2 3");
  const auto posts = [&](const std::string& statement) {
    return socket.send({"POST", "/query?db=one&q=" + client::escaped(statement)})->body;
  };
  EXPECT_THAT(posts("DELETE WHERE _name !~ /air/"), HasSubstr("use FROM"));
  EXPECT_THAT(posts("DROP MEASUREMENT air; SELECT sum(t) FROM air"),
              testing::AllOf(HasSubstr("so they stay"), HasSubstr(",1]]")));
  EXPECT_THAT(posts("DELETE FROM air; DROP DATABASE two"), HasSubstr("not executed"));
  EXPECT_EQ(values_at(gateway_), "1 3");
}

// The battery of a mote in the Intel lab dies, and its temperature climbs to 122 degrees. awk
// computes the right answer from the same file.
TEST_F(LoneGateway, OneCommandCleansADyingBattery) {
  const char* const data = std::getenv("DUNLIN_DATA");
  if (data == nullptr) GTEST_SKIP() << "DUNLIN_DATA does not point to a folder of data sets";
  EXPECT_THAT(sh("xz -dc '" + std::string(data) + R"(/intel_lab/mote1_full_43047rows.csv.xz' |
      awk -F, '{print (NR == 1 ? "time" : $2 " " $3) "," $6 "," $9}' > mote.csv
      dunlin reading import mote.csv --yes)"),
              HasSubstr("43047 readings were stored"));
  const std::string expected = sh(R"(awk -F, 'NR > 1 && $3 >= 2.35 {
        day = substr($1, 1, 10); n[day]++; sum[day] += $2; if ($2 > max[day]) max[day] = $2}
      END {for (day in n) printf "%s %d %.3f %.3f\n", day, n[day], sum[day] / n[day] + 1e-7,
        max[day] + 1e-7}' mote.csv | sort)");
  const auto chart = [&] {
    std::string text;
    const nlohmann::json answer =
        gateway_.get_json("/v1/series?stream=mote&fields=temp&bucket=1d&values=count,mean,max");
    for (const nlohmann::json& row : answer.at("rows")) {
      char line[80];
      std::snprintf(line, sizeof line, "%.10s %d %.3f %.3f\n", utc_text(row[0]).c_str(),
                    row[4].get<int>(), row[5].get<double>() + 1e-7, row[6].get<double>() + 1e-7);
      text += line;
    }
    return text;
  };
  // Charts of packed readings come from hourly rollups, which still have the wrong values.
  ASSERT_TRUE(eventually(
      [&] { return gateway_.sql_integer("SELECT sum(readings) FROM history_ranges") > 0; },
      std::chrono::seconds(90)));
  EXPECT_THAT(chart(), HasSubstr(" 122.153\n"));
  sh("dunlin reading delete mote --where 'voltage < 2.35' --field temp --yes");
  EXPECT_EQ(chart(), expected);
}

}  // namespace
}  // namespace dunlin
