// Runs the program `dunlin` in a shell, with a real broker, gateway and agent.
//
// check: medium -- CommandLine.Doctor* CommandLine.Import* CommandLine.UsesColours*
// check:   CommandLine.StatusReportsAnInputWhile*
#include "tests/support/faketime.h"
#include "tests/system/integration/shell.h"

namespace dunlin {
namespace {

using testing::ContainsRegex;
using testing::HasSubstr;
using testing::Not;

// The shell's folder has gateway.toml and agent.toml, so commands need no options.
class CommandLine : public Membership {
 protected:
  void SetUp() override {
    Membership::SetUp();
    if (IsSkipped() || HasFailure()) return;
    ASSERT_THAT(sh("dunlin device add gateway --gateway --cell north --host localhost && dunlin "
                   "device add agent --cell north"),
                Not(HasSubstr("exit ")));
    gateway_.configure(
        [](Member::Options& options) { options.more = "[https]\nlisten = '127.0.0.1:0'\n"; });
    DUNLIN_ASSERT_OK(gateway_.start());
    DUNLIN_ASSERT_OK(agent_.start());
    ASSERT_TRUE(prints("dunlin status", "1 device reports"));
  }
  std::string sh(const std::string& script) const { return run_shell(folder_, script); }
  // Repeats a command until its output matches a regular expression.
  testing::AssertionResult prints(const std::string& script, const std::string& pattern) const {
    std::string text;
    const auto matches = [&] { return testing::Value(text = sh(script), ContainsRegex(pattern)); };
    return testing::AssertionResult(test::after_replication(matches)) << text;
  }
  std::string http() const { return "http://127.0.0.1:" + std::to_string(gateway_.http_port()); }
  std::string https() const {
    return "https://localhost:" + gateway_.events("started").back()["https_port"].dump();
  }

