// Runs `dunlin reading import` and `dunlin reading export` in a shell, with real programs.
//
// check: medium -- ImportCommand.ReadsEverything* ImportCommand.StopsBefore*
#include "tests/system/integration/shell.h"

namespace dunlin {
namespace {

using testing::ContainsRegex;
using testing::HasSubstr;
using testing::Not;

TEST(ImportCommand, TakesManyFilesAndGoesOnAfterABadOne) {
  DUNLIN_START_MOSQUITTO(broker);
  const test::TempDir folder;
  test::Member home(folder, {.name = "home", .gateway = true, .broker_url = broker->url()});
  DUNLIN_ASSERT_OK(home.start());
  const std::string head = "sep=;\ndd/MM/yyyy HH:mm:ss;PacTot\n";
  folder.write("1.csv", head + "01/04/2026 09:00:00;800,5\n");
  folder.write("2.csv", "no times\n");
  folder.write("3.csv", head + "03/04/2026 09:00:00;900,5\n");
  const std::string import = "dunlin reading import ?.csv --stream roof --config home.toml";
  EXPECT_THAT(run_shell(folder, import), HasSubstr("use --yes"));
  EXPECT_THAT(run_shell(folder, import + " --yes"),
              testing::AllOf(HasSubstr("2.csv: "), HasSubstr("1 of 3 files")));
  EXPECT_EQ(home.sql_integer("SELECT count(*) FROM roof WHERE time_text(time) LIKE '2026-04-0%'"),
            2);
}

TEST(ImportCommand, TakesJsonOtherEncodingsAndTheUsersZone) {
  const test::TempDir folder;
  test::Member home(folder, {.name = "home", .gateway = true});
  DUNLIN_ASSERT_OK(home.start());
  const auto import = [&](const std::string& text, const std::string& options = "") {
    folder.write("file", text);
    return run_shell(
        folder,
        "TZ=America/Chicago dunlin reading import file --stream a --yes --config home.toml " +
            options);
  };
  // Each file has one reading at 12:00 UTC.
  const std::string local = "at;v\n21.07.2025 07:00;1\n", ansi = "at,v,\x80\n1753099200,2,1\n";
  EXPECT_THAT(import(local), HasSubstr("zone: America/Chicago"));
  EXPECT_THAT(import(ansi), HasSubstr("--encoding"));
  EXPECT_THAT(import(ansi, "--encoding windows-1252"), HasSubstr("€"));
  import("at (UTC),v\n2025-07-21 12:00,3\n");
  import("2025-07-21 07:00,4\n", "--column column_2=v");
  import(R"({"time":1753099200,"stream":"a","fields":{"v":5}})");
  import("[\n {\"seen\": \"2025-07-21 07:00\",\n  \"v\": 6, \"w\": NaN}\n]\n");
  import(R"({"made":"2026-01-01T00:00Z","data":{"rows":[{"ms":1753099200000,"v":7}]}})");
  import(R"([{"bn":"a","n":"v","t":1753099200,"v":8}])");
  import("2025-07-21 07:00 v=9\n", R"(--pattern '(?P<time>.*) v=(?P<v>.*)')");
  EXPECT_THAT(import(R"({"at":"2025-07-21T12:00Z","v":10})"
                     "\n"
                     R"({"v":11})"),
              HasSubstr("has no time"));
  EXPECT_EQ(home.sql_integer("SELECT count(DISTINCT v) FROM a WHERE time = 1753099200000000"), 10);
  EXPECT_EQ(home.sql_integer("SELECT count(*) FROM a"), 10);

  std::string large = R"({"site":"mill","rows":[)";
  for (int i = 0; i < 3000; ++i)
    large += R"({"at":)" + std::to_string(1'700'000'000 + i) + R"(,"v":0)" + std::string(100, ' ') +
             "},";
  large.back() = ']';
  EXPECT_THAT(import(large + "}"), HasSubstr("3000 readings were stored"));
}

TEST(ImportCommand, ReadsEverythingThatExportWrites) {
  DUNLIN_START_MOSQUITTO(broker);
  const test::TempDir folder;
  const std::string url = broker->url();
  test::Member from(folder, {.name = "from", .gateway = true, .broker_url = url});
  test::Member pond(folder, {.name = "pond", .broker_url = url});
  DUNLIN_ASSERT_OK(from.start());
  DUNLIN_ASSERT_OK(pond.start());
  // Both devices get the same points and plain readings, which have equal times and equal values.
  const std::string lines = R"(
air,_db=home,room=a\,\ b\c t=21.5,n=-9007199254740993i,ok=true,a\ b\c=1e-30 1700000000000000001
air,_db=home,room=a\,\ b\c t=22.5,note="x \"y\" \\n
°, z" 1700000000000000000
air,_db=home/year t=23.5 1700000000000000000
air,_db=home t=24.5 -1000000000000000001
air,room=hall t=1.5 1700000000000000000
air,room=hall t=1.5 1700000000000000000
air,room=hall n=2i 1700000000000000000
)";
  folder.write("given.lp", lines);
  const auto sh = [&](const std::string& script) { return run_shell(folder, script); };
  for (const std::string name : {"from", "pond"})
    ASSERT_THAT(sh("dunlin reading import given.lp --config " + name + ".toml"),
                HasSubstr("7 readings were stored"));
  const auto rows = [&](const test::Member& node, const std::string& device) {
    return sh("dunlin sql --json --config " + node.config() + " 'SELECT " + device +
              R"( AS d, time, _ns, _db, room, t, n, ok, "a b\c", note FROM air)" +
              " ORDER BY 1, 2, 3, 4, 5, 6'");
  };
  ASSERT_TRUE(
      test::after_replication([&] { return from.sql_integer("SELECT count(*) FROM air") == 14; }));
  ASSERT_THAT(rows(from, "device"), HasSubstr("-9007199254740993"));
  EXPECT_THAT(sh("dunlin reading export air -o line --config from.toml"),
              testing::AllOf(HasSubstr(" 1700000000000000001\n"),
                             HasSubstr(" -1000000000000000001\n"), Not(HasSubstr("_ns"))));

  for (const std::string format : {"line", "jsonl", "csv"}) {
    for (const std::string compression : {"none", "gzip", "zstd"}) {
      SCOPED_TRACE(format + " " + compression);
      test::Member to(folder, {.name = format + compression, .gateway = true});
      DUNLIN_ASSERT_OK(to.start());
      const std::string import = "dunlin reading import --config " + to.config() +
                                 (format == "csv" ? " --stream air --tag room --yes " : " ");
      EXPECT_THAT(
          sh("dunlin reading export air --config from.toml -o " + format + " --compression " +
             compression + " | tee file | " + import + "-"),
          ContainsRegex("14 readings were stored(, and 0 were already there|; points [a-z ]*)\n$"));
      EXPECT_THAT(sh(import + "file"), HasSubstr("and 14 were already there"));
      EXPECT_THAT(sh(import + (format == "csv" ? "file" : "file --again")),
                  Not(HasSubstr("exit ")));
      EXPECT_EQ(rows(to, "name"), rows(from, "device"));
      // With a tag called `name`, an export takes another way through SQL.
      EXPECT_THAT(sh("dunlin reading export air -o line --config " + to.config()),
                  HasSubstr(" 1700000000000000001\n"));
    }
  }
  EXPECT_THAT(sh(R"(printf 'time,name,_db,room,t\n2024-01-01,a,b,c,1\n2024-01-01,a,b,d,2\n' >two.csv
                    dunlin reading import two.csv --yes --config from.toml)"),
              ContainsRegex("would replace each other.*exit 2"));
}

TEST(ImportCommand, RefusesToDoubleItsOwnExport) {
  const test::TempDir folder;
  test::Member gateway(folder, {.name = "gateway", .gateway = true});
  DUNLIN_ASSERT_OK(gateway.start());
  const auto import = [&](const std::string& source, const std::string& options = "") {
    return run_shell(folder,
                     source + " | dunlin reading import - --config gateway.toml " + options);
  };
  import("printf '%s t=1 1700000000000000000\\n' plain points,_db=home");
  const std::string from = "dunlin reading export --config gateway.toml ";
  EXPECT_THAT(import(from + "plain -o line"), HasSubstr("would double"));
  EXPECT_THAT(import(from + "points -o jsonl"), HasSubstr("would double"));
  EXPECT_THAT(import(from + "points", "--stream points --yes"), HasSubstr("would double"));
  EXPECT_EQ(gateway.sql_integer("SELECT count(*) FROM plain, points"), 1);
  EXPECT_THAT(import(from + "points -o jsonl", "--database copy"),
              HasSubstr("1 reading was stored"));
  EXPECT_THAT(import(from + "plain -o line", "--force"), HasSubstr("1 reading was stored"));
  const std::string missing = "echo plain,name=gateway t=2 1700000001000000000";
  EXPECT_THAT(import(missing), HasSubstr("1 reading was stored"));
  EXPECT_THAT(import(missing, "--again"), HasSubstr("1 was already there"));
}

TEST(ImportCommand, AsksTheGatewayWhatItHas) {
  const test::TempDir folder;
  test::Member gateway(folder, {.name = "gateway", .gateway = true});
  DUNLIN_ASSERT_OK(gateway.start());
  const auto sh = [&](const std::string& script) { return run_shell(folder, script); };
  const auto count = [&] { return gateway.sql_integer("SELECT count(*) FROM air"); };
  sh("seq 1700000001 1700050000 | sed 's/.*/air t=1 &/' >air.lp; dunlin snapshot save empty");
  const std::string import = "dunlin reading import air.lp --precision s --database home";
  EXPECT_THAT(sh(import), HasSubstr("50000 readings were stored"));
  EXPECT_THAT(sh("HOME=$PWD/colleague " + import), HasSubstr("50000 were already there"));

  gateway.stop();
  sh("rm -r " + gateway.data_dir() + "/*; dunlin snapshot restore empty");
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_THAT(sh(import), HasSubstr("50000 readings were stored"));
  EXPECT_EQ(count(), 50000);
}

TEST(ImportCommand, HistoryCannotFallSilent) {
  const test::TempDir folder;
  test::Member gateway(folder, {.name = "gateway", .gateway = true});
  DUNLIN_ASSERT_OK(gateway.start());
  const auto curl = [&](const std::string& rest) {
    return run_shell(folder,
                     "curl -s http://127.0.0.1:" + std::to_string(gateway.http_port()) + rest);
  };
  folder.write("old.lp", "ended t=1 1700000000000000000\ngoes_on t=1 1700000000000000000\n");
  curl("/write?db=home -d 'goes_on t=2'");
  ASSERT_THAT(
      run_shell(folder, "dunlin reading import old.lp --database home --config gateway.toml"),
      HasSubstr("2 readings were stored"));
  const auto watches_live_stream =
      testing::AllOf(HasSubstr(R"("goes_on","silent_seconds")"), Not(HasSubstr(R"("ended")")));
  EXPECT_THAT(curl("/v1/nodes"), watches_live_stream);
  gateway.stop();
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_THAT(curl("/v1/nodes"), watches_live_stream);
}

TEST(ImportCommand, ShowsProgressAndNamesBadLines) {
  const test::TempDir folder;
  test::Member gateway(folder, {.name = "gateway", .gateway = true});
  DUNLIN_ASSERT_OK(gateway.start());
  const auto sh = [&](const std::string& script) { return run_shell(folder, script); };
  sh(R"(for field in a b; do seq 5000 | sed "s/.*/% $field=& &/"; echo '% a=oops 1'; done >old.lp)");
  const std::string import = "dunlin reading import old.lp --precision s --database home";
  EXPECT_THAT(sh(import + " --dry-run"), HasSubstr("Nothing was stored"));
  const std::string shown = sh("script -eqc '" + import + "' /dev/null");
  EXPECT_THAT(shown, ContainsRegex("\\[#+\\.*\\] [0-9]+%  [0-9]+ values"));
  EXPECT_THAT(shown, ContainsRegex("old.lp:5001: \"oops\".*old.lp:10002: .*5000 points with 10000 "
                                   "values for the database home.*2 lines were refused.*exit 1"));
  EXPECT_EQ(gateway.sql_integer(R"(SELECT count(*) FROM "%" WHERE a = b)"), 5000);

  // Equal plain readings all count, however many they are.
  sh("yes 'pulse n=1i 1700000000000000000' | head -n 5000 >pulses.lp");
  EXPECT_THAT(sh("dunlin reading import pulses.lp"), HasSubstr("5000 readings were stored"));
  EXPECT_THAT(sh("dunlin reading import pulses.lp --again"), HasSubstr("\n0 readings were stored"));
  EXPECT_THAT(sh("dunlin reading import pulses.lp --tag a"),
              ContainsRegex("options for CSV.*exit 2"));
}

TEST(ImportCommand, ASmallTrackStopsOnlyItsOwnStreams) {
  const test::TempDir folder;
  test::Member agent(folder, {.name = "agent",
                              .broker_url = "mqtt://127.0.0.1:9",
                              .more = "[[track]]\nname = 'small'\nmax_bytes = '4KiB'\n"
                                      "[[stream]]\nname = 'noise'\ntrack = 'small'\n"});
  DUNLIN_ASSERT_OK(agent.start());
  const auto imported = [&](const std::string& stream, const std::string& time) {
    return run_shell(folder, "echo " + stream + " v=1 " + time + " >" + time +
                                 ".lp; dunlin reading import " + time +
                                 ".lp --precision s --database home");
  };
  EXPECT_THAT(imported("noise", "1"), HasSubstr("stored"));
  EXPECT_THAT(imported("noise", "2"), HasSubstr("half of the agent's log"));
  EXPECT_THAT(imported("air", "3"), testing::Not(HasSubstr("exit 1")));
}

TEST(ImportCommand, StopsBeforeAnAgentDropsHistoryAndResumes) {
  DUNLIN_START_MOSQUITTO(broker);
  const test::TempDir folder;
  const std::string url = broker->url();
  test::Member agent(folder,
                     {.name = "agent", .broker_url = url, .storage_keys = "max_bytes = '8MiB'\n"});
  test::Member gateway(folder, {.name = "hub", .gateway = true, .broker_url = url});
  DUNLIN_ASSERT_OK(agent.start());
  const auto sh = [&](const std::string& script) { return run_shell(folder, script); };
  sh(R"(head -c 9000000 /dev/urandom | base64 -w 4000 | awk '{ print "m v=\"" $0 "\" " NR }' >m.lp)");
  const std::string import = "dunlin reading import m.lp --precision s --database home";
  EXPECT_THAT(sh(import), ContainsRegex("half of the agent's log.*continues there.*exit 1"));
  DUNLIN_ASSERT_OK(gateway.start());
  EXPECT_TRUE(test::after_replication([&] { return !sh(import).ends_with("exit 1"); }));
  EXPECT_TRUE(test::after_replication(
      [&] { return gateway.sql_integer("SELECT count(*) FROM m") == 3000; }));
}

}  // namespace
}  // namespace dunlin