  Member gateway_ = make("gateway", true), agent_ = make("agent");
};

TEST_F(CommandLine, ShowsTheFleetAndWhatNeedsAttention) {
  EXPECT_TRUE(prints("dunlin device list",
                     "\nagent    agent    north  up .*\ngateway  gateway  north  up "));
  EXPECT_TRUE(prints("dunlin fleet lag", "\nnorth +1 +0 "));
  EXPECT_TRUE(prints("dunlin fleet gaps", "No entries are missing"));
  for (const auto& [name, command] : std::map<std::string, std::string>{{"status", "status"},
                                                                        {"nodes", "device list"},
                                                                        {"lag", "fleet lag"},
                                                                        {"gaps", "fleet gaps"}})
    EXPECT_EQ(sh("dunlin " + command + " --json | jq keys"),
              sh("curl -s " + http() + "/v1/" + name + " | jq keys"));
  EXPECT_EQ(sh("dunlin device list agent -o json | jq -r .nodes[].name"), "agent\n");
  EXPECT_THAT(sh("dunlin device add d --cell nort"), HasSubstr(R"(did you mean "north")"));
  EXPECT_EQ(sh("dunlin device list down"), "No node matches.\n");
  agent_.kill();
  EXPECT_TRUE(prints("dunlin status", "^0 of 1 device.*needs attention.*warning +agent .*offline"));
  EXPECT_THAT(sh("dunlin reading append air t=1"),
              ContainsRegex("is not running; .*dunlin doctor.*exit 1"));
}

TEST_F(CommandLine, PlainHttpOnlyReadsAndTheNodeRecordsWhoAsked) {
  gateway_.stop();
  ASSERT_THAT(sh("dunlin device add boss --gateway --manage --cell north"),
              Not(HasSubstr("exit ")));
  Member boss = make("boss", true);
  boss.configure([](Member::Options& options) { options.anonymous_writes = false; });
  DUNLIN_ASSERT_OK(boss.start());
  const std::string me = sh("echo $(id -un)@$(uname -n)");
  const std::string setup = "url=http://127.0.0.1:" + std::to_string(boss.http_port()) + R"sh(
    sql() { dunlin sql --config boss.toml -o csv "$1" | tr -d '\r' | tail -n +2; }
    status() { curl -s -o /dev/null -w '%{http_code} ' "$@"; }
    write() {
      status "$@" $url/v1/sql \
        -d "{\"sql\": \"REPLACE INTO fleet_settings VALUES('fleet', 'a', '1', 'eve', 1)\"}"
    }
  )sh";
  EXPECT_EQ(sh(setup + R"sh(write; status -X PUT -d 1 $url/v1/kv/a
    for path in tokens quarantine release sinks/replay users; do status -d '' $url/v1/$path; done
    status -d '{"sql": "SELECT 1"}' $url/v1/sql)sh"),
            "403 403 403 403 403 403 403 200 ");
  EXPECT_EQ(sh(setup + R"sh(echo 'long enough' |
      dunlin user add ada --role administrator --password-file - --config boss.toml >/dev/null 2>&1
    token=$(curl -s -d '{"name": "ada", "password": "long enough"}' $url/v1/sign-in | jq -r .token)
    write -H "Authorization: Bearer $token"
    status -X DELETE -H "Authorization: Bearer $token" $url/v1/session
    write -H "Authorization: Bearer $token"
    sql 'SELECT requested_by FROM fleet_settings')sh"),
            "200 204 401 ada\n");
  EXPECT_EQ(sh(setup + R"sh(sql "UPDATE fleet_settings SET requested_by = 'eve'" >/dev/null
    SUDO_USER=eve dunlin setting set --config boss.toml --fleet log.level=debug >/dev/null
    sql 'SELECT DISTINCT requested_by FROM fleet_settings')sh"),
            me);
  EXPECT_EQ(sh(setup + R"sh(sql "INSERT INTO fleet_rollouts(id) VALUES('r')" >/dev/null
    sql "UPDATE fleet_rollouts SET stopped = 'stopped'" >/dev/null
    sql 'SELECT stopped FROM fleet_rollouts')sh"),
            "stopped by " + me);
}

TEST_F(CommandLine, TokensWorkInEveryFormSurviveARestoreAndCanBeRevoked) {
  gateway_.configure([](Member::Options& options) { options.anonymous_writes = false; });
  EXPECT_EQ(sh(R"(dunlin token add mast --write >w; dunlin token add charts --read >r
                  dunlin token add local --write --config agent.toml | wc -l; cat w r | wc -lw)"),
            "1\n      2       2\n");
  EXPECT_THAT(sh("dunlin token add mast --read"), ContainsRegex("exists.*exit 1"));
  EXPECT_THAT(sh("dunlin token add idle"), ContainsRegex("--read, --write.*exit 2"));
  EXPECT_THAT(sh("dunlin token list"), ContainsRegex("\ncharts +read +20.*\nmast +write +20"));
  EXPECT_THAT(sh("dunlin token add x --read --url " + http()), HasSubstr("exit 1"));
  gateway_.stop();
  const std::string data = gateway_.data_dir();
  ASSERT_THAT(sh("touch " + data +
                 "/desired.new && dunlin snapshot save copy &&"
                 " ! test -e copy/gateway/desired.new && rm -r " +
                 data + " && dunlin snapshot restore copy --config gateway.toml"),
              Not(HasSubstr("exit ")));
  DUNLIN_ASSERT_OK(gateway_.start());
  const std::string setup =
      "ca=" + data + "/fleet.crt http=" + http() + " https=" + https() + R"sh( w=$(cat w) r=$(cat r)
    status() { curl -s --cacert $ca -o /dev/null -w '%{http_code} ' "$@"; }
    seq 5000 | sed 's/.*/air t=& &/' >lines
    write() { status --data-binary @lines "$url/write?db=home&$1" "${@:2}"; }
  )sh";
  EXPECT_EQ(sh(setup + R"sh(for url in $http $https; do
      write; write "u=a&p=hunter2"; write "p=$r"
      write "u=a&p=$w"; write "" -u "anybody:$w"; write "" -H "Host: pi.local" -u ":$w"
      for form in "Token $w" "Token a:$w" "Bearer $w"; do write "" -H "Authorization: $form"; done
      status -u ":$w" $url/v1/sql -d '{"sql": "DELETE FROM kv"}'; echo
    done)sh"),
            "401 401 403 204 204 204 204 204 204 403 \n401 401 403 204 204 204 204 204 204 403 \n");
  EXPECT_EQ(sh(setup + R"sh(query() { status "$https/query?db=home" -d "u=a&p=$1" -d "q=$2"; }
      query "$r" SHOW+MEASUREMENTS; query "$w" SHOW+MEASUREMENTS; query hunter2 SHOW+DATABASES
      query "$w" SHOW+DATABASES; query "$w" CREATE+DATABASE+home
      status $https/ping; status $https/metrics; status -u ":$r" $https/metrics)sh"),
            "200 403 401 200 200 204 401 200 ");
  EXPECT_THAT(
      sh(setup + "DUNLIN_TOKEN=$w dunlin reading import lines --precision s --url $http"),
      testing::AllOf(HasSubstr("5000 readings were stored"), testing::Not(HasSubstr("doubles"))));
  EXPECT_THAT(sh(setup + "echo own,name=gateway v=1 1700000000000000000 | DUNLIN_TOKEN=$w dunlin "
                         "reading import - --url $http"),
              HasSubstr("the import doubles"));
  EXPECT_EQ(sh(setup + R"sh(dunlin token revoke mast; url=$http; write "p=$w")sh"),
            "Revoked the token mast.\n401 ");
  EXPECT_THAT(sh("dunlin doctor"),
              testing::ContainsRegex("writes? from this machine .*was revoked"));
  folder_.write("seen.log", gateway_.log());
  EXPECT_EQ(sh("grep -rlF -f w -f r -e hunter2 -D skip seen.log copy " + data), "exit 1");
}

TEST_F(CommandLine, TrustsNoRevokedGateway) {
  EXPECT_THAT(sh("dunlin fleet lag --url " + https()), Not(HasSubstr("exit ")));
  sh("dunlin device revoke gateway");
  EXPECT_THAT(sh("dunlin fleet lag --url " + https()), HasSubstr("is revoked"));
}

TEST_F(CommandLine, AGatewayCannotPoseAsTheBroker) {
  const std::string port = std::to_string(test::free_port());
  const std::string files = gateway_.data_dir() + "/node";
  const std::string config = folder_.write(
      "rogue.conf", "user root\nlistener " + port + " 127.0.0.1\nallow_anonymous true\ncertfile " +
                        files + ".crt\nkeyfile " + files + ".key\n");
  const auto rogue = ChildProcess::start({.program = "mosquitto",
                                          .args = {"-c", config},
                                          .env = {},
                                          .output_file = folder_.file("rogue.log")});
  ASSERT_TRUE(rogue.ok());
  agent_.configure(
      [&](Member::Options& options) { options.broker_url = "mqtts://localhost:" + port; });
  DUNLIN_ASSERT_OK(agent_.reload());
  EXPECT_TRUE(prints("dunlin status --config agent.toml", "a member that is no broker"));
  EXPECT_THAT(read_file(folder_.file("rogue.log")), Not(HasSubstr("New client connected")));
}

TEST_F(CommandLine, TextsOfDevicesControlNeitherTerminalNorSpreadsheet) {
  ASSERT_EQ(
      sh(R"(dunlin reading append air $'a=\e]0;x\a' $'b=\xc2\x9b2J' 'c==1+2' d=-3 --time 2026-01-01)"),
      "");
  for (const std::string command :
       {"reading export air", "reading export air -o line", "reading export air --json",
        "reading tail air --count 1 --json", "sql \"SELECT * FROM samples\" -o csv",
        "sql \"SELECT * FROM samples\" --json"}) {
    const std::string shown =
        sh("script -qc 'dunlin " + command + " --config agent.toml' /dev/null");
    EXPECT_THAT(shown, HasSubstr("\\u001b]0;x")) << command;
    EXPECT_THAT(shown, Not(ContainsRegex("\x1b|\xc2\x9b"))) << command;
  }
  const std::string file = sh("dunlin reading export air --config agent.toml | tee air.csv");
  EXPECT_THAT(file, HasSubstr(",\"\x1b]0;x\a\",\xc2\x9b"
                              "2J,'=1+2,-3\r\n"));
  EXPECT_EQ(sh(R"(dunlin reading import air.csv --yes --stream copy >/dev/null
    dunlin sql --config agent.toml --json "SELECT c, d FROM stream_copy" | jq -c .rows)"),
            "[[\"=1+2\",-3]]\n");
}

TEST_F(CommandLine, UsesNoFleetThatAnotherUserCouldHaveMade) {
  EXPECT_THAT(sh("chmod o+w .; dunlin fleet show"), HasSubstr("add --dir fleet"));
  EXPECT_THAT(sh("dunlin device add d"), HasSubstr("add --dir fleet"));
  EXPECT_THAT(sh("dunlin fleet lag --url " + https()), HasSubstr("add --dir fleet"));
  EXPECT_THAT(sh("dunlin fleet show --dir fleet"), Not(HasSubstr("exit ")));
}

TEST_F(CommandLine, UsesColoursAndProgressOnlyOnATerminal) {
  EXPECT_THAT(sh("script -qc 'dunlin status' /dev/null"), HasSubstr("\x1b["));
  EXPECT_THAT(sh("dunlin status; NO_COLOR=1 script -qc 'dunlin status' /dev/null"),
              Not(HasSubstr("\x1b")));
  EXPECT_THAT(sh("script -qc 'dunlin kv put a b --wait gateways=5 --timeout 6s' /dev/null"),
              HasSubstr("Still working after 2 s"));
}

TEST_F(CommandLine, AnAppendedReadingSurvivesACrashAndIsExported) {
  EXPECT_EQ(
      sh(R"(dunlin reading append air t=21.5 'note=a "b", c' n=3 ok=true --time '2026-01-01 10:00' &&
                  dunlin reading append air t=22.5 --time '2026-01-01 10:30' &&
                  dunlin reading append air t=-1 --time 2026-01-02 && dunlin reading append soil t=7)"),
      "");
  agent_.kill();
  DUNLIN_ASSERT_OK(agent_.start());
  ASSERT_TRUE(
      prints(R"sh(echo "SELECT stream, value FROM latest('*', 't')" | dunlin sql --format csv)sh",
             "air,-1.*soil,7"));
  ASSERT_TRUE(prints("dunlin reading export air | wc -l", "type of ok. .approximate.\n4\n"));
  EXPECT_EQ(sh("dunlin reading export air --from '2026-01-01 10:30' --to 2026-01-02 | tr -d '\\r'"),
            "time,name,t,note,n,ok\n2026-01-01T10:30:00.000000Z,agent,22.5,,,\n");
  EXPECT_EQ(sh("dunlin reading export air --to '2026-01-01 10:01' --format line"),
            R"(air,name=agent t=21.5,note="a \"b\", c",n=3i,ok=true 1767261600000000000)"
            "\n");
  EXPECT_EQ(sh("dunlin reading export air --device agent --every 1h --aggregate mean --format jsonl"
               " | jq '.fields.t + 0'"),
            "22\n-1\n");
  EXPECT_THAT(
      sh("dunlin reading export air --timezone +01:00 --from '2026-01-01 11:30' | sed -n 2p"),
      HasSubstr("2026-01-01 11:30:00,agent,22.5"));
  EXPECT_THAT(sh("dunlin reading export ari"), HasSubstr(R"(did you mean "air")"));
  EXPECT_THAT(sh("dunlin reading export air >/dev/full"), ContainsRegex("No space left.*exit 1"));
  EXPECT_THAT(sh("dunlin reading append own t=7 --config gateway.toml &&"
                 " dunlin reading export own --config gateway.toml"),
              HasSubstr(",gateway,7"));
}

TEST_F(CommandLine, TailPrintsStoredAndNewReadingsAsExportDoes) {
  sh("dunlin reading append air t=1.5 --time 1h");
  ASSERT_TRUE(prints("dunlin reading export air", "1\\.5"));
  EXPECT_EQ(sh(R"(dunlin reading tail air --json --count 3 | {
      read -r first; echo "$first"
      dunlin reading append soil t=0; dunlin reading append air t=2.5 --time 2m; dunlin reading append air t=3.5 --time 1m
      cat; } | sort >tailed; dunlin reading export air --json | diff - tailed; wc -l <tailed)"),
            "3\n");
}

TEST_F(CommandLine, TailAndExportSelectByTagAndAnExportImportsAgain) {
  sh(R"(dunlin reading append air t=1 --tag room=hall --time 2026-01-01
        dunlin reading append air t=2 --tag 'room=a, b' --time 2026-01-02)");
  ASSERT_TRUE(prints("dunlin reading export air | wc -l", "^3"));
  EXPECT_EQ(sh("dunlin reading export air --tag 'room=a, b' -o line --url " + http()),
            "air,name=agent,room=a\\,\\ b t=2i 1767312000000000000\n");
  EXPECT_EQ(sh(R"(dunlin reading export air >air.csv
      dunlin reading import air.csv --yes --stream copy --tag room >/dev/null
      dunlin reading export copy --config agent.toml --json | jq -c '[.tags.room, .fields.t]')"),
            "[\"hall\",1]\n[\"a, b\",2]\n");
  EXPECT_EQ(sh(R"(dunlin reading tail air --tag room=hall --count 2 | {
      read -r first; echo "$first"
      dunlin reading append air t=3 --tag room=shed; dunlin reading append air t=4 --tag room=hall
      cat; } | cut -d ' ' -f 3-)"),
            "agent  air,room=hall  t=1\nagent  air,room=hall  t=4\n");
}

TEST_F(CommandLine, ImportsOnceAndExportsMoreThanOneAnswerHolds) {
  sh(R"(seq 25000 | awk 'BEGIN { print "time,n" } { print 1767225600 + $1 "," $1 }' >big.csv)");
  EXPECT_THAT(sh("dunlin reading import big.csv --yes"), HasSubstr("25000 readings were stored"));
  EXPECT_THAT(sh("dunlin reading import big.csv --yes"), HasSubstr("25000 were already there"));
  ASSERT_TRUE(prints("dunlin sql 'SELECT count(*) FROM stream_big'", "25000"));
  for (const std::string& how : {std::string(), "--url " + http(), "--every 1s --url " + https()})
    EXPECT_EQ(sh("dunlin reading export big " + how +
                 " | awk -F, 'NR > 1 { print $3 + 0 }' | cmp - <(seq 25000)"),
              "")
        << how;
  for (const std::string& how : {std::string(), "--url " + http(), "--url " + https()}) {
    EXPECT_EQ(sh("dunlin sql 'SELECT time, n FROM stream_big' " + how + " | wc -l"), "25001\n")
        << how;
    const std::string broken =
        sh("dunlin sql -o csv \"SELECT time, iif(n < 20000, n, json(device)) FROM stream_big \" " +
           how + " 2>&1 | tail -n 3");
    EXPECT_THAT(broken, ContainsRegex("incomplete.*malformed JSON")) << how;
  }
}

TEST_F(CommandLine, CurlSeesAnErrorInTheMiddleOfAResult) {
  folder_.write(
      "query.json",
      R"({"sql": "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT iif(i < 50000, i, json('{' || i)) FROM n"})");
  for (const std::string format : {"csv", "json"}) {
    EXPECT_EQ(sh("curl -s -d @query.json -o result " + http() + "/v1/sql?format=" + format +
                 "; echo $?; tail -n 1 result | jq -r .code"),
              "18\ninvalid_argument\n");
  }
}

TEST_F(CommandLine, FindsANodeByOptionThenEnvironmentThenContext) {
  const auto answers = [&](const std::string& command) {
    return sh("cd / && " + command + " | tail -n 1");
  };
  const std::string gateway = "The gateway \"gateway\" answered.\n",
                    agent = "The agent \"agent\" answered.\n";
  EXPECT_EQ(answers("DUNLIN_URL=" + http() + " dunlin status"), gateway);
  EXPECT_EQ(answers("DUNLIN_URL=" + http() + " dunlin status --config ~/agent.toml"), agent);
  folder_.write("relative.toml",
                "[node]\ndata_dir = '" +
                    std::filesystem::relative(agent_.data_dir(), folder_.path()).string() + "'\n");
  EXPECT_EQ(answers("dunlin status --config ~/relative.toml"), agent);
  EXPECT_THAT(sh("dunlin context add north " + https()), HasSubstr("Commands now use https"));
  EXPECT_EQ(answers("dunlin status"), gateway);
  EXPECT_EQ(answers("DUNLIN_DIR=" + agent_.data_dir() + " dunlin status"), agent);
  EXPECT_THAT(sh("dunlin --context nort status"), HasSubstr(R"(did you mean "north")"));
  EXPECT_EQ(sh("dunlin reading append air t=1"), "") << "the context must not hide the local agent";
  ASSERT_TRUE(prints("dunlin reading export air", ",agent,1"));
  EXPECT_THAT(sh("dunlin device revoke agent"), HasSubstr("on " + https() + " stay valid"));
}

TEST_F(CommandLine, AContextHasTheRightsOfItsCertificate) {
  sh("dunlin device add ada --reader --cell north --backbone; dunlin context add boss " + https());
  EXPECT_EQ(sh("dunlin kv put colour red --wait gateways=1"), "");
  EXPECT_THAT(sh("dunlin context add ada " + https() + " --bundle ada.bundle"),
              HasSubstr("now use"));
  EXPECT_THAT(sh("dunlin kv put colour blue"), HasSubstr("exit 1"));
  EXPECT_EQ(sh("dunlin kv get colour"), "red");
  EXPECT_THAT(sh("dunlin context add a " + https() + " --bundle a.bundle"), HasSubstr("exit 1"));
  EXPECT_THAT(sh("dunlin fleet init other --dir other --broker localhost; dunlin context add b "
                 "--dir other " +
                 https()),
              HasSubstr("no certificate of this fleet"));
  EXPECT_THAT(sh("stat -Lc %a " + agent_.data_dir() + "/dunlin.sock"), ContainsRegex("^6[06]0"));
}

TEST_F(CommandLine, RefusesMalformedReadingsAndStoresNone) {
  for (const std::string rest :
       {R"(["t"], "rows": [[1], [1, 2]])", R"(["t"], "rows": [[1], [{}]])",
        R"(["t", "t"], "rows": [[1, 2]])", R"(["time", "t"], "rows": [["noon", 1]])",
        R"(["time", "t"], "rows": [[9223372036854775807, 1]])", R"([], "rows": [[]])",
        R"([""], "rows": [[1]])", R"(["t"], "row": [[1]])", "["}) {
    folder_.write("body", R"({"stream": "air", "columns": )" + rest + "}");
    EXPECT_EQ(sh("curl -s --unix-socket " + agent_.data_dir() +
                 "/dunlin.sock -d @body http://localhost/v1/readings | jq .status"),
              "400\n")
        << rest;
  }
  EXPECT_EQ(agent_.readings(), 0);
}

TEST_F(CommandLine, DoctorNamesEachFaultAndItsCure) {
  const std::string doctor = "dunlin doctor --config agent.toml";
  EXPECT_TRUE(
      prints(doctor, "ok +configuration.*ok +program.*ok +broker.*ok +disk.*ok +certificate"));
  agent_.stop();
  EXPECT_THAT(sh(doctor), ContainsRegex("failed +program.*dunlin-agent run.*ok +broker.*exit 1"));
  EXPECT_THAT(sh(R"(mkdir used; cp fleet/operator.key used/node.key; DUNLIN_NODE__DATA_DIR=used )" +
                 doctor),
              ContainsRegex("failed +certificate.*another key"));
  broker_ = {};
  EXPECT_THAT(sh(doctor), ContainsRegex("failed +broker.*Start the broker"));
  EXPECT_TRUE(prints("dunlin doctor --config gateway.toml", "(failed|warning) +broker"));
  const std::string faketime =
      "LD_PRELOAD=" + test::faketime_library() + " FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME=";
  EXPECT_THAT(sh(faketime + "'@2001-01-01 00:00:00' " + doctor),
              ContainsRegex("failed +clock.*NTP"));
  EXPECT_THAT(sh(faketime + "+3y " + doctor), ContainsRegex("failed +certificate.*expired.*renew"));
  agent_.configure(
      [](Member::Options& options) { options.storage_keys = "min_free_bytes = '900000GiB'\n"; });
  EXPECT_THAT(sh(doctor), ContainsRegex("failed +disk.*Make room"));
  agent_.configure([](Member::Options& options) { options.storage_keys = "max_byte = 0\n"; });
  EXPECT_THAT(sh(doctor), ContainsRegex("failed +configuration +agent.toml:[0-9].*max_bytes"));
  EXPECT_THAT(sh("echo '[[' >>agent.toml; " + doctor), ContainsRegex("agent.toml:[0-9].*exit 1"));
}

TEST_F(CommandLine, ImportKeepsEqualRowsOfAFileAndContinuesAnEarlierImport) {
  sh(R"(seq 3000 | awk 'BEGIN { print "time,n" } { print 1767225600 + $1 % 2 "," $1 % 3 }' >all.csv; head -n 1501 all.csv >half.csv)");
  const std::string import = "dunlin reading import --stream pulses --yes ";
  EXPECT_THAT(sh(import + "half.csv"), HasSubstr("1500 readings were stored, and 0 were"));
  EXPECT_THAT(sh(import + "all.csv"), HasSubstr("1500 readings were stored, and 1500 were"));
  EXPECT_THAT(sh(import + "all.csv"), HasSubstr("\n0 readings were stored"));
  EXPECT_EQ(agent_.readings(), 3000);
  EXPECT_THAT(sh(import + "all.csv --time time --time-format %d.%m.%Y"), HasSubstr("exit 1"));
  EXPECT_THAT(sh("gzip <half.csv | " + import + "-"), HasSubstr("and 1500 were already there"));
}

TEST_F(CommandLine, RefusesAConfigurationThatAnybodyCouldHavePlanted) {
  sh("mkdir -m 1777 public; cp agent.toml public");
  for (const std::string command : {"dunlin doctor", "dunlin-agent check"}) {
    EXPECT_THAT(sh("cd public; " + command), HasSubstr("another user could have written"));
    EXPECT_THAT(sh("cd public; " + command + " --config agent.toml"), Not(HasSubstr("exit ")));
  }
}

TEST_F(CommandLine, StatusReportsAnInputWhileItCannotReachItsBroker) {
  const std::string port = std::to_string(test::free_port());
  agent_.configure([&](Member::Options& options) {
    options.more =
        "[[input]]\ntype = 'mqtt'\ntopics = ['#']\nurl = 'mqtt://127.0.0.1:" + port + "'\n";
  });
  DUNLIN_ASSERT_OK(agent_.reload());
  EXPECT_TRUE(prints("dunlin status --config agent.toml",
                     "warning +agent.*mqtt.* fails.*refused.*Press Test"));
  const auto other = ChildProcess::start({.program = "mosquitto", .args = {"-p", port}});
  EXPECT_TRUE(prints("dunlin status --config agent.toml", "nothing needs attention"));
}

TEST_F(CommandLine, ExplainsCommonErrorsInSql) {
  sh("dunlin reading append air t=1");
  const auto sql = [&](const std::string& text) {
    return sh("dunlin sql --config agent.toml <" + folder_.write("query.sql", text));
  };
  EXPECT_THAT(sql("SELECT * FROM ari"), HasSubstr("did you mean air?"));
  EXPECT_THAT(sql("SELECT avg(\"typo\") FROM stream_air"), HasSubstr("no column called"));
  EXPECT_THAT(sql("SELECT name FROM latest('air')"), HasSubstr("in the column device"));
  EXPECT_THAT(sql("SELECT * FROM stream_bed-room"), HasSubstr("brackets"));
  EXPECT_THAT(sql("DELETE FROM stream_air"), HasSubstr("on a gateway"));
}

}  // namespace
}  // namespace dunlin
